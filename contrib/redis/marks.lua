-- The position that is part of a shard's data. The primary's agent writes a numbered mark on each tick after which the
-- stream has advanced, and clients increment the counter beside it. Each AOF also has the writes since its last mark.

local aof = require "aof"
local loop = require "veena.member.loop"
local resp = require "resp"

local MARK, COUNTER = "__veena__:mark", "__veena__"
local COUNTER_START = 1000000000 -- A lower value shows that the key was deleted, and a client has created it again.
-- If SWAPDB has moved the keys to another database, they are deleted, or the next one would bring an old mark back.
local SCRIPT = [[#!lua flags=allow-oom
for db = 1, redis.pcall('EXISTS', KEYS[1]) == 0 and ARGV[3] - 1 or 0 do
  redis.call('SELECT', db)
  if redis.call('EXISTS', KEYS[1]) == 1 then redis.pcall('DEL', KEYS[1], KEYS[2]) end
end
redis.call('SELECT', 0)
return redis.call('MSET', KEYS[1], ARGV[1], KEYS[2], ARGV[2])]]
local SCAN_BYTES = { 64 << 10, 2 << 20, 64 << 20 }

---@class redis.Mark
---@field epoch integer
---@field sequence integer
---@field offset integer the stream had reached this when the mark was written

---@class redis.Found the last mark in a replica's data
---@field epoch integer
---@field sequence integer
---@field counter integer? unless the key has been deleted since
---@field writes integer? since the mark, unless the AOF has been rewritten since
---@field base string? the base file of the AOF in which they were counted

-- `command` writes the marks: EVAL, MSET or none, depending on which the operator has renamed.
local marks = { MARK = MARK, COUNTER = COUNTER, command = "EVAL" }

-- The value names the shard, because backups carry it to other shards.
local function format(key, epoch, sequence)
  return ("%s %016x %016x"):format(key, epoch, sequence)
end

local function parse(key, value)
  local name, epoch, sequence = (value or ""):match("^(%S+) (%x+) (%x+)$")
  return name == key and { epoch = tonumber(epoch, 16), sequence = tonumber(sequence, 16) } or nil
end

local function is_before(a, b)
  return b ~= nil and (a.epoch < b.epoch or a.epoch == b.epoch and a.sequence < b.sequence)
end

-- The commands that write and read a mark, by name.
---@param value string
---@param databases integer?
---@return table<string, table>
function marks.commands(value, databases)
  return { EVAL = { "EVAL", SCRIPT, 2, MARK, COUNTER, value, COUNTER_START, databases },
    MSET = { "MSET", MARK, value, COUNTER, COUNTER_START }, MGET = { "MGET", MARK, COUNTER } }
end

-- Returns the command that writes the next mark, and that mark. Only a script can write to a server that is full.
---@param s redis.Shard
---@param epoch integer
---@return table? command nil if the operator has made marks impossible
---@return redis.Mark? mark
function marks.next(s, epoch)
  if not marks.command then
    return nil
  end
  s.sequence = math.max(s.sequence or 0, s.at.mark and s.at.mark.sequence or 0) + 1
  return marks.commands(format(s.key, epoch, s.sequence), s.saved.databases)[marks.command],
    { epoch = epoch, sequence = s.sequence, offset = s.at.offset }
end

local function write_mark(s, stream, client)
  client:call{ "PING" } -- A seal can close only a connection that is open.
  local command, mark = marks.next(s, s.at.epoch)
  if command and s.stream == stream and s.gate == "open" then
    local info = resp.info(client:call(command, { "INFO", "replication" }))
    if s.stream == stream then
      s.at.mark, stream.mark_end = mark, math.tointeger(info.master_repl_offset)
    end
  end
end

-- Call on each tick of a writable primary. The mark has a connection of its own, because CLIENT PAUSE blocks it.
-- After a failure, the next tick tries again.
---@param s redis.Shard
function marks.advance(s)
  local stream = s.stream
  if stream and not s.at.single and not stream.is_marking and s.info.offset ~= stream.mark_end then
    stream.is_marking = true
    loop.spawn(function()
      pcall(write_mark, s, stream, s.mark_client)
      stream.is_marking = false
    end)
  end
end

-- Finds the last mark in the AOF, which neither FLUSHALL nor eviction removes.
---@param s redis.Shard
---@return redis.Found?
function marks.scan(s)
  local head = resp.command(marks.commands(format(s.key, 0, 0)).MSET):match("^(.- )")
  local base = (aof.measure(s.dir) or {}).base
  for _, size in ipairs(SCAN_BYTES) do
    local bytes = aof.tail(s.dir, size)
    local start, writes = aof.find_last(bytes, head, loop.pause)
    local found = start and parse(s.key, s.key .. bytes:match(" [^\r]*", start + #head - 1))
    if found then
      found.writes, found.base = writes, base
    end
    if found or #bytes < size then
      return found
    end
  end
end

-- The last mark of a sealed replica whose server is ready.
---@param s redis.Shard
---@param values (string|false)[] of the two keys
---@return redis.Found?
function marks.find(s, values)
  local stored, logged = parse(s.key, values[1]), s.scanned or s.aof_is_current and marks.scan(s) or nil
  if logged and is_before(logged, stored) then
    logged = nil -- Without `appendfsync always`, the AOF can lag behind the data.
  end
  local found, counter = logged or stored, math.tointeger(tonumber(values[2] or ""))
  s.scanned = not s.stream and logged or nil
  local is_counted = stored and not is_before(stored, found) and counter and counter >= COUNTER_START
  return found and
    { epoch = found.epoch, sequence = found.sequence, writes = found.writes, counter = is_counted and counter or nil }
end

-- Whether the replica has lost the mark that its checkpoint records. Only a rewrite can remove all marks from an AOF,
-- and a primary's agent would have written another before its next checkpoint.
---@param s redis.Shard
---@param found redis.Found?
---@return boolean?
function marks.is_lost(s, found)
  local mark = s.at.mark
  if mark and not found then
    return s.at.led > 0 and (aof.measure(s.dir) or {}).base == s.saved.base
  end
  return found and is_before(found, mark)
end

return marks
