local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local policies = {}
for _, kind in ipairs{ "placement", "rebalance", "failover" } do
  policies[kind] = veena.policy(here .. kind .. ".lua")
end

local function cluster(placement)
  return (veena.settle({ placement = placement }, veena.cluster{
    members = { "a", "b", "c", { id = "s1", tags = { disk = "ssd" } }, { id = "s2", tags = { disk = "ssd" } } },
    topics = { { name = "t", partitions = 10, replicas = 3, labels = { tier = "fast" } } } }))
end

local function led_from_ssd(c)
  return c:counts("s1").leads + c:counts("s2").leads
end

describe("a fast topic", function()
  it("is placed with its leaders on SSDs", function()
    assert.equal(10, led_from_ssd(cluster(policies.placement)))
  end)

  it("is moved there by the rebalance", function()
    local report, c = veena.simulate(policies, cluster(veena.shipped("placement")))
    assert.same({ true, 10 }, { report.converged, led_from_ssd(c) })
  end)

  it("fails over to another SSD", function()
    local c = cluster(policies.placement):after{ dead = { "s1" }, seconds = 60 }
    local a = { topic = "t", partition = 0, owner_id = "s1",
      replicas = { { id = "s1", in_sync = true }, { id = "a", in_sync = true }, { id = "s2", in_sync = true } } }
    assert.equal("s2", (policies.failover.elect(c, a)))
    assert.equal("a", (veena.shipped("failover").elect(c, a)))
  end)

  it("passes the checker", function()
    local r = veena.check(policies, { clusters = 10 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
