--!veena 2
-- The boundary between the engine and the layout's code: validates goals and results, and counts the hooks' work.
--
-- A hook is asked about one replica, or one leadership, as if that were not placed yet. So the same rule judges a new
-- replica, a target for an existing one, and the member that it is on now.

local budget = require "engine.budget"
local exposure = require "engine.hooks.exposure"
local model = require "engine.read.model"
local tables = require "engine.tables"

local hooks = {}

---@class engine.PlanHooks
---@field exposed table what the hooks get as their `plan`; see exposure.lua
---@field called? engine.Goal the goal whose hook has last been called; shortcuts.lua resets it
---@field selective_goals engine.Goal[] the goals of a pushed layout that have `applies`
---@field errors? engine.Errors set for a pushed layout
---@field first_error? string
---@field repair? engine.RepairWork set while a repair looks for its target, under a pushed layout
---@field shortcuts? engine.Shortcuts owned by shortcuts.lua

local HOOK_WORK = 100 -- of a call, besides the instructions that the sandbox counts in a pushed layout
local ITEMS_CHECKED = 100 -- of a list; checking all suspects of a large cluster would use up the budget
local FIELDS = { name = "string", problem = "string", before = "string", applies = "function", prepare = "function",
  forbids = "function", cost = "function", leader_cost = "function", accepts = "function", together = "function",
  suspects = "function", spreads = "table", balances = "string", metric = "string" }

---@type fun(plan: engine.Plan, goal: table, text: string, ...: any)
local function fail(plan, goal, text, ...)
  plan.cluster:call_layout(error, ("layout: the goal %s: " .. text):format(goal.name, ...), 0)
end

local function list_keys(map)
  return table.concat(tables.sorted_keys(map), ", ")
end

local function is_name(item)
  return type(item) == "string"
end

local function is_partition(item)
  return type(item) == "table" and type(item.topic) == "string" and math.type(item.partition) == "integer"
end

local function is_list_of(is_item, list)
  if type(list) ~= "table" then
    return false
  end
  for i = 1, math.min(#list, ITEMS_CHECKED) do
    if not is_item(list[i]) then
      return false
    end
  end
  return true
end

local function validate(plan, goal)
  for field, value in pairs(goal) do
    if not FIELDS[field] then
      fail(plan, goal, "unknown field '%s'; expected one of: %s", field, list_keys(FIELDS))
    elseif type(value) ~= FIELDS[field] then
      fail(plan, goal, "%s is a %s; expected a %s", field, type(value), FIELDS[field])
    end
  end
  local balancers, own = require("engine.read.goals").BALANCERS, goal.cost or goal.together
  local has_hooks = own or goal.forbids or goal.leader_cost or goal.accepts
  if goal.balances and not balancers[goal.balances] then
    fail(plan, goal, "balances is '%s'; expected one of: %s", goal.balances, list_keys(balancers))
  elseif goal.balances and (has_hooks or goal.spreads or goal.applies or goal.prepare or goal.suspects) then
    fail(plan, goal, "balances cannot be combined with hooks; write a second goal")
  elseif (goal.metric ~= nil) ~= (goal.balances == "load" or goal.balances == "leader_load") then
    fail(plan, goal, 'metric belongs with balances = "load" or "leader_load", and they need it')
  elseif goal.spreads and own or goal.cost and goal.together then
    fail(plan, goal, "it can have only one of cost, spreads and together")
  elseif goal.spreads and not (goal.spreads[1] and is_list_of(is_name, goal.spreads)) then
    fail(plan, goal, "spreads must be a list of member tags")
  elseif not (has_hooks or goal.spreads or goal.balances) then
    fail(plan, goal, "it has no effect; give it forbids, cost, leader_cost, accepts, together, spreads or balances")
  end
end

---Returns the goals of a pushed layout, or fails if they are not valid.
---@type fun(plan: engine.Plan, layout: table): table[]
function hooks.list(plan, layout)
  local cluster, seen = plan.cluster, { constraints = true }
  local list = type(layout.goals) == "function" and select(2, cluster:call_layout(layout.goals, plan.options))
  if type(list) ~= "table" then
    cluster:call_layout(error, "layout: `goals` must be a function that returns a list of goals", 0)
  end
  for key, goal in pairs(list) do
    if math.type(key) ~= "integer" or key > 1 and list[key - 1] == nil then
      cluster:call_layout(error, ("layout: the list of goals has a gap, or a name, at %s"):format(key), 0)
    elseif type(goal) ~= "table" or type(goal.name) ~= "string" or goal.name == "" then
      cluster:call_layout(error, ("layout: goal %d must be a table with a name"):format(key), 0)
    elseif seen[goal.name] then
      fail(plan, goal, "another goal has the same name")
    elseif seen[goal.before] then
      fail(plan, goal, "it follows %s in the list; move it up, because only `with` sorts by `before`", goal.before)
    end
    seen[goal.name] = true
    validate(plan, goal)
  end
  return list --[[@as table[] ]]
end

local charge = budget.charge

---@type fun(plan: engine.Plan, hook: function, ...: any): any, boolean
local function call_built_in(plan, hook, ...)
  charge(plan.budget, HOOK_WORK)
  return hook(plan.exposed, ...), false
end

---Returns the hook's result, or else the message of its error and true.
---@type fun(plan: engine.Plan, hook: function, ...: any): any, boolean
local function call_protected(plan, hook, ...)
  local spent, result, has_failed = plan.cluster:try_layout(hook, plan.exposed, ...)
  charge(plan.budget, HOOK_WORK + spent)
  return result, has_failed
end

---Calls the `cost` of the goal `plan.called`.
---@type fun(plan: engine.Plan, hook: function, ...: any): any, boolean
local function call_cost(plan, hook, ...)
  if not plan.budget.beside_repairs then
    return call_protected(plan, hook, ...)
  end
  local cluster = plan.cluster
  local goal = plan.called --[[@as engine.Goal]]
  charge(plan.budget, HOOK_WORK)
  return budget.try_preference(plan.budget, goal, plan.repair, cluster, cluster.engine_try_layout, hook, plan.exposed,
    ...)
end

---@type fun(plan: engine.Plan, hook: function)
local function call_unprotected(plan, hook)
  charge(plan.budget, HOOK_WORK + plan.cluster:call_layout(hook, plan.exposed))
end

-- The other hooks depend on `prepare`, so an error there ends the run.
---@type fun(plan: engine.Plan, name: string): function
local function choose_call(plan, name)
  if not plan.is_pushed then
    return call_built_in
  elseif name == "prepare" then
    return call_unprotected
  elseif name == "cost" then
    return call_cost
  end
  return call_protected
end

---Calls `hook` through `run` while the replica on `from` is taken out of the partition and of the member's counters.
---@param run function
---@param plan engine.Plan
---@param hook function
---@param p engine.Partition
---@param m engine.Member
---@param from engine.Member?
---@return any result, boolean has_failed
function hooks.without_replica(run, plan, hook, p, m, from)
  if not from then
    return run(plan, hook, p, m)
  end
  local members = p.members
  local others = {}
  for i = 1, #members do
    local other = members[i]
    if other ~= from then
      others[#others + 1] = other
    end
  end
  local topic = p.topic
  local counter = p.counter
  local change = from.change
  local load = from.load
  local bytes = from.bytes
  p.members = others
  from[counter] = from[counter] - 1
  change[topic] = (change[topic] or 0) - 1
  from.load = load - p.load
  from.bytes = bytes and bytes - p.bytes

  local result, has_failed = run(plan, hook, p, m, from)

  p.members = members
  from[counter] = from[counter] + 1
  change[topic] = change[topic] + 1
  from.load = load
  from.bytes = bytes
  return result, has_failed
end

---@type fun(run: function, plan: engine.Plan, hook: function, p: engine.Partition, m: engine.Member): any, boolean
local function without_leader(run, plan, hook, p, m)
  model.count_leader(plan, p, p.leader, -1)
  local result, has_failed = run(plan, hook, p, m, p.leader)
  model.count_leader(plan, p, p.leader, 1)
  return result, has_failed
end

local function unchanged(run, ...)
  return run(...)
end

-- Each check returns what was expected, unless the result is valid. A number is true in Lua, even 0.
local function check_cost(result)
  return not (type(result) == "number" and result >= 0 and result < math.huge) and "a finite number of at least 0"
end

local function check_boolean(result)
  return type(result) == "number" and "true or false"
end

-- A set, such as { orders = true }, must not pass for an empty list.
local function check_topics(result)
  return result and not (is_list_of(is_name, result) and (result[1] or next(result) == nil))
    and "a list of topics, or nil"
end

local function check_partitions(result)
  return not is_list_of(is_partition, result) and "a list of { topic =, partition = }"
end

-- How each hook is called, the check of its result, and its result where the goal does not apply.
local HOOKS = {
  { "forbids", hooks.without_replica, check_boolean, false }, { "cost", hooks.without_replica, check_cost, 0 },
  { "leader_cost", without_leader, check_cost, 0 }, { "accepts", unchanged, check_boolean, true },
  { "together", unchanged, check_topics }, { "suspects", unchanged, check_partitions }, { "prepare", unchanged },
}

---@type fun(name: "forbids"|"cost"|"leader_cost", result: any): boolean
function hooks.is_valid_result(name, result)
  if name == "forbids" then
    return not check_boolean(result)
  end
  return not check_cost(result)
end

-- `expected` is set if the hook has returned a wrong result. Otherwise `result` is the message of its error.
local function describe_error(name, p, m, result, expected)
  local partition = p and (" for %s/%d"):format(p.topic, p.partition) or ""
  if expected then
    local value = type(result) == "table" and "a table" or tostring(result)
    local member = m and (" (member %s)"):format(m.id) or ""
    return ("%s returned %s%s; expected %s%s"):format(name, value, partition, expected, member)
  end
  return ("%s failed%s%s: %s"):format(name, partition, m and " on " .. m.id or "", result)
end

---@type fun(plan: engine.Plan, goal: engine.Goal, hook: function, name: string, how: function, ...: any): function
local function wrap(plan, goal, hook, name, how, check, neutral)
  local call = choose_call(plan, name)
  if plan.is_trial then
    call = require("engine.hooks.misuse").watch(call, goal, name)
  end
  return function(_, p, a, b)
    if p and goal.applies and not goal.applies(plan, p.topic) then
      return neutral
    end
    plan.called = goal
    local result, has_failed = how(call, plan, hook, p, a, b)
    local expected = plan.is_pushed and not has_failed and check and check(result)
    if not (has_failed or expected) then
      return result
    end
    local member = name == "accepts" and b or a
    local present = name == "leader_cost" and p.leader or b
    local problem = describe_error(name, p, member, result, expected)
    if name == "cost" and plan.repair then
      plan.errors.add(plan, goal, problem, nil, nil, name)
      return model.FAILED_COST
    end
    plan.errors.add(plan, goal, problem, p, member, name)
    return plan.errors.substitute(name, member == present)
  end
end

---@type fun(plan: engine.Plan, goal: engine.Goal, hook: function): function
local function wrap_applies(plan, goal, hook)
  local call, by_topic = choose_call(plan, "applies"), {}
  goal.held_topics = {}
  return function(_, name)
    if by_topic[name] == nil then
      plan.called = goal
      local result, has_failed = call(plan, hook, model.topic(plan, name))
      if has_failed then
        plan.errors.hold_topic(plan, goal, ("applies failed for %s: %s"):format(name, result), name)
      end
      by_topic[name] = result and not has_failed or false
    end
    return by_topic[name]
  end
end

local function enforce(name)
  return function(plan) require("engine.list.enforce")[name](plan) end
end

---Returns a goal of the layout in the engine's form.
---@type fun(plan: engine.Plan, given: table): engine.Goal
function hooks.compile(plan, given)
  ---@type engine.Goal
  local goal = { name = given.name, problem = given.problem, spreads = given.spreads, balances = given.balances,
    metric = given.metric, is_hard = given.forbids ~= nil,
    is_own = plan.is_pushed and not given.spreads }
  for _, row in ipairs(HOOKS) do
    local name = row[1] --[[@as string]]
    if given[name] then
      rawset(goal, name, wrap(plan, goal, given[name], name, row[2] --[[@as function]], row[3], row[4]))
      goal.has_hooks = true
    end
  end
  goal.own_hooks = plan.is_pushed and given or nil
  goal.own_forbids = plan.is_pushed and given.forbids or nil
  goal.applies = given.applies and wrap_applies(plan, goal, given.applies)
  if goal.together then
    require("engine.goals.groups").compile(plan, goal)
  end
  goal.plan = goal.cost and enforce "moves"
  goal.transfers = goal.leader_cost and enforce "transfers"
  plan.has_hooks = plan.has_hooks or goal.has_hooks or goal.applies ~= nil
  return goal
end

---Gives the member the fields of its record. A label stands in for a missing tag, as it does for the site.
---@type fun(plan: engine.Plan, m: engine.Member)
local function expose_member(plan, m)
  if m.labels then
    m.tags = tables.merge(m.labels, m.tags)
  end
  if m.maintenance then
    m.maintenance = plan.cluster:member(m.id).maintenance
  end
  plan.cluster:expose(m)
end

---Prepares the plan and its members for the hooks.
---@type fun(plan: engine.Plan)
function hooks.start(plan)
  plan.exposed = exposure.new(plan)
  if plan.is_pushed then
    plan.errors = require "engine.hooks.errors"
    plan.selective_goals = {}
    for _, goal in ipairs(plan.goals) do
      if goal.applies then
        table.insert(plan.selective_goals, goal)
      end
    end
  end
  for _, m in ipairs(plan.members) do
    if plan.is_pushed then
      expose_member(plan, m)
    end
    m.labels = m.labels or {}
  end
end

return hooks
