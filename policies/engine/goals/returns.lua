--!veena 2
-- The goal that returns a shard to the worker that it had to leave, once that worker has come back.
--
-- The view names a former owner only while it is registered, so nothing here ever waits for one.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local pick = require "engine.search.pick"
local search = require "engine.search.search"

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

---A return stops the shard a second time, which only a better balance is worth.
---@type fun(plan: engine.Plan, move: engine.Move): boolean
local function evens_out(plan, move)
  local from = assert(move.from)
  if fleet.narrows(from, move.to, "singles") or pick.topic_gap(plan, move.p.topic, from, move.to) > 1 then
    return true
  end
  for _, goal in ipairs(plan.goals) do
    if goal.is_evened_by and goal.is_evened_by(move.p, from, move.to) then
      return true
    end
  end
  return false
end

---One return can make space for another, so this repeats until no more is permitted.
---@type fun(plan: engine.Plan, shards: engine.PartitionName[])
local function move_home(plan, shards)
  repeat
    local moving = plan.slots.moving
    for at in search.rotate(plan, shards) do
      local move = find_return(plan, at)
      if move and plan.slots.moves > 0 and evens_out(plan, move)
        and not objections.to_move(plan, move.p, move.from, move.to) then
        changes.move(plan, move, plan.cause)
      end
    end
  until plan.slots.moving == moving or not search.is_open(plan)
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
  function goal.return_shards() move_home(plan, shards) end
end

return returns
