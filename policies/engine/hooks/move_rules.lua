--!veena 2
-- Adds rules to a rebalance policy, and validates them. docs/reference/rebalance-rules.md describes a rule.
--
-- Only `with` loads this module. The core relies on that to tell whether a policy has rules.

local rule_list = require "engine.liveness.rule_list"
local tables = require "engine.tables"

local move_rules = {}

---@class engine.Rule
---@field name string
---@field params? table<string, any> parameters that it adds to the policy, with their defaults
---@field check_params? fun(params: table): boolean, string?
---@field causes? string[] the kinds of moves that it is asked about
---@field may_start? fun(plan: engine.RulePlan, move: engine.RuleMove): boolean, string?
---@field urgency? fun(plan: engine.RulePlan, move: engine.RuleMove): number
---@field copy_rate? fun(plan: engine.RulePlan, member: table): number?

---The rules of one policy.
---@class engine.RuleSet
---@field params table<string, any> those of the whole policy
---@field may_start table<string, engine.Rule[]> by cause, the rules that have this hook
---@field urgency table<string, engine.Rule[]>
---@field copy_rate engine.Rule[] the rules that have this hook

local FIELD_TYPES = { name = "string", params = "table", check_params = "function", causes = "table",
  may_start = "function", urgency = "function", copy_rate = "function" }
local FIELD_NAMES = "name, causes, may_start, urgency, copy_rate, params or check_params"
local CAUSES = { "repair", "replica_count", "pool", "drain", "full_disk", "goal", "balance", "transfer" }
local DEFAULT_CAUSES = { "goal", "balance" }
local HAS_NO_ORDER = { balance = true, transfer = true } -- These are found one by one, and not listed.

---@type fun(format: string, ...: any)
local function fail(format, ...)
  error("rebalance: " .. format:format(...), 0)
end

---@type fun(rule: engine.Rule)
local function validate_causes(rule)
  local causes = rule.causes or DEFAULT_CAUSES
  local has_ordered = false
  if not causes[1] then
    fail('`causes` of the rule %s must be a list such as { "drain", "balance" }', rule.name)
  end
  for _, cause in pairs(causes) do
    if not tables.contains(CAUSES, cause) then
      fail("the rule %s has the unknown cause '%s'; expected %s", rule.name, tostring(cause),
        table.concat(CAUSES, ", "))
    end
    has_ordered = has_ordered or not HAS_NO_ORDER[cause]
  end
  if rule.urgency and not has_ordered then
    fail("`urgency` of the rule %s has no effect on balancing; add a cause such as drain or repair", rule.name)
  end
end

---@type fun(rule: any, position: integer)
local function validate(rule, position)
  if type(rule) == "table" and rule.with and rule.plan then
    fail("call `with` with a dot, not a colon")
  end
  local problem = rule_list.check_fields(rule, position, FIELD_TYPES, FIELD_NAMES)
  if problem then
    fail("%s", problem)
  end
  if not (rule.may_start or rule.urgency or rule.copy_rate) then
    fail("the rule %s does nothing; give it `may_start` or `urgency`, or a `copy_rate`", rule.name)
  elseif rule.causes and not (rule.may_start or rule.urgency) then
    fail("`causes` of the rule %s has no effect, because `copy_rate` limits all moves to a broker", rule.name)
  end
  validate_causes(rule)
end

---Returns the rules that have the hook, by cause.
---@type fun(rules: engine.Rule[], hook: "may_start"|"urgency"): table<string, engine.Rule[]>
local function group_by_cause(rules, hook)
  local by_cause = {}
  for _, rule in ipairs(rules) do
    if rule[hook] then
      for _, cause in ipairs(rule.causes or DEFAULT_CAUSES) do
        by_cause[cause] = by_cause[cause] or {}
        table.insert(by_cause[cause], rule)
      end
    end
  end
  return by_cause
end

---@type fun(base: table, rules: engine.Rule[], params: table): boolean, string?
local function check_params(base, rules, params)
  for _, owner in ipairs{ base, table.unpack(rules) } do
    if owner.check_params then
      local is_valid, problem = owner.check_params(params)
      if not is_valid then
        return false, problem
      end
    end
  end
  return true
end

---@type fun(base: table, earlier: engine.Rule[], ...: engine.Rule): table
local function build(base, earlier, ...)
  local added = table.pack(...)
  local rules = table.move(earlier, 1, #earlier, 1, {})
  for position = 1, added.n do
    local rule = added[position]
    validate(rule, position)
    if tables.find(rules, "name", rule.name) then
      fail("two rules have the name %s", rule.name)
    end
    local taken = rule_list.add_params(base.params, rule)
    if taken then
      fail("the rule %s declares the parameter %s, which the policy already has; to change its default, set "
        .. "params.%s of the policy", rule.name, taken, taken)
    end
    table.insert(rules, rule)
  end

  -- The policy shares the parameters of `base`, because the function `plan` of `base` reads those.
  local policy = { params = base.params, check = base.check }
  function policy.check_params(params)
    return check_params(base, rules, params)
  end
  function policy.plan(cluster)
    local set = { params = base.params, may_start = group_by_cause(rules, "may_start"),
      urgency = group_by_cause(rules, "urgency"), copy_rate = {} }
    for _, rule in ipairs(rules) do
      if rule.copy_rate then
        table.insert(set.copy_rate, rule)
      end
    end
    return require("engine.planner").run_with_rules(set, base.plan, cluster)
  end
  function policy.with(...)
    return build(base, rules, ...)
  end
  return policy
end

---Returns a policy that runs the `plan` of `base` under the rules.
---@type fun(base: table, ...: engine.Rule): table
function move_rules.extend(base, ...)
  base.params = base.params or {}
  return build(base, {}, ...)
end

return move_rules
