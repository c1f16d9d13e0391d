-- The test kit's shortcuts never change a result: preloaded modules, the cache of surveys, and the indexes by which a
-- tick finds the replicas that catch up. Each seed runs one story twice, with and without them.
--
-- SHORTCUT_SEEDS=FIRST-LAST selects the stories.

local veena = require "veena.spec" -- It provides the next two.

local controller = require "veena.spec.controller"
local dice = require "veena.spec.dice"

local FIRST, LAST = (os.getenv("SHORTCUT_SEEDS") or "1-14"):match("^(%d+)%-(%d+)$")
local NOW = 1700000000
local EVENTS = 6

---@type fun(kind: string, fields: string): table<string, userdata>
local function extend(kind, fields)
  local source = ('--!veena 2\nlocal calls = 0\nreturn require("shipped.%s").with{ name = "own", %s }')
  return { [kind] = veena.policy{ name = kind .. ".lua", source = source:format(kind, fields) } }
end

-- They read the clock, draw random numbers, and keep variables of their own.
local POLICIES = {
  function() return {} end,
  function()
    return { rebalance = veena.shipped("rebalance", { leaders = "preferred", replace_dead_after_s = 40 }) }
  end,
  function() return { layout = veena.shipped("layout", { max_per_broker = 4 }) } end,
  function()
    return extend("layout", "forbids = function(plan, p, m) return m.id == 'b1' and plan.now > " .. NOW + 90 .. " end")
  end,
  function()
    return extend("layout", "leader_cost = function(plan, p, m) calls = calls + 1; return calls % 7 // 6 end")
  end,
  function() return extend("rebalance", "may_start = function(plan) return plan.now // 60 % 2 == 0 end") end,
  function()
    return extend("rebalance", "may_start = function(plan) return math.random(2) + plan.cluster:random(2) > 2 end")
  end,
}

---Returns an uneven fleet, in which some replicas are not in sync, and some partitions have one too many.
---@type fun(random: table, topics: integer, partitions: integer): table
local function draw_fleet(random, topics, partitions)
  local fleet = { now = NOW, members = {}, topics = {}, assignments = {} }
  for i = 1, 6 do
    fleet.members[i] = { id = "b" .. i, tags = { rack = "r" .. i % 3 } }
  end
  for t = 1, topics do
    fleet.topics[t] = { name = "t" .. t, partitions = partitions, replicas = 1 + random:roll(2) }
    for number = 0, partitions - 1 do
      local first = random:roll(6)
      local replicas = {}
      for i = 1, fleet.topics[t].replicas + random:roll(10) // 10 do
        replicas[i] = { id = "b" .. (first + i) % 6 + 1, in_sync = i == 1 or random:roll(10) > 1 }
      end
      table.insert(fleet.assignments, { topic = "t" .. t, partition = number, leader = replicas[1].id,
        replicas = replicas, stats = { bytes = random:fraction() * 1e9 } })
    end
  end
  return fleet
end

---@type fun(t: veena.Timeline, random: table)[]
local TIMELINE_EVENTS = {
  function(t, random) t:set_load("t1", random:roll(4) - 1, { bytes = random:fraction() * 1e10 }) end,
  function(t, random) t:with{ topics = { { name = "n" .. random:roll(1000), partitions = 3, replicas = 2 } } } end,
  function(t) t:with{ topics = { { name = "t2", replicas = 4 } } } end,
  function(t, random) t:with{ members = { { id = "b7", tags = { rack = "r" .. random:roll(4) } } } } end,
}
for _, name in ipairs{ "silence", "slow", "stall", "crash", "stop", "restart", "drain", "recover" } do
  table.insert(TIMELINE_EVENTS, function(t, random) t[name](t, "b" .. random:roll(3)) end)
end

---@type fun(description: table, takes_shortcuts: boolean): table
local function new_cluster(description, takes_shortcuts)
  local c = veena.cluster(description)
  if not takes_shortcuts then
    controller.disable_shortcuts(c)
  end
  return c
end

---@type fun(c: table): table
local function describe_cluster(c)
  return veena.json(veena.describe(c))
end

---@type fun(seed: integer, takes_shortcuts: boolean): table
local function run_timeline(seed, takes_shortcuts)
  local random = dice.new(seed)
  local c = new_cluster(draw_fleet(random, 1 + random:roll(3), 6), takes_shortcuts)
  local t = veena.timeline(POLICIES[seed % #POLICIES + 1](), c)
  for _ = 1, EVENTS do
    random:pick(TIMELINE_EVENTS)(t, random)
    t:advance(random:pick{ 1, 15, 70 })
  end
  return { report = t.report, cluster = describe_cluster(t.cluster) }
end

---Above 2,000 partitions, a server's cache may show old loads. The kit's must not.
---@type fun(seed: integer, takes_shortcuts: boolean): table
local function run_large_fleet(seed, takes_shortcuts)
  local random = dice.new(seed)
  local t = veena.timeline({}, new_cluster(draw_fleet(random, 70, 30), takes_shortcuts))
  for _ = 1, 3 do
    t:advance(1):set_load("t" .. random:roll(70), 0, { bytes = 1e11 })
  end
  return { report = t:advance(1).report, cluster = describe_cluster(t.cluster) }
end

---@type fun(seed: integer, takes_shortcuts: boolean): table
local function run_brokers(seed, takes_shortcuts)
  local random = dice.new(seed)
  local c = new_cluster(draw_fleet(random, 3, 6), takes_shortcuts)
  local brokers = veena.brokers(c, { seed = seed, size_noise = 0.2, loss = 0.2, late_s = 20 })
  brokers:set("b" .. random:roll(6), { mute = true }) -- Its reports expire.
  local report = brokers:run(POLICIES[seed % #POLICIES + 1](), 400)
  return { report = report, cluster = describe_cluster(brokers.cluster) }
end

describe("the shortcuts of the test kit", function()
  ---@type fun(run: function, seed: integer)
  local function compare(run, seed)
    local expected = run(seed, false)
    assert.is_true(expected.report.passes > 0)
    assert.same(expected, run(seed, true))
  end

  for seed = tonumber(FIRST), tonumber(LAST) do
    it("do not change a timeline, seed " .. seed, function() compare(run_timeline, seed) end)
    if seed % 4 == 0 then
      it("do not change a run of realistic brokers, seed " .. seed, function() compare(run_brokers, seed) end)
    end
    if seed % 10 == 0 then
      it("do not change the plans of a large fleet, seed " .. seed, function() compare(run_large_fleet, seed) end)
    end
  end
end)

describe("a large description, whose placements share entries", function()
  ---@type fun(): table
  local function describe_fleet()
    local fleet = { members = { "a", "b", "c" }, topics = {}, assignments = {} }
    for t = 1, 3 do
      fleet.topics[t] = { name = "t" .. t, partitions = 700, replicas = 2 }
      for number = 0, 699 do
        table.insert(fleet.assignments, { topic = "t" .. t, partition = number, leader = "a", replicas = { "a", "b" } })
      end
    end
    return fleet
  end

  it("keeps the order of a partition's commands", function()
    local fleet = describe_fleet()
    fleet.assignments[1800].replicas = { "a", { id = "b", in_sync = false }, { id = "c", coming = true } }
    local c = veena.cluster(fleet)
    local score = veena.score(c)
    assert.same({ 2100, 0, 1, 1 }, { score.partitions, score.unplaced, score.moving, score.under_replicated })
    assert.is_true(c:assignment("t3", 399).replicas[3].coming)
  end)

  it("names the assignment that is refused", function()
    for _, position in ipairs{ 2, 1100, 1900, 2100 } do
      local fleet = describe_fleet()
      local expected = ("refused: .*, in assignments%%[%d%%]"):format(position)
      fleet.assignments[position].replicas = { "a", "a" }
      assert.error_matches(function() veena.cluster(fleet) end, expected)
      fleet.assignments[position] = fleet.assignments[position - 1]
      assert.error_matches(function() veena.cluster(fleet) end, expected)
    end
  end)
end)
