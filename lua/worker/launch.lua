-- What a shard's command is started with: its port, its variables, its directory and the prefix of its output.

local api = require "veena.member.api"
local checks = require "veena.worker.checks"
local directory = require "veena.worker.directory"
local uv = require "luv"

local PORT_MAX = 65535

local launch = {}

local holders = {} ---@type table<integer, string> under a pattern, the shard that has each port

---@param topics string[]
---@return boolean
local function has_pattern(topics)
  return table.concat(topics):find("*", 1, true) ~= nil
end

-- The host can be a name, or the address of a proxy. The test then covers all of the machine's addresses.
---@param host string
---@param port integer
---@return boolean
local function is_in_use(host, port)
  for _, ip in ipairs{ host, "0.0.0.0" } do
    local socket = uv.new_tcp()
    local is_address, is_bound = pcall(socket.bind, socket, ip, port)
    local _, _, problem = socket:getsockname() -- libuv reports a taken port only here.
    socket:close()
    if is_address and is_bound then
      return problem == "EADDRINUSE"
    end
  end
  return false
end

-- A pattern matches any number of topics, so no formula can give the port. A shard keeps its port while it stays here.
---@param first worker.Address
---@param name string the shard
---@return integer port it is above PORT_MAX if none is free
local function take_free_port(first, name)
  for port, holder in pairs(holders) do
    if holder == name and not is_in_use(first.host, port) then
      return port
    end
  end
  launch.free_port(name)
  local port = first.port
  while port <= PORT_MAX and (holders[port] or is_in_use(first.host, port)) do
    port = port + 1
  end
  holders[port] = name
  return port
end

---@param name string a shard that the worker no longer has
function launch.free_port(name)
  for port, holder in pairs(holders) do
    if holder == name then
      holders[port] = nil
    end
  end
end

-- A port belongs to one shard for the worker's whole life, so an outdated route never leads to another shard. Several
-- topics take turns, because each of them can grow.
local function port_of(options, grant, name)
  local topics = options.registration.topics
  if has_pattern(topics) then
    return take_free_port(options.first_address, name)
  end
  for i, topic in ipairs(topics) do
    if topic == grant.topic then
      return options.first_address.port + grant.partition * #topics + i - 1
    end
  end
end

-- Returns the shard's port, or nil and the reason why it cannot be used. Without --shard-ports it returns nothing.
---@param options worker.Options
---@param grant worker.Grant
---@param name string the shard
---@return integer? port
---@return string? problem
function launch.choose_port(options, grant, name)
  if not options.first_address then
    return nil
  end
  local port, host = port_of(options, grant, name), options.startup.host
  if port > PORT_MAX then
    return nil, ("its port would be %d; choose a lower port in --addr"):format(port)
  elseif host and checks.is_listening(host, port) then -- The other process would make the command look ready.
    return nil, ("another process listens on port %d of %s"):format(port, host)
  end
  return port
end

-- Labels such as `a.b` and `a-b` would have the same variable. Either value could be the wrong one, so neither is set.
---@param env table<string, string>
---@param grant worker.Subject
local function add_labels(env, grant)
  local keys_of = {} ---@type table<string, string[]>
  for key in pairs(grant.labels) do
    local variable = "SHARD_LABEL_" .. key:upper():gsub("[^A-Z0-9]", "_")
    keys_of[variable] = keys_of[variable] or {}
    table.insert(keys_of[variable], key)
  end
  for variable, keys in pairs(keys_of) do
    if #keys == 1 then
      env[variable] = grant.labels[keys[1]]
    else
      table.sort(keys)
      api.log("warning: %s/%d: %s is not set, because the labels %s collide in it; rename one", grant.topic,
        grant.partition, variable, table.concat(keys, " and "))
    end
  end
end

---@param options worker.Options
---@param subject worker.Subject
---@param warm_directory string?
---@return worker.Launch
local function describe_shard(options, subject, warm_directory)
  local env = { SHARD_TOPIC = subject.topic, SHARD_NUMBER = tostring(subject.partition),
    SHARD_COUNT = tostring(subject.count), SHARD_WARM_DIR = warm_directory }
  add_labels(env, subject)
  return {
    env = env,
    prefix = options.has_prefix and ("%s/%d: "):format(subject.topic, subject.partition) or "",
    lease = "unleased",
    directory = directory.current,
  }
end

---@param options worker.Options
---@param grant worker.Grant
---@param port integer?
---@param warm_directory string?
---@return worker.Launch
function launch.describe(options, grant, port, warm_directory)
  local described = describe_shard(options, grant, warm_directory)
  described.env.SHARD_TOKEN = tostring(grant.token)
  described.first_signal = options.first_signal
  if port then
    described.env.SHARD_PORT = tostring(port)
  end
  if not grant.write_without_lease then
    described.lease = "leased"
  end
  return described
end

---@param options worker.Options
---@param subject worker.Subject
---@param warm_directory string
---@return worker.Launch
function launch.describe_warmup(options, subject, warm_directory)
  local described = describe_shard(options, subject, warm_directory)
  described.argv = { "/bin/sh", "-c", "--", options.warmup.script }
  return described
end

return launch
