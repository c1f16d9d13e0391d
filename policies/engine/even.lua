--!veena 2
-- The search for an even fleet, by any measure: a count, or the sum of a reported number.
--
-- Single moves come first, from the fullest members to the emptiest. Gaps that they leave in a sum are closed with
-- exchanges. Every change narrows the gap between two members, so the search ends.

local fleet = require "engine.fleet"
local model = require "engine.model"

local even = {}

---@class engine.Measure
---@field field string the members' amount
---@field scale string the field that it is divided by
---@field describe fun(from: engine.Member, to: engine.Member): string
---@field is_barred fun(from: engine.Member, to: engine.Member): any the sites permit no move between the two
---@field is_uneven? fun(from: engine.Member, to: engine.Member): boolean
---@field pick? fun(from: engine.Member, to: engine.Member, query: table): engine.Partition?, boolean? also whether
---other slices cannot help
---@field replicated? boolean of a count
---@field value? fun(p: engine.Partition): number of a sum, as are the following
---@field tolerance? number
---@field threshold? fun(): number the gap at which exchanges stop
---@field is_active? fun(): boolean balancing has started
---@field is_secondary? boolean not the sum of `metric`, which single moves even out whatever the partitions' sizes
---@field spare? fun(from: engine.Member, to: engine.Member): number the load that an earlier goal lets a change shift
---@field list? fun(from: engine.Member, to: engine.Member): engine.Partition[], string? those that may change hands
---@field apply? fun(p: engine.Partition, from: engine.Member, q: engine.Partition?, to: engine.Member): string?

local PROBE = 20     -- partitions to examine for each random pair of members
local REFUNDS = 8e6  -- work that a plan gets back for searches that found a move
local PARTNERS = 16  -- members to read for one that is out of line
local GAIN = 0.2     -- an exchange must close this fraction of the gap
local CONTRAST = 0.1 -- partitions that differ by less than this fraction may differ only by noise
local SIZES, UNSHARED = "partition sizes", "the lack of a shared partition"

even.UNSHARED = UNSHARED

-- ---- single moves ----

-- Plans one move between two members. Returns true, or false, the obstacle, and whether that holds for all slices.
local function try_pair(plan, measure, from, to, looks)
  local query = { replicated = measure.replicated, looks = looks, measure = not looks and measure,
    reserve = not looks and model.WORK / 2 or 0 }
  local p, is_final = measure.pick(from, to, query)
  local field, scale, obstacle = measure.field, measure.scale, query.obstacle
  if p then
    model.move(plan, p, from, to, measure.describe(from, to))
    return true
  elseif obstacle and obstacle ~= "sites" and obstacle ~= "load"
    and from[field] / from[scale] - to[field] / to[scale] > (measure.tolerance or -math.huge) then
    model.note(plan, obstacle, "%s", measure.describe(from, to))
  end
  return false, obstacle, is_final
end

-- Moves a replica to `to` from the fullest member that can give one. Returns that member or nil, whether the sites
-- permitted any pair, and whether another slice might have a partition to move.
local function pull(plan, measure, donors, to)
  local examined, may_retry = false, false
  for _, from in ipairs(donors) do
    plan.work = plan.work - 40
    if not measure.is_uneven(from, to) or plan.work <= model.WORK / 2 then
      break
    elseif not (from.barred[to.site] and measure.is_barred(from, to)) then
      local moved, obstacle, is_final = try_pair(plan, measure, from, to)
      examined, may_retry = true, may_retry or not is_final
      if moved then
        return from, true, true
      elseif obstacle == model.IN_FLIGHT then
        break -- Taking from an emptier member instead would cost a second move later.
      end
    end
  end
  return nil, examined, may_retry
end

-- The ordered search has used its work on pairs that are blocked. Random pairs differ in each pass, so every possible
-- move is found in the end.
local function probe(plan, measure, donors, receivers)
  while model.is_open(plan) do
    plan.seed = (plan.seed + 1) * 0x9e3779b97f4a7c15 >> 34
    local from, to = donors[plan.seed % #donors + 1], receivers[(plan.seed >> 15) % #receivers + 1]
    model.charge(plan, 500)
    if measure.is_uneven(from, to) and not measure.is_barred(from, to) then
      try_pair(plan, measure, from, to, PROBE)
    end
  end
end

-- Ties by id would form fixed groups of members, which fail over only to each other. The rank is the position in the
-- pool, so the plan is the same before and after a drained member is removed.
local function shuffle(m, rank)
  local hash = (rank + (m.replicas << 16)) * 0x9e3779b97f4a7c15
  return m.replicas == 0 and rank or (hash ~ hash >> 29) * 0xbf58476d1ce4e5b9 >> 40
end

-- Returns true if nothing can move in any slice.
local function move_in_slice(plan, pool, measure)
  local field, scale, step, bonus, rank = measure.field, measure.scale, measure.value and 0 or 1, {}, {}
  local function emptier(a, b)
    local x, y = (a[field] + step) / a[scale], (b[field] + step) / b[scale]
    return x < y or x == y and a.index < b.index
  end
  local function fuller(a, b)
    local x, y = a[field] / a[scale] + (bonus[a] or 0), b[field] / b[scale] + (bonus[b] or 0)
    if x ~= y or not measure.replicated then
      return x > y or x == y and a.index < b.index
    end
    return shuffle(a, rank[a]) < shuffle(b, rank[b])
  end
  local donors, receivers, settled_sites, is_even, planned = {}, {}, {}, true, #plan.intents
  for i, m in ipairs(pool) do
    rank[m] = i
    if not m.unreported then
      local receives = (m.responsive or measure.replicated == false) and not (plan.fills and not plan.fills[m.id])
      donors[#donors + 1], receivers[#receivers + 1] = m, receives and m or nil
    end
  end
  table.sort(donors, fuller)
  table.sort(receivers, emptier)
  while receivers[1] and plan.slots > 0 and measure.is_uneven(donors[1], receivers[1]) do
    local to, from, examined, may_retry, work = receivers[1], nil, false, false, plan.work
    if not settled_sites[to.site] then
      from, examined, may_retry = pull(plan, measure, donors, to)
    end
    if from and (plan.refunded or 0) < REFUNDS then
      plan.refunded, plan.work = (plan.refunded or 0) + work - plan.work, work
    end
    if plan.work <= model.WORK / 2 then
      return #plan.intents == planned and probe(plan, measure, donors, receivers)
    end
    is_even = is_even and not may_retry
    table.remove(receivers, 1)
    if from then
      -- A large plan cannot read every donor, so it takes a little more from those that it has read.
      bonus[from] = measure.value and plan.refunded > REFUNDS / 4 and measure.tolerance / 10 or nil
      fleet.remove(receivers, from)
      fleet.remove(donors, to)
      fleet.insert(donors, fleet.remove(donors, from), fuller)
      fleet.insert(receivers, to, emptier)
      model.charge(plan, 600 + 10 * #pool)
    elseif to.site and not examined then
      settled_sites[to.site] = true
    end
  end
  return is_even
end

---@type fun(plan: engine.Plan, pool: engine.Member[], measure: engine.Measure)
function even.move(plan, pool, measure)
  model.each_slice(plan, function() return move_in_slice(plan, pool, measure) end)
end

-- ---- exchanges ----

-- Returns the partitions with their values, lightest first.
local function weigh(measure, partitions)
  local list = {}
  for i, p in ipairs(partitions) do
    list[i] = { p = p, value = measure.value(p), load = p.load }
  end
  table.sort(list, function(a, b) return a.value < b.value end)
  return list
end

-- Pairs each of `given` with the two of `taken` that come closest to an even result, from above and from below. Returns
-- the pairs, best first, and whether an earlier goal has ruled one out.
local function list_exchanges(plan, measure, from, to, given, taken)
  local field, scale, is_active = measure.field, measure.scale, measure.is_active()
  local gap, effect = from[field] / from[scale] - to[field] / to[scale], 1 / from[scale] + 1 / to[scale]
  local ideal, most = gap / effect, (2 * gap - (is_active and 0 or measure.tolerance)) / effect
  local least = GAIN * math.min(ideal, measure.is_secondary and given[#given].value / 4 or ideal)
  local more, less = measure.spare and measure.spare(from, to), measure.spare and -measure.spare(to, from)
  local list, at, is_limited = {}, 1, false
  for _, a in ipairs(given) do
    while taken[at + 1] and a.value - taken[at + 1].value > ideal do
      at = at + 1
    end
    for step = -1, 1, 2 do
      for i = at + (step + 1) // 2, step < 0 and 1 or #taken, step do
        local net, shifted = a.value - taken[i].value, a.load - taken[i].load
        local gain = ideal - math.abs(net - ideal)
        local is_useful = gain >= least and gain > 0 and net <= most and (is_active or net >= CONTRAST * a.value)
        plan.work = plan.work - 40
        if not (is_useful and more and (shifted > more or shifted < less)) then
          list[#list + 1] = is_useful and { p = a.p, q = taken[i].p, gain = gain } or nil
          break
        end
        is_limited = true
      end
    end
  end
  table.sort(list, function(a, b) return a.gain > b.gain end)
  return list, is_limited
end

-- Plans the exchange or move that narrows the gap between two members most. Returns nil, or else the obstacle.
local function narrow(plan, measure, from, to)
  local given, obstacle = measure.list(from, to)
  if not given[1] then
    return obstacle or SIZES
  end
  local taken = weigh(measure, from.responsive and measure.list(to, from) or {})
  table.insert(taken, 1, { value = 0, load = 0 })
  local exchanges, is_limited = list_exchanges(plan, measure, from, to, weigh(measure, given), taken)
  obstacle = is_limited and "load" or SIZES
  for _, e in ipairs(exchanges) do
    obstacle = obstacle and measure.apply(e.p, from, e.q, to)
  end
  return obstacle
end

-- Tries the first of the sorted members against the others, from the far end, or with `step` 1 the last one. Members
-- within the tolerance of it serve as intermediaries, but only where sizes are the obstacle. Returns the partner, or
-- else nil and the obstacle.
local function bring_in(plan, measure, members, step, level)
  local m, obstacle, tried = members[step < 0 and 1 or #members], nil, 0
  for i = step < 0 and #members or 1, step < 0 and 2 or #members - 1, step do
    local from, to = step < 0 and m or members[i], step < 0 and members[i] or m
    local least = obstacle == SIZES and measure.tolerance / 4
      or measure.is_secondary and measure.tolerance / 2 or measure.tolerance
    model.charge(plan, 50)
    if level(from) - level(to) <= least or tried == PARTNERS or plan.work <= 0 then
      break
    end
    ---@type string|false|nil
    local why = not to.responsive and "silent members" or measure.is_barred(from, to) and "sites"
    if not why then
      why = narrow(plan, measure, from, to)
      tried = tried + (why == UNSHARED and 0 or 1)
    end
    if not why then
      return members[i]
    end
    obstacle = obstacle == "sites" and why == SIZES and why or obstacle or why
  end
  return nil, obstacle
end

---Works inwards from the fullest and the emptiest member, and notes what is in the way. A member that cannot be helped
---is set aside, so that a single hot partition does not keep the others in motion. It takes `members` apart.
---@type fun(plan: engine.Plan, members: engine.Member[], measure: engine.Measure)
function even.exchange(plan, members, measure)
  local field, scale, least, most = measure.field, measure.scale, math.huge, 0
  local function level(m) return m[field] / m[scale] end
  local function fuller(a, b) return level(a) > level(b) or level(a) == level(b) and a.index < b.index end
  for _, m in ipairs(members) do
    least, most = math.min(least, level(m)), math.max(most, level(m))
  end
  if most - least <= measure.threshold() then
    return
  end
  table.sort(members, fuller)
  model.charge(plan, 300 * #members)
  local gap, first_obstacle = measure.describe(members[1], members[#members]), nil
  while model.is_open(plan) and members[2] and level(members[1]) - level(members[#members]) > measure.threshold() do
    local median = level(members[(#members + 1) // 2])
    local above, below = level(members[1]) - median, median - level(members[#members])
    local step = above >= below and -1 or 1
    local partner, obstacle = bring_in(plan, measure, members, step, level)
    if not partner and math.max(above, below) <= measure.tolerance then
      partner = bring_in(plan, measure, members, -step, level)
      step = partner and -step or step
    end
    local m = table.remove(members, step < 0 and 1 or #members)
    for _, changed in ipairs(partner and { fleet.remove(members, partner), m } or {}) do
      if measure.is_secondary then
        fleet.insert(members, changed, fuller)
      end
    end
    first_obstacle = first_obstacle or obstacle
    model.charge(plan, 500 + 6 * #members)
  end
  if most - least > measure.tolerance then
    model.note(plan, first_obstacle or SIZES, "%s", gap)
  end
end

return even
