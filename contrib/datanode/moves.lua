-- Partitions with a single owner: writing to them, and moving them between brokers.
--
-- The target copies the log while the source writes, asks the source to freeze, copies the rest and completes the move.
-- A source that has frozen writes again only after veena confirms that the move is gone, so safety needs no clock.

local api = require "api"
local disk = require "disk"
local session = require "session"
local term = require "veena.term"

local FREEZE_S = 10 -- after this long, the source aborts the move
local SETTLE_S = 3 -- the target completes a move only while this much of the freeze is left

local moves = {}

local frozen = {} -- as source, by partition key: { move_id, deadline }
local incoming = {} -- as target, by partition key: { assignment, request, deadline, completed }

-- Asks the metadata leader what this broker is to a partition.
---@param node datanode.Node
---@param a table topic, topic_id and partition
---@param to_delete boolean? only the cluster that the data belongs to may allow a deletion
---@return table? confirmation nil: unknown, so keep the data
function moves.confirm(node, a, to_delete)
  local path = api.path(("/v1/confirm/topics/%s/partitions/%d"):format(a.topic, a.partition),
    { id = a.topic_id, member = node.id })
  local response = api.request("get a confirmation", "GET",
    to_delete and session.path(node, path) or api.path(path, { cluster = node.view.cluster_id }))
  return response and response.confirmed and response or nil
end

-- ---- the source ----

-- The completion may still be on its way to veena. Aborting the move makes a late one fail.
local function try_to_thaw(node, a, key)
  local confirmed = moves.confirm(node, a)
  if not (confirmed and confirmed.as == "owner") then
    return
  elseif confirmed.assignment.move_id ~= frozen[key].move_id then
    frozen[key] = nil
  else
    api.request("abort a move", "POST", api.path(("/v1/cluster/moves/%s/%d/abort"):format(a.topic, a.partition),
      { target = confirmed.assignment.target_id }), { body = {} })
  end
end

---@param node datanode.Node
---@param a table an assignment that this broker owns
---@param key string
function moves.serve(node, a, key)
  disk.install(node.root, node.id, key) -- The response to a completion may have been lost.
  incoming[key] = nil
  local request = a.move_id and disk.read_request(node.root, node.id, key)
  if request and request.move_id == a.move_id then
    if not (frozen[key] and frozen[key].move_id == a.move_id) then
      frozen[key] = { move_id = a.move_id, deadline = term.monotonic() + FREEZE_S }
    end
    disk.answer_request(node.root, node.id, key, request, disk.size(node.root, node.id, key))
  end
  if frozen[key] and (frozen[key].move_id ~= a.move_id or term.monotonic() > frozen[key].deadline) then
    try_to_thaw(node, a, key)
  end
  if not frozen[key] and session.has_lease(node, node.view:topic(a.topic)) then
    disk.append(node.root, node.id, key)
  end
end

-- ---- the target ----

local function post(action, a, step, body)
  body.topic_id, body.move_id = a.topic_id, a.move_id
  return api.request(action, "POST", ("/v1/topics/%s/partitions/%d/move/%s"):format(a.topic, a.partition, step),
    { body = body })
end

local function report_progress(a, phase, bytes)
  post("report progress", a, "progress", { phase = phase, copied_bytes = bytes, total_bytes = bytes })
end

---@param node datanode.Node
---@param a table an assignment that is moving to this broker
---@param key string
function moves.receive(node, a, key)
  if not (incoming[key] and incoming[key].assignment.move_id == a.move_id) then
    incoming[key] = { assignment = a, deadline = 0 }
  end
  local move = incoming[key]
  local copied = not move.completed and disk.copy(node.root, a.owner_id, node.id, key)
  if not copied then
    return
  end
  if term.monotonic() > move.deadline - SETTLE_S then
    report_progress(a, "copying", copied)
    -- `until_s` identifies the request. A source of release 0.1.0 also reads it as the end of the freeze.
    move.request = { move_id = a.move_id, by = node.id, until_s = math.ceil(disk.now()) + FREEZE_S }
    move.deadline = term.monotonic() + FREEZE_S
    disk.request_freeze(node.root, a.owner_id, key, move.request)
  end
  local reply = disk.read_answer(node.root, a.owner_id, key, a.move_id, node.id)
  if not (reply and reply.until_s == move.request.until_s and reply.size == copied) then
    return
  end
  report_progress(a, "frozen", copied)
  disk.sync_staging(node.root, node.id, key)
  if post("complete a move", a, "complete", { expected_owner = a.owner_id, target = node.id }) then
    disk.install(node.root, node.id, key, true)
    move.completed = true
    api.log("%s: taken over from %s", key, a.owner_id)
  end
end

return moves
