-- The audit names the obstacle that keeps partitions in too few racks, and is silent if there is none.

local veena = require "veena.spec"

local GIB = 1 << 30

-- The topic t has its replicas on a1, a2 and b1, so each partition lacks rack c. Disks have 100 GiB, and sizes are in
-- GiB. `members` adds brokers, or changes their fields; the first letter of an id is the rack.
local function describe_cluster(members, options)
  options = options or {}
  local count = options.partitions or 4
  local size = options.size or 5
  local d = { members = {}, assignments = {}, settings = options.settings,
    topics = { { name = "t", partitions = count, replicas = 3 } } }
  local ids = {}
  for _, id in ipairs{ "a1", "a2", "b1" } do
    members[id] = members[id] or { used = count * size }
  end
  for id in pairs(members) do
    table.insert(ids, id)
  end
  table.sort(ids)
  for i, id in ipairs(ids) do
    local m = { id = id, kind = "broker", features = { "load" }, tags = { rack = id:sub(1, 1) },
      stats = { bytes = members[id].used * GIB, capacity = 100 * GIB } }
    for field, value in pairs(members[id]) do
      m[field] = value
    end
    m.used = nil
    d.members[i] = m
  end
  for p = 0, count - 1 do
    d.assignments[p + 1] = { topic = "t", partition = p, owner_id = "a1", replicas = { "a1", "a2", "b1" },
      pinned = options.pinned, stats = { bytes = size * GIB } }
  end
  return d
end

local function audit(description, policies)
  return (select(3, veena.audit(policies or {}, veena.cluster(description), true)))
end

local function layout_with(goal)
  return { layout = veena.policy{ source = ('--!veena 2\nreturn require("shipped.layout").with(%s)'):format(goal) } }
end

local function full_rack()
  return { c1 = { used = 79 } }
end

describe("lost protection", function()
  it("names a full rack and the space that would bring every replica back", function()
    assert.same({ partitions = 4, is_estimate = false,
      obstacle = "rack c is full, and lacks 19.0 GiB; add a broker there, free space, or raise max_disk" },
      audit(describe_cluster(full_rack())))
    local after = veena.settle({}, veena.cluster(describe_cluster{ c1 = { used = 79 - 19 } }))
    assert.same({ 0, 0 }, { veena.score(after).offline, veena.score(after).site_violations })
  end)

  it("is reported exactly where the rebalance can start no move", function()
    for used = 70, 90 do
      local d = describe_cluster{ c1 = { used = used } }
      local spreads = false
      for _, intent in ipairs(veena.try(veena.shipped("rebalance"), veena.cluster(d)).intents) do
        spreads = spreads or intent.to == "c1"
      end
      assert.equal(spreads, audit(d) == nil, used)
    end
  end)

  it("adds up the disks of the rack, and allows for space that is in pieces", function()
    assert.matches("lacks 15.0 GiB", audit(describe_cluster{ c1 = { used = 77 }, c2 = { used = 78 } }).obstacle)
    local pieces = describe_cluster({ c1 = { used = 77 }, c2 = { used = 77 } }, { partitions = 1 })
    assert.matches("lacks 2.0 GiB", audit(pieces).obstacle)
  end)

  it("does not depend on a free move slot", function()
    assert.equal(4, audit(describe_cluster(full_rack(), { settings = { max_moves = 0 } })).partitions)
  end)

  it("counts no member that is dead, cordoned or draining as free space", function()
    for field, value in pairs{ status = "dead", cordoned = true, draining = true } do
      assert.equal(4, audit(describe_cluster{ c1 = { used = 79 }, c2 = { used = 0, [field] = value } }).partitions)
    end
  end)

  it("is found for the inner failure domains", function()
    local d = describe_cluster(full_rack(), { settings = { site_tag = "zone", subsite_tags = "rack" } })
    for _, m in ipairs(d.members) do
      m.tags.zone = "z"
    end
    assert.matches("^zone z, rack c is full", audit(d).obstacle)
  end)

  it("names brokers that are too old, and a balance that ranks higher", function()
    local d = describe_cluster{ c1 = { used = 0 } }
    for _, m in ipairs(d.members) do
      m.tags.data_version = m.id == "c1" and "1" or "2"
    end
    assert.matches("rack c have an older data_version", audit(d).obstacle)

    d = describe_cluster{ c1 = { used = 0 } }
    d.topics[2] = { name = "u", partitions = 8 }
    for p = 0, 7 do
      table.insert(d.assignments, { topic = "u", partition = p, owner_id = "c1", stats = { bytes = 5 * GIB } })
    end
    local order = { "constraints", "capacity", "topics", "replicas", "load", "leaders", "sites" }
    assert.matches("the goal load keeps replicas out of rack c",
      audit(d, { rebalance = veena.shipped("rebalance", { goals = order }) }).obstacle)
  end)

  it("is estimated from a sample of a large cluster", function()
    local found = audit(describe_cluster({ c1 = { used = 80 } }, { partitions = 4096, size = 1 / 128 }))
    assert.same({ 4096, true }, { found.partitions, found.is_estimate })
    assert.matches("lacks 32.0 GiB", found.obstacle)
  end)
end)

describe("protection is not lost", function()
  it("in a fleet with fewer racks than replicas", function()
    assert.is_nil(audit(describe_cluster{ b2 = { used = 90 } }))
  end)

  it("while the move is queued or under way", function()
    assert.is_nil(audit(describe_cluster({ c1 = { used = 0 } }, { settings = { max_moves = 0 } })))
    local d = describe_cluster({ c1 = { used = 79 } }, { partitions = 1 })
    d.assignments[1].replicas[4] = { id = "c1", coming = true, in_sync = false, replaces = "a2" }
    assert.is_nil(audit(d))
  end)

  it("while the rack, or its only broker with space, is in maintenance", function()
    local maintenance = { reason = "upgrade" }
    assert.is_nil(audit(describe_cluster{ c1 = { used = 79, maintenance = maintenance } }))
    assert.is_nil(audit(describe_cluster{ c1 = { used = 79 }, c2 = { used = 0, maintenance = maintenance } }))
    assert.truthy(audit(describe_cluster{ c1 = { used = 79 }, c2 = { used = 79, maintenance = maintenance } }))
  end)

  it("if a pin or a pool confines the topic", function()
    assert.is_nil(audit(describe_cluster(full_rack(), { pinned = true })))
    local d = describe_cluster(full_rack(), { settings = { pool_tag = "pool" } })
    d.members[4].tags.pool = "other"
    assert.is_nil(audit(d))
  end)

  it("if a rule confines the topic, although the rack is also full", function()
    local d = describe_cluster(full_rack())
    assert.is_nil(audit(d, layout_with[[{ name = "ab", forbids = function(_, _, m) return m.tags.rack == "c" end }]]))
    assert.is_nil(audit(d, layout_with[[{ name = "ab", before = "sites",
      cost = function(_, _, m) return m.tags.rack == "c" and 1 or 0 end }]]))
    assert.truthy(audit(d, layout_with[[{ name = "other", forbids = function(_, _, m) return m.id == "x" end }]]))
  end)

  it("if the rebalance omits the goal", function()
    local rebalance = veena.shipped("rebalance", { goals = { "constraints", "capacity" } })
    assert.is_nil(audit(describe_cluster(full_rack()), { rebalance = rebalance }))
  end)
end)
