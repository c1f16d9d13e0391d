-- A description has what a policy can read. A malformed one is understood, or refused with the name of the field.

local veena = require "veena.spec"

local function describe_cluster()
  return {
    now = 1000, index = 50, leader = "n1", term = 2, leader_for_s = 9, format = 8, settings = { max_moves = 2 },
    servers = { { id = "n1" } }, pending = { { member = "a", partitions = 1 } },
    members = { { id = "a", kind = "broker", features = { "lease" }, silent_s = 1, status_since = 5,
      stats = { rate = 1 }, smoothed = { rate = 7 }, ledger = { bytes = 5, capacity = 9, freeing = 2, reports = 3 },
      fault = "failed" }, "b" },
    topics = { { name = "t", partitions = 2, replicas = 2, schema_version = 4 } },
    assignments = { { topic = "t", partition = 0, leader = "a", leader_epoch = 6, version = 40, last_bytes = 7,
      moved_at = 3, replicas = { { id = "a", leo = 4 }, { id = "b", in_sync = false, stalled_s = 90 } } } },
  }
end

describe("a description", function()
  it("may name replicas by their ids", function()
    local d = describe_cluster()
    d.assignments[1].replicas = { "a", "b" }
    d.members[1].fault = nil
    assert.same({ { id = "a", in_sync = true }, { id = "b", in_sync = true } },
      veena.cluster(d):assignment("t", 0).replicas)
  end)

  it("is never refused without the name of the field", function()
    local function mutate(d, record, list_name)
      for name, value in pairs(record) do
        local field = type(name) == "string" and name or list_name
        for _, wrong in ipairs{ true, "x y", 0.5, { { 1 } } } do
          record[name] = wrong
          local ok, problem = pcall(veena.cluster, d)
          if not ok and type(wrong) ~= type(value) then
            local singular = field:gsub("s$", "")
            local names_field = problem:find(singular, 1, true) or list_name == "replicas" and problem:find("replicas")
            assert(names_field or problem:find("in %l+%[%d+%]"), field .. ": " .. problem)
          end
          assert.not_matches("bad argument", ok and "" or problem)
        end
        record[name] = value
        if type(value) == "table" and name ~= "stats" and name ~= "smoothed" then
          mutate(d, value, field)
        end
      end
    end
    local d = describe_cluster()
    mutate(d, d)
  end)

  it("gives a partition its epoch, from which elections count on", function()
    local d = describe_cluster()
    d.assignments[1].replicas = { "a", "b" }
    local a = veena.cluster(d):assignment("t", 0)
    assert.same({ 6, 40, 7 }, { a.leader_epoch, a.version, a.last_bytes })
    a = veena.cluster(d):after{ seconds = 60, dead = { "a" } }:apply{ { topic = "t", partition = 0, leader = "b" } }
      :assignment("t", 0)
    assert.equal(7, a.leader_epoch)
    assert.is_true(a.version > 40)
  end)

  it("has a stalled replica that stays so until its member recovers", function()
    local d = describe_cluster()
    d.members[1].fault = nil
    local t = veena.timeline({}, veena.cluster(d)):advance(10)
    assert.same({ { topic = "t", partition = 0, id = "b", stalled_s = 100 } }, t.cluster:stalled(60))
    assert.is_true(t:recover("b"):advance(1).cluster:assignment("t", 0).replicas[2].in_sync)
  end)

  for _, state in ipairs{ "silent", "stopped" } do
    it("has a broker that stays " .. state .. " beside its server until it recovers", function()
      local c = veena.cluster{ servers = { { id = "n1" } }, topics = { { name = "t", partitions = 1, replicas = 2 } },
        members = { "a", { id = "n1", last_features = { "lease" }, beside = state } },
        assignments = { { topic = "t", partition = 0, leader = "a",
          replicas = { "a", { id = "n1", in_sync = false } } } } }
      local t = veena.timeline({}, c):advance(5)
      assert.equal(state, veena.json(veena.describe(t.cluster)).members[2].beside)
      assert.is_false(t.cluster:assignment("t", 0).replicas[2].in_sync)
      assert.is_true(t:recover("n1"):advance(5).cluster:assignment("t", 0).replicas[2].in_sync)
    end)

    it("has a broker that counts as down while it is " .. state .. " beside its server", function()
      local c = veena.cluster{ servers = { { id = "n1" }, { id = "n2" }, { id = "n3" } },
        topics = { { name = "t", partitions = 1 } }, assignments = { { topic = "t", partition = 0, leader = "n1" } },
        members = { "a", { id = "n1", last_features = { "lease" }, beside = state } } }
      local report = veena.simulate({}, c)
      assert.same({ "down", "down" }, { report.before.members[2].state, report.after.members[2].state })
      assert.equal(1, report.after.offline)
      report = veena.simulate({}, c, { restart = { "n1" } })
      assert.same({ "up", 0 }, { report.after.members[2].state, report.after.offline })
    end)
  end

  it("gives a shard the last of its assignments", function()
    local c = veena.cluster{ members = { { id = "a", kind = "worker" }, { id = "b", kind = "worker" } },
      topics = { { name = "t", partitions = 2 } },
      assignments = { { topic = "t", partition = 0, leader = "a" }, { topic = "t", partition = 1, leader = "a" },
        { topic = "t", partition = 0, leader = "b" } } }
    assert.same({ "b", "a" }, { c:assignment("t", 0).leader, c:assignment("t", 1).leader })
  end)

  it("refuses a malformed partition of a shard, even if another assignment follows", function()
    assert.error_matches(function()
      veena.cluster{ members = { { id = "a", kind = "worker" } }, topics = { { name = "t", partitions = 1 } },
        assignments = { { topic = "t", partition = "x", leader = "a" }, { topic = "t", partition = 0, leader = "a" } } }
    end, "partition: expected an integer")
  end)

  it("has a ledger that the next report of an ideal broker settles", function()
    local d = describe_cluster()
    d.members[1].stats = { bytes = 5, capacity = 9 }
    local row = veena.cluster(d):after{ seconds = 30 }:fleet(true)[1]
    assert.same({ 3, 0, 4 }, { row.bytes, row.ledger.freeing, row.ledger.reports })
  end)
end)
