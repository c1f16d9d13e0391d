-- What the disk holds: reporting it so that veena can find the newest log, and deleting what veena has released.

local api = require "veena.member.api"
local damage = require "veena.member.damage"
local loop = require "veena.member.loop"
local moves = require "veena.member.moves"
local only_copies = require "veena.member.only_copies"
local session = require "veena.member.session"
local storage = require "veena.member.storage"
local view = require "veena.member.view"

local ITEMS_MAX = 1000 -- per request
local EPOCHS_MAX = 64  -- per item
local PAGE_EPOCHS = 4000 -- With more, a request could exceed the size limit.
local REPORT_S = 0.2
local SWEEP_S = 0.5
local SWEEP_S_PER_PARTITION = 0.002 -- This keeps the cost of sweeping constant.

local inventory = {}

local function list(node)
  local names = {}
  for _, key in ipairs(node.driver.list()) do
    names[key] = view.name_of(key)
    loop.pause()
  end
  return names
end

local function item_of(node, name, leader_epoch)
  loop.pause()
  local epoch, leo, history
  if leader_epoch then -- An election must wait for a damaged log, which may be the best one.
    epoch, leo, history = node.driver.position(name)
  else
    epoch, leo, history = damage.position_or_unknown(node, name)
  end
  local item = { topic = name.topic, topic_id = name.topic_id, partition = name.partition, epoch = epoch, leo = leo,
    leader_epoch = leader_epoch }
  if history then
    local all = history.epochs or {}
    item.epochs = #all > 0 and table.move(all, math.max(1, #all - EPOCHS_MAX + 1), #all, 1, {}) or nil
    item.unreplicated = history.unreplicated or nil
  end
  return item
end

-- Sends the items in pages. A report counts only in the session in which it was collected.
-- The last page of a full inventory has `index`, the view's index when the collection began.
local function send(node, s, items, index)
  local path, from = session.path(node, ("/v1/cluster/members/%s/inventory"):format(node.id)), 1
  repeat
    local page, epochs = {}, 0
    while items[from] and #page < ITEMS_MAX and epochs < PAGE_EPOCHS do
      page[#page + 1], epochs, from = items[from], epochs + #(items[from].epochs or {}), from + 1
    end
    local complete = not items[from] and index ~= nil or nil
    local body = { partitions = #page > 0 and page or nil, complete = complete,
      index = complete and index or nil }
    if not (node.session == s and api.request("report the inventory", "POST", path, { body = body })) then
      return false
    end
  until not items[from]
  return true
end

-- A log end is final only once the driver has stopped writing and fetching.
local function is_settled(p)
  return p:is_current() and (p.settled or p.role ~= "idle")
end

local function report_everything(node, s)
  local items, cluster_id, index = {}, node.view.cluster_id, node.view.index
  for _, p in pairs(node.partitions) do
    if not is_settled(p) then
      return
    end
  end
  for _, name in pairs(list(node)) do
    items[#items + 1] = item_of(node, name)
    if #items == ITEMS_MAX then
      if not send(node, s, items) then
        return
      end
      items = {}
    end
  end
  if send(node, s, items, index) then
    (s.terms.recovery or {}).inventory_wanted = false
    session.save_reported(node, cluster_id)
    api.log("reported the inventory")
  end
end

local function report_leaderless(node, s)
  local due, items = {}, {}
  for key, p in pairs(node.leaderless) do
    local a = node.view.assignments[key]
    if a and a.owner_id == "" and #due < ITEMS_MAX and s.reported[key] ~= a.leader_epoch and is_settled(p) and
      not session.is_held(node, a) then
      due[#due + 1] = { p, a.leader_epoch }
    end
  end
  for _, one in ipairs(due) do
    local ok, item = api.try("read the position of " .. one[1].key, item_of, node, table.unpack(one))
    damage.record(node, one[1].key, item)
    items[#items + 1] = ok and item or nil
  end
  if #items > 0 and send(node, s, items) then
    for _, item in ipairs(items) do
      s.reported[view.key_of(item)] = item.leader_epoch
    end
  end
end

local function report(node, s)
  report_leaderless(node, s)
  local recovery, id = s.terms.recovery, node.view.cluster_id
  local is_reported = node.cluster.reported_to == id
  if node.session ~= s or s.terms.rolled_back then
    return
  elseif recovery and recovery.inventory_wanted then
    report_everything(node, s)
  elseif recovery and not is_reported then
    session.save_reported(node, id) -- veena has the inventory, but its response was lost.
  elseif not recovery and is_reported then
    session.join_cluster(node, id, s.index) -- An operator has seen the inventory and lifted the hold.
  elseif not recovery and node.cluster.id ~= id and not s.has_advised then
    -- The hold may have been lifted without this inventory, so the data may never have been reviewed.
    s.has_advised = true
    api.log("keeping all data: the hold ended before the inventory was acknowledged; "
      .. "run `veena recovery hold`, then `veena recovery finish`")
  end
end

---@param node member.Node
function inventory.run(node)
  while true do
    if session.is_serving(node) then
      api.try("collect the inventory", report, node, node.session)
    end
    loop.sleep(REPORT_S)
  end
end

local function sweep_one(node, name)
  local key, since = name.key, node.unassigned_since
  local in_use = node.partitions[key] or view.names_us(node.view.assignments[key])
  since[key] = not in_use and (since[key] or loop.now()) or nil
  local is_early = since[key] and loop.now() - since[key] < node.options.keep_s
  if not since[key] or is_early and not storage.is_full(node.options.dir) then
    return
  end
  local confirmed = moves.confirm(node, name, true)
  -- Deleting a topic is the operator's way out of a full disk, so that ends the wait.
  if is_early and not (confirmed and confirmed.exists == false) then
    return
  end
  -- An assignment that arrived during the request has cleared `since`.
  if confirmed and confirmed.holds == false and since[key] and not node.stopping then
    node.dropping = key
    if api.try("delete " .. key, node.driver.drop, name) then
      node.damaged[key] = nil
      only_copies.set(node, key, nil)
      api.log("%s: deleted, confirmed at index %d", key, confirmed.index)
    end
    node.dropping = nil
  end
  since[key] = nil
end

-- Data that no assignment names is kept for --keep-s. Then only `confirmed: true, holds: false` deletes it.
---@param node member.Node
function inventory.sweep(node)
  while true do
    local ok, names = api.try("list the partitions", list, node)
    local count = 0
    for _, name in pairs(ok and node.view.index > 0 and names or {}) do
      sweep_one(node, name)
      count = count + 1
      loop.pause()
    end
    loop.sleep(SWEEP_S + count * SWEEP_S_PER_PARTITION)
  end
end

return inventory
