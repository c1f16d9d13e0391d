-- The liveness rules tell a bad shard, a bad machine, a bad release and an outage apart.

local veena = require "veena.spec"

---Returns a timeline of `workers` workers, w1 and so on, that run the topic `jobs`.
---@type fun(workers: integer, shards: integer, policies: table?): table
local function start(workers, shards, policies)
  local d = { members = {}, topics = { { name = "jobs", partitions = shards } } }
  for i = 1, workers do
    d.members[i] = { id = "w" .. i, kind = "worker" }
  end
  return veena.timeline(policies or {}, veena.cluster(d)):advance(5)
end

---@type fun(source: string): table
local function liveness(source)
  return { liveness = veena.policy{ source = "--!veena 2\n" .. source } }
end

---Returns what is blamed, such as { ["jobs/3"] = "shard", w2 = "machine" }. An outage blames nothing.
---@type fun(t: table): table<string, string>
local function list_blamed(t)
  local blamed = {}
  for p = 0, t.cluster:topic("jobs").partitions - 1 do
    if t:shard("jobs", p).blame == "shard" then
      blamed["jobs/" .. p] = "shard"
    end
  end
  for _, m in ipairs(t.cluster:members()) do
    blamed[m.id] = t:worker(m.id).blame
  end
  return blamed
end

---@type fun(t: table, field: string): integer
local function sum(t, field)
  local total = 0
  for p = 0, t.cluster:topic("jobs").partitions - 1 do
    local value = t:shard("jobs", p)[field]
    total = total + (value == true and 1 or value or 0)
  end
  return total
end

---Advances, and returns everything that was blamed at any time, and each pause of the subject that `read` returns.
---@type fun(t: table, seconds: integer, read: function?): table<string, string>, integer[]
local function watch(t, seconds, read)
  local seen, pauses = {}, {}
  for _ = 1, seconds do
    for subject, blame in pairs(list_blamed(t:advance(1))) do
      seen[subject] = blame
    end
    local pause_s = read and read().pause_s
    if pause_s and pause_s ~= pauses[#pauses] then
      table.insert(pauses, pause_s)
    end
  end
  return seen, pauses
end

---@type fun(t: table, id: string): table
local function add_worker(t, id)
  return t:with{ members = { { id = id, kind = "worker" } } }
end

describe("a bad shard", function()
  it("is named, is retried after a pause that grows to 30 s, and restarts no other shard", function()
    local t = start(4, 16):fail{ partition = 3 }
    local seen, pauses = watch(t, 200, function() return t:shard("jobs", 3) end)
    assert.same({ ["jobs/3"] = "shard" }, seen)
    assert.same({ 1, 2, 4, 8, 16, 30 }, pauses)
    for _, move in ipairs(t.report.moves) do
      assert.equal(3, move.partition)
    end
    assert.equal(16, sum(t:fix():advance(35), "running"))
    assert.same({}, list_blamed(t:advance(10)))
  end)

  it("is named if it hangs, or if there is only one worker", function()
    local t = start(3, 6):fail{ partition = 3, how = "hang" }
    t:stop(t:shard("jobs", 3).owner)
    assert.same({ ["jobs/3"] = "shard" }, (watch(t, 200)))
    assert.same({ ["jobs/3"] = "shard" }, (watch(start(1, 6):fail{ partition = 3 }, 100)))
  end)

  it("makes no worker unready, even in a new fleet with a topic for each tenant", function()
    local d = { members = { { id = "w1", kind = "worker" } }, topics = {} }
    for i = 1, 9 do
      d.topics[i] = { name = "t" .. i, partitions = 1 }
    end
    local t = veena.timeline({}, veena.cluster(d)):fail{ topic = "t3" }
    add_worker(add_worker(t, "w2"), "w3"):advance(60)
    assert.equal("shard", t:shard("t3", 0).blame)
    assert.same({ true, true, true }, { t:worker("w1").ready, t:worker("w2").ready, t:worker("w3").ready })
  end)

  it("makes no spare unready", function()
    local t = start(2, 3):fail{ partition = 1 }:advance(100)
    add_worker(add_worker(t, "n1"), "n2"):advance(100)
    assert.same({ true, true }, { t:worker("n1").ready, t:worker("n2").ready })
    t = start(3, 1):fail{ partition = 0 }:advance(60)
    assert.same({ true, true, true }, { t:worker("w1").ready, t:worker("w2").ready, t:worker("w3").ready })
  end)

  it("that crashes its workers is named after three of them, and pauses for up to five minutes", function()
    local t = start(6, 24):fail{ partition = 7, how = "crash" }
    local seen, pauses = watch(t, 900, function() return t:shard("jobs", 7) end)
    assert.same({ ["jobs/7"] = "shard" }, seen)
    assert.same({ 30, 60, 120, 240, 300 }, pauses)
  end)

  it("that crashes a small fleet is named within a minute, whichever shard it is", function()
    for partition = 0, 11, 2 do
      local t = start(3, 12):fail{ partition = partition, how = "crash" }
      assert.same({ ["jobs/" .. partition] = "shard" }, (watch(t, 60)))
      assert.is_true(t:shard("jobs", partition).failures <= 4)
    end
  end)

  it("that crashes two workers in turn is found among the shards that travel with it", function()
    local t = start(2, 16):fail{ partition = 11, how = "crash" }
    assert.same({ ["jobs/11"] = "shard" }, (watch(t, 400)))
  end)
end)

describe("a bad machine", function()
  it("is named, and is tried with one shard after a pause that doubles", function()
    local t = start(4, 32):fail{ member = "w2" }
    local seen, pauses = watch(t, 500, function() return t:worker("w2") end)
    assert.same({ w2 = "machine" }, seen)
    assert.same({ 60, 120, 240, 480 }, pauses)
    assert.equal(8 + 3, sum(t, "failures"))
    t:fix():advance(500)
    assert.same({ {}, 8 }, { list_blamed(t), t.cluster:load("w2") })
  end)

  it("is named although it had half of the shards", function()
    assert.same({ w2 = "machine" }, (watch(start(2, 9):fail{ member = "w2" }, 100)))
    assert.same({ w1 = "machine" }, (watch(start(2, 9):fail{ member = "w1" }, 100)))
  end)

  it("is not blamed for one failure of a shard for long", function()
    local t = start(3, 12)
    t:fail{ partition = 0, member = t:shard("jobs", 0).owner }:advance(2):fix():advance(120)
    assert.same({ {}, 4, 4 }, { list_blamed(t), t.cluster:load("w1"), t.cluster:load("w2") })
  end)
end)

describe("a bad release", function()
  it("is named on any number of new workers, which stay unready", function()
    local t = start(2, 16)
    for _, id in ipairs{ "n1", "n2", "n3" } do
      add_worker(t, id):fail{ member = id }
    end
    assert.same({ n1 = "release", n2 = "release", n3 = "release" }, (watch(t, 300)))
    assert.same({ false, false, false }, { t:worker("n1").ready, t:worker("n2").ready, t:worker("n3").ready })
  end)

  it("is named if it crashes its process at the first shard, and a good one under that name is ready", function()
    local t = add_worker(start(3, 12):advance(30), "n1")
    t:fail{ member = "n1", how = "hang" }:fail{ member = "n1", how = "crash" }
    assert.same({ n1 = "release" }, (watch(t, 25)))
    assert.is_false(t:worker("n1").ready)
    assert.same({ true, {} }, { t:fix():advance(60):worker("n1").ready, list_blamed(t) })
  end)

  it("is named if it fails just after it has become ready, and is then unready until it is fixed", function()
    local t = add_worker(start(3, 12):advance(30), "n1"):advance(5)
    assert.is_true(t:worker("n1").ready)
    assert.same({ n1 = "release" }, (watch(t:fail{ member = "n1" }, 20)))
    assert.is_false(t:worker("n1").ready)
    assert.same({ true, {} }, { t:fix():advance(60):worker("n1").ready, list_blamed(t) })
  end)

  it("stops the rollout at its first failure, however long after its workers have become ready", function()
    for _, life_s in ipairs{ 4, 10, 25 } do
      local t = start(12, 48):advance(60)
      local ages, newest, replaced_before = {}, 0, nil
      for _ = 1, 200 do
        if newest == 0 or t:worker("n" .. newest).ready and ages["n" .. newest] >= 3 then
          assert.is_nil(replaced_before and newest > replaced_before + 1 or nil)
          if newest > 0 then
            t:stop("w" .. newest)
          end
          newest = newest + 1
          add_worker(t, "n" .. newest)
          ages["n" .. newest] = 0
        end
        t:advance(1)
        for id, age_s in pairs(ages) do
          ages[id] = age_s + 1
          if ages[id] == life_s then
            t:fail{ member = id }
            replaced_before = replaced_before or newest - 1
          end
        end
      end
      assert.same({ "release", false }, { t:worker("n1").blame, t:worker("n" .. newest).ready })
      assert.is_false(add_worker(t, "fixed"):advance(life_s):worker("fixed").ready)
      assert.is_true(t:advance(life_s / 2 + 5):worker("fixed").ready)
    end
  end)

  it("keeps a later worker unready that gives one shard up while another still runs", function()
    local t = add_worker(start(3, 24):advance(60), "n1"):advance(20)
    t.run:set_shard_times{ start_s = 2, stop_s = 0 }
    add_worker(t, "n2"):advance(1):fail{ member = "n1" }
    local owned = {}
    for _, a in ipairs(t.cluster:assignments("jobs")) do
      owned[#owned + 1] = a.owner_id == "n2" and a.partition or nil
    end
    assert.is_true(#owned >= 2)
    t:advance(10):fail{ member = "n2", partition = owned[1] }
    for _ = 1, 25 do
      assert.is_false(t:advance(1):worker("n2").ready)
    end
  end)

  it("leaves no blame on a shard once its workers have been rolled back", function()
    local t = start(2, 12):advance(60)
    add_worker(add_worker(t, "n1"), "n2"):advance(15):stop("w1"):fail{ member = "n1" }:fail{ member = "n2" }
    local seen = watch(t, 45)
    for subject, blame in pairs((watch(t:stop("n1"):stop("n2"), 20))) do
      seen[subject] = seen[subject] or blame
    end
    assert.same({ n1 = "release", n2 = "release" }, seen)
  end)

  it("delays only the first worker of the fixed release", function()
    local t = add_worker(start(3, 24):advance(60), "n1"):advance(20):fail{ member = "n1" }:advance(1)
    assert.is_false(add_worker(t, "fixed1"):advance(25):worker("fixed1").ready)
    assert.is_true(t:advance(10):worker("fixed1").ready)
    assert.is_true(add_worker(t, "fixed2"):advance(4):worker("fixed2").ready)
  end)

  it("is named although it has replaced every worker, but an outage after a rollout is not", function()
    for _, is_bad in ipairs{ true, false } do
      local t = start(3, 12):advance(30)
      for i = 1, 3 do
        add_worker(t, "n" .. i):advance(3):stop("w" .. i):advance(2)
        if is_bad then
          t:fail{ member = "n" .. i }
        end
      end
      watch(t:fail{}, 20)
      assert.same(is_bad and { n1 = "release", n2 = "release", n3 = "release" } or {}, list_blamed(t))
      assert.equal(not is_bad, t:worker("n3").ready)
      assert.equal(12, sum(t:fix():advance(2), "running"))
      assert.same({ {}, true }, { list_blamed(t:advance(15)), t:worker("n3").ready })
    end
  end)

  it("does not keep its rollback waiting, however long it has crashed", function()
    local t = add_worker(start(3, 12), "n1"):fail{ member = "n1", how = "hang" }:fail{ member = "n1", how = "crash" }
    for _, crashing_s in ipairs{ 400, 7, 11 } do
      assert.is_false(t:advance(crashing_s):worker("n1").ready)
    end
    assert.is_true(t:fix():advance(40):worker("n1").ready)
  end)

  it("is not assumed when a rollout of a young fleet meets the outage of a topic, however large", function()
    for _, shards in ipairs{ 3, 12 } do
      local t = start(3, 8):with{ topics = { { name = "mail", partitions = shards } } }:advance(5)
      t:fail{ topic = "mail" }:advance(6)
      for i = 1, 2 do
        add_worker(t, "n" .. i)
        for _, blame in pairs((watch(t, 8))) do
          assert.not_equal("release", blame)
        end
        t:stop("w" .. i)
      end
      assert.same({}, (watch(t, 20)))
      assert.is_true(t:worker("w3").ready)
    end
  end)

  it("is not assumed for good after one failed start", function()
    local t = add_worker(start(2, 16), "n1"):fail{ member = "n1" }:advance(20)
    assert.same({ "release", false }, { t:worker("n1").blame, t:worker("n1").ready })
    assert.is_true(t:fix():advance(60):worker("n1").ready)
  end)
end)

describe("a new worker", function()
  ---@type fun(source: string): table
  local function rebalance(source)
    return { rebalance = veena.policy{ source = "--!veena 2\n" .. source } }
  end

  it("gets its first shard from the core under a policy that plans nothing", function()
    local t = add_worker(start(2, 8, rebalance"return { plan = function() return {} end }"), "n1"):advance(5)
    assert.same({ true, 1 }, { t:worker("n1").ready, t.cluster:load("n1") })
  end)

  it("gets its first shard although every shard is in its cooldown", function()
    local t = start(1, 2, { rebalance = veena.shipped("rebalance", { cooldown_s = 3600 }) })
    local old = "w1"
    for _, id in ipairs{ "n1", "n2", "n3" } do
      assert.is_true(add_worker(t, id):advance(5):worker(id).ready)
      assert.equal(1, t.cluster:load(id))
      t:stop(old):advance(5)
      old = id
    end
  end)

  it("gets another shard after its first has failed, although a rule holds them all", function()
    local t = start(2, 8, rebalance[[return require("shipped.rebalance").with{
      name = "nights", may_start = function() return false end }]])
    add_worker(t, "n1"):fail{ member = "n1" }:advance(10):fix()
    assert.same({ false, 0, 1 }, { t:worker("n1").ready, t.cluster:load("n1"), sum(t, "failures") })
    assert.same({ true, 1 }, { t:advance(50):worker("n1").ready, t.cluster:load("n1") })
  end)

  it("gets a running shard within seconds while others hang at their start", function()
    for _, hung_s in ipairs{ 6, 70, 200 } do
      local t = start(3, 12):advance(70)
      t:fail{ partition = 0 }:fail{ partition = 1 }:advance(1):fix()
      t:fail{ partition = 0, how = "hang" }:fail{ partition = 1, how = "hang" }:advance(hung_s)
      assert.equal(10, sum(t, "running"))
      assert.is_true(add_worker(t, "n1"):advance(12):worker("n1").ready)
    end
  end)

  it("is not held up by a shard that hangs for the first time, after it has left a drained worker", function()
    local t = start(3, 12):advance(70)
    local id = t:shard("jobs", 0).owner
    t:fail{ partition = 0, how = "hang" }:drain(id):advance(2)
    assert.equal(11, sum(t, "running"))
    assert.is_true(add_worker(t, "n1"):advance(15):worker("n1").ready)
  end)

  it("is a ready spare if it has weight 0", function()
    local t = start(2, 8):with{ settings = { weight_tag = "weight" },
      members = { { id = "w3", kind = "worker", tags = { weight = "1" } } } }:advance(5)
    t:with{ members = { { id = "n1", kind = "worker", tags = { weight = "0" } } } }:advance(5)
    assert.same({ true, 0 }, { t:worker("n1").ready, t.cluster:load("n1") })
  end)
end)

describe("a failure of most", function()
  it("shards blames and pauses nothing, and all of them run as soon as it ends", function()
    for _, length_s in ipairs{ 3, 200 } do
      local t = start(4, 16):fail{}
      assert.same({}, (watch(t, length_s)))
      assert.equal(16, sum(t:fix():advance(2), "running"))
      assert.same({}, (watch(t, 200)))
      assert.equal(4, t.cluster:load("w1"))
    end
  end)

  it("workers at once blames and pauses nothing, however often it happens", function()
    local t = start(4, 16)
    for round = 1, 5 do
      local survivor = round % 4 + 1
      for _, step in ipairs{ "silence", "recover" } do
        for i = 1, 4 do
          if i ~= survivor then
            t[step](t, "w" .. i)
          end
        end
        assert.same({}, (watch(t, 14)))
        assert.equal(0, sum(t, "paused"))
      end
    end
  end)
end)

describe("the rules for shards", function()
  local GIVE_UP = [[return require("shipped.liveness").with{ name = "give_up", decide_shard = function(_, shard)
    if #shard.failures >= 5 then return { blame = "shard", pause_s = math.huge, reason = "five" } end
  end }]]

  it("can give a shard up, which lasts when the rule no longer says so", function()
    local t = start(3, 6, liveness(GIVE_UP)):fail{ partition = 2 }:advance(60):fix()
    t.run:set_policy("liveness", veena.shipped("liveness"))
    local shard = t:advance(700):shard("jobs", 2)
    assert.same({ 5, true, "give_up" }, { shard.failures, shard.paused, shard.rule })
  end)

  it("apply under a list of other rules, unless one has the same name", function()
    local t = start(3, 6, liveness'return { rules = { require "rules.silence" } }'):fail{ partition = 2 }
    assert.equal("shard", t:advance(10):shard("jobs", 2).blame)
    t = start(3, 6, liveness'return require("shipped.liveness").with{ name = "bad_shard" }'):fail{ partition = 2 }
    assert.is_nil(t:advance(10):shard("jobs", 2).blame)
  end)

  it("cannot stop a shard that runs", function()
    local t = start(3, 6, liveness[[return require("shipped.liveness").with{ name = "late",
      decide_shard = function(_, shard) return shard.running_s and { pause_s = math.huge } or nil end }]])
    t:silence("w1"):advance(30):stop("w2"):advance(30)
    assert.equal(6, sum(t, "running"))
  end)

  it("report a wrong verdict with the rule and the shard", function()
    for verdict, message in pairs{ ["true"] = "is a boolean", ["{ pause = 1 }"] = "unknown field 'pause'",
      ["{ blame = 'machine' }"] = "expected outage or shard", ["{ pause_s = 0/0 }"] = "not negative" } do
      local t = start(3, 6, liveness(([[return require("shipped.liveness").with{ name = "mine",
        decide_shard = function() return %s end }]]):format(verdict))):fail{ partition = 2 }
      local _, problem = pcall(t.advance, t, 5)
      assert.matches(message .. ".*rule mine on jobs/2", type(problem) == "table" and problem.message or problem)
    end
  end)

  it("are called by a check", function()
    local RULE = 'return require("shipped.liveness").with{ name = "mine", %s = function(_, it) return %s end }'
    for _, hook in ipairs{ "decide_shard", "decide_worker" } do
      local result = veena.check(liveness(RULE:format(hook, "it.no.field")), { clusters = 5 })
      assert.matches("rule mine on.*jobs/2 fails on every worker", result.failures[1].message)
    end
    assert.same({}, veena.check(liveness(RULE:format("decide_shard", "nil")), { clusters = 5 }).failures)
  end)

  it("are not needed for a failed shard to move on, or for readiness", function()
    local t = start(3, 12)
    t.run.paused.liveness = true
    t:fail{ member = "w1" }:advance(10)
    assert.same({ 12, {} }, { sum(t, "running"), list_blamed(t) })
    t:fix():fail{ partition = 2 }
    add_worker(add_worker(t, "good"), "bad"):fail{ member = "bad" }:advance(60)
    assert.same({ true, false, 11 }, { t:worker("good").ready, t:worker("bad").ready, sum(t, "running") })
  end)
end)

describe("the guide's rule `give_up`", function()
  local guide <close> = assert(io.open("docs/policies/liveness.md"))
  local rule, spec = guide:read("a"):match("## Give up on a shard.-```lua\n(.-)```.-```lua\n(.-)```")
  local policy = veena.policy{ source = rule }

  it("passes the guide's spec", function()
    local kit = setmetatable({ policy = function() return policy end }, { __index = veena })
    local cases = 0
    local function run_case(_, body)
      cases = cases + 1
      body()
    end
    assert(load(spec, "=guide", "t", { require = function() return kit end, it = run_case, assert = assert }))()
    assert.equal(1, cases)
  end)

  it("does not count the failures of an outage, even when the outage is long past", function()
    local t = start(3, 12, { liveness = policy }):fail{}:advance(60):fix()
    assert.same({}, (watch(t, 120)))
    t:advance(540):fail{ partition = 3 }:advance(2):fix()
    assert.equal(12, sum(t:advance(30), "running"))
  end)

  it("does not count the trials of a bad machine, or one bad release after another", function()
    local t = start(2, 2, { liveness = policy }):advance(70):fail{ member = "w1" }:advance(2000)
    assert.is_true(sum(t, "failures") >= 6)
    assert.same({ w1 = "machine" }, list_blamed(t))
    t = start(1, 2, { liveness = policy }):advance(70)
    for i = 1, 10 do
      add_worker(t, "n" .. i):fail{ member = "n" .. i }:advance(15):stop("n" .. i):advance(5)
    end
    assert.same({ 10, 2, {} }, { sum(t, "failures"), sum(t, "running"), list_blamed(t) })
  end)

  it("counts failures that are minutes apart", function()
    local t = start(3, 12, { liveness = policy }):advance(70)
    for _ = 1, 5 do
      t:advance(200):fail{ partition = 3, member = t:shard("jobs", 3).owner }:advance(2):fix()
    end
    assert.same({ "give_up", 5 }, { t:shard("jobs", 3).rule, t:shard("jobs", 3).failures })
  end)
end)
