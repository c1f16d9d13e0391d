-- Who replicates from whom. Callers hold the shard's lock.

local access = require "access"
local audit = require "audit"
local config = require "config"
local json = require "veena.json"
local loop = require "veena.member.loop"
local net = require "net"
local shard = require "shard"

local PEER_TIMEOUT_S = 2
local DRAIN_S = 5

local replication = { DETACH = { "REPLICAOF", "127.0.0.1", 0 } }

---@param allowed boolean
---@return table command that enables or disables writes
function replication.allow_writes(allowed)
  return { "CONFIG", "SET", "min-replicas-to-write", allowed and 0 or config.FENCED, "min-replicas-max-lag", 10 }
end

-- The offsets that the connected replicas have acknowledged.
---@param info table
---@return table<string, integer> offsets by address
function replication.online(info)
  local online = {}
  for i = 0, (tonumber(info.connected_slaves) or 0) - 1 do
    local ip, port, offset = (info["slave" .. i] or ""):match("^ip=(.-),port=(%d+),state=online,offset=(%d+)")
    if ip then
      online[ip .. ":" .. port] = math.tointeger(offset)
    end
  end
  return online
end

-- Deleting a replica's user also disconnects it.
---@param s redis.Shard
---@param id string
function replication.dismiss(s, id)
  s:call{ "ACL", "DELUSER", s.followers[id].user }
  s.followers[id] = nil
end

-- Stops all writes and replication, which makes the position final. A server that is not ready has done neither.
---@param s redis.Shard
---@param epoch integer
function replication.seal(s, epoch)
  if s.ready then
    if s:refresh(replication.allow_writes(false)).role == "slave" then
      -- The stream may still deliver until this command, so the position is read after it.
      local stream = s.stream or {}
      local was_set = stream.is_set
      stream.is_set = false
      local ok, problem = pcall(s.refresh, s, replication.DETACH)
      if not ok then
        stream.is_set = was_set and problem:find(": LOADING") ~= nil
        error(problem, 0)
      end
    else
      s:refresh({ "CLIENT", "KILL", "TYPE", "normal" }, { "CLIENT", "KILL", "TYPE", "pubsub" })
    end
    s.followers = {}
    audit.remove_strangers(s)
  end
  s.stream, s.import, s.promised = nil, nil, math.max(s.promised, epoch)
end

-- On a primary: stops writes, and waits a bounded time until the connected replicas have all of them.
---@param s redis.Shard
function replication.drain(s)
  local deadline, wanted = loop.now() + DRAIN_S, s:refresh(replication.allow_writes(false)).offset
  repeat
    local count, is_behind = 0, false
    for _, offset in pairs(replication.online(s.info)) do
      count, is_behind = count + 1, is_behind or offset < wanted
    end
  until not is_behind or loop.now() > deadline or not s:refresh{ "WAIT", count, 100 }
end

-- Lets a replica connect until the next seal. Its user is unique, so a replica of an older epoch cannot return.
---@param s redis.Shard
---@param request table
---@return table source
function replication.admit(s, request)
  local follower = s.followers[request.id] or { user = ("veena-%s-%x"):format(request.id, math.random(0)) }
  if not s.followers[request.id] or request.is_cut_off then
    s:call(access.replica_command(follower.user))
  end
  s.followers[request.id], follower.addr, follower.registration = follower, request.addr, request.registration
  follower.can_shift = request.can_shift
  return { host = shard.options.host, port = s.port, user = follower.user, start = s.info.offset }
end

-- Replicates from a source that `admit` has described.
---@param s redis.Shard
---@param source table
---@param epoch integer
---@return boolean synced and in the AOF
function replication.attach(s, source, epoch)
  local stream = s.stream
  if not (stream and stream.user == source.user) then
    replication.seal(s, epoch)
    s:join(epoch, source)
    -- A primary's offset can still advance, so read it only as a replica.
    local info = s:refresh(replication.DETACH)
    stream = { host = source.host, port = source.port, user = source.user, before = info.master_replid .. info.offset }
    s.stream = stream
  end
  for _, name in ipairs{ "epoch", "start", "peers", "single", "shift", "saved", "history", "is_final" } do
    stream[name] = source[name]
  end
  if not stream.is_set then
    s:call({ "CONFIG", "SET", "masteruser", source.user, "masterauth", net.password or "none" },
      { "REPLICAOF", source.host, source.port })
    stream.is_set = true
  end
  s:refresh()
  -- Until a restarted replica has synchronised, it acknowledges nothing beyond what the primary has now.
  if not s.at.exact and source.offset then
    s.at.ceiling = s.at.ceiling or { epoch = source.epoch, offset = source.offset }
  end
  s:checkpoint()
  return stream.synced == true and s.aof_is_current == true
end

-- Sends a request about this shard to another agent. It needs no lock.
---@param s redis.Shard
---@param addr string
---@param action string
---@param request table
---@return table? reply nil: not ready
function replication.ask(s, addr, action, request)
  if not s.links[addr] then
    s.links[addr] = net.client(addr, PEER_TIMEOUT_S)
    s.links[addr].on_end = function() return s.wake and s.wake() end
  end
  request.key, request.id, request.addr = s.key, shard.options.id, ("%s:%s"):format(shard.options.host, s.port)
  request.can_shift = true
  local text = s.links[addr]:call{ "VEENA", action, json.encode(request) }
  local reply = type(text) == "string" and json.decode(text)
  return text and (type(reply) == "table" and reply or error(addr .. ": invalid reply", 0)) or nil
end

return replication
