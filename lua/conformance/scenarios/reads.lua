-- Scenarios for clients' reads. readers.lua checks every page that they get.

local readers = require "veena.conformance.readers"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local function create(w, topic)
  if not w.adapter.consume then
    w:skip("the adapter has no function `consume`")
  end
  local p = w:create(topic)
  w:wait(p.name .. " served no read", function() return p.shown[1] end)
  return p, w:wait_in_sync(p)
end

-- Reads from the start, until the broker refuses or has no more.
local function read_all(w, b, p, is_linearizable)
  local from, known = 0, #p.writes
  repeat
    local count = readers.read(w, b, p, from, is_linearizable) or 0
    from = from + count
    w:sleep(0)
  until count == 0 or from > known
end

---@type conformance.Scenario[]
return {
  { name = "reads", title = "Serve only committed records, under a lease", run = function(w)
    local p, a = create(w, { replicas = 3 })
    a.followers[1]:freeze()
    a.followers[2]:freeze()
    traffic.probe(w, a.leader, p, 0.5) -- These values reach only the leader's log.
    read_all(w, a.leader, p)
    a.leader:kill()
  end },

  { name = "read-lease", rule = "reads", about = "A leader is cut off from veena", short = true, run = function(w)
    local p, a = create(w, { replicas = 3 })
    a.leader:disturb{ mode = "lose" }
    w:sleep(w.options.failover_s)
    read_all(w, a.leader, p)
  end },

  { name = "read-takeover", rule = "reads", about = "A new leader has not heard from a follower", run = function(w)
    local p, a = create(w, { replicas = 3 })
    a.followers[2]:freeze()
    w:set_leader(p, a.followers[1])
    for _ = 1, 3 do
      w:sleep(0.2)
      read_all(w, a.followers[1], p)
    end
  end },

  { name = "read-tail", rule = "reads", about = "A new leader has records that a follower lacks", run = function(w)
    steps.require_exact_fetches(w)
    local p, a = create(w, { replicas = 3 })
    local successor, frozen = table.unpack(a.followers)
    steps.disturb_all(w, { mode = "hold", only = "/accuse$", direction = "request" })
    frozen:freeze()
    local first = #p.writes + 1
    traffic.probe(w, a.leader, p, 0.5)
    w:set_leader(p, successor)
    for _ = 1, 3 do
      w:sleep(0.2)
      read_all(w, successor, p)
      for i = first, #p.writes do
        -- A frozen follower cannot rejoin, so one that is in sync after the read was in sync all along.
        if p.writes[i].shown_at and w:assignment(p).in_sync[frozen.id] then
          w:fail(("%s of %s was shown to a consumer before %s, which is in sync, had it")
            :format(p.writes[i].name, p.name, frozen.id))
        end
      end
    end
  end },

  { name = "read-replaced", rule = "reads", about = "A replaced leader gets a linearizable read", run = function(w)
    if not w.adapter.linearizable then
      w:skip("the adapter has no `linearizable`")
    end
    local p, a = create(w, { replicas = 3 })
    -- Neither an earlier confirmation, nor one in flight, nor an error may stand in for that of a later read.
    readers.read(w, a.leader, p, 0, true)
    local let_confirm = a.leader:disturb{ mode = "hold", only = "^/v1/confirm/", direction = "response" }
    w:spawn(readers.read, w, a.leader, p, 0, true)
    a.leader:disturb(steps.WATCH)
    w:set_leader(p, a.followers[1])
    w:wait("the new leader acknowledged no write", function() return traffic.probe(w, a.followers[1], p, 0.5) end)
    local count = readers.read(w, a.leader, p, 0)
    w:spawn(readers.read, w, a.leader, p, count or 0, true)
    w:sleep(0.6)
    let_confirm()
    read_all(w, a.leader, p, true)
    a.leader:disturb{ mode = "refuse", only = "^/v1/confirm/" }
    read_all(w, a.leader, p, true)
  end },
}
