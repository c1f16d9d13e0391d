--!veena 2
-- Lists the repairs in order of risk: first the partitions that reject writes, and then those with the fewest working
-- replicas. A repair replaces a replica that is lost, is on a member that has been given up, or has stalled.

local budget = require "engine.budget"
local causes = require "engine.causes"
local drafts = require "engine.drafts"
local model = require "engine.model"
local needs = require "engine.needs"
local search = require "engine.search"
local slots = require "engine.slots"

local repairs = {}

---Partitions of the same risk. A large group is a sample, which differs in each pass.
---@class engine.RiskGroup: engine.Sample
---@field rejects_writes boolean
---@field working integer the replicas that each of them has in sync

---@class engine.Repairs
---@field groups engine.RiskGroup[] the most endangered first
---@field is_given_up table<engine.Member, boolean>
---@field stalled table<string, engine.StalledReplica[]> by the partition's name

---@class engine.StalledReplica: engine.PartitionName
---@field id string
---@field stalled_s integer

local REPAIR = causes.BY_NAME.repair

---@type fun(at: engine.PartitionName|engine.Partition): string
local function name_of(at)
  return at.topic .. "/" .. at.partition
end

---@type fun(a: engine.RiskGroup, b: engine.RiskGroup): boolean
local function is_riskier(a, b)
  if a.rejects_writes ~= b.rejects_writes then
    return a.rejects_writes
  end
  return a.working < b.working
end

---@type fun(plan: engine.Plan, groups: engine.RiskGroup[], p: engine.Partition)
local function add_to_group(plan, groups, p)
  local working = model.count_working(plan, p)
  local rejects_writes = model.rejects_writes(plan, p)
  for _, group in ipairs(groups) do
    if group.working == working and group.rejects_writes == rejects_writes then
      table.insert(group, p)
      return
    end
  end
  table.insert(groups, { p, working = working, rejects_writes = rejects_writes })
  table.sort(groups, is_riskier)
end

---A replica that does not catch up is as good as dead, although its member sends heartbeats.
---@type fun(plan: engine.Plan, record: engine.Repairs)
local function add_stalled(plan, record)
  for _, replica in ipairs(plan.cluster:stalled(plan.options.replace_dead_after_s)) do
    local name = name_of(replica)
    if not record.stalled[name] then
      record.stalled[name] = {}
      add_to_group(plan, record.groups, model.partition(plan, replica.topic, replica.partition))
    end
    table.insert(record.stalled[name], replica)
  end
end

---Finds the partitions that need a repair, once in a pass.
---@type fun(plan: engine.Plan): engine.Repairs
function repairs.read(plan)
  if plan.repairs then
    return plan.repairs
  end
  local limit = plan.options.replace_dead_after_s
  local is_given_up = {}
  local ids = {}
  if limit > 0 then
    for _, m in ipairs(plan.members) do
      if not (m.alive or m.awaits_verdict or m.draining or m.maintenance) and m.silent_s >= limit then
        is_given_up[m] = true
        table.insert(ids, m.id)
      end
    end
  end
  local record = { groups = plan.cluster:at_risk(ids, #plan.members, plan.seed), is_given_up = is_given_up,
    stalled = {} }
  if limit > 0 then
    add_stalled(plan, record)
  end
  plan.repairs = record
  return record
end

---Returns the repairs that the partition needs. Only one of them can start at a time.
---@type fun(plan: engine.Plan, record: engine.Repairs, p: engine.Partition): engine.Need[]
local function list_needs_of(plan, record, p)
  local list = {}
  local count = #p.record.replicas
  local wanted = plan.topics[p.topic].replicas
  if count < wanted and count < #plan.members and not p.record.raised then
    table.insert(list, needs.new(p, nil, REPAIR, ("has %d of %d replicas"):format(count, wanted)))
  end
  for _, m in ipairs(p.members) do
    if record.is_given_up[m] then
      table.insert(list, needs.new(p, m, REPAIR, ("%s has been dead for %d s"):format(m.id, m.silent_s // 1)))
    end
  end
  for _, replica in ipairs(next(record.stalled) and record.stalled[name_of(p)] or {}) do
    local from = plan.by_id[replica.id]
    if from then
      local reason = ("its replica on %s has made no progress for %d s"):format(replica.id, replica.stalled_s)
      table.insert(list, needs.new(p, from, REPAIR, reason))
    end
  end
  return list
end

---Calls `visit` for the partitions of each group in turn, until the queue is full. A group whose repairs find no
---target must not use up the work of the next ones, so these get a new allowance, each half as large as the last.
---@type fun(plan: engine.Plan, queue: engine.Queue, groups: engine.RiskGroup[], visit: engine.Visitor)
function repairs.each_by_risk(plan, queue, groups, visit)
  local allowance = budget.ALLOWANCE
  local drafts_from = {}
  ---The repairs of one source must not fill the queue, because only its share of them can start.
  ---@type engine.Visitor
  local function visit_within_share(p)
    local source = p.leader or p
    local before = #queue.drafts
    if not slots.exceeds_share(plan, drafts_from[source] or 0) then
      visit(p)
      drafts_from[source] = (drafts_from[source] or 0) + #queue.drafts - before
    end
  end
  for i, group in ipairs(groups) do
    needs.each_listed(plan, queue, group, visit_within_share)
    if plan.budget.work <= 0 and i < #groups then
      allowance = allowance // 2
      search.renew(plan)
      budget.set_left(plan.budget, allowance)
    end
  end
end

---@type engine.NeedSource
function repairs.list_needs(plan, queue)
  local record = repairs.read(plan)
  repairs.each_by_risk(plan, queue, record.groups, function(p)
    if p.busy then
      return
    end
    for _, need in ipairs(list_needs_of(plan, record, p)) do
      if not drafts.add(plan, queue, need) then
        return
      end
    end
  end)
end

return repairs
