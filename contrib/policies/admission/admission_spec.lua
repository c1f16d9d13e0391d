local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local admission = veena.policy(here .. "admission.lua")

describe("admission", function()
  local c = veena.cluster{ topics = {
    { name = "pay.orders", partitions = 300, labels = { protected = "yes" } }, { name = "pay.log", partitions = 100 },
  } }

  -- Returns the reason for rejecting the request, or nil.
  local function refusal(op, request)
    request.op, request.user = op, "ann"
    request.body = request.body or {}
    local yes, why = admission.admit(c, request)
    return not yes and why or nil
  end

  it("keeps protected topics, and their protection", function()
    assert.equal("pay.orders is protected", refusal("topic.delete", { topic = "pay.orders" }))
    assert.is_nil(refusal("topic.delete", { topic = "pay.log" }))
    assert.matches("cannot be changed",
      refusal("topic.alter", { topic = "pay.orders", body = { labels = { protected = "no" } } }))
    assert.is_nil(refusal("topic.alter", { topic = "pay.orders", body = { labels = { owner = "ann" } } }))
  end)

  it("wants a team in front of a name", function()
    assert.is_nil(refusal("topic.create", { topic = "shop.carts", body = {} }))
    for _, name in ipairs{ "carts", "payments.x", ".x", "shop" } do
      assert.matches("start with a team prefix", refusal("topic.create", { topic = name, body = {} }))
    end
  end)

  it("counts what a team has", function()
    assert.is_nil(refusal("topic.create", { topic = "pay.new", body = { partitions = 100 } }))
    assert.equal("pay would have 501 partitions; the quota is 500",
      refusal("topic.create", { topic = "pay.new", body = { partitions = 101 } }))
    assert.is_nil(refusal("topic.alter", { topic = "pay.log", body = { partitions = 200 } }))
    assert.matches("501", refusal("topic.alter", { topic = "pay.log", body = { partitions = 201 } }))
  end)

  it("has no word on other requests", function()
    assert.is_nil(refusal("move.set", { topic = "pay.orders" }))
    assert.is_nil(refusal("member.decommission", { member = "b1" }))
  end)
end)
