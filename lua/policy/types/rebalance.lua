-- Editor definitions of the rules of the rebalance, by file name. See docs/reference/rebalance-rules.md.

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

---@class rebalance.Plan
---@field now integer Unix seconds
---@field params table<string, any>
---@field cluster veena.Cluster the stored state, without this plan's changes
---@field moves rebalance.Move[] those in flight, and those that this pass has started
---@field transfers rebalance.Move[] the leadership transfers that this pass has started

---@class rebalance.Move
---@field cause rebalance.Cause|"operator"|"unknown" only a move in flight has the last two
---@field goal? string
---@field topic string
---@field partition integer
---@field labels table<string, string?> of the topic
---@field bytes number
---@field stats table<string, number?>
---@field rejects_writes boolean
---@field from? rebalance.Member the member that loses its replica
---@field to rebalance.Member nil in `urgency`
---@field source? rebalance.Member the member that sends the data

---@class rebalance.Member: veena.Member
---@field stats table<string, number?>
---@field site? string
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
