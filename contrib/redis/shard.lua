-- One local replica: its Redis server, and the position of its data in the replication history.
-- Callers hold `lock` around the methods.
--
-- While the server runs, the position comes from what Redis reports. After a crash, state.json has a checkpoint, and
-- marks.lua finds the position of the data itself.

local access = require "access"
local aof = require "aof"
local config = require "config"
local json = require "veena.json"
local loop = require "veena.member.loop"
local marks = require "marks"
local member = require "veena.member"
local net = require "net"
local process = require "process"
local resp = require "resp"
local storage = require "veena.member.storage"
local uv = require "luv"

local RESTART_S, RESTART_MAX_S = 0.25, 30
local STABLE_S = 60 -- A server that ran this long restarts without delay.
local CHECKPOINT_S = 2
local SKIPS = "Redis cannot apply all of its AOF; unless it is corrupt, raise `databases`, let the user default " ..
  "write all keys, or undo a rename-command or a downgrade"
local SAVED_FIELDS = { "epoch", "led", "offset", "peers", "single", "durable", "mark", "history", "is_final" }

---@class redis.Shard
---@field key string
---@field dir string
---@field lock fun(): table
---@field promoted member.Signal notified when a takeover ends
---@field at redis.Position
---@field saved table the contents of state.json
---@field promised integer the replica takes part in no older epoch
---@field stream table? what advances the position: the server leads, or replicates from a primary
---@field import table? the server replicates from a foreign Redis; see import.lua
---@field followers table<string, table> by member id: { user, addr, registration }, and what audit.lua adds
---@field links table<string, redis.Client> to other agents, by address
---@field info table the last INFO
---@field process redis.Process?
---@field ready boolean? the process has loaded its data
---@field port integer?
---@field redis redis.Client
---@field mark_client redis.Client
---@field sequence integer? of the last mark that this agent has sent
---@field scanned redis.Found? the last result of marks.scan, until the data changes
---@field gate "open"|"held"|"refusing"|nil what a primary does with writes; see gate.lua
---@field held_until number?
---@field disconnect_at number? set while a sealed or isolated primary keeps its clients
---@field is_paused boolean? the agent's CLIENT PAUSE may be in effect
---@field linked_at number? when it last was the primary, or connected to it
---@field serves_reads boolean? also without a primary
---@field heard { id: string, at: number }? which agent last admitted it, and when
---@field stuck_s integer? for how long commands have hung or failed
---@field is_stopping boolean? the server is writing its last RDB, and the agent then exits
---@field crashed boolean? the server exited, and veena does not know yet
---@field problem string? why the server does not run
---@field damage string? why its files cannot be used
---@field may_be_intact boolean? that need not be a fault of the disk
---@field aof_is_current boolean? the AOF holds the data that is in memory
---@field rdb_stamp string? identifies the dump.rdb of the last INFO
---@field audited table? see audit.lua
---@field headroom redis.Headroom? set while maxclients is raised for a replica
---@field lent_at number? when a new primary last asked for its position or data
---@field full_syncs integer? that the server has started for its replicas
---@field first_users table<string, redis.User>? the users with which the server was started
---@field exits integer? in quick succession
---@field wake function? calls the driver again
local Shard = {}
Shard.__index = Shard

---@class redis.Shards
---@field options table
---@field was_stopped_cleanly boolean? the previous agent left its clean-shutdown marker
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

local function position_from(saved)
  local at = { joined = saved.joined, short = saved.short, exact = false }
  for _, name in ipairs(SAVED_FIELDS) do
    at[name] = saved[name]
  end
  at.epoch, at.led, at.offset, at.peers = at.epoch or 0, at.led or 0, at.offset or 0, at.peers or {}
  at.mark = (saved.mark or {}).epoch == at.epoch and saved.mark or nil -- An agent without marks left it outdated.
  return at
end

local function aof_base_of(s)
  return (aof.measure(s.dir) or {}).base
end

-- Records that the replica is about to receive data from `source`, so it no longer counts as new. Only a source
-- with an epoch is a primary, whose writes the replica can confirm.
---@param epoch integer
---@param source table see replication.admit
function Shard:join(epoch, source)
  local base, first_copy = aof_base_of(self), self.saved.first_copy
  if not self.at.joined or first_copy and first_copy.old_base == base then
    first_copy = { old_base = base, at = source.epoch and { epoch = source.epoch, led = 0, joined = epoch,
      offset = source.start + (source.shift or 0), single = source.single, history = source.history } }
  end
  local at = self.at
  at.joined, self.scanned = math.max(at.joined or 0, source.epoch and epoch or 0), nil
  at.exact, at.resumed = at.exact and not at.resumed, nil
  self:save{ joined = at.joined, is_final = false, found = false, first_copy = first_copy }
end

-- The position for a recovery, which deletes only logs whose origin it knows. A replica that stopped before its first
-- checkpoint is empty if Redis has not replaced its AOF, and otherwise has the start of the epoch that it copied.
---@return redis.Position
function Shard:stored_position()
  local first_copy = self.saved.first_copy
  if not first_copy or self.at.epoch > 0 or self.at.short then
    return self.at
  end
  return first_copy.old_base == aof_base_of(self) and position_from{} or first_copy.at or self.at
end

-- Releases 0.2.0 and 0.3.0 wrote no marks. Their checkpoints have the size of the AOF instead.
local function is_aof_short(saved, files)
  return saved.aof and files and files.base == saved.aof.base and files.size < saved.aof.size or nil
end

-- Takes the position from the disk.
function Shard:reset()
  local saved, files = shard.read_saved(self.key), aof.measure(self.dir)
  self.saved = uv.fs_stat(self.dir .. "/appendonlydir") and saved or { port = saved.port }
  self.port, self.at = saved.port, position_from(self.saved)
  self.scanned = nil
  self.at.short = self.at.short or is_aof_short(self.saved, files)
  if self.at.joined and not files then
    self.at = position_from{ joined = self.at.joined, short = true }
  elseif self.saved.stopped and shard.was_stopped_cleanly and not self.at.short and
    (uv.fs_stat(self.dir .. "/dump.rdb") or {}).size == self.saved.stopped.rdb_size then
    self.at = position_from(self.saved.stopped)
    self.at.exact, self.at.resumed = true, true
  end
end

---@param key string
---@return redis.Shard
function shard.get(key)
  if not shard.all[key] then
    local s = setmetatable({ key = key, dir = shard.options.dir .. "/shards/" .. key, lock = loop.mutex(),
      promoted = loop.signal(), promised = 0, links = {}, followers = {}, info = {} }, Shard)
    s:reset()
    shard.all[key] = s
  end
  return shard.all[key]
end

-- Writes state.json with these fields changed; false removes one.
---@param changes table
function Shard:save(changes)
  local saved = {}
  for _, fields in ipairs{ self.saved, changes } do
    for name, value in pairs(fields) do
      saved[name] = value or nil
    end
  end
  storage.write(self.dir .. "/state.json", json.encode(saved))
  self.saved = saved
end

local function fields_of(at)
  local fields = { joined = at.joined, short = at.short or false, first_copy = false, aof = false, found = false }
  for _, name in ipairs(SAVED_FIELDS) do
    fields[name] = at[name] or false
  end
  fields.peers = {} -- A primary changes its own table.
  for id, addr in pairs(at.peers) do
    fields.peers[id] = addr
  end
  return fields
end

local function includes(set, subset)
  for id in pairs(subset) do
    if not set[id] then
      return false
    end
  end
  return true
end

-- Saves the position, unless the AOF is outdated.
---@param at_once boolean? even if little has changed
---@return boolean saved
function Shard:checkpoint(at_once)
  local at, saved = self.at, self.saved
  local is_new = saved.epoch ~= at.epoch or saved.led ~= at.led or saved.is_final ~= at.is_final or saved.short or
    not includes(saved.peers or {}, at.peers)
  if not (at.exact and self.aof_is_current and
    (at_once or is_new or at.offset ~= saved.offset and loop.now() >= (self.checkpoint_at or 0))) then
    return false
  end
  self.checkpoint_at = loop.now() + CHECKPOINT_S
  local changes = fields_of(at)
  changes.base, changes.found = aof_base_of(self), self.scanned or false
  self:save(changes)
  return true
end

-- The data is no longer known to be any part of the shard's history, so every other replica is preferred.
function Shard:disown()
  self.at, self.linked_at = position_from{ joined = self.at.joined, short = true }, nil
  self:save(fields_of(self.at))
end

---- The process

-- What Redis logs when it cannot load its files. Only the first list shows that the disk has failed. Redis 7.0 also
-- calls a newer format an unrecoverable error.
local CORRUPT = { "Bad file format", "Unexpected end of file", "Short read", "Internal error in RDB", "AOF manifest" }
local UNLOADABLE = { "Unknown command", "Unrecoverable error reading", "RDB file", "AOF base", "append log file",
  "RDB preamble" }

local function mentions(output, phrases)
  for _, words in ipairs(phrases) do
    if output:find(words, 1, true) then
      return true
    end
  end
  return false
end

local function on_exit(s, server, started)
  local was_ready, from_rdb = s.ready, s.expected
  s.process, s.ready, s.stream, s.import, s.expected, s.audited, s.stuck_s = nil, nil, nil, nil, nil, nil, nil
  s.followers, s.info, s.aof_is_current, s.crashed = {}, {}, nil, s.crashed or was_ready or from_rdb ~= nil
  s.gate, s.held_until, s.disconnect_at, s.is_paused = nil, nil, nil, nil
  s.linked_at, s.serves_reads, s.headroom = nil, nil, nil
  s.redis:close()
  s.mark_client:close()
  s.exits = loop.now() - started > STABLE_S and 1 or (s.exits or 0) + 1
  s.restart_at = loop.now() + math.min(RESTART_MAX_S, RESTART_S * 2 ^ math.min(s.exits - 1, 16))
  local exit = ("redis-server exited with %s: %s (%s)"):format(server.ended, server.reason or server:last_words(),
    server.log)
  member.log("%s: %s", s.key, exit)
  s.problem = server.reason or exit
  local output = not (was_ready or from_rdb or server.reason) and server:output() or ""
  local is_corrupt = mentions(output, CORRUPT) and not output:find("module data", 1, true)
  s.may_be_intact = not is_corrupt and (server.reason == SKIPS or mentions(output, UNLOADABLE))
  s.damage = (is_corrupt or s.may_be_intact) and s.problem or nil
  if not pcall(s.reset, s) then
    s.at = position_from(s.saved)
  end
  return s.wake and s.wake()
end

-- Ends the process. The driver then resigns, and starts it again.
---@param reason string
function Shard:kill(reason)
  if self.process and not self.process.reason then
    member.log("%s: killing redis-server: %s", self.key, reason)
    self.process.reason, self.at.exact, self.stream = reason, false, nil
    self.process:signal("sigkill")
  end
end

local function modified(path)
  local stat = uv.fs_stat(path)
  return stat and stat.mtime.sec + stat.mtime.nsec / 1e9 or 0
end

-- Redis would start empty beside a dump.rdb, and a synchronisation would overwrite files that someone put here.
local function check_foreign_files(s)
  local rdb, files = s.dir .. "/dump.rdb", aof.measure(s.dir)
  local found = not s.saved.joined and (modified(rdb) > 0 and rdb or files and not s.saved.port and "an AOF")
  if found then
    s.damage = ("%s is not this shard's data; remove it from %s, and load it with shards.lua"):format(
      found == rdb and "dump.rdb" or found, s.dir)
    error(s.damage, 0)
  elseif s.saved.joined and not files and aof.find_file(s.dir, "%.aof$") then
    s.damage = ("the AOF in %s has no manifest, so Redis would start empty"):format(s.dir)
    error(s.damage, 0)
  elseif modified(rdb) > math.max(modified(s.dir .. "/state.json"), modified(files and files.logs[#files.logs] or ""))
  then
    member.log("%s: dump.rdb is newer than the AOF, which Redis loads instead; keeping it as unused.rdb", s.key)
    assert(os.rename(rdb, s.dir .. "/unused.rdb"))
  end
end

-- A server that was killed during a synchronisation or a rewrite leaves a file as large as its data.
local function remove_temporary_files(s)
  for _, name in ipairs(uv.fs_stat(s.dir) and storage.list(s.dir) or {}) do
    if name:find("^temp%-[%d.]+%.rdb$") or name:find("^temp%-rewriteaof%-[bg%d-]+%.aof$") then
      os.remove(s.dir .. "/" .. name)
    end
  end
end

-- A restarted server can rewrite its AOF at once, so that is read first. The result is saved until the data changes.
local function inspect_files(s)
  local at, saved = s.at, s.saved.found
  saved = saved and saved.sequence and (at.exact or saved.base ~= aof_base_of(s)) and saved or nil
  s.scanned = at.joined and not (at.exact and saved or at.single) and marks.scan(s) or saved
  if at.short or s.scanned and marks.is_lost(s, s.scanned) or not at.joined and shard.read_saved(s.key).joined then
    member.log("%s: the AOF has lost data that it had", s.key)
  end
  if at.short and at.epoch == 0 then
    s:disown()
  end
end

local function launch(s)
  local options, taken = shard.options, {}
  s:reset()
  check_foreign_files(s)
  remove_temporary_files(s)
  uv.fs_mkdir(s.dir, tonumber("700", 8))
  inspect_files(s)
  for _, other in pairs(shard.all) do
    taken[other ~= s and other.port or 0] = true
  end
  s.port = process.choose_port(options, s.port, taken)
  -- The shutdown's RDB is outdated by the first write, so it is used only once.
  local expected = s.at.exact and s.saved.stopped or nil
  -- With another name for the AOF, Redis would start empty. With fewer databases, it would merge some.
  s:save{ port = s.port, stopped = false, short = s.at.short, found = s.scanned or false,
    databases = math.max(s.saved.databases or 0, options.databases) }
  local users = access.users
  local settings = config.render(options, { dir = assert(uv.fs_realpath(s.dir)), port = s.port, password = net.password,
    from_rdb = expected ~= nil, aof_name = (aof.measure(s.dir) or {}).name, databases = s.saved.databases,
    holds_rewrites = true, users = users })
  local started, server = loop.now(), nil
  server = process.start(options.redis_server, s.dir, settings, function() on_exit(s, server, started) end)
  -- No timeout: a command that was given up could still run later, out of order.
  s.process, s.expected, s.stuck_s, s.first_users = server, expected, 0, users
  s.redis = access.own_client(options.bind .. ":" .. s.port)
  s.mark_client = access.own_client(s.redis.addr)
  storage.write(s.dir .. "/pid", tostring(server.pid), true) -- for the watchdog
end

-- A rewrite would make an incomplete load permanent, so the server starts none until its data has passed this check.
local function check_loaded(s)
  local server, expected = s.process, s.expected
  local ok, info = pcall(server.probe, server, s.redis.addr)
  if s.process ~= server or server.reason or not info then
    return
  elseif not ok then
    return s:kill(info)
  end
  s.info, s.stuck_s = info, nil
  if info.loading == "0" then
    info = s:refresh()
    if expected and info.master_replid .. ":" .. info.offset ~= expected.replication then
      return s:kill("dump.rdb is not the one of the last shutdown")
    elseif info.unexpected_error_replies ~= "0" then
      -- Redis skips such commands and carries on. Some versions apply the ACL of the user default to transactions.
      return s:kill(SKIPS)
    end
    s:call{ "CONFIG", "SET", "auto-aof-rewrite-percentage", shard.options.rewrite_percentage }
    s.ready, s.expected, s.problem, s.damage = true, nil, nil, nil
  end
end

-- Starts the server, without waiting for it. Raises while the last attempt's failure stands.
---@return boolean ready
function Shard:start()
  if not self.process and loop.now() >= (self.restart_at or 0) then
    launch(self)
  end
  if self.process and not self.ready then
    check_loaded(self)
  end
  if not self.ready and (self.damage or self.problem and self.exits > 1) then
    error(self.damage or self.problem, 0)
  end
  return self.ready == true
end

-- Ends the server with an RDB, from which its next start can continue the replication stream. The AOF cannot do that.
---@return any
function Shard:stop()
  local server, at = self.process, self.at
  if not server then
    return
  end
  local ok, info = pcall(self.refresh, self)
  local can_resume = ok and self.ready and at.exact and not at.single and not self.stream and info.role == "slave" and
    info.loading == "0"
  if not (self.ready and ok) then
    return server:kill("the agent is stopping")
  end
  local found = can_resume and (self.scanned or self.aof_is_current and marks.scan(self))
  self.is_stopping = true
  pcall(self.redis.call, self.redis, { "SHUTDOWN", can_resume and "SAVE" or "NOSAVE", "NOW", "FORCE" })
  for _ = 1, 500 do
    if server.ended then
      break
    end
    loop.sleep(0.01)
  end
  server:kill("it has not shut down in time")
  assert(server.ended == "status 0", ("redis-server did not stop cleanly; see %s"):format(server.log))
  local rdb = can_resume and uv.fs_stat(self.dir .. "/dump.rdb")
  if rdb then
    local stopped = fields_of(at)
    stopped.replication, stopped.rdb_size = info.master_replid .. ":" .. info.offset, rdb.size
    self:save{ stopped = stopped, found = found or false }
  end
end

---- What Redis reports

---@param ... table commands
---@return any reply to the last one
function Shard:call(...)
  local server = self.process or error(self.problem or "redis-server is not running", 0)
  self.stuck_s = self.stuck_s or 0
  local ok, reply = pcall(self.redis.call, self.redis, ...)
  if self.process ~= server or server.reason then
    error(server.reason or self.problem, 0)
  elseif ok or reply:find(": LOADING") or reply:find(": MISCONF") then
    self.stuck_s = nil
  end
  if not ok then
    error(reply, 0)
  end
  return reply
end

-- An administrator has run REPLICAOF or FAILOVER.
local function give_up(s, stream, info)
  local reason = "its replication was changed by hand"
  if stream.replid and info.master_replid ~= stream.replid and info.master_replid2 ~= stream.replid or
    info.role == "slave" and info.master_port ~= "0" then
    pcall(s.disown, s)
  end
  s:kill(reason)
  error(reason, 0)
end

local function observe_primary(s, stream, info)
  if info.role ~= "master" or stream.replid and info.master_replid ~= stream.replid then
    give_up(s, stream, info)
  end
  -- The first replica makes Redis create its backlog, with a new id.
  stream.replid, s.at.offset = info.repl_backlog_active == "1" and info.master_replid or nil, info.offset + stream.shift
  s.linked_at = loop.now()
end

local function observe_replica(s, stream, info)
  if info.role ~= "slave" or stream.is_set and (info.master_port ~= tostring(stream.port) or
    info.master_host ~= stream.host) then
    give_up(s, stream, info)
  end
  -- The link may have come and gone since the last call. A replica enters the primary's epoch only when it has
  -- everything from before that epoch.
  stream.synced = info.offset >= stream.start and
    (info.master_link_status == "up" or info.master_replid .. info.offset ~= stream.before or stream.synced)
  stream.replid = stream.synced and info.master_replid or nil
  if stream.synced and stream.epoch then
    local mark = stream.mark and info.offset >= stream.mark_end and stream.mark or
      s.at.epoch == stream.epoch and s.at.mark or nil
    s.at = { epoch = stream.epoch, joined = s.at.joined, led = 0, offset = info.offset + (stream.shift or 0),
      peers = stream.peers, exact = true, single = stream.single, history = stream.history, mark = mark,
      is_final = stream.is_final }
    s.linked_at = info.master_link_status == "up" and loop.now() or s.linked_at
  end
end

local function rdb_stamp_of(s)
  local stat = uv.fs_stat(s.dir .. "/dump.rdb")
  return stat and ("%d %d %d"):format(stat.ino, stat.mtime.sec, stat.mtime.nsec)
end

-- Returns INFO, and the dump.rdb that the server had at that moment. A synchronisation can replace it at any time.
local function read_info(s, ...)
  local commands, stamp = { ... }, rdb_stamp_of(s)
  commands[#commands + 1] = { "INFO", "replication", "persistence", "memory", "clients", "stats", "errorstats" }
  local info = resp.info(s:call(table.unpack(commands)))
  if rdb_stamp_of(s) ~= stamp then
    return read_info(s)
  end
  return info, stamp
end

-- Redis empties itself before it loads a primary's RDB. If that fails, it keeps reporting its old offset.
local function has_lost_its_data(s, info, previous, rdb_stamp)
  return info.master_link_status == "down" and (tonumber(info.slave_repl_offset) or 0) <= 1 and
    (info.offset > 1 or info.master_replid == previous.master_replid) and rdb_stamp ~= s.rdb_stamp
end

-- After a full synchronisation, Redis appends to a temporary file until a rewrite has replaced the outdated ones.
-- A rewrite is known to be an ordinary one once it has been seen twice without such a file.
local function is_aof_current(s, info)
  local seen = s.plain_rewrite
  s.plain_rewrite = info.aof_rewrite_in_progress == "1" and not aof.find_file(s.dir, "^temp%-.*%.incr$") and
    info.aof_rewrites
  return info.aof_enabled == "1" and info.aof_rewrite_scheduled == "0" and
    (info.aof_rewrite_in_progress == "0" or s.plain_rewrite and s.plain_rewrite == seen)
end

-- Runs the commands, and then updates `info` and the position.
---@param ... table
---@return table info
function Shard:refresh(...)
  local info, rdb_stamp = read_info(self, ...)
  local previous, stream = self.info, self.stream
  info.offset, self.info = assert(math.tointeger(info.master_repl_offset), "INFO has no offset"), info
  self.aof_is_current = info.loading == "0" and is_aof_current(self, info)
  if info.loading ~= "0" then
    return info
  elseif self.ready and has_lost_its_data(self, info, previous, rdb_stamp) then
    local reason = "cannot load the primary's data, perhaps from a newer Redis: " .. self.process:last_words()
    self:kill(reason)
    error(reason, 0)
  elseif stream then
    (stream.leads and observe_primary or observe_replica)(self, stream, info)
  end
  self.rdb_stamp = rdb_stamp
  return info
end

-- A text that changes while the server loads, receives or rewrites data.
---@return string
function Shard:activity()
  local info = self.info
  return ("%s %s %s"):format(info.loading_loaded_bytes, info.master_sync_read_bytes, info.aof_current_rewrite_time_sec)
end

---- The files

-- Moves unusable data to `damaged`, where it replaces the previous such data. The server must not be running.
function Shard:set_aside()
  local aside = self.dir .. "/damaged"
  member.log("%s: moving the data to %s and copying the shard: %s", self.key, aside, self.damage)
  assert(loop.execute{ "rm", "-rf", "--", aside } and uv.fs_mkdir(aside, tonumber("700", 8)))
  self:disown()
  for _, name in ipairs{ "dump.rdb", "appendonlydir" } do
    assert(not uv.fs_stat(self.dir .. "/" .. name) or os.rename(self.dir .. "/" .. name, aside .. "/" .. name))
  end
  self.damage, self.problem, self.restart_at, self.crashed = nil, "its data was set aside", nil, true
  self.exits = 0
end

-- The rename comes first, so that a crash cannot leave half a replica.
function Shard:delete()
  local trash = shard.options.dir .. "/deleted"
  if self.process then
    self.process:kill("the replica is deleted")
  end
  assert(loop.execute{ "rm", "-rf", "--", trash })
  assert(os.rename(self.dir, trash))
  self:reset()
  self.crashed, self.damage, self.problem, self.exits, self.restart_at = nil, nil, nil, nil, nil
  for _, link in pairs(self.links) do
    link:close()
  end
  if not loop.execute{ "rm", "-rf", "--", trash } then
    member.log("cannot remove %s", trash)
  end
end

return shard
