-- A driver that runs one redis-server per replica. See docs/redis.md.
--
--   veena agent redis.lua --id r1 --dir /srv/r1 --addr 127.0.0.1:26379 --tag rack=a

local access = require "access"
local api = require "veena.member.api"
local directory = require "directory"
local fence = require "fence"
local files = require "veena.client.files"
local gate = require "gate"
local history = require "history"
local listener = require "listener"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local roles = require "roles"
local shard = require "shard"
local storage = require "veena.member.storage"
local trial = require "trial"
local uv = require "luv"
local warnings = require "warnings"

local STUCK_S, STUCK_PRIMARY_S = 15, 60 -- A server whose commands hang or fail for this long is restarted.
local STUCK_STOPPING_S = 240 -- A server responds to nothing while it saves its data. The systemd unit allows 300.
local HANDOVER_S = 5 -- how long a stopping agent waits for its successors
local IS_ON = { ["1"] = true, on = true, ["true"] = true } -- as a server reads the same variable

local agent ---@type member.Node

local driver = {
  tick_s = 0.5, byte_offsets = true, watch_all = true, early_handover = true, partition_stats = false,
  reports_progress = true, quorum_acks = true,
  options = {
    { name = "ports", kind = "text", value = "N-N", help = "Ports for the Redis servers; default 7000-7899" },
    { name = "listen-port", kind = "integer", help = "The port to listen on, if a proxy serves --addr" },
    { name = "capacity", kind = "integer", help = "Bytes that the balancer may plan with; default: all memory" },
    { name = "redis-server", kind = "text", value = "F", help = "The program; default redis-server" },
    { name = "redis-config", kind = "text", value = "F", help = "Further Redis settings" },
    { name = "redis-password-file", kind = "text", value = "F", help = "The password of the user default" },
    { name = "redis-users", kind = "text", value = "F", help = "Applications' users" },
    { name = "redis-tls-cert", kind = "text", value = "F", help = "The certificate for TLS" },
    { name = "redis-tls-key", kind = "text", value = "F", help = "Its private key" },
    { name = "redis-tls-ca", kind = "text", value = "F", help = "CA certificates to trust" },
  },
  lead = roles.lead, follow = roles.follow, copy = roles.follow, idle = roles.idle, ports = directory.own_ports,
}

local function check(condition, message)
  return condition or error(message, 0)
end

local function configure_address(o)
  o.addr = o.addr or "127.0.0.1:26379"
  o.host, o.port = net.split(o.addr)
  check(o.port, "--addr must be HOST:PORT")
  o.listen_port = o.listen_port or o.port
  check(o.listen_port > 0 and o.listen_port < 65536, "--listen-port must be a port")
  o.bind = check(uv.getaddrinfo(o.host, nil, { socktype = "stream" }), "cannot resolve " .. o.host)[1].addr
  check(o.bind ~= "0.0.0.0" and o.bind ~= "::", "--addr must be an address that clients can connect to")
  net.local_name, net.local_ip = o.host, o.bind
  local first, last = (o.ports or "7000-7899"):match("^([1-9]%d*)%-(%d+)$")
  o.first_port, o.last_port = tonumber(first or ""), tonumber(last or "")
  check(first and o.first_port <= o.last_port and o.last_port < 65536, "--ports must be a range such as 7000-7899")
end

---@param o table
---@return boolean
local function has_shards(o)
  local dir = o.dir and o.dir .. "/shards"
  return dir ~= nil and uv.fs_stat(dir) ~= nil and storage.list(dir)[1] ~= nil
end

-- An agent with shards keeps starting, because a fleet can switch to TLS only with an outage.
---@param o table
local function check_plain_logins(o)
  if o.redis_tls_cert or net.is_loopback(o.bind) or IS_ON[os.getenv("VEENA_ALLOW_PLAIN_LOGINS")] then
    return
  end
  check(has_shards(o), "--addr is not a loopback address, so passwords would cross the network in clear; pass " ..
    "--redis-tls-cert, --redis-tls-key and --redis-tls-ca with the files of `veena init DIR --redis ID=HOST`, " ..
    "or set VEENA_ALLOW_PLAIN_LOGINS=1 if you trust the network")
  o.warns_of_plain_logins = true
end

---@param o table
function driver.configure(o)
  shard.options, o.redis_server = o, o.redis_server or "redis-server"
  configure_address(o)
  check(not o.beside, "--beside is not supported: a Redis agent needs an address of its own")
  check((o.capacity or 1) > 0, "--capacity must be a positive number of bytes")
  check(not o.redis_tls_cert == not o.redis_tls_key and not o.redis_tls_cert == not o.redis_tls_ca,
    "TLS needs all of --redis-tls-cert, --redis-tls-key and --redis-tls-ca")
  check(o.redis_password_file or not o.redis_users, "--redis-users needs --redis-password-file")
  check(o.redis_password_file or net.is_loopback(o.bind),
    "--addr is not a loopback address, so --redis-password-file is required")
  check_plain_logins(o)
  -- Redis works in the shard's directory. Links are kept, since certificates are often renewed by replacing one.
  for _, name in ipairs{ "redis_config", "redis_tls_cert", "redis_tls_key", "redis_tls_ca" } do
    if o[name] then
      check(uv.fs_access(o[name], "R"), "cannot read " .. o[name])
      o[name] = o[name]:find("^/") and o[name] or uv.cwd() .. "/" .. o[name]
    end
  end
  access.load(o)
  o.tags = o.tags or {}
  o.tags.driver = "redis"
end

-- A callback that waits for a hung server cannot do this itself. A primary is first given time to be replaced.
-- This runs once a second, and counts its runs, so time in which the agent was frozen does not count.
local function restart_stuck_servers(node)
  for key, s in pairs(shard.all) do
    local p = node.partitions[key]
    s.stuck_s = s.stuck_s and s.stuck_s + 1
    local limit_s = p and p.role == "lead" and p:is_current() and STUCK_PRIMARY_S or STUCK_S
    if (s.stuck_s or 0) > (s.is_stopping and STUCK_STOPPING_S or limit_s) then
      s:kill(("it has served no command for %d s"):format(s.stuck_s))
    end
  end
end

---@param node member.Node
function driver.open(node)
  agent = node
  local o = node.options
  local version <close> = assert(io.popen(files.quoted(o.redis_server) .. " --version"))
  local major, minor = version:read("a"):match(" v=(%d+)%.(%d+)")
  check((tonumber(major) or 0) >= 7,
    "Redis 7 or newer is required; install redis-server, or name it with --redis-server")
  -- An older Redis cannot follow a newer one, and failover prefers the lower number.
  o.tags.data_version = o.tags.data_version or ("%d%02d"):format(major, minor)
  access.load_users(o)
  if net.is_loopback(o.bind) and o.host ~= o.bind and o.host ~= "localhost" then
    member.log("warning: %s resolves to the loopback address %s, which other hosts cannot reach", o.host, o.bind)
  end
  trial.check_settings(o)
  uv.fs_mkdir(o.dir .. "/shards", tonumber("700", 8))
  shard.was_stopped_cleanly = node.previous_session ~= nil
  for _, key in ipairs(driver.list()) do
    pcall(shard.get, key) -- This reserves its port. A damaged shard is reported when it is used.
  end
  listener.start(node)
  loop.spawn(function()
    while true do
      loop.sleep(1)
      api.try("reload the credentials", access.load, o)
      api.try("reload the users", access.load_users, o, trial.check_users)
    end
  end)
  loop.spawn(function()
    while true do
      loop.sleep(1)
      restart_stuck_servers(node)
      for _, s in pairs(shard.all) do
        if s.ready then
          loop.spawn(pcall, gate.update, s)
        end
      end
    end
  end)
end

---@param p member.Name
function driver.fence(p)
  fence.run(p)
end

---@return string[]
function driver.list()
  return storage.list(shard.options.dir .. "/shards")
end

---@param p member.Name
---@return integer epoch
---@return integer leo
---@return table history
function driver.position(p)
  return history.report(shard.get(p.key):stored_position())
end

---@param p member.Name
function driver.drop(p)
  local s = shard.get(p.key)
  local _ <close> = s.lock()
  s:delete()
end

---@return table<string, number>
---@return string? warning
function driver.load()
  local bytes = 0
  for _, s in pairs(shard.all) do
    bytes = bytes + (s.stream and tonumber(s.info.used_memory) or 0)
  end
  return { bytes = bytes, capacity = shard.options.capacity or uv.get_total_memory() }, warnings.collect(agent)
end

-- Runs `fn` for all running shards at once, and raises the last failure.
local function for_running_shards(fn)
  local left, finished, failure = 0, loop.signal(), nil
  for _, s in pairs(shard.all) do
    if s.process then
      left = left + 1
      loop.spawn(function()
        local ok, problem = pcall(fn, s)
        left, failure = left - 1, not ok and problem or failure
        finished:notify()
      end)
    end
  end
  while left > 0 do
    finished:wait()
  end
  check(not failure, failure)
end

-- The servers keep running through the handover, so that their successors can copy from them.
function driver.close()
  for_running_shards(roles.flush)
end

-- A former primary stays eligible until its successor's first report, unless too few replicas are in sync.
local function is_handing_over(node)
  for _, a in pairs(node.view.assignments) do
    local in_sync, is_eligible = 0, false
    for _, replica in ipairs(a.owner_id ~= "" and a.replicas or {}) do
      in_sync = in_sync + (replica.in_sync and replica.id ~= node.id and 1 or 0)
      is_eligible = is_eligible or replica.id == node.id and (replica.eligible or a.owner_id == node.id)
    end
    local topic = is_eligible and node.view.topics[a.topic].record or {}
    if is_eligible and in_sync >= (topic.min_in_sync or 1) then
      return true
    end
  end
  return node.session and node.view.must_list
end

-- A successor that has yet to complete its first copy cannot take over without this agent's response.
function driver.exit()
  local deadline = loop.now() + HANDOVER_S
  repeat
    loop.sleep(0.1)
  until loop.now() > deadline or not is_handing_over(agent)
  for_running_shards(roles.stop)
end

return driver
