-- Read the sizes of partitions and brokers from the output of `kafka-log-dirs --describe`.

local json = require "veena.json"
local text = require "veena.kafka.text"

---@class veena.KafkaSizes
---@field partitions table<string, number> bytes of the largest replica, by Kafka's name, such as "orders-0"
---@field brokers table<string, number> bytes by id

local function fail()
  text.fail(nil, "expected the whole output of `kafka-log-dirs --describe`")
end

local function items_of(parent, name)
  if type(parent) ~= "table" or not text.is_list(parent[name]) then
    fail()
  end
  return ipairs(parent[name])
end

local function add_broker(sizes, broker, warn)
  local total = 0
  for _, dir in items_of(broker, "logDirs") do
    for _, replica in items_of(dir, "partitions") do
      if type(replica) ~= "table" or type(replica.partition) ~= "string" or type(replica.size) ~= "number" then
        fail()
      end
      total = total + replica.size
      sizes.partitions[replica.partition] = math.max(sizes.partitions[replica.partition] or 0, replica.size)
    end
    if type(dir.error) == "string" then
      warn("a log directory of broker %s has failed: %s", text.broker_id(broker.broker), dir.error)
    end
  end
  sizes.brokers[text.broker_id(broker.broker)] = total
end

---The tool prints two lines of text before its JSON. A file may have the output of several runs.
---@param content string
---@param warn veena.Warn
---@return veena.KafkaSizes
return function(content, warn)
  local sizes = { partitions = {}, brokers = {} }
  content = "\n" .. content
  local at = content:match("[\r\n][ \t]*(){") or fail()
  while at do
    local document = content:match("^%b{}", at) or fail()
    for _, broker in items_of(json.decode(document), "brokers") do
      add_broker(sizes, broker, warn)
    end
    at = content:match("[\r\n][ \t]*(){", at + #document)
  end
  return sizes
end
