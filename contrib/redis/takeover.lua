-- Becoming the primary: seal the other replicas, copy what one of them has in addition, and promote the local server.

local loop = require "veena.member.loop"
local member = require "veena.member"
local quorum = require "quorum"

local POLL_S = 0.01

local takeover = {}

---@param p member.Partition
---@param id string
---@return string? address of the member's agent
function takeover.addr_of(p, id)
  return (p.node.view.members[id] or {}).addr
end

-- Returns the id and address of the best replica as soon as enough of them have responded.
local function collect(p, s)
  local self_id, replied, pending = p.node.id, loop.signal(), 0
  local replicas, positions, lost, asked, problems = {}, { [self_id] = s.at }, {}, { [self_id] = "" }, {}
  local function seal(id, epoch)
    local ok, reply = pcall(s.ask, s, asked[id], "seal", { epoch = epoch, to = id })
    positions[id], pending = ok and reply or nil, pending - 1
    if not positions[id] then
      problems[#problems + 1] = ("%s (%s)"):format(id, reply or "in a newer epoch")
      lost[id] = not ok and (not p.node.view.members[id] or p.config ~= nil and p.config.unclean == true)
    end
    replied:notify()
  end
  for _, replica in ipairs(p.assignment.replicas) do
    replicas[replica.id] = ""
  end
  while true do
    for _, set in ipairs{ quorum.holders(positions), replicas } do
      for id, addr in pairs(set) do
        if not asked[id] then
          asked[id], pending = takeover.addr_of(p, id) or addr, pending + 1
          loop.spawn(seal, id, p.epoch)
        end
      end
    end
    -- Wait a moment for a live former primary, whose last writes may not have been replicated.
    local best = quorum.choose(self_id, replicas, positions, lost)
    if best and pending > 0 then
      replied:wait(POLL_S)
      best = quorum.choose(self_id, replicas, positions, lost)
    end
    if best then
      return best, asked[best]
    elseif pending == 0 then
      table.sort(problems)
      error("acknowledged writes may exist only on " .. table.concat(problems, " and ") ..
        "; start that agent, or accept the loss with `veena members lost`", 0)
    end
    replied:wait(0.1)
  end
end

local function promote(p, s)
  local a, peers = p.assignment, { [p.node.id] = p.node.options.addr }
  for _, replica in ipairs(a.replicas or {}) do
    peers[replica.id] = replica.in_sync and takeover.addr_of(p, replica.id) or peers[replica.id]
  end
  s.stream = nil
  local offset, epoch = s:refresh{ "REPLICAOF", "NO", "ONE" }.offset, math.max(p.epoch, s.at.epoch)
  s.at = { epoch = epoch, joined = epoch, led = a.version, offset = offset, exact = true, peers = peers,
    single = not a.replicas, durable = s.redis:call{ "CONFIG", "GET", "appendfsync" }[2] == "always" }
  s:save()
  s.stream = { leads = p.term, start = offset }
end

-- One step. The local replica is sealed, and the caller holds its lock.
---@param p member.Partition
---@param s redis.Shard
---@return boolean promoted
function takeover.step(p, s)
  local best, addr = p.state.best, p.state.addr
  if not best and p.assignment.replicas then
    best, addr = collect(p, s)
    if best ~= p.node.id then
      member.log("%s: copying newer writes from %s", p.key, best)
    end
  end
  p.state.best = nil -- After an error, choose again.
  local ready
  if best and best ~= p.node.id then
    local source = assert(s:ask(addr, "lend", { epoch = p.epoch, to = best }), best .. " is no longer sealed")
    ready = s:attach(source, p.epoch)
  else
    if s.stream then
      s:seal(p.epoch)
    end
    ready = s:refresh() and not s.aof_pending
  end
  if ready then
    promote(p, s)
  else
    p.state.best, p.state.addr = best, addr
    p:wake(POLL_S)
  end
  return ready
end

return takeover
