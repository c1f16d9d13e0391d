-- An example broker. It stores partitions as files and follows the protocol in docs/brokers.md.
--
--   veena --url http://n1:7942,http://n2:7942 run datanode.lua --id b1 --root /srv/data [--beside] [--keep-s 600]
--
-- Its one simplification is the network between brokers: they share a directory. ROOT/ID is a broker's disk, and a
-- message to another broker is a small file there. A partition's file is TOPIC-TOPICID-PARTITION.log. In place of a
-- producer, the owner appends one record per tick.

local api = require "api"
local disk = require "disk"
local inventory = require "inventory"
local moves = require "moves"
local replicas = require "replicas"
local session = require "session"
local term = require "veena.term"

local TICK_S = 0.2
local SWEEP_S = 0.5
local USAGE = "usage: datanode.lua --id ID --root DIR [--beside] [--keep-s SECONDS] [--accept-data-loss]"

local node = { copies = {}, keep_s = 600 }

local function read_options(args)
  local i = 1
  while args[i] do
    local name = (args[i]:match("^%-%-(.+)$") or ""):gsub("-", "_")
    if name == "beside" or name == "accept_data_loss" then
      node[name] = true
    elseif name == "id" or name == "root" or name == "keep_s" then
      i = i + 1
      node[name] = args[i]
    else
      error("datanode: unknown option " .. args[i], 0)
    end
    i = i + 1
  end
  node.keep_s = tonumber(node.keep_s or "")
  if not (node.id and node.root and node.keep_s) then
    error(USAGE, 0)
  end
end

-- ---- serving ----

local missing = {}

-- A server may own partitions before the broker beside it has started.
local function has_broker(id)
  local found = disk.is_there(node.root, id)
  if not found and not missing[id] then
    api.log("waits for %s, which has no data node in %s: start one with --id %s, and --beside if it is a veenad", id,
      node.root, id)
  end
  missing[id] = not found
  return found
end

local function serve()
  local copies = {}
  for _, a in pairs(node.view.assignments) do
    local key = disk.key_of(a)
    if a.owner_id ~= "" and not session.is_held(node, a) and has_broker(a.owner_id) then
      if a.replicas then
        copies[key] = replicas.tick(node, a, key)
      elseif a.owner_id == node.id then
        moves.serve(node, a, key)
      else
        moves.receive(node, a, key)
      end
    end
  end
  node.copies = copies
  replicas.report(node)
  inventory.report(node)
end

-- ---- deleting ----

local unassigned_since = { live = {}, staging = {} }
local next_sweep = 0

-- A file that no assignment names is kept for --keep-s. Then only `confirmed: true, holds: false` deletes it.
local function sweep(folder, assigned)
  local since, now, asking = {}, term.monotonic(), true
  for key, partition in pairs(disk.list(node.root, node.id, folder)) do
    since[key] = not assigned[key] and (unassigned_since[folder][key] or now) or nil
    if asking and since[key] and now - since[key] >= node.keep_s then
      local confirmed = moves.confirm(node, partition, true)
      if confirmed and confirmed.holds == false then
        api.log("%s: deleted, confirmed at index %d", key, confirmed.index)
        disk.delete(node.root, node.id, folder, key)
      end
      since[key], asking = nil, term.monotonic() - now < TICK_S
    end
  end
  unassigned_since[folder] = since
end

local function sweep_if_due()
  if not (node.view and node.view.index > 0) or term.monotonic() < next_sweep then
    return
  end
  local assigned = {}
  for _, a in pairs(node.view.assignments) do
    assigned[disk.key_of(a)] = true
  end
  sweep("live", assigned)
  sweep("staging", assigned)
  next_sweep = term.monotonic() + SWEEP_S
end

read_options{ ... }
disk.open(node.root, node.id)
session.open(node)
-- The file ROOT/ID/requests/restart requests a controlled shutdown.
while not (node.session and disk.read_message(node.root, node.id, "restart")) do
  session.poll(node, TICK_S)
  if session.is_serving(node) then
    serve()
  end
  sweep_if_due()
end
os.exit(session.leave(node))
