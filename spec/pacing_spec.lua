-- The engine plans the moves of shards as the core's pacing will start them.

local veena = require "veena.spec"

local BY_CPU = veena.shipped("rebalance", { extra_metrics = "cpu" })

---`topics` lists each topic as { name, { worker, cpu, count }... }.
---@type fun(workers: string, topics: table[]): table
local function group(workers, topics)
  local description = { members = {}, topics = {}, assignments = {}, settings = { max_moves = 64 } }
  for id in workers:gmatch(".") do
    table.insert(description.members, { id = id, kind = "worker" })
  end
  for _, topic in ipairs(topics) do
    local number = 0
    for i = 2, #topic do
      local id, cpu, count = table.unpack(topic[i])
      for _ = 1, count do
        table.insert(description.assignments, { topic = topic[1], partition = number, owner_id = id,
          stats = { cpu = cpu } })
        number = number + 1
      end
    end
    table.insert(description.topics, { name = topic[1], partitions = number })
  end
  return veena.cluster(description)
end

describe("the slots that a policy sees", function()
  it("are those of a topic or of the group, less the moves in flight", function()
    local c = group("ab", { { "jobs", { "a", 1, 24 } }, { "few", { "a", 1, 15 } } })
    c = c:apply{ { topic = "jobs", partition = 0, to = "b" } }
    assert.same({ total = 3, free = 2 }, c:pacing("jobs"))
    assert.same({ total = 1, free = 1 }, c:pacing("few"))
    assert.equal(c:setting("max_transfers") - 1, c:pacing().free)
    assert.is_nil(c:pacing("missing"))
  end)

  it("do not exist for brokers", function()
    assert.is_nil(veena.cluster{ members = { "a" }, topics = { "t" } }:pacing("t"))
  end)
end)

describe("an exchange of shards", function()
  it("is not planned in a topic with one slot, and the reason says so", function()
    local report = veena.simulate({ rebalance = BY_CPU }, group("ab", { { "jobs", { "a", 0.5, 4 }, { "b", 0.4, 4 } } }))
    assert.same({}, report.moves)
    assert.is_true(report.converged)
    assert.equal("pacing", report.obstacles[1].code)
    assert.matches("a has 2 cpu, b has 1.6 .*an exchange needs two slots", report.reason)
  end)

  it("takes one slot from each of two small topics", function()
    local c = group("ab", { { "heavy", { "a", 0.5, 4 } }, { "light", { "b", 0.4, 4 } } })
    local intents = veena.try(BY_CPU, c).intents
    assert.same({ 2, "heavy", "light" }, { #intents, intents[1].topic, intents[2].topic })
  end)

  it("waits until both slots are free", function()
    local c = group("abcd", { { "jobs", { "a", 0.5, 4 }, { "b", 0.4, 4 }, { "c", 0.45, 4 }, { "d", 0.45, 4 } } })
    assert.equal(2, #veena.try(BY_CPU, c).intents)
    c = group("abcd", { { "jobs", { "a", 0.5, 4 }, { "b", 0.4, 4 }, { "c", 0.45, 4 }, { "c", 0, 1 },
      { "d", 0.45, 4 } } })
    assert.same({}, veena.try(BY_CPU, c:apply{ { topic = "jobs", partition = 12, to = "d" } }).intents)
  end)
end)

describe("a move of a shard", function()
  it("does not count on one that the core puts off", function()
    local c = group("abc", { { "jobs", { "a", 0, 2 } }, { "other", { "b", 0, 2 } } })
    local layout = veena.policy{ source = [[--!veena 2
      return require("shipped.layout").with{ name = "on_b",
        applies = function(_, topic) return topic.name == "jobs" end,
        forbids = function(_, _, m) return m.id ~= "b" end }]] }
    local moves = {}
    for i, intent in ipairs(veena.try(veena.shipped("rebalance"), c, { layout = layout }).intents) do
      moves[i] = intent.topic .. ">" .. intent.to
    end
    assert.same({ "jobs>b", "jobs>b" }, moves)
    local report, final = veena.simulate({ layout = layout }, c)
    assert.same({ true, { a = 1, c = 1 } }, { report.converged, final:holders("other") })
  end)
end)

local function reporting(id) return { id = id, kind = "worker", stats = { cpu = 0 } } end

-- Three workers with steady averages of eight equal shards each, which warm up for two minutes after a move.
local function settled()
  local c = group("abc", { { "jobs", { "a", 0.1, 8 }, { "b", 0.1, 8 }, { "c", 0.1, 8 } } })
  local workers = veena.brokers(c:with{ members = { reporting("a"), reporting("b"), reporting("c") } },
    { report_s = 10, warm_up = 6, warm_up_s = 120 })
  workers:after{ seconds = 600 }
  return workers
end

describe("the warm-up of a shard", function()
  local function start()
    local c = group("abc", { { "jobs", { "a", 0.1, 8 }, { "b", 0.05, 8 }, { "c", 0.05, 8 } } })
    return veena.brokers(c, { report_s = 10, warm_up = 6, warm_up_s = 120 })
  end

  it("causes no further moves", function()
    local workers = start()
    workers:after{ seconds = 600 }
    assert.is_true(#workers:run({ rebalance = BY_CPU }, 60).moves > 0)
    assert.same({}, workers:run({ rebalance = BY_CPU }, 600).moves)
  end)

  for _, joined_s in ipairs{ 0, 10, 30, 110 } do
    it(("causes at most one exchange in a first deployment whose workers join after %d s"):format(joined_s), function()
      local c = veena.cluster{ members = { reporting("a") }, topics = { { name = "jobs", partitions = 24 } } }
      local workers = veena.brokers(veena.settle({}, c), { report_s = 10 })
      local began = workers.cluster.now
      for number = 0, 23 do
        workers:set_load("jobs", number, function(age_s)
          return { cpu = math.min(age_s, workers.cluster.now - began) <= 120 and 0.6 or 0.1 }
        end)
      end
      workers:run({ rebalance = BY_CPU }, joined_s)
      workers:with{ members = { reporting("b"), reporting("c") } }
      -- Shards that move late keep the average of their first warm-up for a while, which costs one exchange.
      assert.equal(joined_s < 100 and 16 or 18, #workers:run({ rebalance = BY_CPU }, 1800).moves)
    end)
  end

  it("causes no further moves if an election interrupts it", function()
    local workers = settled()
    workers:with{ members = { reporting("d") } }
    assert.equal(6, #workers:run({ rebalance = BY_CPU }, 20).moves)
    workers:after{ leader = "n2" }
    assert.same({}, workers:run({ rebalance = BY_CPU }, 900).moves)
  end)

  it("does not keep a young group from spreading hot shards", function()
    local workers = settled()
    workers:after{ leader = "n2" }
    for number = 0, 2 do
      workers:set_load("jobs", number, { cpu = 2 })
    end
    workers:run({ rebalance = BY_CPU }, 480)
    for _, id in ipairs{ "a", "b", "c" } do
      assert.is_true(workers:load(id, "cpu") > 2)
    end
  end)

  it("does not hide a shard that stays hot", function()
    local workers = start()
    workers:apply{ { topic = "jobs", partition = 0, to = "b" } }
    workers:set_load("jobs", 0, { cpu = 2 })
    workers:after{ seconds = 120 }
    assert.equal(0.1, workers.cluster:assignment("jobs", 0).smoothed.cpu)
    workers:settle{ rebalance = BY_CPU }
    assert.near(2, workers:load(workers.cluster:assignment("jobs", 0).owner_id, "cpu"), 0.1)
  end)
end)

describe("a worker that sends no reports", function()
  it("does not attract shards whenever the last report of one expires", function()
    local workers = settled()
    workers:with{ members = { { id = "d", kind = "worker" } } }
    workers:set("d", { mute = true })
    assert.equal(6, #workers:run({ rebalance = BY_CPU }, 1800).moves)
    assert.matches("d does not report the cpu of its shards", veena.try(BY_CPU, workers.cluster).reason)
  end)

  it("attracts none if it has reported before", function()
    local workers = settled()
    workers:set("c", { mute = true })
    assert.same({}, workers:run({ rebalance = BY_CPU }, 1800).moves)
  end)

  it("attracts none if its reports are empty", function()
    local c = settled().cluster
    local empty = { { member = "c", stats = {} } }
    for number = 16, 23 do
      table.insert(empty, { topic = "jobs", partition = number, stats = {} })
    end
    assert.same({}, veena.try(BY_CPU, c:report(empty)).intents)
  end)
end)
