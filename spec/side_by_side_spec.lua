-- Several drains share the move slots, unless that could keep all of them from finishing.

local veena = require "veena.spec"

local GB = 1e9
local API = "--!veena 2\n"

-- The first `old` brokers hold all partitions, of 10 GB each. `racks` has one letter per broker, or "-" for none.
local function describe_fleet(racks, old, partitions, capacity_of)
  local d = { members = {}, assignments = {}, topics = { { name = "t", partitions = partitions, replicas = 3 } } }
  for i = 1, #racks do
    local rack = racks:sub(i, i)
    local bytes = i <= old and partitions * 30 * GB // old or 0
    d.members[i] = { id = "b" .. i, tags = { rack = rack ~= "-" and rack or nil },
      stats = { bytes = bytes, capacity = capacity_of and capacity_of(i) or 1e13 } }
  end
  for p = 0, partitions - 1 do
    local ids = {}
    for k = 0, 2 do
      ids[k + 1] = "b" .. (p + k) % old + 1
    end
    d.assignments[p + 1] = { topic = "t", partition = p, owner_id = ids[1], replicas = ids,
      stats = { bytes = 10 * GB } }
  end
  return d
end

local function drain(description, ...)
  return veena.cluster(description):after{ draining = { ... } }
end

local function count_by(intents, field)
  local counts = {}
  for _, intent in ipairs(intents) do
    if intent.to then
      counts[intent[field]] = (counts[intent[field]] or 0) + 1
    end
  end
  return counts
end

local function plan(c, policies)
  policies = policies or {}
  return veena.try(policies.rebalance or veena.shipped("rebalance"), c, { layout = policies.layout }).intents
end

local function layout_with(goal)
  local source = API .. ('return require("shipped.layout").with{ name = "own", %s }'):format(goal)
  return { layout = veena.policy{ source = source } }
end

-- Returns the time that the drains take, as a multiple of the least in which their copies are possible.
local function time_drains(c, policies)
  local report = veena.brokers(c, { copy_rate = 100e6, keep_s = 30 }):settle(policies)
  local most = 0
  for _, count in pairs(count_by(report.moves, "to")) do
    most = math.max(most, count)
  end
  assert.is_true(report.converged)
  return report.busy_s / (100 * math.max(most, #report.moves / 8))
end

describe("several drains", function()
  it("give every idle target a copy before any gets a second", function()
    local c = drain(describe_fleet("abcabcabcabc", 6, 60), "b1", "b2", "b3", "b4", "b5", "b6")
    local counts = count_by(plan(c), "to")
    for i = 7, 12 do
      assert(counts["b" .. i] == 1 or counts["b" .. i] == 2, i)
    end
  end)

  it("take little more than the least time", function()
    local shrinking = drain(describe_fleet("abcabcabcabc", 12, 72), "b1", "b2", "b3")
    local one_each = drain(describe_fleet("abcabc", 3, 24), "b1", "b2", "b3")
    local more_targets_than_slots = drain(describe_fleet(("abc"):rep(6), 6, 48), "b1", "b2", "b3", "b4", "b5", "b6")
    for i, c in ipairs{ shrinking, one_each, more_targets_than_slots } do
      local ratio = time_drains(c, {})
      assert(ratio <= 1.3, ("fleet %d: %.2f"):format(i, ratio))
    end
  end)

  it("run side by side under a rule, if their targets differ", function()
    local by_rack = layout_with "forbids = function(_, _, m) return m.replicas >= 100 end"
    local counts = count_by(plan(drain(describe_fleet("abcabc", 3, 60), "b1", "b2", "b3"), by_rack), "from")
    assert(counts.b1 >= 2 and counts.b2 >= 2 and counts.b3 >= 2)
  end)

  it("keep their order if the disks have space for only one", function()
    local function capacity_of(i) return i <= 6 and 360 * GB or 210 * GB end
    local report, final = veena.simulate({}, drain(describe_fleet("--------", 6, 60, capacity_of), "b1", "b4"))
    assert.same({ "blocked", 0 }, { report.state, final:counts("b1").replicas })
  end)

  it("keep their order if a rule leaves places for only one", function()
    local limit = layout_with "forbids = function(_, _, m, from) return m ~= from and m.replicas >= 30 end"
    local _, final = veena.simulate(limit, drain(describe_fleet("-------", 6, 60), "b1", "b4"))
    assert.same({ 0, 30 }, { final:counts("b1").replicas, final:counts("b4").replicas })
  end)

  it("leave the only target of a partition to the earlier one", function()
    local _, final = veena.simulate({}, drain(describe_fleet("----", 3, 60), "b1", "b2"))
    assert.same({ 0, 60 }, { final:counts("b1").replicas, final:counts("b2").replicas })
  end)

  it("come after the repairs", function()
    local d = describe_fleet("abcabc", 3, 60)
    for p = 1, 5 do
      table.remove(d.assignments[p].replicas)
    end
    local intents = plan(drain(d, "b1", "b2", "b3"))
    for i = 1, 8 do
      assert.matches(i <= 5 and "has 2 of 3 replicas" or "is draining", intents[i].reason)
    end
  end)

  it("keep the order that an urgency gives the replicas of each", function()
    local rebalance = veena.policy{ source = API .. [[return require("shipped.rebalance").with{ name = "last_first",
      causes = { "drain" }, urgency = function(_, move) return move.partition end }]] }
    local last = {}
    for _, intent in ipairs(plan(drain(describe_fleet("abcabcabc", 3, 60), "b1", "b2"), { rebalance = rebalance })) do
      assert(intent.partition < (last[intent.from] or 60) and intent.partition >= 20)
      last[intent.from] = intent.partition
    end
    assert(last.b1 and last.b2)
  end)
end)
