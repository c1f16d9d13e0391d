-- Placement and leaders follow the reported disks, and the goals for the counts accept that.

local veena = require "veena.spec"

local TB = 1e12

-- `disks` are in TB, and `racks` has one letter per broker, or "-" for none.
local function describe_fleet(disks, racks)
  local members = {}
  for i, size in ipairs(disks) do
    local rack = racks:sub(i, i)
    members[i] = { id = "b" .. i, tags = { rack = rack ~= "-" and rack or nil }, features = { "load" },
      stats = { bytes = 0, capacity = math.floor(size * TB) } }
  end
  return { members = members }
end

-- By default all sizes are reported at once, so that a growing topic never looks uneven.
local function new_brokers(disks, racks, report_s)
  local options = { copy_rate = 5e9, keep_s = 30, report_s = report_s or 0 }
  return veena.brokers(veena.cluster(describe_fleet(disks, racks)), options)
end

-- Creates a topic, lets its partitions grow to `bytes`, and returns the moves of that time.
local function grow(brokers, name, partitions, bytes, policies)
  local moves = 0
  brokers:with{ topics = { { name = name, partitions = partitions, replicas = 3 } } }
  for step = 0, 3 do
    moves = moves + #brokers:run(policies, 40).moves
    for p = 0, partitions - 1 do
      brokers:set_load(name, p, { bytes = step * bytes / 3 })
    end
  end
  return moves + #brokers:settle(policies).moves
end

local function list_counts(c, field)
  local counts = {}
  for i, m in ipairs(c:members()) do
    counts[i] = c:counts(m.id)[field]
  end
  return counts
end

local function place(description, partitions, policies)
  description.topics = { { name = "t", partitions = partitions, replicas = 3 } }
  policies = policies or {}
  local c = veena.cluster(description)
  local r = veena.try(veena.shipped("placement"), c, { topic = "t", rebalance = policies.rebalance,
    layout = policies.layout })
  return c:apply(r.intents)
end

-- The same cluster under a new Raft leader, which has the reports of only some brokers.
local function after_election(c, leader_for_s, has_reported)
  local description = veena.json(veena.describe(c))
  description.leader_for_s = leader_for_s
  for _, m in ipairs(description.members) do
    if not has_reported[m.id] then
      m.stats, m.smoothed, m.ledger = nil, nil, nil
    end
  end
  for _, a in ipairs(description.assignments) do
    if not has_reported[a.owner_id] then
      a.stats, a.smoothed = nil, nil
    end
  end
  return veena.cluster(description)
end

describe("a new topic on mixed disks", function()
  it("is placed and led in proportion to them", function()
    local c = place(describe_fleet({ 1, 1, 1, 4, 4, 4 }, "abcabc"), 60)
    assert.same({ 12, 12, 12, 48, 48, 48 }, list_counts(c, "replicas"))
    assert.same({ 4, 4, 4, 16, 16, 16 }, list_counts(c, "leads"))
  end)

  it("gives a rack one replica of each partition, however large its disks are", function()
    local c = place(describe_fleet({ 1, 1, 4, 1, 2, 8 }, "abcabc"), 30)
    assert.same({ 15, 10, 10, 15, 20, 20 }, list_counts(c, "replicas"))
  end)

  it("gives no disk more than one replica of each partition", function()
    local c = place(describe_fleet({ 1, 1, 1, 1, 20 }, "-----"), 24)
    assert.same({ 12, 12, 12, 12, 24 }, list_counts(c, "replicas"))
  end)

  for _, fleet in ipairs{
    { { 1, 1, 1, 4, 4, 4 }, "abcabc" }, { { 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2 }, "abcabcabcabc" },
    { { 1, 1, 1, 1, 3, 3 }, "------" }, { { 1, 2, 4, 2, 4, 1, 4, 1, 2 }, "abcabcabc" },
  } do
    local disks = fleet[1]
    it(("stays where it is as it grows, on %s"):format(table.concat(disks, " ")), function()
      local brokers = new_brokers(disks, fleet[2])
      grow(brokers, "old", 42, 2e9)
      local moves = grow(brokers, "new", 84, 4e9)
      assert(moves <= 0.02 * 3 * 84, moves)
      local leads = brokers.cluster:holders("new", true)
      for small = 1, #disks do
        for large = 1, #disks do
          assert(disks[small] >= disks[large] or (leads["b" .. small] or 0) <= leads["b" .. large])
        end
      end
    end)
  end

  it("does not round every small topic in favour of the same disks", function()
    local brokers = new_brokers({ 1, 1, 1, 4, 4, 4 }, "abcabc")
    for i = 1, 50 do
      brokers:with{ topics = { { name = "t" .. i, partitions = 1 + i % 3, replicas = 3 } } }
      assert.same({}, brokers:run({}, 1).moves)
    end
    for i, count in ipairs(list_counts(brokers.cluster, "replicas")) do
      assert.near(i <= 3 and 20 or 81, count, 1)
    end
  end)

  it("follows them in a fleet that is large enough for a shortlist", function()
    local disks = {}
    for i = 1, 120 do
      disks[i] = i > 117 and 39 or 1
    end
    local held = place(describe_fleet(disks, ("abc"):rep(40)), 10):holders("t")
    assert.same({ 5, 5, 5 }, { held.b118, held.b119, held.b120 })
  end)

  local EVEN = { 30, 30, 30, 30, 30, 30 }

  it("takes nearly equal disks for equal", function()
    assert.same(EVEN, list_counts(place(describe_fleet({ 1, 1, 0.96, 1.05, 1.05, 1.05 }, "abcabc"), 60), "replicas"))
  end)

  it("ignores the disks wherever the goal load does", function()
    for _, policies in ipairs{
      { rebalance = veena.shipped("rebalance", { metric = "rate" }) },
      { rebalance = veena.shipped("rebalance", { goals = { "constraints", "sites", "replicas" } }) },
      { rebalance = veena.policy{ source = "return { plan = function() return {} end }" } },
      { layout = veena.policy{ source = [[--!veena 2
        return { goals = function() return { { name = "replicas", balances = "replicas" } } end }]] } },
    } do
      local fleet = describe_fleet({ 1, 1, 1, 4, 4, 4 }, "abcabc")
      assert.same(EVEN, list_counts(place(fleet, 60, policies), "replicas"))
      fleet.topics = { { name = "t", partitions = 60, replicas = 3 } }
      assert.same(EVEN, list_counts((veena.settle(policies.rebalance and
        { placement = veena.shipped("placement"), rebalance = policies.rebalance } or policies, veena.cluster(fleet))),
        "replicas"))
    end
  end)

  it("follows weight_tag instead, if the weights differ", function()
    local fleet = describe_fleet({ 1, 1, 1, 4, 4, 4 }, "abcabc")
    fleet.settings = { weight_tag = "weight" }
    for i, m in ipairs(fleet.members) do
      m.tags.weight = i <= 3 and "2" or "1"
    end
    assert.same({ 40, 40, 40, 20, 20, 20 }, list_counts(place(fleet, 60), "replicas"))
  end)

  it("leaves the weight that goals read at 1", function()
    local layout = veena.policy{ source = [[--!veena 2
      return require("shipped.layout").with{ name = "weight", forbids = function(_, _, m) return m.weight ~= 1 end }]] }
    local c = place(describe_fleet({ 1, 1, 1, 4, 4, 4 }, "abcabc"), 60, { layout = layout })
    assert.same({ 12, 12, 12, 48, 48, 48 }, list_counts(c, "replicas"))
    assert.same({}, veena.try(veena.shipped("rebalance"), c, { layout = layout }).intents)
  end)
end)

describe("a broker whose reports expire", function()
  local function settled(disks)
    local brokers = new_brokers(disks, ("abc"):rep(4), 30)
    for i, topic in ipairs{ { 48, 20e9 }, { 24, 10e9 }, { 36, 1e8 } } do
      grow(brokers, "t" .. i, topic[1], topic[2])
    end
    brokers:run({}, 1500)
    return brokers.cluster
  end

  local function mute(c, id)
    local brokers = veena.brokers(c, { copy_rate = 5e9, keep_s = 30 })
    brokers:set(id, { mute = true })
    return brokers, brokers:run({}, 400)
  end

  for _, large in ipairs{ 2, 8 } do
    it(("starts no move among the others, on disks of 2 and %d TB"):format(large), function()
      local c = settled{ 2, 2, 2, 2, 2, 2, large, large, large, large, large, large }
      for i = 1, 12 do
        local _, report = mute(c, "b" .. i)
        assert.same({ {}, 0 }, { report.moves, report.leader_changes })
        assert.equal(("waiting: b%d has not reported its load"):format(i), report.reason)
      end
    end)
  end

  it("does not keep a new broker from getting its share", function()
    local brokers = mute(settled{ 2, 2, 2, 2, 2, 2, 8, 8, 8, 8, 8, 8 }, "b7")
    brokers:with{ members = { { id = "new", tags = { rack = "b" }, features = { "load" },
      stats = { bytes = 0, capacity = 8 * TB } } } }
    brokers:run({}, 900)
    assert.near(1200e9 * 8 / 28, brokers.cluster:member("new").stats.bytes, 35e9)
  end)
end)

describe("the leaders of mixed disks", function()
  local function settled(disks, racks)
    local brokers = new_brokers(disks, racks, 30)
    grow(brokers, "t", 60, 3e9)
    return brokers
  end

  it("leave the small ones without a copy", function()
    local brokers = new_brokers({ 1, 1, 1, 4, 4, 4 }, "abcabc")
    grow(brokers, "t", 60, 3e9)
    local small = { b1 = true, b2 = true, b3 = true }
    for _, a in ipairs(brokers.cluster:assignments("t")) do
      for _, r in ipairs(small[a.owner_id] and {} or a.replicas) do
        if small[r.id] then
          brokers:apply{ { topic = "t", partition = a.partition, leader = r.id } }
          break
        end
      end
    end
    assert(list_counts(brokers.cluster, "leads")[1] > 4)
    assert.same({}, brokers:settle({}).moves)
    assert.same({ 4, 4, 4, 16, 16, 16 }, list_counts(brokers.cluster, "leads"))
  end)

  it("stay while any reports are missing after an election #extended", function()
    for _, disks in ipairs{ { 1, 1, 1, 4, 4, 4 }, { 1, 1, 1, 1, 1, 4 }, { 1, 4, 4, 4, 4, 4 }, { 1, 2, 4, 2, 4, 1 } } do
      local c = settled(disks, "abcabc").cluster
      for subset = 0, 63 do
        local has_reported = {}
        for i = 1, 6 do
          has_reported["b" .. i] = subset >> i - 1 & 1 == 1
        end
        for _, leader_for_s in ipairs{ 20, 500 } do
          local r = veena.try(veena.shipped("rebalance"), after_election(c, leader_for_s, has_reported))
          assert(not r.intents[1], ("%s, reports %d, after %d s: %s")
            :format(table.concat(disks, " "), subset, leader_for_s, r.intents[1] and r.intents[1].reason))
        end
      end
    end
  end)

  it("stay while reports expire, or a capacity varies a little", function()
    local brokers = settled({ 1, 1, 1, 4, 4, 4 }, "abcabc")
    brokers:set("b1", { mute = true })
    brokers:set("b4", { mute = true })
    brokers:set("b2", { capacity = 0.995 * TB })
    local report = brokers:run({}, 1200)
    assert.same({ {}, 0 }, { report.moves, report.leader_changes })
  end)

  it("stay on disks of 1 TB and 1 TiB whose capacity varies", function()
    local brokers = settled({ 1, 1, 1, 1.0995, 1.0995, 1.0995 }, "abcabc")
    for i = 1, 4 do
      brokers:set("b1", { capacity = (1 - i % 2 * 0.002) * TB })
      assert.equal(0, brokers:run({}, 100).leader_changes)
    end
  end)

  it("need no copy if the balancing goals are off while all disks are enlarged", function()
    local brokers = settled({ 1, 1, 1, 2, 2, 2 }, "abcabc")
    local safety = { rebalance = veena.shipped("rebalance", { goals = { "constraints", "capacity", "sites" } }) }
    for i = 1, 6 do
      brokers:set("b" .. i, { capacity = (i <= 3 and 2 or 4) * TB })
      assert.same({}, brokers:run(safety, 900).moves)
    end
    assert.same({}, brokers:settle({}).moves)
  end)
end)
