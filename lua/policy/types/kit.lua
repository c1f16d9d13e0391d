-- Editor definitions of the test kit and of busted, by file name.
-- `make docs` writes docs/reference/policy-fields.md from the comments above the fields.

local KIT = [[
---@meta veena.spec
-- The test kit, for lua-language-server. Written by `veena policy init`.

---@alias spec.Kind "layout"|"placement"|"rebalance"|"liveness"|"drain"|"failover"|"schema"|"admission"
---@alias spec.Policies table<spec.Kind, spec.Policy>
---@alias spec.Selectors string[] member ids, or TAG=VALUE

---A loaded policy. Its functions can also be called directly.
---@class spec.Policy
---@field [string] function

---@class spec.PolicyText
---@field source string
---@field name? string
---@field lib? table<string, string>
---@field params? table<string, any>
---@field tolerates_errors? boolean

---@class spec.Records
---@field members? (string|table)[] ids, or records with the fields of a member, `features` and `evidence`
---@field topics? (string|table)[] names, or records with the fields of a topic
---@field settings? table<veena.Setting, any>

---@class spec.Description: spec.Records
---@field assignments? table[]
---@field servers? table[]
---@field now? number
---@field index? integer
---@field term? integer
---@field leader? string
---@field leader_for_s? number
---@field format? integer
---@field pending? table[]
---@field recent? { age_s: integer?, moves: integer?, bytes: integer?, transfers: integer? }[]
---@field ignore_unknown? boolean

---@class spec.Step
---@field seconds? number
---@field complete? boolean finish all moves, and let live replicas catch up
---@field unfinished? table<string, boolean>
---@field silent? string[]
---@field dead? string[]
---@field alive? string[]
---@field stopped? string[]
---@field crashed? string[]
---@field slow? table
---@field stalled? string[]
---@field draining? string[]
---@field staying? string[]
---@field leader? string

---@class spec.Cluster: veena.Cluster
---@field apply fun(self, intents: table[]): spec.Cluster
---@field after fun(self, step: spec.Step): spec.Cluster
---@field with fun(self, records: spec.Records): spec.Cluster
---@field report fun(self, reports: table[]): spec.Cluster

---@class spec.TryArguments
---@field topic? string|table
---@field partitions? integer[]
---@field member? string|table
---@field members? string[]
---@field suspects? boolean
---@field assignment? string|table
---@field assignments? string[]
---@field old? any
---@field new? any
---@field request? table
---@field placement? spec.Policy
---@field layout? spec.Policy
---@field kind? spec.Kind
---@field ignores_rules? boolean a rebalance asks none of its rules
---@field precompiled? boolean the call starts sooner, but its `bytes` include the engine's code

---@class spec.Intent
---@field topic? string
---@field partition? integer
---@field to? string
---@field from? string
---@field replicas? string[]
---@field leader? string
---@field abort? boolean
---@field cause? string
---@field member? string
---@field dead? boolean
---@field remove? boolean
---@field measure? "delay"|"avoid"|"demote"|"set_aside"
---@field for_s? number
---@field floor? integer
---@field rule? string
---@field goal? string
---@field reason? string

---@class spec.Queue the moves that a pass has left waiting
---@field repairs integer
---@field repair_bytes integer
---@field drains integer
---@field drain_bytes integer
---@field sources { id: string, cause: string }[]
---@field waits { topic: string, partition: integer, cause: string, code: string, rule: string?, reason: string }[]
---@field rules { name: string, cause: string, count: integer, topic: string, partition: integer, reason: string? }[]

---@class spec.Trial
---@field intents spec.Intent[]
---@field refused { intent: spec.Intent, code: string, rule: string? }[]
---@field reason? string
---@field logs string[]
---@field warnings string[]
---@field warning_details? { code: string, message: string, advisory: boolean? }[]
---@field instructions integer
---@field bytes integer
---@field state? string how the pass of the engine has ended
---@field summary? string
---@field obstacles? table[]
---@field planned_by? string[]
---@field queue? spec.Queue
---@field offline? spec.Intent

---@class spec.Timeline
---@field advance fun(self, seconds: number): spec.Timeline
---@field silence fun(self, id: string): spec.Timeline
---@field stop fun(self, id: string): spec.Timeline
---@field restart fun(self, id: string): spec.Timeline
---@field crash fun(self, id: string): spec.Timeline
---@field slow fun(self, id: string, wait_s?: number): spec.Timeline
---@field stall fun(self, id: string): spec.Timeline
---@field recover fun(self, id: string): spec.Timeline
---@field drain fun(self, id: string): spec.Timeline
---@field with fun(self, records: spec.Records): spec.Timeline
---@field set_load fun(self, topic: string, partition: integer, stats: table<string, number>): spec.Timeline
---@field fail fun(self, fault: spec.ShardFault): spec.Timeline
---@field fix fun(self): spec.Timeline
---@field shard fun(self, topic: string, partition: integer): spec.Standing
---@field worker fun(self, id: string): spec.Standing
---@field cluster spec.Cluster
---@field report spec.Report

---@class spec.TimelineOptions
---@field brokers? spec.BrokerOptions
---@field warm_s? number the time that workers take to warm a shard up

---@class spec.ShardFault
---@field topic? string
---@field partition? integer
---@field member? string
---@field how? "error"|"hang"|"crash"|"warmup"

---@class spec.Standing
---@field warming_on? string the worker that is warming the shard up
---@field blame? "shard"|"outage"|"machine"|"release"
---@field rule? string
---@field reason? string
---@field pause_s? integer
---@field paused boolean
---@field owner? string of a shard
---@field running? boolean of a shard
---@field failures? integer of a shard
---@field ready? boolean of a worker

---@class spec.Move
---@field topic string
---@field partition integer
---@field from? string
---@field to string
---@field bytes? number
---@field reason? string

---@class spec.Verdict
---@field at_s number
---@field member string
---@field action "dead"|"remove"|"abort"|"delay"|"avoid"|"demote"|"set_aside"
---@field for_s? number
---@field topic? string
---@field partition? integer
---@field rule? string
---@field reason? string

---@class spec.Report
---The score at the start
---@field before spec.Score
---The score at the end
---@field after spec.Score
---The score of a restart's downtime, or of a failure that stops writes until replicas are rebuilt
---@field during? spec.Score
---List of `{topic, partition, from, to, bytes, reason}`; an added replica has no `from`
---@field moves spec.Move[]
---Bytes to copy
---@field bytes number
---The number of moves without a reported size
---@field unsized_moves integer
---@field leader_changes integer
---@field removed_replicas integer
---Intents that the core rejected, counted by code
---@field refused table<string, integer>
---The liveness verdicts as `{at_s, member, action, rule, reason}`
---@field verdicts spec.Verdict[]
---For each suspect member, why the liveness policy leaves it alone
---@field reasons table<string, string>
---The core's rules that refused a verdict, by code
---@field refused_verdicts table<string, string>
---@field added string[]
---@field drained string[]
---@field failed string[]
---@field stopped string[]
---@field restarted string[]
---Nothing moves any more, and nothing is `held`. That does not mean balanced: `reason` names any obstacle.
---@field converged boolean
---@field passes integer
---@field max_moves integer
---@field reason string
---The outcome of the last pass, if the policy runs the engine
---@field state? string
---@field summary? string the reason in words for people, if those differ
---@field obstacles? { goal: string, code: string, name: string?, reason: string, summary: string }[]
---Whether a majority of the voters remains
---@field quorum boolean
---The `moves`, counts and score `after` that will follow once the rebalance's rules and cooldown allow them
---@field held? spec.HeldMoves
---The moves after the first `after_moves` have waited for a round, and `reason` says until when
---@field round? { reason: string, after_moves: integer }
---@field aborts integer with realistic brokers
---@field seconds number with realistic brokers
---With realistic brokers, the time of the last change
---@field busy_s number
---With realistic brokers, the copies that wrote to a disk above `max_disk`
---@field overfills { member: string, topic: string, partition: integer, disk: number, is_repair: boolean }[]

---What will follow once the rules of the rebalance allow it.
---@class spec.HeldMoves
---@field moves spec.Move[]
---@field bytes number
---@field unsized_moves integer
---@field leader_changes integer
---@field converged boolean
---@field after spec.Score

---@class spec.Range
---@field min number
---@field max number
---@field mean number
---@field spread number

---@class spec.MemberScore
---@field id string
---@field site? string
---@field state "up"|"down"|"draining"|"cordoned"
---@field replicas integer
---@field leaders integer
---@field bytes number
---@field disk? number
---@field peak_disk? number

---@class spec.Score
---List of `{id, site, state, replicas, leaders, bytes, disk}`
---@field members spec.MemberScore[]
---`{min, max, mean, spread}` over the members that are up, without weights. `leaders` and `bytes` have the same form.
---@field replicas spec.Range
---@field leaders spec.Range
---@field bytes spec.Range
---@field partitions integer
---@field unplaced integer
---@field moving integer
---The number of partitions without a live leader, which `offline_partitions` names
---@field offline integer
---@field offline_partitions string[]
---@field under_replicated integer
---@field below_min_in_sync integer
---Partitions in fewer sites than they could be
---@field site_violations integer
---In a simulation, the broken rules as `{goal, partitions, example}`
---@field violations { goal: string, partitions: integer, example: string }[]

---@class spec.Scenario
---@field add? integer
---@field tags? table<string, string>
---@field labels? table<string, table<string, string|false>> by id or TAG=VALUE; false removes a label
---@field topic_labels? table<string, table<string, string|false>> by topic
---@field drain? spec.Selectors
---@field fail? spec.Selectors
---@field slow? spec.Selectors
---@field crash? spec.Selectors
---@field stop? spec.Selectors
---@field restart? spec.Selectors
---@field down_s? number
---@field wait_s? number
---@field warm_s? number
---@field passes? integer
---@field brokers? spec.BrokerOptions
---@field mute? spec.Selectors
---@field paused? spec.Kind a policy that does not run
---@field run_s? number

---@class spec.BrokerOptions
---Bytes per second into one broker, shared by its copies. The default is 100e6.
---@field copy_rate? number
---Fraction of copies that stall at their start
---@field stall? number
---For how long they stall. The default is 900.
---@field stall_s? number
---How long departed data and aborted copies stay on a disk. The default is 600.
---@field keep_s? number
---A factor for a partition's rates, just after it has moved
---@field warm_up? number
---For how long that factor applies. The default is 60.
---@field warm_up_s? number
---A factor for a partition's reported rates during one minute in ten, at a time of its own
---@field burst? number
---For this many seconds of every five minutes, all partitions report rates of 0
---@field pause_s? number
---Fraction by which partitions grow in an hour
---@field growth? number
---Time between load reports. The default is 30, and with 0 the policies see the true load.
---@field report_s? number
---The longest delay of a report
---@field late_s? number
---Fraction of reports that is lost
---@field loss? number
---Relative standard deviation of rates
---@field noise? number
---Relative standard deviation of a partition's `bytes`
---@field size_noise? number
---A copy that writes to a fuller disk is an overfill. The default is 0.85.
---@field max_disk? number
---Makes a run repeatable. The default is 1.
---@field seed? integer

---@class spec.BrokerState
---@field mute? boolean
---@field stalled? boolean
---@field down? boolean
---@field capacity? number
---@field other_bytes? number

---@class spec.Brokers
---@field run fun(self, policies: spec.Policies, seconds: number): spec.Report
---@field settle fun(self, policies: spec.Policies, limits?: { limit_s: number?, quiet_s: number? }): spec.Report
---@field set fun(self, id: string, state: spec.BrokerState)
---@field set_load fun(self, topic: string, partition: integer, stats: table<string, number>|fun(age_s: number): table)
---@field apply fun(self, intents: table[])
---@field with fun(self, records: spec.Records)
---@field after fun(self, step: spec.Step)
---@field disk fun(self, id: string): number, number
---@field load fun(self, id: string, metric: string, only_led?: boolean): number
---@field max_copy_rate fun(self, id: string): integer
---@field cluster spec.Cluster

---@class spec.ReplayOptions
---@field settings? table
---@field separates_migration? boolean

---@class spec.Replay
---Members that were marked dead, and workers that expired, each with `member` and `at_s`
---@field dead_marks { member: string, at_s: number }[]
---@field leader_changes integer
---Copies that started, including aborted ones
---@field copies integer
---@field bytes? number
---@field shard_moves integer
---Seconds that partitions and shards were offline, summed over them. A shard without a worker is offline until it runs.
---@field offline_s number
---Seconds that partitions were below `min_in_sync`, summed over them
---@field below_min_in_sync_s number
---Seconds in either of those conditions, counted from the failed member's last heartbeat, like the next two
---@field down_s number
---Seconds that partitions had fewer replicas in sync than their topic's `replicas`
---@field under_replicated_s number
---Seconds that their in-sync replicas were in fewer sites than `replicas` and the fleet allow
---@field unprotected_s number
---Seconds that partitions and shards were on a draining member
---@field draining_s number
---Partitions and shards that are down at the end. Each of the last four times has such a field, and one for its peak.
---@field down_at_end integer
---@field under_replicated_at_end integer
---@field unprotected_at_end integer
---@field draining_at_end integer
---@field most_down? integer
---@field most_under_replicated? integer
---@field most_unprotected? integer
---@field most_draining? integer
---With the option `separates_migration`: the moves to a changed layout, which the other fields then leave out
---@field migration? { copies: integer, bytes: number?, leader_changes: integer, shard_moves: integer }
---Events that have become impossible under these policies
---@field skipped { at_s: number, event: string, subject: string?, reason: string }[]

---@class spec.CheckOptions
---@field seed? integer
---@field clusters? integer
---@field properties? string[]
---@field all? boolean
---@field strict? boolean

---@class spec.Check
---@field ok boolean
---@field ran integer
---@field failures { property: string, about: string, seed: integer, message: string }[]
---@field warnings string[]
---@field warning_details? { code: string, message: string, advisory: boolean? }[]

---@class spec.Kit
---@field cluster fun(description?: spec.Description): spec.Cluster
---@field policy fun(file: string|spec.PolicyText, params?: table<string, any>): spec.Policy
---@field shipped fun(kind: spec.Kind, params?: table<string, any>): spec.Policy
---@field params fun(policy: spec.Policy): table<string, any>
---@field try fun(policy: spec.Policy, c: spec.Cluster, arguments?: spec.TryArguments): spec.Trial
---@field timeline fun(policies: spec.Policies, c: spec.Cluster, o?: spec.TimelineOptions): spec.Timeline
---@field replay fun(policies: spec.Policies, incident: table, options?: spec.ReplayOptions): spec.Replay
---@field settle fun(p: spec.Policies, c: spec.Cluster, o?: { passes: integer? }): spec.Cluster, integer, spec.Move[]
---@field simulate fun(policies: spec.Policies, c: spec.Cluster, scenario?: spec.Scenario): spec.Report, spec.Cluster
---@field score fun(c: spec.Cluster, options?: { site_tag: string? }): spec.Score
---@field brokers fun(c: spec.Cluster, options?: spec.BrokerOptions): spec.Brokers
---@field check fun(policies: spec.Policy|spec.Policy[]|spec.Policies, options?: spec.CheckOptions): spec.Check
---@field json fun(text: string): any
---@field null lightuserdata
local kit = {}

return kit
]]

local BUSTED = [[
---@meta
-- What specs use of busted, for lua-language-server. Written by `veena policy init`.

---@type table<string, any>|function
assert = nil
---@type fun(name: string, body?: function), fun(name: string, body?: function), fun(name: string, body?: function)
describe, it, pending = nil, nil, nil
---@type fun(body: function), fun(body: function), fun(body: function), fun(body: function), fun(body: function)
before_each, after_each, setup, teardown, finally = nil, nil, nil, nil, nil

-- The editor's settings hide these libraries, which a policy lacks. A spec finds its own directory with this function.
---@class debuglib
---@field getinfo fun(level: integer, what: string): { source: string }
debug = {}
]]

return { ["spec.lua"] = KIT, ["busted.lua"] = BUSTED }
