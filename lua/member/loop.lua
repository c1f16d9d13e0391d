-- Coroutines on libuv's event loop. A function here that waits suspends only the calling coroutine.

local EXIT = require "veena.exit_codes"
local http = require "veena.http"
local term = require "veena.term"

local found, uv = pcall(require, "luv")
if not found then
  error("an agent needs the Lua module luv; install the package lua-luv", 0)
end

local loop = { now = term.monotonic }

local ready = {} -- coroutines to resume, each with its arguments
local readers = {} -- by HTTP transfer: { stream, done }

-- Starts a coroutine. An error that it does not catch ends the process.
---@param fn function
function loop.spawn(fn, ...)
  ready[#ready + 1] = table.pack(coroutine.create(fn), ...)
end

-- Calls `start(done)`, and returns the arguments of the first call of `done`, or nothing after the timeout.
---@param start fun(done: function)
---@param timeout_s number?
---@return any ...
function loop.await(start, timeout_s)
  local co, timer, finished = coroutine.running(), timeout_s and uv.new_timer(), false
  local function done(...)
    if not finished then
      finished, ready[#ready + 1] = true, table.pack(co, ...)
      if timer then
        timer:close()
      end
    end
  end
  if timer then
    uv.update_time()
    timer:start(math.max(1, math.ceil(timeout_s * 1000)), 0, done)
  end
  start(done)
  return coroutine.yield()
end

---@param seconds number
function loop.sleep(seconds)
  loop.await(function() end, seconds)
end

---@class member.Signal
---@field waiting table<thread, function>
local Signal = {}
Signal.__index = Signal

---@return member.Signal
function loop.signal()
  return setmetatable({ waiting = {} }, Signal)
end

---@param timeout_s number?
function Signal:wait(timeout_s)
  local co = coroutine.running()
  loop.await(function(done) self.waiting[co] = done end, timeout_s)
  self.waiting[co] = nil
end

function Signal:notify()
  for _, done in pairs(self.waiting) do
    done()
  end
end

-- Returns a function that takes the mutex until the end of the block: `local _ <close> = lock()`.
---@return fun(): table
function loop.mutex()
  local held, freed = false, loop.signal()
  local guard = setmetatable({}, { __close = function()
    held = false
    freed:notify()
  end })
  return function()
    while held do
      freed:wait()
    end
    held = true
    return guard
  end
end

-- Runs a program to its end.
---@param argv string[]
---@param stdin integer? a file descriptor
---@return boolean succeeded
function loop.execute(argv, stdin)
  local process
  local code, signal = loop.await(function(done)
    process = uv.spawn(argv[1], { args = { table.unpack(argv, 2) }, stdio = { stdin, 1, 2 } }, done)
    assert(process, "cannot run " .. argv[1])
  end)
  process:close()
  return code == 0 and signal == 0
end

-- Waits until http.read has a result.
---@param transfer userdata
---@param stream boolean
---@param timeout_s number?
---@return any result
---@return string? problem
function loop.read_http(transfer, stream, timeout_s)
  local result, problem = http.read(transfer, stream)
  if result == nil then
    result, problem = loop.await(function(done) readers[transfer] = { stream = stream, done = done } end, timeout_s)
    readers[transfer] = nil
  end
  return result, problem
end

---@param fn function called on SIGTERM and SIGINT
function loop.on_terminate(fn)
  uv.new_signal():start("sigterm", fn)
  uv.new_signal():start("sigint", fn)
end

local function resume_ready()
  while #ready > 0 do
    local batch = ready
    ready = {}
    for _, call in ipairs(batch) do
      local ok, problem = coroutine.resume(table.unpack(call, 1, call.n))
      if not ok then
        io.stderr:write("veena: agent: ", tostring(type(problem) == "table" and problem.message or problem), "\n")
        os.exit(EXIT.FAILED)
      end
    end
  end
end

-- Starts `fn`, and runs the loop until it returns.
---@param fn function
function loop.run(fn, ...)
  local returned = false
  loop.spawn(function(...)
    fn(...)
    returned = true
  end, ...)
  uv.new_timer():start(1000, 1000, function() end) -- Without a handle, libuv's timeout would be 0.
  while not returned do
    resume_ready()
    uv.run("nowait")
    -- libuv starts to poll a new socket only in its next run, so do not block after coroutines have run.
    local timeout_ms = #ready > 0 and 0 or uv.backend_timeout()
    resume_ready() -- A reader that has timed out must be gone before its bytes are taken.
    http.wait(uv.backend_fd(), timeout_ms)
    for transfer, reader in pairs(readers) do
      local result, problem = http.read(transfer, reader.stream)
      if result ~= nil then
        reader.done(result, problem)
      end
    end
  end
end

return loop
