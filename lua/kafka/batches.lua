-- Divide a plan into batches that Kafka executes one after another. Each partition changes once, in one batch.

local batches = {}

---@class veena.BatchLimits
---@field moves integer the most replicas that one broker receives, and the most that it sends
---@field bytes number likewise for their size
---@field partitions integer the most in a batch, whether or not they copy anything
---@field targets? number a batch is full once this many brokers have received `moves`; batches.divide sets it
---@field sources? number or once this many have sent that many

---@class veena.KafkaBatch: { [integer]: veena.KafkaChange }
---@field excess? string why it is over the limits
---@field overfill? string which disk it fills beyond the level of the fullest one, and why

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

---@param candidates veena.KafkaChange[]
---@param limits veena.BatchLimits
---@param take_space fun(change: veena.KafkaChange): boolean
---@return veena.KafkaBatch
local function take_fitting(candidates, limits, take_space)
  local batch, sent, received = {}, {}, {}
  local open_targets = limits.targets
  local open_sources = limits.sources
  for _, change in ipairs(candidates) do
    if open_targets == 0 or open_sources == 0 or #batch == limits.partitions then
      break -- One broker can get or send thousands of replicas, and each batch would otherwise read them all.
    elseif fits(change, sent, received, limits) and take_space(change) then
      local bytes = change.partition.bytes or 0
      table.insert(batch, change)
      for _, id in ipairs(change.added) do
        add_load(received, id, 1, bytes)
        add_load(sent, change.source, 1, bytes)
        if received[id].moves == limits.moves then
          open_targets = open_targets - 1
        end
        if sent[change.source].moves == limits.moves then
          open_sources = open_sources - 1
        end
      end
      if #change.added > limits.moves or #change.added * bytes > limits.bytes then
        batch.excess = ("%s/%d alone is over them"):format(change.partition.topic, change.partition.partition)
      end
    end
  end
  return batch
end

---@param candidates veena.KafkaChange[]
---@param limits veena.BatchLimits
---@param levels veena.DiskLevels
---@return veena.KafkaBatch
local function fill(candidates, limits, levels)
  local batch = take_fitting(candidates, limits, levels:begin_batch(candidates))
  if batch[1] then
    return batch
  end
  -- Every target must first give up a replica, as in an exchange between two full brokers.
  return take_fitting({ levels:find_least_overfill(candidates) }, limits, function() return true end)
end

local function remove_all(changes, removed)
  local is_removed, rest = {}, {}
  for _, change in ipairs(removed) do
    is_removed[change] = true
  end
  for _, change in ipairs(changes) do
    if not is_removed[change] then
      table.insert(rest, change)
    end
  end
  return rest
end

-- If the rule names none of the batch's partitions, its second half waits.
local function list_deferred(batch, breaks_rule)
  local deferred = {}
  for _, change in ipairs(batch) do
    if breaks_rule[change.partition] then
      table.insert(deferred, change)
    end
  end
  if not deferred[1] then
    table.move(batch, #batch // 2 + 1, #batch, 1, deferred)
  end
  return deferred
end

-- Some changes are permitted only together, such as an exchange between two full brokers. All of them together always
-- are, because that is the result of the simulation.
local function take_enough(pending, limits, guard, rule)
  local batch = { pending[1] }
  repeat
    local size = math.min(2 * #batch, #pending)
    if #batch < limits.partitions then
      size = math.min(size, limits.partitions)
    end
    batch = table.move(pending, 1, size, 1, {})
  until #batch == #pending or not guard.find(batch)
  batch.excess = ("a smaller batch would break the rule %s"):format(rule)
  return batch
end

local function choose_batch(pending, limits, guard, levels)
  local candidates = pending
  for attempt = 1, math.maxinteger do
    local batch = fill(candidates, limits, levels)
    local rule, breaks_rule = guard.find(batch)
    if not rule then
      return batch
    elseif attempt >= REFILLS_MAX then
      candidates = batch
    end
    candidates = remove_all(candidates, list_deferred(batch, breaks_rule))
    if not candidates[1] then
      return take_enough(pending, limits, guard, rule)
    end
  end
end

-- Repairs come first, and then the other changes that copy data, each in the order of the simulation. Those that Kafka
-- refuses while a broker is down come last, so that they hold up no other.
local function group_changes(changes)
  local repairs, copying, others, waiting = {}, {}, {}, {}
  for _, change in ipairs(changes) do
    if change.awaits then
      table.insert(waiting, change)
    elseif change.is_repair then
      table.insert(repairs, change)
    elseif change.added[1] or change.removed[1] then
      table.insert(copying, change)
    else
      table.insert(others, change)
    end
  end
  return { table.move(copying, 1, #copying, #repairs + 1, repairs), others, waiting }
end

---What the pending changes have yet to copy.
---@class veena.KafkaBacklog
---@field receiving table<string, integer> replicas by broker
---@field sending table<string, integer>
---@field without_copy integer changes

---@param backlog veena.KafkaBacklog
---@param changes veena.KafkaChange[]
---@param sign 1|-1
local function add_to_backlog(backlog, changes, sign)
  for _, change in ipairs(changes) do
    if not change.added[1] then
      backlog.without_copy = backlog.without_copy + sign
    end
    for _, id in ipairs(change.added) do
      backlog.receiving[id] = (backlog.receiving[id] or 0) + sign
      backlog.sending[change.source] = (backlog.sending[change.source] or 0) + sign
    end
  end
end

---A change that copies nothing needs no broker, so it counts as infinite.
---@param backlog veena.KafkaBacklog
---@param replicas table<string, integer> by broker
---@return number
local function count_brokers(backlog, replicas)
  if backlog.without_copy > 0 then
    return math.huge
  end
  local count = 0
  for _, left in pairs(replicas) do
    if left > 0 then
      count = count + 1
    end
  end
  return count
end

---@param changes veena.KafkaChange[]
---@param limits veena.BatchLimits
---@param guard veena.RuleGuard
---@param levels veena.DiskLevels before the plan; it follows the batches
---@return veena.KafkaBatch[]
function batches.divide(changes, limits, guard, levels)
  local list, pending = {}, {}
  local backlog = { receiving = {}, sending = {}, without_copy = 0 }
  for _, group in ipairs(group_changes(changes)) do
    table.move(group, 1, #group, #pending + 1, pending)
    add_to_backlog(backlog, group, 1)
    while pending[1] do
      limits = { moves = limits.moves, bytes = limits.bytes, partitions = limits.partitions,
        targets = count_brokers(backlog, backlog.receiving), sources = count_brokers(backlog, backlog.sending) }
      local batch = choose_batch(pending, limits, guard, levels)
      if #batch == #pending and batch.excess and guard.find(batch) then
        break -- These changes are permitted only together with some of the next group.
      end
      guard.accept(batch)
      batch.overfill = levels:apply(batch)
      table.insert(list, batch)
      pending = remove_all(pending, batch)
      add_to_backlog(backlog, batch, -1)
    end
  end
  return list
end

return batches
