-- RESP connections for coroutines, with or without TLS.

local loop = require "veena.member.loop"
local resp = require "resp"
local uv = require "luv"

local REQUEST_MAX = 16 << 10 -- bytes
local REPLY_MAX = 16 << 20
local RESOLVE_TIMEOUT_S = 5

---@class redis.Net
---@field password string? of every Redis server and agent
---@field tls any the context of veena.tls, if all connections use TLS
---@field local_name string? the name in this host's certificate
---@field local_ip string? the address that stands for that name
local net = {}

---@class redis.Connection
---@field tcp any
---@field tls any
---@field buffer string
---@field max integer
---@field is_open boolean the TLS handshake, if any, is complete
---@field paused boolean? the buffer is full
---@field problem string? why nothing more will arrive
---@field arrived member.Signal
---@field on_end function? called when the peer ends the connection
local Connection = {}
Connection.__index = Connection

function Connection:close()
  self.problem = self.problem or "connection closed"
  self.arrived:notify()
  if not self.tcp:is_closing() then
    self.tcp:close()
  end
end
Connection.__close = Connection.close

-- Passes bytes through TLS in both directions. Returns a problem, or nil.
local function transfer(c, received, to_send)
  if c.tls then
    received, to_send, c.is_open = c.tls:step(received, to_send)
    if not received then
      return to_send
    end
  end
  c.buffer = c.buffer .. received
  if to_send ~= "" then
    local _, problem = c.tcp:write(to_send)
    return problem
  end
end

-- A connection is read even while nothing waits for it, so that its end is known before its next use.
local function start_reading(c)
  c.paused = false
  local _, failure = c.tcp:read_start(function(problem, bytes)
    c.problem = c.problem or not bytes and (problem or "connection closed") or transfer(c, bytes or "", "")
    if c.problem or #c.buffer > c.max then
      c.paused = true
      c.tcp:read_stop()
    end
    c.arrived:notify()
    if c.problem and c.on_end then
      c.on_end()
    end
  end)
  c.problem = c.problem or failure
end

local function wait_for_bytes(c, deadline)
  if c.problem or deadline and loop.now() >= deadline then
    error(c.problem or "timed out", 0)
  elseif c.paused then
    return start_reading(c)
  end
  c.arrived:wait(deadline and deadline - loop.now())
end

-- Raises if the connection has failed, or the peer has long stopped reading.
---@param bytes string
function Connection:write(bytes)
  local problem = self.tcp:is_closing() and "connection closed" or
    self.tcp:get_write_queue_size() > self.max * 64 and "the peer does not read" or transfer(self, "", bytes)
  if problem then
    self:close()
    error(problem, 0)
  end
end

---@param timeout_s number?
---@param decode function? resp.decode by default
---@return any
function Connection:read(timeout_s, decode)
  local deadline = timeout_s and loop.now() + timeout_s
  while true do
    local value, after = (decode or resp.decode)(self.buffer, 1)
    if value ~= nil then
      self.buffer = self.buffer:sub(after)
      return value
    elseif #self.buffer > self.max then
      error("Protocol error: the message is too long", 0)
    end
    wait_for_bytes(self, deadline)
  end
end

local function wrap(tcp, max)
  return setmetatable({ tcp = tcp, buffer = "", max = max, is_open = true, paused = true, arrived = loop.signal() },
    Connection)
end

---@param addr string HOST:PORT
---@return string? host
---@return integer? port
function net.split(addr)
  local host, digits = addr:match("^%[?(.-)%]?:(%d+)$")
  local port = math.tointeger(tonumber(digits or ""))
  if port and port > 0 and port < 65536 then
    return host, port
  end
end

---@param ip string
---@return boolean
function net.is_loopback(ip)
  return ip:find("^127%.") ~= nil or ip == "::1"
end

local lookups = {} -- in progress, by host; each occupies one of libuv's few threads

local function resolve(host, timeout_s)
  if host:find("^%d+%.%d+%.%d+%.%d+$") or host:find(":") then
    return host
  end
  local lookup = lookups[host]
  if not lookup then
    lookup = { finished = loop.signal() }
    local started, problem = uv.getaddrinfo(host, nil, { socktype = "stream" }, function(failure, found)
      lookups[host], lookup.ip, lookup.problem = nil, found and found[1] and found[1].addr, failure
      lookup.finished:notify()
    end)
    lookups[host], lookup.problem = started and lookup or nil, problem
  end
  if lookups[host] then
    lookup.finished:wait(timeout_s or RESOLVE_TIMEOUT_S)
  end
  return lookup.ip or error(("cannot resolve %s: %s"):format(host, lookup.problem or "timed out"), 0)
end

-- A client that connects on demand, and sends its commands in order.
---@class redis.Client
---@field addr string
---@field timeout_s number?
---@field lock fun(): table
---@field connection redis.Connection?
---@field on_end function? called when the peer ends a connection
---@field login string[]? the arguments of AUTH, in place of the shared password; empty for none
---@field own_user { create: table, login: table }? commands that switch to another user after the login
---@field plain boolean? no TLS, even if other connections use it
local Client = {}
Client.__index = Client

---@param addr string
---@param timeout_s number?
---@return redis.Client
function net.client(addr, timeout_s)
  return setmetatable({ addr = addr, timeout_s = timeout_s, lock = loop.mutex() }, Client)
end

local function disconnect(client)
  if client.connection then
    client.connection:close()
    client.connection = nil
  end
end

local function connect(client)
  local host, port = net.split(client.addr)
  local ip = resolve(host or error("invalid address", 0), client.timeout_s)
  local c = wrap(assert(uv.new_tcp()), REPLY_MAX)
  client.connection = c
  local result = loop.await(function(done)
    return c.tcp:connect(ip, port, function(problem) done(problem or true) end)
  end, client.timeout_s)
  if result ~= true then
    error(result or "timed out", 0)
  end
  c.tcp:nodelay(true)
  if net.tls and not client.plain then
    local deadline = client.timeout_s and loop.now() + client.timeout_s
    c.tls = assert(net.tls:session(host == net.local_ip and net.local_name or host))
    c:write("")
    while not c.is_open do
      wait_for_bytes(c, deadline)
    end
  end
end

-- Returns the last reply, and the first error among them.
local function exchange(client, commands)
  local texts, reply, refusal = {}, nil, nil
  for i, words in ipairs(commands) do
    texts[i] = resp.command(words)
  end
  client.connection:write(table.concat(texts))
  for _ in ipairs(commands) do
    reply = client.connection:read(client.timeout_s)
    refusal = refusal or type(reply) == "table" and reply.err or nil
  end
  return reply, refusal
end

local function refusal_of(client, command)
  return (select(2, exchange(client, { command })))
end

-- Returns why the login has failed. Once `own_user` exists, it works whatever has happened to the first user.
local function log_in(client)
  local login, user = client.login or { net.password }, client.own_user
  local refusal = login[1] and refusal_of(client, { "AUTH", table.unpack(login) })
  if not user then
    return refusal
  end
  -- AUTH also fails if ACL LOAD has removed the password. The server is then open until the agent restores it.
  local denial = refusal_of(client, user.create)
  local _, problem = pcall(refusal_of, client, user.login)
  return problem and (refusal or denial or problem)
end

local function send(client, commands)
  if not client.connection or client.connection.problem then
    disconnect(client)
    connect(client)
    local problem = log_in(client)
    if problem then
      error(problem, 0)
    end
    client.connection.on_end = client.on_end
  end
  return exchange(client, commands)
end

-- Sends the commands as one pipeline, and returns the last reply. Raises if any of them fails.
-- An error reply keeps the connection, since a full server would accept no other. But a new login restores the
-- rights of `own_user`.
---@param ... table
---@return any
function Client:call(...)
  local _ <close> = self.lock()
  local ok, reply, refusal = pcall(send, self, { ... })
  if not ok or self.own_user and refusal and refusal:find("^NOPERM") then
    disconnect(self)
  end
  if not ok or refusal then
    error(("%s: %s"):format(self.addr, refusal or reply), 0)
  end
  return reply
end

function Client:close()
  loop.spawn(function()
    local _ <close> = self.lock()
    disconnect(self)
  end)
end
Client.__close = Client.close

local function accept(listener, serve)
  local tcp = uv.new_tcp()
  if not (serve and listener:accept(tcp)) then
    return tcp:close()
  end
  tcp:nodelay(true)
  tcp:keepalive(true, 60)
  local connection = wrap(tcp, REQUEST_MAX)
  connection.tls = net.tls and net.tls:session()
  if net.tls and not connection.tls then
    return tcp:close()
  end
  serve(connection)
end

---@param ip string
---@param port integer 0 for any
---@param serve? fun(connection: redis.Connection) must neither wait nor raise, and closes the connection in the end
---@return any listener nil on failure
---@return string? problem
function net.listen(ip, port, serve)
  local listener = uv.new_tcp()
  local ok, problem = listener:bind(ip, port)
  if ok then
    ok, problem = listener:listen(4096, function(failure) return failure or accept(listener, serve) end)
  end
  return ok and listener or listener:close(), problem
end

-- A port that the kernel has just found free.
---@param ip string
---@return integer
function net.free_port(ip)
  local listener, problem = net.listen(ip, 0)
  local port = (listener or error(("cannot listen on %s: %s"):format(ip, problem), 0)):getsockname().port
  listener:close()
  return port
end

return net
