--!veena 2
-- Decides whether a replica may move at all, and whether it may move to a given member.
--
-- Every search asks `immovable` and then `to_move` before it proposes a change. A search for balance has no need, and
-- its moves have the cause of the current step.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"
local slots = require "engine.admit.slots"

local objections = {}

objections.DISK_FULL = 0.98 -- Not even a repair fills a disk beyond this fraction.

local CHECK_WORK <const> = 120
local ALLOWED_WORK <const> = 400

local charge = budget.charge

---Returns what keeps the replica on `from` from moving anywhere, or nil. `from` is nil for an additional replica.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, need: engine.Need?): engine.Obstacle?
function objections.immovable(plan, p, from, need)
  if p.busy then
    return obstacles.IN_FLIGHT
  end
  local leader = p.leader
  if not (leader and leader.alive) then
    return obstacles.LEADERLESS
  elseif from and from.awaits_verdict and not from.draining then
    return obstacles.STOPPED -- The liveness policy decides when its replicas are rebuilt.
  end
  local waits_for = (need or plan).cause.waits_for
  local record = p.record
  local options = plan.options
  if record.pinned and (waits_for.pins or p.stray or not record.replicas) then
    return obstacles.PINNED
  elseif p.degraded and from == leader and waits_for.followers then
    return obstacles.DEGRADED
  elseif (leader.unreported or from and from.unreported) and waits_for.load_reports then
    return obstacles.UNREPORTED
  elseif options.cooldown_s > 0 and waits_for.cooldown
    and clock.is_recent(plan, record.moved_at, options.cooldown_s) then
    return obstacles.COOLDOWN
  elseif options.max_bytes > 0 and slots.lacks_bytes(plan, p.bytes) then
    return obstacles.IN_FLIGHT
  end
  return nil
end

---Returns true if the need has waived the check. Otherwise it notes that a waiver might help; see drafts.lua.
---@type fun(need: engine.Need?, waiver: engine.Waiver): boolean
function objections.is_waived(need, waiver)
  if not need then
    return false
  end
  need.met[waiver] = true
  return need.waived[waiver] == true
end

local is_waived = objections.is_waived

---A goal whose hook has failed objects with that error.
---@type fun(goal: engine.Goal, p: engine.Partition, to: engine.Member): engine.Obstacle
local function blame(goal, p, to)
  local message = p.errors and p.errors[to]
  if message then
    return obstacles.of_error(message)
  end
  return obstacles.of_goal(goal.name)
end

---@type fun(m: engine.Member, p: engine.Partition): boolean
local function has_space(m, p)
  return not m.peak or math.max(m.peak, m.bytes) + p.bytes <= m.capacity * objections.DISK_FULL
end

---Just after an election, most members are unreported. Urgent moves that avoided them all would crowd the first ones
---to report. A drain may also choose a member whose first report it then waits for.
---@type fun(plan: engine.Plan, to: engine.Member, need: engine.Need?): boolean
local function may_lack_report(plan, to, need)
  if (need or plan).cause.is_urgent and plan.is_blind then
    return true
  elseif need and need.awaited and need.awaited[to] then
    return true
  end
  return is_waived(need, "load_reports")
end

---Tries the moves of a group one after another, and then rolls them back. Each partner must pass the current goal too,
---since the group could overshoot otherwise.
---@param plan engine.Plan
---@param p engine.Partition
---@param from engine.Member
---@param to engine.Member
---@param partners engine.Partition[]
---@return engine.Obstacle?
local function try_group(plan, p, from, to, partners)
  local obstacle = slots.refuse_count(plan, #partners + 1)
  local peak = to.peak
  local bytes = p.bytes
  model.shift(p, from, to)
  plan.position = plan.position + 1
  for _, q in ipairs(partners) do
    to.peak = peak and peak + bytes
    obstacle = obstacle or objections.immovable(plan, q, from) or objections.to_move(plan, q, from, to, nil, nil, true)
    model.shift(q, from, to)
    bytes = bytes + q.bytes
  end
  plan.position = plan.position - 1
  to.peak = peak
  model.shift(p, to, from)
  for _, q in ipairs(partners) do
    model.shift(q, to, from)
  end
  if not obstacle and slots.lacks_bytes(plan, bytes) then
    return obstacles.IN_FLIGHT
  end
  return obstacle
end

---Returns what keeps the partitions that stay together with `p` from following it, or nil.
---@param plan engine.Plan
---@param p engine.Partition
---@param from engine.Member
---@param to engine.Member
---@param back engine.Partition?
---@return engine.Obstacle?
local function object_to_group(plan, p, from, to, back)
  local partners = require("engine.goals.groups").list_partners(plan, p, from, to)
  if not partners[1] then
    return nil
  end
  local grouping = obstacles.of_goal(plan.groups[#plan.groups].name)
  if back then
    return grouping -- Groups take no part in exchanges.
  end
  local obstacle = try_group(plan, p, from, to, partners)
  if obstacle == obstacles.of_goal(plan.goal.name) then
    return grouping -- The goal wants this partition to move, but not the whole group.
  end
  return obstacle
end

---Returns what objects to the move, or nil.
---@param plan engine.Plan
---@param p engine.Partition
---@param from engine.Member? nil for an additional replica
---@param to engine.Member
---@param back engine.Partition? in an exchange, the partition that moves the other way
---@param need engine.Need?
---@param is_partner boolean? it follows another partition of its group, so the group is not checked again
---@return engine.Obstacle?
function objections.to_move(plan, p, from, to, back, need, is_partner)
  local account = plan.budget
  account.work = account.work - CHECK_WORK -- This is budget.charge, without the call.
  if from then -- A goal must not undo what an earlier one has achieved.
    local goals = plan.goals
    for i = 1, plan.position - 1 do
      local goal = goals[i]
      local cost = goal.cost
      local accepts = goal.accepts
      if cost and cost(plan, p, to, from) > cost(plan, p, from, from)
        or accepts and not accepts(plan, p, from, to, back) then
        return blame(goal, p, to)
      end
    end
  end
  if plan.has_allowed then
    charge(account, ALLOWED_WORK)
  end
  local rules = plan.rules
  for i = 1, #rules do
    local goal = rules[i]
    if goal.forbids(plan, p, to, from) and not (goal.soft and is_waived(need, "soft_rules") and has_space(to, p)) then
      return blame(goal, p, to)
    end
  end
  -- An older broker may be unable to copy from a newer leader. Workers copy nothing.
  local leader = p.leader
  if leader and leader.tags.data_version and fleet.is_newer(leader, to) and not model.topic(plan, p.topic).stateless
    and not is_waived(need, "old_versions") then
    return obstacles.OLD_TARGET
  end
  if plan.protects_logs then
    local code = plan.cluster:protects(p.topic, p.partition, to.id, (need or plan).cause.is_urgent)
    if code then
      return obstacles.PROTECTIONS[code]
    end
  end
  if plan.errors then
    local message = plan.errors.find_for_move(plan, p, from, to)
    if message then
      return obstacles.of_error(message)
    end
  end
  if to.unreported and not may_lack_report(plan, to, need) then
    return obstacles.UNREPORTED
  end
  if plan.asks_rules and not is_partner
    and require("engine.admit.held").refuse(plan, { { p = p, from = from, to = to } }, plan.cause) then
    return obstacles.HELD
  end
  if plan.groups and from and not is_partner and (need or plan).cause.waits_for.partners then
    return object_to_group(plan, p, from, to, back)
  end
  return nil
end

---Returns true if a rule wants the partition's replica off the member.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): boolean
function objections.forbids_holder(plan, p, m)
  for _, goal in ipairs(plan.rules) do
    if goal.is_hard and goal.forbids(plan, p, m, m) then
      return true
    end
  end
  return false
end

---Returns true if a need that has found no target can waive one more check, and does so.
---@type fun(need: engine.Need): boolean
function objections.waive_next(need)
  for _, waiver in ipairs(need.cause.waives) do
    if need.met[waiver] and not need.waived[waiver] then
      if waiver == "soft_rules" and not causes.restores_redundancy(need.p, need.from) then
        return false
      end
      need.waived[waiver] = true
      return true
    end
  end
  return false
end

return objections
