--!veena 2
-- Reads the whole cluster: the totals that the core keeps, and slices of what is too large for one pass.

local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"

local survey = {}

---@class engine.PlanSurvey
---@field survey engine.Survey nil until survey.read
---@field pools engine.Pool[]
---@field pool_of table<string, engine.Pool> by name
---@field slices integer
---@field slice integer the one that the searches read now; see search.each_slice
---@field is_large boolean one pass cannot read all partitions. It limits reading, and never ranks a move.

---The result of cluster:survey, which README.md describes.
---@class engine.Survey
---@field mean number
---@field mean_bytes number
---@field moved_at number
---@field members engine.SurveyRow[]
---@field lacking engine.Sample
---@field crowded engine.Sample
---@field shared engine.Sample
---@field misplaced engine.Sample
---@field displaced engine.Sample
---@field skewed_leaders engine.Sample
---@field skewed { topic: string, from: string, to: string }[]

---@class engine.SurveyRow
---@field load number
---@field engine_guessed? number the part of `load` for the unreported partitions, which count as the mean
---@field bytes number
---@field lightest number
---@field barred table<any, boolean>

---@class engine.Sample
---@field [integer] engine.PartitionName
---@field total? integer

---The eligible members that share a pool.
---@class engine.Pool
---@field [integer] engine.Member
---@field mean number their load, divided by their size
---@field noise number a difference in bytes that is not worth a move
---@field lacks_report? boolean a member owes its load report
---@field is_load_waiting? boolean a goal for a load could move more, once the moves in flight have finished

local SLICE = 4000     -- partitions of one member to read at a time
local READABLE = 32000 -- replicas that one allowance of work can read
local SLOT_TOPICS = 16 -- topics in a slice for each move slot
local NOISE = 0.001    -- of a disk

---Divides the topics into that many slices.
---@type fun(plan: engine.Plan, slices: integer)
local function divide(plan, slices)
  local members = plan.members
  local holdings = plan.holdings
  if plan.slices then
    for i = 1, #members do
      local held = holdings[members[i]]
      if held then
        held.slice = nil
      end
    end
  end
  plan.slices = slices
  plan.slice = 1
  if slices > 1 then
    plan.slice = clock.seed(plan) % slices + 1
  end
end

---Returns the most replicas that any member holds.
---@type fun(plan: engine.Plan): integer
local function count_most(plan)
  local most = 0
  local members = plan.members
  for i = 1, #members do
    local m = members[i]
    local held = m.singles + m.replicas
    if held > most then
      most = held
    end
  end
  return most
end

---Returns the most slices that leave a member enough topics to choose that many partitions from.
---@type fun(plan: engine.Plan, most: integer, choices: integer): integer
local function count_thin_slices(plan, most, choices)
  return math.min(most, plan.cluster:overview().topics) // (SLOT_TOPICS * math.max(choices, 8))
end

---Returns the most slices that are enough for `choices` moves from each member, or 1 if a step can read all members.
---@type fun(plan: engine.Plan, choices: integer): integer
function survey.count_slices_for(plan, choices)
  local most = count_most(plan)
  if most * #plan.members <= READABLE then
    return 1
  end
  return count_thin_slices(plan, most, choices)
end

---Calls `run` with at least that many slices.
---@type fun(plan: engine.Plan, slices: integer, run: fun())
function survey.with_thin_slices(plan, slices, run)
  local before = plan.slices
  if slices <= before then
    run()
    return
  end
  divide(plan, slices)
  run()
  divide(plan, before)
end

---Chooses the number of slices. Few slots need few topics to choose from, so the slices are thinner then.
---@type fun(plan: engine.Plan, slot_count: integer)
function survey.set_slices(plan, slot_count)
  local most = count_most(plan)
  divide(plan, math.max(most // SLICE + 1, count_thin_slices(plan, most, slot_count)))
  plan.is_large = most * #plan.members > SLICE
end

---Sets each member's `disk_bytes` and returns the mean, or nil if no capacity is known. An unreported disk is assumed
---to be as full as the others, within the range of their sizes, so that a missing report causes no moves.
---@type fun(pool: engine.Pool): number?
local function estimate_disks(pool)
  local least = math.huge
  local most = 0.0
  local total = 0.0
  local load = 0.0
  for _, m in ipairs(pool) do
    local capacity = m.capacity or 0
    if capacity > 0 then
      m.disk_bytes = capacity
      total = total + capacity
      load = load + m.load
      least = math.min(least, capacity)
      most = math.max(most, capacity)
    end
  end
  if total == 0 then
    return nil
  end
  local mean = 0.0
  for _, m in ipairs(pool) do
    m.disk_bytes = m.disk_bytes or math.max(least, math.min(most, total * m.load / math.max(load, 1)))
    mean = mean + m.disk_bytes / #pool
  end
  return mean
end

---Sets each member's `size`, by which its load is divided. Bytes go by disk capacity, unless there are weights.
---@type fun(plan: engine.Plan, pool: engine.Pool)
local function set_sizes(plan, pool)
  local mean_capacity = plan.options.metric == "bytes" and plan.survey.mean > 0 and estimate_disks(pool)
  if mean_capacity and not plan.weighted then
    for _, m in ipairs(pool) do
      m.size = m.disk_bytes / mean_capacity
    end
  end
  pool.noise = (mean_capacity or 0) * NOISE
  pool.mean = fleet.mean(pool, "load", "size")
end

---Adds the counts over all partitions and groups the eligible members into pools, once. Returns the survey.
---@type fun(plan: engine.Plan): engine.Survey
function survey.read(plan)
  if plan.survey then
    return plan.survey
  end
  plan.survey = model.totals(plan)
  plan.pools = {}
  plan.pool_of = {}
  for i, m in ipairs(plan.members) do
    local row = plan.survey.members[i]
    m.load = row.load
    m.lightest = row.lightest
    m.barred = row.barred
  end
  for _, m in ipairs(plan.eligible) do
    local pool = plan.pool_of[m.pool]
    if not pool then
      pool = { mean = 0, noise = 0 }
      plan.pool_of[m.pool] = pool
      table.insert(plan.pools, pool)
    end
    pool[#pool + 1] = m
    pool.lacks_report = pool.lacks_report or m.unreported
  end
  for _, pool in ipairs(plan.pools) do
    set_sizes(plan, pool)
  end
  return plan.survey
end

return survey
