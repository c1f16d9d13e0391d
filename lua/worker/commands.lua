-- Start and stop the command through the supervisor, which is started on demand and replaced if it fails.

local api = require "veena.member.api"
local channel = require "veena.worker.channel"
local loop = require "veena.member.loop"
local uv = require "luv"

-- What is left of a lease, as a fraction of its length, when commands get SIGTERM, when they get SIGKILL, and when a
-- supervisor that has sent neither is killed.
local TERM_AT, KILL_AT, OVERDUE_AT = 0.25, 0.1, 0.05
local STOP_SLACK_S = 5 -- A supervisor may be this late with the SIGKILL after a grace period.
local CHECKS_PER_LEASE = 40

---@class worker.Launch what to execute
---@field argv string[]? by default, the worker's command
---@field env table<string, string> added to the worker's environment
---@field prefix string for each line of its output
---@field captures_output boolean? its output is not forwarded, and the end of it becomes the command's `output`
---@field directory string? by default, the worker's
---@field lease "leased"|"unleased" which of the deadlines applies
---@field first_signal worker.Signal? how a stop begins; by default "term_group"

---@class worker.Command one execution, as the worker sees it
---@field id integer
---@field launch worker.Launch
---@field supervisor table the process that runs it
---@field started_at number?
---@field is_stopping boolean? it has exited or was signalled
---@field overdue_at number? when its supervisor counts as frozen
---@field stop_cause worker.StopCause? the first one; nil if only the supervisor has stopped it
---@field is_revoked boolean?
---@field is_killed boolean?
---@field has_ended boolean? all its descendants have exited too
---@field failure string? how it ended without being asked to
---@field code integer? its exit status in that case
---@field unclean_exit string? how it ended after SIGTERM, unless that was clean
---@field output string? with `captures_output`, once it has ended
---@field usage worker.Usage? the last measurement
---@field measured_at number?
---@field changed member.Signal notified when one of these fields changes

local commands = {}

local argv, grace_s = {}, 0
local running = {} ---@type table<integer, worker.Command>
local last_id = 0
local lease_until, lease_s, alive_until = 0, 0, 0
local supervisor ---@type { handle: any, send: fun(message: table), pipe: any }?
local silent_checks = 0 -- since the supervisor's last message. A time would also pass while the worker is frozen.
local exited = loop.signal()
local scratch_directory ---@type string?

---@param command string[]
---@param grace number seconds from SIGTERM to SIGKILL, as far as the lease allows
function commands.configure(command, grace)
  argv, grace_s = command, grace
end

local function deadline(ends)
  return { term = ends - TERM_AT * lease_s, kill = ends - KILL_AT * lease_s }
end

local function send_deadlines()
  if supervisor then
    supervisor.send{ grace_s = grace_s, scratch_directory = scratch_directory,
      deadlines = { leased = deadline(lease_until), unleased = deadline(alive_until) } }
  end
end

local function finish(command, failure)
  running[command.id] = nil
  command.is_stopping, command.has_ended, command.failure = true, true, failure
  command.changed:notify()
end

local function receive(message)
  local command = running[message.id]
  silent_checks = 0
  if not command then
    return
  elseif message.event == "started" then
    command.started_at = loop.now()
  elseif message.event == "stopping" then
    command.is_stopping = true
  elseif message.event == "killed" then
    command.is_killed = true
  elseif message.event == "measured" then
    command.usage, command.measured_at = message.usage, message.at
  elseif message.event == "ended" then
    command.code = message.code
    command.unclean_exit = message.unclean_exit
    command.output = message.output
    finish(command, message.failure)
  end
  command.changed:notify()
end

-- The reapers share the supervisor's end of the channel, so it closes only after they have killed their descendants.
local function on_channel_closed(closed)
  if supervisor == closed then
    supervisor = nil
  end
  api.log("the supervisor process has ended, which killed all commands")
  for _, command in pairs(running) do
    if command.supervisor == closed then
      finish(command, not command.overdue_at and "the supervisor process has ended" or nil)
    end
  end
end

local function on_supervisor_exit(ended)
  uv.kill(-ended.handle:get_pid(), "sigkill") -- A reaper that was frozen as it forked would keep the channel open.
  ended.handle:close()
  if supervisor == ended then
    supervisor = nil
  end
  for _, command in pairs(running) do
    if command.supervisor == ended then
      command.is_stopping, command.is_killed = true, true
      command.changed:notify()
    end
  end
  exited:notify()
end

local function start_supervisor()
  local env, pipe, sockets = {}, uv.new_pipe(), assert(uv.socketpair())
  for name, value in pairs(uv.os_environ()) do
    env[#env + 1] = not name:find("^VEENA_") and name .. "=" .. value or nil -- Even a URL may hold a password.
  end
  local new = { pipe = pipe }
  -- This path stays valid when an upgrade replaces the program's file.
  local handle, problem = uv.spawn("/proc/self/exe", { args = { "__supervisor", table.unpack(argv) }, env = env,
    stdio = { sockets[2], 1, 2 }, detached = true }, function() on_supervisor_exit(new) end)
  uv.fs_close(sockets[2])
  assert(pipe:open(sockets[1]))
  if not handle then
    error("cannot start the supervisor process: " .. problem, 0)
  end
  new.handle = handle
  new.send = channel.open(pipe, function(message)
    if message then
      receive(message)
    else
      on_channel_closed(new)
    end
  end)
  supervisor, silent_checks = new, 0
  send_deadlines()
  return supervisor
end

---@param ends number on the monotonic clock
---@param length_s number
function commands.set_lease(ends, length_s)
  lease_until, lease_s, alive_until = ends, length_s, loop.now() + length_s
  send_deadlines()
end

-- The supervisor removes it after the last command, even if the worker was killed.
---@param directory string?
function commands.remove_at_exit(directory)
  scratch_directory = directory
  send_deadlines()
end

-- Whether the lease has enough time left to start a command.
---@return boolean
function commands.has_lease()
  return loop.now() < deadline(lease_until).term
end

---@param launch worker.Launch
---@param changed member.Signal
---@return worker.Command
function commands.start(launch, changed)
  last_id = last_id + 1
  local command = { id = last_id, launch = launch, changed = changed, supervisor = supervisor or start_supervisor() }
  running[command.id] = command
  command.supervisor.send{ start = { id = command.id, argv = launch.argv, env = launch.env, prefix = launch.prefix,
    lease = launch.lease, first_signal = launch.first_signal, captures_output = launch.captures_output,
    directory = launch.directory } }
  return command
end

-- Begins the grace period, unless it has begun.
---@param command worker.Command
---@param cause worker.StopCause later responses do not renew a "revoked" one's lease, so it must end within the current
function commands.stop(command, cause)
  local is_revoked = cause == "revoked"
  if not supervisor or command.has_ended or command.is_revoked or command.overdue_at and not is_revoked then
    return
  end
  local now = loop.now()
  local stop_by, overdue_at = now + grace_s, command.overdue_at or now + grace_s + STOP_SLACK_S
  if is_revoked then
    stop_by = math.min(stop_by, deadline(lease_until).kill)
    overdue_at = math.min(overdue_at, math.max(lease_until - OVERDUE_AT * lease_s, now + OVERDUE_AT * lease_s))
  end
  if not command.is_stopping then
    command.stop_cause = command.stop_cause or cause
  end
  command.overdue_at, command.is_revoked = overdue_at, is_revoked
  supervisor.send{ stop = command.id, by = stop_by }
end

-- Ends it without a grace period.
---@param command worker.Command
function commands.kill(command)
  if not command.has_ended then
    command.supervisor.send{ stop = command.id, by = 0 }
  end
end

-- Asks for a new `usage`, which arrives later.
---@param command worker.Command
function commands.measure(command)
  command.supervisor.send{ measure = command.id }
end

local function is_supervisor_overdue(now)
  local is_lease_over = now >= lease_until - OVERDUE_AT * lease_s
  for _, command in pairs(running) do
    local is_late = is_lease_over and command.launch.lease == "leased" or now >= (command.overdue_at or math.huge)
    if is_late and not command.is_killed then
      return true
    end
  end
  return silent_checks > CHECKS_PER_LEASE
end

-- The task that watches the supervisor. It also extends the deadline of the commands that need no lease, so that
-- those outlast a controller outage but not a frozen worker.
function commands.run()
  while true do
    local now = loop.now()
    silent_checks = silent_checks + 1
    if supervisor and is_supervisor_overdue(now) then
      api.log("the supervisor process has missed a deadline; killing it and all commands")
      supervisor.handle:kill("sigkill")
    end
    commands.set_lease(lease_until, lease_s)
    local left_s = lease_until - OVERDUE_AT * lease_s - now
    loop.sleep(math.min(math.max(lease_s / CHECKS_PER_LEASE, 0.05), left_s > 0 and left_s or math.huge))
  end
end

-- Waits until the supervisor has written the last output and ended.
function commands.close()
  if supervisor and not supervisor.pipe:is_closing() then
    supervisor.pipe:close()
    exited:wait(STOP_SLACK_S)
  end
end

return commands
