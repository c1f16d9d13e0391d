--!veena 2
-- A shard that fails wherever it runs, or ends the process of each worker, is retried after a pause that doubles.
-- The shards of an outage get no pause.

local causes = require "rules.causes"

local ERROR_PAUSE_MAX_S = 30
local FIRST_CRASH_PAUSE_S = 30
local CRASH_PAUSE_MAX_S = 300
local SECOND_HALF_S = 7 -- Half of the suspects start this much later, so that the next crash shows the half.
local CURED_S = 10 -- The blame ends after a run of this length, plus twice the run that last ended in a failure.

local rule = { name = "bad_shard" }

---@type fun(cluster: table, shard: rules.Shard, group: rules.Group): liveness.Blame?
function rule.decide_shard(cluster, shard, group)
  local finding = causes.of(cluster, group).findings[shard]
  local is_cured = (shard.running_s or 0) >= CURED_S + 2 * (shard.failures[#shard.failures].ran_s or 0)
  if not finding or is_cured and finding.cause ~= "outage" then
    return nil
  elseif finding.cause == "outage" then
    return { blame = "outage", reason = "most shards have failed at the same time" }
  elseif finding.cause == "errors" then
    return { blame = "shard", pause_s = math.min(2 ^ (finding.count - 2), ERROR_PAUSE_MAX_S),
      reason = "it fails wherever it runs" }
  end
  -- A suspect is alone once the others have crashed again without it, which is no reason to blame it.
  local is_blamed = shard.verdict and shard.verdict.blame
  if shard.owner and not is_blamed then
    return nil
  elseif shard.verdict and not is_blamed then
    return shard.verdict
  elseif finding.cause == "crashes" then
    return { blame = "shard", pause_s = math.min(FIRST_CRASH_PAUSE_S * 2 ^ (finding.count - 3), CRASH_PAUSE_MAX_S),
      reason = "each worker that runs it crashes" }
  elseif finding.goes_first then
    return nil
  end
  return { pause_s = SECOND_HALF_S,
    reason = "it is one of several shards whose workers keep crashing, and is tried apart from the others" }
end

return rule
