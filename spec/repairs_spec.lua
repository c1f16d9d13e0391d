-- Repairs: what they wait for, and the order in which they start.

local veena = require "veena.spec"

local API = "--!veena 2\n"
local GB = 1e9
local reclaimed = veena.policy("contrib/policies/spot/layout.lua")

-- Five brokers report their load, and share ten partitions of three replicas. The spot instance b1 follows six of them.
local function cluster(change)
  local description = { members = {}, assignments = {}, topics = { { name = "t", partitions = 10, replicas = 3 } } }
  for i = 1, 5 do
    description.members[i] = { id = "b" .. i, tags = { spot = i == 1 and "yes" or "no" }, features = { "load" },
      stats = { bytes = 60 * GB, capacity = 1000 * GB } }
  end
  for partition = 0, 9 do
    local replicas = { { id = "b" .. 2 + partition % 4 }, { id = "b" .. 2 + (partition + 1) % 4 },
      { id = partition < 6 and "b1" or "b" .. 2 + (partition + 2) % 4 } }
    description.assignments[partition + 1] = { topic = "t", partition = partition, replicas = replicas,
      owner_id = replicas[1].id, stats = { bytes = 10 * GB } }
  end
  if change then
    change(description)
  end
  return veena.cluster(description)
end

local function with_dead_b1(change)
  return cluster(function(description)
    description.members[1].stats = nil
    description.members[1].status = "dead"
    description.members[1].silent_s = 60 -- It is too early for replace_dead_after_s.
    if change then
      change(description)
    end
  end)
end

local function count_rebuilds(c, policy, layout)
  local r = veena.try(policy or veena.shipped("rebalance"), c, { layout = layout or reclaimed })
  assert.same({}, r.refused)
  local count = 0
  for _, intent in ipairs(r.intents) do
    count = count + (intent.from == "b1" and 1 or 0)
  end
  return count
end

describe("a goal's rebuild of a dead broker", function()
  it("does not wait for that broker's load report", function()
    assert.equal(6, count_rebuilds(with_dead_b1()))
  end)

  it("does not wait for the first reports after an election", function()
    assert.equal(6, count_rebuilds(with_dead_b1(function(description)
      description.leader_for_s = 5
      for _, m in ipairs(description.members) do
        m.stats = nil
      end
    end)))
  end)

  it("does not wait for cooldown_s", function()
    local policy = veena.shipped("rebalance", { cooldown_s = 1 << 40 })
    assert.equal(6, count_rebuilds(with_dead_b1(), policy))
  end)

  it("may exceed max_disk if no other disk has space", function()
    assert.equal(6, count_rebuilds(with_dead_b1(function(description)
      for i = 2, 5 do
        description.members[i].stats.bytes = 860 * GB
      end
    end)))
  end)

  it("comes before the goal's other moves", function()
    local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
      forbids = function(_, p, m) return m.id == "b1" or m.id == "b4" and p.partition == 0 end }]] }
    local c = with_dead_b1(function(description)
      description.settings = { max_moves = 4 }
      description.assignments[1].replicas[3].id = "b4"
    end)
    assert.equal(4, count_rebuilds(c, nil, layout))
  end)

  it("finishes although it takes longer than a load report lives", function()
    local brokers = veena.brokers(cluster(function(description) description.settings = { max_moves = 1 } end),
      { copy_rate = 50e6 })
    brokers:set("b1", { down = true })
    brokers:run({ layout = reclaimed }, 1800)
    assert.equal(0, brokers.cluster:counts("b1").replicas)
  end)

  it("respects calm, pins and maintenance", function()
    local calm = veena.policy{ source = API
      .. 'return { plan = function(cluster) return require("engine").plan(cluster, nil, { calm = true }) end }' }
    assert.equal(0, count_rebuilds(with_dead_b1(), calm))
    assert.equal(5, count_rebuilds(with_dead_b1(function(description) description.assignments[1].pinned = true end)))
    assert.equal(0, count_rebuilds(with_dead_b1(function(description)
      description.members[1].maintenance = { reason = "a new kernel" }
    end)))
  end)
end)

describe("the order of repairs", function()
  local rebuilds = veena.shipped("rebalance", { replace_dead_after_s = 60 })

  -- x and y are dead spot instances. Each set lists a partition's members, the leader first; "a>b" is a copy to b that
  -- replaces a. A number at its end is the partition's size.
  local function fleet(topics, settings)
    local description = { members = {}, topics = {}, assignments = {}, settings = settings }
    for id in ("abcdefxy"):gmatch(".") do
      table.insert(description.members, { id = id, tags = { spot = id >= "x" and "yes" or "no" } })
    end
    for _, topic in ipairs(topics) do
      table.insert(description.topics, { name = topic.name, partitions = #topic, replicas = topic.replicas or 3,
        min_in_sync = topic.min_in_sync })
      for i, set in ipairs(topic) do
        local a = { topic = topic.name, partition = i - 1, owner_id = set:sub(1, 1), replicas = {} }
        for word in set:gmatch("[%a>]+") do
          local from, to = word:match("(.)>(.)")
          table.insert(a.replicas, to and { id = to, in_sync = false, coming = true, replaces = from } or word)
        end
        a.stats = set:find("%d") and { bytes = tonumber(set:match("%d+")) }
        table.insert(description.assignments, a)
      end
    end
    return veena.cluster(description):after{ seconds = 100, dead = { "x", "y" }, silent = { "x", "y" } }
  end

  local function many(name, count, ...)
    local topic, sets = { name = name, min_in_sync = 2 }, { ... }
    for i = 1, count do
      topic[i] = sets[i % #sets + 1]
    end
    return topic
  end

  local function list_copies(r)
    local names = {}
    for _, intent in ipairs(r.intents) do
      names[#names + 1] = intent.to and intent.topic or nil
    end
    return table.concat(names, " ")
  end

  it("is by rejected writes and then by working replicas, across members and topics", function()
    local c = fleet({ many("a_safe", 40, "a b x", "b c y", "c d"), { name = "b_single", "d x y" },
      { name = "c_strict", min_in_sync = 3, "e f x" }, { name = "d_lost", min_in_sync = 2, "f" } }, { max_moves = 5 })
    assert.equal("d_lost c_strict b_single a_safe a_safe", list_copies(veena.try(rebuilds, c)))
  end)

  it("holds for a goal's rebuilds", function()
    local c = fleet({ many("safe", 100, "a b x", "b c y"), many("worst", 2, "d x y", "e x y") }, { max_moves = 3 })
    local r = veena.try(veena.shipped("rebalance"), c, { layout = reclaimed })
    assert.equal("worst worst safe", list_copies(r))
  end)

  it("finds two endangered partitions among 100,000 #extended", function()
    local topics = {}
    for i = 1, 1000 do
      topics[i] = many(("t%04d"):format(i), 100, "a b x", "b c y", "c d e", "d e f")
    end
    topics[333][50], topics[777][7] = "e x y", "f x y"
    assert.matches("^t0333 t0777 t", list_copies(veena.try(rebuilds, fleet(topics))))
  end)

  it("is not held up by partitions that have no source or no target", function()
    local wide = many("no_target", 100, "a b c d e f x")
    wide.replicas, wide.min_in_sync = 7, 7
    local c = fleet{ many("no_source", 100, "x y a"), wide, many("safe", 2, "a b x") }
    assert.equal("safe safe", list_copies(veena.try(rebuilds, c)))
  end)

  it("keeps smaller moves from taking the bytes that a repair waits for", function()
    local policy = veena.shipped("rebalance", { replace_dead_after_s = 60, max_bytes = 100 })
    local topics = { many("large", 1, "a x y 80"), many("moving", 1, "b c x x>d 50"), many("small", 5, "e f x 10") }
    assert.equal("", list_copies(veena.try(policy, fleet(topics))))
    table.remove(topics, 2)
    assert.equal("large small small", list_copies(veena.try(policy, fleet(topics))))
  end)

  for kind, set in pairs{ drain = "b c d d>e", ["safer repair"] = "b c x x>e" } do
    it("lets only a partition that rejects writes displace a " .. kind, function()
      local function plan(waiting)
        local c = fleet({ many("moving", 1, set), many("waiting", 1, waiting) }, { max_moves = 1 })
        c = c:after{ draining = { "d" }, silent = { "x", "y" } }
        local r = veena.try(rebuilds, c)
        return r.intents, c:apply(r.intents)
      end
      assert.same({}, (plan "a f x"))
      local intents, after = plan "a x y"
      assert.same({ "moving", "e" }, { intents[1].topic, intents[1].from })
      assert.same({ 1, "the repair of waiting/0 needs the slot" }, { #intents, intents[1].reason })
      assert.equal("waiting", list_copies(veena.try(rebuilds, after)))
    end)
  end

  it("is not held up by the repairs of a source that has its share of the slots", function()
    local c = fleet{ many("crowd", 100, "a x y"), many("other", 2, "b c x") }
    assert.equal("crowd crowd crowd crowd crowd crowd other other", list_copies(veena.try(rebuilds, c)))
  end)

  it("does not abort the replacement of a replica that is out of sync, as it would a balancing move", function()
    local function count_aborts(in_sync)
      local c = fleet({ many("moving", 1, "b c d d>e"), many("waiting", 1, "a f x") }, { max_moves = 1 })
      local description = veena.json(veena.describe(c))
      for _, r in ipairs(description.assignments[1].replicas) do
        r.in_sync = r.in_sync and (r.id ~= "d" or in_sync)
      end
      return #veena.try(rebuilds, veena.cluster(description)).intents
    end
    assert.same({ 1, 0 }, { count_aborts(true), count_aborts(false) })
  end)

  describe("with a goal's rebuilds", function()
    local layout = veena.policy{ source = API .. [[return require("shipped.layout").with(
      { name = "retire", forbids = function(_, p, m) return p.topic == "moving" and m.id == "d" end },
      { name = "spot", forbids = function(_, _, m) return m.id == "x" end })]] }
    local file = assert(io.open("policies/rebalance.lua"))
    local stored_copy = veena.policy{ source = file:read("a"):gsub("repair_and_drain%b()", "repair_and_drain()") }
    file:close()

    it("puts them before drains, earlier goals and safer repairs", function()
      local c = fleet({ many("drained", 9, "a b f"), many("moving", 9, "a b d"), many("lost", 1, "b c"),
        many("worst", 2, "c x y"), many("safe", 1, "e d x") })
      c = c:after{ draining = { "f" }, silent = { "x", "y" } }
      local r = veena.try(veena.shipped("rebalance"), c, { layout = layout })
      assert.matches("^worst worst lost safe drained", list_copies(r))
      assert.same({ "repair", "repair", "drain" }, { r.intents[1].cause, r.intents[3].cause, r.intents[5].cause })
    end)

    it("lets one displace the move of an earlier goal, and then start", function()
      local c = fleet({ many("moving", 1, "a b d d>e"), many("waiting", 1, "a x b") }, { max_moves = 1 })
      local intents = veena.try(veena.shipped("rebalance"), c, { layout = layout }).intents
      assert.same({ 1, "the repair of waiting/0 needs the slot" }, { #intents, intents[1].reason })
      assert.equal("waiting", list_copies(veena.try(veena.shipped("rebalance"), c:apply(intents), { layout = layout })))
    end)

    it("finds those of one dead broker beside a much larger one that may stay", function()
      local c = fleet({ many("stays", 3000, "a b y"), many("safe", 2, "a b x", "c d x"),
        many("drained", 9, "a b f") }, { max_moves = 4 })
      c = c:after{ draining = { "f" }, silent = { "x", "y" } }
      assert.matches("^safe safe drained", list_copies(veena.try(veena.shipped("rebalance"), c, { layout = layout })))
    end)

    it("still makes them in a stored copy of the policy, where they displace nothing that would start again", function()
      local topics = { many("moving", 1, "a b d d>e"), many("safe", 9, "a x b"), many("worst", 1, "c x y") }
      assert.same({}, veena.try(stored_copy, fleet(topics, { max_moves = 1 }), { layout = layout }).intents)
      local r = veena.try(stored_copy, fleet(topics, { max_moves = 3 }), { layout = layout })
      assert.equal("worst safe", list_copies(r))
    end)
  end)

  it("holds for the replicas of a dead broker that is draining", function()
    local c = fleet({ many("live", 2, "a b f"), many("safe", 100, "a b x", "b c x"), many("worst", 1, "d x y") },
      { max_moves = 3 })
    local r = veena.try(veena.shipped("rebalance"), c:after{ draining = { "f", "x" }, silent = { "x", "y" } })
    assert.equal("worst safe safe", list_copies(r))
    assert.equal("repair", r.intents[1].cause)
  end)

  it("starts the largest of the partitions that reject writes first, and each on a target of its own", function()
    local c = fleet({ { name = "t", min_in_sync = 2, "a x y 1", "b x y 30", "a x y 20" }, many("full", 2, "c d e 90") })
    local order, is_target = {}, {}
    for _, intent in ipairs(veena.try(rebuilds, c).intents) do
      if intent.to and intent.topic == "t" then
        assert(not is_target[intent.to])
        is_target[intent.to] = true
        table.insert(order, intent.partition)
      end
    end
    assert.same({ 1, 2, 0 }, order)
  end)

  it("lets the replacement of a stalled replica displace a balancing move", function()
    local description = veena.json(veena.describe(fleet({ many("moving", 1, "a b d d>e"), many("stalled", 1, "b c f") },
      { max_moves = 1 })))
    local replica = description.assignments[2].replicas[3]
    replica.in_sync, replica.stalled_s = false, 100
    local intents = veena.try(rebuilds, veena.cluster(description)).intents
    assert.equal("the repair of stalled/0 needs the slot", intents[1].reason)
  end)

  it("spares a broker of weight 0 during an outage", function()
    local description = veena.json(veena.describe(fleet({ many("t", 12, "a x y 5", "b x y 5") })))
    description.settings.weight_tag = "w"
    for _, m in ipairs(description.members) do
      m.tags.w = m.id == "f" and "0" or "1"
    end
    local intents = veena.try(rebuilds, veena.cluster(description)).intents
    assert(#intents >= 7)
    for _, intent in ipairs(intents) do
      assert.not_equal("f", intent.to)
    end
  end)

  it("counts what still waits", function()
    local c = fleet({ many("safe", 40, "a b x", "b c y"), many("twice", 2, "d x y"), many("lost", 3, "c d"),
      many("drained", 7, "a b f") }, { max_moves = 4 })
    c = c:after{ draining = { "f" }, silent = { "x", "y" } }
    for _, run in ipairs{ { rebuilds }, { veena.shipped("rebalance"), reclaimed } } do
      local r = veena.try(run[1], c, { layout = run[2] })
      assert.same({ 43, 7 }, { r.queue.repairs, r.queue.drains })
      r = veena.try(run[1], c:apply(r.intents), { layout = run[2] })
      assert.same({ 0, 43, 7 }, { #r.intents, r.queue.repairs, r.queue.drains })
    end
    assert.equal(0, veena.try(veena.shipped("rebalance"), c).queue.repairs)
  end)

  it("never aborts a copy twice while nothing finishes", function()
    local SETS = { "a x y", "a x y", "b x y", "b c x", "d e y", "a b d", "c d f", "a e" }
    for seed = 1, 30 do
      local dice = require("veena.spec.dice").new(seed)
      local topics = {}
      for i = 1, dice:roll(5) do
        topics[i] = many("t" .. i, dice:pick{ 1, 3, 20 }, dice:pick(SETS))
      end
      local c = fleet(topics, { max_moves = dice:pick{ 2, 8, 8 } })
      c = c:after{ draining = dice:chance(50) and { "d" } or nil, silent = { "x", "y" } }
      local is_by_goal = dice:chance(30)
      local is_aborted = {}
      for _ = 1, 10 do
        local r = veena.try(is_by_goal and veena.shipped("rebalance") or rebuilds, c,
          { layout = is_by_goal and reclaimed or nil })
        for _, intent in ipairs(r.intents) do
          if intent.from and not intent.to then
            local name = intent.topic .. "/" .. intent.partition
            assert(not is_aborted[name], ("seed %d: %s is aborted again"):format(seed, name))
            is_aborted[name] = true
          end
        end
        c = c:apply(r.intents)
      end
    end
  end)

  it("does not displace the repair of another partition that rejects writes", function()
    local c = fleet({ many("moving", 1, "b x y x>e"), many("waiting", 1, "a x y") }, { max_moves = 1 })
    assert.same({}, veena.try(rebuilds, c).intents)
  end)
end)

describe("a repair whose old replica is in sync again", function()
  -- The copy to e replaces the replica on c.
  local function plan(change, layout)
    local description = { members = { { id = "a" }, { id = "b" }, { id = "c" }, { id = "e" } },
      topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "b" },
        { id = "c" }, { id = "e", in_sync = false, coming = true, replaces = "c", cause = "repair" } } } } }
    if change then
      change(description.members[3], description.assignments[1].replicas, description)
    end
    return veena.try(veena.shipped("rebalance"), veena.cluster(description), { layout = layout }).intents
  end

  it("is aborted", function()
    local abort = { topic = "t", partition = 0, from = "e", reason = "the replica on c is in sync again" }
    assert.same({ abort }, plan())
    assert.same({ abort }, plan(function(c, replicas)
      c.status_since, c.status_changes = 1700000000, 2
      replicas[4].copied = 0.49
    end))
  end)

  for name, change in pairs{
    ["it is half copied"] = function(_, replicas) replicas[4].copied = 0.5 end,
    ["a new Raft leader does not know how far it is"] = function(_, _, description) description.leader_for_s = 2 end,
    ["it is an operator's"] = function(_, replicas) replicas[4].cause = "operator" end,
    ["its cause is unknown"] = function(_, replicas) replicas[4].cause = nil end,
    ["another replica is out of sync"] = function(_, replicas) replicas[2].in_sync = false end,
    ["the old replica is still out of sync"] = function(_, replicas) replicas[3].in_sync = false end,
    ["the broker has died twice"] = function(c) c.status_since, c.status_changes = 1700000000, 4 end,
    ["the broker is draining"] = function(c) c.draining = true end,
    ["the broker is in maintenance"] = function(c) c.maintenance = { reason = "a new disk" } end,
  } do
    it("goes on if " .. name, function()
      assert.same({}, plan(change))
    end)
  end

  it("goes on if a goal forbids the old replica", function()
    assert.same({}, plan(nil, veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
      forbids = function(_, p, m) return m.id == "c" and #p.members == 2 end }]] }))
  end)

  it("ends after a short outage with realistic brokers", function()
    local policies = { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 60 }) }
    local brokers = veena.brokers(cluster(), { copy_rate = 10e6 })
    brokers:set("b1", { down = true })
    brokers:run(policies, 120)
    assert.equal(0, veena.try(policies.rebalance, brokers.cluster).queue.repairs)
    brokers:set("b1", { down = false })
    assert.equal(6, brokers:run(policies, 120).aborts)
    for _, a in ipairs(brokers.cluster:copying()) do
      assert.not_equal("b1", a.replicas[4].replaces)
    end
  end)
end)
