local veena = require "veena.spec"

local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""
local policies = { layout = veena.policy(here .. "layout.lua") }

local function worker(id, tags)
  return { id = id, kind = "worker", tags = tags }
end

local function start()
  local topics = {
    { name = "tenant.berlin", partitions = 1, labels = { region = "eu" } },
    { name = "tenant.big", partitions = 1, labels = { dedicated = "big" } },
  }
  for i = 1, 12 do
    table.insert(topics, { name = "tenant." .. i, partitions = 1 })
  end
  local members = { worker("eu1", { region = "eu" }), worker("eu2", { region = "eu" }),
    worker("us1", { region = "us" }), worker("own", { dedicated = "big" }) }
  return veena.timeline(policies, veena.cluster{ members = members, topics = topics }):advance(60)
end

local function owner(t, topic)
  return t.cluster:assignment(topic, 0).owner_id
end

describe("a tenant", function()
  it("stays in its region, even if no worker is left there", function()
    local t = start()
    assert.matches("^eu", owner(t, "tenant.berlin"))
    assert.equal("eu2", owner(t:stop("eu1"):advance(60), "tenant.berlin"))
    assert.not_equal("us1", owner(t:stop("eu2"):advance(60), "tenant.berlin"))
  end)

  it("is alone on its dedicated worker", function()
    local t = start()
    assert.same({ "own", 1 }, { owner(t, "tenant.big"), t.cluster:counts("own").owned })
  end)

  it("moves when it gets a label", function()
    local t = start():with{ topics = { { name = "tenant.berlin", labels = { region = "us" } } } }:advance(60)
    assert.equal("us1", owner(t, "tenant.berlin"))
  end)
end)
