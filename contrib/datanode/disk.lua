-- The data node's disk. Under ROOT/ID, live/ holds the partitions as KEY.log, staging/ the copies of unfinished moves,
-- acknowledged/ what a leader has confirmed to clients, and requests/ the messages from other brokers.

local json = require "veena.json"
local member = require "veena.member"
local storage = require "veena.member.storage"
local uv = require "luv"

local disk = { root = "", id = "", names_writer = true }

local written = {} ---@type table<string, integer> the number of records that this process has left in each live log
local is_damaged = {} ---@type table<string, boolean> the live logs whose file had damage

local function path(folder, name, id)
  return ("%s/%s/%s/%s"):format(disk.root, id or disk.id, folder, name)
end

local function log_path(folder, key, id)
  return path(folder, key .. ".log", id)
end

local function append(name, text)
  local file <close> = assert(io.open(name, "ab"))
  local ok, problem = file:write(text)
  if ok then
    ok, problem = file:flush()
  end
  if not ok then
    error(("cannot append to %s: %s"):format(name, problem), 0)
  end
end

local function read_log(folder, key)
  local records = {}
  for line in (storage.read(log_path(folder, key)) or ""):gmatch("([^\n]*)\n") do
    records[#records + 1] = line
  end
  return records
end

local function text_of(records, count)
  return count > 0 and table.concat(records, "\n", 1, count) .. "\n" or ""
end

local function check_records(key, log)
  if #log < (written[key] or 0) then
    return ("%s has %d of %d records"):format(log_path("live", key), #log, written[key])
  end
  for i, record in ipairs(log) do
    if tonumber(record:match("^%d+") or 0) ~= i then
      return ("line %d of %s is out of sequence"):format(i, log_path("live", key))
    end
  end
end

-- Records have no checksums, so the data node notices only those that are missing or out of sequence. A damaged file
-- that an operator has moved away counts as an empty log.
---@param key string
---@param log string[]? the live log's records, if the caller has read them
---@return string? reason
function disk.find_damage(key, log)
  local exists = disk.size(key) ~= nil
  if is_damaged[key] and not exists then
    written[key] = nil
  end
  local reason = check_records(key, log or read_log("live", key))
  is_damaged[key] = reason and exists or nil
  return reason
end

-- An operator may delete a log that is no longer assigned.
---@param key string
function disk.release(key)
  written[key] = nil
end

function disk.open()
  for _, folder in ipairs{ "live", "staging", "requests", "acknowledged" } do
    assert(uv.fs_stat(path(folder, "")) or uv.fs_mkdir(path(folder, ""), tonumber("777", 8)))
  end
end

function disk.flush()
  for _, name in ipairs(storage.list(path("live", ""))) do
    storage.sync(path("live", name))
  end
  storage.sync(path("live", ""))
end

-- The leader epoch. A single owner's records have epoch 0.
function disk.epoch_of(record)
  return record and math.tointeger(tonumber(record:match("^%d+ %S+ %d+ (%d+)") or 0)) or 0
end

-- Returns the highest epoch, the number of records and the history. A record without a stamp starts the history over.
local function position_of(log)
  local highest, history = 0, { epochs = {} }
  for i, record in ipairs(log) do
    local writer, mark, stamp = record:match("^%d+ (%S+) %d+ (@?)(%d+)")
    local epoch, last = math.tointeger(tonumber(stamp or 0)) or 0, history.epochs[#history.epochs]
    if epoch == 0 or epoch < highest then
      history.epochs = {}
    elseif not last or epoch > last.epoch then
      table.insert(history.epochs, { epoch = epoch, start = i - 1, writer = disk.names_writer and writer or nil })
    end
    highest, history.unreplicated = math.max(highest, epoch), mark ~= ""
  end
  return highest, #log, history
end

-- The response to a move's completion may have been lost, so a staged copy counts unless the live log is newer.
local function newest_log(key)
  local live, staged = read_log("live", key), read_log("staging", key)
  local damage = disk.find_damage(key, live)
  if damage then
    error(member.damaged(damage))
  elseif #staged == 0 then
    return live, false
  end
  local live_epoch, _, history = position_of(live)
  local staged_epoch, _, staged_history = position_of(staged)
  local by_epoch = live_epoch ~= staged_epoch and #history.epochs > 0 and #staged_history.epochs > 0
  local is_staged = by_epoch and staged_epoch > live_epoch or not by_epoch and #staged >= #live and
    (staged_epoch >= live_epoch or disk.epoch_of(live[#live]) == 0)
  return is_staged and staged or live, is_staged
end

function disk.size(key, folder)
  return (uv.fs_stat(log_path(folder or "live", key)) or {}).size
end

-- Returns the records. It creates the file, and removes a half-written last record.
function disk.open_log(key)
  local log, is_staged = newest_log(key)
  if is_staged then
    disk.install(key)
  end
  if disk.size(key) ~= #text_of(log, #log) then
    disk.truncate(key, log, #log)
  end
  written[key] = #log
  return log
end

-- A full disk can take a part of the records. If that cannot be undone, the process must start over.
function disk.append(key, log, records)
  local name, size = log_path("live", key), disk.size(key)
  local ok, problem = pcall(append, name, text_of(records, #records))
  if not ok and pcall(storage.truncate, name, size) then
    error(problem, 0)
  elseif not ok then
    io.stderr:write("datanode: cannot append to ", key, ": ", tostring(problem), "\n")
    os.exit(false)
  end
  table.move(records, 1, #records, #log + 1, log)
  written[key] = #log
end

function disk.truncate(key, log, count)
  local name, size = log_path("live", key), #text_of(log, count)
  if (disk.size(key) or 0) < size then
    error(member.damaged(name .. " has lost records"))
  end
  append(name, "") -- This creates the file.
  storage.truncate(name, size)
  table.move({}, 1, #log - count, count + 1, log)
  written[key] = count
end

local function has_records_of(log, damaged)
  for _, record in ipairs(damaged) do
    local sequence = record:match("^(%d+) ")
    if sequence and log[tonumber(sequence)] ~= record then
      return false
    end
  end
  return true
end

-- Replaces a damaged log atomically. After an election that accepted a loss, that log can have the only copy of
-- acknowledged records, and is then kept under another name.
---@param key string
---@param log string[]
function disk.replace(key, log)
  local name = log_path("live", key)
  storage.write(name .. ".repair", text_of(log, #log))
  if not has_records_of(log, read_log("live", key)) then
    local saved = ("%s.damaged-%d"):format(name, os.time())
    assert(uv.fs_link(name, saved))
    io.stderr:write("datanode: kept ", saved, ", which may have records that the leader lacks\n")
  end
  assert(os.rename(name .. ".repair", name))
  storage.sync(path("live", ""))
  written[key] = #log
end

function disk.log_end(key)
  return position_of((newest_log(key)))
end

function disk.note_acknowledged(key, count, last)
  append(log_path("acknowledged", key), ("%d: %s\n"):format(count, last))
end

-- A staged copy counts too: its move may have completed just before the cluster was lost.
function disk.list()
  local keys = {}
  for _, folder in ipairs{ "live", "staging" } do
    for _, name in ipairs(storage.list(path(folder, ""))) do
      keys[#keys + 1] = name:match("^(.+)%.log$")
    end
  end
  -- A log that has vanished must be reported as lost, not forgotten.
  for key, count in pairs(written) do
    if count > 0 and not disk.size(key) then
      table.insert(keys, key)
    end
  end
  return keys
end

function disk.delete(key)
  disk.release(key)
  os.remove(log_path("live", key))
  os.remove(log_path("live", key) .. ".repair")
  os.remove(log_path("staging", key))
end

---@param records string[]
---@return integer
function disk.bytes_of(records)
  return #text_of(records, #records)
end

-- How many of the first records fit. Unless `max_bytes` is 0, the first one always does.
---@param records string[]
---@param max_bytes integer
---@return integer
function disk.count_within(records, max_bytes)
  local left = max_bytes
  for i, record in ipairs(records) do
    left = left - #record - 1
    if left < 0 and (i > 1 or max_bytes == 0) then
      return i - 1
    end
  end
  return #records
end

-- Copies the source's log into staging.
---@param source string
---@param key string
---@param durable boolean?
---@param staged integer the bytes that this move has copied before
---@param max_bytes integer? the copy ends with the record that makes it this much longer
---@return integer? bytes of the copy; nil if the source has no log
---@return integer? backlog the bytes that it lacks
function disk.stage(source, key, durable, staged, max_bytes)
  local bytes = storage.read(log_path("live", key, source))
  if not bytes then
    return nil
  end
  local size = max_bytes and bytes:find("\n", staged + max_bytes, true) or #bytes
  storage.write(log_path("staging", key), bytes:sub(1, size), not durable)
  return size, #bytes - size
end

function disk.install(key)
  written[key] = nil
  assert(os.rename(log_path("staging", key), log_path("live", key)))
end

-- A server may own partitions before the broker beside it has started.
function disk.require_broker(id)
  if not uv.fs_stat(path("requests", "", id)) then
    error(("it waits for %s, which has no data node in %s: start one with --id %s, and --beside if it is a veenad")
      :format(id, disk.root, id), 0)
  end
end

-- A network does not fail when a disk is full, so a message that does not fit waits beside the receiver's disk.
local function overflow_path(id, name)
  return ("%s/%s+%s"):format(disk.root, id, name)
end

-- A message replaces the previous one of the same name.
function disk.send(to, name, message)
  local inbox, overflow, bytes = path("requests", name, to), overflow_path(to, name), json.encode(message)
  local ok, problem = pcall(storage.write, inbox, bytes, true)
  if ok then
    os.remove(overflow)
  elseif storage.is_full(path("requests", "", to)) and pcall(storage.write, overflow, bytes, true) then
    os.remove(inbox)
  else
    error(problem, 0)
  end
end

local function find_message(id, name)
  for _, file in ipairs{ path("requests", name, id), overflow_path(id, name) } do
    local bytes = storage.read(file)
    if bytes then
      return json.decode(bytes), file
    end
  end
end

function disk.peek(id, name)
  return (find_message(id, name))
end

function disk.receive(name)
  local message, file = find_message(disk.id, name)
  return message and file and os.remove(file) and message
end

return disk
