--!veena 2
-- Reads the options and the layout, and starts a plan with the layout's goals in the engine's own form.

local fleet = require "engine.fleet"

local goals = {}

---The layout's fields of a goal, and those that the engine derives from them.
---@class engine.Goal: { [string]: any }
---@field name string
---@field plan? fun(plan: engine.Plan) plans moves
---@field transfers? fun(plan: engine.Plan) plans leadership transfers; `plan.slots` is what is left of max_transfers
---@field aborts? fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member): string?
---@field soft? boolean placement, and a repair of lost redundancy, may ignore `forbids` if no other member is left
---@field urgent? boolean it ignores the cool-down, and also plans when `calm` is set
---@field is_hard? boolean replicas that it forbids are moved

-- Names and defaults, in lists because `pairs` is slow in the sandbox.
local FLEET = { "site_tag", "rack", "subsite_tags", "", "pool_tag", "", "weight_tag", "", "max_disk", 0.85 }
local PARAMS = { "start", "least_loaded", "metric", "bytes", "extra_metrics", "", "tolerance", 0.1, "max_bytes", 0,
  "cooldown_s", 0, "replace_dead_after_s", 0, "leaders", "balanced" }
local RULES = { "leader_site", "leader_site_label", "leader_metric", "max_per_broker", "max_per_broker_label",
  "keep_apart" }

goals.NAMES = { "constraints", "capacity", "sites", "load", "replicas", "topics", "leaders" }

-- The module behind each value of `balances`.
goals.BALANCERS = { disks = "engine.disks", load = "engine.load", leader_load = "engine.load",
  replicas = "engine.counts", topics = "engine.counts", leaders = "engine.leaders", returns = "engine.returns" }

local function is_set(value, default)
  return type(value) == type(default) and value ~= "" and value ~= 0 and (type(value) ~= "table" or value[1] ~= nil)
end

-- A parameter of the calling policy comes first. In placement it must differ from the default, because the built-in
-- policy and its wrappers declare them all. The operator's own value for the layout comes before both policies'.
local function read_options(cluster, layout, overrides, params, is_placement)
  local options, declared, inherited = {}, layout.params or {}, cluster.placement_overrides
  if overrides then
    for name, value in pairs(declared) do
      options[name] = value
    end
  end
  for i = 1, #RULES do
    local name = RULES[i]
    local default = declared[name]
    if default ~= nil and not (overrides and overrides[name] ~= nil) then
      local given = params[name]
      options[name] = type(given) == type(default) and (not is_placement or given ~= default and is_set(given, default))
        and given or inherited[name] and is_set(inherited[name], default) and inherited[name] or default
    end
  end
  for i = 1, #FLEET, 2 do
    local name, default = FLEET[i], FLEET[i + 1]
    local given = params[name]
    options[name] = (given ~= default or not is_placement) and type(given) == type(default) and given
      or cluster:setting(name)
  end
  for i = 1, #PARAMS, 2 do
    local name, default = PARAMS[i], PARAMS[i + 1]
    options[name] = type(params[name]) == type(default) and params[name] or default
  end
  return options
end

---Applies the rebalance's parameter `goals`, which reorders or omits the goals in goals.NAMES. Any other goal of the
---layout follows the same goal as before, or the one before that if it is omitted.
---@type fun(list: engine.Goal[], order: (string|engine.Goal)[]): engine.Goal[]
function goals.reorder(list, order)
  local is_listed, runs, run, result = {}, {}, "constraints", {}
  for _, name in ipairs(goals.NAMES) do
    is_listed[name], runs[name] = false, {}
  end
  for _, entry in ipairs(order) do
    is_listed[entry] = true
  end
  for _, goal in ipairs(list) do
    run = is_listed[goal.name] and goal.name or run
    table.insert(runs[run], is_listed[goal.name] ~= false and goal or nil)
  end
  for _, entry in ipairs(order) do
    local added = runs[entry] or { entry }
    table.move(added, 1, #added, #result + 1, result)
  end
  return result
end

---Returns true, or false and what is wrong with the parameter `goals`.
---@type fun(order: any[]): boolean, string?
function goals.check_order(order)
  for _, entry in ipairs(order) do
    local is_known = type(entry) == "table" and type(entry.name) == "string"
    for _, name in ipairs(goals.NAMES) do
      is_known = is_known or name == entry
    end
    if not is_known then
      return false, ("unknown goal '%s'; expected %s, or a table with a name"):format(entry,
        table.concat(goals.NAMES, ", "))
    end
  end
  return order[1] == "constraints", "goals must be a list that starts with constraints"
end

-- Pools and `allowed` bind every layout.
local function forbids(plan, p, to)
  if p.pool and p.pool ~= to.pool then
    return true
  elseif plan.has_allowed then
    local is_allowed, reason = plan.cluster:allowed(p.topic, p.partition, to.id)
    plan.refusal = not is_allowed and reason or plan.refusal
    return not is_allowed
  end
end

-- Placement and failover leave out the goals that only the rebalance acts on.
local function compile(plan, list, role)
  local compiled = { { name = "constraints", urgent = true, forbids = forbids } }
  for i = 1, #list do
    local goal = list[i]
    local kind = goal.balances
    if plan.is_pushed or not (kind or goal.spreads) then
      goal = require("engine.hooks").compile(plan, goal)
    end
    if goal.spreads and role ~= "elect" then
      require("engine.spread")(plan, goal)
    elseif kind and (role == "plan" or kind == "leader_load") then
      require(goals.BALANCERS[kind])[kind](plan, goal)
    elseif kind then
      plan.returns_shards = plan.returns_shards or kind == "returns"
      plan.limits_disks, goal = plan.limits_disks or kind == "disks" and goal.name, nil
    end
    compiled[#compiled + 1] = goal
  end
  return compiled
end

local function apply_order(plan, order)
  for i = 1, math.max(#order, #goals.NAMES) do
    if order[i] ~= goals.NAMES[i] then
      assert(goals.check_order(order))
      local has_own, has_capacity = false, false
      for _, entry in ipairs(order) do
        has_own, has_capacity = has_own or type(entry) == "table", has_capacity or entry == "capacity"
      end
      order = has_own and require("compat.goals").adapt(plan, order) or order -- Only released policies have such goals.
      plan.goals = goals.reorder(plan.goals, order)
      plan.limits_disks = plan.limits_disks ~= "capacity" and plan.limits_disks or has_capacity
      return
    end
  end
end

local function concerns_leaders(plan)
  for _, goal in ipairs(plan.goals) do
    if goal.leader_cost then
      return true
    end
  end
end

-- Reads the options and the goals, which depend neither on the members nor on a topic.
local function start_plan(cluster, role, params, extra)
  local pushed, overrides, is_trial = cluster:layout()
  local layout = pushed or require "shipped.layout"
  local options = read_options(cluster, layout, overrides, params, role == "place")
  if extra.options then
    for name, value in pairs(extra.options) do
      options[name] = value
    end
  end
  local plan = { cluster = cluster, options = options, extra = extra, role = role, is_pushed = pushed ~= nil,
    has_allowed = cluster.has_allowed, now = cluster.now, work = fleet.WORK, rules = {}, costs = {}, leader_costs = {} }
  plan.is_trial = is_trial
  plan.goals = compile(plan, pushed and require("engine.hooks").list(plan, layout) or layout.goals(options), role)
  if type(params.goals) == "table" then
    apply_order(plan, params.goals)
  end
  return plan
end

---@type engine.Plan?
local prepared_plan

---Starts the plan that the next call of `new_plan` completes. The server calls this before the built-in placement
---policy, so that creates which wait together share the work. Each of them continues from its own copy of the state.
---@type fun(cluster: table, params: table)
function goals.prepare_placement(cluster, params)
  local plan = start_plan(cluster, "place", params, {})
  if plan.has_hooks or plan.is_detailed then
    require "engine.model"
  end
  plan.prepared_overview = cluster:overview()
  prepared_plan = plan
end

---`role` is "place", "plan" or "elect". For "elect", it returns nil unless a goal concerns leaders. Besides `calm`,
---`extra` has the fields of compat.options. If the goals need no details, `read_shortlist` may supply the members.
---@type fun(cluster: table, role: string, params: table?, extra: table?, read_shortlist: function?): engine.Plan
function goals.new_plan(cluster, role, params, extra, read_shortlist)
  params, extra = params or {}, extra or {}
  assert(not prepared_plan or role == "place" and not next(extra), "the prepared plan is for a plain placement")
  local plan = prepared_plan or start_plan(cluster, role, params, extra)
  local options = plan.options
  prepared_plan = nil
  if role == "elect" and not concerns_leaders(plan) then
    return nil ---@diagnostic disable-line: return-type-mismatch
  end
  local is_detailed = role ~= "place" or plan.has_hooks or plan.is_detailed
  fleet.read(plan, is_detailed, read_shortlist and not (is_detailed or params.goals) and read_shortlist(plan) or nil)
  if extra.adjust then
    extra.adjust(plan)
  end
  if is_detailed then
    require("engine.model").add_details(plan, role == "plan")
  end
  if plan.has_hooks then
    require("engine.hooks").add_api(plan)
  end
  for i = 1, #plan.goals do
    local goal = plan.goals[i]
    plan.rules[#plan.rules + 1] = goal.forbids and (i > 1 or plan.has_allowed or options.pool_tag ~= "") and goal or nil
    plan.costs[#plan.costs + 1] = goal.cost and goal or nil
    plan.leader_costs[#plan.leader_costs + 1] = goal.leader_cost and goal or nil
    if goal.prepare then
      goal.prepare(plan)
    end
  end
  return plan
end

return goals
