-- The property checker: the shipped policies pass, and each of the wrong ones in spec/wrong is caught. F35 too: with
-- SCALE=full on 1,000 clusters.

local veena = require "veena.spec"

local FULL = os.getenv("SCALE") == "full"

local function broken(r)
  local lines = {}
  for i, f in ipairs(r.failures) do
    lines[i] = ("seed %d: %s: %s"):format(f.seed, f.property, f.message)
  end
  return table.concat(lines, "\n")
end

-- Stops the check at its first finding, before the costly shrinking.
local function first_broken(policy, property)
  return select(2, pcall(veena.check, policy, { properties = { property }, found = error })).property
end

-- Which property each of them breaks; as its first line says.
local WRONG = {
  oscillating = "twice", to_the_dead = "targets", over_budget = "budget", order_dependent = "determinism",
  unfair = "spread", label_breaking = "allowed", drain_forgotten = "drained", stuck_moves = "convergence",
  waiting = "placed", careless = "answers", never_elects = "leaders", elects_the_dead = "targets",
  assumes_a_topic = "answers",
}
local TAKES_LONG = { over_budget = true, waiting = true, stuck_moves = true, never_elects = true,
  elects_the_dead = true }

describe("the checker", function()
  it("finds nothing wrong with the shipped policies (F35) #extended", function()
    local r = veena.check({ placement = veena.policy("policies/placement.lua"),
      rebalance = veena.policy("policies/rebalance.lua"), liveness = veena.policy("policies/liveness.lua"),
      drain = veena.policy("policies/drain.lua") }, { clusters = FULL and 1000 or 40 })
    assert(r.ok, broken(r))
  end)

  it("accepts the shipped failover and the example admission", function()
    local r = veena.check({ veena.shipped("failover"), veena.policy("contrib/policies/admission/admission.lua") },
      { clusters = FULL and 200 or 25 })
    assert(r.ok, broken(r))
  end)

  it("accepts uneven leaderships while a dead member has replicas #extended", function()
    local r = veena.check({ veena.shipped("rebalance") }, { seed = 559, clusters = 1 })
    assert(r.ok, broken(r))
  end)

  it("stops at the first broken property, unless all are wanted", function()
    local rotate = veena.policy{ source = [[return { plan = function(c)
      local members, moves = c:members(), {}
      for i, m in ipairs(members) do
        for a in c:owned(m.id) do
          moves[#moves + 1] = { topic = a.topic, partition = a.partition, to = members[i % #members + 1].id }
        end
      end
      return moves
    end }]] }
    local found
    local r = veena.check(rotate, { found = function(failure) found = failure end })
    assert.same({ 1, found.property, found.seed }, { #r.failures, r.failures[1].property, r.ran })
    r = veena.check(rotate, { all = true, clusters = 10 })
    assert.equal(10, r.ran)
    assert(#r.failures > 1)
  end)

  for property, goals in pairs{ racks = { "replicas" }, replicas = { "sites" }, leadership = { "sites", "replicas" },
    topics = { "replicas" } } do
    it("catches a rebalance that ignores " .. property .. (property == "topics" and " #extended" or ""), function()
      local rebalance = veena.shipped("rebalance", { goals = { "constraints", table.unpack(goals) } })
      assert.equal(property, first_broken(rebalance, property))
    end)
  end

  it("catches a placement that always starts at the first member #extended", function()
    assert.equal("creates", first_broken(veena.shipped("placement", { start = "first" }), "creates"))
  end)

  it("catches a transfer on a degraded partition", function()
    assert.equal("degraded", first_broken(veena.policy("spec/wrong/eager_transfers.lua"), "degraded"))
  end)

  it("catches a liveness rule that fails for a clean stop, on members that a module selects", function()
    local policy = veena.policy{ lib = { fleet = 'return function(_, m) return m.tags.spot == "yes" end' },
      source = [[--!veena 2
      return require("shipped.liveness").with{ name = "reboot", applies = require "lib.fleet",
        decide = function(_, _, e) return e.stopped and e.stopped_s < 600 and { dead = false } end }]] }
    assert.equal("answers", first_broken(policy, "answers"))
  end)

  it("elects many leaders in one call, each in view of the others", function()
    local assignments = {}
    for p = 0, 3 do
      assignments[p + 1] = { topic = "t", partition = p, owner_id = "a",
        replicas = { { id = "a" }, { id = "b" }, { id = "c" } } }
    end
    local c = veena.cluster{ members = { "a", "b", "c" }, topics = { { name = "t", partitions = 4, replicas = 3 } },
      assignments = assignments }:after{ seconds = 60, silent = { "a" } }:after{ dead = { "a" } }
    local leaders = {}
    local result = veena.try(veena.shipped("failover"), c, { assignments = { "t/0", "t/1", "t/2" } })
    for i, intent in ipairs(result.intents) do
      leaders[i] = intent.leader
    end
    assert.same({ "b", "c", "b" }, leaders)
  end)

  it("finds no fault of the shipped rebalance with realistic brokers #extended", function()
    local r = veena.check(veena.shipped("rebalance"), { properties = { "disks", "rest", "goals" },
      clusters = FULL and 100 or 2 })
    assert(r.ok, broken(r))
  end)

  for property, name in pairs{ goals = "undoing", rest = "nervous" } do
    it("catches a rebalance that is " .. name .. (name == "undoing" and " #extended" or ""), function()
      assert.equal(property, first_broken(veena.policy("spec/wrong/" .. name .. ".lua"), property))
    end)
  end

  it("has the brokers report the metrics that a layout names", function()
    local layout = veena.policy{ source = [[--!veena 2
      return { params = { leader_metric = "in_rate" }, check = { metrics = { "heat" } },
        goals = function() return {} end }]] }
    local witness = veena.policy{ source = [[--!veena 2
      return { plan = function(c)
        local stats = c:assignments("t001")[1].stats or {}
        if stats.bytes then
          error(("in_rate: %s, heat: %s"):format(type(stats.in_rate), type(stats.heat)))
        end
        return {}
      end }]] }
    local r = veena.check({ layout = layout, rebalance = witness }, { properties = { "disks" }, clusters = 1 })
    assert.matches("in_rate: number, heat: number", broken(r))
  end)

  it("only warns about a policy that ignores disks, unless it is strict", function()
    local blind = veena.policy{ source = [[--!veena 2
      return { plan = function(c)
        return require("engine").plan(c, { goals = { "constraints", "sites", "replicas" } })
      end }]] }
    local failure = veena.check(blind, { properties = { "disks" } }).failures[1]
    assert.matches("fills m%d+ to %d+%%", failure.message)
    local r = veena.check(blind, { seed = failure.seed, clusters = 1 })
    assert.is_true(r.ok)
    assert.matches("^disks, seed %d+: the move of", r.warnings[1])
    assert.same({ failure }, veena.check(blind, { seed = failure.seed, clusters = 1, strict = true }).failures)
  end)

  for name, property in pairs(WRONG) do
    it("catches what is " .. name:gsub("_", " ") .. (TAKES_LONG[name] and " #extended" or ""), function()
      local r = veena.check(veena.policy("spec/wrong/" .. name .. ".lua"),
        { clusters = 200, properties = { property } })
      assert(#r.failures == 1, name .. " passed")
      local f = r.failures[1]
      assert.equal(property, f.property)
      -- The seed plays it again, and what is told fits a screen.
      local again = veena.check(veena.policy("spec/wrong/" .. name .. ".lua"),
        { seed = f.seed, clusters = 1, properties = { property } })
      assert.same(f, again.failures[1])
      assert(select(2, f.message:gsub("\n", "")) < 24, f.message)
    end)
  end
end)
