-- The command table. Dispatch, help, the manual, completion and the REPL's functions all derive from it.
--
--   name, args ("[X]" is optional), about, example, run(client, call)
--   options      { name, short, kind = text|integer|duration|boolean|flag|list, help }. An integer whose name has a
--                unit, such as retention-ms, also accepts 7d or 4GiB. An option with is_single refuses a second value.
--   names        "one" or "many": the result supports -o name. The default for `get` and `list`.
--   json_lines   --json prints one document per line, which -o json joins into an array
--   streams      the output has no end, so -o json cannot collect it
--   writes_file  the first argument is an output file, so "-" means standard output
--   is_local     the command needs no connection settings
--   more_help    prints what only the first argument can tell, after the command's help
--   show         prints the command's records; the REPL uses it too
--   conflicts    pairs of options that contradict each other
--   already      checks whether the state that the command names already holds; see commands/desired_state.lua

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local conditional = require "veena.commands.conditional"
local desired = require "veena.commands.desired_state"
local fanout = require "veena.commands.children_and_schemas"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local selector = require "veena.selector"
local terminal = require "veena.terminal"
local version = require "veena.version"

local verbs = require("veena.command_index").new()

local confirm = changes.confirm

-- Adds the commands that `define` passes to its argument. It runs only when one of `groups` is used.
local function section(groups, define)
  verbs.add_section(groups, function(add)
    define(function(definition)
      if definition.names == nil then
        definition.names = ({ get = "one", list = "many" })[definition.name:match(" (%a+)$")]
      end
      conditional(definition)
      desired.add_to(definition)
      add(definition)
    end)
  end)
end

local function verb(definition)
  section(definition.name:match("^%S+"), function(add) add(definition) end)
end

-- A module in commands/ that returns one command.
local function single(module, group)
  section(group, function(add) add((require("veena.commands." .. module))) end)
end

-- A module in commands/ that returns a function, which adds its commands.
local function adder(module, groups)
  section(groups, function(add) require("veena.commands." .. module)(add, { confirm = confirm }) end)
end

local function topic_path(name, ...)
  return table.concat({ "/v1/topics/" .. http.escape(name), ... }, "/")
end

-- The options of `call` as a query or a body, `-` as `_`.
local function fields(call, names)
  local out = {}
  for _, name in ipairs(names) do
    out[(name:gsub("-", "_"))] = call.options[name]
  end
  return out
end

single("status", "status")

-- ---- topics ----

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
table.insert(CREATE_OPTIONS, changes.DRY_RUN)
local ALTER_FIELDS = { table.unpack(TOPIC_FIELDS) }
table.insert(ALTER_FIELDS, {
  name = "schema-base-version", kind = "integer", help = "Fail unless this is the latest schema version",
})
local ALTER_OPTIONS = {
  SCHEMA_OPTION, { name = "labels", kind = "list", help = "K=V sets, K removes; or a JSON object; repeatable" },
  table.unpack(ALTER_FIELDS),
}
table.insert(ALTER_OPTIONS, changes.DRY_RUN)

-- The body of a create or a change.
local function topic_body(call, record)
  if call.options.schema then
    call.schema = fanout.read_document(call.options.schema)
    return fanout.with_document(record, call.schema)
  end
  return record
end

local function write_topic(c, call, method, path, record, show)
  local request = { method = method, path = path, body = topic_body(call, record) }
  if changes.may_stop_writes(method, record) then
    changes.confirm_outage(c, call, request)
  end
  local what = (method == "POST" and "creating topic " or "altering topic ") .. call.args[1]
  changes.asker(changes.show_would)(c, call, method, path, request.body, what, show)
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

-- Copies as one cell: the leader first, those in sync with a star, eligible ones with a plus.
local function show_copies(copies)
  local out = {}
  for i, copy in ipairs(copies or {}) do
    out[i] = copy.id .. (copy.in_sync and "*" or copy.eligible and "+" or "")
  end
  return #out > 0 and table.concat(out, " ") or nil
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
    row[4] = route.alive and "running" or route.fault or "unplaced"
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
      rows[i] = { p.index, p.owner_node, p.owner_liveness or (p.owner_node and "alive"), show_copies(a.replicas) }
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
    rows[i] = { t.name, t.partitions, t.stateless and "stateless" or retention(t.retention_ms), role(t),
      fanout.show_labels(t.labels), t.replicas }
    titles[6] = titles[6] or (t.replicas or 1) > 1 and "REPLICAS" or nil
  end
  output.table(titles, rows)
end

verb{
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
    local query, records, raw = fields(call, { "prefix", "label", "role", "owner" }), {}, {}
    local terms = selector.extract(query, "label")
    c:each_page("/v1/topics", query, function(page, body)
      raw[#raw + 1] = selector.filter_page(page, body, "topics", terms)
      table.move(page.topics, 1, #page.topics, #records + 1, records)
    end)
    output.pages(call, records, raw, show_topics)
  end,
}

verb{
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
    return ("only %d of %d replicas could be placed; run `veena why %s`"):format(fewest, wanted, t.name)
  elseif wanted > 1 then
    return ("each partition %s %d replicas"):format(has, wanted)
  end
  return ("each partition %s 1 replica, so it cannot fail over; --replicas adds more"):format(has)
end

verb{
  name = "topics create",
  args = { "NAME" },
  options = CREATE_OPTIONS,
  about = "Create a topic and place its partitions",
  example = "veena topics create orders --partitions 12",
  run = function(c, call)
    local record = fields(call, names_of(CREATE_FIELDS))
    record.name, record.labels = call.args[1], call.options.labels and fanout.read_labels(call.options.labels)
    -- The API keeps Narad's minimum of three partitions unless the request names the replicas.
    if (record.partitions == 1 or record.partitions == 2) and not record.stateless then
      record.replicas = record.replicas or 1
    end
    write_topic(c, call, "POST", "/v1/topics", record, function(t, answer)
      print(("created %s with %d partition%s"):format(t.name, t.partitions, t.partitions == 1 and "" or "s"))
      io.stdout:flush() -- Scripts compare the standard output, so the remark goes after it, to standard error.
      local waiting, fewest = count_waiting(c, t.name, answer.headers["x-veena-index"])
      if not t.stateless then
        io.stderr:write(describe_replicas(t, waiting, fewest), "\n")
      end
      if waiting > 0 then
        local lack = t.stateless and "shards have no worker" or "partitions have no leader"
        print(("%d %s yet; run `veena why %s`")
          :format(waiting, output.is_for_terminal() and lack or "partitions have no owner", t.name))
      end
    end)
  end,
}

verb{
  name = "topics alter",
  args = { "NAME" },
  options = ALTER_OPTIONS,
  about = "Change retention, partition count or other settings",
  example = "veena topics alter orders --retention-ms 0",
  run = function(c, call)
    local change = fields(call, names_of(ALTER_FIELDS))
    if not next(call.options) then
      client.fail(EXIT.USAGE, "topics alter: nothing to change; `veena help topics alter` lists the fields")
    end
    change.labels = call.options.labels and fanout.read_labels(call.options.labels)
    local finding = desired.trim_topic_change(c, call.args[1], change)
    if finding and not call.options.schema then
      return desired.report(call, finding)
    end
    write_topic(c, call, "PATCH", topic_path(call.args[1]), change, function(t)
      print(("altered %s"):format(t.name))
    end)
    local note = call.schema and not call.options["dry-run"] and fanout.explain_unstored(c, call.args[1], call.schema)
    if note then
      io.stderr:write(note, "\n")
    end
  end,
}

verb{
  name = "topics delete",
  args = { "NAME" },
  options = { changes.DRY_RUN },
  about = "Delete a topic with its assignments and schemas",
  example = "veena topics delete orders",
  run = function(c, call)
    local name = call.args[1]
    changes.remove(c, call, topic_path(name), {
      confirm = confirm, question = ("delete topic %q and all its data?"):format(name),
      what = "deleting topic " .. name, done = "deleted " .. name,
    })
    if not (call.options["dry-run"] or call.global.json or call.is_function) then
      io.stderr:write("if it stored data that you need, run `veena topics undelete ", output.clean(name),
        "` or `veena recovery hold` before the brokers delete it, by default in 10 minutes\n")
    end
  end,
}

-- ---- assignments ----

local ASSIGNMENT_FILTERS = { "leader", "owner", "target", "replica", "member", "state", "health", "prefix" }

local FILTER_HELP = {
  health = "Only partitions that are offline, under_replicated or below_min_in_sync",
  leader = "Filter by leader, or by the worker of a shard", owner = "Same as --leader",
  target = "Filter by move target", replica = "Filter by replica member",
  member = "Filter by member in any role: leader, target or replica",
  prefix = "Filter by topic name prefix",
  state = "Filter by state: placed, unplaced, moving, owner_dead or leaderless",
}

local function filter_options()
  local out = {}
  for i, name in ipairs(ASSIGNMENT_FILTERS) do
    out[i] = { name = name, kind = "text", help = FILTER_HELP[name] }
  end
  return out
end

local change_of = changes.asker(changes.show_would)

local function show_leader(a)
  local tables = output.terminal_tables()
  if tables then
    return tables.leader(a)
  end
  output.facts{ { "partition", ("%s/%d"):format(a.topic, a.partition) }, { "state", a.state },
    { "leader", a.owner_id ~= "" and a.owner_id or "none" }, { "epoch", a.leader_epoch },
    { "copies", show_copies(a.replicas) } }
end

verb{
  name = "leader",
  args = { "TOPIC/P", "[ID]" },
  options = {
    { name = "unclean", kind = "flag", help = "Allow an out-of-sync replica, losing the records it lacks" },
    changes.DRY_RUN,
  },
  about = "Show a partition's leader, or transfer leadership to ID",
  example = "veena leader orders/3 b7",
  already = desired.leader,
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    if not partition then
      client.fail(EXIT.USAGE, "leader: specify a partition, such as orders/3")
    end
    local path = topic_path(topic, "partitions", partition)
    local row, answer = c:call("GET", path)
    local id = call.args[2]
    if not id and call.options.unclean then
      client.fail(EXIT.USAGE, "leader: --unclean needs the ID of the new leader")
    elseif not id then
      output.answer(call, row, answer, show_leader)
      return
    end
    if call.options.unclean then
      confirm(call, ("make %s the leader of %s and lose the records it lacks?"):format(id, call.args[1]))
    end
    change_of(c, call, "POST", path .. "/leader", {
      leader = id, topic_id = row.topic_id, expected_epoch = row.leader_epoch or 0, unclean = call.options.unclean,
    }, ("transferring leadership of %s to %s"):format(call.args[1], id), show_leader)
  end,
}

local function show_election(body, what)
  changes.show_would(body, what)
  for _, intent in ipairs(body.intents) do
    for _, r in ipairs(intent.replicas) do
      local log = r.leo and ("epoch %s, log end %d"):format(r.last_epoch or "unknown", r.leo) or "has not reported"
      print(("  %s: %s%s"):format(r.id, log, r.id == intent.to and " (would lead)" or ""))
    end
  end
end

verb{
  name = "elect",
  args = { "[TOPIC/P]" },
  options = {
    { name = "all", kind = "flag", help = "Preview and elect every partition that waits for a leader" },
    { name = "accept-data-loss", kind = "flag", help = "With --all, elect even where a missing replica may be ahead" },
    changes.DRY_RUN,
  },
  about = "Elect the best live replica of an offline partition",
  example = "veena elect orders/3 --dry-run",
  already = desired.elected,
  run = function(c, call)
    if call.options.all and not call.args[1] then
      return require "veena.commands.elect_all"(c, call)
    end
    local topic, partition = changes.split_partition(call.args[1] or "")
    if not partition or call.options.all then
      client.fail(EXIT.USAGE, "elect: name a partition, such as orders/3, or use --all in its place")
    end
    local path = topic_path(topic, "partitions", partition)
    local row = c:call("GET", path)
    if not call.options["dry-run"] then
      confirm(call, ("Elect a leader for %s, and lose any records that only offline replicas have?")
        :format(call.args[1]))
    end
    changes.asker(show_election)(c, call, "POST", path .. "/elect",
      { topic_id = row.topic_id, accept_data_loss = true }, "electing a leader for " .. call.args[1], show_leader)
  end,
}

single("accept_loss", "topics")
single("undelete", "topics")

verb{
  name = "confirm",
  args = { "TOPIC[/P]" },
  options = {
    { name = "id", kind = "text", help = "Topic id to check" },
    { name = "member", kind = "text", help = "Check whether this member must keep the partition" },
    { name = "attach-epoch", kind = "text", help = "Attach epoch of the child link to check" },
  },
  about = "Ask the leader whether data must be kept",
  example = "veena confirm orders/3 --member b7",
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    local target = "/v1/confirm/topics/" .. http.escape(topic) .. (partition and "/partitions/" .. partition or "")
    local body, answer = c:call("GET", client.path(target, fields(call, { "id", "member", "attach-epoch" })))
    output.answer(call, body, answer, function()
      local what = partition and ("partition %s of %s"):format(partition, topic) or topic
      print(("%s %s"):format(what, body.exists and "exists" or "does not exist"))
      if partition and call.options.member then
        local as = body.as ~= json.null and (" (%s)"):format(body.as) or ""
        print(("%s %s%s"):format(call.options.member, body.holds and "must keep its data" or "may delete its data", as))
      end
      print("confirmed by the leader at index " .. body.index)
    end)
  end,
}

local function target_of(a)
  for _, r in ipairs(a.replicas or {}) do
    if r.coming or r.replaces then
      return r.id
    end
  end
  return a.target_id
end

-- The API shows a replicated partition as placed while it moves, because brokers stop writing to a moving one.
local function each_assignment_page(c, query, take)
  if query.leader and query.owner and query.leader ~= query.owner then
    client.fail(EXIT.USAGE, "assignments: --leader and --owner are the same filter; use one of them")
  end
  query.owner, query.leader = query.leader or query.owner, nil
  local moving, target = query.state == "moving", query.target
  c:each_page("/v1/assignments", query, take)
  if (moving or target and not query.state) and not query.replica then
    query.state, query.target, query.replica, query.copying = nil, nil, target, "true"
    c:each_page("/v1/assignments", query, function(page, body)
      local kept = json.array{}
      for _, a in ipairs(page.assignments) do
        kept[#kept + 1] = (not target or target_of(a) == target) and a or nil
      end
      body, page.assignments = #kept == #page.assignments and body, kept
      if kept[1] then
        take(page, body or json.encode(page) .. "\n")
      end
    end)
  end
end

local function show_assignments(assignments, widths, has_more)
  local tables = output.terminal_tables()
  if tables then
    return tables.assignments(assignments, widths, has_more)
  end
  local rows, has_problems = {}, false
  for i, a in ipairs(assignments) do
    rows[i] = { a.topic, a.partition, a.state, a.owner_id, target_of(a), show_copies(a.replicas), a.version,
      a.pinned and "pinned", a.fault, a.condition and a.condition.state }
    local level = a.condition and a.condition.level
    has_problems = has_problems or a.fault or level == "warning" or level == "error"
  end
  local titles = { "TOPIC", "PARTITION", "STATE", "OWNER", "TARGET", "COPIES", "VERSION", "PIN" }
  if has_problems then
    titles[9], titles[10] = "FAULT", "CONDITION"
  end
  return output.table(titles, rows, has_problems and { 9, 8, 7 } or nil, widths)
end

-- A mistyped id matches nothing. That is only a warning, because scripts wait for a removed member's empty list.
local function warn_of_unknown_members(c, call)
  for _, name in ipairs{ "leader", "owner", "target", "replica", "member" } do
    local id = call.options[name]
    if id and c:send("GET", "/v1/cluster/members/" .. http.escape(id)).status == 404 then
      terminal.complain(("veena: warning: member %q not found; see `veena members`"):format(id))
    end
  end
end

-- Prints each page as it arrives, because a large cluster has many.
local function print_assignment_pages(c, call)
  local widths, is_open = nil, false
  each_assignment_page(c, fields(call, ASSIGNMENT_FILTERS), function(page, body)
    local is_last = page.next_page_token == ""
    if #page.assignments == 0 and not widths and is_last then
      warn_of_unknown_members(c, call)
    end
    if call.global.json then
      io.write(body)
    elseif #page.assignments > 0 or not widths and is_last then
      -- The moves of replicas come from a second list.
      is_open = output.is_for_terminal() and (not is_last or call.options.state == "moving" or call.options.target)
      widths = show_assignments(page.assignments, widths, is_open)
    end
  end)
  if is_open then
    show_assignments({}, widths, false)
  end
end

verb{
  name = "assignments",
  names = "many",
  show = show_assignments,
  args = { "[TOPIC[/P]]" },
  options = filter_options(),
  about = "List the leader and replicas of each partition",
  example = "veena assignments --leader b7",
  run = function(c, call)
    local records, raw
    if call.args[1] then
      if next(call.options) then
        client.fail(EXIT.USAGE, "assignments: specify a topic or filters, not both")
      end
      local topic, partition = changes.split_partition(call.args[1])
      local body, answer = c:call("GET", topic_path(topic, partition and "partitions/" .. partition or "assignments"))
      records = partition and json.array{ body } or body.assignments
      raw = { partition and json.encode{ assignments = records } .. "\n" or answer.body }
    elseif not call.is_function then
      return print_assignment_pages(c, call)
    else
      records, raw = {}, {}
      each_assignment_page(c, fields(call, ASSIGNMENT_FILTERS), function(page, body)
        raw[#raw + 1] = body
        table.move(page.assignments, 1, #page.assignments, #records + 1, records)
      end)
    end
    output.pages(call, records, raw, show_assignments)
  end,
}

section("children schemas", fanout.add)
adder("members", "members decommission forget")
single("maintenance", "members")
adder("remotes", "children remotes")
adder("users", "users")
adder("tokens", "tokens logins")
single("init", "init")
adder("cluster", "servers transfer moves snapshot barrier log")
adder("policy", "why policy decisions control")
adder("policy_author", "policy")
single("simulate", "simulate")
single("health", "health")
single("stats", "stats")
single("route", "route")
single("compact", "compact")
adder("recovery", "recovery")
adder("offline", "backup restore recover import export")
adder("backup_transfer", "ship")

-- A script's own words are its own: they are not read as options. It finds the modules of this folder by require, those
-- that lie beside it too, and in `client.current` the client that the options before `run` describe.
verb{
  name = "run",
  args = { "FILE.lua", "[ARG...]" },
  about = "Run a Lua script with the REPL's functions",
  example = "veena run datanode.lua --id b1 --root /srv/data",
  raw = function(global, words)
    if not words[1] then
      io.stderr:write("veena: run: FILE is missing\n")
      return EXIT.USAGE
    end
    local folder = words[1]:match("^(.*/)") or "./"
    package.path = folder .. "?.lua;" .. package.path
    local repl = require "veena.repl" -- here: it makes its functions of what stands in this file
    local chunk, problem = repl.load_script(global, words[1], { table.unpack(words, 2) })
    if not chunk then
      terminal.complain("veena: run: " .. problem)
      return EXIT.USAGE
    end
    local results = table.pack(pcall(chunk, table.unpack(words, 2)))
    if not results[1] then
      local e = results[2]
      terminal.complain("veena: run: " .. tostring(type(e) == "table" and e.message or e))
      return type(e) == "table" and e.exit or EXIT.FAILED
    end
    for i = 2, results.n do
      if type(results[i]) == "table" then
        repl.show(results[i])
      else
        terminal.guard(function() io.write(tostring(results[i]), "\n") end)
      end
    end
    return 0
  end,
}

single("agent", "agent")
section("worker reload", function(add)
  for _, definition in ipairs(require "veena.commands.worker") do
    add(definition)
  end
end)
single("conformance", "conformance")
section("dump load", function(add)
  local dump = require "veena.commands.dump"
  add(dump.dump)
  add(dump.load)
end)
section("watch", function(add) add(require("veena.commands.watch").command) end)
section("settings", function(add)
  local settings = require "veena.commands.settings"
  add(settings.get)
  add(settings.set)
end)
adder("contexts", "contexts whoami")

verb{
  name = "repl",
  about = "Start an interactive session for commands and Lua",
  example = "veena repl",
  run = function() end, -- main.lua starts it: a session has no exit code of a verb
}

verb{
  name = "version",
  is_local = true,
  about = "Print the version",
  example = "veena version",
  run = function()
    print("veena " .. version)
  end,
}

-- It reads the verbs itself, so it comes when they are there.
verb{
  name = "completion",
  is_local = true,
  args = { "SHELL" },
  about = "Print the completion script for bash or zsh",
  example = "source <(veena completion bash)",
  run = function(c, call)
    return require("veena.completion").run(c, call)
  end,
}

return verbs
