-- Decide when a command that has been started counts as running.

local checks = require "veena.worker.checks"
local loop = require "veena.member.loop"

local PORT_INTERVAL_S, CHECK_INTERVAL_S = 0.1, 0.5
local CHECK_TIMEOUT_S = 10

---@class worker.Startup the conditions, all of which must be met
---@field after_s number how long the command must have stayed up
---@field host string? where the shard's port must accept a connection
---@field check string? a shell command that must succeed
---@field timeout_s number how long the port and the check may take after that

local startup = {}

---@return string? problem
---@return string? output
local function find_unmet(conditions, command, port)
  if conditions.host and not checks.is_listening(conditions.host, port) then
    return ("port %d of %s accepts no connection"):format(port, conditions.host)
  elseif conditions.check then
    return checks.run_script(conditions.check, command, math.min(CHECK_TIMEOUT_S, conditions.timeout_s))
  end
end

-- Waits until the command counts as running, begins to stop, or has taken too long.
---@param conditions worker.Startup
---@param command worker.Command
---@param port integer?
---@return string? failure if it has taken too long
---@return string? output that of the last check
function startup.await(conditions, command, port)
  while not command.started_at and not command.is_stopping do
    command.changed:wait()
  end
  checks.sleep_until(command, loop.now() + conditions.after_s)
  local deadline = loop.now() + conditions.timeout_s
  while not command.is_stopping do
    local problem, output = find_unmet(conditions, command, port)
    if not problem or command.is_stopping then
      return nil
    elseif loop.now() >= deadline then
      local limit_s = conditions.after_s + conditions.timeout_s
      return ("the command was not ready after %g s: %s"):format(limit_s, problem), output
    end
    checks.sleep_until(command, loop.now() + (conditions.check and CHECK_INTERVAL_S or PORT_INTERVAL_S))
  end
end

return startup
