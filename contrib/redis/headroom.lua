-- Lets replicas connect to a server that is at maxclients. Redis reserves no connections for them, so a full client
-- pool would keep a restarted replica out of sync, and could stop the shard's writes.
--
-- The limit is raised until the replica has connected. Lowering it again closes no connection.

local loop = require "veena.member.loop"
local member = require "veena.member"

local STEP_MIN = 32 -- Waiting clients compete for the new connections.
local RECONNECT_S = 3 -- Redis tries once a second.

local headroom = {}

---@class redis.Headroom
---@field configured integer the operator's maxclients
---@field limit integer the raised one
---@field raised_at number

local function is_recent(time)
  return time ~= nil and loop.now() - time < RECONNECT_S
end

local function has_waiting_replica(s)
  for _, follower in pairs(s.followers) do
    if is_recent(follower.cut_off_at) and not follower.is_online then
      return true
    end
  end
  return false
end

-- A value that the operator has set since the limit was raised takes precedence.
local function read_configured(s)
  local limit = math.tointeger(s:call{ "CONFIG", "GET", "maxclients" }[2])
  return s.headroom and s.headroom.limit == limit and s.headroom.configured or limit
end

-- Redis refuses a value beyond its limit of open files. The replica then reports that it cannot connect.
local function raise_limit(s, connections)
  local configured = read_configured(s)
  local limit = connections + math.max(STEP_MIN, configured // 10)
  if pcall(s.call, s, { "CONFIG", "SET", "maxclients", limit }) then
    member.log("%s: raising maxclients to %d until a replica has connected", s.key, limit)
    s.headroom = { configured = configured, limit = limit, raised_at = loop.now() }
  end
end

-- Raises or restores the limit, according to the server's last INFO. The caller holds the shard's lock.
---@param s redis.Shard
function headroom.update(s)
  if has_waiting_replica(s) then
    local connections = s.info.connected_clients + s.info.connected_slaves
    if connections >= tonumber(s.info.maxclients) then
      raise_limit(s, connections)
    end
  elseif s.headroom then
    s:call{ "CONFIG", "SET", "maxclients", read_configured(s) }
    s.headroom = nil
  end
end

-- Whether a replica may not have tried to connect since the limit was last raised.
---@param s redis.Shard
---@return boolean
function headroom.was_just_raised(s)
  return s.headroom ~= nil and is_recent(s.headroom.raised_at)
end

return headroom
