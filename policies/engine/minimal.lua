--!veena 2
-- The rebalance of `veena simulate --minimal`: repairs and drains, and beyond those only what was requested. The other
-- goals still choose the targets.

local planner = require "engine.planner"
local shipped = require "shipped.rebalance"

---@class engine.MinimalRequest
---@field goals string[] the names of goals to meet
---@field meets_rules boolean also meet every goal that is not about balance
---@field fill string[] members that get their share of the replicas

-- Returns the goals, or else nil and the reason for the plan.
---@type fun(plan: engine.Plan, request: engine.MinimalRequest): engine.Goal[]?, string?
local function select_goals(plan, request)
  local is_wanted, names, selected = {}, {}, {}
  for _, name in ipairs(request.goals) do
    is_wanted[name] = true
  end
  for _, goal in ipairs(plan.goals) do
    if is_wanted[goal.name] or request.meets_rules and not goal.balances then
      table.insert(selected, goal)
    end
    is_wanted[goal.name] = nil
    table.insert(names, goal.name)
  end
  if next(is_wanted) then
    return nil, ("unknown goal '%s'; expected one of %s"):format(next(is_wanted), table.concat(names, ", ", 2))
  end
  return selected
end

-- While `plan.fills` is set, balancing moves replicas only to those members.
---@type fun(plan: engine.Plan, goal: engine.Goal, ids: string[])
local function fill(plan, goal, ids)
  plan.fills = {}
  for _, id in ipairs(ids) do
    plan.fills[id] = true
  end
  planner.improve(plan, goal)
  plan.fills = nil
end

-- A new member gets leaderships too, but only of the partitions that change anyway.
---@type fun(plan: engine.Plan, goal: engine.Goal)
local function spread_leaders(plan, goal)
  plan.keeps_unmoved = true
  planner.improve(plan, goal)
  plan.keeps_unmoved = nil
end

---@param request engine.MinimalRequest
---@return table policy
return function(request)
  local policy = { params = shipped.params, check_params = shipped.check_params }
  function policy.plan(cluster)
    local plan = planner.begin(cluster, policy.params)
    local is_selected = {}
    local selected, problem = select_goals(plan, request)
    if not selected then
      cluster:outcome{ state = "unknown_goal" }
      return {}, problem
    end
    planner.repair_and_drain(plan, selected)
    for _, goal in ipairs(selected) do
      is_selected[goal] = true
      planner.move_forbidden(plan, goal)
    end
    for _, goal in ipairs(plan.goals) do
      if is_selected[goal] then
        planner.improve(plan, goal)
      elseif request.fill[1] and (goal.balances == "load" or goal.balances == "replicas") then
        fill(plan, goal, request.fill)
      elseif goal.balances == "leaders" then
        spread_leaders(plan, goal)
      end
      plan.keeps_sites = plan.keeps_sites or goal.is_site -- Later searches then skip the pairs that it rules out.
    end
    return planner.finish(plan)
  end
  return policy
end
