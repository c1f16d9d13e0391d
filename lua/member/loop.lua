-- Coroutines on libuv's event loop. A function here that waits suspends only the calling coroutine.
--
-- Every coroutine has a priority, which those that it spawns inherit. In each turn, every priority runs for at most two
-- time slices before sockets and timers are served again. A backlog of partitions therefore cannot delay a heartbeat.

local EXIT = require "veena.client.exit_codes"
local heap = require "veena.member.heap"
local http = require "veena.http"
local queue = require "veena.member.queue"
local term = require "veena.term"

local found, uv = pcall(require, "luv")
if not found then
  error("an agent needs the Lua module luv; install the package lua-luv", 0)
end

local SLICE_S = 0.005
local TIMERS_PER_TURN = 2048
local WAIT_MAX_MS = 1000

---@alias member.Priority "urgent"|"normal"|"bulk" the lease; other tasks; the callbacks of partitions

local PRIORITIES = { "urgent", "normal", "bulk" }

local now = term.monotonic
local loop = { now = now }

local ready = { urgent = queue.new(), normal = queue.new(), bulk = queue.new() } -- of { coroutine, arguments... }
-- Long loops have a slice of their own. Beside them, a mutex would otherwise serve only one waiter per turn.
local paused = { urgent = queue.new(), normal = queue.new(), bulk = queue.new() }
local timers = {} -- a heap of { due, done }
local readers = {} -- by HTTP transfer: { stream, done }
local priority, slice_end = "normal", 0.0 -- of the running coroutine

local function resume(co, ...)
  local ok, problem = coroutine.resume(co, ...)
  if not ok then
    io.stderr:write("veena: agent: ", tostring(type(problem) == "table" and problem.message or problem), "\n")
    os.exit(EXIT.FAILED)
  end
end

---@return member.Priority priority of the calling coroutine
function loop.priority()
  return priority
end

---@param at member.Priority
---@param fn function
---@param ... any
function loop.spawn_at(at, fn, ...)
  ready[at]:push(table.pack(coroutine.create(fn), ...))
end

-- Starts a coroutine. An error that it does not catch ends the process.
---@param fn function
---@param ... any
function loop.spawn(fn, ...)
  loop.spawn_at(priority, fn, ...)
end

local spare -- a coroutine that has finished its job

local function work(fn, argument)
  fn(argument)
  if not spare then
    spare = coroutine.running()
    return work(coroutine.yield())
  end
end

-- Runs `fn(argument)` in another coroutine, and returns once it has finished or waits. If it does not wait, this costs
-- little more than a call.
---@param fn function
---@param argument any
function loop.start(fn, argument)
  local co = spare or coroutine.create(work)
  spare = nil
  resume(co, fn, argument)
end

-- Lets others run if the time slice is used up. Call it in long loops.
function loop.pause()
  if now() >= slice_end then
    paused[priority]:push{ coroutine.running(), n = 1 }
    coroutine.yield()
  end
end

-- Calls `start(done)`, and returns the arguments of the first call of `done`, or nothing after the timeout.
-- It raises if `start` raises, or returns nil and a message, as a libuv function does that fails without its callback.
---@param start fun(done: function): any, any
---@param timeout_s number?
---@return any ...
function loop.await(start, timeout_s)
  local co, own_queue = coroutine.running(), ready[priority]
  local timer, call, is_waiting
  local function done(...)
    if not call then
      call = table.pack(co, ...)
      if is_waiting then
        own_queue:push(call)
      end
      if timer then
        heap.remove(timers, timer)
      end
    end
  end
  local ok, result, problem = pcall(start, done)
  if not ok then
    error(result, 0)
  elseif call then
    own_queue:push(call)
  elseif result == nil and type(problem) == "string" then
    error(problem, 0)
  elseif timeout_s then
    timer = { done = done }
    heap.put(timers, timer, now() + math.max(timeout_s, 0.001))
  end
  is_waiting = true
  return coroutine.yield()
end

local function nothing() end

---@param seconds number
function loop.sleep(seconds)
  loop.await(nothing, seconds)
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
  local waiting = self.waiting
  if next(waiting) then
    self.waiting = {}
    for _, done in pairs(waiting) do
      done()
    end
  end
end

-- Returns a function that takes one of `count` slots until the end of the block: `local _ <close> = take()`.
-- Slots are granted in the order of the calls.
---@param count integer
---@return fun(): table
function loop.semaphore(count)
  local waiting
  local guard = setmetatable({}, { __close = function()
    local grant = waiting and waiting:pop()
    if grant then
      grant()
    else
      count = count + 1
    end
  end })
  return function()
    if count > 0 then
      count = count - 1
    else
      waiting = waiting or queue.new()
      loop.await(function(done) waiting:push(done) end)
    end
    return guard
  end
end

-- Returns a function that takes the mutex until the end of the block: `local _ <close> = lock()`.
---@return fun(): table
function loop.mutex()
  return loop.semaphore(1)
end

-- Runs a program to its end.
---@param argv string[]
---@param stdin integer? a file descriptor
---@return boolean succeeded
function loop.execute(argv, stdin)
  local process, problem
  local code, signal = loop.await(function(done)
    process, problem = uv.spawn(argv[1], { args = { table.unpack(argv, 2) }, stdio = { stdin, 1, 2 } }, done)
    return process, not process and ("cannot run %s: %s"):format(argv[1], problem)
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
  local reader = { stream = stream }
  reader.result, reader.problem = http.read(transfer, stream)
  if reader.result == nil then
    loop.await(function(done) reader.done, readers[transfer] = done, reader end, timeout_s)
    readers[transfer] = nil
  end
  return reader.result, reader.problem
end

---@param fn function called on SIGTERM and SIGINT
function loop.on_terminate(fn)
  assert(uv.new_signal():start("sigterm", fn))
  assert(uv.new_signal():start("sigint", fn))
end

local function run_slice(calls)
  slice_end = now() + SLICE_S
  repeat
    local call = calls:pop()
    if call then
      resume(table.unpack(call, 1, call.n))
    end
  until not call or now() >= slice_end
end

local function run_slices()
  for _, name in ipairs(PRIORITIES) do
    priority = name
    run_slice(ready[name])
    run_slice(paused[name])
  end
  priority = "normal"
end

local function idle_ms()
  for _, name in ipairs(PRIORITIES) do
    if ready[name]:size() + paused[name]:size() > 0 then
      return 0
    end
  end
  local timer_ms = timers[1] and (timers[1].due - now()) * 1000 or WAIT_MAX_MS
  return math.ceil(math.max(0, math.min(timer_ms, uv.backend_timeout())))
end

-- Sockets go before timers, so that a response which arrived during a stall does not count as a timeout.
local function poll()
  uv.run("nowait") -- libuv starts to poll a new socket only in its next run.
  http.wait(uv.backend_fd(), idle_ms())
  uv.run("nowait")
  for transfer, reader in pairs(readers) do
    reader.result, reader.problem = http.read(transfer, reader.stream)
    if reader.result ~= nil then
      readers[transfer] = nil
      reader.done()
    end
  end
  local time = now()
  for _ = 1, TIMERS_PER_TURN do
    if not timers[1] or timers[1].due > time then
      break
    end
    timers[1].done()
  end
end

-- Starts `fn`, and runs the loop until it returns.
---@param fn function
---@param ... any
function loop.run(fn, ...)
  local returned = false
  loop.spawn(function(...)
    fn(...)
    returned = true
  end, ...)
  uv.new_timer():start(WAIT_MAX_MS, WAIT_MAX_MS, nothing) -- Without a handle, libuv's timeout would be 0.
  run_slices()
  while not returned do
    poll()
    run_slices()
  end
end

return loop
