--!veena 2
-- Decides whether a repair in flight has lost its reason, because the replica that it replaces works again.

local clock = require "engine.clock"
local model = require "engine.read.model"
local objections = require "engine.search.objections"

local needless = {}

local HALF = 0.5
local FAILURES_MAX = 2       -- From the third recent failure, the core calls a member flapping.
local STATUS_CHANGES_MAX = 2 -- one death and one return

---The leader of a partition reports a copy while that advances. So a copy without a report has not come far, unless
---the Raft leader is too new to know.
---@type fun(plan: engine.Plan, replica: engine.Replica): boolean
local function may_be_half_copied(plan, replica)
  if replica.copied then
    return replica.copied >= HALF
  end
  return clock.is_new_leader(plan, plan.cluster:setting("failover_after_s"))
end

---Returns true if every replica but the new one works.
---@type fun(plan: engine.Plan, p: engine.Partition): boolean
function needless.are_others_working(plan, p)
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    local is_working = r.in_sync and not (r.lagging or r.fault) and m and m.responsive and not m.maintenance
    if not (r.coming or is_working) then
      return false
    end
  end
  return true
end

---@type fun(plan: engine.Plan, m: engine.Member): boolean
local function keeps_failing(plan, m)
  local evidence = plan.cluster:evidence()[m.id]
  local status_changes = plan.cluster:member(m.id).status_changes or 0
  return m.last_resort or m.demoted or status_changes > STATUS_CHANGES_MAX
    or evidence ~= nil and evidence.failures > FAILURES_MAX
end

---The model lists the new replica in place of the old one, so the goals are asked with that undone.
---@type fun(plan: engine.Plan, move: engine.Move): boolean
local function is_forbidden(plan, move)
  local p = move.p
  local from = assert(move.from)
  local members = p.members
  p.members = { from }
  for _, m in ipairs(members) do
    if m ~= move.to then
      table.insert(p.members, m)
    end
  end
  model.account(p, move.to, -1)
  local is_refused = p.pool ~= nil and p.pool ~= from.pool or objections.forbids_holder(plan, p, from)
  model.account(p, move.to, 1)
  p.members = members
  return is_refused or p.errors ~= nil
end

---Returns true if the repair is to be aborted once the old replica is in sync. `replica` is the new one.
---@type fun(plan: engine.Plan, move: engine.Move, replica: engine.Replica): boolean
function needless.may_end(plan, move, replica)
  local from = assert(move.from)
  return not (from.draining or may_be_half_copied(plan, replica) or keeps_failing(plan, from)
    or is_forbidden(plan, move))
end

return needless
