-- Membership: registration, heartbeats, the write lease, and the cluster that the data belongs to.
--
-- ROOT/ID/cluster holds that cluster's id and the highest index that the broker acted on. Requests carry both, so that
-- another cluster, or one that was rolled back, cannot make the broker delete or truncate anything.

local api = require "api"
local disk = require "disk"
local term = require "veena.term"
local view = require "view"

local FEATURES = { "lease", "min_in_sync", "fencing", "log_ends" }
-- Longer than the server's deadline for a write. An abandoned registration could commit after its retry, and would
-- then replace the retry's session.
local REGISTER_TIMEOUT_S = 30

---@class datanode.Session
---@field registration integer followers send it with each fetch
---@field index integer nothing is served before the view has reached it
---@field terms table the last response to a registration or heartbeat
---@field sent number when that request was sent
---@field lease_until number
---@field reported table<string, integer> the leader epoch in which each leaderless partition was reported
---@field inventory table[]? what is left to report of the full inventory

---@class datanode.Node
---@field id string
---@field root string
---@field beside boolean?
---@field accept_data_loss boolean?
---@field cluster { id: string?, index: integer?, reported_to: string? }
---@field previous_session string? the session that stopped cleanly
---@field session datanode.Session?
---@field view datanode.View?
---@field copies table<string, table> replicated partitions in service

local session = {}

---@param node datanode.Node
function session.open(node)
  api.member = node.id
  node.cluster = disk.read_cluster(node.root, node.id)
  node.previous_session = disk.take_clean_stop(node.root, node.id)
  node.view = node.cluster.id and view.new(node.cluster.id) or nil
end

-- Adds the identity of the data to a path.
---@param node datanode.Node
---@param path string
---@return string
function session.path(node, path)
  return api.path(path, { cluster = node.cluster.id, seen_index = node.cluster.index })
end

-- From now on the data belongs to the cluster that the broker is registered with.
---@param node datanode.Node
function session.join_cluster(node)
  node.cluster = { id = node.view.cluster_id, index = node.session.index }
  disk.write_cluster(node.root, node.id, node.cluster)
  api.log("the data belongs to cluster %s", node.cluster.id)
end

local function accept_terms(node, terms, sent)
  if terms.rolled_back and not node.session.terms.rolled_back then
    api.log("stopped serving: the cluster was rolled back and is behind index %d", node.cluster.index or 0)
  end
  node.session.terms, node.session.sent = terms, sent
end

local function register(node)
  local sent = term.monotonic()
  local response, code = api.request("register", "POST", session.path(node, "/v1/cluster/members"), { body = {
    id = node.id, addr = "127.0.0.1:1", store_id = disk.store_id(node.root, node.id), features = FEATURES,
    previous_session = node.previous_session, beside = node.beside, accept_data_loss = node.accept_data_loss,
  }, timeout_s = REGISTER_TIMEOUT_S })
  if code == "store_changed" then
    error("this is not the disk that " .. node.id .. " had; mount that disk, or start with --accept-data-loss", 0)
  elseif not response then
    return
  end
  api.session, node.previous_session, node.copies = response.session, nil, {}
  node.session = { registration = response.registration, index = response.index, lease_until = 0, reported = {},
    terms = {}, sent = sent }
  node.view = view.new(response.cluster_id)
  api.log("registered")
  accept_terms(node, response, sent)
  if not node.cluster.id then
    session.join_cluster(node)
  elseif node.cluster.id ~= response.cluster_id then
    api.log("cluster %s succeeds %s; keeping all data until it is reconciled", response.cluster_id, node.cluster.id)
  end
end

local function heartbeat(node)
  local sent = term.monotonic()
  local path = session.path(node, ("/v1/cluster/members/%s/heartbeat"):format(node.id))
  local response, code = api.request("send a heartbeat", "POST", path, { body = {} })
  if response then
    accept_terms(node, response, sent)
  elseif code == "session_replaced" then
    error("another process took over as " .. node.id, 0)
  elseif code == "member_not_found" or code == "member_removed" then
    api.session, node.session = nil, nil
  end
end

-- Registers or sends a heartbeat if one is due, and then follows the watch for up to `wait_s` seconds.
---@param node datanode.Node
---@param wait_s number
function session.poll(node, wait_s)
  if not node.session then
    register(node)
  elseif term.monotonic() + wait_s / 2 >= node.session.sent + node.session.terms.heartbeat_ms / 1000 then
    heartbeat(node)
  end
  local s = node.session
  local wanted_index = s and math.max(s.index, s.terms.revoked_index or 0) or 0
  if not node.view then
    return term.sleep(wait_s)
  end
  node.view:poll(wait_s, wanted_index)
  if not s then
    return
  end
  -- A response renews the lease only once the broker has seen which leaderships it lost.
  if node.view.index >= wanted_index then
    s.lease_until = s.sent + s.terms.lease_ms / 1000
  end
  if node.cluster.id == node.view.cluster_id and node.view.changed_index > (node.cluster.index or 0) then
    node.cluster.index = node.view.changed_index
    disk.write_cluster(node.root, node.id, node.cluster)
  end
end

---@param node datanode.Node
---@return boolean
function session.is_serving(node)
  local s = node.session
  return s ~= nil and not s.terms.rolled_back and node.view.index >= s.index
end

-- An assignment that has not changed since a restore may be older than the data.
---@param node datanode.Node
---@param assignment table
---@return boolean
function session.is_held(node, assignment)
  local recovery = node.session.terms.recovery
  return recovery ~= nil and assignment.version <= recovery.index
end

---@param node datanode.Node
---@param topic table?
---@return boolean
function session.has_lease(node, topic)
  return term.monotonic() < node.session.lease_until or (topic ~= nil and topic.write_without_lease == true)
end

-- Controlled shutdown. The caller serves nothing afterwards.
---@param node datanode.Node
---@return boolean handed_over
function session.leave(node)
  disk.write_clean_stop(node.root, node.id, api.session)
  local deadline = term.monotonic() + node.session.terms.dead_after_ms / 1000
  repeat
    if api.request("leave", "POST", ("/v1/cluster/members/%s/leave"):format(node.id), { body = { mode = "restart" } })
    then
      return true
    end
    term.sleep(0.2)
  until term.monotonic() > deadline
  return false
end

return session
