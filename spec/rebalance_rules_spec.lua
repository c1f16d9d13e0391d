-- The rules that `require("shipped.rebalance").with` adds.

local veena = require "veena.spec"

local API = "--!veena 2\n"
local GB = 1e9

local function with(rules, params)
  return veena.policy({ source = API .. 'return require("shipped.rebalance").with(' .. rules .. ")" }, params)
end

local ALL = '{ "repair", "replica_count", "pool", "drain", "full_disk", "goal", "balance", "transfer" }'
local never = with '{ name = "never", may_start = function() return false, "not today" end }'

-- Each topic lists its partitions' members, the leader first. A number at the end is the partition's size. The racks
-- are the letters' pairs: a and b, c and d, and so on.
local function fleet(ids, topics, change)
  local description = { members = {}, topics = {}, assignments = {} }
  for id in ids:gmatch(".") do
    table.insert(description.members, { id = id, tags = { cage = "r" .. (id:byte() - 97) // 2 } })
  end
  for _, topic in ipairs(topics) do
    local replicas = topic.replicas or #topic[1]:match("%a+")
    table.insert(description.topics, { name = topic.name, partitions = #topic, replicas = replicas,
      labels = topic.labels, min_in_sync = topic.min_in_sync })
    for i, set in ipairs(topic) do
      local a = { topic = topic.name, partition = i - 1, owner_id = set:sub(1, 1) }
      if replicas > 1 then
        a.replicas = {}
        for id in set:gmatch("%a") do
          table.insert(a.replicas, id)
        end
      end
      a.stats = set:find("%d") and { bytes = tonumber(set:match("%d+")) * GB }
      table.insert(description.assignments, a)
    end
  end
  if change then
    change(description)
  end
  return veena.cluster(description)
end

local function many(name, count, ...)
  local topic, sets = { name = name }, { ... }
  for i = 1, count do
    topic[i] = sets[(i - 1) % #sets + 1]
  end
  return topic
end

local function max_moves(count)
  return function(description) description.settings = { max_moves = count } end
end

local function copies(r, field)
  local list = {}
  for _, intent in ipairs(r.intents) do
    list[#list + 1] = intent.to and intent[field or "topic"] or nil
  end
  return table.concat(list, " ")
end

local function dead(c, ...)
  return c:after{ seconds = 100, dead = { ... }, silent = { ... } }
end

describe("a rule of the rebalance", function()
  local uneven = fleet("abc", { many("t", 12, "a", "b") })

  it("holds moves for balance, and is named with its reason", function()
    local r = veena.try(never, uneven)
    assert.same({}, r.intents)
    assert.equal("held", r.state)
    assert.matches("^held: the rule never holds back t/%d+ %(balance%): not today$", r.reason)
    assert.same({ "never", "balance", "not today" },
      { r.queue.rules[1].name, r.queue.rules[1].cause, r.queue.rules[1].reason })
    assert.same({ "rule", "never" }, { r.queue.waits[1].code, r.queue.waits[1].rule })
  end)

  it("changes no plan while it permits everything", function()
    local always = with('{ name = "always", causes = ' .. ALL .. ", may_start = function() return true end }",
      { replace_dead_after_s = 60 })
    local built_in = veena.shipped("rebalance", { replace_dead_after_s = 60 })
    local c = fleet("abcdex", { many("t", 30, "ab 3", "bc 1", "cx 2"), many("u", 9, "a 1", "d 5") })
    for _, cluster in ipairs{ c, dead(c, "x"), c:after{ draining = { "b" } } } do
      assert.same(select(3, veena.settle({ rebalance = built_in }, cluster)),
        (select(3, veena.settle({ rebalance = always }, cluster))))
    end
  end)

  it("keeps the built-in parameters, and adds its own", function()
    local rule = [[{ name = "switch", params = { open = false }, may_start = function(plan) return plan.params.open end,
      check_params = function(params) return params.tolerance < 1, "too tolerant" end }]]
    assert.equal("", copies(veena.try(with(rule), uneven)))
    assert.equal("t t t t", copies(veena.try(with(rule, { open = true }), uneven)))
    assert.error_matches(function() veena.try(with(rule, { tolerance = 2 }), uneven) end, "too tolerant")
    assert.error_matches(function() veena.try(with(rule, { leaders = "no" }), uneven) end, "leaders must be")
  end)

  it("combines with others, also over several calls", function()
    local policy = veena.policy{ source = API .. [[return require("shipped.rebalance")
      .with{ name = "few", may_start = function(plan) return #plan.moves < 2 end }
      .with{ name = "even", may_start = function(_, move) return move.partition % 2 == 0 end }]] }
    local r = veena.try(policy, fleet("abc", { many("t", 12, "a") }))
    assert.matches("^%d*[02468] %d*[02468]$", copies(r, "partition"))
  end)

  describe("by default", function()
    it("does not see repairs, rebuilds, drains or raised counts", function()
      local c = fleet("abcdx", { many("t", 4, "abx") })
      local policy = with('{ name = "never", may_start = function() return false end }', { replace_dead_after_s = 60 })
      local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "gone",
        forbids = function(_, _, m) return not m.alive end }]] }
      assert.equal("repair repair repair repair", copies(veena.try(policy, dead(c, "x")), "cause"))
      assert.equal("repair repair repair repair", copies(veena.try(never, dead(c, "x"), { layout = layout }), "cause"))
      assert.equal("drain drain drain drain", copies(veena.try(never, c:after{ draining = { "x" } }), "cause"))
    end)

    it("lets a full disk be relieved, even of partitions whose other moves it holds", function()
      local c = fleet("abc", { many("t", 9, "a 10") }, function(description)
        for i, m in ipairs(description.members) do
          m.stats = { bytes = i == 1 and 97 * GB or 0, capacity = 100 * GB }
        end
      end)
      local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
        forbids = function(_, _, m) return m.id == "a" end }]] }
      assert.equal("full_disk full_disk", copies(veena.try(never, c, { layout = layout }), "cause"))
    end)

    it("lets leaderships be evened out, even of partitions whose moves it holds", function()
      local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
        forbids = function(_, _, m) return m.id == "c" end }]] }
      local c = veena.settle({ rebalance = never, layout = layout }, fleet("abcd", { many("t", 6, "abc") }))
      assert.equal(0, c:counts("d").replicas)
      assert(c:counts("b").leads >= 2)
    end)
  end)

  it("holds transfers for balance if it asks to, but no handover", function()
    local policy = with('{ name = "never", causes = ' .. ALL .. ", may_start = function() return false end }")
    local c = fleet("abc", { many("t", 6, "abc") })
    assert.matches("holds back t/%d %(transfer%)", veena.try(policy, c).reason)
    local r = veena.try(policy, c:with{ members = { { id = "a", cordoned = true } } })
    assert.equal(6, #r.intents)
    local t = veena.timeline({ rebalance = policy }, c):silence("a"):advance(15)
    assert.equal(0, t.cluster:counts("a").leads)
  end)

  it("does not delay the shards of a worker that stops", function()
    local policies = { rebalance = with('{ name = "never", causes = ' .. ALL
      .. ", may_start = function() return false end }") }
    local function worker(id, is_stopping)
      return { id = id, kind = "worker", stopping = is_stopping, draining = id == "w1" }
    end
    local function plan(is_stopping)
      return veena.try(policies.rebalance, veena.cluster{ members = { worker("w1", is_stopping), worker("w2") },
        topics = { { name = "jobs", partitions = 2, stateless = true } },
        assignments = { { topic = "jobs", partition = 0, owner_id = "w1" },
          { topic = "jobs", partition = 1, owner_id = "w2" } } })
    end
    assert.same({ "w2", "" }, { copies(plan(true), "to"), copies(plan(nil), "to") })
  end)

  describe("leaves the slot of a move that waits to another partition", function()
    local frozen = with([[{ name = "frozen", causes = { "repair", "drain", "goal", "balance" },
      may_start = function(_, move) return move.topic ~= "big" end }]], { replace_dead_after_s = 60 })

    it("in a drain", function()
      local c = fleet("abc", { many("big", 150, "a"), many("small", 3, "a") }):after{ draining = { "a" } }
      assert.matches("^small small small$", copies(veena.try(frozen, c)))
    end)

    it("in another drain, and in a safer repair, behind any number of held moves", function()
      local c = fleet("abcdxy", { many("big", 3000, "axy", "bxy"), many("safe", 1, "abx"), many("small", 1, "c") })
      local r = veena.try(frozen, dead(c, "x", "y"):after{ draining = { "c" }, silent = { "x", "y" } })
      assert.equal("safe small", copies(r))
    end)

    it("in the balance", function()
      local c = veena.settle({ rebalance = frozen }, fleet("ab", { many("big", 6, "a"), many("small", 6, "a") }))
      assert.same({ 6, 6 }, { c:load("a"), c:load("b") })
    end)
  end)

  describe("sends no move to a worse member", function()
    local not_to_d = with [[{ name = "cool", causes = { "drain", "balance" },
      may_start = function(_, move) return move.to.id ~= "d" end }]]

    it("in a drain", function()
      local c = fleet("abcd", { many("t", 20, "b", "c"), many("u", 3, "a") }):after{ draining = { "a" } }
      local r = veena.try(not_to_d, c)
      assert.same({ "", "held", 3 }, { copies(r), r.state, r.queue.drains })
    end)

    it("in the balance, where the others get only their share", function()
      local c = veena.settle({ rebalance = not_to_d }, fleet("abcd", { many("t", 1200, "a", "b") }), { passes = 200 })
      assert.same({ 450, 450, 300, 0 }, { c:load("a"), c:load("b"), c:load("c"), c:load("d") })
    end)
  end)

  it("sees the moves in flight and those already chosen, with their members", function()
    local policy = with [[{ name = "cages", causes = { "drain" }, may_start = function(plan, move)
      local count = 0
      for _, other in ipairs(plan.moves) do
        assert(other.cause == "drain" and other.from.id == "a" and other.bytes == 1e9)
        if other.source.tags.cage == move.source.tags.cage and other.to.tags.cage == move.to.tags.cage then
          count = count + 1
        end
      end
      return count < 2
    end }]]
    local c = fleet("acdef", { many("t", 40, "a 1") }):after{ draining = { "a" } }
    local r = veena.try(policy, c)
    local targets = copies(r, "to")
    assert.same({ 2, 2 }, { select(2, targets:gsub("[cd]", "")), select(2, targets:gsub("[ef]", "")) })
    assert.equal("", copies(veena.try(policy, c:apply(r.intents))))
    local _, _, moves = veena.settle({ rebalance = policy }, c)
    assert.equal(40, #moves)
  end)

  it("lets a copy go on that has started", function()
    local c = uneven:apply(veena.try(veena.shipped("rebalance"), uneven).intents)
    assert.same({}, veena.try(never, c).intents)
  end)

  it("keeps a repair that it holds from displacing a move", function()
    local c = fleet("abcdx", { many("t", 1, "abx"), many("u", 4, "a") }, max_moves(1))
    c = dead(c:apply{ { topic = "u", partition = 0, to = "c" } }, "x")
    local rule = '{ name = "r", causes = { "repair" }, may_start = function() return %s end }'
    assert.is_true(veena.try(with(rule:format(true), { replace_dead_after_s = 60 }), c).intents[1].abort)
    assert.same({}, veena.try(with(rule:format(false), { replace_dead_after_s = 60 }), c).intents)
  end)

  describe("that limits the moves in flight", function()
    local limit = with('{ name = "two", causes = ' .. ALL .. ", may_start = function(p) return #p.moves < 2 end }",
      { replace_dead_after_s = 60, leaders = "off" })

    local function run(min_in_sync, slots, is_drain)
      local topic = many("t", 3, "ax", "bx")
      topic.min_in_sync = min_in_sync
      local c = fleet("abcdex", { topic, many("u", 6, "ec") }, max_moves(slots))
      c = c:after{ draining = is_drain and { "c" } or nil }
      c = dead(c:apply{ { topic = "u", partition = 0, from = "c", to = "d" },
        { topic = "u", partition = 1, from = "c", to = "d" } }, "x")
      local aborts = 0
      for _ = 1, 4 do
        local intents = veena.try(limit, c).intents
        for _, intent in ipairs(intents) do
          aborts = aborts + (intent.to and 0 or 1)
        end
        c = c:apply(intents)
      end
      local topics = {}
      for _, a in ipairs(c:copying()) do
        table.insert(topics, a.topic)
      end
      return aborts, table.concat(topics, " ")
    end

    it("does not make a repair wait for balancing", function()
      assert.same({ 2, "t t" }, { run(1, 8) })
      assert.matches("^t", (select(2, run(1, 2))))
    end)

    it("starts the repair in the pass that aborts for it, also where a member's share is used up too", function()
      local policy = with('{ name = "two", causes = { "repair" }, may_start = function(p) return #p.moves < 2 end }',
        { replace_dead_after_s = 60, leaders = "off" })
      for _, slots in ipairs{ 2, 3 } do
        local c = fleet("abcdx", { many("t", 1, "ax"), many("u", 2, "ab") }, max_moves(slots))
        c = dead(c:apply{ { topic = "u", partition = 0, from = "b", to = "c" },
          { topic = "u", partition = 1, from = "b", to = "d" } }, "x")
        local r = veena.try(policy, c)
        assert.same({ {}, "t" }, { r.refused, copies(r) })
      end
    end)

    it("makes way among hundreds of moves in flight", function()
      local policy = with('{ name = "few", causes = { "repair" }, may_start = function(p) return #p.moves < 299 end }',
        { replace_dead_after_s = 60, leaders = "off" })
      local moves = {}
      for i = 1, 300 do
        moves[i] = { topic = "u", partition = i - 1, from = "b", to = "c" }
      end
      local c = fleet("abcdx", { many("t", 1, "ax"), many("u", 300, "ab") }, max_moves(1000)):apply(moves)
      local r = veena.try(policy, dead(c, "x"))
      assert.same({ 3, "t" }, { #r.intents, copies(r) })
    end)

    it("lets only a partition that rejects writes take the place of a drain", function()
      assert.same({ 0, "u u" }, { run(1, 8, true) })
      assert.same({ 2, "t t" }, { run(2, 8, true) })
    end)
  end)

  it("gets a time that os.date accepts", function()
    local policy = with '{ name = "r", may_start = function(plan) return os.date("!*t", plan.now).year > 2000 end }'
    local c = fleet("ab", { many("t", 2, "a") }, function(description) description.now = 1700000000.25 end)
    assert.equal("t", copies(veena.try(policy, c)))
  end)

  describe("with `urgency`", function()
    it("orders a drain", function()
      local policy = with '{ name = "small", causes = { "drain" }, urgency = function(_, move) return -move.bytes end }'
      local topic = many("t", 400, "a 50")
      topic[18], topic[201], topic[333] = "a 3", "a 1", "a 2"
      local c = fleet("abc", { topic }, max_moves(4)):after{ draining = { "a" } }
      assert.matches("^200 332 17$", copies(veena.try(policy, c), "partition"))
    end)

    it("orders repairs of equal risk, but puts none before a more endangered one", function()
      local policy = with([[{ name = "gold", causes = { "repair", "drain" }, urgency = function(_, move)
        return move.cause == "drain" and 2 or move.labels.tier == "gold" and 1 or 0
      end }]], { replace_dead_after_s = 60 })
      local gold = many("gold", 2, "bcx")
      gold.labels = { tier = "gold" }
      local c = fleet("abcdefghxy", { many("plain", 100, "abx", "acy"), gold, many("worst", 1, "dxy"),
        many("drained", 3, "e") }, max_moves(4))
      c = dead(c, "x", "y"):after{ draining = { "e" }, silent = { "x", "y" } }
      assert.equal("worst gold gold plain", copies(veena.try(policy, c)))
    end)

    it("orders the moves of a goal, by the first rule that tells them apart", function()
      local policy = with [[{ name = "odd", urgency = function(_, move) return move.partition % 2 end },
        { name = "last", urgency = function(_, move) return move.partition end }]]
      local layout = veena.policy{ source = API .. [[return require("shipped.layout").with{ name = "retire",
        forbids = function(_, _, m) return m.id == "a" end }]] }
      local r = veena.try(policy, fleet("abc", { many("t", 7, "a") }), { layout = layout })
      assert.equal("5 3 1 6 4 2", copies(r, "partition"))
    end)
  end)

  describe("that fails", function()
    local c = dead(fleet("abcdx", { many("t", 1, "abx"), many("u", 2, "d") }), "x")
    c = c:after{ draining = { "d" }, silent = { "x" } }

    for hook, message in pairs{
      ["may_start = function(_, move) return move.labels.size > 1 end"] = "may_start failed for t/0: .*compare",
      ["may_start = function() end"] = "it returned nil; expected true or false",
      ["urgency = function() return 0 / 0 end"] = "urgency failed for t/0: it returned .*nan; expected a number",
    } do
      local policy = with('{ name = "r", causes = { "repair", "drain" }, ' .. hook .. " }",
        { replace_dead_after_s = 60 })

      it("fails a trial: " .. hook, function()
        local has_run, fault = pcall(veena.try, policy, c)
        assert(not has_run)
        assert.matches(message, fault.message)
      end)
    end
  end)

  for rule, message in pairs{
    ["{ may_start = print }"] = "rule 1 needs a name",
    ['{ name = "r" }'] = "the rule r does nothing",
    ['{ name = "r", may_begin = print }'] = "unknown field 'may_begin'",
    ['{ name = "r", may_start = true }'] = "`may_start` of the rule r is a boolean",
    ['{ name = "r", may_start = print, causes = { "drains" } }'] = "unknown cause 'drains'",
    ['{ name = "r", may_start = print, causes = { drain = true } }'] = "must be a list",
    ['{ name = "r", urgency = print, causes = { "balance" } }'] = "has no effect on balancing",
    ['{ name = "r", may_start = print, params = { tolerance = 0.5 } }'] = "already has",
    ['{ name = "r", may_start = print }, { name = "r", urgency = print }'] = "two rules have the name r",
    ['require "shipped.rebalance"'] = "with a dot",
  } do
    it("is refused if it is " .. rule, function()
      assert.error_matches(function() veena.try(with(rule), uneven) end, message, 1, true)
    end)
  end

  it("comes to rest, makes no move that it forbids, and finishes once it permits them #extended", function()
    for seed = 1, 25 do
      local dice = require("veena.spec.dice").new(seed)
      local topics = {}
      for i = 1, 1 + dice:roll(3) do
        topics[i] = { name = "t" .. i }
        for k = 1, dice:pick{ 3, 10, 40 } do
          local set = i % 2 == 0 and dice:pick{ "a", "b", "c" } or dice:pick{ "ab", "bc", "ca", "ad" }
          topics[i][k] = seed % 2 == 0 and set or ("%s %d"):format(set, dice:pick{ 1, 2, 9 })
        end
      end
      local c = fleet("abcdef", topics):after{ draining = dice:chance(40) and { "b" } or nil }
      local refused = dice:pick{ "e", "t1", "t2", "a" }
      local policy = with(([[{ name = "r", causes = %s, may_start = function(_, move)
        return move.to.id ~= %q and move.topic ~= %q
      end }]]):format(ALL, refused, refused))
      local rested, _, moves = veena.settle({ rebalance = policy }, c, { passes = 200 })
      for _, move in ipairs(moves) do
        assert(move.to ~= refused and move.topic ~= refused, "seed " .. seed)
      end
      local later = veena.timeline({ rebalance = policy }, rested):advance(900)
      local count = #later.report.moves
      assert.equal(count, #later:advance(900).report.moves, "seed " .. seed)
      local opened = veena.settle({}, rested, { passes = 200 })
      assert.equal(0, veena.try(veena.shipped("rebalance"), opened).queue.drains, "seed " .. seed)
    end
  end)
end)

describe("the guide's example", function()
  local file = assert(io.open("docs/policies/balancing.md"))
  local blocks = {}
  for block in file:read("a"):gmatch("```lua\n(.-)```") do
    table.insert(blocks, block)
  end
  file:close()

  local rebalance = veena.policy{ source = blocks[1] }
  local MIDNIGHT = 1700006400 -- Wednesday, 2023-11-15 00:00 UTC

  -- Three brokers have four replicas each, and an empty fourth one has just joined.
  local function grown_at(now)
    local cluster = veena.settle({}, veena.cluster{ now = now, members = { "b1", "b2", "b3" },
      topics = { { name = "orders", partitions = 6, replicas = 2 } } })
    return cluster:with{ members = { "b4" } }
  end

  it("holds the balance by day, but not a drain", function()
    local noon = grown_at(MIDNIGHT + 12 * 3600)
    assert.equal("held", veena.try(rebalance, noon).state)
    assert.equal("drain", veena.try(rebalance, noon:after{ draining = { "b1" } }).intents[1].cause)
  end)

  it("fills the new broker after midnight", function()
    local t = veena.timeline({ rebalance = rebalance }, grown_at(MIDNIGHT - 600))
    assert.equal(0, t:advance(590).cluster:counts("b4").replicas)
    assert.equal(3, t:advance(60).cluster:counts("b4").replicas)
  end)

  it("with two rules limits and orders", function()
    local policy = veena.policy{ source = blocks[2] }
    local first = many("first", 1, "a")
    first.labels = { priority = "2" }
    local c = fleet("abc", { many("t", 30, "a"), first })
    assert.equal("first t", copies(veena.try(policy, c:after{ draining = { "a" } })))
  end)

  it("can be extended by a rule that reads the source's load", function()
    local policy = veena.policy{ source = [[--!veena 2
      return require("shipped.rebalance").with{
        name = "spare_busy",
        may_start = function(plan, move)
          return (move.source.stats.latency_ms or 0) < 50, move.source.id .. " is slow"
        end,
      }]] }
    local c = fleet("abc", { many("t", 30, "a") }):with{ members = { { id = "a", stats = { latency_ms = 80 } } } }
    assert.matches("spare_busy holds back .*: a is slow", veena.try(policy, c).reason)
  end)

  it("for rates slows one broker, and starts ten moves in ten minutes", function()
    local c = fleet("abc", { many("t", 30, "a") }):with{ members = { { id = "b", tags = { disk = "hdd" } } } }
    local b = veena.brokers(c)
    assert.equal(10, #b:run({ rebalance = veena.policy{ source = blocks[3] } }, 590).moves)
    assert.same({ 30e6, 0 }, { b:max_copy_rate("b"), b:max_copy_rate("c") })
  end)
end)
