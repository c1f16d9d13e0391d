-- Further scenarios for the identity and the lease. They open a window in which a broker could acknowledge without a
-- lease, and serving.lua finds the acknowledgement.

local broker = require "veena.conformance.broker"
local kit = require "veena.conformance.kit"
local serving = require "veena.conformance.serving"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local HEARTBEATS = "/heartbeat$"
local ATTEMPTS = 5
local START_S = 3 -- A process that has not registered by then is taken to have refused.

-- The followers are cut off too, so that they keep fetching and only the lease stops the leader.
local function cut_off(w)
  for _, b in ipairs(w.brokers) do
    b:disturb{ mode = "lose" }
  end
end

-- Delays the response to b's next heartbeat, and then cuts every broker off. The heartbeat's hedged copies are lost,
-- because their leases would end later. Returns true if it has granted a lease, and the tester has added no delay.
local function delay_last_heartbeat(w, b, delay_s)
  local from = kit.now()
  local deadline = from + w.options.failover_s
  local heartbeat, is_prompt
  local polled = from
  b:disturb{ mode = "delay", delay_s = delay_s, only = HEARTBEATS, direction = "response" }
  repeat
    w:sleep(0.02)
    heartbeat = b.conversation:sent("heartbeat", from)[1]
    is_prompt = kit.now() < polled + delay_s / 4
    polled = kit.now()
  until heartbeat or polled > deadline
  b:disturb{ mode = "lose", direction = "request" }
  while heartbeat and not heartbeat.status and kit.now() < deadline do
    w:sleep(0.02)
  end
  cut_off(w)
  return is_prompt and heartbeat and heartbeat.status == 200
end

-- Writes to the leader just after the end of a lease that it received late, and expects it to report that end.
-- Returns true if the timing has failed, so that the write shows nothing.
local function misses_late_lease(w, p)
  local leader = w:assignment(p).leader
  local delay_s = w.options.failover_s * 0.22 -- This is less than the heartbeat's timeout.
  local is_granted = delay_last_heartbeat(w, leader, delay_s)
  local expired_by = kit.now() + w.options.failover_s * 1.2
  local lease_end = leader.conversation:lease_end()
  w:sleep(math.max(0, lease_end + 0.01 - kit.now()))
  local is_on_time = is_granted and kit.now() < lease_end + delay_s / 4
  traffic.probe(w, leader, p, delay_s)
  w:sleep(math.max(0, expired_by - kit.now()))
  w:wait(leader.id .. " did not report that its lease had run out", function()
    local heartbeat = leader.conversation.last.heartbeat
    return leader.conversation.is_opaque or heartbeat and heartbeat.body.lease_valid == false
  end)
  return not is_on_time and serving.is_checked(leader, serving.begin(leader, p))
end

-- Starts a process that is no part of the cluster, and returns whether it tried to register.
local function tries_to_register(w, id, dir)
  local stranger, deadline = broker.new(w, id), kit.now() + START_S
  local _ <close> = setmetatable({}, { __close = function()
    stranger.link:close()
    stranger.inbound:close()
  end })
  stranger.dir = dir
  stranger:disturb{ mode = "lose", only = "^/v1/cluster/members$" }
  stranger:start()
  repeat
    w:sleep(0.1)
  until stranger.process.status or stranger.conversation.last.register or kit.now() > deadline
  stranger:kill()
  return stranger.conversation.last.register ~= nil
end

---@type conformance.Scenario[]
return {
  { name = "lock", rule = "register", about = "A second process is started on the same disk", run = function(w)
    w:create{ replicas = 3 }
    if tries_to_register(w, "b1", w.brokers[1].dir) then
      w:fail("a second process of b1 tried to register while the first had the disk")
    end
  end },

  { name = "foreign-disk", rule = "store", about = "A broker is given another member's disk", run = function(w)
    local b = w:assignment(w:create{ replicas = 3 }).followers[1]
    b:stop()
    local copy = b.root .. "/b9"
    kit.run({ "cp", "-a", b.dir, copy }, 60)
    tries_to_register(w, "b9", copy) -- requests.lua checks its store id.
  end },

  { name = "late-response", rule = "lease", about = "A heartbeat's response is late", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    for _ = 1, ATTEMPTS do
      if not misses_late_lease(w, p) then
        return
      end
      w:heal()
      w:wait_healthy(p)
    end
    w.untested = "the end of a late lease: the machine was too busy; raise --failover-s"
  end },

  { name = "late-write", rule = "lease", about = "The lease runs out during a write", short = true, run = function(w)
    local p = w:create{ replicas = 3 }
    for _ = 1, 2 do
      local a = w:wait_healthy(p)
      cut_off(w)
      w:sleep(math.max(0, a.leader.conversation:lease_end() - kit.now() - 0.7))
      a.followers[1]:freeze()
      traffic.probe(w, a.leader, p, a.leader.conversation:lease_end() - kit.now())
      a.followers[1]:thaw()
      w:sleep(0.5)
      w:heal()
    end
  end },

  { name = "shorter-lease", rule = "lease", about = "The lease is shortened", short = true, run = function(w)
    steps.set_failover(w, 3 * w.options.failover_s)
    for _, b in ipairs(w.brokers) do
      b:stop()
      b:start()
      w:wait(b.id .. " did not register", function() return b.session end, "register")
    end
    local p = w:create{ replicas = 3 }
    steps.set_failover(w, w.options.failover_s)
    w:sleep(3 * w.options.failover_s)
    w:wait_healthy(p)
    cut_off(w)
    w:sleep(1.5 * w.options.failover_s)
  end },

  { name = "slow-leave", rule = "shutdown", about = "The request to leave is delayed", run = function(w)
    local p = w:create{ replicas = 3 }
    local leader = w:assignment(p).leader
    leader:disturb{ mode = "delay", delay_s = 1, only = "/leave$", direction = "request" }
    leader:stop()
  end },

  { name = "long-pause", rule = "lease", about = "A process is paused past its lease", short = true, brokers = 1,
    run = function(w)
      local p, b = w:create{ replicas = 1 }, w.brokers[1]
      local let_response, is_held = b:disturb{ mode = "hold", only = HEARTBEATS, direction = "response" }
      w:wait("b1 sent no heartbeat", is_held)
      b:freeze()
      b:disturb{ mode = "lose", direction = "request" }
      let_response()
      w:sleep(w.options.failover_s)
      b:thaw()
      traffic.probe(w, b, p, 1)
    end },
}
