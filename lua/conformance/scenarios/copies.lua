-- Further scenarios for the copies that a move makes and leaves behind.

local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local COMPLETION = { mode = "hold", only = "/move/complete$", direction = "request" }
local CONFIRMATIONS = "^/v1/confirm/"
local FREEZE_S = 10 -- after which a source asks what has become of the move
local PAST_KEEP_S = 3 -- well over the brokers' `keep_s`

local function wait_for_confirm(w, b)
  b.conversation.last.confirm = nil
  w:wait(b.id .. " asked for no confirmation", function() return b.conversation.last.confirm end, "delete")
end

-- Breaks the connection on which the nth request from another broker arrives.
local function lose_request(w, b, nth)
  b.inbound.observe = function(direction)
    nth = nth - (direction == "request" and 1 or 0)
    if nth == 0 then
      b.inbound.observe = nil
      w:spawn((b:disturb({ mode = "lose" }, b.inbound)))
    end
  end
end

---@type conformance.Scenario[]
return {
  { name = "large-move", rule = "move", about = "A partition of megabytes moves, and moves back", run = function(w)
    local p = w:create{ replicas = 1 }
    local first = w:assignment(p).leader
    first:disturb{ mode = "lose", only = CONFIRMATIONS } -- It keeps its copy, from which the second move can start.
    traffic.preload(w, p)
    local target = assert(w:outsider(p))
    target:lose_next("/move/complete$")
    w:move(p, target)
    w:wait("the move did not end", function() return not w:assignment(p).move_id end)
    if w:assignment(p).leader == first then -- The move was aborted, and the source needs a confirmation to thaw.
      w:heal()
    end
    w:wait_writes(p)
    steps.move(w, p, w:assignment(p).leader ~= first and first or nil)
  end },

  { name = "unknown-move", rule = "move", about = "The source has not heard of the move", run = function(w)
    local p = w:create{ replicas = 1 }
    local source, target = w:assignment(p).leader, assert(w:outsider(p))
    source:disturb(steps.WATCH)
    w:move(p, target)
    w:sleep(2)
    if target.conversation.last.complete then
      w:fail(("%s completed a move that %s had not been told of"):format(target.id, source.id))
    elseif source.conversation.last.abort then -- A source that has frozen may give up before the target completes.
      w:fail(("%s aborted a move that it had not been told of"):format(source.id))
    end
    steps.expect_no_failure(w, target)
  end },

  { name = "slow-copy", rule = "move", about = "The source takes writes while it is copied", run = function(w)
    local p = w:create{ replicas = 1 }
    for _, b in ipairs(w.brokers) do
      b:disturb({ mode = "delay", delay_s = 0.2 }, b.inbound)
    end
    steps.move(w, p)
  end },

  { name = "cut-copy", rule = "move", about = "The connection breaks at each step of a move", run = function(w)
    local p = w:create{ replicas = 1 }
    for _, b in ipairs(w.brokers) do
      b:disturb({ mode = "delay", delay_s = 0.1, direction = "request" }, b.inbound)
    end
    for nth = 1, 4 do
      lose_request(w, w:assignment(p).leader, nth)
      steps.expect_no_failure(w, select(2, steps.move(w, p)))
    end
  end },

  { name = "stale-owner", rule = "thaw", about = "The source misses the end of its move", run = function(w)
    local p = w:create{ replicas = 1 }
    local source, target = w:assignment(p).leader, assert(w:outsider(p))
    local let_complete, is_completing = target:disturb(COMPLETION)
    -- The lease from before the move then outlasts the source's patience with its freeze.
    w.servers:call("PATCH", "/v1/settings", { failover_after_s = 60, dead_after_s = 240 })
    w:move(p, target)
    w:wait(target.id .. " did not complete the move", is_completing, "move")
    w:sleep(0.5)
    source:disturb(steps.WATCH)
    let_complete()
    traffic.probe(w, source, p, FREEZE_S + 2)
  end },

  { name = "second-move", rule = "thaw", about = "A move starts before the source has thawed", run = function(w)
    local p = w:create{ replicas = 1 }
    local source, first = w:assignment(p).leader, assert(w:outsider(p))
    local let_confirm = source:disturb{ mode = "hold", only = CONFIRMATIONS, direction = "response" }
    steps.disturb_all(w, COMPLETION)
    w:move(p, first)
    w:wait(first.id .. " did not complete the move", function() return first.conversation.last.complete end, "move")
    local second = assert(w:outsider(p))
    w:note("abort the move of %s", p.name)
    w.servers:call("POST", ("/v1/cluster/moves/%s/abort"):format(p.name), nil, "no_move")
    w:sleep(0.7) -- The source asks for a confirmation, which shows no move.
    w:move(p, second)
    w:sleep(1.5) -- The source may refuse to freeze again, so the second completion is not required.
    let_confirm()
    traffic.probe(w, source, p, 2)
  end },

  { name = "keep", rule = "delete", about = "Unassigned data is kept for a while", run = function(w)
    steps.require_stores(w)
    local b = w.brokers[1]
    local keep_s = b.keep_s
    steps.restart_with_keep(w, b, 600)
    local p = w:create{ replicas = 3 }
    w:delete("t")
    w:sleep(PAST_KEEP_S)
    b:kill() -- Data that is found at the start must be kept too.
    b:start()
    w:sleep(PAST_KEEP_S)
    if not w.adapter.stores(b, p) then
      w:fail(("%s deleted %s at once, although it must keep data for %d s"):format(b.id, p.name, b.keep_s))
    end
    b:stop()
    b.keep_s = keep_s
  end },

  { name = "return", rule = "delete", about = "A partition returns to a broker that has deleted it", run = function(w)
    steps.require_stores(w)
    local p = w:create{ replicas = 1 }
    local first = steps.move(w, p)
    w:wait(first.id .. " did not delete its copy", function() return not w.adapter.stores(first, p) end)
    steps.move(w, p, first)
    first:kill()
  end },

  { name = "fallback", rule = "confirm", about = "The old copy is needed while the owner is down", run = function(w)
    steps.require_stores(w)
    local p = w:create{ replicas = 1 }
    local source, target = w:assignment(p).leader, assert(w:outsider(p))
    local let_confirm = source:disturb{ mode = "lose", only = CONFIRMATIONS }
    w:move(p, target)
    if w:wait_in_sync(p).leader ~= target then
      w:skip("the move was aborted")
    end
    w:wait_writes(p)
    target:stop()
    let_confirm()
    wait_for_confirm(w, source)
    w:sleep(PAST_KEEP_S)
    if not (w.adapter.stores(source, p) or source.disk.released[p.key]) then
      w:fail(("%s deleted %s although it had no confirmation with holds: false"):format(source.id, p.name))
    end
  end },

  { name = "leftovers", rule = "inventory", about = "A restore finds data that is not assigned", run = function(w)
    steps.require_stores(w)
    local gone, p = w:create{ name = "gone", replicas = 3 }, w:create{ replicas = 3 }
    for _, b in ipairs(w.brokers) do
      b:disturb{ mode = "lose", only = CONFIRMATIONS }
    end
    w:delete("gone")
    w.servers:backup()
    w:wait_writes(p)
    for _, b in ipairs(w.brokers) do
      b:disturb{ mode = "lose", only = "/inventory$", direction = "request" }
    end
    w.servers:rebuild("restore")
    for _, b in ipairs(w.brokers) do
      local listed = w:wait(b.id .. " sent no complete inventory", function() return b.conversation:inventory() end)
      if not listed[gone.key] and w.adapter.stores(b, gone) then
        w:fail(("the inventory of %s lacks %s, which is on its disk"):format(b.id, gone.name))
      end
    end
    w:heal()
    w.servers:reconcile()
    w:delete("gone")
  end },
}
