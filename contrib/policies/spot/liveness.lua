--!veena 2
-- A spot instance that falls silent has been reclaimed, so it is dead as soon as the core allows. Other brokers get the
-- usual dead_after_s. Push this together with layout.lua, which rebuilds the replicas.

local shipped = require "shipped.liveness"

return {
  params = shipped.params,
  check = { tags = { spot = { "yes", "no" } } },
  review = function(cluster, member, evidence)
    local limits = {}
    if (member.tags.spot or member.labels.spot) == "yes" then
      limits.dead_after_s = cluster:setting("failover_after_s")
    end
    return shipped.review(cluster, member, evidence, limits)
  end,
}
