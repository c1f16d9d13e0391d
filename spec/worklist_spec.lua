-- The order in which goals examine a cluster that is too large for one pass.

local veena = require "veena.spec"

local WIDE_TOPICS, WIDE, SMALL = 12, 1000, 12
local PASSES_MAX = 12

local function layout(condition)
  return veena.policy{ source = ([[--!veena 2
    return require("shipped.layout").with{ name = "mine", forbids = function(plan, p, m) return %s end }]])
    :format(condition) }
end

local function build_cluster()
  local topics, assignments, members = {}, {}, { "a", "b", "c", "d" }
  local function add(name, partitions)
    table.insert(topics, { name = name, partitions = partitions })
    for number = 0, partitions - 1 do
      table.insert(assignments, { topic = name, partition = number, owner_id = members[number % #members + 1] })
    end
  end
  for i = 1, WIDE_TOPICS do
    add("t" .. i, WIDE)
  end
  add("t5-small", SMALL)
  return veena.cluster{ members = members, topics = topics, assignments = assignments, settings = { max_moves = 1 } }
end

local BASE = build_cluster()

-- Runs passes until one has a result that `is_done` accepts. Returns that result, and the cluster.
local function plan_until(policy, c, is_done)
  for _ = 1, PASSES_MAX do
    c = c:after{ seconds = 1 }
    local r = veena.try(policy, c, {})
    if is_done(r) then
      return r, c
    end
  end
  error("no pass had the expected result")
end

local function has_concluded(r)
  return not r.reason:find("^searching")
end

local function label(c, value)
  return c:with{ topics = { { name = "t5-small", partitions = SMALL, labels = { avoid = value } } } }
end

describe("a goal on a large cluster", function()
  local by_label = layout "p.labels.avoid == m.id or p.labels.avoid == 'all'"

  it("is balanced once every partition has been examined, and searches again after a change of the rule", function()
    assert.matches("^searching: %d+ partitions", veena.try(by_label, BASE:after{ seconds = 1 }, {}).reason)
    local r, c = plan_until(by_label, BASE, has_concluded)
    assert.same({ "balanced", "balanced" }, { r.reason, veena.try(by_label, c, {}).reason })
    assert.matches("^searching", veena.try(layout "false", c, {}).reason)
  end)

  it("corrects a changed topic in consecutive passes, even during the first round", function()
    local _, c = plan_until(by_label, BASE, function() return true end)
    c = label(c, "a")
    for _ = 1, c:holders("t5-small").a do
      local intents = veena.try(by_label, c, {}).intents
      assert.equal("t5-small", intents[1].topic)
      c = c:apply(intents):after{ complete = true }
    end
    assert.is_nil(c:holders("t5-small").a)
  end)

  it("names a violation in every pass until it is gone", function()
    local _, c = plan_until(by_label, BASE, has_concluded)
    c = label(c, "all")
    for _ = 1, 4 do
      assert.matches("^blocked: t5%-small/%d+: .*goal mine", veena.try(by_label, c, {}).reason)
    end
    assert.equal("balanced", veena.try(by_label, label(c, "none"), {}).reason)
  end)

  it("finds a violation that only the time has caused", function()
    local policy = layout(("plan.now > %d and p.topic == 't9' and m.id == 'a'"):format(BASE.now // 1 + 100))
    local _, c = plan_until(policy, BASE, has_concluded)
    local r = plan_until(policy, c:after{ seconds = 100 }, function(result) return result.intents[1] end)
    assert.equal("t9", r.intents[1].topic)
  end)
end)
