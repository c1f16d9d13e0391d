-- The balance moves in rounds, which events and lasting imbalances start.

local veena = require "veena.spec"
local dice = require "veena.spec.dice"

local HOUR_S = 3600
local BY_CPU = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu" }) }
local SEEDS = os.getenv("SCALE") == "full" and 10 or 2

---Returns four workers, whose shards have these loads.
---@type fun(loads: number[]): table
local function describe_group(loads)
  local description = { members = {}, topics = { { name = "jobs", partitions = #loads } }, assignments = {} }
  for i = 1, 4 do
    description.members[i] = { id = "w" .. i, kind = "worker", stats = { cpu = 1.5 } }
  end
  for i, cpu in ipairs(loads) do
    description.assignments[i] = { topic = "jobs", partition = i - 1, owner_id = "w" .. (i - 1) % 4 + 1,
      stats = { cpu = cpu } }
  end
  return description
end

---Returns four workers with equal shards, of which the first has five. All have just moved, at 08:00 UTC.
---@type fun(): table
local function describe_cooling_group()
  local description = describe_group{ 1, 1, 1, 1, 1, 1, 1, 1 }
  description.now = 1800000000
  for _, a in ipairs(description.assignments) do
    a.owner_id = a.partition < 4 and a.owner_id or "w1"
    a.moved_at = description.now
  end
  return description
end

---Returns a group of 48 shards that has been balanced for a quarter of an hour. With `skew`, their loads differ.
---@type fun(options: table, skew: number?): veena.Brokers, number[]
local function start(options, skew)
  local d = dice.new((options.seed or 1) << 24)
  local loads = {}
  for i = 1, 48 do
    loads[i] = 0.3 * math.exp((skew or 0) * d:normal())
  end
  options.report_s = options.report_s or 10
  local workers = veena.brokers(veena.cluster(describe_group(loads)), options)
  workers:run(BY_CPU, 900)
  return workers, loads
end

---Multiplies the loads of the shards that are now on the worker, and gives all others their usual load.
---@type fun(workers: veena.Brokers, loads: number[], id: string, factor: number)
local function heat(workers, loads, id, factor)
  for i, a in ipairs(workers.cluster:assignments("jobs")) do
    workers:set_load("jobs", a.partition, { cpu = loads[i] * (a.owner_id == id and factor or 1) })
  end
end

---Returns the difference between the busiest and the idlest worker, as a fraction of the mean.
---@type fun(workers: veena.Brokers): number
local function find_gap(workers)
  local sums = {}
  local total = 0
  for i, m in ipairs(workers.cluster:members()) do
    sums[i] = workers:load(m.id, "cpu")
    total = total + sums[i]
  end
  return (math.max(table.unpack(sums)) - math.min(table.unpack(sums))) * #sums / total
end

---Returns workers whose imbalance has lasted for two minutes.
---@type fun(): veena.Brokers
local function start_waiting()
  local workers, loads = start{}
  heat(workers, loads, "w1", 3)
  assert.same({}, workers:run(BY_CPU, 120).moves)
  return workers
end

describe("workers that are balanced by cpu", function()
  for seed = 1, SEEDS do
    it("move nothing in an hour of pauses, seed " .. seed, function()
      local workers = start({ seed = seed, noise = 0.1, pause_s = 30 }, 0.5)
      assert.same({}, workers:run(BY_CPU, HOUR_S).moves)
    end)

    it("move nothing in an hour of bursts, seed " .. seed, function()
      local workers = start{ seed = seed, noise = 0.05, burst = 3 }
      assert.same({}, workers:run(BY_CPU, HOUR_S).moves)
    end)

    it("correct a doubled load within ten minutes, seed " .. seed, function()
      local workers, loads = start({ seed = seed, noise = 0.1, warm_up = 2 }, 0.5)
      heat(workers, loads, "w1", 2)
      assert(find_gap(workers) > 0.6)
      workers:run(BY_CPU, 600)
      assert(find_gap(workers) < 0.2, find_gap(workers))
    end)
  end

  it("correct a doubled load within ten minutes although an event comes first", function()
    for _, event in ipairs{ { settings = { max_transfers = 77 } }, { members = { { id = "w5", kind = "worker" } } } } do
      local workers, loads = start{ noise = 0.05 }
      heat(workers, loads, "w1", 2)
      workers:run(BY_CPU, 120)
      workers:with(event)
      workers:run(BY_CPU, 480)
      assert.is_true(find_gap(workers) < 0.2)
    end
  end)

  it("correct a doubled load within ten minutes after a long rest with bursts", function()
    local workers, loads = start({ seed = 2, noise = 0.1, burst = 2, warm_up = 2 }, 0.5)
    workers:run(BY_CPU, 3100)
    heat(workers, loads, "w1", 2)
    workers:run(BY_CPU, 600)
    assert(find_gap(workers) < 0.2, find_gap(workers))
  end)

  it("do not chase bursts during a round", function()
    local fleet = dofile("spec/rest/fleets.lua").draw(302) -- A few of its 123 shards have most of the load.
    fleet.options.noise = 0.1
    fleet.options.burst = 2
    local workers = veena.brokers(veena.cluster(fleet.description), fleet.options)
    local moves = #workers:run({ rebalance = veena.shipped("rebalance", fleet.params) }, HOUR_S / 2).moves
    assert(moves < 90, moves .. " moves")
  end)

  it("rest although their reports vary by far more than the tolerance", function()
    local d = dice.new(2 << 24)
    local loads = {}
    for i = 1, 12 do
      loads[i] = math.exp(0.4 * d:normal())
    end
    local workers = veena.brokers(veena.cluster(describe_group(loads)), { seed = 2, noise = 0.6, report_s = 30 })
    workers:run(BY_CPU, HOUR_S)
    assert.same({}, workers:run(BY_CPU, 4 * HOUR_S).moves)
  end)

  it("correct a moderate gap although pauses keep hiding it", function()
    for seed = 1, 4 do
      local workers, loads = start{ seed = seed, noise = 0.1, pause_s = 30, report_s = 30 }
      heat(workers, loads, "w1", 1.2)
      workers:run(BY_CPU, HOUR_S / 2)
      assert(find_gap(workers) < 0.15, "seed " .. seed)
    end
  end)

  it("wait longer for a slight imbalance", function()
    local workers, loads = start{ noise = 0.01 }
    heat(workers, loads, "w1", 1.2)
    assert.same({}, workers:run(BY_CPU, 720).moves)
    workers:run(BY_CPU, 480)
    assert(find_gap(workers) < 0.1, find_gap(workers))
  end)

  it("do not let a slight imbalance hold up a clear one", function()
    local workers, loads = start{ noise = 0.01 }
    heat(workers, loads, "w1", 1.13)
    assert.same({}, workers:run(BY_CPU, 600).moves)
    for _, a in ipairs(workers.cluster:assignments("jobs")) do
      if a.owner_id == "w3" then
        workers:set_load("jobs", a.partition, { cpu = 0.9 })
      end
    end
    assert.is_not_nil(workers:run(BY_CPU, 480).moves[1])
  end)

  it("move nothing for one worker's burst, however long the averages remember it", function()
    local workers, loads = start{}
    heat(workers, loads, "w1", 20)
    assert.same({}, workers:run(BY_CPU, 60).moves)
    heat(workers, loads, "w1", 1)
    assert.same({}, workers:run(BY_CPU, 1800).moves)
  end)

  it("move nothing for a burst while a cooldown keeps a round open", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu", cooldown_s = 3 * HOUR_S }) }
    local loads = {}
    for i = 1, 48 do
      loads[i] = 0.3
    end
    local description = describe_group(loads)
    description.now = 1800000000
    for _, a in ipairs(description.assignments) do
      a.moved_at = a.owner_id == "w1" and description.now or nil
    end
    local workers = veena.brokers(veena.cluster(description), { noise = 0.05, report_s = 10 })
    workers:run(policies, 900)
    heat(workers, loads, "w1", 1.6)
    workers:run(policies, 1800)
    for number = 1, 47, 4 do
      workers:set_load("jobs", number, { cpu = 1.5 })
    end
    assert.same({}, workers:run(policies, 60).moves)
    heat(workers, loads, "w1", 1.6)
    assert.same({}, workers:run(policies, 240).moves)
  end)

  it("finish a slight correction at the pace of a rule", function()
    local policies = { rebalance = veena.policy{ params = { extra_metrics = "cpu" }, source = [[--!veena 2
      return require("shipped.rebalance").with{ name = "paced",
        may_start = function(plan) return plan.recent(600).moves < 2 end }]] } }
    local loads = {}
    for i = 1, 160 do
      loads[i] = 0.3
    end
    local workers = veena.brokers(veena.cluster(describe_group(loads)), { noise = 0.02, report_s = 30 })
    workers:run(policies, 900)
    heat(workers, loads, "w1", 1.35)
    workers:run(policies, 3000)
    assert(find_gap(workers) < 0.1, find_gap(workers))
  end)

  it("follow a load that keeps shifting ever more slowly, until they have been calm", function()
    local workers, loads = start{ report_s = 30 }
    ---@type fun(id: string): integer
    local function count_minutes_to_round(id)
      heat(workers, loads, id, 2)
      local minutes = 1
      while not workers:run(BY_CPU, 60).moves[1] and minutes < 100 do
        minutes = minutes + 1
      end
      workers:run(BY_CPU, 480)
      return minutes
    end
    local waits = {}
    for i = 1, 7 do
      waits[i] = count_minutes_to_round("w" .. i % 4 + 1)
    end
    local text = table.concat(waits, " ")
    assert(waits[1] <= 7 and waits[4] > 10 and waits[5] > 30 and waits[6] > 50 and waits[7] <= 61, text)
    workers:run(BY_CPU, 2.5 * HOUR_S)
    assert(count_minutes_to_round("w1") <= 7 and count_minutes_to_round("w2") <= 7)
  end)
end)

describe("a fleet that has rested for an hour", function()
  ---Returns four members that have been balanced. The last one began empty.
  ---@type fun(kind: string?, count: integer, stats: table, params: table, options: table): veena.Brokers, table
  local function rest(kind, count, stats, params, options)
    local description = { members = {}, topics = { { name = "t", partitions = count } }, assignments = {} }
    for i = 1, 4 do
      description.members[i] = { id = "m" .. i, kind = kind, stats = kind and { cpu = 0.1 } or { bytes = 0 } }
    end
    for i = 1, count do
      description.assignments[i] = { topic = "t", partition = i - 1, owner_id = "m" .. i % 3 + 1, stats = stats }
    end
    local policies = { rebalance = veena.shipped("rebalance", params) }
    local members = veena.brokers(veena.cluster(description), options)
    members:run(policies, HOUR_S)
    return members, policies
  end

  ---@type fun(members: veena.Brokers, metric: string, load: number)
  local function set_loads_of_m1(members, metric, load)
    for _, a in ipairs(members.cluster:assignments("t")) do
      if a.owner_id == "m1" then
        members:set_load("t", a.partition, { [metric] = load })
      end
    end
  end

  for _, has_election in ipairs{ false, true } do
    it("corrects a doubled second metric " .. (has_election and "after an election" or "beside bursts"), function()
      local members, policies = rest("worker", 48, { cpu = 0.3, memory = 1e9 }, { extra_metrics = "cpu,memory" },
        { noise = 0.1, burst = has_election and 1 or 3, seed = 2 })
      set_loads_of_m1(members, "memory", 2e9)
      members:run(policies, 120)
      if has_election then
        members:after{ leader = "n2" }
      end
      members:run(policies, 480)
      assert.near(15e9, members:load("m1", "memory"), 2e9)
    end)
  end

  it("corrects a doubled load among more metrics than the core has space for timers", function()
    local stats, heavier, names = {}, {}, {}
    for i = 1, 10 do
      names[i] = "rate" .. i
      stats[names[i]] = 1000
    end
    local members, policies = rest(nil, 48, stats, { extra_metrics = table.concat(names, ",") }, {})
    for _, name in ipairs(names) do
      heavier[name] = 2000
    end
    for _, a in ipairs(members.cluster:assignments("t")) do
      if a.owner_id == "m1" then
        members:set_load("t", a.partition, heavier)
      end
    end
    assert.same({}, members:run(policies, 120).moves)
    assert.is_not_nil(members:run(policies, 480).moves[1])
  end)

  it("does not take a wish for noise because an exchange lacks its second slot", function()
    local members, policies = rest(nil, 480, { bytes = 1e8, rate = 1000, out = 1000 },
      { metric = "rate", extra_metrics = "out" }, { noise = 0.1 })
    members:with{ settings = { max_moves = 3 } }
    members:run(policies, HOUR_S)
    set_loads_of_m1(members, "out", 2000)
    assert.is_not_nil(members:run(policies, 600).moves[1])
  end)

  it("does not take a wish for noise because max_bytes lets a pass plan little", function()
    local members, policies = rest(nil, 480, { bytes = 1e8, rate = 1000 },
      { metric = "rate", max_bytes = 100000000 }, { noise = 0.1 })
    set_loads_of_m1(members, "rate", 2000)
    members:run(policies, 120)
    members:after{ leader = "n2" }
    assert.is_not_nil(members:run(policies, 480).moves[1])
  end)
end)

describe("the round of an event", function()
  ---@type fun(workers: table, value: integer)
  local function set_label(workers, value)
    local labels = { ticket = tostring(value) }
    workers:with{ members = { { id = "w2", kind = "worker", stats = { cpu = 1.5 }, labels = labels } } }
  end

  ---Returns a timeline of twelve workers with eight shards each, which has run for two hours.
  ---@type fun(options: table): table, table[]
  local function start_dozen(options)
    local d = dice.new(options.seed)
    local description = { members = {}, topics = { { name = "jobs", partitions = 96 } }, assignments = {} }
    for i = 1, 12 do
      description.members[i] = { id = "w" .. i, kind = "worker", stats = { cpu = 1.5 } }
    end
    for i = 1, 96 do
      description.assignments[i] = { topic = "jobs", partition = i - 1, owner_id = "w" .. i % 12 + 1,
        stats = { cpu = 0.5 * math.exp(0.2 * d:normal()) } }
    end
    return veena.timeline(BY_CPU, veena.cluster(description), { brokers = options }):advance(2 * HOUR_S),
      description.members
  end

  for seed = 1, SEEDS do
    it("does not chase bursts, seed " .. seed, function()
      local timeline = start_dozen{ seed = seed, noise = 0.1, burst = 3 }
      local before = #timeline.report.moves
      for i = 1, 4 do
        set_label(timeline, i)
        timeline:advance(900)
      end
      local moves = #timeline.report.moves - before
      assert(moves <= 4, moves) -- Noise can let an event's round even out the counts by one more move.
    end)

    it("moves hardly more than a worker's own shards when it restarts, seed " .. seed, function()
      local timeline, members = start_dozen{ seed = seed, noise = 0.1 }
      local before = #timeline.report.moves
      for _, m in ipairs(members) do
        timeline:stop(m.id):advance(20):recover(m.id):advance(100)
      end
      local moves = #timeline.report.moves - before
      assert(moves <= 2.5 * 96, moves) -- Each shard leaves and returns.
    end)
  end

  for name, event in pairs{
    ["a label changes"] = set_label,
    ["a member is added before the others"] = function(workers, i)
      workers:with{ members = { { id = "a" .. i, kind = "worker", cordoned = true } } }
    end,
  } do
    it("does not put off a slight imbalance, however often " .. name, function()
      local workers, loads = start{ noise = 0.1 }
      heat(workers, loads, "w3", 1.35)
      for i = 1, 15 do
        event(workers, i)
        workers:run(BY_CPU, 120)
      end
      assert.near(workers:load("w1", "cpu"), workers:load("w3", "cpu"), 0.6)
    end)
  end

  it("shows the move that a cooldown frees first, and when", function()
    local description = describe_cooling_group()
    for _, a in ipairs(description.assignments) do
      a.moved_at = description.now - (a.partition == 6 and 60 or 10)
    end
    local plan = veena.try(veena.shipped("rebalance", { cooldown_s = 600 }), veena.cluster(description))
    assert.same({}, plan.intents)
    local wait = plan.queue.waits[1]
    assert.same({ 1, 6, "it is blocked by cooldown_s until 08:09 UTC" },
      { #plan.queue.waits, wait.partition, wait.reason })
    assert.matches("; a cooldown ends at 08:09 UTC$", plan.reason)
    plan = veena.try(veena.shipped("rebalance", { cooldown_s = 24 * HOUR_S }), veena.cluster(description))
    assert.matches("ends at 2027-01-16 07:59 UTC", plan.reason, 1, true)
    plan = veena.try(veena.shipped("rebalance", { cooldown_s = math.maxinteger }), veena.cluster(description))
    assert.matches("a cooldown ends at", plan.reason)
  end)

  it("names the end of a cooldown also while a rule holds other moves", function()
    local description = describe_cooling_group()
    for _, a in ipairs(description.assignments) do
      a.owner_id = ({ "w1", "w2", "w3", "w3", "w3", "w4", "w4", "w4" })[a.partition + 1]
      a.moved_at = a.owner_id == "w3" and a.moved_at or nil
    end
    local rebalance = veena.policy{ params = { cooldown_s = 600 }, source = [[--!veena 2
      return require("shipped.rebalance").with{ name = "frozen", may_start = function() return false end }]] }
    assert.matches("^held: .*frozen.*; a cooldown ends at 08:10 UTC$",
      veena.try(rebalance, veena.cluster(description)).reason)
  end)

  it("reaches a permitted exchange under a cooldown, behind many workers that nothing can help", function()
    local description = { now = 1800000000, members = {}, topics = { { name = "jobs", partitions = 8 * 100 } },
      assignments = {} }
    for i = 1, 100 do
      description.members[i] = { id = "w" .. i, kind = "worker", stats = { cpu = 1.5 } }
      local loads = i <= 18 and { 12 } or i == 99 and { 3, 3 } or i == 100 and { 1.2, 1.2 } or { 2, 2 }
      for k = 1, 8 do
        table.insert(description.assignments, { topic = "jobs", partition = #description.assignments,
          owner_id = "w" .. i, stats = { cpu = loads[k] or 0.001 } })
      end
    end
    description.assignments[1].moved_at = description.now
    local policy = veena.shipped("rebalance", { extra_metrics = "cpu", cooldown_s = HOUR_S })
    local workers = veena.brokers(veena.cluster(description), { report_s = 60 })
    workers:run({ rebalance = policy }, 300)
    assert.near(workers:load("w99", "cpu"), workers:load("w100", "cpu"), 0.1)
  end)

  it("waits for a cooldown, and moves as soon as that ends", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu", cooldown_s = 900 }) }
    local workers = veena.brokers(veena.cluster(describe_cooling_group()), { report_s = 10 })
    assert.same({}, workers:run(policies, 890).moves)
    workers:run(policies, 70)
    assert.same({ w1 = 2, w2 = 2, w3 = 2, w4 = 2 }, workers.cluster:holders("jobs"))
  end)
end)

describe("an imbalance that has not lasted yet", function()
  it("is shown with its moves, and with the time of their round", function()
    local c = start_waiting().cluster
    local plan = veena.try(BY_CPU.rebalance, c)
    assert.same({ {}, "waiting" }, { plan.intents, plan.state })
    local hour, minute = plan.reason:match("^waiting: the goal load:cpu is not met, .* by (%d+):(%d+) UTC")
    assert.near(240, (hour * HOUR_S + minute * 60 - c.now) % 86400, 60)
    local wait = plan.queue.waits[1]
    assert.same({ "jobs", "balance", "round" }, { wait.topic, wait.cause, wait.code })
    assert.matches(("by %s:%s UTC"):format(hour, minute), wait.reason)
  end)

  it("still waits in a simulation's copy, which goes on to show the moves", function()
    local copy = veena.cluster(veena.json(veena.describe(start_waiting().cluster)))
    local report = veena.simulate(BY_CPU, copy)
    assert.same({ true, 0 }, { report.converged and #report.moves > 0, report.round.after_moves })
    assert.matches("starts by %d+:%d+ UTC", report.round.reason)
  end)

  local source = '--!veena 2\nreturn require("shipped.layout").with{ name = "any", forbids = function() end }'
  for name, event in pairs{
    member = { records = { members = { { id = "w5", kind = "worker" } } } },
    setting = { records = { settings = { max_disk = 0.8 } } },
    parameter = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu", tolerance = 0.11 }) },
    layout = { layout = veena.policy{ source = source } },
  } do
    it("is corrected at once after a new " .. name, function()
      local workers = start_waiting()
      workers:with(event.records or {})
      workers:run({ rebalance = event.rebalance or BY_CPU.rebalance, layout = event.layout }, 30)
      assert(workers.cluster:holders("jobs").w1 < 10)
    end)
  end

  it("is corrected at once when max_moves returns from 0 to its former value", function()
    local workers = start_waiting()
    workers:with{ settings = { max_moves = 0 } }
    assert.same({}, workers:run(BY_CPU, 30).moves)
    workers:with{ settings = { max_moves = 8 } }
    workers:run(BY_CPU, 30)
    assert(workers.cluster:holders("jobs").w1 < 10)
  end)

  it("is not chased by creates, which do not put its round off either", function()
    local workers = start_waiting()
    for i = 1, 8 do
      workers:with{ topics = { { name = "a" .. i, partitions = 1, stateless = true } } }
      for _, move in ipairs(workers:run(BY_CPU, 15).moves) do
        assert.not_matches("cpu", move.reason)
      end
    end
    assert.matches("cpu", workers:run(BY_CPU, 120).moves[1].reason)
  end)

  it("is not corrected after an election, but does not hold up a drain", function()
    local workers = start_waiting()
    workers:after{ leader = "n2" }
    assert.same({}, workers:run(BY_CPU, 200).moves)
    workers:after{ draining = { "w2" } }
    workers:run(BY_CPU, 200)
    assert.is_nil(workers.cluster:holders("jobs").w2)
  end)

  it("is corrected at once with balance_after_s = 0", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "cpu", balance_after_s = 0 }) }
    local workers, loads = start{}
    workers:run(policies, 300)
    heat(workers, loads, "w1", 3)
    assert.is_not_nil(workers:run(policies, 120).moves[1])
  end)
end)

describe("brokers", function()
  ---@type fun(count: integer, replicas: integer, loads: table[], options: table): veena.Brokers
  local function start_brokers(count, replicas, loads, options)
    local description = { members = {}, topics = { { name = "t", partitions = #loads, replicas = replicas } },
      assignments = {} }
    for i = 1, count do
      description.members[i] = { id = "b" .. i, stats = { bytes = 0, capacity = 1e13 } }
    end
    for i, stats in ipairs(loads) do
      local ids = {}
      for k = 1, replicas do
        ids[k] = "b" .. (i + k - 2) % count + 1
      end
      description.assignments[i] = { topic = "t", partition = i - 1, leader = ids[1], stats = stats,
        replicas = replicas > 1 and ids or nil }
    end
    return veena.brokers(veena.cluster(description), options)
  end

  ---Returns the loads of partitions of one size, whose rates differ by `skew`.
  ---@type fun(seed: integer, count: integer, bytes: number, skew: number): table[]
  local function draw_rates(seed, count, bytes, skew)
    local d = dice.new(seed << 24)
    local loads = {}
    for i = 1, count do
      loads[i] = { bytes = bytes, rate = 1000 * math.exp(skew * d:normal()) }
    end
    return loads
  end

  ---@type fun(brokers: veena.Brokers, policies: table)
  local function check_events_move_nothing(brokers, policies)
    for i = 1, 3 do
      brokers:with{ settings = { max_transfers = 70 + i } }
      assert.same({}, brokers:run(policies, 420).moves)
    end
  end

  it("do not chase bursts after an event because a rule keeps one of them empty", function()
    local source = '--!veena 2\nreturn require("shipped.layout").with{ name = "no_x", '
      .. 'forbids = function(_, _, m) return m.id == "x" end }'
    local policies = { layout = veena.policy{ source = source },
      rebalance = veena.shipped("rebalance", { metric = "rate" }) }
    local loads = draw_rates(1, 60, 1e9, 0.3)
    local brokers = start_brokers(11, 3, loads, { seed = 1, noise = 0.1, burst = 3, copy_rate = 1e9 })
    brokers:with{ members = { { id = "x", stats = { bytes = 0, capacity = 1e13 } } } }
    brokers:run(policies, 1500)
    check_events_move_nothing(brokers, policies)
  end)

  it("do not chase bursts after an event while a cooldown keeps an earlier round open", function()
    local policies = { rebalance = veena.shipped("rebalance", { metric = "rate", cooldown_s = 2 * HOUR_S }) }
    local loads = draw_rates(3, 88, 1e9, 0.1)
    local brokers = start_brokers(11, 1, loads, { seed = 3, noise = 0.1, burst = 3, copy_rate = 1e9 })
    brokers:run(policies, 600)
    brokers:with{ members = { { id = "x", stats = { bytes = 0, capacity = 1e13 } } } }
    brokers:run(policies, 600)
    for i, a in ipairs(brokers.cluster:assignments("t")) do
      brokers:set_load("t", a.partition, { bytes = 1e9, rate = loads[i].rate * (a.owner_id == "x" and 2 or 1) })
    end
    brokers:run(policies, 900)
    assert.matches("a cooldown ends at", veena.try(policies.rebalance, brokers.cluster).reason)
    check_events_move_nothing(brokers, policies)
  end)

  it("finish a slight correction of the leaders' load at the pace of a rule", function()
    local policies = { layout = veena.shipped("layout", { leader_metric = "rate" }),
      rebalance = veena.policy{ source = [[--!veena 2
        return require("shipped.rebalance").with{ name = "paced", causes = { "transfer" },
          may_start = function(plan) return plan.recent(600).transfers < 1 end }]] } }
    local brokers = start_brokers(3, 3, draw_rates(1, 90, 1e8, 0), { noise = 0.02, report_s = 60 })
    brokers:run(policies, 1900)
    for _, a in ipairs(brokers.cluster:assignments("t")) do
      brokers:set_load("t", a.partition, { bytes = 1e8, rate = a.owner_id == "b1" and 1400 or 1000 })
    end
    assert.is_true(brokers:run(policies, HOUR_S).leader_changes >= 4)
  end)

  it("give new ones their share of a rate in the round that fills them with bytes", function()
    local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "rate", tolerance = 0.25 }) }
    for seed = 1, 4 do
      local d = dice.new(seed << 24)
      local loads = {}
      for i = 1, 48 do
        loads[i] = { bytes = 1e10 * math.exp(0.3 * d:normal()), rate = 1000 * math.exp(0.7 * d:normal()) }
      end
      local brokers = start_brokers(6, 3, loads, { seed = seed, noise = 0.05, report_s = 10, copy_rate = 1e10 })
      brokers:run(policies, 1200)
      for i = 7, 9 do
        brokers:with{ members = { { id = "b" .. i, stats = { bytes = 0, capacity = 1e13 } } } }
      end
      brokers:run(policies, 240)
      local rates = {}
      for i = 1, 9 do
        rates[i] = brokers:load("b" .. i, "rate")
      end
      assert(math.max(table.unpack(rates)) < 1.3 * math.min(table.unpack(rates)), table.concat(rates, " "))
    end
  end)

  it("do not chase bursts while a long copy is in flight", function()
    local loads = {}
    for i = 1, 60 do
      loads[i] = { bytes = i == 60 and 1e12 or 1e8, rate = 1000 }
    end
    local policies = { rebalance = veena.shipped("rebalance", { metric = "rate" }) }
    local brokers = start_brokers(5, 1, loads, { noise = 0.05, burst = 3, copy_rate = 50e6 })
    brokers:run(policies, 1800)
    brokers:after{ draining = { "b5" } }
    brokers:run(policies, 900)
    assert.same({}, brokers:run(policies, 2 * HOUR_S).moves)
    assert.is_not_nil(brokers:next_copy_s())
  end)

  it("do not chase the bursts of a few uneven partitions during such a copy either", function()
    local loads = draw_rates(1, 30, 1e8, 0.5)
    loads[30].bytes = 1e12
    local policies = { rebalance = veena.shipped("rebalance", { metric = "rate" }) }
    local brokers = start_brokers(5, 1, loads, { seed = 1, noise = 0.1, burst = 3, copy_rate = 50e6 })
    brokers:run(policies, HOUR_S)
    brokers:after{ draining = { brokers.cluster:assignment("t", 29).owner_id } }
    brokers:run(policies, 900)
    assert.same({}, brokers:run(policies, 2 * HOUR_S).moves)
  end)

  it("do not chase bursts from one batch of slow copies to the next", function()
    local loads = {}
    for i = 1, 48 do
      loads[i] = { bytes = 5e10, rate = 1000 + 10 * i }
    end
    local policies = { rebalance = veena.shipped("rebalance", { metric = "rate" }) }
    local brokers = start_brokers(5, 1, loads, { burst = 4 })
    brokers:with{ members = { { id = "new", stats = { bytes = 0, capacity = 1e13 } } } }
    assert.is_true(#brokers:run(policies, 4 * HOUR_S).moves <= 20)
  end)

  it("empty a broker of weight 0 once its partition is unpinned, although its gap is beyond any integer", function()
    local description = { members = {}, topics = { { name = "t", partitions = 9 } }, assignments = {},
      settings = { weight_tag = "weight" } }
    for i = 1, 3 do
      description.members[i] = { id = "b" .. i, tags = { weight = i == 1 and "0" or "1" }, stats = { bytes = 0 } }
    end
    for i = 1, 9 do
      description.assignments[i] = { topic = "t", partition = i - 1, leader = i == 9 and "b1" or "b" .. i % 2 + 2,
        pinned = i == 9, stats = { bytes = 1e8 + i } }
    end
    local brokers = veena.brokers(veena.cluster(description))
    brokers:run({}, 600)
    local unpinned = veena.describe(brokers.cluster):gsub('"pinned":%s*true', '"pinned":false')
    brokers = veena.brokers(veena.cluster(veena.json(unpinned)))
    brokers:run({}, 600)
    assert.is_nil(brokers.cluster:holders("t").b1)
  end)

  it("do not spend a round on goals that undo each other when sizes vary", function()
    local d = dice.new(9 << 24)
    local loads = {}
    for i = 1, 40 do
      loads[i] = { bytes = math.floor(1e9 * math.exp(5 * d:fraction() - 2.5)) }
    end
    assert.is_true(#start_brokers(10, 3, loads, { size_noise = 0.01, seed = 9 }):run({}, HOUR_S).moves < 80)
  end)

  it("send a new broker nothing for balance while a repair is copied to it", function()
    local loads = {}
    for i = 1, 120 do
      loads[i] = { bytes = 1e10 + i * 1e7 }
    end
    local brokers = start_brokers(12, 3, loads, {})
    local policies = { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 300 }) }
    brokers:set("b1", { down = true })
    brokers:run(policies, 280)
    brokers:with{ members = { { id = "new", stats = { bytes = 0, capacity = 1e13 } } } }
    brokers:run(policies, 540)
    for _, a in ipairs(brokers.cluster:assignments("t")) do
      local working = 0
      for _, replica in ipairs(a.replicas) do
        working = working + (replica.in_sync and 1 or 0)
      end
      assert(working >= 3, "t/" .. a.partition .. " is not repaired")
    end
  end)

  it("fill the other new brokers while a long repair is copied to one", function()
    local loads = {}
    for i = 1, 60 do
      loads[i] = { bytes = i == 1 and 1e12 or 1e8, rate = 1000 }
    end
    local brokers = start_brokers(5, 2, loads, {})
    local policies = { rebalance = veena.shipped("rebalance", { metric = "rate", replace_dead_after_s = 300,
      max_bytes = math.tointeger(1e12 + 8e8) }) }
    brokers:set("b1", { down = true })
    brokers:run(policies, 300)
    local joining = { "n1", "n2", "n3" }
    for _, id in ipairs(joining) do
      brokers:with{ members = { { id = id, stats = { bytes = 0, capacity = 1e13 } } } }
    end
    brokers:run(policies, 1800)
    local repairs = brokers.cluster:copying()
    assert.equal(1, #repairs)
    local filled = 0
    for _, id in ipairs(joining) do
      filled = filled + (brokers.cluster:counts(id).replicas >= 15 and 1 or 0)
    end
    assert.equal(2, filled)
  end)

  it("spread their topics in one round although a rate is balanced and copies are slow", function()
    local description = { members = {}, topics = {}, assignments = {} }
    for i = 1, 4 do
      description.members[i] = { id = "b" .. i, stats = { bytes = 0, capacity = 1e13 } }
      description.topics[i] = { name = "t" .. i, partitions = 48 }
      for number = 0, 47 do
        table.insert(description.assignments,
          { topic = "t" .. i, partition = number, leader = "b" .. i, stats = { bytes = 1e10, rate = 1000 } })
      end
    end
    local brokers = veena.brokers(veena.cluster(description))
    local policies = { layout = veena.shipped("layout", { leader_metric = "rate" }) }
    assert.is_true(#brokers:run(policies, 2 * HOUR_S).moves > 100)
    assert.same({}, brokers:run(policies, HOUR_S).moves)
  end)

  it("come to rest although their averages are too rough for the tolerance", function()
    local rebalance = veena.policy{ params = { metric = "cpu" }, source = [[--!veena 2
      local policy = require "shipped.rebalance"
      policy.check = { metrics = { "cpu" } }
      return policy]] }
    local policies = { rebalance = rebalance, placement = veena.shipped("placement") }
    for _, seed in ipairs{ 100, 200 } do
      assert.same({}, require("veena.spec.load_trial").run(policies, seed, {}, { rest = true }))
    end
  end)
end)

describe("a new Raft leader", function()
  it("finishes evening the counts", function()
    local workers = start{}
    workers:with{ members = { { id = "w5", kind = "worker" } } }
    assert(#workers:run(BY_CPU, 10).moves < 9)
    workers:after{ leader = "n2" }
    workers:run(BY_CPU, 120)
    assert(workers.cluster:holders("jobs").w5 >= 9)
  end)
end)

describe("a goal whose preference keeps changing", function()
  it("gets only the moves of its rounds", function()
    local layout = veena.policy{ source = [[--!veena 2
      return require("shipped.layout").with{ name = "restless", cost = function(plan, p, m)
        return m.id == "w" .. (math.floor(plan.now) // 60 + p.partition) % 4 + 1 and 0 or 1
      end }]] }
    local t = veena.timeline({ layout = layout }, veena.cluster(describe_group{ 1, 1, 1, 1, 1, 1, 1, 1 }))
    local early = #t:advance(2 * HOUR_S).report.moves
    local late = #t:advance(HOUR_S).report.moves - early
    assert(early > 0 and early <= 7 * 12 and late <= 12, early .. " " .. late)
  end)
end)

describe("the parameter average_s", function()
  it("sets how fast an average follows a change", function()
    for _, average_s in ipairs{ 100, 600 } do
      local policies = { rebalance = veena.shipped("rebalance", { average_s = average_s }) }
      local workers = veena.brokers(veena.cluster(describe_group{ 1, 1, 1, 1 }), { report_s = 10 })
      workers:run(policies, 900)
      workers:set_load("jobs", 0, { cpu = 2 })
      workers:run(policies, average_s)
      assert.near(2 - math.exp(-1), workers.cluster:assignment("jobs", 0).smoothed.cpu, 0.05)
    end
  end)
end)

describe("a preview under a cooldown", function()
  it("gives the time for a move that a goal of one's own wants", function()
    local source = '--!veena 2\nreturn require("shipped.layout").with{ name = "no_a", '
      .. 'cost = function(_, _, m) return m.id == "a" and 1 or 0 end }'
    local c = veena.cluster{ now = 1800000000, members = { { id = "a" }, { id = "b" } },
      topics = { { name = "t", partitions = 1 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", moved_at = 1800000000 } } }
    local plan = veena.try(veena.shipped("rebalance", { cooldown_s = 600 }), c,
      { layout = veena.policy{ source = source } })
    assert.equal("it is blocked by cooldown_s until 08:10 UTC", plan.queue.waits[1].reason)
  end)

  for _, cooling in ipairs{ "a", "b" } do
    it("gives the time for an exchange whose partition on " .. cooling .. " has just moved", function()
      local description = { now = 1800000000, topics = { { name = "t", partitions = 4 } }, assignments = {},
        members = { { id = "a", stats = { bytes = 20e9 } }, { id = "b", stats = { bytes = 16e9 } } } }
      for i, id in ipairs{ "a", "a", "b", "b" } do
        description.assignments[i] = { topic = "t", partition = i - 1, owner_id = id,
          stats = { bytes = id == "a" and 10e9 or 8e9 }, moved_at = id == cooling and description.now or nil }
      end
      local plan = veena.try(veena.shipped("rebalance", { cooldown_s = 600 }), veena.cluster(description))
      assert.matches("blocked by cooldown_s%); a cooldown ends at 08:10 UTC$", plan.reason)
      assert.equal("it is blocked by cooldown_s until 08:10 UTC", plan.queue.waits[1].reason)
    end)
  end

  it("shows such an exchange also beside a shard that nothing can help", function()
    local description = describe_group{ 12, 3, 2, 2.5, 0, 3, 2, 2.5, 0, 0, 0, 0, 0, 0, 0, 0 }
    description.now = 1800000000
    for _, a in ipairs(description.assignments) do
      a.moved_at = description.now
    end
    local policy = veena.shipped("rebalance", { extra_metrics = "cpu", cooldown_s = 600 })
    assert.matches("a cooldown ends at 08:10 UTC$", veena.try(policy, veena.cluster(description)).reason)
  end)

  it("lists the moves that it holds, and has not converged", function()
    local description = describe_group{ 1, 1, 1, 1, 1, 1, 1, 1 }
    description.now = 2e9
    for _, a in ipairs(description.assignments) do
      a.owner_id = "w1"
      a.moved_at = description.now
    end
    local policies = { rebalance = veena.shipped("rebalance", { cooldown_s = HOUR_S }) }
    local report = veena.simulate(policies, veena.cluster(description))
    -- Each empty worker gets its first shard despite the cooldown.
    assert.same({ false, 3, 3 }, { report.converged, #report.moves, #report.held.moves })
  end)
end)
