--!veena 2
-- Moves partitions to even out the load and to empty draining members.
--
-- lib/balance.lua has the algorithm, and options for weights, pools and quiet hours.

local balance = require "lib.balance"

-- For `veena policy check`: loads differ by at most one where a move could help.
local rebalance = { check = { spread = 1 } }

-- Returns a list of {topic=, partition=, to=} and {topic=, partition=, abort=true}, and the reason.
function rebalance.plan(cluster)
  return balance.plan(cluster)
end

return rebalance
