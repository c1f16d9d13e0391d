-- After a change of the liveness policy, name the members that a rule which is now gone or off still holds aside.
--
-- A measure runs until its end, whatever happens to its rule, and that can take a week.

local command_line = require "veena.text.command_line"
local output = require "veena.text.output"
local rules = require "veena.spec.rules"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"

local measures = {}

local KIND = "liveness"
local NEEDS_SET_ASIDE_SLOW = { slow = true, crash_loop = true } -- the built-in rules that this parameter turns off
local STATES = { delay = "delayed", avoid = "avoided", demote = "demoted", set_aside = "set aside" }

---@class veena.Measure an item of a member's `withheld.measures`
---@field name string
---@field rule? string
---@field ["until"]? integer

local function contains(list, wanted)
  for _, item in ipairs(list) do
    if item == wanted then
      return true
    end
  end
  return false
end

local function list_withheld(c)
  local withheld = {}
  for _, member in ipairs(c:from_leader("/v1/cluster/members").members) do
    if member.withheld then
      table.insert(withheld, member)
    end
  end
  return withheld
end

---@param version veena.PolicyVersion? nil for the file or built-in policy
local function load_version(c, version)
  local number = 0
  if version and version.source == "pushed" then
    number = version.version
  end
  return spec.policy(stored.read_version(c, KIND, number))
end

-- Returns a function that names what took a measure, or returns nil if the active policy still has that rule.
-- Nothing shows whether a parameter turns off a user's own rule, so a change of parameters names all of those.
---@param is_set boolean? only parameters have changed
---@return fun(measure: veena.Measure): string?
local function compare_policies(c, is_set)
  local versions = stored.history(c, KIND)
  local active = load_version(c, versions[1])
  local active_rules = spec.fields(active).rules
  local own_rules = spec.fields(active).own_rules or {}
  local is_slow_off = spec.params(active).set_aside_slow == false
  local has_previous, replaced = pcall(function() -- A policy that does not load may be the cause.
    return rules.dropped_own(load_version(c, versions[2]), active)
  end)
  if not has_previous then
    replaced = {}
  end
  local dropped = rules.dropped(active)
  return function(measure)
    local rule = measure.rule
    if not rule then
      return nil -- The core starts delays itself.
    elseif contains(replaced, rule) or contains(dropped, rule) or not contains(active_rules, rule) then
      return "the removed rule " .. rule
    elseif contains(own_rules, rule) then
      if is_set then
        return ("the rule %s, whatever its parameters are now,"):format(rule)
      end
    elseif is_slow_off and NEEDS_SET_ASIDE_SLOW[rule] then
      return "the disabled rule " .. rule
    end
    return nil
  end
end

---@param measure veena.Measure
local function describe(id, measure, origin)
  return ("%s stays %s by %s until %s"):format(id, STATES[measure.name] or measure.name, origin,
    os.date("!%Y-%m-%d %H:%M:%S UTC", measure["until"]))
end

-- An uncordon also lifts an operator's cordon, which must then be set again.
local function describe_remedy(c, member)
  local connection = c.global.typed_connection or {}
  local command = command_line.format{ "veena", connection, "members", "uncordon", member.id }
  if member.cordoned then
    command = command .. " && " .. command_line.format{ "veena", connection, "members", "cordon", member.id }
  end
  return ("free it with `%s`"):format(command)
end

---@param is_set boolean?
---@return string[]
local function list_warnings(c, is_set)
  local members = list_withheld(c)
  if not members[1] then
    return {}
  end
  local find_origin = compare_policies(c, is_set)
  local warnings = {}
  for _, member in ipairs(members) do
    for _, measure in ipairs(member.withheld.measures) do
      local origin = measure["until"] and find_origin(measure)
      if origin then
        local remedy = "no command ends a delay"
        if measure.name ~= "delay" then
          remedy = describe_remedy(c, member)
        end
        table.insert(warnings, ("%s; %s"):format(describe(member.id, measure, origin), remedy))
      end
    end
  end
  return warnings
end

local function changes_liveness(result)
  for _, policy in ipairs(result.policies or {}) do
    if policy.kind == KIND and not policy.unchanged then
      return true
    end
  end
  return false
end

---Writes to standard error. The change has been made, so a failure here is only a warning.
---@param c table
---@param result table the response to a push, a rollback or a change of parameters
---@param is_set boolean? it is a change of parameters
function measures.warn_of_leftovers(c, result, is_set)
  if not changes_liveness(result) then
    return
  end
  ---@type boolean, any
  local ok, warnings = pcall(list_warnings, c, is_set)
  if not ok and type(warnings) == "table" and warnings.interrupted then
    error(warnings, 0)
  elseif not ok then
    warnings = { "could not check whether a removed rule still holds members aside; see `veena members`" }
  end
  io.stdout:flush()
  for _, warning in ipairs(warnings) do
    io.stderr:write("warning: ", output.clean(warning), "\n")
  end
end

return measures
