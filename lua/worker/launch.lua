-- What a shard's command is started with: its port, its variables, its directory and the prefix of its output.

local checks = require "veena.worker.checks"
local directory = require "veena.worker.directory"

local PORT_MAX = 65535

local launch = {}

-- A port belongs to one shard for the worker's whole life, so an outdated route never leads to another shard. Several
-- topics take turns, because each of them can grow.
local function port_of(options, grant)
  local topics = options.registration.topics
  for i, topic in ipairs(topics) do
    if topic == grant.topic then
      return options.first_port + grant.partition * #topics + i - 1
    end
  end
end

-- Returns the shard's port, or nil and the reason why it cannot be used. Without --shard-ports it returns nothing.
---@param options worker.Options
---@param grant worker.Grant
---@return integer? port
---@return string? problem
function launch.choose_port(options, grant)
  if not options.first_port then
    return nil
  end
  local port, host = port_of(options, grant), options.startup.host
  if port > PORT_MAX then
    return nil, ("its port would be %d; choose a lower port in --addr"):format(port)
  elseif host and checks.is_listening(host, port) then -- The other process would make the command look ready.
    return nil, ("another process listens on port %d of %s"):format(port, host)
  end
  return port
end

---@param options worker.Options
---@param grant worker.Grant
---@param port integer?
---@return worker.Launch
function launch.describe(options, grant, port)
  return {
    env = { SHARD_TOPIC = grant.topic, SHARD_NUMBER = tostring(grant.partition), SHARD_COUNT = tostring(grant.count),
      SHARD_TOKEN = tostring(grant.token), SHARD_PORT = port and tostring(port) },
    prefix = options.has_prefix and ("%s/%d: "):format(grant.topic, grant.partition) or "",
    lease = grant.write_without_lease and "unleased" or "leased",
    first_signal = options.first_signal,
    directory = directory.current,
  }
end

return launch
