-- The HTTP probes of `veena worker`, /healthz and /readyz. Each connection serves one request.

local loop = require "veena.member.loop"
local uv = require "luv"

local HEAD_MAX = 8192 -- bytes
local CONNECTIONS_MAX = 64 -- Clients must not use up the descriptors that heartbeats need.
local TIMEOUT_S = 5

local probes = {}

local function response(method, status, text)
  return ("HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s")
    :format(status, #text + 1, method == "HEAD" and "" or text .. "\n")
end

-- Returns the response to the bytes that have arrived, or nil if the request is incomplete.
---@param head string
---@param why_unready fun(): string?
---@return string?
function probes.respond(head, why_unready)
  if #head <= HEAD_MAX and not head:find("\n\r?\n") then
    return nil
  end
  local method, target = head:match("^(%u+) (%S+) HTTP/1%.%d\r?\n")
  local path = target and target:match("^[^?]*")
  if #head > HEAD_MAX or method ~= "GET" and method ~= "HEAD" then
    return response(method, "400 Bad Request", "expected GET /readyz or GET /healthz")
  elseif path == "/healthz" then
    return response(method, "200 OK", "ok")
  elseif path ~= "/readyz" then
    return response(method, "404 Not Found", "expected /readyz or /healthz")
  end
  local reason = why_unready()
  if reason then
    return response(method, "503 Service Unavailable", "not ready: " .. reason)
  end
  return response(method, "200 OK", "ready")
end

local function serve(socket, why_unready)
  local head = ""
  local text = loop.await(function(done)
    return socket:read_start(function(_, bytes)
      head = head .. (bytes or "")
      local reply = probes.respond(head, why_unready)
      if reply or not bytes then
        socket:read_stop()
        done(reply)
      end
    end)
  end, TIMEOUT_S)
  if text then
    socket:try_write(text) -- It fits into the empty send buffer.
  end
end

local function bind(host, port, on_connection)
  local addresses, failure = uv.getaddrinfo(host, nil, { socktype = "stream" })
  if not addresses then
    return nil, failure
  end
  local listener = uv.new_tcp()
  local ok, problem = listener:bind(addresses[1].addr, port)
  if ok then
    ok, problem = listener:listen(CONNECTIONS_MAX, function() on_connection(listener) end)
  end
  if not ok then
    listener:close()
  end
  return ok, problem
end

-- Raises if it cannot listen.
---@param address worker.Address an empty host means all addresses
---@param why_unready fun(): string? returns nil if the worker is ready
function probes.listen(address, why_unready)
  local connections = 0
  local function on_connection(listener)
    local socket = uv.new_tcp()
    if not listener:accept(socket) or connections >= CONNECTIONS_MAX then
      return socket:close()
    end
    connections = connections + 1
    loop.spawn(function()
      pcall(serve, socket, why_unready) -- A broken connection must not end the worker.
      socket:close()
      connections = connections - 1
    end)
  end
  local ok, problem = bind(address.host == "" and "::" or address.host, address.port, on_connection)
  if not ok and address.host == "" then
    ok, problem = bind("0.0.0.0", address.port, on_connection) -- The host may lack IPv6.
  end
  if not ok then
    error(("--http: cannot listen on %s:%d: %s"):format(address.host, address.port, problem), 0)
  end
end

return probes
