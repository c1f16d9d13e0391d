-- The goal `leaders` also spreads the leaders of each topic.

local veena = require "veena.spec"

local Fleet = dofile("spec/fleet.lua")

---Each word of a topic is a partition: the letters of its replicas, the leader first. A number repeats it.
---@type fun(topics: table<string, string>, settings: table?): table
local function cluster(topics, settings)
  local description = { members = { "a", "b", "c" }, topics = {}, assignments = {}, settings = settings }
  for name, partitions in pairs(topics) do
    local topic = { name = name, partitions = 0 }
    for count, letters in partitions:gmatch("(%d+)(%a+)") do
      topic.replicas = #letters
      for _ = 1, tonumber(count) do
        local ids = {}
        for id in letters:gmatch(".") do
          table.insert(ids, id)
        end
        table.insert(description.assignments,
          { topic = name, partition = topic.partitions, owner_id = ids[1], replicas = ids })
        topic.partitions = topic.partitions + 1
      end
    end
    table.insert(description.topics, topic)
  end
  return veena.cluster(description)
end

local SKEWED = { hot = "9abc", x = "9bca", y = "9cab" }
local ONLY_LEADERS = veena.shipped("rebalance", { goals = { "constraints", "leaders" } })

---@type fun(c: table, policies: table?): table, table
local function settle(c, policies)
  local report, final = veena.simulate(policies or {}, c)
  assert(report.converged and not next(report.refused), report.reason)
  assert.same({}, report.moves)
  return report, final
end

describe("a topic whose leaders are skewed", function()
  it("is spread by transfers that keep the totals", function()
    local report, final = settle(cluster(SKEWED))
    assert.equal("balanced", report.reason)
    for topic in pairs(SKEWED) do
      assert.is_true(select(3, Fleet.range(final:holders(topic, true))) <= 4)
    end
    for id in ("abc"):gmatch(".") do
      assert.equal(9, final:counts(id).leads)
    end
  end)

  it("is spread through an intermediary", function()
    local c = cluster{ hot = "6ab", x = "1bc", y = "1ca", p = "5bc", q = "5ca" }
    local intents = veena.try(ONLY_LEADERS, c).intents
    assert.equal("a leads 6 of hot, b only 0", intents[1].reason)
    assert.same({ "b", "c", "a" }, { intents[1].leader, intents[2].leader, intents[3].leader })
    assert.same({ a = 3, b = 3 }, select(2, settle(c, { rebalance = ONLY_LEADERS })):holders("hot", true))
  end)

  it("starts at over 1.5 times the share, and two more than it", function()
    assert.equal(0, settle(cluster{ t = "6abc 3bca 3cab", u = "3bca 3cab" }).leader_changes)
    assert.equal(0, settle(cluster{ t = "2abc 1bca", u = "2cab 1bca" }).leader_changes)
    assert.is_true(settle(cluster{ t = "3abc", u = "2bca 1cab", v = "2cab 1bca" }).leader_changes > 0)
  end)

  it("is spread within max_transfers, and needs two of them", function()
    local c = cluster(SKEWED, { max_transfers = 3 })
    assert.equal(2, #veena.try(veena.shipped("rebalance"), c).intents)
    assert.is_true(select(2, settle(c)):holders("hot", true).a <= 4)
    assert.matches("blocked by max_transfers", settle(cluster(SKEWED, { max_transfers = 1 })).reason)
  end)

  for _, mode in ipairs{ "preferred", "off" } do
    it("stays so with leaders=" .. mode, function()
      local policies = { rebalance = veena.shipped("rebalance", { leaders = mode }) }
      assert.equal(0, settle(cluster(SKEWED), policies).leader_changes)
    end)
  end

  for _, place in ipairs{ "leaders", "former_owner" } do
    it("stays so for a goal before " .. place, function()
      local layout = veena.policy{ source = ([[--!veena 2
        return require("shipped.layout").with{ name = "on_a", before = "%s",
          leader_cost = function(_, p, m) return p.topic == "hot" and m.id ~= "a" and 1 or 0 end }]]):format(place) }
      local passes = veena.timeline({ layout = layout }, cluster(SKEWED))
      assert.same({ a = 9 }, passes:advance(60).cluster:holders("hot", true))
      assert.equal(0, settle(passes.cluster, { layout = layout }).leader_changes)
    end)
  end

  it("waits for a broker that is restarting", function()
    local c = cluster{ hot = "9ab", x = "9ba", y = "9ca" }
    assert.is_true(#veena.try(ONLY_LEADERS, c).intents > 0)
    assert.same({}, veena.try(ONLY_LEADERS, c:after{ silent = { "c" }, seconds = 60 }).intents)
  end)
end)

describe("the leaders of the widest topic", function()
  it("are spread after growth, a restart and a drain", function()
    local f = Fleet.new("---"):create(1, 48, 3):create(8, 6, 3)
    local function assert_spread(brokers)
      f:settle()
      assert.is_true(select(3, Fleet.range(f.c:holders(f.topics[1], true))) <= 1.5 * 48 / brokers)
    end
    local added = f:add("-")
    assert_spread(4)
    f:restart(added)
    assert_spread(4)
    f:add("-")
    f.c:after({ draining = { f.ids[1] } }, true)
    assert_spread(4)
  end)
end)
