-- Becoming the primary: seal the other replicas, copy what one of them has in addition, and promote the local server.

local api = require "veena.member.api"
local gate = require "gate"
local history = require "history"
local loop = require "veena.member.loop"
local marks = require "marks"
local member = require "veena.member"
local quorum = require "quorum"
local replication = require "replication"

local POLL_S = 0.01
local RETRY_S = 0.1
local STRAGGLER_S, HANDOVER_S = 0.1, 2
local HEARD_S = 1.5 -- A primary that admitted this replica so recently is probably alive.

local takeover = {}

---@param p member.Partition
---@param id string
---@return string? address of the member's agent
function takeover.addr_of(p, id)
  return (p.node.view.members[id] or {}).addr
end

local function read_mark(s)
  local ok, values = pcall(s.call, s, gate.reads(s, true), marks.commands("").MGET)
  s:call(gate.reads(s))
  if not (ok or values:find(": ERR unknown command")) then
    error(values, 0)
  end
  return marks.find(s, ok and values or {})
end

-- The position of a sealed replica, as a new primary gets it.
---@param s redis.Shard
---@param reads boolean? search its data for the last mark, and start its server for that
---@return redis.Position
function takeover.position(s, reads)
  local at, found = { has_marks = true }, s.scanned
  if reads and s.at.joined then
    local ok, is_ready = pcall(s.start, s)
    at.is_read = ok and is_ready and s:refresh().loading == "0" or nil
    at.down, at.loading = not ok or nil, ok and not at.is_read and s:activity() or nil
    at.pid = at.is_read and s.process.pid
    local is_disowned = s.at.short and s.at.epoch == 0
    found = at.is_read and not (s.at.single or is_disowned) and read_mark(s) or nil
  end
  for name, value in pairs(s.at) do
    at[name] = value
  end
  at.down, at.damaged = at.down or not s.ready and s.problem ~= nil and s.exits > 1 or nil, s.damage and true
  at.skips = s.damage and s.may_be_intact or nil
  at.short = at.short or (found or at.is_read) and not at.exact and marks.is_lost(s, found) or nil
  -- A mark of an earlier epoch says nothing if the primary of this one wrote none.
  at.found = at.is_read and found and (at.mark or found.epoch >= at.epoch) and found or nil
  return at
end

local function is_position(at)
  for _, name in ipairs{ "epoch", "led", "offset" } do
    if math.type(at[name]) ~= "integer" then
      return false
    end
  end
  return type(at.peers) == "table"
end

-- A failed request proves nothing. Only veena can declare a broker dead, and only an operator can give up its data.
local function choose(p, replicas, round)
  local e = { self_id = p.node.id, replicas = replicas, positions = round.positions, dead = {}, lost = {},
    epoch = p.epoch, is_first = p.epoch <= 1, accepts_loss = p.config ~= nil and p.config.unclean == true }
  local is_unclean, in_repair = e.accepts_loss, p.state.in_repair or {}
  p.state.in_repair = in_repair
  for id, peer in pairs(round.asked) do
    local record, at = p.node.view.members[id], round.positions[id]
    local is_gone = not record and (peer.is_removed or is_unclean)
    local is_dead = peer.problem ~= nil and (is_gone or record and record.status == "dead")
    -- An agent that is stopped for a repair is declared dead at once, but the shard must keep waiting for it.
    in_repair[id] = at and (at.down or at.skips) or not at and in_repair[id]
    e.dead[id], e.lost[id] = is_dead and not in_repair[id], is_dead and (peer.is_removed or is_unclean)
    e.accepts_loss = e.accepts_loss or e.lost[id]
  end
  round.best, round.doubtful, round.is_final = quorum.choose(e)
  return round.best
end

-- A member without a record may also have joined after the backup that veena was restored from.
local function is_removed(id)
  local _, code, _, refusal = api.request("look up a member", "GET", "/v1/cluster/members/" .. id,
    { expected = "member_not_found" })
  return code == "member_not_found" and assert(refusal).removed
end

-- The position of an agent without marks means something else, so it counts as a failure of that agent.
local function request_seal(s, addr, request)
  local at = replication.ask(s, addr, "seal", request)
  if at and not at.has_marks then
    error("the agent is older than 0.4.0; upgrade it", 0)
  end
  return at
end

local function seal_peer(p, s, round, id)
  local peer = round.asked[id]
  local ok, reply = pcall(request_seal, s, peer.addr, { epoch = round.epoch, to = id, read = round.reads })
  if ok and reply and is_position(reply) then
    round.positions[id] = reply
  else
    peer.is_removed = not p.node.view.members[id] and is_removed(id)
    peer.problem = not ok and reply or "in a newer epoch"
  end
  round.pending = round.pending - 1
  round.replied:notify()
end

-- In a planned handover, the old primary is sealed before the local replica, which then has all its writes.
---@param p member.Partition
---@param s redis.Shard
function takeover.receive_last_writes(p, s)
  local heard, deadline = s.heard, loop.now() + HANDOVER_S
  s.heard = nil
  if not (heard and s.stream and p.assignment.replicas and loop.now() < heard.at + HEARD_S) then
    return
  end
  local ok, at = pcall(request_seal, s, takeover.addr_of(p, heard.id) or "", { epoch = p.epoch, to = heard.id })
  while ok and at and is_position(at) and s:refresh().master_link_status == "up" and s.at.offset < at.offset and
    loop.now() < deadline do
    loop.sleep(POLL_S)
  end
  p:progress() -- A hung primary must not use up its successor's deadline.
end

-- Learns, once per term, which replicas an earlier primary may have used. The lists of peers are not enough, because
-- the only one that names a removed replica may be on a failed disk. This waits for veena, so call it without the lock.
-- After a restore it keeps asking until the promotion, because veena adds the hosts that report late.
---@param p member.Partition
---@param s redis.Shard
function takeover.learn_replicas(p, s)
  local state = p.state
  local is_due = not state.replica_ids or
    quorum.predates_restore(s.at, p.epoch) and loop.now() >= state.asked_at + RETRY_S
  if not (p.assignment.replicas and is_due) then
    return
  end
  state.asked_at = loop.now()
  local ids = p:former_replicas()
  if ids then
    for _, replica in ipairs(p.assignment.replicas) do
      ids[#ids + 1] = replica.id -- It may be removed during the takeover.
    end
    state.replica_ids = state.replica_ids or {}
    if state.best then
      state.best.is_confirmed = state.best.is_copied
    end
    for _, id in ipairs(ids) do
      state.best = state.replica_ids[id] and state.best -- Choose again.
      state.replica_ids[id] = true
    end
  end
end

-- Asks every replica once, and returns soon after enough have responded.
local function collect(p, s, reads)
  local replicas, own = {}, p.node.id
  local round = { epoch = p.epoch, reads = reads, pending = 0, replied = loop.signal(),
    positions = { [own] = takeover.position(s, reads) }, asked = { [own] = {} } }
  for _, replica in ipairs(p.assignment.replicas) do
    replicas[replica.id] = ""
  end
  for id in pairs(p.state.replica_ids) do
    replicas[id] = "" -- It counts even if the watch has yet to deliver its address.
  end
  local chosen_at
  while true do
    for _, set in ipairs{ quorum.holders(round.positions), replicas } do
      for id, addr in pairs(set) do
        if not round.asked[id] then
          round.asked[id], round.pending = { addr = takeover.addr_of(p, id) or addr }, round.pending + 1
          loop.spawn(seal_peer, p, s, round, id)
        end
      end
    end
    chosen_at = choose(p, replicas, round) and (chosen_at or loop.now())
    local left_s = chosen_at and chosen_at + STRAGGLER_S - loop.now() or RETRY_S
    if round.pending == 0 or left_s <= 0 then
      return round
    end
    round.replied:wait(left_s)
  end
end

-- Returns the replica to start from, or nil while it waits for veena or for a replica that is loading its data.
-- The data is read only after a crash.
local function find_best(p, s)
  if not p.state.replica_ids then
    return p:wake(RETRY_S)
  end
  local round = collect(p, s, false)
  round = round.best and round or collect(p, s, true)
  if round.best then
    return { id = round.best, addr = round.asked[round.best].addr, at = round.positions[round.best],
      others = round.positions }
  end
  local causes, activity, problems = {}, "", p.state.problems or {} -- The first is kept, since each change is logged.
  local remedy = "`veena members lost`"
  for _, id in ipairs(round.doubtful) do
    remedy = (p.node.view.members[id] or p.state.replica_ids[id]) and remedy or "the topic's `unclean`"
    local at, problem = round.positions[id] or {}, round.asked[id].problem and (problems[id] or round.asked[id].problem)
    problems[id] = problem
    activity = activity .. (at.loading or "")
    causes[#causes + 1] = id .. ": " .. (problem or at.skips and "corrupt AOF or changed settings" or
      at.damaged and "corrupt AOF" or at.down and "Redis does not start" or "position unknown")
  end
  p.state.peer_activity, p.state.problems = activity, problems
  p:wake(RETRY_S)
  if activity == "" then
    -- The causes come last, because a long fault is cut off.
    error(("acknowledged writes may exist only on %s; %s (%s)"):format(table.concat(round.doubtful, " and "),
      round.is_final and "repair each, or move the shard's directory away to give it up" or
      "start each, or accept the loss with " .. remedy, table.concat(causes, "; ")), 0)
  end
end

-- Whether another replica can supply the data of a new primary whose files are damaged. veena hands over only to an
-- in-sync replica, and there is none if all have crashed.
---@param p member.Partition
---@param s redis.Shard
---@return boolean
function takeover.has_replacement(p, s)
  local round = p.state.replica_ids and collect(p, s, true) or {}
  return round.best ~= nil and quorum.can_replace(round.positions[round.best], round.positions[p.node.id])
end

local function promote(p, s, source, others)
  local a, peers = p.assignment, { [p.node.id] = p.node.options.addr }
  -- Until a follower has reached this epoch, a holder of an earlier one may have the only other copy of a write.
  for id in pairs(source.joined and #(a.replicas or {}) > 1 and quorum.holders(others or {}) or {}) do
    peers[id] = peers[id] or takeover.addr_of(p, id)
  end
  for _, replica in ipairs(a.replicas or {}) do
    peers[replica.id] = replica.in_sync and takeover.addr_of(p, replica.id) or peers[replica.id]
  end
  s.stream = nil
  local before = s.at
  local epoch = math.max(p.epoch, p.log_epoch or 0, before.epoch, quorum.epoch_of(source))
  local offset, mark = replication.promote(s, a.replicas and epoch)
  s.at = { epoch = epoch, joined = epoch, led = a.version, offset = offset, exact = true, peers = peers,
    single = not a.replicas or nil, durable = s.audited.is_durable or nil, mark = mark,
    history = p.log_epoch and
      history.extend(source, { epoch = epoch, writer = p.node.id, offset = offset, version = a.version }, others) }
  local at = s.at
  local ok, is_saved = pcall(s.checkpoint, s, true)
  if ok and is_saved and s.at == at and at.exact then
    s.stream = { leads = p.term, start = offset, shift = 0, mark_end = offset }
    s.promoted:notify()
    return true
  end
  s.at = s.at == at and at.exact and before or s.at
  return not ok and error(is_saved, 0)
end

-- One step. The local replica is sealed, and the caller holds its lock.
---@param p member.Partition
---@param s redis.Shard
---@return boolean promoted
function takeover.step(p, s)
  local best = p.state.best
  if not best and p.assignment.replicas then
    if s.stream then
      replication.seal(s, p.epoch)
    end
    best = find_best(p, s)
    if not best then
      return false
    elseif best.id ~= p.node.id then
      member.log("%s: copying newer writes from %s", p.key, best.id)
    end
  end
  p.state.best = nil -- After an error, choose again.
  local ready
  if best and best.id ~= p.node.id then
    if quorum.is_running(best.at) and best.at.led > 0 then
      gate.allow_reads(s) -- The old primary is about to send its clients here.
    end
    local request = { epoch = p.epoch, to = best.id, exact = best.at.exact, pid = best.at.pid }
    local source = replication.ask(s, best.addr, "lend", request) or
      error(best.id .. " can no longer supply its data", 0)
    p.state.peer_activity = source.activity -- set while its server is loading
    ready = not source.activity and replication.attach(s, source, p.epoch)
  else
    -- After a full synchronisation, Redis keeps its outdated AOF until a rewrite has ended.
    ready = s:refresh() and s.aof_is_current
  end
  if best and quorum.predates_restore(s.at, p.epoch) then -- `learn_replicas` must first find no further replica.
    best.is_copied, ready = ready, ready and best.is_confirmed
  end
  if ready and promote(p, s, best and best.at or s.at, best and best.others) then
    return true
  end
  p.state.best = not ready and best or nil
  p:wake(POLL_S)
  return false
end

return takeover
