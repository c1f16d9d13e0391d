--!veena 2
-- Corrects the partitions that break a goal's `forbids`, or that have a lower `cost` or `leader_cost` elsewhere.

local drafts = require "engine.drafts"
local model = require "engine.model"
local successor = require "engine.successor"
local survey = require "engine.survey"

local enforce = {}

local SCANNED = 8000 -- partitions that the goals without `suspects` examine in one pass, together
local PASS_S = 10

local function count_scans(plan)
  local count = 0
  for _, goal in ipairs(plan.goals) do
    local scans = (goal.is_hard and 1 or 0) + (goal.plan and 1 or 0) + (goal.transfers and 1 or 0)
    count = count + (goal.has_hooks and not goal.suspects and scans or 0)
  end
  return count
end

-- Lists the partitions to correct. A policy keeps no state, so the time selects the part of a large cluster.
local function list_suspects(plan, is_suspect)
  local goal, found = plan.goal, {}
  if goal.suspects then
    goal.listed = goal.listed or goal.suspects(plan)
    return goal.listed
  end
  local tick, slices = math.floor(plan.now) // PASS_S, survey.count_slices(plan)
  local part, parts = survey.part(plan, goal.applies, tick, tick // slices, SCANNED // math.max(2, count_scans(plan)))
  if parts * slices > (plan.parts or 1) then
    plan.parts, plan.scanning = parts * slices, goal.name
  end
  plan.work, plan.spent = 2 * model.WORK, plan.spent + 2 * model.WORK - plan.work
  for at in model.rotate(plan, part) do
    found[#found + 1] = is_suspect(model.partition(plan, at.topic, at.partition)) and at or nil
  end
  model.renew(plan)
  return found
end

-- A dead member may return, so its replica is rebuilt only for a rule, and never during its maintenance.
local function can_leave(p, m, is_preference)
  if m.alive then
    return not (p.degraded and m == p.leader)
  end
  return not is_preference and not m.maintenance and p.record.replicas ~= nil and m ~= p.leader
end

-- Moves one replica of each suspect, starting with the costliest. `cost(p, m)` is 0 for one that may stay.
local function correct(plan, cost, must_improve, problem)
  local list, tries_all = {}, plan.goal.is_own
  local function list_costly(p)
    local costly = {}
    for _, m in ipairs(p.members) do
      local value = cost(p, m)
      costly[#costly + 1] = value > 0 and { member = m, cost = value } or nil
    end
    return costly
  end
  drafts.each_listed(plan, list, list_suspects(plan, function(p) return list_costly(p)[1] end), function(p)
    local movable = {}
    for _, item in ipairs(list_costly(p)) do
      if can_leave(p, item.member, must_improve) then
        item.fullness = drafts.fullness(plan, p, item.member)
        table.insert(movable, 1, item)
      elseif not must_improve then
        model.note(plan, "degraded partitions", "%s/%d: %s %s", p.topic, p.partition, item.member.id, problem)
      end
    end
    table.sort(movable, function(a, b)
      return tries_all and a.cost > b.cost or (not tries_all or a.cost == b.cost) and a.fullness > b.fullness
    end)
    for _, item in ipairs(movable) do
      local from = item.member
      if not drafts.add(plan, list, p, from, from.id .. " " .. problem, must_improve and item.cost or nil)
        or not tries_all then
        return
      end
    end
  end)
  drafts.commit(plan, list)
end

---Moves the replicas that the current goal forbids.
---@type fun(plan: engine.Plan)
function enforce.rule(plan)
  local goal = plan.goal
  correct(plan, function(p, m) return goal.forbids(plan, p, m, m) and 1 or 0 end, false,
    goal.problem or ("is forbidden by the goal " .. goal.name))
end

---Moves replicas to members where the current goal's `cost` is lower.
---@type fun(plan: engine.Plan)
function enforce.moves(plan)
  local goal = plan.goal
  local problem = goal.together and "lacks a partner partition of the goal " or "is a costly member for the goal "
  correct(plan, function(p, m) return goal.cost(plan, p, m, m) end, true, goal.problem or (problem .. goal.name))
end

---Transfers leaderships to replicas where the current goal's `leader_cost` is lower.
---@type fun(plan: engine.Plan)
function enforce.transfers(plan)
  local goal = plan.goal
  local function cost(p, m) return m and p.record.replicas and goal.leader_cost(plan, p, m) or 0 end
  for at in model.rotate(plan, list_suspects(plan, function(p) return cost(p, p.leader) > 0 end)) do
    local p = plan.slots > 0 and model.find(plan, at.topic, at.partition)
    local present = p and cost(p, p.leader) or 0
    if p and present > 0 then
      local reason = ("%s %s"):format(p.leader.id, goal.problem or ("is a costly leader for the goal " .. goal.name))
      local obstacle
      local to = successor.choose(plan, p, function(m)
        if cost(p, m) < present then
          local objection = successor.why_fixed(p) or successor.objection(plan, p, m)
          obstacle = objection or obstacle
          return not objection
        end
      end)
      model.charge(plan, 300)
      if to then
        model.transfer(plan, p, to, reason)
      elseif obstacle or goal.problem then
        model.note(plan, obstacle or successor.why_fixed(p) or "the lack of a better replica", "%s/%d: %s", p.topic,
          p.partition, reason)
      end
    end
  end
end

return enforce
