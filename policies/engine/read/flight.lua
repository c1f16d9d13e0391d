--!veena 2
-- Reads the changes that are already in flight: counts them at their targets, aborts those that cannot finish or are
-- no longer needed, and removes the replicas that they leave over. The core aborts those that stall.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local slots = require "engine.admit.slots"
local tables = require "engine.tables"

local flight = {}

---@class engine.Flight
---@field is_copying table<engine.Partition, boolean>
---@field may_abort_repair? boolean a repair replaces a replica whose member is alive, and may stay
---@field has_drain boolean a member is draining
---@field is_leaving table<engine.Member, boolean> the draining members from which a move is in flight

---The view lists the partition at both members. The target's report may include part of it, which errs towards safety.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member?)
local function reserve(plan, p, to)
  slots.occupy(plan, p, 1)
  if to and to.bytes then
    to.bytes = to.bytes + p.bytes
  end
end

---Returns true if the move replaces a replica that works, and whose member stays.
---@type fun(move: engine.Move): boolean
local function is_optional(move)
  local from = move.from
  if not (from and from.alive) or from.draining then
    return false
  end
  local replicas = move.p.record.replicas or {}
  local position = tables.find(replicas, "id", from.id)
  return not position or replicas[position].in_sync == true
end

---Counts a move that continues. It is optional if it only improves the layout or the balance. No repair displaces the
---move of a partition that is pinned, or that needs it to accept writes again.
---@type fun(plan: engine.Plan, move: engine.Move, replica: engine.Replica?)
local function continue(plan, move, replica)
  local p = move.p
  local from = move.from
  local list
  if from and from.draining then
    plan.flight.is_leaving[from] = true
  end
  if p.leader and not p.record.pinned then
    if is_optional(move) then
      list = "optional"
    elseif not model.rejects_writes(plan, p) then
      list = "needed"
    end
  end
  local done = replica and replica.leo or p.record.progress and p.record.progress.copied_bytes
    or replica and replica.copied or 0
  slots.continue(plan, move, list, done)
  local cause = replica and replica.cause or p.record.move_cause or "unknown"
  if cause == "repair" then
    plan.slots.is_repairing[move.to] = true
  end
  if plan.held then
    require("engine.hooks.rule_calls").add_move_in_flight(plan, move, cause)
  end
end

---A draining member may receive the replica of another one while no other member could.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member?): boolean
local function is_only_place(plan, p, from, to)
  if not (p.record.replicas and from and from.draining and to and to.relieves_drains) then
    return false
  end
  for _, m in ipairs(plan.eligible) do
    if not model.holds(p, m) then
      return false
    end
  end
  return true
end

---Returns why a move must be aborted, or nil. `from_id` is nil for an additional replica.
---@type fun(plan: engine.Plan, p: engine.Partition, from_id: string?, to_id: string, why_no_source: string?): string?
local function why_aborted(plan, p, from_id, to_id, why_no_source)
  local from = plan.by_id[from_id]
  local to = plan.by_id[to_id]
  local why = not is_only_place(plan, p, from, to) and model.why_no_target(plan, to_id) or why_no_source
  if why or p.record.pinned then
    return why
  elseif from_id and to.cordoned then
    return to_id .. " is cordoned"
  end
  for _, goal in ipairs(plan.goals) do
    local objection = goal.aborts and goal.aborts(plan, p, from, to)
    if objection then
      return objection
    end
  end
  return nil
end

---Reviews the move of an unreplicated partition.
---@type fun(plan: engine.Plan, p: engine.Partition)
local function review_move(plan, p)
  local owner = p.leader
  local to = plan.by_id[p.record.target_id]
  local why = why_aborted(plan, p, p.record.owner_id, p.record.target_id, model.why_lost(owner))
  if owner then
    owner.singles = owner.singles + 1 -- The view has already subtracted it.
  end
  if why then
    model.account(p, to, -1)
    changes.emit(plan, p, { abort = true, reason = why })
  else
    model.account(p, owner, -1)
    reserve(plan, p, to)
    continue(plan, { p = p, from = owner, to = to })
  end
end

---@type fun(plan: engine.Plan, p: engine.Partition): string?
local function why_no_source(plan, p)
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    if r.in_sync and m and not model.why_lost(m) then
      return nil
    end
  end
  return "no replica is left to copy from"
end

---The model counts the old replica as gone, so its member looks empty. The balance must not fill it while the repair
---may yet be aborted.
---@type fun(plan: engine.Plan, move: engine.Move, replica: engine.Replica): string?
local function why_needless(plan, move, replica)
  local needless = require "engine.read.needless"
  if not needless.may_end(plan, move, replica) then
    return nil
  end
  plan.flight.may_abort_repair = true
  if needless.are_others_working(plan, move.p) then
    return ("the replica on %s is in sync again"):format(move.from.id)
  end
  return nil
end

---Reviews the new replicas of a replicated partition.
---@type fun(plan: engine.Plan, p: engine.Partition)
local function review_copies(plan, p)
  plan.flight.is_copying[p] = true
  for _, r in ipairs(p.record.replicas) do
    if r.coming then
      local from = plan.by_id[r.replaces]
      local to = plan.by_id[r.id]
      local why = why_aborted(plan, p, r.replaces, r.id, why_no_source(plan, p))
        or r.cause == "repair" and from and from.alive and why_needless(plan, { p = p, from = from, to = to }, r)
      reserve(plan, p, to) -- After an abort, the slot becomes free in the next pass.
      if why then
        model.account(p, to, -1)
        changes.emit(plan, p, { from = r.id, reason = why })
        return
      end
      model.account(p, from, -1)
      continue(plan, { p = p, from = from, to = to }, r)
    end
  end
end

-- ---- surplus replicas ----

---The core removes a replaced leader's replica only once another replica leads.
---@type fun(plan: engine.Plan, p: engine.Partition)
local function hand_over(plan, p)
  local best = require("engine.place.successor").choose(plan, p)
  if best and plan.slots.transfers > 0 and p.leader.responsive then
    local is_evicted = plan.has_hooks and objections.forbids_holder(plan, p, p.leader)
    changes.hand_over(plan, p, best, ("the replica on %s has been replaced"):format(p.leader.id))
    if is_evicted then
      slots.refund_move(plan)
    end
  end
end

---A member in maintenance may stop at any moment.
---@type fun(plan: engine.Plan, r: engine.Replica): boolean
local function stays_in_sync(plan, r)
  local m = plan.by_id[r.id]
  return r.in_sync and not (m and m.maintenance)
end

---Ranks a surplus replica. One that does not work goes first, then one on a departing member, then one in a shared
---site, and then the one on the fullest member.
---@type fun(plan: engine.Plan, p: engine.Partition, r: engine.Replica): number
local function rank_removal(plan, p, r)
  local m = plan.by_id[r.id]
  if not m then
    return 1e12 + 1e11
  end
  local rank = 0.0
  if not (stays_in_sync(plan, r) and m.responsive) or r.fault then
    rank = rank + 1e12
  end
  if m.draining then
    rank = rank + 1e11
  end
  for _, other in ipairs(p.members) do
    if m.site and other ~= m and other.site == m.site then
      rank = rank + 1e9
    end
  end
  return rank + math.min(m.replicas / m.engine_weight, 1e8)
end

---@type fun(plan: engine.Plan, p: engine.Partition)
local function review_surplus(plan, p)
  local extra
  for _, r in ipairs(p.record.replicas) do
    if model.is_replacing(plan, r) then
      model.account(p, plan.by_id[r.replaces], -1)
      slots.await_handover(plan)
      if r.in_sync and p.leader and r.replaces == p.leader.id then
        hand_over(plan, p)
      end
      return
    elseif r.id ~= p.record.owner_id and (not extra or rank_removal(plan, p, r) > rank_removal(plan, p, extra)) then
      extra = r
    end
  end
  local remaining = 0
  for _, r in ipairs(p.record.replicas) do
    if r ~= extra and stays_in_sync(plan, r) then
      remaining = remaining + 1
    end
  end
  local wanted = plan.topics[p.topic].replicas
  if extra and remaining >= wanted then
    changes.emit(plan, p, { from = extra.id, reason = ("%s needs only %d replicas"):format(p.topic, wanted) })
    model.account(p, plan.by_id[extra.id], -1)
  end
end

---@type fun(plan: engine.Plan)
function flight.review_moves(plan)
  plan.flight = { is_copying = {}, is_leaving = {}, has_drain = tables.find(plan.members, "draining") ~= nil }
  for _, a in ipairs(plan.cluster:moves()) do
    review_move(plan, model.partition(plan, a.topic, a.partition, a))
  end
  for _, a in ipairs(plan.cluster:copying()) do
    review_copies(plan, model.partition(plan, a.topic, a.partition, a))
  end
end

---Completes the replacements that have caught up, and removes the replicas that a topic no longer needs.
---@type fun(plan: engine.Plan)
function flight.review_surplus(plan)
  for a in plan.cluster:surplus() do
    local p = model.partition(plan, a.topic, a.partition, a)
    budget.charge(plan.budget, 500)
    if plan.budget.work <= 0 then
      break
    elseif not plan.flight.is_copying[p] then
      review_surplus(plan, p)
    end
  end
end

return flight
