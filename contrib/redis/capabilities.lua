-- What decides whether a server can load an RDB file: its modules, its databases and its RDB version.

local capabilities = {}

---@class redis.Capabilities
---@field databases integer
---@field modules table<string, string[]>? the arguments of `loadmodule`, by the module's name; nil if unknown
---@field rdb_version integer?

-- The operator may have renamed MODULE or FUNCTION.
local function call_optional(server, command)
  local ok, reply = pcall(server.call, server, command)
  if not ok and not reply:find("ERR unknown command") then
    error(reply, 0)
  end
  return ok and reply or nil
end

---@param server redis.Client|redis.Shard a primary
---@return redis.Capabilities
function capabilities.read(server)
  local list, modules = call_optional(server, { "MODULE", "LIST" }), {}
  for _, reply in ipairs(list or {}) do
    local fields = {}
    for i = 1, #reply, 2 do
      fields[reply[i]] = reply[i + 1]
    end
    if fields.path:find("/") then -- The others are part of the program.
      modules[fields.name] = { fields.path, table.unpack(fields.args) }
    end
  end
  -- A dump ends with two bytes of version and eight of checksum, even if there are no functions.
  local dump = call_optional(server, { "FUNCTION", "DUMP" })
  return { modules = list and modules, rdb_version = dump and ("<I2"):unpack(dump, #dump - 9),
    databases = assert(math.tointeger(server:call{ "CONFIG", "GET", "databases" }[2])) }
end

-- Returns why the shard could not copy the local server, or nil.
---@param own redis.Capabilities
---@param shard redis.Capabilities
---@return string?
function capabilities.find_mismatch(own, shard)
  if own.rdb_version and shard.rdb_version and own.rdb_version > shard.rdb_version then
    return "the local Redis writes a newer format than the shard reads; name the shard's version with --redis-server"
  end
  for name in pairs(own.modules or {}) do
    if shard.modules and not shard.modules[name] then
      return ("the shard lacks the module %s, which --redis-config loads"):format(name)
    end
  end
end

return capabilities
