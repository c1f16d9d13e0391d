--!veena 2
-- Liveness policies from before the list of rules. They have `judge`, `review` or both, and usually wrap the functions
-- of those names in "shipped.liveness". This module provides those functions, on top of the built-in rules.

local verdicts = require "engine.verdicts"

local legacy = { undeclared_params = {} }

local LIMITS = { dead_after_s = true, slow_after_s = true, move_stall_s = true }
-- Such a policy may use the other built-in names for parameters of its own.
local ACCEPTED_PARAMS = { "set_aside_slow", "second_replica_wait_s" }

-- By each function that `add_functions` has made: the rules, defaults and parameters behind it.
local sources = {}
local first_source = nil

local function copy(map)
  local result = {}
  for key, value in pairs(map) do
    result[key] = value
  end
  return result
end

local function is_own(fn)
  return type(fn) == "function" and not sources[fn]
end

---@type fun(policy: table): boolean
function legacy.has_own_function(policy)
  local lacks_rules = type(policy.rules) ~= "table" and (sources[policy.review] or sources[policy.judge]) ~= nil
  return is_own(policy.review) or is_own(policy.judge) or lacks_rules
end

---Every policy from before `review` has `judge`, and may export a helper that happens to have the newer name.
---@type fun(policy: table): boolean
function legacy.uses_review(policy)
  return type(policy.review) == "function" and (policy.use_review == true or type(policy.judge) ~= "function")
end

---A policy that runs the built-in rules accepts the parameters that limit setting aside, without declaring them.
---@type fun(policy: table)
function legacy.declare_params(policy)
  if not legacy.uses_review(policy) then
    require "shipped.liveness"
  end
  if not first_source or (policy.params ~= nil and type(policy.params) ~= "table") then
    return
  end
  policy.params = policy.params or {}
  for _, name in ipairs(ACCEPTED_PARAMS) do
    if policy.params[name] == nil then
      policy.params[name] = first_source.params[name]
      legacy.undeclared_params[name] = true
    end
  end
end

-- A policy that has shared or copied the built-in table of parameters has all of them. No earlier one has this name.
local function built_in_params(source, own)
  local params = copy(source.params)
  own = type(own) == "table" and own or {}
  local has_all = own.crash_loop_failures ~= nil and own.set_aside_s ~= nil
  for name, default in pairs(source.params) do
    local is_accepted = has_all or name == ACCEPTED_PARAMS[1] or name == ACCEPTED_PARAMS[2]
    if is_accepted and type(own[name]) == type(default) then
      params[name] = own[name]
    end
  end
  return params
end

---Returns the policy's `review` if the core must call it, and its `judge`. Without a `review`, it also returns the
---rules that decide in its place, with their parameters.
---@type fun(policy: table): function?, function?, table?, table?
function legacy.split(policy)
  local uses_review = legacy.uses_review(policy)
  if uses_review and is_own(policy.review) then
    return policy.review, policy.judge
  end
  local source = sources[uses_review and policy.review or require("shipped.liveness").with]
  return nil, is_own(policy.judge) and policy.judge or nil, source, built_in_params(source, policy.params)
end

-- Such a measure is stored with only its reason. Every release has begun the reasons of the rule `slow` with this word.
local function is_for_slowness(measure)
  return (measure.reason or ""):find("^writes ") ~= nil
end

---A measure has no rule if `review` or a server of 0.5.0 took it. The built-in rules told them apart by their length.
---@type fun(cluster: table, set_aside: table)
function legacy.name_measure(cluster, set_aside)
  if set_aside.count > 0 and not set_aside.rule then
    local is_short = (set_aside.for_s or 0) <= cluster:setting("failover_after_s")
    set_aside.rule = is_short and not is_for_slowness(set_aside) and "crash_loop" or "slow"
  end
end

local function check_limits(limits)
  for name, value in pairs(limits) do
    if not LIMITS[name] then
      error(("unknown limit '%s'; expected dead_after_s, slow_after_s or move_stall_s"):format(name), 3)
    elseif value and type(value) ~= "number" then
      error(("the limit %s is a %s; expected a number of seconds"):format(name, type(value)), 3)
    end
  end
end

-- A limit of 0 is taken as it is, unlike a parameter.
local function new_case(source, cluster, member, evidence, limits)
  local params, defaults = built_in_params(source, cluster.params), source.defaults(cluster)
  for name, value in pairs(limits) do
    if value then
      params[name], defaults[name] = value, nil
    end
  end
  params.set_aside_slow = params.set_aside_slow and limits.slow_after_s ~= math.huge
  return { cluster = cluster, member = member, evidence = evidence, params = params, defaults = defaults,
    enter = function() end }
end

-- The caller may have written the evidence itself, without the newer fields, or changed the member's silence.
local function complete_evidence(cluster, member, given)
  local evidence = copy(given)
  evidence.silent_s = member.silent_s
  evidence.set_aside = copy(given.set_aside)
  evidence.set_aside.floor = is_for_slowness(given.set_aside) and given.set_aside.floor or 1 -- 1: it is not lowered.
  if not is_for_slowness(given.set_aside) then
    evidence.kept_out = nil -- The floor of the policy's own measure is not raised either.
  end
  legacy.name_measure(cluster, evidence.set_aside)
  if given.slow then
    evidence.slow = copy(given.slow)
    evidence.slow.age_s = given.slow.age_s or given.slow.for_s
    evidence.slow.spell_age_s = given.slow.spell_age_s or evidence.slow.age_s
  end
  return evidence
end

local function review(source, cluster, member, evidence, limits)
  local case = new_case(source, cluster, member, complete_evidence(cluster, member, evidence), limits)
  local verdict = verdicts.on_suspect(source.rules, case)
  if member.kind == "worker" then
    return { delay = verdict.delay }
  end
  if verdict.dead == nil and (limits.dead_after_s or case.params.dead_after_s ~= 0) then
    verdict.dead = false -- A longer limit also holds against `judge`.
  end
  if verdict.set_aside and verdict.set_aside.floor == 2 then
    verdict.set_aside.floor = nil
  end
  return verdict
end

local function judge(source, cluster, member)
  local case = new_case(source, cluster, member, { silent_s = member.silent_s }, {})
  local verdict = verdicts.on_suspect({ require "rules.silence" }, case)
  if verdict.dead then
    return "dead", verdict.reason
  end
end

---Adds `review`, `judge` and `use_review` to a policy that has a list of rules and `with`.
---@type fun(policy: table): table
function legacy.add_functions(policy)
  -- The caller may reuse any field of the table, and the operator's values are written into `params`.
  local source = { rules = policy.rules, defaults = policy.defaults, params = copy(policy.params) }
  policy.use_review = true
  function policy.review(cluster, member, evidence, limits)
    if not evidence then
      error("review needs the cluster, the member and the evidence", 2)
    end
    check_limits(limits or {})
    return review(source, cluster, member, evidence, limits or {})
  end
  function policy.judge(cluster, member)
    return judge(source, cluster, member)
  end
  sources[policy.review], sources[policy.judge], sources[policy.with] = source, source, source
  first_source = first_source or source
  return policy
end

return legacy
