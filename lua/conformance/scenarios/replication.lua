-- Scenarios for the leaders and followers of replicated partitions.

local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local REPORTS = "^/v1/replicas/fetch"
local WATCH = "^/v1/watch"

-- A frozen follower cannot rejoin, so one that is in sync after the acknowledgement was in sync all along.
local function expect_wait(w, leader, p, frozen, seconds)
  local write = traffic.probe(w, leader, p, seconds)
  if write and w:assignment(p).in_sync[frozen.id] then
    w:fail(("%s acknowledged %s on %s without %s, which is in sync"):format(leader.id, write.value, p.name, frozen.id))
  end
end

local function wait_for_log(w, p, b, leader)
  local wanted = #w:wait("cannot read the leader's log", function()
    local ok, log = pcall(w.adapter.read, leader, p)
    return ok and log, not ok and tostring(log)
  end)
  w:wait(b.id .. " did not catch up", function()
    local ok, log = pcall(w.adapter.read, b, p)
    return ok and #log >= wanted, not ok and tostring(log)
  end)
end

-- The successor has led before, and must not count the fetches of that epoch.
local function expect_no_record_before_fetches(w, p, successor)
  local a = w:wait_healthy(p)
  local follower = a.followers[a.followers[1] == successor and 2 or 1]
  steps.disturb_all(w, { mode = "hold", only = "/accuse$", direction = "request" }) -- The follower stays in sync.
  follower:freeze()
  w:set_leader(p, successor)
  w:wait(successor.id .. " did not report", function()
    for _, replica in ipairs(w:assignment(p).replicas) do
      if replica.eligible then
        return false
      end
    end
    return true
  end)
  local ok, before = pcall(w.adapter.read, successor, p)
  traffic.probe(w, successor, p, 1)
  -- Read the log first: the successor may append as soon as the frozen follower has left the in-sync set.
  local is_readable, after = pcall(w.adapter.read, successor, p)
  local has_appended = ok and is_readable and #after > #before
  local now = w:assignment(p)
  if has_appended and now.leader == successor and now.in_sync[follower.id] then
    w:fail(("%s appended to %s before %s had fetched in the new epoch"):format(successor.id, p.name, follower.id))
  end
end

---@type conformance.Scenario[]
return {
  { name = "new-epoch", title = "Start over in each epoch", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local successor = a.followers[1]
    successor:disturb{ mode = "hold", only = REPORTS, direction = "request" }
    w:set_leader(p, successor)
    traffic.expect_refusal(w, successor, p, "veena had accepted no report of its epoch")
    if w:declares(successor, "protocol_4") then
      w:heal()
      expect_no_record_before_fetches(w, p, a.leader)
    end
  end },

  { name = "in-sync", title = "Wait for every in-sync replica", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    a.leader:disturb{ mode = "hold", only = REPORTS, direction = "request" }
    a.followers[1]:freeze()
    if not w.adapter.quorum then
      expect_wait(w, a.leader, p, a.followers[1], 3)
    end
    a.followers[2]:freeze()
    traffic.expect_refusal(w, a.leader, p, "all its followers were frozen")
  end },

  { name = "min-in-sync", title = "Acknowledge nothing below min_in_sync", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    a.followers[1]:stop()
    w:wait_writes(p)
    a.followers[2]:stop()
    -- Past the time for which a leader waits for a follower that was active.
    for _ = 1, 2 do
      traffic.expect_refusal(w, a.leader, p, "it was the only in-sync replica, and min_in_sync is 2")
    end
  end },

  { name = "catch-up", title = "Report a follower that has caught up", run = function(w)
    local p = w:create{ replicas = 3 }
    local follower = w:assignment(p).followers[1]
    follower:stop()
    w:wait_writes(p)
    w:sleep(1)
    follower:start()
  end },

  { name = "pending", title = "Wait for a follower from the moment it is reported", run = function(w)
    if w.adapter.quorum then
      w:skip("the broker acknowledges with a quorum of the in-sync replicas")
    end
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local leader, follower, reports = a.leader, a.followers[1], { mode = "lose", only = REPORTS, direction = "request" }
    follower:stop()
    w:wait_writes(p)
    local let_report = leader:disturb(reports)
    follower:start()
    wait_for_log(w, p, follower, leader)
    w:sleep(0.5)
    -- The follower now joins the in-sync set, and its leader does not hear of it.
    leader:disturb{ mode = "hold", only = WATCH, direction = "response" }
    leader:disturb{ mode = "hold", only = REPORTS, direction = "response" }
    let_report()
    w:wait(follower.id .. " was not reported", function() return w:assignment(p).in_sync[follower.id] end, "catch-up")
    leader:disturb(reports)
    follower:freeze()
    expect_wait(w, leader, p, follower, 3)
  end },

  { name = "stalled", title = "Report a follower that holds up writes", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    -- This follower keeps sending heartbeats, but never learns whom to fetch from.
    a.followers[1]:disturb{ mode = "hold", except = "/heartbeat$" }
    w:set_leader(p, a.followers[2])
    w:wait(a.followers[1].id .. " stayed in sync", function() return not w:assignment(p).in_sync[a.followers[1].id] end)
    w:wait_writes(p)
  end },

  { name = "truncate", title = "Truncate what the leader lacks", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    a.followers[1]:freeze()
    a.followers[2]:freeze()
    traffic.probe(w, a.leader, p, 1.5) -- These values reach only the leader's log.
    a.leader:kill()
    -- The restart deposes the leader. It must not fetch before its successor has written other values in their place.
    local let_watch = a.leader:disturb{ mode = "hold", only = WATCH }
    a.leader:start()
    a.followers[1]:thaw()
    a.followers[2]:thaw()
    w:wait_writes(p)
    w:sleep(1)
    let_watch()
  end },

  { name = "epochs", title = "Stamp every record with its epoch", run = function(w)
    local p = w:create{ replicas = 2 }
    if (w.adapter.min_replicas or 1) > 1 then
      w:skip("the adapter needs at least 2 replicas")
    end
    for _, b in ipairs(w.brokers) do
      b:disturb{ mode = "hold", only = "^/v1/confirm/" } -- The removed replica keeps its shorter log.
    end
    w.servers:call("POST", "/v1/control/rebalance/resume")
    w:set_replicas("t", 1)
    w:wait_healthy(p)
    w:wait_writes(p)
    w.servers:backup()
    w.servers:rebuild("restore")
    w:heal()
    w.servers:reconcile()
    w:wait_healthy(p)
    w:set_replicas("t", 3)
  end },

  { name = "log-end", title = "Report the log end of a partition without a leader", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    a.leader:snapshot_disk()
    a.followers[1]:snapshot_disk()
    w:wait_healthy(p)
    w:wait_writes(p)
    -- A power cut: every broker restarts, and only one still has the newest records.
    for _, b in ipairs{ a.leader, table.unpack(a.followers) } do
      b:kill()
    end
    a.leader:revert_disk()
    if not w.adapter.quorum then
      a.followers[1]:revert_disk()
    end
    for _, b in ipairs(w.brokers) do
      b:disturb{ mode = "lose", only = "/inventory$", direction = "request" } -- The report must be repeated.
      b:start()
    end
    for _, b in ipairs(w.brokers) do
      w:wait(b.id .. " did not register", function() return b.session end, "register")
    end
    w:wait("no broker reported its log end", function()
      return a.leader.conversation.last.inventory or w:assignment(p).leader
    end)
    w:sleep(0.5)
  end },

  { name = "faults", title = "Report a replica that cannot serve", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    local leader = w:assignment(p).leader
    leader:lose_next("/faults$")
    leader:break_disk()
    w:wait(leader.id .. " kept a partition that it cannot write", function()
      local a = w:assignment(p)
      return a.leader and a.leader ~= leader
    end)
    w:wait_writes(p)
    leader:kill()
  end },

  { name = "accuse", title = "Accuse a leader that is unreachable", run = function(w)
    w:require_feature(w.brokers[1], "early_handover")
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    -- Without a failover, the followers have all the time that they need.
    w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
    a.followers[1].accused, a.followers[2].accused = false, false
    a.leader:kill()
    w:wait("no follower accused its leader", function() return a.followers[1].accused or a.followers[2].accused end)
    w.servers:call("POST", "/v1/control/failover/resume")
    w:wait_writes(p)
  end },

  { name = "prompt", title = "Answer a prompt with a heartbeat", run = function(w)
    w:require_feature(w.brokers[1], "early_handover")
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local leader, accuser, patience_s = a.leader, a.followers[1], w.options.patience_s
    w.servers:call("PATCH", "/v1/settings", { member_heartbeat_ms = 60000, failover_after_s = 600, dead_after_s = 600 })
    w:wait(leader.id .. " did not slow its heartbeats", function()
      return leader.heartbeat_at and kit.now() - leader.heartbeat_at > 1
    end)
    local before = leader.heartbeat_at
    w:note("accuse %s in the name of %s", leader.id, accuser.id)
    w:wait("veena did not accept the accusation", function()
      return w.servers:try("POST", ("/v1/cluster/members/%s/faults"):format(accuser.id), { sequence = 1 << 20,
        replicas = { { topic = p.topic, topic_id = p.topic_id, partition = p.partition, leader_epoch = a.leader_epoch,
          state = "leader_unreachable", reason = "conformance scenario" } },
      }, { header = ("X-Veena-Session: %s:%s"):format(accuser.id, accuser.session) })
    end)
    while leader.heartbeat_at == before do
      if kit.now() - before > math.min(patience_s, 30) then
        w:fail(leader.id .. " sent no heartbeat after its prompt")
      end
      w:sleep(0.05)
    end
    accuser:kill() -- A registration withdraws the accusation.
  end },
}
