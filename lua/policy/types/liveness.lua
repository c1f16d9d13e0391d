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
---@field decide_shard? fun(plan: veena.Cluster, shard: liveness.Shard, $REST
---@field decide_worker? fun(plan: veena.Cluster, worker: liveness.Worker, $REST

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

---@class liveness.Shard
---Its topic
---@field topic string
---Its number
---@field partition integer
---Its worker, if it has one
---@field owner? string
---For how long it has been running, if it runs
---@field running_s? number
---Its last 16 failures, the oldest first
---@field failures liveness.Failure[]
---The last verdict on it
---@field verdict? liveness.BlameVerdict
---That verdict's pause has not ended.
---@field paused boolean

---@class liveness.Failure
---`"error"` if the worker released the shard with an error, `"hang"` if its start took `move_stall_s`, `"expiry"` if
---the worker expired while it owned the shard, and `"warmup"` if it failed to warm up a shard that kept running
---elsewhere
---@field kind "error"|"hang"|"expiry"|"warmup"
---It counts against the shard. That ends for good once the built-in rules trace it to an outage, a bad machine or a
---bad release. An expiry counts only while they find that the shard crashes its workers.
---@field own boolean
---The time since then
---@field age_s number
---The worker's id
---@field worker string
---The worker's name, or its id if it has the default name
---@field machine string
---The worker had become ready by running shards.
---@field proven boolean
---For how long the shard had run there. It is unknown for a shard's first failure.
---@field ran_s? number
---The shard's longest run between this failure and the next that ended in a planned move
---@field ran_after_s number

---@class liveness.Worker
---Its id
---@field id string
---As in a failure
---@field machine string
---It has become ready by running shards.
---@field proven boolean
---The number of its shards that run. These three counts omit the shards that are blamed.
---@field running integer
---The number that are starting
---@field starting integer
---The number that it still owns, although they have failed or hang
---@field failing integer
---The time since its first heartbeat
---@field age_s? number
---The time since its last heartbeat
---@field silent_s number
---The age of the last failure on it that was an error or a hang
---@field failure_age_s? number
---The age of its last error, even one after which it kept the shard. Blamed shards do not count.
---@field last_error_age_s? number
---The age of the first such error after five minutes without any
---@field first_error_age_s? number
---The last verdict on it
---@field verdict? liveness.BlameVerdict
---That verdict's pause has not ended.
---@field paused boolean
---The time since it first got a shard after that pause was set
---@field trial_age_s? number
---The time since a verdict on it last ended
---@field cleared_age_s? number

---@class liveness.Group
---The shards that have failed in the last ten minutes, or have a verdict
---@field shards liveness.Shard[]
---All workers of these topics
---@field workers liveness.Worker[]
---Each topic's number of `shards`, and those that are `failing` on their present worker
---@field topics { name: string, shards: integer, failing: { partition: integer, machine: string }[] }[]

---@class liveness.BlameVerdict
---@field blame? "shard"|"outage"|"machine"|"release" the first two for a shard, and the others for a worker
---@field pause_s? number counted from the last failure
---@field unready? boolean a worker that is not ready yet stays so
---@field reason? string

---@class liveness.Withheld
---@field work? boolean
---@field leadership? boolean
---@field in_sync? boolean
---@field measures { name: string, ["until"]: integer, reason: string, rule: string?, floor: integer? }[]
]]

local HOOK = "fun(plan: veena.Cluster, member: liveness.Member, evidence: liveness.Evidence, params: liveness.Params)"

local REST = "group: liveness.Group, params: liveness.Params): liveness.BlameVerdict?"

local MODULE = [[
---@meta shipped.liveness

---@class module.shipped.liveness
---@field with fun(...: liveness.Rule): veena.Policy
---@field params table<string, any>
---@field rules liveness.Rule[]
local module = {}

return module
]]

-- A file named liveness.lua would make types/ look like a folder of policies.
return { ["rules.lua"] = (LIVENESS:gsub("%$HOOK", HOOK):gsub("%$REST", REST)), ["shipped_liveness.lua"] = MODULE }
