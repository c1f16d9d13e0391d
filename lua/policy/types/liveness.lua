-- Editor definitions of liveness rules, evidence and verdicts, by file name. See docs/reference/liveness.md.

local LIVENESS = [[
---@meta
-- What a liveness rule receives and returns, for lua-language-server. Written by `veena policy init`.

---@class liveness.Rule
---@field name string a rule with the name of a built-in one replaces it
---@field params? table<string, any> new parameters of the policy, with their defaults
---@field applies? $HOOK: any
---@field overrides? liveness.Overrides|$HOOK: liveness.Overrides?
---@field decide? $HOOK: liveness.Verdict?
---@field decide_dead? $HOOK: liveness.Removal?

---@class liveness.Params
---@field dead_after_s number
---@field set_aside_slow boolean
---@field slow_after_s number
---@field set_aside_s number
---@field second_replica_wait_s number
---@field crash_loop_failures integer
---@field move_stall_s number
---@field [string] any those that your rules declare

---@class liveness.Overrides
---@field dead_after_s? number
---@field set_aside_slow? boolean
---@field slow_after_s? number
---@field set_aside_s? number
---@field second_replica_wait_s? number
---@field crash_loop_failures? integer
---@field move_stall_s? number
---@field [string] any

---@class liveness.Evidence
---@field silent_s number the time without a heartbeat
---@field stopped? true it has stopped cleanly, and has not started again
---@field needed? boolean some partition cannot spare it
---@field failures integer
---@field failure_age_s? number
---@field restart_age_s? number
---@field crash_age_s? number since its last restart without a clean stop
---@field last_rule? string the rule that gave the reason in its last verdict
---@field accused boolean another broker cannot reach it
---@field accuses boolean it cannot reach the leader of some partition
---@field slow? liveness.Slow
---@field slow_link? liveness.SlowLink
---@field kept_out? liveness.KeptOut a partition has one in-sync replica because this broker is set aside
---@field stalled_moves liveness.StalledMove[]
---@field delay liveness.LatestMeasure
---@field avoid liveness.LatestMeasure
---@field demote liveness.LatestMeasure
---@field set_aside liveness.LatestMeasure

---@class liveness.Slow
---@field wait_s number the longest recent wait of a write
---@field topic string
---@field partition integer
---@field age_s number since this run of waits began
---@field for_s number from then to its last report
---@field spell_age_s number
---@field shared boolean most replicas of that partition are slow
---@field came_from? string the replica that was set aside just before
---@field peer? string the other broker, if all of the waits are between the two

---@class liveness.SlowLink: liveness.Slow
---@field peer string the broker at the other end
---@field avoidable boolean a partition that has both ends can spare this one

---@class liveness.KeptOut
---@field lag_s number its last long lag, or 0 if none is known
---@field lag_age_s number the time for which no long lag has been reported
---@field keeps_up_s? number since it first fetched a write quickly, after that lag

---@class liveness.StalledMove
---@field topic string
---@field partition integer
---@field source string
---@field idle_s number
---@field attempts integer
---@field certain boolean
---@field blame "target"|"source"|"unknown"

---@class liveness.LatestMeasure
---@field active boolean
---@field count integer
---@field age_s? number
---@field for_s? number
---@field reason? string
---@field rule? string
---@field lifted? boolean
---@field waived? boolean of `delay`
---@field floor? integer of `set_aside`
---@field moved_to? string of `set_aside`
---@field trials? integer of `set_aside`: how often its floor has been raised

---@class liveness.Verdict
---@field dead? boolean false overrules the later rules
---@field reason? string
---@field abort? { topic: string, partition: integer, reason: string? }[]|false
---@field delay? liveness.Measure|false withholds new work, counted from the last failure
---@field avoid? liveness.Measure|false withholds new work; it needs an `abort`
---@field demote? liveness.Measure|false withholds leadership
---@field set_aside? liveness.Measure|false withholds both, and its place in the in-sync sets

---@class liveness.Measure
---@field for_s number 0 ends it
---@field reason? string
---@field floor? 1|2 for `set_aside`: the in-sync replicas that must remain

---@class liveness.Removal
---@field remove? boolean
---@field reason? string

---@class liveness.Withheld
---@field work? boolean
---@field leadership? boolean
---@field in_sync? boolean
---@field measures { name: string, ["until"]: integer, reason: string, rule: string?, floor: integer? }[]

---@class liveness.Limits
---@field dead_after_s? number
---@field slow_after_s? number
---@field move_stall_s? number
]]

local HOOK = "fun(cluster: veena.Cluster, member: veena.Member, evidence: liveness.Evidence, params: liveness.Params)"

local MODULE = [[
---@meta shipped.liveness

---@class module.shipped.liveness
---@field with fun(...: liveness.Rule): veena.Policy
---@field params table<string, any>
---@field rules liveness.Rule[]
---@field review fun(c: veena.Cluster, m: veena.Member, e: liveness.Evidence, l: liveness.Limits?): liveness.Verdict
---@field judge fun(cluster: veena.Cluster, member: veena.Member): "dead"?, string?
local module = {}

return module
]]

-- A file named liveness.lua would make types/ look like a folder of policies.
return { ["rules.lua"] = (LIVENESS:gsub("%$HOOK", HOOK)), ["shipped_liveness.lua"] = MODULE }
