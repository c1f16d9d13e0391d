--!veena 2
-- Keeps each topic spread in a mixed group, where some workers serve only a part of the topics.
--
-- The balance counts a worker's shards of all topics. A worker that serves one small topic would therefore attract all
-- of that topic's shards, and its failure would stop them together. So balancing gives a worker at most twice its share
-- of a topic, and never the whole topic.

local budget = require "engine.budget"
local model = require "engine.read.model"

local served = {}

---@type fun(plan: engine.Plan, topic: string): number
local function sum_weights(plan, topic)
  plan.serving_weights = plan.serving_weights or {}
  if not plan.serving_weights[topic] then
    local total = 0.0
    for _, m in ipairs(plan.eligible) do
      if plan.cluster:engine_serves(m.id, topic) then
        total = total + m.weight
      end
    end
    budget.charge(plan.budget, 20 * #plan.eligible)
    plan.serving_weights[topic] = total
  end
  return plan.serving_weights[topic]
end

---Returns the most shards of the topic that balancing gives to the worker, which must serve it.
---@type fun(plan: engine.Plan, topic: string, m: engine.Member): integer
local function find_limit(plan, topic, m)
  local shards = model.topic(plan, topic).partitions
  if shards == 1 then
    return 1
  end
  local share = shards * m.weight / math.max(sum_weights(plan, topic), m.weight)
  return math.max(math.ceil(share), math.min(math.floor(2 * share), shards - 1))
end

---Returns true if balancing may not give the worker another shard of the topic.
---@type fun(plan: engine.Plan, topic: string, m: engine.Member): boolean
function served.is_full(plan, topic, m)
  if not plan.cluster:engine_is_mixed() then
    return false
  end
  budget.charge(plan.budget, 40)
  return not plan.cluster:engine_serves(m.id, topic) or model.count(plan, m, topic) >= find_limit(plan, topic, m)
end

---Returns true if the worker has more of the topic than balancing would give it, as it does if it has started first.
---@type fun(plan: engine.Plan, topic: string, m: engine.Member): boolean
function served.is_crowded(plan, topic, m)
  return plan.cluster:engine_is_mixed() and model.count(plan, m, topic) > find_limit(plan, topic, m)
end

return served
