-- The agent's port. It serves Sentinel's discovery commands for every shard of the cluster, as TOPIC-PARTITION.

local json = require "veena.json"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local peers = require "peers"
local resp = require "resp"

local PORTS_S = 0.5 -- how often the other agents are asked for their ports
local AUTH_TIMEOUT_S = 10
local CHANNELS_MAX = 64
local SWITCH = "+switch-master"
local OK = { ok = "OK" }

local sentinel = {}

local node ---@type member.Node
local ports = {} -- by member id, then by shard key
local masters ---@type table? the cached reply to SENTINEL MASTERS
local subscribers = {} -- connections

local function name_of(a)
  return a.topic .. "-" .. a.partition
end

local function locate(a, id)
  local record, port = node.view.members[id], (ports[id] or {})[member.key_of(a)]
  return record and port and net.split(record.addr), tostring(port or 0)
end

-- Without a lease the view may be stale, so the client should ask another agent. The exception is a primary that this
-- agent knows to be writable.
local function locate_primary(a)
  local p, host, port = node.partitions[member.key_of(a)], locate(a, a.owner_id)
  return (member.has_lease(node) or p and p:may_write()) and host, port
end

local function other_agents()
  local list = {}
  for id, record in pairs(node.view.members) do
    local host, port = net.split(record.addr)
    if id ~= node.id and next(ports[id] or {}) then
      list[#list + 1] = { "name", id, "ip", host, "port", tostring(port), "runid", id, "flags", "sentinel" }
    end
  end
  return list
end

local function describe(a, others)
  local host, port = locate_primary(a)
  return { "name", name_of(a), "ip", host or "?", "port", port, "runid", a.owner_id,
    "flags", host and "master" or "master,s_down,o_down", "config-epoch", tostring(a.leader_epoch or 0),
    "num-slaves", tostring(a.replicas and #a.replicas - 1 or 0), "num-other-sentinels", tostring(others) }
end

---@type table<string, fun(a: table): any>
local queries = { sentinels = other_agents }

function queries.master(a)
  return describe(a, #other_agents())
end

queries["get-master-addr-by-name"] = function(a)
  local host, port = locate_primary(a)
  return host and { host, port } or false
end

function queries.replicas(a)
  local list = {}
  for _, replica in ipairs(a.replicas or {}) do
    local host, port = locate(a, replica.id)
    if host and replica.id ~= a.owner_id then
      list[#list + 1] = { "name", host .. ":" .. port, "ip", host, "port", port, "runid", replica.id,
        "flags", replica.in_sync and "slave" or "slave,s_down",
        "master-link-status", replica.in_sync and "ok" or "err" }
    end
  end
  return list
end
queries.slaves = queries.replicas

-- During a failover, every waiting client asks for the whole list again and again.
local function encode_masters()
  local leased = member.has_lease(node)
  if not (masters and masters.leased == leased) then
    local list, others = {}, #other_agents()
    for _, a in pairs(node.view.assignments) do
      list[#list + 1] = describe(a, others)
    end
    masters = { leased = leased, bytes = resp.encode(list) }
  end
  return masters.bytes
end

local commands = {}

function commands.sentinel(client, query, name)
  query = (query or ""):lower()
  if query == "masters" then
    return client.connection:write(encode_masters())
  elseif not queries[query] then
    return { err = "ERR this agent serves discovery only; manage shards with the veena command" }
  end
  for _, a in pairs(node.view.assignments) do
    if name_of(a) == name then
      return queries[query](a)
    end
  end
  return query ~= "get-master-addr-by-name" and { err = "ERR No such master with that name" }
end

-- The comparison takes the same time wherever the passwords differ.
function commands.auth(client, first, second)
  local given, wanted = second or first or "", net.password
  if not wanted then
    return { err = "ERR AUTH called without any password configured" }
  end
  local difference = #given ~ #wanted
  for i = 1, #wanted do
    difference = difference | (wanted:byte(i) ~ (given:byte(i) or 0))
  end
  client.trusted = difference == 0 and (not second or first == "default")
  return client.trusted and OK or { err = "WRONGPASS invalid username-password pair" }
end

local function set_channels(client, kind, channels)
  for _, channel in ipairs(channels) do
    local wanted = kind == "subscribe" or nil
    assert(not wanted or client.count < CHANNELS_MAX, "too many channels")
    client.count = client.count + (wanted and 1 or 0) - (client.channels[channel] and 1 or 0)
    client.channels[channel] = wanted
    client.connection:write(resp.encode{ kind, channel, client.count })
  end
  subscribers[client.connection] = client.channels[SWITCH]
end

function commands.subscribe(client, ...)
  assert(..., "SUBSCRIBE needs a channel")
  set_channels(client, "subscribe", { ... })
end

function commands.unsubscribe(client, ...)
  local channels = { ... }
  for channel in pairs(... and {} or client.channels) do
    channels[#channels + 1] = channel
  end
  set_channels(client, "unsubscribe", channels[1] and channels or { "" })
end

function commands.ping(client, text) return client.count > 0 and { "pong", text or "" } or text or { ok = "PONG" } end
function commands.info() return "# Server\r\nredis_mode:sentinel\r\n" end
function commands.quit() return OK end
function commands.veena(_, ...) return peers.serve(node, ...) end

function commands.client(_, action)
  return (action or ""):lower():find("^set") and OK or { err = "ERR unknown subcommand" }
end

local function execute(client, name, words)
  if not commands[name] then
    return { err = ("ERR unknown command '%s'"):format(name:sub(1, 64)) }
  elseif not client.trusted and name ~= "auth" then
    return { err = "NOAUTH Authentication required." }
  end
  local ok, reply = pcall(commands[name], client, table.unpack(words, 2))
  return not ok and { err = "ERR " .. tostring(reply) } or reply
end

local function serve(connection)
  local client = { connection = connection, trusted = not net.password, channels = {}, count = 0 }
  local _ <close> = setmetatable({}, { __close = function() subscribers[connection] = nil end })
  repeat
    local words = connection:read(not client.trusted and AUTH_TIMEOUT_S or nil)
    assert(type(words) == "table" and type(words[1]) == "string", "Protocol error: expected a command")
    local name = words[1]:lower()
    local reply = execute(client, name, words)
    if reply ~= nil then
      connection:write(resp.encode(reply))
    end
    loop.sleep(0) -- A long pipeline must not hold up heartbeats.
  until name == "quit"
end

local function poll_ports(id)
  local addr = (node.view.members[id] or {}).addr
  local link <close> = net.client(addr, 2)
  while addr and (node.view.members[id] or {}).addr == addr do
    local ok, reply = pcall(link.call, link, { "VEENA", "ports" })
    ports[id] = ok and json.decode(reply) or {}
    loop.sleep(PORTS_S)
  end
  ports[id] = nil
end

local function follow_changes()
  local primaries = {}
  while true do
    -- Only Redis agents are sent the password.
    for id, record in pairs(node.view.members) do
      if not ports[id] and (record.tags or {}).driver == "redis" then
        ports[id] = {}
        loop.spawn(poll_ports, id)
      end
    end
    local previous = primaries
    primaries, masters = {}, nil
    for key, a in pairs(node.view.assignments) do
      local host, port = locate_primary(a)
      primaries[key] = host and host .. " " .. port or previous[key]
      for connection in pairs(previous[key] and previous[key] ~= primaries[key] and subscribers or {}) do
        pcall(connection.write, connection,
          resp.encode{ "message", SWITCH, table.concat({ name_of(a), previous[key], primaries[key] }, " ") })
      end
    end
    node.changed:wait(PORTS_S)
  end
end

---@param agent member.Node
function sentinel.start(agent)
  node = agent
  local listener, problem = net.listen(node.options.bind, node.options.port, serve)
  if not listener then
    error(("cannot listen on %s: %s; choose another --addr"):format(node.options.addr, problem), 0)
  end
  loop.spawn(follow_changes)
end

return sentinel
