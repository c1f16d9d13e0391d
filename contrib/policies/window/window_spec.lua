local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

local SATURDAY = 1700265600 -- 2023-11-18 00:00 UTC

local function moves(hour, params, draining)
  local rows = {}
  for p = 0, 3 do
    rows[p + 1] = { topic = "t", partition = p, owner_id = "a" }
  end
  local c = veena.cluster{ now = SATURDAY + hour * 3600, members = { { id = "a", draining = draining }, "b" },
    topics = { { name = "t", partitions = 4 } }, assignments = rows }
  return #veena.try(veena.policy(here .. "rebalance.lua", params), c).intents
end

describe("a maintenance window", function()
  it("opens on its days and lasts past midnight", function()
    for hour, expected in pairs{ [1] = 0, [21.9] = 0, [22] = 2, [27.9] = 2, [28] = 0, [49] = 2, [70] = 0 } do
      assert.equal(expected, moves(hour), hour)
    end
  end)

  it("follows local time, and rejects an unknown day", function()
    assert.equal(2, moves(16.5, { utc_offset_h = 5.5 }))
    assert.has_error(function() moves(0, { days = "Sunday" }) end)
  end)

  it("does not delay a drain", function()
    assert.equal(4, moves(12, nil, true))
  end)
end)
