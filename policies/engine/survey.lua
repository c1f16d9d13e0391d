--!veena 2
-- Reads the whole cluster: the totals that the core keeps, and slices of what is too large for one pass.

local fleet = require "engine.fleet"
local model = require "engine.model"

local survey = {}

local SLICE = 4000      -- partitions of one member to read at a time
local SLOT_TOPICS = 16  -- topics in a slice for each move slot
local NOISE = 0.001     -- differences below this fraction of a disk are not worth a move

---Divides the topics into slices. Few slots need few topics to choose from, so the slices are thinner then.
---@type fun(plan: engine.Plan, slots: integer)
function survey.set_slices(plan, slots)
  local most = 0
  for _, m in ipairs(plan.members) do
    most, m.slice = math.max(most, m.singles + m.replicas), nil
  end
  local thin = math.min(most, plan.cluster:overview().topics) // (SLOT_TOPICS * math.max(slots, 8))
  plan.slices, plan.is_large = math.max(most // SLICE + 1, thin), most * #plan.members > SLICE
  plan.slice = plan.seed % plan.slices + 1
end

-- Sets each member's `disk_bytes` and returns the mean, or nil if no capacity is known. An unreported disk is assumed
-- to be as full as the others, within the range of their sizes, so that a missing report causes no moves.
local function estimate_disks(pool)
  local least, most, total, load, mean = math.huge, 0, 0, 0, 0
  for _, m in ipairs(pool) do
    if (m.capacity or 0) > 0 then
      m.disk_bytes, total, load = m.capacity, total + m.capacity, load + m.load
      least, most = math.min(least, m.disk_bytes), math.max(most, m.disk_bytes)
    end
  end
  for _, m in ipairs(total > 0 and pool or {}) do
    m.disk_bytes = m.disk_bytes or math.max(least, math.min(most, total * m.load / math.max(load, 1)))
    mean = mean + m.disk_bytes / #pool
  end
  return total > 0 and mean or nil
end

-- Sets each member's `size`, by which its load is divided. Bytes go by disk capacity, unless there are weights.
local function set_sizes(plan, pool)
  local capacity = plan.options.metric == "bytes" and plan.survey.mean > 0 and estimate_disks(pool)
  for _, m in ipairs(capacity and not plan.weighted and pool or {}) do
    m.size = m.disk_bytes / capacity
  end
  pool.noise = (capacity or 0) * NOISE
  pool.mean = fleet.mean(pool, "load", "size")
end

---Adds the counts over all partitions and groups the eligible members into pools, once. Returns the survey.
---@type fun(plan: engine.Plan): table
function survey.read(plan)
  if not plan.survey then
    plan.survey, plan.pools, plan.pool_of = model.totals(plan), {}, {}
    for i, m in ipairs(plan.members) do
      local row = plan.survey.members[i]
      m.load, m.lightest, m.barred = row.load, row.lightest, row.barred
    end
    for _, m in ipairs(plan.eligible) do
      if not plan.pool_of[m.pool] then
        plan.pool_of[m.pool] = {}
        plan.pools[#plan.pools + 1] = plan.pool_of[m.pool]
      end
      table.insert(plan.pool_of[m.pool], m)
    end
    for _, pool in ipairs(plan.pools) do
      set_sizes(plan, pool)
    end
  end
  return plan.survey
end

return survey
