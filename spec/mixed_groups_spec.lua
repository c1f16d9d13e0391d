-- Workers that serve different but overlapping topics are planned together.

local veena = require "veena.spec"

---@type fun(id: string, ...: string): table
local function worker(id, ...)
  return { id = id, kind = "worker", topics = { ... } }
end

---@type fun(name: string, shards: integer): table
local function topic(name, shards)
  return { name = name, partitions = shards, stateless = true }
end

---@type fun(c: table, ...: string): integer[]
local function owned(c, ...)
  local counts = {}
  for i, id in ipairs{ ... } do
    counts[i] = c:counts(id).owned
  end
  return counts
end

---@type fun(policies: table, c: table): table, table
local function converge(policies, c)
  local report, after = veena.simulate(policies, c)
  assert.is_true(report.converged)
  return after, report
end

describe("a mixed group of workers", function()
  local apart = { layout = veena.policy("policies/layout.lua", { keep_apart = { { "a", "b" } } }) }

  it("keeps two topics apart when one of them gets a worker of its own", function()
    local c = veena.settle(apart, veena.cluster{ members = { worker("w1", "a", "b"), worker("w2", "a", "b") },
      topics = { topic("a", 4), topic("b", 4) } })
    c = converge(apart, c:with{ members = { worker("w3", "a") } })
    for id in pairs(c:holders("b")) do
      assert.is_nil(c:holders("a")[id])
    end
    assert.equal(2, c:holders("a").w3)
  end)

  it("gives a shared worker to the topic that has no other", function()
    local c = veena.settle(apart, veena.cluster{ members = { worker("w1", "a", "b"), worker("w2", "a") },
      topics = { topic("a", 4), topic("b", 4) } })
    assert.same({ { w2 = 4 }, { w1 = 4 } }, { c:holders("a"), c:holders("b") })
  end)

  it("balances each worker over all of its topics", function()
    local c = veena.settle({}, veena.cluster{ members = { worker("w1", "a", "b"), worker("w2", "a", "b") },
      topics = { topic("a", 6), topic("b", 6) } })
    c = converge({}, c:with{ members = { worker("w3", "a") } })
    assert.same({ 4, 4, 4 }, owned(c, "w1", "w2", "w3"))
    assert.is_nil(c:holders("b").w3)
    assert.matches("^balanced", veena.try(veena.shipped("rebalance"), c).reason)
  end)

  it("does not pile a small topic on the worker that serves only it", function()
    local c = veena.settle({}, veena.cluster{ members = { worker("w1", "a", "b"), worker("w2", "a", "b") },
      topics = { topic("a", 6), topic("b", 40) } })
    assert.equal(4, converge({}, c:with{ members = { worker("w3", "a") } }):holders("a").w3)
  end)

  it("spreads that topic if its own worker has started first", function()
    local c = veena.settle({}, veena.cluster{ members = { worker("w3", "a") },
      topics = { topic("a", 6), topic("b", 40) } })
    c = veena.settle({}, c:with{ members = { worker("w1", "a", "b"), worker("w2", "a", "b") } })
    assert.equal(4, c:holders("a").w3)
  end)

  it("places no shard on a worker that does not serve it, under a policy that ignores that", function()
    local first = veena.policy{ source = [[--!veena 2
      return { place = function(cluster, _, partitions)
        local owners = {}
        for _, m in ipairs(cluster:members()) do
          for _, p in ipairs(m.placeable and partitions or {}) do owners[p] = owners[p] or m.id end
        end
        return owners, "the first"
      end }]] }
    local c = veena.settle({ placement = first }, veena.cluster{
      members = { worker("w1", "a"), worker("w2", "a", "b") }, topics = { topic("a", 1), topic("b", 2) } })
    assert.same({ w2 = 2 }, c:holders("b"))
    assert.same({ false, "w1 does not serve the topic b" }, { c:allowed("b", 0, "w1") })
  end)

  it("keeps a worker's topics when it restarts", function()
    local c = veena.settle({}, veena.cluster{ members = { worker("w1", "a", "b"), worker("w2", "a") },
      topics = { topic("a", 4), topic("b", 8) } })
    local t = veena.timeline({}, c):stop("w2"):advance(30):recover("w2"):advance(120)
    assert.same({ { w1 = 1, w2 = 3 }, { w1 = 8 } }, { t.cluster:holders("a"), t.cluster:holders("b") })
  end)

  it("does not restart a singleton for each of its spare workers", function()
    local c = veena.settle({}, veena.cluster{ members = { worker("w1", "cron", "jobs"), worker("w2", "cron") },
      topics = { topic("cron", 1), topic("jobs", 8) } })
    assert.same({ w2 = 1 }, c:holders("cron"))
    local after, report = converge({}, c:with{ members = { worker("w3", "cron") } })
    assert.same({ {}, { w2 = 1 } }, { report.moves, after:holders("cron") })
  end)

  it("restarts no tenant for a new one, until the imbalance has lasted", function()
    local tenants = {}
    for i = 1, 6 do
      tenants[i] = topic("t." .. i, 1)
    end
    local c = veena.settle({}, veena.cluster{ members = { worker("w1", "t.*", "u.*"), worker("w2", "t.*") },
      topics = tenants })
    local t = veena.timeline({}, c):advance(15)
    t:with{ topics = { topic("u.1", 1), topic("u.2", 1), topic("u.3", 1), topic("u.4", 1) } }
    assert.same({ 7, 3 }, owned(t:advance(45).cluster, "w1", "w2"))
    assert.same({ 5, 5 }, owned(t:advance(900).cluster, "w1", "w2"))
    t:with{ topics = { topic("u.jobs", 4) } }
    assert.same({ 8, 6 }, owned(t:advance(45).cluster, "w1", "w2"))
  end)

  it("restarts no tenant for a new one while a cooldown holds a round open", function()
    local description = { now = 1800000000, topics = {}, assignments = {},
      members = { worker("w1", "t.*"), worker("w2", "t.*", "u.*"), worker("w3", "t.*") } }
    for i, id in ipairs{ "w1", "w1", "w1", "w1", "w2", "w3" } do
      description.topics[i] = topic("t." .. i, 1)
      description.assignments[i] = { topic = "t." .. i, partition = 0, owner_id = id,
        moved_at = id == "w1" and description.now or nil }
    end
    local policies = { rebalance = veena.shipped("rebalance", { cooldown_s = 3600 }) }
    local t = veena.timeline(policies, veena.cluster(description)):advance(120)
    t:with{ topics = { topic("u.1", 1), topic("u.2", 1) } }
    assert.same({ 4, 3, 1 }, owned(t:advance(45).cluster, "w1", "w2", "w3"))
  end)

  it("goes on filling a new worker at a rule's pace while tenants come", function()
    local description = { topics = {}, assignments = {}, members = { worker("w1", "t.*"), worker("w2", "t.*") } }
    for i = 1, 16 do
      description.topics[i] = topic("t." .. i, 1)
      description.assignments[i] = { topic = "t." .. i, partition = 0, owner_id = "w1" }
    end
    local policies = { rebalance = veena.policy{ source = [[--!veena 2
      return require("shipped.rebalance").with{ name = "paced",
        may_start = function(plan) return plan.recent(120).moves < 1 end }]] } }
    local t = veena.timeline(policies, veena.cluster(description))
    for i = 1, 4 do
      t:advance(190):with{ topics = { topic("t.new" .. i, 1) } }
    end
    assert.same({ 10, 10 }, owned(t:advance(45).cluster, "w1", "w2"))
  end)

  it("restarts no tenant for a broken one, which pauses its workers for a moment", function()
    local tenants = {}
    for i = 1, 9 do
      tenants[i] = topic("t." .. i, 1)
    end
    local c = veena.settle({}, veena.cluster{ topics = tenants,
      members = { worker("w1", "t.*", "u.*"), worker("w2", "t.*"), worker("w3", "t.*") } })
    local t = veena.timeline({}, c):advance(120)
    t:with{ topics = { topic("u.1", 1), topic("u.2", 1), topic("u.3", 1), topic("u.4", 1) } }
    local function owners()
      local found = {}
      for i, tenant in ipairs(tenants) do
        found[i] = t.cluster:assignment(tenant.name, 0).owner_id
      end
      return found
    end
    t:advance(10)
    local before = owners()
    t:with{ topics = { topic("t.bad", 1) } }
    t:fail{ topic = "t.bad" }:advance(90)
    assert.same(before, owners())
  end)

  for name, strike in pairs{
    ["has crashed"] = function(t) return t:silence("w3"):advance(12):recover("w3"):advance(30) end,
    ["was repaired"] = function(t) return t:fail{ member = "w3" }:advance(15):fix():advance(90) end,
  } do
    it(("gives tenants back at once to a worker that %s, when it may have them"):format(name), function()
      local tenants = {}
      for i = 1, 12 do
        tenants[i] = topic("t." .. i, 1)
      end
      local c = veena.settle({}, veena.cluster{ topics = tenants,
        members = { worker("w1", "t.*"), worker("w2", "t.*"), worker("w3", "t.*") } })
      assert.same({ 4, 4, 4 }, owned(strike(veena.timeline({}, c):advance(120)).cluster, "w1", "w2", "w3"))
    end)
  end

  it("rejects `topics` for a broker", function()
    assert.error_matches(function() veena.cluster{ members = { { id = "b1", topics = { "a" } } } } end,
      "`topics` is a field of workers")
  end)
end)
