-- Starting and stopping the redis-server of one replica.

local loop = require "veena.member.loop"
local net = require "net"
local storage = require "veena.member.storage"
local uv = require "luv"

-- Redis rejects every write while it has fewer replicas than min-replicas-to-write.
local process = { FENCED = 1000000 }

local DEFAULTS = [[
appendfsync always
save ""
loglevel warning
repl-backlog-size 16mb
repl-diskless-sync-delay 0
]]

-- A server starts as a replica of port 0, where nothing listens. It then takes no writes and feeds no replica.
local REQUIRED = [[
port %d
bind %s
dir %s
requirepass %s
replica-announce-ip %s
min-replicas-to-write %d
min-replicas-max-lag 10
replicaof 127.0.0.1 0
replica-read-only yes
replica-serve-stale-data no
repl-backlog-ttl 0
repl-diskless-load disabled
appendonly yes
appenddirname appendonlydir
daemonize no
]]

local function quote(text)
  return '"' .. text:gsub('[%c"\\]', function(c) return ("\\x%02x"):format(c:byte()) end) .. '"'
end

-- A shard keeps its port. It avoids those of other shards, which their clients may still have cached.
---@param options table
---@param previous integer?
---@param taken table<integer, boolean>
---@return integer
function process.choose_port(options, previous, taken)
  local function is_free(port)
    local listener = not taken[port] and net.listen(options.bind, port)
    if listener then
      listener:close()
    end
    return listener
  end
  local first, count = options.first_port, options.last_port - options.first_port + 1
  if previous and previous >= first and previous <= options.last_port and is_free(previous) then
    return previous
  end
  local start = math.random(count)
  for i = start, start + count - 1 do
    if is_free(first + i % count) then
      return first + i % count
    end
  end
  error("no port is free for another Redis server; widen --ports", 0)
end

-- The kernel kills the server when the agent dies, so no primary runs unsupervised.
---@param options table
---@param dir string
---@param port integer
---@param on_exit fun(clean: boolean)
---@return any handle
function process.start(options, dir, port, on_exit)
  local include = options.redis_config and ("include %s\n"):format(quote(options.redis_config)) or ""
  storage.write(dir .. "/redis.conf", DEFAULTS .. include .. REQUIRED:format(port, options.bind,
    quote(assert(uv.fs_realpath(dir))), quote(net.password or ""), options.host, process.FENCED), true)
  local log = assert(uv.fs_open(dir .. "/redis.log", "a", tonumber("600", 8)))
  local handle, problem
  handle, problem = uv.spawn("setpriv", {
    args = { "--pdeathsig", "KILL", "--", options.redis_server, dir .. "/redis.conf" },
    stdio = { log, log, log }, detached = true,
  }, function(code, signal)
    assert(handle):close()
    on_exit(code == 0 and signal == 0)
  end)
  uv.fs_close(log)
  return handle or error("cannot run setpriv: " .. problem, 0)
end

-- Repeats the signal, because Redis refuses to stop while it writes its first append-only file.
---@param handle any
---@param signal string
function process.stop(handle, signal)
  while handle and not handle:is_closing() do
    handle:kill(signal)
    loop.sleep(0.05)
  end
end

return process
