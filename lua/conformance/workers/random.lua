-- Random, overlapping faults for workers: one task strikes each of three workers, and one strikes the servers.

local kit = require "veena.conformance.kit"

local random = { workers = 3 }

-- The faults end one owner of a shard after another. veena would blame the shard for that, and pause it for minutes.
local LIVENESS = [[
--!veena 2
return require("shipped.liveness").with{ name = "bad_shard", decide_shard = function() return nil end }
]]

---@param seed integer
---@return fun(): number between 0 and 1
local function new_dice(seed)
  return function()
    seed = seed * 6364136223846793005 + 1442695040888963407
    return (seed >> 11) / 2 ^ 53
  end
end

-- Each returns the worker that takes this one's place, if there is one.
---@type (fun(f: conformance.Fleet, b: conformance.Worker, seconds: number): conformance.Worker?)[]
local FAULTS = {
  function(f, b)
    b:kill()
    return f:add(1)
  end,
  function(f, b)
    b:stop()
    return f:add(1)
  end,
  function(f, b, seconds) f:freeze(b, function() f.world:sleep(seconds) end) end,
  function(f, b, seconds)
    local heal = b:disturb{ mode = "lose" }
    f.world:sleep(seconds)
    heal()
  end,
  function(f, b, seconds)
    local heal = b:disturb{ mode = "hold", direction = "response" }
    f.world:sleep(seconds)
    heal()
  end,
  function(f, b, seconds)
    local heal = b:disturb{ mode = "hold", direction = "request" }
    f.world:sleep(seconds)
    heal()
  end,
  function(f, b) f:try_move(0, b) end,
}

local function strike_worker(f, dice, deadline, b)
  while kit.now() < deadline do
    b = FAULTS[1 + math.floor(dice() * #FAULTS)](f, b, 2 * dice() * f.lease_s) or b
    f.world:sleep(dice() * f.lease_s)
  end
end

local function strike_servers(f, dice, deadline)
  local servers = f.world.servers
  while kit.now() < deadline do
    f.world:sleep(dice() * f.lease_s)
    local leader = servers:leader()
    f.world:note("kill -9 the leader %s", leader.id)
    leader.process:kill()
    f.world:sleep(dice() * f.lease_s)
    servers:start(leader)
    servers:wait_ready(leader)
  end
end

---@param f conformance.Fleet
---@param seed integer
---@param seconds number
function random.run(f, seed, seconds)
  -- Servers of 0.8.0 may refuse the policy, but they blame no shard either.
  f.world.servers:try("PUT", "/v1/policies/liveness", { source = LIVENESS, params = { set_aside_slow = false } })
  local deadline, tasks = kit.now() + seconds, random.workers + 1
  for i = 1, tasks do
    f.world:spawn(function()
      (i > random.workers and strike_servers or strike_worker)(f, new_dice(seed * 8 + i), deadline, f.workers[i])
      tasks = tasks - 1
    end)
  end
  while tasks > 0 do
    f.world:sleep(0.1)
  end
end

return random
