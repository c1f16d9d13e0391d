--!veena 2
-- Applies the goals to the choice of a partition's next leader.

local budget = require "engine.budget"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"

local successor = {}

---Returns what keeps the partition's leadership from being transferred for balance, or nil. A transfer can cost a
---degraded partition another in-sync replica.
---@type fun(p: engine.Partition): engine.Obstacle?
function successor.why_fixed(p)
  if p.busy then
    return obstacles.IN_FLIGHT
  elseif p.degraded or not p.leader then
    return obstacles.DEGRADED
  elseif p.record.pinned then
    return obstacles.PINNED
  end
  return nil
end

---@alias engine.TransferCheck fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): engine.Obstacle?

---@type engine.TransferCheck
local function find_undone_goal(plan, p, to)
  for i = 2, (plan.position or 1) - 1 do
    local goal = plan.goals[i]
    local cost = goal.leader_cost
    budget.charge(plan.budget, 30)
    if cost and cost(plan, p, to) > cost(plan, p, p.leader) then
      local message = p.leader_errors and p.leader_errors[to]
      return message and obstacles.of_error(message) or obstacles.of_goal(goal.name)
    end
  end
  return nil
end

---Returns what objects to a transfer: the partition's state, the liveness policy, an upgrade, an earlier goal, or nil.
---@type engine.TransferCheck
function successor.objection(plan, p, to)
  local obstacle = successor.why_fixed(p)
  if obstacle then
    return obstacle
  elseif to.demoted then
    return obstacles.DEMOTED
  elseif to.tags.data_version and fleet.is_newer(to, p.leader) then
    return obstacles.OLD_LEADER
  elseif plan.keeps_unmoved and (p.record.moved_at or 0) == 0 then
    return obstacles.UNMOVED
  end
  obstacle = (plan.has_hooks or plan.leader_costs[1]) and find_undone_goal(plan, p, to)
  if obstacle then
    return obstacle
  end
  local message = plan.errors and plan.errors.find_for_transfer(plan, p, to)
  return message and obstacles.of_error(message)
end

---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member, best: engine.Member): boolean
local function is_better_leader(plan, p, m, best)
  if fleet.is_newer(m, best) then
    return false
  elseif fleet.is_newer(best, m) then
    return true
  end
  local order = model.compare(plan, "leader_cost", p, m, best)
  if order ~= 0 then
    return order < 0
  end
  return (m.leads + 1) / m.engine_weight < (best.leads + 1) / best.engine_weight
end

---Returns the best successor of a live leader: an eligible member with an in-sync replica, of the oldest
---`data_version` and then the lowest cost, that leads the fewest partitions.
---@type fun(plan: engine.Plan, p: engine.Partition, accept: (fun(m: engine.Member): any)?): engine.Member?
function successor.choose(plan, p, accept)
  local best
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    local is_working = r.in_sync and not r.lagging and not r.fault
    local may_lead = is_working and m and m ~= p.leader and m.eligible and m.responsive and not m.demoted
    if may_lead and (not accept or accept(m)) and (not best or is_better_leader(plan, p, m, best)) then
      best = m
    end
  end
  return best
end

---@class engine.Ranking
---@field compare fun(assignment: engine.Assignment, a: string, b: string): number negative if `a` should rather lead
---@field note fun(assignment: engine.Assignment, leader: string) makes later comparisons see a choice

---@type fun(plan: engine.Plan): engine.Ranking
function successor.ranking(plan)
  ---An election cannot wait, so the goals are not asked once their work is used up. A trial may name any topic.
  ---@type fun(a: engine.Assignment): engine.Partition?
  local function read(a)
    if plan.budget.work > -2 * budget.ALLOWANCE and model.topic(plan, a.topic or "") then
      return model.partition(plan, a.topic, a.partition, a)
    end
    return nil
  end
  return {
    compare = function(assignment, a, b)
      local p = read(assignment)
      return p and model.compare(plan, "leader_cost", p, plan.by_id[a], plan.by_id[b]) or 0
    end,
    note = function(assignment, leader)
      local p = read(assignment)
      if p then
        model.shift_leader(plan, p, plan.by_id[leader])
      end
    end,
  }
end

return successor
