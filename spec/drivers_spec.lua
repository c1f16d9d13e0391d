-- Redis agents and other brokers never share a topic.

local veena = require "veena.spec"

---Returns a cluster with the agents r1 to r3 and the other brokers b1 to b3.
local function mixed_cluster(topics, assignments, settings)
  local members = {}
  for i = 1, 3 do
    table.insert(members, { id = "r" .. i, tags = { driver = "redis" } })
    table.insert(members, { id = "b" .. i })
  end
  return veena.cluster{ members = members, topics = topics, assignments = assignments, settings = settings }
end

local function all_on(topic, count, id)
  local assignments = {}
  for partition = 0, count - 1 do
    table.insert(assignments, { topic = topic, partition = partition, owner_id = id })
  end
  return assignments
end

describe("a cluster with Redis agents and other brokers", function()
  it("places a new topic by its label, and then rests", function()
    local report, final = veena.simulate({}, mixed_cluster{ { name = "log", partitions = 6, replicas = 2 },
      { name = "cache", partitions = 3, replicas = 2, labels = { driver = "redis" } } })
    assert.same({ b1 = 4, b2 = 4, b3 = 4 }, final:holders("log"))
    assert.same({ r1 = 2, r2 = 2, r3 = 2 }, final:holders("cache"))
    assert.same({ true, {}, {} }, { report.converged, report.refused, report.after.violations })
  end)

  it("balances a stored topic within its kind, whatever its label says", function()
    local report, final = veena.simulate({}, mixed_cluster({ { name = "t", partitions = 6 } }, all_on("t", 6, "r1")))
    assert.same({ r1 = 2, r2 = 2, r3 = 2 }, final:holders("t"))
    assert.same({ true, {}, {} }, { report.converged, report.refused, report.after.violations })

    local labelled = { { name = "t", partitions = 6, labels = { driver = "redis" } } }
    assert.same({ b1 = 2, b2 = 2, b3 = 2 },
      select(2, veena.simulate({}, mixed_cluster(labelled, all_on("t", 6, "b1")))):holders("t"))
  end)

  it("does not move a Redis topic to other brokers because it lacks its pool's label", function()
    local cluster = mixed_cluster({ { name = "t", partitions = 2 } }, all_on("t", 2, "r1"), { pool_tag = "driver" })
    local report, final = veena.simulate({}, cluster)
    assert.same({ { r1 = 2 }, {} }, { final:holders("t"), report.refused })
  end)

  it("refuses a policy's targets of the other kind", function()
    local placement = veena.policy{ source = [[--!veena 2
      return { place = function(_, _, partitions)
        local owners = {}
        for _, partition in ipairs(partitions) do
          owners[partition] = partition == 0 and { "r1", "b1" } or { "b2", "r2" }
        end
        return owners
      end }]] }
    local cluster = mixed_cluster{ { name = "t", partitions = 2, replicas = 2 } }
    local _, final = veena.simulate({ placement = placement }, cluster)
    for id in pairs(final:holders("t")) do
      assert.matches("^r", id)
    end
    assert.equal(1, final:holders("t").r1)
  end)
end)

describe("a topic with the label driver=redis", function()
  it("waits for an agent", function()
    local cluster = veena.cluster{ members = { "b1" }, topics = { { name = "t", labels = { driver = "redis" } } } }
    local result = veena.try(veena.shipped("placement"), cluster, { topic = "t" })
    assert.same({}, result.intents)
    assert.matches("the topic needs Redis agents", result.reason)
  end)
end)
