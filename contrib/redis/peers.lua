-- Requests from other agents: `VEENA ACTION JSON`. A null reply means "not now".

local json = require "veena.json"
local process = require "process"
local shard = require "shard"

local peers = {}

local actions = {}

-- The primary of a new epoch wants this replica's final position.
function actions.seal(s, request)
  if request.epoch < s.promised then
    return nil
  elseif not s.process and s.at.joined then
    s:start()
  end
  if request.epoch > s.promised then
    s:seal(request.epoch)
  end
  return s.at
end

-- It wants the data too. Only a primary can feed a replica, so the server becomes one, and stays fenced.
function actions.lend(s, request)
  if request.epoch == s.promised and s.process then
    s.stream = nil
    s:refresh{ "REPLICAOF", "NO", "ONE" }
    return s:admit(request)
  end
end

-- A follower, or the target of a move, wants to replicate from this primary.
function actions.follow(s, request, p)
  if not (p and s.stream and s.stream.leads == p.term and p.epoch == request.epoch) or
    not (p.assignment.target_id == request.id or p.lead and p.lead.followers[request.id]) then
    return nil
  end
  local source = s:admit(request)
  source.epoch, source.peers, source.single, source.start = s.at.epoch, s.at.peers, s.at.single, s.stream.start
  if request.freeze then
    source.start = p:freeze(request.freeze) and
      s:refresh{ "CONFIG", "SET", "min-replicas-to-write", process.FENCED }.offset
  end
  return source.start and source
end

-- The ports of the running servers, for discovery.
---@return table<string, integer>
function peers.ports()
  local ports = {}
  for key, s in pairs(shard.all) do
    ports[key] = s.process and s.port
  end
  return ports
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
    return json.encode(peers.ports())
  end
  local request = json.decode(text or "")
  if not (actions[action] and type(request) == "table" and is_name(request.key) and request.key:find("%-%d+$") and
    is_name(request.id) and math.type(request.epoch or 0.5) == "integer") then
    error("invalid VEENA request", 0)
  elseif request.to ~= node.id then
    error("this agent is " .. node.id, 0)
  end
  local s = shard.get(request.key)
  local _ <close> = s.lock()
  local reply = actions[action](s, request, node.partitions[request.key])
  return reply and json.encode(reply) or false
end

return peers
