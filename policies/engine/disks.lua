--!veena 2
-- Estimates what each disk holds, and keeps moves within max_disk.
--
-- A report is never current. It lacks what has arrived since, and it includes unfinished copies and the data of
-- replicas that have left. So each decision uses the estimate that errs in its own safe direction:
--
--   m.peak    the most that the disk may hold once the moves have finished. It admits new moves.
--   m.filled  the least that it holds now, without unfinished copies. It aborts moves in flight.
--   m.bytes   the least that stays on it for good. It decides whether partitions must leave.

local model = require "engine.model"

local disks = {}

local MARGIN = 0.05    -- balancing stays this far below max_disk, so that growth does not move a partition back
local HEADROOM = 0.005 -- every move leaves this much for growth since the last report and during the copy
local LATE_S = 195     -- for this long after a move, the current report may have been measured before it
local NO_LEDGER = { arrived = 0, doubtful = 0, freeing = 0, grown = 0, capacity = 0 }
local NO_TRAFFIC = { incoming = 0, copied = 0, untracked = 0, shift = 0 }

-- Returns how much of a move has been copied, or nil if that is unknown. A target that does not know the total reports
-- what it has so far as both numbers.
local function copied(p)
  local progress, stats = p.record.progress, p.record.stats
  if not progress then
    return nil
  elseif progress.copied_bytes < progress.total_bytes then
    return p.bytes * (progress.copied_bytes / progress.total_bytes) -- A product of two sizes would overflow.
  end
  local is_complete = progress.phase == "frozen" or progress.copied_bytes >= (stats and stats.bytes or math.huge)
  return is_complete and p.bytes or nil
end

-- Sums the moves in flight by member id. `shift` undoes the survey, which counts a move at its target.
local function read_traffic(plan)
  local traffic = {}
  local function of(id)
    traffic[id] = traffic[id] or { incoming = 0, copied = 0, untracked = 0, shift = 0 }
    return traffic[id]
  end
  local function add(a, from, to)
    local p, size, t = model.partition(plan, a.topic, a.partition, a), a.stats and a.stats.bytes or 0, of(to)
    local done = copied(p)
    t.incoming, t.shift = t.incoming + p.bytes, t.shift - size
    t.copied, t.untracked = t.copied + (done or 0), t.untracked + (done and 0 or p.bytes)
    if from then
      of(from).shift = of(from).shift + size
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

-- `held` is the size of the member's complete replicas, as their leaders report it.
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
  local known, used, replicas = {}, 0, 0
  for _, m in ipairs(plan.members) do
    if m.bytes then
      used, replicas = used + m.bytes, replicas + m.singles + m.replicas
    elseif m.unreported and m.ledger and m.ledger.capacity > 0 then
      m.bytes, m.capacity = m.ledger.bytes, m.ledger.capacity -- An expired report still limits a last resort.
    end
    known[#known + 1] = m.bytes and (m.capacity or 0) > 0 and m or nil
  end
  plan.bytes_per_replica = replicas > 0 and used / replicas
  local traffic = known[1] and read_traffic(plan)
  for _, m in ipairs(known) do
    local t = traffic[m.id] or NO_TRAFFIC
    estimate(m, m.ledger or NO_LEDGER, t, (plan.has_load and model.totals(plan).members[m.index].bytes or 0) + t.shift)
  end
end

---Returns a member whose report may lack a recent arrival that no ledger has either, because this Raft leader has not
---seen its size. In a large cluster, the search costs more than a few partitions matter.
---@type fun(plan: engine.Plan): engine.Member?
function disks.find_unsized_arrival(plan)
  local is_possible = plan.cluster.leader_for_s < LATE_S and not plan.is_large and plan.has_load
    and plan.survey.mean_bytes > 0 and plan.now - plan.survey.moved_at < LATE_S
  for _, m in ipairs(is_possible and plan.eligible or {}) do
    local has_unsized = m.peak and plan.cluster:loads(m.id, "bytes").reported < m.singles + m.replicas
    for _, entry in ipairs(has_unsized and plan.cluster:holdings(m.id) or {}) do
      for _, number in ipairs(entry) do
        local a = plan.cluster:assignment(entry.topic, number)
        if not (a.stats and a.stats.bytes or a.last_bytes) and plan.now - (a.moved_at or 0) < LATE_S then
          return m
        end
      end
    end
  end
end

---Returns true if a move restores redundancy that was lost, which alone may fill a disk beyond max_disk. A replica that
---the topic's higher count asks for was never there.
---@type fun(p: engine.Partition, from: engine.Member?): boolean
function disks.is_repair(p, from)
  return not (from and from.alive or not from and p.record.raised)
end

local function exceeds(m, bytes, fraction)
  return m.bytes and m.capacity and m.capacity > 0 and m.bytes + bytes > m.capacity * fraction
end

local function forbids(plan, p, to)
  if not to.capacity then
    return false
  elseif exceeds(to, p.bytes, plan.options.max_disk) then
    return true
  elseif to.peak and to.peak + p.bytes > to.capacity * (plan.options.max_disk - HEADROOM) then
    plan.settling = plan.settling or to.is_settling and to.id
    return true
  end
end

local function accepts(plan, p, _, to, back)
  local growth = p.bytes - (back and back.bytes or 0)
  return back and growth <= 0 or not exceeds(to, growth, plan.options.max_disk - MARGIN)
end

-- The moves that are reviewed first keep their space.
local function aborts(plan, p, from, to)
  if not to.filled then
    return nil
  end
  local fraction = (to.filled + p.bytes) / to.capacity
  if fraction > (disks.is_repair(p, from) and model.DISK_FULL or plan.options.max_disk)
    and (copied(p) or 0) < p.bytes then
    return ("the disk of %s would be %.0f%% full"):format(to.id, 100 * fraction)
  end
  to.filled = to.filled + p.bytes
end

-- Moves partitions off each full member until it is no longer full, those of at least its average size first.
local function relieve(plan)
  local drafts, list, limit = require "engine.drafts", {}, plan.options.max_disk
  local function is_full(m) return not m.unreported and exceeds(m, 0, limit) end
  for m in model.rotate(plan, plan.eligible) do
    if is_full(m) then
      local reason = ("the disk of %s is %.0f%% full"):format(m.id, 100 * m.bytes / m.capacity)
      local count = m.singles + m.replicas
      for _, least in ipairs{ plan.options.metric == "bytes" and math.max(1, m.load / math.max(1, count)) or 1, 1 } do
        drafts.each_held(plan, list, m, function(p)
          if is_full(m) and (p.stats.bytes or 0) >= least then
            drafts.add(plan, list, p, m, reason)
          end
          return not is_full(m)
        end)
      end
      if is_full(m) then
        model.note(plan, m.singles + m.replicas > 0 and "partitions without a reported size" or "other data",
          "%s", reason)
      end
    end
    plan.settling = plan.settling or m.is_settling and m.filled > m.capacity * limit and m.id
  end
  drafts.commit(plan, list)
end

---Completes the goal that has `balances = "disks"`.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function disks.disks(_, goal)
  goal.soft, goal.forbids, goal.accepts, goal.aborts, goal.plan = true, forbids, accepts, aborts, relieve
end

return disks
