-- The built-in policies with faulty members, and with a member that has no rack.

local veena = require "veena.spec"

describe("failover with faults", function()
  -- "a" leads. Each argument holds further fields of the replicas on a, b and c.
  local function elect(a, b, c, members)
    a.id, b.id, c.id = "a", "b", "c"
    local cluster = veena.cluster{ members = members or { "a", "b", "c" },
      topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { a, b, c } } } }
    return veena.policy("policies/failover.lua").elect(cluster, cluster:assignment("t", 0))
  end

  it("replaces a faulty leader only by a complete replica that works", function()
    assert.same({ "c", "a cannot serve: disk full" },
      { elect({ fault = "failed", fault_reason = "disk full" }, { fault = "failed" }, { eligible = true }) })
    assert.is_nil(elect({ fault = "no_lease" }, { fault = "failed" }, { in_sync = false }))
    assert.is_nil(elect({ fault = "starting" }, {}, {}))
  end)

  it("replaces an unresponsive leader only by a replica that may take over early", function()
    assert.is_nil(elect({ fault = "unresponsive" }, {}, {}))
    assert.equal("c", (elect({ fault = "unresponsive" }, {}, { early = true })))
  end)

  it("elects a faulty or unplaceable member only as a last resort", function()
    local gone = { id = "a", status = "dead", silent_s = 60 }
    assert.equal("c", (elect({}, {}, {}, { gone, { id = "b", placeable = false }, "c" })))
    assert.equal("c", (elect({}, {}, { eligible = true }, { gone, { id = "b", fault = "failed" }, "c" })))
    assert.equal("b", (elect({}, { fault = "failed" }, { in_sync = false }, { gone, "b", "c" })))
  end)

  it("prefers the lower data_version among equally safe replicas on members that stay", function()
    local new = { id = "b", tags = { data_version = "10" } }
    for _, leader in ipairs{ { id = "a", status = "dead", silent_s = 60 }, { id = "a", draining = true },
      { id = "a", maintenance = { reason = "upgrade" } } } do
      for _, old in ipairs{ "c", { id = "c", tags = { data_version = "9" }, placeable = false } } do
        assert.equal("c", (elect({}, {}, {}, { leader, new, old })))
        assert.equal("b", (elect({}, {}, { in_sync = false }, { leader, new, old })))
      end
      assert.equal("b", (elect({}, {}, {}, { leader, new, { id = "c", draining = true } })))
    end
  end)
end)

describe("the engine during an upgrade of the brokers", function()
  -- "a" leads all six partitions at first. Returns how many each member leads in the end.
  local function count_leaders(versions, policies, is_cordoned)
    local members, assignments = {}, {}
    for i, id in ipairs{ "a", "b", "c" } do
      members[i] = { id = id, tags = { data_version = tostring(versions[i]), rack = id } }
    end
    members[1].cordoned = is_cordoned
    for p = 0, 5 do
      assignments[p + 1] = { topic = "t", partition = p, owner_id = "a",
        replicas = { { id = "a" }, { id = "b" }, { id = "c" } } }
    end
    local settled = veena.settle(policies or { rebalance = veena.shipped("rebalance") }, veena.cluster{
      members = members, assignments = assignments, topics = { { name = "t", partitions = 6, replicas = 3 } } })
    return { settled:counts("a").leads, settled:counts("b").leads, settled:counts("c").leads }
  end

  it("gives a newer broker no leadership until the leader is upgraded too", function()
    assert.same({ 3, 0, 3 }, count_leaders{ 900, 1000, 900 })
    assert.same({ 6, 0, 0 }, count_leaders{ 900, 1000, 1000 })
    assert.same({ 2, 2, 2 }, count_leaders{ 1000, 1000, 1000 })
  end)

  local function two_new_brokers(third_version)
    return { { id = "a", tags = { data_version = "800" } }, { id = "b", tags = { data_version = "800" } },
      { id = "c", tags = { data_version = third_version } } }
  end

  it("copies to a broker that is older than the leader only for a drain that has no other target", function()
    local function count_copies(version, is_draining, spare)
      local members, assignments = two_new_brokers(version), {}
      members[2].draining, members[4] = is_draining, spare
      for p = 0, 5 do
        assignments[p + 1] = { topic = "t", partition = p, owner_id = "a", replicas = { { id = "a" }, { id = "b" } } }
      end
      return veena.settle({ rebalance = veena.shipped("rebalance") }, veena.cluster{ members = members,
        assignments = assignments, topics = { { name = "t", partitions = 6, replicas = 2 } } }):counts("c").replicas
    end
    assert.same({ 0, 4, 6 }, { count_copies("700"), count_copies("800"), count_copies("700", true) })
    assert.equal(0, count_copies("700", true, { id = "d", tags = { data_version = "800" } }))
  end)

  it("tries an older broker before one to which the drain has stalled", function()
    for _, stalled_version in ipairs{ "800", "700" } do
      local members = two_new_brokers(stalled_version)
      members[2].draining, members[4] = true, { id = "d", tags = { data_version = "700" } }
      for _, m in ipairs(members) do
        m.features = { "lease" } -- Without progress reports, the first stall is not blamed on the target.
      end
      local timeline = veena.timeline({}, veena.cluster{ members = members,
        assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "b" } } } },
        topics = { { name = "t", partitions = 1, replicas = 2 } } }):stall("c"):advance(620)
      local verdicts = timeline.report.verdicts
      assert.same({ 1, "c", "abort" }, { #verdicts, verdicts[1].member, verdicts[1].action })
      assert.same({ 0, 1 }, { timeline.cluster:counts("b").replicas, timeline.cluster:counts("d").replicas })
    end
  end)

  it("repairs onto an avoided broker if there is no other, even if it is older", function()
    for _, version in ipairs{ "800", "700" } do
      local members = two_new_brokers(version)
      for _, m in ipairs(members) do
        m.features = { "lease", "progress", "protocol_3" }
      end
      local timeline = veena.timeline({}, veena.cluster{ members = members,
        assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "b" } } } },
        topics = { { name = "t", partitions = 1, replicas = 2 } } }:after{ draining = { "b" } }):stall("c"):advance(65)
      assert.is_false(timeline.cluster:member("c").placeable)
      local described = veena.json(veena.describe(timeline.cluster))
      described.topics[1].replicas = 3
      local intents = veena.try(veena.shipped("rebalance"), veena.cluster(described)).intents
      assert.equal("c", intents[1] and intents[1].to, version)
    end
  end)

  it("lets an older broker that drains later take the replica of an earlier drain", function()
    for _, version in ipairs{ "800", "700" } do
      local members, assignments = two_new_brokers(version), {}
      members[2].draining, members[3].draining = true, true
      for i, id in ipairs{ "b", "c", "c" } do
        assignments[i] = { topic = "t", partition = i - 1, owner_id = "a", replicas = { { id = "a" }, { id = id } } }
      end
      local settled = veena.settle({ rebalance = veena.shipped("rebalance") }, veena.cluster{ members = members,
        assignments = assignments, topics = { { name = "t", partitions = 3, replicas = 2 } } })
      assert.equal(3, settled:counts("c").replicas, version)
    end
  end)

  it("balances workers whatever their versions", function()
    local members, assignments = two_new_brokers("700"), {}
    for _, m in ipairs(members) do
      m.kind = "worker"
    end
    for p = 0, 5 do
      assignments[p + 1] = { topic = "t", partition = p, owner_id = "a" }
    end
    local settled = veena.settle({ rebalance = veena.shipped("rebalance") }, veena.cluster{ members = members,
      assignments = assignments, topics = { { name = "t", partitions = 6, stateless = true } } })
    assert.equal(2, settled:counts("c").owned)
  end)

  it("starts each new partition on the replica with the lowest version, or with none", function()
    for partitions, members in pairs{ [3] = two_new_brokers("700"), [108] = two_new_brokers(nil) } do
      local cluster = veena.cluster{ members = members,
        topics = { { name = "t", partitions = partitions, replicas = 3 } } }
      local intents = veena.try(veena.shipped("placement"), cluster, { topic = "t" }).intents
      assert.equal(partitions, #intents)
      for _, intent in ipairs(intents) do
        assert.same({ "c", 3 }, { intent.replicas[1], #intent.replicas })
      end
    end
  end)

  it("lets a goal for leaders wait", function()
    local policies = { layout = veena.shipped("layout", { leader_site = "b" }) }
    assert.equal(0, count_leaders({ 700, 800, 700 }, policies)[2])
    assert.equal(6, count_leaders({ 800, 800, 800 }, policies)[2])
  end)

  it("relieves a cordoned leader only by a broker that it can follow", function()
    assert.same({ 0, 0, 6 }, count_leaders({ 700, 800, 700 }, nil, true))
    assert.same({ 6, 0, 0 }, count_leaders({ 700, 800, 800 }, nil, true))
  end)
end)

describe("a topic whose pool has no member", function()
  it("stays unplaced, with the tag or label that is missing", function()
    local cluster = veena.cluster{ members = { { id = "a", tags = { driver = "redis" } } },
      topics = { "plain", { name = "typo", labels = { driver = "reddis" } } }, settings = { pool_tag = "driver" } }
    for topic, why in pairs{ plain = "the topic lacks the label driver", typo = "none has the tag driver=reddis" } do
      local result = veena.try(veena.shipped("placement"), cluster, { topic = topic })
      assert.same({}, result.intents)
      assert.equal("the topic's pool forbids every eligible member: " .. why, result.reason)
    end
  end)
end)

describe("a member without a rack", function()
  local function replicas_on_newcomer(racks, labels)
    local members, rows = { { id = "new", labels = labels } }, {}
    for i = 0, 5 do
      members[#members + 1] = { id = "b" .. i, tags = { rack = "r" .. i % racks } }
    end
    for p = 0, 23 do
      rows[p + 1] = { topic = "old", partition = p, owner_id = "b" .. p % 6,
        replicas = { { id = "b" .. p % 6 }, { id = "b" .. (p + 1) % 6 }, { id = "b" .. (p + 2) % 6 } } }
    end
    local c = veena.cluster{ members = members, assignments = rows,
      topics = { { name = "old", partitions = 24, replicas = 3 }, { name = "next", partitions = 24, replicas = 3 } } }
    for _, m in ipairs(veena.simulate({}, c, {}).after.members) do
      if m.id == "new" then
        return m.replicas
      end
    end
  end

  it("gets no replica that a known rack could hold alone", function()
    assert.equal(0, replicas_on_newcomer(3))
    assert.is_true(replicas_on_newcomer(2) > 0)
  end)

  it("takes its rack from a label", function()
    assert.is_true(replicas_on_newcomer(3, { rack = "r0" }) > 0)
  end)
end)
