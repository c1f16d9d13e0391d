-- The shipped rebalance with brokers whose reports are late, missing or noisy. FIGURES=1 prints the measurements.

local veena = require "veena.spec"

local FULL, GB = os.getenv("SCALE") == "full", 1e9

local function seeds(full_count, short_list)
  local all = {}
  for seed = 1, full_count do all[seed] = seed end
  return FULL and all or short_list
end

local function figure(text, ...)
  if os.getenv("FIGURES") then
    print("# " .. text:format(...))
  end
end

local function lognormal(sigma)
  return math.exp(sigma * math.sqrt(-2 * math.log(1 - math.random())) * math.cos(2 * math.pi * math.random()))
end

-- A cluster description. Members are b1, b2 and so on, and sizes are in GB.
local Layout = {}
Layout.__index = Layout

-- Each disk is a capacity, or { capacity, rack =, other = }.
local function layout(disks, settings)
  local l = setmetatable({ members = {}, topics = {}, assignments = {}, settings = settings }, Layout)
  for i, disk in ipairs(disks) do
    disk = type(disk) == "number" and { disk } or disk
    l.members[i] = { id = "b" .. i, kind = "broker", features = { "load" }, tags = { rack = disk.rack },
      stats = { bytes = (disk.other or 0) * GB, capacity = disk[1] * GB } }
  end
  return l
end

-- Adds a topic. `describe(p)` returns a partition's size, the numbers of its members, and optionally its rate.
function Layout:topic(partitions, describe, replicas)
  local topic = { name = "t" .. #self.topics + 1, partitions = partitions, replicas = replicas }
  for p = 0, partitions - 1 do
    local size, on, rate = describe(p)
    local a = { topic = topic.name, partition = p, owner_id = "b" .. on[1], stats = { bytes = size * GB, rate = rate } }
    topic.replicas = topic.replicas or on[2] and #on
    a.replicas = topic.replicas and {}
    for k, i in ipairs(on) do
      self.members[i].stats.bytes = self.members[i].stats.bytes + size * GB
      if a.replicas then
        a.replicas[k] = { id = "b" .. i }
      end
    end
    table.insert(self.assignments, a)
  end
  table.insert(self.topics, topic)
  return self
end

-- Adds a topic whose partitions all have one size and are on one member.
function Layout:fill(member, partitions, size)
  return self:topic(partitions, function() return size, { member } end)
end

function Layout:cluster()
  return veena.cluster{ members = self.members, topics = self.topics, assignments = self.assignments,
    settings = self.settings }
end

local function plan(c, params)
  return veena.try(veena.shipped("rebalance", params), c)
end

local function held(c, id)
  local n = c:counts(id)
  return n.owned - n.leads + n.replicas
end

-- Returns the difference between the fullest and the emptiest member, as a fraction of the mean.
local function gap(c, measure)
  local least, most, sum, members = math.huge, 0, 0, c:members()
  for _, m in ipairs(members) do
    local value = measure and measure(m.id) or m.stats.bytes
    least, most, sum = math.min(least, value), math.max(most, value), sum + value
  end
  return (most - least) * #members / sum
end

-- One replica in each of three racks, for members whose rack is their number mod 3.
local function across_racks(members)
  local on, first = {}, math.random(3)
  for k = 1, 3 do
    on[k] = 3 * math.random(0, members // 3 - 1) + (k + first) % 3 + 1
  end
  return on
end

local function racked_disks(count, capacity)
  local disks = {}
  for i = 1, count do
    disks[i] = { capacity, rack = "r" .. i % 3 }
  end
  return disks
end

describe("a broker that should report and does not", function()
  it("keeps its share, receives nothing, and is named", function()
    local b = veena.brokers(layout{ 1000, 4000, 4000 }:fill(1, 10, 70):fill(2, 50, 60):fill(3, 30, 60):cluster())
    b:set("b1", { mute = true })
    b:after{ leader = "n2", seconds = 400 }
    local r = b:settle()
    assert.same({ 10, 0 }, { held(b.cluster, "b1"), #r.overfills })
    assert.near(40, held(b.cluster, "b2"), 1)
    assert.equal("waiting: b1 has not reported its load", r.reason)
  end)

  it("is the last choice for a drain and for a missing replica", function()
    for _, case in ipairs{ { "b3", 1000, 1000, 1000 }, { "b2", 1000, 1000 } } do
      local l = layout{ table.unpack(case, 2) }:topic(1, function() return 10, { 1 } end, 2)
      l.members[2].stats = nil
      assert.equal(case[1], plan(l:cluster()).intents[1].to)
      l = layout{ table.unpack(case, 2) }:fill(1, 1, 10)
      l.members[2].stats = nil
      assert.equal(case[1], plan(l:cluster():after{ draining = { "b1" } }).intents[1].to)
    end
  end)

  it("does not take a drain for which the known disks have no space", function()
    local l = layout{ 1000, 1000, { 1000, other = 800 } }:fill(1, 1, 100)
    l.members[2].stats = nil
    assert.matches("^blocked: .*b1 is draining", plan(l:cluster():after{ draining = { "b1" } }).reason)
  end)

  it("is drained by the last known sizes of its partitions", function()
    local b = veena.brokers(layout{ 1000, 1000 }:fill(1, 1, 400):fill(2, 50, 10):cluster())
    b:set("b1", { mute = true })
    b:after{ seconds = 900 }
    b:after{ draining = { "b1" } }
    assert.matches("^blocked: .*b1 is draining.*capacity", plan(b.cluster).reason)
  end)

  it("is drained by the size that a move reveals, if the leader never saw one", function()
    local b = veena.brokers(layout{ 1000, 1000 }:fill(1, 1, 400):fill(2, 50, 10):cluster())
    b:set("b1", { mute = true })
    b:after{ leader = "n2", draining = { "b1" } }
    local r = b:settle(nil, { limit_s = 3 * 3600 })
    assert.same({ {}, 1 }, { r.overfills, r.aborts })
    assert.matches("^blocked: .*b1 is draining.*capacity", r.reason)
  end)

  it("is still limited by its expired report", function()
    local b = veena.brokers(layout{ 1000, 1000 }:fill(1, 4, 100):fill(2, 6, 100):cluster())
    b:after{ seconds = 30 }
    b:set("b2", { mute = true })
    b:after{ seconds = 400, draining = { "b1" } }
    local r = b:settle()
    assert.same({ 2, 0 }, { #r.moves, #r.overfills })
  end)
end)

describe("moves in flight", function()
  it("are aborted as far as a new report leaves no space for them", function()
    local c = layout{ 1000, 1000 }:fill(1, 8, 100):cluster()
    c = c:apply(plan(c).intents)
    assert.equal(4, #c:moves())
    c = c:report{ { member = "b2", stats = { bytes = 600 * GB, capacity = 1000 * GB } } }
    local intents = plan(c).intents
    assert.same({ 2, true, "the disk of b2 would be 90% full" }, { #intents, intents[1].abort, intents[1].reason })
  end)

  it("are not aborted for the space that they have filled themselves, even without progress reports", function()
    local c = layout{ 1000, { 1000, other = 400 } }:fill(1, 1, 400):cluster():after{ draining = { "b1" } }
    c = c:apply(plan(c).intents)
    for bytes = 400, 800, 100 do
      c = c:report{ { member = "b2", stats = { bytes = bytes * GB, capacity = 1000 * GB } } }
      assert.same({}, plan(c).intents)
    end
  end)

  it("are not aborted for what their progress reports show as copied", function()
    local c = layout{ 1000, { 1000, other = 400 } }:fill(1, 1, 400):cluster():after{ draining = { "b1" } }
    c = c:apply(plan(c).intents):report{ { member = "b2", stats = { bytes = 700 * GB, capacity = 1000 * GB } },
      { topic = "t1", partition = 0, progress = { copied_bytes = 300 * GB, total_bytes = 400 * GB } } }
    assert.same({}, plan(c).intents)
  end)
end)

describe("a new replica that is nearly complete", function()
  it("is not aborted for its own bytes by a Raft leader that has not seen the disk grow", function()
    local l = layout{ { 1000, other = 500 }, { 1000, other = 540 }, { 1000, other = 685 } }
    l:topic(1, function() return 300, { 1, 2 } end)
    local coming = { id = "b3", coming = true, in_sync = false, replaces = "b2", copied = 0.95 }
    table.insert(l.assignments[1].replicas, coming)
    assert.same({}, plan(l:cluster()).intents)
    coming.copied = 0.05
    assert.matches("the disk of b3 would be 97%% full", plan(l:cluster()).intents[1].reason)
  end)
end)

describe("the repair of a dead broker", function()
  ---Returns the minutes from the start of the repair to its end.
  ---@type fun(count: integer, is_replaced: boolean): integer
  local function time_repair(count, is_replaced)
    local l = layout(racked_disks(count, 2000)):topic(8 * count, function(p)
      local turn = p // count
      return 10, { p % count + 1, (p + 1 + 3 * turn) % count + 1, (p + 2 + 6 * turn) % count + 1 }
    end)
    local policies = { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 300 }) }
    local t = veena.timeline(policies, l:cluster(), { brokers = {} }):advance(60):silence("b1"):advance(90)
    if is_replaced then
      t:with{ members = { { id = "new", tags = { rack = "r1" }, stats = { bytes = 0, capacity = 2000 * GB } } } }
    end
    t:advance(210)
    local minutes = 0
    while minutes < 60 and veena.score(t.cluster).under_replicated > 0 do
      t:advance(60)
      minutes = minutes + 1
    end
    return minutes
  end

  for _, count in ipairs{ 6, 9, 18 } do
    it(("is not slowed by an empty replacement among %d brokers"):format(count), function()
      local alone = time_repair(count, false)
      local replaced = time_repair(count, true)
      figure("minutes of a repair among %d brokers: %d, and %d with a replacement", count, alone, replaced)
      assert(alone > 0 and alone < 60 and replaced <= alone, alone .. " " .. replaced)
    end)
  end
end)

describe("a move whose target reports its progress without a total", function()
  local function report(c, used, copied, phase)
    return c:report{ { member = "b2", stats = { bytes = used * GB, capacity = 1000 * GB } }, { topic = "t1",
      partition = 0, progress = { phase = phase, copied_bytes = copied * GB, total_bytes = copied * GB } } }
  end

  it("is aborted if the rest does not fit, but not once it is complete", function()
    local c = layout{ 1000, { 1000, other = 400 } }:fill(1, 1, 400):cluster():after{ draining = { "b1" } }
    c = report(c:apply(plan(c).intents), 400, 0)
    assert.same({}, plan(report(c, 700, 300)).intents)
    assert.is_true(plan(report(c, 900, 10)).intents[1].abort)
    assert.same({}, plan(report(c, 900, 400)).intents)
    assert.same({}, plan(report(c, 900, 390, "frozen")).intents)
  end)
end)

describe("a new Raft leader", function()
  it("starts no drain before it has the reports, but repairs at once", function()
    local l = layout{ 1000, { 1000, other = 800 }, 1000 }:fill(1, 4, 100):topic(1, function() return 1, { 3 } end, 2)
    local b = veena.brokers(l:cluster(), { copy_rate = 50 * GB })
    b:after{ leader = "n2", draining = { "b1" } }
    local intents = plan(b.cluster).intents
    assert.same({ 1, "t2" }, { #intents, intents[1].topic })
    local r = b:settle()
    assert.same({ {}, 0, 0 }, { r.overfills, r.aborts, held(b.cluster, "b1") })
  end)

  it("relieves a disk at most once more, although it does not know what is about to be freed", function()
    local b = veena.brokers(layout{ { 1000, other = 500 }, 1000 }:fill(1, 40, 10):fill(2, 40, 10):cluster(),
      { copy_rate = 50 * GB })
    local policies = { rebalance = veena.shipped("rebalance", { goals = { "constraints", "capacity" } }) }
    assert.equal(5, #b:run(policies, 120).moves)
    b:after{ leader = "n2" }
    local r = b:settle(policies)
    assert.same({ 5, {}, "balanced" }, { #r.moves, r.overfills, r.reason })
  end)
end)

describe("a full disk", function()
  it("takes no more moves to relieve when its broker keeps departed data", function()
    local moves = {}
    for i, keep_s in ipairs{ 0, 600 } do
      local l = layout{ 1000, 1000, 1000, 1000, 1000, 1000 }
      l:topic(360, function(p) return p % 6 == 0 and 14.5 or 12, { p % 6 + 1 } end)
      local r = veena.brokers(l:cluster(), { keep_s = keep_s, copy_rate = 1e9 }):settle()
      assert(r.converged, r.reason)
      moves[i] = #r.moves
    end
    figure("moves to relieve a full broker: %d with kept data, %d without", moves[2], moves[1])
    assert(moves[1] > 0 and moves[2] <= 1.2 * moves[1], table.concat(moves, " "))
  end)

  it("is relieved of other data once, although its report is stale", function()
    local b = veena.brokers(layout{ { 1000, other = 800 }, 1000 }:fill(1, 3, 40):fill(2, 3, 40):cluster(),
      { report_s = 60, copy_rate = math.huge })
    assert.equal(2, #b:settle().moves)
    assert.near(0.84, b:disk("b1"), 1e-6)
  end)

  it("outranks rack diversity", function()
    local disks = { [9] = { 1000, rack = "c" } }
    for i = 1, 8 do
      disks[i] = { 1000, rack = i <= 4 and "a" or "b" }
    end
    local l = layout(disks):topic(100, function(p)
      return 13, { p % 4 + 1, p // 4 % 4 + 5, p < 76 and 9 or (p + 1) % 4 + 1 }
    end)
    local r, c = veena.simulate({}, l:cluster())
    assert.near(0.83, c:member("b9").stats.bytes / 1e12, 0.02)
    assert.matches("^blocked: .*goal sites, blocked by capacity.*goal load", r.reason)
  end)

  it("takes a missing replica that fits, if no other disk can", function()
    for _, case in ipairs{ { 1, 860, "b3" }, { 1, 500, "b3" }, { 130, 860 } } do
      local l = layout{ 1000, { 1000, other = 990 }, { 1000, other = case[2] } }
      local intent = plan(l:topic(1, function() return case[1], { 1 } end, 2):cluster()).intents[1]
      assert.equal(case[3], intent and intent.to)
    end
  end)
end)

describe("new and small topics", function()
  it("stay spread on disks of different sizes", function()
    local l = layout{ 1000, 1000, 1000, 2000, 2000, 2000 }
    for member = 1, 6 do
      l:fill(member, member <= 3 and 14 or 28, 30)
    end
    l:topic(24, function(p) return 0, { p % 6 + 1 } end)
    for member = 1, 6 do
      l:fill(member, 1, 0.001)
    end
    local r = plan(l:cluster())
    assert.same({ {}, "balanced" }, { r.intents, r.reason })
  end)
end)

describe("a steady fleet with noisy reports", function()
  local policies = { rebalance = veena.shipped("rebalance", { metric = "rate" }) }

  local function noisy_fleet(seed, topics)
    math.randomseed(seed)
    local l = layout(racked_disks(6, 4000))
    for _ = 1, topics do
      l:topic(6, function(p) return 300 / topics * lognormal(0.6), { p + 1 }, 1000 * lognormal(0.6) end)
    end
    return veena.brokers(l:cluster(), { seed = seed, noise = 0.1, size_noise = 0.02, copy_rate = 5 * GB, keep_s = 0 })
  end

  for seed = 1, FULL and 30 or 1 do
    it("comes to rest, and still corrects a doubled load, seed " .. seed, function()
      math.randomseed(seed)
      local l, ranks = layout{ 1000, 1000, 1000, 1000, 1000, 1000 }, {}
      for rank = 1, 120 do
        table.insert(ranks, math.random(rank), rank)
      end
      for _ = 1, 10 do
        l:topic(12, function(p) return 5, { p % 6 + 1 }, 1e6 * table.remove(ranks) ^ -0.9 end)
      end
      local b = veena.brokers(l:cluster(), { seed = seed, noise = 0.1 })
      local function rate(id) return b:load(id, "rate") end
      b:run(policies, 1800)
      local moves = #b:run(policies, 3600).moves
      figure("moves in an hour with 10%% noise: %d", moves)
      assert(moves <= 5, moves)
      local busiest = "b1"
      for _, m in ipairs(b.cluster:members()) do
        busiest = held(b.cluster, m.id) > held(b.cluster, busiest) and m.id or busiest
      end
      for a in b.cluster:owned(busiest) do
        b:set_load(a.topic, a.partition, { rate = 2 * a.smoothed.rate })
      end
      assert(gap(b.cluster, rate) > 0.5)
      b:run(policies, 900)
      assert(gap(b.cluster, rate) < 0.2, gap(b.cluster, rate))
    end)
  end

  for name, params in pairs{ metric = { metric = "rate" }, extra_metrics = { extra_metrics = "rate" } } do
    for seed = 1, FULL and 10 or 1 do
      it(("stays at rest after an election, with %s, seed %d"):format(name, seed), function()
        local b, rebalance = noisy_fleet(seed, 8), { rebalance = veena.shipped("rebalance", params) }
        b:settle(rebalance, { limit_s = 1800, quiet_s = 1800 })
        b:after{ leader = "n2" }
        assert(#b:settle(rebalance, { limit_s = 900, quiet_s = 900 }).moves <= 5)
      end)
    end
  end

  for _, seed in ipairs(seeds(30, { 5, 6, 13, 14, 15 })) do
    local tag = seed == 5 and "" or " #extended"
    it("comes to rest although its partitions are too large to even it out, seed " .. seed .. tag, function()
      local b = noisy_fleet(seed, 3)
      b:settle(nil, { limit_s = 1800, quiet_s = 1800 })
      assert(#b:settle(nil, { limit_s = 3600, quiet_s = 3600 }).moves <= 5)
    end)
  end

  it("starts above the tolerance, and stops at half of it", function()
    local params = { goals = { "constraints", "load" } }
    assert.equal("balanced", plan(layout{ 1000, 1000 }:fill(1, 104, 1):fill(2, 96, 1):cluster(), params).reason)
    local r = veena.simulate({ rebalance = veena.shipped("rebalance", params) },
      layout({ 1000, 1000 }, { max_moves = 1 }):fill(1, 106, 1):fill(2, 94, 1):cluster())
    assert.equal(4, #r.moves)
  end)
end)

describe("the final reason", function()
  it("is balanced after an exchange, and otherwise names the obstacle", function()
    local l = layout{ 1000, 1000 }:fill(1, 2, 240):fill(2, 2, 160)
    local r, c = veena.simulate({}, l:cluster())
    assert.same({ 2, "balanced", 0 }, { #r.moves, r.reason, gap(c) })
    assert.matches("^blocked: .*by max_bytes", plan(l:cluster(), { max_bytes = 300 << 30 }).reason)
    l.settings = { max_moves = 1 }
    assert.matches("^blocked: .*by max_moves", plan(l:cluster()).reason)
    l = layout{ 1000, 1000 }:fill(1, 2, 9):fill(2, 1, 9)
    assert.matches("^blocked: .*by partition sizes", plan(l:cluster()).reason)
    l = layout{ { 1000, rack = "a" }, { 1000, rack = "b" }, { 1000, rack = "b" } }
    assert.matches("^blocked: .*goal load, blocked by sites",
      plan(l:topic(40, function(p) return 10, { 1, 2 + p % 2 } end):cluster(), { leaders = "off" }).reason)
  end)

  it("is true for coarse fleets, nearly all of which end within the tolerance #extended", function()
    local count, above = FULL and 600 or 60, 0
    for seed = 1, count do
      math.randomseed(seed)
      local n = math.random(4, 10)
      local l = layout(racked_disks(n, 4000))
      for t = 1, n do
        l:topic(6, function(p) return 100 * lognormal(0.6), { (6 * t + p) % n + 1 } end)
      end
      local r, c = veena.simulate({}, l:cluster(), { passes = 100 })
      above = above + (gap(c) > 0.1 and 1 or 0)
      assert.matches(gap(c) > 0.1 and "^blocked: .*goal load" or "^balanced", r.reason)
    end
    figure("coarse fleets above the tolerance: %d of %d", above, count)
    assert(above <= count / 20, above)
  end)

  it("is blocked, not searching, when a failed rack leaves every partition degraded", function()
    local l = layout{ 1000, 1000, 1000 }
    for _ = 1, 70 do
      l:topic(100, function() return 0, { 1, 2, 3 } end)
    end
    l.members[3].status = "dead"
    assert.matches("^blocked: .*degraded partitions", plan(l:cluster()).reason)
  end)
end)

describe("a growing fleet with sizes", function()
  local sizes = { { brokers = 30, topics = 600, passes = 28, moves = 2470 } }
  if FULL then
    table.insert(sizes, { brokers = 99, topics = 8334 })
    table.insert(sizes, { brokers = 969, topics = 8334, passes = 200, moves = 29000 })
  end
  for _, size in ipairs(sizes) do
    local brokers, topics = size.brokers, size.topics
    it(("converges with %d partitions on %d brokers #extended"):format(12 * topics, brokers), function()
      math.randomseed(1)
      local l = layout(racked_disks(brokers, 16000), { max_moves = 1000 })
      for _ = 1, topics do
        local mean = 0.9 * lognormal(1.5)
        l:topic(12, function() return mean * (0.8 + 0.4 * math.random()), across_racks(brokers) end)
      end
      local r, c = veena.simulate({}, l:cluster(), { add = 3 * (1 + brokers // 100) })
      figure("%d partitions on %d brokers: %d passes, %d moves, gap %.3f", 12 * topics, #c:members(), r.passes,
        #r.moves, gap(c))
      assert.same({ true, "balanced" }, { r.converged, r.reason })
      assert(gap(c) <= 0.1)
      if size.passes then
        assert(r.passes <= size.passes, r.passes .. " passes")
        assert(#r.moves <= size.moves, #r.moves .. " moves")
      end
    end)
  end
end)

describe("random fleets with unreliable brokers", function()
  -- In seeds 38 and 115, a report from before the election hides the last copies.
  for _, seed in ipairs(seeds(200, { 1, 2, 38, 115 })) do
    it("overfill no disk and come to rest, seed " .. seed .. (seed == 38 and "" or " #extended"), function()
      math.randomseed(seed)
      local random, n = math.random, 3 * math.random(2, 3)
      local l, is_replicated = layout(racked_disks(n, 1), { max_moves = random(2, 16) }), seed % 2 == 0
      for _ = 1, n do
        l:topic(8, function() return 20 * lognormal(0.7), is_replicated and across_racks(n) or { random(n) } end)
      end
      for _, m in ipairs(l.members) do
        m.stats.bytes = m.stats.bytes + (random(2) == 1 and random(200) * GB or 0)
        m.stats.capacity = (m.stats.bytes + 10 * GB) / (0.35 + 0.57 * random())
      end
      local b = veena.brokers(l:cluster(), { seed = seed, late_s = 60, loss = 0.2, size_noise = 0.02, growth = 0.002,
        copy_rate = 1e8 * 10 ^ random(0, 2), report_s = random(10, 60) })
      b:after{ seconds = 120 }
      local mute = "b" .. random(n)
      for _, step in ipairs{
        function() end,
        function() b:set(mute, { mute = true }) end,
        function() b:after{ draining = { "b" .. random(n) } } end,
        function() b:set(mute, { mute = false }) end,
        function()
          b:after{ draining = { "b" .. random(n) } }
          assert.same({}, b:run(nil, random(10, 120)).overfills)
          b:after{ leader = "n2" }
        end,
      } do
        step()
        local r = b:settle(nil, { limit_s = 12 * 3600 })
        assert.same({}, r.overfills)
        assert(r.converged, r.reason)
      end
    end)
  end
end)
