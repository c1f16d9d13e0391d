--!veena 2
-- A flapping member receives no partition or replica, and keeps those that it has.

local is_damped = require "lib.flapping"
local shipped = require "shipped.placement"

local placement = { params = shipped.params, check_params = shipped.check_params, place = shipped.place }

---@param cluster table
---@param member table
---@return boolean
function placement.allowed(cluster, _, _, member)
  return not is_damped(cluster, member)
end

return placement
