-- A test cluster repeats a final plan instead of running the policy, and that never changes a result. Each story runs
-- with and without the kit's shortcuts, and every turn of the controllers must be the same.
--
-- REST_SEEDS=FIRST-LAST selects the random stories.

local veena = require "veena.spec" -- It provides the next two.

local controller = require "veena.spec.controller"
local dice = require "veena.spec.dice"

local FIRST, LAST = (os.getenv("REST_SEEDS") or "1-4"):match("^(%d+)%-(%d+)$")
local NOW = 1700000000
local GB = 1e9

---@class RestStory
---@field fleet table
---@field policies? table<string, userdata>
---@field play fun(t: veena.Timeline)

---Returns three members, and a topic with a partition for each word. Its letters name the replicas, the leader first.
---@type fun(placements: string, fields: table?): table
local function describe_fleet(placements, fields)
  local fleet = { now = NOW, members = { { id = "a" }, { id = "b" }, { id = "c" } }, assignments = {} }
  for word in placements:gmatch("%a+") do
    local assignment = { topic = "t", partition = #fleet.assignments, leader = word:sub(1, 1), replicas = {} }
    for id in word:gmatch(".") do
      table.insert(assignment.replicas, id)
    end
    for name, value in pairs(fields or {}) do
      assignment[name] = value
    end
    table.insert(fleet.assignments, assignment)
  end
  fleet.topics = { { name = "t", partitions = #fleet.assignments, replicas = #fleet.assignments[1].replicas } }
  if fleet.topics[1].replicas == 1 then
    fleet.topics[1].replicas = nil
    for _, assignment in ipairs(fleet.assignments) do
      assignment.replicas = nil
    end
  end
  return fleet
end

local EVEN = "ab bc ca ac ba cb"
local UNEVEN = "ab ba ab ba ab ba"

---@type fun(params: table): table<string, userdata>
local function rebalance_with(params)
  return { rebalance = veena.shipped("rebalance", params) }
end

---@type fun(kind: string, body: string): table<string, userdata>
local function own_policy(kind, body)
  local source = ('--!veena 2\nlocal shipped = require "shipped.%s"\n%s'):format(kind, body)
  return { [kind] = veena.policy{ name = kind .. ".lua", source = source } }
end

---Returns all that a spec can see of the story, and the number of repeated plans.
---@type fun(story: RestStory, takes_shortcuts: boolean): table, integer
local function record(story, takes_shortcuts)
  local c = veena.cluster(story.fleet)
  if not takes_shortcuts then
    controller.disable_shortcuts(c)
  end
  local t = veena.timeline(story.policies, c)
  local turns = {}
  local repeats = 0
  function t.run.observe(turn)
    if turn.is_repeated then
      repeats = repeats + 1
    end
    turn.is_repeated = false
    table.insert(turns, turn)
  end
  story.play(t)
  return { turns = turns, report = t.report, cluster = veena.json(veena.describe(t.cluster)) }, repeats
end

---Returns the report, and the number of repeated plans.
---@type fun(story: RestStory): table, integer
local function compare(story)
  local expected, none = record(story, false)
  local actual, repeats = record(story, true)
  assert.equal(0, none)
  for i, turn in ipairs(expected.turns) do
    assert.same(turn, actual.turns[i], "turn " .. i)
  end
  assert.same(expected, actual)
  return actual.report, repeats
end

---@type fun(seconds: number): fun(t: veena.Timeline)
local function wait(seconds)
  return function(t) t:advance(seconds) end
end

describe("a timeline at rest", function()
  it("runs one plan, and counts every pass", function()
    local report, repeats = compare{ fleet = describe_fleet(EVEN), play = wait(300) }
    assert.same({ 30, 29, "balanced" }, { report.passes, repeats, report.reason })
  end)

  it("balances when cooldown_s has passed", function()
    for _, placements in ipairs{ UNEVEN, "a a a a b b" } do
      local report, repeats = compare{ fleet = describe_fleet(placements, { moved_at = NOW }),
        policies = rebalance_with{ cooldown_s = 250 }, play = wait(500) }
      assert.is_true(#report.moves > 0 and repeats > 0)
    end
  end)

  it("names another blocked partition in each pass, if the seed chooses it", function()
    local fleet = describe_fleet(("ab ba "):rep(10), { pinned = true })
    for i, rack in ipairs{ "r1", "r1", "r2" } do
      fleet.members[i].tags = { rack = rack }
    end
    assert.equal("blocked", compare{ fleet = fleet, play = wait(100) }.state)
  end)

  it("rebuilds when replace_dead_after_s has passed", function()
    for _, fault in ipairs{ "silence", "stop" } do
      local report, repeats = compare{ fleet = describe_fleet(EVEN),
        policies = rebalance_with{ replace_dead_after_s = 200, leaders = "off" },
        play = function(t) t[fault](t:advance(30), "c"):advance(300) end }
      assert.is_true(#report.moves == 4 and repeats > 0)
    end
  end)

  it("replaces a replica that has stalled for that long", function()
    local fleet = describe_fleet(EVEN)
    fleet.assignments[1].replicas[2] = { id = "b", in_sync = false, stalled_s = 400 }
    local report = compare{ fleet = fleet, policies = rebalance_with{ replace_dead_after_s = 500 }, play = wait(200) }
    assert.matches("no progress", report.moves[1].reason)
  end)

  it("evens out topics when the moves have settled", function()
    local fleet = { now = NOW, members = { "a", "b" }, topics = {}, assignments = {} }
    for _, id in ipairs(fleet.members) do
      table.insert(fleet.topics, { name = id, partitions = 4 })
      for number = 0, 3 do
        table.insert(fleet.assignments, { topic = id, partition = number, leader = id, moved_at = NOW })
      end
    end
    local report, repeats = compare{ fleet = fleet, play = wait(1000) }
    assert.is_true(#report.moves > 0 and repeats > 0)
  end)

  it("narrows the tolerance when the averages of a new Raft leader have aged", function()
    local fleet = describe_fleet("ab ab ba ba bc bc cb cb ca ca ac ac", { stats = { cpu = 10 } })
    fleet.assignments[1].stats = { cpu = 17 }
    fleet.assignments[2].stats = { cpu = 17 }
    fleet.leader_for_s = 100
    for _, m in ipairs(fleet.members) do
      m.stats = { cpu = 1 }
      m.ledger = { reports = 1 }
    end
    local report = compare{ fleet = fleet, policies = rebalance_with{ metric = "cpu" }, play = wait(1200) }
    assert.is_true(#report.moves > 0)
  end)

  it("uses a member whose maintenance has ended", function()
    local fleet = describe_fleet(UNEVEN)
    fleet.members[3].maintenance = { ["until"] = NOW + 150 }
    local report, repeats = compare{ fleet = fleet, play = wait(400) }
    assert.is_true(#report.moves > 0 and repeats > 0)
  end)

  it("drains when it has waited long enough for a target in maintenance", function()
    local fleet = describe_fleet(UNEVEN)
    fleet.members[3].maintenance = { since = NOW - 3500, ["until"] = NOW + 86400 }
    fleet.members[4] = { id = "d" }
    local report = compare{ fleet = fleet, play = function(t) t:drain("a"):advance(300) end }
    assert.is_true(#report.moves > 0)
  end)

  it("returns leaderships after a restart, a crash and a slow spell", function()
    for _, fault in ipairs{ "restart", "crash", "slow" } do
      local report, repeats = compare{ fleet = describe_fleet(EVEN), play = function(t)
        t[fault](t:advance(30), "a"):advance(30):recover("a"):advance(300)
      end }
      assert.is_true(report.leader_changes >= 4 and repeats > 2)
    end
  end)

  it("sees a new load, and a new member", function()
    local report, repeats = compare{ fleet = describe_fleet(EVEN, { stats = { bytes = GB } }), play = function(t)
      t:advance(50):set_load("t", 0, { bytes = 3 * GB }):advance(200):with{ members = { "d" } }:advance(100)
    end }
    assert.is_true(#report.moves > 0 and repeats > 0)
  end)

  it("runs every pass of a policy that can read the clock", function()
    local late = NOW + 100
    local wrapper = [[return { plan = function(cluster)
      if os.time() >= %d then return { { topic = "t", partition = 0, from = "b", to = "c" } } end
      return shipped.plan(cluster)
    end }]]
    local forbids = 'return shipped.with{ name = "late", forbids = function(plan, p, m) '
      .. 'return m.id == "a" and plan.now >= %d end }'
    local window = 'return shipped.with{ name = "window", may_start = function(plan) return plan.now >= %d end }'
    for _, story in ipairs{
      { fleet = describe_fleet(EVEN), policies = own_policy("rebalance", wrapper:format(late)), play = wait(110) },
      { fleet = describe_fleet(EVEN), policies = own_policy("layout", forbids:format(late)), play = wait(110) },
      { fleet = describe_fleet(UNEVEN), policies = own_policy("rebalance", window:format(late)), play = wait(110) },
    } do
      local report, repeats = compare(story)
      assert.is_true(#report.moves > 0 and repeats == 0)
    end
  end)

  it("runs every pass for workers, which the core delays by timers of its own", function()
    local fleet = { now = NOW, members = { { id = "w1", kind = "worker" }, { id = "w2", kind = "worker" } },
      topics = { { name = "t", partitions = 4 } } }
    local report, repeats = compare{ fleet = fleet, play = function(t)
      t:advance(30):crash("w1"):advance(30):crash("w1"):advance(300)
    end }
    assert.is_true(#report.moves > 0 and repeats == 0)
  end)

  it("runs the plan of other policies on the same cluster", function()
    local leader = require "veena.spec.leader"
    local t = veena.timeline(rebalance_with{ leaders = "off" }, veena.cluster(describe_fleet("ab ac bc ab ac bc")))
    assert.equal(0, t:advance(50).report.leader_changes)
    assert.is_true(leader.new({}, t.cluster):turn{ plans = true }.leader_changes > 0)
  end)

  for seed = tonumber(FIRST), tonumber(LAST) do
    it("is the same between random events, seed " .. seed, function()
      local random = dice.new(seed)
      local fleet = describe_fleet(EVEN .. " " .. UNEVEN, { moved_at = NOW - random:roll(300) })
      fleet.members[4] = { id = "d" }
      fleet.leader_for_s = random:pick{ 0, 86400 }
      for _, assignment in ipairs(fleet.assignments) do
        assignment.stats = { bytes = random:fraction() ^ 3 * GB }
      end
      local policies = rebalance_with{ cooldown_s = random:pick{ 0, 200 }, replace_dead_after_s = random:pick{ 0, 90 },
        leaders = random:pick{ "balanced", "preferred", "off" } }
      compare{ fleet = fleet, policies = policies, play = function(t)
        local events = dice.new(seed)
        for _ = 1, 3 do
          local id = events:pick{ "a", "b", "c", "d" }
          local fault = events:pick{ "silence", "slow", "stall", "crash", "stop", "restart", "drain" }
          t[fault](t, id):advance(events:pick{ 5, 120 }):recover(id):advance(events:pick{ 30, 400 })
          t:set_load("t", events:roll(12) - 1, { bytes = events:fraction() * GB }):advance(20)
        end
      end }
    end)
  end
end)

describe("the engine", function()
  -- These run no rebalance, or pass the values on to a user's code, under which no plan is final.
  local EXEMPT = { clock = true, place = true, liveness = true, verdicts = true, exposure = true, rule_calls = true,
    steps = true }
  local READS = { "plan%.now", "plan%.seed", "cluster%.now", "cluster%.index", "cluster%.leader_for_s", "os%.time",
    "os%.date", "[.:]random%(" }

  it("reads the time and the seed only through clock.lua", function()
    local listing <close> = assert(io.popen("find policies/engine policies/rules policies/layout.lua -name \\*.lua"))
    local found = {}
    for path in listing:lines() do
      for line in io.lines(path) do
        for _, pattern in ipairs(READS) do
          if not EXEMPT[path:match("([%w_]+)%.lua$")] and not line:find("^%s*%-%-") and line:find(pattern) then
            table.insert(found, path .. ": " .. pattern)
          end
        end
      end
    end
    assert.same({ "policies/engine/read/goals.lua: cluster%.now" }, found) -- It sets plan.now.
  end)
end)
