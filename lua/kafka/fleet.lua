-- Turn Kafka's files into a fleet for `veena simulate`, and its result into reassignment JSON.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local files = require "veena.files"
local format = require "veena.dump.format"
local holders = require "veena.holders"
local output = require "veena.output"
local read_brokers = require "veena.kafka.brokers"
local read_log_dirs = require "veena.kafka.log_dirs"
local read_partitions = require "veena.kafka.partitions"
local text = require "veena.kafka.text"

local function fail(where, message, ...)
  client.fail(EXIT.FAILED, where .. ": " .. message:format(...))
end

local function warn(where, message, ...)
  io.stderr:write("warning: ", output.clean(where .. ": " .. message:format(...)), "\n")
end

local function parse(reader, name, content)
  local ok, result = pcall(reader, content or text.decode(files.read(name)), function(...) warn(name, ...) end)
  if ok then
    return result
  elseif type(result) == "table" and result.problem then
    fail(result.line and name .. ":" .. result.line or name, "%s", result.problem)
  end
  error(result, 0)
end

local function group_by_topic(name, rows, members)
  local is_member, by_topic, is_listed = {}, {}, {}
  for _, member in ipairs(members) do
    is_member[member.id] = true
  end
  for _, row in ipairs(rows) do
    local partition = row.topic .. "/" .. row.partition
    local problem = holders.validate(row.replicas, is_member)
    if problem then
      fail(name, "%s: %s", partition, problem)
    elseif is_listed[partition] then
      fail(name, "%s is listed twice", partition)
    end
    is_listed[partition] = true
    by_topic[row.topic] = by_topic[row.topic] or {}
    table.insert(by_topic[row.topic], row)
  end
  return by_topic
end

-- A file may list only some partitions of a topic, so they are numbered afresh. A topic gets as many replicas as its
-- largest partition has.
local function add_topic(state, name, rows)
  local replicas, short = 1, 0
  for _, row in ipairs(rows) do
    replicas = math.max(replicas, #row.replicas)
  end
  table.insert(state.topics, { name = name, partitions = #rows, replicas = replicas })
  table.sort(rows, function(a, b) return a.partition < b.partition end)
  for i, row in ipairs(rows) do
    row.assignment = holders.assignment(name, i - 1, row.replicas, replicas > 1)
    table.insert(state.assignments, row.assignment)
    if #row.replicas < replicas then
      short = short + 1
    end
  end
  if short > 0 then -- During a reassignment, Kafka lists both the old and the new replicas.
    warn(name, "the replica counts differ, so %d of %d partitions are raised to %d replicas; " ..
      "is a reassignment in progress?", short, #rows, replicas)
  end
end

-- A broker uses at least the space of its replicas, also if the file omits it or it is still copying them.
local function add_sizes(name, rows, members)
  local sizes, assigned, unsized = parse(read_log_dirs, name), {}, {}
  for _, row in ipairs(rows) do
    local bytes = sizes.partitions[row.topic .. "-" .. row.partition]
    if bytes then
      row.assignment.stats = { bytes = bytes }
      for _, id in ipairs(row.replicas) do
        assigned[id] = (assigned[id] or 0) + bytes
      end
    else
      table.insert(unsized, row)
    end
  end
  for _, member in ipairs(members) do
    member.stats = { bytes = math.max(sizes.brokers[member.id] or 0, assigned[member.id] or 0) }
  end
  if unsized[1] then
    warn(name, "%d of %d partitions have no size, such as %s/%d", #unsized, #rows, unsized[1].topic,
      unsized[1].partition)
  end
end

-- A member that the simulation has added gets the next free number.
local function number_brokers(cluster)
  local numbers, highest = {}, -1
  for _, m in ipairs(cluster:members()) do
    numbers[m.id] = math.tointeger(tonumber(m.id))
    highest = math.max(highest, numbers[m.id] or -1)
  end
  for _, m in ipairs(cluster:members()) do
    numbers[m.id] = numbers[m.id] or highest + tonumber(m.id:match("%d+$"))
  end
  return numbers
end

local function write_reassignment(rows, cluster)
  local numbers, lines = number_brokers(cluster), {}
  for i, row in ipairs(rows) do
    local replicas, dirs, old_dirs = {}, {}, {}
    for k, id in ipairs(row.replicas) do
      old_dirs[id] = text.is_list(row.log_dirs) and row.log_dirs[k]
    end
    for k, id in ipairs(holders.of(cluster:assignment(row.topic, row.assignment.partition))) do
      replicas[k], dirs[k] = numbers[id], old_dirs[id] or "any"
    end
    lines[i] = format.encode{ topic = row.topic, partition = row.partition, replicas = replicas,
      log_dirs = row.log_dirs and dirs }
  end
  return ('{"version":1,"partitions":[\n%s\n]}\n'):format(table.concat(lines, ",\n"))
end

---@param name string the file that lists the partitions
---@param content string its text
---@param brokers_file string?
---@param sizes_file string?
---@return veena.Fleet? nil if the file is in none of Kafka's formats
return function(name, content, brokers_file, sizes_file)
  local rows = parse(read_partitions, name, content)
  if not rows then
    return nil
  end
  local members = parse(read_brokers, brokers_file or fail(name, "list the brokers and their racks with --members"))
  local state = { members = members, topics = {}, assignments = {}, settings = {} }
  local by_topic, topics = group_by_topic(name, rows, members), {}
  for topic in pairs(by_topic) do
    table.insert(topics, topic)
  end
  table.sort(topics)
  for _, topic in ipairs(topics) do
    add_topic(state, topic, by_topic[topic])
  end
  if sizes_file then
    add_sizes(sizes_file, rows, members)
  end
  return {
    state = state,
    policies = {},
    write = function(cluster) return write_reassignment(rows, cluster) end,
    original_number = function(topic, number) return by_topic[topic][number + 1].partition end,
  }
end
