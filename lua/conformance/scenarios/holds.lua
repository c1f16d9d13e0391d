-- Further scenarios for recovery holds and inventories.

local history = require "veena.conformance.history"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local INVENTORY = { mode = "lose", only = "/inventory$", direction = "request" }
local MAX_EPOCHS = 64 -- in an inventory item

-- Returns the writes as they were.
local function give_up_writes(p)
  local writes = {}
  for i, write in ipairs(p.writes) do
    writes[i] = { value = write.value, acknowledged = write.acknowledged }
    write.acknowledged, write.may_be_lost = nil, true
  end
  p.accepts_loss = true
  return writes
end

local function expect_kept(w, b, p, writes)
  local ok, log = pcall(w.adapter.read, b, p)
  local lost = ok and history.find_lost(writes, log)
  if lost then
    w:fail(("%s served %s under a recovery hold, and %s"):format(b.id, p.name, lost))
  end
end

---@type conformance.Scenario[]
return {
  { name = "many-epochs", rule = "epochs", about = "A log has more epochs than an item can list", run = function(w)
    steps.require_exact_fetches(w)
    local p = w:create{ replicas = 2 }
    for _ = 1, MAX_EPOCHS + 2 do
      local successor = w:wait_in_sync(p).followers[1]
      w:set_leader(p, successor)
      w:wait(successor.id .. " acknowledged no write", function() return traffic.probe(w, successor, p, 0) end)
    end
    for _, b in ipairs(w.brokers) do
      b:kill()
    end
  end },

  { name = "missed-hold", rule = "cluster-id", about = "A hold is lifted without any inventory", run = function(w)
    w:create{ replicas = 3 }
    w.servers:backup()
    local forgotten = w:create{ name = "forgotten", replicas = 3 }
    steps.disturb_all(w, INVENTORY)
    steps.restore(w)
    for _, b in ipairs(w.brokers) do
      w:wait(b.id .. " sent no inventory", function() return b.conversation.last.inventory end, "inventory")
      b.link:heal()
      b:disturb(INVENTORY)
    end
    traffic.start_writers(w, w:place{ name = "young", replicas = w.adapter.min_replicas or 1 })
    w:sleep(0.5)
    w.servers:call("POST", "/v1/recovery/finish", { accept_data_loss = true })
    forgotten.deleted = true
    steps.wait_heartbeats(w, w.brokers[1], 10)
    for _, b in ipairs(w.adapter.stores and w.brokers or {}) do
      if not w.adapter.stores(b, forgotten) then
        w:fail(("%s deleted %s for a cluster that has never had its inventory"):format(b.id, forgotten.name))
      end
    end
    table.remove(w.partitions, 2) -- The brokers keep it.
  end },

  { name = "held", rule = "inventory", about = "A partition resumes without its newest log", brokers = 2,
    run = function(w)
      steps.require_exact_fetches(w)
      local p = w:create{ replicas = 2, min_in_sync = 1 }
      local a = w:assignment(p)
      local old, newest = a.leader, a.followers[1]
      w.servers:backup()
      old:stop()
      w:wait_writes(p)
      local let_inventory = newest:disturb(INVENTORY)
      steps.restore(w)
      local writes = give_up_writes(p)
      old:start()
      w:wait(old.id .. " sent no complete inventory", function() return old.conversation:inventory() end)
      w.servers:call("POST", "/v1/recovery/release")
      steps.wait_paced(w, old, { inventory = 1 })
      expect_kept(w, newest, p, writes)
      newest:disturb(steps.WATCH) -- veena takes the partition from it when the inventory arrives.
      let_inventory()
      w:wait(newest.id .. " sent no complete inventory", function() return next(newest.disk.reported) end)
      w:sleep(1.5)
      expect_kept(w, newest, p, writes)
      w:heal()
      w.servers:call("POST", "/v1/recovery/finish", { accept_data_loss = true })
      w:delete(p.topic)
    end },
}
