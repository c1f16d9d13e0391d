-- Chooses the replica that a new primary starts from. README.md argues why that is safe, and
-- tests/model/redis.pml checks the argument.

local quorum = {}

local RESTORE_GAP = 10000 -- An election raises the epoch by one, and a restore of veena by far more than this.

---@class redis.Position
---@field epoch integer of the data
---@field led integer the assignment version at which the replica was the primary of that epoch, or 0
---@field offset integer the replication offset
---@field exact boolean false after a crash, when the fields above are those of the last checkpoint
---@field resumed boolean? exact, but read from the files of a clean stop, which may be an old snapshot
---@field joined integer? the highest epoch in which it may have acknowledged writes; nil if it is empty
---@field peers table<string, string> the agents whose replicas may have acknowledged writes: addresses by id
---@field durable boolean? as a primary, it flushed each write before replicating it
---@field single boolean? the partition had no replicas
---@field mark redis.Mark? the last one that it is known to have received in that epoch
---@field short boolean? it is known to have lost data
---@field ceiling { epoch: integer, offset: integer }? it has acknowledged nothing after this
---@field has_marks boolean? always set; an agent of 0.3.0 or earlier does not send it, and is refused
---@field is_read boolean? its data has been searched for a mark
---@field pid integer? of the server whose data that was
---@field found redis.Found? the result
---@field loading string? changes while its server loads the data
---@field down boolean? its server fails to start
---@field damaged boolean? its files cannot be loaded
---@field skips boolean? they may be intact, since a setting or a downgrade has the same effect
---@field history redis.Epoch[]?
---@field is_final boolean? it was copied from a frozen owner

---@alias redis.Positions table<string, redis.Position> by member id

-- Whether the server has run without a restart since it last had everything that it had acknowledged.
---@param at redis.Position?
---@return boolean?
function quorum.is_running(at)
  return at and at.exact and not at.resumed
end

---@param at redis.Position
---@return integer
function quorum.epoch_of(at)
  return at.found and at.found.epoch or at.epoch
end

-- Whether veena has been restored since this replica last had a primary.
---@param at redis.Position
---@param epoch integer the current one
---@return boolean
function quorum.predates_restore(at, epoch)
  return epoch - at.epoch > RESTORE_GAP
end

local is_running, epoch_of = quorum.is_running, quorum.epoch_of

-- 0 for a new replica, 1 for one that has no part of the shard's history, and otherwise 2.
local function grade(at)
  return not at.joined and 0 or epoch_of(at) == 0 and not at.single and 1 or 2
end

-- Whether a replica of the same epoch has ever been further than `at` is now.
local function is_outrun(at, other)
  local mark = other.mark
  return mark and mark.epoch == epoch_of(at) and
    (at.found and mark.sequence > at.found.sequence or at.exact and mark.offset > at.offset)
end

-- Returns a positive number if a's data goes further than b's, 0 if they are equal, and nil if that is unknown.
local function compare(a, b)
  local x, y = a.found, b.found
  if grade(a) < 2 or grade(b) < 2 then
    return grade(a) - grade(b)
  elseif epoch_of(a) ~= epoch_of(b) then
    return epoch_of(a) - epoch_of(b)
  elseif not a.single ~= not b.single and (a.single and a or b).history then
    -- A shard gains replicas within an epoch, but losing them ends it. Without a `log_epoch`, it is the reverse.
    return a.single and -1 or 1
  elseif (a.single or b.single) and a.led ~= b.led then
    return a.led - b.led -- Redis counts no offsets without replicas.
  elseif a.exact and b.exact then
    return a.offset - b.offset
  elseif not (x and y) then
    return a.exact and is_outrun(b, a) and 1 or b.exact and is_outrun(a, b) and -1 or nil
  elseif x.sequence ~= y.sequence then
    return x.sequence - y.sequence
  elseif x.counter and y.counter and x.counter ~= y.counter then
    return x.counter - y.counter
  end
  return x.writes and y.writes and x.writes - y.writes
end

local function filter(ids, test)
  local kept = {}
  for _, id in ipairs(ids) do
    kept[#kept + 1] = test(id) and id or nil
  end
  return kept
end

local function any(positions, test)
  for _, at in pairs(positions) do
    if test(at) then
      return true
    end
  end
  return false
end

-- The replicas that may hold acknowledged writes. They can include one that has just left the assignment.
---@param positions redis.Positions
---@return table<string, string> addresses by id
function quorum.holders(positions)
  local newest, holders = 0, {}
  for _, at in pairs(positions) do
    newest = math.max(newest, at.epoch)
  end
  for _, at in pairs(positions) do
    for id, addr in pairs(at.epoch == newest and at.peers or {}) do
      holders[id] = addr
    end
  end
  return holders
end

-- Among equal replicas, a running one comes first because the others can continue its stream, and then the local one.
local function list_voters(self_id, positions, ...)
  local ids, rank = {}, {}
  for _, set in ipairs{ ... } do
    for id in pairs(set) do
      ids[#ids + 1] = not rank[id] and id or nil
      rank[id] = (is_running(positions[id]) and "0" or "1") .. (id == self_id and "" or id)
    end
  end
  table.sort(ids, function(a, b) return rank[a] < rank[b] end)
  return ids
end

-- Whether a running replica has everything that this one has ever acknowledged. An empty replica has acknowledged
-- nothing if it is new, rather than on a new disk.
local function is_covered(at, is_holder, positions)
  local ceiling = at.ceiling
  return is_running(at) or not at.joined and not is_holder or ceiling and any(positions, function(other)
    return is_running(other) and
      (other.epoch > ceiling.epoch or other.epoch == ceiling.epoch and other.offset >= ceiling.offset)
  end)
end

local function is_comparable(at)
  return not (at.down or at.loading) and (at.exact or at.is_read)
end

-- The best running replica has every confirmed write. A restarted one is read only if its checkpoint is further.
local function choose_running(ids, positions)
  local chosen = ids[1]
  for _, id in ipairs(ids) do
    local at, best = positions[id], positions[chosen]
    if at and not (at.down or at.damaged or at.short) and
      (at.epoch > best.epoch or at.epoch == best.epoch and (at.offset > best.offset or at.single)) then
      if not is_comparable(at) then
        return nil, { id }
      end
      chosen = (compare(at, best) or 0) > 0 and id or chosen
    end
  end
  return chosen
end

-- Whether this is the primary of its epoch, and nothing shows that it has lost data.
local function is_whole_primary(at, positions)
  return at.led > 0 and not at.short and epoch_of(at) == at.epoch and
    not any(positions, function(other) return is_outrun(at, other) end)
end

-- FLUSHALL or eviction has removed the mark from the data, and a rewrite has removed it from the AOF.
local function is_unknown(at)
  return at.mark and not at.found
end

-- Without a mark on both, a crashed primary is known to have a running replica's data only up to its checkpoint.
local function may_outrun(other, primary)
  return is_running(other) and not (other.found and primary.found) and other.offset > primary.offset
end

-- Returns the first replica that has all that the others have. Where marks leave the order of two open, the primary is
-- ahead. If it has lost data, equal counters show that both have the same confirmed writes.
local function find_superset(ids, positions, accepts_loss)
  local function find(settles)
    return filter(ids, function(id)
      return not filter(ids, function(other)
        local order = id == other and 0 or compare(positions[id], positions[other])
        return order and order < 0 or not order and not settles(positions[id], positions[other])
      end)[1]
    end)[1]
  end
  return find(function(a, b)
    local is_doubtful = is_unknown(a) or is_unknown(b) or may_outrun(b, a)
    return is_whole_primary(a, positions) and (is_running(a) or not is_doubtful)
  end) or find(function(a, b) return (a.found or {}).counter and (b.found or {}).counter end) or
    accepts_loss and (find(function() return true end) or ids[1]) or nil
end

---@class redis.Election
---@field self_id string
---@field replicas table<string, any> the assignment's, and the former ones that veena keeps, by id
---@field positions redis.Positions of the sealed replicas
---@field dead table<string, boolean> replicas whose brokers veena has declared dead
---@field lost table<string, boolean> those of them whose data the operator has given up
---@field is_first boolean? the shard has had no primary
---@field epoch integer? of the new primary
---@field accepts_loss boolean? replicas that cannot be ordered need not stop the shard

-- Sorts the replicas into those whose position is unknown, those that can be compared, and those whose files are known
-- to be bad. Also counts the failed disks. A released replica is empty only because veena has confirmed its deletion.
local function classify(e, ids, holders)
  local unknown, readable, unreadable, faulty = {}, {}, {}, 0
  for _, id in ipairs(ids) do
    local at = e.positions[id]
    if at and (not at.joined or not at.skips and (at.damaged or is_comparable(at))) then
      table.insert((at.damaged or at.short and not at.found and at.epoch > 0) and unreadable or readable, id)
      faulty = faulty + ((at.damaged or at.short or not at.joined and holders[id] and e.replicas[id]) and 1 or 0)
    elseif not e.lost[id] then
      unknown[#unknown + 1] = id
    end
  end
  return unknown, readable, unreadable, faulty
end

-- Whether the unknown replicas have no confirmed write that `best` lacks: such a write would be on two doubtful
-- replicas.
local function can_do_without(e, unsure, holders, best, primary)
  local is_complete = primary and (primary.exact or primary.durable and (primary.found or primary.single))
  local doubtful = filter(unsure, function(id)
    local joined = (e.positions[id] or {}).joined
    return not (joined and (is_complete and joined <= best.epoch or joined < best.epoch and not holders[id]))
  end)
  return #doubtful <= 1 and (is_complete or is_running(best))
end

local function choose_restarted(e, ids, unsure, holders)
  local positions = e.positions
  local unknown, readable, unreadable, faulty = classify(e, ids, holders)
  local chosen = find_superset(readable, positions, e.accepts_loss)
  local best = positions[chosen]
  local primary = best and positions[filter(readable, function(id)
    return is_whole_primary(positions[id], positions) and (id == chosen or compare(positions[id], best) == 0)
  end)[1]]
  local is_newest = primary and
    not any(positions, function(at) return math.max(at.epoch, at.joined or 0) > best.epoch end)
  -- A disk can lose writes unnoticed, and an unknown replica may then have the only copy. So one that is not dead is
  -- waited for, whatever the reason, unless it has confirmed writes only for a primary that still has them in memory.
  local awaited = filter(unknown, function(id)
    return not (e.dead[id] or positions[id] and is_newest and is_running(primary))
  end)
  if awaited[1] then
    local silent = filter(awaited, function(id) return not positions[id] end)
    return nil, silent[1] and unknown or awaited, not silent[1] or nil
  elseif unknown[1] then
    return best and can_do_without(e, unsure, holders, best, primary) and chosen or nil, unknown
  elseif not (best and unreadable[1]) and readable[1] then
    return chosen, readable, true
  elseif best and grade(best) == 2 then
    -- A confirmed write is on two disks, and the primary's is one of them.
    return (faulty == 1 or is_newest or e.accepts_loss) and chosen or nil, unreadable, true
  end
  local loadable = filter(unreadable, function(id) return not positions[id].damaged end)
  return (#unreadable == 1 or e.accepts_loss) and loadable[1] or nil, unreadable, true
end

---@param e redis.Election
---@return string? id of the replica to start from
---@return string[]? ids without one: the replicas that may hold the newest data
---@return boolean? is_final those have all responded, so only the operator can decide
function quorum.choose(e)
  local positions, holders = e.positions, quorum.holders(e.positions)
  local ids = list_voters(e.self_id, positions, e.replicas, holders)
  local unsure = filter(ids, function(id)
    return not (positions[id] and is_covered(positions[id], holders[id], positions))
  end)
  -- An empty primary has no list of peers, and a restored veena has an outdated one. A silent replica may then have
  -- confirmed a write together with an unlisted one.
  local is_empty = positions[e.self_id] and not (positions[e.self_id].joined or e.is_first)
  local is_restored = e.epoch and not any(positions, function(at) return not quorum.predates_restore(at, e.epoch) end)
  local silent = filter(unsure, function(id) return not (positions[id] or e.lost[id]) end)
  if silent[1] and (is_restored or is_empty and #unsure == 1) then
    return nil, silent
  elseif #unsure <= 1 and is_running(positions[ids[1]]) then
    return choose_running(ids, positions)
  elseif #unsure <= 1 and not any(positions, function(at) return at.joined end) then
    return e.self_id
  end
  return choose_restarted(e, ids, unsure, holders)
end

-- Whether a replica whose files cannot be loaded may give them up for the chosen one's. That one must not have fallen
-- behind, because repairing the files would then keep more writes.
---@param chosen redis.Position
---@param damaged redis.Position
---@return boolean
function quorum.can_replace(chosen, damaged)
  if damaged.epoch == 0 or damaged.single or chosen.short or epoch_of(chosen) < damaged.epoch then
    return false
  elseif damaged.mark and (chosen.found or chosen.exact) then
    return not is_outrun(chosen, damaged)
  end
  return epoch_of(chosen) > damaged.epoch or chosen.offset >= damaged.offset
end

return quorum
