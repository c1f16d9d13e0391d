local veena = require "veena.spec"

local GB = 1e9
local MIDNIGHT = 1700006400

local function rules(text)
  return veena.policy{ source = '--!veena 2\nreturn require("shipped.rebalance").with(' .. text .. ")" }
end

-- Draining b1 copies its two partitions of 6 GB to b2.
local function draining(fields)
  local d = { now = MIDNIGHT, members = { { id = "b1", draining = true }, { id = "b2", tags = { disk = "hdd" } } },
    topics = { { name = "t", partitions = 2 } }, assignments = {} }
  for p = 0, 1 do
    table.insert(d.assignments, { topic = "t", partition = p, owner_id = "b1", stats = { bytes = 6 * GB } })
  end
  for name, value in pairs(fields or {}) do
    d[name] = value
  end
  return veena.cluster(d)
end

local function drain_s(c, policy, options)
  local report = veena.brokers(c, options):settle{ rebalance = policy }
  assert.is_true(report.converged)
  assert.equal(0, report.aborts)
  return report.busy_s
end

local function limit_of(c, policy)
  local b = veena.brokers(c)
  b:run({ rebalance = policy }, 10)
  return b:max_copy_rate("b2")
end

describe("the setting max_copy_rate", function()
  local limited = { max_copy_rate = 10e6 }

  it("is shared by the copies into one broker", function()
    assert.near(120, drain_s(draining()), 30)
    assert.near(1200, drain_s(draining{ settings = limited }), 30)
  end)

  it("is on top of the partitions' own writes", function()
    assert.near(1200, drain_s(draining{ settings = limited }, nil, { growth = 10, keep_s = 0, copy_rate = GB }), 90)
  end)

  it("is ignored by a broker without the feature", function()
    local members = { { id = "b1", draining = true }, { id = "b2", features = { "lease" } } }
    assert.near(120, drain_s(draining{ settings = limited, members = members }), 30)
  end)

  it("times the rest of the copies that are in flight when a preview begins", function()
    local replicas = { { id = "b1", leo = 100 }, { id = "b2", coming = true, in_sync = false, leo = 40 } }
    for _, a in ipairs{ { replicas = replicas },
      { target_id = "b2", progress = { copied_bytes = 4 * GB, total_bytes = 10 * GB } } } do
      a.topic, a.partition, a.owner_id, a.stats = "t", 0, "b1", { bytes = 10 * GB }
      local c = veena.cluster{ settings = limited, members = { "b1", "b2" }, assignments = { a },
        topics = { { name = "t", partitions = 1, replicas = a.replicas and 2 or 1 } } }
      assert.near(600, veena.simulate({}, c, { brokers = {} }).busy_s, 30)
    end
  end)

  it("keeps a copy's progress when the preview replaces its leader", function()
    local function describe_member(id, bytes) return { id = id, stats = { bytes = bytes, capacity = 20 * GB } } end
    local c = veena.cluster{ settings = limited, topics = { { name = "t", partitions = 1, replicas = 2 } },
      members = { describe_member("b1", 10 * GB), describe_member("b2", 6 * GB), describe_member("b3", 10 * GB) },
      assignments = { { topic = "t", partition = 0, owner_id = "b1", stats = { bytes = 10 * GB }, replicas = {
        { id = "b1", leo = 100 }, { id = "b3", leo = 100 },
        { id = "b2", coming = true, in_sync = false, leo = 60, replaces = "b3" } } } } }
    local report, after = veena.simulate({}, c, { brokers = {}, fail = { "b1" } })
    assert.near(400, report.busy_s, 30)
    assert.near(10 * GB, after:member("b2").stats.bytes, GB / 10)
  end)

  it("slows a repair unless the partition rejects writes", function()
    local function repair_s(min_in_sync)
      return drain_s(veena.cluster{ settings = limited, members = { "b1", "b2" },
        topics = { { name = "t", partitions = 1, replicas = 2, min_in_sync = min_in_sync } },
        assignments = { { topic = "t", partition = 0, owner_id = "b1", replicas = { "b1" },
          stats = { bytes = 6 * GB } } } })
    end
    assert.near(600, repair_s(1), 30)
    assert.near(60, repair_s(2), 30)
  end)
end)

describe("a rule's copy_rate", function()
  local limited = { max_copy_rate = 50e6 }

  it("changes the rate of a running copy", function()
    local by_day = rules[[{ name = "days", copy_rate = function(plan)
      return os.date("!*t", plan.now).hour >= 6 and 1e6 or 0
    end }]]
    assert.near(1000 + 110, drain_s(draining{ now = MIDNIGHT - 1000 }, by_day), 40)
  end)

  it("replaces the setting only where it returns a number", function()
    local c = draining{ settings = limited }
    local function limit(result)
      return limit_of(c, rules(("{ name = 'r', copy_rate = function(_, m) return %s end }"):format(result)))
    end
    assert.equal(90e6, limit("m.tags.disk == 'hdd' and 90e6 or nil"))
    assert.equal(50e6, limit("m.tags.disk == 'ssd' and 90e6 or nil"))
    assert.equal(0, limit("0"))
    assert.equal(0, limit("math.huge"))
    assert.equal(3333, limit("10000 / 3"))
  end)

  it("gives way to a lower one of another rule", function()
    assert.equal(2e6, limit_of(draining(), rules[[{ name = "a", copy_rate = function() return 0 end },
      { name = "b", copy_rate = function() return 2e6 end }, { name = "c", copy_rate = function() return 3e6 end }]]))
  end)

  for _, case in ipairs{ { "error('oops')", "oops" }, { "return 20", "returned 20; expected nil, 0" },
    { "return '20MB'", "returned a string" }, { "return 0 / 0", "nan" }, { "while true do end", "too long" } } do
    it("fails a trial: " .. case[1], function()
      local policy = rules('{ name = "r", copy_rate = function() ' .. case[1] .. " end }")
      local has_run, fault = pcall(veena.try, policy, draining())
      assert.is_false(has_run)
      assert.matches("the rule r: copy_rate failed for b1: .*" .. case[2], fault.message)
    end)
  end

  it("cannot be limited to some causes", function()
    local rule = '{ name = "r", causes = { "drain" }, copy_rate = function() end }'
    assert.error_matches(function() veena.try(rules(rule), draining()) end, "`causes` of the rule r has no effect")
  end)
end)

describe("plan.recent", function()
  local function uneven(fields)
    local d = { members = { "b1", "b2", "b3" }, topics = { { name = "t", partitions = 30, replicas = 3 } },
      assignments = {} }
    for p = 0, 29 do
      table.insert(d.assignments, { topic = "t", partition = p, owner_id = "b1", replicas = { "b1", "b2", "b3" } })
    end
    for name, value in pairs(fields or {}) do
      d[name] = value
    end
    return veena.cluster(d)
  end
  local two_a_minute = rules[[{ name = "slow", causes = { "transfer" },
    may_start = function(plan) return plan.recent(60).transfers < 2 end }]]

  it("limits the transfers of every minute, and uses that limit", function()
    local t = veena.timeline({ rebalance = two_a_minute }, uneven())
    local led = { [0] = 30 }
    for second = 1, 300 do
      led[second] = t:advance(1).cluster:counts("b1").leads
      assert.is_true(led[math.max(0, second - 59)] - led[second] <= 2)
    end
    assert.equal(20, led[300])
  end)

  it("limits the bytes of an hour", function()
    local hourly = rules[[{ name = "budget", causes = { "drain" },
      may_start = function(plan, move) return plan.recent(3600).bytes + move.bytes <= 10e9 end }]]
    local b = veena.brokers(draining())
    assert.equal(6 * GB, b:run({ rebalance = hourly }, 3500).bytes)
    assert.equal(6 * GB, b:run({ rebalance = hourly }, 200).bytes)
  end)

  it("counts what a description states, and what `apply` starts", function()
    local c = uneven{ recent = { { age_s = 90, transfers = 5 }, { age_s = 30, transfers = 1 } } }
    local intents = veena.try(two_a_minute, c).intents
    assert.equal(1, #intents)
    assert.equal("held", veena.try(two_a_minute, c:apply(intents)).state)
    assert.equal(2, #veena.try(two_a_minute, c:apply(intents):after{ seconds = 60 }).intents)
  end)

  it("says how much of the period the Raft leader knows", function()
    local cautious = rules[[{ name = "known", causes = { "transfer" },
      may_start = function(plan) return false, "known for " .. plan.recent(600).known_s end }]]
    assert.matches("known for 200", veena.try(cautious, uneven{ leader_for_s = 200 }).reason)
    assert.matches("known for 600", veena.try(cautious, uneven{ leader_for_s = 9000 }).reason)
  end)

  it("refuses a period that it cannot know", function()
    local daily = rules[[{ name = "daily", causes = { "transfer" },
      may_start = function(plan) return plan.recent(86400).transfers < 9 end }]]
    local has_run, fault = pcall(veena.try, daily, uneven())
    assert.is_false(has_run)
    assert.matches("up to 3600 seconds", fault.message)
  end)
end)
