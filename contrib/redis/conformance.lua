-- The Redis driver's adapter: veena conformance contrib/redis/conformance.lua
--
-- A partition's log is the list `log`. Each append also increments a counter and repeats a batch of commands, and is
-- retried if it is not confirmed. Odd partitions use database 3, and the topic `varying` confirms with WAIT alone.
--
-- REDIS_SERVER names another program, such as valkey-server. REDIS_BALLAST_MB grows each shard by 1 MB per write, up to
-- that size; with 300, a round needs 5 GB of disk, which a failed round keeps. With REDIS_MISCHIEF=1, the random mode
-- also runs endless scripts, forces full resynchronisations, and fills a host's disk for some seconds. Add
-- `--patience 2m` then: a script stops a shard without replicas for a minute.

local files = require "veena.client.files"
local kit = require "veena.conformance.kit"
local uv = require "luv"

local HERE = debug.getinfo(1, "S").source:match("^@(.*/)") or "./"
local BALLAST_MB = math.tointeger(tonumber(os.getenv("REDIS_BALLAST_MB") or "")) or 0
local BALLAST = BALLAST_MB > 0 and uv.random(1 << 20)
local MISCHIEF = os.getenv("REDIS_MISCHIEF")
local FULL_DISK_S = 6 -- at most
local WAIT_MS = 700
local APPEND = [[
if redis.call('SADD', 'seen', ARGV[1]) == 0 then return end
redis.call('RPUSH', 'log', ARGV[1])
redis.call('INCR', 'count')
for i = 1, 40 do redis.call('HSET', 'catalog', 'item' .. i, 'price ' .. i .. ' EUR, in stock, ships at once') end]]
local READ = "return { redis.call('GET', 'count') or 0, redis.call('LRANGE', 'log', 0, -1) }"

local resp = dofile(HERE .. "resp.lua")

local function read_reply(c)
  local line = c:line()
  local kind, count = line:sub(1, 1), math.tointeger(tonumber(line:sub(2)))
  if kind == "-" then
    error(line:sub(2), 0)
  elseif kind == "$" and count >= 0 then
    return c:bytes(count + 2):sub(1, -3)
  end
  local items = {}
  for i = 1, kind == "*" and count or 0 do
    items[i] = read_reply(c)
  end
  return kind == "*" and items or count or line:sub(2)
end

local function shard_dir(b, p)
  return ("%s/shards/%s"):format(b.dir, p.key)
end

-- Sends the commands to the broker's own server for the partition, and returns the last reply.
---@return any
local function call(b, p, ...)
  local port = (kit.read_file(shard_dir(b, p) .. "/state.json") or ""):match('"port":(%d+)')
  local c <close> = kit.connect(b.host, math.tointeger(tonumber(port or error("the shard has no server", 0))) or 0)
  -- A port can pass to another shard.
  c:send(resp.command{ "CONFIG", "GET", "dir" })
  assert(read_reply(c)[2] == uv.fs_realpath(shard_dir(b, p)), "another server has the port")
  local commands, reply = { { "SELECT", p.partition % 2 * 3 }, ... }, nil
  for _, words in ipairs(commands) do
    c:send(resp.command(words))
  end
  for _ in ipairs(commands) do
    reply = read_reply(c)
  end
  return reply
end

local function add_ballast(b, p)
  local count = call(b, p, { "HLEN", "ballast" })
  if count < BALLAST_MB then
    call(b, p, { "HSET", "ballast", count, BALLAST })
  end
end

---@param b conformance.Broker
---@param p conformance.Partition
local function run_endless_script(b, p)
  call(b, p, { "EVAL", "redis.call('set', 'busy', 1) while true do end", 0 })
end

---@param b conformance.Broker
---@param p conformance.Partition
local function overflow_backlog(b, p)
  call(b, p, { "CLIENT", "KILL", "TYPE", "replica" }, { "SETRANGE", "overflow", 20 << 20, "x" },
    { "APPEND", "overflow", ("x"):rep(20 << 20) }, { "DEL", "overflow" })
end

-- Sets the soft limit of the agent and its descendants, any of which may end meanwhile.
local function limit_file_size(agent, limit)
  for _, pid in ipairs(agent:family()) do
    pcall(kit.run, { "prlimit", "--pid", tostring(pid), "--fsize=" .. limit .. ":" })
  end
end

-- A file size limit of 0 makes every write fail, and needs no root.
---@param b conformance.Broker
local function fill_disk(b)
  local agent = b.session and b.process or error("the agent is down, or would refuse to start", 0)
  limit_file_size(agent, 0)
  kit.sleep(math.random() * FULL_DISK_S)
  limit_file_size(agent, "unlimited")
end

-- A write past the limit must fail as on a full disk, and not end the process with SIGXFSZ.
local function ignoring_sigxfsz(b, name, program)
  local path = ("%s/%s-%s"):format(b.root, name, b.id)
  kit.write_file(path, ("#!/bin/sh\ntrap '' XFSZ\nexec %s \"$@\"\n"):format(files.quoted(program)))
  assert(uv.fs_chmod(path, tonumber("700", 8)))
  return path
end

local function damage_aofs(b, damage)
  for path in kit.run{ "find", b.dir, "-path", "*/shards/*/appendonlydir/*.incr.aof" }:gmatch("[^\n]+") do
    kit.write_file(path, damage(kit.read_file(path) or ""))
  end
end

local live_faults = MISCHIEF and
  { endless_script = run_endless_script, overflow_backlog = overflow_backlog, full_disk = fill_disk } or {}

---@param b conformance.Broker
---@param p conformance.Partition
function live_faults.evict_position(b, p)
  call(b, p, { "DEL", "__veena__" }, { "SELECT", 0 }, { "DEL", "__veena__", "__veena__:mark" })
end

-- WAIT alone promises less just after a rewrite.
---@param b conformance.Broker
---@param p conformance.Partition
function live_faults.rewrite_aof(b, p)
  call(b, p, { p.topic == "varying" and "PING" or "BGREWRITEAOF" })
end

---@type conformance.Adapter
return {
  quorum = true,

  start = function(b)
    local first = 20000 + 100 * (tonumber(b.id:match("%d+$")) or 0)
    local veena, server = b.veena, os.getenv("REDIS_SERVER") or "redis-server"
    if MISCHIEF then
      veena, server = ignoring_sigxfsz(b, "veena", veena), ignoring_sigxfsz(b, "server", server)
    end
    return { veena, "--url", b.urls, "--token-file", b.token_file, "agent", HERE .. "redis.lua", "--id", b.id,
      "--dir", b.dir, "--addr", b.addr, "--listen-port", b.port, "--keep-s", b.keep_s,
      "--ports", ("%d-%d"):format(first, first + 99), "--redis-server", server,
      b.accept_data_loss and "--accept-data-loss" or nil }
  end,

  -- A shard without replicas has only its AOF, which is flushed before each reply.
  append = function(b, p, value)
    local is_single = (kit.read_file(shard_dir(b, p) .. "/state.json") or ""):find('"single":true', 1, true)
    local wanted = is_single and 0 or 1
    local write, wait = { "EVAL", APPEND, 0, value }, { "WAIT", wanted, WAIT_MS }
    local function send() return call(b, p, write, { "INCR", "__veena__" }, wait) >= wanted end
    local is_confirmed = p.topic == "varying" and call(b, p, write, wait) >= wanted or
      p.topic ~= "varying" and (send() or send())
    if is_confirmed and BALLAST then
      pcall(add_ballast, b, p)
    end
    return is_confirmed
  end,

  read = function(b, p)
    local count, log = table.unpack(call(b, p, { "EVAL_RO", READ, 0 }))
    assert(tonumber(count) == #log, ("the counter is %s after %d appends"):format(count, #log))
    return log
  end,

  stores = function(b, p)
    return uv.fs_stat(shard_dir(b, p)) ~= nil
  end,

  faults = {
    cut_aof = function(b)
      damage_aofs(b, function(bytes) return bytes:sub(1, #bytes // 2) end)
    end,
    cut_last_writes = function(b)
      damage_aofs(b, function(bytes) return bytes:sub(1, -math.random(20000)) end)
    end,
    corrupt_aof = function(b)
      damage_aofs(b, function(bytes) return bytes .. ("\0"):rep(4096) end)
    end,
  },

  -- The agent restores the user within seconds.
  lag = function(b, p)
    call(b, p, { "CONFIG", "SET", "masteruser", "nobody" }, { "CLIENT", "KILL", "TYPE", "master" })
  end,

  live_faults = live_faults,
}
