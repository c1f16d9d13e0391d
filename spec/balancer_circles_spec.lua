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
