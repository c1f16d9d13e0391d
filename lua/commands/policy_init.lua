-- `veena policy init`: write working policies, their specs, and definitions for editors and linters.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local files = require "veena.files"
local goal_types = require "veena.goal_types"
local json = require "veena.json"
local spec = require "veena.spec"

local LAYOUT = [[
--!veena 2
-- The built-in layout with one more goal: a topic that has a region label stays on members with the same region tag.

---@type layout.Goal
local region = {
  name = "region",
  problem = "is in the wrong region",
  forbids = function(_, p, m)
    return p.labels.region ~= nil and m.tags.region ~= p.labels.region
  end,
}

return require("shipped.layout").with(region)
]]

local LAYOUT_SPEC = [[
local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

describe("the layout", function()
  local policies = { layout = veena.policy(here .. "layout.lua") }
  local cluster = veena.cluster{
    members = { { id = "a", tags = { region = "us" } }, { id = "b", tags = { region = "eu" } } },
    topics = { { name = "orders", partitions = 2, labels = { region = "eu" } } },
  }

  it("places a topic in its region", function()
    assert.same({ b = 2 }, veena.settle(policies, cluster):holders("orders"))
  end)

  it("moves a topic whose label has changed", function()
    local changed = veena.settle(policies, cluster):with{
      topics = { { name = "orders", partitions = 2, labels = { region = "us" } } },
    }
    assert.same({ a = 2 }, veena.settle(policies, changed):holders("orders"))
  end)
end)
]]

local PLACEMENT = [[
--!veena 2
-- Decides only where new partitions start. A rule that must last belongs in layout.lua.
--
-- A topic with the label start=first is dealt out from the first member on, instead of the least loaded one.

local engine = require "engine"

---@type veena.Policy
return {
  params = { key = "start" }, -- veena policy set placement key=deal
  check = { labels = { start = { "first" } } },

  place = function(cluster, topic, partitions)
    local start = topic.labels[cluster.params.key] == "first" and "first" or "least_loaded"
    return engine.place(cluster, topic, partitions, { start = start })
  end,
}
]]

local PLACEMENT_SPEC = [[
local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

describe("placement", function()
  local cluster = veena.cluster{
    members = { "a", "b" },
    topics = { { name = "old", partitions = 1 }, { name = "orders", partitions = 2, labels = { start = "first" } } },
    assignments = { { topic = "old", partition = 0, owner_id = "a" } },
  }

  it("starts with the first member if the label says so", function()
    assert.same({ [0] = "a", [1] = "b" }, (veena.policy(here .. "placement.lua").place(cluster, "orders", { 0, 1 })))
  end)

  it("otherwise starts with the least loaded one", function()
    local policy = veena.policy(here .. "placement.lua", { key = "deal" })
    assert.same({ [0] = "b", [1] = "a" }, (policy.place(cluster, "orders", { 0, 1 })))
  end)
end)
]]

local LUACHECK = [[
std = "lua54"
read_globals = { "veena" }
not_globals = {
  "collectgarbage", "coroutine", "debug", "dofile", "io", "load", "loadfile", "package", "warn", "string.dump",
  "os.clock", "os.execute", "os.exit", "os.getenv", "os.remove", "os.rename", "os.setlocale", "os.tmpname",
}
exclude_files = { "types/" }
files["*_spec.lua"] = { std = "+busted", read_globals = { "debug", "io", "os" } }
]]

local LUARC = [[
{
  "runtime.version": "Lua 5.4",
  "runtime.builtin": { "coroutine": "disable", "debug": "disable", "io": "disable" }
}
]]

local TYPES = [[
---@meta
-- The policy API, for lua-language-server. Written by `veena policy init`.

---@alias veena.Setting $SETTINGS
---@alias veena.Assignments fun(): veena.Assignment
---@alias veena.Owners table<integer, string|string[]>
---@alias veena.Reasons string|table<integer, string>

---@class veena.Member
---@field id string
---@field addr string
---@field status "alive"|"dead"
---@field kind "broker"|"server"|"worker"
---@field alive boolean
---@field eligible boolean alive, placeable and not draining
---@field demoted? true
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
---@field tags table<string, string?>
---@field labels table<string, string?>

---@class veena.MemberFilter
---@field status? "alive"|"dead"
---@field kind? "broker"|"server"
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

---@class veena.Replica
---@field id string
---@field in_sync boolean
---@field fault? string
---@field fault_reason? string
---@field early? boolean
---@field coming? boolean
---@field replaces? string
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
---@field owner_id string
---@field fault? string
---@field fault_reason? string
---@field version integer
---@field target_id? string
---@field move_id? integer
---@field pinned? boolean
---@field leader_epoch? integer
---@field preferred? string
---@field moved_at? integer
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
---@field evidence fun(self): table<string, table>
---@field stalled fun(self, seconds: number): { topic: string, partition: integer, id: string, stalled_s: integer }[]
---@field load fun(self, id: string): integer
---@field counts fun(self, id: string): veena.Counts
---@field allowed fun(self, topic: string, partition: integer, member: string): boolean, string?
---@field setting fun(self, name: veena.Setting): any
---@field random fun(self, n: integer): integer
---@field log fun(self, text: string)

---@class veena.Policy
---@field params? table<string, any>
---@field check_params? fun(params: table): boolean, string?
---@field check? table
---@field goals? fun(options: table<string, any>): layout.Goal[]
---@field place? fun(cluster: veena.Cluster, topic: veena.Topic, partitions: integer[]): veena.Owners, veena.Reasons?
---@field allowed? fun(cluster: veena.Cluster, topic: veena.Topic, p: integer, member: veena.Member): boolean, string?
---@field plan? fun(cluster: veena.Cluster): veena.Intent[], string?
---@field review? fun(cluster: veena.Cluster, member: veena.Member, evidence: table): table?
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
---@field warn fun(message: string)
veena = {}

-- busted, in specs

---@type table<string, any>
assert = {}
---@type fun(name: string, body: function), fun(name: string, body: function)
describe, it = nil, nil
]]

---@param call { args: string[], global: table }
local function init(_, call)
  local dir, names = call.args[1], {}
  local types = TYPES:gsub("%$SETTINGS", '"' .. table.concat(spec.settings, '"|"') .. '"')
  local contents = {
    { "layout.lua", LAYOUT }, { "layout_spec.lua", LAYOUT_SPEC }, { "placement.lua", PLACEMENT },
    { "placement_spec.lua", PLACEMENT_SPEC }, { ".luacheckrc", LUACHECK }, { ".luarc.json", LUARC },
    { "types/veena.lua", types },
  }
  for name, text in pairs(goal_types) do
    contents[#contents + 1] = { "types/" .. name, text }
  end
  table.sort(contents, function(a, b) return a[1] < b[1] end)
  if dir == "" then
    client.fail(EXIT.USAGE, "policy init: DIR is empty")
  end
  for i, file in ipairs(contents) do
    names[i] = dir .. "/" .. file[1]
    if files.exists(names[i]) then
      client.fail(EXIT.FAILED, names[i] .. " already exists, so nothing was written; choose another directory")
    end
  end
  os.execute(("mkdir -p -- %s 2>/dev/null"):format(files.quoted(dir .. "/types"))) -- files.write reports a failure
  for i, file in ipairs(contents) do
    files.write(names[i], file[2])
  end
  print(call.global.json and json.encode{ files = names }
    or ("%s\nrun the specs with `veena policy test %s`"):format(table.concat(names, "\n"), dir))
end

return {
  name = "policy init",
  args = { "DIR" },
  about = "Create example policies, specs and editor definitions",
  example = "veena policy init my-policies",
  run = init,
}
