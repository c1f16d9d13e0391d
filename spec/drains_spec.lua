-- How the rebalance shares move slots among repairs, drains and balancing, and what it reports about drains.

local veena = require "veena.spec"

local rebalance = veena.policy("policies/rebalance.lua")

-- Partition i of topic "t" has replicas on the members of sets[i]; "b>c" is a copy to c that replaces b.
local function cluster(members, sets, topic)
  local assignments = {}
  for i, set in ipairs(sets) do
    local replicas = {}
    for word in set:gmatch("%S+") do
      local from, to = word:match("(.*)>(.*)")
      replicas[#replicas + 1] = to and { id = to, in_sync = false, coming = true, replaces = from } or { id = word }
    end
    assignments[i] = { topic = "t", partition = i - 1, owner_id = replicas[1].id, replicas = replicas }
  end
  for i, m in ipairs(members) do
    members[i] = type(m) == "string" and { id = m } or m
  end
  topic.name, topic.partitions = "t", #sets
  return veena.cluster{ members = members, assignments = assignments, topics = { topic } }
end

local function times(count, ...)
  local list = {}
  for _ = 1, count do
    table.move({ ... }, 1, select("#", ...), #list + 1, list)
  end
  return list
end

local function plan(c)
  local r = veena.try(rebalance, c)
  assert.same({}, r.refused)
  return r.intents, table.concat(r.logs, "\n")
end

local function count(intents, field, value)
  local n = 0
  for _, intent in ipairs(intents) do
    n = n + (intent[field] == value and 1 or 0)
  end
  return n
end

describe("move slots", function()
  it("do not all go to one broker", function()
    local c = cluster({ "a", "b", "c", "new" }, times(12, "a b", "b c", "c a"), { replicas = 2 })
    local intents = plan(c)
    assert.equal(6, count(intents, "to", "new"))
    assert.equal(0, count(plan(c:apply(intents)), "to", "new"))
  end)

  it("are taken from balancing for a repair, and only as many as it needs", function()
    local sets = times(2, "a b b>x", "b c c>x", "c a a>y", "a c c>y")
    sets[9], sets[10] = "a", "b"
    local c = cluster({ "a", "b", "c", "x", "y" }, sets, { replicas = 2 })
    local intents = plan(c)
    assert.equal(2, count(intents, "from", "x") + count(intents, "from", "y"))
    intents = plan(c:apply(intents))
    assert.equal(2, count(intents, "reason", "has 1 of 2 replicas"))
  end)

  it("are not taken from a drain, or for a repair that has no target", function()
    local sets = times(4, "a b b>x", "c b b>y")
    sets[9] = "a"
    local c = cluster({ "a", { id = "b", draining = true }, "c", "x", "y" }, sets, { replicas = 2 })
    assert.equal(0, count(plan(c), "from", "x") + count(plan(c), "from", "y"))
    sets = times(8, "a b c c>x")
    c = cluster({ "a", "b", "c", "x", { id = "y", placeable = false }, { id = "z", placeable = false } }, sets,
      { replicas = 5 })
    assert.equal(0, count(plan(c), "from", "x"))
  end)
end)

describe("a drain", function()
  it("finishes although another one wants the same places", function()
    local c = cluster({ "a", "b", { id = "c", draining = true }, { id = "d", draining = true } },
      times(8, "a b c", "a b d", "a c d", "b c d"), { replicas = 3 })
    for _ = 1, 20 do
      c = c:apply((plan(c))):after{ complete = true }
    end
    assert.equal(0, math.min(c:counts("c").replicas, c:counts("d").replicas))
    assert.matches("below_replicas", select(2, plan(c)))
  end)

  it("reports disks that are too full", function()
    local full = { bytes = 990, capacity = 1000 }
    local c = cluster({ "a", { id = "b", draining = true }, { id = "c", stats = full } }, times(3, "a b"),
      { replicas = 2 })
    assert.matches("drain of b: no other disk has space for t/%d.*disks_full", select(2, plan(c)))
  end)

  it("drops no replica that writes need", function()
    local leaving = { id = "b", draining = true, labels = { ["veena.allow-fewer-replicas"] = "true" } }
    local intents, log = plan(cluster({ "a", leaving }, times(3, "a b"), { replicas = 2, min_in_sync = 2 }))
    assert.equal(0, count(intents, "from", "b"))
    assert.matches("below_min_in_sync", log)
    assert.equal(3, count(plan(cluster({ "a", leaving }, times(3, "a b"), { replicas = 2 })), "from", "b"))
  end)

  it("drops no replica while another is in maintenance", function()
    local leaving = { id = "b", draining = true, labels = { ["veena.allow-fewer-replicas"] = "true" } }
    local away = { id = "c", maintenance = { reason = "kernel" } }
    local intents, log = plan(cluster({ "a", leaving, away }, times(3, "a b c"), { replicas = 3, min_in_sync = 2 }))
    assert.equal(0, count(intents, "from", "b"))
    assert.matches("none is in maintenance", log)
  end)
end)

describe("a surplus replica", function()
  it("is dropped only if enough remain outside maintenance", function()
    local function away(id) return { id = id, maintenance = { reason = "kernel" } } end
    local c = cluster({ "a", "b", away("c") }, times(2, "a b c", "a c b"), { replicas = 2 })
    assert.equal(4, count(plan(c), "from", "c"))
    assert.same({}, (plan(cluster({ "a", away("b"), away("c") }, times(2, "a b c"), { replicas = 2 }))))
  end)
end)
