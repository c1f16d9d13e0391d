local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local placement, rebalance = veena.policy(here .. "placement.lua"), veena.policy(here .. "rebalance.lua")

local function disk(id, gib)
  return { id = id, tags = { disk_gib = gib } }
end

describe("disks", function()
  local members = { disk("a", "500"), disk("b", "1000"), disk("c", "1500") }

  it("get partitions by their size", function()
    local c = veena.cluster{ members = members, topics = { { name = "t", partitions = 12 } } }
    c = c:apply(veena.try(placement, c, { topic = "t" }).intents)
    assert.same({ 2, 4, 6 }, { c:load("a"), c:load("b"), c:load("c") })
    assert.same({}, veena.try(rebalance, c).intents)
  end)

  it("are evened out when one comes", function()
    local c = veena.cluster{ members = members, topics = { { name = "t", partitions = 12 } } }
    c = c:apply(veena.try(placement, c, { topic = "t" }).intents):with{ members = { disk("d", "3000") } }
    local view, _, moves = veena.settle({ rebalance = rebalance }, c)
    assert.equal(6, view:load("d"))
    assert.equal(6, #moves)
  end)

  it("that say nothing, or nonsense, count as 1000 GiB", function()
    local c = veena.cluster{ members = { "a", disk("b", "0"), disk("c", "big"), disk("d", "-5") },
      topics = { { name = "t", partitions = 4 } } }
    c = c:apply(veena.try(placement, c, { topic = "t" }).intents)
    assert.same({ 1, 1, 1, 1 }, { c:load("a"), c:load("b"), c:load("c"), c:load("d") })
  end)

  it("pass the checker #extended", function()
    local r = veena.check({ placement, rebalance }, { clusters = 30 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
