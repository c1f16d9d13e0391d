--!veena 2
-- Lists the repairs in order of risk. A repair replaces a replica that is lost, dead or stalled, whether a parameter,
-- a drain or a goal has asked for that.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local drafts = require "engine.search.drafts"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local risks = require "engine.list.risks"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"

local repairs = {}

---Which repairs a step lists.
---@class engine.RepairScope
---@field goals engine.Goal[] those whose rebuilds it lists
---@field only_goals? boolean it lists nothing else

local CAUSES = causes.BY_NAME
local SORTED_MAX = 100 -- partitions that reject writes, to order by size in one pass

---Returns the need to rebuild the dead or stalled replica on `m`, if one of the goals forbids it.
---@type fun(plan: engine.Plan, goals: engine.Goal[], p: engine.Partition, m: engine.Member): engine.Need?
function repairs.find_rebuild(plan, goals, p, m)
  for _, goal in ipairs(goals) do
    if goal.is_hard and m ~= p.leader and goal.forbids(plan, p, m, m) then
      local problem = goal.problem or ("is forbidden by the goal " .. goal.name)
      local need = needs.new(p, m, causes.rebuild_for(goal), m.id .. " " .. problem)
      need.goal = goal
      return need
    end
  end
  return nil
end

---@type fun(plan: engine.Plan, scope: engine.RepairScope, p: engine.Partition, m: engine.Member): engine.Need?
local function find_need_of_member(plan, scope, p, m)
  local record = risks.read(plan)
  local cause = record.causes[m]
  if cause and scope.only_goals then
    return nil
  elseif cause == CAUSES.drain_repair then
    return needs.new(p, m, cause, m.id .. " is draining")
  elseif cause then
    return needs.new(p, m, cause, ("%s has been dead for %d s"):format(m.id, m.silent_s // 1))
  elseif record.is_candidate[m] then
    return repairs.find_rebuild(plan, scope.goals, p, m)
  end
  return nil
end

---@param plan engine.Plan
---@param scope engine.RepairScope
---@param p engine.Partition
---@param replica engine.StalledReplica
---@return engine.Need?
function repairs.find_need_of_stalled(plan, scope, p, replica)
  local limit = risks.read_wait(plan)
  local m = plan.by_id[replica.id]
  if not (m and model.holds(p, m)) then
    return nil
  end
  local is_spared = plan.has_default_wait and m.maintenance
  if not (scope.only_goals or is_spared) and limit > 0 and replica.stalled_s >= limit then
    local reason = ("its replica on %s has made no progress for %d s"):format(m.id, replica.stalled_s)
    return needs.new(p, m, CAUSES.repair, reason)
  elseif not scope.only_goals and m.draining and not m.is_trial then
    return needs.new(p, m, CAUSES.drain_repair, m.id .. " is draining")
  elseif not causes.is_held(plan, CAUSES.rebuild) then
    return repairs.find_rebuild(plan, scope.goals, p, m)
  end
  return nil
end

---Returns the repairs that the partition needs. Only one of them can start at a time.
---@type fun(plan: engine.Plan, scope: engine.RepairScope, p: engine.Partition): engine.Need[]
local function list_needs_of(plan, scope, p)
  local list = {}
  local count = #p.record.replicas
  local wanted = plan.topics[p.topic].replicas
  if count < wanted and count < #plan.members and not (p.record.raised or scope.only_goals) then
    table.insert(list, needs.new(p, nil, CAUSES.repair, ("has %d of %d replicas"):format(count, wanted)))
  end
  for _, m in ipairs(p.members) do
    list[#list + 1] = find_need_of_member(plan, scope, p, m)
  end
  for _, replica in ipairs(risks.list_stalled(plan.risks, p)) do
    list[#list + 1] = repairs.find_need_of_stalled(plan, scope, p, replica)
  end
  return list
end

---Drafts the first of the partition's repairs that has a target. The report lists the obstacle of a rebuild under its
---goal.
---@type fun(plan: engine.Plan, queue: engine.Queue, scope: engine.RepairScope, p: engine.Partition)
local function draft_repair(plan, queue, scope, p)
  local planning = plan.goal
  for _, need in ipairs(list_needs_of(plan, scope, p)) do
    plan.goal = need.goal or planning
    local obstacle = drafts.add(plan, queue, need)
    plan.goal = planning
    if not obstacle then
      return
    end
  end
end

---A large copy that starts last would keep its partition from accepting writes long after the other slots are free.
---@type fun(plan: engine.Plan, queue: engine.Queue, each: fun(visit: engine.Visitor), visit: engine.Visitor)
local function each_largest_first(plan, queue, each, visit)
  local sorted = {}
  local position = {}
  each(function(p)
    table.insert(sorted, p)
    position[p] = #sorted
    return #sorted == SORTED_MAX or budget.is_quarter_spent(plan.budget)
  end)
  table.sort(sorted, function(a, b)
    return a.bytes > b.bytes or a.bytes == b.bytes and position[a] < position[b]
  end)
  budget.charge(plan.budget, 200 * #sorted)
  needs.each_sorted_first(plan, queue, sorted, each, visit)
end

---The dead members that no goal forbids must not use up the work, so they get half of what is left. The goal's
---own step finds what that misses.
---@param plan engine.Plan
---@param queue engine.Queue
---@param scope engine.RepairScope
---@param group engine.RiskGroup
---@return engine.NeedList
local function describe_group(plan, queue, scope, group)
  local function each(visit)
    local reserve = plan.budget.work / 2
    local is_done = false
    for _, sample in ipairs(group) do
      if not (is_done or sample.is_for_goals and not scope.goals[1]) then
        needs.each_listed(plan, queue, sample, function(p)
          is_done = sample.is_for_goals and plan.budget.work < reserve or visit(p)
          return is_done
        end)
      end
    end
  end
  local function find_need(p)
    return list_needs_of(plan, scope, p)[1]
  end
  local list = { key = group, kind = "repair", each = each, find_need = find_need }
  if group.rejects_writes and plan.has_load then
    list.each = function(visit) each_largest_first(plan, queue, each, visit) end
  end
  return list
end

---Lists the groups in turn, until the queue is full. A group whose repairs find no target must not use up the work of
---the next ones, so these get a new allowance, each half as large as the last.
---@type fun(plan: engine.Plan, queue: engine.Queue, scope: engine.RepairScope)
function repairs.list_needs(plan, queue, scope)
  local groups = risks.read(plan).groups
  local allowance = budget.ALLOWANCE
  local drafts_from = {}
  ---The repairs of one source must not fill the queue, because only its share of them can start.
  ---@type engine.Visitor
  local function visit(p)
    local source = p.leader or p
    local before = #queue.drafts
    if not (p.busy or slots.exceeds_share(plan, (drafts_from[source] or 0) - queue.spare)) then
      draft_repair(plan, queue, scope, p)
      drafts_from[source] = (drafts_from[source] or 0) + #queue.drafts - before
    end
  end
  for i, group in ipairs(groups) do
    needs.each_in_list(plan, queue, describe_group(plan, queue, scope, group), visit)
    if plan.budget.work <= 0 and i < #groups then
      allowance = allowance // 2
      search.renew(plan)
      budget.set_left(plan.budget, allowance)
    end
  end
end

return repairs
