--!veena 2
-- Combines the parameters of the calling policy, those of the layout and the fleet's settings into one table.

local options = {}

---A layout's own parameters are in this table too, but the engine does not read them.
---@class engine.Options
---@field site_tag string
---@field subsite_tags string
---@field pool_tag string
---@field weight_tag string
---@field max_disk number
---@field start? string
---@field metric string
---@field extra_metrics string
---@field tolerance number
---@field average_s integer
---@field balance_after_s integer
---@field max_bytes integer
---@field cooldown_s integer
---@field replace_dead_after_s integer
---@field leaders string
---@field goals? string[]

-- The defaults of the rebalance are those in rebalance.lua. This is a separate instance of that file, because a policy
-- may change the table that it gets from "shipped.rebalance".
local DEFAULTS = require("defaults.rebalance").params

-- These are lists, because `pairs` is slow in the sandbox.
local REBALANCE_NAMES = { "metric", "extra_metrics", "tolerance", "max_bytes", "cooldown_s", "replace_dead_after_s",
  "leaders", "average_s", "balance_after_s" }
local RULE_NAMES = { "leader_site", "leader_site_label", "leader_metric", "max_per_broker", "max_per_broker_label",
  "keep_apart" }
local FLEET = require("engine.read.fleet_params")

-- The goals that the parameter `goals` can reorder or omit, in their default order.
options.GOAL_ORDER = DEFAULTS.goals

---Returns true if the value has the type of the default, and switches its rule on.
---@type fun(value: any, default: any): boolean
local function is_set(value, default)
  if type(value) ~= type(default) then
    return false
  elseif type(value) == "table" then
    return value[1] ~= nil
  end
  return value ~= "" and value ~= 0
end

---@type fun(given: any, inherited: any, default: any, is_placement: boolean): any
local function choose_rule_value(given, inherited, default, is_placement)
  if type(given) == type(default) and (not is_placement or given ~= default and is_set(given, default)) then
    return given
  elseif inherited and is_set(inherited, default) then
    return inherited
  end
  return default
end

---A parameter of the calling policy comes first. In placement it must differ from the default, because the built-in
---policy and its wrappers declare them all. The operator's own value for the layout comes before both policies'.
---@param cluster table
---@param declared table the layout's parameters
---@param overrides table? those of them that the operator has set, if the layout is pushed
---@param params table the calling policy's parameters
---@param is_placement boolean
---@return engine.Options
function options.read(cluster, declared, overrides, params, is_placement)
  local values = overrides and require("engine.tables").merge(declared) or {}
  local inherited = cluster.placement_overrides
  for i = 1, #RULE_NAMES do
    local name = RULE_NAMES[i]
    local default = declared[name]
    if default ~= nil and not (overrides and overrides[name] ~= nil) then
      values[name] = choose_rule_value(params[name], inherited[name], default, is_placement)
    end
  end
  for i = 1, #FLEET, 2 do
    local name = FLEET[i]
    local default = FLEET[i + 1]
    local given = params[name]
    if (given ~= default or not is_placement) and type(given) == type(default) then
      values[name] = given
    else
      values[name] = cluster:setting(name)
    end
  end
  for i = 1, #REBALANCE_NAMES do
    local name = REBALANCE_NAMES[i]
    local given = params[name]
    if given ~= nil and type(given) == type(DEFAULTS[name]) then
      values[name] = given
    else
      values[name] = DEFAULTS[name]
    end
  end
  values.start = params.start
  return values
end

---@type fun(values: engine.Options, overrides: table?): boolean
function options.has_default_wait(values, overrides)
  local is_set_by_operator = overrides ~= nil and overrides.replace_dead_after_s ~= nil
  return values.replace_dead_after_s == DEFAULTS.replace_dead_after_s and not is_set_by_operator
end

---Returns true, or false and what is wrong with the parameter `goals`.
---@type fun(order: any[]): boolean, string?
function options.check_order(order)
  local tables = require "engine.tables"
  for _, entry in ipairs(order) do
    if not tables.contains(options.GOAL_ORDER, entry) then
      local names = table.concat(options.GOAL_ORDER, ", ")
      return false, ("unknown goal '%s'; expected one of %s. Your own goals belong in the layout"):format(entry, names)
    end
  end
  return order[1] == "constraints", "goals must be a list that starts with constraints"
end

---Returns true, or false and what is wrong with the parameters of a rebalance. Each of them may be missing.
---@type fun(params: table): boolean, string?
function options.check(params)
  for _, name in ipairs{ "tolerance", "max_bytes", "cooldown_s", "replace_dead_after_s", "balance_after_s" } do
    if (params[name] or 0) < 0 then
      return false, name .. " must not be negative"
    end
  end
  local leaders = params.leaders or "off"
  if (params.average_s or 1) <= 0 then
    return false, "average_s must be above 0"
  elseif leaders ~= "balanced" and leaders ~= "preferred" and leaders ~= "off" then
    return false, "leaders must be balanced, preferred or off"
  elseif not (params.extra_metrics or ""):find("^[%l%d_, ]*$") then
    return false, "extra_metrics must be names of reported numbers, separated by commas"
  end
  return options.check_order(params.goals or { "constraints" })
end

return options
