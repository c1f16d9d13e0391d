-- The goals that balance never reverse each other's changes.

local veena = require "veena.spec"
local dice = require "veena.spec.dice"

local REPLICA_COUNTS = { { 1 }, { 2 }, { 3 }, { 2, 3 }, { 1, 2, 3 }, { 1, 3, 3, 3 } }

-- Returns about a dozen brokers, of which the last may be new. The topics' sizes differ by orders of magnitude.
local function draw_fleet(seed)
  local d = dice.new(seed << 24)
  local racks, old = d:pick{ 1, 1, 2, 3, 3, 3, 4 }, 3 + d:roll(10)
  local replica_counts = d:pick(REPLICA_COUNTS)
  local description = { members = {}, topics = {}, assignments = {} }
  for i = 1, old + d:pick{ 0, 1, 1, 2, 3 } do
    description.members[i] = { id = "m" .. i, tags = { rack = "r" .. i % racks }, stats = { bytes = 0 } }
  end
  for i = 1, 1 + d:roll(9) do
    local topic = { name = "t" .. i, partitions = d:pick{ 3, 6, 9, 12, 24 }, replicas = d:pick(replica_counts) }
    local typical, first = 10 ^ (6 + 3.3 * d:fraction()), d:roll(old)
    description.topics[i] = topic
    for number = 0, topic.partitions - 1 do
      local bytes, ids = math.ceil(typical * (0.7 + 0.6 * d:fraction())), {}
      for k = 1, topic.replicas do
        local m = description.members[(first + number + k) % old + 1]
        m.stats.bytes = m.stats.bytes + bytes
        ids[k] = m.id
      end
      table.insert(description.assignments, { topic = topic.name, partition = number, owner_id = ids[1],
        replicas = ids[2] and ids, stats = { bytes = bytes } })
    end
  end
  return description, d
end

-- Each topic has a typical rate, which does not depend on its size.
local function add_rates(description, d)
  local typical = {}
  for _, a in ipairs(description.assignments) do
    typical[a.topic] = typical[a.topic] or 10 ^ (2 + 3 * d:fraction())
    a.stats.rate = math.ceil(typical[a.topic] * (0.5 + d:fraction()))
  end
end

-- `prepare` completes a fleet and returns its policies. The fleets of `seeds` are prone to circle.
local function comes_to_rest(name, seeds, prepare)
  if os.getenv("SCALE") == "full" then
    for seed = 2001, 2500 do table.insert(seeds, seed) end
  end
  for _, seed in ipairs(seeds) do
    it(("comes to rest %s, seed %d"):format(name, seed), function()
      local description, d = draw_fleet(seed)
      local policies = prepare(description, d)
      local report = veena.simulate(policies, veena.cluster(description), { passes = 300 })
      assert(report.converged, ("no rest after %d moves: %s"):format(#report.moves, report.reason))
    end)
  end
end

describe("a small fleet with tiny and huge partitions", function()
  comes_to_rest("by default", { 21, 72, 89, 140, 1535 }, function() return {} end)

  comes_to_rest("with a further metric", { 89, 248, 363, 416, 450 }, function(description, d)
    add_rates(description, d)
    return { rebalance = veena.shipped("rebalance", { extra_metrics = "rate" }) }
  end)

  comes_to_rest("with weights and a metric for leaders", { 65, 80, 113 }, function(description, d)
    add_rates(description, d)
    description.settings = { weight_tag = "weight" }
    for _, m in ipairs(description.members) do m.tags.weight = d:pick{ "1", "1", "2", "3" } end
    return { layout = veena.shipped("layout", { leader_metric = "rate" }) }
  end)
end)

describe("a small fleet whose sizes vary by a percent", function()
  local cases = {
    { seed = 29 },
    { seed = 32 },
    { seed = 8, cooldown_s = 300 },
    { seed = 29, extra_metrics = "rate" },
    { seed = 41, extra_metrics = "rate", is_slow = true },
    { seed = 46, extra_metrics = "rate", is_slow = true },
  }
  for _, case in ipairs(cases) do
    local title = ("rests for two hours, seed %d, further metric %s"):format(case.seed, case.extra_metrics or "none")
    it(title .. (case.is_slow and " #extended" or ""), function()
      local description, d = draw_fleet(case.seed)
      if case.extra_metrics then add_rates(description, d) end
      for _, m in ipairs(description.members) do m.features = { "load" } end
      local params = { extra_metrics = case.extra_metrics, cooldown_s = case.cooldown_s }
      local policies = { rebalance = veena.shipped("rebalance", params) }
      local options = { seed = case.seed, size_noise = 0.01, copy_rate = 2e9 }
      local brokers = veena.brokers(veena.cluster(description), options)
      -- A partition that has never moved may end the first rest.
      local report = brokers:settle(policies, { quiet_s = 2 * 3600, limit_s = 6 * 3600 })
      assert(report.converged, ("no rest after %d moves: %s"):format(#report.moves, report.reason))
    end)
  end

  -- Half of the brokers have all of a small topic, and a huge one is even.
  local function assert_spreads(params, moved_at)
    local description = { members = {}, assignments = {},
      topics = { { name = "log", partitions = 6, replicas = 3 }, { name = "small", partitions = 24, replicas = 3 } } }
    for i = 1, 6 do
      description.members[i] = { id = "m" .. i, tags = { rack = "r" .. i % 3 }, features = { "load" },
        stats = { bytes = 3e10 } }
    end
    for _, t in ipairs { { "log", 6, 6, 1e10 }, { "small", 24, 3, 1e6 } } do
      local topic, partitions, brokers, bytes = table.unpack(t)
      for number = 0, partitions - 1 do
        local ids = {}
        for k = 1, 3 do ids[k] = "m" .. (number + k) % brokers + 1 end
        table.insert(description.assignments,
          { topic = topic, partition = number, owner_id = ids[1], replicas = ids, moved_at = moved_at,
            stats = { bytes = bytes } })
      end
    end
    local brokers = veena.brokers(veena.cluster(description), { size_noise = 0.01 })
    brokers:run({ rebalance = veena.shipped("rebalance", params) }, 3600)
    for _, m in ipairs(veena.score(brokers.cluster).members) do
      assert.equal(15, m.replicas)
    end
  end

  it("spreads a new topic", function() assert_spreads({}) end)
  it("spreads a topic that has moved before", function() assert_spreads({}, 1000) end)
  it("spreads a topic despite a cooldown", function() assert_spreads({ cooldown_s = 300 }) end)
end)

-- Returns the difference between the highest and the lowest sum of the number, as a fraction of the mean.
local function spread_of(description, c, metric)
  local sums = {}
  for _, a in ipairs(description.assignments) do
    local now = c:assignment(a.topic, a.partition)
    for _, replica in ipairs(now.replicas or { { id = now.owner_id } }) do
      sums[replica.id] = (sums[replica.id] or 0) + a.stats[metric]
    end
  end
  local least, most, total = math.huge, 0, 0
  for _, m in ipairs(description.members) do
    local sum = sums[m.id] or 0
    least, most, total = math.min(least, sum), math.max(most, sum), total + sum
  end
  return (most - least) / (total / #description.members)
end

describe("a further metric", function()
  local policies = { rebalance = veena.shipped("rebalance", { extra_metrics = "rate" }) }

  -- In the first two fleets the rate is in light partitions, and in the third the racks are far apart.
  for _, seed in ipairs { 59, 91, 156 } do
    it("gets within the tolerance, seed " .. seed, function()
      local description, d = draw_fleet(seed)
      add_rates(description, d)
      local _, c = veena.simulate(policies, veena.cluster(description), { passes = 300 })
      assert.near(0, spread_of(description, c, "rate"), 0.1)
    end)
  end

  it("moves nothing in unequal racks that 0.7.0 has brought to rest", function()
    local description = { members = {}, assignments = {}, topics = { { name = "t1", partitions = 3, replicas = 1 },
      { name = "t2", partitions = 3, replicas = 1 }, { name = "t3", partitions = 12, replicas = 3 } } }
    for i, rack in ipairs { "r1", "r2", "r0", "r2", "r1", "r0", "r1" } do
      description.members[i] = { id = "m" .. i, tags = { rack = rack }, stats = { bytes = 0 } }
    end
    -- Each partition has its megabytes, its rate, and the numbers of its members.
    local topics = {
      { { 13, 125, 3 }, { 13, 171, 6 }, { 14, 160, 3 } },
      { { 304, 3538, 2 }, { 485, 5061, 1 }, { 554, 4529, 7 } },
      { { 90, 826, 4, 6, 1 }, { 108, 922, 5, 6, 4 }, { 141, 906, 1, 2, 6 }, { 93, 1095, 2, 3, 5 },
        { 109, 1008, 7, 3, 4 }, { 110, 734, 3, 4, 1 }, { 96, 1125, 4, 5, 6 }, { 103, 895, 5, 6, 4 },
        { 127, 1119, 6, 2, 5 }, { 121, 955, 2, 3, 5 }, { 112, 957, 7, 3, 4 }, { 119, 1047, 3, 4, 5 } },
    }
    for i, partitions in ipairs(topics) do
      for position, p in ipairs(partitions) do
        local bytes, ids = p[1] * 1000000, {}
        for k = 3, #p do
          local m = description.members[p[k]]
          m.stats.bytes = m.stats.bytes + bytes
          table.insert(ids, m.id)
        end
        table.insert(description.assignments, { topic = "t" .. i, partition = position - 1, owner_id = ids[1],
          replicas = ids[2] and ids, stats = { bytes = bytes, rate = p[2] } })
      end
    end
    assert.same({}, veena.simulate(policies, veena.cluster(description)).moves)
  end)
end)
