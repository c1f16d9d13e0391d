--!veena 2
-- Keeps the balance of workers from acting on loads that may be false. Each of those moves would cause the next one.

local clock = require "engine.clock"
local model = require "engine.model"
local obstacles = require "engine.obstacles"
local outcome = require "engine.outcome"
local sums = require "engine.sums"

local doubts = {}

local WARM_UP_S = sums.WARM_UP_S

---Returns the load of the worker's shards that have moved recently. In a young group, their averages may be those of a
---warm-up: of their first start, or of one that was under way at an election.
---@type fun(plan: engine.Plan, sum: engine.Sum, m: engine.Member): number
local function add_warming_load(plan, sum, m)
  local total = 0.0
  for _, entry in ipairs(plan.cluster:holdings(m.id)) do
    for _, number in ipairs(entry) do
      local p = model.partition(plan, entry.topic, number)
      if clock.is_recent(plan, p.record.moved_at, WARM_UP_S) then
        total = total + sum.value(p)
      end
    end
  end
  return total
end

---@type fun(m: engine.Member, metric: string): boolean
local function reports_own(m, metric)
  return m.ledger ~= nil and m.ledger.noise ~= nil and m.ledger.noise[metric] ~= nil
end

---A worker whose reports are missing or empty looks emptier whenever it loses the number of a shard that it has taken.
---@type fun(plan: engine.Plan, sum: engine.Sum, m: engine.Member): boolean
local function is_mute(plan, sum, m)
  if reports_own(m, sum.metric) then
    return false
  end
  return plan.cluster:loads(m.id, sum.metric).reported < plan.cluster:counts(m.id).owned
end

---Returns a function that is true if the gap between two workers may not really be above `least_gap`, and that then
---records why.
---@param plan engine.Plan
---@param sum engine.Sum
---@return fun(from: engine.Member, to: engine.Member, least_gap: number): boolean
function doubts.new(plan, sum)
  local oldest = sums.count_reports(plan)
  local is_reported = false
  for _, m in ipairs(plan.eligible) do
    is_reported = is_reported or reports_own(m, sum.metric)
  end
  local may_be_warming = oldest < sums.WINDOW and clock.is_recent(plan, plan.survey.moved_at, WARM_UP_S)
  local warming = {}
  return function(from, to, least_gap)
    if oldest == 0 then
      return false
    elseif is_reported and is_mute(plan, sum, to) then
      outcome.note(plan, obstacles.UNREPORTED, "%s does not report the %s of its shards", to.id, sum.metric)
      return true
    elseif not may_be_warming then
      return false
    end
    warming[from] = warming[from] or add_warming_load(plan, sum, from)
    local gap = (from[sum.field] - warming[from]) / from[sum.scale] - to[sum.field] / to[sum.scale]
    if warming[from] > 0 and gap <= least_gap then
      outcome.wait(plan, "warm_up", from.id)
      return true
    end
    return false
  end
end

return doubts
