-- The shipped liveness, drain and failover policies.

local veena = require "veena.spec"

local liveness = veena.policy("policies/liveness.lua")
local drain = veena.policy("policies/drain.lua")
local failover = veena.policy("policies/failover.lua")
local NOW = 1700000000

local function cluster(more)
  local d = {
    now = NOW, leader = "n1", leader_for_s = 3600,
    servers = { { id = "n1", leader = true }, { id = "n2" }, { id = "n3" } },
    members = { "n1", { id = "n2", last_heartbeat = NOW - 31 }, { id = "n3", last_heartbeat = NOW - 30 },
      { id = "b1", kind = "broker", last_heartbeat = NOW - 3600 } },
  }
  for key, value in pairs(more or {}) do
    d[key] = value
  end
  return veena.cluster(d)
end

describe("liveness", function()
  local function verdict_on(c, id)
    return veena.try(liveness, c, { member = id }).intents[1]
  end

  it("calls dead who was silent for longer than dead_after_s, and says why", function()
    local c = cluster()
    assert.is_true(verdict_on(c, "n2").dead)
    assert.equal("no heartbeat for 31 s; the limit is 30", verdict_on(c, "n2").reason)
    assert.is_nil(verdict_on(c, "n3"))
    assert.is_nil(verdict_on(c, "n1"))
    assert.is_nil(verdict_on(cluster{ settings = { dead_after_s = 60 } }, "n2"))
  end)

  -- F34: a leader that has not watched for long, and a clock that jumps.
  it("kills nobody for what this leader has not watched (F34)", function()
    assert.is_nil(verdict_on(cluster{ leader_for_s = 20 }, "b1"))
    assert.is_nil(verdict_on(cluster{ now = NOW - 3600 }, "n2"))
    local rude = veena.policy{
      source = "return { rules = { { name = 'a', decide = function() return { dead = true } end } } }" }
    local r = veena.try(rude, cluster{ leader_for_s = 5 }, { member = "b1" })
    assert.same({}, r.intents)
    assert.equal("not_watched", r.refused[1].code)
  end)

  it("leaves a quorum of voters alive (F34)", function()
    local c = cluster()
    assert.equal(1, #veena.try(liveness, c, { member = "n2" }).intents)
    local r = veena.try(liveness, c:after{ dead = { "n3" } }, { member = "n2" })
    assert.equal(0, #r.intents)
    c = cluster{ members = { "n1", { id = "n2", last_heartbeat = NOW - 99 }, { id = "n3", status = "dead" },
      { id = "b1", last_heartbeat = NOW - 99 } }, servers = { { id = "n1", leader = true }, { id = "n2" },
      { id = "n3", alive = false } } }
    r = veena.try(liveness, c, { member = "n2" })
    assert.equal("no_healthy_majority", r.refused[1].code)
    assert.equal(1, #veena.try(liveness, c, { member = "b1" }).intents)
  end)

  it("takes effect in the cluster that follows", function()
    local c = cluster()
    c = c:apply(veena.try(liveness, c, { member = "n2" }).intents)
    assert.equal("dead", c:member("n2").status)
    c = c:after{ seconds = 5, alive = { "n2" } }
    assert.equal("alive", c:member("n2").status)
    assert.equal(NOW + 5, c:member("n2").last_heartbeat)
  end)
end)

describe("drain", function()
  local function holding(assignments, more)
    local d = { members = { "a", { id = "b", draining = true } }, topics = { "t" }, assignments = assignments }
    for key, value in pairs(more or {}) do
      d[key] = value
    end
    return veena.cluster(d)
  end

  it("waits for partitions and moves", function()
    local c = holding{ { topic = "t", partition = 0, owner_id = "b" } }
    local done, reason = drain.finished(c, c:member("b"))
    assert.is_false(done)
    assert.equal("still owns 1 partitions", reason)
    c = holding{ { topic = "t", partition = 0, owner_id = "a", target_id = "b" } }
    done, reason = drain.finished(c, c:member("b"))
    assert.is_false(done)
    assert.equal("still the target of 1 moves", reason)
  end)

  it("lets go of who holds nothing, behind the minimum of voters", function()
    local c = holding{ { topic = "t", partition = 0, owner_id = "a" } }
    local r = veena.try(drain, c, { member = "b" })
    assert.same({ { member = "b", remove = true, reason = "no assignments remain" } }, r.intents)
    assert.is_nil(c:apply(r.intents):member("b"))
    c = holding({}, { servers = { { id = "a" }, { id = "b" }, { id = "c" } } })
    assert.equal("below_min_voters", veena.try(drain, c, { member = "b" }).refused[1].code)
    local rude = veena.policy{ source = "return { finished = function() return true end }" }
    c = holding{ { topic = "t", partition = 0, owner_id = "b" } }
    assert.equal("member_holds", veena.try(rude, c, { member = "b" }).refused[1].code)
  end)
end)

describe("failover", function()
  local function elect(members, replicas)
    local c = veena.cluster{ members = members, topics = { "t" } }
    return failover.elect(c, { topic = "t", partition = 0, owner_id = "a", replicas = replicas })
  end
  local gone = { id = "a", status = "dead", last_heartbeat = NOW - 60 }

  it("waits for a leader that lives or may come back", function()
    assert.is_nil(elect({ "a", "b" }, { { id = "a", in_sync = true }, { id = "b", in_sync = true } }))
    local _, reason = elect({ { id = "a", status = "dead", last_heartbeat = NOW - 5 }, "b" },
      { { id = "b", in_sync = true } })
    assert.equal("a may come back within 10 s", reason)
  end)

  it("skips a successor that is falling silent too, if the leader needs no lease", function()
    local function successor(b_silent_s, c_silent_s, write_without_lease, settings)
      local c = veena.cluster{ settings = settings,
        members = { gone, { id = "b", silent_s = b_silent_s }, { id = "c", silent_s = c_silent_s } },
        topics = { { name = "t", partitions = 1, replicas = 3, write_without_lease = write_without_lease } },
        assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { "a", "b", "c" } } } }
      return (failover.elect(c, c:assignment("t", 0)))
    end
    assert.is_nil(successor(7, 7, true))
    assert.equal("c", successor(7, 4, true))
    assert.equal("b", successor(7, 7, false))
    assert.is_nil(successor(21, 21, true, { failover_after_s = 60, dead_after_s = 30 }))
  end)

  it("waits for such a successor before it elects a replica with a fault", function()
    local function choose(b_silent_s)
      local c = veena.cluster{ members = { gone, { id = "b", silent_s = b_silent_s }, "c" },
        topics = { { name = "t", partitions = 1, replicas = 3, write_without_lease = true } },
        assignments = { { topic = "t", partition = 0, owner_id = "a",
          replicas = { "a", "b", { id = "c", fault = "failed" } } } } }
      return { failover.elect(c, c:assignment("t", 0)) }
    end
    assert.same({ nil, "b could take over, but its heartbeat is overdue" }, choose(6))
    assert.equal("c", choose(10)[1])
  end)

  it("prefers in-sync, then eligible, then lagging replicas, and then the best log", function()
    for _, case in ipairs{
      { { eligible = true }, {} },
      { { lagging = true }, { eligible = true } },
      { { in_sync = false, leo = 9 }, { lagging = true, leo = 1 } },
      { { in_sync = false, leo = 9 }, { in_sync = false, best = true } },
      { { in_sync = false, leo = 8 }, { in_sync = false, leo = 9 }, unclean = true },
    } do
      case[1].id, case[2].id = "b", "c"
      local c = veena.cluster{
        members = { gone, "b", "c" }, topics = { { name = "t", partitions = 1, replicas = 3, unclean = case.unclean } },
        assignments = { { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, case[1], case[2] } } },
      }
      assert.equal("c", (failover.elect(c, c:assignment("t", 0))))
      assert.equal("c", c:apply{ { topic = "t", partition = 0, leader = "c" } }:assignment("t", 0).owner_id)
    end
  end)

  it("does not wait for a server that was removed", function()
    local c = veena.cluster{
      topics = { "t" }, members = { { id = "a", status = "dead", last_heartbeat = NOW - 1 }, "b" },
      servers = { { id = "b", leader = true } }, now = NOW }
    local a = { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "b", in_sync = true } } }
    assert.equal("b", (failover.elect(c, a)))
  end)

  it("takes a living copy in sync, one that drains last", function()
    local replicas = { { id = "a", in_sync = true }, { id = "b", in_sync = true }, { id = "c", in_sync = true },
      { id = "d", in_sync = false } }
    assert.equal("b", (elect({ gone, "b", "c", "d" }, replicas)))
    assert.equal("c", (elect({ gone, { id = "b", draining = true }, "c", "d" }, replicas)))
    assert.equal("b", (elect({ gone, { id = "b", draining = true }, { id = "c", status = "dead" }, "d" }, replicas)))
    local leader, reason = elect({ gone, { id = "b", status = "dead" }, { id = "c", status = "dead" }, "d" }, replicas)
    assert.is_nil(leader)
    assert.equal("no live replica is in sync", reason)
  end)

  it("takes over from a leader that drains only where a copy in sync stays", function()
    local leaves = { id = "a", draining = true }
    local replicas = { { id = "a", in_sync = true }, { id = "b", in_sync = true }, { id = "c", in_sync = false } }
    assert.equal("b", (elect({ leaves, "b", "c" }, replicas)))
    assert.is_nil(elect({ leaves, { id = "b", draining = true }, "c" }, replicas))
    local c = veena.cluster{ members = { leaves, "c" }, topics = { "t" } }
    assert.is_nil(failover.elect(c, { topic = "t", partition = 0, owner_id = "a", replicas = replicas }))
  end)

  it("refuses a copy that is not in sync or not alive", function()
    local c = veena.cluster{ members = { gone, "b", { id = "c", status = "dead" } }, topics = { "t" } }
    local a = { topic = "t", partition = 0, owner_id = "a", replicas = { { id = "b", in_sync = false },
      { id = "c", in_sync = true } } }
    local function code(id)
      local p = veena.policy{ source = ("return { elect = function() return %q end }"):format(id) }
      local r = veena.try(p, c, { assignment = a })
      assert.same({}, r.intents)
      return r.refused[1].code
    end
    assert.equal("not_in_sync", code("b"))
    assert.equal("target_not_alive", code("c"))
    assert.equal("member_not_found", code("z"))
  end)
end)
