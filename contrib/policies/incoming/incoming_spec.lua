local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local rebalance = veena.policy(here .. "rebalance.lua")

describe("a limit on incoming copies", function()
  local c = veena.settle({ placement = veena.shipped("placement") }, veena.cluster{ members = { "a", "b", "c" },
    topics = { { name = "t", partitions = 12 }, { name = "r", partitions = 12, replicas = 2 } } })
  c = c:with{ members = { "new" } }

  it("holds while copies are in flight", function()
    local intents = veena.try(rebalance, c).intents
    assert.equal(2, #intents)
    assert.same({}, veena.try(rebalance, c:apply(intents)).intents)
  end)

  it("costs no extra move", function()
    local view, _, moves = veena.settle({ rebalance = rebalance }, c)
    assert.equal(9, #moves)
    assert.equal(0, veena.score(view).replicas.spread)
  end)
end)
