-- Load a policy as a push or `policy set` would store it, and work out what that does to the fleet settings.

local maps = require "veena.spec.maps"
local veena = require "veena.spec"

local overrides = {}

local PLACEMENT_ONLY =
  "only placement follows the %s in its source; `veena policy set placement %s=VALUE` applies it to every policy"

---@class veena.Change
---@field kind string
---@field text table|string as veena.policy takes it, without parameters
---@field active? table the text that it replaces, with the operator's `params`
---@field params? table<string, any> new overrides; veena.null resets one
---@field is_held_back? boolean a server does not know fleet settings yet

local function without_params(text)
  return { source = text.source, name = text.name, lib = text.lib, engine = text.engine }
end

-- Returns the fleet settings and rules in a placement policy's source, and whether the other policies follow them.
local function read_source(text)
  local policy = veena.policy(text)
  return veena.shared_params(policy), veena.inspect(policy).shares_params
end

-- Returns the fleet settings that the change sets: by a parameter, or by a new value in the policy's text. A value that
-- only the replaced text had goes away with it.
local function list_settings(c, change, warnings)
  local loads, old, was_shared = pcall(function() return read_source(without_params(change.active)) end)
  local new, is_shared = read_source(change.text)
  local settings, given, applied = {}, change.params or {}, c.placement_overrides
  local function warn(text, ...) warnings[#warnings + 1] = text:format(...) end
  old = loads and old or {}
  for _, name in ipairs(maps.sorted_keys(veena.fleet_defaults)) do
    local value, now, is_own = given[name], c:setting(name), not was_shared and old[name] and applied[name] == nil
    if value ~= nil then
      settings[name] = value == veena.null and (new[name] or veena.fleet_defaults[name]) or value
    elseif new[name] ~= nil and new[name] ~= old[name] then
      settings[name] = new[name]
    elseif is_own and new[name] == nil then
      warn("the push drops the %s in the active policy's source; `veena settings set` makes it a setting", name)
    elseif is_own and is_shared and not change.is_held_back then
      settings[name] = new[name]
    elseif is_own then
      warn(PLACEMENT_ONLY, name, name)
    elseif (new[name] or old[name]) and new[name] ~= now and not change.is_held_back then
      warn("%s stays %s, because it is a cluster setting; `veena settings set` changes it", name,
        now == "" and "empty" or now)
    end
  end
  for _, name in ipairs(maps.sorted_keys(veena.rule_params)) do
    if given[name] == nil and new[name] and not is_shared and (was_shared or applied[name] == nil) then
      warn(PLACEMENT_ONLY, name, name)
    elseif given[name] == nil and not new[name] and old[name] and not was_shared and applied[name] == nil then
      warn("the push drops the %s in the active policy's source", name)
    end
  end
  return settings
end

local function warn_about_tags(c, settings, warnings)
  local members = c:members()
  for _, name in ipairs(maps.sorted_keys(settings)) do
    local is_site, value = name:find("site"), settings[name]
    for tag in (type(value) == "string" and value ~= veena.fleet_defaults[name] and value or ""):gmatch("[^,%s]+") do
      local is_used = false
      for _, m in ipairs(members) do
        is_used = is_used or (m.tags[tag] or is_site and m.labels[tag]) ~= nil
      end
      warnings[#warnings + 1] = not is_used
        and ("%s: no member has the tag '%s'; `veena members` shows the tags"):format(name, tag) or nil
    end
  end
end

---Returns the policy with those overrides that still apply, and the fleet settings that it changes. A placement policy
---need not declare the parameters that other policies read. Raises the policy's fault.
---@param c table cluster
---@param change veena.Change
---@param warnings string[] receives further ones
---@return userdata policy
---@return table<string, any> settings
function overrides.apply(c, change, warnings)
  local stored, params = change.active and change.active.params or {}, {}
  local declared, is_placement = veena.params(veena.policy(change.text)), change.kind == "placement"
  local settings = is_placement and list_settings(c, change, warnings) or {}
  local function is_shared(name)
    return is_placement and not change.is_held_back and (veena.rule_params[name] or veena.fleet_defaults[name])
  end
  for _, name in ipairs(maps.sorted_keys(stored)) do
    if declared[name] == nil and not is_shared(name) then
      warnings[#warnings + 1] = ("%s: parameter '%s' is no longer declared; its value is dropped")
        :format(change.kind, name)
    elseif settings[name] == nil then
      params[name] = stored[name]
    end
  end
  for name, value in pairs(change.params or {}) do
    params[name] = value
    if value == veena.null and (declared[name] ~= nil or stored[name] ~= nil or is_shared(name)) then
      params[name] = nil
    elseif declared[name] == nil and is_shared(name) then
      veena.params(veena.shipped("placement", { [name] = value })) -- It validates the value.
    end
  end
  for _, name in ipairs(change.kind == "rebalance" and maps.sorted_keys(veena.fleet_defaults) or {}) do
    local value = params[name] or declared[name]
    warnings[#warnings + 1] = value ~= nil and value ~= c:setting(name)
      and ("the rebalance policy's parameter %s differs from the cluster setting of that name"):format(name) or nil
  end
  local policy = veena.policy(change.text, next(params) and params or nil)
  veena.functions(policy, veena.kinds[change.kind].fn)
  warn_about_tags(c, settings, warnings)
  return policy, settings
end

---Returns a policy's parameters as they take effect. Some come from the cluster settings, or from the placement policy.
---@param c table cluster
---@param kind string
---@param policy userdata
---@param settings? table<string, any> that are about to change
---@return table<string, any>
function overrides.effective(c, kind, policy, settings)
  local params, given = veena.params(policy), veena.json(veena.inspect(policy).overrides or "{}")
  for name, value in pairs(kind == "placement" and given or {}) do
    params[name] = value
  end
  for name, value in pairs((kind == "placement" or kind == "layout") and c.placement_overrides or {}) do
    local is_inherited = kind == "layout" and veena.rule_params[name] and given[name] == nil
    if (is_inherited or kind == "placement" and veena.fleet_defaults[name]) and type(params[name]) == type(value) then
      params[name] = value
    end
  end
  for name, value in pairs(settings or {}) do
    params[name] = value
  end
  return params
end

return overrides
