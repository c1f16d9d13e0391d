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

local function join_numbers(ids, numbers)
  local list = {}
  for k, id in ipairs(ids) do
    list[k] = numbers[id]
  end
  return table.concat(list, ",")
end

-- Returns the fields that few partitions have, each followed by a comma.
local function encode_optional(p, shape, numbers)
  local fields = ""
  if p.log_dirs then
    fields = encode_log_dirs(p, shape.replicas)
  end
  if next(shape.observers) then
    local observers = {}
    for _, id in ipairs(shape.replicas) do
      if shape.observers[id] then
        table.insert(observers, id)
      end
    end
    if observers[1] then
      fields = ('%s"observers":[%s],'):format(fields, join_numbers(observers, numbers))
    end
  end
  return fields
end

---@param plan veena.KafkaPlan
---@param partitions veena.KafkaPartition[]
---@param change_of table<veena.KafkaPartition, veena.KafkaChange> a partition without a change keeps its replicas
---@return string
function reassignment.encode(plan, partitions, change_of)
  local numbers, lines = reassignment.number_brokers(plan.brokers), {}
  local joined = {} -- Many partitions share their list of replicas.
  for i, p in ipairs(partitions) do
    local shape = change_of[p] or p
    local ids = shape.replicas
    joined[ids] = joined[ids] or join_numbers(ids, numbers)
    -- The reader has checked that a topic's name has no character that JSON escapes.
    lines[i] = ('{%s"partition":%d,"replicas":[%s],"topic":"%s"}'):format(encode_optional(p, shape, numbers),
      p.partition, joined[ids], p.topic)
  end
  return ('{"version":1,"partitions":[\n%s\n]}\n'):format(table.concat(lines, ",\n"))
end

return reassignment
