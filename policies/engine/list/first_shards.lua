--!veena 2
-- Sends one shard to each new worker to which the other steps have sent none.
--
-- A worker is ready only once a shard has run on it, so that a rollout stops at a bad release. This move therefore
-- waits for no rule, cooldown or goal, and obeys only `forbids` and pins. The core lists the workers and the shards.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local objections = require "engine.search.objections"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"

local first_shards = {}

---@class engine.Offer: engine.PartitionName
---@field rank? integer 1 if it is healthy, 2 if it has recently failed, 3 if it is offline; nil if it must stay for now

---@class engine.Offers
---@field shards engine.Offer[]
---@field kept integer the shards that each worker keeps

local CAUSE = causes.BY_NAME.first_shard
local GOAL = { name = CAUSE.label }
local CHOICES <const> = 200 -- permitted shards to compare for one worker

---Returns true if the shard can never move to the worker. A hook that fails shows nothing.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): boolean
local function is_forbidden(plan, p, to)
  if p.record.pinned then
    return true
  end
  for _, goal in ipairs(plan.rules) do
    if goal.forbids(plan, p, to, p.leader) then
      return not p.errors
    end
  end
  return false
end

---@type fun(plan: engine.Plan, move: engine.Move, kept: integer): boolean
local function may_start(plan, move, kept)
  local from = move.from
  if not from or from == move.to or from.singles <= kept then
    return false
  end
  local need = needs.new(move.p, from, CAUSE, "")
  need.waived.load_reports = true
  return not (objections.immovable(plan, move.p, from, need)
    or objections.to_move(plan, move.p, from, move.to, nil, need))
end

---@type fun(plan: engine.Plan, move: engine.Move): boolean
local function is_held(plan, move)
  local cooldown_s = plan.options.cooldown_s
  if cooldown_s > 0 and clock.is_recent(plan, move.p.record.moved_at, cooldown_s) then
    return true
  end
  return plan.held ~= nil and require("engine.admit.held").refuse(plan, { move }, CAUSE) ~= nil
end

---Returns the move of the healthiest shard. Among equals, it prefers one that nothing holds, and then one from the
---fullest worker. The second result is true if every shard is forbidden.
---@type fun(plan: engine.Plan, offers: engine.Offers, to: engine.Member): engine.Move?, boolean
local function choose(plan, offers, to)
  local count = #offers.shards
  local start = count > CHOICES and clock.seed(plan) or 0
  local best
  local best_score = math.huge
  local choices = 0
  local is_barred = count > 0
  for i = 1, count do
    if choices == CHOICES or plan.budget.work <= 0 and (best or budget.is_pass_spent(plan.budget)) then
      return best, false
    elseif plan.budget.work <= 0 then
      search.renew(plan)
    end
    local offer = offers.shards[(start + i) % count + 1]
    local p = model.partition(plan, offer.topic, offer.partition)
    if not is_forbidden(plan, p, to) then
      is_barred = false
      local move = { p = p, from = p.leader, to = to, reason = to.id .. " needs a first shard to become ready" }
      if offer.rank and may_start(plan, move, offers.kept) then
        local score = 4 * offer.rank + 1 / p.leader.singles
        if score < best_score and is_held(plan, move) then
          score = score + 2
        end
        if score < best_score then
          best = move
          best_score = score
        end
        choices = choices + 1
      end
    end
  end
  return best, is_barred
end

---Keeps the goals from taking a first shard away again while it starts.
---@type fun(plan: engine.Plan, is_starting: table<string, boolean>)
function first_shards.protect(plan, is_starting)
  for _, m in ipairs(plan.members) do
    if is_starting[m.id] then
      for record in plan.cluster:owned(m.id) do
        model.partition(plan, record.topic, record.partition, record).busy = true
      end
    end
  end
end

---Keeps the goals from moving shards that do not run, and returns those that were free to move. A new worker would get
---them, and a shard that hangs at its start would keep it unready. Or one would go back to where it has just failed.
---@type fun(plan: engine.Plan, unfit: engine.PartitionName[]): engine.Partition[]
function first_shards.hold_back(plan, unfit)
  local held = {}
  for _, name in ipairs(unfit) do
    local p = model.partition(plan, name.topic, name.partition)
    if not p.busy then
      p.busy = true
      table.insert(held, p)
    end
  end
  return held
end

---`owned` has the workers that need a first shard, each with its number of shards before this pass.
---@type fun(plan: engine.Plan, owned: table<string, integer>)
function first_shards.send(plan, owned)
  local shards, kept = plan.cluster:engine_offered_shards()
  local offers = { shards = shards, kept = kept }
  local planned = #plan.intents
  for _, p in ipairs(plan.unfit or {}) do
    p.busy = false -- An offline shard is the last choice.
  end
  plan.goal = GOAL
  plan.position = 1
  plan.cause = CAUSE
  search.renew(plan)
  if plan.held then
    require("engine.admit.held").begin_step(plan)
  end
  for _, m in ipairs(plan.eligible) do
    if owned[m.id] and m.has_zero_weight then
      plan.cluster:engine_note_barred(m.id)
    elseif owned[m.id] and m.singles <= owned[m.id] and plan.slots.moves > 0 then
      local move, is_barred = choose(plan, offers, m)
      if move then
        changes.move(plan, move, CAUSE)
      elseif is_barred then
        plan.cluster:engine_note_barred(m.id)
      end
    end
  end
  if #plan.intents > planned then
    outcome.count_changes(plan, #plan.intents - planned)
  end
end

return first_shards
