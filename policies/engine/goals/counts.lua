--!veena 2
-- The goals that balance `replicas` and `topics`.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local closed = require "engine.search.closed"
local even = require "engine.search.even"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local pick = require "engine.search.pick"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local survey = require "engine.read.survey"

local counts = {}

local WIDENING = 4  -- the factor between two bounds on the load
local FOLLOWING = 3 -- moves for the load that may follow each move in flight, one for each replica
local SETTLE_S = 600
local THIN = 8      -- slices from which a search of one is worth trying before that of a whole member

---Where placement follows the disks, a large member has more on purpose. It may also keep one replica beyond its share,
---because each topic is rounded by itself.
---@type fun(from: engine.Member, held: integer, to: engine.Member, to_held: integer): boolean
local function suits_disks(from, held, to, to_held)
  if from.engine_weight == to.engine_weight then
    return true
  end
  return (to_held + 1) / to.engine_weight <= (held - 1) / from.engine_weight
end

-- ---- replicas ----

---Returns the load that a move may carry without using any spare load, because it only brings the two members closer.
---The goal for the load stops at half of its tolerance, so a new member gets the rest of its share from these moves.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): number
local function find_surplus_load(plan, from, to)
  if from.site ~= to.site then
    return 0
  end
  local close = plan.pool_of[to.pool].mean * plan.options.tolerance / 10
  local gap = from.load / from.size - to.load / to.size
  return (gap - close) * math.min(from.size, to.size) / 2
end

---The spare load must last for all the moves that may be due, also from other members. Once a few heavy partitions have
---used it up, only empty ones can follow. So this tries the partitions within their share of it first, and then ever
---heavier ones. The bounds are powers of one number, so that they stay the same from one move to the next.
---@type fun(plan: engine.Plan, query: engine.Query, limit: number, due: number): engine.Partition?
local function pick_within_share(plan, query, limit, due)
  local share = math.max(limit / math.max(due, 1), find_surplus_load(plan, query.from, query.to))
  local most = WIDENING ^ math.ceil(math.log(share, WIDENING))
  while most > 0 and most < limit do
    if most >= query.from.lightest then
      query.range = pick.new_range(-math.huge, most)
      local p = pick.by_topic(plan, query)
      if p or query.gave_up then
        return p
      end
    end
    most = most * WIDENING
  end
  return nil
end

---Once the load is even, only light partitions can move. They belong to new and small topics, which must stay spread.
---Where `load` fills disks by their size, counts differ on purpose.
---@type fun(plan: engine.Plan, field: string, query: engine.Query): engine.Partition?, boolean?
local function pick_after_load(plan, field, query)
  local from = query.from
  local to = query.to
  local limit = plan.load_limit(from, to)
  if from.lightest > limit or (to[field] + 0.5) / to.size > from[field] / from.size then
    budget.charge(plan.budget, 60)
    query.obstacle = obstacles.LOAD
    return nil, true
  end
  if not query.looks then
    query.least_gap = 1
  end
  function query.fits(p)
    return pick.overlaps(query.range, p.load, p.load) and pick.topic_gap(plan, p.topic, from, to) >= 1
  end
  query.range = pick.new_range(-math.huge, limit)
  if plan.is_large and plan.survey.mean > limit then -- A search by topic would read all the heavy ones first.
    local in_slice = plan.slices >= THIN and not plan.lightest[from] and pick.light(plan, query, limit, true)
    if in_slice then
      return in_slice
    end
    local p, is_final = pick.light(plan, query, limit)
    if p or is_final then
      return p, is_final
    end
  end
  -- If even the lightest partitions cannot close the gap, preferring them would only add moves.
  local gap = from[field] - to[field]
  if not query.looks and from.lightest * gap <= limit then
    local p = pick_within_share(plan, query, limit, gap * #plan.pool_of[to.pool])
    if p or query.gave_up then
      return p
    end
    query.range = pick.new_range(-math.huge, limit)
  end
  return pick.by_topic(plan, query)
end

---Returns true if a silent member has less than its share. The others are then filled only to the mean, which leaves
---that share to it, and saves a second move.
---@type fun(plan: engine.Plan, pool: engine.Pool, mean: number): boolean
local function awaits_silent_member(plan, pool, mean)
  for _, m in ipairs(pool) do
    if not m.responsive and (m.replicas + 1) / m.weight <= mean then
      outcome.wait(plan, "silent_member", m.id)
      return true
    end
  end
  return false
end

---@type fun(plan: engine.Plan, pool: engine.Pool, field: "singles"|"replicas")
local function even_pool(plan, pool, field)
  local mean = fleet.mean(pool, field)
  if mean <= 0 then
    return
  end
  local is_replicated = field == "replicas"
  local noun = is_replicated and " replicas" or ""
  if not is_replicated and fleet.mean(pool, "replicas") > 0 then
    noun = " without replication" -- The members have other replicas, which this count leaves out.
  end
  local limit = math.huge
  if is_replicated and awaits_silent_member(plan, pool, mean) then
    limit = mean
  end
  -- A member that is filled to its share now would exceed it once the load's remaining moves follow.
  if pool.is_load_waiting and is_replicated and plan.slots.moving > 0 then
    limit = mean - FOLLOWING * plan.slots.moving
  end
  even.move(plan, pool, {
    field = field,
    scale = "weight",
    replicated = is_replicated,
    is_uneven = function(from, to) return fleet.narrows(from, to, field) and to[field] / to.weight < limit end,
    is_barred = function(from, to) return is_replicated and plan.keeps_sites and from.barred[to.site] end,
    describe = function(from, to)
      return ("%s has %d%s, %s has %d"):format(from.id, from[field], noun, to.id, to[field])
    end,
    pick = function(query)
      if plan.has_mixed_disks and not suits_disks(query.from, query.from[field], query.to, query.to[field]) then
        budget.charge(plan.budget, 60)
        return nil, true
      elseif plan.load_limit then
        return pick_after_load(plan, field, query)
      end
      return pick.by_topic(plan, query)
    end,
  })
end

---Returns how many moves one member may need, from the members' distances to their share. Once the load is even, it
---keeps a few members far from their share for good, so the mean distance counts instead of the largest.
---@type fun(plan: engine.Plan): integer
local function estimate_member_moves(plan)
  local total = 0.0
  local largest = 0.0
  for _, pool in ipairs(plan.pools) do
    local mean = fleet.mean(pool, "singles") + fleet.mean(pool, "replicas")
    for _, m in ipairs(pool) do
      local distance = math.abs(m.singles + m.replicas - mean * m.weight)
      total = total + distance
      largest = math.max(largest, distance)
    end
  end
  if plan.load_limit then
    return math.ceil(total / math.max(#plan.eligible, 1))
  end
  return math.ceil(largest)
end

---Members hold their share of the unreplicated partitions, and of the replicas.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function counts.replicas(plan, goal)
  goal.cause = "balance"
  function goal.accepts(_, p, from, to, back)
    local counter = p.counter
    local is_exchange = plan.seeks_exchange or back and back.counter == counter
    if is_exchange or (to[counter] + 1) / to.weight <= from[counter] / from.weight then
      return true
    end
    return plan.has_allowed and require("engine.read.served").is_crowded(plan, p.topic, from)
  end
  function goal.plan()
    -- Members with nearly even counts take turns, and reading all their partitions would allow only a few moves.
    survey.with_thin_slices(plan, survey.count_slices_for(plan, estimate_member_moves(plan)), function()
      for _, field in ipairs{ "singles", "replicas" } do
        search.renew(plan)
        for pool in search.rotate(plan, plan.pools) do
          even_pool(plan, pool, field)
        end
      end
    end)
  end
end

-- ---- topics ----

---Returns a query for partitions that have not just moved, or one round would move them twice. Groups take no part in
---exchanges.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): engine.Query
local function query_settled(plan, from, to)
  return { from = from, to = to, fits = function(p)
    if clock.is_recent(plan, p.record.moved_at, SETTLE_S) then
      outcome.wait(plan, "recent_moves", p.topic)
      return false
    end
    return not (plan.seeks_exchange and plan.groups
      and require("engine.goals.groups").list_partners(plan, p, from, to)[1])
  end }
end

---Exchanges a replica of the topic for one of a topic that is uneven the other way.
---@type fun(plan: engine.Plan, entry: engine.Holding, from: engine.Member, to: engine.Member, reason: string)
local function exchange_topics(plan, entry, from, to, reason)
  local p = pick.in_topic(plan, entry, query_settled(plan, from, to))
  if not p then
    return
  end
  local query = query_settled(plan, to, from)
  query.replicated = entry.replicated
  query.least_gap = 1
  slots.hold_bytes(plan, p.bytes)
  local back = pick.by_topic(plan, query)
  slots.hold_bytes(plan, -p.bytes)
  if not back or back == query.fallback then
    return
  end
  local obstacle = slots.refuse_unpaced(plan, p, back)
  if obstacle then
    outcome.note(plan, obstacle, "%s", reason)
  else
    changes.exchange(plan, { p = p, from = from, to = to, reason = reason }, back)
  end
end

---Moves a replica of the topic. If that would upset the counts, a replica of another topic moves the other way.
---@type fun(plan: engine.Plan, entry: engine.Holding, from: engine.Member, to: engine.Member)
local function spread_topic(plan, entry, from, to)
  local reason = ("%s has %d of %s, %s has %d"):format(from.id, model.count(plan, from, entry.topic), entry.topic,
    to.id, model.count(plan, to, entry.topic))
  local p = pick.in_topic(plan, entry, query_settled(plan, from, to))
  if p then
    changes.move(plan, { p = p, from = from, to = to, reason = reason }, plan.cause)
    return
  end
  local obstacle = slots.refuse_count(plan, 2)
  if obstacle then
    outcome.note(plan, obstacle, "%s", reason)
    return
  end
  plan.seeks_exchange = true
  exchange_topics(plan, entry, from, to, reason)
  plan.seeks_exchange = false
end

---@type fun(plan: engine.Plan, topic: string, from: engine.Member, to: engine.Member): boolean
local function is_skewed_by_disks(plan, topic, from, to)
  return not plan.has_mixed_disks or suits_disks(from, model.count(plan, from, topic), to, model.count(plan, to, topic))
end

---@type fun(plan: engine.Plan)
local function spread_topics_in_slice(plan)
  if plan.slots.moving > 0 then
    return
  end
  for skew in search.rotate(plan, plan.survey.skewed) do
    local from = plan.by_id[skew.from]
    local to = plan.by_id[skew.to]
    if plan.slots.moves > 0 and from.responsive and to.responsive and not closed.guess(plan, from, to) then
      local entry = model.holdings(plan, from).by_topic[skew.topic]
      local is_skewed = entry and pick.topic_gap(plan, skew.topic, from, to) > 1
      if is_skewed and is_skewed_by_disks(plan, skew.topic, from, to) then
        spread_topic(plan, entry, from, to)
      end
    end
  end
end

---No member holds much more than its share of a topic. This waits until nothing else is moving, because other moves
---spread topics at no cost.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function counts.topics(plan, goal)
  goal.cause = "balance"
  function goal.accepts(_, p, from, to, back)
    return back and back.topic == p.topic or pick.topic_gap(plan, p.topic, from, to) >= 0
  end
  function goal.plan()
    search.each_slice_while_open(plan, function() spread_topics_in_slice(plan) end)
  end
end

return counts
