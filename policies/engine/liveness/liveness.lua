--!veena 2
-- What the core calls to load, describe and run a liveness policy. See src/control/calls/liveness.c.

local rule_list = require "engine.liveness.rule_list"
local tables = require "engine.tables"
local verdicts = require "engine.liveness.verdicts"

local liveness = {}

---Adds `with` to the built-in policy or a copy of it.
---@type fun(policy: table): table
function liveness.make_extensible(policy)
  function policy.with(...)
    return rule_list.extend(policy, ...)
  end
  return policy
end

---Runs when a policy has loaded, before the operator's parameters are applied.
---@type fun(policy: table)
function liveness.complete(policy)
  rule_list.complete(policy, policy.defaults and policy or require "shipped.liveness")
end

---Gives the member the counts that it has in a goal.
---@type fun(cluster: table, member: table)
local function add_counts(cluster, member)
  local counts = cluster:counts(member.id)
  member.singles = counts.owned + counts.coming - counts.leaving - counts.leads
  member.replicas = counts.replicas
  member.leads = counts.leads
end

---A measure that was stored before format 6, or taken by a `review`, has no rule. The rule `crash_loop` sets a broker
---aside for failover_after_s, and neither ends that early nor lowers its floor. Any other measure counts as `slow`.
---@type fun(cluster: table, set_aside: table)
local function name_measure(cluster, set_aside)
  if set_aside.count == 0 or set_aside.rule then
    return
  end
  local is_short = (set_aside.for_s or 0) <= cluster:setting("failover_after_s")
  if is_short and not set_aside.lifted and set_aside.floor ~= 1 then
    set_aside.rule = "crash_loop"
  else
    set_aside.rule = "slow"
  end
end

local function bind(combine, policy)
  local params = policy.params -- During a call, the policy has those of the member instead.
  return function(cluster, member, evidence, enter)
    member.tags = tables.merge(member.labels, member.tags) -- As in a goal, a label stands in for a missing tag.
    add_counts(cluster, member)
    name_measure(cluster, evidence.set_aside)
    return combine(policy.rules, { cluster = cluster, member = member, evidence = evidence, params = params,
      defaults = policy.defaults(cluster), enter = enter, policy = policy })
  end
end

---Returns the functions `decide` and `decide_dead` that run a policy's rules, or nil if it is not a liveness policy.
---@type fun(policy: table): table?
function liveness.open(policy)
  if type(policy.rules) ~= "table" or not policy.defaults then
    return nil
  end
  local parts = { decide = bind(verdicts.on_suspect, policy) }
  if tables.find(policy.rules, "decide_dead") then
    parts.decide_dead = bind(verdicts.on_dead, policy)
  end
  return parts
end

local function list_names(rules)
  local names = {}
  for _, rule in ipairs(rules) do
    if rule.decide or rule.decide_dead or rule.decide_shard or rule.decide_worker or rule.overrides then
      table.insert(names, rule.name)
    end
  end
  return names
end

-- A rule of the user's may have the name of the built-in one that it replaces, so this compares the tables.
local function list_own_rules(rules)
  local own, built_in = {}, require("shipped.liveness").rules
  for _, rule in ipairs(rules) do
    if not tables.contains(built_in, rule) then
      table.insert(own, rule)
    end
  end
  return own
end

---Fills the result of veena.fields:
---
---  rules      the names of the rules that the core runs
---  own_rules  the names of those that are not built in
---  sees_dead  one of them has `decide_dead`
---  sees_shards  one that is not built in has `decide_shard` or `decide_worker`
---@type fun(policy: table, fields: table)
function liveness.describe(policy, fields)
  fields.rules = list_names(policy.rules)
  local own = list_own_rules(policy.rules)
  fields.own_rules = {}
  for i, rule in ipairs(own) do
    fields.own_rules[i] = rule.name
  end
  fields.sees_shards = (tables.find(own, "decide_shard") or tables.find(own, "decide_worker")) and true
  fields.sees_dead = tables.find(policy.rules, "decide_dead") and true
end

return liveness
