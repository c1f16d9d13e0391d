--!veena 2
-- Asks the rules of a rebalance policy for each broker's limit on copies, and gives the results to the core.

local budget = require "engine.budget"
local fleet = require "engine.read.fleet"
local rule_calls = require "engine.hooks.rule_calls"

local copy_rates = {}

-- As for the setting max_copy_rate. A lower rate is nearly always a number of megabytes.
local RATE_MIN <const> = 1000
local RATE_MAX <const> = 1e12

---Returns the limit that a result stands for, with math.huge for none, or nil and what is wrong with the result.
---@type fun(result: any): number?, string?
local function read_rate(result)
  if result == 0 then
    return math.huge
  elseif type(result) == "number" and result >= RATE_MIN then
    return result
  end
  return nil, ("it returned %s; expected nil, 0 for no limit, or at least %d bytes per second")
    :format(rule_calls.describe_result(result), RATE_MIN)
end

---Returns the rule's limit for the member, or nil if it has no opinion. One that fails has the setting's.
---All calls share one allowance, so that a slow rule cannot exhaust the pass and hold a repair back.
---@type fun(plan: engine.Plan, rule: engine.Rule, m: engine.Member): number?
local function ask_rule(plan, rule, m)
  local member = rule_calls.show_member(plan, m)
  local problem = "it takes too long"
  if plan.budget.work >= 1 then
    local spent, result, has_failed =
      plan.cluster:engine_try_rule(plan.budget.work, rule.copy_rate, plan.rule_calls.shown, member)
    budget.charge(plan.budget, spent)
    if has_failed then
      problem = tostring(result)
    elseif result == nil then
      return nil
    else
      local rate, wrong = read_rate(result)
      if rate then
        return rate
      end
      problem = wrong --[[@as string]]
    end
  end
  rule_calls.report_error(plan, rule, "copy_rate", m.id, problem)
  return (read_rate(plan.cluster:setting("max_copy_rate")))
end

---The lowest limit of any rule applies.
---@type fun(plan: engine.Plan, m: engine.Member)
local function set_rate(plan, m)
  local lowest, lowest_rule
  for _, rule in ipairs(plan.rule_calls.set.copy_rate) do
    local rate = ask_rule(plan, rule, m)
    if rate and (not lowest or rate < lowest) then
      lowest = rate
      lowest_rule = rule
    end
  end
  if lowest and lowest > RATE_MAX then
    plan.cluster:engine_set_copy_rate(m.id, 0, lowest_rule.name)
  elseif lowest then
    plan.cluster:engine_set_copy_rate(m.id, math.floor(lowest), lowest_rule.name)
  end
end

---Call this once the moves in flight have been read. Workers copy nothing.
---@type fun(plan: engine.Plan)
function copy_rates.set(plan)
  if fleet.is_of_workers(plan) then
    return
  end
  budget.run_apart(plan.budget, budget.ALLOWANCE, function()
    for _, m in ipairs(plan.members) do
      set_rate(plan, m)
    end
  end)
end

return copy_rates
