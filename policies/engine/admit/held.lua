--!veena 2
-- Keeps the changes that a rule holds back.
--
-- A held change takes no slot. Until its step ends it counts as made, so the step goes on with other partitions, and
-- sends none of them to a worse member. Then it is undone, so that later steps do not build on it.

local budget = require "engine.budget"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local outcome = require "engine.report.outcome"
local rule_calls = require "engine.hooks.rule_calls"

local held = {}

---@class engine.Held
---@field count integer the changes that the pass has held
---@field in_list table<any, integer> the same for each list of needs, and for each step that has none
---@field moves engine.Move[] those of the current step that count as made
---@field transfers engine.Move[]
---@field earlier engine.Partition[] the partitions whose moves the earlier steps have held
---@field step engine.HeldStep

---What the current step has learnt from the rules.
---@class engine.HeldStep
---@field giving table<engine.Member, engine.Refusal> the members that a held change of the balance relieves
---@field taking table<engine.Member, engine.Refusal> those that it fills
---@field refused_pairs table<engine.Member, integer> by receiver, the donors from which the rules permit no move
---@field refused_count integer their sum
---@field substitute_work number what is left for the search for other partitions
---@field means table<engine.Measure, number>
---@field moving integer what the step has added to the slots' count
---@field closed_slots? integer the free slots that a step which has held too much must leave alone
---@field released? engine.Partition[]

held.LIST_MAX = 200 -- changes to hold from one list in a pass. The next pass starts elsewhere in that list.

local DONORS_MAX = 8           -- to try for one receiver
local PAIRS_MAX = 64           -- to try in one step
local SUBSTITUTE_WORK = 100000 -- for one pair of members, which is about a hundred partitions
local SUBSTITUTES_WORK = 10 * SUBSTITUTE_WORK

---@return engine.HeldStep
local function new_step()
  return { giving = {}, taking = {}, refused_pairs = {}, refused_count = 0, substitute_work = SUBSTITUTES_WORK,
    means = {}, moving = 0 }
end

---@type fun(plan: engine.Plan, set: engine.RuleSet)
function held.start(plan, set)
  plan.rule_calls = rule_calls.new(plan, set)
  plan.held = { count = 0, in_list = {}, moves = {}, transfers = {}, earlier = {}, step = new_step() }
end

---@type fun(plan: engine.Plan, cause: engine.Cause): string
local function name_goal(plan, cause)
  return cause.label or plan.goal.name
end

-- ---- asking ----

---A change of the balance that passes on what a held one brings, or refills what that takes, is no improvement alone.
---@type fun(plan: engine.Plan, moves: engine.Move[]): engine.Refusal?
local function find_dependency(plan, moves)
  local step = plan.held.step
  for _, move in ipairs(moves) do
    local refusal = step.taking[move.from] or step.giving[move.to]
    if refusal then
      return refusal
    end
  end
  return nil
end

---Returns the refusal of the first rule that holds back one of the moves, or nil.
---@type fun(plan: engine.Plan, moves: engine.Move[], cause: engine.Cause): engine.Refusal?
function held.refuse(plan, moves, cause)
  return find_dependency(plan, moves) or rule_calls.refuse(plan, moves, cause.kind, name_goal(plan, cause))
end

---@type fun(plan: engine.Plan, transfers: engine.Move[]): engine.Refusal?
function held.refuse_transfers(plan, transfers)
  return find_dependency(plan, transfers) or rule_calls.refuse(plan, transfers, "transfer", plan.goal.name)
end

---Returns true if the rules would permit the move once the `aborted` ones have ended.
---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, aborted: engine.Move[]): boolean
function held.permits_without(plan, move, cause, aborted)
  local moves = rule_calls.hide_moves(plan, aborted)
  local refusal = held.refuse(plan, { move }, cause)
  rule_calls.restore_moves(plan, moves)
  return refusal == nil
end

-- ---- holding ----

---Searches that come second to single moves wait while anything is moving, and must wait for held moves too.
---@type fun(plan: engine.Plan)
local function count_as_moving(plan)
  plan.slots.moving = plan.slots.moving + 1
  plan.held.step.moving = plan.held.step.moving + 1
end

---A search for balance ends when it has no slots, so this takes them away until the step ends.
---@type fun(plan: engine.Plan)
local function close_step(plan)
  local step = plan.held.step
  local field = plan.plans_transfers and "transfers" or "moves"
  step.closed_slots = (step.closed_slots or 0) + plan.slots[field]
  plan.slots[field] = 0
end

---@type fun(plan: engine.Plan, moves: engine.Move[], kind: string, refusal: engine.Refusal, list: any)
local function record(plan, moves, kind, refusal, list)
  local state = assert(plan.held)
  local step = state.step
  list = list or step
  state.count = state.count + 1
  state.in_list[list] = (state.in_list[list] or 0) + 1
  for _, move in ipairs(moves) do
    outcome.hold(plan, move, kind, refusal)
    if plan.cause.kind == "balance" then
      step.giving[move.from] = refusal
      step.taking[move.to] = refusal
    end
  end
  if list == step and state.in_list[list] >= held.LIST_MAX then
    close_step(plan)
  end
end

---@type fun(plan: engine.Plan, change: engine.Change)
function held.add_change(plan, change)
  record(plan, change.moves, change.cause.kind, change.refusal, change.list)
  for _, move in ipairs(change.moves) do
    table.insert(plan.held.moves, move)
    count_as_moving(plan)
  end
end

---Each move's `from` is the partition's leader.
---@type fun(plan: engine.Plan, transfers: engine.Move[], refusal: engine.Refusal)
function held.add_transfers(plan, transfers, refusal)
  record(plan, transfers, "transfer", refusal)
  for _, transfer in ipairs(transfers) do
    table.insert(plan.held.transfers, transfer)
    model.shift_leader(plan, transfer.p, transfer.to)
  end
end

-- ---- balancing by single moves ----

---Once a move is held, the member that it would fill stays empty. The others must not take its share, which
---they would have to pass on later. So only members above the mean give, and only those below it take.
---@type fun(plan: engine.Plan, measure: engine.Measure, from: engine.Member, to: engine.Member): boolean
function held.skips_pair(plan, measure, from, to)
  local step = plan.held.step
  if step.refused_count == 0 then
    return false
  elseif step.refused_count >= PAIRS_MAX or (step.refused_pairs[to] or 0) >= DONORS_MAX then
    return true
  end
  local field = measure.field
  local scale = measure.scale
  step.means[measure] = step.means[measure] or fleet.mean(plan.pool_of[to.pool], field, scale)
  return from[field] / from[scale] <= step.means[measure] or to[field] / to[scale] >= step.means[measure]
end

---Returns `p` if the rules let it move between the query's members, or else another partition that they do, or nil.
---@type fun(plan: engine.Plan, measure: engine.Measure, query: engine.Query, p: engine.Partition): engine.Partition?
function held.choose_permitted(plan, measure, query, p)
  local move = { p = p, from = query.from, to = query.to }
  local refusal = held.refuse(plan, { move }, plan.cause)
  if not refusal then
    return p
  end
  local step = plan.held.step
  local substitute
  if step.substitute_work > 0 then
    plan.asks_rules = true
    budget.run_apart(plan.budget, SUBSTITUTE_WORK, function()
      substitute = measure.pick{ from = query.from, to = query.to, replicated = query.replicated }
      step.substitute_work = step.substitute_work - (SUBSTITUTE_WORK - plan.budget.work)
    end)
    plan.asks_rules = nil
  end
  outcome.hold(plan, move, plan.cause.kind, refusal)
  if not substitute then
    step.refused_pairs[query.to] = (step.refused_pairs[query.to] or 0) + 1
    step.refused_count = step.refused_count + 1
    count_as_moving(plan)
  end
  return substitute
end

-- ---- between the steps ----

---A partition whose move is held stays where it is for the later goals, which might choose a worse member for it.
---But it may still change its leader, be repaired, leave a full disk, or be a new worker's first shard.
---@type fun(plan: engine.Plan)
function held.begin_step(plan)
  local state = assert(plan.held)
  state.step = new_step()
  local cause = plan.cause
  if plan.plans_transfers or cause.kind == "repair" or cause.kind == "full_disk" or cause.overrides_rules then
    state.step.released = state.earlier
    for _, p in ipairs(state.earlier) do
      p.busy = false
    end
    state.earlier = {}
  end
end

---Takes the step's held changes out of the model.
---@type fun(plan: engine.Plan)
function held.end_step(plan)
  local state = assert(plan.held)
  local step = state.step
  local slots = plan.slots
  for _, released in ipairs(step.released or {}) do
    local p = model.partition(plan, released.topic, released.partition, released.record) -- It may have been freed.
    if not p.busy then
      p.busy = true
      table.insert(state.earlier, p)
    end
  end
  for i = #state.moves, 1, -1 do
    model.take_back(state.moves[i])
    table.insert(state.earlier, state.moves[i].p)
  end
  for _, transfer in ipairs(state.transfers) do
    model.shift_leader(plan, transfer.p, transfer.from)
    transfer.p.busy = false
  end
  state.moves = {}
  state.transfers = {}
  slots.moving = slots.moving - step.moving
  if plan.plans_transfers then
    slots.transfers = slots.transfers + (step.closed_slots or 0)
  else
    slots.moves = slots.moves + (step.closed_slots or 0)
  end
end

return held
