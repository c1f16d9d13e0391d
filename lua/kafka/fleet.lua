-- Read Kafka's files into one description of the cluster, and check that they fit together.

local EXIT = require "veena.client.exit_codes"
local add_capacities = require "veena.kafka.capacities"
local client = require "veena.client"
local files = require "veena.client.files"
local holders = require "veena.fleets.holders"
local output = require "veena.text.output"
local progress = require "veena.progress"
local read_brokers = require "veena.kafka.brokers"
local read_log_dirs = require "veena.kafka.log_dirs"
local read_partitions = require "veena.kafka.partitions"
local text = require "veena.kafka.text"

---@class veena.KafkaBroker
---@field id string
---@field tags table<string, string>
---@field is_down? boolean
---@field is_doubtful? boolean its row says neither that it is up nor that it is down
---@field bytes? number the space that it uses, and at least the size of its listed partitions
---@field capacity? number that of its disks, in bytes; only with --sizes
---@field labels? table<string, string> from the scenario

---@class veena.KafkaTopic
---@field name string
---@field partitions veena.KafkaPartition[] by number
---@field replicas integer as many as its largest partition has
---@field settings veena.KafkaSettings
---@field labels? table<string, string> from the scenario

---@class veena.KafkaFleet
---@field brokers veena.KafkaBroker[]
---@field topics veena.KafkaTopic[] by name
---@field partitions veena.KafkaPartition[] in the order of the file
---@field has_sizes boolean
---@field disks table<string, veena.KafkaDisks> by broker, for those that --sizes has
---@field gap_example? string a partition that --from lacks, although its numbers or headings imply it
---@field unlisted_example? string a partition that --sizes has, and --from lacks

local PARTITIONS_MAX = 4096 -- of one topic in veena
local TOPIC_NAME_MAX = 249 -- Kafka's own limit

local function fail(where, message, ...)
  client.fail(EXIT.FAILED, where .. ": " .. message:format(...))
end

local function warn(where, message, ...)
  progress.clear()
  io.stderr:write("warning: ", output.clean(where .. ": " .. message:format(...)), "\n")
end

local function parse(reader, name, content)
  content = content or files.read(name)
  local ok, result, more = pcall(reader, content, function(...) warn(name, ...) end)
  if ok then
    return result, more
  elseif type(result) == "table" and result.problem then
    fail(result.line and name .. ":" .. result.line or name, "%s", result.problem)
  end
  error(result, 0)
end

-- Most of Kafka's tools list only the brokers that are up.
local function add_unlisted_brokers(name, rows, brokers)
  local is_listed = {}
  for _, broker in ipairs(brokers) do
    is_listed[broker.id] = true
  end
  for _, row in ipairs(rows) do
    for _, id in ipairs(row.replicas) do
      if not is_listed[id] and text.is_broker_id(id) then
        is_listed[id] = true
        table.insert(brokers, { id = id, tags = {}, is_down = true })
        warn(name, "broker %s has a replica of %s/%d but is not in the list, so it counts as down", id, row.topic,
          row.partition)
      end
    end
  end
  return is_listed
end

local function warn_about_down_leaders(name, rows, brokers)
  local is_down = {}
  for _, broker in ipairs(brokers) do
    is_down[broker.id] = broker.is_down
  end
  for _, row in ipairs(rows) do
    if is_down[row.leader] and not row.is_assumed then
      is_down[row.leader] = nil
      warn(name, "broker %s leads %s/%d although it counts as down; check the brokers, or save both files again",
        row.leader, row.topic, row.partition)
    end
  end
end

local function group_by_topic(name, rows, is_broker)
  local topics, by_name, numbers_of, is_valid = {}, {}, {}, {}
  for _, row in ipairs(rows) do
    local topic = by_name[row.topic]
    if not topic then
      if #row.topic > TOPIC_NAME_MAX or not row.topic:find("^[%w._-]+$") then
        fail(name, "the topic '%.80s' must have a name of 1 to %d letters, digits, dots, dashes or underscores",
          row.topic, TOPIC_NAME_MAX)
      end
      topic = { name = row.topic, partitions = {}, replicas = 1, settings = row.settings }
      by_name[row.topic] = topic
      numbers_of[topic] = {}
      table.insert(topics, topic)
    end
    local problem = not is_valid[row.replicas] and holders.validate(row.replicas, is_broker) -- Rows share their lists.
    if problem then
      fail(name, "%s: %s", text.name_of(row), problem)
    elseif numbers_of[topic][row.partition] then
      fail(name, "%s is listed twice", text.name_of(row))
    end
    is_valid[row.replicas] = true
    numbers_of[topic][row.partition] = true
    topic.replicas = math.max(topic.replicas, #row.replicas)
    table.insert(topic.partitions, row)
  end
  table.sort(topics, function(a, b) return a.name < b.name end)
  return topics
end

-- A file may list only some partitions of a topic, so the simulation numbers them again.
local function number_partitions(name, topic)
  if #topic.partitions > PARTITIONS_MAX then
    fail(name, "the topic %s has %d partitions, and the limit is %d; leave it out of the file", topic.name,
      #topic.partitions, PARTITIONS_MAX)
  end
  table.sort(topic.partitions, function(a, b) return a.partition < b.partition end)
  for i, row in ipairs(topic.partitions) do
    row.index = i - 1
  end
end

---Kafka numbers a topic's partitions from 0, so a gap shows a missing one just as the count in a heading does.
---@param topics veena.KafkaTopic[]
---@param headings veena.KafkaHeading[]
---@return string? name
local function find_missing_partition(topics, headings)
  local listed = {}
  for _, topic in ipairs(topics) do
    listed[topic.name] = #topic.partitions
    for _, row in ipairs(topic.partitions) do
      if row.partition ~= row.index then
        return topic.name .. "-" .. row.index
      end
    end
  end
  for _, heading in ipairs(headings) do
    local count = listed[heading.topic] or 0
    if count < tonumber(heading.count) then
      return heading.topic .. "-" .. count
    end
  end
  return nil
end

---@param name string
---@param fleet veena.KafkaFleet
local function add_sizes(name, fleet)
  local rows, brokers = fleet.partitions, fleet.brokers
  local sizes, assigned, unsized = parse(read_log_dirs, name), {}, {}
  local unclaimed = sizes.partitions
  for _, row in ipairs(rows) do
    local log_name = text.log_name_of(row)
    row.bytes = unclaimed[log_name]
    unclaimed[log_name] = nil
    for _, id in ipairs(row.replicas) do
      assigned[id] = (assigned[id] or 0) + (row.bytes or 0)
    end
    if not row.bytes then
      table.insert(unsized, row)
    end
  end
  for log_name in pairs(unclaimed) do
    if not fleet.unlisted_example or log_name < fleet.unlisted_example then
      fleet.unlisted_example = log_name
    end
  end
  fleet.disks = sizes.brokers
  for _, broker in ipairs(brokers) do
    local disks = sizes.brokers[broker.id] or { bytes = 0 }
    broker.bytes = math.max(disks.bytes, assigned[broker.id] or 0)
  end
  if unsized[1] then
    warn(name, "%d of %d partitions have no size, such as %s/%d", #unsized, #rows, unsized[1].topic,
      unsized[1].partition)
  end
end

---@param name string the file that lists the partitions
---@param content string its text
---@param brokers_file string?
---@param sizes_file string?
---@return veena.KafkaFleet? nil if the file is in none of Kafka's formats
return function(name, content, brokers_file, sizes_file)
  local rows, headings = parse(read_partitions, name, content)
  if not rows then
    return nil
  end
  local brokers = parse(read_brokers, brokers_file or fail(name, "list the brokers and their racks with --members"))
  local topics = group_by_topic(name, rows, add_unlisted_brokers(brokers_file, rows, brokers))
  warn_about_down_leaders(name, rows, brokers)
  for _, topic in ipairs(topics) do
    number_partitions(name, topic)
  end
  local fleet = { brokers = brokers, topics = topics, partitions = rows, has_sizes = sizes_file ~= nil, disks = {},
    gap_example = find_missing_partition(topics, headings or {}) }
  if sizes_file then
    add_sizes(sizes_file, fleet)
  end
  add_capacities(fleet, function(...) warn(brokers_file, ...) end)
  return fleet
end
