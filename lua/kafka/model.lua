-- Keep one test cluster, and change it to each layout that is scored or audited: that of the files, that of the plan,
-- and those between its batches. Building a cluster costs far more than changing the few partitions that differ.

local controller = require "veena.spec.controller"
local layout = require "veena.kafka.layout"
local spec = require "veena.spec"

---@class veena.KafkaModel
---@field plan veena.KafkaPlan
---@field cluster table
---@field differing table<veena.KafkaPartition, string[]> the cluster's replicas, where it is not as in the files
---@field gained table<string, number> by broker, the bytes that it therefore has more than in the files
---@field counts table<string, integer> the cluster's numbers of replicas, by topic
---@field topic_of table<string, veena.KafkaTopic> by name
---@field settings? table for veena.cluster, once they have been needed
local Model = {}
Model.__index = Model

local model = {}

-- The collector does not see the memory and the file of a cluster, so it would let hundreds of old ones pile up.
local CLUSTER_KIB = 1024
-- The database cannot reuse a page within one step, so a whole plan in one step would take hundreds of megabytes.
local STEP_ITEMS = 500

---@param plan veena.KafkaPlan with the simulation's result
---@param cluster table as `plan:describe()` described it; the model changes it in place
---@return veena.KafkaModel
function model.new(plan, cluster)
  local self = setmetatable({ plan = plan, cluster = cluster, differing = {}, gained = {}, counts = {}, topic_of = {} },
    Model)
  local labelled = {}
  for _, topic in ipairs(plan.fleet.topics) do
    self.topic_of[topic.name] = topic
    self.counts[topic.name] = plan:wanted_count(topic)
    if topic.labels then
      table.insert(labelled, { name = topic.name, labels = topic.labels })
    end
  end
  for p, ids in pairs(plan.prepared) do
    self.differing[p] = ids
    layout.add_gains(self.gained, p, p.replicas, ids)
  end
  cluster:with({ topics = labelled }, true)
  return self
end

---Builds a separate cluster.
---@param view veena.KafkaLayout
---@return table cluster
function Model:build(view)
  self.settings = self.settings or spec.json((spec.describe(self.cluster, ""))).settings
  local description = layout.describe(self.plan.fleet, view)
  description.settings = self.settings
  collectgarbage("step", CLUSTER_KIB)
  local cluster = spec.cluster(description)
  controller.keep_counts(cluster)
  return cluster
end

---@param self veena.KafkaModel
---@param view veena.KafkaLayout
---@return veena.KafkaPartition[]
local function list_outdated(self, view)
  local outdated = {}
  for p in pairs(self.differing) do
    if not view.replicas[p] then
      table.insert(outdated, p)
    end
  end
  for p, ids in pairs(view.replicas) do
    if self.differing[p] ~= ids then
      table.insert(outdated, p)
    end
  end
  return outdated
end

---A topic must be replicated for as long as one of its partitions has several replicas. So its count rises before its
---partitions change, and falls after that.
---@param self veena.KafkaModel
---@param view veena.KafkaLayout
---@param outdated veena.KafkaPartition[]
---@return table[][] steps for controller.reassign
local function list_steps(self, view, outdated)
  local raises = {}
  local assignments = {}
  local reductions = {}
  local is_touched = {}
  for _, p in ipairs(outdated) do
    table.insert(assignments, { topic = p.topic, partition = p.index, replicas = view.replicas[p] or p.replicas })
    is_touched[p.topic] = true
  end
  for name, old_count in pairs(self.counts) do
    local topic = self.topic_of[name]
    if is_touched[name] or old_count ~= topic.replicas then
      local count = layout.count_replicas(topic, view)
      local item = { topic = name, replicas = count, min_in_sync = layout.minimum(topic, count) }
      if count > old_count then
        table.insert(raises, item)
      elseif count < old_count then
        table.insert(reductions, item)
      end
      self.counts[name] = count
    end
  end
  local steps = { raises }
  for first = 1, #assignments, STEP_ITEMS do
    local last = math.min(first + STEP_ITEMS - 1, #assignments)
    table.insert(steps, table.move(assignments, first, last, 1, {}))
  end
  table.insert(steps, reductions)
  return steps
end

---Returns the cluster with that layout. It is valid until the next call. A broker that has joined cannot leave again.
---@param view veena.KafkaLayout
---@param outdated? veena.KafkaPartition[] those that differ from the last layout, if the caller knows them
---@return table cluster
function Model:show(view, outdated)
  outdated = outdated or list_outdated(self, view)
  for _, p in ipairs(outdated) do
    layout.add_gains(self.gained, p, self.differing[p] or p.replicas, view.replicas[p] or p.replicas)
    self.differing[p] = view.replicas[p]
  end
  local is_changed = true
  for _, items in ipairs(list_steps(self, view, outdated)) do
    is_changed = is_changed and pcall(controller.reassign, self.cluster, items)
  end
  if is_changed then
    self.cluster:with({ members = layout.describe_members(self.plan.fleet, view, self.gained) }, true)
  else -- The state machine refuses a few changes that a description can state, such as a new leader that is down.
    self.cluster = self:build(view)
  end
  return self.cluster
end

return model
