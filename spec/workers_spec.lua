-- The test kit's workers register, hold leases and are paced like those of a cluster.

local veena = require "veena.spec"

local function policy(source)
  return veena.policy{ source = "--!veena 2\n" .. source }
end

-- Shard `i` is on `owners[i % #owners + 1]`.
local function group(ids, owners, shards, more)
  local d = { members = {}, assignments = {}, topics = { { name = "jobs", partitions = shards } } }
  for i, id in ipairs(ids) do
    d.members[i] = { id = id, kind = "worker" }
  end
  for p = 0, shards - 1 do
    d.assignments[p + 1] = { topic = "jobs", partition = p, owner_id = owners[p % #owners + 1], stats = { cpu = 1 } }
  end
  for name, value in pairs(more or {}) do
    d[name] = value
  end
  return veena.cluster(d)
end

local ABC = { "a", "b", "c" }

local function at_most(count)
  return policy(([[return { place = function(cluster, _, partitions)
    local owners, added = {}, {}
    for _, p in ipairs(partitions) do
      for _, m in ipairs(cluster:members()) do
        if not owners[p] and m.eligible and cluster:load(m.id) + (added[m.id] or 0) < %d then
          owners[p], added[m.id] = m.id, (added[m.id] or 0) + 1
        end
      end
    end
    return owners
  end }]]):format(count))
end

describe("a topic that grows", function()
  local controller = require "veena.spec.controller"

  local function count_down(t)
    local tally = controller.new_tally()
    controller.update_tally(t.cluster, tally, 0, {})
    return controller.read_tally(tally).down_at_end
  end

  it("is paused until its silent worker has expired", function()
    local t = veena.timeline({}, group(ABC, ABC, 6)):advance(30):silence("a")
    t:with{ topics = { { name = "jobs", partitions = 9 } } }:advance(2)
    assert.equal(9, count_down(t))
    assert.equal(0, count_down(t:advance(60)))
  end)
end)

describe("a worker that fails", function()
  it("leaves its shards to the placement policy", function()
    local report = veena.simulate({ placement = at_most(2) }, group(ABC, ABC, 6), { fail = "a" })
    assert.same({ 0, 2, 2 }, { #report.moves, report.after.unplaced, report.after.offline })
    assert.same({ "a", "down", 0 }, { report.after.members[1].id, report.after.members[1].state,
      report.after.members[1].replicas })
  end)

  it("has its shards listed as moves, with the event as their reason", function()
    for event, reason in pairs{ fail = "a has failed", stop = "a has stopped", restart = "a is restarting" } do
      local moves = veena.simulate({}, group(ABC, ABC, 6), { [event] = "a" }).moves
      for i = 1, 2 do
        assert.same({ "a", reason }, { moves[i].from, moves[i].reason })
      end
    end
  end)

  it("is dead to a spec, and unknown to the policies", function()
    local counts = policy[[return { plan = function(c) return {}, #c:members() .. " workers" end }]]
    local t = veena.timeline({ rebalance = counts }, group(ABC, ABC, 6)):silence("a"):advance(30)
    assert.same({ "dead", "2 workers" }, { t.cluster:member("a").status, t.report.reason })
    assert.equal("3 workers", t:recover("a"):advance(1).report.reason)
  end)

  it("ends its drain when it recovers", function()
    local ids = { "a", "b", "c" }
    local t = veena.timeline({}, group(ids, ids, 6)):drain("a"):advance(30)
    assert.equal(0, t.cluster:load("a"))
    assert.equal(2, t:recover("a"):advance(300).cluster:load("a"))
  end)

  it("gets the same shards again when it returns, whatever its id", function()
    for _, ids in ipairs{ ABC, { "eu-west-worker-1", "eu-west-worker-2", "eu-west-worker-3" } } do
      local t = veena.timeline({}, group(ids, ids, 6)):silence(ids[2]):advance(30):recover(ids[2]):advance(300)
      for _, a in ipairs(t.cluster:assignments("jobs")) do
        assert.equal(ids[a.partition % 3 + 1], a.owner_id)
      end
    end
  end)

  it("is avoided once it is late, and keeps its shards until its lease ends", function()
    local c = group(ABC, ABC, 6):after{ seconds = 6, silent = { "a" } }
    assert.same({ false, 2 }, { c:member("a").eligible, c:counts("a").owned })
    c = c:after{ seconds = 6, silent = { "a" } }
    assert.same({ "dead", "unplaced" }, { c:member("a").status, c:assignment("jobs", 0).state })
  end)

  it("leaves no group to plan for if it was the last", function()
    local report = veena.simulate({}, group({ "a" }, { "a" }, 3), { fail = "a" })
    assert.same({ true, "no worker is running", 3 }, { report.converged, report.reason, report.after.offline })
  end)
end)

describe("the moves of shards", function()
  local function count_moving_at_once(t, seconds)
    local most = 0
    for _ = 1, seconds do
      local before = #t.report.moves
      most = math.max(most, #t:advance(1).report.moves - before)
    end
    return most
  end

  it("take one slot for every eight shards", function()
    assert.equal(1, count_moving_at_once(veena.timeline({}, group(ABC, { "a" }, 12)), 10))
    assert.equal(3, count_moving_at_once(veena.timeline({}, group(ABC, { "a" }, 24)), 10))
  end)

  it("are paced off a drained worker, but not off one that stops", function()
    assert.equal(1, count_moving_at_once(veena.timeline({}, group(ABC, ABC, 12)):drain("a"), 5))
    assert.equal(4, count_moving_at_once(veena.timeline({}, group(ABC, ABC, 12)):stop("a"), 5))
  end)

  it("are not paced in veena.try", function()
    assert.equal(4, #veena.try(veena.shipped("rebalance"), group(ABC, { "a" }, 6)).intents)
  end)

  it("do not use up passes while they wait for a slot", function()
    local c = group(ABC, { "a" }, 15)
    local report = veena.simulate({}, c, { passes = 2 })
    assert.same({ true, 10, 2 }, { report.converged, #report.moves, report.passes })
    local _, passes, moves = veena.settle({}, c, { passes = 2 })
    assert.same({ 1, 10 }, { passes, #moves })
  end)

  it("still end with the passes if the policy never rests", function()
    local restless = policy[[return { plan = function(c)
      local intents = {}
      for i, a in ipairs(c:assignments("jobs")) do
        intents[i] = { topic = "jobs", partition = a.partition, to = a.owner_id == "a" and "b" or "a" }
      end
      return intents
    end }]]
    local report = veena.simulate({ rebalance = restless }, group(ABC, ABC, 6), { passes = 3 })
    assert.same({ false, 3, 18 }, { report.converged, report.passes, #report.moves })
  end)
end)

describe("a described group of workers", function()
  it("keeps a dead worker's shards until time passes", function()
    local c = group({}, ABC, 6, { members = { { id = "a", kind = "worker", status = "dead" },
      { id = "b", kind = "worker" }, { id = "c", kind = "worker" } } })
    assert.same({ "dead", "a" }, { c:member("a").status, c:assignment("jobs", 0).owner_id })
    assert.same({ b = 3, c = 3 }, veena.settle({}, c):holders("jobs"))
  end)

  it("may have what no real group has", function()
    local topics = { { name = "jobs", partitions = 3, replicas = 2, min_in_sync = 2 } }
    for i = 1, 70 do
      table.insert(topics, { name = "more" .. i, partitions = 1 })
    end
    local c = group(ABC, { "a", "nobody" }, 4, { topics = topics })
    assert.equal(0, veena.simulate({}, c).after.unplaced)
  end)

  it("serves the topics that are added later, and takes new tags", function()
    local t = veena.timeline({}, group(ABC, ABC, 3))
    t:with{ topics = { "later" }, members = { { id = "a", kind = "worker", tags = { disk = "ssd" } } } }:advance(5)
    assert.same({ a = 1, b = 1, c = 1 }, t.cluster:holders("later"))
    assert.equal("ssd", t.cluster:member("a").tags.disk)
  end)

  it("keeps a worker unplaceable after it has handed a shard over", function()
    local c = group({}, { "a" }, 2, { members = { { id = "a", kind = "worker", placeable = false },
      { id = "b", kind = "worker" } } })
    c = c:apply{ { topic = "jobs", partition = 0, to = "b" } }:after{ complete = true }
    assert.same({ "b", false }, { c:assignment("jobs", 0).owner_id, c:member("a").placeable })
  end)
end)

describe("a worker that crashes in a simulation", function()
  for name, scenario in pairs{ ["by default"] = {}, ["after a short wait"] = { wait_s = 3 },
    ["with realistic workers"] = { brokers = {} } } do
    it("gets its share again once its delay has ended, " .. name, function()
      scenario.crash = { "a" }
      local report, final = veena.simulate({}, group(ABC, ABC, 30), scenario)
      assert.same({ a = 10, b = 10, c = 10 }, final:holders("jobs"))
      assert.same({ true, "up" }, { report.converged, report.after.members[1].state })
    end)
  end

  it("stays empty if it is drained too", function()
    local _, final = veena.simulate({}, group(ABC, ABC, 30), { crash = { "a" }, drain = { "a" } })
    assert.same({ b = 15, c = 15 }, final:holders("jobs"))
  end)
end)

describe("a shard's load", function()
  local function move_and_report(b, seconds)
    b:apply{ { topic = "jobs", partition = 0, to = "b" } }
    b:after{ seconds = seconds }
    return b.cluster:assignment("jobs", 0).stats.cpu
  end

  it("is higher while it warms up on a new worker", function()
    local b = veena.brokers(group(ABC, ABC, 3), { report_s = 5, warm_up = 3, warm_up_s = 30 })
    assert.same({ 3, 1 }, { move_and_report(b, 20), b.cluster:assignment("jobs", 1).stats.cpu })
    assert.equal(4, b:load("b", "cpu"))
    b:after{ seconds = 30 }
    assert.equal(1, b.cluster:assignment("jobs", 0).stats.cpu)
  end)

  it("can be a function of the time on its worker", function()
    local b = veena.brokers(group(ABC, ABC, 3), { report_s = 5 })
    b:set_load("jobs", 0, function(age_s) return { cpu = age_s < 30 and 7 or 2 } end)
    b:after{ seconds = 10 }
    assert.equal(2, b.cluster:assignment("jobs", 0).stats.cpu)
    assert.equal(7, move_and_report(b, 20))
  end)

  it("changes in a timeline", function()
    local t = veena.timeline({ rebalance = veena.shipped("rebalance", { metric = "cpu" }) }, group(ABC, ABC, 12))
    assert.same({}, t:advance(30).report.moves)
    assert.equal("a", t:set_load("jobs", 0, { cpu = 4 }):advance(30).report.moves[1].from)
    assert.error_matches(function() t:set_load("jobs", 12, { cpu = 1 }) end, "no partition jobs/12")
  end)
end)

describe("a stopped topic", function()
  it("ends its shards without an outage, and places them again once it is started", function()
    local t = veena.timeline({}, group(ABC, ABC, 3))
    t:with{ topics = { { name = "jobs", stopped = true } } }:advance(30)
    for p = 0, 2 do
      assert.equal("", t.cluster:assignment("jobs", p).owner_id)
    end
    t:with{ topics = { { name = "jobs", stopped = false } } }:advance(30)
    assert.same({ a = 1, b = 1, c = 1 }, t.cluster:holders("jobs"))
  end)
end)
