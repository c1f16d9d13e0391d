-- The scenarios for workers. Numbers 1 to 7 are the rules of docs/reference/workers.md, and the others its sections.

local fleet = require "veena.conformance.workers.fleet"
local kit = require "veena.conformance.kit"

local TITLES = { "Send heartbeats", "Work only under a lease", "Start each listed shard",
  "Stop a shard, then release it", "Repeat a release", "Stop a shard that is no longer listed",
  "Register again after a 404", "Leave", "Adding shards", "Warm up" }
local WARM_S = 2
local FORMAT_8 = 169 -- Its servers stop listing a deleted topic's shards at once.

local function has_release(bytes)
  return bytes:find('"released"%s*:%s*%[%s*{') ~= nil
end

-- Loses the requests of a worker for a moment, from the first one that passes the test.
local function lose_request(f, b, test)
  function b.on_request(bytes)
    if test(bytes) then
      b.on_request = nil
      local heal = b:disturb{ mode = "lose", direction = "request" }
      f.world:spawn(function()
        kit.sleep(0.3)
        heal()
      end)
    end
  end
end

local function has_warmed(bytes)
  return fleet.lists_first_shard(bytes, "warmed")
end

local function stop(f, b)
  local status = b:stop()
  if status ~= 0 and status ~= 143 then
    f.world:fail(("%s exited with status %d after SIGTERM"):format(b.id, status), "leave")
  end
end

---@class conformance.WorkerScenario: conformance.Scenario
---@field max_entry_type integer? of its servers
---@field warm_s number? It applies only to workers that warm their shards up, and they should take this long.
---@field run fun(f: conformance.Fleet) starts with two workers that serve every shard, and must end with one or more

---@type conformance.WorkerScenario[]
local scenarios = {
  { number = 1, name = "heartbeat", about = "Nothing fails for two leases", short = true, run = function(f)
    local owner = f:owner()
    local id = owner.member_id
    f.world:sleep(2 * f.lease_s)
    if owner.member_id ~= id or f:is_forgotten(owner) then
      f.world:fail(owner.id .. " did not keep its lease")
    end
  end },

  { number = 1, name = "failover", about = "Each server is killed in turn", run = function(f)
    for _, server in ipairs(f.world.servers) do
      f.world:note("kill -9 %s", server.id)
      server.process:kill()
      f:move((select(2, f:owner())))
      f:wait_served()
      f.world.servers:start(server)
      f.world.servers:wait_ready(server)
    end
  end },

  { number = 1, name = "deaf", about = "The responses to the owner are lost", short = true, run = function(f)
    local owner = f:owner()
    owner:disturb{ mode = "lose", direction = "response" }
    f.world:wait(owner.id .. " keeps renewing a lease although it gets no response", function()
      return f:is_forgotten(owner)
    end)
  end },

  { number = 1, name = "half-deaf", about = "Only the responses to heartbeats are lost", short = true, run = function(f)
    local owner = f:owner()
    local id = assert(owner.member_id)
    owner:disturb{ mode = "lose", direction = "response", only = id:gsub("%p", "%%%0") .. "/heartbeat" }
    f.world:wait(owner.id .. " keeps renewing a lease although its heartbeats get no response", function()
      return owner.member_id ~= id or f:is_forgotten(owner)
    end)
  end },

  { number = 2, name = "lease", about = "The owner is cut off", short = true, run = function(f)
    local owner = f:owner()
    owner:disturb{ mode = "lose" }
    f:expire(owner, kit.now())
  end },

  { number = 2, name = "blocked", about = "The owner is cut off during work that does not stop", short = true,
    run = function(f)
      local owner = f:owner()
      owner.may_exit = true
      f:block(owner)
      owner:disturb{ mode = "lose" }
      f:expire(owner, kit.now())
    end },

  { number = 2, name = "late-response", about = "The last heartbeat is answered late", short = true, run = function(f)
    local owner, sent = f:owner(), nil
    function owner.on_request(bytes)
      if not sent and bytes:find("^POST %S*/heartbeat") then
        sent = kit.now() + 0.05 -- The body may follow in a packet of its own.
        owner:disturb{ mode = "lose", direction = "request", from = sent }
        -- This is a little less than the heartbeat's timeout.
        owner:disturb{ mode = "delay", delay_s = 0.31 * f.lease_s, direction = "response" }
      end
    end
    f:expire(owner, f.world:wait(owner.id .. " sent no heartbeat", function() return sent end))
  end },

  { number = 2, name = "freeze", about = "The owner is frozen until it is replaced", short = true, run = function(f)
    f:freeze(f:owner(), function() f:wait_served() end)
  end },

  { number = 2, name = "outage", about = "All servers are down for longer than a lease", short = true, run = function(f)
    f.world:note("kill -9 all servers")
    f.world.servers:kill_all()
    local killed = kit.now()
    for _, b in ipairs(f.workers) do
      f:expire(b, killed)
    end
    f.world:sleep(f.lease_s / 4)
    for _, b in ipairs(f.workers) do
      f.log:forbid(b.id, nil)
    end
    f.world.servers:start_all()
  end },

  { number = 3, name = "kill", about = "The owner is killed", short = true, run = function(f)
    f:owner():kill()
  end },

  { number = 4, name = "handover", about = "A shard moves away and back", run = function(f)
    local owner, other = f:owner()
    f:move(other)
    f:wait_served()
    f:move(owner)
  end },

  { number = 4, name = "unstarted", about = "A shard is taken back before it has started", run = function(f)
    local owner, other = f:owner()
    local heal, has_confirmed
    -- A move waits for a heartbeat of its target, and a worker that gets no response sends no more of them. So the
    -- target loses its responses only from the release on, which is still before veena grants it the shard.
    function owner.on_request(bytes)
      has_confirmed = has_confirmed or bytes:find("^POST %S*/heartbeat")
      if not heal and has_release(bytes) then
        heal = other:disturb{ mode = "lose", direction = "response" }
      end
    end
    f:move(other)
    f.world:wait("veena did not accept a move", function()
      has_confirmed = false
      local problem = f:try_move(0, owner)
      return not problem, problem
    end)
    f.world:wait(owner.id .. " sent no heartbeat", function() return has_confirmed end)
    owner.on_request = nil
    if heal then
      heal()
    end
    f:move(owner)
  end },

  { number = 4, name = "restart", about = "Every shard is restarted on its own worker", run = function(f)
    f:restart_shards()
  end },

  { number = 4, name = "stop", about = "The topic is stopped and started again", run = function(f)
    f:stop_and_start()
  end },

  { number = 4, name = "recreate", about = "The topic is deleted and at once created again", run = function(f)
    f:delete_topic()
    f:create_topic()
  end },

  { number = 5, name = "lost-release", about = "The request with a release is lost", run = function(f)
    local owner, other = f:owner()
    lose_request(f, owner, has_release)
    f:move(other)
  end },

  { number = 6, name = "delete", about = "The topic is deleted, and its shards are no longer listed", short = true,
    max_entry_type = FORMAT_8, run = function(f)
      f:delete_topic()
      local deleted = kit.now()
      for _, b in ipairs(f.workers) do
        f:expire(b, deleted, "delete")
      end
      f.world:sleep(f.lease_s / 4)
      for _, b in ipairs(f.workers) do
        f.log:forbid(b.id, nil)
      end
      f:create_topic()
    end },

  { number = 7, name = "forgotten", about = "A worker returns after veena forgot it", short = true, run = function(f)
    local owner, other = f:owner()
    local heal = owner:disturb{ mode = "lose" }
    f:wait_forgotten(owner)
    heal()
    other:kill()
  end },

  { number = 7, name = "restore", about = "veena is restored from an older backup", short = true, run = function(f)
    f.world.servers:backup()
    f:move((select(2, f:owner())))
    f:wait_served()
    f.world.servers:rebuild("restore")
  end },

  { number = 8, name = "leave", about = "The owner gets SIGTERM", run = function(f)
    local owner = f:owner()
    stop(f, owner)
    if not f:is_forgotten(owner) then
      f.world:fail(owner.id .. " exited without leaving, so its shards wait for its lease")
    end
  end },

  { number = 8, name = "rollout", about = "Every worker is replaced by one with a new name", run = function(f)
    for i = 1, #f.workers do
      f:add(1)
      stop(f, f.workers[i])
    end
  end },

  { number = 9, name = "growth", about = "The topic gets more shards", run = function(f)
    local highest = 0
    for _, route in ipairs(f:routes().routes) do
      highest = math.max(highest, route.token or 0)
    end
    f:grow_topic(3)
    f.world:wait("a shard was not released after the topic had grown", function()
      for _, route in ipairs(f:routes().routes) do
        if (route.token or 0) <= highest then
          return nil, ("shard %d has no new token"):format(route.partition)
        end
      end
      return true
    end)
  end },

  { number = 10, name = "warm", about = "A shard warms up while its owner works", warm_s = WARM_S, run = function(f)
    local owner, other = f:owner()
    local warmed_at, last
    function other.on_request(bytes)
      if not warmed_at and has_warmed(bytes) then
        f.log:read()
        warmed_at = kit.now()
        last = f.log.shards["jobs/0"]
      end
    end
    local asked_at = f:begin_warm_move(other)
    local before = f.log.shards["jobs/0"]
    f.world:wait(other.id .. " did not report the shard in `warmed`", function() return warmed_at end)
    if warmed_at - asked_at < 0.9 * WARM_S then
      f.world:fail(other.id .. " reported the shard in `warmed` before WORKER_WARM_S had passed")
    elseif last.line == before.line or last.token ~= before.token then
      f.world:fail(owner.id .. " did not keep working during the warm-up")
    end
    f:move(other)
  end },

  { number = 10, name = "warm-abandoned", about = "A move is aborted during its warm-up", warm_s = WARM_S,
    run = function(f)
      local _, other = f:owner()
      f:begin_warm_move(other)
      f:abort_move()
      f.world:sleep(WARM_S + 0.5) -- A worker that starts the shard after its warm-up logs a line.
      f:wait_served()
      f:move((select(2, f:owner())))
    end },

  { number = 10, name = "warm-kill", about = "The owner is killed during the warm-up", warm_s = WARM_S, short = true,
    run = function(f)
      local owner, other = f:owner()
      f:begin_warm_move(other)
      owner:kill()
    end },

  { number = 10, name = "lost-warmed", about = "The report of a warm-up is lost", warm_s = WARM_S, run = function(f)
    local _, other = f:owner()
    lose_request(f, other, has_warmed)
    f:move(other)
  end },
}

for i, scenario in ipairs(scenarios) do
  local before = scenarios[i - 1]
  scenario.title = TITLES[scenario.number]
  scenario.rule = before and before.number == scenario.number and before.rule or scenario.name
end

return scenarios
