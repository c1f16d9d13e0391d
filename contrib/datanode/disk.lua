-- The data node's disk: ROOT/ID/live holds partitions, ROOT/ID/staging copies of moves that are not complete,
-- ROOT/ID/acknowledged what it told clients, ROOT/ID/requests what other brokers ask. Requests are written to a name
-- of their own and renamed, so that nobody reads half of one.

local files = require "veena.files"
local json = require "veena.json"
local term = require "veena.term"

local disk = {}

local function path(root, id, folder, name)
  return ("%s/%s/%s/%s"):format(root, id, folder, name)
end

local function read(name)
  local file = io.open(name, "rb")
  if not file then
    return nil
  end
  local bytes = file:read("a")
  file:close()
  return bytes
end

-- Lua has no fsync.
local function sync(name)
  assert(os.execute("sync -- " .. files.quoted(name)))
end

local function write(name, bytes, durable)
  local file = assert(io.open(name .. ".new", "wb"))
  assert(file:write(bytes))
  assert(file:close())
  if durable then
    sync(name .. ".new")
  end
  assert(os.rename(name .. ".new", name))
end

-- Unix seconds, with a fraction.
function disk.now()
  return term.now()
end

function disk.open(root, id)
  for _, folder in ipairs{ "live", "staging", "requests", "acknowledged" } do
    assert(os.execute("mkdir -p -- " .. files.quoted(path(root, id, folder, ""))))
  end
end

-- Whether a broker of this id ever ran here: until then nobody can be asked for anything.
function disk.is_there(root, id)
  local folder = io.open(path(root, id, "requests", "."))
  return folder and folder:close() or false
end

-- Another disk under the same id is another store: veena is told which this is.
function disk.store_id(root, id)
  local name = ("%s/%s/store_id"):format(root, id)
  local known = read(name)
  if not known then
    known = ("%x"):format(math.random(0)):gsub("%-", "")
    write(name, known, true)
  end
  return known
end

-- The cluster that the data belongs to; empty for a new disk.
function disk.read_cluster(root, id)
  local name = ("%s/%s/cluster"):format(root, id)
  local bytes = read(name)
  local cluster = bytes and json.decode(bytes)
  if bytes and not (type(cluster) == "table" and type(cluster.id) == "string") then
    error(name .. ' is damaged; write {"id":"CLUSTER_ID"} to it, with the id that `veena status` shows', 0)
  end
  return cluster or {}
end

function disk.write_cluster(root, id, cluster)
  write(("%s/%s/cluster"):format(root, id), json.encode(cluster), true)
end

-- Flushes every log, and then records that the session stopped cleanly.
function disk.write_clean_stop(root, id, session)
  assert(os.execute("find " .. files.quoted(path(root, id, "live", "")) .. " -exec sync {} +"))
  write(("%s/%s/clean_stop"):format(root, id), session)
end

-- Returns the session that stopped cleanly, if any. The marker must be gone for good before the next write.
function disk.take_clean_stop(root, id)
  local name = ("%s/%s/clean_stop"):format(root, id)
  local session = read(name)
  if session then
    assert(os.remove(name))
    sync(root .. "/" .. id)
  end
  return session and #session == 16 and session:match("^%x+$") or nil
end

-- ---- partitions ----

function disk.key_of(a)
  return ("%s-%s-%d"):format(a.topic, a.topic_id, a.partition)
end

-- A single owner's records have epoch 0.
function disk.epoch_of(record)
  return record and math.tointeger(tonumber(record:match("^%d+ %S+ %d+ (%d+)") or 0)) or 0
end

function disk.size(root, id, key)
  local bytes = read(path(root, id, "live", key .. ".log"))
  return bytes and #bytes or 0
end

-- One more record: its number, who wrote it, when.
function disk.append(root, id, key)
  local name = path(root, id, "live", key .. ".log")
  local bytes = read(name) or ""
  local _, lines = bytes:gsub("\n", "\n")
  local file = assert(io.open(name, "ab"))
  assert(file:write(("%d %s %d\n"):format(lines + 1, id, math.floor(disk.now() * 1000))))
  assert(file:close())
end

local function split(bytes)
  local records = {}
  for line in (bytes or ""):gmatch("([^\n]*)\n") do
    records[#records + 1] = line
  end
  return records
end

-- Returns the records of a replicated partition. It creates the file, and removes a half-written last record.
function disk.open_log(root, id, key)
  local bytes = read(path(root, id, "live", key .. ".log"))
  local records = split(bytes)
  if disk.epoch_of(records[#records]) == 0 and disk.install(root, id, key) then
    return disk.open_log(root, id, key) -- The topic became replicated right after a move.
  end
  if not bytes or bytes:sub(-1) ~= "\n" then
    disk.write_records(root, id, key, records)
  end
  return records
end

-- The highest epoch and the number of records. A longer staged copy of a single owner's log counts in its place.
function disk.log_end(root, id, key)
  local records, epoch = split(read(path(root, id, "live", key .. ".log"))), 0
  for _, record in ipairs(records) do
    epoch = math.max(epoch, disk.epoch_of(record))
  end
  local staged = epoch == 0 and #split(read(path(root, id, "staging", key .. ".log"))) or 0
  return epoch, math.max(#records, staged)
end

function disk.append_records(root, id, key, records)
  local file = assert(io.open(path(root, id, "live", key .. ".log"), "ab"))
  assert(file:write(table.concat(records, "\n"), "\n"))
  assert(file:close())
end

function disk.write_records(root, id, key, records)
  write(path(root, id, "live", key .. ".log"), table.concat(records, "\n") .. (#records > 0 and "\n" or ""))
end

-- What a leader told its clients: that so many records are safe, and the last of them.
function disk.note_acknowledged(root, id, key, ends, record)
  local file = assert(io.open(path(root, id, "acknowledged", key .. ".log"), "ab"))
  assert(file:write(("%d: %s\n"):format(ends, record)))
  assert(file:close())
end

-- { [key] = { topic=, topic_id=, partition= } } of the files in "live" or "staging".
function disk.list(root, id, folder)
  local out = {}
  local names = assert(io.popen("ls -A -- " .. files.quoted(path(root, id, folder, ""))))
  for name in names:lines() do
    local key = name:match("^(.+)%.log$")
    local topic, topic_id, partition = (key or ""):match("^(.+)%-(%x*)%-(%d+)$")
    if topic then
      out[key] = { topic = topic, topic_id = topic_id, partition = tonumber(partition) }
    end
  end
  assert(names:close()) -- A partial list would be a false inventory.
  return out
end

function disk.delete(root, id, folder, key)
  os.remove(path(root, id, folder, key .. ".log"))
end

-- ---- moves ----

-- Copies what the source has into staging. Returns the number of bytes, or nil.
function disk.copy(root, from, to, key)
  local bytes = read(path(root, from, "live", key .. ".log"))
  if not bytes then
    return nil
  end
  write(path(root, to, "staging", key .. ".log"), bytes)
  return #bytes
end

-- Unless its move is known to have `completed`, a shorter staged copy is a leftover and must not replace the log.
function disk.install(root, id, key, completed)
  local name = path(root, id, "staging", key .. ".log")
  local staged = read(name)
  if staged and (completed or #staged >= disk.size(root, id, key)) then
    return assert(os.rename(name, path(root, id, "live", key .. ".log")))
  end
end

function disk.sync_staging(root, id, key)
  sync(path(root, id, "staging", key .. ".log"))
end

-- ---- what one broker asks another ----

-- A message to another broker takes the place of the one before under its name; it is taken once.
function disk.send(root, to, name, message)
  write(path(root, to, "requests", name), json.encode(message))
end

function disk.read_message(root, id, name)
  local at = path(root, id, "requests", name)
  local bytes = read(at)
  os.remove(at)
  return bytes and json.decode(bytes)
end

function disk.request_freeze(root, source, key, request)
  write(path(root, source, "requests", key .. ".freeze"), json.encode(request))
end

function disk.read_request(root, id, key)
  local bytes = read(path(root, id, "requests", key .. ".freeze"))
  return bytes and json.decode(bytes)
end

function disk.answer_request(root, id, key, request, size)
  write(path(root, id, "requests", key .. ".frozen"),
    json.encode{ move_id = request.move_id, by = request.by, until_s = request.until_s, size = size })
end

-- The source's answer to our request of this move, if it gave one.
function disk.read_answer(root, source, key, move_id, by)
  local bytes = read(path(root, source, "requests", key .. ".frozen"))
  local said = bytes and json.decode(bytes)
  return said and said.move_id == move_id and said.by == by and said or nil
end

return disk
