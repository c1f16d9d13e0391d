-- Words for the end of a command that was asked to stop. An unclean end can mean lost data, so it gets a warning. It is
-- no failure of the shard, whose next command may well run.

local stops = {}

---@alias worker.StopCause "handover"|"leaving"|"revoked"|"resized"|"reload"|"failure"

---@type table<worker.StopCause, string>
local CAUSES = {
  handover = "because veena has asked for the shard",
  leaving = "because the worker is leaving",
  revoked = "because veena has taken the shard away",
  resized = "because the number of shards has changed",
  reload = "because of a reload",
  failure = "because it had failed",
}

---@param command worker.Command one that has ended
---@return string
function stops.describe(command)
  local cause = CAUSES[command.stop_cause] or "because its lease was not renewed in time"
  if command.is_killed then
    return "stopped with SIGKILL " .. cause
  end
  return "stopped " .. cause
end

---@param name string the shard's
---@param command worker.Command one that has ended
---@return string? warning nil if the stop was clean
function stops.find_warning(name, command)
  local problem = command.unclean_exit
  local advice
  if problem and command.launch.first_signal ~= "term_main" then
    advice = "if it supervises a child process, use --term-main"
  elseif command.is_killed and not problem then
    problem = "it got SIGKILL before it had ended"
    if command.stop_cause and not command.is_revoked then
      advice = "if it needs more time, raise --grace"
    end
  end
  if not problem then
    return nil
  end
  local warning = ("%s did not stop cleanly: %s"):format(name, problem)
  if advice then
    return warning .. "; " .. advice
  end
  return warning
end

return stops
