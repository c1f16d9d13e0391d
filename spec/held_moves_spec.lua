-- What the test kit and the reviews make of a rebalance policy with rules: held moves, errors and unused parameters.

local veena = require "veena.spec"
local advice = require "veena.spec.advice"
local controller = require "veena.spec.controller"

local OPENS_AT = 1800000000

local function with_rule(fields, text)
  text = text or {}
  text.name = "rebalance.lua"
  text.source = ('--!veena 2\nreturn require("shipped.rebalance").with{ name = "mine",\n%s }'):format(fields)
  return veena.policy(text)
end

local window = with_rule(("may_start = function(plan) return plan.now >= %d end"):format(OPENS_AT))

---Four partitions on one of two members.
local function uneven(now)
  local assignments = {}
  for partition = 0, 3 do
    table.insert(assignments, { topic = "t", partition = partition, owner_id = "a", stats = { bytes = 1000 } })
  end
  return veena.cluster{ now = now, members = { "a", "b" }, topics = { { name = "t", partitions = 4 } },
    assignments = assignments }
end

describe("while a rule holds the moves", function()
  local closed = uneven(OPENS_AT - 30 * 86400)

  it("a simulation ends at once, and lists what will follow", function()
    local report, final, later = veena.simulate({ rebalance = window }, closed)
    assert.same({ false, "held", 1, 0 }, { report.converged, report.state, report.passes, #report.moves })
    assert.same({ true, 2, 2000 }, { report.held.converged, #report.held.moves, report.held.bytes })
    assert.same({ 4, 0 }, { report.after.replicas.spread, report.held.after.replicas.spread })
    assert.same({ a = 4 }, final:holders("t"))
    assert.same({ a = 2, b = 2 }, later:holders("t"))
  end)

  it("so does one with realistic brokers", function()
    local report = veena.simulate({ rebalance = window }, closed, { brokers = {} })
    assert.same({ false, 0, 2 }, { report.converged, #report.moves, #report.held.moves })
    assert.is_true(report.seconds < 3600)
  end)

  it("a goal whose moves only wait is not reported as unmet", function()
    local function warnings_for(condition)
      local layout = veena.policy{ source = '--!veena 2\nreturn require("shipped.layout").with{ name = "away", '
        .. ("forbids = function(_, _, m) return %s end }"):format(condition) }
      local report = veena.simulate({ rebalance = window, layout = layout }, closed)
      assert.equal(4, report.after.violations[1].partitions)
      return advice.uncorrected(report)
    end
    assert.same({}, warnings_for('m.id == "a"'))
    assert.equal("rule_unmet", warnings_for("true")[1].code)
  end)

  it("veena.settle is at rest", function()
    local settled, passes, moves = veena.settle({ rebalance = window }, closed)
    assert.same({ { a = 4 }, 0, {} }, { settled:holders("t"), passes, moves })
  end)

  it("a timeline starts them when the window opens", function()
    local t = veena.timeline({ rebalance = window }, uneven(OPENS_AT - 100)):advance(95)
    assert.same({ "held", {} }, { t.report.state, t.report.moves })
    assert.same({ a = 2, b = 2 }, t:advance(20).cluster:holders("t"))
  end)

  it("a trial can look past the rules", function()
    assert.same({}, veena.try(window, closed).intents)
    assert.equal(2, #veena.try(window, closed, { ignores_rules = true }).intents)
  end)

  it("the check on random clusters does not take that for an uneven end", function()
    local never = with_rule('causes = { "goal", "balance", "transfer", "drain" }, '
      .. 'may_start = function() return false end')
    assert.same({}, veena.check(never, { clusters = 10 }).failures)
  end)
end)

describe("a simulation", function()
  it("has no held moves if the rules allow them all, or if there are no rules", function()
    for _, policy in ipairs{ window, veena.shipped("rebalance") } do
      local report = veena.simulate({ rebalance = policy }, uneven(OPENS_AT))
      assert.equal(2, #report.moves)
      assert.is_nil(report.held)
    end
  end)
end)

describe("an error in a rule", function()
  local FAILS = "may_start = function(_, move) return move.missing.field end"
  local layout = veena.policy{ source = '--!veena 2\nreturn require("shipped.layout").with{ name = "free", '
    .. "cost = function() return 0 end }" }

  for name, arguments in pairs{ ["the built-in layout"] = {}, ["a pushed layout"] = { layout = layout } } do
    it("fails the trial of the rebalance policy at its line, under " .. name, function()
      local has_run, fault = pcall(veena.try, with_rule(FAILS), uneven(0), arguments)
      assert.is_false(has_run)
      assert.same({ "runtime", 3 }, { fault.kind, fault.line })
      assert.is_nil(fault.policy)
      assert.matches("^the rule mine: may_start failed for t/%d: rebalance.lua:3: ", fault.message)
    end)
  end

  it("is only a warning in the preview of an active policy", function()
    local result = veena.try(with_rule(FAILS, { tolerates_errors = true }), uneven(0))
    local warning = result.warning_details[1]
    assert.same({}, result.intents)
    assert.same({ "hook_failed", "mine", "may_start" }, { warning.code, warning.rule, warning.hook })
  end)
end)

describe("the check on random clusters", function()
  it("gives topics the labels that a rule reads, and so finds an error behind one", function()
    local policy = with_rule('may_start = function(_, move) return move.labels.tier ~= "gold" or error("gold") end')
    assert.matches("the rule mine: may_start failed", veena.check(policy, { clusters = 30 }).failures[1].message)
  end)
end)

describe("the parameters that a push stores for repairs", function()
  local RULE = 'require("shipped.rebalance").with{ name = "r", params = { own = 1 }, may_start = error }'
  local function stored(source, overrides)
    local json = controller.repair_params(veena.policy({ source = "--!veena 2\n" .. source }, overrides))
    return json and veena.json(json)
  end

  it("are those of the engine that the source or the operator has changed", function()
    local source = ("local p = %s\np.params.replace_dead_after_s = 60\np.params.max_bytes = 5\nreturn p"):format(RULE)
    assert.same({}, stored("return " .. RULE))
    assert.same({ replace_dead_after_s = 60, max_bytes = 7 }, stored(source, { max_bytes = 7, own = 2 }))
  end)

  it("are found behind a wrapper", function()
    local source = ("local p = %s\np.params.goals = { 'constraints' }\np.params.cooldown_s = math.huge\n"):format(RULE)
    assert.same({ goals = { "constraints" } }, stored(source .. "return { plan = function(c) return p.plan(c) end }"))
  end)

  it("do not exist without rules", function()
    assert.is_nil(stored('return (require "shipped.rebalance")', { replace_dead_after_s = 60 }))
  end)
end)

describe("a parameter of the engine", function()
  local function unused(policy)
    local source = '--!veena 2\nlocal shipped, engine = require "shipped.rebalance", require "engine"\nreturn '
      .. policy
    local result = veena.try(veena.policy{ source = source }, uneven(0))
    local names = {}
    assert.same({}, result.warnings) -- Those count for --strict.
    for _, warning in ipairs(result.warning_details or {}) do
      assert.same({ "unused_parameter", true }, { warning.code, warning.advisory })
      table.insert(names, warning.parameter)
    end
    return names
  end

  it("gets a warning if it never reaches the engine", function()
    assert.same({ "replace_dead_after_s" }, unused("{ params = { replace_dead_after_s = 60 }, plan = shipped.plan }"))
    assert.same({ "max_bytes" }, unused("{ params = { max_bytes = 1, own = 2 }, plan = engine.plan }"))
  end)

  it("gets none if the policy passes it on, or a value of its own", function()
    for _, plan in ipairs{
      "return engine.plan(c, c.params)",
      "return engine.plan(c, { max_bytes = 2 * c.params.max_bytes })",
      "shipped.params.max_bytes = c.params.max_bytes; return shipped.plan(c)",
    } do
      assert.same({}, unused(("{ params = { max_bytes = 5000 }, plan = function(c) %s end }"):format(plan)))
    end
  end)
end)
