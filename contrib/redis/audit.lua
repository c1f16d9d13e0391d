-- Checks that a server can serve, and restores the settings and users that someone has changed.

local access = require "access"
local config = require "config"
local gate = require "gate"
local headroom = require "headroom"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local settings = require "settings"
local shard = require "shard"

local INTERVAL_S = 2
local FULL_SYNCS_MAX, SETTLED_S = 3, 10

local audit = {}

-- Deletes the replication users that belong to no follower, which also disconnects them. ACL LOAD can bring one back.
---@param s redis.Shard
function audit.remove_strangers(s)
  local known = {}
  for _, follower in pairs(s.followers) do
    known[follower.user] = true
  end
  for _, name in ipairs(s:call{ "ACL", "USERS" }) do
    if name:find("^veena%-") and not known[name] then
      s:call{ "ACL", "DELUSER", name }
    end
  end
end

local function restore_users(s, previous_users)
  local users = access.users
  local function call(command) return s:call(command) end
  s:call(s.redis.own_user.create)
  access.set_user("default", call)
  for _, follower in pairs(s.followers) do
    s:call(access.replica_command(follower.user))
  end
  audit.remove_strangers(s)
  for name, user in pairs(users) do
    -- A mistake in the file must not take every shard down.
    local ok, problem = pcall(access.set_user, name, call)
    if not ok then
      member.log("%s: cannot set the user of %s: %s", s.key, user.place, problem)
    end
  end
  for name in pairs(previous_users) do
    if name ~= "default" and not users[name] then
      s:call{ "ACL", "DELUSER", name }
    end
  end
  return users
end

-- WAIT also counts a replica that an administrator has attached, but a failover cannot use its data. The agents'
-- replicas have users of their own. A backup is listed as a replica too, but acknowledges nothing with REPLCONF.
---@param s redis.Shard
---@return string? host of one such replica
local function find_unmanaged_replica(s)
  if s.at.single or s.info.role ~= "master" then
    return nil
  end
  for line in s:call{ "CLIENT", "LIST", "TYPE", "replica" }:gmatch("[^\n]+") do
    if line:find(" cmd=replconf ") and not line:find(" user=veena%-") then
      return line:match(" addr=(%S+):%d+ ")
    end
  end
  return nil
end

local function restore(s)
  local last, version, options = s.audited or { users = s.first_users }, access.version, shard.options
  s:call(gate.reads(s),
    { "CONFIG", "SET", "appendonly", "yes", "replica-announce-ip", options.host, table.unpack(config.ENFORCED) })
  if s.stream and s.stream.is_set then
    s:call{ "CONFIG", "SET", "masteruser", s.stream.user, "masterauth", net.password or "none" }
  end
  if options.redis_tls_cert then
    s:call{ "CONFIG", "SET", "tls-replication", "yes" }
  end
  if options.redis_tls_cert and last.version and last.version ~= version then
    s:call{ "CONFIG", "SET", "tls-cert-file", options.redis_tls_cert } -- This reloads all the files.
  end
  local acl, users = table.concat(s:call{ "ACL", "LIST" }, "\n"), last.users
  if acl ~= last.acl or version ~= last.version then
    users = restore_users(s, users)
    acl = table.concat(s:call{ "ACL", "LIST" }, "\n")
  end
  local values = settings.read(s)
  s.audited = { acl = acl, users = users, version = version, due = loop.now() + INTERVAL_S,
    is_durable = settings.is_durable(values), risks = settings.find_risks(values),
    unmanaged_replica = find_unmanaged_replica(s) }
end

-- Raises with the reason if the server, as of its last INFO, cannot store writes.
---@param s redis.Shard
function audit.run(s)
  local info = s.info
  if info.loading == "0" and not s.import and loop.now() >= (s.audited and s.audited.due or 0) then
    restore(s)
  end
  gate.update(s)
  headroom.update(s)
  if info.aof_last_write_status == "err" then
    error("Redis cannot write its AOF: " .. s.process:last_words(), 0)
  elseif not s.aof_is_current and info.aof_last_bgrewrite_status == "err" then
    error("Redis cannot rewrite its AOF: " .. s.process:last_words(), 0)
  elseif info.role == "master" and info.rdb_last_bgsave_status == "err" then
    s:call{ "PING" } -- It fails if the settings make Redis refuse writes after a failed save.
  end
end

-- A follower that starts full synchronisations again and again would seem to be catching up for ever. Each of them has
-- a new connection.
---@param s redis.Shard a primary
function audit.count_full_syncs(s)
  local count = math.tointeger(s.info.sync_full)
  local clients = count ~= s.full_syncs and s:call{ "CLIENT", "LIST", "TYPE", "replica" } or ""
  for _, follower in pairs(s.followers) do
    local id = ("\n" .. clients):match("\nid=(%d+) [^\n]* user=" .. follower.user:gsub("%p", "%%%0") .. " ")
    local is_new = count ~= s.full_syncs and
      (id and id ~= follower.connection or not id and follower.has_asked)
    if is_new or not follower.is_online then
      follower.unsettled_at = loop.now()
    end
    follower.connection, follower.has_asked = id or follower.connection, false
    follower.syncs = loop.now() < (follower.unsettled_at or 0) + SETTLED_S and
      (follower.syncs or 0) + (is_new and 1 or 0) or 0
    follower.problem = follower.syncs > FULL_SYNCS_MAX and "it keeps starting full synchronisations; see the " ..
      "redis.log of both, and upgrade an older Redis or raise client-output-buffer-limit for replicas" or nil
  end
  s.full_syncs = count
end

return audit
