--!veena 2
-- Lists the needs that come before every layout: each partition has its replicas, in its pool, on members that are
-- staying. They share one queue, in the order of SOURCES at the end of this file.

local budget = require "engine.budget"
local causes = require "engine.causes"
local drafts = require "engine.drafts"
local model = require "engine.model"
local needs = require "engine.needs"
local outcome = require "engine.outcome"
local repairs = require "engine.repairs"
local search = require "engine.search"
local slots = require "engine.slots"
local survey = require "engine.survey"

local constraints = {}

local CAUSES = causes.BY_NAME
local LACKING = 500 -- partitions of raised topics to take in order of their replicas, before a random sample

---@alias engine.NeedSource fun(plan: engine.Plan, queue: engine.Queue)

---The replicas that a topic's higher count asks for were never there, so adding them is not a repair.
---@type engine.NeedSource
local function list_raised(plan, queue)
  local is_listed = {}
  ---@type engine.Visitor
  local function add(p)
    local count = #p.record.replicas
    local wanted = plan.topics[p.topic].replicas
    if count < wanted and p.record.raised and not is_listed[p] then
      is_listed[p] = true
      local reason = ("has %d of %d replicas"):format(count, wanted)
      drafts.add(plan, queue, needs.new(p, nil, CAUSES.replica_count, reason))
    end
  end
  local seen = 0
  for a in plan.cluster:lacking(#plan.members) do
    seen = seen + 1
    if seen > LACKING or budget.is_half_spent(plan.budget) or not needs.wants_more(plan, queue) then
      break
    elseif a.raised then
      add(model.partition(plan, a.topic, a.partition, a))
    end
  end
  if (seen > LACKING or next(is_listed)) and needs.wants_more(plan, queue) then
    needs.each_listed(plan, queue, survey.read(plan).lacking, add)
  end
end

---The leader moves last, because a released policy that lists strays may recognise them by their owner.
---@type engine.NeedSource
local function list_strays(plan, queue)
  if causes.is_held(plan, CAUSES.pool) then
    return
  end
  ---@type engine.Visitor
  local function add(p)
    local from = p.leader
    for _, m in ipairs(p.members) do
      if m ~= p.leader and plan.goal.forbids(plan, p, m) then
        from = m
      end
    end
    if from and not p.stray then
      p.stray = true
      local reason = from.id .. " is not an allowed member for the partition"
      drafts.add(plan, queue, needs.new(p, from, CAUSES.pool, reason))
    end
  end
  if plan.extra.move_strays then
    plan.extra.move_strays(plan, queue, add)
  end
  if plan.survey then
    needs.each_listed(plan, queue, plan.survey.misplaced, add)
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
    require("engine.drains").list_needs(plan, queue)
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
    return repairs.read(plan).groups[1] ~= nil or plan.cluster:lacking(#plan.members)() ~= nil
  end
  local riskiest = plan.slots.needed[1] and repairs.read(plan).groups[1]
  return riskiest ~= nil and riskiest.rejects_writes
end

---@type fun(plan: engine.Plan): boolean
local function has_draining_member(plan)
  local members = plan.members
  for i = 1, #members do
    if members[i].draining then
      return true
    end
  end
  return false
end

local SOURCES = { repairs.list_needs, list_raised, list_strays, list_departing }

---@type engine.Search
function constraints.run(plan)
  local queue = needs.new_queue(plan)
  queue.slots = math.max(queue.slots, 1) -- Without a free slot, drafts still find obstacles and moves to displace.
  if has_draining_member(plan) then
    require("engine.drains").prepare(plan, queue)
  end
  local least_work = budget.ALLOWANCE + 0.0
  for _, list_needs in ipairs(SOURCES) do -- Each has its own allowance, so that a blocked one starves no other.
    list_needs(plan, queue)
    least_work = math.min(least_work, plan.budget.work)
    search.renew(plan)
  end
  drafts.commit(plan, queue)
  if plan.slots.is_reserved or plan.outcome.awaited then
    slots.close(plan) -- Balancing waits too.
  end
  budget.set_left(plan.budget, least_work) -- The step has used as much as its costliest source.
end

return constraints
