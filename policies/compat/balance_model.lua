--!veena 2
-- lib.balance_model of 0.3.0, with which a goal's `plan` reads partitions and plans changes.
--
-- Each function takes the table that the goal's hooks get, and obstacles are texts.

local budget = require "engine.budget"
local changes = require "engine.changes"
local engine = require "engine.model"
local objections = require "engine.objections"
local obstacles = require "engine.obstacles"
local outcome = require "engine.outcome"
local report = require "engine.report"
local search = require "engine.search"
local successor = require "engine.successor"

local PLAN_KEY = require("engine.exposure").PLAN_KEY

---Returns `run` for callers that pass their own table in place of the engine's plan.
---@type fun(run: function): function
local function adapt(run)
  return function(exposed, ...) return run(exposed[PLAN_KEY], ...) end
end

---@type fun(obstacle: engine.Obstacle?): string?
local function name(obstacle)
  return obstacle and report.name_obstacle(obstacle)
end

---In 0.3.0, a partition kept the members and the leader that it had before the plan.
---@type fun(plan: engine.Plan, topic: string, number: integer, record: engine.Assignment?): engine.Partition
local function read_partition(plan, topic, number, record)
  local p = engine.partition(plan, topic, number, record)
  if not (p.busy and plan.role ~= "place") then
    return p
  end
  local before = {}
  for field, value in pairs(p) do
    before[field] = value
  end
  before.members = {}
  before.leader = plan.by_id[p.record.owner_id]
  for _, r in ipairs(p.record.replicas or { { id = p.record.owner_id } }) do
    before.members[#before.members + 1] = plan.by_id[r.id]
  end
  return before
end

---The built-in goals' `accepts` evaluate an exchange by its net effect, which one move alone does not show.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member): string?
local function find_undone(plan, p, from, to)
  for i = 1, plan.position - 1 do
    local goal = plan.goals[i]
    if from and goal.cost and goal.cost(plan, p, to, from) > goal.cost(plan, p, from, from)
      or goal.forbids and not goal.soft and goal.forbids(plan, p, to, from)
      or from and goal.accepts and goal.has_hooks and not goal.accepts(plan, p, from, to) then
      return goal.name
    end
  end
end

---@type fun(plan: engine.Plan, undone: string?, check: string)
local function warn_undone(plan, undone, check)
  if undone then
    veena.warn(("the goal %s undoes the earlier goal %s; ask %s before each change")
      :format(plan.goal.name, undone, check))
  end
end

---@type engine.Change?
local last_change

---Such a goal plans an exchange as two calls. So a move that reverses the one before it starts only if that one has.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member, reason: string)
local function move(plan, p, from, to, reason)
  warn_undone(plan, find_undone(plan, p, from, to), "model.objection")
  local change = { cause = plan.cause, moves = { { p = p, from = from, to = to, reason = reason } } }
  if last_change and last_change.moves[1].from == to and last_change.moves[1].to == from then
    change.is_deferred = last_change.is_deferred
    last_change = nil
  else
    last_change = change
  end
  changes.admit(plan, change)
  changes.add_partners(plan, change)
end

---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member, reason: string)
local function transfer(plan, p, to, reason)
  warn_undone(plan, name(successor.objection(plan, p, to)), "successor.objection")
  changes.transfer(plan, p, to, reason)
end

---Outside the rebalance no step is running, and only the rules can object.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member, back: table?): string?
local function find_objection(plan, p, from, to, back)
  plan.position = plan.position or 1
  plan.cause = plan.cause or require("engine.causes").BY_NAME.goal
  return name(objections.to_move(plan, p, from, to, back))
end

return {
  -- The documented functions
  topic = adapt(engine.topic),
  count = adapt(engine.count),
  holds = engine.holds,
  partition = adapt(read_partition),
  holdings = adapt(function(plan, m) return engine.holdings(plan, m).entries end),
  rotate = adapt(search.rotate),
  is_open = adapt(function(plan) return plan.slots ~= nil and search.is_open(plan) end),
  charge = adapt(function(plan, work) budget.charge(plan.budget, work) end),
  immovable = adapt(function(plan, p, from) return name(objections.immovable(plan, p, from)) end),
  objection = adapt(find_objection),
  move = adapt(move),
  transfer = adapt(transfer),
  note = adapt(function(plan, text, ...) outcome.note(plan, obstacles.of_goal(tostring(text)), ...) end),

  -- What else the module has offered in some release
  WORK = budget.ALLOWANCE,
  DISK_FULL = objections.DISK_FULL,
  FAILED_COST = engine.FAILED_COST,
  IN_FLIGHT = name(obstacles.IN_FLIGHT),
  UNREPORTED = name(obstacles.UNREPORTED),
  find = adapt(engine.find),
  leads = adapt(engine.leads),
  totals = adapt(engine.totals),
  compare = adapt(engine.compare),
  forget = adapt(engine.forget),
  is_beside_relative = adapt(engine.is_beside_relative),
  is_replacing = adapt(engine.is_replacing),
  count_leader = adapt(engine.count_leader),
  account = engine.account,
  shift = engine.shift,
  emit = adapt(changes.emit),
  renew = adapt(search.renew),
  each_slice = adapt(search.each_slice_while_open),
  why_lost = engine.why_lost,
  why_no_target = adapt(engine.why_no_target),
}
