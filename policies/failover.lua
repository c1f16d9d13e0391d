--!veena 2
-- Elects a new leader for a replicated partition.
--
-- A silent leader has failover_after_s to return. Then the live in-sync replica that leads the fewest partitions takes
-- over. Ties go to the lower id, and draining members come last.
--
-- If no live replica is in sync, an eligible one takes over. Failing that, the partition waits until the core has
-- compared the logs.
--
-- A draining leader hands over immediately, but only to an in-sync replica on a member that is not draining.

local failover = {}

-- Candidates, from the safest to the least safe.
local TIERS = {
  { reason = "in sync, and leads the fewest partitions", fits = function(r) return r.in_sync and not r.lagging end },
  { reason = "eligible: it holds every acknowledged record", fits = function(r) return r.eligible end },
  -- A new leader overstates the high watermark, so an in-sync replica that has not reached it yet is still complete.
  { reason = "in sync, but still catching up", fits = function(r) return r.in_sync end },
  -- The core marks `best` on an unclean topic, or once every replica has reported its log end.
  { reason = "unclean election of the out-of-sync replica with the best log", fits = function(r) return r.best end },
}

-- One run elects many leaders on the same view, so the setting and each member are read once.
local view, members, wait

local function member(cluster, id)
  members[id] = members[id] or cluster:member(id)
  return members[id]
end

-- Returns the best replica that `fits` accepts and whose member has a recent heartbeat, or nil.
local function best(cluster, assignment, fits)
  local replicas, chosen, fewest = assignment.replicas or {}, nil, nil
  for i = 1, #replicas do
    local replica = replicas[i]
    local m = replica.id ~= assignment.owner_id and fits(replica) and member(cluster, replica.id)
    if m and m.status == "alive" and m.silent_s < wait then
      local leads = cluster:counts(m.id).leads
      if not chosen or (chosen.draining and not m.draining) or
        (m.draining == chosen.draining and (leads < fewest or (leads == fewest and m.id < chosen.id))) then
        chosen, fewest = m, leads
      end
    end
  end
  return chosen and chosen.id
end

-- A healthy leader is replaced only if it is draining.
local function while_it_serves(cluster, assignment, leader)
  if not leader.draining then
    return nil, leader.id .. " is alive"
  end
  local next_leader = best(cluster, assignment, function(r)
    local m = member(cluster, r.id)
    return r.in_sync and not r.lagging and m and not m.draining
  end)
  return next_leader, next_leader and leader.id .. " is draining" or "no in-sync replica is on a non-draining member"
end

-- A server that was removed from Raft will not return, so there is no point in waiting for it.
local function has_left(cluster, leader)
  local servers = cluster:servers()
  for _, server in ipairs(servers) do
    if server.id == leader.id then
      return false
    end
  end
  return leader.kind == "server" and leader.status == "dead" and #servers > 0
end

-- Returns the id of the next leader, or nil to wait; and the reason.
function failover.elect(cluster, assignment)
  if view ~= cluster then
    view, members, wait = cluster, {}, cluster:setting("failover_after_s")
  end
  local leader = member(cluster, assignment.owner_id)
  if leader and leader.silent_s < wait and not has_left(cluster, leader) then
    if leader.status == "alive" then
      return while_it_serves(cluster, assignment, leader)
    end
    return nil, string.format("%s may come back within %d s", leader.id, wait)
  end
  for _, tier in ipairs(TIERS) do
    local next_leader = best(cluster, assignment, tier.fits)
    if next_leader then
      return next_leader, tier.reason
    end
  end
  return nil, "no live replica is in sync"
end

return failover
