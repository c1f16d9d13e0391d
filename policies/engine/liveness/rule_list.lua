--!veena 2
-- Builds and validates the list of rules of a liveness policy, and its parameters.

local tables = require "engine.tables"

local rule_list = {}

-- The built-in rules for the failures of shards. They follow those of any policy that has no rule of the same name.
rule_list.SHARD_RULES = { "bad_shard", "bad_machine", "bad_release" }

---@alias liveness.Hook fun(cluster: table, member: table, evidence: table, params: table): table?

---@class liveness.Rule
---@field name string
---@field params? table<string, any> parameters that it adds to the policy, with their defaults
---@field applies? fun(cluster: table, member: table, evidence: table, params: table): any
---@field overrides? table<string, any>|liveness.Hook other values of parameters, for the members that it applies to
---@field decide? liveness.Hook
---@field decide_dead? liveness.Hook
---@field decide_shard? fun(cluster: table, shard: table, group: table, params: table): table?
---@field decide_worker? fun(cluster: table, worker: table, group: table, params: table): table?

---@class liveness.Policy
---@field rules liveness.Rule[]
---@field params table<string, any>
---@field defaults fun(cluster: table): table<string, number> what a parameter of 0 stands for

local FIELD_TYPES = {
  name = "string", params = "table", applies = "function", overrides = "table or function", decide = "function",
  decide_dead = "function", decide_shard = "function", decide_worker = "function",
}
local FIELD_NAMES = "name, params, applies, overrides, decide, decide_dead, decide_shard or decide_worker"
local NAME_MAX = 64 -- LIVENESS_RULE_MAX in the core

local function fail(format, ...)
  error("liveness: " .. format:format(...), 0)
end

---Returns what is wrong with a rule's overrides of these parameters, or nil.
---@type fun(overrides: any, params: table): string?
function rule_list.check_overrides(overrides, params)
  if type(overrides) ~= "table" then
    return ("`overrides` is a %s; expected a table such as { dead_after_s = 60 }"):format(type(overrides))
  end
  for name, value in pairs(overrides) do
    if params[name] == nil then
      return ("`overrides` has the unknown parameter '%s'; expected one of: %s")
        :format(tostring(name), table.concat(tables.sorted_keys(params), ", "))
    elseif type(value) ~= type(params[name]) then
      return ("the override of %s is a %s; expected a %s"):format(name, type(value), type(params[name]))
    end
  end
end

---Returns what is wrong with the name or the fields of a rule, or nil. The rules of the rebalance use it too.
---@type fun(rule: any, position: integer, field_types: table<string, string>, field_names: string): string?
function rule_list.check_fields(rule, position, field_types, field_names)
  if type(rule) ~= "table" then
    return ("rule %d is a %s; expected a table with a name"):format(position, type(rule))
  elseif type(rule.name) ~= "string" or not rule.name:find("^[%w_.-]+$") or #rule.name > NAME_MAX then
    return ("rule %d needs a name of 1 to %d characters of A-Z a-z 0-9 . _ -"):format(position, NAME_MAX)
  end
  for field, value in pairs(rule) do
    if not field_types[field] then
      return ("the rule %s has the unknown field '%s'; expected %s"):format(rule.name, tostring(field), field_names)
    elseif not field_types[field]:find(type(value), 1, true) then
      return ("`%s` of the rule %s is a %s; expected a %s"):format(field, rule.name, type(value), field_types[field])
    end
  end
  return nil
end

local function check_rules(rules, count)
  local is_taken = {}
  for position = 1, count do
    local rule = rules[position]
    local problem = rule_list.check_fields(rule, position, FIELD_TYPES, FIELD_NAMES)
    if problem then
      fail("%s", problem)
    end
    if rule.applies and (rule.decide_shard or rule.decide_worker) then
      fail("the rule %s has `applies`, which decide_shard and decide_worker do not use; let them return nil", rule.name)
    end
    if is_taken[rule.name] then
      fail("two rules have the name %s", rule.name)
    end
    is_taken[rule.name] = true
  end
end

---Adds the rule's parameters, which it may share with another rule. It must not change a default by accident, so this
---stops at a parameter that has another one, and returns its name. The rules of the rebalance use it too.
---@type fun(params: table, rule: liveness.Rule|engine.Rule): string?
function rule_list.add_params(params, rule)
  for name, default in pairs(rule.params or {}) do
    if params[name] ~= nil and params[name] ~= default then
      return name
    end
    params[name] = default
  end
  return nil
end

---Validates the rules, and adds their parameters to the policy. The built-in rules need their parameters in any list.
---@type fun(policy: table, built_in: liveness.Policy)
function rule_list.complete(policy, built_in)
  local count = 0
  for _ in pairs(policy.rules) do
    count = count + 1
  end
  check_rules(policy.rules, count)
  policy.params = policy.params or {}
  policy.defaults = policy.defaults or built_in.defaults
  policy.check_params = policy.check_params or rule_list.check_params
  for name, default in pairs(built_in.params) do
    if policy.params[name] == nil then
      policy.params[name] = default
    end
  end
  for _, rule in ipairs(policy.rules) do
    local taken = rule_list.add_params(policy.params, rule)
    if taken then
      fail("the rule %s declares the parameter %s, which the policy already has; to change it, use `overrides`",
        rule.name, taken)
    end
  end
  for _, rule in ipairs(policy.rules) do
    local problem = type(rule.overrides) == "table" and rule_list.check_overrides(rule.overrides, policy.params)
    if problem then
      fail("the rule %s: %s", rule.name, problem)
    end
  end
end

local NOT_NEGATIVE = { "dead_after_s", "slow_after_s", "set_aside_s", "second_replica_wait_s", "crash_loop_failures",
  "move_stall_s" }

---@type fun(params: table): boolean, string?
function rule_list.check_params(params)
  for _, name in ipairs(NOT_NEGATIVE) do
    if type(params[name]) == "number" and params[name] < 0 then
      return false, name .. " must not be negative"
    end
  end
  return true
end

-- A rule without a hook only makes sense as the way to drop a rule. One that only has overrides must not take the place
-- of the rule that would read them.
local function check_purpose(rule, is_replacement)
  local decides = rule.decide or rule.decide_dead or rule.decide_shard or rule.decide_worker
  if is_replacement and not decides and (rule.overrides or rule.applies) then
    fail("the rule %s would replace the rule of that name, and decide nothing; give it a name of its own", rule.name)
  elseif not (is_replacement or decides or rule.overrides) then
    fail("the rule %s does nothing; give it `overrides`, `decide` or `decide_dead`", rule.name)
  end
end

---Returns a policy with more rules. Each replaces the rule of its name, or else goes before the rules of `base`.
---@type fun(base: liveness.Policy, ...: liveness.Rule): liveness.Policy
function rule_list.extend(base, ...)
  local given = table.pack(...)
  local added, kept = {}, table.move(base.rules, 1, #base.rules, 1, {})
  check_rules(given, given.n)
  for _, rule in ipairs(given) do
    local position = tables.find(kept, "name", rule.name)
    check_purpose(rule, position ~= nil or tables.contains(rule_list.SHARD_RULES, rule.name))
    if position then
      kept[position] = rule
    else
      table.insert(added, rule)
    end
  end
  local policy = { rules = table.move(kept, 1, #kept, #added + 1, added) }
  rule_list.complete(policy, base)
  return policy
end

return rule_list
