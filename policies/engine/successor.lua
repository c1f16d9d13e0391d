--!veena 2
-- Applies the goals to the choice of a partition's next leader.

local fleet = require "engine.fleet"
local model = require "engine.model"

local successor = {}

---Returns what objects to a leadership transfer: the liveness policy, an upgrade, an earlier goal, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): string?
function successor.objection(plan, p, to)
  if to.demoted then
    return "demoted members"
  elseif p.leader and fleet.is_newer(to, p.leader) then
    return "leaders with an older data_version"
  elseif plan.keeps_unmoved and (p.record.moved_at or 0) == 0 then
    return "partitions that have not moved"
  end
  for i = 2, (plan.has_hooks or plan.leader_costs[1]) and plan.position - 1 or 0 do
    local goal = plan.goals[i]
    plan.work = plan.work - 30
    if goal.leader_cost and goal.leader_cost(plan, p, to) > goal.leader_cost(plan, p, p.leader)
      or goal.keeps_leader and goal.keeps_leader(plan, p, to) then
      return p.leader_errors and p.leader_errors[to] or goal.name
    end
  end
  return plan.errors and plan.errors.find_for_transfer(plan, p, to)
end

---Returns the best successor of a live leader: an eligible member with an in-sync replica, of the oldest
---`data_version` and then the lowest cost, that leads the fewest partitions.
---@type fun(plan: engine.Plan, p: engine.Partition, accept: (fun(m: engine.Member): any)?): engine.Member?
function successor.choose(plan, p, accept)
  local best
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    if r.in_sync and not r.lagging and not r.fault and m and m ~= p.leader and m.eligible and m.responsive
      and not m.demoted and (not accept or accept(m)) and not (best and fleet.is_newer(m, best)) then
      local order = -1
      if best and not fleet.is_newer(best, m) then
        order = model.compare(plan, "leader_cost", p, m, best)
      end
      if order < 0 or order == 0 and (m.leads + 1) / m.weight < (best.leads + 1) / best.weight then
        best = m
      end
    end
  end
  return best
end

---Returns what keeps the partition's leadership from being transferred for balance, or nil. A transfer can cost a
---degraded partition another in-sync replica.
---@type fun(p: engine.Partition): string?
function successor.why_fixed(p)
  return p.busy and model.IN_FLIGHT or (p.degraded or not p.leader) and "degraded partitions"
    or p.record.pinned and "pinned partitions" or nil
end

---@class engine.Ranking
---@field compare fun(assignment: table, a: string, b: string): number negative if the member `a` should rather lead
---@field note fun(assignment: table, leader: string) makes later comparisons see a choice

---@type fun(plan: engine.Plan): engine.Ranking
function successor.ranking(plan)
  -- An election cannot wait, so the goals have no say once their work is used up. A trial may name any topic.
  local function read(a)
    return plan.work > -2 * model.WORK and model.topic(plan, a.topic or "")
      and model.partition(plan, a.topic, a.partition, a)
  end
  return {
    compare = function(assignment, a, b)
      local p = read(assignment)
      return p and model.compare(plan, "leader_cost", p, plan.by_id[a], plan.by_id[b]) or 0
    end,
    note = function(assignment, leader)
      local p = read(assignment)
      if p then
        model.transfer(plan, p, plan.by_id[leader])
      end
    end,
  }
end

return successor
