-- What the default of replace_dead_after_s rebuilds, and what only a value that is set does.

local veena = require "veena.spec"

local MINUTE = 60

-- Six brokers in three racks, and one in a rack of its own.
local function start(params)
  local members = {}
  for i = 1, 7 do
    members[i] = { id = "b" .. i, tags = { rack = "r" .. (i + 1) // 2 }, features = { "lease" } }
  end
  local policies = { placement = veena.shipped("placement"), rebalance = veena.shipped("rebalance", params) }
  local cluster = veena.cluster{ members = members, topics = { { name = "t", partitions = 14, replicas = 2 },
    { name = "single", partitions = 7 } } }
  return veena.timeline(policies, veena.settle(policies, cluster))
end

-- Counts the member's replicas of the replicated topic.
local function count(t, id)
  local found = 0
  for _, a in ipairs(t.cluster:assignments("t")) do
    for _, replica in ipairs(a.replicas) do
      if replica.id == id then
        found = found + 1
      end
    end
  end
  return found
end

describe("by default, a dead broker", function()
  for _, id in ipairs{ "b1", "b7" } do
    it("has its replicas rebuilt after 30 minutes: " .. id, function()
      local t = start()
      local replicas = count(t, id)
      assert.is_true(replicas > 0)
      assert.equal(replicas, count(t:silence(id):advance(29 * MINUTE), id))
      assert.equal(0, count(t:advance(2 * MINUTE), id))
      assert.equal(1, t.cluster:counts(id).owned) -- The unreplicated partition waits for it.
    end)
  end

  it("keeps them while its whole site is down, and for 30 minutes after the first broker there returns", function()
    local t = start()
    local replicas = count(t, "b2")
    t:silence("b1"):silence("b2"):advance(120 * MINUTE)
    assert.equal(replicas, count(t, "b2"))
    assert.equal(replicas, count(t:recover("b1"):advance(29 * MINUTE), "b2"))
    assert.equal(0, count(t:advance(2 * MINUTE), "b2"))
  end)
end)

describe("a simulated failure", function()
  it("reports the writes that stop before the rebuild", function()
    local members = {}
    for i = 1, 3 do
      members[i] = { id = "b" .. i, features = { "lease", "min_in_sync" } }
    end
    local policies = { placement = veena.shipped("placement"), rebalance = veena.shipped("rebalance") }
    local cluster = veena.settle(policies, veena.cluster{ members = members,
      topics = { { name = "t", partitions = 3, replicas = 2, min_in_sync = 2 } } })
    local report = veena.simulate(policies, cluster, { fail = { "b1" }, wait_s = 60 * MINUTE })
    assert.same({ 2, 0 }, { report.during.below_min_in_sync, report.after.below_min_in_sync })
  end)
end)

describe("a replace_dead_after_s that is set", function()
  it("applies to a whole site, even if it equals the default", function()
    local t = start{ replace_dead_after_s = 30 * MINUTE }:silence("b1"):silence("b2"):advance(31 * MINUTE)
    assert.equal(0, count(t, "b1") + count(t, "b2"))
  end)

  it("rebuilds nothing if it is 0", function()
    local t = start{ replace_dead_after_s = 0 }
    local replicas = count(t, "b1")
    assert.equal(replicas, count(t:silence("b1"):advance(120 * MINUTE), "b1"))
  end)
end)
