-- Read a fleet for `veena simulate` from a file, and write the resulting layout in the same format.
--
-- The formats are a dump with its assignments, and Kafka's reassignment JSON with a list of brokers.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local files = require "veena.files"
local format = require "veena.dump.format"
local json = require "veena.json"
local output = require "veena.output"
local spec = require "veena.spec"

local layout_files = {}

---@class veena.Fleet
---@field worker_groups? table[] descriptions for veena.cluster; only a running cluster has them
---@field state table for veena.cluster
---@field policies table<string, table> by kind, with `params`
---@field write fun(cluster: table|userdata, changed: table<string, userdata>): string `changed` has policies by kind
---@field original_number? fun(topic: string, partition: integer): integer

local REPLICAS_MAX = 16

local function fail(name, text, ...)
  client.fail(EXIT.FAILED, ("%s: " .. text):format(name, ...))
end

local function read_text(name)
  return (files.read(name):gsub("^\239\187\191", ""))
end

local function is_list(value)
  return type(value) == "table" and (value[1] ~= nil or next(value) == nil)
end

-- ---- dumps ----

---Returns the members that hold a partition once its moves have finished, the leader first.
---@param a table assignment
---@return string[]
function layout_files.holders(a)
  local ids, is_leaving = {}, {}
  for _, r in ipairs(a.replicas or {}) do
    is_leaving[r.replaces or ""] = true
  end
  for _, r in ipairs(a.replicas or { { id = a.target_id or a.owner_id } }) do
    if r.id ~= "" and not is_leaving[r.id] then
      table.insert(ids, r.id == a.owner_id and 1 or #ids + 1, r.id)
    end
  end
  return ids
end

local function numbers_of(record)
  local numbers = {}
  for name, value in pairs(record.smoothed or record.stats or {}) do
    numbers[name] = name ~= "age_s" and value or nil
  end
  return next(numbers) and numbers or nil
end

local function unless_empty(map)
  return next(map or {}) and map or nil
end

---Returns the entries of a dump with the members, assignments and fleet settings of a cluster.
---@param others veena.DumpEntry[]
---@param state table as in the policy view
---@return veena.DumpEntry[]
function layout_files.with_layout(others, state)
  local entries, has_topic = {}, {}
  for _, e in ipairs(others) do
    local is_replaced = format.IS_LAYOUT[e.kind] or e.kind == "setting" and spec.fleet_defaults[e.name]
    entries[#entries + 1] = not is_replaced and e or nil
    has_topic[e.kind == "topic" and e.name or ""] = true
  end
  for name, default in pairs(spec.fleet_defaults) do
    local value = state.settings[name] or default
    entries[#entries + 1] = value ~= default and { kind = "setting", name = name, value = value } or nil
  end
  for _, m in ipairs(state.members) do
    entries[#entries + 1] = { kind = "member", name = m.id, tags = unless_empty(m.tags),
      labels = unless_empty(m.labels),
      state = m.draining and "draining" or m.status == "dead" and "dead" or not m.placeable and "cordoned" or nil,
      stats = numbers_of(m) }
  end
  for _, a in ipairs(state.assignments) do
    local ids = layout_files.holders(a)
    entries[#entries + 1] = ids[1] and has_topic[a.topic] and { kind = "assignment", topic = a.topic,
      partition = a.partition, replicas = ids, pinned = a.pinned or nil, stats = numbers_of(a) } or nil
  end
  return entries
end

local function new_assignment(topic, partition, ids, is_replicated)
  local a = { topic = topic, partition = partition, owner_id = ids[1], replicas = is_replicated and {} or nil }
  for i, id in ipairs(is_replicated and ids or {}) do
    a.replicas[i] = { id = id }
  end
  return a
end

local function check_holders(where, ids, members)
  local seen = {}
  if not is_list(ids) or not ids[1] or #ids > REPLICAS_MAX then
    fail(where, "a partition must have 1 to %d replicas", REPLICAS_MAX)
  end
  for _, id in ipairs(ids) do
    if seen[id] or not members[id] then
      fail(where, "broker %s %s", tostring(id), seen[id] and "is listed twice" or "is not in the list of members")
    end
    seen[id] = true
  end
end

local function list_assignments(cluster)
  local list = {}
  for topic in cluster:topics() do
    local assignments = cluster:assignments(topic.name)
    table.move(assignments, 1, #assignments, #list + 1, list)
  end
  return list
end

-- Like `veena policy set`, it refers to a built-in policy, so that later releases can improve that.
local function policy_entry(kind, policy)
  local text = spec.inspect(policy)
  local is_shipped = text.source == spec.inspect(spec.shipped(kind)).source
  return { kind = "policy", name = kind, lib = unless_empty(text.lib),
    source = is_shipped and ('--!veena 2\nreturn (require "shipped.%s")\n'):format(kind) or text.source,
    params = text.overrides and json.decode(text.overrides) }
end

---Returns a function that writes a dump with the members and assignments of a cluster, and the changed policies.
---@param others veena.DumpEntry[]
---@return fun(cluster: table, changed: table<string, userdata>): string
function layout_files.dump_writer(others)
  return function(cluster, changed)
    local entries = {}
    for _, e in ipairs(others) do
      entries[#entries + 1] = not (e.kind == "policy" and changed[e.name]) and e or nil
    end
    for kind, policy in pairs(changed) do
      entries[#entries + 1] = policy_entry(kind, policy)
    end
    local state = { members = cluster:members(), assignments = list_assignments(cluster), settings = {} }
    for name in pairs(spec.fleet_defaults) do
      state.settings[name] = cluster:setting(name)
    end
    return format.text(layout_files.with_layout(entries, state))
  end
end

---@alias veena.AddEntry fun(fleet: table, e: veena.DumpEntry, where: string)
local ADD = {}

---@type veena.AddEntry
function ADD.topic(fleet, e)
  local topic = { name = e.name, partitions = e.partitions, parent = e.parent, labels = e.labels, replicas = e.replicas,
    min_in_sync = e.min_in_sync, stateless = e.stateless }
  fleet.topics[e.name], fleet.state.topics[#fleet.state.topics + 1] = topic, topic
end

---@type veena.AddEntry
function ADD.member(fleet, e, where)
  if e.state and not ({ draining = true, dead = true, cordoned = true })[e.state] then
    fail(where, "state must be draining, dead or cordoned")
  end
  fleet.members[e.name] = true
  table.insert(fleet.state.members, { id = e.name, kind = "broker", tags = e.tags, labels = e.labels, stats = e.stats,
    draining = e.state == "draining", status = e.state == "dead" and "dead" or nil, placeable = e.state ~= "cordoned" })
end

---@type veena.AddEntry
function ADD.assignment(fleet, e, where)
  local topic = fleet.topics[e.topic]
  if not topic then
    return fail(where, "the file has no topic %s", e.topic)
  elseif e.partition < 0 or e.partition >= (tonumber(topic.partitions) or 0) then
    fail(where, "%s has no partition %d", e.topic, e.partition)
  end
  check_holders(where, e.replicas, fleet.members)
  if e.replicas[2] and (tonumber(topic.replicas) or 1) <= 1 then
    fail(where, "%s is not replicated", e.topic)
  end
  local a = new_assignment(e.topic, e.partition, e.replicas, (tonumber(topic.replicas) or 1) > 1)
  a.pinned, a.stats, fleet.state.assignments[#fleet.state.assignments + 1] = e.pinned, e.stats, a
end

---@type veena.AddEntry
function ADD.setting(fleet, e)
  fleet.state.settings[e.name] = e.value ~= json.null and e.value or nil
end

---@type veena.AddEntry
function ADD.policy(fleet, e)
  fleet.policies[e.name] = type(e.source) == "string" and { source = e.source, name = e.name .. ".lua", lib = e.lib,
    params = e.params and spec.json(json.encode(e.params)) } or nil
end

local function read_dump(name, text)
  local fleet = { state = { members = {}, topics = {}, assignments = {}, settings = {}, ignore_unknown = true },
    policies = {}, topics = {}, members = {} }
  local entries, problems = format.parse(text, name, true)
  if problems[1] then
    fail(("%s:%d"):format(name, problems[1].line), "%s", problems[1].message)
  end
  for _, kind in ipairs{ "setting", "policy", "topic", "member", "assignment" } do
    for _, e in ipairs(entries) do
      if e.kind == kind then
        ADD[kind](fleet, e, ("%s:%d"):format(name, e.line))
      end
    end
  end
  if not fleet.state.members[1] then
    fail(name, "the dump has no members; write it with `veena dump --assignments --all`")
  end
  fleet.write = layout_files.dump_writer(entries)
  return fleet
end

-- ---- Kafka ----

local function id_of(value)
  return math.type(value) and tostring(math.tointeger(value) or "") or type(value) == "string" and value or ""
end

-- A line is "ID RACK", with spaces, a comma or `=` between the two and optionally TAG=VALUE after them, or a broker's
-- line of kafka-broker-api-versions.sh.
local function read_broker_line(line, is_listing)
  if is_listing then
    local id, rack = line:match("%(id: (%d+) rack: ([^%s)]+)")
    return id and { id = id, rack = rack ~= "null" and rack or nil }
  end
  local id, rest = line:match("^%s*([^%s,=#]+)[%s,=]*([^#]*)")
  local broker = id and id:lower() ~= "id" and { id = id } or nil
  for word in (broker and rest or ""):gmatch("[^%s,]+") do
    local tag, value = word:match("^([^=]+)=(.*)$")
    broker[tag or "rack"] = value or word
  end
  return broker
end

local function read_brokers(name)
  local text, list, members, by_id = read_text(name), {}, {}, {}
  local document = text:find("^%s*[%[{]") and (json.decode(text) or fail(name, "invalid JSON"))
  document = document and (document.brokers or document)
  for key, value in pairs(type(document) == "table" and document or {}) do
    list[#list + 1] = type(value) == "table" and value or { id = is_list(document) and value or key,
      rack = not is_list(document) and value or nil }
  end
  for line in (document and "" or text):gmatch("[^\r\n]+") do
    list[#list + 1] = read_broker_line(line, text:find("%(id: %d+ rack: "))
  end
  for i, broker in ipairs(list) do
    local id, tags = id_of(broker.id), {}
    if not id:find("^%d+$") or #id > 10 or by_id[id] then
      fail(name, "the broker id '%s' is %s", id, by_id[id] and "listed twice" or "not a number")
    end
    for tag, value in pairs(broker) do
      tags[tag] = tag ~= "id" and (type(value) == "string" or math.type(value)) and tostring(value) or nil
    end
    members[i], by_id[id] = { id = id, kind = "broker", tags = tags }, true
  end
  return members[1] and members or fail(name, "no broker is listed; expected lines such as `1 rack-a`"), by_id
end

local function read_partitions(name, document, members)
  local by_topic = {}
  for i, row in ipairs(document.partitions) do
    local where, ids = ("%s: partitions[%d]"):format(name, i - 1), {}
    if type(row) ~= "table" or type(row.topic) ~= "string" or math.type(row.partition) ~= "integer"
      or not is_list(row.replicas) then
      fail(where, "expected a topic, a partition and a list of replicas")
    end
    for k, id in ipairs(row.replicas) do
      ids[k] = id_of(id)
    end
    check_holders(where, ids, members)
    by_topic[row.topic] = by_topic[row.topic] or { seen = {}, replicas = 1 }
    local topic = by_topic[row.topic]
    if topic.seen[row.partition] then
      fail(where, "%s/%d is listed twice", row.topic, row.partition)
    end
    topic[#topic + 1], topic.seen[row.partition] = { row = row, ids = ids }, true
    topic.replicas = math.max(topic.replicas, #ids)
  end
  return by_topic
end

-- A member that the simulation has added gets the next free number.
local function write_kafka(document, numbers, cluster)
  local broker_ids, highest, lines = {}, -1, {}
  for _, m in ipairs(cluster:members()) do
    highest = math.max(highest, math.tointeger(tonumber(m.id)) or -1)
  end
  for _, m in ipairs(cluster:members()) do
    broker_ids[m.id] = math.tointeger(tonumber(m.id)) or highest + tonumber(m.id:match("%d+$"))
  end
  for i, row in ipairs(document.partitions) do
    local replicas, dirs, old_dirs = {}, {}, {}
    for k, id in ipairs(row.replicas) do
      old_dirs[id_of(id)] = is_list(row.log_dirs) and row.log_dirs[k]
    end
    for k, id in ipairs(layout_files.holders(cluster:assignment(row.topic, numbers[row]))) do
      replicas[k], dirs[k] = broker_ids[id], old_dirs[id] or "any"
    end
    lines[i] = format.encode{ topic = row.topic, partition = row.partition, replicas = replicas,
      log_dirs = row.log_dirs and dirs }
  end
  return ('{"version":1,"partitions":[\n%s\n]}\n'):format(table.concat(lines, ",\n"))
end

-- A file may list only some partitions of a topic, so they are numbered afresh. A topic gets as many replicas as its
-- largest partition has.
local function read_kafka(name, document, brokers)
  local members, by_id = read_brokers(brokers or fail(name, "list the brokers and their racks with --members"))
  local state, numbers = { members = members, topics = {}, assignments = {}, settings = {} }, {}
  local by_topic = read_partitions(name, document, by_id)
  for topic_name, topic in pairs(by_topic) do
    table.insert(state.topics, { name = topic_name, partitions = #topic, replicas = topic.replicas })
  end
  table.sort(state.topics, function(a, b) return a.name < b.name end)
  for _, t in ipairs(state.topics) do
    local short = 0
    table.sort(by_topic[t.name], function(a, b) return a.row.partition < b.row.partition end)
    for i, item in ipairs(by_topic[t.name]) do
      short = short + (#item.ids < t.replicas and 1 or 0)
      numbers[item.row] = i - 1
      table.insert(state.assignments, new_assignment(t.name, i - 1, item.ids, t.replicas > 1))
    end
    if short > 0 then -- During a reassignment, Kafka lists both the old and the new replicas.
      io.stderr:write(("warning: %s: the replica counts differ, so %d of %d partitions are raised to %d replicas; " ..
        "is a reassignment in progress?\n"):format(output.clean(t.name), short, t.partitions, t.replicas))
    end
  end
  return { state = state, policies = {}, write = function(cluster) return write_kafka(document, numbers, cluster) end,
    original_number = function(topic, number) return by_topic[topic][number + 1].row.partition end }
end

---@param name string
---@param brokers string? the file that lists Kafka's brokers
---@return veena.Fleet
function layout_files.read(name, brokers)
  local text = read_text(name)
  -- kafka-reassign-partitions.sh --generate prints the current assignment below a heading, and then a proposal.
  local document = json.decode(text:match("Current partition replica assignment%s+({[^\n]*)") or text)
  if type(document) == "table" and not document.kind then
    if not is_list(document.partitions) then
      fail(name, "expected a list of partitions")
    end
    return read_kafka(name, document, brokers)
  elseif brokers then
    fail(name, "invalid JSON; --members goes with a reassignment file of Kafka")
  end
  return read_dump(name, text)
end

return layout_files
