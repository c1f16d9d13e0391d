-- Read the sizes of partitions and brokers from the output of `kafka-log-dirs --describe`.

local json = require "veena.json"
local json_errors = require "veena.text.json_errors"
local text = require "veena.kafka.text"

---What the log directories of one broker hold.
---@class veena.KafkaDisks
---@field bytes number
---@field replicas string[] by Kafka's name, with the future ones of moves between directories
---@field error? string that of a directory that has failed

---@class veena.KafkaSizes
---@field partitions table<string, number> bytes of the largest replica, by Kafka's name, such as "orders-0"
---@field brokers table<string, veena.KafkaDisks> by id

---@param syntax_error string?
local function fail(syntax_error)
  local detail = syntax_error and "; " .. syntax_error or ""
  text.fail(nil, "expected the whole output of `kafka-log-dirs --describe`%s", detail)
end

local function items_of(parent, name)
  if type(parent) ~= "table" or not text.is_list(parent[name]) then
    fail()
  end
  return parent[name]
end

local function add_broker(sizes, broker, warn)
  local dirs = items_of(broker, "logDirs")
  local id = text.broker_id(broker.broker)
  local disks = sizes.brokers[id] or { replicas = {} }
  local names = disks.replicas
  local largest = sizes.partitions
  local total = 0
  for _, dir in ipairs(dirs) do
    for _, replica in ipairs(items_of(dir, "partitions")) do
      if type(replica) ~= "table" or type(replica.partition) ~= "string" or type(replica.size) ~= "number" then
        fail()
      end
      local name = replica.partition
      total = total + replica.size
      largest[name] = math.max(largest[name] or 0, replica.size)
      names[#names + 1] = name
    end
    if type(dir.error) == "string" then
      disks.error = dir.error
      warn("a log directory of broker %s has failed: %s", id, dir.error)
    end
  end
  disks.bytes = total
  sizes.brokers[id] = disks
end

---The tool prints two lines of text before its JSON. A file may have the output of several runs.
---@param content string
---@param warn veena.Warn
---@return veena.KafkaSizes
return function(content, warn)
  local sizes = { partitions = {}, brokers = {} }
  local at = content:match("^[ \t]*(){") or content:match("[\r\n][ \t]*(){") or fail()
  while at do
    local document = content:match("^%b{}", at) or content:sub(at)
    local decoded = json.decode(document)
      or fail(json_errors.describe(content, at, at + #document - 1) or "invalid JSON")
    for _, broker in ipairs(items_of(decoded, "brokers")) do
      add_broker(sizes, broker, warn)
    end
    at = content:match("[\r\n][ \t]*(){", at + #document)
  end
  return sizes
end
