--!veena 2
-- Evens out a count or a sum by single moves, from the fullest members to the emptiest. Every move narrows the gap
-- between two members, so the search ends. exchanges.lua closes the gaps that single moves leave in a sum.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local closed = require "engine.search.closed"
local fleet = require "engine.read.fleet"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"

local even = {}

---What a goal evens out, for one pool.
---@class engine.Measure
---@field field string the members' amount
---@field scale string the field that it is divided by
---@field describe fun(from: engine.Member, to: engine.Member): string
---@field is_barred fun(from: engine.Member, to: engine.Member): any the sites permit no move between the two
---@field is_uneven fun(from: engine.Member, to: engine.Member): boolean
---@field pick fun(query: engine.Query): engine.Partition?, boolean? also returns true if no other slice can help
---@field replicated? boolean a count is that of replicas, and not of unreplicated partitions
---@field tolerance? number only a sum has one

local PROBE = 20 -- partitions to examine for each random pair of members
local SPARSE = 50 -- An ordered search that leaves more free slots than this for each move has met mostly blocked pairs.

local charge = budget.charge

---Plans one move between the query's members. Returns whether it has, and whether that answer holds for all slices.
---@type fun(plan: engine.Plan, measure: engine.Measure, query: engine.Query): boolean, boolean?
local function try_pair(plan, measure, query)
  local from = query.from
  local to = query.to
  -- Nothing can move to a member that a rule has closed. But the rule is only the obstacle if a partition would
  -- otherwise move, so the search still looks for one until the goal has an obstacle to report.
  query.seeks_obstacle = closed.is_proven(plan, to)
  if query.seeks_obstacle and plan.outcome.obstacles[plan.goal.name] then
    return false, true
  end
  local p, is_final = measure.pick(query)
  if p and query.seeks_obstacle then
    p = nil
    is_final = true
  elseif p and plan.held then
    p = require("engine.admit.held").choose_permitted(plan, measure, query, p)
    if not p then
      return false, true
    end
  end
  if p then
    changes.move(plan, { p = p, from = from, to = to, reason = measure.describe(from, to) }, plan.cause)
    return true
  end
  local obstacle = query.obstacle
  -- Sites and loads limit nearly every balance, so they are not worth a note.
  if obstacle and obstacle ~= obstacles.SITES and obstacle ~= obstacles.LOAD then
    local gap = from[measure.field] / from[measure.scale] - to[measure.field] / to[measure.scale]
    if not measure.tolerance or gap > measure.tolerance then
      outcome.note(plan, obstacle, "%s", measure.describe(from, to))
      if query.cooling then
        outcome.postpone(plan, query.cooling, plan.cause.kind, obstacles.COOLDOWN)
      end
    end
  end
  return false, is_final
end

---Moves a replica to `to` from the fullest member that can give one.
---@param plan engine.Plan
---@param measure engine.Measure
---@param donors engine.Member[]
---@param to engine.Member
---@return integer? position that of the donor
---@return boolean examined the sites have permitted at least one pair
---@return boolean may_retry another slice might have a partition to move
local function pull(plan, measure, donors, to)
  local account = plan.budget
  local examined = false
  local may_retry = false
  for i = 1, #donors do
    local from = donors[i]
    charge(account, 40)
    if not measure.is_uneven(from, to) or account.work <= budget.RESERVE then
      break
    elseif plan.held and require("engine.admit.held").skips_pair(plan, measure, from, to) then
      examined = true
      break
    elseif not (from.barred[to.site] and measure.is_barred(from, to)) then
      local query = { from = from, to = to, replicated = measure.replicated, measure = measure,
        reserve = budget.RESERVE }
      local has_moved, is_final = try_pair(plan, measure, query)
      if has_moved then
        return i, true, true
      end
      examined = true
      may_retry = may_retry or not is_final
      if query.obstacle == obstacles.IN_FLIGHT then
        break -- Taking from an emptier member instead would cost a second move later.
      end
    end
  end
  return nil, examined, may_retry
end

---The ordered search has used its work on pairs that are blocked. Random pairs differ in each pass, so every possible
---move is found in the end.
---@type fun(plan: engine.Plan, measure: engine.Measure, donors: engine.Member[], receivers: engine.Member[])
local function probe(plan, measure, donors, receivers)
  while search.is_open(plan) do
    local seed = clock.next_seed(plan)
    local from = donors[seed % #donors + 1]
    local to = receivers[(seed >> 15) % #receivers + 1]
    charge(plan.budget, 500)
    local is_skipped = plan.held and require("engine.admit.held").skips_pair(plan, measure, from, to)
    if measure.is_uneven(from, to) and not measure.is_barred(from, to) and not is_skipped then
      try_pair(plan, measure, { from = from, to = to, replicated = measure.replicated, looks = PROBE })
    end
  end
end

---Ties by id would form fixed groups of members, which fail over only to each other. The rank is the position in the
---pool, so the plan is the same before and after a drained member is removed.
---@type fun(m: engine.Member, rank: integer): integer
local function shuffle(m, rank)
  if m.replicas == 0 then
    return rank
  end
  local hash = (rank + (m.replicas << 16)) * 0x9e3779b97f4a7c15
  return (hash ~ hash >> 29) * 0xbf58476d1ce4e5b9 >> 40
end

---Restores the order after a move has sent the member at `position` towards the end. Returns the work, which does not
---depend on the members that it has not passed.
---@type fun(list: engine.Member[], position: integer, less: fun(a: engine.Member, b: engine.Member): boolean): integer
local function sink(list, position, less)
  local m = list[position]
  local low = fleet.find_position(list, m, less, position + 1) - 1
  table.move(list, position + 1, low, position)
  list[low] = m
  return 2 * (low - position)
end

---Removes a member that is likely to be near the end of the list, if it is there at all. Returns the work.
---@type fun(list: engine.Member[], m: engine.Member): integer
local function remove_from_end(list, m)
  local count = #list
  for i = count, 1, -1 do
    if list[i] == m then
      table.remove(list, i)
      return 6 * (count - i)
    end
  end
  return 4 * count
end

---Returns true if nothing can move in any slice. A receiver that a rule seems to have closed is only added to
---`skipped`. With `is_last`, those are the only receivers.
---@param plan engine.Plan
---@param pool engine.Pool
---@param measure engine.Measure
---@param skipped table<engine.Member, boolean>
---@param is_last boolean?
---@return boolean
local function move_in_slice(plan, pool, measure, skipped, is_last)
  local field = measure.field
  local scale = measure.scale
  local step = measure.tolerance and 0 or 1 -- A count is compared as it would be after the move.
  local bonus = {}
  local rank = {}
  ---@type fun(a: engine.Member, b: engine.Member): boolean
  local function is_emptier(a, b)
    local x = (a[field] + step) / a[scale]
    local y = (b[field] + step) / b[scale]
    return x < y or x == y and a.index < b.index
  end
  ---@type fun(a: engine.Member, b: engine.Member): boolean
  local function is_fuller(a, b)
    local x = a[field] / a[scale] + (bonus[a] or 0)
    local y = b[field] / b[scale] + (bonus[b] or 0)
    if x ~= y then
      return x > y
    elseif measure.replicated then
      return shuffle(a, rank[a]) < shuffle(b, rank[b])
    end
    return a.index < b.index
  end

  local donors = {}
  local receivers = {}
  for i = 1, #pool do
    local m = pool[i]
    rank[m] = i
    if not m.unreported then
      donors[#donors + 1] = m
      local may_receive = (m.responsive or measure.replicated == false) and (not plan.fills or plan.fills[m.id])
      if may_receive and (skipped[m] or not is_last) then
        receivers[#receivers + 1] = m
      end
    end
  end
  table.sort(donors, is_fuller)
  table.sort(receivers, is_emptier)

  local account = plan.budget
  local planned = #plan.intents
  local is_site_settled = {}
  local has_changed = {}
  local is_even = true
  while receivers[1] and plan.slots.moves > 0 and measure.is_uneven(donors[1], receivers[1]) do
    local to = receivers[1]
    local work = account.work
    local position, examined, may_retry
    if not is_last and closed.guess(plan, donors[1], to) then
      skipped[to] = true
      examined = true
    elseif not is_site_settled[to.site] then
      position, examined, may_retry = pull(plan, measure, donors, to)
    end
    if position then
      budget.refund(account, work)
    end
    if account.work <= budget.RESERVE then
      if (#plan.intents - planned) * SPARSE < plan.slots.moves then
        probe(plan, measure, donors, receivers)
      end
      return false
    end
    is_even = is_even and not may_retry
    if position then
      local from = donors[position]
      -- A large plan cannot read every donor, so it takes a little more from those that it has read.
      if measure.tolerance and budget.has_refunded_much(account) then
        bonus[from] = measure.tolerance / 10
      end
      if not has_changed[to] then -- A member either gives or receives.
        charge(account, remove_from_end(donors, to))
      end
      if not has_changed[from] then
        charge(account, remove_from_end(receivers, from))
      end
      has_changed[from] = true
      has_changed[to] = true
      charge(account, 600 + sink(donors, position, is_fuller) + sink(receivers, 1, is_emptier))
    else
      table.remove(receivers, 1)
      if to.site and not examined then
        is_site_settled[to.site] = true
      end
    end
  end
  return is_even
end

---@type fun(plan: engine.Plan, pool: engine.Pool, measure: engine.Measure)
function even.move(plan, pool, measure)
  local skipped = {}
  search.fill_slots(plan, function() return move_in_slice(plan, pool, measure, skipped) end)
  if next(skipped) and plan.slots.moving == 0 then
    search.renew(plan)
    search.fill_slots(plan, function() return move_in_slice(plan, pool, measure, skipped, true) end)
  end
end

return even
