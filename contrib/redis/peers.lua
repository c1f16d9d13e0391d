-- Requests from other agents and from shards.lua: `VEENA ACTION JSON`. A null reply means "not now".

local directory = require "directory"
local gate = require "gate"
local headroom = require "headroom"
local holders = require "holders"
local import = require "import"
local json = require "veena.json"
local loop = require "veena.member.loop"
local replication = require "replication"
local shard = require "shard"
local takeover = require "takeover"

local PROMOTION_S = 0.5 -- how long a follower's request waits for a takeover
local FROM_AGENTS = { seal = true, lend = true, follow = true }

local peers = {}

local actions = { import = import.serve, check_import = import.check }

local function is_primary(s, p)
  return p and s.stream and s.stream.leads == p.term
end

-- The primary of a new epoch wants this replica's final position.
---@param s redis.Shard
---@param request table
---@return table? position
function actions.seal(s, request)
  if request.epoch < s.promised then
    return nil
  elseif request.epoch > s.promised then
    replication.seal(s, request.epoch)
  end
  s.lent_at = loop.now()
  return takeover.position(s, request.read)
end

-- It wants the data too. Only a primary can feed a replica, so the server becomes one, and takes no writes.
---@param s redis.Shard
---@param request table
---@return table? source
function actions.lend(s, request)
  if request.epoch ~= s.promised or request.exact and not s.at.exact or
    request.pid and request.pid ~= (s.process or {}).pid then -- After a restart, it may have less than it reported.
    return nil
  elseif not s:start() then
    return { activity = s:activity() }
  end
  s.stream, s.lent_at = nil, loop.now()
  if s.disconnect_at then
    gate.disconnect(s) -- Their WAIT would count the new primary.
  end
  gate.promote(s)
  return replication.admit(s, request)
end

-- A follower, or the target of a move, wants to replicate from this primary.
---@param s redis.Shard
---@param request table
---@param p table?
---@return table? source
function actions.follow(s, request, p)
  local stream = s.stream or {}
  if not (p and is_primary(s, p) and p.epoch == request.epoch) or
    not (p.assignment.target_id == request.id or p.lead and p.lead.followers[request.id]) then
    return nil
  elseif not holders.add(p, s, request.id) then
    local ceiling = not s.at.single and { epoch = s.at.epoch, offset = s:refresh().offset + stream.shift }
    return { is_deferred = true, ceiling = ceiling }
  end
  local source, at = replication.admit(s, request), s.at
  source.epoch, source.peers, source.single, source.history = at.epoch, at.peers, at.single, at.history
  source.start, source.shift, source.problem = stream.start, stream.shift, s.followers[request.id].problem
  source.mark, source.mark_end = at.mark, stream.mark_end
  source.was_full = headroom.was_just_raised(s)
  if request.freeze and not p:freeze(request.freeze) then
    return nil
  elseif request.freeze then
    gate.hold(s)
    source.start, source.is_final = s:refresh().offset, true
  elseif request.is_restarted then
    source.offset = s:refresh().offset + stream.shift
  end
  return source
end

-- A takeover holds the lock while it waits for other agents. A request that timed out on that lock would count as a
-- failure of this agent, and could start the next election. So one that must be declined anyway does not take it.
local function is_untimely(s, action, request, p)
  if action ~= "follow" then
    return (action == "seal" or action == "lend") and request.epoch < s.promised
  elseif p and p.role == "lead" and not is_primary(s, p) then
    s.promoted:wait(PROMOTION_S)
  end
  return not is_primary(s, p)
end

local function is_name(text)
  return type(text) == "string" and text:find("^[%w._-]+$")
end

---@param node member.Node
---@param action string?
---@param text string?
---@return string|false
function peers.serve(node, action, text)
  if action == "ports" then
    return json.encode(directory.own_ports())
  elseif action == "shards" then
    return json.encode(json.array(directory.list(text)))
  end
  local request = json.decode(text or "")
  if not (actions[action] and type(request) == "table" and is_name(request.key) and request.key:find("%-%d+$") and
    is_name(request.id) and math.type(request.epoch or 0.5) == "integer") then
    error("invalid VEENA request", 0)
  elseif request.to ~= node.id then
    error("this agent is " .. node.id, 0)
  elseif FROM_AGENTS[action] and not request.has_marks then
    error(("the agent %s is older than 0.4.0; upgrade it"):format(request.id), 0)
  end
  local s = shard.get(request.key)
  if is_untimely(s, action, request, node.partitions[request.key]) then
    return false
  elseif not node.session then
    -- Only veena knows whether this is the member's disk. An unmounted one would pass for a replica without writes.
    error("this agent has not registered", 0)
  end
  local _ <close> = s.lock()
  local reply = actions[action](s, request, node.partitions[request.key])
  return reply and json.encode(reply) or false
end

return peers
