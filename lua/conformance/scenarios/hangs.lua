-- Scenarios for disks that hang or fail. They hold open the windows between a broker's own threads.

local kit = require "veena.conformance.kit"
local readers = require "veena.conformance.readers"
local steps = require "veena.conformance.steps"
local syscalls = require "veena.conformance.syscalls"
local traffic = require "veena.conformance.traffic"

local PAST_TIMEOUT_S = 3.7 -- between the timeouts of a typical broker and of its client

local function create(w, replicas)
  steps.require_log_file(w)
  local p = w:create{ replicas = replicas }
  return p, w:wait_healthy(p).leader
end

-- Returns once a write hangs, with the function that lets it go on.
local function hang_write(w, b, p)
  local heal, has_struck = syscalls.disturb(b, "write", "hang", p)
  w:wait(b.id .. " did not write to its `log_file`", has_struck)
  return heal
end

local function has_reported_own_lag(b)
  for _, request in ipairs(b.conversation:sent("report")) do
    for _, report in ipairs(request.body.reports or {}) do
      if report.replica == b.id and (report.lag_ms or 0) >= 1000 then
        return true
      end
    end
  end
end

---@type conformance.Scenario[]
return {
  { name = "flush", rule = "records", about = "The flush of the only replica hangs", brokers = 1, run = function(w)
    local p, b = create(w, 1)
    local heal = syscalls.disturb(b, "flush", "hang", p)
    for _ = 1, 2 do -- The write then also counts as slow.
      traffic.expect_refusal(w, b, p, "it had not flushed its log")
    end
    heal()
  end },

  { name = "hung-handover", rule = "watch", about = "A leader is replaced while a write hangs", run = function(w)
    local p, b = create(w, 3)
    local heal = hang_write(w, b, p)
    w:set_leader(p, w:assignment(p).followers[1])
    w:sleep(1.5)
    heal()
    w:wait_healthy(p)
    w:set_leader(p, b)
  end },

  { name = "hung-stop", rule = "shutdown", about = "A broker is stopped while a write hangs", run = function(w)
    local p, b = create(w, 3)
    local heal = hang_write(w, b, p)
    w:spawn(function()
      kit.sleep(1.5)
      if b.conversation.last.leave then
        w:flag(b.id .. " asked to leave before its last write had returned")
      end
      heal()
    end)
    b:stop()
    w:sleep(1.5)
  end },

  { name = "failed-flush", rule = "marker", about = "A log cannot be flushed before a stop", run = function(w)
    local p, b = create(w, 3)
    b.may_exit = true
    w:create{ name = "sound", replicas = 3, partitions = 4 }
    local _, has_struck = syscalls.disturb(b, "flush", "fail", p)
    w:sleep(1)
    b:stop()
    b:start()
    local body = w:wait(b.id .. " did not register", function() return b.conversation.last.register end).body
    if has_struck() and body.previous_session and not (body.lost_logs or {})[1] then
      w:fail(b.id .. " claimed a clean stop although it could not flush a log")
    end
  end },

  { name = "hung-write", rule = "stalled", about = "A leader's writes are slow, and then one hangs", run = function(w)
    local p, b = create(w, 3)
    w.servers:call("POST", "/v1/control/failover/pause", { reason = "conformance scenario" })
    local heal = syscalls.disturb(b, "write", "lag", p)
    w:sleep(1.5)
    heal()
    steps.expect_no_failure(w, b)
    heal = hang_write(w, b, p)
    traffic.probe(w, b, p, PAST_TIMEOUT_S)
    w:wait(b.id .. " did not report its own slow write", function() return has_reported_own_lag(b) end)
    heal()
    w.servers:call("POST", "/v1/control/failover/resume")
  end },

  { name = "hung-index", rule = "faults", about = "A disk hangs for longer than a lease", short = true, brokers = 1,
    run = function(w)
      local _, b = create(w, 1)
      local heal = syscalls.disturb(b, "rename", "hang")
      traffic.start_writers(w, w:place{ name = "later", replicas = 1 })
      w:sleep(1.5 * w.options.failover_s)
      heal()
      w:wait("b1 did not withdraw its fault", function()
        return not (b.conversation.last.faults or { body = {} }).body.broker
      end)
    end },

  { name = "hung-freeze", rule = "move", about = "A source must freeze while a write hangs", run = function(w)
    local p, source = create(w, 1)
    local target = assert(w:outsider(p))
    target:disturb{ mode = "hold", only = "/move/complete$", direction = "request" }
    local heal = hang_write(w, source, p)
    w:move(p, target)
    w:sleep(PAST_TIMEOUT_S)
    heal()
    w:sleep(0.5)
  end },

  { name = "hung-copy", rule = "move", about = "The flush of a move's target hangs", run = function(w)
    local p, source = create(w, 1)
    local target = assert(w:outsider(p))
    local let_watch = source:disturb(steps.WATCH)
    w:move(p, target)
    w:sleep(0.5) -- The target creates its log, and the source refuses to freeze.
    local heal = syscalls.disturb(target, "flush", "hang")
    w:wait_writes(p)
    let_watch()
    w:sleep(1.5)
    if target.conversation.last.complete then
      w:fail(target.id .. " completed a move before it had flushed its copy")
    end
    heal()
  end },

  { name = "failed-index", rule = "rollback", about = "The watch's index cannot be stored", run = function(w)
    local p = create(w, 3)
    local b = w:assignment(p).followers[1]
    b.may_exit = true
    syscalls.disturb(b, "rename", "fail")
    w.servers:try("POST", p.path .. "/leader",
      { topic_id = p.topic_id, leader = b.id, expected_epoch = w:assignment(p).leader_epoch })
    w:sleep(1)
    b:kill() -- requests.lua checks the index with which it registers.
  end },

  { name = "hung-inventory", rule = "inventory", about = "veena is restored while a write hangs", brokers = 1,
    run = function(w)
      local p, b = create(w, 1)
      w.servers:backup()
      local heal = hang_write(w, b, p)
      steps.restore(w)
      w:sleep(1.5)
      if b.conversation:inventory() then
        w:fail("b1 completed its inventory before its last write had returned")
      end
      heal()
      w.servers:reconcile()
    end },

  { name = "hung-read", rule = "reads", about = "The lease runs out during a read", short = true, brokers = 1,
    run = function(w)
      steps.require_log_file(w)
      local p, b = w:place{ replicas = 1 }, w.brokers[1]
      w:wait(p.name .. " acknowledged no write", function() return traffic.probe(w, b, p, 0) end)
      local heal, has_struck = syscalls.disturb(b, "read", "hang", p)
      local has_returned = false
      w:spawn(function()
        if readers.read(w, b, p, 0) and has_struck() then
          w:flag("b1 served a read of " .. p.name .. " although its lease had run out while it was reading")
        end
        has_returned = true
      end)
      b:disturb{ mode = "lose" }
      w:sleep(w.options.failover_s)
      heal()
      w:wait("the adapter's `consume` did not return", function() return has_returned end)
      traffic.start_writers(w, p)
    end },

  { name = "hung-fetch", rule = "truncate", about = "An epoch ends while a fetch reads the log", run = function(w)
    steps.require_log_file(w)
    local p = w:place{ replicas = 2 }
    local a = steps.write_alone(w, p)
    local b, follower = a.leader, a.followers[1]
    follower:disturb(steps.WATCH)
    local heal, has_struck = syscalls.disturb(b, "read", "hang", p)
    traffic.burst(w, b, p, 1)
    w:sleep(0.3)
    w:set_leader(p, follower)
    w.servers:try("POST", p.path .. "/leader",
      { topic_id = p.topic_id, leader = b.id, expected_epoch = w:assignment(p).leader_epoch })
    w:sleep(0.7)
    -- A broker may instead finish the fetch before it starts its next role.
    local has_moved_on = has_struck() and b.conversation.last.report.body.reports[1].leader_epoch > a.leader_epoch
    local before, has_responded = #steps.read_log(w, follower, p), false
    b.inbound.observe = function(direction, bytes)
      has_responded = has_responded or direction == "response" and bytes:find(p.writes[#p.writes].value, 1, true) ~= nil
    end
    heal()
    w:sleep(0.7)
    if has_moved_on and has_responded and #steps.read_log(w, follower, p) > before then
      w:fail(("%s served a fetch of %s with records that it read after its epoch had ended"):format(b.id, p.name))
    end
    traffic.start_writers(w, p)
  end },

  { name = "hung-follower", rule = "watch", about = "A follower is elected while its write hangs", run = function(w)
    local p = create(w, 3)
    w.servers:call("PATCH", "/v1/settings", { replica_stall_s = 600 })
    local a = w:wait_healthy(p)
    local heal = hang_write(w, a.followers[1], p)
    w:sleep(0.3)
    w.servers:try("POST", p.path .. "/leader",
      { topic_id = p.topic_id, leader = a.followers[1].id, expected_epoch = a.leader_epoch })
    w:sleep(1.5)
    local report = a.followers[1].conversation.last.report
    if report and report.body.reports[1].leader_epoch > a.leader_epoch then
      w:fail(("%s led %s before its last write as a follower had returned"):format(a.followers[1].id, p.name))
    end
    heal()
  end },

  { name = "last-replica", rule = "records", about = "A partition loses its followers, and a flush hangs", brokers = 2,
    run = function(w)
      if (w.adapter.min_replicas or 1) > 1 then
        w:skip("the adapter needs at least 2 replicas")
      end
      local p = create(w, 2)
      w.servers:call("POST", "/v1/control/rebalance/resume")
      w:set_replicas("t", 1)
      w:wait(p.name .. " kept its replicas", function() return not w:assignment(p).replicas end)
      w:pause_rebalance()
      local b = w:wait_healthy(p).leader
      steps.wait_heartbeats(w, b, 2)
      local heal = syscalls.disturb(b, "flush", "hang", p)
      steps.wait_refusal(w, b, p, "it had not flushed its log")
      heal()
    end },

  { name = "slow-index", rule = "rollback", about = "A broker crashes while it stores an index", run = function(w)
    local _, b = create(w, 3)
    local heal = syscalls.disturb(b, "rename", "hang")
    for _, p in ipairs{ w:place{ name = "later", replicas = 3, partitions = 3 } } do
      traffic.start_writers(w, p)
    end
    w:sleep(1)
    b.may_exit = true
    b.process:signal_all("sigkill") -- It can be reaped only once strace has gone.
    heal()
    b:kill() -- requests.lua checks the index with which it registers.
  end },
}
