--!veena 2
-- Runs the rules of a liveness policy for one member, and combines their verdicts.

local rule_list = require "engine.liveness.rule_list"
local tables = require "engine.tables"

local verdicts = {}

---@class liveness.Case
---@field cluster table
---@field member table
---@field evidence table
---@field params table<string, any> before any overrides
---@field defaults table<string, number> what a parameter of 0 stands for
---@field policy table the running policy
---@field enter fun(rule: string) is told which rule runs, for the message of an error

local function resolve(case, name, value)
  return value == 0 and case.defaults[name] or value
end

-- Each call of a rule gets a copy, so that no rule can change the parameters of another member.
local function copy_params(case)
  local params = {}
  for name, value in pairs(case.params) do
    params[name] = resolve(case, name, value)
  end
  return params
end

-- The view shows the `params` of the running policy. During the call, those are the member's.
local function call(case, hook, params)
  local policy = case.policy
  policy.params = params
  local result = hook(case.cluster, case.member, case.evidence, params)
  policy.params = case.params
  return result
end

local function applies(case, rule)
  case.enter(rule.name)
  return not rule.applies or call(case, rule.applies, copy_params(case))
end

-- Adds the rule's overrides of the parameters that no earlier rule has overridden, as { value =, rule = }.
local function add_overrides(case, rule, overrides)
  local values = rule.overrides
  if type(values) == "function" then
    values = call(case, values, copy_params(case)) or {}
    local problem = rule_list.check_overrides(values, case.params)
    if problem then
      error(problem, 0)
    end
  end
  for name, value in pairs(values) do
    overrides[name] = overrides[name] or { value = resolve(case, name, value), rule = rule.name }
  end
end

-- Returns the member's parameters, and a table that collects the overridden ones that are read.
local function member_params(case, overrides)
  local params, used = copy_params(case), {}
  if next(overrides) == nil then
    return params, used
  end
  local function read(_, name)
    local override = overrides[name]
    if not override then
      return params[name]
    end
    used[name] = override.rule
    return override.value
  end
  local function next_param(proxy, previous)
    local name = next(params, previous)
    return name, name and proxy[name]
  end
  return setmetatable({}, { __index = read, __pairs = function(proxy) return next_param, proxy end }), used
end

-- An operator who reads "the limit is 10" needs to know which rule has set that limit.
local function describe_overrides(rule, used)
  local note = ""
  for _, name in ipairs(tables.sorted_keys(used)) do
    if used[name] ~= rule.name then
      note = ("%s; %s is set by the rule %s"):format(note, name, used[name])
    end
  end
  return note
end

-- Returns a reason or a measure with the note appended. The core reports a value of another type.
local function annotate(value, note)
  if note == "" then
    return value
  elseif type(value) == "string" then
    return value .. note
  elseif type(value) ~= "table" or type(value.reason) ~= "string" then
    return value
  end
  return tables.merge(value, { reason = value.reason .. note })
end

-- `main` is the field that `reason` explains: `dead`, or for a dead member `remove`. The reason is that of the rule
-- which decides this field. If that rule says no without a reason, or no rule decides, it is the first one given.
local function merge_reason(result, rule, verdict, main, note)
  local combined, names = result.verdict, result.names
  local is_decided = combined[main] ~= nil
  local decides = not is_decided and verdict[main] ~= nil
  if decides and (verdict[main] or verdict.reason) then
    combined.reason, names.reason = annotate(verdict.reason, note), rule.name
  elseif names.reason then
    return
  elseif is_decided and verdict[main] then
    combined.reason, names.reason = ("it overrules the rule %s"):format(rule.name), names[main]
  elseif verdict.reason then
    combined.reason, names.reason = annotate(verdict.reason, note), rule.name
  end
end

local function merge(result, rule, verdict, main, note)
  if type(verdict) ~= "table" then
    error(("the verdict is a %s; expected nil or a table, such as { %s = true }"):format(type(verdict), main), 0)
  end
  merge_reason(result, rule, verdict, main, note)
  for field, value in pairs(verdict) do
    if field ~= "reason" and result.verdict[field] == nil then
      result.verdict[field] = type(value) == "table" and annotate(value, note) or value
      result.names[field] = rule.name
    end
  end
end

-- Returns the rules that have this hook and apply, and the member's overrides. An override holds for every rule,
-- wherever it is in the list.
local function select_rules(rules, case, hook)
  local selected, overrides = {}, {}
  for _, rule in ipairs(rules) do
    if (rule[hook] or rule.overrides) and applies(case, rule) then
      if rule.overrides then
        add_overrides(case, rule, overrides)
      end
      if rule[hook] then
        table.insert(selected, rule)
      end
    end
  end
  return selected, overrides
end

local function combine(rules, case, hook, main)
  local result = { verdict = {}, names = {} }
  local selected, overrides = select_rules(rules, case, hook)
  for _, rule in ipairs(selected) do
    local params, used = member_params(case, overrides)
    case.enter(rule.name)
    local verdict = call(case, rule[hook], params)
    if verdict then
      merge(result, rule, verdict, main, describe_overrides(rule, used))
    end
  end
  return result.verdict, result.names
end

---Returns the verdict on a suspect, and by its fields the names of the rules that gave them.
---@type fun(rules: liveness.Rule[], case: liveness.Case): table, table<string, string>
function verdicts.on_suspect(rules, case)
  return combine(rules, case, "decide", "dead")
end

---The same for a dead member.
---@type fun(rules: liveness.Rule[], case: liveness.Case): table, table<string, string>
function verdicts.on_dead(rules, case)
  return combine(rules, case, "decide_dead", "remove")
end

return verdicts
