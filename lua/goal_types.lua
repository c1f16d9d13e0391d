-- Editor definitions of the goal API, by file name, for `veena policy init`. docs/reference/goals.md has the details.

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
---@field cluster veena.Cluster the stored state, without this plan's changes
---@field options table<string, any>
---@field brokers layout.Member[] all but the servers that own nothing, in order of id
---@field members layout.Member[] all, in order of id
---@field eligible layout.Member[]
---@field by_id table<string, layout.Member?>
---@field now number
---@field goal? { name: string } the one that is planning
---@field topic fun(self, name: string): veena.Topic?
---@field partition fun(self, topic: string, number: integer): layout.Partition?
---@field count fun(self, m: layout.Member, topic: string): integer
---@field leads fun(self, m: layout.Member, topic: string): integer
---@field holds fun(self, p: layout.Partition, m: layout.Member): boolean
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
---@field topic string
---@field partition integer
---@field labels table<string, string?> of the topic
---@field members layout.Member[] the holders, except `from`
---@field leader? layout.Member
---@field former_owner? layout.Member
---@field counter "singles"|"replicas"
---@field stats table<string, number?>
---@field bytes number
---@field load number

---@class layout.Member
---@field id string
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
---@field weight number
---@field alive boolean
---@field draining boolean
---@field eligible boolean
---@field singles integer
---@field replicas integer
---@field leads integer
---@field load number
---@field bytes? number
---@field capacity? number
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
