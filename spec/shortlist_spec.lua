-- On a large fleet, the engine reads only the members whose turn can come.

local veena = require "veena.spec"

local short = veena.policy{ source = [[--!veena 2
  return { place = function(cluster, topic, partitions)
    return require("engine").place(cluster, topic, partitions)
  end }]] }
local full = veena.policy("policies/placement.lua") -- A policy from a file sees every candidate.

local function choose(...) return (select(math.random(select("#", ...)), ...)) end

local function random_members()
  local members, racks, odd_one_in = {}, choose(0, 1, 2, 3, 3, 4, 7), choose(12, 1000)
  for i = 1, math.random(70, 160) do
    local m = { id = ("b%03d"):format(i), tags = { host = "h" .. i } }
    if racks > 0 then
      m.tags.rack = "r" .. math.min(math.random(racks), math.random(2 * racks)) -- The racks differ in size.
    end
    if math.random(odd_one_in) == 1 then
      choose(
        function() m.status = "dead" end,
        function() m.draining = true end,
        function() m.tags.rack = nil end,
        function() m.labels, m.tags.rack = { rack = m.tags.rack }, nil end,
        function() m.features = { "load" } end,
        function() m.stats = { bytes = 95, capacity = 100 } end)()
    end
    members[i] = m
  end
  return members
end

describe("the shortlist of a placement", function()
  it("gives the same result as the whole fleet", function()
    for seed = 1, os.getenv("SCALE") == "full" and 400 or 15 do
      math.randomseed(seed)
      local topics = {}
      for i = 1, 16 do
        topics[i] = { name = "t" .. i, partitions = choose(1, 3, 8, 16, 17, 24), replicas = choose(1, 2, 3, 3) }
      end
      local cluster = veena.cluster{ members = random_members(), topics = topics }
      for _, topic in ipairs(topics) do
        local expected = veena.try(full, cluster, { topic = topic.name })
        local found = veena.try(short, cluster, { topic = topic.name })
        assert.same(expected.intents, found.intents, ("seed %d, topic %s"):format(seed, topic.name))
        assert.equal(expected.reason, found.reason)
        cluster = cluster:apply(expected.intents)
      end
    end
  end)

  local function large_cluster()
    local members = {}
    for i = 1, 999 do
      members[i] = { id = ("b%03d"):format(i), tags = { rack = "r" .. i % 3 } }
    end
    return veena.cluster{ members = members, topics = { { name = "t", partitions = 3, replicas = 3 } } }
  end

  it("keeps the head and the tail of each site's queue, and counts the rest", function()
    local ids, omitted = {}, 0
    local query = { key = function(m) return m.index end, site_tag = "rack", copies = 3, head = 1, tail = 1 }
    for i, m in ipairs(large_cluster():shortlist(query)) do
      ids[i], omitted = m.id, omitted + (m.omitted or 0)
    end
    assert.same({ "b001", "b002", "b003", "b997", "b998", "b999" }, ids)
    assert.equal(993, omitted)
  end)

  it("is not given to an edited policy, which may filter the candidates", function()
    local edited = veena.policy{ source = [[--!veena 2
      return { place = function(cluster, topic)
        return {}, tostring(#require("engine").begin_placement(cluster, topic):list_candidates())
      end }]] }
    assert.equal("999", veena.try(edited, large_cluster(), { topic = "t" }).reason)
  end)

  it("saves memory", function()
    local cluster = large_cluster()
    local saved = veena.try(full, cluster, { topic = "t" }).bytes - veena.try(short, cluster, { topic = "t" }).bytes
    assert.is_true(saved > 999 * 200, saved)
  end)
end)
