-- Write changes as a file for `kafka-reassign-partitions`.

local format = require "veena.dump.format"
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

local function encode_partition(p, change, numbers)
  local shape, replicas, observers, dirs, old_dirs = change or p, {}, {}, {}, {}
  for k, id in ipairs(p.replicas) do
    old_dirs[id] = text.is_list(p.log_dirs) and p.log_dirs[k]
  end
  for k, id in ipairs(shape.replicas) do
    replicas[k], dirs[k] = numbers[id], old_dirs[id] or "any"
    if shape.observers[id] then
      table.insert(observers, numbers[id])
    end
  end
  return format.encode{ topic = p.topic, partition = p.partition, replicas = replicas,
    observers = observers[1] and observers, log_dirs = p.log_dirs and dirs }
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
