--!veena 2
-- Chooses members for new partitions: round robin, starting where the load is lowest, under the goals of the layout.
-- To add a rule, edit the layout instead of this file. Then the rebalance and failover obey it too.

local has_engine, engine = pcall(require, "engine")
if not has_engine then -- Older commands run this text too, and have a version of their own.
  local has_own, own = pcall(require, "shipped.placement")
  return has_own and own or { place = require("lib.spread").place }
end

local placement = {
  params = {
    start = "least_loaded", -- or "first": partition p of an unreplicated topic goes to member p mod n, as in Narad
    -- Another way to change these cluster settings:
    site_tag = "rack", subsite_tags = "", pool_tag = "", weight_tag = "", max_disk = 0.85,
    -- And these parameters of the layout:
    max_per_broker = 0, max_per_broker_label = "", keep_apart = {},
    leader_site = "", leader_site_label = "", leader_metric = "",
  },
  check = { balanced = true }, -- for `veena policy check`: creates cause no moves
}

function placement.check_params(params)
  if params.start ~= "least_loaded" and params.start ~= "first" then
    return false, "start must be least_loaded or first"
  elseif not (params.max_disk > 0 and params.max_disk <= 1) then
    return false, "max_disk must be above 0 and at most 1"
  elseif select(2, (params.subsite_tags or ""):gsub("[^,%s]+", "")) > 3 then
    return false, "subsite_tags can name at most three tags"
  end
  return require("shipped.layout").check_params(params)
end

-- Returns {[partition] = member id, or {leader, replica, ...} for a topic with replicas} and the reason.
-- A partition left out waits for a later pass.
function placement.place(cluster, topic, partitions)
  return engine.place(cluster, topic, partitions, placement.params)
end

return placement
