-- Divide a plan into batches that Kafka executes one after another. Each partition changes once, in one batch.

local batches = {}

---@class veena.BatchLimits
---@field moves integer the most replicas that one broker receives, and the most that it sends
---@field bytes number likewise for their size

---@class veena.KafkaBatch: { [integer]: veena.KafkaChange }
---@field excess? string why it is over the limits

---Tells whether the cluster breaks a rule once these changes are made too. It returns the rule and the partitions that
---it knows to break it, or nothing.
---@alias veena.FindViolation fun(batch: veena.KafkaChange[]): string?, table<veena.KafkaPartition, boolean>?

---@class veena.RuleGuard
---@field find veena.FindViolation
---@field accept fun(batch: veena.KafkaChange[])

local REFILLS_MAX = 8 -- Each attempt can examine the whole cluster.

-- A broker that has no copy yet takes any one, so a partition that is over the limit by itself still moves.
local function has_space(loads, id, copies, bytes, limits)
  local load = loads[id]
  return not load or load.moves + copies <= limits.moves and load.bytes + copies * bytes <= limits.bytes
end

local function add_load(loads, id, copies, bytes)
  local load = loads[id] or { moves = 0, bytes = 0 }
  loads[id], load.moves, load.bytes = load, load.moves + copies, load.bytes + copies * bytes
end

local function fits(change, sent, received, limits)
  local bytes = change.partition.bytes or 0
  for _, id in ipairs(change.added) do
    if not has_space(received, id, 1, bytes, limits) then
      return false
    end
  end
  return not change.added[1] or has_space(sent, change.source, #change.added, bytes, limits)
end

---@return veena.KafkaBatch
local function fill(candidates, is_deferred, limits)
  local batch, sent, received = {}, {}, {}
  for _, change in ipairs(candidates) do
    if not is_deferred[change] and fits(change, sent, received, limits) then
      local bytes = change.partition.bytes or 0
      table.insert(batch, change)
      for _, id in ipairs(change.added) do
        add_load(received, id, 1, bytes)
        add_load(sent, change.source, 1, bytes)
      end
      if #change.added > limits.moves or #change.added * bytes > limits.bytes then
        batch.excess = ("%s/%d alone is over them"):format(change.partition.topic, change.partition.partition)
      end
    end
  end
  return batch
end

-- If the rule names none of the batch's partitions, its second half waits.
local function defer(batch, breaks_rule, is_deferred)
  local is_named = false
  for _, change in ipairs(batch) do
    if breaks_rule[change.partition] then
      is_deferred[change], is_named = true, true
    end
  end
  for i = #batch // 2 + 1, is_named and 0 or #batch do
    is_deferred[batch[i]] = true
  end
end

-- Some changes are permitted only together, such as an exchange between two full brokers. All of them together always
-- are, because that is the result of the simulation.
local function take_enough(pending, guard, rule)
  local batch = { pending[1] }
  repeat
    batch = table.move(pending, 1, math.min(2 * #batch, #pending), 1, {})
  until #batch == #pending or not guard.find(batch)
  batch.excess = ("a smaller batch would break the rule %s"):format(rule)
  return batch
end

local function choose_batch(pending, limits, guard)
  local is_deferred, candidates = {}, pending
  for attempt = 1, math.maxinteger do
    local batch = fill(candidates, is_deferred, limits)
    local rule, breaks_rule = guard.find(batch)
    if not rule then
      return batch
    end
    defer(batch, breaks_rule, is_deferred)
    candidates = attempt < REFILLS_MAX and pending or batch
    if not fill(candidates, is_deferred, limits)[1] then
      return take_enough(pending, guard, rule)
    end
  end
end

local function remove_all(pending, batch)
  local is_taken, rest = {}, {}
  for _, change in ipairs(batch) do
    is_taken[change] = true
  end
  for _, change in ipairs(pending) do
    if not is_taken[change] then
      table.insert(rest, change)
    end
  end
  return rest
end

-- The changes that copy data come first, in the order of the simulation, which begins with repairs and drains. Those
-- that Kafka refuses while a broker is down come last, so that they hold up no other.
local function group_changes(changes)
  local copying, others, waiting = {}, {}, {}
  for _, change in ipairs(changes) do
    table.insert(change.awaits and waiting or (change.added[1] or change.removed[1]) and copying or others, change)
  end
  return { copying, others, waiting }
end

---@param changes veena.KafkaChange[]
---@param limits veena.BatchLimits
---@param guard veena.RuleGuard
---@return veena.KafkaBatch[]
function batches.divide(changes, limits, guard)
  local list, pending = {}, {}
  for _, group in ipairs(group_changes(changes)) do
    table.move(group, 1, #group, #pending + 1, pending)
    while pending[1] do
      local batch = choose_batch(pending, limits, guard)
      if #batch == #pending and batch.excess and guard.find(batch) then
        break -- These changes are permitted only together with some of the next group.
      end
      guard.accept(batch)
      table.insert(list, batch)
      pending = remove_all(pending, batch)
    end
  end
  return list
end

return batches
