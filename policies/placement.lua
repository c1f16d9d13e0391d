--!veena 2
-- Chooses members for new partitions: round robin, starting where the load is lowest. The rebalance policy moves
-- existing ones. lib/spread.lua has the algorithm.

local spread = require "lib.spread"

local placement = {
  params = {
    start = "least_loaded", -- or "first": partition p of an unreplicated topic goes to member p mod n, as in Narad
    -- The rebalance policy follows these too.
    site_tag = "rack",      -- member tag that names the failure domain
    weight_tag = "",        -- member tag with the relative capacity
    pool_tag = "",          -- a topic stays on members whose tag of this name equals its label of this name
    max_disk = 0.85,        -- a disk is full above this fraction of its reported capacity
  },
  check = { balanced = true }, -- for `veena policy check`: creates cause no moves
}

function placement.check_params(params)
  if params.start ~= "least_loaded" and params.start ~= "first" then
    return false, "start must be least_loaded or first"
  end
  return params.max_disk > 0 and params.max_disk <= 1, "max_disk must be above 0 and at most 1"
end

-- Returns {[partition] = member id, or {leader, replica, ...} for a topic with replicas} and the reason.
-- A partition left out waits for a later pass.
function placement.place(cluster, topic, partitions)
  return spread.place(cluster, topic, partitions, { params = placement.params })
end

return placement
