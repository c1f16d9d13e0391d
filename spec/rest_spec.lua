-- Steady loads bring every fleet to rest, through the leader's own controllers and their pacing, and in a good balance.
--
-- REST_SEEDS=FIRST-LAST selects the fleets. Even seeds draw workers, and odd ones brokers.

local veena = require "veena.spec"

local fleets = dofile("spec/rest/fleets.lua")
local plain_search = dofile("spec/rest/plain_search.lua")

local FIRST, LAST = (os.getenv("REST_SEEDS") or "1-8"):match("^(%d+)%-(%d+)$")
local HOUR_S = 3600
local NOISE = 0.1

---Returns the report of the hour after the fleet has come to rest, and the cluster at its end.
---@type fun(fleet: rest.Fleet, noise: number, is_disturbed: boolean?): table, table
local function watch_rest(fleet, noise, is_disturbed)
  local cluster, start, hour = fleets.run(fleet, noise, is_disturbed)
  assert(start.converged, ("no rest after %d moves: %s"):format(#start.moves, start.reason))
  return hour, cluster
end

---@type fun(moves: table[]): string
local function describe_moves(moves)
  local lines = {}
  for i, move in ipairs(moves) do
    lines[i] = ("%s/%d from %s to %s: %s"):format(move.topic, move.partition, move.from, move.to, move.reason)
  end
  return table.concat(lines, "\n")
end

describe("a fleet with steady loads", function()
  for seed = tonumber(FIRST), tonumber(LAST) do
    it("comes to rest, seed " .. seed, function()
      local fleet = fleets.draw(seed)
      local hour, c = watch_rest(fleet, 0)
      assert.equal("", describe_moves(hour.moves))
      assert.equal(0, hour.leader_changes)
      assert.is_nil(plain_search.find_move(fleet, c, 0))
      assert.is_nil(plain_search.find_transfer(fleet, c))
    end)

    it("nearly comes to rest with noise, bursts, pauses and an election, seed " .. seed, function()
      local fleet = fleets.draw(seed)
      local hour, c = watch_rest(fleet, NOISE, true)
      assert(#hour.moves <= math.max(2, #fleet.description.assignments / 100), describe_moves(hour.moves))
      assert.is_nil(plain_search.find_move(fleet, c, NOISE))
    end)
  end

  it("finishes a balance of workers in which a heavy shard warms up", function()
    assert.equal("", describe_moves(watch_rest(fleets.draw(242), NOISE).moves))
  end)

  it("does not move a shard with exact reports when the average of another one drifts", function()
    assert.equal("", describe_moves(watch_rest(fleets.draw(820), 0).moves))
  end)

  it("does not take a gap near the tolerance for a lasting one while bursts hold it open", function()
    assert.equal("", describe_moves(watch_rest(fleets.draw(27), NOISE, true).moves))
  end)

  for name, seed in pairs{
    ["corrects a gap that lasts although bursts make it swing"] = 154,
    ["does not let a slight imbalance hold up that of a second metric, or leave a gap at the tolerance"] = 124,
    ["does not even out the counts whenever noise permits it for a few minutes"] = 150,
    ["does not even out a second metric whenever the noise of the first permits it"] = 116,
    ["does not follow the young averages of a new Raft leader with a second metric"] = 994,
    ["corrects a lasting gap whose swings look like a new imbalance each time"] = 302,
    ["does not shed tiny shards beside a hot one whenever its average dips"] = 430,
  } do
    it(name, function()
      local fleet = fleets.draw(seed)
      local hour, c = watch_rest(fleet, NOISE, true)
      assert.equal("", describe_moves(hour.moves))
      assert.is_nil(plain_search.find_move(fleet, c, NOISE))
    end)
  end

  it("fails the plain search if nothing is done", function()
    local moves = 0
    local transfers = 0
    for seed = 1, 20 do
      local fleet = fleets.draw(seed)
      local c = veena.cluster(fleet.description)
      if plain_search.find_move(fleet, c, NOISE) then
        moves = moves + 1
      end
      if plain_search.find_transfer(fleet, c) then
        transfers = transfers + 1
      end
    end
    assert(moves >= 10 and transfers >= 5, ("%d fleets need a move, and %d a transfer"):format(moves, transfers))
  end)
end)

describe("workers at rest with noisy reports", function()
  ---Returns three workers that have 16 equal shards each, and steady averages. `stats` are each worker's own numbers.
  local function start(policies, stats)
    local description = { members = {}, topics = { { name = "jobs", partitions = 48 } }, assignments = {} }
    for i = 1, 3 do
      description.members[i] = { id = "w" .. i, kind = "worker", stats = stats }
    end
    for number = 0, 47 do
      description.assignments[number + 1] = { topic = "jobs", partition = number, owner_id = "w" .. number // 16 + 1,
        stats = { cpu = 1, memory = 1e9 } }
    end
    local workers = veena.brokers(veena.cluster(description), { noise = NOISE })
    workers:after{ seconds = HOUR_S }
    assert.same({}, workers:settle(policies).moves)
    return workers
  end

  it("still even out a second metric that changes", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu,memory" }) }
    local workers = start(policies)
    for number = 0, 5 do
      workers:set_load("jobs", number, { memory = 3e9 })
    end
    assert.is_true(workers:settle(policies).converged)
    assert.near(20e9, workers:load("w1", "memory"), 2e9)
  end)

  it("do so too if their own numbers are noisy enough to set the tolerance", function()
    local policies = { rebalance = veena.shipped("rebalance", { metric = "cpu", extra_metrics = "memory" }) }
    local workers = start(policies, { cpu = 16, memory = 16e9 })
    for number = 0, 7 do
      workers:set_load("jobs", number, { memory = 3e9 })
    end
    assert.is_true(workers:settle(policies).converged)
    assert.near(21.3e9, workers:load("w1", "memory"), 3e9)
  end)

  it("still give a new worker its share", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu" }) }
    local workers = start(policies)
    workers:with{ members = { { id = "w4", kind = "worker" } } }
    assert.is_true(workers:settle(policies).converged)
    assert.same({ w1 = 12, w2 = 12, w3 = 12, w4 = 12 }, workers.cluster:holders("jobs"))
  end)
end)

describe("workers with equal loads and unequal counts, after an election", function()
  ---`stats` are each worker's own numbers. `unit` is the load of a light shard.
  local function describe_group(stats, unit)
    local description = { topics = { { name = "jobs", partitions = 12 } }, assignments = {}, members = {},
      settings = { weight_tag = "cores" } }
    for i = 1, 2 do
      description.members[i] = { id = "w" .. i, kind = "worker", tags = { cores = "4" }, stats = stats }
    end
    for number = 0, 11 do
      description.assignments[number + 1] = { topic = "jobs", partition = number,
        owner_id = number < 4 and "w1" or "w2", stats = { cpu = (number < 4 and 2 or 1) * (unit or 1) } }
    end
    return description
  end

  local function elect(description, params)
    local workers = veena.brokers(veena.cluster(description), { noise = NOISE })
    workers:after{ seconds = HOUR_S }
    workers:after{ leader = "n2" }
    return workers, { rebalance = veena.shipped("rebalance", params) }
  end

  local function start(params, stats, unit)
    return elect(describe_group(stats, unit), params)
  end

  for _, parameter in ipairs{ "metric", "extra_metrics" } do
    it("stay as they are under " .. parameter, function()
      local workers, policies = start({ [parameter] = "cpu" }, { cpu = 8 })
      assert.equal("", describe_moves(workers:run(policies, 2 * HOUR_S).moves))
    end)

    it(("stay so under %s if they report only their shards"):format(parameter), function()
      local workers, policies = start{ [parameter] = "cpu" }
      assert.equal("", describe_moves(workers:run(policies, 2 * HOUR_S).moves))
    end)
  end

  it("give a new worker shards within a minute", function()
    local workers, policies = start{ extra_metrics = "cpu" }
    workers:with{ members = { { id = "w3", kind = "worker", tags = { cores = "4" } } } }
    workers:run(policies, 60)
    assert.is_true(workers.cluster:holders("jobs").w3 >= 3)
  end)

  it("do so too if a placement has already given it some", function()
    local workers, policies = start({ extra_metrics = "cpu" }, { cpu = 8 })
    local joined = { id = "w1", kind = "worker", tags = { cores = "4" }, stats = { cpu = 8 },
      status_since = workers.cluster.now }
    workers:with{ members = { joined } }
    assert.is_not_nil(workers:run(policies, 60).moves[1])
  end)

  it("stay as they are if a worker of weight 0 joins", function()
    local workers, policies = start({ extra_metrics = "cpu" }, { cpu = 8 })
    local standby = { id = "w3", kind = "worker", tags = { cores = "0" }, status_since = workers.cluster.now }
    workers:with{ members = { standby } }
    assert.equal("", describe_moves(workers:run(policies, 2 * HOUR_S).moves))
  end)

  it("stay as they are beside a worker of weight 0 with a pinned shard", function()
    local description = describe_group{ cpu = 8 }
    description.topics[1].partitions = 13
    table.insert(description.members, { id = "w3", kind = "worker", tags = { cores = "0" }, stats = { cpu = 0.1 } })
    table.insert(description.assignments,
      { topic = "jobs", partition = 12, owner_id = "w3", pinned = true, stats = { cpu = 0.1 } })
    local workers, policies = elect(description, { extra_metrics = "cpu" })
    assert.equal("", describe_moves(workers:run(policies, 2 * HOUR_S).moves))
  end)

  it("give up the shards of a worker that gets the weight 0", function()
    local workers, policies = start({ extra_metrics = "cpu" }, { cpu = 8 })
    workers:run(policies, 60)
    workers:with{ members = { { id = "w1", kind = "worker", tags = { cores = "0" }, stats = { cpu = 8 } } } }
    assert.is_not_nil(workers:run(policies, 30).moves[1])
  end)

  for name, case in pairs{ ["is not reported"] = { "bytes_in", 1 }, ["is negligible"] = { "cpu", 0.001 } } do
    it("even out their counts within six minutes if the metric " .. name, function()
      local metric, unit = table.unpack(case)
      local workers, policies = start({ extra_metrics = metric }, { cpu = 8 * unit }, unit)
      workers:run(policies, 360)
      assert.same({ w1 = 6, w2 = 6 }, workers.cluster:holders("jobs"))
    end)
  end

  it("do not take a metric for negligible while a worker's report is missing", function()
    local workers, policies = start({ extra_metrics = "cpu" }, { cpu = 0.008 }, 0.001)
    workers:set("w1", { mute = true })
    assert.equal("", describe_moves(workers:run(policies, 150).moves))
  end)

  it("even out their counts within a minute if they are not balanced by load", function()
    local workers, policies = start{}
    workers:run(policies, 60)
    assert.same({ w1 = 6, w2 = 6 }, workers.cluster:holders("jobs"))
  end)
end)

describe("a tiny shard beside one that is too large to move", function()
  -- The gap is about 63 and the worker has two shards, so the least load that helps is about 3.1.
  ---Returns the shards that move.
  ---@type fun(cpu: number, noise: number): table<integer, boolean>
  local function list_moved(cpu, noise)
    local description = { members = {}, topics = { { name = "jobs", partitions = 6 } }, assignments = {} }
    for i, load in ipairs{ 100, cpu, 20, 20, 20, 20 } do
      local id = "w" .. (i + 1) // 2
      description.members[(i + 1) // 2] = { id = id, kind = "worker" }
      description.assignments[i] = { topic = "jobs", partition = i - 1, owner_id = id, stats = { cpu = load } }
    end
    local policies = { rebalance = veena.shipped("rebalance", { metric = "cpu" }) }
    local workers = veena.brokers(veena.cluster(description), { noise = noise })
    workers:after{ seconds = HOUR_S }
    local moved = {}
    for _, move in ipairs(workers:settle(policies, { quiet_s = HOUR_S }).moves) do
      moved[move.partition] = true
    end
    return moved
  end

  it("does not end a rest if it is too small", function()
    assert.same({}, list_moved(2.4, NOISE))
  end)

  it("moves if it is large enough", function()
    assert.same({ [1] = true }, list_moved(3.9, 0))
    assert.same({ [1] = true }, list_moved(3.9, NOISE))
  end)
end)
