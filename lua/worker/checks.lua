-- The tests behind the --ready and --live options: a connection to a shard's port, and a shell command.

local capture = require "veena.worker.capture"
local commands = require "veena.worker.commands"
local loop = require "veena.member.loop"
local uv = require "luv"

local CONNECT_TIMEOUT_S, RESOLVE_TIMEOUT_S = 1, 10
local BODY_TIMEOUT_S = 1
local HEAD_MAX = 64 << 10 -- bytes
local KILL_TIMEOUT_S = 1 -- A check that is stuck in the kernel, as on a dead mount, outlives even SIGKILL.

local checks = {}

local function resolve(host)
  local ok, _, addresses = pcall(loop.await, function(done)
    return uv.getaddrinfo(host, nil, { socktype = "stream" }, done)
  end, RESOLVE_TIMEOUT_S)
  return ok and addresses or nil
end

local function connects(socket, ip, port, timeout_s)
  local ok, is_connected = pcall(loop.await, function(done)
    return socket:connect(ip, port, function(problem) done(not problem) end)
  end, timeout_s)
  return ok and is_connected
end

-- The kernel completes connections even for a frozen process. Only the process itself closes one, or sends data.
local function reacts(socket, timeout_s)
  local ok, has_reacted = pcall(loop.await, function(done)
    socket:shutdown()
    return socket:read_start(function() done(true) end)
  end, timeout_s)
  return ok and has_reacted
end

-- Returns the start of the response, up to its status code, or nil after the timeout.
local function request_status(socket, request, timeout_s)
  local received = ""
  local ok, is_complete = pcall(loop.await, function(done)
    socket:write(request)
    return socket:read_start(function(_, data)
      received = received .. (data or "")
      if not data or #received >= #"HTTP/1.1 200" then
        socket:read_stop()
        done(true)
      end
    end)
  end, timeout_s)
  return ok and is_complete and received or nil
end

-- Removes the sizes from a chunked body, whose start may be missing.
---@param body string
---@return string
local function join_chunks(body)
  return (("\r\n" .. body):gsub("\r\n%x+\r\n", ""):gsub("^\r\n", ""))
end

-- Reads the rest of the response, also after a success, because a server logs an error if it cannot write it.
---@param socket any
---@param received string the start of the response
---@return string? text the end of its body
local function read_body(socket, received)
  local head = ""
  local body ---@type string?
  local function add(bytes)
    if body then
      body = capture.append(body, bytes)
    elseif #head < HEAD_MAX then
      head = head .. bytes
      local body_at = head:match("\n\r?\n()")
      if body_at then
        body = capture.append("", head:sub(body_at))
        head = head:sub(1, body_at - 1)
      end
    end
  end
  add(received)
  pcall(loop.await, function(done)
    return socket:read_start(function(_, data)
      if data then
        add(data)
      else
        done(true)
      end
    end)
  end, BODY_TIMEOUT_S)
  if body and head:lower():find("\ntransfer%-encoding:%s*chunked") then
    body = join_chunks(body)
  end
  return body and capture.to_text(body)
end

-- Unlike a bare connection, a request also waits for the locks and the threads of the server's handler.
---@return string? problem
---@return string? output
local function test_http(socket, host, port, path, timeout_s)
  local authority = (host:find(":") and "[%s]:%d" or "%s:%d"):format(host, port)
  local response = request_status(socket,
    ("GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n"):format(path, authority), timeout_s)
  if not response then
    return ("GET %s did not finish in time"):format(path)
  end
  local status = response:match("^HTTP/1%.%d (%d%d%d)")
  if not status then
    return ("GET %s got no HTTP response"):format(path), capture.to_text(capture.append("", response))
  end
  local body = read_body(socket, response)
  if not status:find("^[23]") then
    return ("GET %s returned %s"):format(path, status), body
  end
end

-- Whether something accepts connections on the port.
---@param host string
---@param port integer
---@return boolean
function checks.is_listening(host, port)
  for _, address in ipairs(resolve(host) or {}) do
    local socket = uv.new_tcp()
    local is_connected = connects(socket, address.addr, port, CONNECT_TIMEOUT_S)
    socket:close()
    if is_connected then
      return true
    end
  end
  return false
end

local last_addresses = {} -- by host. A DNS outage must not restart every shard.

-- Tests that a process serves the port.
---@param host string
---@param port integer
---@param timeout_s number
---@param path string? an HTTP request for it must succeed
---@return string? problem
---@return string? output the end of the response that has failed
function checks.test_port(host, port, timeout_s, path)
  last_addresses[host] = last_addresses[host] or resolve(host)
  for _, address in ipairs(last_addresses[host] or {}) do
    local socket, deadline = uv.new_tcp(), loop.now() + timeout_s
    local is_connected = connects(socket, address.addr, port, timeout_s)
    if is_connected and path then
      local problem, output = test_http(socket, host, port, path, deadline - loop.now())
      socket:close()
      return problem, output
    end
    local is_served = is_connected and reacts(socket, deadline - loop.now())
    socket:close()
    if is_served then
      return nil
    elseif is_connected then
      return ("port %d of %s did not respond within %g s"):format(port, host, timeout_s)
    end
  end
  last_addresses[host] = resolve(host) or last_addresses[host]
  return ("port %d of %s accepts no connection"):format(port, host)
end

-- Sleeps until the deadline, or until the command begins to stop.
---@param command worker.Command
---@param deadline number
function checks.sleep_until(command, deadline)
  while not command.is_stopping and loop.now() < deadline do
    command.changed:wait(deadline - loop.now())
  end
end

-- Runs a shell command with the variables of the shard's command. It is supervised like that command, so it leaves no
-- process behind. Its output is not forwarded, because it runs very often.
---@param script string
---@param command worker.Command
---@param timeout_s number
---@return string? problem
---@return string? output the end of what it has printed, if it has failed
function checks.run_script(script, command, timeout_s)
  local launch, deadline = command.launch, loop.now() + timeout_s
  local env = { SHARD_UPTIME = tostring(math.floor(loop.now() - command.started_at)) }
  for name, value in pairs(launch.env) do
    env[name] = value
  end
  local check = commands.start({ argv = { "/bin/sh", "-c", "--", script }, env = env, captures_output = true,
    directory = launch.directory, prefix = launch.prefix, lease = launch.lease }, command.changed)
  while not check.is_stopping and not command.is_stopping and loop.now() < deadline do
    command.changed:wait(deadline - loop.now())
  end
  commands.kill(check)
  deadline = loop.now() + KILL_TIMEOUT_S
  while not check.has_ended and loop.now() < deadline do
    command.changed:wait(deadline - loop.now())
  end
  if not check.code then
    return "the check did not finish", check.output
  elseif check.code ~= 0 then
    return "the check exited with status " .. check.code, check.output
  end
end

return checks
