-- Restart the commands in place, one at a time, so that they run a new release while the worker keeps its shards.

local api = require "veena.member.api"
local commands = require "veena.worker.commands"
local directory = require "veena.worker.directory"
local loop = require "veena.member.loop"
local reload_socket = require "veena.worker.reload_socket"
local shards = require "veena.worker.shards"
local stops = require "veena.worker.stops"

local POLL_S = 0.05

local reload = {}

local descriptor, listen_problem ---@type integer?, string?
local waiting = {} ---@type table<any, fun(message: table)> the callers that wait for the next reload
local requested = loop.signal()
local warnings = {} ---@type string[] for the next message to the callers
local is_requested, is_cancelled = false, false
local paused_topic ---@type string? a topic of this worker that has grown, and whose shards cannot start yet
local has_paused = false -- since the restarts began

function reload.listen()
  descriptor, listen_problem = reload_socket.listen()
end

-- A request during a reload causes another one afterwards, because the program may have been replaced again.
function reload.request()
  is_requested = true
  requested:notify()
end

-- Fails the current reload and all later ones, because the worker is leaving.
function reload.cancel()
  is_cancelled = true
end

---@param topic string?
function reload.note_paused(topic)
  paused_topic = topic
  has_paused = has_paused or topic ~= nil
end

local function new_result(shard)
  return shard.result and shard.result.generation == shards.generation and shard.result or nil
end

-- Returns why the reload must stop. A shard that has run and then failed also shows that the release is bad.
---@param begun worker.Shard[]
---@return string?
local function find_obstacle(begun)
  for _, shard in ipairs(begun) do
    local result = new_result(shard)
    if result and result.failure then
      return ("%s failed: %s"):format(shard.name, result.failure)
    end
  end
  if is_cancelled then
    return "the worker is leaving"
  end
end

-- Whether the new command runs and has passed its live check, and veena knows that.
local function is_restarted(shard)
  local is_live = new_result(shard) ~= nil and shard.state == "running" and not shard.is_checking
  return is_live and (shard.grant.state or "running") == "running"
end

-- Restarts the last shard of the list. A shard that moves away meanwhile needs no restart.
---@param begun worker.Shard[]
---@return string? failure
---@return boolean? is_untouched the shard's old command still runs
local function restart(begun)
  local shard = begun[#begun]
  local stopped ---@type worker.Command?
  while true do
    if stopped and stopped.has_ended then
      warnings[#warnings + 1] = stops.find_warning(shard.name, stopped)
      stopped = nil
    end
    local obstacle = find_obstacle(begun)
    if obstacle or not shards.is_kept(shard) or is_restarted(shard) then
      return obstacle
    elseif not commands.has_lease() then
      return "the worker has no lease"
    elseif shard.command and shard.generation < shards.generation then
      local warmup = shards.warm_up(shard)
      if warmup and warmup.failure then
        return ("the warm-up of %s failed: %s"):format(shard.name, warmup.failure), true
      elseif warmup and not warmup.is_done and is_requested then -- It may hang, and that may be the rollback.
        return ("another reload was requested during the warm-up of %s"):format(shard.name), true
      elseif not warmup or warmup.is_done then
        shard.is_reloading = shard.is_reloading or shard.state == "running"
        stopped = shard.command
        commands.stop(shard.command, "reload")
      end
    end
    loop.sleep(POLL_S)
  end
end

-- The running shards come first, so that one with bad data does not keep the release from the others.
local function list_in_order()
  local running, others = {}, {}
  for _, shard in ipairs(shards.list()) do
    table.insert(shard.state == "running" and running or others, shard)
  end
  return table.move(others, 1, #others, #running + 1, running)
end

---@param tell fun(message: table)
---@return string? failure
local function restart_all(tell)
  local list, begun = list_in_order(), {}
  shards.generation = shards.generation + 1
  api.log("reloading: restarting the commands one at a time")
  for _, shard in ipairs(list) do
    table.insert(begun, shard)
    local failure, is_untouched = restart(begun)
    if failure then
      shards.discard_warmup(shard) -- It belongs to the release that has failed.
      local left = #list - #begun + (is_untouched and 1 or 0)
      return ("%s; %d of %d shards were not restarted"):format(failure, left, #list)
    elseif shards.is_kept(shard) then
      tell{ restarted = shard.name }
    end
  end
  return find_obstacle(begun)
end

-- A paused shard does not run, so it cannot show that a release is bad. A pause that begins during the restarts takes
-- their shards away, and so they are repeated.
---@param tell fun(message: table)
---@return string? failure
local function restart_outside_pauses(tell)
  local failure
  repeat
    if paused_topic then
      local notice = ("the reload waits until %s, which has grown, is no longer paused"):format(paused_topic)
      api.log("%s", notice)
      table.insert(warnings, notice)
      tell{}
    end
    while paused_topic do
      if is_cancelled then
        return "the worker is leaving"
      elseif not commands.has_lease() then
        return "the worker has no lease"
      end
      loop.sleep(POLL_S)
    end
    has_paused = false
    failure = restart_all(tell)
  until failure or not has_paused
  return failure
end

-- After a failure, later starts use the previous release again, so that the bad one spreads no further.
---@param tell fun(message: table)
---@return string? failure
local function switch_release(tell)
  local previous = directory.current
  local problem = directory.follow_link()
  if problem then
    return problem .. "; no shard was restarted"
  elseif directory.current ~= previous then
    api.log("commands now start in %s", directory.current)
  end
  local failure = restart_outside_pauses(tell)
  if failure and directory.current ~= previous then
    api.log("commands start in %s again", previous or "the worker's own directory")
    directory.current = previous
  end
  return failure
end

-- The task that carries out the requests.
function reload.run()
  if descriptor then
    reload_socket.serve(descriptor, waiting)
  else
    api.log("warning: `veena reload` will not find this worker: %s", listen_problem)
  end
  while true do
    while not is_requested do
      requested:wait()
    end
    is_requested = false
    local callers = {}
    for pipe, send in pairs(waiting) do
      table.insert(callers, send)
      waiting[pipe] = nil
    end
    local function tell(message)
      if warnings[1] then
        message.warnings = warnings
        warnings = {}
      end
      for _, send in ipairs(callers) do
        send(message)
      end
    end
    local failure = switch_release(tell)
    api.log("%s", failure and "the reload has stopped: " .. failure or "reloaded")
    tell{ is_done = true, failure = failure }
  end
end

return reload
