--!veena 2
-- Orders one list of needs by the `urgency` of the policy's rules. The needs of a list have the same risk.

local budget = require "engine.budget"
local outcome = require "engine.report.outcome"
local rule_calls = require "engine.hooks.rule_calls"

local urgency = {}

---@class engine.RankedNeed
---@field p engine.Partition
---@field urgencies number[] one for each rule
---@field position integer in the list

---The first rule that tells two needs apart decides.
---@type fun(a: engine.RankedNeed, b: engine.RankedNeed): boolean
local function is_more_urgent(a, b)
  for i = 1, math.max(#a.urgencies, #b.urgencies) do
    local x = a.urgencies[i] or 0
    local y = b.urgencies[i] or 0
    if x ~= y then
      return x > y
    end
  end
  return a.position < b.position
end

---Returns the first partitions of the list that have a need, the most urgent first.
---@type fun(plan: engine.Plan, list: engine.NeedList): engine.Partition[]
function urgency.sort(plan, list)
  local ranked = {}
  local work = plan.budget.work
  list.each(function(p)
    local need = not p.busy and list.find_need(p)
    if need then
      local urgencies, refusal = rule_calls.rank(plan, need, need.cause.label or plan.goal.name)
      if refusal then
        p.busy = true
        outcome.hold(plan, need, need.cause.kind, refusal)
      else
        table.insert(ranked, { p = p, urgencies = urgencies, position = #ranked })
      end
    end
    return #ranked == budget.MOVES_MAX or budget.is_half_spent(plan.budget)
  end)
  table.sort(ranked, is_more_urgent)
  budget.charge(plan.budget, 400 * #ranked)
  if list.kind == "repair" then -- However slow the rules are, the repairs keep work to find their targets.
    budget.extend(plan.budget, math.max(0, math.min(work, budget.RESERVE) - plan.budget.work))
  end
  local partitions = {}
  for i, item in ipairs(ranked) do
    partitions[i] = item.p
  end
  return partitions
end

return urgency
