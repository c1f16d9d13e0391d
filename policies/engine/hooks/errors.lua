--!veena 2
-- Limits an error in a hook of a pushed layout to the choice that the hook was asked about.
--
-- That change is not made, and nothing moves away because of the error. An error in `together` holds the partition, and
-- one in `applies` holds the topic. A repair ignores a `cost` that fails. The core raises an alarm for the
-- first error of a run.

local model = require "engine.read.model"

---@class engine.Errors
local errors = {}

local ANY_MEMBER = "*"

---@type fun(plan: engine.Plan, message: string, goal: engine.Goal, hook: string?)
local function report(plan, message, goal, hook)
  if not plan.first_error then
    plan.first_error = message
    plan.cluster:hook_failed(message, goal.name, hook)
  end
end

---Records an error for a partition and a member. Without `m` it holds the partition, and without `p` nothing.
---@type fun(plan: engine.Plan, goal: engine.Goal, problem: string, p: engine.Partition?, m: any, hook: string?)
function errors.add(plan, goal, problem, p, m, hook)
  local message = ("the goal %s: %s"):format(goal.name, problem)
  report(plan, message, goal, hook)
  if p then
    local field = hook == "leader_cost" and "leader_errors" or "errors"
    p[field], p.error_of = p[field] or {}, p.error_of or {}
    p[field][m or ANY_MEMBER], p.error_of[goal] = message, problem
  end
end

---@type fun(plan: engine.Plan, goal: engine.Goal, problem: string, topic: string)
function errors.hold_topic(plan, goal, problem, topic)
  errors.add(plan, goal, problem, nil, nil, "applies")
  goal.held_topics[topic] = problem
end

---Returns what stands in for the result of a failed hook. The present member may stay, and no other is chosen.
---@type fun(hook: string, is_present: boolean): any
function errors.substitute(hook, is_present)
  if hook == "forbids" then
    return not is_present
  elseif hook == "cost" or hook == "leader_cost" then
    return is_present and 0 or model.FAILED_COST
  elseif hook == "accepts" then
    return false
  end
  return {}
end

---Returns the error that the goal has had for the partition or its topic, or nil.
---@type fun(goal: engine.Goal, p: engine.Partition): string?
function errors.of_goal(goal, p)
  return goal.held_topics and goal.held_topics[p.topic] or p.error_of and p.error_of[goal]
end

---@type fun(plan: engine.Plan, p: engine.Partition): string?
local function find_for_topic(plan, p)
  local goals = plan.selective_goals
  for i = 1, #goals do
    local goal = goals[i]
    if not goal.applies(plan, p.topic) and goal.held_topics[p.topic] then
      return ("the goal %s: %s"):format(goal.name, goal.held_topics[p.topic])
    end
  end
  return nil
end

---Returns the error that keeps the partition's leadership from going to `to`, or nil. Hooks for replicas have no say.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): string?
function errors.find_for_transfer(plan, p, to)
  return find_for_topic(plan, p) or p.leader_errors and p.leader_errors[to]
end

---Returns the error that keeps a replica of the partition from going to `to`, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): string?
function errors.find(plan, p, to)
  return find_for_topic(plan, p) or p.errors and (p.errors[to] or p.errors[ANY_MEMBER])
end

---The same for a move. The costs of the current and later goals cannot object to it, so they may not have run yet.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member): string?
function errors.find_for_move(plan, p, from, to)
  local first = from and plan.position or 1
  local costs = plan.costs
  for i = 1, #costs do
    local goal = costs[i]
    if goal.is_own and (first == 1 or plan.positions[goal] >= first) then
      goal.cost(plan, p, to, from)
    end
  end
  if plan.first_error or plan.selective_goals[1] then
    return errors.find(plan, p, to)
  end
  return nil
end

return errors
