--!veena 2
-- Finds a replica that can move between two given members. It takes the topic in which the two differ most, which
-- spreads topics without additional moves.

local budget = require "engine.budget"
local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local search = require "engine.search.search"

local pick = {}

---What the caller is looking for, and what the search has met on its way.
---@class engine.Query
---@field from engine.Member
---@field to engine.Member
---@field fits? fun(p: engine.Partition): any
---@field range? engine.LoadRange
---@field replicated? boolean only replicated partitions, or only the others
---@field least_gap? number skip the topics whose pick.topic_gap is lower
---@field looks? integer examine only this many partitions, in no order
---@field reserve? number the work to leave
---@field measure? engine.Measure a later query with the same measure may continue this one
---@field obstacle? engine.Obstacle
---@field cooling? engine.Partition of those that only a cooldown holds, the one that is free first
---@field fallback? engine.Partition one that could move, but should stay if another can go
---@field gave_up? boolean
---@field seeks_obstacle? boolean nothing can move, so the result is the partition that has settled `obstacle`
---@field is_repeated? boolean the same search has failed before, so nothing was examined

---The loads that a query accepts. It spares `fits` the topics that are wholly outside.
---@class engine.LoadRange
---@field least number
---@field most number
---@field below number the highest load that was too low
---@field above number the lowest load that was too high

---The topics of one member that may still have a partition for another one.
---@class engine.TopicRanking
---@field measure engine.Measure
---@field by_gap table<number, engine.Holding[]>
---@field gaps number[] the keys of `by_gap`, ascending
---@field entries? fun(): engine.Holding the rest of the group that is being searched
---@field gap? number that of this group
---@field last? engine.Holding the topic in which the last search has ended
---@field fails_below? number no partition with a lower load could move

local MANY = 100 -- topics on one member from which ranking them is costly

local charge = budget.charge

---Returns how many more replicas of the topic `from` has than `to`, relative to their weights.
---@type fun(plan: engine.Plan, topic: string, from: engine.Member, to: engine.Member): number
function pick.topic_gap(plan, topic, from, to)
  return (model.count(plan, from, topic) - 0.5) / from.weight - (model.count(plan, to, topic) + 0.5) / to.weight + 1
end

---A partition that would join its parent or child is only a fallback. So is a shard that has just returned to its
---worker.
---@type fun(plan: engine.Plan, p: engine.Partition, query: engine.Query): boolean
local function is_movable(plan, p, query)
  if query.fits and not query.fits(p) then
    return false
  end
  local from = query.from
  local to = query.to
  ---@type engine.Obstacle?
  local obstacle = obstacles.IN_FLIGHT
  if not p.busy then
    if model.holds(p, to) then
      return false
    end
    obstacle = objections.to_move(plan, p, from, to) or objections.immovable(plan, p, from)
  end
  if obstacle then
    if obstacle == obstacles.IN_FLIGHT or not query.obstacle or query.obstacle == obstacles.SITES then
      query.obstacle = obstacle
    end
    local first = query.cooling
    if obstacle == obstacles.COOLDOWN and (not first or (p.record.moved_at or 0) < (first.record.moved_at or 0)) then
      query.cooling = p
    end
    return query.seeks_obstacle == true and obstacle ~= obstacles.SITES
  end
  local has_returned = p.former_owner == from and plan.returns_shards
  if has_returned or model.is_beside_relative(plan, p, to) then
    query.fallback = query.fallback or p
    return false
  end
  return true
end

---Searches one topic. It takes two rounds through the partitions, the first for followers and the second for leaders,
---because moving a leader's replica also takes a transfer.
---@type fun(plan: engine.Plan, entry: engine.Holding, query: engine.Query): engine.Partition?
function pick.in_topic(plan, entry, query)
  if plan.has_allowed and require("engine.read.served").is_full(plan, entry.topic, query.to) then
    return nil
  end
  local count = #entry
  local first = count
  local start = 0
  if entry.replicated then
    first = 0
    start = (clock.seed(plan) + #plan.intents) * 0x9e3779b97f4a7c15 >> 34
  elseif query.looks then
    start = clock.seed(plan)
  end
  local account = plan.budget
  local owners = entry.owners
  local from_id = query.from.id
  for i = first, 2 * count - 1 do
    local at = (start + i) % count + 1
    if (owners[at] == from_id) == (i >= count) then
      local p = model.partition(plan, entry.topic, entry[at])
      charge(account, 80)
      if is_movable(plan, p, query) then
        return p
      end
      if query.looks then
        query.looks = query.looks - 1
      end
      if account.work <= (query.reserve or 0) or query.looks == 0 then
        query.gave_up = true
        return nil
      end
    end
  end
  return nil
end

---@type fun(least: number, most: number): engine.LoadRange
function pick.new_range(least, most)
  return { least = least, most = most, below = -math.huge, above = math.huge }
end

---Returns true if the range includes a load between the two, and otherwise notes how close they come to it.
---@type fun(range: engine.LoadRange, lightest: number, heaviest: number): boolean
function pick.overlaps(range, lightest, heaviest)
  if heaviest < range.least then
    if heaviest > range.below then
      range.below = heaviest
    end
    return false
  elseif lightest > range.most then
    if lightest < range.above then
      range.above = lightest
    end
    return false
  end
  return true
end

---Groups the topics by pick.topic_gap. Returns the groups, and the gaps in ascending order.
---@type fun(plan: engine.Plan, holdings: engine.Holdings, query: engine.Query): table, number[]
local function group_by_gap(plan, holdings, query)
  local entries = holdings.entries
  local from = query.from
  local to = query.to
  local held_by_target = model.holdings(plan, to).by_topic
  local replicated = query.replicated
  local least_gap = query.least_gap or -math.huge
  local is_ordered = not query.looks
  local range = query.range
  local by_gap = {}
  local gaps = {}
  if range then
    model.weigh(plan, holdings)
  end
  charge(plan.budget, 100 + 45 * #entries)
  for i = 1, #entries do
    local entry = entries[i]
    if replicated == nil or entry.replicated == replicated then
      local gap = 0.0
      if is_ordered then -- This is pick.topic_gap, without the calls.
        local topic = entry.topic
        gap = (#entry + (from.change[topic] or 0) - 0.5) / from.weight
          - (#(held_by_target[topic] or "") + (to.change[topic] or 0) + 0.5) / to.weight + 1
      end
      if gap >= least_gap and (not range or pick.overlaps(range, entry.lightest, entry.heaviest)) then
        local group = by_gap[gap]
        if group then
          group[#group + 1] = entry
        else
          by_gap[gap] = { entry }
          gaps[#gaps + 1] = gap
        end
      end
    end
  end
  table.sort(gaps)
  return by_gap, gaps
end

---@type fun(a: number, b: number): boolean
local function is_less(a, b)
  return a < b
end

---@type fun(ranking: engine.TopicRanking, query: engine.Query, entry: engine.Holding, gap: number)
local function rank_again(ranking, query, entry, gap)
  local group = ranking.by_gap[gap]
  if group then
    group[#group + 1] = entry
  elseif gap >= (query.least_gap or -math.huge) then
    ranking.by_gap[gap] = { entry }
    fleet.insert(ranking.gaps, gap, is_less)
  end
end

---Takes topics from the ranking until one has a partition that can move. Moves narrow the gaps, so a topic goes back
---into the ranking if it has had one since it was ranked.
---@type fun(plan: engine.Plan, ranking: engine.TopicRanking, query: engine.Query): engine.Partition?
local function search_ranking(plan, ranking, query)
  local from = query.from
  local to = query.to
  if ranking.last then
    rank_again(ranking, query, ranking.last, pick.topic_gap(plan, ranking.last.topic, from, to))
    ranking.last = nil
  end
  while (ranking.entries or ranking.gaps[1]) and plan.budget.work > 0 do
    if not ranking.entries then
      ranking.gap = table.remove(ranking.gaps)
      ranking.entries = search.rotate(plan, ranking.by_gap[ranking.gap])
      ranking.by_gap[ranking.gap] = nil
    end
    for entry in ranking.entries do
      charge(plan.budget, 100)
      local gap = pick.topic_gap(plan, entry.topic, from, to)
      if gap < ranking.gap then
        rank_again(ranking, query, entry, gap)
      elseif not (query.range and entry.lightest) or pick.overlaps(query.range, entry.lightest, entry.heaviest) then
        local p = pick.in_topic(plan, entry, query)
        if p or query.gave_up then
          ranking.last = entry
          return p
        end
      end
    end
    ranking.entries = nil
  end
  return nil
end

---A member with many topics keeps their ranking for its next move to the same member. If a new ranking has nothing to
---move, the pass does not repeat that search, unless heavier partitions may move by then.
---@type fun(plan: engine.Plan, holdings: engine.Holdings, query: engine.Query): engine.Partition?
local function search_many(plan, holdings, query)
  holdings.rankings = holdings.rankings or {}
  local ranking = holdings.rankings[query.to]
  local range = query.range or pick.new_range(0, 0)
  local fails_below
  if ranking and ranking.measure == query.measure then
    fails_below = ranking.fails_below
    if fails_below and range.most < fails_below then
      query.is_repeated = true
      charge(plan.budget, 100)
      return nil
    end
    local p = search_ranking(plan, ranking, query)
    if p or query.gave_up then
      return p
    end
  end
  local by_gap, gaps = group_by_gap(plan, holdings, query)
  ranking = { by_gap = by_gap, gaps = gaps, measure = query.measure, fails_below = fails_below }
  holdings.rankings[query.to] = ranking
  local p = search_ranking(plan, ranking, query)
  if not (p or query.gave_up or query.fallback) then
    ranking.fails_below = range.above
  end
  return p
end

---Searches the current slice, in descending order of the topics' gaps.
---@type fun(plan: engine.Plan, query: engine.Query): engine.Partition?
function pick.by_topic(plan, query)
  local holdings = model.holdings(plan, query.from)
  if query.measure and #holdings.entries > MANY then
    return search_many(plan, holdings, query) or query.fallback
  end
  local by_gap, gaps = group_by_gap(plan, holdings, query)
  for i = #gaps, 1, -1 do
    for entry in search.rotate(plan, by_gap[gaps[i]]) do
      local p = pick.in_topic(plan, entry, query)
      if p or query.gave_up then
        return p or query.fallback
      end
    end
  end
  return query.fallback
end

---@type fun(plan: engine.Plan, m: engine.Member, in_slice: boolean?): engine.LightList
local function list_lightest(plan, m, in_slice)
  local metric = plan.options.metric
  if in_slice then
    local holdings = model.holdings(plan, m)
    holdings.lightest = holdings.lightest or plan.cluster:lightest(m.id, metric, plan.slice, plan.slices)
    return holdings.lightest
  elseif not plan.lightest[m] then
    plan.lightest[m] = plan.cluster:lightest(m.id, metric)
    charge(plan.budget, 500 + math.min(4 * (m.singles + m.replicas), budget.ALLOWANCE / 10))
  end
  return plan.lightest[m]
end

---Searches the partitions with a load of at most `limit`, lightest first. Returns one or nil, and true if no other
---partition is light enough. The next search for the same two members continues where this one has ended.
---@type fun(plan: engine.Plan, query: engine.Query, limit: number, in_slice: boolean?): engine.Partition?, boolean?
function pick.light(plan, query, limit, in_slice)
  local lightest = list_lightest(plan, query.from, in_slice)
  local next_for = lightest.next_for or {}
  lightest.next_for = next_for
  for i = next_for[query.to] or 1, #lightest do
    local at = lightest[i]
    next_for[query.to] = i
    if at.load > limit then
      return query.fallback, true
    end
    local p = model.partition(plan, at.topic, at.partition)
    charge(plan.budget, 40)
    if (p.counter == "replicas") == query.replicated and is_movable(plan, p, query) then
      return p
    end
  end
  return nil
end

return pick
