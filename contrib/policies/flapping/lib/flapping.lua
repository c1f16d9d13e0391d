--!veena 2
-- Flap damping. A member that has failed and returned repeatedly must stay up for a while before it gets more work.

local FREE_CHANGES = 2 -- one failure and return, as in a restart
local HOLD_S = 150 -- for each further change of status

---@param cluster table
---@param member table
---@return boolean damped
return function(cluster, member)
  local excess = (member.status_changes or 0) - FREE_CHANGES
  return excess > 0 and cluster.now - member.status_since < excess * HOLD_S
end
