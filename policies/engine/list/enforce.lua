--!veena 2
-- Corrects the partitions that break a goal's `forbids`, or that have a lower `cost` or `leader_cost` elsewhere.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local drafts = require "engine.search.drafts"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local successor = require "engine.place.successor"

local enforce = {}

---What the current goal has against replicas.
---@class engine.Complaint
---@field hook "forbids"|"cost"
---@field cost fun(p: engine.Partition, m: engine.Member): number 0 for a replica that may stay
---@field problem string the words that follow the member's id in a reason

---@class engine.CostlyReplica
---@field member engine.Member
---@field cost number
---@field fullness number

---Returns lists of the partitions for which the current goal's `hook` may not be met, the most urgent list first.
---@type fun(plan: engine.Plan, hook: string): engine.Sample[]
local function list_suspects(plan, hook)
  local goal = plan.goal
  if not goal.suspects then
    return require("engine.list.worklist").suspects(plan, goal, hook)
  end
  goal.listed = goal.listed or { goal.suspects(plan) }
  return goal.listed
end

---A dead member may return, so its replica is rebuilt only for a rule, and never during its maintenance. One that has
---stopped cleanly is dead at once, but keeps its replicas until the liveness policy gives it up.
---@type fun(p: engine.Partition, m: engine.Member, is_rule: boolean): boolean
local function can_leave(p, m, is_rule)
  if m.alive then
    return not (p.degraded and m == p.leader)
  end
  return is_rule and not (m.maintenance or m.awaits_verdict) and p.record.replicas ~= nil and m ~= p.leader
end

---@type fun(a: engine.CostlyReplica, b: engine.CostlyReplica): boolean
local function is_fuller(a, b)
  return a.fullness > b.fullness
end

---@type fun(a: engine.CostlyReplica, b: engine.CostlyReplica): boolean
local function is_costlier(a, b)
  return a.cost > b.cost or a.cost == b.cost and a.fullness > b.fullness
end

---Returns the replicas of the partition that should move and can, in the order in which to try them.
---@type fun(plan: engine.Plan, p: engine.Partition, complaint: engine.Complaint): engine.CostlyReplica[]
local function list_costly(plan, p, complaint)
  local is_rule = complaint.hook == "forbids"
  local costly = {}
  for _, m in ipairs(p.members) do
    local cost = complaint.cost(p, m)
    if cost > 0 and can_leave(p, m, is_rule) then
      table.insert(costly, 1, { member = m, cost = cost, fullness = drafts.fullness(plan, p, m) })
    elseif cost > 0 and is_rule then
      outcome.note(plan, obstacles.DEGRADED, "%s/%d: %s %s", p.topic, p.partition, m.id, complaint.problem)
    end
  end
  if costly[2] then
    table.sort(costly, plan.goal.is_own and is_costlier or is_fuller)
  end
  return costly
end

---@type fun(plan: engine.Plan, p: engine.Partition, complaint: engine.Complaint): engine.Need[]
local function list_needs_of(plan, p, complaint)
  local list = {}
  for i, replica in ipairs(list_costly(plan, p, complaint)) do
    list[i] = needs.new(p, replica.member, plan.cause, replica.member.id .. " " .. complaint.problem)
    if complaint.hook == "cost" then
      list[i].present_cost = replica.cost
    end
  end
  return list
end

---Drafts a move for one replica of each suspect. The replicas that a built-in goal complains of are alike, so if the
---first cannot move, the others are not tried.
---@type fun(plan: engine.Plan, queue: engine.Queue, complaint: engine.Complaint)
local function list_needs(plan, queue, complaint)
  ---@type engine.Visitor
  local function add(p)
    for _, need in ipairs(list_needs_of(plan, p, complaint)) do
      local obstacle = drafts.add(plan, queue, need)
      if not (obstacle and plan.goal.is_own) then
        return
      end
    end
  end
  local function find_need(p)
    return list_needs_of(plan, p, complaint)[1]
  end
  for i, suspects in ipairs(list_suspects(plan, complaint.hook)) do
    if complaint.hook == "forbids" and require("engine.list.worklist").is_plenty(plan, #suspects) then
      queue.lookahead = 0 -- As in a drain, only the last moves need to be levelled.
    end
    local function each(visit)
      needs.each_listed(plan, queue, suspects, visit)
    end
    local key = plan.held and ("%s %s %d"):format(plan.goal.name, plan.cause.kind .. complaint.hook, i)
    needs.each_in_list(plan, queue, { key = key, kind = plan.cause.kind, each = each, find_need = find_need }, add)
  end
end

---The current goal's complaint about the replicas that it forbids, either those on live members or those on dead ones.
---@type fun(plan: engine.Plan, is_alive: boolean): engine.Complaint
local function complain_of_forbidden(plan, is_alive)
  local goal = plan.goal
  return {
    hook = "forbids",
    problem = goal.problem or ("is forbidden by the goal " .. goal.name),
    cost = function(p, m) return m.alive == is_alive and goal.forbids(plan, p, m, m) and 1 or 0 end,
  }
end

---Rebuilds the replicas that the goal forbids on dead members, as far as the first step has not. That step sees only
---samples, and an edited policy may not have given it this goal.
---@type engine.Search
function enforce.rebuild(plan)
  drafts.run(plan, function(_, queue)
    if not plan.rebuilds_first[plan.goal] then
      require("engine.list.repairs").list_needs(plan, queue, { goals = { plan.goal }, only_goals = true })
    end
    list_needs(plan, queue, complain_of_forbidden(plan, false))
  end)
  if plan.slots.is_reserved then
    slots.close(plan) -- Balancing must not take the slots that a deferred rebuild waits for.
  end
end

---@type engine.Search
function enforce.rule(plan)
  drafts.run(plan, function(_, queue) list_needs(plan, queue, complain_of_forbidden(plan, true)) end)
end

---Moves replicas to members where the current goal's `cost` is lower.
---@type engine.Search
function enforce.moves(plan)
  local goal = plan.goal
  local problem = goal.together and "lacks a partner partition of the goal " or "is a costly member for the goal "
  local complaint = {
    hook = "cost",
    problem = goal.problem or (problem .. goal.name),
    cost = function(p, m) return goal.cost(plan, p, m, m) end,
  }
  drafts.run(plan, function(_, queue) list_needs(plan, queue, complaint) end)
end

---@type fun(plan: engine.Plan, p: engine.Partition)
local function transfer_to_cheaper(plan, p)
  local goal = plan.goal
  local present = p.leader and p.record.replicas and goal.leader_cost(plan, p, p.leader) or 0
  if present <= 0 then
    return
  end
  local obstacle
  local to = successor.choose(plan, p, function(m)
    if goal.leader_cost(plan, p, m) >= present then
      return false
    end
    local objection = successor.objection(plan, p, m)
    obstacle = objection or obstacle
    return not objection
  end)
  budget.charge(plan.budget, 300)
  local reason = ("%s %s"):format(p.leader.id, goal.problem or ("is a costly leader for the goal " .. goal.name))
  if to then
    changes.transfer(plan, p, to, reason)
  elseif obstacle or goal.problem then
    obstacle = obstacle or successor.why_fixed(p) or obstacles.NO_BETTER_REPLICA
    outcome.note(plan, obstacle, "%s/%d: %s", p.topic, p.partition, reason)
  end
end

---Transfers leaderships to replicas where the current goal's `leader_cost` is lower.
---@type engine.Search
function enforce.transfers(plan)
  for _, suspects in ipairs(list_suspects(plan, "leader_cost")) do
    for at in search.rotate(plan, suspects) do
      if slots.free(plan) <= 0 then
        return
      end
      local p = model.find(plan, at.topic, at.partition)
      if p then
        transfer_to_cheaper(plan, p)
      end
    end
  end
end

return enforce
