-- Optional rules and custom goals, in placement, the rebalance and failover.

local veena = require "veena.spec"

local GB = 1e9
local FIRST_SEED = tonumber(os.getenv("SEED")) or 1
local SEEDS = os.getenv("SCALE") == "full" and 20 or 2

local function with(placement, rebalance)
  return { placement = veena.shipped("placement", placement), rebalance = veena.shipped("rebalance", rebalance) }
end

-- An id such as "ax1" names the member's zone and rack.
local function fleet(ids, topics)
  local members = {}
  for id in ids:gmatch("%S+") do
    members[#members + 1] = { id = id, tags = { zone = id:sub(1, 1), rack = id:sub(2, 2) } }
  end
  return veena.cluster{ members = members, topics = topics, settings = { max_moves = 32 } }
end

local function place(policies, c)
  return (veena.settle({ placement = policies.placement }, c))
end

local function settle(policies, c, scenario)
  local report, final = veena.simulate(policies, c, scenario)
  assert(report.converged and not next(report.refused), report.reason)
  return final, report
end

local function count(c, matches)
  local n = 0
  for topic in c:topics() do
    for _, a in ipairs(c:assignments(topic.name)) do
      n = n + (matches(a) and 1 or 0)
    end
  end
  return n
end

-- Gives each partition the numbers that `stats_of` returns.
local function with_load(c, stats_of)
  local d = veena.json(veena.describe(c))
  for i, a in ipairs(d.assignments) do
    a.stats = stats_of(a, i)
  end
  return veena.cluster(d)
end

local function gap(c, metric, only_led)
  local brokers, least, most, sum = veena.brokers(c), math.huge, 0, 0
  for _, m in ipairs(c:members()) do
    local load = brokers:load(m.id, metric, only_led)
    least, most, sum = math.min(least, load), math.max(most, load), sum + load
  end
  return (most - least) / (sum / #c:members())
end

describe("subsite_tags", function()
  local policies = with{ site_tag = "zone", subsite_tags = "rack" }
  local c = fleet("ax1 ax2 ax3 ay1 ay2 ay3 bx1 bx2 bx3 by1 by2 by3", { { name = "t", partitions = 60, replicas = 3 } })

  local function is_crowded(a)
    local zones, racks, n = {}, {}, 0
    for _, r in ipairs(a.replicas) do
      n = n + (zones[r.id:sub(1, 1)] and 0 or 1) + (racks[r.id:sub(1, 2)] and 0 or 1)
      zones[r.id:sub(1, 1)], racks[r.id:sub(1, 2)] = true, true
    end
    return n < 2 + 3
  end

  it("are obeyed by placement, so that nothing moves after a create", function()
    local placed = place(policies, c)
    assert.equal(0, count(placed, is_crowded))
    assert.same({}, select(2, settle(policies, placed)).moves)
  end)

  it("are restored by the rebalance, and kept in a drain", function()
    local before = place(with{ site_tag = "zone" }, c)
    assert(count(before, is_crowded) > 0)
    local after, report = settle(policies, before)
    assert.same({ 0, "balanced" }, { count(after, is_crowded), report.reason })
    assert.equal(0, count(settle(policies, after, { drain = { "ax1" } }), is_crowded))
  end)
end)

describe("leader_site", function()
  local policies = with{ site_tag = "zone", leader_site = "b" }
  local c = fleet("a1 a2 b1 b2 c1 c2", { { name = "two", partitions = 24, replicas = 2 },
    { name = "three", partitions = 12, replicas = 3, labels = { home = "c" } }, { name = "single", partitions = 6 } })

  local function is_away(a)
    return a.replicas and a.owner_id:sub(1, 1) ~= "b"
  end

  it("pins leaders in placement and in the rebalance, and evens them out within the site", function()
    for _, view in ipairs{ place(policies, c), (settle(policies, place(with{ site_tag = "zone" }, c))) } do
      assert.same({ 0, 18, 18 }, { count(view, is_away), view:counts("b1").leads, view:counts("b2").leads })
    end
    assert.same({}, select(2, settle(policies, place(policies, c))).moves)
  end)

  it("follows a topic's label", function()
    local labelled = with{ site_tag = "zone", leader_site_label = "home" }
    for _, view in ipairs{ place(labelled, c), (settle(labelled, place(with{ site_tag = "zone" }, c))) } do
      assert.equal(12, count(view, function(a) return a.topic == "three" and a.owner_id:sub(1, 1) == "c" end))
    end
  end)

  it("decides a failover, but never outranks safety", function()
    local function elect(in_sync)
      local view = veena.cluster{ topics = { { name = "t", partitions = 1, replicas = 3 } },
        members = { { id = "a", tags = { zone = "a" } }, { id = "b1", tags = { zone = "b" } },
          { id = "b2", tags = { zone = "b" } } },
        assignments = { { topic = "t", partition = 0, owner_id = "b1",
          replicas = { { id = "b1" }, { id = "a" }, { id = "b2", in_sync = in_sync } } } } }
      return veena.try(veena.shipped("failover"), view:after{ dead = { "b1" }, seconds = 60 },
        { assignment = "t/0", placement = policies.placement }).intents[1].leader
    end
    assert.same({ "b2", "a" }, { elect(true), elect(false) })
  end)

  it("chooses the successor of a leader in maintenance", function()
    local view = veena.cluster{ topics = { { name = "t", partitions = 1, replicas = 3 } },
      members = { { id = "a", tags = { zone = "a" } }, { id = "b2", tags = { zone = "b" } },
        { id = "b1", tags = { zone = "b" }, maintenance = { reason = "upgrade" } } },
      assignments = { { topic = "t", partition = 0, owner_id = "b1",
        replicas = { { id = "b1" }, { id = "a" }, { id = "b2" } } } } }
    local r = veena.try(veena.shipped("failover"), view, { assignment = "t/0", placement = policies.placement })
    assert.same({ "b2", "b1 is in maintenance" }, { r.intents[1].leader, r.reason })
  end)

  it("serves from elsewhere while the site is down, and returns", function()
    local down, report = settle(policies, place(policies, c), { fail = { "zone=b" } })
    assert.same({ 36, 2 }, { count(down, is_away), report.after.offline })
    assert.equal(0, count(settle(policies, down:after{ alive = { "b1", "b2" } }), is_away))
  end)

  it("warns about a site that does not exist", function()
    local r = veena.try(veena.shipped("placement", { leader_site = "z" }), c, { topic = "two" })
    assert.same({ 24, { "leader_site: no member has the tag rack=z" } }, { #r.intents, r.warnings })
  end)
end)

describe("max_per_broker", function()
  local function most(c, topic)
    local n = 0
    for _, held in pairs(c:holders(topic)) do
      n = math.max(n, held)
    end
    return n
  end

  it("leaves partitions unplaced rather than exceed the limit, until a broker joins", function()
    local policies = with{ max_per_broker = 2 }
    local c = place(policies, fleet("a1 b2 c3", { { name = "t", partitions = 8 } }))
    assert.same({ 2, 2 }, { most(c, "t"), veena.score(c).unplaced })
    c = place(policies, c:with{ members = { "d" } })
    assert.same({ 2, 0 }, { most(c, "t"), veena.score(c).unplaced })
    local _, report = settle(policies, c, { drain = { "d" } })
    assert.matches("d is draining.*blocked by max_per_broker", report.reason)
  end)

  it("is restored by the rebalance, from a label", function()
    local rows = {}
    for p = 0, 7 do
      rows[#rows + 1] = { topic = "hot", partition = p, owner_id = p < 3 and "a" or p < 6 and "b" or "c" }
      rows[#rows + 1] = { topic = "cold", partition = p, owner_id = ("ddddccab"):sub(p + 1, p + 1) }
    end
    local c = veena.cluster{ members = { "a", "b", "c", "d" }, assignments = rows,
      topics = { { name = "hot", partitions = 8, labels = { limit = "2" } }, { name = "cold", partitions = 8 } } }
    assert.equal(2, most(settle(with{ max_per_broker_label = "limit" }, c), "hot"))
  end)
end)

describe("keep_apart", function()
  local policies = with{ site_tag = "zone", keep_apart = { { "orders", "backup.*" } } }
  local topics = { { name = "orders", partitions = 12, replicas = 3 }, { name = "other", partitions = 12 },
    { name = "backup.1", partitions = 6, replicas = 2 }, { name = "backup.2", partitions = 6 } }

  local function assert_apart(c)
    for id in pairs(c:holders("orders")) do
      assert(not c:holders("backup.1")[id] and not c:holders("backup.2")[id], id)
    end
    local score = veena.score(c, { site_tag = "zone" })
    assert.same({ 0, 0, 0 }, { score.unplaced, score.under_replicated, score.site_violations })
  end

  it("leaves brokers in every site for a topic that is created later, and shares out new ones", function()
    local c = place(policies, fleet("a1 a2 b1 b2 c1 c2", { topics[1] }))
    c = place(policies, c:with{ topics = { table.unpack(topics, 2) } })
    assert_apart(c)
    assert_apart(settle(policies, c, { add = 6 }))
  end)

  it("separates topics that share every broker", function()
    assert_apart(settle(policies, place(with{ site_tag = "zone" }, fleet("a1 a2 b1 b2 c1 c2", topics))))
  end)

  it("gives each topic brokers in every rack", function()
    local nested = with{ site_tag = "zone", subsite_tags = "rack", keep_apart = { { "orders", "backup.*" } } }
    for partitions = 3, 6 do
      local c = fleet("ax1 ax2 ay1 ay2 bx1 bx2 by1 by2", { { name = "orders", partitions = partitions, replicas = 3 },
        { name = "backup.1", partitions = 4, replicas = 2 } })
      local final, report = settle(nested, place(with{ site_tag = "zone" }, c))
      assert_apart(final)
      assert.not_matches("goal sites:rack", report.reason)
    end
  end)

  it("blocks a drain that would leave too few brokers for both topics", function()
    local c = place(policies, fleet("a1 a2 a3 b1 b2", { topics[1], topics[3] }))
    for id in pairs(c:holders("backup.1")) do
      local final, report = settle(policies, c, { drain = { id } })
      assert.matches(id .. " is draining.*blocked by keep_apart", report.reason)
      for holder in pairs(final:holders("orders")) do
        assert.is_nil(final:holders("backup.1")[holder])
      end
    end
  end)

  it("gives a topic at least as many brokers as it has replicas", function()
    local c = place(policies, fleet("a1 b1 c1 d1", { topics[1], topics[4] }))
    assert.same({ 0, 0 }, { veena.score(c).unplaced, veena.score(c).under_replicated })
  end)
end)

describe("extra_metrics", function()
  it("evens out disk and CPU together, and comes to rest", function()
    for seed = FIRST_SEED, FIRST_SEED + SEEDS - 1 do
      math.randomseed(seed)
      local c = fleet("a1 a2 b1 b2 c1 c2", { { name = "t", partitions = 90, replicas = seed % 2 + 1 } })
      c = with_load(place(with(), c), function(a)
        return { bytes = math.random(20) * GB, cpu = math.random(10) * (a.owner_id == "a1" and 4 or 1) }
      end)
      assert(gap(settle(with(), c), "cpu") > 0.2)
      local after, report = settle(with(nil, { extra_metrics = "cpu" }), c)
      assert(gap(after, "cpu") <= 0.1 and gap(after, "bytes") <= 0.1, seed .. ": " .. report.reason)
      assert(#report.moves < 60, #report.moves)
    end
  end)
end)

describe("leader_metric", function()
  local policies = with{ leader_metric = "rate" }

  local function hot_leaders(seed)
    math.randomseed(seed)
    return with_load(place(with(), fleet("ax ax2 by by2 cz cz2", { { name = "t", partitions = 72, replicas = 3 } })),
      function(a) return { bytes = GB, rate = math.random(100) * (a.owner_id == "ax" and 3 or 1) } end)
  end

  it("evens out leader load without copying data", function()
    for seed = FIRST_SEED, FIRST_SEED + SEEDS - 1 do
      local after, report = settle(policies, hot_leaders(seed))
      assert(gap(after, "rate", true) <= 0.1, seed .. ": " .. report.reason)
      assert.same({ {}, "balanced" }, { report.moves, report.reason })
    end
  end)

  it("rests under noise #extended", function()
    local brokers = veena.brokers(hot_leaders(1), { noise = 0.1 })
    assert.is_true(brokers:settle(policies, { limit_s = 3600 }).converged)
    assert(brokers:run(policies, 1800).leader_changes <= 5)
  end)

  it("fails over to the replica with the least load", function()
    local function row(p, owner, rate)
      return { topic = "t", partition = p, owner_id = owner, stats = { rate = rate },
        replicas = { { id = "a" }, { id = "b" }, { id = "c" } } }
    end
    local c = veena.cluster{ members = { "a", "b", "c" }, topics = { { name = "t", partitions = 4, replicas = 3 } },
      assignments = { row(0, "a", 50), row(1, "b", 900), row(2, "c", 1), row(3, "c", 1) } }
    assert.equal("c", veena.try(veena.shipped("failover"), c:after{ dead = { "a" }, seconds = 60 },
      { assignment = "t/0", placement = policies.placement }).intents[1].leader)
  end)
end)

describe("an unknown metric", function()
  local c = with_load(place(with(), fleet("a1 b1", { { name = "t", partitions = 4, replicas = 2 } })),
    function() return { bytes = GB, idle = 0 } end)

  it("is a warning and the plan's reason", function()
    for _, policies in ipairs{ with(nil, { metric = "byte" }), with(nil, { extra_metrics = "idle,byte" }),
      with{ leader_metric = "byte" } } do
      local r = veena.try(policies.rebalance, c, { placement = policies.placement })
      assert.equal(1, #r.warnings)
      assert.matches("no partition reports a number named 'byte'", r.warnings[1])
      assert.matches("blocked by an unknown metric", r.reason)
    end
  end)

  it("is not a further one that only workers report", function()
    local policy = veena.shipped("rebalance", { extra_metrics = "cpu,memory" })
    local r = veena.try(policy, c)
    assert.same({}, r.warnings)
    assert.not_matches("unknown metric", r.reason)
    assert.equal(1, #veena.try(veena.shipped("rebalance", { metric = "cpu" }), c).warnings)
    local workers = veena.cluster{ members = { { id = "w1", kind = "worker" } } }
    assert.matches("no shard of the group of the worker w1 reports a number named 'cpu'",
      veena.try(policy, workers).warnings[1])
  end)

  it("is not one that is reported as 0", function()
    assert.same({}, veena.try(veena.shipped("rebalance", { metric = "idle" }), c).warnings)
  end)
end)

describe("invalid rules", function()
  it("are rejected", function()
    for expected, params in pairs{ ["list of groups"] = { keep_apart = { "a", "b" } },
      ["at least two"] = { keep_apart = { { "a", "*b" } } }, ["0 to 999999"] = { max_per_broker = -1 },
      ["at most three"] = { subsite_tags = "a,b,c,d" } } do
      local _, fault = pcall(veena.params, veena.shipped("placement", params))
      assert.matches(expected, fault.message)
    end
  end)
end)

describe("placement", function()
  local function shares(members, topic, leader_for_s, params)
    local c = veena.cluster{ members = members, topics = { topic }, leader_for_s = leader_for_s }
    local held, list = place(with(params), c):holders(topic.name), {}
    for i, m in ipairs(members) do
      list[i] = held[m.id] or 0
    end
    return list
  end

  local function brokers(reported)
    local members = {}
    for i = 1, 4 do
      members[i] = { id = "b" .. i, features = { "load" }, status_since = 1,
        stats = i <= reported and { bytes = 0, capacity = GB } or nil }
    end
    return members
  end

  for name, params in pairs{ ["by default"] = false, ["under rules"] = { max_per_broker = 100 } } do
    it("uses a broker without a report last, " .. name, function()
      assert.same({ 4, 4, 4, 0 }, shares(brokers(3), { name = "t", partitions = 12 }, nil, params or nil))
      assert.same({ 12, 0, 0, 0 }, shares(brokers(1), { name = "t", partitions = 12 }, nil, params or nil))
      local replicated = { name = "t", partitions = 20, replicas = 3 }
      assert.same({ 20, 20, 10, 10 }, shares(brokers(2), replicated, nil, params or nil))
    end)

    it("does not give a whole topic to the first broker that reports, " .. name, function()
      assert.same({ 3, 3, 3, 3 }, shares(brokers(1), { name = "t", partitions = 12 }, 10, params or nil))
    end)
  end

  it("spreads a small topic although a weighted member is empty", function()
    local members = {}
    for i = 1, 6 do
      members[i] = { id = "b" .. i, tags = { size = i % 2 == 0 and "2" or "3" } }
    end
    local policies = with{ weight_tag = "size" }
    local c = place(policies, veena.cluster{ members = members, topics = { { name = "old", partitions = 60 } } })
    c = place(policies, c:with{ members = { "new" }, topics = { { name = "t", partitions = 3 } } })
    assert.equal(1, c:holders("t").new)
  end)
end)
