-- Starting, probing and stopping a redis-server.

local loop = require "veena.member.loop"
local net = require "net"
local resp = require "resp"
local storage = require "veena.member.storage"
local uv = require "luv"

local PROBE_TIMEOUT_S = 2
local PORT_ATTEMPTS = 5
local OUTPUT_MAX = 256 << 10 -- bytes of the log that explain an exit; a crash report is long
local PRIVATE_FILE = tonumber("600", 8)

local process = {
  NO_PASSWORD = "Redis accepts clients without a password; give the user default its password in the aclfile or " ..
    "its `user` line",
}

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

---@class redis.Process
---@field handle any
---@field pid integer
---@field log string the path
---@field log_start integer where this run's output begins
---@field reason string? why the agent has killed it
---@field ended string? how: "status N" or "signal N"
local Process = {}
Process.__index = Process

-- The kernel kills the server when its parent dies, so no primary runs unsupervised. It does not if the parent
-- has died before setpriv asked for that, so the shell then checks who its parent is.
---@param program string
---@param dir string
---@param settings string the text of its redis.conf
---@param on_exit? fun() must neither wait nor raise
---@return redis.Process
function process.start(program, dir, settings, on_exit)
  storage.write(dir .. "/redis.conf", settings, true)
  local self = setmetatable({ log = dir .. "/redis.log" }, Process)
  local log = assert(uv.fs_open(self.log, "a", PRIVATE_FILE))
  self.log_start = (uv.fs_fstat(log) or { size = 0 }).size
  self.handle, self.pid = uv.spawn("setpriv", {
    args = { "--pdeathsig", "KILL", "--", "sh", "-c", ('[ "$PPID" = %d ] && exec "$@"'):format(uv.os_getpid()), "sh",
      program, dir .. "/redis.conf" }, stdio = { log, log, log }, detached = true,
  }, function(code, signal)
    self.handle:close()
    self.ended = signal == 0 and "status " .. code or "signal " .. signal
    return on_exit and on_exit()
  end)
  uv.fs_close(log)
  return self.handle and self or error("cannot run setpriv: " .. self.pid, 0)
end

-- The end of what this run has logged.
---@return string
function Process:output()
  local file <close> = io.open(self.log, "rb")
  return file and file:seek("set", math.max(self.log_start, file:seek("end") - OUTPUT_MAX)) and file:read("a") or ""
end

-- The last line of that, without its prefix.
---@return string
function Process:last_words()
  local output, last = self:output(), ""
  local refusal, command = output:match("CRITICAL == This replica [^']*'%-?([^\n]-)' after [^']*'(.-)'")
  if refusal then
    return ("it cannot apply a command of the primary, whose Redis may be newer: %s: %s"):format(command, refusal)
  end
  for line in output:gmatch("[^\n]*") do
    last = line:find("%w") and not line:find("WARNING") and not line:find("Server initialized") and
      not line:find("MASTER 127.0.0.1:0", 1, true) and not line:find("condition on socket for SYNC") and line or last
  end
  return last:match("^%d+:%a %d+ %a+ %d+ [%d:.]+ . (.*)") or last
end

---@param signal string
function Process:signal(signal)
  if not self.ended then
    self.handle:kill(signal)
  end
end

---@param reason string?
function Process:kill(reason)
  self.reason = self.reason or not self.ended and reason or nil
  while not self.ended do
    self:signal("sigkill")
    loop.sleep(0.01)
  end
end

-- Asks a starting server for its state. Raises if it listens, but not as the agent's settings demand.
---@param addr string
---@return table? info nil until it responds
function Process:probe(addr)
  local client <close> = net.client(addr, PROBE_TIMEOUT_S)
  local ok, reply = pcall(client.call, client, { "INFO", "server", "persistence" })
  if ok then
    local info = resp.info(reply)
    return info.process_id == tostring(self.pid) and info or nil -- Another process may have taken the port.
  elseif reply:find("without any password configured", 1, true) then
    error(process.NO_PASSWORD, 0)
  elseif reply:find(": WRONGPASS") or reply:find(": NOPERM") or reply:find(": ERR ") or reply:find("certificate") then
    error("Redis rejects the agent: " .. reply, 0)
  end
end

-- Runs a server for the duration of `use`. Its port comes from the kernel, which can give that port to an outgoing
-- connection before Redis binds it. The server is then started again on another one.
---@param program string
---@param dir string
---@param ip string
---@param render fun(port: integer): string returns the text of its redis.conf
---@param use fun(server: redis.Process, port: integer) must raise if the server ends
---@return boolean ok
---@return string? problem
---@return string output of the server
function process.run_temporary(program, dir, ip, render, use)
  local ok, problem, output
  for _ = 1, PORT_ATTEMPTS do
    local port = net.free_port(ip)
    local server = process.start(program, dir, render(port))
    ok, problem = pcall(use, server, port)
    server:kill()
    output = server:output()
    if ok or not (output:find("Failed listening on port") or output == "") then -- The operator may set a logfile.
      break
    end
  end
  return ok, problem, output
end

return process
