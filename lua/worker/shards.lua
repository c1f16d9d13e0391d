-- The shards of a worker. Each topic and partition has one task, so its commands never overlap.

local api = require "veena.member.api"
local commands = require "veena.worker.commands"
local launch = require "veena.worker.launch"
local liveness = require "veena.worker.liveness"
local loop = require "veena.member.loop"
local startup = require "veena.worker.startup"
local stops = require "veena.worker.stops"
local warmups = require "veena.worker.warmups"

local FIRST_DELAY_S, DELAY_MAX_S = 0.5, 30 -- before a restart; it doubles with each failure in a row
local ATTEMPTS = 3 -- A shard is released with an error after this many failures under one token.
local STABLE_S = 60 -- A failure begins a new row if the previous restart succeeded, and was this long ago.
local ITEMS_MAX = 4096 -- in each list of a heartbeat

---@alias worker.State "starting"|"running"|"failed"

---@class worker.Grant: worker.Subject a shard that the worker owns
---@field token integer
---@field release boolean
---@field write_without_lease boolean
---@field state worker.State|"checking"|"warming"? as veena knows it
---@field port integer?

---@class worker.Shard
---@field name string TOPIC/NUMBER
---@field grant worker.Grant? nil once it is no longer listed
---@field move worker.Subject? set while it is listed for a warm-up
---@field warmup worker.Warmup? for its next command
---@field started worker.Grant? what the command was started with
---@field command worker.Command?
---@field released { topic: string, partition: integer, token: integer, error: string? }?
---@field state worker.State under this token. It stays "failed" until a later attempt runs.
---@field failure string? the reason for "failed"
---@field is_reloading boolean? A reload has stopped its running command, and the next one does not run yet.
---@field is_checking boolean? Its running command has not passed a live check yet.
---@field port integer?
---@field attempts integer failures under this token
---@field generation integer? `shards.generation` when the last attempt began
---@field result { generation: integer, failure: string? }? of the last attempt that has run or failed
---@field changed member.Signal

local shards = {
  changed = loop.signal(), -- There is news, or a shard's task has ended.
  has_news = false, -- A shard was released or has changed its state since the last call of `report`.
  generation = 0, -- Each reload raises it, to tell the commands that it must restart from the later ones.
}

local by_name = {} ---@type table<string, worker.Shard>
-- It outlives a shard's token, because a shard that fails everywhere keeps coming back.
local backoffs = {} ---@type table<string, { delay_s: number, retry_at: number }>
local is_leaving, is_stopping = false, false
local options ---@type worker.Options

---@param worker_options worker.Options
function shards.configure(worker_options)
  options = worker_options
end

local function announce()
  shards.has_news = true
  shards.changed:notify()
end

local function set_state(shard, state, failure)
  shard.state, shard.failure, shard.is_reloading = state, failure, false
  shard.result = { generation = shard.generation, failure = failure }
  announce()
end

local function has_token(shard, grant)
  return shard.grant ~= nil and shard.grant.token == grant.token
end

local function is_released(shard)
  return shard.released and shard.grant and shard.released.token == shard.grant.token
end

local function release(shard, problem)
  local grant = shard.grant
  shard.released = { topic = grant.topic, partition = grant.partition, token = grant.token, error = problem }
  announce()
end

-- Whether a failure at this moment continues a row of failures.
local function is_failing(shard)
  local last = backoffs[shard.name]
  return last ~= nil and (shard.state == "failed" or loop.now() < last.retry_at + STABLE_S)
end

---@class worker.Failure
---@field reason string
---@field is_repeated boolean
---@field is_final boolean? the shard is released without further attempts

---@param shard worker.Shard
---@param noted worker.Failure
local function note_failure(shard, noted)
  local now, last = loop.now(), backoffs[shard.name]
  local failure, is_repeated, is_final = noted.reason, noted.is_repeated, noted.is_final
  local delay_s = is_repeated and math.min(2 * last.delay_s, DELAY_MAX_S) or FIRST_DELAY_S
  backoffs[shard.name] = { delay_s = delay_s, retry_at = now + delay_s }
  shard.attempts = is_repeated and shard.attempts + 1 or 1
  -- The shard has used its attempts under an earlier token, and the long delays would keep it from running elsewhere.
  if delay_s >= FIRST_DELAY_S * 2 ^ ATTEMPTS then
    shard.attempts = ATTEMPTS
  end
  set_state(shard, "failed", failure)
  if is_final then
    api.log("%s: %s; releasing the shard", shard.name, failure)
    release(shard, failure)
  elseif shard.attempts < ATTEMPTS then
    api.log("%s: %s; restarting it in %g s", shard.name, failure, delay_s)
  else
    api.log("%s: %s; releasing the shard after %d failures", shard.name, failure, shard.attempts)
    release(shard, failure)
  end
end

local function is_revoked(shard, grant)
  return not has_token(shard, grant) or shard.grant.write_without_lease ~= grant.write_without_lease
end

---Returns why a command that was started with this grant must stop, or nil.
---@type fun(shard: worker.Shard, grant: worker.Grant): worker.StopCause?
local function find_stop_cause(shard, grant)
  if is_revoked(shard, grant) then
    return "revoked"
  elseif is_stopping or is_leaving and shard.grant.release then
    return "leaving"
  elseif shard.grant.count ~= grant.count then
    return "resized"
  elseif shard.grant.release then
    return "handover"
  end
  return nil
end

local function stop_if_outdated(shard)
  local cause = find_stop_cause(shard, shard.started)
  if cause then
    commands.stop(shard.command, cause)
  end
end

local function await_end(shard, command)
  while not command.has_ended do
    shard.changed:wait()
  end
end

-- A check can print a secret, so its output never becomes part of the failure that veena gets.
---@param shard worker.Shard
---@param output string?
local function log_check_output(shard, output)
  if output then
    api.log("%s: the failed check's output: %s", shard.name, (output:gsub("%s*\n%s*", " | ")))
  end
end

-- Waits until the command no longer counts as running, and stops it if it fails its live check.
---@return worker.Failure?
local function watch(shard, command)
  api.log("%s: running", shard.name)
  shard.is_checking = liveness.has_tests(options.liveness)
  set_state(shard, "running")
  commands.measure(command) -- The shard's load does not include the work of its start.
  local reason, output = liveness.await(options.liveness, command, shard.port, function()
    shard.is_checking = false
    announce()
  end)
  if reason then
    log_check_output(shard, output)
    local failure = { reason = reason, is_repeated = is_failing(shard) }
    api.log("%s: %s; stopping it", shard.name, reason)
    set_state(shard, "failed", reason) -- A command that hangs may use its whole grace period.
    commands.stop(command, "failure")
    return failure
  end
  if command.overdue_at then -- It was asked to stop. The time that it takes to finish a job is not a stalled start.
    await_end(shard, command)
  end
  shard.state = "starting"
  if shard.grant and not shard.grant.release then -- A release is announced once the command has ended.
    announce()
  end
end

-- Keeps the shard's state current until the command has ended.
---@return worker.Failure?
local function follow(shard, command)
  local timeout, output = startup.await(options.startup, command, shard.port)
  local failure ---@type worker.Failure?
  if timeout then
    log_check_output(shard, output)
    -- Further attempts here would keep the shard down for as long again.
    failure = { reason = timeout, is_repeated = is_failing(shard), is_final = true }
    commands.stop(command, "failure")
  elseif not command.is_stopping and not command.overdue_at then
    failure = watch(shard, command)
  end
  await_end(shard, command)
  if command.failure and not command.overdue_at then
    return { reason = command.failure, is_repeated = is_failing(shard) }
  end
  return failure
end

-- ---- Warm-ups ----

---@param shard worker.Shard
function shards.discard_warmup(shard)
  if shard.warmup then
    warmups.discard(shard.warmup)
    shard.warmup = nil
  end
end

---@param shard worker.Shard
local function discard_outdated_warmup(shard)
  local warmup = shard.warmup
  local subject = shards.is_kept(shard) and shard.grant or shard.move
  if not warmup then
    return
  elseif is_leaving or not subject or not warmups.fits(warmup, subject, shards.generation) then
    shards.discard_warmup(shard)
  else
    warmup.move_id = subject.move_id
  end
end

-- Returns the warm-up for the shard's next command, and starts it if there is none. It is nil without `--warm`.
---@param shard worker.Shard one that is kept or listed for a warm-up
---@return worker.Warmup?
function shards.warm_up(shard)
  discard_outdated_warmup(shard)
  if options.warmup and not shard.warmup and not is_leaving then
    shard.warmup = warmups.start(options, assert(shard.grant or shard.move), shards.generation, function()
      shard.changed:notify()
      announce()
    end)
  end
  return shard.warmup
end

-- ---- A shard's task ----

local function execute(shard)
  local grant = shard.grant
  local warmup = shard.warmup
  local port, problem = launch.choose_port(options, grant, shard.name)
  shard.generation = shards.generation
  -- That may have happened while the port was tested.
  if find_stop_cause(shard, grant) or is_leaving or shard.warmup ~= warmup then
    return
  elseif problem then
    return note_failure(shard, { reason = problem, is_repeated = is_failing(shard) })
  end
  api.log("%s: starting with token %d", shard.name, grant.token)
  local command = commands.start(launch.describe(options, grant, port, warmup and warmup.directory), shard.changed)
  shard.command, shard.started, shard.port = command, grant, port
  shard.warmup = nil
  if port then
    announce()
  end
  local failure = follow(shard, command)
  shard.command = nil
  if warmup then
    warmups.discard(warmup)
  end
  if failure and has_token(shard, grant) then
    note_failure(shard, failure)
  elseif command.failure then -- It ended by itself, just before it had to stop.
    api.log("%s: stopped because %s", shard.name, command.failure)
  else
    api.log("%s: %s", shard.name, stops.describe(command))
  end
  local warning = not command.failure and stops.find_warning(shard.name, command)
  if warning then
    api.log("warning: %s", warning)
  end
end

-- A warm-up needs no lease, but the command does.
---@param shard worker.Shard
local function start_when_ready(shard)
  local warmup = shards.warm_up(shard)
  if warmup and warmup.failure then
    shards.discard_warmup(shard)
    shard.generation = shards.generation
    note_failure(shard, { reason = "its warm-up failed: " .. warmup.failure, is_repeated = is_failing(shard),
      is_final = warmup.has_timed_out })
  elseif warmup and not warmup.is_done or not (shard.grant.write_without_lease or commands.has_lease()) then
    shard.changed:wait()
  else
    execute(shard)
  end
end

local function serve(shard)
  while shard.grant or shard.move do
    local delay_s = (backoffs[shard.name] or { retry_at = 0 }).retry_at - loop.now()
    if not shard.grant then
      shards.warm_up(shard)
      shard.changed:wait()
    elseif is_released(shard) then
      shard.changed:wait()
    elseif shard.grant.release or is_leaving then
      release(shard)
    elseif delay_s > 0 then
      shard.changed:wait(delay_s)
    else
      start_when_ready(shard)
    end
  end
  by_name[shard.name] = nil
  launch.free_port(shard.name)
  shards.changed:notify()
end

-- Returns the items by name, and starts a task for each shard that has none.
---@param items worker.Subject[]
---@return table<string, any>
local function index_and_serve(items)
  local listed = {}
  for _, item in ipairs(items) do
    local name = item.topic .. "/" .. item.partition
    listed[name] = item
    if not by_name[name] then
      by_name[name] = { name = name, state = "starting", attempts = 0, changed = loop.signal() }
      loop.spawn_at("normal", serve, by_name[name])
    end
  end
  return listed
end

-- Applies the lists of a response. Call it before the lease is extended, which must not benefit unlisted shards.
---@param grants worker.Grant[]
---@param moves worker.Subject[]
function shards.update(grants, moves)
  local listed = index_and_serve(grants)
  local coming = index_and_serve(moves)
  for name, shard in pairs(by_name) do
    if not (listed[name] and has_token(shard, listed[name])) then
      shard.state, shard.failure, shard.attempts, shard.is_reloading = "starting", nil, 0, false
    end
    shard.grant = listed[name]
    shard.move = coming[name]
    discard_outdated_warmup(shard)
    if shard.command then
      stop_if_outdated(shard)
    else
      shard.changed:notify()
    end
  end
end

local function append(list, item)
  if #list < ITEMS_MAX then
    table.insert(list, item)
  end
end

-- The state that a response should list for the shard.
---@param shard worker.Shard
---@param accepts_warming boolean?
---@return worker.State|"checking"|"warming"
local function listed_state(shard, accepts_warming)
  local is_cold = options.warmup and not shard.command and not (shard.warmup and shard.warmup.is_done)
  if shard.state == "running" and shard.is_checking then
    return "checking"
  elseif shard.state == "starting" and is_cold and accepts_warming then
    return "warming"
  end
  return shard.state
end

-- The fields of these names for the next heartbeat.
---@param accepts_warming boolean? the servers know that state
---@return table[]? released
---@return table[]? states those that differ from what veena knows
---@return table[]? warmed
function shards.report(accepts_warming)
  local released, states, warmed = {}, {}, {}
  shards.has_news = false
  for _, shard in pairs(by_name) do
    local grant = shard.grant
    local move = shard.move
    local state = listed_state(shard, accepts_warming)
    if move and not move.warm and shard.warmup and shard.warmup.is_done then
      append(warmed, { topic = move.topic, partition = move.partition, move_id = move.move_id,
        error = shard.warmup.failure })
    elseif is_released(shard) then
      append(released, shard.released)
    elseif grant and not grant.release and (grant.state ~= state or grant.port ~= shard.port) then
      local is_restarting = shard.is_reloading and state == "starting"
      append(states, { topic = grant.topic, partition = grant.partition, token = grant.token,
        state = is_restarting and "restarting" or state, error = shard.failure, port = shard.port })
    end
  end
  return released[1] and released, states[1] and states, warmed[1] and warmed
end

-- Whether the worker owns the shard, and has neither released it nor been asked to.
---@param shard worker.Shard
---@return boolean
function shards.is_kept(shard)
  return shard.grant ~= nil and not shard.grant.release and not is_released(shard)
end

-- The shards that it keeps, by topic and number.
---@return worker.Shard[]
function shards.list()
  local list = {}
  for _, shard in pairs(by_name) do
    if shards.is_kept(shard) then
      table.insert(list, shard)
    end
  end
  table.sort(list, function(a, b)
    if a.grant.topic ~= b.grant.topic then
      return a.grant.topic < b.grant.topic
    end
    return a.grant.partition < b.grant.partition
  end)
  return list
end

-- Starts no further command. With `now`, it also stops those that veena has not asked for yet.
---@param now boolean
function shards.leave(now)
  is_leaving, is_stopping = true, now
  for _, shard in pairs(by_name) do
    shards.discard_warmup(shard)
    if shard.command then
      stop_if_outdated(shard)
    end
    shard.changed:notify()
  end
end

---@return boolean
function shards.has_commands()
  for _, shard in pairs(by_name) do
    if shard.command then
      return true
    end
  end
  return false
end

return shards
