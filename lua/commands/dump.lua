-- The cluster's configuration as text: what it is set to, as sorted JSON lines, and the difference applied again.
--
-- A dump is of one index. What is no configuration is not in it: who owns topics and partitions, members, passwords of
-- users and remotes.

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local http = require "veena.http"
local json = require "veena.json"
local seat = require "veena.commands.watch_and_settings"

local dump = {}

-- What a line of each kind may say. A topic's fields are those that a create takes.
local FIELDS = {
  topic = { "name", "partitions", "retention_ms", "visibility_timeout_ms", "max_in_flight_per_partition",
    "max_acked_ahead_per_partition", "parent", "fanout_delay_ms", "labels" },
  child = { "name", "parent", "remote", "remote_topic", "from", "lanes", "delay_ms" }, -- on another cluster
  schema = { "topic", "version", "schema" },
  setting = { "name", "value" },
}
-- What a line cannot do without.
local NEEDED = { topic = { name = "string" }, child = { name = "string", parent = "string", remote = "string" },
  schema = { topic = "string", version = "integer" }, setting = { name = "string" } }
-- Those that a change of a topic takes.
local ALTERS = { partitions = true, retention_ms = true, max_in_flight_per_partition = true,
  max_acked_ahead_per_partition = true, labels = true }
local DEFAULTS = {}
-- The options of 0.1.0. A dump omits any other at its default, so that 0.1.0 can load it after a rollback.
local ALWAYS_DUMPED = { replicas = true, unclean = true, replica_lag = true }
for _, option in ipairs(require "veena.topic_options") do
  table.insert(FIELDS.topic, option.name)
  ALTERS[option.name], DEFAULTS[option.name] = true, option.default
end
-- Those that a dump leaves out where there is nothing to say. Any other that a line leaves out stays as it is.
local EMPTY = { parent = true, fanout_delay_ms = true, labels = true }

-- JSON with its keys in order: equal values are equal bytes.
local function stable(value)
  if value == nil then
    return ""
  end
  if type(value) ~= "table" or next(value) == nil or value[1] ~= nil or value == json.null then
    return json.encode(value)
  end
  local keys, parts = {}, {}
  for key in pairs(value) do
    keys[#keys + 1] = key
  end
  table.sort(keys)
  for i, key in ipairs(keys) do
    parts[i] = json.encode(key) .. ":" .. stable(value[key])
  end
  return "{" .. table.concat(parts, ",") .. "}"
end

local function topic_of(record)
  local out = { kind = "topic" }
  for _, field in ipairs(FIELDS.topic) do
    local value = record[field]
    if value ~= nil and value ~= "" and not (type(value) == "table" and next(value) == nil) then
      out[field] = value
    end
  end
  return out
end

-- A child on another cluster is a topic's record too, with a link in place of all that a topic is set to.
local function child_of(record)
  local link = record.remote
  return { kind = "child", name = record.name, parent = record.parent, remote = link.name, remote_topic = link.topic,
    from = link.from, lanes = link.lanes, delay_ms = record.fanout_delay_ms }
end

local MAKE = {
  topics = function(r)
    setmetatable(r, { __index = DEFAULTS }) -- records omit some defaults
    return r.remote and child_of(r) or topic_of(r)
  end,
  schemas = function(r) return { kind = "schema", topic = r.topic, version = r.version, schema = r.schema } end,
  settings = function(r) return { kind = "setting", name = r.name, value = r.value } end,
}

-- Everything at one index: a list of entries, and of topics also their incarnation, by name.
local function read_cluster(c)
  local entries, ids, children = {}, {}, {}
  seat.follow(c, { initial = "true", domains = "topics,schemas,settings" }, function(event)
    if event.op == "synced" then
      return false
    end
    local r = event.record
    if event.domain == "topics" then
      ids[r.name] = r.id
      children[r.name] = r.parent ~= nil and r.parent ~= ""
    end
    if event.domain ~= "schemas" or not children[r.topic] then -- a child's are its parent's
      entries[#entries + 1] = MAKE[event.domain](r)
    end
  end)
  return entries, ids
end

local RANK = { topic = 1, child = 2, schema = 3, setting = 4 }

local function name_of(entry)
  return entry.kind == "schema" and ("%s/%d"):format(entry.topic, entry.version) or entry.name
end

local function sort(entries)
  table.sort(entries, function(a, b)
    if a.kind ~= b.kind then
      return RANK[a.kind] < RANK[b.kind]
    elseif a.kind == "schema" and a.topic == b.topic then
      return a.version < b.version
    end
    return name_of(a) < name_of(b)
  end)
  return entries
end

dump.dump = {
  name = "dump",
  about = "Print topics, schemas and settings as JSON lines",
  example = "veena dump > cluster.jsonl",
  run = function(c)
    for _, entry in ipairs(sort((read_cluster(c)))) do
      for name, default in pairs(DEFAULTS) do
        if entry[name] == default and not ALWAYS_DUMPED[name] then
          entry[name] = nil
        end
      end
      print(stable(entry))
    end
  end,
}

-- ---- load ----

-- What is wrong with a line, if anything. A field that nobody reads would be lost without a word.
local function fault_of(entry)
  if type(entry) == "table" and type(entry.kind) == "string" and not FIELDS[entry.kind] then
    return ("unknown kind %q; expected topic, schema or setting"):format(entry.kind)
  elseif type(entry) ~= "table" or not FIELDS[entry.kind] then
    return "expected a JSON object whose kind is topic, schema or setting"
  end
  local known = { kind = true }
  for _, field in ipairs(FIELDS[entry.kind]) do
    known[field] = true
  end
  for field in pairs(entry) do
    if not known[field] then
      return ("a %s has no field %q; expected %s"):format(entry.kind, field, table.concat(FIELDS[entry.kind], ", "))
    end
  end
  for field, kind in pairs(NEEDED[entry.kind]) do
    if (math.type(entry[field]) or type(entry[field])) ~= kind then
      return ("a %s needs the field %s"):format(entry.kind, field)
    end
  end
end

local function read_file(path)
  local file = path == "-" and io.stdin or nil
  if not file then
    local why
    file, why = io.open(path, "r")
    if not file then
      client.fail(EXIT.FAILED, why)
    end
  end
  local entries, number = {}, 0
  for line in file:lines() do
    number = number + 1
    line = line:gsub("^\u{FEFF}", "")
    if line:find("%S") then
      local entry, problem = json.decode(line)
      problem = problem or fault_of(entry)
      if problem then
        client.fail(EXIT.USAGE, ("load: %s:%d: %s"):format(path, number, problem))
      end
      entries[#entries + 1] = entry
    end
  end
  return sort(entries)
end

-- Labels that are there and not wanted are taken away by null.
local function label_change(have, want)
  local out = {}
  for key, value in pairs(want or {}) do
    out[key] = value
  end
  for key in pairs(have or {}) do
    if out[key] == nil then
      out[key] = json.null
    end
  end
  return out
end

-- A line as `dump` writes it describes all options. A shorter line changes only the ones that it names.
local function with_omitted_defaults(line)
  for name in pairs(ALWAYS_DUMPED) do
    if line[name] == nil then
      return line
    end
  end
  return setmetatable(line, { __index = DEFAULTS })
end

local function topic_steps(have, want, id)
  local path = "/v1/topics/" .. http.escape(want.name)
  want = topic_of(with_omitted_defaults(want))
  if not have then
    -- Omit defaults, which an older server may not know. `replicas` stays: it allows fewer than three partitions.
    for name, default in pairs(DEFAULTS) do
      if want[name] == default and name ~= "replicas" then
        want[name] = nil
      end
    end
    want.kind = nil
    return { { what = "create topic " .. want.name, method = "POST", path = "/v1/topics", body = want } }
  end
  local change, fixed = {}, nil
  for _, field in ipairs(FIELDS.topic) do
    if (want[field] ~= nil or EMPTY[field]) and stable(have[field]) ~= stable(want[field]) then
      if not ALTERS[field] then
        fixed = field
      elseif field == "labels" then
        change.labels = label_change(have.labels, want.labels)
      else
        change[field] = want[field]
      end
    end
  end
  if fixed then
    return { { what = ("topic %s: %s cannot be changed"):format(want.name, fixed), is_impossible = true } }
  end
  -- `id`: a topic made anew meanwhile is another one, and is left alone.
  return next(change) and { { what = ("alter topic %s: %s"):format(want.name, stable(change)), method = "PATCH",
    path = client.path(path, { id = id }), body = change } } or {}
end

local function steps_of(have, want, id)
  if want.kind == "topic" then
    return topic_steps(have, want, id)
  elseif have and stable(have) == stable(want) then
    return {}
  elseif want.kind == "setting" then
    return { { what = ("set %s to %s"):format(want.name, want.value), method = "PATCH", path = "/v1/settings",
      body = { [want.name] = want.value } } }
  elseif have then
    return { { what = ("%s %s differs and cannot be changed"):format(want.kind, name_of(want)), is_impossible = true } }
  elseif want.kind == "child" then
    return { { what = ("attach %s to %s, on %s"):format(want.name, want.parent, want.remote), method = "POST",
      path = ("/v1/topics/%s/children"):format(http.escape(want.parent)),
      body = { child = want.name, remote = want.remote, remote_topic = want.remote_topic, from = want.from,
        lanes = want.lanes, delay_ms = want.delay_ms } } }
  end
  return { { what = "put schema " .. name_of(want), method = "PUT", body = want.schema,
    path = ("/v1/topics/%s/schema/%d"):format(http.escape(want.topic), want.version) } }
end

-- A dump that sets max_partitions may hold larger topics. Raise the limit first, and set the dump's value last.
local function allow_large_topics(c, steps, in_dump)
  local largest, last = 0, nil
  for _, step in ipairs(steps) do
    local is_topic = step.method ~= "PUT" and type(step.body) == "table"
    largest = math.max(largest, is_topic and tonumber(step.body.partitions) or 0)
    last = step.path == "/v1/settings" and step.body.max_partitions or last
  end
  local limit = largest > 0 and c:call("GET", "/v1/settings").max_partitions
  if limit and largest > limit and in_dump then
    local function set(value)
      return steps_of(nil, { kind = "setting", name = "max_partitions", value = value })[1]
    end
    table.insert(steps, 1, set(largest))
    steps[#steps + 1] = not last and set(limit) or nil
  end
  return steps
end

local function plan(c, wanted)
  local entries, ids = read_cluster(c)
  local have, steps, children = {}, {}, {}
  for _, entry in ipairs(entries) do
    have[entry.kind .. " " .. name_of(entry)] = entry
  end
  local sets_limit = false
  for _, want in ipairs(wanted) do
    sets_limit = sets_limit or (want.kind == "setting" and want.name == "max_partitions")
    -- A parent is there before its children.
    local into = want.kind == "topic" and want.parent and children or steps
    if want.kind ~= "topic" and #children > 0 then
      table.move(children, 1, #children, #steps + 1, steps)
      children = {}
    end
    for _, step in ipairs(steps_of(have[want.kind .. " " .. name_of(want)], want, ids[want.name])) do
      into[#into + 1] = step
    end
  end
  local fills_empty_cluster = next(ids) == nil and #wanted > 0 and wanted[1].kind == "topic"
  table.move(children, 1, #children, #steps + 1, steps)
  return allow_large_topics(c, steps, sets_limit), fills_empty_cluster
end

-- The topics get new ids, so brokers of the dumped cluster would be told that their data is deleted.
local function hold_deletions(c)
  local response = c:send("POST", "/v1/recovery/hold")
  if response.status == 204 then
    io.stderr:write("veena: deletions of unknown topic ids are held until `veena recovery finish`\n")
  elseif response.status == 403 or response.status == 404 or response.status == 412 then
    io.stderr:write("veena: warning: no recovery hold was started, because it needs an admin and upgraded servers; ",
      "brokers of another cluster may delete their data\n")
  else
    c:refuse(response)
  end
end

dump.load = {
  name = "load",
  args = { "FILE" },
  options = { changes.DRY_RUN },
  about = "Create and alter topics and settings to match a dump; deletes no topic",
  example = "veena load cluster.jsonl --dry-run",
  run = function(c, call)
    local steps, fills_empty_cluster = plan(c, read_file(call.args[1]))
    if fills_empty_cluster and not call.options["dry-run"] then
      hold_deletions(c)
    end
    local failed = 0
    for _, step in ipairs(steps) do
      if step.is_impossible then
        failed = failed + 1
        io.stderr:write(step.what, "\n")
      else
        if not call.options["dry-run"] then
          c:call(step.method, step.path, step.body)
        end
        print((call.options["dry-run"] and "would " or "") .. step.what)
      end
    end
    if #steps == 0 then
      print("nothing to do")
    end
    return failed > 0 and EXIT.FAILED or 0
  end,
}

return dump
