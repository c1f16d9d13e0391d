-- Works out the value of each parameter that is in effect, and where it comes from.
--
-- A placement policy lists the fleet settings and the layout's parameters among its own. They are set elsewhere, but a
-- value in its source, or an override that an earlier release has stored, still has an effect.

local veena = require "veena.spec"

local origins = {}

---@alias veena.Origin "default"|"override"|"setting"|"layout"|"placement_override"|"placement_source"

---@class veena.Parameters
---@field params table<string, any> the values in effect
---@field origins table<string, veena.Origin>
---@field belongs_to? table<string, "settings"|"layout"> for those that are not set through this policy

---@class veena.Neighbours
---@field layout? userdata the active layout, if it loads
---@field placement_overrides? table<string, any> as the placement policy has stored them
---@field settings? table<string, any> that are about to change

---@type fun(policy: userdata): table<string, any>
local function read_overrides(policy)
  return veena.json(veena.inspect(policy).overrides or "{}")
end

---As in engine.options, a rule that is switched off counts as not set.
---@type fun(value: any): boolean
function origins.is_on(value)
  if type(value) == "table" then
    return value[1] ~= nil
  end
  return value ~= nil and value ~= "" and value ~= 0
end

---engine.with_shared_params declares all of the layout's parameters. A policy with only some has declared them itself.
---@type fun(declared: table<string, any>): boolean
local function has_all_rules(declared)
  for name in pairs(veena.rule_params) do
    if declared[name] == nil then
      return false
    end
  end
  return true
end

---Returns where a name is set, unless it is the placement policy's own parameter.
---@param name string
---@param declared table<string, any> the placement policy's parameters
---@return "settings"|"layout"|nil
function origins.find_owner(name, declared)
  if veena.fleet_defaults[name] then
    return "settings"
  elseif veena.rule_params[name] and (declared[name] == nil or has_all_rules(declared)) then
    return "layout"
  end
  return nil
end

---Returns the command that sets a fleet setting or a parameter of the layout.
---@type fun(name: string): string
function origins.command_for(name)
  if veena.fleet_defaults[name] then
    return ("`veena settings set %s=VALUE`"):format(name)
  end
  return ("`veena policy set layout %s=VALUE`"):format(name)
end

---Returns the placement policy's value that the layout follows unless it has an override of its own.
---@param c table cluster
---@param name string
---@param default any the layout's
---@return any
function origins.find_inherited(c, name, default)
  local value = c.placement_overrides[name]
  if veena.rule_params[name] and origins.is_on(value) and type(value) == type(default) then
    return value
  end
  return nil
end

---@type fun(c: table, result: veena.Parameters, others: veena.Neighbours)
local function trace_layout(c, result, others)
  for name, default in pairs(result.params) do
    local inherited = origins.find_inherited(c, name, default)
    if inherited ~= nil and result.origins[name] == "default" then
      result.params[name] = inherited
      result.origins[name] = "placement_source"
      if (others.placement_overrides or {})[name] ~= nil then
        result.origins[name] = "placement_override"
      end
    end
  end
end

---@type fun(c: table, result: veena.Parameters, name: string, others: veena.Neighbours)
local function trace_setting(c, result, name, others)
  local value = (others.settings or {})[name] or c.placement_overrides[name]
  if type(value) == type(result.params[name]) then
    result.params[name] = value
    result.origins[name] = "setting"
  elseif result.params[name] == veena.fleet_defaults[name] then
    result.origins[name] = "setting"
  end
end

---@type fun(result: veena.Parameters, name: string, layout: userdata?)
local function trace_rule(result, name, layout)
  local value = layout and veena.params(layout)[name]
  if layout and value ~= nil and (read_overrides(layout)[name] ~= nil or not origins.is_on(result.params[name])) then
    result.params[name] = value
    result.origins[name] = "layout"
  end
end

---@type fun(c: table, result: veena.Parameters, policy: userdata, others: veena.Neighbours)
local function trace_placement(c, result, policy, others)
  local declared = veena.params(policy)
  local given = read_overrides(policy)
  for name, value in pairs(given) do
    result.params[name] = value
  end
  for name in pairs(result.params) do
    local owner = origins.find_owner(name, declared)
    if owner then
      result.belongs_to = result.belongs_to or {}
      result.belongs_to[name] = owner
      result.origins[name] = "placement_source"
      if given[name] ~= nil then
        result.origins[name] = "placement_override"
      end
    end
    if owner == "settings" then
      trace_setting(c, result, name, others)
    elseif owner == "layout" then
      trace_rule(result, name, others.layout)
    end
  end
end

---@param c table cluster
---@param kind string
---@param policy userdata with its overrides
---@param others veena.Neighbours
---@return veena.Parameters
function origins.trace(c, kind, policy, others)
  local result = { params = veena.params(policy), origins = {} }
  local given = read_overrides(policy)
  for name in pairs(result.params) do
    result.origins[name] = "default"
    if given[name] ~= nil then
      result.origins[name] = "override"
    end
  end
  if kind == "layout" then
    trace_layout(c, result, others)
  elseif kind == "placement" then
    trace_placement(c, result, policy, others)
  end
  return result
end

return origins
