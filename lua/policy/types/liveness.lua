-- Editor definitions of liveness rules, evidence and verdicts, by file name.
-- `make docs` writes docs/reference/policy-fields.md from the comments above the fields.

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

---@class liveness.Member: veena.Member
---@field singles integer
---@field replicas integer
---@field leads integer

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
---The time without a heartbeat, counted only while veena could have received one. It is 0 for a worker.
---@field silent_s number
---`true` if the broker has stopped cleanly and has not started again
---@field stopped? true
---For a dead member, whether a partition is assigned to it. For a slow or crashed broker, whether a partition would
---have fewer than two fast in-sync replicas without it, or fewer than `min_in_sync`.
---@field needed? boolean
---The number of recent failures
---@field failures integer
---The age of the last failure
---@field failure_age_s? number
---The age of the last restart
---@field restart_age_s? number
---The age of the last restart without a clean stop
---@field crash_age_s? number
---The rule that gave the `reason` in the member's last verdict
---@field last_rule? string
---Another broker cannot reach it, and it is isolated or has not responded to veena
---@field accused boolean
---It cannot reach the leader of some partition.
---@field accuses boolean
---How writes have waited for the broker, while they keep doing so
---@field slow? liveness.Slow
---The same, if only its link to one other broker is slow, and veena has chosen this end
---@field slow_link? liveness.SlowLink
---How it keeps up, while it is set aside and a partition has only one in-sync replica
---@field kept_out? liveness.KeptOut
---The moves to it that have made no progress for `failover_after_s`, or `move_stall_s` if that is shorter
---@field stalled_moves liveness.StalledMove[]
---Its latest `delay`
---@field delay liveness.LatestMeasure
---Its latest `avoid`
---@field avoid liveness.LatestMeasure
---Its latest `demote`
---@field demote liveness.LatestMeasure
---Its latest `set_aside`
---@field set_aside liveness.LatestMeasure

---@class liveness.Slow
---A lower bound of the longest recent wait, which was on `topic` and `partition`
---@field wait_s number
---@field topic string
---@field partition integer
---How long ago the waits began
---@field age_s number
---The time from then to their last report
---@field for_s number
---How long ago the waits began among that partition's replicas, if they have since passed from one broker to another
---without a break
---@field spell_age_s number
---Most replicas of that partition are slow, so it would gain nothing without this broker.
---@field shared boolean
---Another replica of that partition, if it was set aside just before the waits began
---@field came_from? string
---The id of the other broker, if all of the waits are between these two
---@field peer? string

---@class liveness.SlowLink: liveness.Slow
---The broker at the other end
---@field peer string
---A partition that the two brokers share has enough fast in-sync replicas without this one
---@field avoidable boolean

---@class liveness.KeptOut
---The broker's last lag or wait that was long enough to count, or 0 if none is known
---@field lag_s number
---The time since that lag, but at most the time since the measure began or the Raft leader was elected
---@field lag_age_s number
---The time since a partition leader first reported, after that lag, that the broker fetches writes quickly; or `nil`
---@field keeps_up_s? number

---@class liveness.StalledMove
---@field topic string
---@field partition integer
---The member from which it is copied
---@field source string
---The time without progress
---@field idle_s number
---The number of earlier moves of the partition that were aborted
---@field attempts integer
---The stall is certain, because the target would report any progress, or is known to be failing. Otherwise the target
---may be copying without reports.
---@field certain boolean
---`"target"`, `"source"` or `"unknown"`
---@field blame "target"|"source"|"unknown"

---@class liveness.LatestMeasure
---The measure applies now.
---@field active boolean
---How many of this kind the member has had. The count returns to 0 after six hours without one.
---@field count integer
---@field age_s? number
---@field for_s? number
---@field reason? string
---@field rule? string
---The policy ended it early.
---@field lifted? boolean
---Only in `delay`: it has no effect, because more than half of the brokers are delayed.
---@field waived? boolean
---Only in `set_aside`: its floor
---@field floor? integer
---Only in `set_aside`: a broker that became slow on this one's partitions soon afterwards
---@field moved_to? string
---Only in `set_aside`: how often its floor has been raised from 1 to 2, or `nil`. A new Raft leader restarts the
---count.
---@field trials? integer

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

local HOOK = "fun(plan: veena.Cluster, member: liveness.Member, evidence: liveness.Evidence, params: liveness.Params)"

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
