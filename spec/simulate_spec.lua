-- veena.score and veena.simulate.

local veena = require "veena.spec"

-- Six members in three racks. Each has one partition of "single", and four replicas of "pairs".
local function cluster(servers)
  local members, rows = {}, {}
  for i = 0, 5 do
    members[i + 1] = { id = "b" .. i, kind = "broker", tags = { rack = "r" .. i % 3 },
      stats = { bytes = 50, capacity = 1000 } }
    rows[i + 1] = { topic = "single", partition = i, owner_id = "b" .. i, stats = { bytes = 10 } }
  end
  for p = 0, 11 do
    rows[#rows + 1] = { topic = "pairs", partition = p, owner_id = "b" .. p % 6, stats = { bytes = 10 },
      replicas = { { id = "b" .. p % 6 }, { id = "b" .. (p + 1) % 6 } } }
  end
  return veena.cluster{ members = members, assignments = rows, servers = servers,
    topics = { { name = "single", partitions = 6 },
      { name = "pairs", partitions = 12, replicas = 2, min_in_sync = 2 } } }
end

describe("veena.score", function()
  it("measures balance, sites and moves", function()
    local moving = cluster():apply{ { topic = "pairs", partition = 0, from = "b1", to = "b3" } }
    local s = veena.score(moving)
    assert.same({ 18, 1, 0, 0 }, { s.partitions, s.moving, s.site_violations, s.replicas.spread })
    s = veena.score(moving:after{ complete = true })
    assert.same({ min = 40, max = 60, mean = 50, spread = 20 }, s.bytes)
    assert.same({ 1, 0.06 }, { s.site_violations, s.members[4].disk })
  end)
end)

describe("veena.simulate", function()
  it("fails a rack over, and leaves its input unchanged", function()
    local c = cluster()
    local before = veena.describe(c)
    local r = veena.simulate({}, c, { fail = { "rack=r2", "b2" } })
    assert.same({ "b2", "b5" }, r.failed)
    assert.same({ "single/2", "single/5" }, r.after.offline_partitions)
    assert.same({ 0, 8, 8 }, { r.before.offline, r.after.under_replicated, r.after.below_min_in_sync })
    assert.equal(before, veena.describe(c))
  end)

  it("drains a member, and sums the bytes", function()
    local r = veena.simulate({}, cluster(), { drain = { "b0" } })
    assert.same({ true, 0, 0 }, { r.converged, r.after.members[1].replicas, r.after.members[1].disk })
    assert.same({ 5, 50 }, { #r.moves, r.bytes })
  end)

  it("spreads new members over the sites, unless tags name one", function()
    local r = veena.simulate({}, cluster(), { add = 3 })
    for i = 0, 2 do
      assert.equal("r" .. i, r.after.members[7 + i].site)
      assert.is_true(r.after.members[7 + i].disk > 0)
    end
    assert.equal("r9", veena.simulate({}, cluster(), { add = 1, tags = { rack = "r9" } }).after.members[7].site)
  end)

  it("fails nothing over without a quorum", function()
    local r = veena.simulate({}, cluster{ { id = "b0" }, { id = "b1" }, { id = "b3" } }, { fail = { "rack=r0" } })
    assert.same({ false, 0, 6 }, { r.quorum, r.leader_changes, r.after.offline })
  end)

  it("stops a policy that never converges", function()
    local restless = veena.policy{ source = [[return { plan = function(c)
      return { { topic = "single", partition = 0, to = c:assignment("single", 0).owner_id == "b0" and "b1" or "b0" } }
    end }]] }
    local r = veena.simulate({ rebalance = restless }, cluster(), { passes = 7 })
    assert.same({ false, 7 }, { r.converged, #r.moves })
  end)

  it("rejects a scenario that it cannot apply", function()
    assert.error_matches(function() veena.simulate({}, cluster(), { fail = { "rack=r7" } }) end, "rack=r7")
    assert.error_matches(function() veena.simulate({}, cluster(), { kill = {} }) end, "kill")
  end)
end)

describe("a scenario's labels", function()
  local c = veena.cluster{ members = { { id = "a", labels = { rack = "r1", old = "yes" } }, "b" },
    topics = { { name = "t", labels = { tier = "fast" } } } }

  it("are set and removed in the copy, before members are selected for events", function()
    local report, final = veena.simulate({}, c, { labels = { ["rack=r1"] = { rack = "r2", old = false } },
      topic_labels = { t = { tier = false, keep = "yes" } }, drain = "rack=r2" })
    assert.same({ { rack = "r2" }, { keep = "yes" } }, { final:member("a").labels, final:topic("t").labels })
    assert.same({ { "a" }, "yes" }, { report.drained, c:member("a").labels.old })
  end)

  it("are refused if they are malformed or name nothing", function()
    for expected, scenario in pairs{ ["`labels` must have"] = { labels = { rack = "r2" } },
      ["`topic_labels` must have"] = { topic_labels = { t = { n = 1 } } },
      ["no member matches"] = { labels = { z = {} } }, ["no topic 'z'"] = { topic_labels = { z = {} } } } do
      assert.error_matches(function() veena.simulate({}, c, scenario) end, expected)
    end
  end)
end)
