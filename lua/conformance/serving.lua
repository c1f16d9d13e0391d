-- Checks each acknowledgement and read against what the broker had been told by then.
--
-- The broker decided at an unknown moment between the client's request and the response. It passes if any assignment
-- and lease that it can have known in that time allowed the decision.

local conversation = require "veena.conformance.conversation"
local loop = require "veena.member.loop"
local requests = require "veena.conformance.requests"

---@class conformance.Call a client's request to a broker
---@field started number
---@field conversation conformance.Conversation? that of the broker's process at the start
---@field known conformance.State? the newest assignment that the tester had seen at the start

local serving = {}

---@param b conformance.Broker
---@param p conformance.Partition
---@return conformance.Call
function serving.begin(b, p)
  return { started = loop.now(), conversation = b.conversation, known = p.known }
end

-- A store that is fenced from outside, such as Redis, follows its agent's knowledge only after a delay.
---@param b conformance.Broker
---@param call conformance.Call
---@return boolean?
function serving.is_checked(b, call)
  local c = b.conversation
  return c == call.conversation and not c.is_opaque and c.features.protocol_4 and not b.world.adapter.quorum
end

-- The newest version that the broker had named in a report before this time.
local function last_report(told, before)
  for i = #told.reports, 1, -1 do
    if told.reports[i].at < before then
      return told.reports[i]
    end
  end
  return { version = 0 }
end

local function was_released(told, known, id)
  for _, state in ipairs(told.states) do
    if state.version > known.version and not (state.in_sync or {})[id] then
      return true
    end
  end
end

-- The earliest time at which all in-sync followers can have had a record, and the follower that was last.
local function replicated_at(b, told, call)
  local known, at, last = call.known, call.started, nil
  if known and known.owner == b.id and last_report(told, call.started).epoch == known.epoch then
    for id in pairs(known.in_sync or {}) do
      local follower = id ~= b.id and b.world.by_id[id]
      local returned = follower and follower:absent_until(call.started) or 0
      if returned > at and not was_released(told, known, id) then
        at, last = returned, id
      end
    end
  end
  return at, last
end

-- The index of the watch line that ended the leadership of this state.
local function end_index(told, state)
  local index = math.huge
  for _, later in ipairs(told.states) do
    if later.index and later.version > state.version and (later.owner ~= state.owner or later.epoch ~= state.epoch) then
      index = math.min(index, later.index)
    end
  end
  return index
end

-- Each obstacle has a rank. Of several assignments, the report is about the one that came closest to allowing the call.
local OBSTACLES = {
  { "watch", "it had not been told that it leads the partition" },
  { "lease", "its lease had run out" },
  { "revoked", "its watch had not reached revoked_index for a whole lease" },
  { "watch", "its watch had shown the end of its leadership" },
  { "inventory", "the assignment was under a recovery hold" },
  { "new-epoch", "veena had accepted no report of its epoch" },
  { "min-in-sync", "too few replicas were in sync" },
  { "thaw", "the target had asked to complete a move, and nothing had shown that the move was gone" },
}
local NOT_LEADER, NO_LEASE, NOT_REACHED, ENDED, HELD, NOT_CONFIRMED, TOO_FEW, FROZEN = 1, 2, 3, 4, 5, 6, 7, 8

local function lease_obstacle(journal, told, state, at)
  local rank, ended = NO_LEASE, end_index(told, state)
  for i = #journal.leases, 1, -1 do
    local lease = journal.leases[i]
    if lease.ends > at then
      local own = lease.revoked > journal.index and NOT_REACHED or ended <= lease.revoked and ENDED or
        state.version <= lease.held and HELD
      if not own then
        return nil
      end
      rank = math.max(rank, own)
    end
  end
  return rank
end

local function write_obstacle(journal, told, state, p, call)
  local count = 0
  for _ in pairs(state.in_sync or {}) do
    count = count + 1
  end
  if state.in_sync and not told.confirmed[state.epoch] then
    return NOT_CONFIRMED
  elseif state.in_sync and (state.has_eligible or count < p.min_in_sync) then
    return TOO_FEW
  end
  for _, move in ipairs(p.completions) do
    if move.at < call.started and move.cluster == journal.cluster and move.source == state.owner and
      (state.version <= move.version or state.move_id == move.id) then
      return FROZEN
    end
  end
end

-- Returns the lowest and highest epoch in which the broker may have served the call, or nil and the obstacle.
local function find_epochs(b, p, call, is_write)
  local lowest, highest, rank = nil, nil, NOT_LEADER
  for _, journal in pairs(b.conversation.journals) do
    local told = conversation.told(journal, p.key)
    local floor = last_report(told, call.started).version
    local at = is_write and replicated_at(b, told, call) or call.started
    for _, state in ipairs((journal.left_at or math.huge) > call.started and told.states or {}) do
      if state.owner == b.id and state.version >= floor then
        local own = not p.needs_no_lease and lease_obstacle(journal, told, state, at) or
          is_write and write_obstacle(journal, told, state, p, call)
        if own then
          rank = math.max(rank, own)
        else
          lowest, highest = math.min(lowest or state.epoch, state.epoch), math.max(highest or 0, state.epoch)
        end
      end
    end
  end
  return lowest, highest, OBSTACLES[rank]
end

-- An in-sync follower that has been frozen or down ever since the write was sent, and so cannot have it.
---@param b conformance.Broker the one that the write was sent to
---@param p conformance.Partition
---@param write conformance.Call
---@return string? id
function serving.missing_follower(b, p, write)
  for _, journal in pairs(serving.is_checked(b, write) and b.conversation.journals or {}) do
    local at, id = replicated_at(b, conversation.told(journal, p.key), write)
    if at == math.huge then
      return id
    end
  end
end

-- The same for a follower that the broker had reported as caught up, at the newest version that it can know.
local function missing_pending(b, p, write)
  local told = conversation.told(b.conversation.newest, p.key)
  for id, report in pairs(told.pending) do
    local follower = id ~= b.id and b.world.by_id[id]
    if follower and report.at < write.started and follower:absent_until(write.started) == math.huge and
      not was_released(told, report, id) then
      return id
    end
  end
end

-- Checks an acknowledgement that has just arrived, and sets the write's `epoch`.
---@param b conformance.Broker
---@param p conformance.Partition
---@param write conformance.Write
function serving.check_write(b, p, write)
  if not serving.is_checked(b, write) then
    return
  end
  local what = ("%s acknowledged %s on %s"):format(b.id, write.name, p.name)
  local missing, leave = serving.missing_follower(b, p, write), b.conversation.last.leave
  local lowest, highest, obstacle = find_epochs(b, p, write, true)
  local pending = missing_pending(b, p, write)
  write.epoch, write.lowest_epoch = highest, lowest
  if lowest and b.process then
    requests.note_action(b.disk, b.conversation.newest, p.key, lowest)
  end
  if missing then
    b.world:flag(("%s without %s, which is in sync"):format(what, missing), "in-sync")
  elseif pending then
    b.world:flag(("%s without %s, which is in sync or pending"):format(what, pending), "pending")
  elseif not highest then
    b.world:flag(("%s although %s"):format(what, obstacle[2]), obstacle[1])
  elseif leave and leave.body.mode == "restart" and leave.at < write.started then
    b.world:flag(what .. " although it had asked to leave", "shutdown")
  end
end

-- Checks a read that has just returned.
---@param b conformance.Broker
---@param p conformance.Partition
---@param read conformance.Call
---@return integer? epoch the lowest in which it can have been served, if that is known
function serving.check_read(b, p, read)
  if not serving.is_checked(b, read) then
    return nil
  end
  local lowest, _, obstacle = find_epochs(b, p, read, false)
  if not lowest then
    b.world:flag(("%s served a read of %s although %s"):format(b.id, p.name, obstacle[2]), "reads")
  end
  return lowest
end

return serving
