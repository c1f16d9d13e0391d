-- The supervisor: a second process of `veena worker`, and the parent of its commands.
--
-- It has no credentials and makes no request. It only acts on deadlines, which are times on the monotonic clock that
-- both processes share. Commands therefore stop in time whichever process fails:
--
--   The worker is frozen       Its deadlines are not extended, and the supervisor enforces them.
--   The worker is killed       The channel closes, and the supervisor stops every command.
--   The supervisor is killed   The kernel kills each process group; see `process.spawn_tied`.
--   The supervisor is frozen   The worker kills it after a missed deadline or a lease of silence; see commands.lua.

local channel = require "veena.worker.channel"
local descriptors = require "veena.member.descriptors"
local loop = require "veena.member.loop"
local output = require "veena.worker.output"
local process = require "veena.process"
local uv = require "luv"

local POLL_S = 0.05 -- A process that is reaped by its own parent causes no SIGCHLD here.
local FLUSH_S = 2

---@class worker.Deadline
---@field term number when commands get SIGTERM
---@field kill number when they get SIGKILL

---@class worker.Run one execution of the command
---@field id integer
---@field name string TOPIC/NUMBER
---@field env table<string, string>
---@field lease string which of the deadlines applies
---@field stop_by number? the end of its grace period, once it has to stop
---@field group integer?
---@field tie { read: integer, write: integer }? a pipe whose closing kills the group
---@field signal string? the last one that it was sent
---@field has_exited boolean? the group's leader has
---@field failure string? how it ended without being asked to

local supervisor = {}

local runs = {} ---@type table<integer, worker.Run>
local by_pid = {} ---@type table<integer, worker.Run>
local deadlines = {} ---@type table<string, worker.Deadline>
local changed = loop.signal()
local grace_s, is_orphaned = 0, false
local send ---@type fun(message: table)

local function close_all(...)
  for _, fd in ipairs{ ... } do
    uv.fs_close(fd)
  end
end

local function environment(extra)
  local list = {}
  for name, value in pairs(uv.os_environ()) do
    list[#list + 1] = not extra[name] and name .. "=" .. value or nil
  end
  for name, value in pairs(extra) do
    list[#list + 1] = name .. "=" .. value
  end
  return list
end

---@return string? problem
local function spawn(run, argv)
  local pipes = {}
  for i = 1, 3 do
    local ends, problem = uv.pipe({ nonblock = false }, { nonblock = false })
    if not ends then
      for _, each in ipairs(pipes) do
        close_all(each.read, each.write)
      end
      return problem
    end
    pipes[i] = ends
  end
  local tie = pipes[3]
  local pid, problem =
    process.spawn_tied(argv, environment(run.env), pipes[1].write, pipes[2].write, tie.read, tie.write)
  if pid then
    run.group, run.tie, by_pid[pid] = pid, tie, run
  else
    close_all(tie.read, tie.write)
  end
  for fd = 1, 2 do
    close_all(pipes[fd].write)
    output.forward(pipes[fd].read, fd, run.name .. ": ")
  end
  return problem
end

local function finish(run)
  if run.tie then
    close_all(run.tie.read, run.tie.write)
  end
  runs[run.id] = nil
  send{ ended = run.id, failure = run.failure }
  changed:notify()
end

local function start(run, argv)
  if not (run.stop_by or is_orphaned) and loop.now() < deadlines[run.lease].term then
    local problem = spawn(run, argv)
    run.failure = problem and ("cannot run %s: %s"):format(argv[1], problem)
  end
  if not run.group then
    finish(run)
  end
  changed:notify()
end

local function reap()
  for pid, code, signal in process.reap do
    local run = by_pid[pid]
    if run then
      by_pid[pid], run.has_exited = nil, true
      run.failure = not run.signal and (signal == 0 and "the command exited with status " .. code or
        "the command was killed by signal " .. signal) or nil
    end
  end
end

-- A child that is still starting has no group, and may create it at any moment.
local function signal_group(run, name)
  if not uv.kill(-run.group, name) and not run.has_exited then
    uv.kill(run.group, name)
    uv.kill(-run.group, name)
  end
end

-- Sends the signal that is due, and returns when to look at the run again.
local function enforce(run, now)
  local deadline = deadlines[run.lease]
  if run.has_exited and select(3, uv.kill(-run.group, 0)) == "ESRCH" then
    finish(run)
    return math.huge
  elseif run.has_exited or is_orphaned or now >= deadline.term then
    run.stop_by = run.stop_by or now + grace_s
  elseif not run.stop_by then
    return deadline.term
  end
  local kill_at = math.min(run.stop_by, deadline.kill)
  if not run.signal then
    run.signal = "sigterm"
    signal_group(run, "sigterm")
    signal_group(run, "sigcont")
  end
  if now >= kill_at and run.signal ~= "sigkill" then
    run.signal = "sigkill"
    signal_group(run, "sigkill")
    send{ killed = run.id }
  end
  return math.min(now + POLL_S, now < kill_at and kill_at or math.huge)
end

local function supervise()
  while not is_orphaned or next(runs) do
    reap()
    local now, due = loop.now(), math.huge
    for _, run in pairs(runs) do
      due = math.min(due, run.group and enforce(run, now) or due)
    end
    changed:wait(math.min(due - now, next(runs) and 1 or is_orphaned and 0 or 1))
  end
  local limit = loop.now() + FLUSH_S
  while not output.is_flushed() and loop.now() < limit do
    loop.sleep(0.005)
  end
  uv.kill(uv.os_getpid(), "sigkill") -- exit() would wait for a thread that is blocked in a write.
end

local function receive(message, argv)
  if not message then
    is_orphaned = true
  elseif message.deadlines then
    deadlines, grace_s = message.deadlines, message.grace_s
    send{ is_alive = true }
  elseif message.start then
    runs[message.start.id] = message.start
    loop.spawn_at("bulk", start, message.start, argv)
  elseif runs[message.stop] then
    runs[message.stop].stop_by = math.min(runs[message.stop].stop_by or math.huge, message.by)
  end
  changed:notify()
end

-- Serves the channel on standard input, and ends the process when that has closed and every command is gone.
---@param argv string[] the command
function supervisor.run(argv)
  descriptors.setup()
  assert(process.become_supervisor()) -- A zombie that no process reaps would keep its group from becoming empty.
  loop.on_terminate(function() end) -- A service manager may signal all processes. The worker decides when to stop.
  assert(uv.new_signal():start("sigchld", function() changed:notify() end))
  -- Start libuv's threads now. It would abort later if the commands had reached the limit of processes.
  assert(uv.fs_stat("/", function() end))
  local pipe = uv.new_pipe()
  assert(pipe:open(0))
  send = channel.open(pipe, function(message) receive(message, argv) end)
  loop.run(function()
    loop.spawn(output.run)
    loop.spawn_at("urgent", supervise)
    loop.signal():wait()
  end)
end

return supervisor
