--!veena 2
-- Finds a replica that can move between two given members. It takes the topic in which the two differ most, which
-- spreads topics without additional moves.

local budget = require "engine.budget"
local model = require "engine.model"
local objections = require "engine.objections"
local obstacles = require "engine.obstacles"
local search = require "engine.search"

local pick = {}

---What the caller is looking for, and what the search has met on its way.
---@class engine.Query
---@field from engine.Member
---@field to engine.Member
---@field fits? fun(p: engine.Partition): any
---@field replicated? boolean only replicated partitions, or only the others
---@field least_gap? number skip the topics whose pick.topic_gap is lower
---@field looks? integer examine only this many partitions, in no order
---@field reserve? number the work to leave
---@field measure? engine.Measure a later query with the same measure may continue this one
---@field obstacle? engine.Obstacle
---@field fallback? engine.Partition one that could move, but should stay if another can go
---@field gave_up? boolean

---@class engine.LastSearch
---@field entries fun(): engine.Holding the rest of the topics that had the widest gap
---@field gap number
---@field measure? engine.Measure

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
    return false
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
  local count = #entry
  local first = count
  local start = 0
  if entry.replicated then
    first = 0
    start = (plan.seed + #plan.intents) * 0x9e3779b97f4a7c15 >> 34
  elseif query.looks then
    start = plan.seed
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

---Continues among the topics that were best in the last search for this pair, which saves ranking them all again.
---@type fun(plan: engine.Plan, holdings: engine.Holdings, query: engine.Query): engine.Partition?
local function resume(plan, holdings, query)
  local last = holdings.last_searches and holdings.last_searches[query.to]
  if not (last and query.measure and last.measure == query.measure) then
    return nil
  end
  for entry in last.entries do
    charge(plan.budget, 100)
    local p = pick.topic_gap(plan, entry.topic, query.from, query.to) >= last.gap and pick.in_topic(plan, entry, query)
    if p then
      return p
    elseif query.gave_up then
      break
    end
  end
  return nil
end

---Groups the topics by pick.topic_gap. Returns the groups, and the gaps in ascending order.
---@type fun(plan: engine.Plan, entries: engine.Holding[], query: engine.Query): table, number[]
local function group_by_gap(plan, entries, query)
  local from = query.from
  local to = query.to
  local held_by_target = model.holdings(plan, to).by_topic
  local replicated = query.replicated
  local least_gap = query.least_gap or -math.huge
  local is_ordered = not query.looks
  local by_gap = {}
  local gaps = {}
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
      local group = by_gap[gap]
      if group then
        group[#group + 1] = entry
      elseif gap >= least_gap then
        by_gap[gap] = { entry }
        gaps[#gaps + 1] = gap
      end
    end
  end
  table.sort(gaps)
  return by_gap, gaps
end

---Searches the current slice, in descending order of the topics' gaps.
---@type fun(plan: engine.Plan, query: engine.Query): engine.Partition?
function pick.by_topic(plan, query)
  local holdings = model.holdings(plan, query.from)
  local has_many = #holdings.entries > MANY
  local resumed = has_many and resume(plan, holdings, query)
  if resumed then
    return resumed
  end
  local by_gap, gaps = group_by_gap(plan, holdings.entries, query)
  for i = #gaps, 1, -1 do
    local entries = search.rotate(plan, by_gap[gaps[i]])
    if has_many then
      holdings.last_searches = holdings.last_searches or {}
      holdings.last_searches[query.to] = { entries = entries, gap = gaps[i], measure = query.measure }
    end
    for entry in entries do
      local p = pick.in_topic(plan, entry, query)
      if p or query.gave_up then
        return p or query.fallback
      end
    end
  end
  return query.fallback
end

---@type fun(plan: engine.Plan, m: engine.Member, in_slice: boolean?): engine.LightPartition[]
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
---partition is light enough.
---@type fun(plan: engine.Plan, query: engine.Query, limit: number, in_slice: boolean?): engine.Partition?, boolean?
function pick.light(plan, query, limit, in_slice)
  local lightest = list_lightest(plan, query.from, in_slice)
  for i = 1, #lightest do
    local at = lightest[i]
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
