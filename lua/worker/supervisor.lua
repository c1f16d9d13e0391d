-- The supervisor: a second process of `veena worker`, which starts a reaper for each run of a command.
--
-- It has no credentials and makes no request. It only acts on deadlines, which are times on the monotonic clock that
-- both processes share. Commands therefore stop in time whichever process fails:
--
--   The worker is frozen       Its deadlines are not extended, and the supervisor enforces them.
--   The worker is killed       The channel closes, and the supervisor stops every command.
--   The supervisor is killed   Each reaper kills its descendants, and the worker waits for that.
--   The supervisor is frozen   The worker kills it after a missed deadline or a lease of silence; see commands.lua.
--   A reaper is killed         Its descendants become the supervisor's, which kills them.
--   A reaper is frozen         The supervisor continues it with each request.

local channel = require "veena.worker.channel"
local descriptors = require "veena.member.descriptors"
local loop = require "veena.member.loop"
local output = require "veena.worker.output"
local process = require "veena.process"
local run = require "veena.worker.run"
local uv = require "luv"

local POLL_S = 0.05 -- between attempts to kill the descendants of a dead reaper
-- Descendants that the first SIGTERM spared get one this long before SIGKILL, or at this fraction of a short grace.
local NOTICE_S, NOTICE_FRACTION = 1, 0.25

---@class worker.Deadline
---@field term number when commands get SIGTERM
---@field kill number when they get SIGKILL

local supervisor = {}

local runs = {} ---@type table<integer, worker.Run>
local deadlines = {} ---@type table<string, worker.Deadline>
local changed = loop.signal()
local grace_s, is_orphaned = 0, false
local scratch_directory ---@type string?
local send ---@type fun(message: table)

local function finish(r)
  run.close(r)
  runs[r.id] = nil
  local captured = r.finish_capture and r.finish_capture()
  send{ id = r.id, event = "ended", failure = r.failure, code = r.code, unclean_exit = r.unclean_exit,
    output = captured }
end

local function start(r, argv)
  r.argv = r.argv or argv
  function r.on_usage(usage)
    send{ id = r.id, event = "measured", usage = usage, at = loop.now() }
  end
  if not (r.stop_by or is_orphaned) and loop.now() < deadlines[r.lease].term then
    local problem = run.spawn(r, changed)
    r.failure = problem and ("cannot run %s: %s"):format(r.argv[1], problem)
  end
  if r.state then
    send{ id = r.id, event = "started" }
  else
    finish(r)
  end
  changed:notify()
end

-- Kills the processes that no reaper is responsible for, and returns how many there were.
local function kill_abandoned()
  local reapers = {}
  for _, r in pairs(runs) do
    if r.reaper then
      table.insert(reapers, r.reaper)
    end
  end
  return process.kill_descendants(reapers)
end

local function notice_time(term_at, kill_at)
  return kill_at - math.min(NOTICE_S, NOTICE_FRACTION * math.max(0, kill_at - term_at))
end

-- Sends the signal that is due, and returns when to look at the run again.
local function enforce(r, now)
  local deadline = deadlines[r.lease]
  if r.state == "ended" or r.state == "abandoned" and kill_abandoned() == 0 then
    finish(r)
    return math.huge
  elseif r.state == "abandoned" then
    return now + POLL_S
  elseif r.state == "exited" or is_orphaned or now >= deadline.term then
    r.stop_by = r.stop_by or now + grace_s
  elseif not r.stop_by then
    return deadline.term
  end
  if not r.signal then
    r.signalled_at = now
    run.signal(r, r.first_signal or "term_group")
    send{ id = r.id, event = "stopping" }
  end
  if r.signal == "term_main" or r.signal == "term_group" then
    local notice_at = math.min(notice_time(r.signalled_at, r.stop_by), notice_time(deadline.term, deadline.kill))
    if now < notice_at then
      return notice_at
    end
    run.signal(r, "term_all")
  end
  local kill_at = math.min(r.stop_by, deadline.kill)
  if now < kill_at then
    return kill_at
  elseif r.signal ~= "kill" then
    run.signal(r, "kill")
    send{ id = r.id, event = "killed" }
  end
  return math.huge
end

local function supervise()
  while not is_orphaned or next(runs) do
    process.reap()
    local now, due = loop.now(), math.huge
    for _, r in pairs(runs) do
      due = math.min(due, r.state and enforce(r, now) or due)
    end
    changed:wait(math.min(due - now, next(runs) and 1 or is_orphaned and 0 or 1))
  end
  if scratch_directory then
    pcall(loop.await, function(done) return uv.spawn("rm", { args = { "-rf", "--", scratch_directory } }, done) end)
  end
  output.exit(0)
end

local function receive(message, argv)
  if not message then
    is_orphaned = true
  elseif message.deadlines then
    deadlines, grace_s = message.deadlines, message.grace_s
    scratch_directory = message.scratch_directory
    send{ is_alive = true }
  elseif message.start then
    runs[message.start.id] = message.start
    loop.spawn_at("bulk", start, message.start, argv)
  elseif runs[message.measure] then
    return run.measure(runs[message.measure])
  elseif runs[message.stop] then
    runs[message.stop].stop_by = math.min(runs[message.stop].stop_by or math.huge, message.by)
  end
  changed:notify()
end

-- Serves the channel on standard input, and ends the process when that has closed and every command is gone.
---@param argv string[] the command
function supervisor.run(argv)
  descriptors.setup()
  assert(process.become_supervisor())
  loop.on_terminate(function() end) -- A service manager may signal all processes. The worker decides when to stop.
  assert(uv.new_signal():start("sighup", function() end))
  assert(uv.new_signal():start("sigusr2", function() end))
  assert(uv.new_signal():start("sigchld", function() changed:notify() end))
  output.start()
  local pipe = uv.new_pipe()
  assert(pipe:open(0))
  send = channel.open(pipe, function(message) receive(message, argv) end)
  loop.run(function()
    loop.spawn_at("urgent", supervise)
    loop.signal():wait()
  end)
end

return supervisor
