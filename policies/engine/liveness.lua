--!veena 2
-- What the core calls to load, describe and run a liveness policy. See src/control/calls/liveness.c.

local legacy = require "compat.review"
local rule_list = require "engine.rule_list"
local verdicts = require "engine.verdicts"

local liveness = {}

---Adds `with` to the built-in policy or a copy of it, and the functions that policies for earlier releases call.
---@type fun(policy: table): table
function liveness.make_extensible(policy)
  function policy.with(...)
    return rule_list.extend(policy, ...)
  end
  return legacy.add_functions(policy)
end

---Runs when a policy has loaded, before the operator's parameters are applied.
---@type fun(policy: table)
function liveness.complete(policy)
  if legacy.has_own_function(policy) then
    legacy.declare_params(policy)
  elseif policy.rules then
    rule_list.complete(policy, policy.defaults and policy or require "shipped.liveness")
  end
end

-- As for the goals of a layout, the tags of the member under review include its labels.
local function add_labels_to_tags(member)
  member.tags = member.tags or {}
  for name, value in pairs(member.labels or {}) do
    member.tags[name] = member.tags[name] or value
  end
end

---Gives the member the counts that it has in a goal.
---@type fun(cluster: table, member: table)
local function add_counts(cluster, member)
  local counts = cluster:counts(member.id)
  member.singles = counts.owned + counts.coming - counts.leaving - counts.leads
  member.replicas = counts.replicas
  member.leads = counts.leads
end

local function bind(combine, rules, defaults, params, policy)
  return function(cluster, member, evidence, enter)
    add_labels_to_tags(member)
    add_counts(cluster, member)
    legacy.name_measure(cluster, evidence.set_aside)
    return combine(rules,
      { cluster = cluster, member = member, evidence = evidence, params = params, defaults = defaults(cluster),
        enter = enter, policy = policy })
  end
end

local function has_hook(rules, hook)
  for _, rule in ipairs(rules) do
    if rule[hook] then
      return true
    end
  end
  return false
end

---Returns the parts of a policy, or nil if it is not a liveness policy. The parts are `rules` with the functions
---`decide` and `decide_dead` that run them, and the `review` and `judge` of an older policy.
---@type fun(policy: table): table?
function liveness.open(policy)
  ---@type table, table?, table?
  local parts, source, params = {}, policy, policy.params
  if legacy.has_own_function(policy) then
    parts.review, parts.judge, source, params = legacy.split(policy)
  elseif type(policy.rules) ~= "table" or not policy.defaults then
    return nil
  end
  if source then
    parts.rules = source.rules
    local ruled = source == policy and policy or nil
    parts.decide = bind(verdicts.on_suspect, source.rules, source.defaults, params, ruled)
    if has_hook(source.rules, "decide_dead") then
      parts.decide_dead = bind(verdicts.on_dead, source.rules, source.defaults, params, ruled)
    end
  end
  return parts
end

local function list_names(rules)
  local names = {}
  for _, rule in ipairs(rules) do
    if rule.decide or rule.decide_dead or rule.overrides then
      table.insert(names, rule.name)
    end
  end
  return names
end

-- A rule of the user's may have the name of the built-in one that it replaces, so this compares the tables.
local function list_own_names(rules)
  local is_built_in, names = {}, {}
  for _, rule in ipairs(require("shipped.liveness").rules) do
    is_built_in[rule] = true
  end
  for _, rule in ipairs(rules) do
    if not is_built_in[rule] then
      table.insert(names, rule.name)
    end
  end
  return names
end

---Fills the result of veena.fields:
---
---  judge              marks every liveness policy
---  review, use_review the core asks it about more than who is dead
---  rules              the names of the rules that the core runs, if any
---  sees_dead          one of them has `decide_dead`
---  own_rules          the names of those that are not built in
---  has_own_rules      those are not simply the built-in list
---  undeclared_params  the set of parameters that it accepts although its source does not declare them
---@type fun(policy: table, fields: table)
function liveness.describe(policy, fields)
  local parts = liveness.open(policy)
  if not parts then
    return
  end
  fields.judge = true
  fields.rules = parts.rules and list_names(parts.rules)
  fields.own_rules = parts.rules and list_own_names(parts.rules)
  fields.sees_dead = parts.decide_dead ~= nil or nil
  fields.has_own_rules = parts.rules and parts.rules ~= require("shipped.liveness").rules or nil
  if legacy.has_own_function(policy) then
    fields.use_review = legacy.uses_review(policy) or nil
    fields.undeclared_params = legacy.undeclared_params
  else
    fields.review, fields.use_review = true, true
  end
end

return liveness
