-- The request that starts a session.
--
-- The broker chooses the session, so a repeated request changes nothing. It also names the registration that it
-- replaces, so a request of an earlier start cannot end a later one.

local api = require "veena.member.api"
local clean_stop = require "veena.member.clean_stop"
local storage = require "veena.member.storage"
local uv = require "luv"

local TIMEOUT_S = 10

local registration = {}

---@return string id 16 hex digits
function registration.random_id()
  return ("%016x"):format((("i8"):unpack(uv.random(8))))
end

local function new_body(node)
  local o, features = node.options, { "lease", "min_in_sync", "fencing", "log_ends", "protocol_3" }
  for _, name in ipairs{ "byte_offsets", "load", "early_handover", "protocol_4", "quorum_acks", "copy_rate" } do
    features[#features + 1] = node.driver[name] and name or nil
  end
  -- Another driver may need a follower for its acknowledgements without saying so, and must not be left alone.
  if node.driver.protocol_4 or node.driver.quorum_acks then
    table.insert(features, "protocol_6")
  end
  features[#features + 1] = node.driver.reports_progress and "progress" or nil
  local ok, lost = false, nil
  if node.previous_session then
    ok, lost = api.try("check the logs", clean_stop.find_lost, node)
  end
  lost = ok and lost or nil
  local is_empty = false
  if node.driver.protocol_4 and not node.cluster.id then
    local listed, keys = api.try("list the partitions", node.driver.list)
    is_empty = listed and #keys == 0
  end
  return { id = node.id, addr = o.addr, tags = o.tags, store_id = node.store_id, features = features, beside = o.beside,
    accept_data_loss = o.accept_data_loss, fresh = o.fresh, session = registration.random_id(),
    replaces = math.tointeger(tonumber(storage.read(o.dir .. "/registration") or "")) or 0,
    previous_session = lost and node.previous_session, lost_logs = lost and lost[1] and lost, empty = is_empty or nil }
end

-- Sends the request once. Until one succeeds, each call repeats the same.
---@param node member.Node
---@param path string
---@return table? response
---@return string? code "store_pending" if the cluster may yet admit this empty disk
---@return string? message
function registration.send(node, path)
  local body = node.registering or new_body(node)
  node.registering = body
  local response, code, message, refusal = api.request("register", "POST", path, { body = body, timeout_s = TIMEOUT_S,
    is_registration = true, keeps_lease = true, expected = "stale_registration" })
  if code == "stale_registration" then
    body.replaces = assert(refusal).registration
  elseif code == "store_changed" and body.empty then
    code = "store_pending"
  end
  if response then
    clean_stop.remove(node)
    -- An outdated file only costs the next start one more request, so a full disk must not stop this one.
    api.try("save the registration", storage.write, node.options.dir .. "/registration",
      tostring(response.registration or 0), true)
    node.registering, node.previous_session = nil, nil
  end
  return response, code, message
end

return registration
