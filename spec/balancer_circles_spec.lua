-- The goals for the load and for the counts never reverse each other's moves.

local veena = require "veena.spec"
local dice = require "veena.spec.dice"

local REPLICA_COUNTS = { { 1 }, { 2 }, { 3 }, { 2, 3 }, { 1, 2, 3 }, { 1, 3, 3, 3 } }

-- Returns about a dozen brokers, of which the last may be new. The topics' sizes differ by orders of magnitude.
local function draw_cluster(seed)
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
  return veena.cluster(description)
end

describe("a small fleet with tiny and huge partitions", function()
  -- The first of these can circle between sites, and the last through two members that differ little.
  local seeds = { 21, 72, 89, 140, 1535 }
  if os.getenv("SCALE") == "full" then
    for seed = 1, 2000 do seeds[seed] = seed end
  end
  for _, seed in ipairs(seeds) do
    it("comes to rest, seed " .. seed, function()
      local report = veena.simulate({}, draw_cluster(seed), { passes = 300 })
      assert(report.converged, ("no rest after %d moves: %s"):format(#report.moves, report.reason))
    end)
  end
end)
