-- Becoming the primary: seal the other replicas, copy what one of them has in addition, and promote the local server.

local aof = require "aof"
local history = require "history"
local loop = require "veena.member.loop"
local member = require "veena.member"
local quorum = require "quorum"
local replication = require "replication"

local POLL_S = 0.01
local RETRY_S = 0.1
local STRAGGLER_S = 0.1

local takeover = {}

---@param p member.Partition
---@param id string
---@return string? address of the member's agent
function takeover.addr_of(p, id)
  return (p.node.view.members[id] or {}).addr
end

-- The position of a sealed replica, as a new primary gets it.
---@param s redis.Shard
---@param with_tail boolean?
---@return redis.Position
function takeover.position(s, with_tail)
  local at = { down = not s.ready and s.problem ~= nil and s.exits > 1 or nil, damaged = s.damage and true }
  for name, value in pairs(s.at) do
    at[name] = value
  end
  at.tail = with_tail and (s.aof_is_current or not at.exact) and (at.tail or aof.tail(s.dir)) or nil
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
local function choose(p, replicas, positions, asked)
  local lost, dead = {}, {}
  for id in pairs(asked) do
    local record = p.node.view.members[id]
    dead[id] = asked[id].problem ~= nil and (not record or record.status == "dead")
    lost[id] = dead[id] and (not record or p.config ~= nil and p.config.unclean == true)
  end
  return quorum.choose(p.node.id, replicas, positions, lost, dead)
end

local function seal_peer(s, round, id)
  local peer = round.asked[id]
  local request = { epoch = round.epoch, to = id, tail = round.with_tails }
  local ok, reply = pcall(replication.ask, s, peer.addr, "seal", request)
  round.positions[id], round.pending = ok and reply and is_position(reply) and reply or nil, round.pending - 1
  peer.problem = not round.positions[id] and (not ok and reply or "in a newer epoch") or nil
  round.replied:notify()
end

-- Asks every replica once. Returns the id of the best one as soon as enough have responded, the round, and whether
-- restarted replicas had to be compared.
local function collect(p, s, with_tails)
  local replicas, own = {}, p.node.id
  local round = { epoch = p.epoch, with_tails = with_tails, pending = 0, replied = loop.signal(),
    positions = { [own] = takeover.position(s, with_tails) }, asked = { [own] = {} } }
  for _, replica in ipairs(p.assignment.replicas) do
    replicas[replica.id] = ""
  end
  local deadline
  while true do
    for _, set in ipairs{ quorum.holders(round.positions), replicas } do
      for id, addr in pairs(set) do
        if not round.asked[id] then
          round.asked[id], round.pending = { addr = takeover.addr_of(p, id) or addr }, round.pending + 1
          loop.spawn(seal_peer, s, round, id)
        end
      end
    end
    -- Wait a moment for a live former primary, whose last writes may not have been replicated.
    local best, is_guess = choose(p, replicas, round.positions, round.asked)
    deadline = deadline or best and loop.now() + STRAGGLER_S
    if round.pending == 0 or best and loop.now() >= deadline then
      return best, round, is_guess
    end
    round.replied:wait(best and deadline - loop.now() or RETRY_S)
  end
end

-- Returns the replica to start from. The AOFs are compared only after a crash.
local function find_best(p, s)
  local best, round, is_guess = collect(p, s, false)
  if is_guess then
    best, round = collect(p, s, true)
  end
  if not best then
    local problems = {}
    for id, peer in pairs(round.asked) do
      problems[#problems + 1] = peer.problem and ("%s (%s)"):format(id, peer.problem) or nil
    end
    table.sort(problems)
    p:wake(RETRY_S)
    error("acknowledged writes may exist only on " .. table.concat(problems, " and ") ..
      "; start that agent, or accept the loss with `veena members lost`", 0)
  end
  local at = round.positions[best]
  return { id = best, addr = round.asked[best].addr, at = at, contained = quorum.contained_in(at, round.positions) }
end

-- Whether another replica can supply the data of a new primary whose files are damaged. veena hands over only to an
-- in-sync replica, and there is none if all have crashed.
---@param p member.Partition
---@param s redis.Shard
---@return boolean
function takeover.has_replacement(p, s)
  local best, round = collect(p, s, true)
  return best ~= nil and quorum.can_replace(round.positions[best], round.positions[p.node.id])
end

local function promote(p, s, source, contained)
  local a, peers = p.assignment, { [p.node.id] = p.node.options.addr }
  for _, replica in ipairs(a.replicas or {}) do
    peers[replica.id] = replica.in_sync and takeover.addr_of(p, replica.id) or peers[replica.id]
  end
  s.stream = nil
  local before = s.at
  local offset = s:refresh{ "REPLICAOF", "NO", "ONE" }.offset
  local epoch = math.max(p.epoch, p.log_epoch or 0, before.epoch, source.epoch)
  s.at = { epoch = epoch, joined = epoch, led = a.version, offset = offset, exact = true, peers = peers,
    single = not a.replicas or nil, durable = s.audited.is_durable or nil,
    history = p.log_epoch and
      history.extend(source, { epoch = epoch, writer = p.node.id, offset = offset, version = a.version }, contained) }
  local at = s.at
  local ok, is_saved = pcall(s.checkpoint, s, true)
  if ok and is_saved and s.at == at and at.exact then
    s.stream = { leads = p.term, start = offset, shift = 0 }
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
    if best.id ~= p.node.id then
      member.log("%s: copying newer writes from %s", p.key, best.id)
    end
  end
  p.state.best = nil -- After an error, choose again.
  local ready
  if best and best.id ~= p.node.id then
    local source = replication.ask(s, best.addr, "lend", { epoch = p.epoch, to = best.id, exact = best.at.exact }) or
      error(best.id .. " can no longer supply its data", 0)
    p.state.lender_activity = source.activity -- set while its server is loading
    ready = not source.activity and replication.attach(s, source, p.epoch)
  else
    -- After a full synchronisation, Redis keeps its outdated AOF until a rewrite has ended.
    ready = s:refresh() and s.aof_is_current
  end
  if ready and promote(p, s, best and best.at or s.at, best and best.contained) then
    return true
  end
  p.state.best = not ready and best or nil
  p:wake(POLL_S)
  return false
end

return takeover
