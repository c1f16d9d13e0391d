-- Scenarios for moves, deletion and recovery.

local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local COMPLETION = { mode = "hold", only = "/move/complete$", direction = "request" }
local CONFIRMATIONS = { mode = "lose", only = "^/v1/confirm/" }
local PAST_KEEP_S = 3 -- well over the brokers' `keep_s`

-- Starts a move, and holds back its completion with the target frozen. The source has promised to take no writes.
local function stall_move(w, p)
  local source, target = w:assignment(p).leader, w:outsider(p)
  local let_complete, is_completing = target:disturb(COMPLETION)
  w:move(p, target)
  w:wait(target.id .. " did not complete the move", is_completing, "move")
  target:freeze()
  return source, target, let_complete
end

local function expect_stored(w, p, brokers, why)
  w:sleep(PAST_KEEP_S)
  for _, b in ipairs(brokers) do
    if not w.adapter.stores(b, p) then
      w:fail(("%s deleted %s although %s"):format(b.id, p.name, why))
    end
  end
end

-- A broker that serves nothing may also refuse to be read.
local function expect_no_fetch(w, p, follower, let_fetch)
  local was_read, before = pcall(w.adapter.read, follower, p)
  let_fetch()
  w:sleep(1)
  local is_read, after = pcall(w.adapter.read, follower, p)
  if was_read and is_read and #after > #before then
    w:fail(("%s fetched records of %s after rolled_back"):format(follower.id, p.name))
  end
end

local function restart_brokers(w)
  for _, b in ipairs(w.brokers) do
    b:kill()
  end
  w:heal()
end

---@type conformance.Scenario[]
return {
  { name = "move", title = "Copy, freeze, copy the rest, complete", run = function(w)
    local p = w:create{ replicas = 1 }
    for _ = 1, 2 do
      local target = assert(w:outsider(p))
      target:disturb{ mode = "delay", delay_s = 0.5, only = "/move/", direction = "request" }
      w:move(p, target)
      w:wait_healthy(p)
    end
  end },

  { name = "freeze", title = "Stay frozen across a restart", run = function(w)
    local p = w:create{ replicas = 1 }
    local source, _, let_complete = stall_move(w, p)
    source:stop() -- After a crash, veena would restart the move.
    source:start()
    traffic.probe(w, source, p, 2.5) -- The completion would lose what the source acknowledges now.
    let_complete()
    w:sleep(0.5)
  end },

  { name = "thaw", title = "Thaw only after the move is gone", run = function(w)
    local p = w:create{ replicas = 1 }
    local source, _, let_complete = stall_move(w, p)
    w:wait_writes(p)
    let_complete()
    steps.wait_paced(w, source, { confirm = 1, abort = 1 })
  end },

  { name = "delete", title = "Delete data that is no longer assigned", brokers = 4, run = function(w)
    steps.require_stores(w)
    local gone = w:create{ name = "gone", replicas = 3 }
    local p = w:create{ replicas = 3 }
    -- This broker misses the deletion, and has to find the data on its disk.
    local absent = w:assignment(gone).followers[1]
    absent:stop()
    w:delete("gone")
    absent:start()
    w:wait_healthy(p)
    local b = w:assignment(p).leader
    w:note("replace %s as a replica of %s", b.id, p.name)
    w.servers:call("POST", p.path .. "/replicas", { topic_id = p.topic_id, add = w:outsider(p).id, remove = b.id })
    w.servers:call("POST", "/v1/control/rebalance/resume")
    w:wait(b.id .. " was not replaced", function() return not w:assignment(p).holds[b.id] end, "catch-up")
  end },

  { name = "confirm", title = "Delete only after a confirmation", run = function(w)
    steps.require_stores(w)
    local p = w:create{ replicas = 3 }
    for _, b in ipairs(w.brokers) do
      b:disturb(CONFIRMATIONS)
    end
    w:delete("t")
    w:sleep(PAST_KEEP_S) -- A request for a confirmation times out meanwhile.
    expect_stored(w, p, w.brokers, "it had no confirmation")
  end },

  { name = "cluster-id", title = "Obey only the cluster that the data belongs to", run = function(w)
    steps.require_stores(w)
    local p = w:create{ replicas = 3 }
    local token, token_path = w.servers.token, w.dir .. "/token"
    w:note("replace the servers with those of an empty cluster")
    w.servers:kill_all()
    w.servers:swap_disks("own")
    assert(os.rename(token_path, token_path .. ".own"))
    w.servers:create(w.options.failover_s)
    restart_brokers(w)
    for _, b in ipairs(w.brokers) do
      b.may_exit = true
    end
    expect_stored(w, p, w.brokers, "the servers belong to another cluster")
    w:note("bring the right servers back")
    w.servers:kill_all()
    w.servers:swap_disks("other", "own")
    assert(os.rename(token_path .. ".own", token_path))
    w.servers.token = token
    w.servers:start_all()
    restart_brokers(w)
  end },

  { name = "rollback", title = "Reveal a cluster that was rolled back", run = function(w)
    w:create{ replicas = 3 }
    w.servers:snapshot_disks()
    -- The old log must not grow past the brokers' index during the scenario.
    for i = 1, 500 do
      w.servers:call("PATCH", "/v1/topics/t", { labels = { round = tostring(i) } })
    end
    local young = w:create{ name = "young", replicas = 3 }
    local free = w:create{ name = "free", replicas = w.adapter.min_replicas or 1, write_without_lease = true }
    local a, owner = w:assignment(young), w:assignment(free).leader
    w:note("revert the servers' disks to the snapshot")
    w.servers:kill_all()
    local let_fetch = a.leader:disturb({ mode = "hold" }, a.leader.inbound)
    traffic.burst(w, a.leader, young, 5)
    w.servers:swap_disks("newer", "snapshot")
    w.servers:start_all()
    w:wait("no broker revealed the rollback", function()
      for _, alarm in ipairs((w.servers:try("GET", "/v1/status") or {}).alarms or {}) do
        if alarm.code == "rolled_back" then
          return true
        end
      end
    end)
    w:sleep(w.brokers[1].conversation:lease_end() - kit.now() + 1) -- The writers go on, and must be refused.
    steps.wait_refusal(w, owner, free, "veena was rolled back")
    expect_no_fetch(w, young, a.followers[1], let_fetch)
    a.leader:kill() -- The old log must not make it forget its index.
    a.leader:start()
    w:sleep(1.5)
    w.servers:rebuild("recover")
    w.servers:reconcile()
  end },

  { name = "inventory", title = "Report everything on the disk after a restore", brokers = 4, run = function(w)
    local p = w:create{ replicas = 3 }
    local single = (w.adapter.min_replicas or 1) == 1 and w:create{ name = "single", replicas = 1 }
    w.servers:backup()
    w:create{ name = "young", replicas = 3 }
    w:set_leader(p, w:assignment(p).followers[1])
    w:wait_healthy(p)
    if single then
      w:move(single, assert(w:outsider(single)))
      w:wait_healthy(single)
      w:wait_writes(single)
    end
    w.servers:rebuild("restore")
    w.servers:reconcile()
    if select(3, w.servers:try("GET", "/v1/topics/young?consistency=strong")) == "topic_not_found" then
      w:fail("no broker reported the topic young, which was created after the backup")
    end
  end },
}
