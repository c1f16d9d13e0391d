-- The layout policy: its hooks, its errors, and what it reports.

local veena = require "veena.spec"

local GB = 1e9

local function layout(goal, params)
  return veena.policy({ source = ('--!veena 2\nreturn require("shipped.layout").with(%s)'):format(goal or "") }, params)
end

-- An id such as "a1" names the member's rack.
local function fleet(ids, topics, settings)
  local members = {}
  for id in ids:gmatch("%S+") do
    members[#members + 1] = { id = id, tags = { rack = id:sub(1, 1) } }
  end
  return veena.cluster{ members = members, topics = topics, settings = settings }
end

local function place(c, policy)
  return (veena.settle({ placement = veena.shipped("placement"), layout = policy }, c))
end

local function settle(policies, c, scenario)
  local report, final = veena.simulate(policies, c, scenario)
  assert(report.converged and not next(report.refused), report.reason)
  return final, report
end

local function edit(c, change)
  local state = veena.json(veena.describe(c))
  change(state)
  return veena.cluster(state)
end

local function violations(score)
  local counts = {}
  for _, v in ipairs(score.violations) do
    counts[v.goal] = v.partitions
  end
  return counts
end

local BASE = place(fleet("a1 a2 b1 b2 c1 c2", { { name = "t", partitions = 12, replicas = 3 },
  { name = "s", partitions = 6 } }))
local NOT_A1 = [[{ name = "mine", forbids = function(_, _, m) return m.id == "a1" end }]]

describe("a mistake in a goal", function()
  for fields, expected in pairs{
    ["forbid = type"] = "unknown field 'forbid'",
    ["forbids = true"] = "forbids is a boolean; expected a function",
    ["forbids = function() return 0 end"] = "forbids returned 0 for %a/%d+; expected true or false",
    ["cost = function() end"] = "cost returned nil .*expected a finite number",
    ["cost = function() return -1 end"] = "cost returned %-1",
    ["leader_cost = function() return true end"] = "leader_cost returned true",
    ["together = function() return 't' end"] = "together returned t .*expected a list of topics",
    ["together = function() return { s = true } end"] = "together returned a table .*expected a list of topics",
    ["together = function() return { 's', 5 } end"] = "together returned a table .*expected a list of topics",
    ["cost = function() return 1 end, suspects = function() return { { topic = 't', partition = 0 }, 7 } end"] =
      "suspects returned a table; expected a list",
    ["spreads = { 'rack', 5 }"] = "spreads must be a list of member tags",
    ["balances = 'cpu'"] = "balances is 'cpu'",
    ["balances = 'load'"] = "metric belongs with",
    ["problem = 'is bad'"] = "it has no effect",
  } do
    it("names the goal: " .. fields, function()
      local ok, fault = pcall(veena.try, layout(("{ name = 'mine', %s }"):format(fields)), BASE, {})
      assert.is_false(ok)
      assert.matches("the goal mine: " .. expected, fault.message)
    end)
  end

  it("in the arguments of a count names its line", function()
    for _, call in ipairs{ "plan:count(m.id, p.topic)", "plan.count(m, p.topic)", "plan:leads(m, p)" } do
      local goal = ("{ name = 'mine', cost = function(plan, p, m) return 1 + %s end }"):format(call)
      local _, fault = pcall(veena.try, layout(goal), BASE, {})
      assert.matches(":2: expected plan:%l+%(member, topic name%)", fault.message)
      _, fault = pcall(veena.try, layout((goal:gsub("1 %+ ", ""))), BASE, {})
      assert.matches("expected plan:.*in the goal mine", fault.message)
    end
    local _, fault = pcall(veena.try, layout(NOT_A1 .. [[, { name = "second", cost = function() return 0 end,
      applies = function(plan, topic) return plan:count(plan.members[1], topic) end }]]), BASE, {})
    assert.matches("expected plan:count.*in the goal second", fault.message)
  end)

  it("is a `before` that contradicts the list", function()
    local _, fault = pcall(veena.try, veena.policy{ source = [[--!veena 2
      return { goals = function()
        return { { name = "sites", spreads = { "rack" } }, { name = "mine", before = "sites", spreads = { "power" } } }
      end }]] }, BASE, {})
    assert.matches("the goal mine: it follows sites in the list", fault.message)
  end)
end)

describe("a hook", function()
  it("receives every field that the editor types declare, in all three policies", function()
    local types, checks = dofile("lua/policy/goal_types.lua")["goals.lua"] .. "\n", {}
    for class, name in pairs{ Plan = "plan", Partition = "p", Member = "m" } do
      for field in types:match("@class layout%." .. class .. "\n(.-)\n\n"):gmatch("@field ([%w_]+) ") do
        checks[#checks + 1] = ("assert(%s.%s ~= nil, '%s')"):format(name, field, field)
      end
    end
    assert(#checks > 30)
    local policy = layout(([[{ name = "probe", leader_cost = function(plan, p, m) %s; print "seen"; return 0 end }]])
      :format(table.concat(checks, "; ")))
    local c = BASE:with{ topics = { { name = "new", partitions = 1, replicas = 3 } } }
    assert.equal("seen", veena.try(policy, c, { topic = "new" }).logs[1])
    assert.equal("seen", veena.try(policy, BASE, {}).logs[1])
    assert.equal("seen", veena.try(policy, BASE:after{ dead = { BASE:assignment("t", 0).owner_id }, seconds = 60 },
      { assignment = "t/0" }).logs[1])
  end)

  it("sees neither the replica that it is asked about, nor stale counts", function()
    local policies = { layout = layout[[{ name = "cap", forbids = function(plan, p, m, from)
      assert(not (from and plan:holds(p, from)))
      return m.replicas + m.singles >= (m.id == "a1" and 2 or 99)
    end }]] }
    local final, report = settle(policies, BASE)
    assert.same({ 2, 5 }, { final:counts("a1").replicas + final:counts("a1").owned - final:counts("a1").leads,
      #report.moves })
  end)

  it("runs only for the topics that the goal applies to", function()
    local final = settle({ layout = layout[[{ name = "mine", applies = function(_, topic) return topic.name == "s" end,
      forbids = function(_, p, m) return assert(p.topic == "s") and m.id == "a1" end }]] }, BASE)
    assert.same({ nil, 6 }, { final:holders("s").a1, final:holders("t").a1 })
  end)
end)

describe("what a rule forbids", function()
  it("is moved if the rule is a goal of the layout", function()
    local final, report = settle({ layout = layout(NOT_A1) }, BASE)
    assert.same({ 0, { mine = 7 }, {} }, { final:load("a1") + final:counts("a1").replicas, violations(report.before),
      violations(report.after) })
  end)

  it("is reported and stays if it has nowhere to go", function()
    local _, report = settle({ layout = layout[[{ name = "mine", forbids = function() return true end }]] }, BASE)
    assert.same({ {}, { mine = 18 } }, { report.moves, violations(report.after) })
    assert.matches("^blocked: .*goal mine", report.reason)
  end)

  it("is reported and stays if it is `allowed` that forbids it", function()
    local _, report = settle({ placement = veena.policy{ source = [[return { place = require("shipped.placement").place,
      allowed = function(_, _, _, m) return m.id ~= "a1" end }]] } }, BASE)
    assert.same({ {}, { allowed = 7 } }, { report.moves, violations(report.after) })
    assert.matches("stays, although a1 .*rule allowed", report.reason)
  end)

  it("includes a shared site that cannot be avoided", function()
    local _, report = settle({}, place(fleet("a1 a2 b1", { { name = "t", partitions = 4, replicas = 3 } })))
    assert.same({ { sites = 4 }, "balanced; 4 partitions have two replicas in one rack" },
      { violations(report.after), report.reason })
  end)
end)

describe("a silent member", function()
  local function count_on_silent(partitions, replicas, silent)
    local topic = { name = "t", partitions = partitions, replicas = replicas }
    local c = edit(fleet("a1 b1 c1 d1", { topic }), function(state)
      for i, m in ipairs(state.members) do
        m.kind, m.features, m.silent_s = "broker", { "lease" }, i <= silent and 11 or 0
      end
    end)
    local held, led, placed = 0, 0, place(c)
    for number = 0, partitions - 1 do
      local a = placed:assignment("t", number)
      assert.equal(replicas, a.replicas and #a.replicas or a.owner_id ~= "" and 1)
      led = led + (a.owner_id == "a1" and 1 or 0)
      for _, r in ipairs(a.replicas or {}) do
        held = held + (r.id == "a1" and 1 or 0)
      end
    end
    return { held, led }
  end

  it("gets a new partition only if no other member can take it", function()
    for _, partitions in ipairs{ 4, 20 } do
      assert.same({ 0, 0 }, count_on_silent(partitions, 1, 1))
      assert.same({ 0, 0 }, count_on_silent(partitions, 3, 1))
      assert.same({ partitions, 0 }, count_on_silent(partitions, 4, 1))
      assert.same({ 0, partitions // 4 }, count_on_silent(partitions, 1, 4))
    end
  end)
end)

describe("the fleet settings", function()
  it("bind a policy that knows nothing of them", function()
    local c = edit(fleet("a1 a2 b1 b2", { { name = "t", partitions = 16, replicas = 2 } }, { site_tag = "zone" }),
      function(state)
        for _, m in ipairs(state.members) do
          m.tags.zone = m.id:sub(2)
        end
      end)
    local policy = veena.policy{ source = 'return { place = require("engine").place }' }
    assert.equal(0, veena.score((veena.settle({ placement = policy }, c)), { site_tag = "zone" }).site_violations)
  end)
end)

describe("a drain", function()
  local function with_member(c, id, fields)
    return edit(c, function(state)
      for _, m in ipairs(state.members) do
        for name, value in pairs(m.id == id and fields or {}) do
          m[name] = value
        end
      end
    end)
  end
  local rebalance = veena.shipped("rebalance")
  local c = place(fleet("a1 a2 b1 c1", { { name = "t", partitions = 12, replicas = 3 } })):after{ draining = { "a1" } }
  local now = math.floor(c.now)

  it("waits for its rack's other member while that is in maintenance, for an hour at most", function()
    local away = with_member(c:with{ members = { { id = "b2", tags = { rack = "b" } } } }, "a2",
      { placeable = false, maintenance = { reason = "upgrade", since = now, ["until"] = now + 86400 } })
    local r = veena.try(rebalance, away)
    assert.same({}, r.intents)
    assert.matches("^waiting: a2 is in maintenance; the drain waits for at most 3600 s", r.reason)
    assert.equal("b2", veena.try(rebalance, away:after{ seconds = 3601 }).intents[1].to)
  end)

  it("waits for a new broker's first report, for 75 seconds at most", function()
    local reported = edit(c, function(state)
      for _, m in ipairs(state.members) do
        m.stats = { bytes = 0, capacity = GB }
      end
      table.insert(state.members, { id = "a3", tags = { rack = "a" }, features = { "load" }, status_since = now })
    end)
    local r = veena.try(rebalance, reported)
    assert.same({}, r.intents)
    assert.matches("^waiting: a3 has yet to send its first load report", r.reason)
    assert.equal("a2", veena.try(rebalance, reported:after{ seconds = 76 }).intents[1].to)
  end)
end)

describe("rules together", function()
  it("keep topics apart within each pool", function()
    local members, topics = {}, {}
    for i = 1, 8 do
      members[i] = { id = "m" .. i, tags = { pool = i <= 4 and "x" or "y" } }
    end
    for i, name in ipairs{ "one", "two", "three" } do
      topics[i] = { name = name, partitions = 6, replicas = 2, labels = { pool = i < 3 and "x" or "y" } }
    end
    local final, report = settle({ layout = layout(nil, { keep_apart = { { "one", "two", "three" } } }) },
      veena.cluster{ members = members, topics = topics, settings = { pool_tag = "pool" } })
    assert.same({ 0, 0, {} }, { report.after.unplaced, report.after.under_replicated, report.after.violations })
    assert.same({ m5 = 3, m6 = 3, m7 = 3, m8 = 3 }, final:holders("three"))
    for id in pairs(final:holders("one")) do
      assert.is_nil(final:holders("two")[id])
    end
  end)

  it("even out two metrics within each of uneven racks", function()
    math.randomseed(1)
    local c = edit(place(fleet("a1 a2 a3 a4 b1 b2 b3 b4 c1 c2 c3", { { name = "t", partitions = 108, replicas = 3 } })),
      function(state)
        for _, a in ipairs(state.assignments) do
          a.stats = { bytes = math.random(20) * GB, cpu = math.random(10) * (a.owner_id == "a1" and 6 or 1) }
        end
      end)
    local brokers = veena.brokers((settle({ rebalance = veena.shipped("rebalance", { extra_metrics = "cpu" }) }, c)))
    for rack, size in pairs{ a = 4, b = 4, c = 3 } do
      for _, metric in ipairs{ "bytes", "cpu" } do
        local least, most = math.huge, 0
        for i = 1, size do
          least, most = math.min(least, brokers:load(rack .. i, metric)),
            math.max(most, brokers:load(rack .. i, metric))
        end
        assert(most - least <= 0.11 * most, ("%s in %s: %g to %g"):format(metric, rack, least, most))
      end
    end
  end)
end)

describe("a value in the source of a placement policy", function()
  for _, case in ipairs{ { "site_tag", '"row"', "row" }, { "weight_tag", '"size"', "size" },
    { "subsite_tags", '"row"', "row" }, { "pool_tag", '"row"', "row" }, { "max_disk", "0.4", 0.4 },
    { "leader_site", '"r1"', "r1" }, { "max_per_broker", "4", 4 },
    { "keep_apart", '{ { "a", "b" } }', { { "a", "b" } } } } do
    local name, text, value = table.unpack(case)
    it("has the effect of an override: " .. name, function()
      local members = {}
      for i = 1, 7 do
        members[i] = { id = "m" .. i, stats = { bytes = i * 10 * GB, capacity = 100 * GB },
          tags = { rack = "r" .. i % 3, row = "w" .. i // 4, size = tostring(1 + i % 2) } }
      end
      local c = veena.cluster{ members = members, topics = { { name = "a", partitions = 9, replicas = 5 },
        { name = "b", partitions = 8, replicas = 2, labels = { row = "w1" } }, { name = "c", partitions = 7 } } }
      local function outcome(placement)
        local settled = settle({ placement = placement }, c)
        return { settled:assignments("a"), settled:assignments("b"), settled:assignments("c") }
      end
      local source = veena.inspect(veena.shipped("placement")).source
        :gsub("\nreturn engine", ("\nplacement.params.%s = %s%%0"):format(name, text))
      local edited = outcome(veena.policy{ source = source })
      assert.same(outcome(veena.shipped("placement", { [name] = value })), edited)
      assert.not_same(outcome(veena.shipped("placement")), edited)
    end)
  end
end)
