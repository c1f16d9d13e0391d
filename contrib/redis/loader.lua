-- A temporary Redis that loads an RDB file for shards.lua. That validates the file, and a shard can then replicate it.

local access = require "access"
local capabilities = require "capabilities"
local config = require "config"
local loop = require "veena.member.loop"
local net = require "net"
local process = require "process"
local uv = require "luv"

local TIMEOUT_S = 10
local POLL_S = 0.05
-- Whatever --redis-config says, this server must keep every key, and leave the files of other servers alone.
local OVERRIDES = [[
repl-diskless-sync yes
repl-diskless-sync-delay 0
maxmemory 0
rdbchecksum yes
save ""
loglevel warning
logfile ""
pidfile ""
unixsocket ""
]]

local loader = {}

---@class redis.Load
---@field path string the RDB file
---@field ip string the local address that the shard's primary can reach
---@field target redis.Capabilities of that primary
---@field options table of shards.lua

local function check(value, problem)
  return value or error(problem, 0)
end

local function absolute(path)
  return path and check(uv.fs_realpath(path), "cannot read " .. path)
end

-- The server gets the shard's databases and modules, so it rejects a file that the shard could not hold.
local function render(load, dir, port, password)
  local o = load.options
  local options = { bind = load.ip, host = load.ip, redis_config = absolute(o.redis_config) }
  for _, name in ipairs(net.tls and { "redis_tls_ca", "redis_tls_cert", "redis_tls_key" } or {}) do
    options[name] = absolute(check(o[name], "with TLS, this command needs --redis-tls-cert and --redis-tls-key"))
  end
  local lines = { config.render(options,
    { dir = dir, port = port, password = password, from_rdb = true, databases = load.target.databases }), OVERRIDES }
  for _, words in pairs(load.target.modules or {}) do
    if not o.redis_config and uv.fs_stat(words[1]) then
      table.insert(lines, config.line("loadmodule", words))
    end
  end
  return table.concat(lines, "\n") .. "\n"
end

-- After a failed load Redis prints a long report, whose last line does not give the cause.
local function explain_exit(server)
  local output = server:output()
  if output:find("[Ss]hort read") or output:find("Unexpected EOF") then
    return "the file is truncated or damaged"
  end
  local cause = output:match("# (FATAL[^\n]*)") or output:match("# ([^\n]*RDB[^\n]*)") or server:last_words()
  if cause:find("module") then
    return cause .. "; the shard needs that module, and --redis-config can name its path on this host"
  end
  return cause
end

local function serve(load, dir, use)
  -- The operator's settings may fix the password of the user default, and restrict that user.
  local password = load.options.redis_config and net.password or ("%x%x"):format(("i8i8"):unpack(uv.random(16)))
  local function render_for(port) return render(load, dir, port, password) end
  check(uv.fs_symlink(absolute(load.path), dir .. "/dump.rdb"))
  check(process.run_temporary(load.options.redis_server, dir, load.ip, render_for, function(server, port)
    local client <close> = access.own_client(load.ip .. ":" .. port, TIMEOUT_S)
    client.login = { password }
    repeat
      loop.sleep(POLL_S)
      if server.ended then
        error(("cannot load %s: %s"):format(load.path, explain_exit(server)), 0)
      end
      local ok, problem = pcall(client.call, client, { "REPLICAOF", "NO", "ONE" })
      check(ok or problem:find("LOADING") or problem:find("ECONN") or problem:find("closed") or server.ended, problem)
    until ok
    local mismatch = capabilities.find_mismatch(capabilities.read(client), load.target)
    check(not mismatch, ("cannot load %s: %s"):format(load.path, mismatch))
    local _, user, user_password = table.unpack(client.own_user.login)
    use{ host = load.ip, port = port, user = user, password = user_password, tls = net.tls ~= nil }
  end))
end

-- Runs the server for the duration of `use`. Raises if the shard could not take the file.
---@param load redis.Load
---@param use fun(source: table) gets the server's address and login, as an import needs them
function loader.run(load, use)
  local dir = check(uv.fs_mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-load-XXXXXX"))
  local ok, problem = pcall(serve, load, absolute(dir), use)
  loop.execute{ "rm", "-rf", "--", dir }
  check(ok, problem)
end

return loader
