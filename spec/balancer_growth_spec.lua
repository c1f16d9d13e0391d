-- Three brokers join twelve that hold too many partitions of very different sizes for one pass to read.

local veena = require "veena.spec"

local OLD, NEW, RACKS, REPLICAS = 12, 3, 3, 3
local NEW_IDS = { b13 = true, b14 = true, b15 = true }
local FILL = [[--!veena 2
  return require("engine.minimal"){ goals = {}, fill = { "b13", "b14", "b15" } }]]

---`topics` lists the number of partitions and their usual size. Returns the cluster and its number of replicas.
local function grown_cluster(topics)
  local d = { members = {}, topics = {}, assignments = {}, settings = { max_moves = 1000, max_transfers = 1000 } }
  for i = 1, OLD + NEW do
    d.members[i] = { id = "b" .. i, tags = { rack = "r" .. i % RACKS }, stats = { bytes = 0 } }
  end
  for t, topic in ipairs(topics) do
    d.topics[t] = { name = "t" .. t, partitions = topic.partitions, replicas = REPLICAS }
    local start = math.random(OLD)
    for p = 0, topic.partitions - 1 do
      local bytes = math.floor(topic.bytes * (0.75 + math.random() / 2))
      local ids = {}
      for k = 1, REPLICAS do
        local m = d.members[(start + p + k) % OLD + 1]
        m.stats.bytes = m.stats.bytes + bytes
        ids[k] = m.id
      end
      table.insert(d.assignments, { topic = "t" .. t, partition = p, replicas = ids, stats = { bytes = bytes } })
    end
  end
  return veena.cluster(d), REPLICAS * #d.assignments
end

local function draw_topics(count, partitions, least_bytes, most_bytes)
  local topics = {}
  for t = 1, count do
    topics[t] = { partitions = partitions, bytes = least_bytes * (most_bytes / least_bytes) ^ math.random() }
  end
  return topics
end

describe("a large cluster that grows", function()
  for seed = 1, 3 do
    it("copies each replica straight to a new broker, and ends with even bytes, seed " .. seed, function()
      math.randomseed(seed)
      local c, replicas = grown_cluster(draw_topics(150, 24, 1e7, 1e10))
      local r = veena.simulate({}, c)
      assert.is_true(r.converged)
      assert.equal(replicas * NEW // (OLD + NEW), #r.moves)
      assert.near(0, r.after.bytes.spread / r.after.bytes.mean, 0.03)
    end)

    it("ends with even counts although a few partitions have most of the bytes, seed " .. seed, function()
      math.randomseed(seed)
      local topics = draw_topics(300, 6, 1e4, 1e9)
      table.insert(topics, { partitions = 48, bytes = 1e11 })
      table.insert(topics, { partitions = 96, bytes = 3e10 })
      local r = veena.simulate({ rebalance = veena.policy{ source = FILL } }, (grown_cluster(topics)))
      assert.is_true(r.converged)
      assert.near(0, r.after.replicas.spread, 1)
    end)
  end

  it("gives a broker that is being filled only the leaderships that suit its replicas so far", function()
    math.randomseed(1)
    local policies = { rebalance = veena.policy{ source = FILL } }
    local c = grown_cluster(draw_topics(150, 24, 1e9, 1e9)):with{ settings = { max_moves = 300 } }
    for _, m in ipairs(veena.simulate(policies, c, { passes = 4 }).after.members) do
      assert(not NEW_IDS[m.id] or m.leaders > 0 and m.leaders <= m.replicas / REPLICAS, m.leaders .. "/" .. m.replicas)
    end
    assert.equal(0, veena.simulate(policies, c).after.leaders.spread)
  end)
end)
