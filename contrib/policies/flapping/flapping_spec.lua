local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local policies = { placement = veena.policy(here .. "placement.lua"),
  rebalance = veena.policy(here .. "rebalance.lua") }

-- Member a leads all of "old", "new" is unplaced, and member b has just restarted so many times.
local function after_restarts(count)
  local rows = {}
  for p = 0, 3 do
    rows[p + 1] = { topic = "old", partition = p, owner_id = "a", replicas = { { id = "a" }, { id = "b" } } }
  end
  local c = veena.cluster{ members = { "a", "b" }, assignments = rows,
    topics = { { name = "old", partitions = 4, replicas = 2 }, { name = "new", partitions = 4 } } }
  for _ = 1, count do
    c = c:after{ seconds = 60, dead = { "b" } }:after{ seconds = 60, alive = { "b" } }
  end
  return c
end

local function share(c)
  return veena.settle(policies, c):counts("b").owned
end

describe("flap damping", function()
  it("ignores one restart", function()
    assert.equal(4, share(after_restarts(1)))
  end)

  it("withholds partitions and leaderships, for longer after each restart", function()
    assert.equal(0, share(after_restarts(2)))
    assert.equal(4, share(after_restarts(2):after{ seconds = 300 }))
    assert.equal(0, share(after_restarts(3):after{ seconds = 300 }))
  end)
end)
