-- Editor definitions of what every policy sees, by file name. docs/reference/policies.md has the details.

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
---@field alive boolean
---@field eligible boolean alive, placeable and not draining
---@field demoted? true
---@field withheld? liveness.Withheld
---@field awaits_verdict? true it has stopped cleanly, and the liveness policy has not returned `dead` yet
---@field stopping? true it is a worker that shuts down, and hands over its shards
---@field site? string
---@field pool string
---@field draining boolean
---@field placeable boolean
---@field cordoned? true
---@field maintenance? { reason: string, author: string, since: integer, ["until"]: integer }
---@field last_heartbeat integer
---@field silent_s number
---@field fault? string
---@field fault_reason? string
---@field status_since? integer
---@field status_changes? integer
---@field stats? table<string, number?>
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
---@field fault? string
---@field fault_reason? string
---@field early? boolean
---@field coming? boolean
---@field replaces? string
---@field cause? veena.MoveCause|"operator" why it was added, until its move ends; nil if that is unknown
---@field copied? number the fraction of the leader's log that it has while it is `coming`; nil if that is unknown
---@field eligible? boolean
---@field lagging? boolean
---@field best? boolean
---@field leo? integer
---@field last_epoch? integer

---@class veena.Assignment
---@field topic string
---@field topic_id string
---@field partition integer
---@field state string
---@field leader? string The id of the partition's leader, or nil if it has none.
---@field owner_id string The same id, or "" if there is none.
---@field fault? string
---@field fault_reason? string
---@field version integer
---@field target_id? string
---@field move_id? integer
---@field move_cause? veena.MoveCause|"operator" why it moves to `target_id`; nil if that is unknown
---@field pinned? boolean
---@field leader_epoch? integer
---@field preferred? string
---@field moved_at? integer
---@field former_owner_id? string
---@field raised? boolean
---@field last_bytes? number
---@field stats? table<string, number?>
---@field smoothed? table<string, number?>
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
---@field index integer
---@field term integer
---@field now number
---@field leader string
---@field leader_for_s number
---@field params table<string, any>
---@field has_allowed boolean
---@field placement_overrides table<string, any>
---@field fleet fun(self, with_status?: boolean): table[]
---@field holders fun(self, topic: string, only_leaders?: boolean): table<string, integer>
---@field lightest fun(self, id: string, metric: string): table[]
---@field loads fun(self, id: string, metric: string): { total: number, led: number, reported: integer }
---@field find fun(self, query: table): { topic: string, partition: integer }[]
---@field overview fun(self): { topics: integer, has_load: boolean }
---@field protects fun(self, topic: string, partition: integer, id: string, is_urgent?: boolean): string?
---@field pacing fun(self, topic?: string): { total: integer, free: integer }?
---@field holdings fun(self, id: string, slice?: integer, slices?: integer): table[]
---@field survey fun(self, fleet: table[], options: table): table
---@field members fun(self, filter?: veena.MemberFilter): veena.Member[]
---@field member fun(self, id: string): veena.Member?
---@field servers fun(self): { id: string, voter: boolean, leader: boolean, alive: boolean }[]
---@field topic fun(self, name: string): veena.Topic?
---@field topics fun(self, prefix?: string): fun(): veena.Topic
---@field assignment fun(self, topic: string, partition: integer): veena.Assignment?
---@field assignments fun(self, topic: string): veena.Assignment[]
---@field moves fun(self): veena.Assignment[]
---@field copying fun(self): veena.Assignment[]
---@field owned fun(self, id: string): veena.Assignments
---@field copies fun(self, id: string): veena.Assignments
---@field lacking fun(self, below: integer): veena.Assignments
---@field surplus fun(self): veena.Assignments
---@field evidence fun(self): table<string, liveness.Evidence?>
---@field stalled fun(self, seconds: number): { topic: string, partition: integer, id: string, stalled_s: integer }[]
---@field load fun(self, id: string): integer
---@field counts fun(self, id: string): veena.Counts
---@field allowed fun(self, topic: string, partition: integer, member: string): boolean, string?
---@field setting fun(self, name: veena.Setting): any
---@field random fun(self, n: integer): integer
---@field blocked fun(self, member: string, code: string, message: string)
---@field unchecked fun(self, member: string, count: integer)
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
---@field review? fun(cluster: veena.Cluster, member: veena.Member, evidence: liveness.Evidence): liveness.Verdict?
---@field use_review? boolean
---@field judge? fun(cluster: veena.Cluster, member: veena.Member): "dead"?, string?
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
