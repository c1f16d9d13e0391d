-- Further scenarios for followers that are behind, have diverged or have stopped.

local conversation = require "veena.conformance.conversation"
local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local REPORTS = "^/v1/replicas/fetch"

-- Returns the epoch of the accusation.
local function accuses_leader(b)
  for _, fault in ipairs((b.conversation.last.faults or { body = {} }).body.replicas or {}) do
    if fault.state == "leader_unreachable" then
      return fault.leader_epoch or 0
    end
  end
end

-- Gives the partition of an unclean topic to a broker that is down and lacks records.
local function elect_with_loss(w, p, dead, b)
  dead:kill()
  for _, write in ipairs(p.writes) do
    write.acknowledged, write.may_be_lost = nil, true
  end
  b:start()
  w:wait(b.id .. " was not elected", function() return w:assignment(p).leader == b end, "log-end")
end

---@type conformance.Scenario[]
return {
  { name = "old-version", rule = "in-sync", about = "An old in-sync set arrives after a new one", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local leader, follower = a.leader, a.followers[1]
    -- The leader learns from its reports that both followers have left, and then from its watch that one has.
    local let_watch = leader:disturb(steps.WATCH)
    follower:stop()
    w:wait_writes(p)
    local let_rest = leader:disturb{ mode = "hold", only = steps.WATCH.only, direction = "response", from = kit.now() }
    a.followers[2]:stop()
    traffic.probe(w, leader, p, 1.5)
    let_watch()
    traffic.probe(w, leader, p, 1.5)
    let_rest()
  end },

  { name = "split-batch", rule = "in-sync", about = "One write takes several fetches", run = function(w)
    steps.require_exact_fetches(w)
    if not w.adapter.append_batch then
      w:skip("the adapter has no function `append_batch`")
    end
    local p = w:create{ replicas = 2 }
    local leader = w:wait_in_sync(p).leader
    leader:disturb({ mode = "delay", delay_s = 0.05, direction = "response" }, leader.inbound)
    for _ = 1, 3 do
      if traffic.append_large_batch(w, leader, p) then
        return leader:kill()
      end
      w:wait_healthy(p)
    end
    w.untested = "a batch of megabytes: none was acknowledged"
  end },

  { name = "large-catch-up", rule = "catch-up", about = "A follower is megabytes behind", run = function(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local follower = a.followers[1]
    follower:stop()
    traffic.preload(w, p)
    a.leader:disturb({ mode = "delay", delay_s = 0.1, direction = "response" }, a.leader.inbound)
    follower:start()
    w:wait(follower.id .. " did not get in sync", function()
      return w.adapter.quorum or steps.expect_complete_if_in_sync(w, p, follower)
    end)
    w:heal()
    w:wait_healthy(p)
    w:set_leader(p, follower)
  end },

  { name = "busy-leader", rule = "catch-up", about = "A follower is always a little behind", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 2, min_in_sync = 1 }
    local a = w:assignment(p)
    steps.disturb_fetches(w, a.leader, { mode = "delay", delay_s = 0.2, direction = "response" })
    a.followers[1]:stop()
    w:wait_writes(p)
    a.followers[1]:start()
    w:wait_in_sync(p)
  end },

  { name = "lost-join", rule = "pending", about = "A reported follower stops before it joins", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local leader, follower = a.leader, a.followers[1]
    follower:stop()
    w:wait_writes(p)
    local let_report, is_reporting = leader:disturb{ mode = "lose", only = REPORTS, direction = "request" }
    local started_at = kit.now()
    follower:start()
    w:wait(follower.id .. " was not reported", is_reporting, "catch-up")
    -- A report of the follower's progress can come first. It makes no follower pending, and may be repeated unchanged.
    w:wait_optional("sending a newer report in place of a lost one", function()
      if leader.conversation.is_opaque then
        return true
      end
      local report = conversation.told(assert(leader.conversation.newest), p.key).pending[follower.id]
      return report and report.at > started_at
    end)
    w:sleep(1)
    follower:freeze()
    w:sleep(2.5) -- The leader no longer waits for it as one that is trying to join.
    w:note("lower min_in_sync, which does not raise the version of %s", p.name)
    p.min_in_sync = 1
    w.servers:call("PATCH", "/v1/topics/t", { min_in_sync = 1 })
    traffic.probe(w, leader, p, 1)
    let_report()
    w:wait_writes(p)
  end },

  { name = "stalled-fetch", rule = "stalled", about = "A live follower stops fetching", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 2, min_in_sync = 1 }
    local a = w:assignment(p)
    w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
    steps.disturb_fetches(w, a.leader, { mode = "hold", direction = "response" })
    steps.wait_out_of_sync(w, p, a.followers[1])
    w:wait_writes(p)
    w.servers:call("POST", "/v1/control/failover/resume")
  end },

  { name = "diverged", rule = "truncate", about = "A follower with a longer log cannot truncate yet", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 3 }
    local old, let_watch = steps.depose_with_longer_log(w, p)
    local leader = assert(w:assignment(p).leader or w:skip("the partition changed its leader again"))
    steps.disturb_fetches(w, leader, { mode = "hold", direction = "response" })
    let_watch()
    for _ = 1, 8 do
      w:sleep(0.25)
      steps.expect_complete_if_in_sync(w, p, old)
    end
  end },

  { name = "unknown-epoch", rule = "truncate", about = "A follower's last epoch is not in the leader's log",
    short = true, run = function(w)
      steps.require_exact_fetches(w)
      local p = w:create{ replicas = 2, min_in_sync = 1, unclean = true }
      local a = w:assignment(p)
      local first, second = a.leader, a.followers[1]
      p.accepts_loss = true
      second:stop()
      for _ = 1, 3 do -- The first log must stay the longer one.
        traffic.burst(w, first, p, 100)
        w:wait_writes(p)
      end
      elect_with_loss(w, p, first, second)
      w:wait_writes(p)
      elect_with_loss(w, p, second, first)
      w:wait_writes(p)
    end },

  { name = "old-epoch", rule = "truncate", about = "A follower keeps fetching in an old epoch", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 3 }
    local a = w:assignment(p)
    local stale = a.followers[1]
    stale:disturb(steps.WATCH)
    w:set_leader(p, a.followers[2])
    steps.wait_out_of_sync(w, p, stale)
    w:wait_writes(p)
    local from = kit.now()
    w:set_leader(p, a.leader)
    w:wait_writes(p)
    w:sleep(1.5)
    for _, value in ipairs(steps.read_log(w, stale, p)) do
      if (p.by_value[value] or { started = 0 }).started > from then
        w:fail(("%s fetched %s of %s, from an epoch that it had not been told of"):format(stale.id, value, p.name))
      end
    end
  end },

  { name = "best-log", rule = "log-end", about = "The longest log has an older epoch", run = function(w)
    steps.require_exact_fetches(w)
    steps.depose_with_longer_log(w, w:create{ replicas = 3 })
    for _, b in ipairs(w.brokers) do
      b:kill()
    end
  end },

  { name = "withdraw", rule = "accuse", about = "A silent leader returns", run = function(w)
    steps.require_exact_fetches(w)
    w:require_feature(w.brokers[1], "early_handover")
    local a = w:assignment(w:create{ replicas = 2 })
    local follower = a.followers[1]
    w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
    local heal = steps.disturb_fetches(w, a.leader, { mode = "hold" })
    w:wait(follower.id .. " did not accuse a silent leader", function() return accuses_leader(follower) end)
    heal()
    w:wait(follower.id .. " did not withdraw its accusation", function() return not accuses_leader(follower) end)
    w.servers:call("POST", "/v1/control/failover/resume")
  end },

  { name = "accuse-follower", rule = "accuse", about = "A write waits for a frozen follower", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 3 }
    -- Nothing else then ends the wait for the follower.
    w.servers:call("PATCH", "/v1/settings", { replica_stall_s = 600 })
    w:wait_optional("accusing a follower that had stopped fetching", function()
      w:heal()
      local a = w:wait_healthy(p)
      a.leader.conversation.last.accuse = nil
      a.followers[1]:freeze()
      w:wait(a.followers[1].id .. " stayed in sync", function()
        return a.leader.conversation.last.accuse or not w:assignment(p).in_sync[a.followers[1].id]
      end)
      return a.leader.conversation.last.accuse
    end)
  end },

  { name = "accuse-again", rule = "accuse", about = "Leaders go silent in several epochs", brokers = 2,
    run = function(w)
      steps.require_exact_fetches(w)
      w:require_feature(w.brokers[1], "early_handover")
      local p = w:create{ replicas = 2 }
      for _ = 1, 2 do
        w:set_leader(p, w.brokers[1])
        local a = w:wait_healthy(p)
        w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
        a.leader:kill()
        w:wait(a.followers[1].id .. " did not accuse the leader of this epoch", function()
          return accuses_leader(a.followers[1]) == a.leader_epoch
        end)
        a.leader:start()
        w.servers:call("POST", "/v1/control/failover/resume")
        w:wait_healthy(p)
      end
    end },
}
