-- Scenarios in which a watch starts over, with a list that is old or that skips changes.

local refusal = require "veena.conformance.refusal"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local WATCH = steps.WATCH.only
local COMPACTED = refusal.error(410, "compacted")

-- Breaks the broker's watch at the next change, and from then on responds in place of the servers.
local function take_over_watch(w, b, respond)
  local cut, has_struck = b:disturb{ mode = "lose", only = WATCH }
  w.servers:call("PATCH", "/v1/topics/t", { labels = { change = tostring(#w.timeline) } })
  w:wait(b.id .. " did not watch", has_struck)
  local heal, has_refused = b:disturb{ mode = "refuse", only = WATCH, respond = respond }
  cut()
  w:wait(b.id .. " did not watch again", has_refused)
  return heal
end

---@type conformance.Scenario[]
return {
  { name = "stale-list", rule = "watch", about = "A server that is behind serves a new list", run = function(w)
    steps.require_exact_fetches(w)
    local single, p = w:create{ name = "single", replicas = 1 }, w:create{ replicas = 3 }
    local b = w:assignment(single).leader
    w:set_leader(p, b)
    w:wait_healthy(p)
    take_over_watch(w, b, COMPACTED)()
    local watches, cluster = #b.conversation:sent("watch"), b.conversation.newest.cluster
    local list = w:wait(b.id .. " did not start its watch over", function()
      for i, watch in ipairs(b.conversation:sent("watch")) do
        if i > watches and watch.is_synced then
          return table.concat(watch.list, "\n") .. "\n"
        end
      end
    end)
    steps.move(w, single)
    take_over_watch(w, b, function(body, line)
      if line:find("initial=") then
        return 200, list, cluster
      end
      return COMPACTED(body, line)
    end)
    traffic.expect_refusal(w, b, single, "the partition had moved")
    b:stop()
    b:start()
    traffic.expect_refusal(w, b, single, "the partition had moved")
  end },

  { name = "missed-epoch", rule = "new-epoch", about = "A leader never sees that it was replaced for a while",
    run = function(w)
      steps.require_exact_fetches(w)
      local p = w:place{ replicas = 3 }
      w:wait("no leader reported the epoch that its new list showed", function()
        steps.write_alone(w, p)
        local a = w:wait_in_sync(p)
        local heal = take_over_watch(w, a.leader, COMPACTED)
        a.followers[1]:disturb(steps.WATCH) -- The old leader then stays complete.
        w:set_leader(p, a.followers[1])
        w:set_leader(p, a.leader)
        heal()
        w:heal()
        local epoch = w:assignment(p).leader_epoch
        steps.write_alone(w, p)
        return a.leader.conversation.last.report.body.reports[1].leader_epoch == epoch
      end)
      traffic.start_writers(w, p)
    end },
}
