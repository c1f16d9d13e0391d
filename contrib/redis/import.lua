-- Replacing a shard's data with that of another Redis, on the agent of the primary. shards.lua drives it.
--
-- The primary replicates from the source, while its own replicas keep the old data. If the import is abandoned, the
-- primary gives up its data and one of them takes over. Once it has finished, offsets are shifted to continue after the
-- old ones, so that a replica with the new data is ahead of every replica without it.

local capabilities = require "capabilities"
local gate = require "gate"
local loop = require "veena.member.loop"
local marks = require "marks"
local member = require "veena.member"
local net = require "net"
local replication = require "replication"

local ABANDON_S = 15
local CONNECT_S = 2
local NOT_EMPTY = "the shard is not empty; use --replace to discard its data"
-- The source's Sentinels learn its replicas' addresses, and keep pointing those servers back at it for ever.
local UNREACHABLE = "veena-import.invalid"

local import = {}

local function check(condition, message)
  return condition or error(message, 0)
end

-- Whether the shard has no keys but those of its position.
local function is_empty(s)
  for db, keys in s:call{ "INFO", "keyspace" }:gmatch("\ndb(%d+):keys=(%d+)") do
    local ok, own = pcall(s.call, s, { "SELECT", db }, { "EXISTS", marks.MARK, marks.COUNTER })
    s:call{ "SELECT", 0 }
    if not ok or tonumber(keys) > own then
      return false
    end
  end
  return true
end

local function check_source(source)
  check(net.tls or not source.tls, "a source with TLS needs agents with TLS")
  local client <close> = net.client(source.host .. ":" .. source.port, CONNECT_S)
  client.plain, client.login = true, {}
  local ok, problem = pcall(client.call, client) -- Without a command, this only connects.
  check(ok, ("the shard's primary cannot connect to %s"):format(problem))
end

local function check_primary(s, p)
  local stream = s.stream
  check(p and stream and stream.leads == p.term and p:may_write(), "the shard has no writable primary; try again")
  check(not p.assignment.move_id, "the shard is moving; try again")
end

-- Raises if an import could not begin now. It changes nothing.
---@param s redis.Shard
---@param request { source: table?, replace: boolean? }
---@param p member.Partition?
---@return redis.Capabilities
function import.check(s, request, p)
  if request.source then
    check_source(request.source)
  end
  check_primary(s, p)
  check(request.replace or is_empty(s), NOT_EMPTY)
  return capabilities.read(s)
end

local function begin(s, request, p)
  check_source(request.source)
  check_primary(s, p)
  local source, stream = request.source, s.stream
  gate.hold(s)
  check(request.replace or is_empty(s), NOT_EMPTY)
  member.log("%s: importing from %s:%s", s.key, source.host, source.port)
  replication.seal(s, p.epoch)
  s.import = { token = request.token, stream = stream, at = s.at, deadline = loop.now() + ABANDON_S }
  s:disown()
  gate.detach(s)
  gate.update(s)
  s.audited.due = 0 -- The first audit after the import restores the settings, however the import ends.
  if net.tls then
    s:call{ "CONFIG", "SET", "tls-replication", source.tls and "yes" or "no" }
  end
  s:call({ "CONFIG", "SET", "masteruser", source.user or "", "masterauth", source.password or "",
    "replica-announce-ip", UNREACHABLE }, { "REPLICAOF", source.host, source.port })
end

local function finish(s)
  local at, term = s.import.at, s.import.stream.leads
  s:call{ "CONFIG", "SET", "masteruser", "", "masterauth", "" }
  local offset, mark = replication.promote(s, not at.single and at.epoch or nil)
  s.at, at.offset = at, at.offset + 1
  at.mark = mark and { epoch = mark.epoch, sequence = mark.sequence, offset = at.offset }
  s.import, s.stream = nil, { leads = term, start = offset, shift = at.offset - offset, mark_end = offset }
  s:checkpoint(true)
  member.log("%s: imported", s.key)
end

-- Starts or continues an import. With `finish_at`, it ends once the source's stream has arrived up to that offset.
---@param s redis.Shard
---@param request { token: string, source: table?, replace: boolean?, finish_at: integer? }
---@param p member.Partition?
---@return table state
function import.serve(s, request, p)
  if request.source and not s.import then
    begin(s, request, p)
  end
  check(s.import and s.import.token == request.token, s.import and "another import is running" or
    "the import was interrupted: " .. (s.problem or "the shard has a new primary"))
  s.import.deadline = loop.now() + ABANDON_S
  local info = s:refresh()
  local state = { synced = info.master_link_status == "up" and s.aof_is_current, offset = info.offset,
    replid = info.master_replid, activity = s:activity(), log = s.process:last_words() }
  if state.synced and request.finish_at and info.offset >= request.finish_at then
    finish(s)
    state.finished = true
  end
  return state
end

-- Call on each tick of the primary.
---@param s redis.Shard
function import.check_deadline(s)
  if loop.now() > s.import.deadline then
    s:kill("the import was abandoned")
  end
end

return import
