-- Find by how much a plan for Kafka does not fit on the disks.

local disk_levels = require "veena.kafka.disk_levels"
local format_bytes = require "veena.spec.format_bytes"
local text = require "veena.kafka.text"

local shortfall = {}

local HEADROOM = 0.005 -- The engine leaves this share of a disk free below max_disk.

---Returns true if some brokers could take another replica of the partition, and all of them lack the space.
---@param plan veena.KafkaPlan
---@param p veena.KafkaPartition
---@param free table<string, number> by broker, for those that take replicas
---@param needs_rack? boolean only a broker in a further rack would do
---@return boolean
local function lacks_space(plan, p, free, needs_rack)
  local ids = (plan.change_of[p] or p).replicas
  local is_holder = text.set_of(ids)
  local is_used_rack = {}
  for _, id in ipairs(ids) do
    if needs_rack and plan.rack_of[id] then
      is_used_rack[plan.rack_of[id]] = true
    end
  end
  local has_target = false
  for id, bytes in pairs(free) do
    if not is_holder[id] and not is_used_rack[plan.rack_of[id]] then
      if bytes >= (p.bytes or 0) then
        return false
      end
      has_target = true
    end
  end
  return has_target
end

---Counts the replicas that stay on a drained broker, are not added, or give up their rack, for lack of space.
---@param plan veena.KafkaPlan
---@param p veena.KafkaPartition
---@param free table<string, number>
---@return integer
local function count_unplaced(plan, p, free)
  local ids = (plan.change_of[p] or p).replicas
  local missing = math.max(0, (plan.request.counts[p.topic] or 0) - #ids)
  for _, id in ipairs(ids) do
    if plan.request.is_drained[id] then
      missing = missing + 1
    end
  end
  if missing > 0 and lacks_space(plan, p, free) then
    return missing
  elseif not plan.change_of[p] then
    return 0
  end
  local lost_racks = math.min(#ids, plan:count_racks(p.replicas)) - plan:count_racks(ids)
  if lost_racks > 0 and lacks_space(plan, p, free, true) then
    return lost_racks
  end
  return 0
end

---A minimal plan may leave a disk as full as it was, unless --goal asks for more.
---@param plan veena.KafkaPlan
---@param disk veena.KafkaDisk
---@return boolean
local function must_fit(plan, disk)
  local minimal = plan.request.minimal
  if not plan.is_up[disk.id] or plan.request.is_drained[disk.id] then
    return false
  elseif disk.final > disk.used then
    return true
  end
  return not minimal or text.set_of(minimal.goals).capacity == true
end

---@param plan veena.KafkaPlan
---@param max_disk number
---@param add veena.AddGap
function shortfall.find(plan, max_disk, add)
  local disks = disk_levels.new(plan).disks
  local limit = ("max_disk (%g%%)"):format(100 * max_disk)
  local is_named = plan.request.minimal and text.set_of(plan.request.minimal.goals).capacity
  local free = {}
  local has_capacity = false
  for _, broker in ipairs(plan.brokers) do
    local disk = disks[broker.id]
    local capacity = disk.capacity or math.huge
    has_capacity = has_capacity or disk.capacity ~= nil
    if plan.is_up[disk.id] and not plan.request.is_drained[disk.id] and not plan.request.is_excluded[disk.id] then
      free[disk.id] = capacity * (max_disk - HEADROOM) - disk.final
    end
    if disk.final > capacity * max_disk and must_fit(plan, disk) then
      add({ code = "max-disk", subject = disk.id, is_tolerable = disk.final <= disk.used and not is_named },
        "broker %s stays %s above %s", disk.id, format_bytes(disk.final - capacity * max_disk), limit)
    end
  end
  if not has_capacity then
    return
  end
  local bytes = 0
  local example
  for _, p in ipairs(plan.fleet.partitions) do
    local unplaced = count_unplaced(plan, p, free) * (p.bytes or 0)
    if unplaced > 0 then
      bytes = bytes + unplaced
      example = example or p
    end
  end
  if example then
    local gap = "%s of replicas do not fit where they belong, such as one of %s, because no disk may exceed %s; " ..
      "add a broker, or raise the limit with --set max_disk"
    add({ code = "no-space", is_tolerable = true }, gap, format_bytes(bytes), text.name_of(example), limit)
  end
end

return shortfall
