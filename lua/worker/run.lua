-- One run of a command, in the supervisor: its reaper (see src/cli/reaper.h), its pipes, and the signals to it.

local capture = require "veena.worker.capture"
local channel = require "veena.worker.channel"
local output = require "veena.worker.output"
local process = require "veena.process"
local uv = require "luv"

---@alias worker.Signal "term_main"|"term_group"|"term_all"|"kill" see src/cli/reaper.h
---@alias worker.Usage { cpu_ms: integer, memory_bytes: integer } see src/cli/descendants.h

---@class worker.Run: worker.Launch
---@field id integer
---@field stop_by number? the end of its grace period, once it has to stop
---@field state "running"|"exited"|"abandoned"|"ended"|nil nil until it is spawned. It has "exited" while descendants
---outlive the command's own process, and is "abandoned" if its reaper died before them.
---@field reaper integer? the pid, until the reaper exits
---@field tie { read: integer, write: integer }? a pipe whose closing kills the command's process group
---@field signal worker.Signal? the last one that it was sent
---@field signalled_at number? when it was sent the first one
---@field on_usage fun(usage: worker.Usage) receives the result of `run.measure`
---@field finish_capture (fun(): string?)? with `captures_output`, once it is spawned
---@field failure string? how it ended without being asked to
---@field code integer? its exit status in that case
---@field unclean_exit string? how it ended after SIGTERM, unless that was clean

local run = {}

local SIGKILL = 9
local SIGTERM = 15
local TERMINATED = 128 + SIGTERM -- the status with which shells and the JVM report a death by SIGTERM

local function close_pipe(ends)
  uv.fs_close(ends.read)
  uv.fs_close(ends.write)
end

local function open_pipes(count)
  local pipes = {}
  for i = 1, count do
    local ends, problem = uv.pipe({ nonblock = false }, { nonblock = false })
    if not ends then
      for _, each in ipairs(pipes) do
        close_pipe(each)
      end
      return nil, problem
    end
    pipes[i] = ends
  end
  return pipes
end

local function environment(extra)
  local values, list = uv.os_environ(), {}
  -- Python buffers its output to a pipe, and discards the buffer when SIGTERM ends it.
  values.PYTHONUNBUFFERED = values.PYTHONUNBUFFERED or "1"
  for name, value in pairs(extra) do
    values[name] = value
  end
  for name, value in pairs(values) do
    table.insert(list, name .. "=" .. value)
  end
  return list
end

---@type fun(event: { code: integer, signal: integer }): string
local function describe_exit(event)
  if event.signal == 0 then
    return "the command exited with status " .. event.code
  end
  return "the command was killed by signal " .. event.signal
end

---The supervisor reports its own SIGKILL separately.
---@type fun(r: worker.Run, event: { code: integer, signal: integer }): boolean
local function is_expected(r, event)
  if event.signal == 0 then
    return event.code == 0 or event.code == TERMINATED
  end
  return event.signal == SIGTERM or event.signal == SIGKILL and r.signal == "kill"
end

local function note_exit(r, event)
  r.state = "exited"
  if not r.signal then
    r.failure = describe_exit(event)
    r.code = event.signal == 0 and event.code or nil
  elseif not is_expected(r, event) then
    r.unclean_exit = describe_exit(event)
  end
end

local function note_event(r, event)
  if event and event.is_empty then
    r.state, r.reaper = "ended", nil
  elseif event then
    note_exit(r, event)
  elseif r.state ~= "ended" then
    r.state, r.reaper = "abandoned", nil
    r.failure = r.failure or "the command's reaper process has ended"
  end
end

---@param r worker.Run
---@param changed member.Signal notified when the run's state changes
---@return string? problem
function run.spawn(r, changed)
  local pipes, problem = open_pipes(4)
  if not pipes then
    return problem
  end
  local out, err, events, tie = table.unpack(pipes)
  local stderr = err.write
  if r.captures_output then
    stderr = out.write -- One pipe keeps the lines in their order.
  end
  r.reaper, problem = process.start_reaper(r.argv, environment(r.env), out.write, stderr, events.write, tie.read,
    tie.write, r.directory)
  if not r.reaper then
    for _, each in ipairs(pipes) do
      close_pipe(each)
    end
    return problem
  end
  r.state, r.tie = "running", tie
  for _, each in ipairs{ out, err, events } do
    uv.fs_close(each.write)
  end
  if r.captures_output then
    r.finish_capture = capture.read(out.read)
    uv.fs_close(err.read)
  else
    output.forward(out.read, 1, r.prefix)
    output.forward(err.read, 2, r.prefix)
  end
  local pipe = uv.new_pipe()
  assert(pipe:open(events.read))
  channel.open(pipe, function(event)
    if event and event.cpu_ms then
      return r.on_usage(event)
    end
    note_event(r, event)
    changed:notify()
  end)
end

-- Closes the tie, which kills what is left of the command's process group.
---@param r worker.Run
function run.close(r)
  if r.tie then
    close_pipe(r.tie)
    r.tie = nil
  end
end

---@param r worker.Run
---@param signal worker.Signal
function run.signal(r, signal)
  r.signal = signal
  process.ask_reaper(r.reaper, signal)
  if signal == "kill" then
    run.close(r)
  end
end

-- The reaper reads /proc, because that can be slow and must not delay the supervisor's deadlines.
---@param r worker.Run
function run.measure(r)
  if r.reaper then
    process.ask_reaper(r.reaper, "measure")
  end
end

return run
