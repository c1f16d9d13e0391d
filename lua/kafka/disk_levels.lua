-- Follow the brokers' disks through the batches of a plan, and keep them below the level of the fullest one.
--
-- Kafka deletes an old replica only once the new one is in sync, and the copies of a batch end in any order. So a
-- batch can use only the space that is free at its start.

local format_bytes = require "veena.spec.format_bytes"

---@class veena.KafkaDisk
---@field id string
---@field capacity? number
---@field used number after the batches so far
---@field final number after the plan
---@field limit number the bytes at which it is as full as the fullest disk is before or after the plan

---@class veena.DiskLevels
---@field disks table<string, veena.KafkaDisk> by broker
---@field arriving table<string, number> by broker, the bytes that it has yet to receive
---@field overflow? { id: string, bytes: number } the most by which a batch has exceeded a capacity
local Levels = {}
Levels.__index = Levels

local disk_levels = {}

---@param change veena.KafkaChange
---@return number
local function size_of(change)
  return change.partition.bytes or 0
end

---@param totals table<string, number> by broker
---@param ids string[]
---@param bytes number
local function add_bytes(totals, ids, bytes)
  for _, id in ipairs(ids) do
    totals[id] = (totals[id] or 0) + bytes
  end
end

---@param changes veena.KafkaChange[]
---@return table<string, number> bytes by broker
local function sum_arrivals(changes)
  local arriving = {}
  for _, change in ipairs(changes) do
    add_bytes(arriving, change.added, size_of(change))
  end
  return arriving
end

---The level of a disk is the share of its capacity. Disks without one are compared with each other, in bytes.
---@param disks table<string, veena.KafkaDisk>
local function set_limits(disks)
  local most_bytes = 0
  local most_share = 0.0
  for _, disk in pairs(disks) do
    if disk.capacity then
      most_share = math.max(most_share, math.max(disk.used, disk.final) / disk.capacity)
    else
      most_bytes = math.max(most_bytes, disk.used, disk.final)
    end
  end
  for _, disk in pairs(disks) do
    disk.limit = most_bytes
    if disk.capacity then -- Rounding must not put the fullest disk above its own level.
      disk.limit = math.max(math.min(most_share, 1) * disk.capacity, disk.used, disk.final)
    end
  end
end

---@param plan veena.KafkaPlan
---@return veena.DiskLevels
function disk_levels.new(plan)
  local gained = sum_arrivals(plan.changes)
  for _, change in ipairs(plan.changes) do
    add_bytes(gained, change.removed, -size_of(change))
  end
  local disks = {}
  for _, broker in ipairs(plan.brokers) do
    local used = broker.bytes or 0
    disks[broker.id] = { id = broker.id, capacity = broker.capacity, used = used, limit = 0,
      final = used + (gained[broker.id] or 0) }
  end
  set_limits(disks)
  return setmetatable({ disks = disks, arriving = sum_arrivals(plan.changes) }, Levels)
end

---Returns the brokers that cannot take all of their new replicas before some old ones have left.
---@param self veena.DiskLevels
---@return veena.IdSet
local function find_short(self)
  local is_short = {}
  for id, bytes in pairs(self.arriving) do
    if bytes > 0 and self.disks[id].used + bytes > self.disks[id].limit then
      is_short[id] = true
    end
  end
  return is_short
end

---Returns the changes that take a replica off such a broker.
---@param is_short veena.IdSet
---@param changes veena.KafkaChange[]
---@return table<veena.KafkaChange, boolean>
local function find_relieving(is_short, changes)
  local is_relieving = {}
  for _, change in ipairs(changes) do
    for _, id in ipairs(change.removed) do
      if is_short[id] then
        is_relieving[change] = true
      end
    end
  end
  return is_relieving
end

---Returns a function that adds a change to a new batch, or returns false if one of its targets lacks the space.
---
---A repair does not wait for other moves, unless its disk would run full. The others leave space for the repairs, and
---for the changes that relieve a disk. Otherwise they could take the space that an exchange needs to get started.
---@param candidates veena.KafkaChange[]
---@return fun(change: veena.KafkaChange): boolean
function Levels:begin_batch(candidates)
  local is_short = find_short(self)
  if not next(is_short) then
    return function() return true end
  end
  local is_relieving = find_relieving(is_short, candidates)
  local taken = {}
  local for_repairs = {}
  local for_relief = {}
  local function reserve(change, bytes)
    if change.is_repair then
      add_bytes(for_repairs, change.added, bytes)
    elseif is_relieving[change] then
      add_bytes(for_relief, change.added, bytes)
    end
  end
  local function count_free(change, disk)
    local used = disk.used + (taken[disk.id] or 0)
    if change.is_repair then
      return (disk.capacity or math.huge) - used
    elseif is_relieving[change] then
      return disk.limit - used - (for_repairs[disk.id] or 0)
    end
    return disk.limit - used - (for_repairs[disk.id] or 0) - (for_relief[disk.id] or 0)
  end
  for _, change in ipairs(candidates) do
    reserve(change, size_of(change))
  end
  return function(change)
    local bytes = size_of(change)
    for _, id in ipairs(change.added) do
      if bytes > 0 and bytes > count_free(change, self.disks[id]) then
        return false
      end
    end
    add_bytes(taken, change.added, bytes)
    reserve(change, -bytes)
    return true
  end
end

---For when no change has space: returns the one that relieves a disk and goes least beyond the level.
---@param candidates veena.KafkaChange[]
---@return veena.KafkaChange
function Levels:find_least_overfill(candidates)
  local is_relieving = find_relieving(find_short(self), candidates)
  local best = candidates[1]
  local least = math.huge
  for _, change in ipairs(candidates) do
    local fill = 0.0
    for _, id in ipairs(change.added) do
      fill = math.max(fill, (self.disks[id].used + size_of(change)) / self.disks[id].limit)
    end
    if is_relieving[change] and fill < least then
      best = change
      least = fill
    end
  end
  return best
end

---@param batch veena.KafkaChange[]
---@param disk veena.KafkaDisk
---@param peak number
---@return string
local function describe_overfill(batch, disk, peak)
  local cause = "an exchange of replicas"
  for _, change in ipairs(batch) do
    for _, id in ipairs(change.added) do
      if id == disk.id and change.is_repair then
        cause = "a repair"
      end
    end
  end
  local level = format_bytes(peak)
  if disk.capacity then
    level = ("%.0f%%"):format(100 * peak / disk.capacity)
  end
  return ("%s takes broker %s to %s, which is %s more"):format(cause, disk.id, level, format_bytes(peak - disk.limit))
end

---Counts a batch as executed.
---@param batch veena.KafkaChange[]
---@return string? overfill which disk goes furthest beyond the level meanwhile, and why
function Levels:apply(batch)
  local arriving = sum_arrivals(batch)
  for id, bytes in pairs(arriving) do
    self.arriving[id] = self.arriving[id] - bytes
  end
  local most = 0
  local overfill
  for _, change in ipairs(batch) do
    for _, id in ipairs(change.added) do
      local disk = self.disks[id]
      local peak = disk.used + arriving[id]
      if arriving[id] > 0 and peak - disk.limit > most then
        most = peak - disk.limit
        overfill = describe_overfill(batch, disk, peak)
      end
      local lacking = peak - (disk.capacity or math.huge)
      if arriving[id] > 0 and lacking > (self.overflow and self.overflow.bytes or 0) then
        self.overflow = { id = id, bytes = lacking }
      end
    end
  end
  for _, change in ipairs(batch) do
    add_bytes(arriving, change.removed, -size_of(change))
  end
  for id, bytes in pairs(arriving) do
    self.disks[id].used = self.disks[id].used + bytes
  end
  return overfill
end

return disk_levels
