local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local liveness, failover = veena.policy(here .. "liveness.lua"), veena.policy(here .. "failover.lua")

-- Returns the numbers of liveness and failover intents for member a, and the reason.
local function react(silent, seconds)
  local c = veena.cluster{ members = { "a", "b", "c", "d" }, topics = { { name = "t", partitions = 1, replicas = 2 } },
    assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "d" } } } },
  }:after{ seconds = seconds, silent = silent }
  local r = veena.try(failover, c, { assignment = "t/0" })
  return { #veena.try(liveness, c, { member = "a" }).intents, #r.intents }, r.reason
end

describe("the mass-failure brake", function()
  it("lets an ordinary failure through", function()
    assert.same({ 1, 1 }, (react({ "a", "b" }, 60)))
  end)

  it("holds while most members are silent", function()
    local intents, reason = react({ "a", "b", "c" }, 60)
    assert.same({ 0, 0 }, intents)
    assert.equal("brake: 3 of 4 members are silent", reason)
  end)

  it("releases when the failure lasts", function()
    assert.same({ 1, 1 }, (react({ "a", "b", "c" }, 600)))
  end)
end)
