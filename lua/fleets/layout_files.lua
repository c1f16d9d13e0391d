-- Read a fleet for `veena simulate` from a file, and write the resulting layout in the same format.
--
-- The formats are a dump with its assignments, and Kafka's files, which the modules in kafka/ read.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local files = require "veena.client.files"
local format = require "veena.dump.format"
local holders = require "veena.fleets.holders"
local json = require "veena.json"
local read_kafka = require "veena.kafka.fleet"
local spec = require "veena.spec"

local layout_files = { holders = holders.of }

---@class veena.Fleet
---@field worker_groups? table[] descriptions for veena.cluster; only a running cluster has them
---@field state? table for veena.cluster
---@field policies table<string, table> by kind, with `params`
---@field write? fun(cluster: any, changed: table<string, userdata>, topic_labels: table?): string `changed` is by kind
---@field kafka? veena.KafkaFleet in place of `state` and `write`, which depend on the request

local function fail(name, text, ...)
  client.fail(EXIT.FAILED, ("%s: " .. text):format(name, ...))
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
    local ids = holders.of(a)
    entries[#entries + 1] = ids[1] and has_topic[a.topic] and { kind = "assignment", topic = a.topic,
      partition = a.partition, replicas = ids, pinned = a.pinned or nil, stats = numbers_of(a) } or nil
  end
  return entries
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

---The labels are not read from the simulated cluster, because that of the brokers lacks the stateless topics.
---@param topic veena.DumpEntry
---@param change veena.LabelChange
local function change_labels(topic, change)
  local labels = topic.labels or {}
  for key, value in pairs(change) do
    labels[key] = value or nil
  end
  topic.labels = unless_empty(labels)
end

---Returns a function that writes a dump with the members and assignments of a cluster, and the changed policies.
---@param others veena.DumpEntry[]
---@return fun(cluster: table, changed: table<string, userdata>, topic_labels: table?): string
function layout_files.dump_writer(others)
  return function(cluster, changed, topic_labels)
    local entries = {}
    for _, e in ipairs(others) do
      if e.kind == "topic" and topic_labels and topic_labels[e.name] then
        change_labels(e, topic_labels[e.name])
      end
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

---@alias veena.AddEntry fun(fleet: table, e: veena.DumpEntry): string? returns the problem
local ADD = {}

---@type veena.AddEntry
function ADD.topic(fleet, e)
  local topic = { name = e.name, partitions = e.partitions, parent = e.parent, labels = e.labels, replicas = e.replicas,
    min_in_sync = e.min_in_sync, stateless = e.stateless }
  fleet.topics[e.name], fleet.state.topics[#fleet.state.topics + 1] = topic, topic
end

---@type veena.AddEntry
function ADD.member(fleet, e)
  if e.state and not ({ draining = true, dead = true, cordoned = true })[e.state] then
    return "state must be draining, dead or cordoned"
  end
  fleet.members[e.name] = true
  table.insert(fleet.state.members, { id = e.name, kind = "broker", tags = e.tags, labels = e.labels, stats = e.stats,
    draining = e.state == "draining", status = e.state == "dead" and "dead" or nil, placeable = e.state ~= "cordoned" })
end

---@type veena.AddEntry
function ADD.assignment(fleet, e)
  local topic = fleet.topics[e.topic]
  if not topic then
    return ("the file has no topic %s"):format(e.topic)
  elseif e.partition < 0 or e.partition >= (tonumber(topic.partitions) or 0) then
    return ("%s has no partition %d"):format(e.topic, e.partition)
  end
  local is_replicated = (tonumber(topic.replicas) or 1) > 1
  local problem = holders.validate(e.replicas, fleet.members)
  if problem then
    return problem
  elseif e.replicas[2] and not is_replicated then
    return ("%s is not replicated"):format(e.topic)
  end
  local a = holders.assignment(e.topic, e.partition, e.replicas, is_replicated)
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
  local others = {} -- A written dump gets its members and assignments from the cluster.
  for _, e in ipairs(entries) do -- They are sorted by kind, so topics and members precede the assignments.
    local problem = ADD[e.kind] and ADD[e.kind](fleet, e)
    if problem then
      fail(("%s:%d"):format(name, e.line), "%s", problem)
    elseif not format.IS_LAYOUT[e.kind] then
      table.insert(others, e)
    end
  end
  if not fleet.state.members[1] then
    fail(name, "the dump has no members; write it with `veena dump --assignments --all`")
  end
  fleet.write = layout_files.dump_writer(others)
  return fleet
end

---@param name string
---@param brokers string? the file that lists Kafka's brokers
---@param sizes string? the file with the output of kafka-log-dirs
---@return veena.Fleet
function layout_files.read(name, brokers, sizes)
  local text = files.read(name)
  local kafka = read_kafka(name, text, brokers, sizes)
  if kafka then
    return { kafka = kafka, policies = {} }
  elseif brokers then
    fail(name, "with --members, expected the output of `kafka-topics --describe` or valid reassignment JSON; " ..
      "that of kafka-log-dirs goes with --sizes")
  end
  return read_dump(name, text)
end

return layout_files
