-- Membership: registration, heartbeats, the write lease, and the cluster that the data belongs to.
--
-- DIR/cluster holds that cluster's id and the highest index that the broker acted on. Requests carry both, so that
-- another cluster, or one that was rolled back, cannot make the broker delete or truncate anything.

local api = require "veena.member.api"
local clean_stop = require "veena.member.clean_stop"
local command_line = require "veena.text.command_line"
local json = require "veena.json"
local loop = require "veena.member.loop"
local registration = require "veena.member.registration"
local storage = require "veena.member.storage"
local view = require "veena.member.view"

local RETRY_S = 0.1
local REGISTER_AGAIN_S = { member_removed = 5, store_pending = 1, stale_registration = 0 }

---@class member.Session
---@field registration integer followers send it with each fetch
---@field index integer nothing is served before the view has reached it
---@field terms table the last response to a registration or heartbeat
---@field protocol_4 boolean? the driver has declared that feature
---@field protocol_6 boolean? likewise
---@field sent number when that request was sent
---@field lease_until number
---@field prompt integer? the last prompt that was answered
---@field faults string? identifies the last fault report that was accepted
---@field fault_sequence integer?
---@field has_advised boolean? the log explains why no data is deleted
---@field reported table<string, integer> the leader epoch in which each leaderless partition was reported

local session = {}

local lock_cluster = loop.mutex()

---@param node member.Node
function session.open(node)
  local dir = node.options.dir
  local owner = (storage.read(dir .. "/member") or ""):match("%S+")
  if owner and owner ~= node.id then
    error(("%s holds the data of %s; start the agent with --id %s, or give %s an empty directory")
      :format(dir, owner, owner, node.id), 0)
  end
  local store_id, cluster = storage.read(dir .. "/store_id"), storage.read(dir .. "/cluster")
  node.store_id = store_id or registration.random_id()
  if not store_id then
    storage.write(dir .. "/store_id", node.store_id)
  end
  node.cluster = json.decode(cluster or "{}")
  if cluster and not (type(node.cluster) == "table" and type(node.cluster.id) == "string") then
    error(dir .. '/cluster is damaged; write {"id":"CLUSTER_ID"} to it, with the id that `veena status` shows', 0)
  end
  if cluster then
    storage.sync(dir) -- A killed process may not have flushed its last rename, and the spare will be overwritten.
  end
  node.previous_session = clean_stop.read(node)
  node.view = view.new(node.cluster.id)
end

-- Adds the identity of the data to a path.
---@param node member.Node
---@param path string
---@return string
function session.path(node, path)
  return api.path(path, { cluster = node.cluster.id, seen_index = node.cluster.index })
end

local function write_cluster(node, cluster)
  storage.rewrite(node.options.dir .. "/cluster", json.encode(cluster))
  node.cluster = cluster
end

-- From now on the data belongs to this cluster.
---@param node member.Node
---@param id string?
---@param index integer
function session.join_cluster(node, id, index)
  local _ <close> = lock_cluster()
  write_cluster(node, { id = id, index = index })
  api.log("the data belongs to cluster %s", id)
end

---@param node member.Node
---@param id string? the cluster that has accepted the full inventory
function session.save_reported(node, id)
  local _ <close> = lock_cluster()
  write_cluster(node, { id = node.cluster.id, index = node.cluster.index, reported_to = id })
end

-- Records the view's index before the broker acts on an assignment of this version.
---@param node member.Node
---@param version integer
function session.save_index(node, version)
  local _ <close> = version > (node.cluster.index or 0) and lock_cluster()
  local cluster, v = node.cluster, node.view
  if cluster.id == v.cluster_id and math.min(version, v.changed_index) > (cluster.index or 0) then
    write_cluster(node, { id = cluster.id, index = v.changed_index, reported_to = cluster.reported_to })
  end
end

local function accept_terms(node, terms, sent)
  local s = node.session
  if terms.rolled_back and not s.terms.rolled_back then
    api.log("stopped serving: the cluster was rolled back")
  end
  -- The inventory may have taken partitions from this broker, to keep their logs from being overwritten.
  if s.terms.recovery and s.terms.recovery.index ~= (terms.recovery or {}).index then
    s.index = math.max(s.index, terms.revoked_index or 0)
  end
  s.terms, s.sent, node.view.wanted_index = terms, sent, math.max(s.index, terms.revoked_index or 0)
end

local function register(node)
  local sent, o = loop.now(), node.options
  local response, code, message = registration.send(node, session.path(node, "/v1/cluster/members"))
  if code == "store_changed" then
    error(("this is not the disk that %s had; mount that disk, admit an empty one with %s, "
      .. "or start with --accept-data-loss"):format(node.id, command_line.hint("members", "admit", node.id)), 0)
  elseif code == "member_is_server" or code == "store_in_use" or code == "bad_field" then
    error(message, 0)
  elseif not response then
    return loop.sleep(REGISTER_AGAIN_S[code] or RETRY_S)
  end
  api.log("registered")
  -- A store belongs to one member. veena cannot check that for a member that it has removed or does not know.
  if not storage.read(o.dir .. "/member") then
    storage.write(o.dir .. "/member", node.id)
  end
  if not node.cluster.id then
    session.join_cluster(node, response.cluster_id, response.index)
  elseif node.cluster.id ~= response.cluster_id then
    api.log("cluster %s succeeds %s; keeping all data until it is reconciled", response.cluster_id, node.cluster.id)
  end
  api.session, o.fresh, node.view = response.session, nil, view.new(response.cluster_id)
  node.session = { registration = response.registration, index = response.index, lease_until = 0, reported = {},
    terms = {}, sent = sent }
  for _, name in ipairs(response.features) do
    node.session.protocol_4 = node.session.protocol_4 or name == "protocol_4"
    node.session.protocol_6 = node.session.protocol_6 or name == "protocol_6"
    node.session.quorum_acks = node.session.quorum_acks or name == "quorum_acks"
  end
  accept_terms(node, response, sent)
end

local function new_prompt(node)
  local prompt = (node.view.members[node.id] or {}).prompt
  return node.session and prompt ~= node.session.prompt and prompt or nil
end

local function heartbeat(node)
  local sent, s, body = loop.now(), node.session, {}
  if sent >= session.lease_until(node) then
    body.lease_valid = false
  end
  s.prompt = new_prompt(node) or s.prompt
  local path = session.path(node, ("/v1/cluster/members/%s/heartbeat"):format(node.id))
  local response, code = api.request("send a heartbeat", "POST", path,
    { body = body, keeps_lease = true, timeout_s = math.max(0.5, s.terms.lease_ms / 3000) })
  if response then
    accept_terms(node, response, sent)
  elseif code == "session_replaced" then
    error("another process took over as " .. node.id, 0)
  elseif code == "member_not_found" or code == "member_removed" then
    api.session, node.session = false, nil
  end
end

local lock_session = loop.mutex() -- A heartbeat or registration must not overtake the leave.

---@param node member.Node
function session.run(node)
  while true do
    do
      local _ <close> = lock_session()
      if node.session then
        heartbeat(node)
      elseif not node.stopping then
        register(node)
      end
    end
    node.changed:notify()
    local s = node.session
    if not new_prompt(node) then
      node.prompted:wait(math.max(RETRY_S / 2, s and s.sent + s.terms.heartbeat_ms / 1000 - loop.now() or 0))
    end
  end
end

---@param node member.Node
---@return boolean
function session.is_serving(node)
  local s = node.session
  return s ~= nil and not node.stopping and not s.terms.rolled_back and node.view.index >= s.index
end

-- An assignment that has not changed since a restore may be older than the data.
---@param node member.Node
---@param assignment table
---@return boolean
function session.is_held(node, assignment)
  local recovery = node.session.terms.recovery
  return recovery ~= nil and assignment.version <= recovery.index
end

-- A restored or rolled-back cluster may have a shorter retention than the one that the records were kept for.
---@param node member.Node
---@return boolean
function session.allows_expiry(node)
  return session.is_serving(node) and not node.session.terms.recovery
end

-- A response renews the lease only once the broker has seen which leaderships it lost.
---@param node member.Node
---@return number
function session.lease_until(node)
  local s = node.session
  if s and node.view.index >= node.view.wanted_index then
    s.lease_until = s.sent + s.terms.lease_ms / 1000
  end
  return s and s.lease_until or 0
end

---@param node member.Node
---@return boolean
function session.has_lease(node)
  return session.is_serving(node) and loop.now() < session.lease_until(node)
end

-- Ends a controlled shutdown. The driver has stopped serving and flushed its data.
---@param node member.Node
---@param logs table? where its logs end; without them, the next start counts as after a crash
---@return boolean handed_over
function session.leave(node, logs)
  lock_session()
  if api.session and logs then
    api.try("write the marker of a clean stop", clean_stop.write, node, api.session, logs)
  end
  local path, started = ("/v1/cluster/members/%s/leave"):format(node.id), loop.now()
  while node.session do
    local response, code = api.request("leave", "POST", path,
      { body = { mode = "restart" }, expected = "member_not_found" })
    -- A member that was just decommissioned has nothing to hand over.
    if response or code == "member_not_found" or code == "member_removed" then
      break
    elseif loop.now() - started > node.session.terms.dead_after_ms / 1000 then
      return false
    end
    loop.sleep(RETRY_S)
  end
  return true
end

return session
