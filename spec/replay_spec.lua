local veena = require "veena.spec"

local FEATURES = { "lease", "min_in_sync", "fencing", "log_ends", "load", "protocol_6" }
local GB = 1e9

-- Four brokers, and eight partitions of 1 GB with three replicas.
local function describe_brokers()
  local fleet = { members = {}, topics = { { name = "t", partitions = 8, replicas = 3, min_in_sync = 2 } },
    assignments = {} }
  for i = 1, 4 do
    fleet.members[i] = { id = "b" .. i, features = FEATURES, stats = { bytes = 6 * GB, capacity = 100 * GB } }
  end
  for p = 0, 7 do
    local replicas = { "b" .. p % 4 + 1, "b" .. (p + 1) % 4 + 1, "b" .. (p + 2) % 4 + 1 }
    table.insert(fleet.assignments,
      { topic = "t", partition = p, owner_id = replicas[1], replicas = replicas, stats = { bytes = GB } })
  end
  return fleet
end

local function incident(events, duration_s)
  return { duration_s = duration_s or 900, cluster = describe_brokers(), events = events }
end

local function rebuilding(after_s)
  return { rebalance = veena.shipped("rebalance", { replace_dead_after_s = after_s }) }
end

local B1_DIES = { at_s = 5, event = "silence", member = "b1" }
local REBUILD_TEXT = { source = '--!veena 2\nreturn (require "shipped.rebalance")',
  params = { replace_dead_after_s = 60 } }

describe("veena.replay", function()
  it("makes the controllers' decisions again, under the policies of the time or a candidate", function()
    local past = veena.replay({}, incident{ B1_DIES })
    assert.same({ { member = "b1", at_s = 36 } }, past.dead_marks)
    assert.equal(2, past.leader_changes)
    assert.equal(0, past.copies)
    local candidate = veena.replay(rebuilding(60), incident{ B1_DIES })
    assert.equal(6, candidate.copies)
    assert.equal(6 * GB, candidate.bytes)
  end)

  it("fails over sooner under a candidate with a shorter failover_after_s", function()
    local short = incident({ B1_DIES }, 10)
    local candidate = veena.replay({}, short, { settings = { failover_after_s = 3 } })
    assert.equal(2, candidate.leader_changes)
    assert.equal(0, candidate.offline_s)
    assert.equal(0, veena.replay({}, short).leader_changes)
  end)

  describe("with a pause that only the broker's peers notice", function()
    local EARLY = { "protocol_3", "early_handover", table.unpack(FEATURES) }

    local function pause(duration_s)
      return incident({ B1_DIES, { at_s = 6, event = "unresponsive", member = "b1" },
        { at_s = 9, event = "recover", member = "b1" } }, duration_s)
    end

    local function with_early_handover(paused)
      for i = 1, 4 do
        table.insert(paused.events, 1,
          { at_s = 1, event = "declare", member = "b" .. i, kind = "broker", placeable = true, features = EARLY })
      end
      return paused
    end

    it("hands over early only among brokers with that feature", function()
      assert.equal(0, veena.replay({}, pause(8)).leader_changes)
      assert.is_true(veena.replay({}, with_early_handover(pause(8))).leader_changes >= 2)
    end)

    it("returns the leaderships afterwards", function()
      local away = veena.replay({}, with_early_handover(pause(8))).leader_changes
      assert.is_true(veena.replay({}, with_early_handover(pause(30))).leader_changes >= away + 2)
    end)
  end)

  it("returns the leaderships of a flapping broker as soon as its delay has ended", function()
    local events = {}
    for start_s = 0, 40, 20 do
      table.insert(events, { at_s = start_s + 1, event = "silence", member = "b1" })
      table.insert(events, { at_s = start_s + 15, event = "recover", member = "b1" })
    end
    local function count_until(end_s) return veena.replay({}, incident(events, end_s)).leader_changes end
    -- The third return, at 55 s, is delayed by 20 s.
    assert.is_true(count_until(74) < count_until(120))
    assert.equal(count_until(120), count_until(78))
  end)

  it("sums the time in which partitions rejected writes", function()
    local outcome = veena.replay({}, incident{ B1_DIES, { at_s = 5, event = "silence", member = "b2" },
      { at_s = 115, event = "recover", member = "b2" } })
    -- Four partitions have both. Their silence is noticed after 10 s, and b2 catches up in a second.
    assert.near(4 * 100, outcome.below_min_in_sync_s, 8)
  end)

  it("lets a copy take as long as its size needs", function()
    local slow = incident({ B1_DIES }, 200)
    slow.cluster.settings = { max_moves = 1 }
    slow.brokers = { copy_rate = GB / 60 }
    -- The first starts after a minute of silence, and each takes another minute.
    assert.equal(3, veena.replay(rebuilding(60), slow).copies)
  end)

  it("follows the pushes, pauses and settings of the time, except for what the candidate holds", function()
    local push = { at_s = 100, event = "push", kind = "rebalance", policy = REBUILD_TEXT }
    assert.equal(6, veena.replay({}, incident{ B1_DIES, push }).copies)
    assert.equal(0, veena.replay({ rebalance = veena.shipped("rebalance") }, incident{ B1_DIES, push }).copies)
    local pause = { at_s = 50, event = "pause", kind = "rebalance" }
    assert.equal(0, veena.replay({}, incident{ B1_DIES, pause, push }).copies)
    local patient = incident{ { at_s = 1, event = "set", name = "dead_after_s", value = 100 }, B1_DIES }
    assert.equal(106, veena.replay({}, patient).dead_marks[1].at_s)
    assert.equal(56, veena.replay({}, patient, { settings = { dead_after_s = 50 } }).dead_marks[1].at_s)
  end)

  it("applies every event of an operator", function()
    local outcome = veena.replay({}, incident{
      { at_s = 1, event = "pause", kind = "rebalance" },
      { at_s = 1, event = "join", member = "b5", kind = "broker", tags = {} },
      { at_s = 2, event = "declare", member = "b5", kind = "broker", placeable = true, tags = { rack = "r" } },
      { at_s = 3, event = "label", member = "b5", labels = { a = "line\n]]" } },
      { at_s = 4, event = "cordon", member = "b5" },
      { at_s = 5, event = "uncordon", member = "b5" },
      { at_s = 6, event = "start_maintenance", member = "b2", for_s = 600 },
      { at_s = 7, event = "end_maintenance", member = "b2" },
      { at_s = 8, event = "drain", member = "b2" },
      { at_s = 9, event = "cancel_drain", member = "b2" },
      { at_s = 10, event = "move", topic = "t", partition = 0, from = "b3", to = "b5" },
      { at_s = 11, event = "pin", topic = "t", partition = 1 },
      { at_s = 12, event = "unpin", topic = "t", partition = 1 },
      { at_s = 13, event = "elect", topic = "t", partition = 1, to = "b3" },
      { at_s = 13, event = "elect", topic = "t", partition = 2, to = "b1" },
      { at_s = 14, event = "put_topic", topic = "u", record = { name = "u", id = "00000000000000aa", partitions = 3 },
        stats = { [0] = { bytes = GB } } },
      { at_s = 15, event = "put_topic", topic = "u",
        record = { name = "u", id = "00000000000000aa", partitions = 4, replicas = 2, min_in_sync = 2 } },
      { at_s = 16, event = "delete_topic", topic = "u" },
      { at_s = 17, event = "silence", member = "b4" },
      { at_s = 100, event = "remove", member = "b4" },
      { at_s = 110, event = "join", member = "b6", kind = "broker", tags = {} },
    })
    assert.same({}, outcome.skipped)
    assert.equal(1, outcome.copies)
    assert.equal(GB, outcome.bytes)
  end)

  it("counts the outage of each topic from its creation to its deletion", function()
    local function create(at_s, name)
      return { at_s = at_s, event = "put_topic", topic = name,
        record = { name = name, id = ("%016x"):format(at_s), partitions = 4, replicas = 1 } }
    end
    local function delete(at_s, name) return { at_s = at_s, event = "delete_topic", topic = name } end
    local outcome = veena.replay({}, incident({ create(1, "u"), create(2, "a"), create(3, "m"), delete(4, "t"),
      delete(5, "m"), create(6, "m"), { at_s = 10, event = "silence", member = "b1" }, delete(110, "a"),
      delete(210, "u") }, 410))
    assert.same({}, outcome.skipped)
    assert.equal(3, outcome.most_down)
    assert.equal(1, outcome.down_at_end)
    assert.equal(100 + 200 + 400, outcome.down_s)
  end)

  it("lists an event that is impossible in the replay, and rejects an unknown one", function()
    local outcome = veena.replay({}, incident({ { at_s = 1, event = "remove", member = "b1" },
      { at_s = 2, event = "stop", member = "b9" } }, 10))
    assert.same({ { at_s = 1, event = "remove", subject = "b1", reason = "not_draining" },
      { at_s = 2, event = "stop", subject = "b9", reason = "member_not_found" } }, outcome.skipped)
    assert.error_matches(function() veena.replay({}, incident{ { at_s = 1, event = "explode" } }) end, "unknown event")
  end)

  it("moves the shards of a worker that expires, in a group that began during the period", function()
    local with_workers = incident({
      { at_s = 11, event = "join", member = "w2", kind = "worker", tags = {}, group = 1 },
      { at_s = 100, event = "silence", member = "w1", group = 1 },
    }, 200)
    with_workers.worker_groups = { { start_s = 10,
      cluster = { members = { { id = "w1", kind = "worker" } }, topics = { { name = "jobs", partitions = 8 } } } } }
    local outcome = veena.replay({}, with_workers)
    assert.equal("w1", outcome.dead_marks[1].member)
    assert.equal(4 + 4, outcome.shard_moves)
    assert.equal(0, outcome.copies)
  end)

  it("forgets a worker that has ended, unless a later event names it", function()
    local events = { { at_s = 1, event = "silence", member = "w2", group = 1 } }
    for i = 3, 12 do
      table.insert(events, { at_s = 40 * i, event = "join", member = "w" .. i, kind = "worker", group = 1 })
      table.insert(events, { at_s = 40 * i + 5, event = i == 5 and "silence" or "leave", member = "w" .. i, group = 1 })
    end
    table.insert(events, { at_s = 550, event = "recover", member = "w2", group = 1 })
    local with_workers = incident(events, 600)
    with_workers.worker_groups = { { cluster = { topics = { { name = "jobs", partitions = 4 } },
      members = { { id = "w1", kind = "worker" }, { id = "w2", kind = "worker" } } } } }
    local timeline = spy.on(veena, "timeline")
    finally(function() timeline:revert() end)
    local outcome = veena.replay({}, with_workers)
    local ids = {}
    for i, member in ipairs(timeline.returnvals[2].refs[1].cluster:members()) do
      ids[i] = member.id
    end
    assert.same({ "w1", "w2" }, ids)
    assert.same({}, outcome.skipped)
    assert.same({ "w2", "w5" }, { outcome.dead_marks[1].member, outcome.dead_marks[2].member })
    assert.equal(2, #outcome.dead_marks)
  end)
end)

-- Six brokers in three racks, and twelve partitions of 1 GB that are at rest under the built-in layout.
local function describe_racks()
  local members = {}
  for i = 1, 6 do
    members[i] = { id = "b" .. i, features = FEATURES, tags = { rack = "r" .. (i - 1) % 3 + 1 } }
  end
  local topics = { { name = "t", partitions = 12, replicas = 3, min_in_sync = 2 } }
  local assignments = veena.settle({}, veena.cluster{ members = members, topics = topics }):assignments("t")
  for _, a in ipairs(assignments) do
    a.stats = { bytes = GB }
  end
  for _, member in ipairs(members) do
    member.stats = { bytes = 6 * GB, capacity = 100 * GB }
  end
  return { members = members, topics = topics, assignments = assignments }
end

local function in_racks(events, duration_s)
  return { duration_s = duration_s, cluster = describe_racks(), events = events }
end

local function avoiding(id)
  return { layout = veena.policy{ name = "layout.lua", source = ([[--!veena 2
    return require("shipped.layout").with{ name = "avoid", forbids = function(_, _, m) return m.id == "%s" end }
  ]]):format(id) } }
end

describe("the times of a replay", function()
  it("include the shards that a cap leaves without a worker", function()
    local members = {}
    for i = 1, 3 do
      members[i] = { id = "w" .. i, kind = "worker" }
    end
    local group = { members = members, topics = { { name = "jobs", partitions = 12 } } }
    group.assignments = veena.settle({}, veena.cluster(group)):assignments("jobs")
    local crash = { duration_s = 105, cluster = {}, worker_groups = { { cluster = group } },
      events = { { at_s = 5, event = "silence", member = "w1", group = 1 } } }
    local past = veena.replay({}, crash)
    assert.near(4 * 10, past.down_s, 8)
    assert.equal(0, past.down_at_end)
    local capped = veena.replay({ layout = veena.shipped("layout", { max_per_broker = 4 }) }, crash)
    assert.near(4 * 100, capped.down_s, 1)
    assert.near(4 * 90, capped.offline_s, 8)
    assert.equal(4, capped.down_at_end)
  end)

  describe("with shards that take time to start and stop", function()
    -- Three workers have eight shards each, and the topic has three slots for moves.
    local function replay(event, start_s, stop_s, settings)
      local group = { members = {}, topics = { { name = "jobs", partitions = 24 } } }
      for i = 1, 3 do
        group.members[i] = { id = "w" .. i, kind = "worker" }
      end
      group.assignments = veena.settle({}, veena.cluster(group)):assignments("jobs")
      return veena.replay({}, { duration_s = 60, cluster = {},
        worker_groups = { { cluster = group, shard_times = { start_s = start_s, stop_s = stop_s } } },
        events = { { at_s = 5, event = event, member = "w1", group = 1 } } }, { settings = settings })
    end

    it("include the start after a failover", function()
      for _, start_s in ipairs{ 0, 2.03, 12.5 } do
        assert.near(8 * start_s, replay("silence", start_s, 0).offline_s, 0.5)
      end
    end)

    it("let each start and stop hold a slot of a drain", function()
      -- The shards leave in three rounds, of three, three and two.
      assert.near(3 * 2 + 2 * 4, replay("drain", 2, 0).draining_s, 1.5)
      assert.near(3 * 3 + 3 * 8 + 2 * 13, replay("drain", 2, 3).draining_s, 1.5)
      assert.equal(0, replay("drain", 2, 3).down_s)
    end)

    it("gain nothing from more moves in flight if a handover takes no time", function()
      assert.near(replay("drain", 2, 0).draining_s, replay("drain", 2, 0, { max_transfers = 1 }).draining_s, 1)
    end)

    it("reject a negative time", function()
      assert.error_matches(function() replay("drain", -1, 0) end, "shard_times")
    end)
  end)

  it("show what a rebuild gains", function()
    local past = veena.replay({}, in_racks({ B1_DIES }, 605))
    assert.near(6 * 600, past.under_replicated_s, 1)
    assert.near(6 * 600, past.unprotected_s, 1)
    assert.same({ 0, 6, 6 }, { past.down_at_end, past.under_replicated_at_end, past.unprotected_at_end })
    local rebuilt = veena.replay(rebuilding(60), in_racks({ B1_DIES }, 605))
    assert.near(6 * 120, rebuilt.under_replicated_s, 6 * 35)
    assert.same({ 0, 0 }, { rebuilt.under_replicated_at_end, rebuilt.unprotected_at_end })
  end)

  it("tell a rebuild in the wrong rack from a good one", function()
    local layout = avoiding("b4")
    layout.rebalance = rebuilding(60).rebalance
    local outcome = veena.replay(layout, in_racks({ B1_DIES }, 605))
    assert.same({ 0, 12 }, { outcome.under_replicated_at_end, outcome.unprotected_at_end })
  end)

  it("show a drain that a candidate never finishes", function()
    local drain = in_racks({ { at_s = 5, event = "drain", member = "b1" } }, 605)
    assert.equal(0, veena.replay({}, drain).draining_at_end)
    local stuck = veena.replay({}, drain, { settings = { max_moves = 0 } })
    assert.equal(6, stuck.draining_at_end)
    assert.near(6 * 600, stuck.draining_s, 1)
  end)

  it("count racks by the incident's site_tag, whatever the candidate's is", function()
    local outcome = veena.replay({}, in_racks({ B1_DIES }, 105), { settings = { site_tag = "racks" } })
    assert.near(6 * 100, outcome.unprotected_s, 1)
    local corrected = in_racks({ { at_s = 1, event = "set", name = "site_tag", value = "rack" }, B1_DIES }, 105)
    corrected.cluster.settings = { site_tag = "racks" }
    assert.near(6 * 100, veena.replay({}, corrected, { settings = { site_tag = "rack" } }).unprotected_s, 1)
  end)

  it("go on from a silence that began before the period", function()
    local late = in_racks({ { at_s = 0, event = "silence", member = "b1" } }, 60)
    late.cluster.now = 1e9
    late.cluster.members[1].last_heartbeat = 1000000000 - 6
    local outcome = veena.replay({}, late)
    assert.near(30 - 6, outcome.dead_marks[1].at_s, 1)
    assert.near(2 * 4, outcome.down_s, 2)
  end)

  it("give nothing to a candidate that notices a failure later", function()
    local both = in_racks({ B1_DIES, { at_s = 5, event = "silence", member = "b2" } }, 105)
    local past = veena.replay({}, both)
    local patient = veena.replay({}, both, { settings = { failover_after_s = 25 } })
    assert.is_true(patient.below_min_in_sync_s < past.below_min_in_sync_s)
    assert.is_true(patient.down_s > past.down_s + 10)
    assert.equal(past.under_replicated_s, patient.under_replicated_s)
  end)
end)

describe("the migration to a candidate's layout", function()
  local APART = { separates_migration = true }

  it("is part of the replay, unless it is asked for apart", function()
    local mixed = veena.replay(avoiding("b4"), in_racks({}, 600))
    assert.is_nil(mixed.migration)
    assert.equal(6, mixed.copies)
    local apart = veena.replay(avoiding("b4"), in_racks({}, 600), APART)
    assert.same({ 6, 6 * GB }, { apart.migration.copies, apart.migration.bytes })
    assert.same({ 0, 0 }, { apart.copies, apart.leader_changes })
  end)

  it("is empty for the same layout, even while moves are pending", function()
    local growing = in_racks({ B1_DIES }, 300)
    table.insert(growing.cluster.members,
      { id = "b7", features = FEATURES, tags = { rack = "r2" }, stats = { bytes = 0, capacity = 100 * GB } })
    local past = veena.replay({}, growing)
    assert.is_true(past.copies > 0)
    assert.same(past, veena.replay({ layout = veena.shipped("layout") }, growing, APART))
  end)

  it("leaves a pending drain and a pending repair to the replay", function()
    for field, value in pairs{ draining = true, status = "dead" } do
      local pending = in_racks({}, 600)
      pending.cluster.members[4][field] = value
      local outcome = veena.replay(avoiding("b4"), pending, APART)
      assert.equal(0, outcome.migration and outcome.migration.copies or 0)
      assert.equal(6, outcome.copies)
    end
  end)

  it("has the replicas that the change moves, also of partitions that a drain moves too", function()
    local pending = in_racks({}, 600)
    pending.cluster.members[4].draining = true
    local outcome = veena.replay(avoiding("b5"), pending, APART)
    assert.equal(6, outcome.migration.copies)
    assert.equal(veena.replay({}, pending).copies, outcome.copies)
  end)
end)
