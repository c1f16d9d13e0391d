-- What a server lets its clients do.
--
-- Sentinel's clients wait out a pause, and reconnect after READONLY or a closed connection, but pass other errors to
-- the application. So a primary that may not write first holds its clients' writes. It refuses them, with NOREPLICAS,
-- only if it has no lease or the hold has lasted too long. It disconnects them once its successor can take them, since
-- some clients give up if their first attempt to reconnect fails.

local config = require "config"
local loop = require "veena.member.loop"
local member = require "veena.member"

local HANDOVER_S = 10 -- the longest hold
local DOUBT_S = 1 -- A primary may learn that it cannot write before it learns that it has a successor.
local SEALED_S = 2 -- how long a sealed primary keeps its clients at most
local STALE_S = 5 -- how long a replica serves reads without a primary

local function limit(replicas)
  return { "CONFIG", "SET", "min-replicas-to-write", replicas, "min-replicas-max-lag", 10 }
end

-- The pause must not end by itself, because the agent may be frozen.
local PAUSE, UNPAUSE = { "CLIENT", "PAUSE", 1 << 40, "WRITE" }, { "CLIENT", "UNPAUSE" }
local DETACH = { "REPLICAOF", "127.0.0.1", 0 }

local gate = {
  REFUSE = limit(config.FENCED), UNPAUSE = UNPAUSE,
  DISCONNECT = { { "CLIENT", "KILL", "TYPE", "normal" }, { "CLIENT", "KILL", "TYPE", "pubsub" } },
}

-- An operator's own CLIENT PAUSE is left alone.
---@param s redis.Shard
function gate.open(s)
  s.gate, s.held_until, s.disconnect_at = "open", nil, nil
  s:call(table.unpack{ limit(0), s.is_paused and UNPAUSE or nil })
  s.is_paused = s.gate == "held"
end

-- Holds a primary's writes, unless it already refuses them.
---@param s redis.Shard
---@param seconds number?
function gate.hold(s, seconds)
  if s.gate ~= "open" and s.gate ~= "held" then
    gate.refuse(s)
  else
    s.gate, s.is_paused, s.held_until = "held", true, math.max(s.held_until or 0, loop.now() + (seconds or HANDOVER_S))
    s:call(PAUSE)
  end
end

---@param s redis.Shard
function gate.refuse(s)
  s.gate, s.held_until = s.gate and "refusing", nil
  s:call(table.unpack{ gate.REFUSE, s.is_paused and UNPAUSE or nil })
end

-- Stops the writes of a primary whose `may_write` is false. One that has lost its lease and its replicas may have been
-- replaced, so its clients must look again. With replicas, it keeps serving reads through an outage of veena.
---@param s redis.Shard
---@param p member.Partition
function gate.close(s, p)
  if p.node.stopping or member.has_lease(p.node) then
    gate.hold(s, s.gate == "held" and 0 or p:is_current() and DOUBT_S or nil)
  else
    local is_isolated = not s.at.single and s.info.min_slaves_good_slaves == "0"
    s.disconnect_at = s.disconnect_at or is_isolated and loop.now() + SEALED_S or nil
    gate.refuse(s)
  end
end

-- Ends the writes of a primary's term, including a mark that is still waiting.
---@param s redis.Shard
function gate.seal(s)
  if s.mark_client.connection then
    s.mark_client.connection:close()
  end
  s.disconnect_at = s.disconnect_at or loop.now() + SEALED_S
  gate.hold(s)
end

---@param s redis.Shard
function gate.disconnect(s)
  s:call(table.unpack(gate.DISCONNECT))
  s.disconnect_at = nil
end

-- Makes the server a primary that holds its clients' writes.
---@param s redis.Shard
---@param write table? a command to run first
---@return table info
function gate.promote(s, write)
  local promote = { "REPLICAOF", "NO", "ONE" }
  s.gate, s.is_paused, s.held_until = "held", true, loop.now() + HANDOVER_S
  return write and s:refresh(limit(0), promote, UNPAUSE, write, PAUSE) or s:refresh(PAUSE, limit(0), promote)
end

-- Makes the server a replica of port 0, where nothing listens. A primary's clients are disconnected.
---@param s redis.Shard
---@return table info
function gate.detach(s)
  if s.gate then
    s.gate, s.held_until = "refusing", nil
    s:call(table.unpack{ gate.DISCONNECT[1], gate.DISCONNECT[2], DETACH, gate.REFUSE, s.is_paused and UNPAUSE or nil })
    s.gate, s.is_paused, s.disconnect_at = nil, false, nil
  end
  return s:refresh(DETACH)
end

-- A replica without a primary responds to reads with MASTERDOWN, but a handover must not show that error.
---@param s redis.Shard
---@param serves boolean? by default, whether the replica had a primary a moment ago
---@return table command
function gate.reads(s, serves)
  s.serves_reads = loop.now() < (s.linked_at or -math.huge) + STALE_S
  return { "CONFIG", "SET", "replica-serve-stale-data", (serves or s.serves_reads) and "yes" or "no" }
end

-- Applies what has changed with time. It needs no lock.
---@param s redis.Shard
function gate.update(s)
  local served = s.serves_reads or false
  local reads = gate.reads(s)
  if s.serves_reads ~= served then
    s:call(reads)
  end
  if s.gate and s.disconnect_at and loop.now() > s.disconnect_at then
    gate.disconnect(s)
  end
  if s.held_until and loop.now() > s.held_until then
    gate.refuse(s)
  end
end

-- For an in-sync replica that has reached a running primary. veena can elect it before the agent has seen its link up,
-- and in a new shard even before its first copy.
---@param s redis.Shard
function gate.allow_reads(s)
  s.linked_at = loop.now()
  gate.update(s)
end

return gate
