--!veena 2
-- Marks a member dead after dead_after_s without a heartbeat.
--
-- `silent_s` counts only time that the current leader has observed, on a monotonic clock, so an election or a clock
-- change cannot make a member look dead. A dead member keeps its partitions, because it may return.

local liveness = {}

-- Returns "dead" and the reason, or nil.
function liveness.judge(cluster, member)
  local limit = cluster:setting("dead_after_s")
  if member.silent_s > limit then
    return "dead", string.format("no heartbeat for %d s; the limit is %d", member.silent_s // 1, limit)
  end
end

return liveness
