-- Chooses the data that a new primary starts from.
--
-- veena elects any in-sync replica, but `WAIT 1` puts a write on only two servers. The new primary therefore seals all
-- replicas but one. That set includes one of any two servers, and leaves the old primary no replica to acknowledge it.
--
-- Only a server that has kept running, or was stopped cleanly, vouches for what it acknowledged. A restarted one may
-- have lost the end of its AOF, so its data is used only on evidence, or when no running replica can be missing.

local quorum = {}

local NEEDLE, NEEDLE_MIN = 2048, 24 -- characters at the end of a tail
local COMMAND_MIN = 6 -- characters of the shortest write in a tail
local COVERED_BYTES = 16 << 10 -- A tail reaches well beyond this much of the AOF.

---@class redis.Position
---@field epoch integer of the data
---@field led integer the assignment version at which the replica was the primary of that epoch, or 0
---@field offset integer the replication offset
---@field exact boolean false after a crash, when the fields above are lower bounds
---@field joined integer? the highest epoch in which it may have received writes; nil if it is empty
---@field peers table<string, string> the agents whose replicas may have acknowledged writes: addresses by id
---@field durable boolean? as a primary, it flushed each write before replicating it
---@field single boolean? the partition had no replicas
---@field short boolean? its AOF is known to have lost data
---@field grown integer? bytes that its AOF has gained since `offset`; negative if it is short
---@field stream_ratio number? bytes of the replication stream per byte of its AOF, shortly before `offset`
---@field saved integer? the offset in its state.json
---@field witness integer? the same of its primary, which a disk that was rolled back no longer has
---@field ceiling { epoch: integer, offset: integer }? it has acknowledged nothing after this
---@field tail string? see aof.tail
---@field down boolean? its server fails to start
---@field damaged boolean? its files cannot be loaded
---@field history redis.Epoch[]?
---@field is_final boolean? it was copied from a frozen owner

-- The tail may begin within the needle, as after a rewrite. Then `least` characters of the needle must remain.
local function has_needle(tail, needle, least)
  local start, ending, at = tail:sub(1, #needle - 1), needle:sub(-least), 1
  repeat
    local first, last = start:find(ending, at, true)
    if last and start:sub(1, last) == needle:sub(-last) then
      return true
    end
    at = first and first + 1
  until not at
  return tail:find(needle, 1, true) ~= nil
end

local function contains(a, b)
  return a.tail ~= nil and b.tail ~= nil and #b.tail >= NEEDLE_MIN and
    has_needle(a.tail, b.tail:sub(-NEEDLE), #a.tail < 2 * NEEDLE and NEEDLE_MIN or NEEDLE)
end

-- Repeated commands give no evidence of which AOF is longer.
local function contains_once(a, b)
  local function repeats(tail)
    local needle = b.tail:sub(-NEEDLE)
    return tail:find(needle, (tail:find(needle, 1, true) or #tail) + 1, true)
  end
  return contains(a, b) and not repeats(a.tail) and not repeats(b.tail)
end

-- Whether a's AOF goes on where b's ends.
local function extends(a, b)
  return a.epoch == b.epoch and contains_once(a, b) and not contains(b, a)
end

-- Whether a restarted primary's tail would have to include the replica's last command, and does not.
local function misses_last_command(primary, replica)
  if not (primary.tail and replica.tail and #replica.tail >= NEEDLE_MIN and primary.epoch == replica.epoch and
    primary.grown and primary.grown < COVERED_BYTES and replica.offset + (replica.grown or 0) > primary.offset) then
    return false
  end
  -- Otherwise that command may predate a rewrite of the primary's AOF.
  local is_covered = (replica.grown or 0) > 0 or #primary.tail > primary.grown + NEEDLE_MIN
  return is_covered and not has_needle(primary.tail, replica.tail:sub(-NEEDLE_MIN), COMMAND_MIN)
end

local function is_short(at, positions)
  for _, other in pairs(not at.exact and at.led > 0 and positions or {}) do
    if extends(other, at) or misses_last_command(at, other) or
      other.epoch == at.epoch and at.saved and (other.witness or 0) > at.saved then
      return true
    end
  end
  return at.short == true
end

-- The stream also carries what the AOF omits, above all one request for an acknowledgement per WAIT.
local function estimate_offset(at)
  local grown = at.grown or 0
  return at.offset + grown * (grown > 0 and at.stream_ratio or 1)
end

-- Without `may_guess`, a restarted replica is ahead of a running one only if its checked lower bound is.
local function is_ahead(a, b, positions, may_guess)
  if a.epoch ~= b.epoch then
    return a.epoch > b.epoch
  elseif (a.single or b.single) and a.led ~= b.led then
    return a.led > b.led -- Redis counts no offsets without replicas.
  end
  local a_is_short, b_is_short = is_short(a, positions), is_short(b, positions)
  if a_is_short ~= b_is_short then
    return b_is_short
  elseif a.exact and b.exact or not may_guess then
    return a.offset > b.offset or a.offset == b.offset and a.exact and not b.exact
  elseif a.exact and a.led > 0 or b.exact and b.led > 0 then
    return a.exact
  elseif extends(a, b) or extends(b, a) then
    return extends(a, b)
  elseif a.led ~= b.led and (a.durable or b.durable) and not a_is_short then
    return a.led > b.led
  end
  return estimate_offset(a) > estimate_offset(b)
end

-- The replicas that may hold acknowledged writes. They can include one that has just left the assignment.
---@param positions table<string, redis.Position>
---@return table<string, string>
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

-- Whether a running replica has everything that this one can have acknowledged.
local function is_under_ceiling(at, positions)
  local ceiling = at.ceiling
  for _, other in pairs(ceiling and positions or {}) do
    if ceiling and other.exact and
      (other.epoch > ceiling.epoch or other.epoch == ceiling.epoch and other.offset >= ceiling.offset) then
      return true
    end
  end
  return false
end

-- Whether this former primary has all the writes of its epoch, as far as the running replicas can tell.
local function is_whole_primary(at, positions)
  if at.led == 0 or at.exact then
    return at.led > 0
  end
  for _, other in pairs(positions) do
    if other.exact and other.epoch == at.epoch and other.offset > at.offset and not contains(at, other) then
      return false
    end
  end
  return at.durable and at.joined == at.epoch and not at.damaged and not is_short(at, positions)
end

-- The replicas of its epoch whose data a restarted replica is known to have. Its own offset is only a lower bound, so
-- their offsets can be higher.
---@param at redis.Position one of `positions`
---@param positions table<string, redis.Position>
---@return redis.Position[]
function quorum.contained_in(at, positions)
  local found, is_whole = {}, at.led > 0 and at.durable and not is_short(at, positions)
  for _, other in pairs(at.exact and {} or positions) do
    if other.epoch == at.epoch and (is_whole or extends(at, other)) then
      found[#found + 1] = other
    end
  end
  return found
end

-- Whether a replica whose files cannot be loaded may give them up for the chosen one's. That one must not have fallen
-- behind, because repairing the files would then keep more writes.
---@param chosen redis.Position
---@param damaged redis.Position
---@return boolean
function quorum.can_replace(chosen, damaged)
  if damaged.epoch == 0 or damaged.single or chosen.short then
    return false
  elseif chosen.epoch > damaged.epoch or
    chosen.epoch == damaged.epoch and estimate_offset(chosen) >= damaged.offset then
    return true
  end
  -- A replica can crash before it has saved its new epoch.
  return (chosen.joined or 0) >= damaged.epoch and contains_once(chosen, damaged)
end

---@param self_id string wins a tie
---@param replicas table<string, any> the assignment's, by id
---@param positions table<string, redis.Position> of the sealed replicas
---@param lost table<string, boolean> replicas that will never respond
---@param dead table<string, boolean>? replicas whose brokers veena has declared dead
---@return string? id of the replica to start from; nil if more must respond
---@return boolean? is_guess the running replicas did not suffice
function quorum.choose(self_id, replicas, positions, lost, dead)
  local holders, voters, ids = quorum.holders(positions), {}, {}
  for _, set in ipairs{ replicas, holders } do
    for id in pairs(set) do
      ids[#ids + 1], voters[id] = not voters[id] and id or nil, true
    end
  end
  table.sort(ids, function(a, b) return b ~= self_id and (a == self_id or a < b) end)

  local function count(is_counted)
    local n = 0
    for _, id in ipairs(ids) do
      n = n + (is_counted(positions[id], id) and 1 or 0)
    end
    return n
  end
  local function best(may_guess)
    local found
    for _, id in ipairs(ids) do
      local at, other = positions[id], positions[found]
      if at and not at.damaged and (may_guess or not at.down) and (not other or at.joined and not other.joined or
        at.joined and is_ahead(at, other, positions, may_guess)) then
        found = id
      end
    end
    return found
  end
  -- An empty replica counts if it is new, and not if it has lost its disk.
  local function is_intact(at, id)
    return at and (at.exact or not at.joined and not holders[id] or is_under_ceiling(at, positions))
  end

  if #ids - count(is_intact) <= 1 and (count(function(at) return at and at.exact end) > 0 or
    count(function(at) return at and at.joined end) == 0) then
    return best(false)
  elseif count(function(at, id) return not at and not lost[id] end) == 0 then
    return best(true), true
  end
  -- A restarted replica has nothing that the primary of its last epoch lacks. If that primary has restarted too, the
  -- missing replica must be dead: one that is only slow may be running with more.
  local missing_may_run = count(function(at, id) return not at and not (lost[id] or dead and dead[id]) end) > 0
  for _, primary_id in ipairs(ids) do
    local primary = positions[primary_id]
    local function is_covered(at, id)
      return is_intact(at, id) or at and at.joined and at.joined <= primary.epoch
    end
    if primary and is_whole_primary(primary, positions) and (primary.exact or not missing_may_run) and
      #ids - count(is_covered) <= 1 then
      local running = positions[best(false)]
      return running and running.exact and contains(running, primary) and best(false) or best(true), true
    end
  end
  return nil, true
end

return quorum
