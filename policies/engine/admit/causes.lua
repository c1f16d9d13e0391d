--!veena 2
-- Says what a move of each cause waits for, and what it may waive if it finds no target otherwise.

local tables = require "engine.tables"

local causes = {}

---@alias engine.RepairName "repair"|"rebuild"|"drain_repair"
---@alias engine.CauseName engine.RepairName|"replica_count"|"drain"|"pool"|"full_disk"|"goal"|"balance"
---| "first_shard"

---@class engine.Cause
---@field name engine.CauseName
---@field kind string what the rules, the operator and the log call it
---@field label? string what the intent names as its goal, instead of the goal that is planning
---@field waits_for engine.Waits
---@field waives engine.Waiver[] in this order, one at a time
---@field is_urgent? boolean see below
---@field has_last_resort? boolean it may go to an avoided or a draining member; see drafts.lua
---@field overrides_rules? boolean no rule can hold it back

---@class engine.Waits
---@field calm? boolean the policy has passed the option `calm`
---@field first_reports? boolean a new Raft leader does not know the sizes yet
---@field recovery? boolean the cluster has been restored, and the operator has yet to finish the recovery
---@field pins? boolean the partition is pinned. Every cause waits for an unreplicated one.
---@field followers? boolean the move takes the leader's replica, and another replica is not in sync
---@field load_reports? boolean the source or the leader owes a load report
---@field cooldown? boolean the partition has moved within cooldown_s
---@field partners? boolean a partition that stays together with this one cannot move with it

---@alias engine.Waiver
---| "old_versions" # a target with an older data_version than the leader's, since many versions are compatible
---| "stalls"       # a target to which a move from the same leader has stalled
---| "soft_rules"   # max_disk, up to a nearly full disk. Only a move that restores redundancy waives this.
---| "load_reports" # a target that owes a load report. It comes last, because a known disk is the safer choice.

-- An urgent move avoids a target on which a move has stalled, and may overwrite a log that a recovery protects from
-- other moves. If its members are saturated, it leaves its slot to another urgent move.
local URGENT_WAIVERS = { "old_versions", "stalls", "soft_rules", "load_reports" }

local EVERYTHING = { calm = true, first_reports = true, recovery = true, pins = true, followers = true,
  load_reports = true, cooldown = true, partners = true }

-- A move of the kind "repair" also reserves the bytes that it waits for. While its partition rejects writes, it may
-- abort a drain's move or a safer repair.
---@type table<engine.CauseName, engine.Cause>
causes.BY_NAME = {
  -- A replica is missing, stalled, or on a member that has been dead for replace_dead_after_s.
  repair = { name = "repair", kind = "repair", label = "repair", is_urgent = true, has_last_resort = true,
    waits_for = {}, waives = URGENT_WAIVERS },
  -- A goal forbids a replica that is dead or stalled. That is a repair too, but one that the layout has asked for.
  rebuild = { name = "rebuild", kind = "repair", is_urgent = true,
    waits_for = { calm = true, recovery = true, pins = true }, waives = URGENT_WAIVERS },
  -- A replica that is dead or stalled is on a draining member.
  drain_repair = { name = "drain_repair", kind = "repair", label = "drain", is_urgent = true, has_last_resort = true,
    waits_for = {}, waives = URGENT_WAIVERS },
  -- The topic's number of replicas was raised.
  replica_count = { name = "replica_count", kind = "replica_count", label = "replica count", is_urgent = true,
    has_last_resort = true, waits_for = {}, waives = URGENT_WAIVERS },
  -- The member is draining.
  drain = { name = "drain", kind = "drain", label = "drain", is_urgent = true, has_last_resort = true,
    waits_for = { first_reports = true }, waives = URGENT_WAIVERS },
  -- A replica is outside its topic's pool.
  pool = { name = "pool", kind = "pool", label = "pool", is_urgent = true, has_last_resort = true,
    waits_for = { first_reports = true, recovery = true, pins = true }, waives = URGENT_WAIVERS },
  -- A disk is fuller than max_disk.
  full_disk = { name = "full_disk", kind = "full_disk", waits_for = EVERYTHING, waives = {} },
  -- A goal of the layout forbids the replica, or has a lower cost for it elsewhere.
  goal = { name = "goal", kind = "goal", waits_for = EVERYTHING, waives = {} },
  -- Loads or counts are uneven.
  balance = { name = "balance", kind = "balance", waits_for = EVERYTHING, waives = {} },
  -- A new worker cannot become ready without a shard.
  first_shard = { name = "first_shard", kind = "balance", label = "first shard", overrides_rules = true,
    waits_for = { pins = true }, waives = {} },
}

local rebuilds = {}

---Returns the cause "rebuild" with the goal's name as its label.
---@type fun(goal: engine.Goal): engine.Cause
function causes.rebuild_for(goal)
  rebuilds[goal] = rebuilds[goal] or tables.merge(causes.BY_NAME.rebuild, { label = goal.name })
  return rebuilds[goal]
end

---Returns true if the state of the whole cluster holds back every move of the cause in this pass. A restore may have
---brought back labels, settings and a layout that are older than the data.
---@type fun(plan: engine.Plan, cause: engine.Cause): boolean?
function causes.is_held(plan, cause)
  local waits_for = cause.waits_for
  return waits_for.calm and plan.is_calm
    or waits_for.first_reports and plan.is_early
    or waits_for.recovery and plan.is_restoring
    or plan.repairs_only and cause.kind ~= "repair"
    or plan.flight.may_abort_repair and cause.kind == "balance"
end

---The same for leadership transfers. After a restore, they resume as soon as every partition can have a leader.
---@type fun(plan: engine.Plan, cause: engine.Cause): boolean?
function causes.are_transfers_held(plan, cause)
  local waits_for = cause.waits_for
  return waits_for.calm and plan.is_calm
    or waits_for.first_reports and plan.is_early
    or plan.has_held_partitions
    or plan.repairs_only
end

---Returns true if a move restores redundancy that was lost. A replica that the topic's higher count asks for was never
---there.
---@type fun(p: engine.Partition, from: engine.Member?): boolean
function causes.restores_redundancy(p, from)
  if from then
    return not from.alive
  end
  return not p.record.raised
end

return causes
