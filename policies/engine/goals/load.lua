--!veena 2
-- The goals that balance a reported number: `load` over a member's replicas, and `leader_load` over its leaderships.
--
-- Balancing starts when two members differ by more than the tolerance, and continues down to half of it. A settled
-- fleet is then far enough from the threshold that noise does not start it again.
--
-- The change that starts balancing must narrow its gap by a margin, or the next noisy report would reverse it.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local even = require "engine.search.even"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local pick = require "engine.search.pick"
local rounds = require "engine.admit.rounds"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local successor = require "engine.place.successor"
local sums = require "engine.goals.sums"

local load = {}

local CANDIDATES = 48 -- partitions of each member to combine for a further metric; a third of that in a large cluster
local LIGHT <const> = 1 / 8 -- of the mean partition's load

-- The goals that keep a margin.
local IS_LATER_BALANCE = { load = true, replicas = true, topics = true }

local charge = budget.charge

---Returns the part of a measure that replicas and leaderships have in common.
---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool): engine.SumMeasure
local function new_measure(plan, sum, pool)
  local field = sum.field
  local summary = sums.summarize(plan, sum, pool)
  return { ---@diagnostic disable-line: missing-fields
    field = field, scale = sum.scale, value = sum.value, is_secondary = sum.is_secondary,
    tolerance = summary.tolerance, summary = summary,
    describe = function(from, to)
      return ("%s has %.4g %s, %s has %.4g"):format(from.id, from[field], sum.metric, to.id, to[field])
    end,
  }
end

---@type fun(pool: engine.Pool, takes_part: fun(m: engine.Member): any): engine.Member[]
local function list_members(pool, takes_part)
  local members = {}
  for _, m in ipairs(pool) do
    if not m.unreported and takes_part(m) then
      members[#members + 1] = m
    end
  end
  return members
end

-- ---- replicas ----

---Tries the partitions that leave the goal for the counts its best choices. That goal follows, and takes more replicas
---from a member that still has too many. Light partitions are left to it, because a member that is to shed load through
---them gives more than its share, and needs replicas back. And a partition should not take its member far below the
---mean load, from where the member could give only empty ones.
---
---A further metric comes before the counts, and cannot take the light partitions from a member that has kept them.
---@param plan engine.Plan
---@param measure engine.SumMeasure
---@param query engine.Query
---@param least number the lowest load that helps
---@param most number the highest
---@return engine.Partition?
local function pick_medium(plan, measure, query, least, most)
  local from = query.from
  local to = query.to
  local holdings = model.holdings(plan, from)
  local has_more = (from.singles + from.replicas) / from.weight > (to.singles + to.replicas) / to.weight
  if not has_more or holdings.lacks_medium or query.looks or plan.sums then
    return nil
  end
  local summary = measure.summary
  local mean = sums.find_local_mean(summary, from, to)
  local surplus = math.max(from.load - mean * from.size, 0) + summary.tolerance / 8 * from.size
  local range = pick.new_range(math.max(least, LIGHT * plan.survey.mean), math.min(most, surplus))
  if range.least >= range.most then
    return nil
  end
  query.range = range
  function query.fits(p) return pick.overlaps(range, p.load, p.load) end
  local p = pick.by_topic(plan, query)
  if p and p ~= query.fallback then
    return p
  end
  holdings.lacks_medium = true
  holdings.rankings = nil -- They remember this failure, and would skip the wider search.
  return nil
end

---The move must narrow the gap clearly, or noise in the reports would reverse it. Tiny partitions do not help. If a
---member has only tiny and huge ones, the range between them is kept, to save the same search for every receiver.
---@type fun(plan: engine.Plan, measure: engine.SumMeasure, query: engine.Query, margin: number): engine.Partition?
local function pick_by_load(plan, measure, query, margin)
  local from = query.from
  local to = query.to
  local field = measure.field
  local from_scale = from[measure.scale]
  local to_scale = to[measure.scale]
  local gap = from[field] / from_scale - to[field] / to_scale
  local least = gap * from_scale / 10 / (from.singles + from.replicas)
  local most = math.min(1.5 * gap, 2 * (gap - margin)) / (1 / from_scale + 1 / to_scale)
  local holdings = model.holdings(plan, from)
  local known = holdings.size_gaps and holdings.size_gaps[field]
  charge(plan.budget, 100)
  if known and known.below < least and most < known.above then
    return nil
  elseif plan.load_limit and from.lightest > plan.load_limit(from, to) then
    return nil
  end
  local range = pick.new_range(least, most)
  if not measure.is_secondary then
    local p = pick_medium(plan, measure, query, least, most)
    if p or query.gave_up then
      return p
    end
    query.range = range
  end
  local any_fits = false
  local value_of = measure.value
  function query.fits(p)
    local value = value_of(p)
    local fits = pick.overlaps(range, value, value)
    any_fits = any_fits or fits
    return fits
  end
  local p = pick.by_topic(plan, query)
  if not p and query.obstacle == obstacles.IN_FLIGHT then
    plan.pool_of[to.pool].is_load_waiting = true
  end
  if not (any_fits or query.gave_up or query.is_repeated) and plan.budget.work > 0 then
    holdings.size_gaps = holdings.size_gaps or {}
    holdings.size_gaps[field] = range
  end
  return p
end

---The earlier goals are asked as if a partition of the same size came back, because the other half is not known yet.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member): engine.Obstacle?
local function why_not_exchangeable(plan, p, from, to)
  if model.holds(p, to) then
    return obstacles.NO_TARGET
  end
  local obstacle = objections.immovable(plan, p, from) or objections.to_move(plan, p, from, to, p)
  if not obstacle and model.is_beside_relative(plan, p, to) then
    return obstacles.RELATED
  end
  return obstacle
end

---Returns up to `most` replicas on `from` that may go to `to`, and an obstacle that one of the others has.
---@param plan engine.Plan
---@param from engine.Member
---@param to engine.Member
---@param most number
---@param ignored engine.Obstacle?
---@return engine.Partition[], engine.Obstacle?
local function list_movable(plan, from, to, most, ignored)
  local account = plan.budget
  local looks = math.min(8 * most, account.work // 1000)
  local list = {}
  local obstacle
  for entry in search.rotate(plan, model.holdings(plan, from).entries) do
    for number in search.rotate(plan, entry) do
      local p = model.partition(plan, entry.topic, number)
      local why = why_not_exchangeable(plan, p, from, to)
      if not why or why == ignored then
        list[#list + 1] = p
      elseif not obstacle or why ~= obstacles.NO_TARGET then
        obstacle = why
      end
      charge(account, 300)
      looks = looks - 1
      if #list == most or looks <= 0 then
        return list, obstacle
      end
    end
  end
  return list, obstacle
end

---The earlier goals evaluate the net effect of an exchange, but each disk must have space for both partitions.
---@type fun(plan: engine.Plan, move: engine.Move, back: engine.Partition?): engine.Obstacle?
local function move_or_exchange(plan, move, back)
  local obstacle = objections.to_move(plan, move.p, move.from, move.to, back)
    or back and objections.to_move(plan, back, move.to, move.from, move.p)
    or back and slots.refuse_exchange(plan, move.p, back)
  local latest = back and (back.record.moved_at or 0) > (move.p.record.moved_at or 0) and back or move.p
  if obstacle then
    return obstacle
  elseif objections.immovable(plan, latest) == obstacles.COOLDOWN then
    outcome.postpone(plan, latest, plan.cause.kind, obstacles.COOLDOWN)
    return obstacles.COOLDOWN
  elseif back then
    changes.exchange(plan, move, back)
  else
    changes.move(plan, move, plan.cause)
  end
  return nil
end

---A leader that owes its report leaves its partitions counted as the mean, also on their followers. That guess must not
---end a fleet's rest.
---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool): boolean?
local function rests_on_guesses(plan, sum, pool)
  return pool.lacks_report and not (sum.is_secondary or fleet.is_of_workers(plan) or clock.is_balancing(plan))
end

---Returns the least that the gap between two members may really be. A disk's used space limits what its guess may lack.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): number
local function find_certain_gap(plan, from, to)
  local rows = plan.survey.members
  local least = from.load - (rows[from.index].engine_guessed or 0)
  local guessed = rows[to.index].engine_guessed
  local most = to.load + (guessed or 0)
  if guessed and to.bytes and plan.options.metric == "bytes" then
    most = math.max(to.load, to.bytes)
  end
  return least / from.size - most / to.size
end

---@type fun(m: engine.Member, metric: string): boolean
local function reports_own(m, metric)
  return m.ledger ~= nil and m.ledger.noise ~= nil and m.ledger.noise[metric] ~= nil
end

---A worker whose reports are missing or empty looks emptier whenever it loses the number of a shard that it has taken.
---That imbalance would last, so no round guards against it.
---@type fun(plan: engine.Plan, metric: string, m: engine.Member): boolean
local function is_mute(plan, metric, m)
  if not fleet.is_of_workers(plan) or reports_own(m, metric)
    or plan.cluster:loads(m.id, metric).reported >= plan.cluster:counts(m.id).owned then
    return false
  end
  for _, other in ipairs(plan.eligible) do
    if reports_own(other, metric) then
      outcome.note(plan, obstacles.UNREPORTED, "%s does not report the %s of its shards", m.id, metric)
      return true
    end
  end
  return false
end

---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool): engine.SumMeasure
local function new_replica_measure(plan, sum, pool)
  local measure = new_measure(plan, sum, pool)
  local candidates = math.huge
  if sum.is_secondary then
    candidates = plan.is_large and CANDIDATES // 3 or CANDIDATES
  end
  local function least_gap()
    return measure.tolerance * (clock.is_balancing(plan) and 0.5 or 1)
  end
  function measure.is_active() return clock.is_balancing(plan) end
  function measure.is_uneven(from, to)
    if rests_on_guesses(plan, sum, pool) then
      return find_certain_gap(plan, from, to) > least_gap()
    end
    return from[sum.field] / from[sum.scale] - to[sum.field] / to[sum.scale] > least_gap()
  end
  function measure.is_barred(from, to) return plan.keeps_sites and from.singles == 0 and from.barred[to.site] end
  function measure.pick(query)
    if is_mute(plan, sum.metric, query.to) then
      return nil
    end
    return pick_by_load(plan, measure, query, least_gap() - measure.tolerance / 2)
  end
  function measure.threshold() return sum.is_secondary and least_gap() or measure.tolerance end
  function measure.list(from, to, ignored) return list_movable(plan, from, to, candidates, ignored) end
  function measure.apply(from, to, exchange)
    if is_mute(plan, sum.metric, to) then
      return obstacles.SIZES
    end
    local move = { p = exchange.p, from = from, to = to, reason = measure.describe(from, to) }
    return move_or_exchange(plan, move, exchange.back)
  end
  measure.limit = plan.first_limit
  return measure
end

---@type fun(plan: engine.Plan, sum: engine.Sum)
local function even_replicas(plan, sum)
  if sum.is_secondary then
    sums.check_name(plan, "extra_metrics", sum.metric)
  elseif plan.survey.mean == 0 and sum.metric ~= "bytes" then
    sums.check_name(plan, "metric", sum.metric)
  end
  local pools = (sum.is_secondary or plan.survey.mean > 0) and plan.pools or {}
  for pool in search.rotate(plan, pools) do
    even.move(plan, pool, new_replica_measure(plan, sum, pool))
  end
  if not pools[1] then
    return
  end
  -- Exchanges copy more, so they wait until single moves have done what they can.
  if (plan.slots.moving == 0 or sum.is_secondary) and not plan.fills then
    search.renew(plan)
    for _, pool in ipairs(pools) do
      local members = list_members(pool, function(m) return not m.has_zero_weight or m[sum.field] > 0 end)
      if not rests_on_guesses(plan, sum, pool) then
        require("engine.search.exchanges").even_out(plan, members, new_replica_measure(plan, sum, pool))
      end
    end
  end
  if not sum.is_secondary then
    function plan.load_limit(from, to) return sums.find_limit(plan, sum, from, to) end
  end
  if not plan.first_limit and sum.summaries[pools[1]].mean > 0 then
    plan.first_limit = { obstacle = obstacles.of_goal(plan.goal.name), value = sum.value, spare = function(from, to)
      local drift = sum.varies and sums.find_drift(plan, sum, from, to) or 0
      return sums.find_limit(plan, sum, from, to) - drift
    end }
  end
end

---Returns how much of its limit a later balance must leave unused. It would otherwise open the gap right up to where
---this goal starts again, and the drift of an average, or the arrival of a missing report, would send partitions back.
---Sizes vary too. But unless there is a further metric, a round needs its whole limit for the counts at first.
---@type fun(plan: engine.Plan, sum: engine.Sum, p: engine.Partition, from: any, to: any, net: number): number
local function find_margin(plan, sum, p, from, to, net)
  if sums.varies(p, sum.metric) then
    sum.varies = true -- Noise can also turn the sign of an exchange, so both of its halves keep the margin.
    return sums.find_drift(plan, sum, from, to)
  elseif net > 0 and rests_on_guesses(plan, sum, plan.pool_of[to.pool]) then
    return (from.load / from.size - to.load / to.size - find_certain_gap(plan, from, to)) * to.size
  elseif net > 0 and sum.metric == "bytes" and p.record.moved_at
    and (plan.sums or rounds.is_long(plan) or not clock.is_balancing(plan)) then
    local most = sums.summarize(plan, sum, plan.pool_of[to.pool]).tolerance * 3 / 16
    return math.min(sums.find_drift(plan, sum, from, to), most * math.min(from[sum.scale], to[sum.scale]))
  end
  return 0
end

---Members carry their share of a reported number. Without reports, the goal does nothing.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function load.load(plan, goal)
  local sum = sums.new(plan, goal, "sums")
  local value_of = sum.value
  function goal.accepts(_, p, from, to, back)
    local net = value_of(p) - (back and value_of(back) or 0)
    if IS_LATER_BALANCE[plan.goal.balances] and plan.goal ~= goal and p ~= back then
      net = net + find_margin(plan, sum, p, from, to, net)
    end
    return net <= 0 or net <= sums.find_limit(plan, sum, from, to)
  end
  function goal.is_evened_by(p, from, to)
    local gap, tolerance = goal.find_gap(from, to)
    local shift = value_of(p) / from[sum.scale] + value_of(p) / to[sum.scale]
    return shift > 0 and shift < 1.5 * gap and gap > tolerance
  end
  function goal.plan() even_replicas(plan, sum) end
end

-- ---- leaders ----

---Lists the partitions that `from` leads and `to` could, and an obstacle that one of the others has.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): engine.Partition[], engine.Obstacle
local function list_transferable(plan, from, to)
  local list = {}
  local obstacle = obstacles.UNSHARED
  for _, entry in ipairs(model.holdings(plan, to).entries) do
    for i = 1, entry.replicated and #entry or 0 do
      if entry.owners[i] == from.id and #list < 4 * CANDIDATES then
        local p = model.partition(plan, entry.topic, entry[i])
        local why = successor.objection(plan, p, to)
        if why then
          obstacle = why
        else
          list[#list + 1] = p
        end
      end
    end
    charge(plan.budget, 30 + 12 * #entry)
  end
  return list, obstacle
end

---`free_slots` are those for transfers before the goal has run.
---@type fun(plan: engine.Plan, sum: engine.Sum, members: engine.Member[], free_slots: integer): engine.SumMeasure
local function new_leader_measure(plan, sum, members, free_slots)
  local measure = new_measure(plan, sum, members)
  function measure.is_active() return plan.slots.transfers < free_slots end
  function measure.threshold() return measure.tolerance * (measure.is_active() and 0.5 or 1) end
  function measure.is_barred() return false end
  function measure.list(from, to) return list_transferable(plan, from, to) end
  function measure.apply(from, to, exchange)
    if not exchange.back then
      changes.transfer(plan, exchange.p, to, measure.describe(from, to))
      return nil
    end
    local obstacle = slots.refuse_count(plan, 2)
    if not obstacle then
      changes.exchange_leaders(plan, exchange.p, exchange.back, measure.describe(from, to))
    end
    return obstacle
  end
  return measure
end

---@type fun(m: engine.Member): boolean
local function shares_leader_load(m)
  return m.responsive and m.replicas > 0 and not (m.has_zero_weight or m.standby or m.demoted)
end

---Members lead their share of a reported number, by transfers alone.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function load.leader_load(plan, goal)
  local sum = sums.new(plan, goal, "leader_sums")
  if plan.role == "place" then -- A new partition has no load.
    function goal.prepare() sums.check_name(plan, "leader_metric", sum.metric) end
    return
  end
  local replicas
  -- The cost is the member's load as the partition's leader, so a later goal moves load only downhill. Outside the
  -- goals' own planning, as in a failover, speed matters more than the sums of a large cluster.
  function goal.leader_cost(_, p, m)
    replicas = replicas or fleet.count_replicas(plan)
    local rate = (plan.goal or replicas <= sums.QUICK) and sum.value(p) or 0
    if rate <= 0 then
      return 0
    end
    return (sum.read(m) + (m == p.leader and 0 or rate)) / m.weight
  end
  function goal.transfers()
    sums.check_name(plan, "leader_metric", sum.metric)
    local free_slots = plan.slots.transfers
    for pool in search.rotate(plan, plan.pools) do
      local members = list_members(pool, shares_leader_load)
      if members[2] then
        require("engine.search.exchanges").even_out(plan, members, new_leader_measure(plan, sum, members, free_slots))
      end
    end
  end
end

return load
