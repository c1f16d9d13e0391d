-- Load reports and history in the view and the test kit.

local veena = require "veena.spec"

local function cluster()
  return veena.cluster{
    members = { { id = "a", stats = { bytes = 500, capacity = 1000, age_s = 7 }, status_since = 5 },
      { id = "b", stats = { bytes = 100 } }, { id = "c", stats = { bytes = 0 } }, { id = "d", stats = { bytes = 0 } } },
    topics = { "s", { name = "r", partitions = 1, replicas = 2 } },
    assignments = {
      { topic = "s", partition = 0, owner_id = "a", target_id = "b", stats = { bytes = 30, rate = 0.5 },
        progress = { copied_bytes = 10, total_bytes = 30 } },
      { topic = "r", partition = 0, owner_id = "a", preferred = "b", moved_at = 9, stats = { bytes = 100 },
        replicas = { { id = "a", leo = 8 }, { id = "b", leo = 6 } } },
    },
  }
end

local function used(c)
  local list = {}
  for i, m in ipairs(c:members()) do
    list[i] = m.stats.bytes
  end
  return list
end

describe("load in the view", function()
  it("survives steps and fixtures", function()
    local first = cluster()
    local fixture = veena.cluster(veena.json(veena.describe(first)))
    for _, c in ipairs{ first, fixture, first:after{ seconds = 1e6 }:with{ members = { "a" } } } do
      local r, move = c:assignment("r", 0), c:moves()[1]
      assert.same({ bytes = 500, capacity = 1000, age_s = 7 }, c:member("a").stats)
      assert.same({ 5, "b", 9, 6 }, { c:member("a").status_since, r.preferred, r.moved_at, r.replicas[2].leo })
      assert.same({ 0.5, 10, 30 }, { move.stats.rate, move.progress.copied_bytes, move.progress.total_bytes })
      assert.is_nil(c:assignment("s", 1).stats)
    end
  end)

  it("moves bytes and the preference when moves complete", function()
    local moving = cluster():apply{ { topic = "r", partition = 0, from = "b", to = "c" },
      { topic = "r", partition = 0, to = "d" } }
    local c = moving:after{ seconds = 10, complete = true }
    assert.same({ 500, 100, 0, 0 }, used(moving))
    assert.same({ 470, 30, 100, 100 }, used(c))
    assert.equal(0, c:member("a").stats.age_s)
    assert.same({ c.now, c.now }, { c:assignment("s", 0).moved_at, c:assignment("r", 0).moved_at })
    assert.equal("c", c:assignment("r", 0).preferred)
    assert.is_nil(c:apply{ { topic = "s", partition = 0, to = "c" } }:moves()[1].progress)
  end)

  it("keeps the preferred leader through elections, which are not moves", function()
    local c = cluster()
    for _, leader in ipairs{ "b", "a" } do
      c = c:apply{ { topic = "r", partition = 0, leader = leader } }:after{ complete = true }
      assert.same({ "b", 9 }, { c:assignment("r", 0).preferred, c:assignment("r", 0).moved_at })
    end
  end)

  it("counts status changes until a member is stable for an hour", function()
    local c = cluster():after{ dead = { "a" } }:after{ seconds = 60, alive = { "a" } }
    assert.same({ c.now, 2 }, { c:member("a").status_since, c:member("a").status_changes })
    assert.equal(0, c:after{ seconds = 3600 }:member("a").status_changes)
  end)

  it("drops an expired report and rejects a malformed one", function()
    local function stats(given)
      return veena.cluster{ members = { { id = "a", stats = given } } }:member("a").stats
    end
    assert.equal(1, stats{ bytes = 1, age_s = 300 }.bytes)
    assert.is_nil(stats{ bytes = 1, age_s = 301 })
    for _, bad in ipairs{ 5, { 1 }, { bytes = -1 }, { bytes = "1" }, { Bytes = 1 }, { [("x"):rep(33)] = 1 } } do
      assert.error_matches(function() stats(bad) end, "stats must")
    end
  end)
end)
