-- Editor definitions of the rules of the rebalance, by file name.
-- `make docs` writes docs/reference/policy-fields.md from the comments above the fields.

local RULES = [[
---@meta
-- What a rule of the rebalance receives and returns, for lua-language-server. Written by `veena policy init`.

---@alias rebalance.Cause "repair"|"replica_count"|"pool"|"drain"|"full_disk"|"goal"|"balance"|"transfer"

---@class rebalance.Rule
---@field name string
---@field params? table<string, any> new parameters of the policy, with their defaults
---@field check_params? fun(params: table<string, any>): boolean, string?
---@field causes? rebalance.Cause[] the moves that it is asked about; by default those for a goal or for balance
---@field may_start? fun(plan: rebalance.Plan, move: rebalance.Move): boolean, string?
---@field urgency? fun(plan: rebalance.Plan, move: rebalance.Move): number
---@field copy_rate? fun(plan: rebalance.Plan, member: rebalance.Member): number?

---@class rebalance.Plan
---The time in whole Unix seconds
---@field now integer
---The policy's parameters
---@field params table<string, any>
---The cluster view
---@field cluster veena.Cluster
---All other moves that are in flight or that this pass has started, whatever their cause. A move in flight may have
---the cause `operator` or `unknown`.
---@field moves rebalance.Move[]
---The leadership transfers that this pass has started, for the cause `transfer`
---@field transfers rebalance.Move[]
---`plan.recent(seconds)` returns `{moves, bytes, transfers, known_s}`: what the rebalance has
---[started in that period](rebalance-rules.md#the-recent-past)
---@field recent fun(seconds: number): { moves: integer, bytes: number, transfers: integer, known_s: integer }

---@class rebalance.Move
---Why the replica moves
---@field cause rebalance.Cause|"operator"|"unknown"
---The goal that plans the move; `nil` for a move in flight
---@field goal? string
---The topic's name
---@field topic string
---The partition's number
---@field partition integer
---The topic's labels
---@field labels table<string, string?>
---The partition's size; an estimate if it is not reported
---@field bytes number
---Its smoothed reported numbers
---@field stats table<string, number?>
---True if the partition has fewer working replicas than `min_in_sync`
---@field rejects_writes boolean
---The member that gives up the replica or the leadership. It is `nil` if the move adds a replica, as the repair of a
---lost one does.
---@field from? rebalance.Member
---The member that receives it. It is `nil` in `urgency`, which is asked before the target is chosen.
---@field to rebalance.Member
---The partition's leader or owner, which sends the data. It can be `nil` in `urgency` and in `plan.moves`, if the
---partition has none.
---@field source? rebalance.Member

---@class rebalance.Member: veena.Member
---@field stats table<string, number?>
---@field site? string
---@field singles integer
---@field replicas integer
---@field leads integer
]]

local MODULE = [[
---@meta shipped.rebalance

---@class module.shipped.rebalance: veena.Policy
---@field params table<string, any>
---@field with fun(...: rebalance.Rule): module.shipped.rebalance
local module = {}

return module
]]

-- A file named rebalance.lua would make types/ look like a folder of policies.
return { ["moves.lua"] = RULES, ["shipped_rebalance.lua"] = MODULE }
