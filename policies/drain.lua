--!veena 2
-- Decides when a draining member can be removed: once it has no partitions, replicas or incoming moves.
--
-- The core also checks that enough voters remain, and transfers Raft leadership first.

local drain = {}

-- Returns true or false, and the reason.
function drain.finished(cluster, member)
  local n = cluster:counts(member.id)
  if n.owned > 0 then
    return false, string.format("still owns %d partitions", n.owned)
  elseif n.coming > 0 then
    return false, string.format("still the target of %d moves", n.coming)
  elseif n.replicas > 0 then
    return false, string.format("still holds %d replicas", n.replicas)
  end
  return true, "no assignments remain"
end

return drain
