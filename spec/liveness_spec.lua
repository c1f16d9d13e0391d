-- The liveness policy through time: the built-in decisions, and the core's guarantees.

local veena = require "veena.spec"

local advice = require "veena.spec.advice"

local SHIPPED = veena.shipped("liveness")

local function policy(body)
  return veena.policy{ source = '--!veena 2\nlocal shipped = require "shipped.liveness"\n' .. body }
end

local function always(verdict)
  return policy(("return { rules = { { name = 'always', decide = function() return %s end } } }"):format(verdict))
end

local function fleet(count, topic, features)
  local members = {}
  for i = 1, count do
    members[i] = { id = "b" .. i, features = features or { "lease", "min_in_sync", "progress" } }
  end
  topic = topic or {}
  topic.name, topic.partitions, topic.replicas = "t", topic.partitions or count, topic.replicas or 3
  return (veena.settle({ placement = veena.shipped("placement") },
    veena.cluster{ members = members, topics = { topic } }))
end

local function verdicts(report)
  local lines = {}
  for i, v in ipairs(report.verdicts) do
    lines[i] = ("%g %s %s%s"):format(v.at_s, v.member, v.action, v.for_s and (" %g"):format(v.for_s) or "")
  end
  return lines
end

local function count_in_sync(c, id)
  local count = 0
  for a in c:copies(id) do
    for _, r in ipairs(a.replicas) do
      count = count + (r.id == id and r.in_sync and 1 or 0)
    end
  end
  return count
end

describe("a silent member", function()
  local function dead_at(liveness, c)
    local report = veena.simulate({ liveness = liveness }, c or fleet(3), { fail = { "b2" } })
    return report.verdicts[1] and report.verdicts[1].at_s, report
  end

  it("is dead after dead_after_s, or after the limit in an edited copy", function()
    assert.equal(31, (dead_at(SHIPPED)))
    for _, limit in ipairs{ 12, 90 } do
      local source = veena.inspect(SHIPPED).source:gsub('cluster:setting%("dead_after_s"%)', limit)
      local edited = veena.policy{ source = source }
      assert.equal(limit + 1, (dead_at(edited)))
      assert.is_nil(advice.held_verdicts(fleet(3), edited))
    end
  end)

  it("is not dead before the floor, or under its lease", function()
    local eager = always("{ dead = true }")
    local refusal = veena.try(eager, fleet(3):after{ seconds = 9.5, silent = { "b2" } }, { member = "b2" }).refused[1]
    assert.equal("not_watched", refusal.code)
    assert.matches("failover_after_s", refusal.rule)
    assert.matches("no member is marked dead before 10 s", advice.held_verdicts(fleet(3), eager))
    assert.equal(10, (dead_at(eager)))
    local at_s, report = dead_at(eager, fleet(3, nil, {})) -- Such a broker assumes a lease of 25 s.
    assert.equal(26, at_s)
    assert.matches("lease", report.refused_verdicts.lease_active)
  end)

  it("is not dead at the cost of the quorum", function()
    local c = veena.cluster{ members = { "n1", "n2", "n3" },
      servers = { { id = "n1", leader = true }, { id = "n2" }, { id = "n3" } } }
    local r = veena.try(always("{ dead = true }"), c:after{ seconds = 12, silent = { "n2", "n3" } },
      { suspects = true })
    assert.same({ 0, "no_healthy_majority" }, { #r.intents, r.refused[2].code })
  end)
end)

describe("a slow broker", function()
  it("is set aside, tried again with a back-off, and restored once it is fast", function()
    local t = veena.timeline({}, fleet(3)):slow("b2", 3.5):advance(13)
    assert.same({ 0, 0 }, { t.cluster:counts("b2").leads, count_in_sync(t.cluster, "b2") })
    assert.matches("waited 3.5 s", t.cluster:member("b2").withheld.measures[1].reason)
    t:advance(100)
    assert.equal(120, t.report.verdicts[2].for_s)
    t:recover("b2"):advance(140)
    assert.same({ 1, 3 }, { t.cluster:counts("b2").leads, count_in_sync(t.cluster, "b2") })
    assert.same({}, t.report.moves)
  end)

  it("leads again only after it has kept up as a follower", function()
    local policies = { rebalance = veena.shipped("rebalance") }
    local t = veena.timeline(policies, fleet(3)):slow("b2", 3.5):advance(20):recover("b2"):advance(70)
    assert.same({ 3, 0 }, { count_in_sync(t.cluster, "b2"), t.cluster:counts("b2").leads })
    assert.equal(1, t:advance(25).cluster:counts("b2").leads)
  end)

  it("leads again at once if an operator has ended its measure", function()
    local assignments = {}
    for p = 0, 1 do
      assignments[p + 1] = { topic = "t", partition = p, owner_id = "b2", replicas = { { id = "b2" }, { id = "b1" } } }
    end
    local c = veena.cluster{ topics = { { name = "t", partitions = 2, replicas = 2 } }, assignments = assignments,
      members = { { id = "b1", evidence = { set_aside = { count = 1, age_s = 100, for_s = 1920 } } }, "b2" } }
    assert.equal("b1", veena.try(veena.shipped("rebalance"), c).intents[1].leader)
  end)

  it("keeps its place after a short stall, if all are slow, or if the parameter says so", function()
    assert.same({}, veena.timeline({}, fleet(3)):slow("b2"):advance(8):recover("b2"):advance(30).report.verdicts)
    local t = veena.timeline({}, fleet(3)):slow("b1"):advance(3):slow("b2"):slow("b3"):advance(100)
    assert.same({}, t.report.verdicts)
    assert.matches("too few other replicas are faster", t.report.reasons.b1)
    local off = { liveness = veena.shipped("liveness", { set_aside_slow = false }) }
    assert.same({}, veena.timeline(off, fleet(3)):slow("b2"):advance(30).report.verdicts)
    off.liveness = policy("return { params = { set_aside_slow = false }, rules = shipped.rules }")
    assert.same({}, veena.timeline(off, fleet(3)):slow("b2"):advance(30).report.verdicts)
  end)

  it("is set aside beside another only if one of its partitions can still spare it", function()
    for size, expected in pairs{ [3] = 1, [5] = 2 } do
      local c = fleet(size, { partitions = 10 })
      local shared = c:assignment("t", 0).replicas
      local t = veena.timeline({}, c):slow(shared[1].id):advance(35):slow(shared[2].id):advance(15)
      assert.equal(expected, #t.report.verdicts)
    end
  end)

  it("does not return because writes wait for another broker that is set aside", function()
    local function evidence(slow)
      return { slow = slow, set_aside = { active = true, count = 1, age_s = 15, for_s = 60 } }
    end
    local c = veena.cluster{
      members = { { id = "b1", evidence = evidence() },
        { id = "b2", evidence = evidence{ wait_s = 2, for_s = 12, age_s = 12, topic = "t", partition = 0 } },
        "b3", "b4", "b5" },
      topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "b3",
        replicas = { { id = "b3", in_sync = true }, { id = "b2", in_sync = true }, { id = "b1", in_sync = false } } } },
    }
    assert.same({}, verdicts(veena.timeline({}, c):advance(2).report))
  end)

  for _, size in ipairs{ 3, 5 } do
    it(("starts no rotation among %d replicas if the load moves with the leadership #extended"):format(size), function()
      local t = veena.timeline({}, fleet(size, { replicas = size }))
      for _ = 1, 150 do
        local leader = t.cluster:assignment("t", 0).owner_id
        t:slow(leader):advance(2):recover(leader)
      end
      assert.same({ 2, 60, 0 }, { #t.report.verdicts, t.report.verdicts[1].for_s, t.report.verdicts[2].for_s })
    end)
  end

  for _, hot in ipairs{ 1, 6 } do
    it(("starts no rotation if the load moves with the leaderships of t/0 and t/%d"):format(hot), function()
      local t = veena.timeline({}, fleet(6, { partitions = 30 }))
      for _ = 1, 60 do
        local a, b = t.cluster:assignment("t", 0).owner_id, t.cluster:assignment("t", hot).owner_id
        t:slow(a):slow(b):advance(2):recover(a):recover(b)
      end
      local last = t.report.verdicts[#t.report.verdicts]
      assert(last.for_s == 0 and last.at_s < 60, table.concat(verdicts(t.report), ", "))
    end)
  end

  it("starts no rotation either if two replicas of the hot partition crash", function()
    local t = veena.timeline({}, fleet(6, { partitions = 12, min_in_sync = 2 },
      { "lease", "min_in_sync", "progress", "protocol_6" }))
    local crashes = { [8] = "b3", [72] = "b1" }
    for at_s = 0, 240, 2 do
      if crashes[at_s] then
        t:crash(crashes[at_s])
      end
      local leader = t.cluster:assignment("t", 0).owner_id
      if leader == "" then
        t:advance(2)
      else
        t:slow(leader):advance(2):recover(leader)
      end
    end
    local last = t.report.verdicts[#t.report.verdicts]
    assert(last.for_s == 0 and last.at_s < 60, table.concat(verdicts(t.report), ", "))
  end)

  it("is not excused by a hot broker with which it shares no partition", function()
    local t = veena.timeline({}, fleet(9, { partitions = 3 }))
    local hot, slow = t.cluster:assignment("t", 0).owner_id, t.cluster:assignment("t", 1).replicas[2].id
    for _ = 1, 20 do
      local leader = t.cluster:assignment("t", 0).owner_id
      t:slow(leader):advance(2):recover(leader)
    end
    t:advance(200):slow(slow):advance(14):slow(hot):advance(12)
    assert.is_true(t.cluster:evidence()[slow].set_aside.active)
  end)

  it("is set aside if its disk turns slow after a busy spell", function()
    for _, calm_s in ipairs{ 10, 300 } do
      local t = veena.timeline({}, fleet(3))
      local first = t.cluster:assignment("t", 0).owner_id
      for _ = 1, 14 do
        local leader = t.cluster:assignment("t", 0).owner_id
        t:slow(leader):advance(2):recover(leader)
      end
      assert.is_true(t.cluster:evidence()[first].set_aside.lifted)
      assert.is_true(t:advance(calm_s):slow(first):advance(11).cluster:evidence()[first].set_aside.active)
    end
  end)

  it("is not set aside after it has recovered, a little later than the others", function()
    for later_s = 1, 9 do
      local t = veena.timeline({}, fleet(3)):slow("b1"):slow("b2"):slow("b3"):advance(20)
      t:recover("b1"):recover("b2"):advance(later_s):recover("b3"):advance(30)
      assert.same({}, verdicts(t.report))
    end
  end)

  it("is set aside if it stays slow after the others have recovered", function()
    local t = veena.timeline({}, fleet(3)):slow("b1"):slow("b2"):slow("b3"):advance(20)
    assert.same({ "31 b3 set_aside 60" }, verdicts(t:recover("b1"):recover("b2"):advance(15).report))
  end)

  it("is not set aside again for the waits from before it was repaired", function()
    local function intents(age_s)
      local slow = { wait_s = 3, for_s = 30, age_s = age_s, topic = "t", partition = 0 }
      local c = veena.cluster{ members = { { id = "b1", evidence = { slow = slow } }, "b2", "b3" } }
      return #veena.try(SHIPPED, c, { member = "b1" }).intents
    end
    assert.same({ 1, 0 }, { intents(31), intents(34) })
  end)

  it("is not excused by a broker that was set aside and has returned", function()
    local brief = policy([[return shipped.with{ name = "slow", decide = function(...)
      local verdict = require("rules.slow").decide(...)
      if verdict and verdict.set_aside then verdict.set_aside.for_s = 9 end
      return verdict
    end }]])
    local t = veena.timeline({ liveness = brief }, fleet(3)):slow("b2"):advance(11):recover("b2"):advance(12)
    assert.same({ "10 b2 set_aside 9", "33 b3 set_aside 9" }, verdicts(t:slow("b3"):advance(12).report))
  end)

  it("keeps a partition that cannot spare it even if it is demoted too", function()
    local both = always("{ set_aside = { for_s = 60 }, demote = { for_s = 60 } }")
    local t = veena.timeline({ liveness = both }, fleet(3, { replicas = 2, min_in_sync = 1 })):slow("b2"):advance(20)
    assert.is_true(t.cluster:member("b2").withheld.in_sync)
    assert.equal(0, t.report.leader_changes)
  end)

  it("stays in sync where its partition cannot spare it", function()
    for _, topic in ipairs{ { replicas = 2, min_in_sync = 1 }, { replicas = 3, min_in_sync = 3 } } do
      local t = veena.timeline({}, fleet(3, topic)):slow("b2"):advance(20)
      assert.is_true(t.cluster:member("b2").withheld.in_sync)
      assert.equal(topic.replicas, count_in_sync(t.cluster, "b2"))
      assert.equal(0, t.report.leader_changes)
    end
  end)

  it("rejoins and leads when its partition needs it", function()
    local t = veena.timeline({}, fleet(3)):slow("b2"):advance(15):silence("b1"):advance(15)
    assert.same({ 0, 3 }, { t.cluster:counts("b2").leads, count_in_sync(t.cluster, "b2") })
    t:silence("b3"):advance(12)
    assert.equal(3, t.cluster:counts("b2").leads)
  end)

  it("hands over under a failover policy that knows nothing of it", function()
    local failover = veena.policy{ source = "return { elect = function() end }" }
    assert.equal(0, veena.timeline({ failover = failover }, fleet(3)):slow("b2"):advance(12).cluster:counts("b2").leads)
  end)

  it("is predicted by a simulation, with ideal and realistic brokers", function()
    for _, brokers in ipairs{ false, {} } do
      local report, c = veena.simulate({}, fleet(3), { slow = { "b2" }, brokers = brokers or nil })
      assert.same({ "10 b2 set_aside 60" }, verdicts(report))
      assert.same({ true, 0 }, { report.converged, count_in_sync(c, "b2") })
    end
  end)
end)

describe("the floor of a slow broker", function()
  local NEW = { "lease", "min_in_sync", "progress", "protocol_6" }

  local function slow_b2(topic, features, wait_s, liveness)
    return veena.timeline({ liveness = liveness }, fleet(3, topic, features)):slow("b2", wait_s):advance(15)
  end

  it("is min_in_sync for long waits, until the broker has recovered", function()
    local t = slow_b2({ replicas = 2, min_in_sync = 1 }, NEW, 3.5)
    assert.same({ 0, 0 }, { count_in_sync(t.cluster, "b2"), t.cluster:counts("b2").leads })
    assert.equal(1, t.cluster:member("b2").withheld.measures[1].floor)
    assert.equal(2, count_in_sync(t:recover("b2"):advance(70).cluster, "b2"))
    assert.equal(2, count_in_sync(slow_b2({ replicas = 2, min_in_sync = 2 }, NEW, 3.5).cluster, "b2"))
  end)

  it("is two for short waits, and falls when they grow", function()
    local t = slow_b2({ replicas = 2, min_in_sync = 1 }, NEW, 1.5)
    local before = t.cluster:member("b2").withheld.measures[1]
    assert.same({ 2, 2 }, { before.floor, count_in_sync(t.cluster, "b2") })
    local after = t:slow("b2", 3):advance(5).cluster:member("b2").withheld.measures[1]
    assert.same({ 1, 0, before["until"] }, { after.floor, count_in_sync(t.cluster, "b2"), after["until"] })
  end)

  it("follows the parameter", function()
    local patient = veena.shipped("liveness", { second_replica_wait_s = 5 })
    assert.equal(2, count_in_sync(slow_b2({ replicas = 2 }, NEW, 3.5, patient).cluster, "b2"))
    assert.equal(0, count_in_sync(slow_b2({ replicas = 2 }, NEW, 6, patient).cluster, "b2"))
  end)

  it("stays two under a released leader, and with quorum_acks", function()
    for _, features in ipairs{ { "lease", "min_in_sync" }, { "lease", "min_in_sync", "protocol_6", "quorum_acks" } } do
      local t = slow_b2({ replicas = 2 }, features, 3.5)
      assert.same({ 2, 0 }, { count_in_sync(t.cluster, "b2"), t.report.leader_changes })
    end
  end)

  it("stays two for the measure of another rule", function()
    local own = policy([[return shipped.with{ name = "mine", decide = function(_, _, evidence)
      if evidence.slow and not evidence.set_aside.active then
        return { set_aside = { for_s = 600, reason = "mine" } }
      end
    end }]])
    assert.equal(2, count_in_sync(slow_b2({ replicas = 2 }, NEW, 3.5, own):advance(30).cluster, "b2"))
  end)

  it("does not fall if the other replica is slow too", function()
    local t = veena.timeline({}, fleet(2, { replicas = 2 }, NEW)):slow("b1", 3.5):slow("b2", 3.5):advance(60)
    assert.same({}, t.report.verdicts)
  end)

  it("lets a second slow broker leave a partition of three, once the first has", function()
    local t = slow_b2({ replicas = 3, min_in_sync = 1 }, NEW, 3.5):advance(20):slow("b3", 3.5):advance(15)
    assert.same({ 0, 0, 3 },
      { count_in_sync(t.cluster, "b2"), count_in_sync(t.cluster, "b3"), t.cluster:counts("b1").leads })
  end)

  it("starts no rotation between two replicas if the load moves with the leadership", function()
    local t = veena.timeline({}, fleet(2, { replicas = 2 }, NEW))
    for _ = 1, 150 do
      local leader = t.cluster:assignment("t", 0).owner_id
      t:slow(leader, 3.5):advance(2):recover(leader)
    end
    assert.same({ 2, 0 }, { #t.report.verdicts, t.report.verdicts[2].for_s })
    assert.equal(0, veena.score(t.cluster).under_replicated)
  end)
end)

describe("a member that keeps failing", function()
  it("is delayed from its third failure, for twice as long each time", function()
    local t = veena.timeline({}, fleet(3))
    for _ = 1, 4 do
      t:crash("b2"):advance(5)
    end
    assert.same({ "10 b2 delay 20", "15 b2 delay 40" }, verdicts(t.report))
    assert.is_false(t:advance(34).cluster:member("b2").placeable)
    assert.is_true(t:advance(1).cluster:member("b2").placeable)
    assert.equal(0, t:advance(300).cluster:evidence().b2.failures)
  end)

  it("is not delayed while most brokers would be", function()
    local t = veena.timeline({ liveness = always("{ delay = { for_s = 100 } }") }, fleet(3)):crash("b1"):advance(5)
    assert.equal(2, #t.cluster:members{ placeable = true })
    assert.equal(3, #t:crash("b2"):advance(5).cluster:members{ placeable = true })
  end)
end)

describe("a broker in a crash loop", function()
  local function crash(t, times, ...)
    for _ = 1, times do
      for _, id in ipairs{ ... } do
        t:crash(id)
      end
      t:advance(4)
    end
    return t
  end

  local function is_set_aside(t)
    return t.cluster:evidence().b2.set_aside.active
  end

  it("is set aside from its sixth failure, until it has stayed up for a period", function()
    local t = crash(veena.timeline({}, fleet(3)), 5, "b2")
    assert.equal(3, count_in_sync(t.cluster, "b2"))
    for _ = 1, 5 do
      assert.equal(0, count_in_sync(crash(t, 1, "b2").cluster, "b2"))
    end
    assert.is_true(is_set_aside(t:advance(5)))
    assert.is_false(is_set_aside(t:advance(1)))
    assert.equal(3, count_in_sync(t:advance(1).cluster, "b2"))
  end)

  it("keeps its place if a partition needs it", function()
    for _, topic in ipairs{ { replicas = 1 }, { replicas = 2 }, { replicas = 3, min_in_sync = 3 } } do
      assert.is_false(is_set_aside(crash(veena.timeline({}, fleet(3, topic)), 8, "b2")))
    end
  end)

  it("returns if another replica turns slow", function()
    local t = crash(crash(veena.timeline({}, fleet(3)), 8, "b2"):slow("b3"), 6, "b2")
    assert.same({ 3, 0 }, { count_in_sync(t.cluster, "b2"), count_in_sync(t.cluster, "b3") })
  end)

  it("is set aside for the usual time if it later turns slow", function()
    local t = crash(veena.timeline({}, fleet(3)), 12, "b2"):advance(60):slow("b2"):advance(15)
    assert.equal(60, t.cluster:evidence().b2.set_aside.for_s)
    assert.equal(120, t:advance(90).cluster:evidence().b2.set_aside.for_s)
  end)

  it("keeps its place if most brokers keep crashing", function()
    local t = crash(veena.timeline({}, fleet(3)), 8, "b1")
    assert.is_false(is_set_aside(crash(t, 8, "b2")))
  end)

  it("keeps its place if a slow broker would", function()
    local off = { liveness = veena.shipped("liveness", { set_aside_slow = false }) }
    assert.is_false(is_set_aside(crash(veena.timeline(off, fleet(3)), 8, "b2")))
  end)

  it("keeps the longer measure that it got for being slow", function()
    local t = crash(veena.timeline({}, fleet(3)):slow("b2"):advance(11), 8, "b2")
    assert.equal(60, t.cluster:evidence().b2.set_aside.for_s)
    assert.equal(120, crash(t, 15, "b2").cluster:evidence().b2.set_aside.for_s)
  end)
end)

describe("a stalled move", function()
  local function moving(features)
    local c = fleet(4, { partitions = 1 }, features)
    for _, m in ipairs(c:members()) do
      if c:counts(m.id).replicas == 0 then
        return c:after{ draining = { c:assignment("t", 0).replicas[3].id } }, m.id
      end
    end
  end

  it("is aborted after move_stall_s, and a target that is to blame is avoided", function()
    local c, target = moving{ "lease", "progress", "protocol_3" }
    local t = veena.timeline({}, c):stall(target):advance(59)
    assert.same({}, t.report.verdicts)
    t:advance(1)
    assert.same({ ("60 %s avoid 300"):format(target), ("60 %s abort"):format(target) }, verdicts(t.report))
    assert.same({ 0, false }, { t.cluster:counts(target).replicas, t.cluster:member(target).placeable })
  end)

  it("gets ten times as long if its target reports no progress", function()
    local c, target = moving{ "lease" }
    local t = veena.timeline({}, c):stall(target):advance(599)
    assert.same({}, t.report.verdicts)
    assert.same({ ("600 %s abort"):format(target) }, verdicts(t:advance(1).report))
  end)

  it("is part of the evidence that an exported view keeps", function()
    local c, target = moving()
    local t = veena.timeline({}, c):stall(target):crash(target):slow(c:assignment("t", 0).owner_id):advance(12)
    local copy = veena.cluster(veena.json(veena.describe(t.cluster)))
    assert.equal(1, #copy:evidence()[target].stalled_moves)
    assert.same(t.cluster:evidence(), copy:evidence())
    assert.equal(4, #copy:after{ seconds = 60 }:members{ placeable = true })
  end)
end)

describe("an ordinary mistake", function()
  it("gets a warning if it leaves members alive for ever", function()
    local c = fleet(3)
    assert.matches("b1 would not be dead", advice.missing_verdicts(c, always("nil")))
    assert.is_nil(advice.missing_verdicts(c, always("{ reason = 'an operator decides' }")))
    assert.is_nil(advice.missing_verdicts(c, SHIPPED))
    assert.is_nil(advice.missing_verdicts(c, policy("return { rules = shipped.rules }")))
  end)

  it("in a timeline is an error", function()
    local c = fleet(3)
    local t = veena.timeline({}, c)
    for _, method in ipairs{ "silence", "slow", "stall", "crash", "recover" } do
      assert.error_matches(function() t[method](t, "b1", "b2") end, "one member")
      assert.error_matches(function() t[method](t, { "b1" }) end, "one member")
    end
    assert.error_matches(function() t:silence("b1", 12) end, "advance")
    assert.error_matches(function() veena.timeline({ livenes = SHIPPED }, c) end, "'livenes' is not a kind")
    assert.error_matches(function() veena.timeline({ SHIPPED }, c) end, "is not a kind")
    assert.error_matches(function() veena.timeline(SHIPPED, c) end, "policies by kind")
  end)
end)

describe("veena.settle", function()
  it("lets no time pass, gives no verdicts and leaves its argument unchanged", function()
    local c = fleet(3):after{ seconds = 40, silent = { "b2" } }:with{ topics = { { name = "u", partitions = 1 } } }
    local settled, passes = veena.settle({ placement = veena.shipped("placement"), liveness = SHIPPED }, c)
    assert.same({ 1, c.now, "alive" }, { passes, settled.now, settled:member("b2").status })
    assert.same({ "unplaced", "placed" }, { c:assignment("u", 0).state, settled:assignment("u", 0).state })
  end)

  it("places the topics if it gets only a liveness policy", function()
    local c = veena.cluster{ members = { "b1" }, topics = { { name = "t", partitions = 1 } } }
    assert.equal("b1", veena.settle({ liveness = SHIPPED }, c):assignment("t", 0).owner_id)
  end)
end)

describe("the core", function()
  it("runs no Lua without a suspect", function()
    assert.equal(0, veena.try(always("error('called')"), fleet(3), { suspects = true }).instructions)
  end)

  it("names the rule of a refused measure", function()
    for measure, code in pairs{ delay = "no_failure", avoid = "no_abort" } do
      local r = veena.try(always(("{ %s = { for_s = 9 } }"):format(measure)), fleet(3), { member = "b1" })
      assert.same({ 0, code, "string" }, { #r.intents, r.refused[1].code, type(r.refused[1].rule) })
    end
  end)

  it("explains a malformed verdict", function()
    local c = fleet(3)
    for verdict, message in pairs{
      ["'dead'"] = "expected nil or a table",
      ["{ ded = true }"] = "unknown field 'ded'",
      ["{ dead = 'yes' }"] = "`dead` is a string",
      ["{ set_aside = true }"] = "`set_aside` is a boolean",
      ["{ demote = {} }"] = "demote needs `for_s`",
      ["{ demote = { for_s = 0/0 } }"] = "demote needs `for_s`",
      ["{ abort = { topic = 't' } }"] = "must be a list",
      ["{ abort = { { topic = 't', partition = 0 } } }"] = "not in evidence.stalled_moves",
    } do
      local _, fault = pcall(veena.try, always(verdict), c, { member = "b1" })
      assert.matches(message, fault.message, 1, true)
    end
  end)

  it("stores any length and any reason", function()
    local c = fleet(3)
    local r = veena.try(always("{ demote = { for_s = math.huge, reason = 'a' .. ('é'):rep(999) } }"), c,
      { member = "b1" })
    local measure = c:apply(r.intents):member("b1").withheld.measures[1]
    assert.same({ c.now + 7 * 86400, 128 }, { measure["until"], (utf8.len(measure.reason)) })
  end)
end)
