-- Turn a request into a cluster for the simulation, and the simulation's result into changes of Kafka's partitions.
--
-- The simulation decides only where replicas belong. A broker that is down appears in it as one that takes no replicas,
-- so that no failover changes the preferred leaders.

local availability = require "veena.kafka.availability"
local controller = require "veena.spec.controller"
local holders = require "veena.fleets.holders"
local layout = require "veena.kafka.layout"
local text = require "veena.kafka.text"

local set_of = text.set_of

---@class veena.KafkaChange
---@field partition veena.KafkaPartition
---@field replicas string[] the new list
---@field observers veena.IdSet
---@field added string[]
---@field removed string[]
---@field moves table[] for the report, one for each added replica
---@field source string the broker that the new replicas copy from
---@field order number its position in the simulation
---@field is_repair boolean it replaces a replica on a broker that is down
---@field awaits? string a broker in `replicas` that is down; Kafka's tool refuses the change until it is up

---@class veena.KafkaPlan
---@field fleet veena.KafkaFleet
---@field request veena.KafkaRequest
---@field brokers veena.KafkaBroker[] with the added ones, once the simulation has run
---@field rack_of table<string, string> by broker
---@field was_up veena.IdSet in the files
---@field is_up veena.IdSet after the requested failures
---@field states table<veena.KafkaPartition, veena.KafkaState> after the requested failures
---@field prepared table<veena.KafkaPartition, string[]> the simulation's first replicas, if it trims or pins them
---@field changes veena.KafkaChange[] in the order of the simulation
---@field change_of table<veena.KafkaPartition, veena.KafkaChange>
---@field withheld { partition: veena.KafkaPartition, reason: string }[] changes that Kafka could not make safely
local Plan = {}
Plan.__index = Plan

local plan = {}

local function without(ids, is_excluded)
  local rest = {}
  for _, id in ipairs(ids) do
    if not is_excluded[id] then
      table.insert(rest, id)
    end
  end
  return rest
end

---@param fleet veena.KafkaFleet
---@param request veena.KafkaRequest
---@return veena.KafkaPlan
function plan.new(fleet, request)
  local self = setmetatable({ fleet = fleet, request = request, brokers = table.move(fleet.brokers, 1, #fleet.brokers,
    1, {}), rack_of = {}, was_up = {}, is_up = {}, states = {}, changes = {}, change_of = {}, withheld = {},
    prepared = {} }, Plan)
  local has_failed, has_stopped = set_of(request.failed), set_of(request.stopped)
  for _, broker in ipairs(fleet.brokers) do
    self.rack_of[broker.id] = broker.tags.rack
    self.was_up[broker.id] = not broker.is_down or nil
    self.is_up[broker.id] = not (broker.is_down or has_failed[broker.id] or has_stopped[broker.id]) or nil
  end
  for _, p in ipairs(fleet.partitions) do
    self.states[p] = availability.with_brokers(p, self.is_up)
  end
  return self
end

---@param p veena.KafkaPartition
---@return integer
function Plan:minimum(p)
  return p.settings.min_in_sync or self.request.min_in_sync or 1
end

---@param topic veena.KafkaTopic
---@return integer
function Plan:wanted_count(topic)
  return self.request.counts[topic.name] or topic.replicas
end

-- ---- before the simulation ----

---A broker without a rack is a rack of its own.
---@param ids string[]
---@return integer
function Plan:count_racks(ids)
  local racks = {}
  for _, id in ipairs(ids) do
    racks[self.rack_of[id] or {}] = true
  end
  return availability.count(racks)
end

-- The simulation takes every replica to be in sync, so a partition that is to have fewer first loses those that are
-- not. It would then drop a drained replica whatever its rack, and it cannot reduce a partition to one replica, so both
-- are decided here too.
local function trim(self, p)
  local ids, wanted, in_sync = p.replicas, self.request.counts[p.topic], self.states[p].in_sync
  if not wanted or #ids <= wanted then
    return ids
  end
  local function drop(should_go)
    for i = #ids, 1, -1 do
      if #ids > wanted and should_go(ids[i]) then
        ids = without(ids, { [ids[i]] = true })
      end
    end
  end
  local function is_spare(id)
    return self:count_racks(without(ids, { [id] = true })) >= math.min(wanted, self:count_racks(ids))
  end
  drop(function(id) return not in_sync[id] and is_spare(id) end)
  drop(function(id) return not in_sync[id] end)
  drop(function(id) return self.request.is_drained[id] and is_spare(id) end)
  drop(function(id) return (wanted == 1 or #without(ids, self.request.is_drained) < #ids) and is_spare(id) end)
  return ids
end

-- Such a partition changes only for a drain or a new number of replicas. Kafka refuses to keep a replica on a broker
-- that is down, and balance is not worth more work for a partition that is already behind.
local function is_degraded(self, p, ids)
  local state = self.states[p]
  for _, id in ipairs(ids) do
    if not (state.in_sync[id] or self.request.is_drained[id]) or p.observers[id] then
      return true
    end
  end
  return not state.leader
end

---@return table description for veena.cluster
function Plan:describe()
  local is_pinned = {}
  for _, p in ipairs(self.fleet.partitions) do
    local ids = trim(self, p)
    is_pinned[p] = is_degraded(self, p, ids) or nil
    if is_pinned[p] or ids ~= p.replicas then
      self.prepared[p] = ids
    end
  end
  return layout.describe(self.fleet, {
    brokers = self.brokers,
    describe_broker = function(broker)
      return { placeable = self.is_up[broker.id] == true and not self.request.is_excluded[broker.id] }
    end,
    replicas = self.prepared,
    counts = self.request.counts,
    is_pinned = is_pinned,
  })
end

-- ---- after the simulation ----

-- Returns the simulation's moves by partition. Each list has the position of its last move as `order`.
local function group_moves(moves)
  local by_partition = {}
  for i, move in ipairs(moves) do
    local key = move.topic .. "/" .. move.partition
    by_partition[key] = by_partition[key] or {}
    by_partition[key].order = i
    table.insert(by_partition[key], move)
  end
  return by_partition
end

-- A replica may have moved twice in the simulation, but Kafka copies it once, to its last broker.
local function pair_moves(change, simulated)
  local p, unpaired, last_to, moves = change.partition, set_of(change.removed), {}, {}
  for _, move in ipairs(simulated) do
    local earlier = last_to[move.from] or move
    last_to[move.to] = { from = earlier.from, reason = earlier.reason }
  end
  for i, id in ipairs(change.added) do
    local move = last_to[id] or {}
    moves[i] = { topic = p.topic, partition = p.partition, to = id, bytes = p.bytes, reason = move.reason or "",
      from = unpaired[move.from] and move.from or nil }
    unpaired[move.from or ""] = nil
  end
  for _, move in ipairs(moves) do
    for _, id in ipairs(change.removed) do
      if unpaired[id] and not move.from then
        move.from, unpaired[id] = id, nil
      end
    end
  end
  return moves
end

-- A replica that replaces an observer is one too, and observers come last. A broker that is down, or whose replica
-- lags, does not become the preferred leader while another replica can.
local function assign_roles(self, change)
  local p, is_new = change.partition, set_of(change.added)
  for _, id in ipairs(change.replicas) do
    change.observers[id] = p.observers[id]
  end
  for _, move in ipairs(change.moves) do
    change.observers[move.to] = p.observers[move.from]
  end
  local ids = without(change.replicas, change.observers)
  local observers = without(change.replicas, set_of(ids))
  for i, id in ipairs(ids) do
    if self.states[p].in_sync[id] or is_new[id] or i == 1 and id == p.replicas[1] then
      table.insert(ids, 1, table.remove(ids, i))
      break
    end
  end
  change.replicas = table.move(observers, 1, #observers, #ids + 1, ids)
end

local function new_change(self, p, ids, simulated)
  local change = { partition = p, replicas = ids, observers = {}, added = without(ids, set_of(p.replicas)),
    removed = without(p.replicas, set_of(ids)), source = self.states[p].leader, order = simulated.order or math.huge }
  change.moves = pair_moves(change, simulated)
  assign_roles(self, change)
  change.is_repair = change.added[1] ~= nil and without(change.removed, self.is_up)[1] ~= nil
  change.awaits = without(change.replicas, self.is_up)[1]
  return (change.added[1] or change.removed[1] or change.replicas[1] ~= p.replicas[1]) and change or nil
end

local function find_objection(self, change)
  local state = self.states[change.partition]
  if not state.leader then
    return "it is offline, so no broker can copy it"
  end
  local in_sync = availability.count(availability.after_change(change, state).in_sync)
  if in_sync < math.min(availability.count(state.in_sync), self:minimum(change.partition)) then
    return "it would fall below its min.insync.replicas"
  end
  return nil
end

---The labels of a scenario hold for every layout of the plan.
---@param final table cluster
local function read_labels(self, final)
  for _, broker in ipairs(self.brokers) do
    broker.labels = final:member(broker.id).labels
  end
  for _, topic in ipairs(self.fleet.topics) do
    local labels = final:topic(topic.name).labels
    if next(labels) then
      topic.labels = labels
    end
  end
end

---@param p veena.KafkaPartition
---@param ids string[] its replicas after the simulation
---@param simulated table[] its moves
---@param move_count integer that of the whole simulation
local function add_change(self, p, ids, simulated, move_count)
  local change = new_change(self, p, ids, simulated)
  local objection = change and find_objection(self, change)
  if objection then
    table.insert(self.withheld, { partition = p, reason = objection })
  elseif change then
    self.change_of[p] = change
    change.order = math.min(change.order, move_count + #self.changes + 1)
    table.insert(self.changes, change)
  end
end

---Reads the changes from the simulation's result.
---@param final table cluster
---@param report table
function Plan:read_result(final, report)
  for _, id in ipairs(report.added) do
    local member = final:member(id)
    table.insert(self.brokers, { id = id, tags = member.tags, capacity = member.stats and member.stats.capacity })
    self.rack_of[id] = member.tags.rack
    self.is_up[id] = true
  end
  read_labels(self, final)
  local moves = group_moves(report.moves)
  for _, topic in ipairs(self.fleet.topics) do
    for i, listed in ipairs(controller.list_holders(final, topic.name)) do
      local p = topic.partitions[i]
      local former = table.concat(p.replicas, " ")
      -- The list also names the target of a move that has not finished, so it only shows where to look.
      local ids = listed ~= former and holders.of(final:assignment(topic.name, p.index))
      if ids and table.concat(ids, " ") ~= former then
        add_change(self, p, ids, moves[topic.name .. "/" .. p.index] or {}, #report.moves)
      end
    end
  end
  table.sort(self.changes, function(a, b) return a.order < b.order end)
end

---Returns the layout with some of the changes made.
---@param changes veena.KafkaChange[]
---@param is_up veena.IdSet
---@param is_final? boolean the drains have begun, and the new brokers have joined
---@return veena.KafkaLayout
function Plan:layout_with(changes, is_up, is_final)
  local view = { brokers = self.fleet.brokers, replicas = {} }
  if is_final then
    view.brokers = self.brokers
  end
  for _, change in ipairs(changes) do
    view.replicas[change.partition] = change.replicas
  end
  function view.describe_broker(broker)
    local member = { status = "dead", draining = is_final and self.request.is_drained[broker.id],
      placeable = not self.request.is_excluded[broker.id] }
    if is_up[broker.id] then
      member.status = "alive"
    end
    return member
  end
  return view
end

return plan
