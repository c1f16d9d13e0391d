--!veena 2
-- Counts the repairs and drains that still wait after a pass. No pass reads them all, so the counts come from the
-- members' totals. Only the share of a dead member's replicas that the goals forbid is estimated, from a sample.

local clock = require "engine.clock"
local model = require "engine.read.model"
local repairs = require "engine.list.repairs"
local risks = require "engine.list.risks"

local backlog = {}

---@class engine.Backlog
---@field repairs integer
---@field repair_bytes number
---@field drains integer
---@field drain_bytes number
---@field waits? engine.Postponed[] report.lua adds this field and the next
---@field rules? table[]
---@field sources { id: string, cause: string }[]

local SAMPLE = 100 -- partitions of one risk to ask the goals about

---Returns, for each dead member that a goal may forbid, the fraction of its replicas that the goals do forbid.
---@type fun(plan: engine.Plan, record: engine.Risks): table<engine.Member, number>
local function estimate_forbidden(plan, record)
  local asked = {}
  local forbidden = {}
  for _, group in ipairs(record.groups) do
    for _, sample in ipairs(group) do
      local count = sample.is_for_goals and math.min(#sample, SAMPLE) or 0
      for i = 1, count do
        local weight = sample.total / count
        local at = sample[(i - 1) * #sample // count + 1]
        local p = model.partition(plan, at.topic, at.partition)
        for _, m in ipairs(p.members) do
          if record.is_candidate[m] then
            asked[m] = (asked[m] or 0) + weight
            forbidden[m] = (forbidden[m] or 0) + (repairs.find_rebuild(plan, plan.rules, p, m) and weight or 0)
          end
        end
      end
    end
  end
  for m, weight in pairs(asked) do
    forbidden[m] = forbidden[m] / weight
  end
  return forbidden
end

---Returns the size of the member's replicas that have not started to move.
---@type fun(plan: engine.Plan, m: engine.Member): number
local function count_bytes(plan, m)
  if not plan.has_load then
    return 0
  end
  return math.max(0, model.totals(plan).members[m.index].bytes - (plan.slots.leaving_bytes[m] or 0))
end

---@type fun(result: engine.Backlog, cause: "repair"|"drain", count: integer, bytes: number)
local function add(result, cause, count, bytes)
  if cause == "repair" then
    result.repairs = result.repairs + count
    result.repair_bytes = result.repair_bytes + bytes // 1
  else
    result.drains = result.drains + count
    result.drain_bytes = result.drain_bytes + bytes // 1
  end
end

---The model counts a deferred move as made, but it still waits.
---@type fun(plan: engine.Plan, m: engine.Member): integer
local function count_staying(plan, m)
  local count = m.replicas
  if m.alive then
    count = count + m.singles -- A dead member keeps its unreplicated partitions.
  end
  for _, move in ipairs(plan.slots.deferred) do
    if move.from == m then
      count = count + 1
    end
  end
  return count
end

---@type fun(plan: engine.Plan, record: engine.Risks, result: engine.Backlog)
local function add_members(plan, record, result)
  local forbidden = estimate_forbidden(plan, record)
  local members = plan.members
  for i = 1, #members do
    local m = members[i]
    local share = (m.draining or record.causes[m]) and 1 or forbidden[m]
    local count = share and math.floor(share * count_staying(plan, m) + 0.5)
    if share and count > 0 then
      local cause = m.alive and "drain" or "repair"
      add(result, cause, count, share * count_bytes(plan, m))
      table.insert(result.sources, { id = m.id, cause = cause })
    end
  end
end

---@type fun(plan: engine.Plan, record: engine.Risks, result: engine.Backlog)
local function add_lost_and_stalled(plan, record, result)
  local count = -plan.slots.restoring
  for _, sample in ipairs(record.groups[1] and clock.sample_at_risk(plan, {}, #plan.members) or {}) do
    count = count + sample.total
  end
  add(result, "repair", count, count * model.mean_size(plan))
  for _, replica in ipairs(record.stalled_list) do
    local p = model.partition(plan, replica.topic, replica.partition)
    local need = repairs.find_need_of_stalled(plan, { goals = plan.rules }, p, replica)
    if need and not need.from.draining then
      add(result, "repair", 1, p.bytes)
    end
  end
end

---@type fun(plan: engine.Plan): engine.Backlog
function backlog.count(plan)
  local record = risks.read(plan)
  local result = { repairs = 0, repair_bytes = 0, drains = 0, drain_bytes = 0, sources = {} }
  add_members(plan, record, result)
  add_lost_and_stalled(plan, record, result)
  return result
end

return backlog
