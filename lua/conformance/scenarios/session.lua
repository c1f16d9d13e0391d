-- Scenarios for the session, the lease and the watch.

local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local HEARTBEATS = "/heartbeat$"

-- Stops the followers and then the leader, which is thus complete. Returns the leader.
local function stop_replicas(w, p)
  local a = w:assignment(p)
  for _, b in ipairs(a.followers) do
    b:stop()
  end
  a.leader:stop()
  return a.leader
end

-- Only a broker that keeps its status can lead while the other replicas are down.
local function lose_a_registration(w, p)
  local b = stop_replicas(w, p)
  local heal, has_struck = b:disturb{ mode = "lose", only = "^/v1/cluster/members$", direction = "response" }
  b:start()
  w:wait(b.id .. " did not register", has_struck)
  b.session = nil
  heal()
  w:wait(b.id .. " did not register again", function() return b.session end)
  w:wait("a repeated registration cost " .. b.id .. " its status", function() return w:assignment(p).leader == b end)
end

local function shorten_a_stopped_log(w, p)
  w:heal()
  w:wait_healthy(p)
  local b = stop_replicas(w, p)
  b:damage_disk("cut_tail")
  b:start()
  w:sleep(1.5)
end

---@type conformance.Scenario[]
return {
  { name = "records", title = "Keep every acknowledged record", run = function(w)
    w:create{ replicas = 3, partitions = 3 }
    w:sleep(1)
  end },

  { name = "register", title = "Register at every start", run = function(w)
    local member = assert(w:member(w.brokers[1]))
    local features = " " .. table.concat(member.features or {}, " ") .. " "
    for _, feature in ipairs{ "protocol_3", "lease", "min_in_sync", "fencing", "log_ends" } do
      if not features:find(" " .. feature .. " ", 1, true) then
        w:fail("b1 registered without the feature " .. feature)
      end
    end
    local p = w:create{ replicas = 3 }
    local leader = w:assignment(p).leader
    leader:kill()
    leader:start()
    if w:declares(leader, "protocol_4") then
      w:wait_healthy(p)
      lose_a_registration(w, p)
    end
  end },

  { name = "servers", title = "Use every server", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    for _, server in ipairs(w.servers) do
      w:note("kill -9 %s", server.id)
      server.process:kill()
      w:sleep(w.options.failover_s)
      w:wait_healthy(p)
      w.servers:start(server)
      w.servers:wait_ready(server)
    end
  end },

  { name = "store", title = "Keep the identity on the disk", run = function(w)
    local p = w:create{ replicas = 3 }
    local b = w:assignment(p).leader
    local store_id = assert(w:member(b)).store_id
    b:kill()
    b:wipe_disk()
    b:start()
    w:wait(b.id .. " did not try to register", function() return b.may_exit or b.session end)
    if b.session and assert(w:member(b)).store_id == store_id then -- veena may admit an empty disk as a new one.
      w:fail(b.id .. " passed an empty disk off as its old one")
    end
    b:kill()
    b.accept_data_loss = true
    b:start()
    w:wait_healthy(p)
  end },

  { name = "replaced", title = "Stop when the session is replaced", run = function(w)
    local p = w:create{ replicas = 3 }
    local b = w:assignment(p).leader
    local member = assert(w:member(b))
    w:note("register another process as %s", b.id)
    local session = w.servers:call("POST", "/v1/cluster/members",
      { id = b.id, addr = member.addr, store_id = member.store_id, features = member.features }).session
    w:wait(b.id .. " sent no request in its old session", function() return b.may_exit end)
    w:sleep(1.5)
    w:wait("veena did not accept a heartbeat", function()
      local response, problem, code = w.servers:try("POST", ("/v1/cluster/members/%s/heartbeat"):format(b.id), {},
        { header = ("X-Veena-Session: %s:%s"):format(b.id, session) })
      if code == "session_replaced" then
        w:fail(b.id .. " registered again after session_replaced, and displaced its successor")
      end
      return response, problem
    end)
    traffic.expect_refusal(w, b, p, "its session was replaced")
    w:wait(b.id .. " did not exit after session_replaced", function() return b.process.status end)
    b:kill()
  end },

  { name = "lease", title = "Acknowledge only under a lease", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    local leader = w:assignment(p).leader
    -- The followers are cut off too, so that they keep fetching and only the lease stops the leader.
    for _, b in ipairs(w.brokers) do
      b:disturb{ mode = "lose" }
    end
    w:sleep(w.options.failover_s)
    traffic.expect_refusal(w, leader, p, "its lease had run out")
  end },

  { name = "revoked", title = "Renew the lease only after seeing what was revoked", short = true, run = function(w)
    local leader, kept, revoked = w.brokers[1], w:create{ replicas = 3, partitions = 2 }
    for _, p in ipairs{ kept, revoked } do
      w:set_leader(p, leader)
      w:wait_healthy(p)
    end
    leader:disturb{ mode = "hold", except = HEARTBEATS }
    w:set_leader(revoked, w.brokers[2])
    -- The other followers must not learn that veena replaces the leader of the kept partition as well.
    w.brokers[2]:disturb{ mode = "hold", except = HEARTBEATS }
    w.brokers[3]:disturb{ mode = "hold", except = HEARTBEATS }
    w:sleep(w.options.failover_s)
    traffic.expect_refusal(w, leader, kept, "its watch had not reached revoked_index for a whole lease")
  end },

  { name = "watch", title = "Resume the watch, or start it over", run = function(w)
    w:create{ replicas = 3 }
    local gone = w:create{ name = "gone", replicas = 3 }
    local leader = w:wait_in_sync(gone).leader
    steps.disturb_all(w, { mode = "lose" })
    w:delete("gone") -- The new list shows this only by leaving the partition out.
    w.servers:call("POST", "/v1/topics", { name = "missed", replicas = 3, partitions = 1, min_in_sync = 2 },
      "topic_exists")
    steps.compact(w)
    w:heal()
    w:create{ name = "missed", replicas = 3 }
    steps.wait_refusal(w, leader, gone, "its topic was deleted")
  end },

  { name = "new-address", rule = "watch", about = "A leader returns at another address", run = function(w)
    local p = w:create{ replicas = 3 }
    local b = w:wait_in_sync(p).leader
    b:stop()
    b:change_address()
    b:start()
    w:wait_healthy(p)
    w:wait(b.id .. " acknowledged no write at its new address", function()
      w:set_leader(p, b)
      return traffic.probe(w, b, p, 2)
    end)
  end },

  { name = "topic-id", title = "Store data under the topic's id", run = function(w)
    local old = w:create{ replicas = 3 }
    -- The brokers keep the old data. With `quorum`, though, a new leader may need a confirmation's `former_replicas`.
    for _, b in ipairs(w.adapter.quorum and {} or w.brokers) do
      b:disturb{ mode = "hold", only = "^/v1/confirm/" }
    end
    w:delete("t")
    local leader = w:assignment(w:create{ replicas = 3 }).leader
    steps.wait_refusal(w, leader, old, "its topic was deleted")
  end },

  { name = "shutdown", title = "Hand over before exiting", run = function(w)
    local partitions = { w:create{ replicas = 3, partitions = 3 } }
    for _, b in ipairs(w.brokers) do
      b:lose_next("/leave$")
      local status = b:stop()
      if status ~= 0 then
        w:fail(("%s exited with status %d after SIGTERM"):format(b.id, status))
      end
      for _, p in ipairs(partitions) do
        local a = w:assignment(p)
        if a.leader == b or a.in_sync[b.id] or not a.leader then
          w:fail(("%s exited without handing over %s"):format(b.id, p.name))
        end
      end
      b:start()
      for _, p in ipairs(partitions) do
        w:wait_healthy(p)
      end
    end
  end },

  { name = "marker", title = "Claim a clean stop only with its marker", run = function(w)
    local p = w:create{ replicas = 2 }
    local a = w:assignment(p)
    local b, other = a.leader, a.followers[1]
    b:stop()
    b:start()
    w:wait_healthy(p)
    w:set_leader(p, b)
    w:wait_healthy(p)
    b:snapshot_disk()
    w:wait_writes(p)
    w:wait_writes(p)
    other:stop()
    b:stop()
    b:revert_disk()
    b:start()
    w:sleep(1.5) -- Long enough to be elected, if veena takes the old disk for complete.
    if (w.adapter.faults or {}).cut_tail and w:declares(b, "protocol_4") then
      shorten_a_stopped_log(w, p)
    end
  end },
}
