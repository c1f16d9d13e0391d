--!veena 2
-- Replaces no silent leader during a mass failure. Failover acts on silence, not on status, so it needs its own brake.

local brake = require "lib.brake"
local shipped = require "shipped.failover"

local failover = { params = brake.params }

---@type fun(cluster: table, assignment: table): string?, string?
function failover.elect(cluster, assignment)
  local leader, reason = shipped.elect(cluster, assignment)
  local objection = leader and brake.check(cluster, cluster:member(assignment.owner_id), failover.params)
  if objection then
    return nil, objection
  end
  return leader, reason
end

return failover
