-- The commands of the agent's port: Sentinel's discovery commands for every shard of the cluster, as TOPIC-PARTITION.

local access = require "access"
local directory = require "directory"
local glob = require "glob"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local peers = require "peers"
local resp = require "resp"

local CHANNELS_MAX = 64
local REPORT_EVERY_S = 10 -- for failed logins
local SWITCH = "+switch-master"
local VERSION = "7.0.0" -- of the Sentinel whose replies these are
local OK = { ok = "OK" }

local sentinel = {}

---@class redis.Session
---@field id integer
---@field node member.Node
---@field connection redis.Connection
---@field user string? set once it has logged in
---@field name string?
---@field is_resp3 boolean?
---@field is_peer boolean? it has made a request as an agent
---@field channels table<string, boolean>
---@field patterns table<string, boolean> true if the pattern matches +switch-master
---@field count integer of channels and patterns

local subscribers = {} ---@type table<redis.Session, boolean>

local function send(session, value)
  session.connection:write(resp.encode(value, session.is_resp3))
end

---- SENTINEL

local function describe(a, others)
  local host, port = directory.locate_primary(a)
  return { map = true, "name", directory.name_of(a), "ip", host or "?", "port", port, "runid", a.owner_id,
    "flags", host and "master" or "master,s_down,o_down", "role-reported", "master",
    "config-epoch", tostring(a.leader_epoch or 0), "num-slaves", tostring(a.replicas and #a.replicas - 1 or 0),
    "num-other-sentinels", tostring(others), "quorum", "1" }
end

---@type table<string, fun(a: table): any>
local queries = {}

---@return any
function queries.sentinels()
  local list = {}
  for i, agent in ipairs(directory.other_agents()) do
    list[i] = { map = true, "name", agent.id, "ip", agent.host, "port", agent.port, "runid", agent.id,
      "flags", "sentinel" }
  end
  return list
end

---@param a table
---@return table reply
function queries.master(a)
  return describe(a, #directory.other_agents())
end

queries["get-master-addr-by-name"] = function(a)
  local host, port = directory.locate_primary(a)
  return host and { host, port } or false
end

---@param a table
---@return table reply
function queries.replicas(a)
  local list, primary_host, primary_port = {}, directory.locate_primary(a)
  for _, replica in ipairs(a.replicas or {}) do
    local host, port = directory.locate(a, replica.id)
    if host and replica.id ~= a.owner_id then
      list[#list + 1] = { map = true, "name", host .. ":" .. port, "ip", host, "port", port, "runid", replica.id,
        "flags", replica.in_sync and "slave" or "slave,s_down", "role-reported", "slave",
        "master-link-status", replica.in_sync and "ok" or "err", "master-host", primary_host or "?",
        "master-port", primary_port }
    end
  end
  return list
end
queries.slaves = queries.replicas

---@param a table
---@return any
function queries.ckquorum(a)
  return directory.locate_primary(a) and { ok = "OK veena can fail this shard over" } or
    { err = "NOQUORUM this agent knows no primary for the shard" }
end

-- During a failover, every waiting client asks for the whole list again and again.
local masters = {} -- by is_resp3: { version, bytes }

local function encode_masters(is_resp3)
  local version, cached = directory.version, masters[is_resp3]
  if not (cached and cached.version == version) then
    local parts, others = { "" }, #directory.other_agents()
    directory.each(function(_, a) parts[#parts + 1] = resp.encode(describe(a, others), is_resp3) end)
    parts[1] = ("*%d\r\n"):format(#parts - 1)
    cached = { version = version, bytes = table.concat(parts) }
    masters[is_resp3] = cached
  end
  return cached.bytes
end

---@type table<string, fun(session: redis.Session, ...: string): any>
local commands = {}

---@param session any
---@param query string?
---@param name string?
---@return any reply
function commands.sentinel(session, query, name)
  query = (query or ""):lower()
  if query == "masters" then
    return session.connection:write(encode_masters(session.is_resp3 == true))
  elseif query == "myid" then
    return session.node.id
  elseif not queries[query] then
    return { err = "ERR this agent serves discovery only; manage shards with the veena command" }
  end
  -- The directory may be a moment behind the view.
  local known = directory.by_name[name or ""]
  local a = known and session.node.view.assignments[member.key_of(known)]
  if a then
    return queries[query](a)
  end
  return query ~= "get-master-addr-by-name" and { err = "ERR No such master with that name" }
end

---@return any reply
function commands.role()
  local names = {}
  directory.each(function(name) names[#names + 1] = name end)
  return { "sentinel", names }
end

---@param session any
---@return string reply
function commands.info(session)
  local lines, agents = {}, #directory.other_agents() + 1
  directory.each(function(name, a)
    local host, port = directory.locate_primary(a)
    lines[#lines + 1] = ("master%d:name=%s,status=%s,address=%s:%s,slaves=%d,sentinels=%d\r\n"):format(#lines, name,
      host and "ok" or "odown", host or "?", port, a.replicas and #a.replicas - 1 or 0, agents)
  end)
  return ("# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\nrun_id:%s\r\ntcp_port:%d\r\n\r\n# Sentinel\r\n" ..
    "sentinel_masters:%d\r\nsentinel_tilt:0\r\nsentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\n" ..
    "sentinel_simulate_failure_flags:0\r\n%s"):format(VERSION, session.node.id, session.node.options.port, #lines,
      table.concat(lines))
end

---- The session

local failed_logins, next_report = 0, 0

-- Failures are logged but not throttled: the shards on this host accept the same passwords without a limit, and a
-- throttle could lock out another agent during a failover.
local function note_failed_login(session)
  failed_logins = failed_logins + 1
  if os.time() >= next_report then
    local peer = session.connection.tcp:getpeername()
    next_report = os.time() + REPORT_EVERY_S
    member.log("wrong user or password from %s; failed logins so far: %d", peer and peer.ip or "?", failed_logins)
  end
end

---@param session any
---@param first string?
---@param second string?
---@return any reply
function commands.auth(session, first, second)
  local user, password = second and first or "default", second or first or ""
  if not net.password and not second then
    return { err = "ERR AUTH called without any password configured" }
  elseif not (access.accepts(user, password) or not net.password and user == "default") then
    note_failed_login(session)
    return { err = "WRONGPASS invalid username-password pair" }
  end
  session.user = user
  return OK
end

---@param session any
---@param version any
---@param ... string
---@return any reply
function commands.hello(session, version, ...)
  if version and version ~= "2" and version ~= "3" then
    return { err = "NOPROTO unsupported protocol version" }
  end
  local words, at = { ... }, 1
  while words[at] do
    local option = words[at]:lower()
    if option == "auth" and words[at + 2] then
      local reply = commands.auth(session, words[at + 1], words[at + 2])
      if reply.err then
        return reply
      end
      at = at + 3
    elseif option == "setname" and words[at + 1] then
      session.name, at = words[at + 1], at + 2
    else
      return { err = "ERR Syntax error in HELLO option" }
    end
  end
  if not session.user then
    return { err = "NOAUTH HELLO must be called with the client already authenticated, or with AUTH" }
  end
  session.is_resp3 = version == "3" or not version and session.is_resp3
  return { map = true, "server", "redis", "version", VERSION, "proto", session.is_resp3 and 3 or 2, "id", session.id,
    "mode", "sentinel", "modules", {} }
end

---@param session any
---@param action string?
---@param name string?
---@return any reply
function commands.client(session, action, name)
  action = (action or ""):lower()
  session.name = action == "setname" and name or session.name
  return action == "id" and session.id or action == "getname" and (session.name or "") or
    action:find("^set") and OK or { err = "ERR unknown subcommand" }
end

---@param session any
---@param text string?
---@return any reply
function commands.ping(session, text)
  return session.count > 0 and not session.is_resp3 and { "pong", text or "" } or text or { ok = "PONG" }
end

---@return any reply
function commands.command() return {} end
---@return any reply
function commands.quit() return OK end

---@param session any
---@param ... string
---@return any reply
function commands.veena(session, ...)
  if session.user ~= "default" then
    return { err = "NOPERM only the user default may run VEENA" }
  end
  session.is_peer = true
  return peers.serve(session.node, ...)
end

---- Events

local function change_subscriptions(session, kind, set, names)
  local is_adding = not kind:find("unsub")
  assert(names[1] or not is_adding, "a channel is required")
  for name in pairs(names[1] and {} or set) do
    names[#names + 1] = name
  end
  for _, name in ipairs(names) do
    assert(not is_adding or set[name] ~= nil or session.count < CHANNELS_MAX, "too many channels")
    session.count = session.count + (is_adding and 1 or 0) - (set[name] ~= nil and 1 or 0)
    set[name] = nil
    if is_adding then
      set[name] = set == session.channels or glob.matches(name, SWITCH)
    end
    send(session, { push = true, kind, name, session.count })
  end
  subscribers[session] = session.count > 0 or nil
  return not names[1] and { push = true, kind, "", session.count } or nil
end

for kind, field in pairs{ subscribe = "channels", unsubscribe = "channels", psubscribe = "patterns",
  punsubscribe = "patterns" } do
  commands[kind] = function(session, ...) return change_subscriptions(session, kind, session[field], { ... }) end
end

local function notify(session, message)
  if session.channels[SWITCH] then
    send(session, { push = true, "message", SWITCH, message })
  end
  for pattern, matches in pairs(session.patterns) do
    if matches then
      send(session, { push = true, "pmessage", pattern, SWITCH, message })
    end
  end
end

---@param message string
function sentinel.publish_switch(message)
  local sessions = {}
  for session in pairs(subscribers) do
    sessions[#sessions + 1] = session
  end
  for _, session in ipairs(sessions) do
    pcall(notify, session, message)
    loop.pause()
  end
end

---@param session redis.Session
function sentinel.forget(session)
  subscribers[session] = nil
end

-- Runs one command, and sends its reply.
---@param session redis.Session
---@param name string in lower case
---@param words string[]
function sentinel.execute(session, name, words)
  local ok = true
  local reply
  if not commands[name] then
    reply = { err = ("ERR unknown command '%s'"):format(name:sub(1, 64)) }
  elseif not session.user and name ~= "auth" and name ~= "hello" and name ~= "quit" then
    reply = { err = "NOAUTH Authentication required." }
  else
    ok, reply = pcall(commands[name], session, table.unpack(words, 2))
  end
  if reply ~= nil then
    send(session, not ok and { err = "ERR " .. tostring(reply) } or reply)
  end
end

return sentinel
