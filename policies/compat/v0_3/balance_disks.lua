--!veena 2
-- Estimates what each disk holds, and keeps moves within its limit.
--
-- A report is never current. It lacks what has arrived since, and it includes unfinished copies and the data of
-- replicas that have left. So each decision uses the estimate that errs in its own safe direction:
--
--   m.peak    the most that the disk may hold once the moves have finished. It admits new moves.
--   m.filled  the least that it holds now, without unfinished copies. It aborts moves in flight.
--   m.bytes   the least that stays on it for good. It decides whether partitions must leave.

local model = require "lib.balance_model"

local disks = {}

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
---@param plan table
function disks.read(plan)
  local traffic
  for i, m in ipairs(model.totals and plan.members or {}) do -- a policy may bring an older lib.balance_model
    local ledger = m.ledger or NO_LEDGER
    if m.unreported and ledger.capacity > 0 then
      m.bytes, m.capacity = ledger.bytes, ledger.capacity -- an expired report still limits a last resort
    end
    if m.bytes and (m.capacity or 0) > 0 then
      traffic = traffic or read_traffic(plan)
      local t = traffic[m.id] or NO_TRAFFIC
      local held = plan.has_load and model.totals(plan).members[i].bytes or 0
      estimate(m, ledger, t, held + t.shift)
    end
  end
end

---Returns why a move in flight must be aborted, or nil. The moves that were reviewed first keep their space.
---@param plan table
---@param p balance.Partition
---@param from balance.Member?
---@param to balance.Member
---@return string?
function disks.why_no_space(plan, p, from, to)
  if not to.filled then
    return nil
  end
  local limit = from and from.alive and plan.options.max_disk or model.DISK_FULL
  local fraction = (to.filled + p.bytes) / to.capacity
  if fraction > limit and (copied(p) or 0) < p.bytes then
    return ("the disk of %s would be %.0f%% full"):format(to.id, 100 * fraction)
  end
  to.filled = to.filled + p.bytes
end

---Widens the choice of targets for a repair that has found none. Returns false if nothing more may be given up.
---Only lost redundancy justifies a full disk, and a known disk is preferred to an unknown one.
---@param plan table
---@param p balance.Partition
---@param from balance.Member?
---@return boolean
function disks.relax(plan, p, from)
  local is_lost = not (from and from.alive)
  if not plan.goal.urgent or p.met_soft_rule and not is_lost then
    return false
  elseif p.met_soft_rule and not p.waives_soft_rules then
    p.waives_soft_rules = true
  elseif p.met_unreported and not p.waives_reports then
    p.waives_reports = true
  else
    return false
  end
  return true
end

return disks
