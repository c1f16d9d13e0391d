-- How far a mistake in a policy reaches: errors in hooks, wrong fields, and the choice of the engine.

local veena = require "veena.spec"

local REBALANCE = veena.shipped("rebalance")

-- The layout runs as it does on a leader, where an error in a hook does not fail the call.
local function layout(fields, more_goals)
  local source = '--!veena 2\nreturn require("shipped.layout").with({ name = "mine", %s }%s)'
  return veena.policy{ source = source:format(fields, more_goals and ", " .. more_goals or ""), name = "layout.lua",
    tolerates_errors = true }
end

local function build_cluster()
  local members = {}
  for id in ("a1 a2 b1 b2 c1 c2"):gmatch("%S+") do
    table.insert(members, { id = id, tags = { rack = id:sub(1, 1) } })
  end
  local topics = { { name = "good", partitions = 12, replicas = 3 }, { name = "bad", partitions = 6, replicas = 3 } }
  return select(2, veena.simulate({}, veena.cluster{ members = members, topics = topics }))
end

local BASE = build_cluster()

describe("an error in a hook", function()
  for hook, body in pairs{
    forbids = "assert(p.topic ~= 'bad', 'typo') return false",
    cost = "assert(p.topic ~= 'bad', 'typo') return 0",
    together = "assert(p.topic ~= 'bad', 'typo')",
    applies = "return assert(p.name ~= 'bad', 'typo') end, forbids = function() return false",
  } do
    local policies = { layout = layout(("%s = function(_, p) %s end"):format(hook, body)) }
    local message = ("the goal mine: %s failed for bad.*layout.lua:2: typo"):format(hook)

    it("moves nothing, and is reported: " .. hook, function()
      local report = veena.simulate(policies, BASE)
      assert.same({ {}, 0 }, { report.moves, report.leader_changes })
      assert.matches("^blocked: " .. message, report.reason)
      assert.same({ "mine", 6 }, { report.after.violations[1].goal, report.after.violations[1].partitions })
    end)

    it("holds up the drain of that topic only: " .. hook, function()
      local report, final = veena.simulate(policies, BASE, { drain = { "a1" } })
      assert.is_nil(final:holders("good").a1)
      assert.same(BASE:holders("bad"), final:holders("bad"))
      assert.matches(message, report.reason)
    end)

    it("prevents no election: " .. hook, function()
      local report, final = veena.simulate(policies, BASE, { fail = { "a1" } })
      assert.same({ 0, 0 }, { report.after.offline, final:counts("a1").leads })
    end)
  end

  for hook, result in pairs{ forbids = "false", cost = "0" } do
    it("for one member leaves the others to choose from: " .. hook, function()
      local policy = layout(("%s = function(_, _, m) assert(m.id ~= 'a2') return %s end"):format(hook, result))
      local c = BASE:with{ topics = { { name = "new", partitions = 6, replicas = 3 } } }
      local r = veena.try(policy, c, { topic = "new" })
      local holders = c:apply(r.intents):holders("new")
      assert.same({ 6, nil }, { holders.a1, holders.a2 })
      assert.matches("the goal mine: " .. hook .. " failed for new/%d on a2", r.warnings[1])

      local _, final = veena.simulate({ layout = policy }, BASE, { drain = { "a1" } })
      assert.same({ 0, BASE:counts("a2").replicas }, { final:counts("a1").replicas, final:counts("a2").replicas })
    end)

    it("for the only target of a repair is listed for each partition: " .. hook, function()
      local policy = layout(("%s = function(_, _, m) assert(m.id ~= 'c') return %s end"):format(hook, result))
      local c = veena.cluster{ members = { "a", "b", "c" }, topics = { { name = "t", partitions = 4, replicas = 3 } } }
      local after = veena.simulate({ layout = policy }, c).after
      assert.equal(4, after.violations[1].partitions)
      assert.matches(hook .. " failed for t/%d on c", after.violations[1].example)
    end)

    it("for replicas prevents no transfer of leadership: " .. hook, function()
      local policy = layout(hook .. " = function() error 'typo' end",
        "{ name = 'lead', leader_cost = function(_, _, m) return m.id == 'a1' and 1 or 0 end }")
      local report, final = veena.simulate({ layout = policy }, BASE)
      assert.same({ {}, 0 }, { report.moves, final:counts("a1").leads })
    end)
  end

  it("for a large topic does not use up the work of a drain", function()
    local members, assignments = { { id = "old", draining = true } }, {}
    local topics = { { name = "bad", partitions = 1000 }, { name = "good", partitions = 40 } }
    for i = 1, 100 do
      table.insert(members, "m" .. i)
    end
    for _, topic in ipairs(topics) do
      for number = 0, topic.partitions - 1 do
        table.insert(assignments, { topic = topic.name, partition = number, owner_id = "old" })
      end
    end
    local c = veena.cluster{ members = members, topics = topics, assignments = assignments }
    local policy = layout "forbids = function(_, p) return not assert(p.topic == 'good') end"
    for _ = 1, 5 do
      local intents = veena.try(policy, c, {}).intents
      assert.same({ #veena.try(REBALANCE, c).intents, "good" }, { #intents, intents[1].topic })
      c = c:apply(intents):after{ complete = true }
    end
  end)

  it("in `accepts` lets the other topics balance", function()
    local policy = layout "accepts = function(_, p) return assert(p.topic ~= 'bad') end"
    local _, final = veena.simulate({ layout = policy }, BASE, { add = 1, tags = { rack = "a" } })
    assert.same(BASE:holders("bad"), final:holders("bad"))
    assert.equal(6, final:counts("a1").replicas)
  end)

  it("leaves an election to the other goals", function()
    local a = BASE:assignment("bad", 0)
    local c = BASE:after{ dead = { a.owner_id }, seconds = 60 }
    for _, replica in ipairs(a.replicas) do
      if replica.id ~= a.owner_id then
        local policy = layout(("leader_cost = function(_, _, m) assert(m.id ~= %q) return 0 end"):format(replica.id),
          ("{ name = 'next', leader_cost = function(_, _, m) return m.id == %q and 0 or 1 end }"):format(replica.id))
        local intents = veena.try(policy, c, { assignment = "bad/0" }).intents
        assert.equal(replica.id, c:apply(intents):assignment("bad", 0).owner_id)
      end
    end
  end)

  it("ends the run if it is in `prepare`, or exhausts the budget", function()
    for fields, expected in pairs{
      ["prepare = function() error 'typo' end, forbids = function() return false end"] = "typo",
      ["forbids = function() while true do end end"] = "budget",
    } do
      local ok, fault = pcall(veena.try, layout(fields), BASE, {})
      assert.is_false(ok)
      assert.matches(expected, fault.message)
    end
  end)
end)

describe("a member", function()
  local function list_warnings(statement)
    local policy = layout(("forbids = function(plan, p, m) %s return false end"):format(statement))
    return veena.try(policy, BASE, {}).warnings
  end

  it("has every field of its record in a goal", function()
    local c = BASE:after{ dead = { "a1" }, draining = { "b1" }, seconds = 60 }
    local r = veena.try(layout[[forbids = function() return false end, prepare = function(plan)
      for _, m in ipairs(plan.members) do
        for name, value in pairs(plan.cluster:member(m.id)) do
          assert(type(m[name]) == type(value) and (type(value) == "table" or m[name] == value), name)
        end
      end
      print "compared"
    end]], c, {})
    assert.same({ "compared", {} }, { r.logs[1], r.warnings })
    local m = c:member("b1")
    assert.same({ true, false, "b", "" }, { m.alive, m.eligible, m.site, m.pool })
  end)

  for statement, expected in pairs{
    ["local _ = m.rack"] = "layout.lua:2: a member has no field 'rack'; did you mean 'tags.rack'?",
    ["local _ = m.replica"] = "layout.lua:2: a member has no field 'replica'; did you mean 'replicas'?",
    ["local _ = m.temperature"] = "layout.lua:2: a member has no field 'temperature'",
    ["local _ = p.lables"] = "layout.lua:2: a partition has no field 'lables'; did you mean 'labels'?",
    ["m.weight = 2"] = "the goal mine: forbids writes the member's field 'weight', which belongs to the engine; "
      .. "use a table of your own",
  } do
    it("causes a warning in a trial: " .. statement, function()
      assert.same({ expected }, list_warnings(statement))
    end)
  end

  it("has no field `disk` that would hide a mistake for the tag", function()
    local c = veena.cluster{
      members = { { id = "a", tags = { disk = "ssd" }, stats = { bytes = 10, capacity = 100 } } },
      topics = { { name = "t", partitions = 1 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a", stats = { bytes = 10 } } } }
    local r = veena.try(layout "forbids = function(_, _, m) return m.disk == 'hdd' end", c, {})
    assert.matches("did you mean 'tags.disk'", r.warnings[1])
  end)

  it("causes none for a field that is merely unset, or for the documented methods", function()
    assert.same({}, list_warnings[[local _ = { m.fault, m.maintenance, m.capacity, p.stats, plan:count(m, p.topic),
      plan:leads(m, p.topic), plan:partition("good", 0), plan:permits(p.topic, m) }]])
  end)

  it("causes the same warning in another policy", function()
    local policy = veena.policy{ source = "--!veena 2\nreturn { finished = function(_, m) return m.drainng == 1 end }" }
    assert.matches("did you mean 'draining'", veena.try(policy, BASE, { member = "a1" }).warnings[1])
  end)
end)
