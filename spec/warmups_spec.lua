-- The target of a planned move warms the shard up while its owner still runs it.

local veena = require "veena.spec"

local WARM_S = 15

---@type fun(workers: integer, shards: integer): table
local function describe_fleet(workers, shards)
  local d = { members = {}, topics = { { name = "jobs", partitions = shards } }, assignments = {} }
  for i = 1, workers do
    d.members[i] = { id = "w" .. i, kind = "worker" }
  end
  for p = 0, shards - 1 do
    d.assignments[p + 1] = { topic = "jobs", partition = p, owner_id = "w" .. p % workers + 1 }
  end
  return veena.cluster(d)
end

---@type fun(workers: integer, shards: integer, warm_s: number?): table
local function start(workers, shards, warm_s)
  return veena.timeline({}, describe_fleet(workers, shards), { warm_s = warm_s or WARM_S }):advance(60)
end

---@type fun(t: table, id: string): table
local function add_worker(t, id)
  return t:with{ members = { { id = id, kind = "worker" } } }
end

---Advances, and returns the shard-seconds of downtime and the most warm-ups that one worker had at once.
---@type fun(t: table, seconds: integer): integer, integer
local function watch(t, seconds)
  local down_s, most = 0, 0
  for _ = 1, seconds do
    local warmups = {}
    for p = 0, t:advance(1).cluster:topic("jobs").partitions - 1 do
      local shard = t:shard("jobs", p)
      down_s = down_s + (shard.running and 0 or 1)
      if shard.warming_on then
        warmups[shard.warming_on] = (warmups[shard.warming_on] or 0) + 1
        most = math.max(most, warmups[shard.warming_on])
      end
    end
  end
  return down_s, most
end

describe("a warm-up", function()
  it("keeps each shard running through a rebalance, which is still paced", function()
    local t = add_worker(start(1, 6), "w2")
    assert.same({ 0, 1 }, { watch(t, WARM_S - 2) })
    assert.same({ 6, false }, { t.cluster:holders("jobs").w1, t:worker("w2").ready })
    assert.same({ 0, 1 }, { watch(t, 3 * WARM_S) })
    assert.same({ { w1 = 3, w2 = 3 }, true }, { t.cluster:holders("jobs"), t:worker("w2").ready })
  end)

  for _, event in ipairs{ "drain", "stop" } do
    it(("runs for several shards at once in a %s, within each target's limit"):format(event), function()
      local t = start(2, 12)
      assert.same({ 0, 4 }, { watch(t[event](t, "w1"), 2 * WARM_S + 5) })
      assert.same({ w2 = 12 }, t.cluster:holders("jobs"))
    end)
  end

  it("precedes the start after a failure, and counts towards no limit on starts", function()
    local t = start(2, 4, 100):silence("w1"):advance(90)
    assert.same({ "w2", false, 1 }, { t:shard("jobs", 0).warming_on, t:shard("jobs", 0).running,
      t:shard("jobs", 0).failures })
    assert.is_true(t:advance(25):shard("jobs", 0).running)
  end)

  it("goes on if the old owner fails meanwhile", function()
    local t = start(2, 2, 40):drain("w1"):advance(10):silence("w1"):advance(20)
    assert.same({ "w2", "w2" }, { t:shard("jobs", 0).owner, t:shard("jobs", 0).warming_on })
    assert.is_true(t:advance(12):shard("jobs", 0).running)
  end)

  it("that fails on a new release stops no shard, and that release is named", function()
    local t = add_worker(start(3, 12), "n1"):fail{ member = "n1", how = "warmup" }
    assert.equal(0, (watch(t, 120)))
    assert.same({ "release", false }, { t:worker("n1").blame, t:worker("n1").ready })
    assert.is_true(t:fix():advance(150):worker("n1").ready)
  end)

  it("that fails for one shard keeps neither a rollout nor the balance from ending", function()
    for bad = 0, 3 do
      local t = start(1, 4):fail{ partition = bad, how = "warmup" }
      assert.equal(0, (watch(add_worker(t, "w2"), 200)))
      assert.same({ { w1 = 2, w2 = 2 }, true }, { t.cluster:holders("jobs"), t:worker("w2").ready })
      assert.is_nil(t:shard("jobs", bad).blame)
    end
  end)

  it("that keeps failing in a drain is skipped, and blames no machine while the shard runs", function()
    local t = start(3, 3):fail{ how = "warmup" }:drain("w1")
    for _ = 1, 60 do
      if t:advance(1):shard("jobs", 0).owner ~= "w1" then
        break
      end
      assert.same({}, { t:worker("w2").blame, t:worker("w3").blame })
    end
    assert.is_true(t:shard("jobs", 0).failures >= 5)
    assert.is_nil(t.cluster:holders("jobs").w1)
  end)

  for _, event in ipairs{ "drain", "stop" } do
    it(("that fails for some seconds in a %s stops no shard"):format(event), function()
      local t = start(3, 9):fail{ how = "warmup" }
      assert.equal(0, (watch(t[event](t, "w1"), 10)))
      assert.equal(0, (watch(t:fix(), 45)))
      assert.is_nil(t.cluster:holders("jobs").w1)
    end)
  end

  it("that has failed before the shard's last move does not count towards a cold handover", function()
    local t = start(2, 2)
    for _, id in ipairs{ "w1", "w2", "w1" } do
      assert.equal(0, (watch(t:fail{ how = "warmup" }:drain(id), 20)))
      assert.equal(0, (watch(t:fix(), 40)))
      assert.is_nil(t.cluster:holders("jobs")[id])
      t:recover(id)
    end
  end)

  it("that fails for one tenant does not keep a good release unready", function()
    local d = { members = { { id = "w1", kind = "worker" } }, topics = {} }
    for i = 1, 4 do
      d.topics[i] = { name = "t." .. i, partitions = 1 }
    end
    for _, bad in ipairs(d.topics) do
      local t = veena.timeline({}, veena.cluster(d), { warm_s = WARM_S }):advance(60)
      add_worker(t:fail{ topic = bad.name, how = "warmup" }, "w2"):advance(120)
      assert.same({ true, true }, { t:worker("w2").ready, t:shard(bad.name, 0).running })
    end
  end)

  it("adds its time to a preview", function()
    local report = veena.simulate({}, describe_fleet(2, 12), { drain = { "w1" }, warm_s = WARM_S })
    assert.same({ true, 6 }, { report.converged, #report.moves })
    assert.near(2 * WARM_S, report.busy_s, 5)
  end)
end)
