-- Who replicates from whom. Callers hold the shard's lock.

local access = require "access"
local audit = require "audit"
local directory = require "directory"
local gate = require "gate"
local json = require "veena.json"
local loop = require "veena.member.loop"
local marks = require "marks"
local net = require "net"
local quorum = require "quorum"
local resp = require "resp"
local shard = require "shard"

local PEER_TIMEOUT_S = 2
local DRAIN_S, DRAIN_POLL_S = 5, 0.01

local replication = {}

-- The replicas that a primary lists in its INFO. One that has reconnected can appear twice.
---@param info table
---@return { addr: string, state: string, offset: integer }[]
local function parse_replicas(info)
  local replicas = {}
  for i = 0, (tonumber(info.connected_slaves) or 0) - 1 do
    local ip, port, state, offset = (info["slave" .. i] or ""):match("^ip=(.-),port=(%d+),state=(.-),offset=(%d+)")
    if ip then
      table.insert(replicas, { addr = ip .. ":" .. port, state = state, offset = math.tointeger(offset) })
    end
  end
  return replicas
end

-- The offsets that the connected replicas have acknowledged.
---@param info table
---@return table<string, integer> offsets by address
function replication.online(info)
  local online = {}
  for _, replica in ipairs(parse_replicas(info)) do
    if replica.state == "online" then
      online[replica.addr] = replica.offset
    end
  end
  return online
end

-- The replicas that await, receive or load a full copy. Redis lists one that is loading as online, at offset 0.
---@param info table
---@return table<string, boolean> by address
function replication.copying(info)
  local copying = {}
  for _, replica in ipairs(parse_replicas(info)) do
    if replica.state ~= "online" or replica.offset == 0 and info.offset > 0 then
      copying[replica.addr] = true
    end
  end
  return copying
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
    if s.gate then
      gate.seal(s)
    end
    if s:refresh().role == "slave" then
      -- The stream may still deliver until this command, so the position is read after it.
      local stream = s.stream or {}
      local was_set = stream.is_set
      stream.is_set = false
      local ok, problem = pcall(gate.detach, s)
      if not ok then
        stream.is_set = was_set and problem:find(": LOADING") ~= nil
        error(problem, 0)
      end
    elseif not s.gate then
      gate.refuse(s) -- Someone has promoted it by hand.
    end
    s.followers = {}
    audit.remove_strangers(s)
  end
  s.stream, s.import, s.promised = nil, nil, math.max(s.promised, epoch)
end

-- On a primary: holds writes, and waits a bounded time until the connected replicas have all of them. A paused primary
-- requests no acknowledgements, so this reads the offsets from the replicas.
---@param s redis.Shard
function replication.drain(s)
  gate.hold(s)
  local deadline, wanted = loop.now() + DRAIN_S, s:refresh().offset
  for addr in pairs(replication.online(s.info)) do
    local client <close> = net.client(addr, PEER_TIMEOUT_S)
    while (replication.online(s:refresh())[addr] or wanted) < wanted and loop.now() < deadline do
      local ok, text = pcall(client.call, client, { "INFO", "replication" })
      if ok and (tonumber(resp.info(text).slave_repl_offset) or 0) >= wanted then
        break
      end
      loop.sleep(DRAIN_POLL_S)
    end
  end
end

-- Makes the server a primary that holds its clients' writes, and starts its stream with a mark.
---@param s redis.Shard
---@param epoch integer? nil for a shard without replicas, which needs no marks
---@return integer offset Redis's, after the mark
---@return redis.Mark? mark at that offset
function replication.promote(s, epoch)
  local command, mark
  if epoch then
    command, mark = marks.next(s, epoch)
  end
  s.scanned = nil
  local ok, info = pcall(gate.promote, s, command)
  if not ok and not tostring(info):find(": OOM") then
    error(info, 0)
  end
  local offset = (ok and info or s:refresh()).offset
  return offset, ok and mark and { epoch = epoch, sequence = mark.sequence, offset = offset } or nil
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
  follower.has_asked, follower.known = true, request.known
  follower.can_lead = request.can_lead
  follower.cut_off_at = request.is_cut_off and loop.now() or nil
  for id in pairs(request.known and request.known.peers or {}) do
    request.known.peers[id] = s.at.peers[id] -- The follower replaces its list with the one in the response.
  end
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
    local info = gate.detach(s)
    stream = { host = source.host, port = source.port, user = source.user, before = info.master_replid .. info.offset }
    s.stream = stream
  end
  for _, name in ipairs{ "epoch", "start", "peers", "single", "shift", "mark", "mark_end", "history", "is_final" } do
    stream[name] = source[name]
  end
  -- A restarted replica may have lost writes that it had acknowledged. It has them again once it reaches the offset
  -- that the primary has now.
  local ceiling = not (quorum.is_running(s.at) or source.single) and
    (s.at.ceiling or source.offset and { epoch = source.epoch, offset = source.offset })
  if ceiling then
    s.at.ceiling = ceiling
    stream.start = math.max(stream.start, ceiling.epoch == source.epoch and ceiling.offset - (source.shift or 0) or 0)
  end
  if not stream.is_set then
    s:call({ "CONFIG", "SET", "masteruser", source.user, "masterauth", net.password or "none" },
      { "REPLICAOF", source.host, source.port })
    stream.is_set = true
  end
  s:refresh()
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
  if directory.is_other_broker(request.to) then
    error(request.to .. " is not a Redis agent", 0)
  end
  if not s.links[addr] then
    s.links[addr] = net.client(addr, PEER_TIMEOUT_S)
    s.links[addr].on_end = function() return s.wake and s.wake() end
  end
  request.key, request.id, request.addr = s.key, shard.options.id, ("%s:%s"):format(shard.options.host, s.port)
  request.can_shift, request.has_marks = true, true -- Agents of 0.8.0 read both.
  local text = s.links[addr]:call{ "VEENA", action, json.encode(request) }
  local reply = type(text) == "string" and json.decode(text)
  return text and (type(reply) == "table" and reply or error(addr .. ": invalid reply", 0)) or nil
end

return replication
