-- Read Kafka's partitions from reassignment JSON, or from the output of `kafka-topics --describe`.

local json = require "veena.json"
local text = require "veena.kafka.text"

---@class veena.KafkaPartition
---@field topic string
---@field partition integer
---@field replicas string[] the preferred leader first
---@field log_dirs? any as in the file

local function read_json(document)
  if document.brokers and not document.partitions then
    text.fail(nil, "expected a list of partitions; the output of kafka-log-dirs goes with --sizes")
  elseif not text.is_list(document.partitions) then
    text.fail(nil, "expected a list of partitions")
  end
  for i, row in ipairs(document.partitions) do
    if type(row) ~= "table" or type(row.topic) ~= "string" or math.type(row.partition) ~= "integer"
      or not text.is_list(row.replicas) then
      text.fail(nil, "partitions[%d]: expected a topic, a partition and a list of replicas", i - 1)
    end
    for k, id in ipairs(row.replicas) do
      row.replicas[k] = text.broker_id(id)
    end
  end
  return document.partitions
end

-- During a reassignment, `Replicas` has both the old and the new ones. The partition is read as it will be.
local function read_described_partition(line, number)
  local topic, partition, replicas = line:match("Topic:%s*(%S+)%s+Partition:%s*(%d+)%s.-Replicas:%s*(%d[%d,; ]*)")
  if not (topic and math.tointeger(tonumber(partition))) then
    text.fail(number, "expected `Topic:`, `Partition:` and `Replicas:` on one line")
  end
  local row, is_leaving = { topic = topic, partition = tonumber(partition), replicas = {} }, {}
  for id in (line:match("Removing Replicas:([%d,; ]*)") or ""):gmatch("%d+") do
    is_leaving[id] = true
  end
  for id in replicas:gmatch("%d+") do
    if not is_leaving[id] then
      table.insert(row.replicas, id)
    end
  end
  return row
end

local function read_description(content, warn)
  local rows, headings, listed = {}, {}, {}
  for number, line in ipairs(text.lines(content)) do
    local topic, count = line:match("^%s*Topic:%s*(%S+)%s.-PartitionCount:%s*(%d+)")
    if topic then
      table.insert(headings, { topic = topic, count = count })
    elseif line:find("%f[%w]Partition:") then
      local row = read_described_partition(line, number)
      listed[row.topic] = (listed[row.topic] or 0) + 1
      table.insert(rows, row)
    end
  end
  if #rows == 0 then
    text.fail(nil, "no partition is listed; save the whole output of `kafka-topics --describe`")
  end
  for _, heading in ipairs(headings) do
    local count = listed[heading.topic] or 0
    if count < tonumber(heading.count) then
      warn("only %d of the %s partitions of %s are listed", count, heading.count, heading.topic)
    end
  end
  if content:find("Removing Replicas:", 1, true) then
    warn("a reassignment is in progress; the simulation starts from its result")
  end
  return rows
end

---@param content string
---@param warn veena.Warn
---@return veena.KafkaPartition[]? nil if the file is in none of Kafka's formats
return function(content, warn)
  -- `kafka-reassign-partitions --generate` prints the current assignment below a heading, and then a proposal.
  local document = json.decode(content:match("Current partition replica assignment%s+({[^\n]*)") or content)
  if type(document) == "table" and not document.kind then
    return read_json(document)
  elseif ("\n" .. content):find("[\r\n][ \t]*Topic:") then
    return read_description(content, warn)
  end
  return nil
end
