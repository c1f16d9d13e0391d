--!veena 2
-- Builds the table that a rebalance policy gets from engine.begin_rebalance, and whose steps it calls.
--
-- Up to 0.6.0 that was the engine's own plan, which the hooks got too. An edited copy of rebalance.lua may therefore
-- read the engine's fields, limit a pass by writing some of them, or leave a value for a hook. All of that still works.

local planner = require "engine.planner"

local steps = {}

---The fields whose values take effect in the engine.
---@type table<string, fun(plan: engine.Plan, value: any)>
local SETTERS = {
  slots = function(plan, value) plan.slots.moves = value end,
  transfers = function(plan, value) plan.slots.transfers = value end,
  is_over = function(plan, value) plan.is_over = value end,
  intents = function(plan, value) plan.intents = value end,
  options = function(plan, value) plan.options = value end,
  goals = function(plan, value) plan.goals = value end,
}

---The fields that the engine now keeps elsewhere.
---@type table<string, fun(plan: engine.Plan): any>
local GETTERS = {
  slots = function(plan) return plan.slots.moves end,
  transfers = function(plan) return plan.slots.transfers end,
  moving = function(plan) return plan.slots.moving end,
  bytes = function(plan) return plan.slots.bytes end,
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
}

-- A stored policy may keep its own values under these names, which were free.
local IS_NEW = { budget = true, outcome = true, flight = true, cause = true, groups = true, holdings = true,
  lightest = true, exposed = true }

---Passes on what the policy has written since its last step.
---@type fun(plan: engine.Plan, written: table)
local function apply_writes(plan, written)
  for name, value in pairs(written) do
    if SETTERS[name] then
      SETTERS[name](plan, value)
      written[name] = nil
    elseif plan.exposed then
      plan.exposed[name] = value
      written[name] = nil
    end
  end
end

---@type fun(plan: engine.Plan): table
function steps.new(plan)
  local written = {}
  ---@type fun(step: function): function
  local function as_method(step)
    return function(_, goal)
      if next(written) ~= nil then
        apply_writes(plan, written)
      end
      if step == planner.improve and not plan.positions[goal] then
        error("expected plan:improve(goal) with one of plan.goals", 2)
      end
      return step(plan, goal)
    end
  end
  local methods = {
    repair_and_drain = as_method(planner.repair_and_drain),
    move_forbidden = as_method(planner.move_forbidden),
    improve = as_method(planner.improve),
    finish = as_method(planner.finish),
  }
  plan.cluster:expose(written, function(_, name)
    if methods[name] then
      return methods[name]
    elseif GETTERS[name] then
      return GETTERS[name](plan)
    elseif plan[name] ~= nil and not IS_NEW[name] then
      return plan[name]
    end
    return plan.exposed and rawget(plan.exposed, name)
  end)
  return written
end

return steps
