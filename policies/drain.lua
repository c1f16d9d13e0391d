--!veena 2
-- Decides when a draining member can be removed: once it has no partitions, replicas or incoming moves.
--
-- The core also checks that enough voters remain, and transfers Raft leadership first.

local drain = {}

-- True if there are members that could take the partition, but `allowed` forbids them all.
local function is_forbidden_elsewhere(cluster, a)
  local holders, forbidden = {}, false
  for _, replica in ipairs(a.replicas or {}) do
    holders[replica.id] = not replica.coming
  end
  for _, m in ipairs(cluster:members{ status = "alive", draining = false, placeable = true }) do
    if not holders[m.id] then
      if cluster:allowed(a.topic, a.partition, m.id) then
        return false
      end
      forbidden = true
    end
  end
  return forbidden
end

-- One partition is enough to look at: once a drain has stalled, all that remain are blocked.
local function why_blocked(cluster, id)
  local a = cluster.has_allowed and (cluster:owned(id)() or cluster:copies(id)())
  if a and is_forbidden_elsewhere(cluster, a) then
    return ("blocked: the placement policy allows no other member for %s/%d"):format(a.topic, a.partition)
  end
end

-- Returns true or false, and the reason.
function drain.finished(cluster, member)
  local n = cluster:counts(member.id)
  local blocked = n.owned + n.replicas > 0 and why_blocked(cluster, member.id)
  if blocked then
    return false, blocked
  elseif n.owned > 0 then
    return false, string.format("still owns %d partitions", n.owned)
  elseif n.coming > 0 then
    return false, string.format("still the target of %d moves", n.coming)
  elseif n.replicas > 0 then
    return false, string.format("still holds %d replicas", n.replicas)
  end
  return true, "no assignments remain"
end

return drain
