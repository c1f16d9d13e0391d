--!veena 2
-- Lists the needs that come before every layout: each partition has its replicas, in its pool, on members that are
-- staying. They share one queue, in the order of SOURCES at the end of this file.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local drafts = require "engine.search.drafts"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local outcome = require "engine.report.outcome"
local repairs = require "engine.list.repairs"
local risks = require "engine.list.risks"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local survey = require "engine.read.survey"

local constraints = {}

local CAUSES = causes.BY_NAME

---@alias engine.NeedSource fun(plan: engine.Plan, queue: engine.Queue, scope: engine.RepairScope?)

---Visits the partitions with the fewest replicas first, and then a sample of those that lack one.
---@type fun(plan: engine.Plan, queue: engine.Queue, visit: engine.Visitor)
local function each_raised(plan, queue, visit)
  local seen = 0
  local has_raised = false
  for a in plan.cluster:lacking(#plan.members) do
    seen = seen + 1
    if seen > budget.MOVES_MAX or budget.is_half_spent(plan.budget) or not needs.wants_more(plan, queue) then
      break
    elseif a.raised then
      has_raised = true
      if visit(model.partition(plan, a.topic, a.partition, a)) then
        return
      end
    end
  end
  if (seen > budget.MOVES_MAX or has_raised) and needs.wants_more(plan, queue) then
    needs.each_listed(plan, queue, survey.read(plan).lacking, visit)
  end
end

---The replicas that a topic's higher count asks for were never there, so adding them is not a repair.
---@type engine.NeedSource
local function list_raised(plan, queue)
  if causes.is_held(plan, CAUSES.replica_count) then
    return
  end
  ---@type fun(p: engine.Partition): engine.Need?
  local function find_need(p)
    local count = #p.record.replicas
    local wanted = plan.topics[p.topic].replicas
    if count < wanted and p.record.raised then
      return needs.new(p, nil, CAUSES.replica_count, ("has %d of %d replicas"):format(count, wanted))
    end
    return nil
  end
  local function each(visit)
    each_raised(plan, queue, visit)
  end
  local is_listed = {}
  needs.each_in_list(plan, queue, { key = list_raised, kind = "replica_count", each = each, find_need = find_need },
    function(p)
      local need = not is_listed[p] and find_need(p)
      if need then
        is_listed[p] = true
        drafts.add(plan, queue, need)
      end
    end)
end

---The leader moves last.
---@type engine.NeedSource
local function list_strays(plan, queue)
  if causes.is_held(plan, CAUSES.pool) then
    return
  end
  local is_listed = {}
  ---@type fun(p: engine.Partition): engine.Need?
  local function find_need(p)
    local from = p.leader
    for _, m in ipairs(p.members) do
      if m ~= p.leader and plan.goal.forbids(plan, p, m) then
        from = m
      end
    end
    if from and not is_listed[p] then
      return needs.new(p, from, CAUSES.pool, from.id .. " is not an allowed member for the partition")
    end
    return nil
  end
  ---@type engine.Visitor
  local function add(p)
    local need = find_need(p)
    if need then
      is_listed[p] = true
      p.stray = true
      drafts.add(plan, queue, need)
    end
  end
  local function each(visit)
    needs.each_listed(plan, queue, plan.survey.misplaced, visit)
  end
  if plan.survey and plan.survey.misplaced[1] then
    needs.each_in_list(plan, queue, { key = list_strays, kind = "pool", each = each, find_need = find_need }, add)
  end
end

---@type engine.NeedSource
local function list_departing(plan, queue)
  for m in search.rotate(plan, plan.members) do
    if not m.alive and m.singles + m.replicas > 0 then
      outcome.wait(plan, "dead_member", m.id, m.singles + m.replicas)
    end
  end
  if queue.drains then
    require("engine.list.drains").list_needs(plan, queue)
  end
end

---Returns true if there is work to look at even without a free slot: a drain that may be blocked, or a repair that may
---displace another move.
---@type fun(plan: engine.Plan): boolean
function constraints.is_pressing(plan)
  for _, m in ipairs(plan.members) do
    if m.is_trial or m.draining and not plan.flight.is_leaving[m] then
      return true
    end
  end
  if plan.slots.optional[1] then
    return risks.read(plan).groups[1] ~= nil or plan.cluster:lacking(#plan.members)() ~= nil
  end
  local riskiest = plan.slots.needed[1] and risks.read(plan).groups[1]
  return riskiest ~= nil and riskiest.rejects_writes
end

local SOURCES = { repairs.list_needs, list_raised, list_strays, list_departing }

---`goals` are those whose rebuilds join the repairs.
---@type fun(plan: engine.Plan, goals: engine.Goal[])
function constraints.run(plan, goals)
  local scope = { goals = goals }
  local least_work = budget.ALLOWANCE + 0.0
  drafts.run(plan, function(_, queue)
    queue.slots = math.max(queue.slots, 1) -- Without a free slot, drafts still find obstacles and moves to displace.
    if plan.flight.has_drain then
      require("engine.list.drains").prepare(plan, queue)
    end
    for _, list_needs in ipairs(SOURCES) do -- Each has its own allowance, so that a blocked one starves no other.
      list_needs(plan, queue, scope)
      least_work = math.min(least_work, plan.budget.work)
      search.renew(plan)
    end
  end)
  if plan.slots.is_reserved or plan.outcome.awaited then
    slots.close(plan) -- Balancing waits too.
  end
  budget.set_left(plan.budget, least_work) -- The step has used as much as its costliest source.
end

return constraints
