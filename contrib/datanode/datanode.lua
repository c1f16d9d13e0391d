-- An example broker that stores partitions as files: a driver for veena.member (docs/brokers/driver.md).
--
--   veena --url http://n1:7942,http://n2:7942 run datanode.lua --id b1 --root /srv/data [--beside] [--keep-s 600]
--
-- Its one simplification is the network between brokers: they share a directory. ROOT/ID is a broker's disk, and a
-- message to another broker is a small file there. In place of a producer, the owner appends one record per tick.
--
-- A record is the line "SEQUENCE ID MILLISECONDS EPOCH SCHEMA_VERSION". One leader writes in each epoch, so two logs
-- that end in the same epoch agree up to the shorter one's end. A follower uses that to find what it must truncate.
-- A single owner writes "SEQUENCE ID MILLISECONDS @LOG_EPOCH".

local disk = require "disk"
local loop = require "veena.member.loop"
local member = require "veena.member"
local producer = require "producer"
local term = require "veena.term"
local view = require "veena.member.view"

local RECORDS_MAX = 1000 -- per fetch
local REPLY_S = 2 -- A follower that gets no reply for this long accuses its leader.

local driver = { options = { { name = "root", kind = "text" }, { name = "producer", kind = "flag" } },
  partition_stats = false, list = disk.list, close = disk.flush }

-- A leader acknowledges only what every in-sync replica has fetched, and its successor no longer fetches from it.
driver.early_handover = true
-- Followers fetch even when there is nothing to copy, and `position` works on any log.
driver.protocol_4 = true
-- Every callback does a bounded piece of work.
driver.reports_progress = true
-- `follow` and `copy` ask for no more than `p:copy_quota()`.
driver.copy_rate = true

function driver.configure(options)
  disk.root, disk.id = options.root or error("--root is required: the directory that the brokers share", 0), options.id
  options.dir, options.addr = options.root .. "/" .. options.id, options.addr or "127.0.0.1:1"
  driver.tick_s, disk.names_writer = options.producer and 0.05 or nil, not options.producer
end

-- The file ROOT/ID/requests/restart requests a controlled shutdown, as SIGTERM does.
function driver.open(node)
  disk.open()
  loop.spawn(function()
    repeat
      loop.sleep(0.1)
    until node.session and disk.receive("restart")
    node.stopping = true
  end)
end

local function log_of(p)
  p.state.log = p.state.log or disk.open_log(p.key)
  return p.state.log
end

-- Returns the number of records of this epoch or older, and the newest epoch among them.
local function ends_at(log, epoch)
  local n = #log
  while n > 0 and disk.epoch_of(log[n]) > epoch do
    n = n - 1
  end
  return n, disk.epoch_of(log[n])
end

-- Returns the records of one fetch. If it has `max_bytes`, it also returns the bytes of the records after them.
local function read_batch(log, fetch)
  local last = math.min(#log, fetch.ends + RECORDS_MAX)
  if not fetch.max_bytes then
    return table.move(log, fetch.ends + 1, last, 1, {})
  end
  local rest = table.move(log, fetch.ends + 1, #log, 1, {})
  local records = table.move(rest, 1, math.min(RECORDS_MAX, disk.count_within(rest, fetch.max_bytes)), 1, {})
  return records, disk.bytes_of(rest) - disk.bytes_of(records)
end

local function serve_fetch(p, log, id)
  local fetch = disk.receive(p.key .. "." .. id .. ".fetch")
  if not fetch or fetch.epoch ~= p.epoch then
    return
  end
  local ends, of = ends_at(log, fetch.last)
  local is_same = of == fetch.last and fetch.ends <= ends
  if fetch.record then -- Epochs alone cannot compare what a single owner wrote.
    is_same = fetch.record == log[fetch.ends]
  end
  if is_same and not fetch.is_repair then
    p:fetched(id, fetch.ends, fetch.registration)
  end
  local records, backlog = {}, nil
  if is_same then
    records, backlog = read_batch(log, fetch)
  end
  disk.send(id, p.key .. ".records", { epoch = p.epoch, for_end = fetch.ends, is_same = is_same, ends = ends, of = of,
    is_repair = fetch.is_repair, records = records, backlog = backlog })
end

function driver.lead(p)
  local log, a = log_of(p), p.assignment
  for _, replica in ipairs(a.replicas or {}) do
    serve_fetch(p, log, replica.id)
  end
  local request = a.move_id and disk.peek(disk.id, p.key .. ".freeze")
  local damage = request and disk.find_damage(p.key) -- The target would copy a damaged file as it is.
  if damage then
    p:report_damage(damage)
  elseif request and p:freeze(request.move_id) then
    request.size = disk.size(p.key)
    disk.send(disk.id, p.key .. ".frozen", request)
  end
  local values = p:may_write() and (p.node.options.producer and producer.receive(p, #log) or { disk.id })
  local began = loop.now()
  for _, value in ipairs(values or {}) do
    disk.append(p.key, log, { ("%d %s %d%s"):format(#log + 1, value, math.floor(term.now() * 1000),
      a.replicas and (" %d %d"):format(p.epoch, p.config.schema_version or 0) or
      p.log_epoch and " @" .. p.log_epoch or "") })
  end
  p:note_write(loop.now() - began)
  if not a.replicas and p:may_write() then
    producer.acknowledge(p, #log)
  end
  return #log
end

function driver.commit(p, offset)
  disk.note_acknowledged(p.key, offset, log_of(p)[offset])
  producer.acknowledge(p, offset)
end

local function send_fetch(p, log, is_repair, max_bytes)
  disk.send(p.assignment.owner_id, p.key .. "." .. disk.id .. ".fetch",
    { epoch = p.epoch, by = disk.id, registration = p.registration, ends = #log, last = disk.epoch_of(log[#log]),
      record = log[#log], is_repair = is_repair, max_bytes = max_bytes })
end

function driver.follow(p)
  disk.require_broker(p.assignment.owner_id)
  local log, reply = log_of(p), disk.receive(p.key .. ".records")
  p.state.replied = not reply and p.state.replied or loop.now()
  p:accuse(loop.now() - p.state.replied > REPLY_S and "no reply to a fetch" or nil)
  if reply and reply.epoch == p.epoch and reply.for_end == #log then
    if reply.is_same then
      disk.append(p.key, log, reply.records)
      if reply.backlog then
        p:received(disk.bytes_of(reply.records), reply.backlog)
      end
    else
      local common = math.min(reply.ends, (ends_at(log, reply.of)))
      disk.truncate(p.key, log, common < #log and common or 0) -- A leftover may differ within its last epoch.
    end
  end
  send_fetch(p, log, nil, p:copy_quota()) -- A copy that must wait asks for nothing, and so still hears from its leader.
end

-- Fetches the leader's whole log into memory. The damaged log stays until that copy is complete.
---@param p member.Partition
---@return boolean? done
function driver.repair(p)
  if p.role == "copy" then
    return true -- A move copies everything to staging/, and `install` replaces the damaged leftover.
  end
  p.state.replacement = p.state.replacement or {}
  local log, reply = p.state.replacement, disk.receive(p.key .. ".records")
  if reply and reply.is_repair and reply.epoch == p.epoch and reply.for_end == #log and reply.is_same then
    table.move(reply.records, 1, #reply.records, #log + 1, log)
    if #reply.records < RECORDS_MAX then
      disk.replace(p.key, log)
      p.state.log, p.state.replacement = log, nil
      return true
    end
  end
  send_fetch(p, log, true)
end

function driver.copy(p, final)
  local a, s = p.assignment, p.state
  disk.require_broker(a.owner_id)
  if final then
    disk.send(a.owner_id, p.key .. ".freeze", { move_id = a.move_id, by = disk.id })
  end
  local reply = disk.peek(a.owner_id, p.key .. ".frozen") or {}
  local frozen = reply.move_id == a.move_id and reply.by == disk.id
  local quota = p:copy_quota()
  if quota == 0 then
    return false, s.copied
  end
  local copied, backlog = disk.stage(a.owner_id, p.key, frozen, s.copied or 0, quota)
  if copied then
    p:received(math.max(0, copied - (s.copied or 0)), backlog)
    s.copied = copied
  end
  return backlog == 0 and (not final or frozen and reply.size == copied), copied
end

function driver.idle(p)
  if not view.names_us(p.assignment) then
    disk.release(p.key)
  end
end

function driver.install(p) disk.install(p.key) end
function driver.position(p) return disk.log_end(p.key) end
function driver.drop(p) disk.delete(p.key) end

member.run(driver, { ... })
