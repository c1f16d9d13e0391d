-- Helpers for adapters. Each one suspends only its caller, so the other writers and the proxies keep running.

local guardian = require "veena.conformance.guardian"
local loop = require "veena.member.loop"
local uv = require "luv"

local TIMEOUT_S = 5

local kit = { sleep = loop.sleep, now = loop.now }

---@class conformance.Connection
---@field tcp any
---@field buffer string
---@field used integer how many of its bytes have been returned
---@field problem string? why nothing more will arrive
---@field deadline number
---@field arrived member.Signal
local Connection = {}
Connection.__index = Connection

function Connection:__close()
  if not self.tcp:is_closing() then
    self.tcp:close()
  end
end

-- Opens a TCP connection for one exchange: `local c <close> = kit.connect(b.host, b.port)`. Every failure raises.
---@param host string
---@param port integer
---@param timeout_s number? for the whole exchange
---@return conformance.Connection
function kit.connect(host, port, timeout_s)
  timeout_s = timeout_s or TIMEOUT_S
  local c = setmetatable({ tcp = uv.new_tcp(), buffer = "", used = 0, deadline = loop.now() + timeout_s,
    arrived = loop.signal() }, Connection)
  local result = loop.await(function(done)
    local started, problem = c.tcp:connect(host, port, function(failure) done(failure or true) end)
    if not started then
      done(problem)
    end
  end, timeout_s)
  if result ~= true then
    c:__close()
    error(("cannot connect to %s:%d: %s"):format(host, port, result or "timeout"), 0)
  end
  c.tcp:nodelay(true)
  c.tcp:read_start(function(problem, bytes)
    c.buffer, c.used = c.buffer:sub(c.used + 1) .. (bytes or ""), 0
    c.problem = not bytes and (problem or "the connection was closed") or nil
    c.arrived:notify()
  end)
  return c
end

---@param bytes string
function Connection:send(bytes)
  self.tcp:write(bytes)
end

-- Copying the rest of a large response for each line would block the proxies, which run in the same loop.
local function receive(c, find_end)
  while not find_end() do
    if c.problem or loop.now() > c.deadline then
      error(c.problem or "no response in time", 0)
    end
    c.arrived:wait(c.deadline - loop.now())
  end
  local first = c.used + 1
  c.used = find_end()
  return c.buffer:sub(first, c.used)
end

-- The next line, without its LF or CRLF.
---@return string
function Connection:line()
  return (receive(self, function() return (self.buffer:find("\n", self.used + 1, true)) end):gsub("\r?\n$", ""))
end

---@param count integer
---@return string
function Connection:bytes(count)
  return receive(self, function() return #self.buffer >= self.used + count and self.used + count end)
end

-- Runs a program to its end and returns its standard output. A failure raises, with its standard error. What the
-- program leaves running in its process group is killed.
---@param argv string[]
---@param timeout_s number?
---@return string
function kit.run(argv, timeout_s)
  local pipes, texts, left, status = { uv.new_pipe(), uv.new_pipe() }, { {}, {} }, 3, nil
  local finished = loop.signal()
  local function finish()
    left = left - 1
    finished:notify()
  end
  local child, pid
  child, pid = uv.spawn(argv[1], { args = { table.unpack(argv, 2) }, stdio = { nil, pipes[1], pipes[2] },
    detached = true }, function(code, signal)
    status = signal == 0 and code or 128 + signal
    child:close()
    finish()
  end)
  guardian.watch(finished, child and { [pid] = true })
  for i, pipe in ipairs(child and pipes or {}) do
    pipe:read_start(function(_, bytes) return bytes and table.insert(texts[i], bytes) or not bytes and finish() end)
  end
  local deadline = loop.now() + (timeout_s or TIMEOUT_S)
  while child and left > 0 and loop.now() < deadline do
    finished:wait(deadline - loop.now())
  end
  pipes[1]:close()
  pipes[2]:close()
  if child then
    uv.kill(-pid, "sigkill")
    guardian.watch(finished, nil)
  end
  if status ~= 0 then
    error(("%s failed: %s"):format(argv[1], not child and pid or
      status and ("exit status %d: %s"):format(status, (table.concat(texts[2]):gsub("%s+$", ""))) or "timeout"), 0)
  end
  return table.concat(texts[1])
end

---@param path string
---@return string? bytes nil if the file does not exist
function kit.read_file(path)
  local file <close> = io.open(path, "rb")
  return file and file:read("a")
end

-- Replaces a file atomically.
---@param path string
---@param bytes string
function kit.write_file(path, bytes)
  local file <close> = assert(io.open(path .. ".new", "wb"))
  assert(file:write(bytes))
  assert(file:flush())
  assert(os.rename(path .. ".new", path))
end

return kit
