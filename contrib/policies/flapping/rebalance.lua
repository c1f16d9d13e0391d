--!veena 2
-- A flapping member gets no leadership back. Failover can still elect it.

local is_damped = require "lib.flapping"
local shipped = require "shipped.rebalance"

local rebalance = { params = shipped.params, check_params = shipped.check_params }

---@param cluster table
---@return table[] intents, string reason
function rebalance.plan(cluster)
  local intents, reason = shipped.plan(cluster)
  for i = #intents, 1, -1 do
    local leader = intents[i].leader
    if leader and is_damped(cluster, cluster:member(leader)) then
      table.remove(intents, i)
      reason = ("waiting: %s is flapping"):format(leader)
    end
  end
  return intents, reason
end

return rebalance
