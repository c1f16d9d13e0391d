-- Editor definitions of the goal API, by file name, for `veena policy init`.
-- `make docs` writes docs/reference/policy-fields.md from the comments above the fields.

local GOALS = [[
---@meta
-- The objects that a goal receives, for lua-language-server. Written by `veena policy init`.

---@class layout.Goal
---@field name string
---@field problem? string
---@field before? string
---@field applies? fun(plan: layout.Plan, topic: veena.Topic): any
---@field prepare? fun(plan: layout.Plan)
---@field forbids? fun(plan: layout.Plan, p: layout.Partition, m: layout.Member, from: layout.Member?): any
---@field cost? fun(plan: layout.Plan, p: layout.Partition, m: layout.Member, from: layout.Member?): number
---@field leader_cost? fun(plan: layout.Plan, p: layout.Partition, m: layout.Member, from: layout.Member?): number
---@field accepts? fun(plan: layout.Plan, p: layout.Partition, from: layout.Member, to: layout.Member): any
---@field together? fun(plan: layout.Plan, p: layout.Partition): string[]?
---@field suspects? fun(plan: layout.Plan): { topic: string, partition: integer }[]
---@field spreads? string[]
---@field balances? "disks"|"load"|"leader_load"|"replicas"|"topics"|"leaders"|"returns"
---@field metric? string

---@class layout.Plan
---The cluster view, without this decision's changes
---@field cluster veena.Cluster
---The parameters of the layout and of the rebalance, and the fleet settings, as `goals` got them
---@field params table<string, any>
---An older name of `params`
---@field options table<string, any>
---The members, without the servers that own nothing. Use it for a mean, or for a rule about all brokers.
---@field brokers layout.Member[]
---All members. In a live cluster that includes veena's own servers, so count `brokers` instead.
---@field members layout.Member[]
---The members that may receive replicas
---@field eligible layout.Member[]
---The same members by id
---@field by_id table<string, layout.Member?>
---The time in Unix seconds
---@field now number
---In the rebalance, the goal that is planning, with its `name`
---@field goal? { name: string }
---A topic, or `nil`
---@field topic fun(self, name: string): veena.Topic?
---A partition, or `nil`
---@field partition fun(self, topic: string, number: integer): layout.Partition?
---The topic's replicas on the member
---@field count fun(self, m: layout.Member, topic: string): integer
---The topic's leaders on the member
---@field leads fun(self, m: layout.Member, topic: string): integer
---Whether `m` is in `p.members`
---@field holds fun(self, p: layout.Partition, m: layout.Member): boolean
---Whether pools and `allowed` let the member hold the topic
---@field permits fun(self, topic: string, m: layout.Member): boolean

---@class layout.Placement
---@field list_candidates fun(self): layout.Member[]
---@field assign fun(self, partitions: integer[], candidates: layout.Member[]): veena.Owners, string

---@class layout.Rebalance
---@field goals { name: string }[]
---@field repair_and_drain fun(self, goals?: table[])
---@field move_forbidden fun(self, goal: table)
---@field improve fun(self, goal: table)
---@field finish fun(self): veena.Intent[], string

---@class layout.Partition
---The topic's name
---@field topic string
---The partition's number
---@field partition integer
---The topic's labels
---@field labels table<string, string?>
---The members that hold it, except `from`
---@field members layout.Member[]
---The member that leads it
---@field leader? layout.Member
---The worker that this shard had to leave, once that worker has come back
---@field former_owner? layout.Member
---The member's field that counts it: `"replicas"` if it is replicated, or else `"singles"`
---@field counter "singles"|"replicas"
---Its reported numbers, smoothed
---@field stats table<string, number?>
---Its size; an estimate if it is not reported, and 0 in placement
---@field bytes number
---Its value of `metric`, in the same way
---@field load number

---@class layout.Member
---@field id string
---Its tags and its labels. A tag wins over a label of the same name.
---@field tags table<string, string?>
---@field labels table<string, string?>
---@field stats table<string, number?>
---@field kind "broker"|"server"|"worker"
---@field addr string
---@field status "alive"|"dead"
---@field status_since? integer
---@field status_changes? integer
---@field last_heartbeat integer
---@field silent_s number
---@field placeable boolean
---@field cordoned? true
---@field demoted? true
---@field withheld? liveness.Withheld
---@field awaits_verdict? true
---@field stopping? true it is a worker that shuts down
---@field smoothed? table<string, number?>
---@field maintenance? { reason: string, author: string, since: integer, ["until"]: integer }
---@field fault? string
---@field fault_reason? string
---@field site? string
---@field pool string
---Its weight from `weight_tag`, 1 on average
---@field weight number
---@field alive boolean
---@field draining boolean
---@field eligible boolean
---The number of its unreplicated partitions
---@field singles integer
---The number of its replicas
---@field replicas integer
---The number of replicated partitions that it leads
---@field leads integer
---The sum of `metric` over its replicas; 0 outside the rebalance
---@field load number
---Used disk space
---@field bytes? number
---Total disk space
---@field capacity? number
---Set it in `prepare` to leave the member out of the balance of leaders
---@field standby? boolean
]]

-- Each module's fields.
local MODULES = {
  engine = [[
---@field place fun(c: veena.Cluster, t: veena.Topic, ps: integer[], params: table?): veena.Owners, string
---@field plan fun(c: veena.Cluster, params: table?, options: { calm: boolean? }?): veena.Intent[], string
---@field begin_placement fun(c: veena.Cluster, t: veena.Topic, params: table?): layout.Placement
---@field begin_rebalance fun(c: veena.Cluster, params: table?): layout.Rebalance
---@field with_shared_params fun(policy: table): veena.Policy
---@field extend_layout fun(layout: table, ...: layout.Goal): veena.Policy
---@field extend_rebalance fun(policy: table, ...: rebalance.Rule): module.shipped.rebalance
---@field check_params fun(params: table): boolean, string?
]],
  ["shipped.layout"] = [[
---@field params table<string, any>
---@field goals fun(options: table<string, any>): layout.Goal[]
---@field with fun(...: layout.Goal): veena.Policy
]],
}

local files = { ["goals.lua"] = GOALS }
for name, fields in pairs(MODULES) do
  files[name:gsub("%.", "_") .. ".lua"] = ("---@meta %s\n\n---@class module.%s\n%slocal module = {}\n\nreturn module\n")
    :format(name, name, fields)
end
return files
