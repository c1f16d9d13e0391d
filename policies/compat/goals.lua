--!veena 2
-- Adapts the goals that a policy passes in the option `goals`, as up to 0.3.0.
--
-- Unlike those of a layout, their hooks see the replica that is being replaced, `forbids` concerns only targets, a cost
-- corrects nothing without a `plan`, and a mistake is only a warning.

local budget = require "engine.budget"

local goals = {}

-- The hooks that need nothing but their own table in place of the engine's plan.
local PLAIN_HOOKS = { "forbids", "prepare", "accepts", "aborts", "suspects" }
local FIELDS = { name = true, problem = true, forbids = true, soft = true, cost = true, leader_cost = true,
  prepare = true, accepts = true, aborts = true, plan = true, only_transfers = true, urgent = true, suspects = true }

local function warn(goal, text, ...)
  veena.warn(("the goal %s: " .. text):format(goal.name, ...))
end

local function wrap_cost(plan, given, name)
  local hook = given[name]
  return hook and function(_, p, m, from)
    local ok, cost
    if plan.role == "place" and name == "cost" then -- It may need a leader, which must not fail a create.
      ok, cost = pcall(hook, plan.exposed, p, m, from)
    else
      ok, cost = true, hook(plan.exposed, p, m, from)
    end
    budget.charge(plan.budget, 60)
    if not ok then
      veena.warn(("placement ignores the cost of the goal %s: %s"):format(given.name, cost))
    elseif type(cost) ~= "number" or cost ~= cost then
      warn(given, "%s returned %s; expected a number, so it counts as 0", name, tostring(cost))
    else
      return cost
    end
    return 0
  end
end

local function call(plan, hook, ...)
  return hook(plan.exposed, ...)
end

local function wrap(plan, hook)
  return hook and function(_, p, a, b, back) return hook(plan.exposed, p, a, b, back) end
end

-- A cost may be meant only for targets, unless the goal corrects partitions by it or calls it a problem.
local function guides_only(plan, given)
  if given.problem or plan.role ~= "plan" then
    return false
  end
  local enforce = require "compat.goal_searches"
  return given.plan ~= enforce.moves and given.plan ~= enforce.transfers
end

local function adapt(plan, given)
  ---@type table<string, any>
  local goal = { name = given.name, problem = given.problem, soft = given.soft, urgent = given.urgent,
    cause = given.urgent and "urgent_goal" or "goal", has_hooks = true, guides_only = guides_only(plan, given) }
  for field, value in pairs(given) do
    if not FIELDS[field] and type(value) == "function" then
      warn(given, "there is no hook '%s', so it is ignored", field)
    end
  end
  for _, name in ipairs(PLAIN_HOOKS) do
    goal[name] = wrap(plan, given[name])
  end
  goal[given.only_transfers and "transfers" or "plan"] = wrap(plan, given.plan)
  goal.cost, goal.leader_cost = wrap_cost(plan, given, "cost"), wrap_cost(plan, given, "leader_cost")
  goal.forbids_holder = given.forbids and not given.soft and function(_, p, m)
    return require("engine.hooks").without_replica(call, plan, given.forbids, p, m, m)
  end or nil
  -- A goal that plans, and has no `leader_cost`, may have planned transfers, which its other hooks then protect.
  goal.keeps_leader = given.plan and not given.leader_cost and function(_, p, to)
    local from, cost = p.leader, given.only_transfers and goal.cost
    return given.accepts and not given.accepts(plan.exposed, p, from, to)
      or cost and cost(plan, p, to, from) > cost(plan, p, from, from)
  end or nil
  plan.has_hooks = true
  return goal
end

---Returns the list with its tables in the engine's form.
---@param plan engine.Plan
---@param order (string|table)[]
---@return (string|table)[]
function goals.adapt(plan, order)
  local adapted = {}
  for i, entry in ipairs(order) do
    adapted[i] = type(entry) == "table" and adapt(plan, entry) or entry
  end
  return adapted
end

return goals
