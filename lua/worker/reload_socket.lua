-- The Unix socket on which a worker reports its reloads to `veena reload`.
--
-- The socket only reports. A reload is requested with SIGUSR2, so the kernel decides who may do that. The worker sends
-- { is_listening } at once. For the first reload that begins after that, it sends { restarted = SHARD } for each shard,
-- and then { is_done, failure? }. Both can have a list of `warnings`.

local channel = require "veena.worker.channel"
local process = require "veena.process"
local uv = require "luv"

local CALLERS_MAX = 16
local GREETING_MS = 10000

local reload_socket = {}

-- Containers that share the host's network also share the names of these sockets, and their process ids repeat.
local function name_of(pid)
  return ("veena-worker/%s/%d"):format(uv.fs_readlink("/proc/self/ns/pid") or "", pid)
end

-- Opens this process's socket.
---@return integer? descriptor
---@return string? problem
function reload_socket.listen()
  return process.abstract_socket(name_of(uv.os_getpid()), "listen")
end

-- Accepts callers. `waiting` holds each one's function for sending, by its connection, while it is connected.
---@param descriptor integer
---@param waiting table<any, fun(message: table)>
function reload_socket.serve(descriptor, waiting)
  local listener, count = uv.new_pipe(), 0
  assert(listener:open(descriptor))
  assert(listener:listen(CALLERS_MAX, function()
    local pipe = uv.new_pipe()
    local user = listener:accept(pipe) and select(2, process.peer(pipe:fileno()))
    if user ~= 0 and user ~= uv.getuid() or count >= CALLERS_MAX then
      return pipe:close()
    end
    count = count + 1
    waiting[pipe] = channel.open(pipe, function()
      if pipe:is_closing() then
        waiting[pipe], count = nil, count - 1
      end
    end)
    waiting[pipe]{ is_listening = true }
  end))
end

-- Returns the worker among the ancestors of the process, such as that of a supervisor or a command.
---@return integer?
local function find_worker_above(pid)
  while pid > 1 do
    local file <close> = io.open(("/proc/%d/status"):format(pid))
    pid = math.tointeger(tonumber((file and file:read("a") or ""):match("\nPPid:%s*(%d+)"))) or 0
    local descriptor = process.abstract_socket(name_of(pid), "connect")
    if descriptor then
      uv.fs_close(descriptor)
      return pid
    end
  end
end

-- Requests a reload from the worker with this process id, and waits for its end.
---@param pid integer
---@param on_restarted fun(shard: string)
---@param on_warning fun(warning: string)
---@return string? failure
function reload_socket.call(pid, on_restarted, on_warning)
  local exists, problem, code = uv.kill(pid, 0)
  if not exists then
    return code == "ESRCH" and ("no process has the id %d"):format(pid)
      or ("cannot signal process %d: %s"):format(pid, problem)
  end
  -- SIGUSR2 would kill any other process.
  local descriptor = process.abstract_socket(name_of(pid), "connect")
  local peer = descriptor and process.peer(descriptor)
  local is_under_init = pid == 1 and peer and peer > 1 -- The worker continues as the child of an init; see pid1.h.
  if peer ~= pid and not is_under_init then
    local worker = find_worker_above(pid)
    if worker then
      return ("process %d is a descendant of a worker; run `veena reload %d`"):format(pid, worker)
    end
    return ("process %d is not a `veena worker`"):format(pid)
  end
  local pipe, timer, result = uv.new_pipe(), uv.new_timer(), nil
  uv.update_time() -- The connection above can block, and libuv's cached time stands still meanwhile.
  timer:start(GREETING_MS, 0, function() result = { failure = "the worker does not respond" } end)
  assert(pipe:open(descriptor))
  channel.open(pipe, function(message)
    for _, warning in ipairs(message and message.warnings or {}) do
      on_warning(warning)
    end
    if not message then
      result = result or { failure = "the worker closed the connection before the reload had finished" }
    elseif message.is_listening then
      timer:stop()
      uv.kill(peer, "sigusr2")
    elseif message.restarted then
      on_restarted(message.restarted)
    elseif message.is_done or message.failure then
      result = message
    end
  end)
  while not result do
    uv.run("once")
  end
  return result.failure
end

return reload_socket
