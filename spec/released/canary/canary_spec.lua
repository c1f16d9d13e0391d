local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local placement, rebalance = veena.policy(here .. "placement.lua"), veena.policy(here .. "rebalance.lua")

describe("the canary pool", function()
  local members = { "a", "b", { id = "x", tags = { pool = "canary" } }, { id = "y", tags = { pool = "canary" } } }
  local topics = { { name = "safe", partitions = 6 }, { name = "new", partitions = 4, labels = { pool = "canary" } } }

  it("has its own topics and no others", function()
    local c = veena.cluster{ members = members, topics = topics }
    for _, t in ipairs(topics) do
      c = c:apply(veena.try(placement, c, { topic = t.name }).intents)
    end
    assert.same({ 3, 3, 2, 2 }, { c:load("a"), c:load("b"), c:load("x"), c:load("y") })
    assert.same({}, veena.try(rebalance, c, { placement = placement }).intents)
  end)

  it("is closed to moves by hand", function()
    local c = veena.cluster{ members = members, topics = topics }
    local yes, why = placement.allowed(c, c:topic("safe"), 0, c:member("x"))
    assert.is_false(yes)
    assert.equal("safe belongs to pool (default), but x is in canary", why)
  end)

  it("is evened out by itself", function()
    local rows = {}
    for p = 0, 3 do
      rows[#rows + 1] = { topic = "new", partition = p, owner_id = "x" }
    end
    local c = veena.cluster{ members = members, topics = topics, assignments = rows }
    local view = veena.settle({ placement = placement, rebalance = rebalance }, c)
    assert.same({ 3, 3, 2, 2 }, { view:load("a"), view:load("b"), view:load("x"), view:load("y") })
  end)

  it("gets what is labelled later, and gives up what is not", function()
    local c = veena.cluster{ members = members, topics = topics, assignments = {
      { topic = "new", partition = 0, owner_id = "a" }, { topic = "safe", partition = 0, owner_id = "x" },
    } }
    local intents = veena.try(rebalance, c, { placement = placement }).intents
    assert.same({ "new", "x", "safe", "a" }, { intents[1].topic, intents[1].to, intents[2].topic, intents[2].to })
  end)

  it("passes the checker #extended", function()
    local r = veena.check({ placement, rebalance }, { clusters = 30 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
    -- More partitions are misplaced than may move at once. The first ones must not have to move again.
    r = veena.check({ placement, rebalance }, { seed = 80, clusters = 1 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
