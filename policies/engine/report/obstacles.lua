--!veena 2
-- The obstacles that can keep a move or a transfer from being planned. report.lua has the words for them.
--
-- Each obstacle exists once, so the searches compare them by identity, and rejecting a candidate allocates nothing.

local obstacles = {}

---@class engine.Obstacle
---@field code string
---@field name? string that of the goal or the parameter, or the message of a hook's error

-- The partition
obstacles.IN_FLIGHT = { code = "in_flight" }
obstacles.LEADERLESS = { code = "leaderless" }
obstacles.PINNED = { code = "pinned" }
obstacles.DEGRADED = { code = "degraded" }
obstacles.OUT_OF_SYNC = { code = "out_of_sync" }
obstacles.MIN_IN_SYNC = { code = "min_in_sync" }
obstacles.RELATED = { code = "related" }
obstacles.HELD = { code = "held" }
obstacles.ROUND = { code = "round" }
obstacles.UNMOVED = { code = "unmoved" }

-- The members
obstacles.NO_TARGET = { code = "no_target" }
obstacles.NO_BETTER_REPLICA = { code = "no_better_replica" }
obstacles.MEMBER_SHARE = { code = "member_share" }
obstacles.REPAIR = { code = "repair" }
obstacles.STOPPED = { code = "stopped" }
obstacles.SILENT = { code = "silent" }
obstacles.AVOIDED = { code = "avoided" }
obstacles.DEMOTED = { code = "demoted" }
obstacles.UNREPORTED = { code = "unreported" }
obstacles.OLD_TARGET = { code = "old_target" }
obstacles.OLD_LEADER = { code = "old_leader" }

-- A balance that no change can improve
obstacles.SIZES = { code = "sizes" }
obstacles.PACING = { code = "pacing" }
obstacles.UNSHARED = { code = "unshared" }
obstacles.UNSIZED = { code = "unsized" }
obstacles.OTHER_DATA = { code = "other_data" }
obstacles.UNKNOWN_METRIC = { code = "unknown_metric" }

-- What the operator has set
obstacles.COOLDOWN = { code = "parameter", name = "cooldown_s" }
obstacles.MAX_BYTES = { code = "parameter", name = "max_bytes" }
obstacles.MAX_MOVES = { code = "parameter", name = "max_moves" }
obstacles.MAX_TRANSFERS = { code = "parameter", name = "max_transfers" }

-- The results of cluster:protects
obstacles.PROTECTIONS = { recovery_hold = { code = "recovery_hold" }, records_lost = { code = "records_lost" } }

local by_goal = {}
local by_error = {}

---Returns the obstacle that stands for the goal of that name.
---@type fun(name: string): engine.Obstacle
function obstacles.of_goal(name)
  by_goal[name] = by_goal[name] or { code = "goal", name = name }
  return by_goal[name]
end

---Returns the obstacle that stands for an error in a hook.
---@type fun(message: string): engine.Obstacle
function obstacles.of_error(message)
  by_error[message] = by_error[message] or { code = "hook_error", name = message }
  return by_error[message]
end

-- The built-in goals that the searches know
obstacles.CONSTRAINTS = obstacles.of_goal("constraints")
obstacles.CAPACITY = obstacles.of_goal("capacity")
obstacles.SITES = obstacles.of_goal("sites")
obstacles.LOAD = obstacles.of_goal("load")
obstacles.LEADER_LOAD = obstacles.of_goal("leader_load")

return obstacles
