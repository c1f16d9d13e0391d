--!veena 2
-- All of the engine's limits on changes:
--
--   max_moves      moves in flight
--   max_transfers  leadership transfers in one pass
--   max_bytes      bytes of the moves in flight
--   member share   moves to or from one member, so that a broker which copies nothing leaves slots for the others
--   repairs        no move for balance to the target of a repair, whose bandwidth it would take
--
-- A limit acts in one of two ways. The first three *refuse* a change, and the search looks for another one. The last
-- two *defer* it: the change counts as made, but does not start in this pass. Use that for a limit which depends on
-- the target, because any other target would be a worse choice, and cost a second move later.
--
-- Any further limit is a rule of the policy; see held.lua.
-- A repair displaces other moves for max_moves, the member share and the rules; see displacement.lua.
--
-- The core checks max_moves and max_transfers again, and paces the moves of shards, whatever a policy plans.
-- pacing.lua keeps that from breaking up a change.

local fleet = require "engine.read.fleet"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"

local slots = {}

local DEFERRED_MAX <const> = 256 -- moves that wait for a repair without keeping a slot; each costs a search

---@class engine.Slots
---@field moves integer the free move slots, which is negative if max_moves was lowered
---@field transfers integer the free slots for leadership transfers
---@field bytes number the size of the moves in flight, planned and deferred
---@field moving integer the number of those moves, and of replacements that await their handover
---@field deferred engine.Move[] those of them that are deferred
---@field leaving_bytes table<engine.Member, number> the size of the replicas that start to leave each member
---@field restoring integer the repairs of lost replicas that start
---@field is_reserved? boolean a deferred or displacing move needs the slots that become free
---@field member_share number
---@field copies table<engine.Member, integer> the copies in flight to or from each member
---@field incoming table<engine.Member, integer> those to each member
---@field is_repairing table<engine.Member, boolean> the targets of the repairs among those
---@field optional engine.OptionalMove[] the moves for the layout and for balance
---@field needed engine.OptionalMove[] the other moves that a partition which rejects writes may displace
---@field group? engine.PacedSlots the core's limit on the moves of a group of workers; nil for brokers
---@field pacing? engine.Pacing

---A move in flight that a repair may abort to get its slot.
---@class engine.OptionalMove: engine.Move
---@field done number how far it has come

---@type fun(plan: engine.Plan): engine.Slots
function slots.new(plan)
  local max_moves = plan.cluster:setting("max_moves")
  local transfers = 0
  if max_moves > 0 then
    transfers = plan.cluster:setting("max_transfers")
  end
  local member_share = math.huge
  if #plan.members > 2 then
    member_share = math.max(1, max_moves * 3 // 4)
  end
  return { moves = max_moves, transfers = transfers, bytes = 0, moving = 0, deferred = {}, leaving_bytes = {},
    restoring = 0, member_share = member_share, copies = {}, incoming = {}, is_repairing = {}, optional = {},
    needed = {}, group = plan.cluster:pacing() }
end

---Returns the free slots for the kind of change that the current step plans.
---@type fun(plan: engine.Plan): integer
function slots.free(plan)
  if plan.plans_transfers then
    return plan.slots.transfers
  end
  return plan.slots.moves
end

-- ---- limits that refuse ----

---Returns true if that many bytes cannot start to move now. What is larger than the limit moves alone.
---@type fun(plan: engine.Plan, bytes: number): boolean
function slots.lacks_bytes(plan, bytes)
  local limit = plan.options.max_bytes
  local used = plan.slots.bytes
  return limit > 0 and used > 0 and used + bytes > limit
end

---Returns the limit that refuses a change of `count` moves or transfers, or nil.
---@type fun(plan: engine.Plan, count: integer): engine.Obstacle?
function slots.refuse_count(plan, count)
  if slots.free(plan) >= count then
    return nil
  elseif plan.plans_transfers then
    return obstacles.MAX_TRANSFERS
  end
  return obstacles.MAX_MOVES
end

---Returns an obstacle if the core would not start the moves of both shards, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, q: engine.Partition): engine.Obstacle?
function slots.refuse_unpaced(plan, p, q)
  return plan.slots.group and require("engine.admit.pacing").refuse_exchange(plan, p, q)
end

---Returns the limit that refuses the exchange of two partitions, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, q: engine.Partition): engine.Obstacle?
function slots.refuse_exchange(plan, p, q)
  local limit = plan.options.max_bytes
  local obstacle = slots.refuse_count(plan, 2)
  if not obstacle and limit > 0 and plan.slots.bytes + p.bytes + q.bytes > limit then
    return obstacles.MAX_BYTES
  end
  return obstacle or slots.refuse_unpaced(plan, p, q)
end

---Counts the bytes of half an exchange during the search for the other half. A negative number releases them.
---@type fun(plan: engine.Plan, bytes: number)
function slots.hold_bytes(plan, bytes)
  plan.slots.bytes = plan.slots.bytes + bytes
end

-- ---- limits that defer ----

---Counts a copy that is in flight or starts now, or with -1 one that is aborted. Its data comes from the partition's
---leader, which is nil if it has none. `move.from` only loses its replica, and is nil for an additional one.
---@type fun(plan: engine.Plan, move: engine.Move, sign: integer)
local function count_copy(plan, move, sign)
  local copies = plan.slots.copies
  local source = move.p.leader
  copies[move.to] = (copies[move.to] or 0) + sign
  plan.slots.incoming[move.to] = (plan.slots.incoming[move.to] or 0) + sign
  if source then
    copies[source] = (copies[source] or 0) + sign
  end
end

---Returns the target or the source of the move, if that member already has its share of the move slots.
---@type fun(plan: engine.Plan, move: engine.Move): engine.Member?
local function find_saturated(plan, move)
  local copies = plan.slots.copies
  local share = plan.slots.member_share
  if (copies[move.to] or 0) >= share then
    return move.to
  elseif (copies[move.p.leader] or 0) >= share then
    return move.p.leader
  end
  return nil
end

---Both members count, so that neither half of an exchange goes to the target of a repair.
---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, is_exchange: boolean): boolean
local function awaits_repair(plan, move, cause, is_exchange)
  local is_repairing = plan.slots.is_repairing
  return cause.kind == "balance" and (is_repairing[move.to] or is_exchange and is_repairing[move.from]) == true
end

---Returns true if the change must wait for a later pass. All its moves start together or wait together.
---@type fun(plan: engine.Plan, change: engine.Change): boolean
function slots.must_defer(plan, change)
  if plan.slots.group and not change.cause.is_urgent and require("engine.admit.pacing").must_defer(plan, change) then
    return true
  elseif awaits_repair(plan, change.moves[1], change.cause, change.moves[2] ~= nil) then
    return true
  end
  -- Only the first move counts against the member share. Otherwise a group that is larger than the share, or the
  -- partners of a repair, could never follow it.
  return not change.follows and find_saturated(plan, change.moves[1]) ~= nil
end

-- ---- taking slots ----

---Takes a slot for a copy of the partition, whether it is in flight, is aborted in this pass, starts or is deferred.
---With -1, it frees the slot of a move that only counted as made.
---@type fun(plan: engine.Plan, p: engine.Partition, sign: integer)
function slots.occupy(plan, p, sign)
  local record = plan.slots
  record.moves = record.moves - sign
  record.moving = record.moving + sign
  record.bytes = record.bytes + sign * p.bytes
end

---Counts a move in flight that continues. If a repair may displace it, `list` says which kind it is, and `done` how
---far it has come.
---@type fun(plan: engine.Plan, move: engine.Move, list: "optional"|"needed"|nil, done: number)
function slots.continue(plan, move, list, done)
  count_copy(plan, move, 1)
  if list then
    table.insert(plan.slots[list], { p = move.p, from = move.from, to = move.to, done = done })
  end
end

---Counts a replacement that has caught up, but has yet to be completed. It needs no slot.
---@type fun(plan: engine.Plan)
function slots.await_handover(plan)
  plan.slots.moving = plan.slots.moving + 1
end

---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause)
function slots.start(plan, move, cause)
  local record = plan.slots
  slots.occupy(plan, move.p, 1)
  count_copy(plan, move, 1)
  if cause.kind == "repair" then
    record.is_repairing[move.to] = true
  end
  if move.from then
    record.leaving_bytes[move.from] = (record.leaving_bytes[move.from] or 0) + move.p.bytes
  elseif cause.kind == "repair" then
    record.restoring = record.restoring + 1
  end
end

---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause)
function slots.defer(plan, move, cause)
  local record = plan.slots
  slots.occupy(plan, move.p, 1)
  table.insert(record.deferred, move)
  local is_for_repair = awaits_repair(plan, move, cause, true)
  local obstacle = obstacles.MEMBER_SHARE
  if is_for_repair then
    obstacle = obstacles.REPAIR
  elseif record.group and not find_saturated(plan, move) then
    obstacle = obstacles.IN_FLIGHT
  end
  outcome.postpone(plan, move.p, cause.kind, obstacle)
  record.is_reserved = true
  if cause.is_urgent then
    record.moves = record.moves + 1 -- Other urgent moves may use the slot.
  elseif is_for_repair and #record.deferred <= DEFERRED_MAX then -- Other members may, while the repair lasts.
    record.moves = record.moves + 1
    record.bytes = record.bytes - move.p.bytes
  end
end

---A transfer that is not planned by a step for transfers, such as a handover, also takes a move slot in this pass.
---@type fun(plan: engine.Plan)
function slots.take_transfer(plan)
  local record = plan.slots
  record.transfers = record.transfers - 1
  if not plan.plans_transfers then
    record.moves = record.moves - 1
  end
end

---Gives back the move slot of a handover. A rule that empties a member would otherwise be slower than a drain,
---whose leaderships the core transfers without a slot.
---@type fun(plan: engine.Plan)
function slots.refund_move(plan)
  plan.slots.moves = plan.slots.moves + 1
end

---Keeps the later steps from taking what a repair is waiting for.
---@type fun(plan: engine.Plan)
function slots.reserve(plan)
  plan.slots.is_reserved = true
end

---Leaves no move slot to the later steps of the pass.
---@type fun(plan: engine.Plan)
function slots.close(plan)
  plan.slots.moves = math.min(plan.slots.moves, 0)
end

---Returns true if a queue has enough drafts that copy from one member. Further ones could only be deferred.
---@type fun(plan: engine.Plan, drafts: integer): boolean
function slots.exceeds_share(plan, drafts)
  return drafts > plan.slots.member_share
end

-- ---- giving up slots ----

---Returns true if the move could start once the `aborted` ones have ended.
---@type fun(plan: engine.Plan, move: engine.Move, aborted: engine.Move[]): boolean
function slots.would_fit(plan, move, aborted)
  for _, other in ipairs(aborted) do
    count_copy(plan, other, -1)
  end
  local fits = plan.slots.moves + #aborted > 0 and not find_saturated(plan, move)
  for _, other in ipairs(aborted) do
    count_copy(plan, other, 1)
  end
  return fits
end

---Stops counting the `aborted` moves, and makes sure that one slot is free. The others become free in the next pass.
---@type fun(plan: engine.Plan, aborted: engine.Move[])
function slots.give_up(plan, aborted)
  local record = plan.slots
  for _, other in ipairs(aborted) do
    if not fleet.remove(record.optional, other) then
      fleet.remove(record.needed, other)
    end
    count_copy(plan, other, -1)
  end
  record.moves = math.max(record.moves, 1)
  record.is_reserved = true
end

---Keeps a slot and its members' shares for a move that starts in the next pass.
---@type fun(plan: engine.Plan, move: engine.Move, had_slot: boolean)
function slots.earmark(plan, move, had_slot)
  count_copy(plan, move, 1)
  if not had_slot then
    plan.slots.moves = 0
  end
end

return slots
