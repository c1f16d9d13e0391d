-- The log has no load reports, so a replay assumes today's sizes and load.

---@class veena.TodaysLoad
---@field has_sizes boolean some partition reports its bytes
---@field package partitions table<string, table<integer, table>> stats by topic and partition
---@field package members table<string, table> stats by id, with only those bytes that no partition explains
---@field package typical? table the same for a broker that reports nothing today
local Load = {}
Load.__index = Load

---@param record table a member or an assignment
---@return table<string, number>?
local function copy_stats(record)
  local source = record.smoothed or record.stats
  if not source then
    return record.last_bytes and { bytes = record.last_bytes }
  end
  local stats = {}
  for name, value in pairs(source) do
    stats[name] = value
  end
  stats.age_s = nil
  return stats
end

---@param view table a description whose assignments have their stats
---@return table<string, number> bytes by member
local function sum_replicas(view)
  local sums = {}
  for _, a in ipairs(view.assignments) do
    for _, replica in ipairs(a.replicas or { { id = a.owner_id } }) do
      if replica.id and not replica.coming and a.stats then
        sums[replica.id] = (sums[replica.id] or 0) + (a.stats.bytes or 0)
      end
    end
  end
  return sums
end

---@param self veena.TodaysLoad
---@param view table
local function read_partitions(self, view)
  for _, a in ipairs(view.assignments) do
    local stats = copy_stats(a)
    self.partitions[a.topic] = self.partitions[a.topic] or {}
    self.partitions[a.topic][a.partition] = stats
    self.has_sizes = self.has_sizes or stats ~= nil and stats.bytes ~= nil
  end
end

---@param view table today's description of the brokers
---@param groups table[] and those of the workers
---@return veena.TodaysLoad
function Load.new(view, groups)
  local self = setmetatable({ has_sizes = false, partitions = {}, members = {} }, Load)
  for _, group in ipairs(groups) do
    read_partitions(self, group)
  end
  read_partitions(self, view)
  local stored = sum_replicas(view)
  local disks = {}
  for _, member in ipairs(view.members) do
    local stats = copy_stats(member)
    if stats and stats.bytes then
      stats.bytes = math.max(0, stats.bytes - (stored[member.id] or 0))
    end
    self.members[member.id] = stats
    if stats then
      table.insert(disks, stats)
    end
  end
  table.sort(disks, function(a, b) return (a.capacity or 0) < (b.capacity or 0) end)
  self.typical = disks[(#disks + 1) // 2]
  return self
end

---@param name string
---@return table<integer, table>? stats by partition
function Load:of_topic(name)
  local stats = self.partitions[name]
  if stats and next(stats) then
    return stats
  end
end

---@param member { id: string, kind: string? }
---@param stored_bytes number of the replicas that it had
---@return table? stats
function Load:of_member(member, stored_bytes)
  local today = self.members[member.id]
  if not today and member.kind == "broker" then
    today = self.typical
  end
  local stats = copy_stats{ stats = today }
  if stats and stats.bytes then
    stats.bytes = stats.bytes + stored_bytes
  end
  return stats
end

---@param view table a past description, which is changed in place
function Load:add_to(view)
  for _, a in ipairs(view.assignments) do
    a.stats = (self.partitions[a.topic] or {})[a.partition]
  end
  local stored = sum_replicas(view)
  for _, member in ipairs(view.members) do
    member.stats = self:of_member(member, stored[member.id] or 0)
  end
  view.has_load = nil -- The test kit derives it from the stats.
end

return Load
