-- The realistic brokers of the test kit.

local veena = require "veena.spec"

local GB = 1e9
local IDLE = { rebalance = veena.policy{ source = "return { plan = function() return {} end }" } }

-- a holds t/0 and leads r/0, and b follows. Each partition has 100 GB, and a has 50 GB of other data.
local function cluster()
  local function member(id, gb)
    return { id = id, features = { "load" }, stats = { bytes = gb * GB, capacity = 1000 * GB } }
  end
  local stats = { bytes = 100 * GB, rate = 1000 }
  return veena.cluster{ members = { member("a", 250), member("b", 100), member("c", 0) },
    topics = { { name = "t", partitions = 1 }, { name = "r", partitions = 1, replicas = 2 } },
    assignments = { { topic = "t", partition = 0, owner_id = "a", stats = stats },
      { topic = "r", partition = 0, owner_id = "a", stats = stats, replicas = { { id = "a" }, { id = "b" } } } } }
end

local function gb(b, id)
  return math.floor(b:disk(id) * 1000 + 0.5)
end

local MOVE = { topic = "t", partition = 0, to = "c" }
local REPLACE = { topic = "r", partition = 0, from = "b", to = "c" }

describe("a topic that is added to realistic brokers", function()
  it("reports its load once it is placed", function()
    local b = veena.brokers(cluster())
    b:with{ topics = { { name = "new", partitions = 1 } } }
    b:set_load("new", 0, { rate = 5 })
    b:run({}, 120)
    assert.equal(5, b.cluster:assignment("new", 0).stats.rate)
  end)
end)

describe("cluster:report", function()
  it("makes reports age, and stops them from following moves", function()
    local ideal = cluster()
    local c = ideal:report{ { member = "c", stats = { bytes = 7 } } }
    c = c:apply{ MOVE }:after{ seconds = 200, complete = true }
    assert.same({ bytes = 7, age_s = 200 }, c:member("c").stats)
    assert.is_nil(c:after{ seconds = 101 }:member("c").stats)
    assert.equal(0, ideal:after{ seconds = 1000 }:member("c").stats.age_s)
  end)

  it("rejects unknown subjects", function()
    for expected, item in pairs{ ["no member 'x'"] = { member = "x" }, ["needs a member"] = { topic = "t" },
      ["no partition t/1"] = { topic = "t", partition = 1 }, ["no field 'bytes'"] = { member = "a", bytes = 1 } } do
      assert.error_matches(function() cluster():report{ item } end, expected)
    end
  end)
end)

describe("veena.brokers", function()
  it("shares a broker's copy rate, and keeps departed data", function()
    local b = veena.brokers(cluster(), { copy_rate = GB })
    b:apply{ MOVE, REPLACE }
    b:after{ seconds = 100 }
    assert.same({ 1, 1, 100 }, { #b.cluster:moves(), #b.cluster:copying(), gb(b, "c") })
    assert.equal(50 * GB, b.cluster:assignment("t", 0).progress.copied_bytes)
    b:after{ seconds = 100 }
    assert.same({ 0, 0 }, { #b.cluster:moves(), #b.cluster:copying() })
    b:after{ seconds = 590 }
    assert.same({ 250, 100, 200 }, { gb(b, "a"), gb(b, "b"), gb(b, "c") })
    assert.equal(250 * GB, b.cluster:member("a").stats.bytes)
    b:after{ seconds = 60 }
    assert.same({ 150, 0, 200 }, { gb(b, "a"), gb(b, "b"), gb(b, "c") })
    assert.equal(150 * GB, b.cluster:member("a").stats.bytes)
  end)

  it("keeps the part of a copy that was aborted", function()
    local b = veena.brokers(cluster(), { copy_rate = GB })
    b:apply{ MOVE }
    b:after{ seconds = 30 }
    b:apply{ { topic = "t", partition = 0, abort = true } }
    assert.equal(30, gb(b, "c"))
    b:after{ seconds = 600 }
    assert.same({ 0, 0.03 }, { b:disk("c") })
  end)

  it("stalls copies", function()
    local b = veena.brokers(cluster(), { copy_rate = math.huge, stall = 1, stall_s = 300 })
    b:apply{ MOVE }
    b:after{ seconds = 300 }
    b:set("c", { stalled = true })
    b:after{ seconds = 300 }
    assert.equal("a", b.cluster:assignment("t", 0).owner_id)
    b:set("c", { stalled = false })
    b:after{ seconds = 10 }
    assert.equal("c", b.cluster:assignment("t", 0).owner_id)
  end)

  it("grows partitions, and records a move that overfills a disk", function()
    local b = veena.brokers(cluster(), { growth = 1, copy_rate = math.huge })
    b:after{ seconds = 3600 }
    assert.equal(450, gb(b, "a"))
    b:set("c", { other_bytes = 700 * GB })
    b:apply{ MOVE }
    local overfills = b:run(IDLE, 10).overfills
    assert.same({ 1, "c", false }, { #overfills, overfills[1].member, overfills[1].is_repair })
  end)

  it("reports with noise that the seed decides", function()
    local function sample(seed)
      local b, rates = veena.brokers(cluster(), { noise = 0.1, seed = seed }), {}
      for i = 1, 5 do
        b:after{ seconds = 30 }
        rates[i] = b.cluster:assignment("t", 0).stats.rate
        assert(rates[i] ~= 1000 and math.abs(rates[i] - 1000) < 500, rates[i])
      end
      assert.same({ 100 * GB, 2000 }, { b.cluster:assignment("t", 0).stats.bytes, b:load("a", "rate") })
      return rates
    end
    assert.same(sample(1), sample(1))
    assert.are_not.same(sample(1), sample(2))
  end)

  it("delays reports, loses them, and forgets them in an election", function()
    local late = veena.brokers(cluster(), { late_s = 86400 })
    late:set("a", { other_bytes = 0 })
    late:after{ seconds = 120 }
    assert.equal(250 * GB, late.cluster:member("a").stats.bytes)
    local lossy, b = veena.brokers(cluster(), { loss = 1 }), veena.brokers(cluster())
    lossy:after{ seconds = 310 }
    assert.is_nil(lossy.cluster:member("b").stats)
    b:set("a", { mute = true })
    b:after{ leader = "n2", seconds = 30 }
    assert.same({ 30, 100 * GB }, { b.cluster.leader_for_s, b.cluster:member("b").stats.bytes })
    assert.same({}, { b.cluster:member("a").stats, b.cluster:assignment("t", 0).stats })
  end)

  it("runs placement, liveness and failover", function()
    local b = veena.brokers(cluster())
    b:with{ topics = { "new" } }
    b:set("a", { down = true })
    local r = b:settle(IDLE)
    assert.same({ true, 1, "dead" }, { r.converged, r.leader_changes, b.cluster:member("a").status })
    assert.equal(0, veena.score(b.cluster).unplaced)
  end)

  it("lets veena.simulate predict the duration of a drain", function()
    local r = veena.simulate({}, cluster(), { drain = { "b" }, brokers = { copy_rate = 0.1 * GB } })
    assert.same({ true, 0, 0.1 }, { r.converged, r.after.members[2].disk, r.after.members[2].peak_disk })
    assert(r.busy_s >= 1000 and r.busy_s < r.seconds, r.busy_s)
  end)

  it("rejects bad options", function()
    assert.error_matches(function() veena.brokers(cluster(), { nois = 1 }) end, "unknown option 'nois'.*noise")
    assert.error_matches(function() veena.brokers(cluster(), { loss = 2 }) end, "loss must be a number from 0 to 1")
    assert.error_matches(function() veena.brokers(cluster()):set("x", {}) end, "no member 'x'")
    assert.error_matches(function() veena.simulate({}, cluster(), { mute = { "a" } }) end, "need realistic brokers")
  end)
end)

describe("realistic workers", function()
  it("report the shards that they take over from one that is silent, stops or crashes", function()
    for _, event in ipairs{ "silence", "stop", "crash" } do
      local description = { members = {}, topics = { { name = "jobs", partitions = 6 } }, assignments = {} }
      for number = 0, 5 do
        local id = "w" .. number % 3 + 1
        description.members[number % 3 + 1] = { id = id, kind = "worker" }
        description.assignments[number + 1] = { topic = "jobs", partition = number, owner_id = id, stats = { cpu = 1 } }
      end
      local t = veena.timeline({}, veena.cluster(description), { brokers = {} }):advance(60)
      for _, a in ipairs(t[event](t, "w1"):advance(600).cluster:assignments("jobs")) do
        assert.equal(1, a.stats and a.stats.cpu, event)
      end
    end
  end)
end)
