--!veena 2
-- Builds the table that a policy gets from engine.begin_rebalance or engine.begin_placement, and whose steps it calls.
--
-- Up to 0.6.0 that was the engine's own plan, which the hooks got too. So a stored copy of rebalance.lua or
-- placement.lua may read the engine's fields, limit a pass by writing one, or share a value with a hook.

local steps = {}

local PLAN_KEY = "the engine's plan" -- as in exposure.lua, which a plan without hooks does not load

---The fields that the engine now keeps elsewhere.
---@type table<string, fun(plan: engine.Plan): any>
local GETTERS = {
  slots = function(plan) return plan.slots and plan.slots.moves or 0 end,
  transfers = function(plan) return plan.slots and plan.slots.transfers end,
  moving = function(plan) return plan.slots and plan.slots.moving or 0 end,
  bytes = function(plan) return plan.slots and plan.slots.bytes or 0 end,
  work = function(plan) return plan.budget.work end,
  draining = function(plan)
    local members = {}
    for _, m in ipairs(plan.members) do
      if m.draining then
        table.insert(members, m)
      end
    end
    return members
  end,
  options = function(plan) -- The policy may add an option for a hook, which a copy would not show.
    if plan.exposed then
      plan.exposed.options = plan.options
    end
    return plan.options
  end,
  [PLAN_KEY] = function(plan) return plan end,
}

-- A stored policy may keep its own values under these names, which were free.
local IS_NEW = { budget = true, outcome = true, flight = true, cause = true, groups = true, holdings = true,
  lightest = true, exposed = true, policy_values = true }

---Passes on what the policy has written to the engine's fields. Its other values stay where they are.
---@type fun(plan: engine.Plan, values: table, methods: table<string, function>)
local function apply_writes(plan, values, methods)
  for name, value in pairs(values) do
    if plan.slots and (name == "slots" or name == "transfers") then
      plan.slots[name == "slots" and "moves" or name] = value
      values[name] = nil
    elseif plan[name] ~= nil and not (IS_NEW[name] or methods[name] or name == "is_over") then
      plan[name] = value
      values[name] = nil
    end
  end
end

---Each of `functions` becomes a method, and gets the engine's plan as its first argument.
---@type fun(plan: engine.Plan, functions: table<string, function>): table
function steps.new(plan, functions)
  local values = {}
  local methods = {}
  plan.policy_values = values
  ---@type fun(run: function): function
  local function as_method(run)
    return function(_, ...)
      if next(values) ~= nil then
        apply_writes(plan, values, functions)
      end
      return run(plan, ...)
    end
  end
  plan.cluster:expose(values, function(_, name)
    if functions[name] then
      methods[name] = methods[name] or as_method(functions[name])
      return methods[name]
    elseif GETTERS[name] then
      return GETTERS[name](plan)
    elseif plan[name] ~= nil and not IS_NEW[name] then
      return plan[name]
    end
    return plan.exposed and rawget(plan.exposed, name)
  end)
  return values
end

return steps
