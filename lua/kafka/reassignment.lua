-- Write changes as a file for `kafka-reassign-partitions`.

local json = require "veena.json"
local text = require "veena.kafka.text"

local reassignment = {}

---Returns Kafka's id of each broker. One that the simulation has added gets the next free number.
---@param brokers veena.KafkaBroker[]
---@return table<string, integer>
function reassignment.number_brokers(brokers)
  local numbers, highest = {}, -1
  for _, broker in ipairs(brokers) do
    numbers[broker.id] = math.tointeger(tonumber(broker.id)) or highest + 1
    highest = math.max(highest, numbers[broker.id])
  end
  return numbers
end

-- Each replica that stays keeps its directory.
local function encode_log_dirs(p, ids)
  local old_dirs = {}
  local dirs = {}
  for k, id in ipairs(p.replicas) do
    old_dirs[id] = text.is_list(p.log_dirs) and p.log_dirs[k]
  end
  for k, id in ipairs(ids) do
    dirs[k] = old_dirs[id] or "any"
  end
  return ('"log_dirs":%s,'):format(json.encode_sorted(dirs))
end

-- The reader has checked that a topic's name has no character that JSON escapes.
local function encode_partition(p, change, numbers)
  local shape = change or p
  local replicas = {}
  local observers = {}
  for k, id in ipairs(shape.replicas) do
    replicas[k] = numbers[id]
    if shape.observers[id] then
      table.insert(observers, numbers[id])
    end
  end
  local optional = ""
  if p.log_dirs then
    optional = encode_log_dirs(p, shape.replicas)
  end
  if observers[1] then
    optional = ('%s"observers":[%s],'):format(optional, table.concat(observers, ","))
  end
  return ('{%s"partition":%d,"replicas":[%s],"topic":"%s"}'):format(optional, p.partition, table.concat(replicas, ","),
    p.topic)
end

---@param plan veena.KafkaPlan
---@param partitions veena.KafkaPartition[]
---@param change_of table<veena.KafkaPartition, veena.KafkaChange> a partition without a change keeps its replicas
---@return string
function reassignment.encode(plan, partitions, change_of)
  local numbers, lines = reassignment.number_brokers(plan.brokers), {}
  for i, p in ipairs(partitions) do
    lines[i] = encode_partition(p, change_of[p], numbers)
  end
  return ('{"version":1,"partitions":[\n%s\n]}\n'):format(table.concat(lines, ",\n"))
end

return reassignment
