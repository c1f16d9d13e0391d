-- Scenarios in which veena responds with errors, which a broker must take neither for success nor for final.

local audit = require "veena.conformance.audit"
local refusal = require "veena.conformance.refusal"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local REPORTS = "^/v1/replicas/fetch"
local ROUTES = { "^/v1/cluster/members$", "^/v1/watch", REPORTS, "^/v1/confirm/", "/inventory$", "/move/complete$",
  "/leave$", "/faults$" }

-- Refuses each broker's next request to each route, and those that follow within a moment.
local function refuse_next(w)
  for _, b in ipairs(w.brokers) do
    for _, route in ipairs(ROUTES) do
      b:lose_next(route, "refuse")
    end
  end
end

---@type conformance.Scenario[]
return {
  { name = "overloaded", rule = "servers", about = "Each kind of request gets a 503", run = function(w)
    local p = w:create{ replicas = 3, partitions = 2 }
    local single = (w.adapter.min_replicas or 1) == 1 and w:create{ name = "single", replicas = 1 }
    refuse_next(w)
    if single then
      steps.move(w, single)
    end
    local leader = w:wait_healthy(p).leader
    leader:stop()
    if w:assignment(p).leader == leader then
      w:fail(("%s exited without handing over %s"):format(leader.id, p.name), "shutdown")
    end
    for _, b in ipairs(w.brokers) do
      b:kill()
    end
    for _, b in ipairs(w.brokers) do
      b:start()
    end
    w:wait_healthy(p)
    audit.settle(w)
    w.servers:backup()
    refuse_next(w)
    steps.restore(w)
    w.servers:reconcile()
  end },

  { name = "refused-epoch", rule = "new-epoch", about = "The first reports of an epoch get errors", run = function(w)
    steps.require_exact_fetches(w)
    for i, respond in ipairs{ refusal.each_report, false } do
      steps.disturb_all(w, { mode = "refuse", only = REPORTS, respond = respond or nil })
      traffic.start_writers(w, w:place{ name = "t" .. i, replicas = 2, min_in_sync = 1 })
      w:sleep(1)
      audit.settle(w)
    end
  end },

  { name = "refused-joins", rule = "pending", about = "The reports of two joining followers get errors",
    run = function(w)
      steps.require_exact_fetches(w)
      local p = w:create{ replicas = 3, min_in_sync = 1 }
      for i, respond in ipairs{ refusal.each_report, false } do
        local a = w:wait_healthy(p)
        a.followers[1]:stop()
        a.followers[2]:stop()
        w:wait_writes(p)
        local _, is_reporting = a.leader:disturb{ mode = "refuse", only = REPORTS, respond = respond or nil }
        a.followers[1]:start()
        a.followers[2]:start()
        w:wait("no follower was reported", is_reporting, "catch-up")
        w:sleep(1)
        local follower = a.followers[i]
        local halt = i == 1 and follower.freeze or follower.kill
        halt(follower)
        traffic.probe(w, a.leader, p, i == 1 and 11 or 3) -- No timeout may end the wait.
        w:heal()
      end
    end },

  { name = "one-server", rule = "servers", about = "One server is overloaded, foreign or silent", run = function(w)
    local p, b = w:create{ replicas = 3 }, w.brokers[1]
    for _, fault in ipairs{ { mode = "refuse" }, { mode = "hold", except = "^/v1/watch" },
      { mode = "refuse", only = "/heartbeat$", respond = refusal.error(409, "other_cluster") } } do
      for _, server in ipairs(w.servers) do
        w:set_leader(p, w.brokers[2])
        w:wait_healthy(p)
        w:note("choose %s for the next fault", server.id)
        fault.port = server.http_port
        local heal, lease_end = b:disturb(fault), b.conversation:lease_end()
        w:wait("b1 did not move to another server", function() return b.conversation:lease_end() > lease_end + 0.5 end)
        w:wait("b1 acknowledged no write", function()
          w:set_leader(p, b)
          return traffic.probe(w, b, p, 1)
        end)
        heal()
      end
    end
  end },

  { name = "ended-session", rule = "replaced", about = "The registration after a 404 fails", run = function(w)
    steps.set_lease(w, 600)
    local p = w:create{ replicas = w.adapter.min_replicas or 1, write_without_lease = true }
    local leader = w:assignment(p).leader
    w.servers:backup()
    steps.disturb_all(w, { mode = "refuse", only = "^/v1/cluster/members$" })
    w.servers:rebuild("restore")
    steps.wait_refusal(w, leader, p, "its session has ended")
    w:heal()
    w.servers:reconcile()
  end },

  { name = "no-response", rule = "servers", about = "Requests get no response at all", brokers = 2,
    run = function(w)
      for _, b in ipairs(w.brokers) do
        for _, route in ipairs{ REPORTS, "/inventory$", "^/v1/confirm/" } do
          b:lose_next(route, "hold")
        end
      end
      local p = w:create{ replicas = 2 }
      w.brokers[1]:kill()
      w.brokers[2]:kill()
      for _, b in ipairs(w.brokers) do
        b:start()
      end
      w:wait_healthy(p)
      w:delete("t")
      for _, b in ipairs(w.adapter.stores and w.brokers or {}) do
        w:wait(b.id .. " did not delete its log", function() return not w.adapter.stores(b, p) end)
      end
    end },
}
