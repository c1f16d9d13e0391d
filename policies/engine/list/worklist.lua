--!veena 2
-- Runs the hooks on existing partitions, to find those that a goal without `suspects` would change.
--
-- One run can examine only a part of a large cluster. The core therefore keeps a list of *items*, each a range of one
-- topic's partitions, which the rebalance and the audit share. src/control/view/worklist.h describes their states.

local budget = require "engine.budget"
local clock = require "engine.clock"
local model = require "engine.read.model"

local worklist = {}

---The part of the list that this run has examined.
---@class engine.Batch
---@field checks engine.Check[]
---@field items engine.Item[]
---@field left table<string, integer> by state, the partitions that it has not examined
---@field found integer the number of findings in all items
---@field is_whole? boolean

---@class engine.Check
---@field goal engine.Goal
---@field hook "allowed"|"forbids"|"cost"|"leader_cost"

---@class engine.Item
---@field topic string
---@field first integer
---@field count integer
---@field position integer
---@field state string
---@field found engine.Finding[]
---@field is_moving? boolean
---@field took_shortcut? boolean

---@class engine.Finding: engine.PartitionName
---@field check engine.Check
---@field is_unmet any
---@field hook_error? string

local STATES = { "changed", "open", "stale", "blocked", "settled" } -- in order of urgency
local PENDING = { "changed", "open", "stale" }
local EXAMINED = 8000 -- partitions in one run, times the checks on each
local KEPT = 1000     -- partitions that may stay in memory afterwards
local SKIP_COST = 2   -- An item to which no goal applies counts as this many partitions.
local FOUND_PER_SLOT = 2
local FOUND_SPARE = 32

-- ---- the checks ----

local function on_any_replica(test)
  return function(plan, goal, p)
    local members = p.members
    for i = 1, #members do
      if test(plan, goal, p, members[i]) then
        return true
      end
    end
    return false
  end
end

-- Each returns true if the goal is not met for the partition.
local TESTS = {
  allowed = on_any_replica(function(plan, _, p, m) return not plan.cluster:allowed(p.topic, p.partition, m.id) end),
  forbids = on_any_replica(function(plan, goal, p, m) return goal.forbids(plan, p, m, m) end),
  cost = on_any_replica(function(plan, goal, p, m) return goal.cost(plan, p, m, m) > 0 end),
  leader_cost = function(plan, goal, p)
    return p.leader and p.record.replicas and goal.leader_cost(plan, p, p.leader) > 0
  end,
}

---@type fun(plan: engine.Plan): engine.Check[]
local function list_checks(plan)
  local checks = {}
  local function add(goal, hook, is_needed)
    if is_needed then
      table.insert(checks, { goal = goal, hook = hook })
    end
  end
  add(plan.goals[1], "allowed", plan.has_allowed)
  for _, goal in ipairs(plan.goals) do
    if goal.has_hooks and not goal.suspects then
      add(goal, "forbids", goal.is_hard)
      local has_costs = goal.problem or not plan.is_brief -- A preference cannot be broken.
      add(goal, "cost", has_costs and goal.cost)
      add(goal, "leader_cost", has_costs and goal.leader_cost)
    end
  end
  return checks
end

---Runs a check of `forbids` without reading the partitions, if the rule allows that. Returns its effort, or else nil.
---@type fun(plan: engine.Plan, check: engine.Check, item: engine.Item): integer?
local function run_shortcut(plan, check, item)
  local numbers, is_moving = require("engine.search.shortcuts").list_forbidden(plan, check.goal, item)
  if not numbers then
    return nil
  end
  for _, number in ipairs(numbers) do
    table.insert(item.found, { topic = item.topic, partition = number, check = check, is_unmet = true })
  end
  item.is_moving = item.is_moving or is_moving
  item.took_shortcut = true
  return math.min(item.count, SKIP_COST + #numbers)
end

-- Adds the item's partitions that fail the check to `item.found`. Returns its effort, counted in partitions.
---@type fun(plan: engine.Plan, check: engine.Check, item: engine.Item): integer
local function run_check(plan, check, item)
  local goal, test, planning = check.goal, TESTS[check.hook], plan.goal
  if goal.applies and not goal.applies(plan, item.topic) and not goal.held_topics[item.topic] then
    return math.min(item.count, SKIP_COST)
  end
  local effort = plan.shortcuts and check.hook == "forbids" and goal.own_forbids and run_shortcut(plan, check, item)
  if effort then
    return effort
  end
  plan.goal = planning and goal
  for number = item.first, item.first + item.count - 1 do
    local p = model.partition(plan, item.topic, number)
    local is_unmet = test(plan, goal, p)
    local hook_error = plan.first_error and plan.errors.of_goal(goal, p)
    if is_unmet or hook_error then
      table.insert(item.found,
        { topic = item.topic, partition = number, check = check, is_unmet = is_unmet, hook_error = hook_error })
    end
    item.is_moving = item.is_moving or p.busy
    if plan.budget.work < -budget.ALLOWANCE and not plan.is_audit then
      break -- A very slow hook must not exhaust the budget that repairs need too.
    end
  end
  plan.goal = planning
  return item.count
end

-- ---- one run's part of the list ----

---Returns true if the findings can fill the free slots, even if some of them have no target.
---@type fun(plan: engine.Plan, count: integer): boolean
function worklist.is_plenty(plan, count)
  return not plan.is_audit and count >= math.min(FOUND_PER_SLOT * plan.slots.moves, budget.MOVES_MAX) + FOUND_SPARE
end

---Returns what an item that has taken a shortcut counts against the run's limit. Its low `effort` lets a run go much
---further. That is worth the time in an audit, and in a pass that has findings, but too few for its slots. While
---replicas keep moving, the findings are likely to have targets, so a pass stops as soon as it has enough. It must get
---past the items that those moves have corrected, or the balance would take the slots of every second pass.
---@type fun(plan: engine.Plan, batch: engine.Batch, item: engine.Item, effort: integer): integer
local function weigh_shortcut(plan, batch, item, effort)
  local is_plenty = worklist.is_plenty(plan, batch.found)
  if is_plenty and not batch.is_whole and clock.has_just_moved(plan, model.totals(plan)) then
    return EXAMINED
  elseif is_plenty or item.state == "settled" then
    return item.count
  elseif batch.found > 0 or plan.is_audit or not batch.is_whole and clock.has_just_moved(plan, model.totals(plan)) then
    return effort
  end
  return item.count
end

-- Examines items until about `limit` partitions are done, and returns that number. It always takes one item, so that
-- urgent work cannot starve a queue.
---@type fun(plan: engine.Plan, batch: engine.Batch, state: string, queue: table, limit: integer): integer
local function examine_queue(plan, batch, state, queue, limit)
  local used = 0
  local left = queue.partitions
  for _, item in ipairs(queue) do
    local effort = 0
    item.state = state
    item.found = {}
    for _, check in ipairs(batch.checks) do
      effort = math.max(effort, run_check(plan, check, item))
    end
    table.insert(batch.items, item)
    batch.found = batch.found + #item.found
    if item.took_shortcut then
      effort = weigh_shortcut(plan, batch, item, effort)
    end
    used = used + effort
    left = left - item.count
    if used >= limit or plan.budget.work <= 0 then
      break
    end
  end
  batch.left[state] = left
  return used
end

---@type fun(plan: engine.Plan, batch: engine.Batch)
local function examine(plan, batch)
  local names, total = {}, 0
  for i, check in ipairs(batch.checks) do
    names[i] = check.goal.name
  end
  local queues = plan.cluster:worklist(table.concat(names, "\n"))
  for _, state in ipairs(STATES) do
    total = total + queues[state].partitions
  end
  local limit = EXAMINED // math.max(2, #batch.checks)
  batch.is_whole = total <= limit
  for _, state in ipairs(STATES) do
    if state == "settled" and not batch.is_whole then
      limit = limit // 2 -- This is the slow round, for hooks that read the time or the load.
    end
    if state == "settled" and plan.shortcuts_settled and queues.settled.partitions == total then
      require("engine.search.shortcuts").start_for_lists(plan)
    end
    limit = limit - examine_queue(plan, batch, state, queues[state], limit)
  end
  if batch.is_whole then -- A decision on a small cluster is then the same whatever earlier runs have found.
    table.sort(batch.items, function(a, b) return a.position < b.position end)
  end
end

---Examines the items of `plan.ranges` that follow the first `done`, in place of the core's list. Returns true if it has
---reached the last one.
---@type fun(plan: engine.Plan, done: integer): boolean
function worklist.read_ranges(plan, done)
  local queue = { partitions = 0 }
  local position = 0
  for topic, first, count in plan.ranges:gmatch("(%S+) (%d+) (%d+)") do
    position = position + 1
    if position > done then
      table.insert(queue, { topic = topic, first = tonumber(first), count = tonumber(count), position = position })
    end
  end
  local batch = { checks = list_checks(plan), items = {}, left = {}, found = 0 }
  plan.batch = batch
  examine_queue(plan, batch, "changed", queue, EXAMINED // math.max(2, #batch.checks))
  return #batch.items == #queue
end

---Examines the most urgent items, once in a run. Each has the partitions that were `found`, with their `check`.
---This has its own allowance of work, so that the goal which asks first can still plan.
---@type fun(plan: engine.Plan): engine.Batch
function worklist.read(plan)
  if not plan.batch then
    plan.batch = { checks = list_checks(plan), items = {}, left = {}, found = 0 }
    if plan.batch.checks[1] then
      local allowance = 2 * budget.ALLOWANCE * math.min(#plan.batch.checks, 2)
      budget.run_apart(plan.budget, allowance, function() examine(plan, plan.batch) end)
    end
  end
  return plan.batch
end

---Returns lists of the partitions for which a hook of the goal is not met. The most urgent list comes first.
---@type fun(plan: engine.Plan, goal: engine.Goal, hook: string): engine.Sample[]
function worklist.suspects(plan, goal, hook)
  local batch, lists, state = worklist.read(plan), {}, nil
  for _, item in ipairs(batch.items) do
    if not state or item.state ~= state and not batch.is_whole then
      state = item.state
      table.insert(lists, {})
    end
    for _, at in ipairs(item.found) do
      if at.check.goal == goal and at.check.hook == hook and at.is_unmet then
        table.insert(lists[#lists], at)
      end
    end
  end
  if #plan.read > KEPT then
    model.forget(plan)
  end
  return lists
end

-- ---- the results ----

-- A cost without a `problem` is only a preference. It is at its best once the rebalance finds no cheaper member.
---@type fun(plan: engine.Plan, item: engine.Item): boolean
local function has_violation(plan, item)
  for _, at in ipairs(item.found) do
    local goal, hook = at.check.goal, at.check.hook
    if at.hook_error or hook == "allowed" or hook == "forbids" or goal.problem or plan.outcome.obstacles[goal.name] then
      return true
    end
  end
  return false
end

---@type fun(plan: engine.Plan, item: engine.Item): string
local function next_state(plan, item)
  if not item.found[1] then
    return item.is_moving and "open" or "settled" -- The move may yet be refused or aborted.
  elseif plan.is_audit or plan.is_early or plan.slots.moving > 0 or plan.intents[1] or plan.outcome.holds[1] then
    -- This run does not show that no correction exists, so only an earlier conclusion can stand.
    local is_concluded = item.state == "blocked" or item.state == "settled" and not has_violation(plan, item)
    return is_concluded and item.state or "open"
  end
  return has_violation(plan, item) and "blocked" or "settled"
end

---Stores the state of each examined item. Returns the number of partitions that still need a look, and the number of
---blocked ones that this run did not get to.
---@type fun(plan: engine.Plan): integer, integer
function worklist.finish(plan)
  local batch = assert(plan.batch)
  local pending = 0
  for _, item in ipairs(batch.items) do
    plan.cluster:examined(item.position, next_state(plan, item))
  end
  for _, state in ipairs(PENDING) do
    pending = pending + (batch.left[state] or 0)
  end
  return pending, batch.left.blocked or 0
end

return worklist
