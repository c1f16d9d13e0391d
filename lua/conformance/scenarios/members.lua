-- Further scenarios for registrations that fail, and for servers that are slow or silent.

local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"

local LOAD_S = 60 -- the longest interval between load reports
local PROGRESS_S = 10 -- between the progress lines of a watch

local function wait_code(w, b, code)
  w:wait(("%s sent no registration that got %s"):format(b.id, code), function()
    for _, request in ipairs(b.conversation:sent("register")) do
      if (request.response or {}).code == code then
        return true
      end
    end
  end)
end

local function start_refused(w, b, code)
  b:start()
  b.may_exit = true
  wait_code(w, b, code)
  steps.wait_paced(w, b, { register = b.conversation.last.register.body.empty and 2 or 0 })
  b:kill()
end

local function has_sent_load(b)
  for _, request in ipairs(b.conversation:sent("stats")) do
    if request.body.stats then
      return true
    end
  end
end

-- Stops both replicas, and shortens the log of the leader, which stops last. All records have the same epoch.
local function shorten_log(w, p)
  local a = w:wait_healthy(p)
  w:sleep(0.5)
  a.followers[1]:stop()
  a.leader:stop()
  a.leader:damage_disk("cut_tail")
  a.leader:start()
  w:sleep(1.5)
end

-- Loses the broker's watch from the end of the next assignment on.
local function cut_watch(b)
  return b:disturb{ mode = "lose", only = "^/v1/watch", direction = "response",
    after = '"domain":"assignments"[^\n]*\n' }
end

---@type conformance.Scenario[]
return {
  { name = "old-registration", rule = "register", about = "A disk has missed a registration", run = function(w)
    local b = w.brokers[1]
    steps.wait_heartbeats(w, b, 1)
    b:kill()
    b:snapshot_disk()
    for _ = 1, 2 do
      b:start()
      steps.wait_heartbeats(w, b, 1)
      b:kill()
    end
    b:revert_disk()
    b:start()
    steps.wait_heartbeats(w, b, 1)
    w:create{ replicas = 3 }
  end },

  { name = "removed", rule = "register", about = "A member is removed while it runs", run = function(w)
    local b = w.brokers[3]
    steps.wait_heartbeats(w, b, 1)
    b:stop()
    b.fresh = true
    b:start()
    steps.wait_heartbeats(w, b, 1)
    b.may_exit, w.by_id[b.id] = true, nil
    w.servers:call("POST", "/v1/control/rebalance/resume")
    w.servers:call("POST", ("/v1/cluster/members/%s/decommission"):format(b.id))
    w:wait(b.id .. " was not removed", function() return not w:member(b) end)
    steps.wait_paced(w, b, { heartbeat = 0, register = 20 })
    for _, request in ipairs(b.conversation:sent("register")) do
      if request.body.fresh and request.query.cluster then
        w:fail(b.id .. " registered with `fresh` and a disk that is not new")
      end
    end
  end },

  { name = "load", rule = "register", about = "A broker without partitions reports its load", brokers = 1,
    run = function(w)
      local b, deadline = w.brokers[1], kit.now() + LOAD_S
      w:require_feature(b, "load")
      while kit.now() < deadline and not has_sent_load(b) do
        w:sleep(0.2)
      end
      w:wait("b1 declared the feature load, but sent no figures", function() return has_sent_load(b) end)
    end },

  { name = "silent-servers", rule = "servers", about = "Every server goes silent", short = true, run = function(w)
    local b = w.brokers[1]
    w:create{ replicas = 3 }
    w:sleep(2)
    local from = kit.now() - 1 -- A watch that has only just been opened may get time to start.
    b:disturb{ mode = "hold" }
    steps.wait_heartbeats(w, b, 2 * #w.servers + 1)
    if b.conversation.last.watch.status and b.conversation.last.watch.at < from then
      w:fail(b.id .. " kept its watch although its heartbeats had timed out at every server")
    end
  end },

  { name = "slow-servers", rule = "servers", about = "Heartbeats take a seventh of the lease", short = true,
    run = function(w)
      local failover_s = 3 * w.options.failover_s
      steps.set_lease(w, failover_s)
      local p = w:create{ replicas = 3 }
      steps.disturb_all(w, { mode = "delay", delay_s = failover_s / 8, only = "/heartbeat$", direction = "response" })
      w:sleep(failover_s)
      w:wait_writes(p)
    end },

  { name = "refused-disk", rule = "store", about = "veena refuses a disk", brokers = 1, run = function(w)
    local p, b = w:create{ replicas = 1 }, w.brokers[1]
    local member = assert(w:member(b))
    b:kill()
    b:snapshot_disk()
    b:wipe_disk()
    start_refused(w, b, "store_changed") -- The old disk has the only copy.
    b:revert_disk()
    w.servers:call("POST", "/v1/cluster/members",
      { id = b.id, addr = b.addr, store_id = "new", features = member.features, accept_data_loss = true })
    w:wait(p.name .. " was not placed again", function() return w:assignment(p).leader end)
    start_refused(w, b, "store_changed")
    w.servers:call("POST", "/v1/cluster/members",
      { id = "b9", addr = b.listen, store_id = member.store_id, features = member.features })
    b.accept_data_loss = true
    start_refused(w, b, "store_in_use")
    w:delete(p.topic)
    b:wipe_disk()
  end },

  { name = "topic-change", rule = "lease", about = "A topic loses write_without_lease", short = true, run = function(w)
    local _, p = w:create{ replicas = 3, partitions = 2, write_without_lease = true }
    w.servers:call("PATCH", "/v1/topics/t", { write_without_lease = false })
    w:create{ name = "later", replicas = 3, min_in_sync = 3 } -- Every broker has then seen the change.
    local leader = w:wait_healthy(p).leader
    steps.disturb_all(w, { mode = "lose" })
    steps.wait_refusal(w, leader, p, "it is cut off from veena")
  end },

  { name = "cut-watch", rule = "watch", about = "The first list of a watch breaks off", run = function(w)
    local b = w:assignment((w:create{ replicas = 3, partitions = 3 })).followers[1]
    b:stop()
    local heal, has_struck = cut_watch(b)
    b:start()
    w:wait(b.id .. " did not watch", has_struck)
    w:sleep(0.3)
    heal()
  end },

  { name = "cut-change", rule = "watch", about = "A watch breaks off between the lines of one index", run = function(w)
    w:create{ name = "first", replicas = 3 }
    for _, b in ipairs(w.brokers) do
      local heal, has_struck = cut_watch(b)
      w:spawn(function()
        w:wait(b.id .. " did not watch", has_struck)
        w:sleep(0.3)
        heal()
      end)
    end
    w:create{ replicas = 3, partitions = 3 }
  end },

  { name = "lost-leave", rule = "shutdown", about = "A broker stops while it is cut off", short = true, brokers = 1,
    run = function(w)
      local b = w.brokers[1]
      steps.wait_heartbeats(w, b, 1)
      local heal = b:disturb{ mode = "lose" }
      w:spawn(function()
        kit.sleep(math.min(5 * w.options.failover_s, 0.7 * w.options.patience_s)) -- past dead_after_s
        heal()
      end)
      b:stop()
    end },

  { name = "short-log", rule = "marker", about = "Several logs lose their tails after a stop", brokers = 2,
    run = function(w)
      w:require_feature(w.brokers[1], "protocol_4")
      if not w.adapter.faults.cut_tail then
        w:skip("the adapter has no `faults.cut_tail`")
      end
      shorten_log(w, (w:create{ replicas = 2, partitions = 3 }))
    end },

  { name = "aborted-start", rule = "marker", about = "A broker is stopped before it has registered", run = function(w)
    local p = w:create{ replicas = 2 }
    local a = w:assignment(p)
    a.followers[1]:stop()
    a.leader:stop()
    local heal, has_struck = a.leader:disturb{ mode = "lose" }
    a.leader:start()
    w:wait(a.leader.id .. " did not try to register", has_struck)
    a.leader:stop()
    heal()
    a.leader:start()
    w:wait("an aborted start cost " .. a.leader.id .. " its status", function() return w:assignment(p).leader end)
  end },

  { name = "silent-watch", rule = "watch", about = "A watch goes silent while heartbeats succeed", brokers = 1,
    run = function(w)
      local b = w.brokers[1]
      w:wait("b1 did not watch", function() return (b.conversation.last.watch or {}).status end)
      steps.wait_heartbeats(w, b, 3)
      local watch = b.conversation.last.watch
      b:disturb{ mode = "hold", only = steps.WATCH.only, opened_before = kit.now() }
      w:sleep(PROGRESS_S)
      w:wait("b1 did not reopen a watch without progress lines", function()
        return b.conversation.last.watch ~= watch
      end)
    end },
}
