local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local rebalance = veena.policy(here .. "rebalance.lua")

local MIDNIGHT = 1699920000 -- 2023-11-14 00:00 UTC

local function at(hour, drains)
  local rows = {}
  for p = 0, 3 do
    rows[#rows + 1] = { topic = "t", partition = p, owner_id = "a" }
  end
  return veena.cluster{ now = MIDNIGHT + hour * 3600, members = { { id = "a", draining = drains }, "b" },
    topics = { { name = "t", partitions = 4 } }, assignments = rows }
end

describe("quiet hours", function()
  it("keep partitions where they are, and the night evens them out", function()
    for hour, moves in pairs{ [6.9] = 2, [7] = 0, [18.9] = 0, [19] = 2 } do
      assert.equal(moves, #veena.try(rebalance, at(hour)).intents, hour)
    end
    assert.matches("quiet until 19:00 UTC", veena.try(rebalance, at(12)).reason)
  end)

  it("do not keep a member from draining", function()
    assert.equal(4, #veena.try(rebalance, at(12, true)).intents)
  end)

  it("pass the checker #extended", function()
    local r = veena.check(rebalance, { clusters = 30 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
