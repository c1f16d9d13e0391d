-- The rule `slow`: when a broker that is set aside rejoins, and which end of a slow link is set aside.

local veena = require "veena.spec"

local SHIPPED = veena.shipped("liveness")
local LINK_REASON = "writes to t/0 waited 3.0 s for the link between b1 and b2"

local function policy(body)
  return veena.policy{ source = '--!veena 2\nlocal shipped = require "shipped.liveness"\n' .. body }
end

-- Returns three brokers, and a partition that b1 leads. `in_sync` says for b2, and then for b3 if that has a replica,
-- whether it is in sync.
local function cluster_with(evidence, in_sync)
  local members = {}
  local replicas = { { id = "b1", in_sync = true } }
  for i = 1, 3 do
    members[i] = { id = "b" .. i, evidence = evidence["b" .. i] }
  end
  for i, is_in_sync in ipairs(in_sync) do
    table.insert(replicas, { id = "b" .. i + 1, in_sync = is_in_sync })
  end
  return veena.cluster{ members = members,
    topics = { { name = "t", partitions = 1, replicas = #replicas, min_in_sync = 1 } },
    assignments = { { topic = "t", partition = 0, owner_id = "b1", replicas = replicas } } }
end

-- Returns each measure as "MEMBER FLOOR".
local function decide(c, liveness)
  local lines = {}
  for _, intent in ipairs(veena.try(liveness or SHIPPED, c, { suspects = true }).intents) do
    table.insert(lines, ("%s %d"):format(intent.member, intent.floor or 2))
  end
  return lines
end

local function waits(peer, for_s)
  return { wait_s = 3, for_s = for_s or 12, topic = "t", partition = 0, peer = peer }
end

local function measure(fields)
  local result = { active = true, count = 1, age_s = 100, for_s = 960, rule = "slow",
    reason = "writes to t/0 waited 3.0 s for it" }
  for name, value in pairs(fields) do
    result[name] = value
  end
  return result
end

describe("a broker that has left a partition with one in-sync replica", function()
  local function kept_out(facts, trials)
    return cluster_with({ b2 = { set_aside = measure{ floor = 1, trials = trials }, kept_out = facts } }, { false })
  end

  local function start()
    return veena.timeline({}, cluster_with({}, { true })):slow("b2", 3.5):advance(15)
  end

  local function is_in_sync(t)
    return t.cluster:assignment("t", 0).replicas[2].in_sync
  end

  it("stays out while it lags, and rejoins soon after that, without leaderships", function()
    local t = start():advance(25)
    assert.same({ false, 1 }, { is_in_sync(t), #t.report.verdicts })
    t:recover("b2"):advance(11)
    assert.same({ true, true }, { is_in_sync(t), t.cluster:member("b2").withheld.leadership })
  end)

  it("leaves again at the first long wait, and its next trial comes later", function()
    local t = start():recover("b2"):advance(11):slow("b2", 3.5):advance(2):recover("b2")
    assert.is_false(is_in_sync(t))
    assert.is_false(is_in_sync(t:advance(11)))
    assert.is_true(is_in_sync(t:advance(3):advance(1)))
    assert.equal(2, t.cluster:evidence().b2.set_aside.trials)
  end)

  it("does not start its measure again by rejoining after a crash", function()
    local t = start()
    local ends_at = t.cluster:member("b2").withheld.measures[1]["until"]
    t:crash("b2"):recover("b2"):advance(11)
    assert.is_true(is_in_sync(t))
    assert.equal(ends_at, t.cluster:member("b2").withheld.measures[1]["until"])
    assert.equal(1, t.cluster:evidence().b2.set_aside.count)
  end)

  it("is tried after a delay that doubles", function()
    for trials, delay_s in pairs{ [0] = 8, 13, 23, 43 } do
      assert.same({}, decide(kept_out({ lag_s = 3, lag_age_s = delay_s - 1 }, trials)))
      assert.same({ "b2 2" }, decide(kept_out({ lag_s = 3, lag_age_s = delay_s }, trials)))
    end
  end)

  it("rejoins once it has kept up with writes, however many trials have failed", function()
    assert.same({}, decide(kept_out({ lag_s = 3, lag_age_s = 6, keeps_up_s = 4 }, 6)))
    assert.same({ "b2 2" }, decide(kept_out({ lag_s = 3, lag_age_s = 6, keeps_up_s = 5 }, 6)))
  end)

  it("stays out while another partition waits for it", function()
    local evidence = { set_aside = measure{ floor = 1 }, kept_out = { keeps_up_s = 9 }, slow = waits() }
    assert.same({}, decide(cluster_with({ b2 = evidence }, { false })))
  end)

  it("is not tried by a new Raft leader before that could have heard of its lag", function()
    local description = veena.json(veena.describe(kept_out{ lag_age_s = 100 }))
    description.leader_for_s = 2
    assert.same({}, decide(veena.cluster(description)))
  end)

  it("gets no verdict if every partition has two in-sync replicas without it", function()
    assert.same({}, decide(cluster_with({ b2 = { set_aside = measure{ floor = 1 } } }, { false, true })))
  end)

  it("keeps the floor of a measure that is not the rule's", function()
    local by_rule = measure{ floor = 1, rule = "mine" }
    assert.same({}, decide(cluster_with({ b2 = { set_aside = by_rule } }, { false })))
    local without_rule = measure{ floor = 1, rule = "", reason = "mine", for_s = 5 }
    assert.same({}, decide(cluster_with({ b2 = { set_aside = without_rule } }, { false })))
  end)
end)

describe("a link that is slow both ways", function()
  local function slow_link()
    return cluster_with({ b2 = { slow_link = waits("b1") } }, { true, true })
  end

  it("loses the end whose id sorts last, with a floor of two", function()
    assert.same({ "b2 2" }, decide(slow_link()))
    assert.same({ "b2 2" }, decide(cluster_with({ b1 = { slow_link = waits("b2") } }, { true, true })))
    assert.equal(LINK_REASON, veena.try(SHIPPED, slow_link(), { member = "b2" }).intents[1].reason)
  end)

  it("keeps both ends after a short stall, or if the parameter says so", function()
    assert.same({}, decide(cluster_with({ b2 = { slow_link = waits("b1", 8) } }, { true, true })))
    assert.same({}, decide(slow_link(), veena.shipped("liveness", { set_aside_slow = false })))
  end)

  it("never loses its second end", function()
    local evidence = { b1 = { set_aside = measure{} }, b2 = { slow_link = waits("b1") } }
    assert.same({}, decide(cluster_with(evidence, { true, true })))
  end)

  it("keeps both ends if they share only partitions with two replicas", function()
    local result = veena.try(SHIPPED, cluster_with({ b2 = { slow_link = waits("b1") } }, { true }), { member = "b2" })
    assert.same({}, result.intents)
    assert.matches("the link between b1 and b2 is slow, but", result.reason)
  end)

  it("keeps its floor and its name when the waits go only one way after the handover", function()
    local active = { set_aside = measure{ reason = LINK_REASON }, slow = waits("b1") }
    assert.same({}, decide(cluster_with({ b2 = active }, { true })))
    local ended = { set_aside = measure{ reason = LINK_REASON, active = false, for_s = 60 }, slow = waits("b1") }
    local intent = veena.try(SHIPPED, cluster_with({ b2 = ended }, { true, true }), { member = "b2" }).intents[1]
    assert.same({ LINK_REASON, 120 }, { intent.reason, intent.for_s })
    assert.is_nil(intent.floor)
  end)

  it("keeps its floor and its name when the end that has returned waits for the other", function()
    local function verdict_after(reason)
      local ended = measure{ reason = reason, active = false, for_s = 60 }
      local c = cluster_with({ b1 = { slow = waits("b2") }, b2 = { set_aside = ended } }, { true, true })
      local intent = veena.try(SHIPPED, c, { member = "b1" }).intents[1]
      return { intent.reason, intent.floor or 2 }
    end
    assert.same({ "writes to t/0 waited 3.0 s for the link between b2 and b1", 2 }, verdict_after(LINK_REASON))
    assert.same({ "writes to t/0 waited 3.0 s for it", 1 }, verdict_after(LINK_REASON .. "0"))
  end)

  it("does not keep the floor up for an end that has since been set aside for its own slowness", function()
    local on_trial = { set_aside = measure{ trials = 1 }, slow = waits("b2") }
    local ended = { set_aside = measure{ reason = LINK_REASON, active = false, for_s = 60, age_s = 600 } }
    assert.same({ "b1 1" }, decide(cluster_with({ b1 = on_trial, b2 = ended }, { true })))
  end)

  it("does not keep the floor up if that end's own writes turn slow", function()
    local evidence = { set_aside = measure{ reason = LINK_REASON }, slow = waits() }
    assert.same({ "b2 1" }, decide(cluster_with({ b2 = evidence }, { true })))
  end)

  it("is unknown to a rule that reads only `slow`", function()
    local rule = policy([[return shipped.with{ name = "slow", decide = function(_, _, evidence)
      return evidence.slow and { set_aside = { for_s = 60, floor = 1 } }
    end }]])
    assert.same({}, decide(slow_link(), rule))
  end)

  it("is part of a cluster's description", function()
    local c = slow_link()
    assert.same(c:evidence(), veena.cluster(veena.json(veena.describe(c))):evidence())
  end)
end)

describe("a measure that an earlier release stored without a rule", function()
  local function rule_of(set_aside)
    set_aside.count = 1
    set_aside.age_s = 1
    local reporter = policy([[return shipped.with{ name = "reporter", decide = function(_, _, evidence)
      return { demote = { for_s = 60, reason = evidence.set_aside.rule } }
    end }]])
    local c = cluster_with({ b2 = { set_aside = set_aside } }, { true })
    return veena.try(reporter, c, { member = "b2" }).intents[1].reason
  end

  it("belongs to `crash_loop` if it is short, whatever its reason", function()
    assert.equal("crash_loop", rule_of{ active = true, for_s = 5, reason = "it keeps crashing" })
    assert.equal("crash_loop", rule_of{ active = true, for_s = 5, reason = "writes fail while it restarts" })
  end)

  it("belongs to `slow` if it is long, was lifted, or has a floor of 1", function()
    assert.equal("slow", rule_of{ active = true, for_s = 600 })
    assert.equal("slow", rule_of{ lifted = true, for_s = 1 })
    assert.equal("slow", rule_of{ active = true, for_s = 5, floor = 1 })
  end)
end)
