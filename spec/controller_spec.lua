-- The drivers of the test kit run the leader's own controllers. The cluster test differential_spec compares them with
-- a real cluster.

local veena = require "veena.spec"

local function policy(body)
  return veena.policy{ source = "--!veena 2\n" .. body }
end

local function fleet(count, topic, description)
  description = description or {}
  description.members = description.members or {}
  for i = #description.members + 1, count do
    description.members[i] = "b" .. i
  end
  topic.name = "t"
  description.topics = { topic }
  return (veena.settle({ placement = veena.shipped("placement") }, veena.cluster(description)))
end

-- Lists the replicas of t/0 in order of their ids, with a star for those in sync.
local function replicas(c)
  local list = {}
  for i, r in ipairs(c:assignment("t", 0).replicas) do
    list[i] = r.id .. (r.in_sync and "*" or "")
  end
  table.sort(list)
  return table.concat(list, " ")
end

local function pair(extra)
  local description = { members = { "b1", "b2", "b3" }, topics = { { name = "t", partitions = 1, replicas = 2 } },
    assignments = { { topic = "t", partition = 0, owner_id = "b1", replicas = { { id = "b1" }, { id = "b2" } } } } }
  for name, value in pairs(extra or {}) do
    description[name] = value
  end
  return veena.cluster(description)
end

local IDLE = policy "return { plan = function() return {} end }"

describe("a plan that replaces the leader's replica", function()
  local policies = { rebalance = policy [[
    return { plan = function(cluster)
      local replicas = cluster:assignment("t", 0).replicas
      return #replicas == 2 and replicas[1].id == "b1" and { { topic = "t", partition = 0, from = "b1", to = "b3" } }
        or {}
    end }]] }

  it("is finished by a handover in every driver", function()
    assert.equal("b2* b3*", replicas((veena.settle(policies, pair()))))
    assert.equal("b2* b3*", replicas(veena.timeline(policies, pair()):advance(5).cluster))
    local brokers = veena.brokers(pair())
    assert.equal(1, brokers:settle(policies).leader_changes)
    assert.equal("b2* b3*", replicas(brokers.cluster))
    local report, c = veena.simulate(policies, pair())
    assert.same({ "b2* b3*", 1, true }, { replicas(c), report.leader_changes, report.converged })
  end)

  it("leaves the policy three seconds to choose the successor", function()
    assert.equal("b1* b2* b3*", replicas(veena.timeline(policies, pair()):advance(3).cluster))
  end)

  it("is not finished by `after`, which runs only the timeouts", function()
    local c = pair():apply(veena.try(policies.rebalance, pair()).intents)
    assert.equal("b1* b2* b3*", replicas(c:after{ complete = true }:after{ seconds = 60, complete = true }))
  end)
end)

describe("a member without features", function()
  it("leaves the in-sync set when it is silent, and so cannot lead afterwards", function()
    local t = veena.timeline({ rebalance = IDLE }, pair()):silence("b2"):advance(12)
    assert.equal("b1* b2", replicas(t.cluster))
    t:silence("b1"):recover("b2"):advance(60)
    assert.same({ "t/0" }, veena.score(t.cluster).offline_partitions)
    assert.equal("b1* b2*", replicas(t:recover("b1"):advance(5).cluster))
  end)

  it("keeps the kind that it was described with", function()
    local c = veena.timeline({}, veena.cluster{ members = { "a", { id = "b", kind = "broker" } } }).cluster
    assert.same({ "server", "broker" }, { c:member("a").kind, c:member("b").kind })
  end)

  it("is not taken for a server that has left", function()
    local t = veena.timeline({}, pair{ servers = { { id = "n1", leader = true } } }):advance(5)
    assert.same({}, t.report.verdicts)
    assert.equal(3, #t.cluster:members{ status = "alive" })
  end)
end)

describe("a clean stop", function()
  it("hands over at once, and shows as dead", function()
    local t = veena.timeline({ rebalance = IDLE }, pair()):stop("b1")
    assert.same({ "dead", "b2" }, { t.cluster:member("b1").status, t.cluster:assignment("t", 0).owner_id })
    assert.equal("b1 b2*", replicas(t:advance(20).cluster))
    t:recover("b1"):advance(1)
    assert.same({ "alive", "b1* b2*" }, { t.cluster:member("b1").status, replicas(t.cluster) })
  end)

  it("is not a failure, however often it is repeated", function()
    local t = veena.timeline({}, fleet(3, { partitions = 3, replicas = 3 }))
    for _ = 1, 5 do
      t:restart("b2"):advance(5)
    end
    assert.same({ {}, {} }, { t.report.verdicts, t.report.moves })
    assert.is_true(t.cluster:member("b2").placeable)
    assert.equal(1, t:advance(600).cluster:counts("b2").leads)
  end)

  it("keeps the tags, the cordon and the maintenance of a member that starts again", function()
    local c = pair{ members = { { id = "b1", tags = { rack = "r1" }, placeable = false, maintenance = true }, "b2" } }
    local m = veena.timeline({}, c):restart("b1"):crash("b1").cluster:member("b1")
    assert.same({ "r1", false, true }, { m.tags.rack, m.placeable, m.maintenance ~= nil })
  end)

  for _, brokers in ipairs{ false, {} } do
    it(("is part of a simulation with %s brokers"):format(brokers and "realistic" or "ideal"), function()
      local c = fleet(3, { partitions = 3, replicas = 1 })
      local stopped = veena.simulate({}, c, { stop = { "b1" }, brokers = brokers or nil })
      assert.same({ { "b1" }, 1 }, { stopped.stopped, stopped.after.offline })
      local restarted = veena.simulate({}, c, { restart = { "b1" }, down_s = 60, brokers = brokers or nil })
      assert.same({ { "b1" }, 0, {} }, { restarted.restarted, restarted.after.offline, restarted.moves })
    end)
  end

  it("shows a restart to the rebalance policy", function()
    local eager = policy [[
      return { plan = function(cluster)
        local is_due = cluster:member("b2").status == "dead" and cluster:counts("b3").replicas == 0
        return is_due and { { topic = "t", partition = 0, from = "b2", to = "b3" } } or {}
      end }]]
    assert.equal(1, #veena.simulate({ rebalance = eager }, pair(), { restart = { "b2" }, down_s = 60 }).moves)
    assert.is_number(veena.simulate({ rebalance = eager }, pair(), { restart = { "b2" } }).refused.awaits_verdict)
    assert.is_number(veena.timeline({ rebalance = eager }, pair()):restart("b2").report.refused.awaits_verdict)
  end)

  it("is an event of `after` too", function()
    local c = pair():after{ stopped = { "b2" } }
    assert.same({ "dead", "b1* b2" }, { c:member("b2").status, replicas(c) })
    assert.equal("alive", c:after{ alive = { "b2" } }:member("b2").status)
  end)

  it("excludes a failure of the same member", function()
    assert.error_matches(function() veena.simulate({}, pair(), { fail = { "b1" }, restart = { "b1" } }) end,
      "b1 cannot both fail and restart")
  end)
end)

describe("a crash of every replica", function()
  it("ends once all have reported their logs", function()
    local t = veena.timeline({}, pair()):crash("b1"):crash("b2"):advance(2)
    assert.same({ 0, "b1* b2*" }, { veena.score(t.cluster).offline, replicas(t.cluster) })
  end)

  it("leaves the partition offline while one of them is down", function()
    local t = veena.timeline({}, pair()):silence("b2"):advance(12):crash("b1"):advance(60)
    assert.equal(1, veena.score(t.cluster).offline)
    assert.equal("b1", t:recover("b2"):advance(1).cluster:assignment("t", 0).owner_id)
  end)
end)

describe("a timeline", function()
  local empty = veena.cluster{ members = { "b1", "b2" }, topics = { { name = "t", partitions = 6 } } }

  it("places the topics before a stop", function()
    assert.equal(3, veena.score(veena.timeline({}, empty):stop("b1").cluster).offline)
  end)

  it("takes new members and drains", function()
    local t = veena.timeline({}, empty):with{ members = { "b3" } }:advance(60)
    assert.same({ b1 = 2, b2 = 2, b3 = 2 }, t.cluster:holders("t"))
    assert.same({ b2 = 3, b3 = 3 }, t:drain("b1"):advance(60).cluster:holders("t"))
    assert.equal(4, #t.report.moves)
  end)
end)

describe("a selector", function()
  it("matches the site that a member has from a label, unless a tag overrides it", function()
    local c = veena.cluster{ members = { { id = "b1", tags = { rack = "r1" } }, { id = "b2", labels = { rack = "r1" } },
      { id = "b3", tags = { rack = "r2" }, labels = { rack = "r1" } } } }
    assert.same({ "b1", "b2" }, veena.simulate({}, c, { fail = { "rack=r1" } }).failed)
  end)

  it("gives a new member the site that its twin has from a label", function()
    local c = veena.cluster{ members = { { id = "b1", labels = { rack = "r1" } } } }
    assert.equal("r1", veena.simulate({}, c, { add = 1 }).after.members[2].site)
  end)
end)

describe("a described cluster", function()
  it("has the newest format, or that of the previous release if it names an older one", function()
    assert.is_nil(veena.json(veena.describe(pair())).format)
    for _, format in ipairs{ 4, 8 } do
      assert.equal(8, veena.json(veena.describe(veena.cluster{ format = format })).format)
    end
    assert.error_matches(function() veena.cluster{ format = 99 } end, "format must be 1 to")
  end)

  it("has leaders that have started, and new ones that do so in time", function()
    local members = {}
    for i = 1, 3 do
      members[i] = { id = "b" .. i, features = { "lease", "min_in_sync", "fencing", "log_ends", "protocol_3" } }
    end
    local t = veena.timeline({}, pair{ members = members }):advance(60):stop("b1"):advance(60)
    assert.equal(1, t.report.leader_changes)
    assert.is_nil(t.cluster:assignment("t", 0).fault)
  end)

  it("ends a maintenance when its time is up", function()
    local c = pair{ now = 1000, members = { "b1", "b2", { id = "b3", maintenance = { ["until"] = 1100 } } } }
    local t = veena.timeline({}, c):advance(99)
    assert.is_table(t.cluster:member("b3").maintenance)
    assert.is_nil(t:advance(1).cluster:member("b3").maintenance)
  end)
end)

describe("veena.settle", function()
  local empty = veena.cluster{ members = { "a", "b", "c" }, topics = { { name = "t", partitions = 3, replicas = 2 } } }

  it("places the partitions, whichever policies it gets", function()
    for _, policies in ipairs{ {}, { rebalance = IDLE }, { layout = veena.shipped("layout"), rebalance = IDLE },
      { failover = veena.shipped("failover") } } do
      assert.equal(0, veena.score((veena.settle(policies, empty))).unplaced)
    end
  end)

  it("only places if it gets a placement policy without a rebalance policy", function()
    local c = veena.settle({}, empty):with{ members = { "d", "e", "f" } }
    assert.same({}, (select(3, veena.settle({ placement = veena.shipped("placement") }, c))))
    assert.equal(3, #select(3, veena.settle({}, c)))
  end)

  it("lets a member that has returned catch up, and lead again", function()
    local _, c = veena.simulate({}, fleet(3, { partitions = 6, replicas = 2 }), { fail = { "b1" } })
    c = veena.settle({}, c:after{ alive = { "b1" } })
    assert.same({ 0, 2 }, { veena.score(c).under_replicated, c:counts("b1").leads })
  end)

  it("sends no heartbeat for a silent member", function()
    assert.equal(40, veena.settle({}, pair():after{ seconds = 40, silent = { "b1" } }):member("b1").silent_s)
  end)

  it("takes a list of policies", function()
    local on_b2 = policy "return { place = function() return { [0] = 'b2' } end }"
    local c = veena.cluster{ members = { "b1", "b2" }, topics = { { name = "t", partitions = 1 } } }
    assert.equal("b2", veena.settle({ on_b2 }, c):assignment("t", 0).owner_id)
  end)

  it("needs only one pass on a cluster at rest with a dead member", function()
    local c = veena.settle({}, pair():after{ seconds = 40, dead = { "b1" } })
    assert.equal(0, (select(2, veena.settle({}, c, { passes = 1 }))))
  end)

  it("replaces a dead leader", function()
    local c = veena.settle({}, pair():after{ seconds = 40, dead = { "b1" } })
    assert.equal("b2", c:assignment("t", 0).owner_id)
  end)
end)

describe("workers", function()
  local function start()
    local members = { { id = "w1", kind = "worker" }, { id = "w2", kind = "worker" } }
    return veena.timeline({}, fleet(2, { partitions = 4 }, { members = members }))
  end

  it("hand over their shards when they stop, and get some again when they return", function()
    local t = start():stop("w1"):advance(3)
    assert.same({ w2 = 4 }, t.cluster:holders("t"))
    assert.same({ w1 = 2, w2 = 2 }, t:recover("w1"):advance(600).cluster:holders("t"))
  end)

  it("leave their shards offline if no other worker runs", function()
    for _, event in ipairs{ "stop", "silence" } do
      local t = start():stop("w2"):advance(5)
      t[event](t, "w1"):with{ members = { { id = "w1", kind = "worker", labels = { a = "b" } } } }:advance(60)
      assert.same({ "dead", 4 }, { t.cluster:member("w1").status, veena.score(t.cluster).offline })
    end
    assert.equal(4, veena.simulate({}, start().cluster, { restart = { "w1", "w2" } }).during.offline)
  end)

  it("take over from dead ones when they join or return", function()
    local function all_dead() return start():silence("w1"):stop("w2"):advance(60) end
    assert.same({ w2 = 4 }, all_dead():recover("w2"):advance(20).cluster:holders("t"))
    local t = all_dead():with{ members = { { id = "w3", kind = "worker" } } }:advance(20)
    assert.same({ { w3 = 4 }, "dead" }, { t.cluster:holders("t"), t.cluster:member("w1").status })
  end)

  it("lose their shards when their lease ends", function()
    local t = start():silence("w1"):advance(8)
    assert.same({ w1 = 2, w2 = 2 }, t.cluster:holders("t"))
    assert.same({ w2 = 4 }, t:advance(5).cluster:holders("t"))
  end)
end)

describe("a simulation", function()
  it("scores the downtime of a restart", function()
    local report = veena.simulate({}, fleet(3, { partitions = 3 }), { restart = "b1", down_s = 300 })
    assert.same({ 0, 1, 0 }, { report.before.offline, report.during.offline, report.after.offline })
    assert.error_matches(function() veena.simulate({}, pair(), { restart = "b1", down_s = -5 }) end, "down_s")
  end)

  it("lets another server lead when the Raft leader fails or stops", function()
    local c = fleet(4, { partitions = 4, replicas = 2 },
      { servers = { { id = "b1", leader = true }, { id = "b2" }, { id = "b3" } } })
    for _, event in ipairs{ "fail", "stop" } do
      local report = veena.simulate({}, c, { [event] = { "b1" } })
      assert.same({ {}, "b1", "dead" }, { report.refused, report.verdicts[1].member, report.verdicts[1].action })
    end
  end)

  it("tries a slow broker again on time while it waits", function()
    local function times(scenario)
      local list = {}
      for i, v in ipairs(veena.simulate({}, fleet(3, { partitions = 3, replicas = 3 }), scenario).verdicts) do
        list[i] = v.at_s // 5
      end
      return list
    end
    assert.same(times{ slow = { "b1" }, brokers = {}, run_s = 300 }, times{ slow = { "b1" }, wait_s = 300 })
  end)

  it("keeps a stopped member down when its record changes, and places before a crash", function()
    local t = veena.timeline({}, pair()):stop("b1"):with{ members = { { id = "b1", labels = { a = "b" } } } }
    assert.same({ "dead", "b" }, { t.cluster:member("b1").status, t.cluster:member("b1").labels.a })
    assert.equal("dead", t:advance(35).report.verdicts[1].action)
    assert.equal("alive", t:recover("b1"):advance(2).cluster:member("b1").status)
    local unplaced = veena.cluster{ members = { "b1", "b2" },
      topics = { { name = "t", partitions = 1, replicas = 2 } } }
    assert.is_true(veena.timeline({}, unplaced):crash("b1"):advance(1).report.leader_changes > 0)
  end)

  it("does not call the rebalance policy while max_moves is 0", function()
    local broken = policy "return { plan = function() error('called') end }"
    local report = veena.simulate({ rebalance = broken }, pair{ settings = { max_moves = 0 } })
    assert.same({ true, "max_moves is 0" }, { report.converged, report.reason })
  end)

  it("takes a plan of more entries than a server has in flight", function()
    local c = fleet(1, { partitions = 400 }, { settings = { max_moves = 1000 } })
    local report = veena.simulate({}, c, { add = 1 })
    assert.same({ 200, 2 }, { #report.moves, report.passes })
  end)

  it("raises the fault of any policy, and can go on afterwards", function()
    local t = veena.timeline({ failover = policy "return { elect = function() error('no') end }" }, pair())
    local ok, fault = pcall(t.stop, t, "b1")
    assert.same({ false, "runtime", 2 }, { ok, fault.kind, fault.line })
    assert.equal("alive", t:recover("b1"):advance(5).cluster:member("b1").status)
  end)
end)

describe("a member that joins a timeline", function()
  it("has that time as status_since, unless the spec gives one", function()
    local t = veena.timeline({}, pair()):advance(100)
    local joined = t.cluster.now
    t:with{ members = { "d", { id = "e", status_since = 5 }, { id = "b1" } } }:advance(60)
    local c = t.cluster
    assert.same({ joined, 5 }, { c:member("d").status_since, c:member("e").status_since })
    assert.is_nil(c:member("b1").status_since)
  end)
end)

describe("a replica that is being replaced", function()
  it("catches up while the new one is still being copied", function()
    local c = veena.cluster{ members = { "a", "b", "c" }, topics = { { name = "t", partitions = 1, replicas = 2 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a",
        replicas = { { id = "a" }, { id = "b", in_sync = false }, { id = "c", coming = true, replaces = "b" } } } } }
    local function in_sync(step)
      local states = {}
      for _, r in ipairs(c:after(step):assignment("t", 0).replicas) do
        states[r.id] = r.in_sync
      end
      return states
    end
    assert.same({ a = true, b = true, c = false }, in_sync{ complete = true, stalled = { "c" } })
    assert.same({ a = true, b = true, c = false }, in_sync{ complete = true, unfinished = { ["t/0"] = true } })
    assert.same({ a = true, c = true }, in_sync{ complete = true })
  end)
end)
