--!veena 2
-- The liveness policy decides what happens to a member that is silent, stopped or slow, keeps failing or does not copy.
--
-- It is a list of rules, each in a file of policies/rules/. While a member is suspect, every rule sees the evidence
-- once a second and may return a verdict. For each field of the verdict, the first rule that sets it wins.
-- A policy of your own can add a rule, and keep all of these:
--
--   return require("shipped.liveness").with{
--     name = "spot",
--     applies = function(cluster, member) return member.tags.spot == "yes" end,
--     overrides = { dead_after_s = 10 },
--   }
--
-- The rules bad_shard, bad_machine and bad_release decide whom to blame when shards fail. They follow the list of any
-- policy, unless it has a rule of the same name.
--
-- Failover is not decided here: a silent leader is replaced after failover_after_s, whether it is dead or not.
-- docs/reference/liveness.md describes rules, evidence and verdicts.

local liveness = {
  -- `veena policy set liveness NAME=VALUE` overrides these. A time of 0 follows the cluster's settings, as shown below.
  params = {
    dead_after_s = 0.0,          -- a member that has been silent or stopped for this long is dead
    set_aside_slow = true,       -- false: a slow or crashing broker is reported in health, but keeps its place
    slow_after_s = 0.0,          -- a broker that has held up writes for this long is set aside,
    set_aside_s = 0.0,           -- the first time for this long
    second_replica_wait_s = 2.0, -- for longer waits, a partition gives up even its second in-sync replica
    crash_loop_failures = 6,     -- from this many recent failures, a broker that crashes is set aside
    move_stall_s = 0.0,          -- a move that has made no progress for this long is aborted
  },
  rules = {
    require "rules.silence",
    require "rules.flapping",
    require "rules.slow",
    require "rules.crash_loop",
    require "rules.stalled_move",
  },
}

---@type fun(cluster: table): table<string, number>
function liveness.defaults(cluster)
  return {
    dead_after_s = cluster:setting("dead_after_s"),
    slow_after_s = math.max(cluster:setting("failover_after_s"), 2),
    set_aside_s = 6 * cluster:setting("failover_after_s"),
    move_stall_s = cluster:setting("move_stall_s"),
  }
end

-- This adds `with`.
return require("engine").extensible_liveness(liveness)
