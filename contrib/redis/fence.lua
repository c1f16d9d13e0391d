-- Stopping a primary's writes, from the agent or from its watchdog. A server that cannot be told is killed.

local access = require "access"
local gate = require "gate"
local loop = require "veena.member.loop"
local member = require "veena.member"
local shard = require "shard"
local storage = require "veena.member.storage"
local uv = require "luv"

local TIMEOUT_S = 2
local PATIENCE_S = 5 -- A server that hangs or runs a script takes no writes meanwhile.
local DISCONNECT_S = 1

local fence = {}

local runs = {} -- by key, of consecutive fences: { first, last, failed_s }

-- The pid may have been reused, but only the shard's server works in the shard's directory.
local function kill_by_directory(key, reason)
  local dir = uv.fs_realpath(shard.options.dir .. "/shards/" .. key)
  local pid = dir and math.tointeger(tonumber(storage.read(dir .. "/pid") or ""))
  if pid and uv.fs_readlink(("/proc/%d/cwd"):format(pid)) == dir then
    member.log("%s: killing redis-server: %s", key, reason)
    uv.kill(pid, "sigkill")
  end
end

-- The agent's own connection works even when Redis accepts no new one.
local function send_on_own_connection(s, p)
  local ok, problem = loop.await(function(done)
    loop.spawn(function() done(pcall(gate.close, s, p)) end)
  end, TIMEOUT_S)
  return ok or error(problem or "timed out", 0)
end

local function send_on_new_connection(key, run)
  pcall(access.load, shard.options)
  local addr = shard.options.bind .. ":" .. shard.read_saved(key).port
  local redis <close> = access.own_client(addr, TIMEOUT_S, "veena:watchdog")
  redis:call(gate.REFUSE, gate.UNPAUSE)
  -- If the agent stays away, make clients look for the new primary. This would also disconnect an agent that is late.
  if loop.now() - run.first >= DISCONNECT_S then
    run.first = loop.now()
    redis:call(table.unpack(gate.DISCONNECT))
  end
end

-- Raises if the server may still accept writes.
---@param p member.Name in the agent, the whole partition
function fence.run(p)
  local key = p.key
  local s, now, run = shard.all[key], loop.now(), runs[key]
  if s and not s.ready then
    return
  end
  run = run and now - run.last < DISCONNECT_S and run or { first = now }
  local ok, problem = pcall(s and send_on_own_connection or send_on_new_connection, s or key, s and p or run)
  -- Time in which this process was frozen does not count against the server.
  run.failed_s = not ok and (run.failed_s or 0) + math.min(loop.now() - (run.last or now), TIMEOUT_S) or nil
  runs[key], run.last = run, loop.now()
  if ok or problem:find("ECONNREFUSED") then
    return
  end
  local is_serving_others = problem:find("max number of clients") or problem:find(": NO%u") or problem:find("WRONGPASS")
  if is_serving_others or run.failed_s >= PATIENCE_S then
    local reason = "it cannot be fenced: " .. problem
    if s then
      s:kill(reason)
    else
      kill_by_directory(key, reason)
    end
  end
  error(problem, 0)
end

return fence
