-- The liveness policy decides when the replicas of a stopped broker are rebuilt, and when a dead member is removed.

local veena = require "veena.spec"

local function policy(source)
  return veena.policy{ source = "--!veena 2\n" .. source }
end

local function with(rule)
  return policy(("return require('shipped.liveness').with{ %s }"):format(rule))
end

local REBUILDS = veena.shipped("rebalance", { replace_dead_after_s = 5 })
local FORBIDS_DEAD = policy([[
  return require("shipped.layout").with{ name = "gone", forbids = function(_, _, m) return not m.alive end }]])
local REMOVES = with("name = 'cleanup', decide_dead = function() return { remove = true, reason = 'gone' } end")

local function fleet()
  local members = {}
  for i = 1, 6 do
    members[i] = { id = "b" .. i, tags = { rack = "r" .. (i + 1) // 2 }, features = { "lease" } }
  end
  local topics = { { name = "t", partitions = 6, replicas = 2 } }
  return (veena.settle({}, veena.cluster{ members = members, topics = topics }))
end

local function list_verdicts(report)
  local list = {}
  for i, v in ipairs(report.verdicts) do
    list[i] = ("%s %s by %s"):format(v.member, v.action, v.rule)
  end
  return list
end

-- Returns the second after its fault in which b1's replicas start to move.
local function rebuilt_after_s(policies, fault)
  local t = veena.timeline(policies, fleet())
  t[fault](t, "b1")
  for second = 1, 200 do
    if t:advance(1).report.moves[1] then
      return second
    end
  end
end

describe("a broker that has stopped cleanly", function()
  it("hands over and is dead at once, but awaits its verdict", function()
    local t = veena.timeline({}, fleet()):stop("b1")
    assert.same({ "dead", true, 0 },
      { t.cluster:member("b1").status, t.cluster:member("b1").awaits_verdict, t.cluster:counts("b1").leads })
    t:advance(32)
    assert.is_nil(t.cluster:member("b1").awaits_verdict)
    assert.same({ "b1 dead by silence" }, list_verdicts(t.report))
    assert.equal("stopped for 31 s; the limit is 30", t.report.verdicts[1].reason)
  end)

  local LIMITS = {
    ["the built-in limit"] = { 31, veena.shipped("liveness") },
    ["a parameter"] = { 91, veena.shipped("liveness", { dead_after_s = 90 }) },
    ["an override"] = { 91, with("name = 'patient', overrides = { dead_after_s = 90 }") },
    ["a rule of its own"] = { 91, with([[name = "silence",
      decide = function(_, m) return { dead = m.status == "alive" and m.silent_s > 90 } end]]) },
  }
  for name, limit in pairs(LIMITS) do
    local tag = name == "the built-in limit" and "" or " #extended"
    it("is rebuilt no sooner than a silent one, under " .. name .. tag, function()
      for _, policies in ipairs{ { rebalance = REBUILDS }, { layout = FORBIDS_DEAD } } do
        policies.liveness = limit[2]
        assert.near(limit[1] + 0.5, rebuilt_after_s(policies, "stop"), 0.5)
        assert.near(limit[1] + 0.5, rebuilt_after_s(policies, "silence"), 0.5)
      end
    end)
  end

  it("is not rebuilt early by a rebalance policy that knows nothing of this", function()
    local eager = policy([[
      return { plan = function(cluster)
        local a = cluster:assignments("t")
        for _, p in ipairs(a) do
          for _, r in ipairs(p.replicas) do
            if r.id == "b1" and #p.replicas == 2 and not cluster:member("b1").alive then
              return { { topic = "t", partition = p.partition, from = "b1", to = "b2" } }
            end
          end
        end
        return {}
      end }]])
    local t = veena.timeline({ rebalance = eager }, fleet()):stop("b1"):advance(25)
    assert.same({}, t.report.moves)
    assert.is_number(t.report.refused.awaits_verdict)
    assert.equal(2, #t:advance(25).report.moves)
  end)

  it("is drained without a verdict", function()
    local t = veena.timeline({ liveness = veena.shipped("liveness", { dead_after_s = 900 }) }, fleet())
    t:stop("b1"):drain("b1"):advance(20)
    assert.same({ true, 0 }, { t.cluster:member("b1").awaits_verdict, t.cluster:counts("b1").replicas })
  end)

  it("can be told from a silent one", function()
    local policies = { rebalance = REBUILDS, liveness = with([[name = "reboot", decide = function(_, _, evidence)
      return evidence.stopped and evidence.silent_s < 120 and { dead = false } end]]) }
    assert.near(120.5, rebuilt_after_s(policies, "stop"), 0.5)
    assert.near(31.5, rebuilt_after_s(policies, "silence"), 0.5)
  end)

  it("can be described, before and after its verdict", function()
    local function describe_b1(member)
      member.id = "b1"
      return veena.cluster{ members = { member, "b2", "b3" }, topics = { { name = "t", partitions = 1, replicas = 2 } },
        assignments = { { topic = "t", partition = 0, owner_id = "b2",
          replicas = { { id = "b2" }, { id = "b1", in_sync = false } } } } }
    end
    local c = describe_b1{ evidence = { stopped = true, silent_s = 40 } }
    assert.same({}, veena.try(REBUILDS, c).intents)
    local verdict = veena.try(veena.shipped("liveness"), c, { suspects = true }).intents
    assert.equal("stopped for 40 s; the limit is 30", verdict[1].reason)
    assert.equal("b3", veena.try(REBUILDS, c:apply(verdict):after{ seconds = 6 }).intents[1].to)
    assert.equal("b3", veena.try(REBUILDS, c:after{ seconds = 6, dead = { "b1" } }).intents[1].to)
    assert.same({}, veena.try(REBUILDS, c:after{ seconds = 6 }).intents)
    c = describe_b1{ status = "dead", evidence = { stopped = true, silent_s = 40 } }
    assert.equal("b3", veena.try(REBUILDS, c).intents[1].to)
  end)
end)

describe("a rule for dead members", function()
  it("removes one only once its replicas are rebuilt", function()
    local t = veena.timeline({ liveness = REMOVES }, fleet()):silence("b1"):advance(200)
    assert.equal("the member still has partitions assigned", t.report.refused_verdicts.member_holds)
    t = veena.timeline({ liveness = REMOVES, rebalance = REBUILDS }, fleet()):silence("b1"):advance(200)
    assert.same({ "b1 dead by silence", "b1 remove by cleanup" }, list_verdicts(t.report))
    assert.is_nil(t.cluster:member("b1"))
  end)

  it("is awaited by a simulation, also with realistic brokers", function()
    local late = with([[name = "late", decide_dead = function(_, _, e) return { remove = e.silent_s > 3600 } end]])
    for _, brokers in ipairs{ false, {} } do
      local report, after = veena.simulate({ liveness = late, rebalance = REBUILDS }, fleet(),
        { stop = { "b1" }, brokers = brokers or nil })
      assert.same({ "b1 dead by silence", "b1 remove by late" }, list_verdicts(report))
      assert.is_nil(after:member("b1"))
    end
  end)

  it("runs about once a minute, and no other rule sees the dead member", function()
    local counting = with([[name = "count", decide = function() print("suspect") end,
      decide_dead = function() print("dead") end]])
    local t, calls = veena.timeline({ liveness = counting }, fleet()):silence("b1"):advance(40), {}
    t.run.observe = function(turn)
      table.move(turn.logs, 1, #turn.logs, #calls + 1, calls)
    end
    t:advance(300)
    assert.same({ "dead", "dead", "dead", "dead", "dead" }, calls)
  end)
end)

describe("the review of a liveness policy", function()
  local function review(rule)
    return require("veena.spec.faults").try({ liveness = with(rule) }, fleet())
  end

  it("shows the verdict on a stopped broker", function()
    local row = review([[name = "reboot", decide = function(_, _, e)
      return e.stopped and e.silent_s < 120 and { dead = false } end]]).rows[1]
    assert.same({ "dead, after 31 s", "dead, after 120 s" }, { row.silent, row.stopped })
  end)

  it("finds an error that only a stopped or long dead member causes", function()
    assert.matches("fails if b1 has stopped cleanly: .*rule a%)",
      review("name = 'a', decide = function(_, _, e) return e.stopped and error('oops') end").errors[1])
    assert.matches("unknown field 'remvoe'.*rule a%)",
      review([[name = "a", decide_dead = function(_, _, e)
        return e.silent_s > 86400 and { remvoe = true } end]]).errors[1])
  end)
end)

describe("a slow broker on a topic with two replicas", function()
  local function count_in_sync(wait_s, features, min_in_sync)
    local members = { { id = "b1", features = features }, { id = "b2", features = features } }
    local topics = { { name = "t", partitions = 2, replicas = 2, min_in_sync = min_in_sync } }
    local t = veena.timeline({}, veena.cluster{ members = members, topics = topics }):advance(1)
    local count = 0
    for _, a in ipairs(t:slow("b2", wait_s):advance(20).cluster:assignments("t")) do
      count = count + (a.replicas[1].in_sync and 1 or 0) + (a.replicas[2].in_sync and 1 or 0)
    end
    return count
  end

  it("leaves it only for long waits, down to min_in_sync, and under a leader that can lead alone", function()
    assert.equal(2, count_in_sync(3, nil, 1))
    assert.equal(4, count_in_sync(1.5, nil, 1))
    assert.equal(4, count_in_sync(3, nil, 2))
    assert.equal(4, count_in_sync(3, { "lease", "min_in_sync" }, 1))
    assert.equal(4, count_in_sync(5, { "lease", "min_in_sync", "protocol_6", "quorum_acks" }, 1))
  end)
end)
