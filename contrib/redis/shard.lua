-- One local replica: its Redis server, its place in the replication history, and the replicas that may copy from it.
-- Callers hold `lock` around the methods.

local json = require "veena.json"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local process = require "process"
local storage = require "veena.member.storage"
local uv = require "luv"

local PEER_TIMEOUT_S = 2
local RESTART_S = 1

---@class redis.Shard
---@field key string
---@field dir string
---@field lock fun(): table
---@field at redis.Position
---@field saved table the contents of state.json: the position and the port
---@field promised integer the replica takes part in no older epoch
---@field stream table? what advances the position: the server leads, or replicates from a primary
---@field followers table<string, table> by member id: { user, addr, registration }
---@field links table<string, redis.Client> to other agents, by address
---@field info table the last INFO
---@field process any
---@field port integer?
---@field started number?
---@field redis redis.Client
---@field crashed boolean? the server exited, and veena does not know yet
---@field aof_pending boolean? the append-only file may predate a full resynchronisation
---@field exited_cleanly boolean?
---@field on_exit function?
local Shard = {}
Shard.__index = Shard

local shard = { options = {} }

---@type table<string, redis.Shard>
shard.all = {}

---@param key string
---@return table
function shard.read_saved(key)
  local path = ("%s/shards/%s/state.json"):format(shard.options.dir, key)
  local saved = json.decode(storage.read(path) or "{}")
  return type(saved) == "table" and saved or error(path .. " is damaged; move the shard's directory away", 0)
end

function Shard:reset()
  self.saved = shard.read_saved(self.key)
  local at = uv.fs_stat(self.dir .. "/appendonlydir") and self.saved or {}
  self.at = { epoch = at.epoch or 0, led = at.led or 0, offset = at.offset or 0, joined = at.joined,
    peers = at.peers or {}, single = at.single, durable = at.durable, exact = false }
  self.port, self.followers, self.info, self.stream, self.aof_pending = self.saved.port, {}, {}, nil, nil
end

---@param key string
---@return redis.Shard
function shard.get(key)
  if not shard.all[key] then
    local s = setmetatable({ key = key, dir = shard.options.dir .. "/shards/" .. key, lock = loop.mutex(),
      promised = 0, links = {} }, Shard)
    s:reset()
    shard.all[key] = s
  end
  return shard.all[key]
end

-- The saved position never claims more than the append-only file holds.
function Shard:save()
  local at = self.aof_pending and self.saved or self.at
  local saved = { port = self.port, joined = self.at.joined, epoch = at.epoch, led = at.led, offset = at.offset,
    peers = at.peers, single = at.single, durable = at.durable }
  storage.write(self.dir .. "/state.json", json.encode(saved))
  self.saved = saved
end

function Shard:start()
  loop.sleep((self.started or -math.huge) + RESTART_S > loop.now() and RESTART_S or 0)
  self:reset()
  local taken = {}
  for _, other in pairs(shard.all) do
    taken[other ~= self and other.port or 0] = true
  end
  self.port, self.started = process.choose_port(shard.options, self.port, taken), loop.now()
  uv.fs_mkdir(self.dir, tonumber("700", 8))
  self:save()
  -- No timeout: a command that was given up could still run later, out of order.
  local redis = net.client(shard.options.bind .. ":" .. self.port)
  self.redis, self.process = redis, process.start(shard.options, self.dir, self.port, function(clean)
    self.process, self.stream, self.crashed, self.exited_cleanly = nil, nil, true, clean
    redis:close()
    if self.on_exit then
      self.on_exit()
    end
  end)
  -- Another process may have taken the port.
  while self.process do
    local probe <close> = net.client(redis.addr, PEER_TIMEOUT_S)
    local ok, text = pcall(probe.call, probe, { "INFO", "server", "persistence" })
    if ok and self.process and text:find(("\nprocess_id:%d\r.*\nloading:0"):format(self.process:get_pid())) then
      return
    end
    loop.sleep(0.03)
  end
  error(("redis-server exited; see %s/redis.log"):format(self.dir), 0)
end

-- Few of INFO's fields are used, so they are parsed on demand.
local Info = { __index = function(info, name)
  local _, colon = info.text:find("\n" .. name .. ":", 1, true)
  return colon and info.text:match("[^\r]*", colon + 1)
end }

-- Runs the commands, and then updates `info` and the position.
---@param ... table
---@return table info
function Shard:refresh(...)
  local commands = { ... }
  commands[#commands + 1] = { "INFO", "replication", "persistence", "memory" }
  assert(self.process, "redis-server is not running")
  local info = setmetatable({ text = self.redis:call(table.unpack(commands)) }, Info)
  info.offset, self.info = math.tointeger(info.master_repl_offset), info
  local at, stream = self.at, self.stream
  if stream and not stream.leads and info.loading == "0" then
    -- The link may have come and gone since the last call. A replica enters the primary's epoch only when it has
    -- everything from before that epoch.
    stream.synced = info.offset >= stream.start and
      (info.master_link_status == "up" or info.master_replid .. info.offset ~= stream.before or stream.synced)
    if stream.synced and stream.epoch then
      at.epoch, at.led, at.offset, at.peers, at.exact = stream.epoch, 0, info.offset, stream.peers, true
      at.single = stream.single
    end
  elseif stream and stream.leads then
    at.offset = info.offset
  end
  if info.aof_rewrite_in_progress == "0" and info.aof_rewrite_scheduled == "0" and (not stream or stream.synced) then
    self.aof_pending = false
  end
  return info
end

-- Deleting a replica's user also disconnects it.
---@param id string
function Shard:dismiss(id)
  self.redis:call{ "ACL", "DELUSER", self.followers[id].user }
  self.followers[id] = nil
end

-- Stops all writes and replication, which makes the position final.
---@param epoch integer
function Shard:seal(epoch)
  if self.process then
    if self:refresh{ "CONFIG", "SET", "min-replicas-to-write", process.FENCED }.role == "slave" then
      self:refresh{ "REPLICAOF", "127.0.0.1", 0 }
    else
      self:refresh({ "CLIENT", "KILL", "TYPE", "normal" }, { "CLIENT", "KILL", "TYPE", "pubsub" })
    end
    for id in pairs(self.followers) do
      self:dismiss(id)
    end
  end
  self.stream, self.promised = nil, math.max(self.promised, epoch)
end

-- Lets a replica connect until the next seal. Its user is unique, so a replica of an older epoch cannot return.
---@param request table
---@return table source
function Shard:admit(request)
  local follower = self.followers[request.id]
  if not follower then
    follower = { user = ("veena-%s-%x"):format(request.id, math.random(0)) }
    self.redis:call{ "ACL", "SETUSER", follower.user, "on", net.password and ">" .. net.password or "nopass",
      "+psync", "+replconf", "+ping" }
  end
  self.followers[request.id], follower.addr, follower.registration = follower, request.addr, request.registration
  return { host = shard.options.host, port = self.port, user = follower.user, start = self.info.offset }
end

-- Replicates from a source that `admit` has described.
---@param source table
---@param epoch integer
---@return boolean synced
function Shard:attach(source, epoch)
  if not (self.stream and self.stream.user == source.user) then
    self:seal(epoch)
    self.at.joined = math.max(self.at.joined or 0, epoch)
    self:save()
    -- A primary's offset can still advance, so read it only as a replica.
    local info = self:refresh{ "REPLICAOF", "127.0.0.1", 0 }
    source.before = info.master_replid .. info.offset
    self.stream, self.aof_pending = source, true
  end
  self.stream.peers, self.stream.start = source.peers, source.start
  if self:refresh().master_port ~= tostring(source.port) then
    self:refresh({ "CONFIG", "SET", "masteruser", source.user, "masterauth", net.password or "none" },
      { "REPLICAOF", source.host, source.port })
  end
  if not self.aof_pending and (self.saved.epoch ~= self.at.epoch or self.saved.led ~= self.at.led) then
    self:save()
  end
  return self.stream.synced and not self.aof_pending
end

-- Sends a request about this shard to another agent. It needs no lock.
---@param addr string
---@param action string
---@param request table
---@return table? reply nil: not ready
function Shard:ask(addr, action, request)
  self.links[addr] = self.links[addr] or net.client(addr, PEER_TIMEOUT_S)
  request.key, request.id, request.addr = self.key, shard.options.id, ("%s:%s"):format(shard.options.host, self.port)
  local reply = self.links[addr]:call{ "VEENA", action, json.encode(request) }
  return reply and json.decode(reply) or nil
end

-- The rename comes first, so that a crash cannot leave half a replica.
function Shard:delete()
  local trash = shard.options.dir .. "/deleted"
  process.stop(self.process, "sigkill")
  assert(loop.execute{ "rm", "-rf", "--", trash })
  assert(os.rename(self.dir, trash))
  self:reset()
  self.crashed = nil
  for _, link in pairs(self.links) do
    link:close()
  end
  if not loop.execute{ "rm", "-rf", "--", trash } then
    member.log("cannot remove %s", trash)
  end
end

return shard
