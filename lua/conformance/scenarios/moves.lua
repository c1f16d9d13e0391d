-- Scenarios for moves that are interrupted, repeated or concurrent.

local audit = require "veena.conformance.audit"
local kit = require "veena.conformance.kit"
local refusal = require "veena.conformance.refusal"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local COMPLETION = { mode = "hold", only = "/move/complete$", direction = "request" }
local CONFIRMATIONS = "^/v1/confirm/"
local FREEZE_S = 10 -- after which a source asks what has become of the move

-- Starts a move, and holds back its completion. Returns the source, the target and a function that lets it through.
local function stall(w, p, target)
  local source = w:wait_healthy(p).leader
  target = target or assert(w:outsider(p))
  local let_complete, is_completing = target:disturb(COMPLETION)
  w:move(p, target)
  w:wait(target.id .. " did not complete the move", is_completing, "move")
  return source, target, let_complete
end

local function abort(w, p)
  w:note("abort the move of %s", p.name)
  w.servers:call("POST", ("/v1/cluster/moves/%s/abort"):format(p.name), nil, "no_move")
end

---@type conformance.Scenario[]
return {
  { name = "broken-moves", rule = "move", about = "A move is aborted or one side crashes, and it starts again",
    brokers = 2, run = function(w)
      local p = w:create{ replicas = 1 }
      local _, target, let_complete = stall(w, p)
      local let_watch = target:disturb(steps.WATCH)
      abort(w, p)
      w:wait_writes(p)
      w:move(p, target)
      let_watch()
      let_complete()
      audit.settle(w)
      for _, side in ipairs{ 1, 2 } do
        w:wait("no move was completed after a crash", function()
          local sides = { stall(w, p) }
          sides[side]:kill()
          w:sleep(0.5)
          sides[side]:start()
          steps.wait_heartbeats(w, sides[side], 3)
          w:heal()
          return w:wait_healthy(p).leader == sides[2]
        end)
      end
      w:add_brokers(1)
      steps.move(w, p, w.brokers[3]) -- It copies the records of every epoch.
      audit.run(w)
    end },

  { name = "dead-source", rule = "move", about = "The source stops during a move", brokers = 2, run = function(w)
    local p = w:create{ replicas = 1 }
    local source, _, let_complete = stall(w, p)
    source:stop()
    let_complete()
    w:sleep(1.5)
    audit.settle(w)
    source = w:assignment(p).leader
    source:disturb(steps.WATCH) -- This time it has not frozen.
    w:move(p, assert(w:outsider(p)))
    w:sleep(1)
    source:kill()
    w:sleep(3)
  end },

  { name = "failed-thaw", rule = "thaw", about = "The source's requests fail, and its abort comes too late",
    run = function(w)
      local p = w:create{ replicas = 1 }
      steps.set_lease(w, 60)
      local source, target, let_complete = stall(w, p)
      target:freeze()
      local let_confirm = source:disturb{ mode = "refuse", only = CONFIRMATIONS }
      local let_abort = source:disturb{ mode = "refuse", only = "/abort$" }
      w.servers:call("PATCH", "/v1/topics/t", { labels = { changed = "yes" } })
      traffic.probe(w, source, p, FREEZE_S + 1.5)
      let_confirm()
      traffic.probe(w, source, p, 1)
      local let_late_abort = source:disturb{ mode = "hold", only = "/abort$", direction = "response" }
      source:disturb{ mode = "refuse", only = "/abort$", respond = refusal.error(404, "no_move") }
      source:disturb(steps.WATCH)
      let_abort()
      w:sleep(1)
      let_complete()
      w:wait("the move did not end", function() return not w:assignment(p).move_id end)
      let_late_abort()
      traffic.probe(w, source, p, 1)
    end },

  { name = "many-moves", rule = "delete", about = "Some partitions of a topic move at once, and the others stay",
    brokers = 1, run = function(w)
      local all = { w:place{ replicas = 1, partitions = 11 } } -- One number is then a prefix of another.
      for _, p in ipairs(all) do
        steps.write_alone(w, p)
      end
      w:add_brokers(1)
      local let_complete = w.brokers[2]:disturb(COMPLETION)
      for i = 1, 3 do
        traffic.start_writers(w, all[i])
        w:move(all[i], w.brokers[2])
      end
      w:sleep(1)
      abort(w, all[3])
      w:wait_writes(all[3])
      w:sleep(0.3)
      let_complete()
      w:sleep(2)
      for i = 4, #all do
        traffic.start_writers(w, all[i])
      end
    end },

  { name = "late-confirm", rule = "confirm", about = "A partition returns before the confirmation, and leaves again",
    brokers = 2, run = function(w)
      steps.require_stores(w)
      local p = w:create{ replicas = 1 }
      local b = w:assignment(p).leader
      steps.move(w, p)
      local let_confirm = b:disturb{ mode = "hold", only = CONFIRMATIONS, direction = "response" }
      w:sleep(b.keep_s + 0.3)
      w:move(p, b)
      w:sleep(1)
      let_confirm()
      if w:wait_healthy(p).leader == b then
        steps.move(w, p)
      end
      w:wait(b.id .. " did not delete its copy", function() return not w.adapter.stores(b, p) end, "delete")
      steps.move(w, p, b)
      b:disturb{ mode = "refuse", only = CONFIRMATIONS }
      w:move(p, assert(w:outsider(p)))
      w:sleep(b.keep_s + 2)
      if not w.adapter.stores(b, p) then
        w:fail(("%s deleted %s although it had no confirmation since the partition's return"):format(b.id, p.name))
      end
    end },

  { name = "diverged-copy", rule = "move", about = "The target has an old log with other records", run = function(w)
    steps.require_exact_fetches(w)
    if (w.adapter.min_replicas or 1) > 1 then
      w:skip("the adapter needs at least 2 replicas")
    end
    local p = w:create{ replicas = 3 }
    local old = steps.depose_with_longer_log(w, p)
    old:kill()
    old.link:heal()
    old:disturb{ mode = "refuse", only = CONFIRMATIONS }
    w.servers:call("POST", "/v1/control/rebalance/resume")
    w:set_replicas("t", 1)
    w:wait_healthy(p)
    w:pause_rebalance()
    old:start()
    steps.wait_heartbeats(w, old, 1)
    steps.move(w, p, old)
    audit.check_stamps(w)
  end },

  { name = "busy-move", rule = "move", about = "Megabytes arrive before each step of a move", run = function(w)
    if not w.adapter.append_batch then
      w:skip("the adapter has no function `append_batch`")
    end
    for nth = 2, 3 do
      local p, count = w:create{ name = "t" .. nth, replicas = 1 }, 0
      local source = w:assignment(p).leader
      source.inbound.observe = function(direction)
        count = count + (direction == "request" and 1 or 0)
        if count == nth then
          source.inbound.observe = nil
          local heal = source:disturb({ mode = "hold" }, source.inbound)
          w:spawn(function()
            traffic.append_large_batch(w, source, p)
            heal()
          end)
        end
      end
      select(2, steps.move(w, p)):kill() -- It must also read the large records at its start.
      audit.settle(w)
    end
  end },

  { name = "restored-move", rule = "inventory", about = "veena is restored during a move", run = function(w)
    steps.require_stores(w)
    local p = w:create{ replicas = 1 }
    local _, target = stall(w, p)
    target:disturb{ mode = "refuse", only = CONFIRMATIONS }
    w.servers:backup()
    steps.restore(w)
    local listed = w:wait(target.id .. " sent no inventory", function() return target.conversation:inventory() end)
    if not listed[p.key] and w.adapter.stores(target, p) then
      w:fail(("the inventory of %s lacks %s, which is on its disk"):format(target.id, p.name))
    end
    w:heal()
    w.servers:reconcile()
  end },

  { name = "keep-again", rule = "delete", about = "Data is kept each time that its partition leaves", brokers = 2,
    run = function(w)
      steps.require_stores(w)
      local p = w:create{ replicas = 1 }
      local b = w:assignment(p).leader
      steps.restart_with_keep(w, b, 4)
      steps.move(w, p)
      steps.move(w, p, b)
      w:sleep(b.keep_s)
      local from = kit.now()
      steps.move(w, p)
      w:wait(b.id .. " did not delete its copy", function() return not w.adapter.stores(b, p) end)
      if kit.now() - from < b.keep_s - 1 then
        w:fail(("%s deleted %s early, although it must keep data for %d s"):format(b.id, p.name, b.keep_s))
      end
    end },
}
