--!veena 2
-- Builds the table that a policy gets from engine.begin_rebalance or engine.begin_placement, and whose steps it calls.
--
-- Up to 0.6.0 that was the engine's own plan, which the hooks got too. So a stored copy of rebalance.lua or
-- placement.lua may read the engine's fields, limit a pass by writing one, or share a value with a hook.

local steps = {}

local PLAN_KEY = "the engine's plan" -- as in exposure.lua, which a plan without hooks does not load

---The policy and the hooks may add options for each other, which the hooks' copy would not show.
---@type fun(plan: engine.Plan): engine.Options
local function share_options(plan)
  if plan.exposed then
    for name, value in pairs(rawget(plan.exposed, "options") or {}) do
      if plan.options[name] == nil then
        plan.options[name] = value
      end
    end
    plan.exposed.options = plan.options
  end
  return plan.options
end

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
  intents = function(plan) return plan.intents or {} end,
  options = share_options,
  [PLAN_KEY] = function(plan) return plan end,
}

-- A stored policy may keep its own values under these names, which were free.
local IS_NEW = { budget = true, outcome = true, flight = true, cause = true, groups = true, holdings = true,
  lightest = true, exposed = true, risks = true, rebuilds_first = true, rule_calls = true, held = true,
  repairs_only = true, noisy_limit = true, depends_on_time = true, shortcuts_settled = true }
-- The names that those fields have in the record of the slots.
local SLOT_FIELDS = { slots = "moves", transfers = "transfers", moving = "moving", bytes = "bytes" }
-- The fields that limit a decision, and are usually nil.
local IS_SWITCH = { is_over = true, is_early = true, pool = true, why_empty = true }

---@type fun(plan: engine.Plan, name: any): boolean
local function is_engine_field(plan, name)
  return IS_SWITCH[name] or plan[name] ~= nil and not IS_NEW[name]
end

---Each of `functions` becomes a method, and gets the engine's plan as its first argument.
---@type fun(plan: engine.Plan, functions: table<string, function>): table
function steps.new(plan, functions)
  local methods = {}
  local values = plan.exposed or {} -- The policy's own values are in the same table as those of the hooks.
  local function read(_, name)
    local run = functions[name]
    if run then
      methods[name] = methods[name] or function(_, ...) return run(plan, ...) end
      return methods[name]
    elseif (name == "draining" or SLOT_FIELDS[name] and not plan.slots) and rawget(values, name) ~= nil then
      return values[name] -- The engine does not read these back, and a placement has no slots.
    elseif GETTERS[name] then
      return GETTERS[name](plan)
    elseif is_engine_field(plan, name) then
      return plan[name]
    end
    return rawget(values, name)
  end
  local function write(_, name, value)
    if functions[name] then
      methods[name] = value
    elseif SLOT_FIELDS[name] and plan.slots then
      plan.slots[SLOT_FIELDS[name]] = value or 0
    elseif name == "work" then
      require("engine.budget").set_left(plan.budget, value)
    elseif name == "options" then
      plan.options = value
      values.options = value
    elseif is_engine_field(plan, name) then
      plan[name] = value
    else
      values[name] = value
    end
  end
  local proxy = {}
  plan.cluster:expose(proxy, read, write)
  return proxy
end

return steps
