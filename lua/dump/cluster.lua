-- Reads a cluster's configuration as dump entries.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local files = require "veena.client.files"
local format = require "veena.dump.format"
local json = require "veena.json"
local offline = require "veena.offline"
local watch = require "veena.commands.watch"

local cluster = {}

-- A stateless topic reports these at their defaults, but does not accept them.
local RECORD_FIELDS = { "retention_ms", "visibility_timeout_ms", "max_in_flight_per_partition",
  "max_acked_ahead_per_partition" }

local ENTRY_OF = {}

---@param record table
---@return table? entry
function ENTRY_OF.topics(record)
  local link = record.remote
  if link then
    return { kind = "child", name = record.name, parent = record.parent, remote = link.name, remote_topic = link.topic,
      from = link.from, lanes = link.lanes, delay_ms = record.fanout_delay_ms }
  end
  local entry = { kind = "topic" }
  for _, field in ipairs(format.FIELDS.topic) do
    local value = record[field]
    if value == nil then
      entry[field] = format.TOPIC_DEFAULTS[field]
    elseif value ~= "" and not (type(value) == "table" and next(value) == nil) then
      entry[field] = value
    end
  end
  for _, field in ipairs(record.stateless and RECORD_FIELDS or {}) do
    entry[field] = nil
  end
  entry.min_in_sync = record.min_in_sync_wanted or entry.min_in_sync
  return entry
end

---@param record table
---@param line string
---@return table? entry
function ENTRY_OF.schemas(record, line)
  return { kind = "schema", topic = record.topic, version = record.version,
    schema = format.schema(record.schema, json.field_text(line, "record")) }
end

---@param record table
---@return table? entry
function ENTRY_OF.settings(record)
  return { kind = "setting", name = record.name, value = record.value }
end

---@param c table
---@param kind string
---@return veena.DumpEntry?, integer version
local function read_policy(c, kind)
  local path = "/v1/policies/" .. kind
  local newest = c:from_leader(path .. "/history").versions[1]
  local entry = { kind = "policy", name = kind, source = json.null }
  if not newest and kind == "layout" then
    return nil, 0 -- An older release can then load the dump after a rollback.
  elseif not newest or newest.source == "file" then
    return entry, newest and newest.version or 0
  end
  local function source_of(module)
    local response = c:send("GET", client.path(path, { version = newest.version, lib = module }))
    if response.status ~= 200 then
      c:refuse(response)
    end
    return response.body
  end
  entry.source, entry.params = source_of(nil), newest.params
  for _, module in ipairs(newest.lib) do
    entry.lib = entry.lib or {}
    entry.lib[module] = source_of(module)
  end
  return entry, newest.version
end

-- Topics, schemas and settings are read at one index.
---@param c table
---@param all boolean? also read policies and grants
---@return veena.DumpEntry[] entries
---@return table<string, string> topic_ids
---@return table<string, integer> policy_versions
function cluster.read(c, all)
  local entries, ids, versions, is_child = {}, {}, {}, {}
  local query = { initial = "true", domains = "topics,schemas,settings", is_snapshot = true }
  watch.follow(c, query, function(event, line)
    if event.op == "synced" then
      return false
    end
    local record = event.record
    if event.domain == "topics" then
      ids[record.name], is_child[record.name] = record.id, (record.parent or "") ~= ""
    end
    if record and not (event.domain == "schemas" and is_child[record.topic]) then -- A child has its parent's schemas.
      entries[#entries + 1] = ENTRY_OF[event.domain](record, line)
    end
  end, function()
    entries, ids, is_child = {}, {}, {}
  end)
  if all then
    for _, kind in ipairs(c:call("GET", "/v1/policies").kinds) do
      entries[#entries + 1], versions[kind] = read_policy(c, kind)
    end
    for _, user in ipairs((c:from_leader("/v1/users"))) do
      if not user.root then
        entries[#entries + 1] = { kind = "user", name = user.username, grants = user.grants or json.array{} }
      end
    end
  end
  return entries, ids, versions
end

---@param path string a backup; "-" is standard input
---@return veena.DumpEntry[]
function cluster.read_backup(path)
  local report, problem = files.with_seekable(path, function(file) return offline.read_backup{ file = file } end)
  if problem then
    client.fail(EXIT.FAILED, problem)
  end
  local state, entries, is_child = json.decode(report), {}, {}
  for _, domain in ipairs{ "topics", "schemas", "settings" } do
    for _, text in ipairs(state[domain]) do
      local record = json.decode(text)
      if domain == "topics" then
        is_child[record.name] = (record.parent or "") ~= ""
      end
      if not (domain == "schemas" and is_child[record.topic]) then
        entries[#entries + 1] = ENTRY_OF[domain](record, '{"record":' .. text .. "}")
      end
    end
  end
  return entries
end

return cluster
