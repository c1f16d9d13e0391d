-- Editor definitions of what every policy sees, by file name.
-- `make docs` writes docs/reference/policy-fields.md from the comments above the fields.

local spec = require "veena.spec"

local POLICIES = [[
---@meta
-- The policy API, for lua-language-server. Written by `veena policy init`.

---@alias veena.Setting $SETTINGS
---@alias veena.Assignments fun(): veena.Assignment
---@alias veena.Owners table<integer, string|string[]>
---@alias veena.Reasons string|table<integer, string>

---@class veena.Member
---@field id string
---@field addr string
---@field cluster_addr? string of a server
---@field build? string of a server
---@field entry_types? integer of a server
---@field status "alive"|"dead"
---@field kind "broker"|"server"|"worker"
---Its `status` is `"alive"`, and not `"dead"`
---@field alive boolean
---It is alive, placeable and not draining
---@field eligible boolean
---Leadership is withheld from it
---@field demoted? true
---What the liveness policy withholds from it: `work`, `leadership` and `in_sync`, with the `measures`
---@field withheld? liveness.Withheld
---It is dead because it has stopped cleanly, and its replicas may not be rebuilt yet
---@field awaits_verdict? true
---It is a worker that shuts down. It is also `draining`.
---@field stopping? true
---Its failure domain, by the fleet settings
---@field site? string
---Its pool, or `""`
---@field pool string
---@field draining boolean
---@field placeable boolean
---@field cordoned? true
---@field maintenance? { reason: string, author: string, since: integer, ["until"]: integer }
---Its last recorded heartbeat, in Unix seconds
---@field last_heartbeat integer
---The seconds for which this Raft leader has received no heartbeat
---@field silent_s number
---Its fault, unless it is only `down`
---@field fault? string
---@field fault_reason? string
---When it joined, died or returned, in Unix seconds
---@field status_since? integer
---Changes between alive and dead. An hour without one resets the count.
---@field status_changes? integer
---Its reported numbers, and their `age_s`
---@field stats? table<string, number?>
---Their averages; `nil` while those equal `stats`
---@field smoothed? table<string, number?>
---@field tags table<string, string?>
---@field labels table<string, string?>

---@class veena.MemberFilter
---@field status? "alive"|"dead"
---@field kind? "broker"|"server"|"worker"
---@field draining? boolean
---@field placeable? boolean

---@class veena.Topic
---@field name string
---@field id string
---@field partitions integer
---@field replicas integer
---@field unclean boolean
---@field stateless? boolean
---@field stopped? boolean
---@field replica_lag? integer
---@field min_in_sync? integer
---@field retention_ms integer
---@field visibility_timeout_ms integer
---@field max_in_flight_per_partition integer
---@field max_acked_ahead_per_partition integer
---@field created_at integer
---@field schema_version? integer
---@field owner? string
---@field role? string
---@field parent? string
---@field children? string[]
---@field labels table<string, string?>

---@alias veena.MoveCause "repair"|"replica_count"|"drain"|"pool"|"full_disk"|"goal"|"balance"

---@class veena.Replica
---@field id string
---@field in_sync boolean
---Its fault, unless it is only `down`
---@field fault? string
---@field fault_reason? string
---It may replace an unresponsive leader before that leader's lease ends
---@field early? boolean
---@field coming? boolean
---@field replaces? string
---Why it was added, until its move ends
---@field cause? veena.MoveCause|"operator"
---While it is `coming`, the fraction of the leader's log that it has
---@field copied? number
---@field eligible? boolean
---In an election, it is below the high watermark
---@field lagging? boolean
---@field best? boolean
---Its last reported log end
---@field leo? integer
---In an election, the epoch of its last record
---@field last_epoch? integer

---@class veena.Assignment
---@field topic string
---@field topic_id string
---@field partition integer
---@field state string
---The id of the partition's leader
---@field leader? string
---The same id, or `""` if there is none
---@field owner_id string
---The leader's fault, unless it is only `down`
---@field fault? string
---@field fault_reason? string
---@field version integer
---@field target_id? string
---@field move_id? integer
---Why it moves to `target_id`
---@field move_cause? veena.MoveCause|"operator"
---@field pinned? boolean
---@field leader_epoch? integer
---The preferred leader of a replicated partition, initially its first leader
---@field preferred? string
---When its last move completed, in Unix seconds
---@field moved_at? integer
---The worker that has come back since this shard had to leave it
---@field former_owner_id? string
---It lacks a replica only because the topic's `replicas` was raised
---@field raised? boolean
---Its last known size, if `stats` has none
---@field last_bytes? number
---Its reported numbers, and their `age_s`
---@field stats? table<string, number?>
---Their averages; `nil` while those equal `stats`
---@field smoothed? table<string, number?>
---`{phase, copied_bytes, total_bytes, at}` of an unreplicated partition's move
---@field progress? { phase: string, copied_bytes: integer, total_bytes: integer, at: integer }
---@field replicas? veena.Replica[]

---@class veena.Counts
---@field owned integer
---@field coming integer
---@field leaving integer
---@field leads integer
---@field replicas integer

---@class veena.Intent
---@field topic string
---@field partition integer
---@field to? string
---@field from? string
---@field leader? string
---@field abort? boolean
---@field cause? veena.MoveCause recorded with the move that `to` starts
---@field goal? string
---@field reason? string

---@class veena.Request
---@field op string
---@field user string
---@field topic? string
---@field partition? integer
---@field child? string
---@field member? string
---@field body table
---@field after? veena.Topic
---@field dry_run boolean

---@class veena.Cluster
---The Raft index of the view
---@field index integer
---Its Raft term
---@field term integer
---The time in Unix seconds
---@field now number
---The id of the Raft leader
---@field leader string
---The seconds for which it has led
---@field leader_for_s number
---The policy's parameters
---@field params table<string, any>
---Whether the placement policy has `allowed`, or the workers serve different topics
---@field has_allowed boolean
---The fleet settings and rules that differ from their defaults, and the placement policy's overrides
---@field placement_overrides table<string, any>
---@field fleet fun(self, with_status?: boolean): table[]
---The number of the topic's replicas, or leaders, by member id
---@field holders fun(self, topic: string, only_leaders?: boolean): table<string, integer>
---@field lightest fun(self, id: string, metric: string): table[]
---@field loads fun(self, id: string, metric: string): { total: number, led: number, reported: integer }
---Up to 1,000 `{topic, partition}`, and their `total`. The query's `rule` is `shared` or `crowded` (replicas share a
---domain; for `crowded`, although another is free), `led_outside` (the leader is not in the domain `value`) or
---`over_limit` (a member has more than `value` replicas of the topic). `domains` maps member ids to domains, and
---`label` names a topic label that overrides `value`.
---@field find fun(self, query: table): { topic: string, partition: integer }[]
---@field overview fun(self): { topics: integer, has_load: boolean }
---@field protects fun(self, topic: string, partition: integer, id: string, is_urgent?: boolean): string?
---@field pacing fun(self, topic?: string): { total: integer, free: integer }?
---@field holdings fun(self, id: string, slice?: integer, slices?: integer): table[]
---@field survey fun(self, fleet: table[], options: table): table
---List of members, sorted by id. The filter can have `status`, `draining`, `placeable` and `kind`.
---@field members fun(self, filter?: veena.MemberFilter): veena.Member[]
---One member, or `nil`
---@field member fun(self, id: string): veena.Member?
---List of `{id, voter, leader, alive}`
---@field servers fun(self): { id: string, voter: boolean, leader: boolean, alive: boolean }[]
---One topic, or `nil`
---@field topic fun(self, name: string): veena.Topic?
---Iterator of topics
---@field topics fun(self, prefix?: string): fun(): veena.Topic
---One assignment, or `nil`
---@field assignment fun(self, topic: string, partition: integer): veena.Assignment?
---List of the topic's assignments
---@field assignments fun(self, topic: string): veena.Assignment[]
---List of the unreplicated assignments that are moving
---@field moves fun(self): veena.Assignment[]
---List of assignments that are gaining a replica, marked `coming`
---@field copying fun(self): veena.Assignment[]
---Iterator of the assignments that the member owns
---@field owned fun(self, id: string): veena.Assignments
---Iterator of the assignments of which the member has a replica
---@field copies fun(self, id: string): veena.Assignments
---Iterator of under-replicated assignments with fewer than `below` replicas, fewest first
---@field lacking fun(self, below: integer): veena.Assignments
---Iterator of over-replicated assignments
---@field surplus fun(self): veena.Assignments
---The evidence about suspect members, by id
---@field evidence fun(self): table<string, liveness.Evidence?>
---The replicas that are out of sync and have made no progress for that long, as `{topic, partition, id, stalled_s}`.
---Each call checks the next 1,000 under-replicated partitions.
---@field stalled fun(self, seconds: number): { topic: string, partition: integer, id: string, stalled_s: integer }[]
---Partitions that the member will own once current moves finish
---@field load fun(self, id: string): integer
---`{owned, coming, leaving, leads, replicas}`
---@field counts fun(self, id: string): veena.Counts
---The result of the placement policy's `allowed`; `true` if it has none, `false` if a worker lacks the topic
---@field allowed fun(self, topic: string, partition: integer, member: string): boolean, string?
---A cluster setting
---@field setting fun(self, name: veena.Setting): any
---An integer from 1 to `n`, repeatable at the same index
---@field random fun(self, n: integer): integer
---Reports what blocks the drain of a member; for `rebalance`
---@field blocked fun(self, member: string, code: string, message: string)
---Reports how many replicas the dry run of a drain has not checked; for `rebalance`
---@field unchecked fun(self, member: string, count: integer)
---Adds a line to the decision
---@field log fun(self, text: string)

---@class veena.Policy
---@field params? table<string, any>
---@field check_params? fun(params: table): boolean, string?
---@field check? table
---@field goals? fun(options: table<string, any>): layout.Goal[]
---@field place? fun(cluster: veena.Cluster, topic: veena.Topic, partitions: integer[]): veena.Owners, veena.Reasons?
---@field allowed? fun(cluster: veena.Cluster, topic: veena.Topic, p: integer, member: veena.Member): boolean, string?
---@field plan? fun(cluster: veena.Cluster): veena.Intent[], string?
---@field rules? liveness.Rule[]
---@field finished? fun(cluster: veena.Cluster, member: veena.Member): boolean, string?
---@field elect? fun(cluster: veena.Cluster, assignment: veena.Assignment): string?, string?
---@field compatible? fun(old: any, new: any, topic: veena.Topic): boolean, string?
---@field admit? fun(cluster: veena.Cluster, request: veena.Request): boolean, string?

---@class veena
---@field null lightuserdata
---@field is_array fun(value: any): boolean
---@field glob fun(text: string, glob: string): boolean
---@field misuse fun(message: string)
---@field warn fun(message: string, fields: table?)
veena = {}
]]

-- A module that is a built-in policy.
local SHIPPED = [[
---@meta shipped.KIND

---@class module.shipped.KIND: veena.Policy
---@field params table<string, any>
local module = {}

return module
]]

local settings = table.move(spec.settings, 1, #spec.settings, 1, {})
for name in pairs(spec.fleet_defaults) do
  table.insert(settings, name)
end
table.sort(settings)

local files = { ["veena.lua"] = POLICIES:gsub("%$SETTINGS", '"' .. table.concat(settings, '"|"') .. '"') }
for _, kind in ipairs{ "placement", "drain", "failover", "schema" } do
  files[("shipped_%s.lua"):format(kind)] = SHIPPED:gsub("KIND", kind)
end
return files
