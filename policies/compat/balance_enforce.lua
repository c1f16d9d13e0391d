--!veena 2
-- lib.balance_enforce of 0.3.0: `plan` functions for a goal that has a `cost` or a `leader_cost`.

local searches = require "compat.goal_searches"

return { moves = searches.moves, transfers = searches.transfers }
