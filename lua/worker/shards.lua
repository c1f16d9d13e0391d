-- The shards of a worker. Each topic and partition has one task, so its commands never overlap.

local api = require "veena.member.api"
local commands = require "veena.worker.commands"
local loop = require "veena.member.loop"

local FIRST_DELAY_S, DELAY_MAX_S = 0.5, 30 -- before a restart; it doubles with each failure in a row
local ATTEMPTS = 3 -- A shard is released with an error after this many failures under one token.
local STABLE_S = 60 -- A failure this long after the previous restart begins a new row.
local RELEASED_MAX = 4096 -- per heartbeat

---@class worker.Grant a shard as a heartbeat's response lists it
---@field topic string
---@field partition integer
---@field count integer
---@field token integer
---@field release boolean
---@field write_without_lease boolean

---@class worker.Shard
---@field name string TOPIC/NUMBER
---@field grant worker.Grant? nil once it is no longer listed
---@field started worker.Grant? what the command was started with
---@field command worker.Command?
---@field released { topic: string, partition: integer, token: integer, error: string? }?
---@field attempts integer failures under this token
---@field changed member.Signal

local shards = {
  changed = loop.signal(), -- A shard was released, or its task has ended.
  has_released = false, -- since the last call of `released`
}

local by_name = {} ---@type table<string, worker.Shard>
-- It outlives a shard's token, because a shard that fails everywhere keeps coming back.
local backoffs = {} ---@type table<string, { delay_s: number, retry_at: number }>
local is_leaving, is_stopping = false, false

local function is_released(shard)
  return shard.released and shard.grant and shard.released.token == shard.grant.token
end

local function release(shard, problem)
  local grant = shard.grant
  shard.released = { topic = grant.topic, partition = grant.partition, token = grant.token, error = problem }
  shards.has_released = true
  shards.changed:notify()
end

local function note_failure(shard, failure)
  local now, last = loop.now(), backoffs[shard.name]
  local is_repeated = last and now < last.retry_at + STABLE_S
  local delay_s = is_repeated and math.min(2 * last.delay_s, DELAY_MAX_S) or FIRST_DELAY_S
  backoffs[shard.name] = { delay_s = delay_s, retry_at = now + delay_s }
  shard.attempts = is_repeated and shard.attempts + 1 or 1
  if shard.attempts < ATTEMPTS then
    api.log("%s: %s; restarting it in %g s", shard.name, failure, delay_s)
  else
    api.log("%s: %s; releasing the shard after %d failures", shard.name, failure, shard.attempts)
    release(shard, failure)
  end
end

local function execute(shard)
  local grant = shard.grant
  api.log("%s: starting with token %d", shard.name, grant.token)
  local command = commands.start(shard.name, { SHARD_TOPIC = grant.topic, SHARD_NUMBER = tostring(grant.partition),
    SHARD_COUNT = tostring(grant.count), SHARD_TOKEN = tostring(grant.token) }, not grant.write_without_lease,
    shard.changed)
  shard.command, shard.started = command, grant
  repeat
    shard.changed:wait()
  until command.has_ended
  shard.command = nil
  if command.failure and shard.grant and shard.grant.token == grant.token and not command.overdue_at then
    note_failure(shard, command.failure)
  else
    api.log("%s: stopped%s%s", shard.name, command.is_killed and " with SIGKILL" or "",
      command.overdue_at and "" or " because its lease was not renewed in time")
  end
end

local function serve(shard)
  while shard.grant do
    local delay_s = (backoffs[shard.name] or { retry_at = 0 }).retry_at - loop.now()
    if is_released(shard) then
      shard.changed:wait()
    elseif shard.grant.release or is_leaving then
      release(shard)
    elseif delay_s > 0 or not (shard.grant.write_without_lease or commands.has_lease()) then
      shard.changed:wait(delay_s > 0 and delay_s or nil)
    else
      execute(shard)
    end
  end
  by_name[shard.name] = nil
  shards.changed:notify()
end

local function stop_if_outdated(shard)
  local grant, started = shard.grant, shard.started
  if not grant or grant.token ~= started.token or grant.write_without_lease ~= started.write_without_lease then
    commands.stop(shard.command, true)
  elseif grant.release or is_stopping or grant.count ~= started.count then
    commands.stop(shard.command)
  end
end

-- Applies the list of a response. Call it before the lease is extended, which must not benefit unlisted shards.
---@param grants worker.Grant[]
function shards.update(grants)
  local listed = {}
  for _, grant in ipairs(grants) do
    local name = grant.topic .. "/" .. grant.partition
    listed[name] = grant
    if not by_name[name] then
      by_name[name] = { name = name, attempts = 0, changed = loop.signal() }
      loop.spawn_at("normal", serve, by_name[name])
    end
  end
  for name, shard in pairs(by_name) do
    if not (shard.grant and listed[name] and shard.grant.token == listed[name].token) then
      shard.attempts = 0
    end
    shard.grant = listed[name]
    if shard.command then
      stop_if_outdated(shard)
    else
      shard.changed:notify()
    end
  end
end

-- The `released` field of the next heartbeat.
---@return table[]?
function shards.released()
  local list = {}
  shards.has_released = false
  for _, shard in pairs(by_name) do
    if is_released(shard) and #list < RELEASED_MAX then
      list[#list + 1] = shard.released
    end
  end
  return list[1] and list
end

-- Starts no further command. With `now`, it also stops those that veena has not asked for yet.
---@param now boolean
function shards.leave(now)
  is_leaving, is_stopping = true, now
  for _, shard in pairs(by_name) do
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
