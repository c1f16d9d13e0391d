-- The primary's list of the replicas that may have confirmed writes, `peers` in its position.
--
-- A successor needs that list to tell a replica that has lost its disk from a new one. So a replica is admitted
-- only once the primary has saved it there, and every follower that veena could elect has that list.

local replication = require "replication"
local takeover = require "takeover"

local holders = {}

local function knows(s, follower, id)
  local known = follower and follower.known
  return known and known.epoch == s.at.epoch and known.peers[id] ~= nil
end

local function is_electable(p, id)
  return p.lead.in_sync[id] or p.lead.pending[id]
end

-- Lists a follower that asks to connect, and returns whether it may.
---@param p member.Partition
---@param s redis.Shard
---@param id string
---@return boolean
function holders.add(p, s, id)
  if s.followers[id] or not (p.lead and p.lead.followers[id]) then
    return true
  elseif not s.at.peers[id] then
    s.at.peers[id] = takeover.addr_of(p, id)
    s:checkpoint()
  end
  for other in pairs(p.lead.in_sync[id] and {} or p.lead.followers) do
    if other ~= id and is_electable(p, other) and not knows(s, s.followers[other], id) then
      return false
    end
  end
  return (s.saved.peers or {})[id] ~= nil
end

local function knows_all(s, follower)
  for id in pairs(s.at.peers) do
    if not knows(s, follower, id) then
      return false
    end
  end
  return true
end

-- veena may hand the shard to any in-sync replica, and the old primary then stops at once. So a follower joins only
-- when it could take over without delay, unless writes already wait for it.
-- Until then its offset is kept below the high watermark. That still shows progress, so its move is not aborted.
local function report_joining(p, id, follower, offset)
  if follower.can_lead == false and p.lead.in_sync_count >= p.lead.min_in_sync then
    offset = math.min(offset, (p.lead.high_watermark or 0) - 1)
  end
  if offset >= 0 then
    p:fetched(id, offset, follower.registration)
  end
end

-- A follower has no offset until it has loaded its full copy, but veena aborts a move whose offset does not change.
-- So a counter stands in for it, and stays below the high watermark, where it cannot make the follower in sync.
-- Redis ends a copy that stalls for repl-timeout, and a follower that keeps starting again gets a `problem`.
local function report_copying(p, id, follower)
  local high_watermark = p.lead.high_watermark or 0
  if high_watermark > 0 and not follower.problem then
    follower.copy_ticks = (follower.copy_ticks or 0) + 1
    p:fetched(id, follower.copy_ticks % high_watermark, follower.registration)
  end
end

-- Reports the followers' offsets. A replica that has left stays listed until another has all that it acknowledged.
-- veena keeps its data and its member for as long, unless the primary is the only replica.
---@param p member.Partition
---@param s redis.Shard
function holders.track(p, s)
  local assigned, online, highest = p.lead and p.lead.followers or {}, replication.online(s.info), -1
  local copying = replication.copying(s.info)
  for id, follower in pairs(s.followers) do
    local offset = online[follower.addr] and online[follower.addr] + s.stream.shift
    follower.is_online = offset ~= nil
    follower.can_lead = follower.can_lead and follower.is_online -- It may return through a full synchronisation.
    if not assigned[id] and id ~= p.assignment.target_id then
      replication.dismiss(s, id)
    elseif assigned[id] and copying[follower.addr] and not is_electable(p, id) then
      report_copying(p, id, follower)
    elseif assigned[id] and offset then
      s.at.peers[id], highest = takeover.addr_of(p, id), math.max(highest, offset)
      if is_electable(p, id) then
        p:fetched(id, math.max(offset, 0), follower.registration)
      elseif knows_all(s, follower) then
        report_joining(p, id, follower, math.max(offset, 0))
      end
    end
  end
  -- Until a follower has reached this epoch, any former replica may have the only other copy of a write.
  p.state.is_replicated = p.state.is_replicated or highest >= s.stream.start + s.stream.shift
  local left_at, is_needed = {}, not p.state.is_replicated
  for id in pairs(s.at.peers) do
    if id ~= p.node.id and not assigned[id] then
      left_at[id] = (p.state.left_at or {})[id] or s:refresh() and s.at.offset
      s.at.peers[id] = highest < left_at[id] and s.at.peers[id] or nil
      is_needed = is_needed or highest < left_at[id]
    end
  end
  p.state.left_at = left_at
  if not (is_needed and next(assigned)) then
    p:release()
  end
end

return holders
