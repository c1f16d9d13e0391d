local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local policies = { layout = veena.policy(here .. "layout.lua") }

local stable = veena.settle(policies, veena.cluster{
  members = { { id = "w1", kind = "worker" }, { id = "w2", kind = "worker" } },
  topics = { { name = "jobs", partitions = 12, stateless = true, labels = { canary = "2" } } },
})
local with_canary = stable:with{ members = { { id = "new", kind = "worker", tags = { canary = "yes" } } } }

describe("a canary", function()
  it("gets the labelled shards and no others", function()
    local report, c = veena.simulate(policies, with_canary)
    assert.is_true(report.converged)
    assert.same({ "new", "new" }, { c:assignment("jobs", 0).owner_id, c:assignment("jobs", 1).owner_id })
    assert.equal(2, c:counts("new").owned)
  end)

  it("gives them back when it stops", function()
    local t = veena.timeline(policies, (veena.settle(policies, with_canary))):stop("new"):advance(30)
    assert.same({ 6, 6 }, { t.cluster:counts("w1").owned, t.cluster:counts("w2").owned })
  end)

  it("passes the checker", function()
    local r = veena.check(policies, { clusters = 10 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
