-- Steps that several scenarios share. Those that depend on speed wait for one good attempt, so that a slow machine only
-- makes them take longer.

local conversation = require "veena.conformance.conversation"
local history = require "veena.conformance.history"
local kit = require "veena.conformance.kit"
local traffic = require "veena.conformance.traffic"

local WINDOW_S = 2

local steps = {
  PER_HEARTBEAT = 5.5, -- a limit for `wait_paced`; the brokers send 3.3 heartbeats a second
  WATCH = { mode = "hold", only = "^/v1/watch", direction = "response" }, -- holds back a broker's watch
}

---@param w conformance.World
function steps.require_exact_fetches(w)
  w:require_feature(w.brokers[1], "protocol_4")
  if w.adapter.quorum then
    w:skip("the broker acknowledges with a quorum of the in-sync replicas")
  end
end

---@param w conformance.World
---@param leader conformance.Broker
function steps.require_connections(w, leader)
  if not leader.inbound.was_used then
    w:skip("the brokers do not connect to each other at their `addr`")
  end
end

---@param w conformance.World
function steps.require_log_file(w)
  if not w.adapter.log_file then
    w:skip("the adapter has no function `log_file`")
  end
  w:require_feature(w.brokers[1], "protocol_4")
end

-- Disturbs the traffic to a leader, or skips the scenario if its followers do not use that route.
---@param w conformance.World
---@param leader conformance.Broker
---@param fault conformance.LinkFault
---@return fun() heal
---@return fun(): boolean has_struck
function steps.disturb_fetches(w, leader, fault)
  steps.require_connections(w, leader)
  return leader:disturb(fault, leader.inbound)
end

---@param w conformance.World
---@param fault conformance.LinkFault for the link of every broker to veena
function steps.disturb_all(w, fault)
  for _, b in ipairs(w.brokers) do
    b:disturb(fault)
  end
end

---@param w conformance.World
---@param seconds integer
function steps.set_failover(w, seconds)
  w:note("set failover_after_s to %d", seconds)
  w.servers:call("PATCH", "/v1/settings", { failover_after_s = seconds, dead_after_s = 4 * seconds })
end

-- Waits until every broker has had a response with the current settings.
---@param w conformance.World
function steps.wait_for_settings(w)
  local from = kit.now()
  for _, b in ipairs(w.brokers) do
    w:wait(b.id .. " sent too few heartbeats", function()
      local count = 0
      for _, request in ipairs(b.conversation:sent("heartbeat", from)) do
        count = count + (request.status == 200 and 1 or 0)
      end
      return count >= 2
    end, "lease")
  end
end

-- Sets failover_after_s, and waits until every broker has had a response with the new lease.
---@param w conformance.World
---@param failover_s integer
function steps.set_lease(w, failover_s)
  steps.set_failover(w, failover_s)
  steps.wait_for_settings(w)
end

---@param w conformance.World
---@param p conformance.Partition
---@param b conformance.Broker
function steps.wait_out_of_sync(w, p, b)
  w:wait(b.id .. " stayed in sync", function() return not w:assignment(p).in_sync[b.id] end, "stalled")
end

-- Waits until the broker has sent this many further heartbeats.
---@param w conformance.World
---@param b conformance.Broker
---@param count integer
function steps.wait_heartbeats(w, b, count)
  local from = kit.now()
  w:wait(b.id .. " sent too few heartbeats", function() return b.conversation:sent("heartbeat", from)[count] end)
end

-- Waits until the broker acknowledges nothing for a second. `why` completes "although".
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param why string
function steps.wait_refusal(w, b, p, why)
  w:wait(("although %s, %s did not stop acknowledging on %s"):format(why, b.id, p.name), function()
    return not traffic.probe(w, b, p, 1)
  end)
end

-- Waits for two seconds in which the broker keeps to these limits.
---@param w conformance.World
---@param b conformance.Broker
---@param limits table<string, number> requests per second, by kind
function steps.wait_paced(w, b, limits)
  w:wait(b.id .. " did not stop sending needless requests", function()
    local from = kit.now()
    w:sleep(WINDOW_S)
    for kind, limit in pairs(limits) do
      local sent, seconds = b.conversation:sent(kind, from), kit.now() - from
      if #sent > limit * seconds then
        return nil, ("%d to %s in %.1f s"):format(#sent, sent[1].path, seconds)
      end
    end
    return true
  end)
end

-- The position of the partition in the broker's last list of faults, if it is listed as failed.
---@param b conformance.Broker
---@param p conformance.Partition
---@return integer?
function steps.find_failure(b, p)
  local request = b.conversation.last.faults
  for i, fault in ipairs(request and request.journal == b.conversation.newest and request.body.replicas or {}) do
    if fault.state == "failed" and conversation.key_of(fault) == p.key then
      return i
    end
  end
end

-- Fails if the broker has ever reported a failed replica. An agent with `quorum` may do so when its store is slow.
---@param w conformance.World
---@param b conformance.Broker
function steps.expect_no_failure(w, b)
  for _, request in ipairs(w.adapter.quorum and {} or b.conversation:sent("faults")) do
    for _, fault in ipairs(request.body.replicas or {}) do
      if fault.state == "failed" then
        w:fail(("%s reported a working replica as failed: %s"):format(b.id, fault.reason), "faults")
      end
    end
  end
end

-- Creates a topic of which one follower does not hear, and waits for writes.
---@param w conformance.World
---@return conformance.Partition
function steps.create_without_follower(w)
  steps.disturb_all(w, steps.WATCH)
  local p = w:place{ replicas = 3 }
  local a = w:assignment(p)
  a.leader.link:heal()
  a.followers[1].link:heal()
  traffic.start_writers(w, p)
  w:wait_writes(p)
  return p
end

-- Restores veena from its backup, and waits until the brokers that run have registered with the new cluster.
---@param w conformance.World
function steps.restore(w)
  local before = {}
  for _, b in ipairs(w.brokers) do
    before[b] = b.process and b.conversation.newest
  end
  w.servers:rebuild("restore")
  for b, journal in pairs(before) do
    w:wait(b.id .. " did not register again", function() return b.conversation.newest ~= journal end, "replaced")
  end
end

---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@return string[]
function steps.read_log(w, b, p)
  return w:wait(("cannot read %s on %s"):format(p.name, b.id), function()
    local ok, log = pcall(w.adapter.read, b, p)
    return ok and log, not ok and tostring(log)
  end)
end

-- Fails if the follower is in sync without a value that had been acknowledged.
---@param w conformance.World
---@param p conformance.Partition
---@param follower conformance.Broker
---@return string[]? log if it is in sync
function steps.expect_complete_if_in_sync(w, p, follower)
  local writes, before = {}, w:assignment(p)
  for i, write in ipairs(p.writes) do
    writes[i] = { value = write.value, copies = write.copies, acknowledged = write.acknowledged }
  end
  local log = before.in_sync[follower.id] and steps.read_log(w, follower, p)
  local lost = log and history.find_lost(writes, log)
  if lost and w:assignment(p).version == before.version then
    w:fail(("%s joined the in-sync set of %s, but %s"):format(follower.id, p.name, lost))
  end
  return log
end

-- Replaces a leader that has many uncommitted records. Returns it, and a function that lets it learn of its successor.
---@param w conformance.World
---@param p conformance.Partition
---@return conformance.Broker
---@return fun()
function steps.depose_with_longer_log(w, p)
  local a = w:assignment(p)
  local old = a.leader
  a.followers[1]:freeze()
  a.followers[2]:freeze()
  for _ = 1, 3 do
    traffic.burst(w, old, p, 100) -- These values reach only the leader's log.
    w:sleep(0.2)
  end
  old:kill()
  local let_watch = old:disturb(steps.WATCH)
  old:start()
  a.followers[1]:thaw()
  a.followers[2]:thaw()
  w:wait_writes(p)
  return old, let_watch
end

---@param w conformance.World
function steps.require_stores(w)
  if not w.adapter.stores then
    w:skip("the adapter has no function `stores`")
  end
end

-- Writes to a partition without writers, and returns its assignment.
---@param w conformance.World
---@param p conformance.Partition
---@return table
function steps.write_alone(w, p)
  return w:wait(p.name .. " acknowledged no write that was sent alone", function()
    local a = w:assignment(p)
    traffic.burst(w, a.leader or w.brokers[1], p, 1)
    w:wait("the adapter's `append` did not return", function() return w.in_flight == 0 end)
    return p.writes[#p.writes].acknowledged and a
  end, "records")
end

-- Moves an unreplicated partition, and waits for writes.
---@param w conformance.World
---@param p conformance.Partition
---@param target conformance.Broker? any other broker by default
---@return conformance.Broker source
---@return conformance.Broker target
function steps.move(w, p, target)
  local source = w:assignment(p).leader
  target = target or assert(w:outsider(p))
  w:wait(("%s did not move to %s"):format(p.name, target.id), function()
    w:move(p, target) -- A source aborts a move that takes too long.
    return w:wait_in_sync(p).leader == target
  end, "move")
  w:wait_writes(p)
  return source, target
end

-- Restarts the servers from snapshots, so that a watch that is behind gets `compacted`.
---@param w conformance.World
function steps.compact(w)
  w:note("restart all servers, which forget the changes that the brokers missed")
  for _, server in ipairs(w.servers) do
    w:wait(server.id .. " took no snapshot", function()
      return w.servers:try("POST", "/v1/cluster/snapshot", nil, { server = server })
    end)
  end
  w.servers:kill_all()
  w.servers:start_all()
end

---@param w conformance.World
---@param b conformance.Broker
---@param keep_s integer
function steps.restart_with_keep(w, b, keep_s)
  local before = table.concat(w.adapter.start(b), " ")
  b.keep_s = keep_s
  if table.concat(w.adapter.start(b), " ") == before then
    w:skip("the adapter's command line does not have `keep_s`")
  end
  b:stop()
  b:start()
  w:wait(b.id .. " did not register", function() return b.session end, "register")
end

return steps
