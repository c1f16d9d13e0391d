-- RESP connections for coroutines.

local loop = require "veena.member.loop"
local resp = require "resp"
local uv = require "luv"

local REQUEST_MAX = 16 << 10 -- bytes
local REPLY_MAX = 4 << 20

---@class redis.Net
---@field password string? of every Redis server and agent
local net = {}

---@class redis.Connection
---@field tcp any
---@field buffer string
---@field max integer
local Connection = {}
Connection.__index = Connection

function Connection:close()
  if not self.tcp:is_closing() then
    self.tcp:close()
  end
end
Connection.__close = Connection.close

-- A peer that does not read is disconnected at its next request.
---@param bytes string
function Connection:write(bytes)
  if self.tcp:get_write_queue_size() > REPLY_MAX then
    error("the peer does not read", 0)
  end
  self.tcp:write(bytes)
end

---@param timeout_s number?
---@return any
function Connection:read(timeout_s)
  while true do
    local value, after = resp.decode(self.buffer, 1)
    if value ~= nil then
      self.buffer = self.buffer:sub(after)
      return value
    elseif #self.buffer > self.max then
      error("Protocol error: the message is too long", 0)
    end
    local arrived = loop.await(function(done)
      assert(self.tcp:read_start(function(_, bytes)
        self.tcp:read_stop()
        self.buffer = self.buffer .. (bytes or "")
        done(bytes ~= nil)
      end))
    end, timeout_s)
    if not arrived then
      error(arrived == nil and "timed out" or "connection closed", 0)
    end
  end
end

local function wrap(tcp, max)
  return setmetatable({ tcp = tcp, buffer = "", max = max }, Connection)
end

---@param addr string HOST:PORT
---@return string? host
---@return integer? port
function net.split(addr)
  local host, port = addr:match("^%[?(.-)%]?:(%d+)$")
  return host, math.tointeger(port or "")
end

---@param host string
---@return string ip
function net.resolve(host)
  if host:find("^[%d.]+$") or host:find(":") then
    return host
  end
  local _, found = loop.await(function(done) uv.getaddrinfo(host, nil, { socktype = "stream" }, done) end)
  return (found or error("cannot resolve " .. host, 0))[1].addr
end

-- A client that connects on demand, and sends its commands in order.
---@class redis.Client
---@field addr string
---@field timeout_s number?
---@field lock fun(): table
---@field connection redis.Connection?
local Client = {}
Client.__index = Client

---@param addr string
---@param timeout_s number?
---@return redis.Client
function net.client(addr, timeout_s)
  return setmetatable({ addr = addr, timeout_s = timeout_s, lock = loop.mutex() }, Client)
end

local function exchange(client, commands)
  if not client.connection then
    local host, port = net.split(client.addr)
    local ip, tcp = net.resolve(host or client.addr), uv.new_tcp()
    client.connection = wrap(tcp, REPLY_MAX)
    local result = loop.await(function(done)
      assert(tcp:connect(ip, port, function(problem) done(problem or true) end))
    end, client.timeout_s)
    if result ~= true then
      error(result or "timed out", 0)
    end
    tcp:nodelay(true)
    if net.password then
      exchange(client, { { "AUTH", net.password } })
    end
  end
  local texts, reply = {}, nil
  for i, words in ipairs(commands) do
    texts[i] = resp.command(words)
  end
  client.connection:write(table.concat(texts))
  for _ in ipairs(commands) do
    reply = client.connection:read(client.timeout_s)
    if type(reply) == "table" and reply.err then
      error(reply.err, 0)
    end
  end
  return reply
end

local function disconnect(client)
  if client.connection then
    client.connection:close()
    client.connection = nil
  end
end

-- Sends the commands as one pipeline, and returns the last reply. Raises if any of them fails.
---@param ... table
---@return any
function Client:call(...)
  local _ <close> = self.lock()
  local ok, reply = pcall(exchange, self, { ... })
  if not ok then
    disconnect(self)
    error(("%s: %s"):format(self.addr, reply), 0)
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

---@param ip string
---@param port integer 0 for any
---@param serve? fun(connection: redis.Connection) runs in a coroutine of its own
---@return any listener nil on failure
---@return string? problem
function net.listen(ip, port, serve)
  local listener = uv.new_tcp()
  local ok, problem = listener:bind(ip, port)
  if ok then
    ok, problem = listener:listen(511, function()
      local tcp = uv.new_tcp()
      if not (serve and listener:accept(tcp)) then
        return tcp:close()
      end
      tcp:nodelay(true)
      tcp:keepalive(true, 60)
      loop.spawn(function()
        local connection <close> = wrap(tcp, REQUEST_MAX)
        local served, failure = pcall(serve, connection)
        if not served then
          tcp:try_write(resp.encode{ err = "ERR " .. tostring(failure) })
        end
      end)
    end)
  end
  return ok and listener or listener:close(), problem
end

return net
