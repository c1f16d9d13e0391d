--!veena 2
-- Finds the partitions that may need a repair, and groups them by risk: first those that reject writes, and then those
-- with the fewest working replicas.

local causes = require "engine.causes"
local clock = require "engine.clock"
local model = require "engine.model"

local risks = {}

---What cluster:at_risk returns for one risk. A large one is a sample, which differs in each pass.
---@class engine.RiskSample: engine.Sample
---@field rejects_writes boolean
---@field working integer the replicas that each partition has in sync
---@field is_for_goals? boolean its partitions need a repair only if a goal forbids their dead member

---@class engine.RiskGroup
---@field [integer] engine.RiskSample
---@field rejects_writes boolean
---@field working integer

---@class engine.StalledReplica: engine.PartitionName
---@field id string
---@field stalled_s integer

---@class engine.Risks
---@field groups engine.RiskGroup[] the most endangered first
---@field causes table<engine.Member, engine.Cause> the dead members whose replicas are all rebuilt
---@field is_candidate table<engine.Member, boolean> the other dead members that a goal may ask to rebuild
---@field stalled table<string, engine.StalledReplica[]> by the partition's name
---@field stalled_list engine.StalledReplica[]

-- Each batch of candidates has its own samples, so that a member which may stay does not hide one that is forbidden.
local BATCHES = 4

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

---@type fun(groups: engine.RiskGroup[], working: integer, rejects_writes: boolean): engine.RiskGroup
local function find_group(groups, working, rejects_writes)
  for _, group in ipairs(groups) do
    if group.working == working and group.rejects_writes == rejects_writes then
      return group
    end
  end
  local group = { working = working, rejects_writes = rejects_writes }
  table.insert(groups, group)
  table.sort(groups, is_riskier)
  return group
end

---@type fun(plan: engine.Plan, record: engine.Risks, ids: string[], lacking: integer, is_for_goals: boolean?)
local function add_samples(plan, record, ids, lacking, is_for_goals)
  for _, sample in ipairs(clock.sample_at_risk(plan, ids, lacking)) do
    sample.is_for_goals = is_for_goals
    table.insert(find_group(record.groups, sample.working, sample.rejects_writes), sample)
  end
end

---A replica that does not catch up is as good as dead, although its member sends heartbeats.
---@type fun(plan: engine.Plan, record: engine.Risks, seconds: number)
local function add_stalled(plan, record, seconds)
  record.stalled_list = plan.cluster:stalled(seconds)
  for _, replica in ipairs(record.stalled_list) do
    local name = name_of(replica)
    if not record.stalled[name] then
      local p = model.partition(plan, replica.topic, replica.partition)
      local group = find_group(record.groups, model.count_working(plan, p), model.rejects_writes(plan, p))
      group[1] = group[1] or { working = group.working, rejects_writes = group.rejects_writes }
      table.insert(group[1], replica)
      record.stalled[name] = {}
    end
    table.insert(record.stalled[name], replica)
  end
end

---@type fun(plan: engine.Plan): boolean
local function may_goals_rebuild(plan)
  for _, goal in ipairs(plan.rules) do
    if goal.is_hard then
      return not causes.is_held(plan, causes.BY_NAME.rebuild)
    end
  end
  return false
end

---Sorts the dead members into those that are rebuilt and those that a goal may forbid. Returns the ids of the former,
---and those of the latter in batches. Neither the verdict nor maintenance delays a drain.
---@type fun(plan: engine.Plan, record: engine.Risks, has_goals: boolean): string[], string[][]
local function sort_dead_members(plan, record, has_goals)
  local limit = plan.options.replace_dead_after_s
  local ids = {}
  local batches = {}
  local candidates = 0
  for _, m in ipairs(plan.members) do
    if not m.alive and m.replicas > 0 then
      local is_excused = m.awaits_verdict or m.maintenance
      if m.draining and not m.is_trial then
        record.causes[m] = causes.BY_NAME.drain_repair
        table.insert(ids, m.id)
      elseif limit > 0 and m.silent_s >= limit and not (is_excused or m.draining) then
        record.causes[m] = causes.BY_NAME.repair
        table.insert(ids, m.id)
      elseif has_goals and not (is_excused or m.draining) then
        local batch = candidates % BATCHES + 1
        record.is_candidate[m] = true
        batches[batch] = batches[batch] or {}
        table.insert(batches[batch], m.id)
        candidates = candidates + 1
      end
    end
  end
  return ids, batches
end

---Returns after how long a replica without progress counts as stalled, or nil if nothing would replace it. For a drain
---and a goal, that is the time after which a silent member is dead.
---@type fun(plan: engine.Plan, has_goals: boolean): number?
local function find_stall_limit(plan, has_goals)
  local limit = plan.options.replace_dead_after_s
  if not (has_goals or plan.flight.has_drain) then
    return limit > 0 and limit or nil
  end
  local dead_after_s = plan.cluster:setting("dead_after_s")
  return limit > 0 and math.min(limit, dead_after_s) or dead_after_s
end

---Reads the risks, once in a pass.
---@type fun(plan: engine.Plan): engine.Risks
function risks.read(plan)
  if plan.risks then
    return plan.risks
  end
  ---@type engine.Risks
  local record = { groups = {}, causes = {}, is_candidate = {}, stalled = {}, stalled_list = {} }
  local has_goals = may_goals_rebuild(plan)
  local ids, batches = sort_dead_members(plan, record, has_goals)
  local stall_limit = find_stall_limit(plan, has_goals)
  add_samples(plan, record, ids, #plan.members)
  if stall_limit then
    add_stalled(plan, record, stall_limit)
  end
  for _, batch in ipairs(batches) do
    add_samples(plan, record, batch, 0, true)
  end
  plan.risks = record
  return record
end

---@type fun(record: engine.Risks, p: engine.Partition): engine.StalledReplica[]
function risks.list_stalled(record, p)
  return record.stalled_list[1] and record.stalled[name_of(p)] or {}
end

return risks
