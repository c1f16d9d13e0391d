-- What all hooks of goals and rules share: how they read the cluster, and that a preference holds up no repair.

local veena = require "veena.spec" -- It makes its other modules available.
local advice = require "veena.spec.advice"

local API = "--!veena 2\n"

local function extend(kind, body, prelude)
  return veena.policy{ tolerates_errors = true, source = API .. (prelude or "") ..
    (' return require("shipped.%s").with{ name = "own", %s }'):format(kind, body) }
end

-- Each of six brokers has as many replicas. `lost` partitions lack one.
local function describe_fleet(partitions, lost)
  local d = { members = {}, assignments = {}, topics = { { name = "t", partitions = partitions, replicas = 3 } } }
  for i = 1, 6 do
    d.members[i] = { id = "b" .. i, tags = { disk = i == 1 and "hdd" or "ssd" } }
  end
  for p = 0, partitions - 1 do
    local ids = { "b" .. p % 6 + 1, "b" .. (p + 1) % 6 + 1, p >= (lost or 0) and "b" .. (p + 2) % 6 + 1 or nil }
    d.assignments[p + 1] = { topic = "t", partition = p, owner_id = ids[1], replicas = ids }
  end
  return d
end

local function plan(policies, c)
  return veena.try(policies.rebalance or veena.shipped("rebalance"), c, { layout = policies.layout })
end

local function list_codes(warnings)
  local codes = {}
  for i, warning in ipairs(warnings or {}) do
    codes[i] = warning.code
  end
  return codes
end

describe("a preference", function()
  local BODIES = {
    ["raises an error"] = "return nil + 1",
    ["returns nonsense"] = 'return "high"',
    ["takes millions of instructions"] = "for _ = 1, 4000000 do end return 1",
    ["never returns"] = "while true do end",
    ["never stops reading the cluster"] = 'while true do plan.cluster:assignments("t") end',
  }
  for name, body in pairs(BODIES) do
    for kind, hook in pairs{ layout = "cost", rebalance = 'causes = { "repair" }, urgency' } do
      it(("holds up no repair if its %s %s"):format(hook:match("%w+$"), name), function()
        local policies = { [kind] = extend(kind, ("%s = function(plan) %s end"):format(hook, body)) }
        local r = plan(policies, veena.cluster(describe_fleet(12, 6)))
        assert.equal(6, #r.intents)
        assert.same({ "hook_failed" }, list_codes(r.warning_details))
      end)
    end
  end

  it("that is slow but works starts the same repairs in one pass as a quick one", function()
    local function plan_with(loops)
      local cost = ("cost = function(_, _, m) for _ = 1, %d do end return 9 - m.id:sub(2) end"):format(loops)
      return plan({ layout = extend("layout", cost) }, veena.cluster(describe_fleet(24, 8)))
    end
    local slow = plan_with(150000)
    assert.same(plan_with(1).intents, slow.intents)
    assert.same({}, list_codes(slow.warning_details))
  end)

  it("holds up no repair beside a drain, for whichever partitions it never returns", function()
    for _, condition in ipairs{ "true", "p.partition >= 3" } do
      local layout = extend("layout", ("cost = function(_, p) while %s do end return 0 end"):format(condition))
      local r = plan({ layout = layout }, veena.cluster(describe_fleet(24, 3)):after{ draining = { "b5" } })
      assert.equal(3, #r.intents)
      assert.same({ "hook_failed" }, list_codes(r.warning_details))
    end
  end)

  it("holds up no repair if an urgency never returns for a drain", function()
    local c = veena.cluster(describe_fleet(24, 3)):after{ draining = { "b5" } }
    for _, causes in ipairs{ '"repair", "drain"', '"drain"' } do
      local rule = ("causes = { %s }, urgency = function() while true do end end"):format(causes)
      local rebalance = extend("rebalance", rule)
      assert.equal(3, #plan({ rebalance = rebalance }, c).intents)
    end
  end)

  it("holds up no repair beside a drain while a rule holds other repairs", function()
    local policies = { layout = extend("layout", "cost = function() while true do end end"),
      rebalance = extend("rebalance", 'causes = { "repair" }, may_start = function(plan) return #plan.moves < 1 end') }
    assert.equal(1, #plan(policies, veena.cluster(describe_fleet(24, 3)):after{ draining = { "b5" } }).intents)
  end)

  it("that is too slow for the repairs still lets a drain go on", function()
    local policies = { layout = extend("layout", "cost = function() for _ = 1, 700000 do end return 0 end"),
      rebalance = extend("rebalance", 'causes = { "repair" }, may_start = function() return false end') }
    local r = plan(policies, veena.cluster(describe_fleet(24, 2)):after{ draining = { "b5" } })
    assert.same({ "b5", "hook_failed" }, { r.intents[1].from, r.warning_details[1].code })
  end)

  it("still chooses the target of a repair among the members for which it works", function()
    local layout = extend("layout", 'cost = function(_, _, m) assert(m.id ~= "b6") return m.id == "b4" and 0 or 1 end')
    assert.equal("b4", plan({ layout = layout }, veena.cluster(describe_fleet(12, 1))).intents[1].to)
  end)

  it("that fails still holds a drain, and a `forbids` that fails a repair", function()
    local c = veena.cluster(describe_fleet(12)):after{ draining = { "b1" } }
    assert.same({}, plan({ layout = extend("layout", "cost = function() return nil + 1 end") }, c).intents)
    c = veena.cluster(describe_fleet(12, 6))
    assert.same({}, plan({ layout = extend("layout", "forbids = function() return nil + 1 end") }, c).intents)
  end)
end)

describe("every hook", function()
  local SHOW = [[local function show(plan, m)
    print(os.date("!%Y", plan.now), plan.params.limit, m.id, m.replicas, m.singles, m.leads) end]]
  local NOW = 1700000000.5

  local function assert_shown(logs, expected)
    assert.matches(expected, table.concat(logs, "\n"):gsub("\t", " "), 1, true)
  end

  it("of a goal reads the parameters, the time and a member's counts", function()
    local d = describe_fleet(12)
    d.now = NOW
    local layout = veena.policy{ source = API .. SHOW .. [[
      local layout = require("shipped.layout").with{ name = "own", forbids = function(plan, _, m) show(plan, m) end }
      layout.params.limit = 7
      return layout]] }
    assert_shown(plan({ layout = layout }, veena.cluster(d)).logs, "2023 7 b1 5 0 2") -- without the replica in question
  end)

  it("of a rule of the rebalance does", function()
    local d = describe_fleet(12)
    d.now = NOW
    local rebalance = extend("rebalance", [[params = { limit = 7 }, causes = { "drain" },
      may_start = function(plan, move) show(plan, move.from) return true end]], SHOW)
    local logs = plan({ rebalance = rebalance }, veena.cluster(d):after{ draining = { "b1" } }).logs
    assert_shown(logs, "2023 7 b1 6 0 2")
    assert_shown(logs, "2023 7 b1 5 0 2")
  end)

  it("of a liveness rule does, with the member's overrides", function()
    local d = describe_fleet(12)
    d.now = NOW
    local liveness = extend("liveness", "params = { limit = 1 }, overrides = { limit = 7 }, decide = show", SHOW)
    local c = veena.cluster(d):after{ seconds = 20, silent = { "b1" } }
    assert_shown(veena.try(liveness, c, { member = "b1" }).logs, "2023 7 b1 6 0 2")
  end)
end)

describe("the spelling of a rule", function()
  local PRELUDE = 'local SLOW = { "hdd", "tape" }'
  local LOOP = "for _, disk in %s(SLOW) do if m.tags.disk == disk then return true end end return false"

  local function simulate(partitions, body)
    local policies = { layout = extend("layout", ("forbids = function(_, p, m) %s end"):format(body), PRELUDE),
      rebalance = veena.shipped("rebalance") }
    local d = describe_fleet(partitions)
    d.settings = { max_moves = 128 }
    local report = veena.simulate(policies, veena.cluster(d), { add = 1, tags = { disk = "ssd" } })
    return report, advice.after_simulation(policies, report)
  end

  it("changes no move, and gets a note if it is slow on this cluster", function()
    local quick, warnings = simulate(720, LOOP:format("ipairs"))
    assert.same({}, warnings)
    for body, remedy in pairs{
      [LOOP:format("pairs")] = "calls pairs; loop over a list with ipairs",
      ['return tostring(m.tags.disk) == "hdd"'] = "calls tostring",
      ["return ({ hdd = true })[m.tags.disk] == true"] = "create the table outside the hook",
    } do
      local slow, notes = simulate(720, body)
      assert.same({ #quick.moves, quick.leader_changes }, { #slow.moves, slow.leader_changes })
      assert.same({ "slow_rule" }, list_codes(notes))
      assert.matches(remedy, notes[1].message, 1, true)
      assert.is_true(notes[1].advisory)
    end
  end)

  it("gets no note on a small cluster, or if the rule needs each partition", function()
    assert.same({}, select(2, simulate(120, LOOP:format("pairs"))))
    assert.same({}, select(2, simulate(720, 'return p.partition >= 0 and m.tags.disk == "hdd"')))
  end)
end)

it("a private method of the view gets the warning of a private module", function()
  local warnings = advice.warnings(veena.policy{ name = "rebalance.lua",
    source = API .. "return { plan = function(cluster) cluster:engine_refusal() return {} end }" })
  assert.same({ "private_module" }, list_codes(warnings))
  assert.matches("rebalance.lua:2: cluster:engine_refusal is private", warnings[1].message, 1, true)
end)
