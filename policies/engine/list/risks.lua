--!veena 2
-- Finds the partitions that may need a repair, and groups them by risk: first those that reject writes, and then those
-- with the fewest working replicas.

local causes = require "engine.admit.causes"
local clock = require "engine.clock"
local model = require "engine.read.model"
local tables = require "engine.tables"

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
---@field is_site_down table<any, boolean> for the sites that have been checked

-- Each batch of candidates has its own samples, so that a member which may stay does not hide one that is forbidden.
local BATCHES = 4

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
    local name = model.name(replica)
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

---Returns replace_dead_after_s, or 0 for never. Its default does not apply to a plan for Kafka, whose operator names
---the brokers to replace.
---@type fun(plan: engine.Plan): integer
function risks.read_wait(plan)
  if plan.has_default_wait and plan.keeps_counts then
    return 0
  end
  return plan.options.replace_dead_after_s
end

---The brokers of a site do not all return at once. So one that has just returned leaves the site down, or the first to
---return would start the rebuild of all others.
---@type fun(plan: engine.Plan, m: engine.Member): boolean
local function is_or_was_down(plan, m)
  if not m.alive then
    return true
  end
  local record = plan.cluster:member(m.id)
  return (record.status_changes or 0) > 0 and clock.is_recent(plan, record.status_since, risks.read_wait(plan))
end

---A site of several brokers that are all down has probably lost its network or its power, and not its disks. Copying
---all of its data would only fill the other sites.
---@type fun(plan: engine.Plan, record: engine.Risks, site: any): boolean
local function is_site_down(plan, record, site)
  if record.is_site_down[site] == nil then
    local down = 0
    local is_up = false
    for _, m in ipairs(plan.members) do
      if m.site == site and (m.replicas > 0 or m.eligible) then
        is_up = not is_or_was_down(plan, m)
        down = down + 1
      end
      if is_up then
        break
      end
    end
    record.is_site_down[site] = not is_up and down > 1
  end
  return record.is_site_down[site]
end

---@type fun(plan: engine.Plan, record: engine.Risks, m: engine.Member): boolean
local function is_overdue(plan, record, m)
  local limit = risks.read_wait(plan)
  if limit == 0 or m.silent_s < limit then
    return false
  end
  return not (plan.has_default_wait and m.site ~= nil and is_site_down(plan, record, m.site))
end

---Sorts the dead members into those that are rebuilt and those that a goal may forbid. Returns the ids of the former,
---and those of the latter in batches. Neither the verdict nor maintenance delays a drain.
---@type fun(plan: engine.Plan, record: engine.Risks, has_goals: boolean): string[], string[][]
local function sort_dead_members(plan, record, has_goals)
  local ids = {}
  local batches = {}
  local candidates = 0
  for _, m in ipairs(plan.members) do
    if not m.alive and m.replicas > 0 then
      local is_excused = m.awaits_verdict or m.maintenance
      if m.draining and not m.is_trial then
        record.causes[m] = causes.BY_NAME.drain_repair
        table.insert(ids, m.id)
      elseif not (is_excused or m.draining) and is_overdue(plan, record, m) then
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
  local limit = risks.read_wait(plan)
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
  local record = { groups = {}, causes = {}, is_candidate = {}, stalled = {}, stalled_list = {}, is_site_down = {} }
  local has_goals = tables.find(plan.rules, "is_hard") ~= nil and not causes.is_held(plan, causes.BY_NAME.rebuild)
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
  return record.stalled_list[1] and record.stalled[model.name(p)] or {}
end

return risks
