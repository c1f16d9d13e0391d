--!veena 2
-- In the pool "latency", a slow broker is set aside after 3 s instead of 10. In the pool "batch" it never is, because
-- there a third in-sync replica is worth more than fast writes.

local shipped = require "shipped.liveness"

return {
  params = shipped.params,
  check = { tags = { pool = { "latency", "batch", "other" } } },
  review = function(cluster, member, evidence)
    local pool, limits = member.tags.pool or member.labels.pool, {}
    if pool == "latency" then
      limits.slow_after_s = 0.3 * cluster:setting("failover_after_s")
    elseif pool == "batch" then
      limits.slow_after_s = math.huge
    end
    return shipped.review(cluster, member, evidence, limits)
  end,
}
