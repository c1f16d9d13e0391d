-- A driver that runs one redis-server per replica. See docs/redis.md.
--
--   veena agent redis.lua --id r1 --dir /srv/r1 --addr 127.0.0.1:26379 --tag rack=a

local credentials = require "veena.credentials"
local files = require "veena.files"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local process = require "process"
local sentinel = require "sentinel"
local shard = require "shard"
local storage = require "veena.member.storage"
local takeover = require "takeover"
local uv = require "luv"

local RETRY_S = 0.02
local DISCONNECT_S = 1

local driver = {
  tick_s = 0.5, byte_offsets = true, watch_all = true,
  near = 16 << 20, -- Without WAIT, a replica reports its offset only once a second.
  options = {
    { name = "ports", kind = "text" }, { name = "capacity", kind = "integer" },
    { name = "redis-password-file", kind = "text" }, { name = "redis-config", kind = "text" },
    { name = "redis-server", kind = "text" },
  },
}

local function check(condition, message)
  return condition or error(message, 0)
end

---@param o table
function driver.configure(o)
  shard.options, o.addr, o.redis_server = o, o.addr or "127.0.0.1:26379", o.redis_server or "redis-server"
  o.host, o.port = net.split(o.addr)
  check(o.port and o.port > 0 and o.port < 65536, "--addr must be HOST:PORT")
  check(not o.beside, "--beside is not supported: a Redis agent needs an address of its own")
  check((o.capacity or 1) > 0, "--capacity must be a positive number of bytes")
  o.bind = check(uv.getaddrinfo(o.host, nil, { socktype = "stream" }), "cannot resolve " .. o.host)[1].addr
  check(o.bind ~= "0.0.0.0" and o.bind ~= "::", "--addr must be an address that clients can connect to")
  local first, last = (o.ports or "7000-7899"):match("^([1-9]%d*)%-(%d+)$")
  o.first_port, o.last_port = tonumber(first or ""), tonumber(last or "")
  check(first and o.first_port <= o.last_port and o.last_port < 65536, "--ports must be a range such as 7000-7899")
  if o.redis_password_file then
    net.password = check(credentials.read_password(o.redis_password_file))
  end
  check(net.password or o.bind:find("^127%.") or o.bind == "::1",
    "--addr is not a loopback address, so --redis-password-file is required")
  o.redis_config = o.redis_config and check(uv.fs_realpath(o.redis_config), "cannot read " .. o.redis_config)
  o.tags = o.tags or {}
  o.tags.driver = "redis"
end

---@param node member.Node
function driver.open(node)
  local version <close> = assert(io.popen(files.quoted(node.options.redis_server) .. " --version"))
  check(tonumber(version:read("a"):match(" v=(%d+)") or 0) >= 7,
    "Redis 7 or newer is required; install redis-server, or name it with --redis-server")
  uv.fs_mkdir(node.options.dir .. "/shards", tonumber("700", 8))
  for _, key in ipairs(driver.list()) do
    pcall(shard.get, key) -- This reserves its port. A damaged shard is reported when it is used.
  end
  sentinel.start(node)
end

-- Starts the server, and seals it once per term. Returns false if the term is over. The caller holds the lock.
local function prepare(p, s)
  s.on_exit = function() p:wake() end
  if s.crashed then
    member.log("%s: redis-server exited; restarting it", p.key)
    p:resign()
    s.crashed = false
  end
  if not s.process then
    s:start()
  end
  if p.resigned == p.term or p.epoch > 0 and p.epoch < s.promised then
    return false
  elseif not p.state.sealed and (p.role ~= "follow" or p.epoch > s.promised) then
    s:seal(p.epoch)
  end
  p.state.sealed = true
  return true
end

-- Reports the followers' offsets. A replica that has left stays among the peers until another has all it acknowledged.
local function track_followers(p, s)
  local assigned, online, highest = p.lead and p.lead.followers or {}, {}, -1
  for i = 0, tonumber(s.info.connected_slaves) - 1 do
    local ip, port, offset = (s.info["slave" .. i] or ""):match("^ip=(.-),port=(%d+),state=online,offset=(%d+)")
    online[ip and ip .. ":" .. port or ""] = tonumber(offset or "")
  end
  for id, follower in pairs(s.followers) do
    local offset = online[follower.addr]
    if not assigned[id] and id ~= p.assignment.target_id then
      s:dismiss(id)
    elseif assigned[id] and offset then
      p:fetched(id, offset, follower.registration)
      s.at.peers[id], highest = takeover.addr_of(p, id), math.max(highest, offset)
    end
  end
  local left_at = {}
  for id in pairs(s.at.peers) do
    if id ~= p.node.id and not assigned[id] then
      left_at[id] = (p.state.left_at or {})[id] or s:refresh().offset
      s.at.peers[id] = highest < left_at[id] and s.at.peers[id] or nil
    end
  end
  p.state.left_at = left_at
end

---@param p member.Partition
---@return integer? offset
function driver.lead(p)
  local s = shard.get(p.key)
  local _ <close> = s.lock()
  if not prepare(p, s) or not (s.stream and s.stream.leads or takeover.step(p, s)) then
    return nil
  end
  local info = s:refresh{ "CONFIG", "SET", "min-replicas-to-write", p:may_write() and 0 or process.FENCED }
  track_followers(p, s)
  p.stats = { bytes = tonumber(info.used_memory) or 0 }
  return info.offset
end

-- Serves a follower, and the target of a move.
---@param p member.Partition
---@param final boolean? freeze the source
---@return boolean? synced
---@return integer? bytes
function driver.follow(p, final)
  local s, a = shard.get(p.key), p.assignment
  do
    local _ <close> = s.lock()
    if not prepare(p, s) then
      return
    end
  end
  -- Neither the lock nor this coroutine may wait for a frozen primary, because its successor needs both.
  local state = p.state
  local reply = state.reply
  state.reply = nil
  if not reply and not state.asking then
    state.asking = true
    local request = { epoch = p.epoch, to = a.owner_id, registration = p.registration, freeze = final and a.move_id }
    loop.spawn(function()
      local ok, source = pcall(s.ask, s, takeover.addr_of(p, a.owner_id) or "", "follow", request)
      state.asking, state.reply = false, { source = ok and source, problem = not ok and source }
      p:wake()
    end)
  end
  if not reply then
    return
  elseif reply.problem and reply.problem ~= state.problem then
    member.log("%s: cannot follow %s: %s", p.key, a.owner_id, reply.problem)
  end
  state.problem = reply.problem
  local _ <close> = s.lock()
  if reply.source and p:is_current() and (p.epoch == 0 or p.epoch == s.promised) then
    return s:attach(reply.source, p.epoch), math.tointeger(s.info.used_memory)
  end
  state.retry_s = (state.retry_s or RETRY_S / 2) * 1.5
  p:wake(state.retry_s)
end
driver.copy = driver.follow

---@param p member.Partition
function driver.idle(p)
  local s = shard.get(p.key)
  local _ <close> = s.lock()
  s:seal(0)
  if s.process then
    s:refresh{ "REPLICAOF", "127.0.0.1", 0 }
    s:save()
  end
end

local fenced = {} -- in the watchdog, by key: the times of the first and last of consecutive fences

-- Also runs in the watchdog process, so it finds the server through the state file.
---@param p member.Name
function driver.fence(p)
  local s = shard.all[p.key]
  if s and not s.process then
    return
  end
  local redis <close> = net.client(shard.options.bind .. ":" .. (s or shard.read_saved(p.key)).port, 2)
  redis:call{ "CONFIG", "SET", "min-replicas-to-write", process.FENCED }
  -- If the agent stays away, make clients look for the new primary. This would also disconnect an agent that is late.
  local now, run = loop.now(), fenced[p.key]
  run = run and now - run.last < DISCONNECT_S and run or { first = now }
  fenced[p.key], run.last = not s and run or nil, now
  if now - run.first >= DISCONNECT_S then
    run.first = now
    redis:call{ "CLIENT", "KILL", "TYPE", "normal" }
  end
end

---@return string[]
function driver.list()
  return storage.list(shard.options.dir .. "/shards")
end

-- Redis counts no offsets without replicas, so the latest owner has the newest data. Only an empty replica reports 0.
---@param p member.Name
---@return integer, integer
function driver.position(p)
  local at = shard.get(p.key).at
  return at.epoch, at.single and at.led + 1 or at.joined and at.offset + 1 or 0
end

---@param p member.Name
function driver.drop(p)
  local s = shard.get(p.key)
  local _ <close> = s.lock()
  s:delete()
end

---@return table<string, number>
function driver.load()
  local bytes = 0
  for _, s in pairs(shard.all) do
    bytes = bytes + (s.stream and tonumber(s.info.used_memory) or 0)
  end
  return { bytes = bytes, capacity = shard.options.capacity or uv.get_total_memory() }
end

-- The locks are never released, so no request can start a server again.
function driver.close()
  local running = {}
  for _, s in pairs(shard.all) do
    running[#running + 1] = s.process and s
  end
  for _, s in ipairs(running) do
    s.lock()
    loop.spawn(process.stop, s.process, "sigterm")
  end
  for _, s in ipairs(running) do
    process.stop(s.process, "sigterm")
    check(s.exited_cleanly, ("redis-server did not stop cleanly; see %s/redis.log"):format(s.dir))
  end
end

return driver
