-- Scenarios for logs that are damaged, and for disks that fail for a while, in each role. They need `log_file`.

local audit = require "veena.conformance.audit"
local conversation = require "veena.conformance.conversation"
local history = require "veena.conformance.history"
local kit = require "veena.conformance.kit"
local readers = require "veena.conformance.readers"
local steps = require "veena.conformance.steps"
local syscalls = require "veena.conformance.syscalls"
local traffic = require "veena.conformance.traffic"

local function read_file(w, b, p)
  return (assert(kit.read_file(w.adapter.log_file(b, p))))
end

-- Fails if any registration of this process vouches for one of these logs.
local function expect_lost(w, b, partitions)
  steps.wait_heartbeats(w, b, 1)
  for _, request in ipairs(b.conversation:sent("register")) do
    local listed = {}
    for _, name in ipairs(request.body.lost_logs or {}) do
      listed[conversation.key_of(name)] = true
    end
    for _, p in ipairs(request.body.previous_session and partitions or {}) do
      if not listed[p.key] then
        w:fail(("%s claimed a clean stop without listing %s in lost_logs"):format(b.id, p.name))
      end
    end
  end
end

-- Changes one byte of the first value in the log, in place. Returns a function that changes it back.
local function damage_record(w, b, p)
  local at = read_file(w, b, p):find(steps.read_log(w, b, p)[1], 1, true) or w:skip("the log's values are encoded")
  local function write(byte)
    local file <close> = assert(io.open(w.adapter.log_file(b, p), "r+b"))
    assert(file:seek("set", at - 1) and file:write(byte))
  end
  w:note("damage a record of %s on %s", p.name, b.id)
  write("w")
  return function() write("v") end
end

-- Makes a call fail for a second after `step`. The broker goes on for a moment, and is then restarted, which it may
-- need to recover.
local function fail_briefly(w, b, call, p, step)
  b.may_exit = true
  local heal = syscalls.disturb(b, call, "fail", p)
  step()
  w:sleep(1)
  heal()
  w:sleep(1)
  b:kill()
  audit.settle(w)
end

---@type conformance.Scenario[]
return {
  { name = "lost-logs", rule = "marker", about = "Logs of each role are lost, and the next start is troubled",
    run = function(w)
      steps.require_log_file(w)
      local b, partitions = w.brokers[1], { w:place{ replicas = 3, partitions = 3 } }
      for round = 1, 2 do
        local older = {}
        for i, p in ipairs(partitions) do
          w:wait_in_sync(p)
          steps.write_alone(w, p)
          older[i] = read_file(w, b, p)
          steps.write_alone(w, p)
          w:wait_in_sync(p)
        end
        b:stop()
        if round == 2 then -- This process gets no role, and must vouch for the logs all the same.
          b:disturb(steps.WATCH)
          b:start()
          steps.wait_heartbeats(w, b, 1)
          b:stop()
        end
        w:note("take the last record from one log of b1, empty the second and delete the third")
        kit.write_file(w.adapter.log_file(b, partitions[1]), older[1])
        kit.write_file(w.adapter.log_file(b, partitions[2]), "")
        assert(os.remove(w.adapter.log_file(b, partitions[3])))
        local _, has_struck = b:disturb{ mode = "refuse" }
        b:start()
        w:wait("b1 did not try to register", has_struck)
        b:stop()
        b.link:heal()
        b:lose_next("^/v1/cluster/members$")
        b:start()
        expect_lost(w, b, partitions)
      end
      for _, p in ipairs(partitions) do
        traffic.start_writers(w, p)
      end
    end },

  { name = "older-log", rule = "marker", about = "A log is replaced by a longer one of an older epoch",
    run = function(w)
      steps.require_log_file(w)
      local p = w:create{ replicas = 3 }
      local b, let_watch = steps.depose_with_longer_log(w, p)
      local older = read_file(w, b, p)
      let_watch()
      w:wait_healthy(p)
      b:stop()
      w:note("put the older log of %s back on %s", p.name, b.id)
      kit.write_file(w.adapter.log_file(b, p), older)
      b:start()
      expect_lost(w, b, { p })
    end },

  { name = "torn-write", rule = "records", about = "A crash leaves half a record", run = function(w)
    steps.require_log_file(w)
    local p = w:place{ replicas = 3 }
    for _, missing in ipairs{ 1, 5 } do
      local b = steps.write_alone(w, p).leader
      w:wait_in_sync(p)
      b:kill()
      w:note("cut %d bytes from the log of %s on %s", missing, p.name, b.id)
      kit.write_file(w.adapter.log_file(b, p), read_file(w, b, p):sub(1, -1 - missing))
      b:start()
      steps.wait_heartbeats(w, b, 1)
      w:wait_in_sync(p)
    end
    traffic.start_writers(w, p)
    audit.run(w)
  end },

  { name = "damaged-record", rule = "faults", about = "A byte changes in the only replica", run = function(w)
    steps.require_log_file(w)
    if not w.adapter.checksums then
      w:skip("the adapter has no `checksums`")
    end
    local p = w:create{ replicas = 1 }
    for _, is_running in ipairs{ false, true } do
      w:wait_writes(p)
      local b = w:wait_healthy(p).leader
      local repair = damage_record(w, b, p)
      if is_running then
        w:move(p, assert(w:outsider(p)))
      else
        b:kill()
        b:start()
      end
      b.may_exit = true
      w:sleep(1.5)
      readers.read(w, b, p, 0)
      b:kill()
      pcall(repair) -- The broker may have moved the partition from its cache, and deleted the log.
      w:heal()
    end
  end },

  { name = "failing-replica", rule = "faults", about = "The disk of a follower or leader fails briefly",
    run = function(w)
      steps.require_log_file(w)
      steps.require_exact_fetches(w)
      local p = w:create{ replicas = 3 }
      local follower = w:wait_healthy(p).followers[1]
      fail_briefly(w, follower, "write", p, function()
        w:wait_writes(p)
        steps.expect_complete_if_in_sync(w, p, follower)
      end)
      fail_briefly(w, w:wait_healthy(p).leader, "write", p, function() end)
      local old, let_watch = steps.depose_with_longer_log(w, p)
      fail_briefly(w, old, "truncate", p, function()
        let_watch()
        w:sleep(1)
        local a = w:assignment(p)
        local log = a.in_sync[old.id] and steps.read_log(w, old, p)
        local at = log and history.first_difference(log, steps.read_log(w, a.leader, p))
        if at and at <= #log and w:assignment(p).version == a.version then
          w:fail(("%s joined the in-sync set of %s with records that it could not truncate"):format(old.id, p.name))
        end
      end)
    end },

  { name = "failing-owner", rule = "records", about = "The disk of an owner or a move's target fails briefly",
    brokers = 2, run = function(w)
      steps.require_log_file(w)
      local p = w:create{ replicas = 1 }
      local owner = w:assignment(p).leader
      for _, call in ipairs{ "write", "flush" } do
        fail_briefly(w, owner, call, p, function()
          traffic.expect_refusal(w, owner, p, ("every %s of its log failed"):format(call))
        end)
      end
      for _, call in ipairs{ "read", "write" } do
        local source, target = w:wait_healthy(p).leader, assert(w:outsider(p))
        fail_briefly(w, call == "read" and source or target, call, p, function() w:move(p, target) end)
      end
    end },

  { name = "repaired", rule = "faults", about = "A follower works again after each of two failures", run = function(w)
    steps.require_log_file(w)
    local p = w:create{ replicas = 3, partitions = 3 }
    local b = w:wait_healthy(p).followers[1]
    b.may_exit = true
    for _ = 1, 2 do
      local heal = syscalls.disturb(b, "write", "fail", p)
      w:sleep(0.5) -- The partitions that work must not withdraw the fault.
      w:wait(b.id .. " did not report a log that it cannot write", function()
        return steps.find_failure(b, p) or b.process.status or b.conversation.last.resign or
          (b.conversation.last.faults or { body = {} }).body.broker
      end)
      local size = #read_file(w, b, p)
      heal()
      w:sleep(1.5)
      if b.process.status or #read_file(w, b, p) <= size then -- It may need a restart.
        return b:kill()
      end
      w:wait(b.id .. " did not withdraw its fault", function() return not steps.find_failure(b, p) end)
      w:wait_healthy(p)
    end
  end },

  { name = "full-disk", rule = "records", about = "The disk fills up in the middle of a batch", brokers = 1,
    run = function(w)
      steps.require_log_file(w)
      if not w.adapter.append_batch then
        w:skip("the adapter has no function `append_batch`")
      end
      local p, b = w:create{ replicas = 1 }, w.brokers[1]
      local function limit_files(bytes)
        w:note("set the largest file size of b1 to %s", bytes)
        for _, pid in ipairs(b.process:family()) do
          pcall(kit.run, { "prlimit", "--pid", tostring(pid), "--fsize=" .. bytes .. ":" }) -- It may have exited.
        end
      end
      b.may_exit = true
      limit_files(1000000)
      traffic.append_large_batch(w, b, p)
      limit_files("unlimited")
      w:sleep(1)
      b:kill()
    end },
}
