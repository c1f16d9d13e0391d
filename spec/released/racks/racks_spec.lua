local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local placement, rebalance = veena.policy(here .. "placement.lua"), veena.policy(here .. "rebalance.lua")

local function rack(id, name)
  return { id = id, tags = { rack = name } }
end

local RACK = { a = "r1", b = "r1", c = "r2", d = "r3" }
local MEMBERS = { rack("a", "r1"), rack("b", "r1"), rack("c", "r2"), rack("d", "r3") }

describe("racks", function()
  it("each get a third of a topic", function()
    local c = veena.cluster{ members = MEMBERS, topics = { { name = "t", partitions = 9 } } }
    local count = {}
    for _, intent in ipairs(veena.try(placement, c, { topic = "t" }).intents) do
      count[RACK[intent.to]] = (count[RACK[intent.to]] or 0) + 1
    end
    assert.same({ r1 = 3, r2 = 3, r3 = 3 }, count)
  end)

  it("have one copy of a partition each, and a second when there are no more", function()
    local c = veena.cluster{ members = MEMBERS, topics = { { name = "t", partitions = 3, replicas = 3 } } }
    for _, ids in pairs((placement.place(c, "t", { 0, 1, 2 }))) do
      assert.same(3, #ids)
      assert.is_true(RACK[ids[1]] ~= RACK[ids[2]] and RACK[ids[2]] ~= RACK[ids[3]] and RACK[ids[1]] ~= RACK[ids[3]])
    end
    for _, ids in pairs((placement.place(c, { name = "u", replicas = 5 }, { 0 }))) do
      table.sort(ids)
      assert.same({ "a", "b", "c", "d" }, ids)
    end
  end)

  it("hold a child's partition apart from its parent's, when it is placed and when it moves", function()
    local c = veena.cluster{
      members = {
        rack("a", "r1"), rack("b", "r1"), { id = "c", draining = true, tags = { rack = "r2" } }, rack("d", "r2"),
      },
      topics = { { name = "p", partitions = 3 }, { name = "k", partitions = 3, parent = "p" } },
      assignments = { { topic = "p", partition = 0, owner_id = "a" }, { topic = "k", partition = 0, owner_id = "c" } },
    }
    assert.same({ [0] = "d" }, (placement.place(c, "k", { 0 })))
    assert.equal("d", veena.try(rebalance, c).intents[1].to)
  end)

  it("pass the checker #extended", function()
    local r = veena.check({ placement, rebalance }, { clusters = 30 })
    assert(r.ok, r.failures[1] and r.failures[1].message)
  end)
end)
