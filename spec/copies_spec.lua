-- What the shipped rebalance does with copies of partitions: completes, replaces, spreads, hands over, and comes to
-- rest.

local veena = require "veena.spec"

local rebalance = veena.policy("policies/rebalance.lua")

local NOW = 1700000000

-- Partition i of topic "t" has copies on the members of sets[i], the first leads.
local function cluster(members, sets, more)
  local assignments = {}
  for i, ids in ipairs(sets) do
    local replicas = {}
    for k, copy in ipairs(ids) do
      replicas[k] = type(copy) == "string" and { id = copy } or copy
    end
    assignments[i] = { topic = "t", partition = i - 1, owner_id = replicas[1].id, replicas = replicas }
  end
  local d = { now = NOW, members = members, assignments = assignments,
    topics = { { name = "t", partitions = #sets, replicas = more and more.replicas or 2 } } }
  d.settings = more and more.settings
  return veena.cluster(d)
end

local function plan(c)
  local r = veena.try(rebalance, c)
  assert.same({}, r.refused)
  return r.intents
end

-- "a* b c+": in sync, behind, coming.
local function copies(c, p)
  local out = {}
  for i, r in ipairs(c:assignment("t", p).replicas) do
    out[i] = r.id .. (r.in_sync and "*" or r.coming and "+" or "")
  end
  return table.concat(out, " ")
end

describe("copies", function()
  it("are added when members come, in a rack without one first", function()
    local c = cluster({ { id = "a", tags = { rack = "r1" } }, { id = "b", tags = { rack = "r1" } },
      { id = "c", tags = { rack = "r2" } } }, { { "a" }, { "a" } })
    local intents = plan(c)
    assert.equal(2, #intents)
    assert.equal("c", intents[1].to)
    assert.equal("has 1 of 2 replicas", intents[1].reason)
    c = c:apply(intents)
    assert.equal("a* c+", copies(c, 0))
    assert.same({}, plan(c)) -- they are on their way
    c = c:after{ complete = true }
    assert.equal("a* c*", copies(c, 0))
    assert.equal(1, veena.settle({ rebalance = rebalance }, c):counts("b").replicas) -- a shares with its rack
  end)

  it("are as many at a time as max_moves says, those on their way counted", function()
    local sets = {}
    for i = 1, 20 do sets[i] = { "a" } end
    local c = cluster({ "a", "b" }, sets, { settings = { max_moves = 3 } })
    local intents = plan(c)
    assert.equal(3, #intents)
    c = c:apply(intents)
    assert.equal(3, #c:copying())
    assert.same({}, plan(c))
    local greedy = veena.policy{ source = [[return { plan = function(c)
      return { { topic = "t", partition = 9, to = "b" } } end }]] }
    assert.equal("move_budget_full", veena.try(greedy, c).refused[1].code)
  end)

  it("leave a member that drains, which then may go", function()
    local c = cluster({ { id = "a", draining = true }, "b", "c", "d" }, { { "b", "a" }, { "c", "a" }, { "b", "c" } })
    local view = veena.settle({ rebalance = rebalance }, c)
    assert.equal(0, view:counts("a").replicas)
    assert.same({}, plan(view))
    for p = 0, 2 do assert.equal(2, #view:assignment("t", p).replicas) end
  end)

  it("follow a leader that drains: it goes once another leads", function()
    local c = cluster({ { id = "a", draining = true }, "b", "c" }, { { "a", "b" } })
    c = c:apply(plan(c)):after{ complete = true }
    assert.equal("a* b* c*", copies(c, 0))
    c = c:apply{ { topic = "t", partition = 0, leader = "b" } }
    assert.equal("b* c*", copies(c, 0))
  end)

  it("stay on a draining member if no other member can take them, whatever the policy says", function()
    local c = cluster({ { id = "a", draining = true }, "b", "c" }, { { "b", "c", "a" } }, { replicas = 3 })
    assert.same({}, plan(c))
    local source = "return { plan = function() return { { topic = 't', partition = 0, from = 'a' } } end }"
    assert.equal("below_replicas", veena.try(veena.policy{ source = source }, c).refused[1].code)
  end)

  it("go without another in their place only where nobody can take one, and the others are whole", function()
    local members = { { id = "a", draining = true, labels = { ["veena.allow-fewer-replicas"] = "true" } }, "b", "c" }
    local c = cluster(members, { { "b", "c", "a" } }, { replicas = 3 })
    local intents = plan(c)
    assert.same({ "a" }, { intents[1].from, intents[1].to })
    c = c:apply(intents)
    assert.equal("b* c*", copies(c, 0))
    assert.same({}, plan(c))
    assert.same({}, plan(cluster(members, { { "b", { id = "c", in_sync = false }, "a" } }, { replicas = 3 })))
  end)

  it("that are too many go, never one that is needed", function()
    local c = cluster({ "a", "b", "c" }, { { "a", "b", "c" } })
    assert.equal(1, #plan(c))
    c = c:apply(plan(c))
    assert.equal(2, #c:assignment("t", 0).replicas)
    assert.same({}, plan(cluster({ "a", "b", "c" }, { { "a", "b", { id = "c", in_sync = false } } }, { replicas = 3 })))
  end)

  it("and leaders are spread, and that comes to rest (F35)", function()
    local sets = {}
    for i = 1, 24 do sets[i] = i % 2 == 0 and { "a", "b" } or { "a", "c" } end
    local c = cluster({ "a", "b", "c", "d", "e" }, sets)
    local view = veena.settle({ rebalance = rebalance }, c, { passes = 100 })
    local most, least, leads_most, leads_least = 0, 99, 0, 99
    for _, id in ipairs{ "a", "b", "c", "d", "e" } do
      local n = view:counts(id)
      most, least = math.max(most, n.replicas), math.min(least, n.replicas)
      leads_most, leads_least = math.max(leads_most, n.leads), math.min(leads_least, n.leads)
    end
    assert.is_true(most - least <= 1, most .. " and " .. least)
    assert.is_true(leads_most - leads_least <= 2, leads_most .. " and " .. leads_least)
    assert.same({}, plan(view))
  end)

  it("are not swapped into a rack that has one already", function()
    local c = cluster({ { id = "a", tags = { rack = "r1" } }, { id = "b", tags = { rack = "r2" } },
      { id = "c", tags = { rack = "r1" } } }, { { "a", "b" }, { "a", "b" }, { "a", "b" }, { "a", "b" } })
    for _, intent in ipairs(plan(c)) do
      assert.is_false(intent.from == "b" and intent.to == "c")
    end
  end)

  -- A member that is silent but not yet marked dead is no leader, however few it leads.
  it("do not get leaders on a member that is silent", function()
    local silent = { id = "b", silent_s = 15 }
    local sets = { { "a", "b" }, { "a", "b" }, { "a", "b" } }
    assert.same({}, plan(cluster({ "a", silent }, sets)))
    assert.equal("b", plan(cluster({ "a", "b" }, sets))[1].leader)
    local rude = veena.policy{
      source = "return { plan = function() return { { topic = 't', partition = 0, leader = 'b' } } end }",
    }
    assert.equal("target_silent", veena.try(rude, cluster({ "a", silent }, sets)).refused[1].code)
  end)

  it("wait for a member that is silent, and leave it its share", function()
    local silent = { id = "c", silent_s = 15 }
    assert.same({}, plan(cluster({ "a", { id = "b", draining = true }, silent }, { { "a", "b" } })))
    local sets = {}
    for i = 1, 6 do sets[i] = { "x", "a" } end
    local intents = plan(cluster({ { id = "x", placeable = false }, "a", "b", silent }, sets))
    assert.equal(2, #intents) -- two each, not three that b would give back
    assert.equal("b", intents[2].to)
  end)

  it("stay where nobody is left to copy them from", function()
    local sets = {}
    for i = 1, 4 do sets[i] = { "a", { id = "b", in_sync = false } } end
    assert.same({}, plan(cluster({ { id = "a", status = "dead", last_heartbeat = NOW - 600 }, "b", "c" }, sets)))
  end)

  it("are given up where they never arrive", function()
    local c = cluster({ "a", "b", "c" }, { { "a" } })
    c = c:apply{ { topic = "t", partition = 0, to = "b" } }
    assert.same({}, plan(c))
    c = c:after{ seconds = 130, dead = { "b" } }
    local intents = plan(c)
    assert.equal("b", intents[1].from)
    assert.equal("a* c+", copies(c:apply(intents):apply{ { topic = "t", partition = 0, to = "c" } }, 0))
  end)

  it("are given up where nobody is left to copy from, and not begun there", function()
    local c = cluster({ "a", "b", "c" }, { { "a" } }):apply{ { topic = "t", partition = 0, to = "b" } }
    c = c:after{ seconds = 60, dead = { "a" } }
    assert.same({}, plan(c)) -- it may come back
    c = c:after{ seconds = 100 }
    local intents = plan(c)
    assert.equal("b", intents[1].from)
    assert.same({}, plan(c:apply(intents)))
  end)

  it("are held to the core's rules, whatever a policy says", function()
    local c = cluster({ "a", "b", "c", { id = "d", status = "dead" } },
      { { "a", "b" }, { "a", { id = "b", in_sync = false } } })
    local function refused(intent)
      intent.topic = "t"
      local text = string.format("return { plan = function() return { { topic = 't', partition = %d, %s } } end }",
        intent.partition, intent.text)
      local r = veena.try(veena.policy{ source = text }, c)
      return r.refused[1] and r.refused[1].code
    end
    assert.equal("not_in_sync", refused{ partition = 1, text = "leader = 'b'" })
    assert.equal("not_in_sync", refused{ partition = 0, text = "leader = 'c'" })
    assert.equal("already_owner", refused{ partition = 0, text = "leader = 'a'" })
    assert.equal("already_owner", refused{ partition = 0, text = "from = 'b', to = 'a'" })
    assert.equal("last_in_sync", refused{ partition = 1, text = "from = 'a'" })
    assert.equal("last_in_sync", refused{ partition = 0, text = "from = 'a'" })
    assert.equal("below_replicas", refused{ partition = 0, text = "from = 'b'" })
    assert.equal("enough_replicas", refused{ partition = 0, text = "to = 'c'" })
    assert.equal("target_not_alive", refused{ partition = 0, text = "from = 'b', to = 'd'" })
    assert.equal("replicated", refused{ partition = 0, text = "abort = true" })
    assert.is_nil(refused{ partition = 0, text = "from = 'b', to = 'c'" })
  end)
end)

describe("a leader's replacement that dies before the handover", function()
  local function stranded(is_c_in_sync)
    return cluster({ { id = "a", draining = true }, "b", "c", "d", "e" },
      { { "a", "b", { id = "c", in_sync = is_c_in_sync }, { id = "d", replaces = "a", in_sync = false } } },
      { replicas = 3 }):after{ dead = { "d", not is_c_in_sync and "c" or nil } }
  end

  it("gets time to restart", function()
    assert.same({}, plan(stranded(true)))
  end)

  for is_c_in_sync, expected in pairs{ [true] = "b* c* e*", [false] = "b* c e*" } do
    it("does not block the drain: " .. expected, function()
      local c = stranded(is_c_in_sync):after{ seconds = 120 }
      for _ = 1, 5 do
        c = c:apply(plan(c)):after{ complete = true }
      end
      assert.equal(expected, copies(c, 0))
    end)
  end
end)
