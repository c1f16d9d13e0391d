-- The rebuild of a dead broker's replicas by a goal that forbids it.

local veena = require "veena.spec"

local API = "--!veena 2\n"
local GB = 1e9
local reclaimed = veena.policy("contrib/policies/spot/layout.lua")

-- Five brokers report their load, and share ten partitions of three replicas. The spot instance b1 follows six of them.
local function cluster(change)
  local description = { members = {}, assignments = {}, topics = { { name = "t", partitions = 10, replicas = 3 } } }
  for i = 1, 5 do
    description.members[i] = { id = "b" .. i, tags = { spot = i == 1 and "yes" or "no" }, features = { "load" },
      stats = { bytes = 60 * GB, capacity = 1000 * GB } }
  end
  for partition = 0, 9 do
    local replicas = { { id = "b" .. 2 + partition % 4 }, { id = "b" .. 2 + (partition + 1) % 4 },
      { id = partition < 6 and "b1" or "b" .. 2 + (partition + 2) % 4 } }
    description.assignments[partition + 1] = { topic = "t", partition = partition, replicas = replicas,
      owner_id = replicas[1].id, stats = { bytes = 10 * GB } }
  end
  if change then
    change(description)
  end
  return veena.cluster(description)
end

local function with_dead_b1(change)
  return cluster(function(description)
    description.members[1].stats = nil
    description.members[1].status = "dead"
    if change then
      change(description)
    end
  end)
end

local function count_rebuilds(c, policy, layout)
  local r = veena.try(policy or veena.shipped("rebalance"), c, { layout = layout or reclaimed })
  assert.same({}, r.refused)
  local count = 0
  for _, intent in ipairs(r.intents) do
    count = count + (intent.from == "b1" and 1 or 0)
  end
  return count
end

describe("a goal's rebuild of a dead broker", function()
  it("does not wait for that broker's load report", function()
    assert.equal(6, count_rebuilds(with_dead_b1()))
  end)

  it("does not wait for the first reports after an election", function()
    assert.equal(6, count_rebuilds(with_dead_b1(function(description)
      description.leader_for_s = 5
      for _, m in ipairs(description.members) do
        m.stats = nil
      end
    end)))
  end)

  it("does not wait for cooldown_s", function()
    local policy = veena.shipped("rebalance", { cooldown_s = 1 << 40 })
    assert.equal(6, count_rebuilds(with_dead_b1(), policy))
  end)

  it("may exceed max_disk if no other disk has space", function()
    assert.equal(6, count_rebuilds(with_dead_b1(function(description)
      for i = 2, 5 do
        description.members[i].stats.bytes = 860 * GB
      end
    end)))
  end)

  it("comes before the goal's other moves", function()
    local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
      forbids = function(_, p, m) return m.id == "b1" or m.id == "b4" and p.partition == 0 end }]] }
    local c = with_dead_b1(function(description)
      description.settings = { max_moves = 4 }
      description.assignments[1].replicas[3].id = "b4"
    end)
    assert.equal(4, count_rebuilds(c, nil, layout))
  end)

  it("finishes although it takes longer than a load report lives", function()
    local brokers = veena.brokers(cluster(function(description) description.settings = { max_moves = 1 } end),
      { copy_rate = 50e6 })
    brokers:set("b1", { down = true })
    brokers:run({ layout = reclaimed }, 1800)
    assert.equal(0, brokers.cluster:counts("b1").replicas)
  end)

  it("respects calm, pins and maintenance", function()
    local calm = veena.policy{ source = API
      .. 'return { plan = function(cluster) return require("engine").plan(cluster, nil, { calm = true }) end }' }
    assert.equal(0, count_rebuilds(with_dead_b1(), calm))
    assert.equal(5, count_rebuilds(with_dead_b1(function(description) description.assignments[1].pinned = true end)))
    assert.equal(0, count_rebuilds(with_dead_b1(function(description)
      description.members[1].maintenance = { reason = "a new kernel" }
    end)))
  end)
end)
