-- Moving a partition that has a single owner.
--
-- The target copies while the source writes, asks the source to freeze, copies the rest and completes the move.
-- A source that has frozen writes again only after veena confirms that the move is gone, so safety needs no clock.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local session = require "veena.member.session"

local FREEZE_S = 10 -- after this long, the source aborts the move
local PROGRESS_S = 1

local moves = {}

-- Asks the metadata leader what this broker is to a partition.
---@param node member.Node
---@param name member.Name
---@param to_delete boolean? only the cluster that the data belongs to may allow a deletion
---@return table? confirmation nil: unknown, so keep the data
function moves.confirm(node, name, to_delete)
  local path = api.path(("/v1/confirm/topics/%s/partitions/%d"):format(name.topic, name.partition),
    { id = name.topic_id, member = node.id })
  local response = api.request("get a confirmation", "GET",
    to_delete and session.path(node, path) or api.path(path, { cluster = node.view.cluster_id }))
  return response and response.confirmed and response or nil
end

-- On the source: makes `may_write` false until the move has ended.
---@param p member.Partition
---@param move_id any from the target's assignment
---@return boolean frozen false if this broker does not know the move, or where its log ends
function moves.freeze(p, move_id)
  local known = p.role == "lead" and p.assignment.move_id
  if not known or tostring(known) ~= tostring(move_id) or p.is_read_only then
    return false
  elseif not (p.frozen and p.frozen.move_id == known) then
    p.frozen = { move_id = known, deadline = loop.now() + FREEZE_S }
    p:recheck()
    p:wake()
  end
  return true
end

-- The completion may still be on its way to veena. Aborting the move makes a late one fail.
---@param p member.Partition
function moves.try_to_thaw(p)
  local frozen = p.frozen
  if not frozen or frozen.move_id == p.assignment.move_id and loop.now() < frozen.deadline then
    return
  end
  local confirmed = moves.confirm(p.node, p)
  if not (confirmed and confirmed.as == "owner" and p.frozen == frozen) then
    return
  elseif confirmed.assignment.move_id ~= frozen.move_id then
    p.frozen = nil
  else
    api.request("abort a move", "POST", api.path(("/v1/cluster/moves/%s/%d/abort"):format(p.topic, p.partition),
      { target = confirmed.assignment.target_id }), { body = {} })
  end
end

local function post(action, a, step, body)
  body.topic_id, body.move_id = a.topic_id, a.move_id
  return api.request(action, "POST", ("/v1/topics/%s/partitions/%d/move/%s"):format(a.topic, a.partition, step),
    { body = body })
end

-- One step on the target.
---@param p member.Partition
function moves.receive(p)
  local driver, a, move = p.node.driver, p.assignment, p.move
  if move.completed then
    return
  end
  local done, bytes = assert(driver.copy, "the driver has no function \"copy\"")(p, move.final == true)
  if bytes and (done or loop.now() >= (move.report_at or 0)) then
    move.report_at = loop.now() + PROGRESS_S
    post("report progress", a, "progress",
      { phase = move.final and done and "frozen" or "copying", copied_bytes = bytes, total_bytes = bytes })
  end
  if done and not move.final then
    move.final = true
    p:wake()
  elseif done and post("complete a move", a, "complete", { expected_owner = a.owner_id, target = p.node.id }) then
    move.completed = true
    if driver.install then
      driver.install(p)
    end
    api.log("%s: taken over from %s", p.key, a.owner_id)
  end
end

return moves
