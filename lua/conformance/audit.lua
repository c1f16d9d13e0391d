-- Brings out damage that a fault has left in a broker's memory or stamps, and that equal values would hide.

local conversation = require "veena.conformance.conversation"
local history = require "veena.conformance.history"
local readers = require "veena.conformance.readers"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local audit = {}

-- The partitions of the topics that exist.
---@param w conformance.World
---@return conformance.Partition[]
function audit.partitions(w)
  local list = {}
  for _, p in ipairs(w.partitions) do
    list[#list + 1] = not p.deleted and p or nil
  end
  return list
end

-- Ends every fault, and waits until all partitions work.
---@param w conformance.World
function audit.settle(w)
  w:heal()
  for _, p in ipairs(audit.partitions(w)) do
    w:wait_healthy(p)
  end
end

-- Sends a write and a read to every broker, whatever its role, and checks the log of every in-sync follower.
---@param w conformance.World
function audit.check_roles(w)
  for _, p in ipairs(audit.partitions(w)) do
    for _, b in ipairs(w.brokers) do
      if b.process and b.session and not b.frozen and b.conversation.features.protocol_4 and not w.adapter.quorum then
        traffic.burst(w, b, p, 1)
        w:spawn(readers.read, w, b, p, 0)
        steps.expect_complete_if_in_sync(w, p, b)
      end
    end
  end
end

-- The last item for the partition that the broker has sent to its current cluster since this time.
---@param b conformance.Broker
---@param p conformance.Partition
---@param from number?
---@return table?
function audit.find_item(b, p, from)
  local found
  for _, request in ipairs(b.conversation:sent("inventory", from)) do
    for _, item in ipairs(request.journal == b.conversation.newest and request.body.partitions or {}) do
      found = conversation.key_of(item) == p.key and item or found
    end
  end
  return found
end

-- Returns what is wrong with the item of a log that has these writes.
-- An offset may count records or bytes, so a number of records is only a lower bound.
local function check_item(item, writes)
  local runs, space, writers = item.epochs or {}, {}, {}
  for i, run in ipairs(runs) do
    space[run.epoch], writers[run.epoch] = (runs[i + 1] and runs[i + 1].start or item.leo) - run.start, run.writer
  end
  for _, write in ipairs(writes) do
    space[write.epoch] = (space[write.epoch] or 0) - 1
    local is_listed = runs[1] and (runs[1].start == 0 or runs[1].epoch <= write.epoch)
    if item.epoch < write.epoch or is_listed and space[write.epoch] < 0 then
      return ("without all the records that were acknowledged in epoch %d"):format(write.epoch)
    elseif (writers[write.epoch] or write.broker) ~= write.broker then
      return ("with %s as the writer of epoch %d, which %s led"):format(writers[write.epoch], write.epoch, write.broker)
    end
  end
end

-- The acknowledged writes whose epoch is certain.
local function dated_writes(p)
  local writes = {}
  for _, write in ipairs(p.writes) do
    writes[#writes + 1] = write.acknowledged and write.epoch and write.lowest_epoch == write.epoch and write or nil
  end
  return writes
end

-- Fails if the log lacks the writes themselves. An inventory that lacks them too is then no fault of the stamps.
local function check_values(w, b, p, writes)
  w.writing = false -- An adapter's `read` may need a log that has stopped growing.
  local lost = history.find_lost(writes, steps.read_log(w, b, p))
  if lost then
    w:fail(("%s on %s %s"):format(p.name, b.id, lost))
  end
end

local function check_inventory(w, b, p, expected)
  local item, a = audit.find_item(b, p), expected.assignment
  if not item then
    return w:fail(("the inventory of %s lacks %s, which is on its disk"):format(b.id, p.name), "inventory")
  end
  local problem = check_item(item, expected.writes) or
    expected.writes[1] and (item.unreplicated or false) ~= (a.replicas == nil) and "with the wrong `unreplicated`"
  if problem then
    -- Only an unreplicated log is compared, because a follower may truncate its log as a result of wrong stamps.
    if not a.replicas then
      check_values(w, b, p, expected.writes)
    end
    w:fail(("%s described %s %s"):format(b.id, p.name, problem), "epochs")
  end
end

-- Restores veena, and compares each broker's inventory with the writes that its logs must have.
---@param w conformance.World
function audit.check_stamps(w)
  audit.settle(w)
  local expected = {}
  for _, p in ipairs(audit.partitions(w)) do
    w:wait_writes(p)
    local writes = dated_writes(p)
    expected[p] = { writes = writes, assignment = w:wait_in_sync(p) }
  end
  w.servers:backup()
  steps.restore(w)
  w.servers:reconcile()
  for p, each in pairs(expected) do
    for _, b in ipairs(w.brokers) do
      if each.assignment.holds[b.id] and not b.conversation.is_opaque then
        check_inventory(w, b, p, each)
      end
    end
  end
end

-- Makes the broker the leader of every partition of which it is a replica.
---@param w conformance.World
---@param b conformance.Broker
function audit.lead_all(w, b)
  for _, p in ipairs(audit.partitions(w)) do
    if w:wait_in_sync(p).in_sync[b.id] then
      w:set_leader(p, b)
    end
  end
  audit.settle(w)
end

-- Has every replica lead and describe its log, and then leaves the brokers only what is on their disks.
---@param w conformance.World
function audit.run(w)
  audit.settle(w)
  for _, b in ipairs(w.brokers) do
    audit.lead_all(w, b)
    audit.check_roles(w)
  end
  audit.check_stamps(w)
  audit.settle(w)
  audit.lead_all(w, w.brokers[1]) -- The disks must now store the indexes of the restored cluster.
  for _, b in ipairs(w.brokers) do
    b:kill()
  end
end

return audit
