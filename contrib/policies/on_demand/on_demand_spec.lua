local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local policies = { layout = veena.policy(here .. "layout.lua") }

local cluster = veena.settle(policies, veena.cluster{
  members = { { id = "spot1", kind = "worker", tags = { spot = "yes" } }, { id = "steady", kind = "worker" } },
  topics = {
    { name = "cron", partitions = 1, stateless = true, labels = { spot = "no" } },
    { name = "jobs", partitions = 7, stateless = true },
  },
})

describe("a topic that avoids spot machines", function()
  it("runs on one only while no other worker is left", function()
    local t = veena.timeline(policies, cluster)
    assert.equal("steady", t.cluster:assignment("cron", 0).owner_id)
    t:silence("steady"):advance(30)
    assert.equal("spot1", t.cluster:assignment("cron", 0).owner_id)
    t:recover("steady"):advance(600)
    assert.equal("steady", t.cluster:assignment("cron", 0).owner_id)
  end)

  it("passes the checker", function()
    local r = veena.check(policies, { clusters = 10 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
