-- One round of the random mode: several tasks inject overlapping faults, each in an order drawn from the seed.
--
-- No fault may lose an acknowledged value. A disk is therefore damaged only in rounds without unreplicated partitions,
-- one at a time, and while every replica is in sync.

local dice = require "veena.spec.dice"
local loop = require "veena.member.loop"
local traffic = require "veena.conformance.traffic"

local BROKERS = 5
local PRELOAD_FROM_S = 20 -- A shorter round would spend most of its time on that.
local LIVE_FAULT_GAP = 10 -- the longest gap between two live faults of the adapter, in failover timeouts

local random = { brokers = BROKERS }

local function pick(roll, list)
  return list[roll(#list)]
end

local function sorted_names(faults)
  local names = {}
  for name in pairs(faults or {}) do
    names[#names + 1] = name
  end
  table.sort(names)
  return names
end

-- Up to one and a half times the failover timeout, so that faults end on both sides of it.
local function linger(w, roll)
  w:sleep(w.options.failover_s * roll(150) / 100)
end

-- Reserves a running broker for one task until the end of the block.
local function claim(w, roll)
  local draw = roll(1000)
  local b = w:wait("no broker is free for a fault", function()
    local free = {}
    for _, each in ipairs(w.brokers) do
      free[#free + 1] = w.by_id[each.id] and not each.claimed and each or nil
    end
    return free[1] and free[draw % #free + 1]
  end)
  b.claimed, b.was_claimed = true, true
  return b, setmetatable({}, { __close = function() b.claimed = nil end })
end

local function wait_all_healthy(w)
  for _, p in ipairs(w.partitions) do
    w:wait_healthy(p)
  end
end

local function link_fault(roll, paths)
  local mode = pick(roll, { "lose", "hold", "delay" })
  return { mode = mode, delay_s = mode == "delay" and roll(10) / 10 or nil, only = paths[roll(#paths + 3)],
    direction = ({ "request", "response" })[roll(3)] }
end

local BROKER_FAULTS = {
  function(w, roll, b)
    b:kill()
    linger(w, roll)
    b:start()
  end,
  function(w, roll, b)
    b:stop()
    linger(w, roll)
    b:start()
  end,
  function(w, roll, b)
    b:freeze()
    linger(w, roll)
    b:thaw()
  end,
  function(w, roll, b)
    local heal = b:disturb(link_fault(roll, { "^/v1/watch", "^/v1/replicas/fetch", "/heartbeat$", "/move/" }))
    linger(w, roll)
    heal()
  end,
  function(w, roll, b)
    local heal = b:disturb(link_fault(roll, {}), b.inbound)
    linger(w, roll)
    heal()
  end,
}

local function disturb_broker(w, roll)
  local b, _ <close> = claim(w, roll)
  pick(roll, BROKER_FAULTS)(w, roll, b)
end

-- The fault goes to the leader in two cases of three. It may fail, since another task can kill the broker at any time.
local function inject_live_fault(w, roll)
  local name, p, draw = pick(roll, sorted_names(w.adapter.live_faults)), pick(roll, w.partitions), roll(1000)
  local a = w:assignment(p)
  local b = draw % 3 == 0 and a.followers[draw // 3 % math.max(1, #a.followers) + 1] or a.leader
  b = b or a.followers[1] -- Another fault has left the partition without a leader.
  if b then
    w:note("inject the adapter's fault %s on %s, for %s", name, b.id, p.name)
    local ok, problem = pcall(w.adapter.live_faults[name], b, p)
    w:note("  %s on %s ended%s", name, b.id, ok and "" or ": " .. tostring(problem))
  end
  w:sleep(w.options.failover_s * roll(LIVE_FAULT_GAP))
end

local function disturb_servers(w, roll, round)
  local _ <close> = round.lock_servers()
  local kind, server = roll(4), pick(roll, w.servers)
  server = kind == 1 and server or w.servers:leader()
  if kind == 4 then
    w:note("freeze %s, the Raft leader", server.id)
    server.process:signal_all("sigstop")
    linger(w, roll)
    server.process:signal_all("sigcont")
  else
    w:note("kill -9 %s%s", server.id, kind == 1 and "" or ", the Raft leader")
    server.process:kill()
    linger(w, roll)
    w.servers:start(server)
    w.servers:wait_ready(server)
  end
  w:sleep(2 * w.options.failover_s)
end

-- The operator's requests may be refused, since other faults are in progress.
local function request(w, text, method, path, body)
  local _, problem = w.servers:try(method, path, body)
  w:note("%s%s", text, problem and " (refused: " .. problem .. ")" or "")
end

local function reassign(w, roll)
  local p, draw = pick(roll, w.partitions), roll(1000)
  local a = w:assignment(p)
  local follower, outsider = a.followers[draw % math.max(1, #a.followers) + 1], w:outsider(p)
  if not a.replicas then
    request(w, ("move %s to %s"):format(p.name, outsider.id), "POST", p.path .. "/move", { target = outsider.id })
  elseif follower and draw % 3 > 0 then
    request(w, ("make %s the leader of %s"):format(follower.id, p.name), "POST", p.path .. "/leader",
      { topic_id = p.topic_id, leader = follower.id, expected_epoch = a.leader_epoch })
  elseif follower and outsider then
    request(w, ("replace %s with %s in %s"):format(follower.id, outsider.id, p.name), "POST", p.path .. "/replicas",
      { topic_id = p.topic_id, add = outsider.id, remove = follower.id })
  end
end

local function change_replicas(w, roll, round)
  local least = round.damages_disks and 2 or w.adapter.min_replicas or 1
  w:set_replicas("varying", least + roll(4 - least) - 1)
end

-- A drain is cancelled after a while. If it finished first, a new broker takes the place.
local function drain(w, roll)
  local b, _ <close> = claim(w, roll)
  local path = ("/v1/cluster/members/%s/decommission"):format(b.id)
  b.may_exit = true
  request(w, "drain " .. b.id, "POST", path)
  linger(w, roll)
  linger(w, roll)
  local code = w:wait("the drain was not cancelled", function()
    local response, problem, code = w.servers:try("DELETE", path)
    return response and "cancelled" or (code == "member_not_found" or code == "member_removed") and code, problem
  end)
  if code == "cancelled" then
    w:note("cancel the drain of %s", b.id)
  else
    w.by_id[b.id] = nil
    b:kill()
    w:add_brokers(1)
  end
end

-- Makes one follower of b's partition lag. Returns the other broker that then has its latest values, and claims it.
local function claim_accomplice(w, roll, b)
  for _, p in ipairs(w.partitions) do
    local a = w:assignment(p)
    local lagging = a.followers[a.followers[1] == b and 2 or 1]
    local other = a.leader == b and a.followers[2] or a.leader
    if #a.followers == 2 and (a.leader == b or a.followers[1] == b or a.followers[2] == b) and other and
      not other.claimed and pcall(w.adapter.lag, lagging, p) then
      other.claimed = true
      w:note("make %s lag in %s", lagging.id, p.name)
      w:sleep(roll(100) / 100)
      return other, setmetatable({}, { __close = function() other.claimed = nil end })
    end
  end
end

-- If the adapter has `lag`, a second host fails at the same time. It returns first, with its disk intact.
local function damage_disk(w, roll, round)
  local b, _ <close> = claim(w, roll)
  local kind = pick(roll, round.disk_faults)
  if kind == "old" then
    b:snapshot_disk()
    linger(w, roll)
  elseif kind == "stopped" then
    b:stop()
    b:snapshot_disk()
    b:start()
    linger(w, roll)
  end
  round.calm = true
  wait_all_healthy(w)
  local other, _ <close> = (w.adapter.lag and claim_accomplice or function() end)(w, roll, b)
  b:kill()
  if other then
    other:kill()
    linger(w, roll)
    other:start()
    w:wait(other.id .. " did not register", function() return other.session end, "register")
  end
  round.calm = false
  if kind == "old" or kind == "stopped" then
    b:revert_disk()
  elseif kind == "empty" then
    b:wipe_disk()
  elseif kind ~= "none" then
    b:damage_disk(kind.name)
  end
  linger(w, roll)
  b.accept_data_loss = kind == "empty" or nil
  b:start()
  round.calm = true
  w:wait(b.id .. " did not register", function() return b.session end, "register")
  b.accept_data_loss = nil
  wait_all_healthy(w)
  round.calm = false
end

local function restore(w, roll, round)
  local _ <close> = round.lock_servers()
  w.servers:backup()
  reassign(w, roll)
  linger(w, roll)
  w.servers:rebuild("restore")
  linger(w, roll)
  round.calm = true
  w.servers:reconcile()
  round.calm = false
end

local function operate(w, roll, round)
  local disk = (round.damages_disks or w.adapter.lag) and damage_disk or reassign
  pick(roll, { reassign, reassign, reassign, change_replicas, change_replicas, drain, disk, disk, restore })(w, roll,
    round)
end

-- Restarts a broker that gave up as the protocol demands, as its service manager would.
local function supervise(w, round)
  while round.tasks > 0 do
    for _, b in ipairs(w.brokers) do
      if b.process and b.process.status and b.may_exit and w.by_id[b.id] and not b.claimed then
        b.claimed = true
        b:kill()
        b:start()
        b.claimed = nil
      end
    end
    w:sleep(0.2)
  end
end

---@param w conformance.World
---@param seed integer
---@param seconds number for how long new faults start
function random.run(w, seed, seconds)
  local least = w.adapter.min_replicas or 1
  local round = { damages_disks = seed % 2 == 0 or least > 1, disk_faults = { "old", "empty" }, tasks = 0,
    lock_servers = loop.mutex() }
  for _, name in ipairs(sorted_names(w.adapter.faults)) do
    table.insert(round.disk_faults, { name = name })
  end
  if w.adapter.lag then
    round.disk_faults = round.damages_disks and { "stopped", table.unpack(round.disk_faults) } or { "none" }
  end
  local large = w:create{ name = "triple", replicas = 3, partitions = 2 }
  w:create{ name = "varying", replicas = 2 }
  if not round.damages_disks then
    large = w:create{ name = "single", replicas = 1 }
  end
  if seconds >= PRELOAD_FROM_S then
    traffic.preload(w, large)
  end
  local deadline = loop.now() + seconds
  ---@type function[]
  local steps = { disturb_broker, disturb_broker, disturb_servers, operate }
  steps[#steps + 1] = next(w.adapter.live_faults or {}) and inject_live_fault or nil
  for i, step in ipairs(steps) do
    local own = dice.new(seed * 4 + i)
    local function roll(n) return own:roll(n) end
    round.tasks = round.tasks + 1
    w:spawn(function()
      -- Each task has its first turn, even if the faults of the others have used up a short round.
      repeat
        -- No new fault starts while the operator waits for the cluster to heal.
        if round.calm then
          w:sleep(0.1)
        else
          step(w, roll, round)
          linger(w, roll)
        end
      until loop.now() >= deadline
      round.tasks = round.tasks - 1
    end)
  end
  supervise(w, round)
end

return random
