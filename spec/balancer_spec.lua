-- The shipped placement and rebalance on whole fleets. FIGURES=1 prints the figures of the manual.

local veena = require "veena.spec"

local Fleet = dofile("spec/fleet.lua")

local FULL = os.getenv("SCALE") == "full"

local function within(least, most, value, what)
  if os.getenv("FIGURES") then
    print(("# %s: %s"):format(what, value))
  end
  assert(value >= least and value <= most, ("%s: %s, expected %s to %s"):format(what, value, least, most))
end

local function at_share(share, value, what)
  within(math.floor(0.95 * share), math.ceil(1.05 * share), value, ("%s (share %.1f)"):format(what, share))
end

-- Adds a broker, which must get its share with hardly any other move. A broker that has to give more replicas than may
-- enter the new one's rack needs an intermediary, and so a second move.
local function grow(f, rack, partitions, replicas)
  local id, barred = f:add(rack), {}
  f:each(function(ids)
    for _, holder in ipairs(ids) do
      for _, other in ipairs(f.rack[holder] == rack and ids or {}) do
        barred[other] = (barred[other] or 0) + (other ~= holder and 1 or 0)
      end
    end
  end)
  local moves, least = f:settle(), f:held(id)
  for other, count in pairs(barred) do
    least = least + math.max(0, count - f:held(other))
  end
  at_share(f:share(id, partitions, replicas), f:held(id), "replicas on a new broker")
  at_share(partitions / #f.ids, f.c:counts(id).owned, "leaders on a new broker")
  within(0, math.ceil(1.05 * least), moves, ("moves for growth (minimum %d)"):format(least))
  assert.equal("balanced", f.reason)
end

-- Each replica of a drained broker moves. What a rack gains beyond the replicas that may enter it takes more moves.
local function drain(f, id)
  local least, missing = f:held(id), {}
  for _, other in ipairs(f.ids) do
    missing[f.rack[other]] = (missing[f.rack[other]] or -least) - (other ~= id and f:held(other) or 0)
  end
  for a in f.c:copies(id) do
    for _, r in ipairs(a.replicas) do
      missing[f.rack[r.id]] = missing[f.rack[r.id]] + (r.id ~= id and 1 or 0)
    end
  end
  f.c:after({ draining = { id } }, true)
  local moves = f:settle()
  for _, other in ipairs(f.ids) do
    missing[f.rack[other]] = missing[f.rack[other]] + f:held(other)
  end
  for _, count in pairs(missing) do
    least = least + math.max(0, count)
  end
  assert.equal(0, f:held(id))
  within(0, math.ceil(1.05 * least), moves, ("moves for a drain (minimum %d)"):format(least))
end

local function rebalance_with(options)
  return veena.policy{ source = ([[--!veena 2
    return { plan = function(c) return require("engine").plan(c, %s) end }]]):format(options) }
end

describe("a member in maintenance", function()
  it("keeps its replicas however long it is dead", function()
    local function plan(maintenance)
      local replicas = { { id = "a", in_sync = true }, { id = "b", in_sync = false } }
      return veena.try(veena.shipped("rebalance", { replace_dead_after_s = 60 }), veena.cluster{
        members = { "a", { id = "b", status = "dead", silent_s = 900, maintenance = maintenance }, "c" },
        topics = { { name = "t", partitions = 1, replicas = 2 } },
        assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = replicas } },
      }).intents
    end
    assert.equal("b", plan(false)[1].from)
    assert.same({}, plan({ reason = "disk" }))
  end)
end)

describe("the balancer", function()
  it("needs no move after 300 creates on 30 brokers", function()
    within(0, 0, Fleet.new(("-"):rep(30)):create(300, 3):settle(), "moves after creates")
  end)

  it("keeps p mod n as a parameter", function()
    local f = Fleet.new("-----", { placement = { start = "first" } }):create(3, 7)
    f:each(function(ids, a) assert.equal(f.ids[a.partition % 5 + 1], ids[1]) end)
  end)

  it("fills a new broker, and empties a draining one, with the fewest moves", function()
    grow(Fleet.new("aabbcccc"):create(20, 12, 3), "c", 240, 3)
    local f = Fleet.new("abcabc", { max_moves = 500 }):create(30, 100, 3)
    grow(f, "a", 3000, 3)
    drain(f, f.ids[1])
  end)

  it("gives a restarted broker its leaders back", function()
    local f = Fleet.new("abca"):create(6, 100, 3)
    f:restart(f.ids[1])
    at_share(150, f.c:counts(f.ids[1]).leads, "leaders after a restart")
  end)

  it("repairs racks when a third one arrives", function()
    local f = Fleet.new("aaabbb"):create(10, 9, 3)
    f:add("ccc")
    within(90, 105, f:settle(), "moves for rack repair")
    within(0, 0, f:rack_violations(), "rack violations")
  end)

  it("spreads each topic when the fleet grows", function()
    local f = Fleet.new("---"):create(20, 12)
    grow(f, "-", 240, 1)
    within(3, 4, select(3, f:per_topic()), "most of 12 partitions on one of 4 brokers")
  end)

  it("spreads topics that each sit on one broker", function()
    local f = Fleet.new("")
    for _ = 1, 4 do
      local id = f:add("-")
      f:create(1, 12).c:after({ draining = { id } }, true)
    end
    f.c:after({ staying = f.ids }, true)
    assert.equal(12, (select(3, f:per_topic())))
    f:settle()
    within(3, 4, select(3, f:per_topic()), "most of a concentrated topic")
  end)

  it("does not give an empty broker a whole new topic", function()
    local f = Fleet.new("------"):create(5, 12, 3)
    local id = f:add("-")
    within(3, 5, f:create(1, 24, 3).c:counts(id).leads, "of 24 new leaders on an empty broker")
  end)

  it("scatters the successors of every broker", function()
    local f, fewest = Fleet.new(("abc"):rep(10)):create(100, 9, 3), math.huge
    for _, id in ipairs(f.ids) do
      fewest = math.min(fewest, f:successors(id))
    end
    within(15, 20, fewest, "fewest successors")
  end)

  it("balances large topics on one rack per replica, whatever the racks' sizes", function()
    for _, racks in ipairs{ ("abc"):rep(10), "aaaaaaabbc", ("aab"):rep(15) } do
      local f = Fleet.new(racks)
      for size = 17, 108, 13 do
        f:create(1, size, racks:find("c") and 3 or 2)
      end
      assert.same({ 0, 0, 0 }, { f:rack_violations(), f:settle() })
    end
    local f = Fleet.new(("abc"):rep(10)):create(15, 60, 3)
    assert.same({ 450, 6, 6 }, { f:per_topic() })
    for _, id in ipairs(f.ids) do
      assert(f:successors(id) >= 15, id)
    end
  end)

  it("needs no more moves when few slots make it read the topics in slices #extended", function()
    local f = Fleet.new("abcabc", { max_moves = 8 }):create(260, 3, 3)
    grow(f, "a", 780, 3)
    drain(f, f.ids[1])
  end)

  it("transfers each leadership once in a rolling restart", function()
    local f, transfers = Fleet.new("abcabcabc", { max_moves = 8 }):create(15, 12, 3), 0
    for _, id in ipairs(f.ids) do
      transfers = transfers + f:restart(id)
      assert.equal(20, f.c:counts(id).leads)
    end
    within(180, 200, transfers, "transfers in a rolling restart")
  end)

  it("limits leadership transfers by max_transfers, not by max_moves", function()
    local f = Fleet.new("abc", { max_moves = 1, max_transfers = 40 }):create(3, 100, 3)
    for a in f.c:owned(f.ids[1]) do
      f.c:apply({ { topic = a.topic, partition = a.partition, leader = f.ids[2] } }, true)
    end
    assert.equal(40, #f:plan())
    assert.same({ 0, 100 }, { f:settle() })
  end)

  it("adds a replica although a replaced leader has not handed over", function()
    local f = Fleet.new("")
    f.c = require("veena.spec").cluster{ members = { { id = "a" }, { id = "b" }, { id = "c" } },
      topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a",
        replicas = { { id = "a", in_sync = true }, { id = "b", in_sync = true, replaces = "a" } } } } }
    f:settle()
    assert.equal(3, #f.c:assignment("t", 0).replicas)
  end)

  it("places 108 x 3 on 1,000 brokers within a request's budget", function()
    local f = Fleet.new(("abcc"):rep(250)):create(2, 108, 3)
    within(0, 1000000, f.placed.instructions, "instructions to place 108 x 3")
    assert.same({ 0, 0 }, { f:rack_violations(), (f:settle()) })
  end)

  it("obeys weights for replicated topics", function()
    local f = Fleet.new("", { placement = { weight_tag = "tb" } })
    local small, large = f:add("---", { tb = "1" }), f:add("---", { tb = "4" })
    assert.equal(0, (f:create(10, 10, 3):settle()))
    assert.same({ 20, 80 }, { f:held(small), f:held(large) })
    local new = f:add("-", { tb = "3" })
    f:settle()
    at_share(50, f:held(new), "replicas by weight")
  end)

  it("obeys sites for replicated topics", function()
    local f = Fleet.new("")
    f:add("---", { zone = "x" })
    local alone = f:add("-", { zone = "y" })
    f:create(2, 10, 2).placement = veena.shipped("placement", { site_tag = "zone" })
    assert.equal(20, f:create(1, 10, 2):held(alone))
    f:settle()
    assert.equal(30, f:held(alone))
  end)

  it("obeys pools for replicated topics", function()
    local f = Fleet.new("abc"):create(1, 6, 3, { pool = "fast" }):create(1, 30, 3)
    local fast = f:add("abc", { pool = "fast" })
    f.placement = veena.shipped("placement", { pool_tag = "pool" })
    assert.equal(18, (f:create(1, 4, 3, { pool = "fast" }):settle()))
    assert.same({ 30, 10, "balanced" }, { f:held(f.ids[1]), f:held(fast), f.reason })
  end)

  it("leaves the leaders of degraded partitions alone, and says so", function()
    local f = Fleet.new("---"):create(1, 12, 3)
    f:kill(f.ids[1])
    f.c:after({ alive = { f.ids[1] } }, true):after({ complete = true }, true):after({ dead = { f.ids[2] } }, true)
    assert.same({}, f:plan())
    assert.matches("^blocked: .*degraded partitions", f.reason)
  end)

  it("rebuilds the replicas of a long-dead broker on request, but never a single copy", function()
    local f = Fleet.new("abcabc"):create(1, 12, 3):create(1, 6)
    f:kill(f.ids[1])
    assert.equal(0, (f:settle(60)))
    f.rebalance = veena.shipped("rebalance", { replace_dead_after_s = 86400 })
    assert.equal(0, (f:settle()))
    assert.equal(6, (f:settle(86400)))
    assert.same({ 1, 0 }, { f:held(f.ids[1]), f:rack_violations() })
    assert.equal("waiting: b0001 is dead and holds 1 partitions", f.reason)
  end)

  it("says what blocks a drain", function()
    local f = Fleet.new("---"):create(1, 3, 3)
    f.c:after({ draining = { f.ids[1] } }, true)
    f:settle()
    assert.matches("^blocked: .*b0001 is draining.*too few members", f.reason)
  end)

  it("continues elsewhere when blocked members use up its work", function()
    local f = Fleet.new("---"):create(30, 100)
    local id = f:add("---")
    f.c:with({ members = { { id = id, status_since = math.floor(f.c.now) } } }, true)
    f.placement = veena.policy{ source = [[return { place = function() return {} end,
      allowed = function(_, topic, _, m) return m.id == "b0006" and topic.name == "t00017" end }]] }
    for _ = 1, 40 do
      f.c:apply(f:plan(), true):after({ seconds = 10, complete = true }, true)
      assert(f.reason:match("^searching") or f.reason:match("moves to balance"), f.reason)
      if f:held(id) > 0 then
        return
      end
    end
    error("the permitted moves were never found")
  end)

  it("blames `allowed` once the search has found nothing for three minutes #extended", function()
    local f = Fleet.new("---"):create(30, 100)
    f.placement = veena.policy{ source = "return { place = error, allowed = function() return false end }" }
    local r = veena.simulate({ placement = f.placement }, f.c, { add = 3 })
    assert.same({ true, 19 }, { r.converged, r.passes })
    assert.matches("^blocked: .*goal replicas, blocked by constraints", r.reason)
  end)

  it("takes goals in another order", function()
    local f = Fleet.new("aaab"):create(1, 12, 2)
    f.rebalance = rebalance_with[[{ goals = { "constraints", "replicas", "sites" } }]]
    f:settle()
    assert.equal(6, f:held(f.ids[4]))
    assert.matches("goal sites, blocked by replicas", f.reason)
  end)

  it("rejects invalid parameters", function()
    for _, params in ipairs{ { goals = { "constraints", "rack" } }, { goals = { "constraints", { name = "mine" } } },
      { goals = { "sites" } }, { leaders = "on" },
      { cooldown_s = -1 } } do
      local ok, fault = pcall(function() Fleet.new("-", { rebalance = params }):plan() end)
      assert.is_false(ok)
      assert.matches("invalid parameters", fault.message)
    end
  end)
end)

-- Adapted from Kafka's StripedReplicaPlacerTest, Cruise Control's rack test and Redpanda's balancer simulator.
describe("scenarios of other balancers", function()
  it("4 partitions use all of 12 brokers", function()
    assert.same({ 12, 1, 1 }, { Fleet.new(("abc"):rep(4)):create(1, 4, 3):per_topic() })
  end)

  it("200 partitions use every pair of 4 brokers", function()
    within(6, 6, Fleet.new("----"):create(2, 100, 2):per_pair(), "pairs of 4 brokers")
  end)

  it("two replicas in one rack are separated", function()
    local f = Fleet.new("aa"):create(1, 1, 2)
    f:add("b")
    assert.same({ 1, 0 }, { f:settle(), f:rack_violations() })
  end)

  it("one decommission", function()
    drain(Fleet.new("----"):create(1, 100, 3), "b0001")
  end)

  it("two decommissions", function()
    local f = Fleet.new("-----"):create(2, 100, 3)
    f.c:after({ draining = { "b0001", "b0002" } }, true)
    assert.same({ 240, 200 }, { f:settle(), f:held("b0003") })
  end)

  it("a small cluster grows", function()
    grow(Fleet.new("---"):create(1, 4, 3), "-", 4, 3)
  end)

  it("a cluster with many topics grows", function()
    grow(Fleet.new("----"):create(100, 2, 3), "-", 200, 3)
  end)

  it("3 brokers grow to 5, with each topic within 3%", function()
    local f = Fleet.new("---"):create(4, 60, 3)
    f:add("--")
    assert.equal(288, (f:settle()))
    local count, least, most = f:per_topic()
    assert(count == 20 and least >= 35 and most <= 37, least .. " to " .. most)
  end)

  it("9 brokers grow to 12, with large and small topics", function()
    local f, gib = Fleet.new(("-"):rep(9)):create(2, 100, 3):create(8, 100, 3), {}
    f:add("---")
    f:settle()
    f:each(function(ids, a)
      for _, id in ipairs(ids) do
        gib[id] = (gib[id] or 0) + (a.topic <= f.topics[2] and 2 or 0.01)
      end
    end)
    for _, id in ipairs(f.ids) do
      at_share(102, gib[id], "GiB on " .. id)
    end
  end)

  it("3 brokers grow to 6, with all pairs about equally frequent", function()
    local f = Fleet.new("---"):create(3, 100, 3)
    f:add("---")
    assert.equal(450, (f:settle()))
    local count, least, most = f:per_pair()
    assert(count == 15 and least >= 40 and most <= 80, least .. " to " .. most)
  end)
end)

describe("random fleets", function()
  local function play(seed, brokers)
    local random = math.random
    math.randomseed(seed)
    local replicas, racks = math.min(3, random(4)), ({ "-", "abc", "aaabbc", "abcd", "aabcde" })[random(5)]
    local function rack()
      local i = random(#racks)
      return racks:sub(i, i)
    end
    local layout, partitions = racks == "-" and "---" or "abc", 0
    for _ = 4, brokers do
      layout = layout .. rack()
    end
    local f = Fleet.new(layout, { max_moves = random(8, 32) })
    while partitions < 20 * brokers do
      local size = random((random(3) == 1 or brokers > 100) and 108 or 8)
      f:create(1, size, replicas)
      partitions = partitions + size
    end
    within(0, 0, f:settle(), "moves after creates")
    grow(f, rack(), partitions, replicas)
    local id = f.ids[random(4, #f.ids)]
    if replicas > 1 then
      local leads = f.c:counts(id).leads
      within(0, 2 * leads, f:restart(id), "transfers for a restart")
      at_share(partitions / #f.ids, f.c:counts(id).leads, "leaders after a restart")
    end
    drain(f, id)
    assert.equal(0, f:rack_violations())
  end

  for seed = 1, FULL and 100 or 12 do
    it("balance, seed " .. seed, function() play(seed, 3 + seed * 7 % 22) end)
  end
  for seed, brokers in ipairs(FULL and { 100, 100, 300, 300, 1000 } or {}) do
    it(("balance %d brokers, seed %d"):format(brokers, seed), function() play(seed, brokers) end)
  end
  if FULL then
    it("balance 100,000 partitions", function()
      local f = Fleet.new(("abc"):rep(33), { max_moves = 1000 }):create(1000, 100, 3)
      within(0, 0, f:settle(), "moves after creates")
      grow(f, "a", 100000, 3)
      drain(f, f.ids[2])
      f:add("abc")
      f.placement = veena.policy{ source = "return { place = error, allowed = function() return false end }" }
      f.c:after({ draining = { f.ids[3] } }, true)
      f:plan()
      within(0, 25000000, f.instructions, "instructions of the largest plan")
    end)
  end
end)

describe("a wrapper of the shipped rebalance", function()
  it("may add parameters", function()
    local wrapper = veena.policy{ source = [[--!veena 2
      local shipped = require "shipped.rebalance"
      shipped.params.mine = 1
      return { params = shipped.params, plan = shipped.plan }]] }
    assert.same({}, (wrapper.plan(veena.cluster{ members = { "a", "b" } })))
  end)
end)

describe("a member of weight 0", function()
  -- The first `placed` partitions are spread over a to e. The member z shares a rack with a.
  local function cluster(partitions, replicas, placed)
    local d = { members = {}, topics = { { name = "t", partitions = partitions, replicas = replicas } },
      assignments = {} }
    for id, rack in ("a1 b2 c2 d3 e3 z1"):gmatch("(%a)(%d)") do
      table.insert(d.members, { id = id, tags = { rack = rack, w = id == "z" and "0" or "1" } })
    end
    for i = 1, placed do
      d.assignments[i] = { topic = "t", partition = i - 1, owner_id = d.members[i % 5 + 1].id, stats = { bytes = 100 } }
    end
    return veena.cluster(d)
  end

  it("gets nothing of a new or growing topic", function()
    for _, start in ipairs{ "least_loaded", "first" } do
      for c, count in pairs{ [cluster(60, 1, 0)] = 60, [cluster(60, 3, 0)] = 60, [cluster(66, 1, 60)] = 6 } do
        local r = veena.try(veena.shipped("placement", { weight_tag = "w", start = start }), c, { topic = "t" })
        local z = c:apply(r.intents):counts("z")
        assert.same({ count, 0, 0 }, { #r.intents, z.owned, z.replicas })
      end
    end
  end)

  it("gets nothing in a drain with load reports", function()
    local r = veena.try(veena.shipped("rebalance"), cluster(5, 1, 5):after{ draining = { "a" } },
      { placement = veena.shipped("placement", { weight_tag = "w" }) })
    assert.same({ 1, "b" }, { #r.intents, r.intents[1].to })
  end)
end)

describe("placement with forbidden members", function()
  local function create(racks, rule, partitions, replicas)
    local f = Fleet.new(racks)
    f.placement = veena.policy{ source = ([[--!veena 2
      return { place = require("shipped.placement").place,
        allowed = function(_, _, p, m) return %s end }]]):format(rule) }
    return f:create(1, partitions, replicas)
  end

  it("applies a rule for some partitions only to those", function()
    local f = create("abcabc", "p ~= 0 or m.tags.rack ~= 'a'", 13, 3)
    assert.same({ 1, 6, 6 }, { f:rack_violations(), f:held("b0001"), f:held("b0004") })
    assert.equal(54, create(("abc"):rep(100), "p % 2 == 1 or m.tags.rack ~= 'a'", 108, 3):rack_violations())
    assert.equal(4, create("---", "p ~= 0 or m.id ~= 'b0001'", 12):held("b0001"))
  end)

  it("names the rule, and counts the replicas that were placed", function()
    assert.equal("2 of 3 replicas, round robin over 3 members; `allowed` excluded b0003",
      create("abc", "m.id ~= 'b0003'", 2, 3).placed.reason)
    assert.equal("round robin over 3 members; `allowed` excluded b0001",
      create("abc", "m.id ~= 'b0001'", 3).placed.reason)
  end)

  it("stays within the budget when most of 1,000 brokers are forbidden", function()
    for _, rule in ipairs{ "m.tags.rack == 'a'", "m.id > 'b0998'" } do
      within(0, 4e6, create(("abcd"):rep(250), rule, 108, 3).placed.instructions, "instructions with " .. rule)
    end
  end)

  it("places every replica when all disks are full", function()
    local members = {}
    for i = 1, 300 do
      members[i] = { id = "m" .. i, tags = { rack = "r" .. i % 2 }, stats = { bytes = 86, capacity = 100 } }
    end
    for _, start in ipairs{ "least_loaded", "first" } do
      for replicas = 1, 3 do
        local f = Fleet.new("", { placement = { start = start } })
        f.c:with({ members = members }, true)
        assert.same({ 64 * replicas, 1, 1 }, { f:create(1, 64, replicas):per_topic() })
      end
    end
  end)
end)

describe("a drain", function()
  it("keeps a parent and its child apart, although the other member has more", function()
    for _, owners in ipairs{ { "a", "b" }, { "b", "a" }, { "a", "a" } } do
      local c = veena.cluster{ members = { { id = "a", draining = true }, "b", "c" },
        topics = { { name = "parent", partitions = 1, children = { "child" } },
          { name = "child", partitions = 1, parent = "parent" }, { name = "t", partitions = 2 } },
        assignments = { { topic = "parent", partition = 0, owner_id = owners[1] },
          { topic = "child", partition = 0, owner_id = owners[2] },
          { topic = "t", partition = 0, owner_id = "c" }, { topic = "t", partition = 1, owner_id = "c" } } }
      c = veena.settle({ rebalance = veena.shipped("rebalance") }, c)
      assert.same({ 2, 2 }, { c:load("b"), c:load("c") })
      assert.not_equal(c:assignment("parent", 0).owner_id, c:assignment("child", 0).owner_id)
    end
  end)
end)
