--!veena 2
-- Lists the needs of the draining members, and reports what keeps a drain from finishing.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local drafts = require "engine.search.drafts"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local report = require "engine.report.report"
local search = require "engine.search.search"
local side_by_side = require "engine.list.side_by_side"

local drains = {}

---@class engine.Drains
---@field members engine.Member[] the draining members, in the order in which they get targets
---@field position table<engine.Member, integer> in that list, for those whose turn has come
---@field awaited? table<engine.Member, engine.Wait> the members that will soon be able to take replicas
---@field is_waiting table<engine.Member, boolean> the drains that have reported a wait
---@field side_by_side? engine.SideBySide set if several drains share the slots
---@field allows_fewer table<engine.Member, boolean> as far as it has been read

local FAR <const> = 200            -- A drain with this many replicas to go needs no drafts beyond the free slots.
local MAINTENANCE_S <const> = 3600 -- A drain waits for a member until its maintenance has lasted this long.

-- ---- targets that are absent for a moment ----

---Returns why the member will soon be able to take replicas, unless a drain has waited long enough for that.
---@type fun(plan: engine.Plan, m: engine.Member): engine.Wait?
local function find_absence(plan, m)
  local code, until_s
  if m.draining or m.cordoned then
    return nil
  elseif m.maintenance then
    local grant = plan.cluster:member(m.id).maintenance
    code = "target_in_maintenance"
    until_s = math.min(grant.since + MAINTENANCE_S, grant["until"])
  elseif m.eligible and m.unreported and not (m.ledger or plan.is_blind) then
    code = "target_unreported"
    until_s = (plan.cluster:member(m.id).status_since or 0) + fleet.REPORT_S
  end
  if code and clock.is_before(plan, until_s) then
    return { code = code, m.id, math.ceil(until_s - clock.now(plan)) }
  end
  return nil
end

---A drain counts absent members among its targets, and postpones the moves that are due to them. Any other target
---would pass those replicas on a moment later.
---@type fun(plan: engine.Plan, queue: engine.Queue)
function drains.prepare(plan, queue)
  ---@type engine.Drains
  local record = { members = {}, position = {}, is_waiting = {}, allows_fewer = {} }
  local targets = {}
  for _, m in ipairs(plan.members) do
    local absence = find_absence(plan, m)
    if absence then
      record.awaited = record.awaited or {}
      record.awaited[m] = absence
    end
    if m.eligible or absence then
      targets[#targets + 1] = m
    elseif m.draining then
      table.insert(record.members, m)
    end
  end
  queue.drains = record
  queue.targets = targets
end

---Reports that the drain of `from` waits for the absent member `to`.
---@type fun(plan: engine.Plan, record: engine.Drains, from: engine.Member, to: engine.Member)
function drains.wait_for(plan, record, from, to)
  if not record.is_waiting[from] then
    record.is_waiting[from] = true
    outcome.await_target(plan, record.awaited[to])
    report.waiting_drain(plan, from, to, record.awaited[to])
  end
end

-- ---- replicas that no eligible member can take ----

---A blocked drain asks this for each of its replicas, and reading a member's record is costly.
---@type fun(plan: engine.Plan, record: engine.Drains, m: engine.Member): boolean
local function allows_fewer(plan, record, m)
  if record.allows_fewer[m] == nil then
    record.allows_fewer[m] = m.draining and plan.cluster:member(m.id).labels["veena.allow-fewer-replicas"] == "true"
  end
  return record.allows_fewer[m]
end

---Returns a member that `fits` accepts and whose drain comes after that of `from`, or nil.
---@param plan engine.Plan
---@param record engine.Drains
---@param from engine.Member
---@param fits fun(m: engine.Member): boolean
---@return engine.Member?
function drains.find_relief(plan, record, from, fits)
  local position = record.position[from]
  if not position or allows_fewer(plan, record, from) then
    return nil
  end
  for i = #record.members, position + 1, -1 do
    local m = record.members[i]
    if m.relieves_drains and fits(m) then
      return m
    end
  end
  return nil
end

---With the operator's consent, a drain drops a replica that no member can take. Returns the obstacle that remains.
---@type fun(plan: engine.Plan, record: engine.Drains, need: engine.Need, obstacle: engine.Obstacle): engine.Obstacle?
local function drop(plan, record, need, obstacle)
  local p = need.p
  local m = need.from --[[@as engine.Member]]
  local replicas = p.record.replicas
  if not (replicas and allows_fewer(plan, record, m)) then
    return obstacle
  elseif #replicas <= (plan.topics[p.topic].min_in_sync or 1) then
    return obstacles.MIN_IN_SYNC
  end
  for _, r in ipairs(replicas) do
    local other = plan.by_id[r.id]
    if r.id ~= m.id and (not r.in_sync or other and other.maintenance) then
      return obstacles.OUT_OF_SYNC
    end
  end
  if m ~= p.leader then
    local reason = need.reason .. ", and no other member can take its replica"
    changes.emit(plan, p, { from = m.id, reason = reason }, need.cause)
  end
  return nil
end

-- ---- the needs ----

---A dry run lists the rules that a drafted move would break.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member)
local function report_violations(plan, p, from, to)
  model.shift(p, to, from)
  for _, goal in ipairs(plan.costs) do
    if goal.problem and goal.cost(plan, p, to, from) > goal.cost(plan, p, from, from) then
      plan.cluster:violation(goal.name, ("%s/%d"):format(p.topic, p.partition), to.id .. " " .. goal.problem)
    end
  end
  model.shift(p, from, to)
end

---The shards of a worker that stops must leave it even while the policy's rules are failing.
---@type fun(plan: engine.Plan, m: engine.Member): boolean?
local function is_drain_held(plan, m)
  if plan.repairs_only then
    return not plan.cluster:member(m.id).stopping
  end
  return causes.is_held(plan, causes.BY_NAME.drain)
end

---Adds a need for each of the member's replicas, until the queue is full.
---@type fun(plan: engine.Plan, queue: engine.Queue, m: engine.Member)
local function empty(plan, queue, m)
  local cause = causes.BY_NAME.drain
  local reason = m.id .. " is draining"
  if not m.alive then
    cause = causes.BY_NAME.drain_repair -- The repairs have listed these first. This adds the drain's own remedies.
  elseif not m.is_trial and is_drain_held(plan, m) then
    return
  end
  if m.is_trial then
    queue.lookahead = math.huge
  elseif queue.drains.side_by_side then
    -- A draft keeps the partition's other replicas from moving, so the drains share the lookahead.
    queue.lookahead = needs.LOOKAHEAD // math.min(#queue.drains.members, 3)
  elseif m.replicas > queue.slots + FAR then
    queue.lookahead = 0
  else
    queue.lookahead = nil
  end
  local awaited = m.responsive and queue.drains.awaited or nil
  local is_reported = false
  local unchecked = m.singles + m.replicas
  ---@type fun(p: engine.Partition): engine.Need
  local function find_need(p)
    return needs.new(p, m, cause, reason)
  end
  local function each(visit)
    needs.each_held(plan, queue, m, visit)
  end
  needs.each_in_list(plan, queue, { key = m, kind = cause.kind, each = each, find_need = find_need }, function(p)
    local need = find_need(p)
    need.awaited = awaited
    local obstacle, to = drafts.add(plan, queue, need)
    unchecked = unchecked - 1
    if obstacle and (obstacle == obstacles.NO_TARGET or obstacle == obstacles.CONSTRAINTS) then
      obstacle = drop(plan, queue.drains, need, obstacle)
    elseif to and m.is_trial then
      report_violations(plan, p, m, to)
    end
    if obstacle and obstacle ~= obstacles.IN_FLIGHT and not is_reported then
      is_reported = true
      report.blocked_drain(plan, m, p, obstacle)
    end
  end)
  if m.is_trial and m.alive and unchecked > 0 then
    plan.cluster:unchecked(m.id, unchecked)
  end
end

---@type fun(a: engine.Member, b: engine.Member): boolean
local function drains_first(a, b)
  if a.drain_rank ~= b.drain_rank then
    return a.drain_rank < b.drain_rank
  end
  local x = a.singles + a.replicas
  local y = b.singles + b.replicas
  return x < y or x == y and a.index < b.index
end

---Reads a drain beside others. One that may go ahead of its turn gets a part of the queue for itself.
---@type fun(plan: engine.Plan, queue: engine.Queue, state: engine.SideBySide, m: engine.Member, is_ahead: boolean)
local function empty_beside_others(plan, queue, state, m, is_ahead)
  local first = #queue.drafts + 1
  local slots = queue.slots
  if is_ahead then
    queue.slots = #queue.drafts + state.slots
  end
  empty(plan, queue, m)
  queue.slots = slots
  side_by_side.review(plan, state, queue, m, first, is_ahead)
end

---Drains get their targets in a fixed order. If they shared too few places among them, none might finish.
---@type engine.NeedSource
function drains.list_needs(plan, queue)
  local record = assert(queue.drains)
  local allowance = budget.ALLOWANCE
  table.sort(record.members, drains_first)
  local state = side_by_side.begin(plan, queue, record.members)
  record.side_by_side = state
  for i, m in ipairs(record.members) do
    record.position[m] = i
    if state then
      local is_ahead = #queue.drafts >= queue.slots + queue.spare and side_by_side.may_go_ahead(state, m)
      empty_beside_others(plan, queue, state, m, is_ahead)
    else
      empty(plan, queue, m)
    end
    if plan.budget.work <= 0 and i < #record.members then -- A blocked drain must not use up the others' work.
      allowance = allowance // 2
      search.renew(plan)
      budget.set_left(plan.budget, allowance)
    end
  end
end

return drains
