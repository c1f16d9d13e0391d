-- What the command can do: one entry a verb, from which running, usage and help are made.
--
--   name, args ("[X]" may be left out), options {name, kind = text|integer|boolean|flag|list, help}, about, example,
--   run(client, call)

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local fanout = require "veena.commands.children_and_schemas"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local seat = require "veena.commands.watch_and_settings"
local term = require "veena.term"
local version = require "veena.version"

local verbs = {}

local list = {}

local function verb(definition)
  list[#list + 1] = definition
end

-- What destroys asks on a terminal and needs --yes elsewhere.
local function confirm(call, question)
  if call.global.yes then
    return
  end
  if not (term.is_terminal("stdin") and term.is_terminal("stderr")) then
    client.fail(EXIT.USAGE, "this command needs --yes when not run from a terminal")
  end
  io.stderr:write(question, " [y/N] ")
  local answer = io.read("l")
  if not answer or not answer:lower():match("^y") then
    client.fail(EXIT.FAILED, "nothing was done")
  end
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

-- ---- status ----

-- The types of entries that a server is too old for, by server.
local function held_back(s)
  local facts, at = {}, {}
  for _, held in ipairs(s.held_back or {}) do
    at[held.by] = at[held.by] or { #facts + 1, 0 }
    at[held.by][2] = at[held.by][2] + 1
    facts[at[held.by][1]] = { "HELD BACK", ("%d entry types by %s (%s); upgrade or remove that server")
      :format(at[held.by][2], held.by, held.build ~= "" and held.build or "an old release") }
  end
  return facts
end

-- Those of a list of members that are dead, those that drain.
local function troubled(members)
  local dead, draining = {}, {}
  for _, m in ipairs(members) do
    dead[#dead + 1] = m.status ~= "alive" and m.id or nil
    draining[#draining + 1] = m.draining and m.id or nil
  end
  return dead, draining
end

local function named(count, what, ids)
  return ("%d %s%s"):format(count, what, #ids > 0 and (" (%s)"):format(table.concat(ids, " ")) or "")
end

-- `rows`: the members, if there is something to say of one.
local function status_facts(s, rows)
  local stopped = s.stopped and s.stopped ~= "" and s.stopped or nil
  local members = s.members
  local dead, draining = troubled(rows)
  local facts = {
    { "node", s.id }, { "role", s.role }, { "cluster", s.cluster_id }, { "build", s.build },
    { "leader", s.leader ~= "" and ("%s (%s)"):format(s.leader, s.leader_addr) or "none known" }, { "term", s.term },
    { "index", ("%d applied, %d committed"):format(s.applied_index, s.commit_index) },
    { "contact", s.contact_ms >= 0 and s.contact_ms .. " ms ago" or "none" },
    { "ready", output.yes_no(s.ready) }, { "caught up", output.yes_no(s.caught_up) },
    { "members", ("%d alive, %s, %s"):format(members.alive, named(members.dead, "dead", dead),
      named(members.draining, "draining", draining)) },
    { "voters", table.concat(s.voters or {}, " ") }, { "learners", table.concat(s.learners or {}, " ") },
    { "digest", s.digest and ("%s at %d"):format(s.digest.value, s.digest.index) }, { "up", output.age_s(s.uptime_s) },
  }
  if stopped then
    table.insert(facts, 3, { "STOPPED", stopped })
  end
  for _, fact in ipairs(held_back(s)) do
    facts[#facts + 1] = fact
  end
  for _, pause in ipairs(s.paused or {}) do
    facts[#facts + 1] = { "PAUSED", ("%s by %s: %s"):format(pause.kind, pause.author, pause.reason) }
  end
  for _, alarm in ipairs(s.alarms or {}) do
    facts[#facts + 1] = { "ALARM", ("%s: %s"):format(alarm.code, alarm.message) }
  end
  return facts
end

-- Policies run on the leader alone, so their faults are alarms there.
local function add_alarms_of_leader(c, s)
  for _, alarm in ipairs(c:from_leader("/v1/status").alarms) do
    local known = false
    for _, own in ipairs(s.alarms) do
      known = known or own.code == alarm.code and own.message == alarm.message
    end
    s.alarms[#s.alarms + 1] = not known and alarm or nil
  end
end

-- Asks every server that the members' list names, each at its own address: what they say, and the same as text.
local function status_of_all(c)
  local members = c:call("GET", "/v1/cluster/members")
  local all, raw = {}, {}
  for _, member in ipairs(members.members) do
    if member.kind ~= "broker" then
      local ok, s, answer = pcall(client.call, c:peer(member.addr), "GET", "/v1/status")
      if ok then
        all[#all + 1] = s
        raw[#raw + 1] = answer.body
      else
        all[#all + 1] = { id = member.id, error = type(s) == "table" and s.message or tostring(s) }
        raw[#raw + 1] = json.encode(all[#all]) .. "\n"
      end
    end
  end
  return all, raw
end

local function show_all(all)
  local rows = {}
  for i, s in ipairs(all) do
    rows[i] = s.error and { s.id, "unreachable" } or { s.id, s.role, s.term, s.commit_index, s.applied_index,
      s.contact_ms, output.yes_no(s.ready), s.digest and s.digest.value }
  end
  output.table({ "NODE", "ROLE", "TERM", "COMMITTED", "APPLIED", "CONTACT-MS", "READY", "DIGEST" }, rows)
end

local function check_one_cluster(all)
  local first
  for _, s in ipairs(all) do
    if s.cluster_id and s.cluster_id:find("[^0]") then -- a server that is still joining has none
      first = first or s
      if s.cluster_id ~= first.cluster_id then
        client.fail(EXIT.FAILED, ("%s belongs to cluster %s and %s to cluster %s; stop the server that was "
          .. "bootstrapped again and let it join with an empty data directory")
          :format(first.id, first.cluster_id, s.id, s.cluster_id))
      end
    end
  end
end

verb{
  name = "status",
  options = { { name = "all", kind = "flag", help = "Show one row for each server" } },
  about = "Show a node's role, progress and alarms",
  example = "veena status --all",
  run = function(c, call)
    if call.options.all then
      local all, raw = status_of_all(c)
      output.pages(call, all, raw, show_all)
      check_one_cluster(all)
      return
    end
    local body, answer = c:call("GET", "/v1/status")
    output.answer(call, body, answer, function(s)
      if s.role ~= "leader" then
        add_alarms_of_leader(c, s)
      end
      local all_well = s.members.dead == 0 and s.members.draining == 0
      output.facts(status_facts(s, all_well and {} or c:call("GET", "/v1/cluster/members").members))
    end)
  end,
}

-- ---- topics ----

local TOPIC_FIELDS = {
  { name = "partitions", kind = "integer", help = "Partition count; can only grow" },
  { name = "retention-ms", kind = "integer", help = "Record retention; 0 keeps records forever" },
  { name = "max-in-flight-per-partition", kind = "integer", help = "Maximum delivered but unacknowledged records" },
  { name = "max-acked-ahead-per-partition", kind = "integer", help = "Maximum records acknowledged out of order" },
}
for _, option in ipairs(require "veena.topic_options") do
  local kind = type(option.default) == "boolean" and "boolean" or "integer"
  table.insert(TOPIC_FIELDS, { name = option.name:gsub("_", "-"), kind = kind, help = option.help })
end
local CREATE_FIELDS = { table.unpack(TOPIC_FIELDS) }
CREATE_FIELDS[1] = {
  name = "partitions", kind = "integer",
  help = "3 to max_partitions, or from 1 with --replicas; default: default_partitions, or the parent's count",
}
table.insert(CREATE_FIELDS, 3, {
  name = "visibility-timeout-ms", kind = "integer", help = "Time before an unacknowledged record is redelivered",
})
table.insert(CREATE_FIELDS, { name = "parent", kind = "text", help = "Create the topic as a child of this one" })
table.insert(CREATE_FIELDS, { name = "fanout-delay-ms", kind = "integer", help =
  "Delay before the child receives each record" })
local SCHEMA_OPTION = { name = "schema", kind = "text", help = "JSON Schema, @FILE, or - for standard input" }
local LABELS_OPTION = { name = "labels", kind = "text", help = "K=V,K=V, or a JSON object" }
local CREATE_OPTIONS = { SCHEMA_OPTION, LABELS_OPTION, table.unpack(CREATE_FIELDS) }
local ALTER_FIELDS = { table.unpack(TOPIC_FIELDS) }
table.insert(ALTER_FIELDS, {
  name = "schema-base-version", kind = "integer", help = "Fail unless this is the latest schema version",
})
local ALTER_OPTIONS = {
  SCHEMA_OPTION, { name = "labels", kind = "text", help = "K=V sets, K removes; or a JSON object" },
  table.unpack(ALTER_FIELDS),
}

-- The body of a create or a change.
local function topic_body(call, record)
  if call.options.labels then
    record.labels = fanout.read_labels(call.options.labels)
  end
  if call.options.schema then
    return fanout.with_document(record, fanout.read_document(call.options.schema))
  end
  return record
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

local function show_topic(t)
  output.facts{
    { "name", t.name }, { "id", t.id }, { "partitions", t.partitions }, { "copies", t.replicas },
    { "retention", retention(t.retention_ms) },
    { "visibility", output.duration_ms(t.visibility_timeout_ms) }, { "in flight", t.max_in_flight_per_partition },
    { "acked ahead", t.max_acked_ahead_per_partition }, { "owner", t.owner }, { "role", role(t) },
    { "parent", t.parent }, { "children", t.children and table.concat(t.children, " ") },
    { "schema", t.schema_version and t.schema_version > 0 and "version " .. t.schema_version or nil },
    { "labels", fanout.show_labels(t.labels) },
    { "created", os.date("!%Y-%m-%d %H:%M:%S UTC", t.created_at) },
  }
  if t.partition_stats and #t.partition_stats > 0 then
    local rows = {}
    for i, p in ipairs(t.partition_stats) do
      rows[i] = { p.index, p.owner_node, p.owner_liveness or (p.owner_node and "alive") }
    end
    print()
    output.table({ "PARTITION", "OWNER", "LIVENESS" }, rows)
  end
end

verb{
  name = "topics list",
  alias = "topics",
  options = {
    { name = "prefix", kind = "text", help = "Filter by name prefix" },
    { name = "label", kind = "text", help = "Filter by label, K=V" },
    { name = "role", kind = "text", help = "Filter by role: standalone, parent or child" },
    { name = "owner", kind = "text", help = "Filter by owning user" },
  },
  about = "List topics",
  example = "veena topics list --prefix orders-",
  run = function(c, call)
    local records, raw = c:pages("/v1/topics", fields(call, { "prefix", "label", "role", "owner" }), "topics")
    output.pages(call, records, raw, function()
      local rows = {}
      for i, t in ipairs(records) do
        rows[i] = { t.name, t.partitions, retention(t.retention_ms), role(t), fanout.show_labels(t.labels) }
      end
      output.table({ "NAME", "PARTITIONS", "RETENTION", "ROLE", "LABELS" }, rows)
    end)
  end,
}

verb{
  name = "topics get",
  args = { "NAME" },
  about = "Show a topic and its partition owners",
  example = "veena topics get orders",
  run = function(c, call)
    local body, answer = c:call("GET", topic_path(call.args[1]))
    output.answer(call, body, answer, show_topic)
  end,
}

-- How many partitions a topic has that nobody owns, once the write at `index` is there.
local function count_waiting(c, name, index)
  local ok, body = pcall(c.call, c, "GET", client.path(topic_path(name, "assignments"), { min_index = index }))
  local waiting = 0
  for _, a in ipairs(ok and body.assignments or {}) do
    waiting = waiting + (a.state == "unplaced" and 1 or 0)
  end
  return waiting
end

verb{
  name = "topics create",
  args = { "NAME" },
  options = CREATE_OPTIONS,
  about = "Create a topic and place its partitions",
  example = "veena topics create orders --partitions 12",
  run = function(c, call)
    local record = fields(call, names_of(CREATE_FIELDS))
    record.name = call.args[1]
    local body, answer = c:call("POST", "/v1/topics", topic_body(call, record))
    output.answer(call, body, answer, function(t)
      print(("created %s with %d partitions"):format(t.name, t.partitions))
      local waiting = count_waiting(c, t.name, answer.headers["x-veena-index"])
      if waiting > 0 then
        print(("%d partitions have no owner yet; run `veena why %s`"):format(waiting, t.name))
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
    local body, answer = c:call("PATCH", topic_path(call.args[1]), topic_body(call, change))
    output.answer(call, body, answer, function(t)
      print(("altered %s"):format(t.name))
    end)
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
  end,
}

-- ---- assignments ----

local ASSIGNMENT_FILTERS = { "owner", "target", "replica", "member", "state", "health", "prefix" }

local FILTER_HELP = {
  health = "Only partitions that are offline, under_replicated or below_min_in_sync",
  owner = "Filter by owner", target = "Filter by move target", replica = "Filter by replica member",
  member = "Filter by member in any role: owner, target or replica", prefix = "Filter by topic name prefix",
  state = "Filter by state: placed, unplaced, moving, owner_dead or leaderless",
}

local function filter_options()
  local out = {}
  for i, name in ipairs(ASSIGNMENT_FILTERS) do
    out[i] = { name = name, kind = "text", help = FILTER_HELP[name] }
  end
  return out
end

-- Copies as one cell: the leader first, those in sync with a star, eligible ones with a plus.
local function show_copies(copies)
  local out = {}
  for i, copy in ipairs(copies or {}) do
    out[i] = copy.id .. (copy.in_sync and "*" or copy.eligible and "+" or "")
  end
  return #out > 0 and table.concat(out, " ") or nil
end

local change_of = changes.asker(changes.show_would)

local function show_leader(a)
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
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    if not partition then
      client.fail(EXIT.USAGE, "leader: specify a partition, such as orders/3")
    end
    local path = topic_path(topic, "partitions", partition)
    local row, answer = c:call("GET", path)
    local id = call.args[2]
    if not id then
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
  args = { "TOPIC/P" },
  options = { changes.DRY_RUN },
  about = "Elect the best live replica of an offline partition",
  example = "veena elect orders/3 --dry-run",
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    if not partition then
      client.fail(EXIT.USAGE, "elect: name a partition, such as orders/3")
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

verb{
  name = "assignments",
  args = { "[TOPIC]" },
  options = filter_options(),
  about = "List partition owners and replicas",
  example = "veena assignments --owner n1",
  run = function(c, call)
    local records, raw, widths
    local function show(assignments)
      local rows = {}
      for i, a in ipairs(assignments) do
        rows[i] = { a.topic, a.partition, a.state, a.owner_id, a.target_id, show_copies(a.replicas), a.version,
          a.pinned and "pinned" }
      end
      local titles = { "TOPIC", "PARTITION", "STATE", "OWNER", "TARGET", "COPIES", "VERSION", "PIN" }
      widths = output.table(titles, rows, nil, widths)
    end
    if call.args[1] then
      if next(call.options) then
        client.fail(EXIT.USAGE, "assignments: specify a topic or filters, not both")
      end
      local body, answer = c:call("GET", topic_path(call.args[1], "assignments"))
      records, raw = body.assignments, { answer.body }
    elseif not call.is_function then
      return c:each_page("/v1/assignments", fields(call, ASSIGNMENT_FILTERS), function(page, body)
        if call.global.json then
          io.write(body)
        elseif #page.assignments > 0 or (not widths and page.next_page_token == "") then
          show(page.assignments)
        end
      end)
    else
      records, raw = c:pages("/v1/assignments", fields(call, ASSIGNMENT_FILTERS), "assignments")
    end
    output.pages(call, records, raw, show)
  end,
}

fanout.add(verb)
require "veena.commands.members"(verb, { confirm = confirm })
require "veena.commands.remotes"(verb, { confirm = confirm })
require "veena.commands.users"(verb, { confirm = confirm })
require "veena.commands.cluster"(verb, { confirm = confirm })
require "veena.commands.policy"(verb)
require "veena.commands.policy_author"(verb)
verb((require "veena.commands.simulate"))
verb((require "veena.commands.stats"))
verb((require "veena.commands.compact"))
require "veena.commands.recovery"(verb, { confirm = confirm })
require "veena.commands.offline"(verb, { confirm = confirm })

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
    local env = repl.environment(global)
    local chunk, problem = loadfile(words[1], "t", env)
    if not chunk then
      io.stderr:write("veena: run: ", problem, "\n")
      return EXIT.USAGE
    end
    local results = table.pack(pcall(chunk, table.unpack(words, 2)))
    if not results[1] then
      local e = results[2]
      io.stderr:write("veena: run: ", type(e) == "table" and e.message or tostring(e), "\n")
      return type(e) == "table" and e.exit or EXIT.FAILED
    end
    for i = 2, results.n do
      if type(results[i]) == "table" then
        repl.show(results[i])
      else
        print(tostring(results[i]))
      end
    end
    return 0
  end,
}

verb((require "veena.commands.agent"))

local dump = require "veena.commands.dump"
verb(dump.dump)
verb(dump.load)

verb(seat.watch)
verb(seat.settings_get)
verb(seat.settings_set)

verb{
  name = "repl",
  about = "Start an interactive Lua session",
  example = "veena repl",
  run = function() end, -- main.lua starts it: a session has no exit code of a verb
}

verb{
  name = "version",
  about = "Print the version",
  example = "veena version",
  run = function()
    print("veena " .. version)
  end,
}

function verbs.find(name)
  for _, v in ipairs(list) do
    if v.name == name or v.alias == name then
      return v
    end
  end
end

function verbs.all()
  return list
end

-- It reads the verbs itself, so it comes when they are there.
verb{
  name = "completion",
  args = { "SHELL" },
  about = "Print the completion script for bash or zsh",
  example = "source <(veena completion bash)",
  run = function(c, call)
    return require("veena.completion").run(c, call)
  end,
}

return verbs
