-- Draws fleets of brokers and of workers that are out of balance, and brings them to rest.

local veena = require "veena.spec"
local dice = require "veena.spec.dice"

local fleets = {}

---@class rest.Fleet
---@field description table for veena.cluster
---@field params table those of the rebalance
---@field metrics string[] the numbers that it balances, the most important first
---@field options table for veena.brokers, without the noise
---@field is_of_workers boolean

local HOUR_S = 3600
-- A fleet is at rest after this long without a change. That is longer than the engine's wait for steady averages, than
-- its wait for a slight imbalance, and than the first pauses between its rounds.
local QUIET_S = 33 * 60
local PARTITIONS_MAX = 500
local TYPICAL = { bytes = 1e9, rate = 1000, cpu = 0.3, memory = 2e8 }

local BALANCES = {
  brokers = {
    { params = {}, metrics = { "bytes" } },
    { params = { metric = "rate" }, metrics = { "rate" } },
    { params = { extra_metrics = "rate" }, metrics = { "bytes", "rate" } },
  },
  workers = {
    { params = { extra_metrics = "cpu" }, metrics = { "cpu" } },
    { params = { metric = "cpu" }, metrics = { "cpu" } },
    { params = { extra_metrics = "cpu,memory" }, metrics = { "cpu", "memory" } },
    { params = { metric = "cpu", extra_metrics = "memory" }, metrics = { "cpu", "memory" } },
  },
}

---Small topics are as likely as large ones, because they have the fewest slots and the coarsest loads.
---@type fun(d: table): integer
local function draw_partition_count(d)
  return math.floor(2 * (PARTITIONS_MAX / 2) ^ d:fraction() + 0.5)
end

---@type fun(d: table, among: integer, count: integer): string[]
local function draw_holders(d, among, count)
  local free = {}
  for i = 1, among do
    free[i] = "m" .. i
  end
  local ids = {}
  for i = 1, count do
    ids[i] = table.remove(free, d:roll(#free))
  end
  return ids
end

---Each topic has its own typical loads, and its partitions differ from those by a little or by orders of magnitude.
---@type fun(d: table, fleet: rest.Fleet, topic: table, among: integer)
local function add_partitions(d, fleet, topic, among)
  local skew = d:pick{ 0.1, 0.5, 1, 1.5 }
  local typical = {}
  for _, metric in ipairs(fleet.metrics) do
    typical[metric] = TYPICAL[metric] * math.exp(d:normal())
  end
  for number = 0, topic.partitions - 1 do
    local ids = draw_holders(d, among, topic.replicas or 1)
    local a = { topic = topic.name, partition = number, owner_id = ids[1], stats = {} }
    if topic.replicas then
      a.replicas = ids
    end
    for _, metric in ipairs(fleet.metrics) do
      a.stats[metric] = typical[metric] * math.exp(skew * d:normal())
    end
    if a.stats.bytes then
      a.stats.bytes = math.ceil(a.stats.bytes)
    end
    table.insert(fleet.description.assignments, a)
  end
end

---The engine reads only the noise of a worker's own numbers. The kit varies each number by the same fraction, so these
---are chosen to vary as much as the sum of an average worker's shards does.
---@type fun(fleet: rest.Fleet): table<string, number>
local function make_worker_stats(fleet)
  local stats = {}
  for _, metric in ipairs(fleet.metrics) do
    local squares = 0.0
    for _, a in ipairs(fleet.description.assignments) do
      squares = squares + a.stats[metric] ^ 2
    end
    stats[metric] = math.sqrt(squares / #fleet.description.members)
  end
  return stats
end

---@param seed integer
---@return rest.Fleet
function fleets.draw(seed)
  local d = dice.new(seed << 24) -- Consecutive seeds would roll the same numbers, one place apart.
  local is_of_workers = seed % 2 == 0
  local balances = BALANCES.brokers
  local report_s = 30
  if is_of_workers then
    balances = BALANCES.workers
    report_s = d:pick{ 10, 30, 30, 30 } -- Frequent reports take long to simulate.
  end
  local balance = d:pick(balances)
  local description = { members = {}, topics = {}, assignments = {}, leader_for_s = 0 }
  local fleet = { description = description, params = balance.params, metrics = balance.metrics,
    is_of_workers = is_of_workers,
    options = { seed = seed, report_s = report_s, copy_rate = 1e9, warm_up = d:pick{ 0.2, 1.2, 2, 5 },
      warm_up_s = d:pick{ 0, 30, 60, 120, 120 } } }

  local count = 1 + d:roll(7)
  local among = math.max(2, count - d:pick{ 0, 0, 1, 2 }) -- The other members are new.
  local has_racks = not is_of_workers and d:chance(40)
  for i = 1, count do
    description.members[i] = { id = "m" .. i }
  end
  for i = 1, d:roll(4) do
    local topic = { name = "t" .. i, partitions = draw_partition_count(d) }
    if not is_of_workers and d:chance(75) then
      topic.replicas = math.min(among, 1 + d:roll(2))
    end
    description.topics[i] = topic
    add_partitions(d, fleet, topic, among)
  end
  for i, m in ipairs(description.members) do
    if is_of_workers then
      m.kind = "worker"
      m.stats = make_worker_stats(fleet)
    else
      m.features = { "load" }
      m.stats = { bytes = 0 }
    end
    if has_racks then
      m.tags = { rack = "r" .. i % 3 }
    end
  end
  return fleet
end

---In half of the fleets, each partition doubles its rates for one minute in ten. In another half, all partitions pause
---for 30 s every five minutes.
---@type fun(fleet: rest.Fleet)
local function disturb(fleet)
  local options = fleet.options
  if options.seed // 2 % 2 == 1 then
    options.burst = 2
  end
  if options.seed // 4 % 2 == 1 then
    options.pause_s = 30
  end
end

---Returns the final cluster, the report until the fleet has come to rest, and that of the next hour. A disturbed fleet
---has bursts and pauses, and that hour begins with an election.
---@type fun(fleet: rest.Fleet, noise: number, is_disturbed: boolean?): table, table, table
function fleets.run(fleet, noise, is_disturbed)
  local policies = { rebalance = veena.shipped("rebalance", fleet.params) }
  fleet.options.noise = noise
  if is_disturbed then
    disturb(fleet)
  end
  local members = veena.brokers(veena.cluster(fleet.description), fleet.options)
  local start = members:settle(policies, { quiet_s = QUIET_S, limit_s = 4 * HOUR_S })
  if is_disturbed then
    members:after{ leader = "n2" }
  end
  local hour = members:settle(policies, { quiet_s = HOUR_S, limit_s = HOUR_S })
  return members.cluster, start, hour
end

return fleets
