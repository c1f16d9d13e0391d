-- Reports what the disk holds: everything during a recovery hold, and otherwise the partitions that have no leader.
-- veena compares the reports to find the newest log.

local api = require "api"
local disk = require "disk"
local session = require "session"

local ITEMS_MAX = 1000 -- per request

local inventory = {}

local function item_of(node, a)
  local epoch, leo = disk.log_end(node.root, node.id, disk.key_of(a))
  return { topic = a.topic, topic_id = a.topic_id, partition = a.partition, epoch = epoch, leo = leo,
    leader_epoch = a.leader_epoch }
end

local function send(node, items, complete)
  local path = session.path(node, ("/v1/cluster/members/%s/inventory"):format(node.id))
  return api.request("report the inventory", "POST", path,
    { body = { partitions = #items > 0 and items or nil, complete = complete } })
end

-- A staged copy counts too: its move may have completed just before the cluster was lost.
local function list_all(node)
  local all = {}
  for _, folder in ipairs{ "live", "staging" } do
    for _, partition in pairs(disk.list(node.root, node.id, folder)) do
      all[#all + 1] = partition
    end
  end
  return all
end

-- Sends one page per tick, so that heartbeats continue.
local function report_everything(node)
  local s, items = node.session, {}
  s.inventory = s.inventory or list_all(node)
  for i = 1, math.min(#s.inventory, ITEMS_MAX) do
    items[i] = item_of(node, s.inventory[i])
  end
  if not send(node, items, #items == #s.inventory) then
    return
  end
  s.inventory = table.move(s.inventory, #items + 1, #s.inventory, 1, {})
  if #s.inventory == 0 then
    s.inventory, s.terms.recovery.inventory_wanted = nil, false
    node.cluster.reported_to = node.view.cluster_id
    disk.write_cluster(node.root, node.id, node.cluster)
    api.log("reported the inventory")
  end
end

local function report_leaderless(node)
  local reported, items = node.session.reported, {}
  for _, a in pairs(node.view.assignments) do
    if a.owner_id == "" and #items < ITEMS_MAX and reported[disk.key_of(a)] ~= a.leader_epoch and
      not session.is_held(node, a) then
      items[#items + 1] = item_of(node, a)
    end
  end
  if #items > 0 and send(node, items) then
    for _, item in ipairs(items) do
      reported[disk.key_of(item)] = item.leader_epoch
    end
  end
end

---@param node datanode.Node
function inventory.report(node)
  local recovery = node.session.terms.recovery
  if recovery and recovery.inventory_wanted then
    report_everything(node)
  elseif not recovery and node.cluster.reported_to == node.view.cluster_id then
    session.join_cluster(node) -- An operator has seen this disk's inventory and lifted the hold.
  end
  report_leaderless(node)
end

return inventory
