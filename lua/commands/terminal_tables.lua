-- Topics, partitions and members as a terminal shows them: in the dashboard's words, with one state column.
--
-- Piped output has the columns of earlier releases, which stay beside their commands.

local conditions = require "veena.conditions"
local fanout = require "veena.commands.children_and_schemas"
local output = require "veena.output"
local term = require "veena.term"
local topic_kinds = require "veena.commands.topic_kinds"

local tables = {}

-- Only Narad's brokers use these fields of a topic, so they are shown only if somebody has changed them.
local NARAD_FIELDS = {
  { name = "visibility_timeout_ms", label = "visibility timeout", default = 30000, format = output.duration_ms },
  { name = "max_in_flight_per_partition", label = "max in flight", default = 1024, format = tostring },
  { name = "max_acked_ahead_per_partition", label = "max acked ahead", default = 1024, format = tostring },
  { name = "role", label = "role", default = "standalone", format = tostring },
}

-- Prints the facts that have a value.
local function print_facts(facts)
  local present = {}
  for _, fact in ipairs(facts) do
    if fact[2] and fact[2] ~= "" then
      table.insert(present, fact)
    end
  end
  output.facts(present)
end

-- Prints rows that are keyed by title. `layout` may name the columns that are `optional`, and so omitted if they are
-- empty, and those that are `spare` on a narrow terminal. `widths` and the result are as in output.table.
local function print_rows(titles, rows, layout, widths)
  local shown, cells, spare = {}, {}, {}
  for _, title in ipairs(titles) do
    local is_needed = not (layout.optional or {})[title]
    for _, row in ipairs(rows) do
      is_needed = is_needed or row[title] ~= nil
    end
    if is_needed then
      table.insert(shown, title)
      if (layout.spare or {})[title] then
        table.insert(spare, #shown)
      end
    end
  end
  for r, row in ipairs(rows) do
    cells[r] = {}
    for i, title in ipairs(shown) do
      cells[r][i] = row[title]
    end
  end
  return output.table(shown, cells, spare, widths)
end

-- ---- partitions ----

local NAMED_MAX = 3 -- partitions for each cause

local function partition_state(a)
  return conditions.of_partition(a).state .. (a.pinned and ", pinned" or "")
end

-- The tables explain only what their STATE column shows as unusual.
local function cause_of(a)
  local condition = conditions.of_partition(a)
  return condition.state ~= "online" and condition.cause or nil
end

-- An unreplicated partition has its leader and, during a move, the target.
local function replicas_cell(a)
  local target, cells = a.target_id and { id = a.target_id, coming = true }, {}
  for _, replica in ipairs(a.replicas or { { id = a.owner_id, in_sync = true }, target }) do
    local note = ""
    if not replica.in_sync then
      note = (replica.coming or replica.replaces) and " (copying)" or replica.eligible and " (eligible)"
        or " (out of sync)"
    end
    table.insert(cells, replica.id .. note)
  end
  return table.concat(cells, ", ")
end

local function partition_rows(assignments)
  local rows = {}
  for i, a in ipairs(assignments) do
    rows[i] = { TOPIC = a.topic, PARTITION = a.partition, SHARD = a.partition, STATE = partition_state(a),
      LEADER = a.owner_id, WORKER = a.owner_id, REPLICAS = replicas_cell(a) }
  end
  return rows
end

-- Groups the partitions by the cause of their state. `causes` is a list, which is also keyed by text.
local function collect_causes(causes, assignments)
  for _, a in ipairs(assignments) do
    local text = cause_of(a)
    if text and not causes[text] then
      causes[text] = { text = text, count = 0 }
      table.insert(causes, causes[text])
    end
    local cause = text and causes[text]
    if cause then
      cause.count = cause.count + 1
      cause[cause.count] = cause.count <= NAMED_MAX and ("%s/%d"):format(a.topic, a.partition) or nil
    end
  end
  return causes
end

local function print_causes(causes)
  for _, cause in ipairs(causes) do
    local more = cause.count > #cause and (" and %d more"):format(cause.count - #cause) or ""
    local line = ("%s%s: %s"):format(table.concat(cause, ", "), more, cause.text)
    output.beside("", output.clean(line), term.width() or math.huge)
  end
end

-- Prints the partitions, and then the shards. To continue with another page, pass the result of the previous call.
---@param assignments table[]
---@param continued? table
---@param has_more? boolean whether another call follows
---@return table continued
function tables.assignments(assignments, continued, has_more)
  local state, partitions = continued or { shards = {}, causes = {} }, {}
  for _, a in ipairs(assignments) do
    table.insert(a.stateless and state.shards or partitions, a)
  end
  collect_causes(state.causes, assignments)
  if partitions[1] or not (state.widths or state.shards[1] or has_more) then
    local titles = { "TOPIC", "PARTITION", "STATE", "LEADER", "REPLICAS" }
    state.widths = print_rows(titles, partition_rows(partitions), {}, state.widths)
  end
  if has_more then
    return state
  elseif state.shards[1] then
    if state.widths and not output.no_headers then
      print()
    end
    print_rows({ "TOPIC", "SHARD", "STATE", "WORKER" }, partition_rows(state.shards), {})
  end
  print_causes(state.causes)
  return state
end

---@param a table an assignment
function tables.leader(a)
  local kind = topic_kinds.of(a)
  print_facts{
    { kind.partition, ("%s/%d"):format(a.topic, a.partition) }, { "state", partition_state(a) },
    { kind.leader, a.owner_id ~= "" and a.owner_id or "none" }, { "epoch", a.leader_epoch },
    { "replicas", not a.stateless and replicas_cell(a) }, { "cause", cause_of(a) },
  }
end

-- ---- topics ----

-- The options that topic_facts shows in words of its own. It shows any other under its name, unless it has its default.
local WORDED_OPTIONS = { replicas = true, min_in_sync = true, unclean = true, write_without_lease = true,
  stateless = true }

local function topic_facts(t)
  local facts = { { "name", t.name }, { "id", t.id } }
  local function add(label, value)
    table.insert(facts, { label, value })
  end
  if t.stateless then
    add("shards", t.partitions)
    add("stateless", "yes")
  else
    local wanted = t.min_in_sync_wanted and (" (%d wanted)"):format(t.min_in_sync_wanted) or ""
    add("partitions", t.partitions)
    add("replicas", t.replicas or 1)
    add("min in sync", (t.min_in_sync or 1) .. wanted)
    add("retention", t.retention_ms == 0 and "forever" or output.duration_ms(t.retention_ms))
  end
  add("unclean elections", t.unclean and "allowed")
  add("write without lease", t.write_without_lease and "yes")
  for _, option in ipairs(require "veena.topic_options") do
    local value = t[option.name]
    if value and not WORDED_OPTIONS[option.name] then
      add(option.name:gsub("_", " "), value == true and "yes" or value)
    end
  end
  for _, field in ipairs(NARAD_FIELDS) do
    local value = t[field.name]
    add(field.label, value and value ~= field.default and field.format(value))
  end
  add("parent", t.parent)
  add("children", t.children and table.concat(t.children, " "))
  add("schema", (t.schema_version or 0) > 0 and "version " .. t.schema_version)
  add("owning user", t.owner)
  add("labels", fanout.show_labels(t.labels))
  add("created", os.date("!%Y-%m-%d %H:%M:%S UTC", t.created_at))
  return facts
end

---@param t table a topic
---@param assignments table[]
---@param routes? table[] of a stateless topic
function tables.topic(t, assignments, routes)
  print_facts(topic_facts(t))
  local rows = partition_rows(assignments)
  if not rows[1] then
    return
  end
  print()
  if t.stateless then
    for _, row in ipairs(rows) do
      local route = routes and routes[row.SHARD + 1]
      row.ADDRESS = route and route.addr ~= "" and route.addr or nil
    end
    print_rows({ "SHARD", "STATE", "WORKER", "ADDRESS" }, rows, { optional = { ADDRESS = true } })
  else
    print_rows({ "PARTITION", "STATE", "LEADER", "REPLICAS" }, rows, {})
  end
  print_causes(collect_causes({}, assignments))
end

-- ---- members ----

-- As in the dashboard, a more serious condition does not hide what an operator has set.
local function member_state(m)
  local state = conditions.of_member(m).state
  local words = { state }
  for _, name in ipairs{ "draining", "maintenance", "cordoned" } do
    if m[name] and name ~= state then
      table.insert(words, name)
    end
  end
  return table.concat(words, ", ")
end

local function member_row(m)
  local is_worker = m.kind == "worker"
  return {
    ID = m.id, KIND = m.kind, SITE = m.site, STATE = member_state(m), ADDRESS = m.addr,
    LEADERS = not is_worker and m.owned_partitions or nil, REPLICAS = not is_worker and m.replicas or nil,
    SHARDS = is_worker and m.owned_partitions or nil, RAFT = m.leader and "leader" or m.voter and "voter" or nil,
    HEARTBEAT = m.heartbeat_age_seconds and output.age_s(m.heartbeat_age_seconds) .. " ago",
  }
end

local MEMBER_TITLES = { "ID", "KIND", "SITE", "STATE", "LEADERS", "REPLICAS", "SHARDS", "RAFT", "HEARTBEAT", "ADDRESS" }

---@param members table[]
function tables.members(members)
  local rows = {}
  for i, m in ipairs(members) do
    rows[i] = member_row(m)
  end
  print_rows(MEMBER_TITLES, rows,
    { optional = { SITE = true, SHARDS = true }, spare = { HEARTBEAT = true, ADDRESS = true } })
end

---@param m table
function tables.member(m)
  local row, facts = member_row(m), {}
  for i, title in ipairs(MEMBER_TITLES) do
    facts[i] = { title:lower(), row[title] }
  end
  for _, fact in ipairs{
    { "placeable", output.yes_no(m.placeable) }, { "ready", output.yes_no(m.ready) },
    { "topics", m.topics and table.concat(m.topics, ", ") }, { "tags", fanout.show_labels(m.tags) },
    { "labels", fanout.show_labels(m.labels) }, { "store", m.store_id },
  } do
    table.insert(facts, fact)
  end
  print_facts(facts)
end

return tables
