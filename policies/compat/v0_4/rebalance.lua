--!veena 2
-- Repairs replica sets, empties draining members, and plans the moves that the goals of the layout ask for.
-- To add a rule, edit the layout instead of this file. Then placement and failover obey it too.

local has_engine, engine = pcall(require, "engine")
if not has_engine then -- Older commands run this text too, and have a version of their own.
  return (require "shipped.rebalance")
end

local rebalance = {
  params = {
    goals = { "constraints", "capacity", "sites", "load", "replicas", "topics", "leaders" }, -- reorders the layout's
    metric = "bytes",         -- the reported number that the load goal evens out
    extra_metrics = "",       -- further numbers to even out, separated by commas
    tolerance = 0.1,          -- balancing starts when two members differ by this fraction of the mean; it stops at half
    max_bytes = 0,            -- limit on the bytes of moves in flight; 0 for none
    cooldown_s = 0,           -- a partition that moved this recently is not moved for balance
    replace_dead_after_s = 0, -- rebuild a replica that has been dead or stalled this long; 0 for never
    leaders = "balanced",     -- or "preferred", or "off"
  },
  check_params = engine.check_params,
  check = { spread = 1 },     -- for `veena policy check`: counts differ by at most one where a move could help
}

-- Returns a list of intents, and the reason.
function rebalance.plan(cluster)
  return engine.plan(cluster, rebalance.params)
end

return rebalance
