--!veena 2
-- Balances each pool and moves partitions out of the wrong pool. Push it together with placement.lua.

local balance = require "lib.balance"

local rebalance = { check = { spread = 1 } }

-- Lists the partitions that are in the wrong pool. Only topics and members with a pool need checking, and they are
-- few.
local function strays(cluster)
  local found = {}
  for topic in cluster:topics() do
    for _, a in ipairs(topic.labels.pool and cluster:assignments(topic.name) or {}) do
      local owner = cluster:member(a.owner_id)
      if owner and owner.tags.pool ~= topic.labels.pool then
        found[#found + 1] = a
      end
    end
  end
  for _, member in ipairs(cluster:members{ status = "alive" }) do
    for a in member.tags.pool and cluster:owned(member.id) or function() end do
      if not cluster:topic(a.topic).labels.pool then
        found[#found + 1] = a
      end
    end
  end
  return found
end

function rebalance.plan(cluster)
  return balance.plan(cluster, {
    pool = function(member) return member.tags.pool or "" end,
    strays = strays(cluster),
  })
end

return rebalance
