-- The engine's boundaries: the table that hooks get, the outcome that it reports, and changes that start whole.

local veena = require "veena.spec"

local API = "--!veena 2\n"
local rebalance = veena.shipped("rebalance")

local function layout_with(goal)
  return veena.policy{ source = API .. ('return require("shipped.layout").with{ name = "mine", %s }'):format(goal) }
end

-- `owners` has one letter for each partition of the topic "t".
local function cluster(ids, owners, fields)
  local description = { members = {}, topics = { { name = "t", partitions = #owners } }, assignments = {} }
  for id in ids:gmatch(".") do
    table.insert(description.members, { id = id, tags = { group = id == "c" and "old" or "new" } })
  end
  for id in owners:gmatch(".") do
    table.insert(description.assignments, { topic = "t", partition = #description.assignments, owner_id = id })
  end
  for name, value in pairs(fields or {}) do
    description[name] = value
  end
  return veena.cluster(description)
end

describe("the table that hooks get", function()
  local c = cluster("abc", "abcabc")
  local RETIRE = [[
    prepare = function(plan)
      plan.NAME = plan.NAME or {}
      assert(next(plan.NAME) == nil, "it is not the goal's own")
      for _, m in ipairs(plan.brokers) do plan.NAME[m.id] = m.tags.group end
    end,
    forbids = function(plan, _, m) return plan.NAME[m.id] == "old" end]]

  for name in ("pools pool_of draining survey totals read topics partitions holders led rules costs work spent bytes "
    .. "obstacles note waiting budget outcome holdings flight cause errors batch extra groups "
    .. "goals intents moving new_topic role seed slots weighted"):gmatch("%S+") do
    it("keeps a goal's notes under the name " .. name, function()
      local layout = layout_with((RETIRE:gsub("NAME", name)))
      local report, final = veena.simulate({ layout = layout }, c)
      assert.same({ 0, 2 }, { final:counts("c").owned, #report.moves })
      assert.same({}, veena.try(rebalance, c, { layout = layout }).warnings)
      local placed = veena.try(layout, c:with{ topics = { { name = "u", partitions = 6 } } }, { topic = "u" })
      for i = 1, 6 do
        assert.not_equal("c", placed.intents[i].to)
      end
    end)
  end

  it("keeps them in an election", function()
    local replicated = cluster("abc", "a", { topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { "a", "b", "c" } } } })
    local layout = layout_with[[prepare = function(plan) plan.topics, plan.work = { b = 1, c = 0 }, "none" end,
      leader_cost = function(plan, _, m) return plan.topics[m.id] or 2 end]]
    local r = veena.try(layout, replicated:after{ dead = { "a" }, seconds = 60 }, { assignment = "t/0" })
    assert.equal("c", r.intents[1].leader)
  end)

  it("lists a server that owns a partition among the brokers, even while that partition is examined", function()
    local servers = cluster("abc", "abc", { servers = { { id = "a" }, { id = "b" }, { id = "c" } } })
    local layout = layout_with "forbids = function(plan) assert(#plan.brokers == 3) end"
    assert.equal(1, #veena.try(rebalance, servers:after{ draining = { "c" } }, { layout = layout }).intents)
  end)

  it("has copies of the engine's lists and options", function()
    local uneven = cluster("abc", "aaaaab")
    local layout = layout_with[[forbids = function() return false end, prepare = function(plan)
      table.sort(plan.members, function(x, y) return x.id > y.id end)
      table.remove(plan.eligible)
      plan.by_id.a = nil
      plan.options.cooldown_s = 1 << 40
    end]]
    assert.same(veena.try(rebalance, uneven).intents, veena.try(rebalance, uneven, { layout = layout }).intents)
  end)
end)

describe("an edited policy", function()
  local c = cluster("abc", ("a"):rep(18))

  local function edited(kind, before, line)
    local file = assert(io.open("policies/" .. kind .. ".lua"))
    local source = file:read("a")
    file:close()
    local at = assert(source:find(before, 1, true))
    return veena.policy{ source = source:sub(1, at - 1) .. line .. "\n" .. source:sub(at) }
  end

  it("chooses the steps of a rebalance", function()
    assert.equal(6, #veena.try(edited("rebalance", "  plan:repair_and_drain(", "assert(plan.now == cluster.now)"), c)
      .intents)
    assert.same({}, veena.try(edited("rebalance", "  plan:repair_and_drain(", "plan.improve = type"), c).intents)
  end)

  it("filters the candidates of a placement, with or without hooks", function()
    local policy = edited("placement", "  local owners, reason =", [[
      for i = #candidates, 1, -1 do
        if candidates[i].id ~= "b" then table.remove(candidates, i) end
      end]])
    for _, layout in ipairs{ veena.shipped("layout"), layout_with "cost = function() return 0 end" } do
      local r = veena.try(policy, c:with{ topics = { { name = "u", partitions = 2 } } },
        { topic = "u", layout = layout })
      assert.same({ "b", "b" }, { r.intents[1].to, r.intents[2].to })
    end
  end)
end)

describe("the outcome of a pass", function()
  local function wrapper(reason)
    return veena.policy{ source = API .. ([[return { plan = function(cluster)
      local intents, reason = require("engine").plan(cluster)
      return intents, %s
    end }]]):format(reason) }
  end
  local keeps_off_c = layout_with[[forbids = function(_, _, m) return m.id == "c" end]]

  it("does not call a rule blocked that only limits the balance", function()
    local report = veena.simulate({ layout = keeps_off_c }, cluster("abc", "ababab"))
    assert.equal("limited", report.state)
    assert.equal("blocked: a has 3, c has 0 (goal replicas, blocked by mine)", report.reason)
    assert.equal("as even as mine allows (a has 3, c has 0)", report.summary)
    assert.same({ { goal = "replicas", code = "goal", name = "mine", summary = report.summary,
      reason = "a has 3, c has 0 (goal replicas, blocked by mine)" } }, report.obstacles)
  end)

  it("names a real obstacle beside such a limit", function()
    local c = cluster("abcd", "ababab"):with{ topics = { { name = "u", partitions = 1, replicas = 4 } } }
    local report = veena.simulate({ layout = keeps_off_c }, c)
    assert.equal("blocked", report.state)
    assert.matches("^blocked: u/0: has 3 of 4 replicas %(goal constraints, blocked by mine%); as even as mine allows",
      report.summary)
  end)

  it("speaks of workers and shards, and leaves the reason as it was released", function()
    local c = veena.cluster{ members = { { id = "a", kind = "worker" }, { id = "b", kind = "worker" } },
      topics = { { name = "t", partitions = 2, stateless = true } },
      assignments = { { topic = "t", partition = 0, owner_id = "a" }, { topic = "t", partition = 1, owner_id = "a" } } }
    local r = veena.try(rebalance, c)
    assert.same({ "1 moves to balance 2 members", "1 move to balance 2 workers" }, { r.reason, r.summary })
    assert.same({ "planned", { "replicas" } }, { r.state, r.planned_by })
  end)

  it("survives a wrapper that rewords or replaces the reason", function()
    local c = cluster("abc", "ababab")
    local r = veena.try(wrapper '"ours: " .. reason', c, { layout = keeps_off_c })
    assert.same({ "limited", "ours: as even as mine allows (a has 3, c has 0)" }, { r.state, r.summary })
    r = veena.try(wrapper '"our own words"', c, { layout = keeps_off_c })
    assert.same({ "limited", "our own words" }, { r.state, r.summary or r.reason })
  end)

  it("keeps a simulation going while the engine waits, whatever the reason says", function()
    local c = cluster("ab", "ab", { topics = { { name = "t", partitions = 2 } } }):after{ dead = { "b" } }
    local plain = veena.simulate({ rebalance = wrapper "reason" }, c)
    assert.equal("waiting", plain.state)
    assert(plain.passes > 2)
    assert.equal(plain.passes, veena.simulate({ rebalance = wrapper '"ours: " .. reason' }, c).passes)
  end)

  it("does not carry a simulation into the night if the policy is calm by day", function()
    local c = cluster("abc", "aaaaac", { now = 12 * 3600 }):after{ dead = { "c" } }
    local calm_by_day = veena.policy{ source = API .. [[return { plan = function(cluster)
      local hour = cluster.now // 3600 % 24
      local intents, reason = require("engine").plan(cluster, nil, { calm = hour >= 7 and hour < 19 })
      return intents, "quiet: " .. reason
    end }]] }
    local report = veena.simulate({ rebalance = calm_by_day }, c)
    assert.same({ "calm", 0 }, { report.state, #report.moves })
  end)

  it("has words for people under a policy that reports none", function()
    local own = veena.policy{ source = API
      .. 'return { plan = function() return {}, "blocked: a has 2 (goal load, blocked by cooldown_s)" end }' }
    local report = veena.simulate({ rebalance = own }, cluster("a", "a"))
    assert.equal("as even as cooldown_s allows (a has 2)", report.summary)
  end)

  it("is waiting if a policy of one's own says so", function()
    local own = veena.policy{ source = API .. 'return { plan = function() return {}, "waiting for the night" end }' }
    local report = veena.simulate({ rebalance = own }, cluster("ab", "ab"))
    assert.equal("waiting", report.state)
    assert(report.passes > 2)
  end)
end)

describe("a group that moves for balance", function()
  local together = veena.policy("contrib/policies/together/layout.lua")

  local function pairs_on_a(capacity_of_b)
    local assignments = {}
    for _, topic in ipairs{ "orders", "payments" } do
      for partition = 0, 3 do
        table.insert(assignments, { topic = topic, partition = partition, owner_id = "a", stats = { bytes = 100 } })
      end
    end
    return veena.cluster{ assignments = assignments,
      topics = { { name = "orders", partitions = 4 }, { name = "payments", partitions = 4 } },
      members = { { id = "a", stats = { bytes = 800, capacity = 10000 } },
        { id = "b", stats = { bytes = 0, capacity = capacity_of_b } } } }
  end

  it("starts whole within max_bytes, or alone if it is larger", function()
    for max_bytes, moves in pairs{ [150] = 2, [300] = 2, [400] = 4 } do
      local policy = veena.shipped("rebalance", { max_bytes = max_bytes })
      assert.equal(moves, #veena.try(policy, pairs_on_a(10000), { layout = together }).intents)
    end
  end)
end)

describe("the defaults", function()
  it("of the engine are those of rebalance.lua, whatever a policy does to that table", function()
    local policy = veena.policy{ source = API .. [[
      require("shipped.rebalance").params.tolerance = 5
      return { plan = function(cluster) return require("engine").plan(cluster) end }]] }
    local layout = layout_with
      "prepare = function(plan) print(plan.params.tolerance) end, cost = function() return 0 end"
    local r = veena.try(policy, cluster("ab", "ab"), { layout = layout })
    assert.equal(tostring(veena.params(rebalance).tolerance), r.logs[1])
  end)

  it("of the settings that are also parameters are those of a new cluster", function()
    local defaults = dofile("policies/engine/read/fleet_params.lua")
    for i = 1, #defaults, 2 do
      assert.equal(veena.cluster{}:setting(defaults[i]), defaults[i + 1])
    end
  end)
end)
