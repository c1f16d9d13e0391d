-- Describe a Kafka cluster for veena.cluster. The preferred leaders lead, because they are what a plan can balance.

local layout = {}

---A state of the cluster, as its difference from the files.
---@class veena.KafkaLayout
---@field brokers veena.KafkaBroker[]
---@field describe_broker fun(broker: veena.KafkaBroker): table the member's state
---@field replicas table<veena.KafkaPartition, string[]> those that differ from the files
---@field counts? table<string, integer> the requested numbers of replicas, by topic; other partitions keep their own
---@field is_pinned? table<veena.KafkaPartition, boolean>

local NONE = {}

---@param topic veena.KafkaTopic
---@param view veena.KafkaLayout
---@return integer
function layout.count_replicas(topic, view)
  if view.counts then
    return view.counts[topic.name] or topic.replicas
  end
  local count = 1
  for _, p in ipairs(topic.partitions) do
    count = math.max(count, #(view.replicas[p] or p.replicas))
  end
  return count
end

---@param topic veena.KafkaTopic
---@param count integer its number of replicas
---@return integer
function layout.minimum(topic, count)
  return math.min(topic.settings.min_in_sync or 1, count)
end

---Adds the bytes that each broker gains when a partition's replicas change.
---@param gained table<string, number> by broker
---@param p veena.KafkaPartition
---@param old string[]
---@param new string[]
function layout.add_gains(gained, p, old, new)
  for _, id in ipairs(old) do
    gained[id] = (gained[id] or 0) - (p.bytes or 0)
  end
  for _, id in ipairs(new) do
    gained[id] = (gained[id] or 0) + (p.bytes or 0)
  end
end

---@param fleet veena.KafkaFleet
---@param view veena.KafkaLayout
---@param gained table<string, number> by broker, the bytes that it has more than in the files
---@return table[] members for veena.cluster
function layout.describe_members(fleet, view, gained)
  local members = {}
  for i, broker in ipairs(view.brokers) do
    local member = view.describe_broker(broker)
    member.id = broker.id
    member.kind = "broker"
    member.tags = broker.tags
    member.labels = broker.labels
    if fleet.has_sizes then
      member.stats = { bytes = math.max(0, (broker.bytes or 0) + (gained[broker.id] or 0)),
        capacity = broker.capacity }
    end
    members[i] = member
  end
  return members
end

---@param fleet veena.KafkaFleet
---@param view veena.KafkaLayout
---@return table description for veena.cluster
function layout.describe(fleet, view)
  local gained = {}
  for p, ids in pairs(view.replicas) do
    layout.add_gains(gained, p, p.replicas, ids)
  end
  local state = { members = layout.describe_members(fleet, view, gained), topics = {}, assignments = {}, settings = {} }
  local assignments = state.assignments
  local is_pinned = view.is_pinned or NONE
  for i, topic in ipairs(fleet.topics) do
    local count = layout.count_replicas(topic, view)
    local minimum = layout.minimum(topic, count)
    state.topics[i] = { name = topic.name, partitions = #topic.partitions, replicas = count, labels = topic.labels }
    if minimum > 1 then
      state.topics[i].min_in_sync = minimum
    end
    for _, p in ipairs(topic.partitions) do
      local ids = view.replicas[p] or p.replicas
      local a = { topic = topic.name, partition = p.index, owner_id = ids[1], pinned = is_pinned[p] }
      if count > 1 then
        a.replicas = ids
      end
      if #ids < count and view.counts and view.counts[topic.name] then
        a.raised = true
      end
      if p.bytes then
        a.stats = { bytes = p.bytes }
      end
      assignments[#assignments + 1] = a
    end
  end
  return state
end

---Returns a function that replaces the simulation's number of a partition with Kafka's, in a text such as "orders/3".
---@param fleet veena.KafkaFleet
---@return fun(text: string): string
function layout.name_restorer(fleet)
  local by_name = {}
  for _, topic in ipairs(fleet.topics) do
    by_name[topic.name] = topic.partitions
  end
  return function(text)
    return (text:gsub("%f[%w._-]([%w._-]+)/(%d+)", function(topic, index)
      local p = (by_name[topic] or {})[tonumber(index) + 1]
      return p and topic .. "/" .. p.partition
    end))
  end
end

return layout
