-- The balance of clusters that have too many partitions for one pass to read. In most cases, three brokers join twelve.

local veena = require "veena.spec"

local OLD, NEW, RACKS, REPLICAS = 12, 3, 3, 3
local NEW_IDS = { b13 = true, b14 = true, b15 = true }
local FILL = [[--!veena 2
  return require("engine.minimal"){ goals = {}, fill = { "b13", "b14", "b15" } }]]

---Each topic has its `partitions`, their usual `bytes` and `is_pinned`. Returns the cluster and its number of replicas.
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
        ids[k] = { id = m.id }
      end
      table.insert(d.assignments,
        { topic = "t" .. t, partition = p, replicas = ids, stats = { bytes = bytes }, pinned = topic.is_pinned })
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

  it("hardly overfills the new brokers if the heavy topics are pinned", function()
    math.randomseed(3) -- With this seed, the replicas that move for the load are fewer than the new brokers' share.
    local topics = draw_topics(70, 24, 1e7, 1e10)
    for _, topic in ipairs(topics) do
      topic.is_pinned = topic.bytes > 5e8
    end
    local c, replicas = grown_cluster(topics)
    local r = veena.simulate({}, c:with{ settings = { max_moves = 200 } })
    assert(#r.moves <= 1.15 * replicas * NEW / (OLD + NEW), #r.moves .. " moves")
  end)

  it("gives a broker that is being filled only the leaderships that suit its replicas so far", function()
    math.randomseed(1)
    local policies = { rebalance = veena.policy{ source = FILL } }
    local c = grown_cluster(draw_topics(150, 24, 1e9, 1e9)):with{ settings = { max_moves = 300 } }
    for _, m in ipairs(veena.simulate(policies, c, { passes = 4 }).after.members) do
      assert(not NEW_IDS[m.id] or m.leaders > 0 and m.leaders <= m.replicas / REPLICAS, m.leaders .. "/" .. m.replicas)
    end
    assert.equal(0, veena.simulate(policies, c).after.leaders.spread)
  end)

  it("moves the small partitions during a few slow copies, although pins keep the load uneven", function()
    local d = { members = {}, topics = {}, assignments = {} }
    for i = 1, 6 do
      d.members[i] = { id = "b" .. i, stats = { bytes = 0 } }
    end
    local function add_topic(partitions, bytes, is_pinned)
      local name = "t" .. #d.topics + 1
      table.insert(d.topics, { name = name, partitions = partitions, replicas = REPLICAS })
      for p = 0, partitions - 1 do
        local ids = {}
        for k = 1, REPLICAS do
          local m = d.members[(p + k) % REPLICAS + 1]
          m.stats.bytes = m.stats.bytes + bytes
          ids[k] = m.id
        end
        table.insert(d.assignments,
          { topic = name, partition = p, replicas = ids, stats = { bytes = bytes }, pinned = is_pinned })
      end
    end
    add_topic(12, 2e11, true)
    add_topic(4, 5e10)
    for _ = 1, 60 do
      add_topic(24, 1e6)
    end
    local r = veena.brokers(veena.cluster(d), { copy_rate = 5e7 }):run(nil, 300)
    assert(#r.moves > 100, #r.moves .. " moves")
  end)
end)

describe("a large cluster whose counts are nearly even", function()
  it("evens them out without reading all partitions", function()
    local MEMBERS, EXCESS = 40, 3
    local d = { members = {}, topics = {}, assignments = {}, settings = { max_moves = 1000 } }
    for i = 1, MEMBERS do
      d.members[i] = { id = "b" .. i }
    end
    for t = 1, 2000 do
      d.topics[t] = { name = "t" .. t, partitions = MEMBERS // 2 }
      for p = 0, MEMBERS // 2 - 1 do
        local owner = 2 * p + 1
        if t > 1000 + EXCESS then
          owner = owner + 1
        end
        table.insert(d.assignments, { topic = "t" .. t, partition = p, owner_id = "b" .. owner })
      end
    end
    local r = veena.try(veena.shipped("rebalance"), veena.cluster(d))
    assert.equal(EXCESS * MEMBERS // 2, #r.intents)
    assert(r.instructions < 1e6, r.instructions .. " instructions")
  end)
end)
