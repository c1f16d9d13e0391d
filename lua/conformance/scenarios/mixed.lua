-- Scenarios in which every broker has several roles at once, in topics of each kind, and each event happens twice.
-- They find state that is shared between partitions, or left over from the first time.

local audit = require "veena.conformance.audit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

-- The names are prefixes of each other, and look like parts of a file name.
local function create_topics(w)
  w:create{ name = "t", replicas = 3, partitions = 2 }
  w:create{ name = "t-1", replicas = w.adapter.min_replicas or 1, partitions = 2 }
  w:create{ name = "t.log", replicas = 3, write_without_lease = true }
end

-- Returns a scenario's `run`.
local function twice(event)
  return function(w)
    create_topics(w)
    for round = 1, 2 do
      event(w, w.brokers[1], round)
      audit.settle(w)
      w:pause_rebalance()
    end
    audit.run(w)
  end
end

-- Asks veena to pass the broker's partitions to another one. It refuses if that has fallen out of sync.
local function hand_over(w, b, successor)
  w:note("pass the partitions of %s to %s", b.id, successor.id)
  for _, p in ipairs(audit.partitions(w)) do
    local a = w:assignment(p)
    if a.leader == b and a.replicas then
      w.servers:try("POST", p.path .. "/leader",
        { topic_id = p.topic_id, leader = successor.id, expected_epoch = a.leader_epoch })
    elseif a.leader == b then
      w.servers:try("POST", p.path .. "/move", { topic_id = p.topic_id, target = successor.id })
    end
  end
end

-- The rebalance adds a replica that the placement has skipped, which can take until the faults are healed.
local function recreate(w)
  w:resume_rebalance()
  w:delete("t")
  for _, p in ipairs{ w:place{ replicas = 3, partitions = 3 } } do
    traffic.start_writers(w, p)
  end
end

-- Leaves the broker with records that only it has, and with writes that wait for them.
local function strand_writes(w, b, count)
  audit.lead_all(w, b)
  b:disturb({ mode = "hold", direction = "response" }, b.inbound)
  w:sleep(0.2)
  for _, p in ipairs(audit.partitions(w)) do
    traffic.burst(w, b, p, count)
  end
  w:sleep(0.2)
end

---@type conformance.Scenario[]
return {
  { name = "mixed-handovers", rule = "new-epoch", about = "A running leader loses its tail, and leads again",
    run = twice(function(w, b, round)
      strand_writes(w, b, round == 1 and 30 or 1)
      hand_over(w, b, w.brokers[2])
      w:sleep(0.5)
      audit.settle(w)
      -- Only b3 gets the next tail. Both then truncate it, and the broker leads again with a shorter log.
      audit.lead_all(w, b)
      w.brokers[2]:freeze()
      w:sleep(0.2)
      for _, p in ipairs(audit.partitions(w)) do
        traffic.burst(w, b, p, 100)
      end
      w:sleep(0.2)
      hand_over(w, b, w.brokers[2])
      w.brokers[2]:thaw()
      w:sleep(0.3)
      w.brokers[3]:disturb(steps.WATCH)
      hand_over(w, w.brokers[2], b)
      w:sleep(0.5)
      audit.check_roles(w)
    end) },

  { name = "mixed-restarts", rule = "records", about = "Brokers stop and crash during writes, alone and together",
    run = twice(function(w, b, round)
      strand_writes(w, b, 5)
      b:stop()
      b:change_address()
      audit.settle(w)
      for _, each in ipairs(w.brokers) do
        (round == 1 and each.stop or each.kill)(each)
      end
    end) },

  { name = "mixed-gaps", rule = "watch", about = "A new list hides changes that have cancelled each other out",
    run = twice(function(w, b, round)
      local second, third = w.brokers[2], w.brokers[3]
      audit.lead_all(w, second)
      b:disturb{ mode = "lose", only = steps.WATCH.only }
      second:stop()
      second:change_address()
      second:start()
      if round == 2 then
        recreate(w)
      end
      w:sleep(w.options.failover_s + 1)
      hand_over(w, third, second)
      steps.compact(w)
    end) },

  { name = "mixed-topics", rule = "topic-id", about = "A broker misses that a topic was created again",
    run = twice(function(w, b)
      recreate(w) -- Both topics then have the same epochs.
      audit.settle(w)
      b:disturb(steps.WATCH)
      recreate(w)
      w:sleep(1)
      audit.check_roles(w)
    end) },

  { name = "mixed-replicas", rule = "epochs", about = "Topics gain and lose replicas", run = twice(function(w, b, round)
    local least = w.adapter.min_replicas or 1
    w:resume_rebalance()
    w:set_replicas("t", round == 1 and least or 3)
    w:set_replicas("t-1", round == 1 and 3 or least)
    audit.settle(w)
    w:pause_rebalance()
    audit.check_stamps(w)
    audit.settle(w)
    for _, frozen in ipairs{ b, w.brokers[3] } do
      frozen:freeze()
      w:sleep(0.4)
      frozen:thaw()
    end
  end) },

  { name = "mixed-restores", rule = "inventory", about = "veena is restored several times",
    run = twice(function(w, b, round)
      audit.lead_all(w, b)
      w.servers:backup()
      hand_over(w, b, w.brokers[1 + round])
      audit.settle(w)
      steps.restore(w)
      local restarted = w.brokers[2]
      w:wait("b2 sent no complete inventory", function() return restarted.conversation.newest.has_inventory end)
      restarted:kill()
      restarted:start()
      steps.wait_heartbeats(w, restarted, 2)
      w.servers:reconcile()
      for _, each in ipairs(w.brokers) do
        steps.wait_heartbeats(w, each, 2)
      end
    end) },

  { name = "mixed-leases", rule = "lease", about = "Only the heartbeats fail", short = true, run = function(w)
    create_topics(w)
    for _, mode in ipairs{ "refuse", "lose" } do
      audit.lead_all(w, w.brokers[1])
      w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
      steps.disturb_all(w, { mode = mode, only = "/heartbeat$", direction = "request" })
      for i = 1, 6 do -- The watch stays busy.
        w.servers:call("PATCH", "/v1/topics/t.log", { labels = { round = mode .. i } })
        w:sleep(w.options.failover_s / 4)
      end
      w:heal()
      w.servers:call("POST", "/v1/control/failover/resume")
      audit.settle(w)
    end
    w.brokers[2]:stop()
    w.brokers[3]:stop()
    w:sleep(1) -- write_without_lease does not lift min_in_sync.
  end },
}
