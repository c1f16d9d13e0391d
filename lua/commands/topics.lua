-- The commands that list, show, create, alter and delete topics.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local desired = require "veena.commands.desired_state"
local fanout = require "veena.commands.children_and_schemas"
local guard = require "veena.commands.guard"
local json = require "veena.json"
local output = require "veena.text.output"
local selector = require "veena.client.selector"
local topic_kinds = require "veena.commands.topic_kinds"

local topic_path = client.topic_path

local TOPIC_FIELDS = {
  { name = "partitions", short = "p", kind = "integer", help = "Partition count; can only grow" },
  { name = "retention-ms", kind = "integer", help = "Record retention, such as 7d; 0 or forever" },
  { name = "max-in-flight-per-partition", kind = "integer", help = "Maximum delivered but unacknowledged records" },
  { name = "max-acked-ahead-per-partition", kind = "integer", help = "Maximum records acknowledged out of order" },
}
local stateless_field
for _, option in ipairs(require "veena.topic_options") do
  local kind = type(option.default) == "boolean" and "boolean" or "integer"
  local field = { name = option.name:gsub("_", "-"), kind = kind, help = option.help,
    short = option.name == "replicas" and "r" or nil }
  if option.name == "stateless" then -- It cannot change later, so it needs no value.
    field.kind, stateless_field = "flag", field
  else
    table.insert(TOPIC_FIELDS, field)
  end
end
local CREATE_FIELDS = { table.unpack(TOPIC_FIELDS) }
table.insert(CREATE_FIELDS, stateless_field)
CREATE_FIELDS[1] = {
  name = "partitions", short = "p", kind = "integer",
  help = "1 to max_partitions; default: default_partitions, or the parent's",
}
table.insert(CREATE_FIELDS, 3, {
  name = "visibility-timeout-ms", kind = "integer", help = "Time before an unacknowledged record is redelivered",
})
table.insert(CREATE_FIELDS, { name = "parent", kind = "text", help = "Create the topic as a child of this one" })
table.insert(CREATE_FIELDS, { name = "fanout-delay-ms", kind = "integer", help =
  "Delay before the child receives each record" })
local SCHEMA_OPTION = { name = "schema", kind = "text", help = "JSON Schema, @FILE, or - for standard input" }
local LABELS_OPTION = { name = "labels", kind = "list", help = "K=V,K=V, or a JSON object; repeatable" }
local CREATE_OPTIONS = { SCHEMA_OPTION, LABELS_OPTION, table.unpack(CREATE_FIELDS) }
local ALTER_FIELDS = { table.unpack(TOPIC_FIELDS) }
table.insert(ALTER_FIELDS, {
  name = "schema-base-version", kind = "integer", help = "Fail unless this is the latest schema version",
})
table.insert(ALTER_FIELDS, 2, {
  name = "without-pause", kind = "flag", help = "Add shards while the old ones run; a key can then have two owners",
})
local ALTER_OPTIONS = {
  SCHEMA_OPTION, { name = "labels", kind = "list", help = "K=V sets, K removes; or a JSON object; repeatable" },
  table.unpack(ALTER_FIELDS),
}

-- The body of a create or a change.
local function topic_body(call, record)
  if call.options.schema then
    call.schema = fanout.read_document(call.options.schema)
    return fanout.with_document(record, call.schema)
  end
  return record
end

local function write_topic(c, call, request, show)
  local body, answer = guard.send(c, request)
  output.answer(call, body, answer, function() show(body, answer) end)
end

local function minimum(t)
  local active = t.min_in_sync or 1
  return t.min_in_sync_wanted and ("%d (%d wanted)"):format(active, t.min_in_sync_wanted) or active
end

local function names_of(option_list)
  local names = {}
  for i, option in ipairs(option_list) do
    names[i] = option.name
  end
  return names
end

local function retention(ms)
  return ms == 0 and "forever" or output.duration_ms(ms)
end

local function role(topic)
  return topic.role ~= "standalone" and topic.role or nil
end

-- A partition's condition as one cell, such as "offline: b1 is down".
local function condition_cell(assignment)
  local condition = assignment.condition
  return condition and condition.state .. (condition.cause and ": " .. condition.cause or "")
end

-- The assignment of each partition, by partition number. A topic's record names only the leaders.
local function read_assignments(c, t)
  local answer, assignments = c:send("GET", topic_path(t.name, "assignments")), {}
  for _, a in ipairs(answer.status == 200 and json.decode(answer.body).assignments or {}) do
    assignments[a.partition] = a
  end
  return assignments
end

-- A topic's record names only the owners of its shards. The routes show whether they run, and where.
local function add_shard_cells(c, t, rows)
  local routes = c:call("GET", topic_path(t.name, "routes")).routes
  for _, row in ipairs(rows) do
    local route = routes[row[1] + 1] or {}
    row[4] = route.alive and "running" or route.fault or t.stopped and "stopped" or "unplaced"
    row[5] = route.addr ~= "" and route.addr or nil
  end
end

local function show_topic(t, c)
  local tables = output.terminal_tables()
  if tables then
    local routes = t.stateless and t.partition_stats and c:call("GET", topic_path(t.name, "routes")).routes
    local by_partition, assignments = t.partition_stats and read_assignments(c, t) or {}, {}
    for i, p in ipairs(t.partition_stats or {}) do
      assignments[i] = by_partition[p.index]
        or { topic = t.name, partition = p.index, owner_id = p.owner_node or "", state = "unknown" }
    end
    return tables.topic(t, assignments, routes)
  end
  local created = { "created", os.date("!%Y-%m-%d %H:%M:%S UTC", t.created_at) }
  output.facts(t.stateless and {
    { "name", t.name }, { "id", t.id }, { "partitions", t.partitions }, { "stateless", "yes" },
    { "stopped", t.stopped and "yes" or nil },
    { "write without lease", t.write_without_lease and "yes" or "no" }, { "owner", t.owner },
    { "labels", fanout.show_labels(t.labels) }, created,
  } or {
    { "name", t.name }, { "id", t.id }, { "partitions", t.partitions }, { "copies", t.replicas or 1 },
    { "min in sync", minimum(t) },
    { "retention", retention(t.retention_ms) },
    { "visibility", output.duration_ms(t.visibility_timeout_ms) }, { "in flight", t.max_in_flight_per_partition },
    { "acked ahead", t.max_acked_ahead_per_partition }, { "owner", t.owner }, { "role", role(t) },
    { "parent", t.parent }, { "children", t.children and table.concat(t.children, " ") },
    { "schema", t.schema_version and t.schema_version > 0 and "version " .. t.schema_version or nil },
    { "labels", fanout.show_labels(t.labels) }, created,
  })
  if t.partition_stats and #t.partition_stats > 0 then
    local titles, rows, assignments = { "PARTITION", "OWNER", "LIVENESS" }, {}, read_assignments(c, t)
    if t.stateless then
      titles[4], titles[5] = "STATE", "ADDR"
    elseif (t.replicas or 1) > 1 then
      titles[4] = "REPLICAS"
    end
    table.insert(titles, "CONDITION")
    for i, p in ipairs(t.partition_stats) do
      local a = assignments[p.index] or {}
      rows[i] = { p.index, p.owner_node, p.owner_liveness or (p.owner_node and "alive"), output.replicas(a.replicas) }
      rows[i][#titles] = condition_cell(a)
    end
    if t.stateless then
      add_shard_cells(c, t, rows)
    end
    print()
    output.table(titles, rows, { 3, wrap = true })
  end
end

---@param topics table[]
local function show_topics(topics)
  local rows, titles = {}, { "NAME", "PARTITIONS", "RETENTION", "ROLE", "LABELS" }
  for i, t in ipairs(topics) do
    local kind = t.stopped and "stopped" or "stateless"
    rows[i] = { t.name, t.partitions, t.stateless and kind or retention(t.retention_ms), role(t),
      fanout.show_labels(t.labels), t.replicas }
    titles[6] = titles[6] or (t.replicas or 1) > 1 and "REPLICAS" or nil
  end
  output.table(titles, rows)
end

local list = {
  name = "topics list",
  show = show_topics,
  alias = "topics",
  options = {
    { name = "prefix", kind = "text", help = "Filter by name prefix" },
    { name = "label", short = "l", kind = "list", help = "Filter by labels, K=V,K=V; all must match" },
    { name = "role", kind = "text", help = "Filter by role: standalone, parent or child" },
    { name = "owner", kind = "text", help = "Filter by owning user" },
  },
  about = "List topics",
  example = "veena topics list --prefix orders-",
  run = function(c, call)
    local query, records, raw = client.fields(call.options, { "prefix", "label", "role", "owner" }), {}, {}
    local terms = selector.extract(query, "label")
    local is_undecoded = call.global.json and not call.is_function and #terms == 0
    c:each_page("/v1/topics", query, function(page, body)
      raw[#raw + 1] = selector.filter_page(page, body, "topics", terms)
      if not is_undecoded then
        table.move(page.topics, 1, #page.topics, #records + 1, records)
      end
    end, is_undecoded)
    output.pages(call, records, raw, show_topics)
  end,
}

local get = {
  name = "topics get",
  show = show_topic,
  args = { "NAME" },
  about = "Show a topic with its leaders and replicas",
  example = "veena topics get orders",
  run = function(c, call)
    local body, answer = c:call("GET", topic_path(call.args[1]))
    output.answer(call, body, answer, function(t) show_topic(t, c) end)
  end,
}

-- Returns how many partitions have no owner after the write at `index`, and the fewest replicas among the others.
local function count_waiting(c, name, index)
  local ok, body = pcall(c.call, c, "GET", client.path(topic_path(name, "assignments"), { min_index = index }))
  local waiting, fewest = 0, math.huge
  for _, a in ipairs(ok and body.assignments or {}) do
    waiting = waiting + (a.state == "unplaced" and 1 or 0)
    if a.replicas and a.replicas[1] then
      fewest = math.min(fewest, #a.replicas)
    end
  end
  return waiting, fewest
end

---@param t table a new topic
---@param waiting integer its partitions without an owner
---@param fewest number the fewest replicas that a placed partition has
---@return string
local function describe_replicas(t, waiting, fewest)
  local wanted, has = t.replicas or 1, waiting > 0 and "will have" or "has"
  if fewest < wanted then
    return ("only %d of %d replicas could be placed; run %s"):format(fewest, wanted, command_line.hint("why", t.name))
  elseif wanted > 1 then
    return ("each partition %s %d replicas, and a write needs %d in sync"):format(has, wanted, t.min_in_sync or 1)
  end
  return ("each partition %s 1 replica, so it cannot fail over; --replicas adds more"):format(has)
end

---Asks the server how many replicas it would give the topic, if that had the default number of partitions.
---@param c table
---@param record table
---@return integer
local function ask_default_replicas(c, record)
  local sample = { name = record.name, labels = record.labels, parent = record.parent }
  local result = c:call("POST", "/v1/topics?dry_run=true", sample)
  return (result.intents[1] or {}).replica_count or 1
end

local create = {
  name = "topics create",
  args = { "NAME" },
  returns = "topic|topic_detail",
  options = CREATE_OPTIONS,
  about = "Create a topic and place its partitions",
  example = "veena topics create orders --partitions 12",
  request = function(c, call)
    local record = client.fields(call.options, names_of(CREATE_FIELDS))
    record.name, record.labels = call.args[1], call.options.labels and fanout.read_labels(call.options.labels)
    -- The API keeps Narad's minimum of three partitions unless the request names the replicas.
    if (record.partitions == 1 or record.partitions == 2) and not record.stateless then
      record.replicas = record.replicas or ask_default_replicas(c, record)
    end
    return { method = "POST", path = "/v1/topics", body = topic_body(call, record),
      what = "creating topic " .. record.name, may_stop_writes = changes.may_stop_writes("POST", record) }
  end,
  effects = { "outage" },
  run = function(c, call, request)
    write_topic(c, call, request, function(t, answer)
      local noun = topic_kinds.of(t).partition
      print(("created %s with %d %s%s"):format(t.name, t.partitions, noun, t.partitions == 1 and "" or "s"))
      io.stdout:flush() -- Scripts compare the standard output, so the remark goes after it, to standard error.
      local waiting, fewest = count_waiting(c, t.name, answer.headers["x-veena-index"])
      if not t.stateless then
        io.stderr:write(describe_replicas(t, waiting, fewest), "\n")
      end
      if waiting > 0 and not t.stopped then
        local kind = topic_kinds.of(t)
        local subject = kind.partition .. (waiting == 1 and " has" or "s have")
        print(("%d %s no %s yet; run %s"):format(waiting, subject, output.is_for_terminal() and kind.leader or "owner",
          command_line.hint("why", t.name)))
      end
    end)
  end,
}

local alter = {
  name = "topics alter",
  args = { "NAME" },
  returns = "topic|topic_detail",
  options = ALTER_OPTIONS,
  about = "Change retention, partition count or other settings",
  example = "veena topics alter orders --retention-ms 0",
  request = function(c, call)
    local change = client.fields(call.options, names_of(ALTER_FIELDS))
    if not next(call.options) then
      client.fail(EXIT.USAGE, "topics alter: nothing to change; `veena help topics alter` lists the fields")
    end
    change.labels = call.options.labels and fanout.read_labels(call.options.labels)
    local finding = desired.trim_topic_change(c, call.args[1], change)
    if finding and not call.options.schema then
      desired.report(call, finding)
      return nil
    end
    local name = call.args[1]
    return { method = "PATCH", path = topic_path(name), body = topic_body(call, change),
      what = "altering topic " .. name, may_stop_writes = changes.may_stop_writes("PATCH", change),
      state = change.labels and { topic_labels = { [name] = change.labels } }, topic_fields = change }
  end,
  effects = { "outage", "moves" },
  run = function(c, call, request)
    write_topic(c, call, request, function(t)
      print(("altered %s"):format(t.name))
    end)
    local note = call.schema and fanout.explain_unstored(c, call.args[1], call.schema)
    if note then
      io.stderr:write(note, "\n")
    end
  end,
}

local delete = {
  name = "topics delete",
  args = { "NAME" },
  returns = "dry_run",
  options = { changes.DRY_RUN },
  about = "Delete a topic with its assignments and schemas",
  example = "veena topics delete orders",
  run = function(c, call)
    local name = call.args[1]
    local is_quiet = call.options["dry-run"] or call.global.json or call.is_function
    local first ---@type table?
    if not is_quiet or output.is_for_terminal() then
      first = client.try(c.call, c, "GET", topic_path(name, "partitions/0"))
    end
    local kind = topic_kinds.of(first)
    changes.remove(c, call, topic_path(name), {
      confirm = changes.confirm, question = kind.delete_question:format(name),
      what = "deleting topic " .. name, done = "deleted " .. name,
    })
    if not (is_quiet or first and first.stateless) then
      io.stderr:write("if it stored data that you need, run ", command_line.hint("topics", "undelete", name),
        " or `veena recovery hold` before the brokers delete it, by default in 10 minutes\n")
    end
  end,
}

return { list, get, create, alter, delete }
