--!veena 2
-- Evens out the sum of a reported number where no single move helps, by exchanging a heavy partition for a lighter one.
-- It does the same for leaderships. Every change narrows the gap between two members, so the search ends.

local budget = require "engine.budget"
local clock = require "engine.clock"
local closed = require "engine.search.closed"
local fleet = require "engine.read.fleet"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"

local exchanges = {}

---@class engine.SumMeasure: engine.Measure
---@field tolerance number
---@field summary engine.Summary
---@field value fun(p: engine.Partition): number
---@field threshold fun(): number the gap at which exchanges stop
---@field is_active fun(): boolean balancing has started
---@field is_secondary? boolean not the sum of `metric`, which single moves even out whatever the partitions' sizes
---@field limit? engine.Limit
---@field list fun(from: engine.Member, to: engine.Member, ignored: any): engine.Partition[], engine.Obstacle?
---@field apply fun(from: engine.Member, to: engine.Member, exchange: engine.Exchange): engine.Obstacle?

---What the first goal for a load lets an exchange shift. The search tries only two partners for each partition, so it
---must skip those beyond the limit.
---@class engine.Limit
---@field obstacle engine.Obstacle
---@field value fun(p: engine.Partition): number
---@field spare fun(from: engine.Member, to: engine.Member): number

---@class engine.Exchange
---@field p engine.Partition what the fuller member gives
---@field back? engine.Partition what it takes in return, if anything
---@field gain number

---@class engine.Weighed
---@field p? engine.Partition
---@field value number
---@field load number

local PARTNERS = 16 -- members to read for one that is out of line
local GAIN = 0.2    -- An exchange must close this fraction of the gap.

local SIZES = obstacles.SIZES

local charge = budget.charge

---Returns the partitions with their values, lightest first.
---@type fun(measure: engine.SumMeasure, partitions: engine.Partition[]): engine.Weighed[]
local function weigh(measure, partitions)
  local list = {}
  for i, p in ipairs(partitions) do
    list[i] = { p = p, value = measure.value(p), load = measure.limit and measure.limit.value(p) or 0 }
  end
  table.sort(list, function(a, b) return a.value < b.value end)
  return list
end

---Pairs each of `given` with the two of `taken` that come closest to an even result, from above and from below.
---@param plan engine.Plan
---@param measure engine.SumMeasure
---@param from engine.Member
---@param to engine.Member
---@param given engine.Weighed[]
---@param taken engine.Weighed[]
---@return engine.Exchange[] exchanges the best first
---@return engine.Obstacle? limited_by the earlier goal that has ruled one out
local function list_exchanges(plan, measure, from, to, given, taken)
  local field = measure.field
  local scale = measure.scale
  local gap = from[field] / from[scale] - to[field] / to[scale]
  local effect = 1 / from[scale] + 1 / to[scale] -- by how much one unit narrows the gap
  local ideal = gap / effect
  local most = (2 * gap - (measure.is_active() and 0 or measure.tolerance)) / effect
  if plan.plans_transfers then
    most = math.min(most, gap * to[scale]) -- A later goal would reverse a transfer that raises the higher level.
  end
  local least_gain = GAIN * ideal
  if measure.is_secondary then
    least_gain = GAIN * math.min(ideal, given[#given].value / 4)
  end
  local most_load = math.huge
  local least_load = -math.huge
  if measure.limit then
    most_load = measure.limit.spare(from, to)
    least_load = -measure.limit.spare(to, from)
  end

  local list = {}
  local limited_by
  local looks = 0
  local at = 1
  for _, a in ipairs(given) do
    while taken[at + 1] and a.value - taken[at + 1].value > ideal do
      at = at + 1
    end
    for step = -1, 1, 2 do
      for i = at + (step + 1) // 2, step < 0 and 1 or #taken, step do
        local b = taken[i]
        local net = a.value - b.value
        local gain = ideal - math.abs(net - ideal)
        looks = looks + 1
        if gain < least_gain or gain <= 0 or net > most then
          break
        end
        local shifted = a.load - b.load
        if not (shifted > most_load or shifted < least_load) then
          list[#list + 1] = { p = a.p, back = b.p, gain = gain }
          break
        end
        limited_by = assert(measure.limit).obstacle
      end
    end
  end
  charge(plan.budget, 40 * looks)
  table.sort(list, function(a, b) return a.gain > b.gain end)
  return list, limited_by
end

---Plans the exchange or move that narrows the gap between two members most. Returns nil, or else the obstacle.
---@type fun(plan: engine.Plan, measure: engine.SumMeasure, from: engine.Member, to: engine.Member, ignored: any): any
local function narrow(plan, measure, from, to, ignored)
  local closed_by = not plan.plans_transfers and closed.guess(plan, from, to)
  if closed_by then
    return closed_by
  end
  local given, obstacle = measure.list(from, to, ignored)
  if not given[1] then
    return obstacle or SIZES
  end
  local taken = weigh(measure, from.responsive and measure.list(to, from, ignored) or {})
  table.insert(taken, 1, { value = 0, load = 0 }) -- Taking nothing in return makes a single move.
  local candidates, limited_by = list_exchanges(plan, measure, from, to, weigh(measure, given), taken)
  obstacle = limited_by or SIZES
  for _, exchange in ipairs(candidates) do
    obstacle = measure.apply(from, to, exchange)
    if not obstacle or obstacle == ignored then
      break
    end
  end
  return obstacle
end

---Tries the fullest of the sorted members against the others, or else the emptiest one, starting at the far end.
---Members within the tolerance of it serve as intermediaries, but only where sizes are the obstacle.
---@param plan engine.Plan
---@param measure engine.SumMeasure
---@param members engine.Member[]
---@param is_fullest boolean
---@param ignored engine.Obstacle? the search includes the partitions that it holds, and ends at the first that fits
---@return engine.Member? partner
---@return engine.Obstacle? obstacle
local function bring_in(plan, measure, members, is_fullest, ignored)
  local field = measure.field
  local scale = measure.scale
  local tried = 0
  local obstacle
  for distance = #members - 1, 1, -1 do
    local from = members[is_fullest and 1 or #members - distance]
    local to = members[is_fullest and 1 + distance or #members]
    local least_gap = measure.tolerance
    if obstacle == SIZES and plan.plans_transfers then
      least_gap = measure.tolerance / 4
    elseif obstacle == SIZES or measure.is_secondary then
      least_gap = measure.tolerance / 2 -- A later goal may open a gap this wide, and would open it again.
    end
    charge(plan.budget, 50)
    if from[field] / from[scale] - to[field] / to[scale] <= least_gap or tried == PARTNERS or plan.budget.work <= 0 then
      break
    end
    local why
    if not to.responsive then
      why = obstacles.SILENT
    elseif measure.is_barred(from, to) then
      why = obstacles.SITES
    else
      why = narrow(plan, measure, from, to, ignored)
      if not why then
        return is_fullest and to or from
      elseif why == ignored then
        return nil, why
      elseif why ~= obstacles.UNSHARED then
        tried = tried + 1
      end
    end
    if not obstacle or obstacle == obstacles.SITES and why == SIZES then
      obstacle = why
    end
  end
  return nil, obstacle
end

---Works inwards from the fullest and the emptiest member, and notes what is in the way. A member that cannot be helped
---is left out, so that a single hot partition does not keep the others in motion. This takes `members` apart.
---@type fun(plan: engine.Plan, members: engine.Member[], measure: engine.SumMeasure)
function exchanges.even_out(plan, members, measure)
  local field = measure.field
  local scale = measure.scale
  ---@type fun(m: engine.Member): number
  local function level(m)
    return m[field] / m[scale]
  end
  ---@type fun(a: engine.Member, b: engine.Member): boolean
  local function is_fuller(a, b)
    local x = a[field] / a[scale]
    local y = b[field] / b[scale]
    return x > y or x == y and a.index < b.index
  end
  local least = math.huge
  local most = 0.0
  for _, m in ipairs(members) do
    least = math.min(least, level(m))
    most = math.max(most, level(m))
  end
  if most - least <= measure.threshold() then
    return
  end
  table.sort(members, is_fuller)
  charge(plan.budget, 300 * #members)
  local widest_gap = measure.describe(members[1], members[#members])
  local first_obstacle
  local cooldown_s = plan.plans_transfers and 0 or plan.options.cooldown_s
  local may_cool = cooldown_s > 0 and clock.is_recent(plan, plan.survey.moved_at, cooldown_s)
  while search.is_open(plan) and members[2] and level(members[1]) - level(members[#members]) > measure.threshold() do
    local median = level(members[(#members + 1) // 2])
    local above = level(members[1]) - median
    local below = median - level(members[#members])
    local is_fullest = above >= below
    local partner, obstacle = bring_in(plan, measure, members, is_fullest)
    if not partner and math.max(above, below) <= measure.tolerance then
      partner = bring_in(plan, measure, members, not is_fullest)
      if partner then
        is_fullest = not is_fullest
      end
    end
    -- A second search finds what a cooldown holds. It doubles the work, so large groups get it only once.
    local seeks_wait = not first_obstacle or #members <= PARTNERS and not plan.outcome.ends_at
    if may_cool and seeks_wait and not partner then
      partner, obstacle = bring_in(plan, measure, members, is_fullest, obstacles.COOLDOWN)
    end
    local m = table.remove(members, is_fullest and 1 or #members)
    if partner then
      fleet.remove(members, partner)
      if measure.is_secondary then -- For `metric`, each member has one exchange in a pass.
        fleet.insert(members, partner, is_fuller)
        fleet.insert(members, m, is_fuller)
      end
    end
    first_obstacle = first_obstacle or obstacle
    charge(plan.budget, 500 + 6 * #members)
  end
  if most - least > measure.tolerance then
    outcome.note(plan, first_obstacle or SIZES, "%s", widest_gap)
  end
end

return exchanges
