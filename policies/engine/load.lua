--!veena 2
-- The goals that balance a reported number: `load` over a member's replicas, and `leader_load` over its leaderships.
--
-- Balancing starts when two members differ by more than the tolerance, and continues down to half of it. A settled
-- fleet is then far enough from the threshold that noise does not start it again.
--
-- A fleet that cannot get within the tolerance has no such distance. So the change that starts balancing must also
-- narrow its gap by a margin. One that nearly mirrors two members would be reversed by the next noisy report.

local budget = require "engine.budget"
local changes = require "engine.changes"
local clock = require "engine.clock"
local even = require "engine.even"
local fleet = require "engine.fleet"
local model = require "engine.model"
local noise = require "engine.noise"
local objections = require "engine.objections"
local obstacles = require "engine.obstacles"
local outcome = require "engine.outcome"
local pick = require "engine.pick"
local search = require "engine.search"
local slots = require "engine.slots"
local successor = require "engine.successor"
local sums = require "engine.sums"

local load = {}

local CANDIDATES = 48 -- partitions of each member to combine for a further metric; a third of that in a large cluster
-- While the fleet is balancing, a noisy partition moves from this fraction of the least load that helps. One that was
-- just too tiny would otherwise end the rest as soon as its average drifts up.
local TINY_MARGIN <const> = 2 / 3
local LIGHT <const> = 1 / 8 -- of the mean partition's load
-- A later goal may shift a quarter of the tolerance in an even fleet, and light partitions must still fit into that.
local MOST_EXACT_MARGIN <const> = 3 / 16

-- The goals that keep a margin against noise.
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
  function query.fits(p) return pick.is_in_range(range, p.load) end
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
  local noisy_least = least * measure.tiny_margin
  local most = math.min(1.5 * gap, 2 * (gap - margin)) / (1 / from_scale + 1 / to_scale)
  local holdings = model.holdings(plan, from)
  local known = holdings.size_gaps and holdings.size_gaps[field]
  charge(plan.budget, 100)
  if known and known.below < noisy_least and most < known.above then
    return nil
  elseif measure.spare and from.lightest > measure.spare(from, to) then
    return nil
  end
  if not measure.is_secondary then
    local p = pick_medium(plan, measure, query, least, most)
    if p or query.gave_up then
      return p
    end
  end
  local range = pick.new_range(noisy_least, most)
  if not measure.is_secondary then
    query.range = range
  end
  local any_fits = false
  local value_of = measure.value
  function query.fits(p)
    local fits = pick.is_in_range(range, value_of(p))
    any_fits = any_fits or fits
    return fits and (value_of(p) >= least or measure.is_noisy(p))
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
---@return engine.Partition[], engine.Obstacle?
local function list_movable(plan, from, to, most)
  local account = plan.budget
  local looks = math.min(8 * most, account.work // 1000)
  local list = {}
  local obstacle
  for entry in search.rotate(plan, model.holdings(plan, from).entries) do
    for number in search.rotate(plan, entry) do
      local p = model.partition(plan, entry.topic, number)
      local why = why_not_exchangeable(plan, p, from, to)
      if not why then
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
  if obstacle then
    return obstacle
  elseif not back then
    changes.move(plan, move, plan.cause)
    return nil
  end
  obstacle = objections.to_move(plan, back, move.to, move.from, move.p) or slots.refuse_exchange(plan, move.p, back)
  if not obstacle then
    changes.exchange(plan, move, back)
  end
  return obstacle
end

---@type fun(plan: engine.Plan, sum: engine.Sum): boolean
local function is_balancing(plan, sum)
  return plan.slots.moving > 0 or clock.has_just_moved(plan, plan.survey) or sum.is_unfinished == true
end

---A leader that owes its report leaves its partitions counted as the mean, also on their followers. That guess must not
---end a fleet's rest.
---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool): boolean?
local function rests_on_guesses(plan, sum, pool)
  return pool.lacks_report and not (sum.is_secondary or fleet.is_of_workers(plan) or is_balancing(plan, sum))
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

---Only the loads of workers can be in doubt.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member, least_gap: number): boolean
local function has_doubt(plan, sum, from, to, least_gap)
  if not fleet.is_of_workers(plan) then
    return false
  end
  sum.doubts = sum.doubts or require("engine.doubts").new(plan, sum)
  return sum.doubts(from, to, least_gap)
end

---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool, widening: number): engine.SumMeasure
local function new_replica_measure(plan, sum, pool, widening)
  local measure = new_measure(plan, sum, pool)
  local field = sum.field
  local scale = sum.scale
  local tolerance = measure.tolerance
  local candidates = math.huge
  if sum.is_secondary then
    candidates = plan.is_large and CANDIDATES // 3 or CANDIDATES
  end
  local function least_gap()
    return tolerance * widening * (is_balancing(plan, sum) and 0.5 or 1)
  end
  measure.tiny_margin = 1
  if sum.metric ~= "bytes" and is_balancing(plan, sum) then
    measure.tiny_margin = TINY_MARGIN
  end
  function measure.is_noisy(p) return noise.affects(sum, p) end
  ---A rest ends only with a change between two members that clearly differ. That also rules out the close pairs that
  ---exchanges.lua tries beside a member that cannot be helped.
  ---
  ---While the fleet is balancing, later goals may open a gap of sizes right up to where this goal starts again. Any
  ---change in the sizes would then send their partitions back, and keep the fleet balancing for ever.
  ---@type fun(p: engine.Partition, from: engine.Member, to: engine.Member): boolean
  local function may_be_drift(p, from, to)
    local is_active = is_balancing(plan, sum)
    local is_suspect
    if is_active then
      is_suspect = sum.metric == "bytes" and clock.has_moved_recently(plan, p)
    else
      is_suspect = noise.affects(sum, p)
    end
    if not is_suspect then
      return false
    end
    local gap = from[field] / from[scale] - to[field] / to[scale]
    return gap <= least_gap() + noise.find_gap_margin(plan, sum, from, to, is_active)
  end
  function measure.is_active() return is_balancing(plan, sum) end
  function measure.is_uneven(from, to)
    if rests_on_guesses(plan, sum, pool) then
      return find_certain_gap(plan, from, to) > least_gap()
    end
    return from[field] / from[scale] - to[field] / to[scale] > least_gap()
  end
  function measure.is_barred(from, to) return sums.is_barred(plan, from, to.site) end
  function measure.pick(query)
    if has_doubt(plan, sum, query.from, query.to, least_gap()) then
      return nil
    end
    local p = pick_by_load(plan, measure, query, least_gap() - tolerance / 2)
    if p and may_be_drift(p, query.from, query.to) then
      return nil
    end
    return p
  end
  function measure.threshold() return sum.is_secondary and least_gap() or tolerance end
  function measure.list(from, to) return list_movable(plan, from, to, candidates) end
  function measure.apply(from, to, exchange)
    if may_be_drift(exchange.p, from, to) or has_doubt(plan, sum, from, to, least_gap() / 2) then
      return obstacles.SIZES
    end
    local move = { p = exchange.p, from = from, to = to, reason = measure.describe(from, to) }
    return move_or_exchange(plan, move, exchange.back)
  end
  measure.spare = plan.load_limit
  function measure.noisy_limit() return plan.noisy_limit end
  return measure
end

---@type fun(plan: engine.Plan, sum: engine.Sum)
local function even_replicas(plan, sum)
  local is_reported = plan.survey.mean > 0
  if sum.is_secondary then
    sums.check_name(plan, "extra_metrics", sum.metric)
  elseif plan.survey.mean == 0 and sum.metric ~= "bytes" then
    sums.check_name(plan, "metric", sum.metric)
  end
  local widening = sums.widening(plan, sum.metric)
  sum.is_unfinished = sums.is_unfinished(plan, sum.metric)
  sum.rests_since_election = sums.rests_since_election(plan, sum.metric)
  -- Workers do not declare that they report, so a new Raft leader cannot tell which reports are still missing.
  local may_lack_reports = sum.rests_since_election and clock.is_new_leader(plan, fleet.REPORT_S)
  local pools = {}
  if (sum.is_secondary or is_reported) and not may_lack_reports then
    pools = plan.pools
  end
  for pool in search.rotate(plan, pools) do
    even.move(plan, pool, new_replica_measure(plan, sum, pool, widening))
  end
  plan.is_resting = not is_balancing(plan, sum)
  if not pools[1] then
    return
  end
  -- Exchanges copy more, so they wait for steady numbers, and until single moves have done what they can.
  if (plan.slots.moving == 0 or sum.is_secondary) and widening == 1 and not plan.fills then
    search.renew(plan)
    for _, pool in ipairs(pools) do
      local members = list_members(pool, function(m) return not m.has_zero_weight or m[sum.field] > 0 end)
      if not rests_on_guesses(plan, sum, pool) then
        require("engine.exchanges").even_out(plan, members, new_replica_measure(plan, sum, pool, widening))
      end
    end
  end
  if not sum.is_secondary then
    function plan.load_limit(from, to) return sums.find_limit(plan, sum, from, to) end
  end
end

---Returns how much of its limit a later balance must leave unused if the reports vary. Otherwise it would fill the gap
---up to where this goal starts again. A further metric must still find an exchange in an even fleet, so it allows only
---for the drift of these two members.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member): number
local function find_noise_margin(plan, sum, from, to)
  local is_active = is_balancing(plan, sum)
  local scale = math.min(from[sum.scale], to[sum.scale])
  if plan.goal.metric then
    return noise.find_gap_margin(plan, sum, from, to, is_active) * scale
  end
  return noise.scale(plan, sums.summarize(plan, sum, plan.pool_of[to.pool]).mean, is_active) * scale
end

---The same for the guesses. They could otherwise permit a move that this goal rejects while all reports are there.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member): number
local function find_guess_margin(plan, sum, from, to)
  if not rests_on_guesses(plan, sum, plan.pool_of[to.pool]) then
    return 0
  end
  local gap = from.load / from.size - to.load / to.size
  return (gap - find_certain_gap(plan, from, to)) * to.size
end

---The same for a number whose average does not show that it varies: a size, or an exact load of a shard, whose worker
---still drifts with its other shards. These keep a margin only in a fleet at rest. A partition that has never moved is
---exempt, because it can end a rest only once.
---@type fun(plan: engine.Plan, sum: engine.Sum, p: engine.Partition, from: engine.Member, to: engine.Member): number
local function find_exact_margin(plan, sum, p, from, to)
  if not p.record.moved_at or is_balancing(plan, sum) then
    return 0
  elseif sum.metric ~= "bytes" and (noise.affects(sum, p) or not fleet.is_of_workers(plan)) then
    return 0
  end
  local most = MOST_EXACT_MARGIN * sums.summarize(plan, sum, plan.pool_of[to.pool]).tolerance
  local margin = math.min(most, noise.find_gap_margin(plan, sum, from, to, false))
  return margin * math.min(from[sum.scale], to[sum.scale])
end

---Members carry their share of a reported number. Without reports, the goal does nothing.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function load.load(plan, goal)
  local sum = sums.new(plan, goal, "sums")
  local value_of = sum.value
  ---@type engine.Limit
  local noisy_limit = {
    obstacle = obstacles.of_goal(goal.name),
    value = value_of,
    spare = function(from, to)
      return sums.find_limit(plan, sum, from, to) - find_noise_margin(plan, sum, from, to)
    end,
  }
  goal.cause = "balance"
  function goal.accepts(_, p, from, to, back)
    local is_later_balance = IS_LATER_BALANCE[plan.goal.balances] and plan.goal ~= goal
    if is_later_balance and sum.rests_since_election then
      outcome.await_averages(plan, sum.metric)
      return false
    end
    local net = value_of(p) - (back and value_of(back) or 0)
    if p.record.smoothed and noise.affects(sum, p) and IS_LATER_BALANCE[plan.goal.balances] then
      if plan.goal ~= goal then
        plan.noisy_limit = plan.noisy_limit or noisy_limit
      end
      -- Noise can also turn the sign of an exchange, so both of its halves keep the margin.
      if p ~= back then
        net = net + find_noise_margin(plan, sum, from, to)
      end
    end
    if net > 0 and is_later_balance then
      net = net + find_guess_margin(plan, sum, from, to) + find_exact_margin(plan, sum, p, from, to)
    end
    return net <= 0 or net <= sums.find_limit(plan, sum, from, to)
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
        local why = successor.why_fixed(p) or successor.objection(plan, p, to)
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

---`planned` is the number of intents before the goal's own.
---@type fun(plan: engine.Plan, sum: engine.Sum, members: engine.Member[], planned: integer): engine.SumMeasure
local function new_leader_measure(plan, sum, members, planned)
  local measure = new_measure(plan, sum, members)
  function measure.is_active() return #plan.intents > planned end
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
  goal.cause = "balance"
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
    local planned = #plan.intents
    for pool in search.rotate(plan, plan.pools) do
      local members = list_members(pool, shares_leader_load)
      if members[2] then
        require("engine.exchanges").even_out(plan, members, new_leader_measure(plan, sum, members, planned))
      end
    end
  end
end

return load
