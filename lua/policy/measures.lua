-- After a change of the liveness policy, name the members that a rule which is now gone still holds aside.
--
-- A measure runs until its end, whatever happens to its rule, and that can take a week.

local files = require "veena.files"
local output = require "veena.output"
local rules = require "veena.spec.rules"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"

local measures = {}

local KIND = "liveness"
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

-- Returns a function that tells whether the active policy lacks the rule of a measure.
---@return fun(measure: veena.Measure): boolean
local function compare_policies(c)
  local versions = stored.history(c, KIND)
  local active = load_version(c, versions[1])
  local active_rules = spec.fields(active).rules
  local has_previous, previous = pcall(load_version, c, versions[2]) -- A policy that does not load may be the cause.
  local replaced = {}
  local had_own_review = false
  if has_previous then
    replaced = rules.dropped_own(previous, active)
    had_own_review = spec.fields(previous).rules == nil
  end
  local dropped = rules.dropped(active)
  return function(measure)
    if not measure.rule then
      -- A policy with its own `review` names no rule. The core starts delays itself.
      return had_own_review and active_rules ~= nil and measure.name ~= "delay"
    elseif contains(replaced, measure.rule) or contains(dropped, measure.rule) then
      return true
    end
    return active_rules ~= nil and not contains(active_rules, measure.rule)
  end
end

---@param measure veena.Measure
local function describe(id, measure)
  local origin = "the replaced policy"
  if measure.rule then
    origin = "the removed rule " .. measure.rule
  end
  return ("%s stays %s by %s until %s"):format(id, STATES[measure.name] or measure.name, origin,
    os.date("!%Y-%m-%d %H:%M:%S UTC", measure["until"]))
end

-- An uncordon also lifts an operator's cordon, which must then be set again.
local function describe_remedy(member)
  local word = files.shell_word(member.id)
  local command = "veena members uncordon " .. word
  if member.cordoned then
    command = ("%s && veena members cordon %s"):format(command, word)
  end
  return ("free it with `%s`"):format(command)
end

---@return string[]
local function list_warnings(c)
  local members = list_withheld(c)
  if not members[1] then
    return {}
  end
  local is_left_over = compare_policies(c)
  local warnings = {}
  for _, member in ipairs(members) do
    for _, measure in ipairs(member.withheld.measures) do
      if measure["until"] and is_left_over(measure) then
        local remedy = "no command ends a delay"
        if measure.name ~= "delay" then
          remedy = describe_remedy(member)
        end
        table.insert(warnings, ("%s; %s"):format(describe(member.id, measure), remedy))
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
---@param result table the response to a push or a rollback
function measures.warn_of_leftovers(c, result)
  if not changes_liveness(result) then
    return
  end
  ---@type boolean, any
  local ok, warnings = pcall(list_warnings, c)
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
