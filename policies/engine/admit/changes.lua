--!veena 2
-- Admits the changes that the searches propose. Each is applied to the model whole, and becomes intents unless the
-- slots defer it, a rule holds it back, or it waits for a round. The caller has consulted objections.lua.

local model = require "engine.read.model"
local objections = require "engine.search.objections"
local rounds = require "engine.admit.rounds"
local slots = require "engine.admit.slots"

local changes = {}

---@class engine.Move
---@field p engine.Partition
---@field from? engine.Member nil for an additional replica
---@field to engine.Member
---@field reason? string

---Moves that start together or not at all: a single one, an exchange, or a group.
---@class engine.Change
---@field cause engine.Cause
---@field moves engine.Move[]
---@field follows? engine.Change for the partner of an urgent move, that move
---@field list? any the list of needs that it comes from
---@field is_deferred? boolean
---@field refusal? engine.Refusal a rule holds it back

---Adds an intent that takes no move slot, such as an abort or the removal of a replica.
---@type fun(plan: engine.Plan, p: engine.Partition, intent: engine.Intent, cause: engine.Cause?)
function changes.emit(plan, p, intent, cause)
  intent.topic = p.topic
  intent.partition = p.partition
  intent.goal = cause and cause.label or plan.goal and plan.goal.name
  p.busy = true
  plan.intents[#plan.intents + 1] = intent
end

---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause)
local function start(plan, move, cause)
  local intent = { to = move.to.id, reason = move.reason, cause = cause.kind, from = nil, topic = nil, partition = nil,
    goal = nil }
  if move.from and move.p.record.replicas then
    intent.from = move.from.id
  end
  changes.emit(plan, move.p, intent, cause)
  slots.start(plan, move, cause)
  if plan.held then
    require("engine.hooks.rule_calls").add_move(plan, move, cause.kind, intent.goal)
  end
end

---Starts the change, defers it or holds it. A change that has `is_deferred` set already is not put to the slots again.
---@type fun(plan: engine.Plan, change: engine.Change)
function changes.admit(plan, change)
  if plan.held and not (change.refusal or change.cause.overrides_rules) then
    change.refusal = require("engine.admit.held").refuse(plan, change.moves, change.cause)
  end
  local awaits_round = not change.refusal and rounds.holds(plan, change.moves)
  if change.refusal then
    require("engine.admit.held").add_change(plan, change)
  elseif change.is_deferred == nil and not awaits_round then
    change.is_deferred = slots.must_defer(plan, change)
  end
  local moves = change.moves
  for i = 1, #moves do
    local move = moves[i]
    local p = move.p
    local to = move.to
    p.busy = true
    if awaits_round then
      slots.occupy(plan, p, 1)
    elseif change.is_deferred and not change.refusal then
      slots.defer(plan, move, change.cause)
    elseif not change.refusal then
      start(plan, move, change.cause)
    end
    model.shift(p, move.from, to)
    if to.peak then
      to.peak = to.peak + p.bytes
    end
  end
end

---@type fun(plan: engine.Plan, move: engine.Move): engine.Move[]
local function list_partner_moves(plan, move)
  local moves = {}
  if plan.groups and move.from then
    local reason = ("together with %s/%d"):format(move.p.topic, move.p.partition)
    for i, q in ipairs(require("engine.goals.groups").list_partners(plan, move.p, move.from, move.to)) do
      moves[i] = { p = q, from = move.from, to = move.to, reason = reason }
    end
  end
  return moves
end

---After an admitted move, moves those of its partners that can go. The others follow in a later pass.
---@type fun(plan: engine.Plan, change: engine.Change, need_of: table<engine.Partition, engine.Need>?)
function changes.add_partners(plan, change, need_of)
  for _, move in ipairs(list_partner_moves(plan, change.moves[1])) do
    local need = need_of and need_of[move.p]
    local can_go = slots.free(plan) > 0 and not objections.immovable(plan, move.p, move.from, need)
      and not objections.to_move(plan, move.p, move.from, move.to, nil, need, true)
    if can_go then
      changes.admit(plan, { cause = change.cause, moves = { move }, follows = change, list = change.list,
        is_deferred = change.is_deferred or nil, refusal = change.refusal })
    end
  end
end

---Plans a move, and those of the partitions that stay together with it. `need_of` has the needs of the step, if any.
---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, need_of: table<engine.Partition, engine.Need>?)
function changes.move(plan, move, cause, need_of)
  local change = { cause = cause, moves = { move }, list = need_of and need_of[move.p].list, is_deferred = nil }
  if not plan.groups then
    changes.admit(plan, change)
  elseif cause.waits_for.partners then
    local partner_moves = list_partner_moves(plan, move)
    table.move(partner_moves, 1, #partner_moves, 2, change.moves)
    changes.admit(plan, change)
  else
    changes.admit(plan, change)
    changes.add_partners(plan, change, need_of)
  end
end

---Stored policies recognise the second half of an exchange by these words.
---@type fun(p: engine.Partition): string
function changes.describe_second_half(p)
  return ("in exchange for %s/%d"):format(p.topic, p.partition)
end

---Plans the move, and that of `back` in the other direction.
---@type fun(plan: engine.Plan, move: engine.Move, back: engine.Partition)
function changes.exchange(plan, move, back)
  local reverse = { p = back, from = move.to, to = move.from, reason = changes.describe_second_half(move.p) }
  changes.admit(plan, { cause = plan.cause, moves = { move, reverse } })
end

---Plans the transfer of a leadership that has to leave its member. No rule is asked.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member, reason: string?)
function changes.hand_over(plan, p, to, reason)
  changes.emit(plan, p, { leader = to.id, reason = reason, topic = nil, partition = nil, goal = nil })
  model.shift_leader(plan, p, to)
  slots.take_transfer(plan)
end

---Starts all of the current goal's transfers, or holds them all. Each one's `from` is the partition's leader.
---@type fun(plan: engine.Plan, transfers: engine.Move[])
function changes.transfer_together(plan, transfers)
  local refusal = plan.held and require("engine.admit.held").refuse_transfers(plan, transfers)
  if refusal then
    require("engine.admit.held").add_transfers(plan, transfers, refusal)
    return
  elseif rounds.holds(plan, transfers) then
    for _, transfer in ipairs(transfers) do
      model.shift_leader(plan, transfer.p, transfer.to)
      slots.take_transfer(plan)
    end
    return
  end
  for _, transfer in ipairs(transfers) do
    if plan.held then
      require("engine.hooks.rule_calls").add_move(plan, transfer, "transfer", plan.goal.name)
    end
    changes.hand_over(plan, transfer.p, transfer.to, transfer.reason)
  end
end

---Plans a leadership transfer for the current goal.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member, reason: string?)
function changes.transfer(plan, p, to, reason)
  changes.transfer_together(plan, { { p = p, from = p.leader, to = to, reason = reason } })
end

---Plans that the leaders of two partitions trade their leaderships.
---@type fun(plan: engine.Plan, p: engine.Partition, back: engine.Partition, reason: string)
function changes.exchange_leaders(plan, p, back, reason)
  changes.transfer_together(plan, {
    { p = p, from = p.leader, to = back.leader, reason = reason },
    { p = back, from = back.leader, to = p.leader, reason = changes.describe_second_half(p) },
  })
end

---Aborts a move in flight.
---@type fun(plan: engine.Plan, move: engine.Move, reason: string)
function changes.abort(plan, move, reason)
  local intent = { reason = reason }
  if move.p.record.replicas then
    intent.from = move.to.id
  else
    intent.abort = true
  end
  changes.emit(plan, move.p, intent)
  if plan.held then
    require("engine.hooks.rule_calls").hide_moves(plan, { move })
  end
end

return changes
