-- Decide when a command that has been started counts as running.

local commands = require "veena.worker.commands"
local loop = require "veena.member.loop"
local uv = require "luv"

local PORT_INTERVAL_S, CHECK_INTERVAL_S = 0.1, 0.5
local CONNECT_TIMEOUT_S, CHECK_TIMEOUT_S = 1, 10

---@class worker.Startup the conditions, all of which must be met
---@field after_s number how long the command must have stayed up
---@field host string? where the shard's port must accept a connection
---@field check string? a shell command that must succeed
---@field timeout_s number how long the port and the check may take after that

local startup = {}

local function connects(ip, port)
  local socket = uv.new_tcp()
  local ok, is_connected = pcall(loop.await, function(done)
    return socket:connect(ip, port, function(problem) done(not problem) end)
  end, CONNECT_TIMEOUT_S)
  socket:close()
  return ok and is_connected
end

-- Whether something accepts connections on the port.
---@param host string
---@param port integer
---@return boolean
function startup.is_listening(host, port)
  local ok, _, addresses = pcall(loop.await, function(done)
    return uv.getaddrinfo(host, nil, { socktype = "stream" }, done)
  end, CHECK_TIMEOUT_S)
  for _, address in ipairs(ok and addresses or {}) do
    if connects(address.addr, port) then
      return true
    end
  end
  return false
end

local function sleep_unless_stopping(command, deadline)
  while not command.is_stopping and loop.now() < deadline do
    command.changed:wait(deadline - loop.now())
  end
end

-- The check is supervised like the command, so it leaves no process behind. Its output is discarded, because it is
-- expected to fail many times.
---@return string? problem
local function run_check(script, command, deadline)
  local launch = command.launch
  local check = commands.start({ argv = { "/bin/sh", "-c", "exec >/dev/null 2>&1; " .. script }, env = launch.env,
    prefix = launch.prefix, lease = launch.lease }, command.changed)
  while not check.is_stopping and not command.is_stopping and loop.now() < deadline do
    command.changed:wait(deadline - loop.now())
  end
  commands.kill(check)
  while not check.has_ended do
    command.changed:wait()
  end
  if not check.code then
    return "the check did not finish"
  elseif check.code ~= 0 then
    return "the check exited with status " .. check.code
  end
end

---@return string? problem
local function find_unmet(conditions, command, port)
  if conditions.host and not startup.is_listening(conditions.host, port) then
    return ("port %d of %s accepts no connection"):format(port, conditions.host)
  elseif conditions.check then
    return run_check(conditions.check, command, loop.now() + math.min(CHECK_TIMEOUT_S, conditions.timeout_s))
  end
end

-- Waits until the command counts as running, begins to stop, or has taken too long.
---@param conditions worker.Startup
---@param command worker.Command
---@param port integer?
---@return string? failure if it has taken too long
function startup.await(conditions, command, port)
  while not command.started_at and not command.is_stopping do
    command.changed:wait()
  end
  sleep_unless_stopping(command, loop.now() + conditions.after_s)
  local deadline = loop.now() + conditions.timeout_s
  while not command.is_stopping do
    local problem = find_unmet(conditions, command, port)
    if not problem or command.is_stopping then
      return nil
    elseif loop.now() >= deadline then
      return ("the command was not ready after %g s: %s"):format(conditions.after_s + conditions.timeout_s, problem)
    end
    sleep_unless_stopping(command, loop.now() + (conditions.check and CHECK_INTERVAL_S or PORT_INTERVAL_S))
  end
end

return startup
