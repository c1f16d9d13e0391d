--!veena 2
-- Chooses owners for new partitions. The rebalance policy moves existing ones.
--
-- An unreplicated topic goes round robin over the eligible members, sorted by id: partition p goes to member p mod n.
--
-- A replicated topic goes to the least loaded members, in different racks (the "rack" tag) where possible; see
-- lib/spread.lua. With too few members, missing replicas are added later.
--
-- A child topic should survive the loss of its parent's disk, so its partition p avoids the owner of the parent's
-- partition p, unless there is only one member.

local spread = require "lib.spread"

local placement = {}

-- Returns the first member from `start`, wrapping around, that is not `avoided`.
local function next_apart(members, start, avoided)
  for i = 0, #members - 1 do
    local id = members[(start + i) % #members + 1].id
    if id ~= avoided then
      return id
    end
  end
  return members[start % #members + 1].id
end

-- Returns {[partition] = member id, or {leader, replica, ...} for a topic with replicas} and the reason.
-- A partition left out waits for a later pass.
function placement.place(cluster, topic, partitions)
  local members = cluster:members{ status = "alive", draining = false, placeable = true }
  if #members == 0 then
    return {}, "no member is alive, placeable and not draining"
  end
  if (topic.replicas or 1) > 1 or cluster.has_allowed then
    return spread.place(cluster, topic, partitions)
  end
  local owners = {}
  for _, p in ipairs(partitions) do
    local beside = topic.parent and cluster:assignment(topic.parent, p)
    if not beside then
      owners[p] = members[p % #members + 1].id
    elseif beside.owner_id ~= "" then
      owners[p] = next_apart(members, p, beside.owner_id)
    end -- otherwise, wait until the parent's partition has an owner
  end
  local reason = string.format("round robin over %d members", #members)
  if topic.parent then
    reason = reason .. ", avoiding the owners of " .. topic.parent
  end
  return owners, reason
end

return placement
