-- Scenarios for a replica whose log is no longer what its leader, or its own broker, last knew of it.

local audit = require "veena.conformance.audit"
local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local RESPONSES = { mode = "hold", direction = "response" }

-- Creates a partition that has records but no writers, so a follower's old position stays at the high watermark.
local function create_idle(w)
  steps.require_exact_fetches(w)
  local p = w:place{ replicas = 3 }
  steps.write_alone(w, p)
  return p, w:wait_in_sync(p)
end

local function expect_no_early_join(w, p, follower)
  for _ = 1, 4 do
    steps.wait_heartbeats(w, follower, 1)
    steps.expect_complete_if_in_sync(w, p, follower)
  end
  w:heal()
  w:wait_in_sync(p)
end

---@type conformance.Scenario[]
return {
  { name = "shorter-return", rule = "catch-up", about = "A follower returns with fewer records", run = function(w)
    local p, a = create_idle(w)
    local follower = a.followers[1]
    for _, lose_records in ipairs{ follower.revert_disk, follower.wipe_disk } do
      follower:snapshot_disk()
      local leader = steps.write_alone(w, p).leader
      follower:kill()
      lose_records(follower)
      follower.accept_data_loss = lose_records == follower.wipe_disk or nil
      leader:disturb(RESPONSES, leader.inbound)
      follower:start()
      expect_no_early_join(w, p, follower)
    end
    traffic.start_writers(w, p)
  end },

  { name = "added-again", rule = "catch-up", about = "A replica is removed, deleted and added again", run = function(w)
    steps.require_stores(w)
    local p, a = create_idle(w)
    w:set_leader(p, a.followers[1]) -- The new replica then copies records of an older epoch.
    steps.write_alone(w, p)
    a = w:wait_in_sync(p)
    local follower = a.followers[1]
    w:set_replicas("t", 2)
    w.servers:call("POST", p.path .. "/replicas", { topic_id = p.topic_id, remove = follower.id })
    w:wait(follower.id .. " did not delete its log", function() return not w.adapter.stores(follower, p) end, "delete")
    a.leader:disturb(RESPONSES, a.leader.inbound)
    w:set_replicas("t", 3)
    w.servers:call("POST", p.path .. "/replicas", { topic_id = p.topic_id, add = follower.id })
    expect_no_early_join(w, p, follower)
    traffic.start_writers(w, p)
    audit.run(w)
  end },

  { name = "short-tails", rule = "truncate", about = "Logs diverge at offset 0, by one record, and at equal length",
    run = function(w)
      steps.require_exact_fetches(w)
      local p = w:place{ replicas = 3 }
      for _, written in ipairs{ 1, 0, 1, 2 } do
        local a = w:wait_in_sync(p)
        w:sleep(0.5)
        local let_fetch = steps.disturb_fetches(w, a.leader, { mode = "lose", direction = "response" })
        traffic.burst(w, a.leader, p, 1)
        w:sleep(0.2)
        a.leader:kill()
        let_fetch()
        local let_watch = a.leader:disturb(steps.WATCH)
        a.leader:start()
        steps.wait_heartbeats(w, a.leader, 1)
        for _ = 1, written do
          steps.write_alone(w, p)
        end
        let_watch()
        w:wait_in_sync(p)
        steps.write_alone(w, p)
        steps.expect_complete_if_in_sync(w, p, a.leader)
      end
      traffic.start_writers(w, p)
      audit.run(w)
    end },

  { name = "second-log-end", rule = "log-end", about = "A running replica loses its leader twice", brokers = 2,
    run = function(w)
      steps.require_exact_fetches(w)
      local p, leader, b = w:create{ replicas = 2, min_in_sync = 1 }, table.unpack(w.brokers)
      for _ = 1, 2 do
        w:set_leader(p, leader)
        w:wait_healthy(p)
        local count, from = #steps.read_log(w, b, p), kit.now()
        b:freeze()
        steps.wait_out_of_sync(w, p, b)
        w:wait_writes(p)
        leader:stop()
        b:thaw()
        local item = w:wait("b2 reported no log end", function() return audit.find_item(b, p, from) end)
        if item.leo < count then
          w:fail(("b2 reported a log end of %d for %s, of which it has %d records"):format(item.leo, p.name, count))
        end
        audit.settle(w)
      end
    end },

  { name = "no-log", rule = "log-end", about = "Logs that are empty or missing are compared", run = function(w)
    steps.require_exact_fetches(w)
    local empty, b = w:place{ name = "empty", replicas = 3 }, w.brokers[1]
    w:create{ replicas = 3 }
    for _, each in ipairs(w.brokers) do
      each:kill()
    end
    b:wipe_disk()
    b.accept_data_loss = true
    steps.disturb_all(w, steps.WATCH)
    for _, each in ipairs(w.brokers) do
      each:start()
      steps.wait_heartbeats(w, each, 1)
    end
    traffic.start_writers(w, empty)
  end },
}
