--!veena 2
-- The goal that returns a shard to the worker that it had to leave, once that worker has come back.
--
-- The view names a former owner only while it is registered, so nothing here ever waits for one.

local budget = require "engine.budget"
local changes = require "engine.changes"
local model = require "engine.model"
local objections = require "engine.objections"
local search = require "engine.search"
local slots = require "engine.slots"

local returns = {}

---Returns the shard's move to its former owner, if nothing but a goal could keep it from returning.
---@type fun(plan: engine.Plan, at: engine.PartitionName): engine.Move?
local function find_return(plan, at)
  local p = model.find(plan, at.topic, at.partition)
  budget.charge(plan.budget, 60)
  if not p then
    return nil
  end
  local from = p.leader
  local home = p.former_owner
  if from and home and from.eligible and home.eligible and home.responsive
    and not objections.immovable(plan, p, from) then
    return { p = p, from = from, to = home, reason = home.id .. " has come back, and had this shard before" }
  end
  return nil
end

---One return can make space for another, so this repeats until no more is permitted.
---@type fun(plan: engine.Plan, shards: engine.PartitionName[])
local function move_home(plan, shards)
  repeat
    local moving = plan.slots.moving
    for at in search.rotate(plan, shards) do
      local move = find_return(plan, at)
      if move and plan.slots.moves > 0 and not objections.to_move(plan, move.p, move.from, move.to) then
        changes.move(plan, move, plan.cause)
      end
    end
  until plan.slots.moving == moving or not search.is_open(plan)
end

---Lists the shards on a worker that are not its own.
---@type fun(plan: engine.Plan, home: engine.Member): engine.Partition[]
local function list_guests(plan, home)
  local guests = {}
  for record in plan.cluster:owned(home.id) do
    if plan.budget.work <= 0 then
      break
    elseif record.former_owner_id ~= home.id then
      table.insert(guests, model.partition(plan, record.topic, record.partition, record))
    end
    budget.charge(plan.budget, 100)
  end
  return guests
end

---Prefers a guest for which the exchange is a return too.
---@type fun(plan: engine.Plan, guests: engine.Partition[], move: engine.Move): engine.Partition?
local function choose_guest(plan, guests, move)
  local from = assert(move.from)
  local home = move.to
  local chosen
  for _, q in ipairs(guests) do
    local is_better = not chosen or q.former_owner == from and chosen.former_owner ~= from
    budget.charge(plan.budget, 20)
    if is_better and q.topic == move.p.topic and not objections.immovable(plan, q, home)
      and not objections.to_move(plan, move.p, from, home, q)
      and not objections.to_move(plan, q, home, from, move.p) then
      chosen = q
    end
  end
  return chosen
end

---A worker may already have its share, of other shards than its own. An exchange keeps the balance.
---@type fun(plan: engine.Plan, shards: engine.PartitionName[])
local function exchange(plan, shards)
  local guests = {}
  for at in search.rotate(plan, shards) do
    local move = find_return(plan, at)
    if move and not slots.refuse_count(plan, 2) then
      guests[move.to] = guests[move.to] or list_guests(plan, move.to)
      local guest = choose_guest(plan, guests[move.to], move)
      if guest then
        changes.exchange(plan, move, guest)
      end
    end
  end
end

---Shards return in the rebalance, and a drain prefers their former owner as the target.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function returns.returns(plan, goal)
  local shards = plan.cluster:returning()
  plan.returns_shards = true
  if not (shards and shards[1]) then
    return
  end
  plan.pending_returns = goal
  goal.cause = "balance"
  function goal.cost(_, p, m)
    return p.former_owner and p.former_owner ~= m and 1 or 0
  end
  function goal.return_shards()
    move_home(plan, shards)
    if plan.slots.moving == 0 then
      exchange(plan, shards)
    end
  end
end

return returns
