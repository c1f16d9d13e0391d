-- The shipped placement and rebalance with load reports and partition history.

local veena = require "veena.spec"

local NOW, GIB = 1700000000, 1 << 30

-- `sizes` lists each member's partitions, in GiB. Disks have 1,000 GiB.
local function describe_cluster(sizes, metric)
  local d = { now = NOW, members = {}, assignments = {} }
  for i, list in ipairs(sizes) do
    local m = { id = "m" .. i, stats = { bytes = (list.other or 0) * GIB, capacity = (list.capacity or 1000) * GIB } }
    for _, gib in ipairs(list) do
      m.stats.bytes = m.stats.bytes + gib * GIB
      table.insert(d.assignments, { topic = "t", partition = #d.assignments, owner_id = m.id,
        stats = { [metric or "bytes"] = gib * GIB } })
    end
    d.members[i] = m
  end
  d.topics = { { name = "t", partitions = #d.assignments } }
  return d
end

local function cluster(sizes, metric)
  return veena.cluster(describe_cluster(sizes, metric))
end

local function try(c, params)
  return veena.try(veena.shipped("rebalance", params), c)
end

-- Returns each member's load in GiB after settling, and the number of moves.
local function settle(c, params)
  local view, _, moves = veena.settle({ rebalance = veena.shipped("rebalance", params) }, c, { passes = 200 })
  local loads = {}
  for _, a in ipairs(view:assignments("t")) do
    for _, r in ipairs(a.replicas or { { id = a.owner_id } }) do
      local i = tonumber(r.id:sub(2))
      loads[i] = (loads[i] or 0) + a.stats[params and params.metric or "bytes"] / GIB
    end
  end
  return loads, #moves
end

describe("the balancer with load reports", function()
  it("evens out bytes before counts", function()
    assert.same({ 102, 102 }, (settle(cluster{ { 50, 50, 50, 50 }, { 1, 1, 1, 1 } })))
    assert.same({ { 100, 100 }, 0 }, { settle(cluster{ { 100 }, { 20, 20, 20, 20, 20 } }) })
  end)

  it("fills disks in proportion to their capacity", function()
    assert.same({ 100, 300 }, (settle(cluster{ { 50, 50, 50, 50 }, { 50, 50, 50, 50, capacity = 3000 } })))
  end)

  it("keeps that proportion when a member has not reported its disk", function()
    for missing = 1, 4 do
      local large = { 50, 50, 50, 50, capacity = 4000 }
      local d = describe_cluster{ { 50 }, { 50 }, large, large }
      d.members[missing].stats = nil
      assert.equal("balanced", try(veena.cluster(d)).reason)
    end
    local d = describe_cluster{ { 50, 50, 50, 50 }, {} }
    d.members[2].stats = nil
    assert.same({ 100, 100 }, (settle(veena.cluster(d))))
  end)

  it("spreads hot partitions", function()
    assert.same({ 91, 91 }, (settle(cluster({ { 90, 90 }, { 1, 1 } }, "rate"), { metric = "rate" })))
  end)

  it("places nothing on a full disk, unless all are full", function()
    for other, expected in pairs{ [0] = 0, [900] = 2 } do
      local c = cluster{ { other = 900 }, { 1, other = other } }:with{ topics = { { name = "new", partitions = 4 } } }
      assert.equal(expected, veena.settle({ placement = veena.shipped("placement") }, c):load("m1"))
    end
  end)

  it("relieves a full disk, and does not refill it", function()
    assert.same({ { 40, 200 }, 2 }, { settle(cluster{ { 40, 40, 40, other = 800 }, { 40, 40, 40 } }) })
  end)

  it("does not drain onto a full disk, and says so", function()
    local r = try(cluster{ { 100 }, { 800 } }:after{ draining = { "m1" } })
    assert.same({}, r.intents)
    assert.matches("m1 is draining.*blocked by capacity", r.reason)
  end)

  it("limits the bytes in flight", function()
    local c, params = cluster{ { 10, 10, 10, 10, 10, 10, 10, 10 }, {} }, { max_bytes = 25 * GIB }
    local intents = try(c, params).intents
    assert.equal(2, #intents)
    assert.same({}, try(c:apply(intents), params).intents)
    assert.equal(1, #try(c, { max_bytes = 1 }).intents)
    assert.equal(2, #try(c:after{ draining = { "m1" } }, params).intents)
  end)

  for unreported = 4, 10, 6 do
    it(("keeps both limits when %d of 10 sizes are unreported"):format(unreported), function()
      local d = describe_cluster{ { 100, 100, 100, 100 }, { 100, 100, 100, 100, 100, 100 } }
      for i = 1, unreported do
        d.assignments[i].stats = nil
      end
      local c = veena.cluster(d):after{ draining = { "m1" } }
      for moves, params in ipairs{ { max_bytes = 150 * GIB }, { max_bytes = 0 } } do
        local intents = try(c, params).intents
        assert.equal(moves, #intents)
        assert.same({}, try(c:apply(intents), params).intents)
      end
    end)
  end

  it("waits for the cool-down, except in a drain", function()
    local d, params = describe_cluster{ { 10, 10 }, {} }, { cooldown_s = 60 }
    d.assignments[1].moved_at, d.assignments[2].moved_at = NOW - 50, NOW - 50
    local c = veena.cluster(d)
    assert.matches("blocked by cooldown_s", try(c, params).reason)
    assert.equal(1, #try(c:after{ seconds = 10 }, params).intents)
    assert.equal(2, #try(c:after{ draining = { "m1" } }, params).intents)
  end)

  it("returns leadership to the preferred leader", function()
    local c = veena.cluster{ members = { "a", "b" }, topics = { { name = "t", partitions = 1, replicas = 2 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", preferred = "b",
        replicas = { { id = "a" }, { id = "b" } } } } }
    assert.same({}, try(c).intents)
    assert.equal("b", try(c, { leaders = "preferred" }).intents[1].leader)
  end)

  it("converges on random sizes", function()
    for seed = 1, os.getenv("SCALE") == "full" and 100 or 8 do
      math.randomseed(seed)
      local sizes = { {}, {}, {}, {}, {} }
      for _ = 1, 100 do
        table.insert(sizes[math.random(3)], math.random(4) == 1 and math.random(20) or 1)
      end
      local d = describe_cluster(sizes)
      for _, a in ipairs(seed % 2 == 0 and d.assignments or {}) do
        d.topics[1].replicas, a.replicas = 2, { { id = a.owner_id }, { id = "m4" } }
        d.members[4].stats.bytes = d.members[4].stats.bytes + a.stats.bytes
      end
      local loads = settle(veena.cluster(d))
      table.sort(loads)
      assert(loads[5] <= 1.12 * loads[1], seed .. ": " .. table.concat(loads, " "))
    end
  end)
end)

describe("a large cluster with even bytes and uneven counts", function()
  -- Odd members have 1,000 partitions of 3 GiB, and even ones 500 of 6 GiB. m1 also has empty ones.
  local function large(empty)
    local d = { now = NOW, members = {}, topics = {}, assignments = {} }
    for i = 1, 8 do
      local count = i % 2 == 1 and 1000 or 500
      d.members[i], d.topics[i] = { id = "m" .. i }, { name = "t" .. i, partitions = count + (i == 1 and empty or 0) }
      for p = 0, d.topics[i].partitions - 1 do
        table.insert(d.assignments, { topic = "t" .. i, partition = p, owner_id = "m" .. i,
          stats = { bytes = p < count and 3000 // count * GIB or 0 } })
      end
    end
    return veena.cluster(d)
  end
  local params = { tolerance = 0.001, goals = { "constraints", "load", "replicas" } }

  it("stops searching when every partition is too heavy to move", function()
    assert.equal("balanced", try(large(0), params).reason)
  end)

  it("finds the few that are light enough, without reading the others", function()
    local r = try(large(3), params)
    assert.equal(3, #r.intents)
    assert(r.instructions < 100000, r.instructions)
  end)
end)

describe("members with one huge partition and many tiny ones", function()
  it("do not keep the load goal searching", function()
    local sizes = {}
    for i = 1, 60 do
      sizes[i] = { i <= 10 and 500 or 100 }
      for k = 2, i <= 10 and 100 or 0 do
        sizes[i][k] = 0
      end
    end
    assert.matches("^blocked: .*partition sizes", try(cluster(sizes), { goals = { "constraints", "load" } }).reason)
  end)
end)
