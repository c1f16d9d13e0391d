--!veena 2
-- Predicts which moves of shards the core will start.
--
-- The core gives each topic a few slots, and goes through the intents in order. It *puts off* a move that finds no
-- slot, and still starts later ones of other topics. That is harmless for a single move, which a later pass plans
-- again. But a change that starts in part, or that counts on a move which was put off, can make the balance worse. The
-- next pass would then undo it, and the shards would restart for ever.

local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"

local pacing = {}

---A result of cluster:pacing.
---@class engine.PacedSlots
---@field total integer
---@field free integer

---@class engine.Pacing
---@field group engine.PacedSlots the limit on all topics together
---@field topics table<string, engine.PacedSlots>
---@field counted integer how many of the plan's intents have taken their slots
---@field awaits_arrival table<engine.Member, boolean> the model shows a shard on it that will not come in this pass
---@field awaits_departure table<engine.Member, boolean> the model lacks a shard that will not leave it in this pass

---@type fun(plan: engine.Plan, record: engine.Pacing, topic: string): engine.PacedSlots
local function read_topic(plan, record, topic)
  if not record.topics[topic] then
    record.topics[topic] = plan.cluster:pacing(topic)
  end
  return record.topics[topic]
end

---@type fun(record: engine.Pacing, from: engine.Member?, to: engine.Member)
local function put_off(record, from, to)
  record.awaits_arrival[to] = true
  if from then
    record.awaits_departure[from] = true
  end
end

---@type fun(plan: engine.Plan, record: engine.Pacing, intent: engine.Intent)
local function count_move(plan, record, intent)
  local topic = read_topic(plan, record, intent.topic)
  local from = model.partition(plan, intent.topic, intent.partition).leader
  local has_slot = topic.free > 0 and record.group.free > 0
  if not has_slot then
    put_off(record, from, plan.by_id[intent.to])
  end
  -- A worker that stops is shown as draining. Its shards do not wait for a slot, but hold one.
  if has_slot or from and from.draining and plan.cluster:member(from.id).stopping then
    topic.free = topic.free - 1
    record.group.free = record.group.free - 1
  end
end

---Returns the slots as the intents so far leave them.
---@type fun(plan: engine.Plan): engine.Pacing
local function read(plan)
  local record = plan.slots.pacing
  if not record then
    record = { group = plan.slots.group, topics = {}, counted = 0, awaits_arrival = {}, awaits_departure = {} }
    plan.slots.pacing = record
  end
  local intents = plan.intents
  for i = record.counted + 1, #intents do
    if intents[i].to then
      count_move(plan, record, intents[i])
    end
  end
  record.counted = #intents
  return record
end

---Counts the moves that get a slot: of those that are `free` now, or of the `total` once nothing else moves.
---@type fun(plan: engine.Plan, record: engine.Pacing, moves: { p: engine.Partition }[], field: "free"|"total"): integer
local function count_starts(plan, record, moves, field)
  local taken = {}
  local count = 0
  for _, move in ipairs(moves) do
    local topic = move.p.topic
    taken[topic] = (taken[topic] or 0) + 1
    if taken[topic] <= read_topic(plan, record, topic)[field] and count < record.group[field] then
      count = count + 1
    end
  end
  return count
end

---A shard that has yet to arrive makes the source look fuller than it is, and one that has yet to leave makes the
---target look emptier.
---@type fun(record: engine.Pacing, moves: engine.Move[]): boolean
local function depends_on_put_off(record, moves)
  for _, move in ipairs(moves) do
    if record.awaits_arrival[move.from] or record.awaits_departure[move.to] then
      return true
    end
  end
  return false
end

---Returns the shards that the worker has or is getting, for each unit of its weight. Unlike the model, this includes
---those that are leaving it.
---@type fun(plan: engine.Plan, m: engine.Member): number
local function measure_fullness(plan, m)
  return (plan.cluster:counts(m.id).owned + (plan.slots.incoming[m] or 0)) / m.weight
end

---A shard can start on a worker before those that are leaving that worker have stopped. So a worker that is giving up
---shards looks emptier than it is. If it is really as full as the source, a move for the balance must wait.
---@type fun(plan: engine.Plan, change: engine.Change): boolean
local function overfills_target(plan, change)
  local move = change.moves[1]
  local is_single = not (change.moves[2] or change.follows)
  if not (is_single and change.cause.kind == "balance" and move.from) then
    return false
  end
  local leaving = (plan.slots.copies[move.to] or 0) - (plan.slots.incoming[move.to] or 0)
  return leaving > 0 and measure_fullness(plan, move.to) >= measure_fullness(plan, move.from)
end

---Returns what keeps both halves of an exchange from starting in this pass, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, q: engine.Partition): engine.Obstacle?
function pacing.refuse_exchange(plan, p, q)
  local record = read(plan)
  local halves = { { p = p }, { p = q } }
  if count_starts(plan, record, halves, "free") == 2 then
    return nil
  elseif count_starts(plan, record, halves, "total") == 2 then
    return obstacles.IN_FLIGHT
  end
  return obstacles.PACING
end

---Returns true if the core would start the change, but not as it was planned, or before its target has space.
---
---A change that can never start whole is not held back. The searches for balance propose none. A shard's return in
---exchange for another does start in two steps, which cannot repeat, because a shard returns only once.
---@type fun(plan: engine.Plan, change: engine.Change): boolean
function pacing.must_defer(plan, change)
  local record = read(plan)
  local moves = change.moves
  local starts = count_starts(plan, record, moves, "free")
  local is_split = starts < #moves and count_starts(plan, record, moves, "total") == #moves
  if starts == 0 or not (is_split or depends_on_put_off(record, moves) or overfills_target(plan, change)) then
    return false
  end
  for _, move in ipairs(moves) do
    put_off(record, move.from, move.to)
  end
  return true
end

return pacing
