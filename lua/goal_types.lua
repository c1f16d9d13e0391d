-- Editor definitions of the goal API, by file name, for `veena policy init`. docs/reference/goals.md has the details.

local OBJECTS = [[
---@meta
-- The objects that a goal receives, for lua-language-server. Written by `veena policy init`.

---@class balance.Goal
---@field name string
---@field forbids? fun(plan: balance.Plan, p: balance.Partition, to: balance.Member): any
---@field soft? boolean
---@field cost? fun(plan: balance.Plan, p: balance.Partition, m: balance.Member, from: balance.Member?): number
---@field leader_cost? fun(plan: balance.Plan, p: balance.Partition, m: balance.Member): number
---@field accepts? balance.Accepts
---@field aborts? fun(plan: balance.Plan, p: balance.Partition, from: balance.Member?, to: balance.Member): string?
---@field prepare? fun(plan: balance.Plan)
---@field plan? fun(plan: balance.Plan)
---@field only_transfers? boolean
---@field urgent? boolean
---@field suspects? fun(plan: balance.Plan): { topic: string, partition: integer }[]
---@field problem? string

---@alias balance.P balance.Partition
---@alias balance.M balance.Member
---@alias balance.Accepts fun(plan: balance.Plan, p: balance.P, from: balance.M, to: balance.M, back: balance.P?): any

---@class balance.Plan
---@field cluster veena.Cluster the stored state, without this decision's changes
---@field options table<string, any>
---@field members balance.Member[] all, by id
---@field eligible balance.Member[]
---@field by_id table<string, balance.Member?>
---@field intents veena.Intent[] the rebalance's changes so far
---@field slots integer moves, or transfers, that may still be planned
---@field now number

---@class balance.Partition
---@field topic string
---@field partition integer
---@field members balance.Member[] the holders before this plan; in placement, those chosen so far
---@field leader? balance.Member
---@field record veena.Assignment
---@field counter "singles"|"replicas"
---@field bytes number
---@field load number
---@field busy? boolean
---@field degraded? boolean

---@class balance.Member
---@field id string
---@field tags table<string, string?>
---@field labels? table<string, string?>
---@field site? string
---@field pool string
---@field weight number
---@field alive boolean
---@field responsive boolean
---@field draining boolean
---@field eligible boolean
---@field singles integer
---@field replicas integer
---@field leads integer
---@field load number
---@field bytes? number
---@field capacity? number
---@field unreported? boolean

---@class balance.Options: { [string]: any }
---@field goals? (string|balance.Goal)[]
---@field params? table<string, any>
]]

-- Each module's functions.
local MODULES = {
  balance = [[
---@field plan fun(cluster: veena.Cluster, options: balance.Options?): veena.Intent[], string
---@field check_options fun(options: table): boolean, string?
]],
  spread = [[
---@field place fun(c: veena.Cluster, t: veena.Topic, ps: integer[], options: balance.Options?): veena.Owners, string
]],
  balance_enforce = [[
---@field moves fun(plan: balance.Plan)
---@field transfers fun(plan: balance.Plan)
]],
  balance_model = [[
---@field topic fun(plan: balance.Plan, name: string): veena.Topic
---@field count fun(plan: balance.Plan, m: balance.M, topic: string): integer
---@field holds fun(p: balance.P, m: balance.M): boolean
---@field partition fun(plan: balance.Plan, topic: string, number: integer): balance.Partition
---@field holdings fun(plan: balance.Plan, m: balance.M): { topic: string, owners: string[], [integer]: integer }[]
---@field rotate fun(plan: balance.Plan, list: table): fun(): any
---@field is_open fun(plan: balance.Plan): boolean
---@field charge fun(plan: balance.Plan, work: number)
---@field immovable fun(plan: balance.Plan, p: balance.P, from: balance.M): string?
---@field objection fun(plan: balance.Plan, p: balance.P, from: balance.M?, to: balance.M): string?
---@field move fun(plan: balance.Plan, p: balance.P, from: balance.M?, to: balance.M, reason: string)
---@field transfer fun(plan: balance.Plan, p: balance.P, to: balance.M, reason: string)
---@field note fun(plan: balance.Plan, obstacle: string, format: string, ...)
]],
  balance_successor = [[
---@field why_fixed fun(p: balance.P): string?
---@field objection fun(plan: balance.Plan, p: balance.P, to: balance.M): string?
---@field choose fun(plan: balance.Plan, p: balance.P, accept: (fun(m: balance.M): any)?): balance.Member?
]],
}

local files = { ["goals.lua"] = OBJECTS }
for name, fields in pairs(MODULES) do
  files[name .. ".lua"] = ("---@meta lib.%s\n\n---@class lib.%s\n%slocal module = {}\n\nreturn module\n")
    :format(name, name, fields)
end
return files
