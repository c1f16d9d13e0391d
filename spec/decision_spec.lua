-- What the test kit shows of whole decisions: leases, eligible replicas, and the choices that `allowed` sees.
local veena = require "veena.spec"

local function policy(fields)
  return veena.policy{ source = "--!veena 2\nreturn { " .. fields .. " }" }
end

describe("a failover in the kit", function()
  local function cluster()
    local members = {}
    for i, id in ipairs{ "a", "b", "c" } do
      members[i] = { id = id, features = { "lease", "min_in_sync" } }
    end
    return veena.cluster{ members = members, topics = { { name = "t", partitions = 1, replicas = 3 } },
      assignments = { { topic = "t", partition = 0, owner_id = "a",
        replicas = { { id = "a" }, { id = "b" }, { id = "c" } } } } }
  end
  local function try(c, p)
    return veena.try(p or veena.shipped("failover"), c, { assignment = "t/0" })
  end
  local function eligible(c)
    local ids = {}
    for _, r in ipairs(c:assignment("t", 0).replicas) do
      ids[#ids + 1] = r.eligible and r.id or nil
    end
    return ids
  end

  it("waits for the lease of a late leader", function()
    local eager = policy "elect = function() return 'b' end"
    assert.equal("b", try(cluster(), eager).intents[1].leader)
    local late = cluster():after{ seconds = 7, silent = { "a" } }
    assert.equal("lease_active", try(late, eager).refused[1].code)
    local expired = late:after{ seconds = 3, silent = { "a" } }
    assert.equal("b", expired:apply(try(expired, eager).intents):assignment("t", 0).owner_id)
  end)

  it("keeps the old leader eligible until the new one reports", function()
    local c = cluster():after{ seconds = 60, dead = { "a" } }
    c = c:apply(try(c).intents)
    assert.same({ "a" }, eligible(c))
    assert.same({}, eligible(c:after{ complete = true }))
    c = c:after{ seconds = 60, dead = { "b", "c" }, alive = { "a" } }
    assert.equal("a", c:apply(try(c).intents):assignment("t", 0).owner_id)
  end)

  it("takes a partition without a successor offline", function()
    local c = cluster():after{ seconds = 60, dead = { "a", "b", "c" } }
    local r = try(c)
    assert.same({}, r.intents)
    assert.equal("leaderless", c:apply{ r.offline }:assignment("t", 0).state)
  end)
end)

describe("`allowed`", function()
  local function accepted(rule, args, owners)
    local c = veena.cluster{ members = { "a", "b" }, topics = { { name = "t", partitions = 4, replicas = args.rf } } }
    local p = policy(("place = function() return %s end, allowed = function(c, t, p, m) return %s end"):format(
      owners or "{ [0] = 'a', 'a', 'a', 'a' }", rule))
    return #veena.try(p, c, { topic = args.topic or "t", partitions = { 0, 1, 2, 3 } }).intents
  end

  it("sees the earlier choices of a placement", function()
    assert.equal(2, accepted("(c:holders(t.name)[m.id] or 0) < 2", {}))
    assert.equal(2, accepted("(c:holders(t.name)[m.id] or 0) < 2", { topic = { name = "new", partitions = 4 } }))
    assert.equal(3, accepted("c:load(m.id) < 3", {}))
    assert.equal(1, accepted("c:counts(m.id).owned < 1", {}))
    assert.equal(2, accepted("p == 0 or c:assignment(t.name, p - 1).owner_id ~= m.id", {}))
  end)

  it("sees them in a member's lists, also of a topic that is being created", function()
    local function count(iterator)
      return ("(function() local n = 0 for _ in %s do n = n + 1 end return n end)()"):format(iterator)
    end
    for _, topic in ipairs{ "t", { name = "new", partitions = 4 } } do
      local args = { topic = topic }
      assert.equal(2, accepted(count "c:owned(m.id)" .. " < 2", args))
      assert.equal(3, accepted("#(c:holdings(m.id)[1] or {}) < 3", args))
      assert.equal(4, accepted("p == 0 or c:holdings(m.id)[1].owners[p] == m.id", args))
      assert.equal(2, accepted("p == 0 or (c:assignments(t.name)[p] or {}).owner_id ~= m.id", args))
    end
    assert.equal(1, accepted("m.id == 'b' or " .. count "c:copies(m.id)" .. " == 0", { rf = 2 },
      "{ [0] = { 'b', 'a' }, 'a' }"))
  end)

  it("sees the earlier moves of a plan among the stored ones, in order", function()
    local assignments = {}
    for p = 0, 3 do
      assignments[p + 1] = { topic = "t", partition = p, owner_id = "a", target_id = p == 1 and "b" or nil }
    end
    local c = veena.cluster{ members = { "a", "b" }, topics = { { name = "t", partitions = 4 } },
      assignments = assignments }
    local r = veena.try(policy [[plan = function()
      local function move(p) return { topic = "t", partition = p, to = "b" } end
      return { move(2), move(0), move(3) }
    end]], c, { placement = policy [[allowed = function(c, _, p)
      local seen = ""
      for _, a in ipairs(c:moves()) do seen = seen .. a.partition end
      return p ~= 3 or seen ~= "012"
    end]] })
    assert.equal(2, #r.intents)
    assert.equal("not_allowed", r.refused[1].code)
  end)

  it("does not count the followers of a refused leader", function()
    assert.equal(1, accepted("m.id == 'b' and c:counts('b').replicas == 0", { rf = 2 }, "{ [0] = { 'a', 'b' }, 'b' }"))
  end)
end)

describe("veena.check", function()
  it("fails for a policy that it never called", function()
    local never = policy "finished = function() error('called') end"
    local found
    for seed = 1, 20 do
      local r = veena.check(never, { seed = seed, clusters = 1, properties = { "answers" } })
      assert.is_false(r.ok)
      found = r.failures[1].message:find("`finished` was never called", 1, true)
      if found then break end
    end
    assert.truthy(found)
  end)
end)
