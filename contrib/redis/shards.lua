-- Moves data into and out of Redis shards, and lists their servers for Prometheus. See docs/redis.md.

package.path = (debug.getinfo(1, "S").source:match("^@(.*/)") or "./") .. "?.lua;" .. package.path

local EXIT = require "veena.client.exit_codes"
local access = require "access"
local config = require "config"
local credentials = require "veena.client.credentials"
local json = require "veena.json"
local loader = require "loader"
local loop = require "veena.member.loop"
local net = require "net"
local options = require "veena.shell.options"
local resp = require "resp"
local storage = require "veena.member.storage"
local term = require "veena.term"
local uv = require "luv"

local USAGE = [[
Usage: veena run shards.lua [OPTION...] COMMAND

  import SHARD HOST:PORT   Replicate a running Redis into a shard, and then make that Redis refuse writes
  load SHARD FILE          Load an RDB file into a shard
  backup TOPIC DIR         Write each shard to DIR/TOPIC-PARTITION.rdb
  restore TOPIC DIR        Load each shard from there
  targets                  Print all Redis servers as Prometheus targets

  --agent HOST:PORT        Any agent; the default is 127.0.0.1:26379
  --redis-password-file, --redis-server, --redis-tls-ca, --redis-tls-cert, --redis-tls-key
                           As for the agent; only load and restore need a certificate
  --redis-config FILE      Settings with which load and restore read the files; by default, the shard's modules
  --replace                Discard the data that the shard has
  --from TOPIC             Restore the backup of a topic with another name
  --source-user NAME, --source-password-file FILE, --source-tls
                           How to log in to the Redis that is imported
]]

local OPTIONS = {
  { name = "agent", kind = "text" }, { name = "redis-password-file", kind = "text" },
  { name = "redis-server", kind = "text" }, { name = "redis-tls-ca", kind = "text" },
  { name = "redis-tls-cert", kind = "text" }, { name = "redis-tls-key", kind = "text" },
  { name = "replace", kind = "flag" }, { name = "source-user", kind = "text" },
  { name = "source-password-file", kind = "text" }, { name = "source-tls", kind = "flag" },
  { name = "from", kind = "text" }, { name = "redis-config", kind = "text" },
}

local TIMEOUT_S = 10
local PRIMARY_S = 30 -- for a shard to get a primary
local STALL_S = 60 -- without progress
local REPLICAS_S = 600 -- for the shard's replicas to copy what was imported
local POLL_S, RETRY_S = 0.05, 0.25

local o = {}

local function check(value, problem)
  return value or error(problem, 0)
end

-- An agent with TLS would close the connection only after the password had crossed the network in clear.
local function check_plain_agent()
  local agent <close> = net.client(o.agent, TIMEOUT_S)
  agent.login = {}
  local ok, problem = pcall(agent.call, agent, { "PING" })
  check(ok or tostring(problem):find("NOAUTH"), tostring(problem) .. "; if the agent uses TLS, pass --redis-tls-ca")
end

local function list_shards(topic)
  if not net.tls then
    check_plain_agent()
  end
  local agent <close> = net.client(o.agent, TIMEOUT_S)
  local list = json.decode(agent:call{ "VEENA", "shards", topic })
  table.sort(list, function(a, b) return a.topic < b.topic or a.topic == b.topic and a.partition < b.partition end)
  check(list[1] or not topic, ("no topic %q; `veena topics` lists them"):format(topic))
  return list, agent.connection.tcp:getsockname().ip
end

local function find_shard(name)
  for _, shard in ipairs((list_shards(check(name:match("^(.+)%-%d+$"), "a shard is named TOPIC-PARTITION")))) do
    if shard.name == name then
      return shard
    end
  end
  error(("no shard %q"):format(name), 0)
end

local function primary_of(shard)
  for _, server in ipairs(shard.servers) do
    if server.id == shard.owner then
      local client <close> = net.client(server.host .. ":" .. server.port, TIMEOUT_S)
      local ok, role = pcall(client.call, client, { "ROLE" })
      return check(ok and role[1] == "master" and server, ("the primary of %s is not ready (%s); try again"):format(
        shard.name, ok and "it is copying data" or role))
    end
  end
  error(shard.name .. " has no primary; see `veena why`, and try again", 0)
end

-- Calls `fn(shard, primary)`. A shard that is new or failing over needs a moment, and agents learn of it in any order.
local function with_primary(name, fn)
  local deadline = loop.now() + PRIMARY_S
  while true do
    local ok, problem = pcall(function()
      local shard = find_shard(name)
      fn(shard, primary_of(shard))
    end)
    if ok then
      return
    end
    check(tostring(problem):find("try again$") and loop.now() < deadline, problem)
    loop.sleep(RETRY_S)
  end
end

-- WAIT covers only what its own connection has replicated, and a message is the one such command that changes no data.
local function wait_for_replicas(shard, primary)
  local client <close> = net.client(primary.host .. ":" .. primary.port, REPLICAS_S + TIMEOUT_S)
  local count = client:call({ "PUBLISH", "__veena__", "imported" }, { "WAIT", shard.replicas - 1, REPLICAS_S * 1000 })
  check(count >= shard.replicas - 1, ("%s was imported, but only %d replicas have copied it"):format(shard.name, count))
end

-- `cut_over` is called once the shard has caught up. It returns the source's final offset, or nil to keep replicating.
local function replicate(shard, source, cut_over)
  local agent <close> = net.client(shard.agent, TIMEOUT_S)
  local request = { key = shard.key, id = "import", to = shard.owner, epoch = shard.epoch, source = source,
    replace = o.replace, token = ("%x"):format(math.random(0)) }
  local activity, active_at
  repeat
    local state = json.decode(agent:call{ "VEENA", "import", json.encode(request) })
    if state.activity .. state.offset ~= activity or state.synced then
      activity, active_at = state.activity .. state.offset, loop.now()
    end
    check(loop.now() - active_at < STALL_S, ("%s cannot replicate from the source: %s"):format(shard.name, state.log))
    request.source, request.finish_at = nil, request.finish_at or state.synced and cut_over(state) or nil
    loop.sleep(POLL_S)
  until state.finished
end

local function import_from(name, source, cut_over)
  with_primary(name, function(shard, primary)
    replicate(shard, source, cut_over)
    wait_for_replicas(shard, primary)
  end)
end

local commands = {}

-- Returns a function that tells whether the final pause may begin.
local function ask_operator()
  if not term.is_terminal("stdin") then
    return function() return true end
  end
  local entered = false
  io.stderr:write("The shard has caught up. Press Enter to stop writes on the source and finish.\n")
  uv.fs_read(0, 256, -1, function() entered = true end)
  return function() return entered end
end

-- Each Sentinel subscribes to this channel on the servers that it monitors. The source's user may lack PUBSUB.
---@param source redis.Client
---@param addr string
local function warn_of_sentinels(source, addr)
  local ok, reply = pcall(source.call, source, { "PUBSUB", "NUMSUB", "__sentinel__:hello" })
  if ok and reply[2] > 0 then
    io.stderr:write(("warning: Sentinels monitor %s; stop them, or they can promote a server whose writes the shard " ..
      "will not get\n"):format(addr))
  end
end

---@param name string?
---@param addr any
function commands.import(name, addr)
  local host, port = net.split(addr)
  local password = o.source_password_file and check(credentials.read_password(o.source_password_file))
  local source <close> = net.client(addr, TIMEOUT_S)
  source.plain, source.login = not o.source_tls, o.source_user and { o.source_user, password } or { password }
  local function read_source(...)
    local info = resp.info(source:call(...))
    check(info.role == "master", addr .. " is not a primary")
    return info
  end
  read_source{ "INFO", "replication" }
  -- Its agent would enable writes again, and its WAIT would count the importing server.
  check(not (source:call{ "CONFIG", "GET", "dir" }[2] or ""):find("/shards/[^/]+%-%x+%-%d+$"),
    addr .. " belongs to a veena shard; stop its clients, and use backup and load")
  warn_of_sentinels(source, addr)
  local before = source:call{ "CONFIG", "GET", "min-replicas-to-write" }[2]
  local is_confirmed, is_fenced
  local ok, problem = pcall(import_from, name,
    { host = host, port = port, user = o.source_user, password = password, tls = o.source_tls }, function(state)
      is_confirmed = is_confirmed or ask_operator()
      local info = read_source{ "INFO", "replication" }
      if is_confirmed() and info.master_repl_offset - state.offset < 1 << 20 then
        is_fenced = true
        info = read_source({ "CONFIG", "SET", "min-replicas-max-lag", 10 },
          { "CONFIG", "SET", "min-replicas-to-write", config.FENCED }, { "INFO", "replication" })
        check(info.master_replid == state.replid, "the shard replicates from another server than " .. addr)
        return math.tointeger(info.master_repl_offset)
      end
    end)
  if not ok and is_fenced then
    problem = ("%s\n%s refuses writes; to go back to it, run CONFIG SET min-replicas-to-write %s there"):format(problem,
      addr, before)
  end
  check(ok, problem)
  print(("%s has the data of %s, which now refuses writes"):format(name, addr))
end

-- Raises if the shard could not import now. Returns what its primary can load.
local function check_import(name, source)
  local target
  with_primary(name, function(shard)
    local agent <close> = net.client(shard.agent, TIMEOUT_S)
    local ok, reply = pcall(agent.call, agent, { "VEENA", "check_import", json.encode{ key = shard.key, id = "import",
      to = shard.owner, epoch = shard.epoch, source = source, replace = o.replace } })
    if not ok then
      error(("%s: %s"):format(name, reply:match(": ERR (.*)") or reply), 0)
    end
    target = json.decode(reply)
  end)
  return target
end

-- Calls `use(source)` while a temporary server has the file's data.
local function with_file(shard, path, use)
  local _, ip = list_shards(shard.topic)
  loader.run({ path = path, ip = ip, target = check_import(shard.name), options = o }, use)
end

local function load_shard(shard, path)
  with_file(shard, path, function(source) import_from(shard.name, source, function() return 0 end) end)
  print(("%s has the data of %s"):format(shard.name, path))
end

---@param name string?
---@param path any
function commands.load(name, path)
  load_shard(find_shard(name), path)
end

-- The topic whose files to restore. Another one's backup replaces data only if --from names it.
local function backup_name(topic, dir)
  local names = {}
  for _, file in ipairs(uv.fs_stat(dir) and storage.list(dir) or {}) do
    names[#names + 1] = file:match("^(.+)%-0%.rdb$")
  end
  return o.from or #names == 1 and not o.replace and names[1] or topic
end

---@param topic any
---@param dir any
function commands.restore(topic, dir)
  local shards, name = list_shards(topic), backup_name(topic, dir)
  local function path_of(partition) return ("%s/%s-%d.rdb"):format(dir, name, partition) end
  -- Clients choose a key's shard by the number of shards.
  for partition = 0, #shards do
    check((uv.fs_stat(path_of(partition)) ~= nil) == (partition < #shards),
      ("%s has %d shards, but %s %s"):format(topic, #shards, path_of(partition),
        partition < #shards and "is missing; --from selects another topic's files" or "exists too"))
  end
  -- Each file is loaded twice, because this host may not have the memory for all of them at once.
  for _, shard in ipairs(shards) do
    local ok, problem = pcall(with_file, shard, path_of(shard.partition), function(source)
      check_import(shard.name, source)
    end)
    check(ok, ("%s\nNo shard was changed."):format(problem))
  end
  for _, shard in ipairs(shards) do
    load_shard(shard, path_of(shard.partition))
  end
end

---@param topic any
---@param dir any
function commands.backup(topic, dir)
  local shards, paths = list_shards(topic), {}
  check(loop.execute{ "mkdir", "-p", "-m", "700", "--", dir }, "cannot create " .. dir)
  uv.os_unsetenv("REDISCLI_AUTH")
  if net.password then
    uv.os_setenv("REDISCLI_AUTH", net.password)
  end
  for _, shard in ipairs(shards) do
    local path = ("%s/%s.rdb"):format(dir, shard.name)
    with_primary(shard.name, function(_, primary)
      check(loop.execute{ (o.redis_server:gsub("%-server$", "-cli")), "-h", primary.host, "-p", tostring(primary.port),
        "--rdb", path .. ".new", table.unpack(net.tls and { "--tls", "--cacert", o.redis_tls_ca } or {}) },
        "cannot back up " .. shard.name)
    end)
    storage.sync(path .. ".new")
    table.insert(paths, path)
  end
  -- A backup that fails halfway must not replace a part of the previous one.
  for _, path in ipairs(paths) do
    check(os.rename(path .. ".new", path))
  end
  storage.sync(dir)
end

function commands.targets()
  local targets = json.array{}
  for _, shard in ipairs((list_shards())) do
    for _, server in ipairs(shard.servers) do
      local host = server.host:find(":") and "[" .. server.host .. "]" or server.host
      targets[#targets + 1] = { targets = { ("%s://%s:%d"):format(net.tls and "rediss" or "redis", host, server.port) },
        labels = { topic = shard.topic, shard = shard.name, member = server.id } }
    end
  end
  print(json.encode(targets))
end

local function main(args)
  local call, problem = options.read_verb({ options = OPTIONS, args = { "COMMAND", "[ARG...]" } }, args)
  local words = call and call.args or {}
  local command = commands[words[1]]
  if not (call and command) or #words - 1 ~= debug.getinfo(command, "u").nparams then
    io.stderr:write(problem and problem .. "\n" or "", USAGE)
    os.exit(EXIT.USAGE)
  end
  for name, value in pairs(call.options) do
    o[name:gsub("-", "_")] = value
  end
  o.agent, o.redis_server = o.agent or "127.0.0.1:26379", o.redis_server or "redis-server"
  access.load(o)
  command(table.unpack(words, 2))
end

local args = { ... }
loop.run(function()
  local ok, problem = pcall(main, args)
  if not ok then
    io.stderr:write("shards.lua: ", tostring(problem), "\n")
  end
  os.exit(ok)
end)
