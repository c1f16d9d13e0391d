--!veena 2
-- A broker that has crashed has cold caches, and may crash again. For five minutes it leads only the partitions that no
-- other replica can lead. It stays in the in-sync sets, and may receive replicas.

local shipped = require "shipped.liveness"

local policy = { params = { probation_s = 300, set_aside_slow = true } }

---@type fun(cluster: table, member: table, evidence: table): table
function policy.review(cluster, member, evidence)
  local verdict = shipped.review(cluster, member, evidence)
  local left_s = policy.params.probation_s - (evidence.crash_age_s or math.huge)
  if left_s >= 1 then
    verdict.demote = { for_s = left_s, reason = "it has crashed" }
  end
  return verdict
end

return policy
