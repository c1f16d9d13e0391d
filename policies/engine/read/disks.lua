--!veena 2
-- Estimates what each disk holds, and keeps moves within max_disk.
--
-- A report is never current. It lacks what has arrived since, and it includes unfinished copies and the data of
-- replicas that have left. So each decision uses the estimate that errs in its own safe direction:
--
--   m.peak    the most that the disk may hold once the moves have finished. It admits new moves.
--   m.filled  the least that it holds now, without unfinished copies. It aborts moves in flight.
--   m.bytes   the least that stays on it for good. It decides whether partitions must leave.

local causes = require "engine.admit.causes"
local clock = require "engine.clock"
local drafts = require "engine.search.drafts"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"

local disks = {}

---The moves in flight to and from one member, in bytes.
---@class engine.Traffic
---@field incoming number
---@field copied number
---@field untracked number the incoming moves whose progress is unknown
---@field shift number undoes the survey, which counts a move at its target

local MARGIN <const> = 0.05    -- Balancing stays this far below max_disk, so that growth moves no partition back.
local HEADROOM <const> = 0.005 -- Every move leaves this much for growth since the last report and during the copy.
local LATE_S <const> = 195     -- For this long after a move, the current report may have been measured before it.
local NO_LEDGER = { arrived = 0, doubtful = 0, freeing = 0, grown = 0, capacity = 0, bytes = 0, reports = 0 }
local NO_TRAFFIC = { incoming = 0, copied = 0, untracked = 0, shift = 0 }

-- ---- the estimates ----

---Returns how much of a move has been copied, or nil if that is unknown. A target that does not know the total reports
---what it has so far as both numbers.
---@type fun(p: engine.Partition): number?
local function count_copied(p)
  local progress = p.record.progress
  local stats = p.record.stats
  if not progress then
    for _, r in ipairs(p.record.replicas or {}) do
      if r.coming then
        return r.copied and p.bytes * r.copied
      end
    end
    return nil
  elseif progress.copied_bytes < progress.total_bytes then
    return p.bytes * (progress.copied_bytes / progress.total_bytes) -- A product of two sizes would overflow.
  elseif progress.phase == "frozen" or progress.copied_bytes >= (stats and stats.bytes or math.huge) then
    return p.bytes
  end
  return nil
end

---Returns the traffic by member id.
---@type fun(plan: engine.Plan): table<string, engine.Traffic>
local function read_traffic(plan)
  local traffic = {}
  ---@type fun(id: string): engine.Traffic
  local function traffic_of(id)
    traffic[id] = traffic[id] or { incoming = 0, copied = 0, untracked = 0, shift = 0 }
    return traffic[id]
  end
  ---@type fun(a: engine.Assignment, from_id: string?, to_id: string)
  local function add(a, from_id, to_id)
    local p = model.partition(plan, a.topic, a.partition, a)
    local reported_size = a.stats and a.stats.bytes or 0
    local copied = count_copied(p)
    local target = traffic_of(to_id)
    target.incoming = target.incoming + p.bytes
    target.shift = target.shift - reported_size
    if copied then
      target.copied = target.copied + copied
    else
      target.untracked = target.untracked + p.bytes
    end
    if from_id then
      local source = traffic_of(from_id)
      source.shift = source.shift + reported_size
    end
  end
  for _, a in ipairs(plan.cluster:moves()) do
    add(a, a.owner_id, a.target_id)
  end
  for _, a in ipairs(plan.cluster:copying()) do
    for _, r in ipairs(a.replicas) do
      if r.coming then
        add(a, r.replaces, r.id)
      end
    end
  end
  return traffic
end

---`held` is the size of the member's complete replicas, as their leaders report it.
---@type fun(m: engine.Member, ledger: engine.Ledger, traffic: engine.Traffic, held: number)
local function estimate(m, ledger, traffic, held)
  local most = m.bytes + ledger.arrived
  local counted_twice = traffic.copied + math.min(ledger.grown, traffic.untracked + ledger.arrived)
  local floor = math.max(0, math.min(held, most))
  m.peak = math.max(most + ledger.doubtful, held) + traffic.incoming
  m.filled = math.max(most - counted_twice, floor)
  m.bytes = math.max(m.filled - ledger.freeing, floor)
  m.is_settling = m.bytes < most + ledger.doubtful and ledger.freeing + ledger.arrived + ledger.doubtful > 0
end

---Sets the three estimates of each member whose disk is known. Call it before the moves in flight are reviewed.
---@type fun(plan: engine.Plan)
function disks.read(plan)
  local known = {}
  local used = 0.0
  local replicas = 0
  for _, m in ipairs(plan.members) do
    if m.bytes then
      used = used + m.bytes
      replicas = replicas + m.singles + m.replicas
    elseif m.unreported and m.ledger and m.ledger.capacity > 0 then -- An expired report still limits a last resort.
      m.bytes = m.ledger.bytes
      m.capacity = m.ledger.capacity
    end
    if m.bytes and (m.capacity or 0) > 0 then
      known[#known + 1] = m
    end
  end
  if replicas > 0 then
    plan.bytes_per_replica = used / replicas
  end
  if not known[1] then
    return
  end
  local traffic_by_id = read_traffic(plan)
  for _, m in ipairs(known) do
    local traffic = traffic_by_id[m.id] or NO_TRAFFIC
    local surveyed = plan.has_load and model.totals(plan).members[m.index].bytes or 0
    estimate(m, m.ledger or NO_LEDGER, traffic, surveyed + traffic.shift)
  end
end

---@type fun(plan: engine.Plan, m: engine.Member): boolean
local function has_unsized_arrival(plan, m)
  if not m.peak or plan.cluster:loads(m.id, "bytes").reported >= m.singles + m.replicas then
    return false
  end
  for _, entry in ipairs(plan.cluster:holdings(m.id)) do
    for _, number in ipairs(entry) do
      ---@type engine.Assignment
      local a = plan.cluster:assignment(entry.topic, number)
      local is_sized = a.stats and a.stats.bytes or a.last_bytes
      if not is_sized and clock.is_recent(plan, a.moved_at, LATE_S) then
        return true
      end
    end
  end
  return false
end

---Returns a member whose report may lack a recent arrival that no ledger has either, because this Raft leader has not
---seen its size. In a large cluster, the search costs more than a few partitions matter.
---@type fun(plan: engine.Plan): engine.Member?
function disks.find_unsized_arrival(plan)
  local is_possible = clock.is_new_leader(plan, LATE_S) and not plan.is_large and plan.has_load
    and plan.survey.mean_bytes > 0 and clock.is_recent(plan, plan.survey.moved_at, LATE_S)
  if is_possible then
    for _, m in ipairs(plan.eligible) do
      if has_unsized_arrival(plan, m) then
        return m
      end
    end
  end
  return nil
end

-- ---- the goal ----

---@type fun(m: engine.Member, bytes: number, fraction: number): boolean?
local function exceeds(m, bytes, fraction)
  return m.bytes and m.capacity and m.capacity > 0 and m.bytes + bytes > m.capacity * fraction
end

---@type engine.ReplicaHook
local function forbids(plan, p, to)
  if not to.capacity then
    return false
  elseif exceeds(to, p.bytes, plan.options.max_disk) then
    return true
  elseif to.peak and to.peak + p.bytes > to.capacity * (plan.options.max_disk - HEADROOM) then
    if to.is_settling then
      outcome.await_disk(plan, to)
    end
    return true
  end
  return false
end

---@type fun(plan: engine.Plan, p: engine.Partition, _: any, to: engine.Member, back: engine.Partition?): any
local function accepts(plan, p, _, to, back)
  local growth = p.bytes - (back and back.bytes or 0)
  return back and growth <= 0 or not exceeds(to, growth, plan.options.max_disk - MARGIN)
end

---Returns the bytes that a goal's moves may still add to a known disk, once its reports show the recent moves. A goal
---that ranks below this one keeps the margin.
---@type fun(plan: engine.Plan, m: engine.Member, keeps_margin: boolean): number
function disks.count_free(plan, m, keeps_margin)
  local limit = m.capacity * (plan.options.max_disk - (keeps_margin and MARGIN or HEADROOM))
  if m.is_settling then
    return limit - m.bytes
  end
  return limit - math.max(m.bytes, m.peak or 0)
end

---The moves that are reviewed first keep their space.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member): string?
local function aborts(plan, p, from, to)
  if not to.filled then
    return nil
  end
  local fraction = (to.filled + p.bytes) / to.capacity
  local limit = causes.restores_redundancy(p, from) and objections.DISK_FULL or plan.options.max_disk
  if fraction > limit and (count_copied(p) or 0) < p.bytes then
    return ("the disk of %s would be %.0f%% full"):format(to.id, 100 * fraction)
  end
  to.filled = to.filled + p.bytes
  return nil
end

---@type fun(plan: engine.Plan, m: engine.Member): boolean?
local function is_full(plan, m)
  return not m.unreported and exceeds(m, 0, plan.options.max_disk)
end

---Lists needs until the member is no longer full, for the partitions of at least its average size first.
---@type fun(plan: engine.Plan, queue: engine.Queue, m: engine.Member)
local function list_needs(plan, queue, m)
  local reason = ("the disk of %s is %.0f%% full"):format(m.id, 100 * m.bytes / m.capacity)
  local average_bytes = 1.0
  if plan.options.metric == "bytes" then
    average_bytes = math.max(1, m.load / math.max(1, m.singles + m.replicas))
  end
  for _, least_bytes in ipairs{ average_bytes, 1 } do
    ---@type fun(p: engine.Partition): engine.Need?
    local function find_need(p)
      if (p.stats.bytes or 0) >= least_bytes and is_full(plan, m) then
        return needs.new(p, m, plan.cause, reason)
      end
      return nil
    end
    local function each(visit)
      needs.each_held(plan, queue, m, visit)
    end
    needs.each_in_list(plan, queue, { key = m, kind = "full_disk", each = each, find_need = find_need }, function(p)
      local need = find_need(p)
      local is_blocked = need and drafts.add(plan, queue, need)
      return not (is_blocked or is_full(plan, m))
    end)
  end
  if is_full(plan, m) then
    outcome.note(plan, m.singles + m.replicas > 0 and obstacles.UNSIZED or obstacles.OTHER_DATA, "%s", reason)
  end
end

---@type engine.Search
local function relieve(plan)
  drafts.run(plan, function(_, queue)
    for m in search.rotate(plan, plan.eligible) do
      if is_full(plan, m) then
        list_needs(plan, queue, m)
      end
      if m.is_settling and m.filled > m.capacity * plan.options.max_disk then
        outcome.await_disk(plan, m)
      end
    end
  end)
end

---Completes the goal that has `balances = "disks"`.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function disks.disks(_, goal)
  goal.cause = "full_disk"
  goal.soft = true
  goal.forbids = forbids
  goal.accepts = accepts
  goal.aborts = aborts
  goal.plan = relieve
end

return disks
