-- Read Kafka's partitions from reassignment JSON, or from the output of `kafka-topics --describe`.

local json = require "veena.json"
local json_errors = require "veena.text.json_errors"
local read_settings = require "veena.kafka.topic_settings"
local text = require "veena.kafka.text"

---@alias veena.IdSet table<string, boolean>

---@class veena.KafkaPartition
---@field topic string
---@field partition integer
---@field replicas string[] the preferred leader first
---@field leader? string nil if the partition is offline
---@field in_sync veena.IdSet
---@field eligible veena.IdSet out of sync, but known to have every acknowledged record
---@field observers veena.IdSet replicas that are not meant to be in sync
---@field failed veena.IdSet replicas on a broker or a disk that is down
---@field adding veena.IdSet replicas that a reassignment is still copying
---@field is_reassigning? boolean
---@field is_assumed? boolean the file has no state, so every replica counts as in sync
---@field settings veena.KafkaSettings its topic's
---@field log_dirs? any as in the file
---@field bytes? number
---@field index? integer its number in the simulation

---@class veena.KafkaHeading
---@field topic string
---@field count string how many partitions the topic has, in digits

local LINE_MAX = 4096
local NAMES_SHOWN = 5
local NONE = {}
local IS_KNOWN_COLUMN = { Topic = true, TopicId = true, Partition = true, Leader = true, Replicas = true, Isr = true,
  Elr = true, LastKnownElr = true, Observers = true, Offline = true, AddingReplicas = true, RemovingReplicas = true }

-- Matches an anchored pattern from the first place at which `start` is followed by the rest of it. A plain search is
-- many times as fast as trying the pattern at each byte of a large file.
local function search(content, start, pattern)
  local at = content:find(start, 1, true)
  while at do
    local found = content:match(pattern, at)
    if found then
      return found
    end
    at = content:find(start, at + 1, true)
  end
  return nil
end

local function assume_healthy(row)
  row.is_assumed, row.leader, row.in_sync = true, row.replicas[1], {}
  for _, id in ipairs(row.replicas) do
    row.in_sync[id] = not row.observers[id] or nil
  end
end

local function read_json_partition(item, i)
  if type(item) ~= "table" or type(item.topic) ~= "string" or math.type(item.partition) ~= "integer"
    or not text.is_list(item.replicas) then
    text.fail(nil, "partitions[%d]: expected a topic, a partition and a list of replicas", i - 1)
  end
  local row = { topic = item.topic, partition = item.partition, log_dirs = item.log_dirs, replicas = {},
    observers = {}, eligible = NONE, failed = NONE, adding = NONE, settings = NONE }
  for k, id in ipairs(item.replicas) do
    row.replicas[k] = text.broker_id(id)
  end
  for _, id in ipairs(text.is_list(item.observers) and item.observers or NONE) do
    row.observers[text.broker_id(id)] = true
  end
  assume_healthy(row)
  return row
end

local function read_json(document)
  if document.brokers and not document.partitions then
    text.fail(nil, "expected a list of partitions; the output of kafka-log-dirs goes with --sizes")
  elseif not text.is_list(document.partitions) then
    text.fail(nil, "expected a list of partitions")
  end
  local rows = {}
  for i, item in ipairs(document.partitions) do
    rows[i] = read_json_partition(item, i)
  end
  return rows
end

-- Splits a line such as `Topic: t  Partition: 0  Adding Replicas: 4` into values by name. Any text before `Topic:` is
-- skipped, such as the prefix of a log.
local function read_columns(line)
  local columns, name = {}, nil
  line = line:sub(line:find("Topic:", 1, true) or 1):gsub("ing Replicas:", "ingReplicas:")
  for word in line:gmatch("%S+") do
    local title, value = word:match("^(%a[%w_]*):(.*)")
    if title then
      name, columns[title] = title, value
    elseif name then
      columns[name] = columns[name] == "" and word or columns[name] .. " " .. word
    end
  end
  return columns
end

---@param value string?
---@param known table<string, veena.IdSet> the sets of earlier lines, by their text
---@return veena.IdSet
local function read_id_set(value, known)
  if not value then
    return NONE
  elseif not known[value] then
    known[value] = {}
    for id in value:gmatch("%d+") do
      known[value][id] = true
    end
  end
  return known[value]
end

local function fail_line(number)
  text.fail(number, "expected `Topic:`, `Partition:` and `Replicas:` on one line")
end

-- Returns the fields of a partition, except its name. During a reassignment, `Replicas` has both the old and the new
-- ones. The partition is read as it will be.
local function read_state(columns, number, sets)
  local replicas = (columns.Replicas or ""):match("^%d[%d,; ]*") or fail_line(number)
  local state = { replicas = {}, in_sync = read_id_set(columns.Isr, sets),
    leader = (columns.Leader or ""):match("^%d+"), eligible = read_id_set(columns.Elr, sets),
    observers = read_id_set(columns.Observers, sets), failed = read_id_set(columns.Offline, sets),
    adding = read_id_set(columns.AddingReplicas, sets) }
  local is_leaving = read_id_set(columns.RemovingReplicas, sets)
  state.is_reassigning = next(is_leaving) ~= nil or next(state.adding) ~= nil
  for id in replicas:gmatch("%d+") do
    if not is_leaving[id] then
      table.insert(state.replicas, id)
    end
  end
  if not (columns.Leader and columns.Isr) then
    assume_healthy(state)
  end
  return state
end

-- `names` is a list, and has the first topic of each name under that name.
local function note_unknown(names, name, topic)
  if not names[name] then
    names[name] = topic
    table.insert(names, name)
  end
end

local function warn_about_unknown(names, what, warn)
  table.sort(names)
  for i = 1, math.min(#names, NAMES_SHOWN) do
    warn("the %s `%.80s` of %s is not understood, so the result does not reflect it", what, names[i], names[names[i]])
  end
  if #names > NAMES_SHOWN then
    warn("%d more %ss are not understood", #names - NAMES_SHOWN, what)
  end
end

local function warn_about_gaps(rows, headings, warn)
  local listed, assumed = {}, 0
  for _, row in ipairs(rows) do
    listed[row.topic] = (listed[row.topic] or 0) + 1
    assumed = assumed + (row.is_assumed and 1 or 0)
  end
  for _, heading in ipairs(headings) do
    local count = listed[heading.topic] or 0
    if count < tonumber(heading.count) then
      warn("only %d of the %s partitions of %s are listed", count, heading.count, heading.topic)
    end
  end
  if assumed > 0 then
    warn("%d of %d partitions lack `Leader:` or `Isr:`, so all their replicas count as in sync", assumed, #rows)
  end
end

-- Returns a partition's topic and number, and a text with its other columns.
local function split_name(line, number)
  local topic, digits, rest = line:match("^%s*Topic: ([%w._-]+)%s+Partition: (%d+)%s+(%a+: .*)")
  if not topic then -- The line has a prefix, or its columns have another order.
    local columns = read_columns(line)
    topic = (columns.Topic or ""):match("^%S+$")
    digits = (columns.Partition or ""):match("^%d+$")
    rest = line
  end
  local partition = math.tointeger(tonumber(digits or ""))
  if not (topic and partition) then
    fail_line(number)
  end
  return topic, partition, rest
end

-- Many partitions of a large cluster have the same replicas in the same state. That state is read once, and they
-- inherit its fields, which saves most of the time and memory. So no caller may change a partition's lists or sets.
local function new_line_reader(unknown_columns)
  local metatables = {}
  local sets = {}
  return function(line, number)
    local topic, partition, rest = split_name(line, number)
    if not metatables[rest] then
      local columns = read_columns(rest)
      metatables[rest] = { __index = read_state(columns, number, sets) }
      for name in pairs(columns) do
        if not IS_KNOWN_COLUMN[name] then
          note_unknown(unknown_columns, name, topic)
        end
      end
    end
    return setmetatable({ topic = topic, partition = partition }, metatables[rest])
  end
end

local function read_description(content, warn)
  local rows, headings, settings, unknown_columns, unknown_settings = {}, {}, {}, {}, {}
  local read_line = new_line_reader(unknown_columns)
  for number, line in ipairs(text.lines(content)) do
    local topic, count
    if line:find("PartitionCount:", 1, true) then
      topic, count = line:match("^%s*Topic:%s*(%S+)%s.-PartitionCount:%s*(%d+)")
    end
    if topic then -- A heading may be long, because a throttle lists replicas in a setting.
      local unknown
      settings[topic], unknown = read_settings(line, number)
      for _, name in ipairs(unknown) do
        note_unknown(unknown_settings, name, topic)
      end
      table.insert(headings, { topic = topic, count = count })
    elseif line:find("%f[%w]Partition:") then
      if #line > LINE_MAX then
        text.fail(number, "the line is longer than %d bytes", LINE_MAX)
      end
      rows[#rows + 1] = read_line(line, number)
    end
  end
  if #rows == 0 then
    text.fail(nil, "no partition is listed; save the whole output of `kafka-topics --describe`")
  end
  for _, row in ipairs(rows) do
    row.settings = settings[row.topic] or NONE
  end
  warn_about_gaps(rows, headings, warn)
  warn_about_unknown(unknown_columns, "column", warn)
  warn_about_unknown(unknown_settings, "setting", warn)
  if search(content, "ing Replicas:", "^ing Replicas:[ \t]*%d") then
    warn("a reassignment is in progress; the simulation starts from its result")
  end
  return rows, headings
end

---@param content string
---@param warn veena.Warn
---@return veena.KafkaPartition[]? nil if the file is in none of Kafka's formats
---@return veena.KafkaHeading[]? headings
return function(content, warn)
  -- `kafka-reassign-partitions --generate` prints the current assignment below a heading, and then a proposal.
  local current = search(content, "Current partition", "^Current partition replica assignment%s+({[^\n]*)")
  local document = json.decode(current or content)
  if type(document) == "table" and not document.kind then
    return read_json(document)
  elseif content:find("Topic:", 1, true) and ("\n" .. content):find("[\r\n][ \t]*Topic:") then
    return read_description(content, warn)
  elseif document == nil and current then
    text.fail(nil, "%s", json_errors.describe(content, content:find(current, 1, true)) or "invalid JSON")
  elseif document == nil and content:find("^%s*[%[{]") and not content:find('"kind"%s*:') then -- It is not a dump.
    text.fail(nil, "%s", json_errors.describe(content) or "invalid JSON")
  end
  return nil
end
