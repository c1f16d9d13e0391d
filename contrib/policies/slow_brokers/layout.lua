--!veena 2
-- A broker that reports a high latency_ms gives up its leaderships, and keeps its replicas. It gets them back once the
-- latency is well below the limit, so that a value near the limit does not send them to and fro.

local goal = {
  name = "slow_brokers",
  problem = "is slow",
  leader_cost = function(plan, _, m, from)
    local limit = plan.params.max_latency_ms
    return (m.stats.latency_ms or 0) > (m == from and limit or limit * 0.8) and 1 or 0
  end,
}

local layout = require("shipped.layout").with(goal)
layout.params.max_latency_ms = 100
return layout
