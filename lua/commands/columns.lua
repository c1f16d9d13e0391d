-- What a terminal shows of a member, a partition and a topic. The tables print these columns, and the REPL offers each
-- as a field of the same name, so that the two cannot differ.

local cells = require "veena.records.cells"
local fanout = require "veena.commands.children_and_schemas"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

local columns = {}

local renamed = cells.renamed

---Returns a `read` that has a value only for the records that pass the test.
---@type fun(test: function, field: string, default: any): function
local function only_if(test, field, default)
  return function(record)
    if test(record) then
      return rawget(record, field) or default
    end
    return nil
  end
end

---@type fun(text: string): function
local function if_true(text)
  return function(value) return value and text or nil end
end

---@type fun(separator: string): function
local function joined(separator)
  return function(list) return table.concat(list, separator) end
end

-- ---- members ----

---@type fun(m: table): boolean
local function is_worker(m)
  return m.kind == "worker"
end

---@type fun(m: table): boolean
local function holds_data(m)
  return not is_worker(m)
end

---As in the dashboard, a more serious condition does not hide what an operator has set.
---@type fun(state: string, m: table): string
local function show_member_state(state, m)
  local words = { state }
  for _, name in ipairs{ "draining", "maintenance", "cordoned" } do
    if m[name] and name ~= state then
      table.insert(words, name)
    end
  end
  return table.concat(words, ", ")
end

---@type records.Column[]
columns.MEMBER = {
  { name = "id" },
  { name = "kind" },
  { name = "site" },
  { name = "state", read = function(m) return m.condition and m.condition.state end, show = show_member_state },
  { name = "leaders", read = only_if(holds_data, "owned_partitions") },
  { name = "replicas", read = only_if(holds_data, "replicas") },
  { name = "shards", read = only_if(is_worker, "owned_partitions") },
  { name = "raft", read = function(m) return m.leader and "leader" or m.voter and "voter" or nil end },
  renamed("heartbeat", "heartbeat_age_seconds", function(age_s) return output.age_s(age_s) .. " ago" end),
  renamed("address", "addr"),
  { name = "placeable", show = output.yes_no },
  { name = "ready", show = output.yes_no },
  { name = "topics", show = joined(", ") },
  { name = "tags", show = fanout.show_labels },
  { name = "labels", show = fanout.show_labels },
  renamed("store", "store_id"),
}

-- ---- partitions ----

---@type fun(a: table): string?
local function read_owner(a)
  local owner = rawget(a, "owner_id")
  return owner ~= "" and owner or nil
end

---The tables explain only what their STATE column shows as unusual.
---@param a table an assignment
---@return string?
function columns.cause_of(a)
  local condition = a.condition
  return condition and condition.state ~= "online" and condition.cause or nil
end

---An unreplicated partition has its leader and, during a move, the target.
---@type fun(a: table): string
local function describe_replicas(a)
  local target = a.target_id and { id = a.target_id, coming = true }
  local words = {}
  for _, replica in ipairs(a.replicas or { { id = a.owner_id, in_sync = true }, target }) do
    local note = " (out of sync)"
    if replica.in_sync then
      note = ""
    elseif replica.coming or replica.replaces then
      note = " (copying)"
    elseif replica.eligible then
      note = " (eligible)"
    end
    table.insert(words, replica.id .. note)
  end
  return table.concat(words, ", ")
end

---The API has its own `state` and `replicas`, which keep their values as fields.
---@type records.Column[]
columns.PARTITION = {
  { name = "topic" },
  { name = "partition" },
  { name = "shard", read = function(a) return rawget(a, "stateless") and a.partition end },
  { name = "state",
    show = function(_, a) return (a.condition or a).state .. (a.pinned and ", pinned" or "") end },
  { name = "leader", read = read_owner },
  { name = "worker", read = function(a) return rawget(a, "stateless") and read_owner(a) end },
  renamed("epoch", "leader_epoch"),
  { name = "cause", read = columns.cause_of },
}

---@param a table an assignment
---@return table<string, any> cells by title
function columns.partition_row(a)
  local row = cells.row(columns.PARTITION, a)
  row.REPLICAS = describe_replicas(a)
  row.SHARD = row.PARTITION -- The topic can be known as stateless where its assignment is not.
  row.WORKER = row.LEADER
  return row
end

-- ---- topics ----

---@type fun(t: table): boolean
local function is_stateless(t)
  return t.stateless == true
end

---@type fun(t: table): boolean
local function is_stored(t)
  return not t.stateless
end

---Only Narad's brokers use some fields of a topic, so those are shown only if they differ from the default.
---@type fun(name: string, field: string, default: any, format: function?): records.Column
local function if_changed(name, field, default, format)
  return renamed(name, field, function(value) return value ~= default and (format or tostring)(value) or nil end)
end

---@type fun(count: integer, t: table): string
local function show_min_in_sync(count, t)
  return count .. (t.min_in_sync_wanted and (" (%d wanted)"):format(t.min_in_sync_wanted) or "")
end

---The API has 0 for "forever", which a search for short retentions would select.
---@type fun(t: table): number?
local function read_retention(t)
  if is_stateless(t) then
    return nil
  elseif t.retention_ms == 0 then
    return math.huge
  end
  return t.retention_ms
end

---@type records.Column[]
columns.TOPIC = {
  { name = "name" },
  { name = "id" },
  { name = "shards", read = only_if(is_stateless, "partitions") },
  { name = "stateless", show = if_true("yes") },
  { name = "partitions", read = only_if(is_stored, "partitions") },
  { name = "replicas", read = only_if(is_stored, "replicas", 1) },
  { name = "min_in_sync", read = only_if(is_stored, "min_in_sync", 1), show = show_min_in_sync },
  { name = "retention", read = read_retention,
    show = function(ms) return ms == math.huge and "forever" or output.duration_ms(ms) end },
  renamed("unclean_elections", "unclean", if_true("allowed")),
  { name = "write_without_lease", show = if_true("yes") },
}

-- The options that have a column above. Any other is shown under its name, unless it has its default.
local WORDED_OPTIONS = { replicas = true, min_in_sync = true, unclean = true, write_without_lease = true,
  stateless = true }

---@type fun(value: any): any
local function show_option(value)
  return value == true and "yes" or value
end

for _, option in ipairs(require "veena.topic_options") do
  if not WORDED_OPTIONS[option.name] then
    table.insert(columns.TOPIC, { name = option.name, show = show_option })
  end
end

for _, column in ipairs{
  if_changed("visibility_timeout", "visibility_timeout_ms", 30000, output.duration_ms),
  if_changed("max_in_flight", "max_in_flight_per_partition", 1024),
  if_changed("max_acked_ahead", "max_acked_ahead_per_partition", 1024),
  if_changed("role", "role", "standalone"),
  { name = "parent" },
  { name = "children", show = joined(" ") },
  renamed("schema", "schema_version", function(version) return version > 0 and "version " .. version or nil end),
  renamed("owning_user", "owner"),
  { name = "labels", show = fanout.show_labels },
  renamed("created", "created_at", function(at) return os.date("!%Y-%m-%d %H:%M:%S UTC", at) end),
} do
  table.insert(columns.TOPIC, column)
end

kinds.columns("member", columns.MEMBER)
kinds.columns("assignment", columns.PARTITION)
kinds.columns("topic", columns.TOPIC)

return columns
