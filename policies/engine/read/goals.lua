--!veena 2
-- Starts a plan: reads the options and the members, and turns the layout's goals into the engine's own form.

local budget = require "engine.budget"
local fleet = require "engine.read.fleet"
local options = require "engine.read.options"

local goals = {}

---@alias engine.ReplicaHook fun(plan: engine.Plan, p: engine.Partition, m: engine.Member, from: engine.Member?): any
---@alias engine.Search fun(plan: engine.Plan)

---The layout's fields of a goal, which docs/reference/goals.md describes, and those that the engine derives from them.
---@class engine.Goal
---@field name string
---@field problem? string
---@field balances? string
---@field metric? string
---@field spreads? string[]
---@field applies? fun(plan: engine.Plan, topic: string): boolean
---@field prepare? fun(plan: engine.Plan)
---@field forbids? engine.ReplicaHook
---@field cost? engine.ReplicaHook
---@field leader_cost? engine.ReplicaHook
---@field accepts? fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member, back: any): any
---@field together? fun(plan: engine.Plan, p: engine.Partition): string[]?
---@field suspects? fun(plan: engine.Plan): engine.Sample
---@field aborts? fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member): string?
---@field plan? engine.Search plans moves
---@field transfers? engine.Search plans leadership transfers
---@field find_gap? fun(from: engine.Member, to: engine.Member): number, number a load's gap and tolerance
---@field is_evened_by? fun(p: engine.Partition, from: engine.Member, to: engine.Member): boolean
---@field return_shards? engine.Search
---@field cause? engine.CauseName that of the changes which its searches plan; by default "goal"
---@field soft? boolean placement, and a repair, may ignore `forbids` if no other member is left
---@field is_hard? boolean the replicas that it forbids are moved
---@field is_site? boolean it spreads replicas over the sites, which the survey counts
---@field is_own? boolean it has hooks from a pushed layout
---@field own_hooks? table the goal as a pushed layout has written it
---@field own_forbids? function `forbids` as a pushed layout has written it
---@field has_hooks? boolean
---@field held_topics? table<string, string> by topic, the error of `applies`
---@field listed? engine.Sample[] the result of `suspects` in this decision

---The layout of a plan. A module that compiles a kind of goal sets the fields for that kind.
---@class engine.PlanGoals
---@field goals engine.Goal[] `constraints`, and then those of the layout
---@field rules engine.Goal[] the goals that have `forbids`
---@field costs engine.Goal[] the goals that have `cost`
---@field leader_costs engine.Goal[] the goals that have `leader_cost`
---@field groups? engine.Goal[] the goals that have `together`
---@field is_pushed boolean the layout is not the built-in one
---@field is_trial? boolean the run only tests a pushed layout
---@field has_redis_agents boolean they share no pool with other brokers
---@field has_pools boolean
---@field has_allowed boolean the placement policy has `allowed`, or some workers serve only a part of the topics
---@field refusal? any the last reason that `allowed` gave
---@field has_hooks? boolean
---@field is_detailed? boolean a goal needs the model even in a placement
---@field limits_disks? string|boolean the name of the goal that enforces max_disk
---@field balances_bytes? boolean a goal fills the disks by their size
---@field returns_shards? boolean a goal returns shards to their former owners
---@field pending_returns? engine.Goal that goal, until it has run in this pass
---@field sums? engine.Sum[]
---@field leader_sums? engine.Sum[]
---@field prepared_overview? table

-- The module behind each value of `balances`.
goals.BALANCERS = { disks = "engine.read.disks", load = "engine.goals.load", leader_load = "engine.goals.load",
  replicas = "engine.goals.counts", topics = "engine.goals.counts", leaders = "engine.goals.leaders",
  returns = "engine.goals.returns" }

---Pools and `allowed` bind every layout.
---@type engine.ReplicaHook
local function forbids_by_constraints(plan, p, to)
  if p.pool and p.pool ~= to.pool then
    return true
  elseif not plan.has_allowed then
    return nil
  end
  local is_allowed, reason = plan.cluster:allowed(p.topic, p.partition, to.id)
  if is_allowed then
    return false
  end
  plan.refusal = reason or plan.refusal
  return true
end

---Placement and failover leave out the goals that only the rebalance acts on.
---@type fun(plan: engine.Plan, list: engine.Goal[]): engine.Goal[]
local function compile(plan, list)
  local compiled = { { name = "constraints", cause = "repair", forbids = forbids_by_constraints } }
  local role = plan.role
  for i = 1, #list do
    local goal = list[i]
    local kind = goal.balances
    if plan.is_pushed or not (kind or goal.spreads) then
      goal = require("engine.hooks.hooks").compile(plan, goal)
    end
    if kind == "load" and goal.metric == "bytes" and plan.options.metric == "bytes" then
      plan.balances_bytes = true
    end
    if not kind then
      if goal.spreads and role ~= "elect" then
        require("engine.goals.spread")(plan, goal)
      end
      compiled[#compiled + 1] = goal
    elseif role == "plan" or kind == "leader_load" then
      require(goals.BALANCERS[kind])[kind](plan, goal)
      compiled[#compiled + 1] = goal
    elseif kind == "returns" then
      plan.returns_shards = true
    elseif kind == "disks" and not plan.limits_disks then
      plan.limits_disks = goal.name
    end
  end
  return compiled
end

---Applies the rebalance's parameter `goals`, which reorders or omits the built-in goals. Any goal that it cannot name
---follows the same goal as before, or the one before that if it is omitted.
---@type fun(plan: engine.Plan, order: any[])
local function apply_order(plan, order)
  assert(options.check_order(order))
  local is_listed = {}
  local runs = {}
  for _, name in ipairs(options.GOAL_ORDER) do
    is_listed[name] = false
    runs[name] = {}
  end
  for _, entry in ipairs(order) do
    is_listed[entry] = true
  end
  local run = runs.constraints
  for _, goal in ipairs(plan.goals) do
    if is_listed[goal.name] then
      run = runs[goal.name]
    end
    local is_omitted = is_listed[goal.name] == false
    if not is_omitted then
      table.insert(run, goal)
    end
  end
  local result = {}
  for _, entry in ipairs(order) do
    local added = runs[entry]
    table.move(added, 1, #added, #result + 1, result)
  end
  plan.goals = result
  plan.balances_bytes = plan.balances_bytes and is_listed.load
  if not plan.limits_disks or plan.limits_disks == "capacity" then
    plan.limits_disks = is_listed.capacity
  end
end

---@type fun(order: any[]): boolean
local function is_default_order(order)
  local default = options.GOAL_ORDER
  for i = 1, math.max(#order, #default) do
    if order[i] ~= default[i] then
      return false
    end
  end
  return true
end

---Reads the options and the goals, which depend neither on the members nor on a topic.
---@type fun(cluster: table, role: string, params: table): engine.Plan
local function start_plan(cluster, role, params)
  local pushed, overrides, is_trial = cluster:layout()
  local layout = pushed or require "shipped.layout"
  local values = options.read(cluster, layout.params or {}, overrides, params, role == "place")
  local has_redis_agents = cluster:engine_has_redis_agents()
  ---@type engine.Plan
  local plan = { ---@diagnostic disable-line: missing-fields
    cluster = cluster, role = role, now = cluster.now, options = values, budget = budget.new(),
    is_pushed = pushed ~= nil, is_trial = is_trial, has_allowed = cluster.has_allowed,
    has_redis_agents = has_redis_agents, has_pools = has_redis_agents or values.pool_tag ~= "",
    rules = {}, costs = {}, leader_costs = {},
  }
  if pushed then
    plan.goals = compile(plan, require("engine.hooks.hooks").list(plan, layout))
  else
    plan.goals = compile(plan, layout.goals(values))
  end
  if type(params.goals) == "table" and not is_default_order(params.goals) then
    apply_order(plan, params.goals)
  end
  return plan
end

---Sorts the goals into the lists by hook, and runs their `prepare`.
---@type fun(plan: engine.Plan)
local function prepare_goals(plan)
  local has_constraints = plan.has_allowed or plan.has_pools
  for i = 1, #plan.goals do
    local goal = plan.goals[i]
    if goal.forbids and (i > 1 or has_constraints) then
      plan.rules[#plan.rules + 1] = goal
    end
    if goal.cost then
      plan.costs[#plan.costs + 1] = goal
    end
    if goal.leader_cost then
      plan.leader_costs[#plan.leader_costs + 1] = goal
    end
    if goal.prepare then
      goal.prepare(plan)
    end
  end
end

---@type engine.Plan?
local prepared_plan

---Starts the plan that the next call of `new_plan` completes. The server calls this before the built-in placement
---policy, so that creates which wait together share the work. Each of them continues from its own copy of the state.
---@type fun(cluster: table, params: table)
function goals.prepare_placement(cluster, params)
  local plan = start_plan(cluster, "place", params)
  if plan.has_hooks or plan.is_detailed then
    require "engine.read.model"
  end
  plan.prepared_overview = cluster:overview()
  prepared_plan = plan
end

---@class engine.Extra
---@field calm? boolean only repairs and drains may start
---@field adjust? fun(plan: engine.Plan) lets the test kit change the members after they have been read

---For the role "elect", this returns nil unless a goal concerns leaders. If the goals need no details,
---`read_shortlist` may supply the members.
---@type fun(cluster: table, role: string, params: table?, extra: engine.Extra?, read_shortlist: function?): engine.Plan
function goals.new_plan(cluster, role, params, extra, read_shortlist)
  params = params or {}
  assert(not prepared_plan or role == "place", "the prepared plan is for a placement")
  local plan = prepared_plan or start_plan(cluster, role, params)
  prepared_plan = nil
  plan.is_calm = extra and extra.calm
  if role == "elect" and not require("engine.tables").find(plan.goals, "leader_cost") then
    return nil ---@diagnostic disable-line: return-type-mismatch
  end
  local is_detailed = role ~= "place" or plan.has_hooks or plan.is_detailed
  local shortlist
  if read_shortlist and not (is_detailed or params.goals) then
    shortlist = read_shortlist(plan)
  end
  fleet.read(plan, is_detailed, shortlist)
  if extra and extra.adjust then
    extra.adjust(plan)
  end
  if is_detailed then
    require("engine.read.model").start(plan)
  end
  if role == "plan" then
    require("engine.planner").start_pass(plan)
  end
  if plan.has_hooks then
    require("engine.hooks.hooks").start(plan)
  end
  prepare_goals(plan)
  return plan
end

return goals
