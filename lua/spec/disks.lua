-- What the brokers of veena.brokers really store: replicas, unfinished copies, and data that has left them.

---@class veena.Disk
---@field id string
---@field capacity? number
---@field other_bytes number space that no partition accounts for
---@field stored number the sum of its replicas' `size`
---@field incoming number bytes of unfinished copies
---@field kept table<veena.Stored, { bytes: number, expiry: number }> departed data
---@field kept_bytes number
---@field peak number the most bytes that it has held
---@field stats? table<string, number> its described numbers; nil if it reports none
---@field down? boolean
---@field is_removed? boolean the cluster no longer has the member
---@field mute? boolean
---@field stalled? boolean
---@field report_at number
---@field arrival number when its latest report reaches the leader

---@class veena.Stored
---@field topic string
---@field partition integer
---@field name string TOPIC/PARTITION
---@field stats? table<string, number>
---@field size number its bytes before any growth
---@field holders table<veena.Disk, true>
---@field owner? veena.Disk
---@field owned_at number when it came to that owner; -math.huge if it was there from the start
---@field burst_phase_s? number
---@field load_at? fun(age_s: number): table<string, number> overrides `stats`, by the time on its owner
---@field copy? { to: veena.Disk, done: number, stall_s: number, is_repair: boolean, overfill: table? }
---@field is_active? boolean it is listed in `active`

---@class veena.Disks
---@field options table
---@field dice table
---@field find_limit fun(p: veena.Stored): integer the max_copy_rate that applies to its copy; 0 for none
---@field now number
---@field growth number the factor by which all partitions have grown
---@field members veena.Disk[]
---@field by_id table<string, veena.Disk>
---@field partitions veena.Stored[] those of a deleted topic stay, without an owner or holders
---@field by_name table<string, veena.Stored>
---@field by_topic table<string, veena.Stored[]>
---@field active veena.Stored[] those whose replicas may change without an intent
local Disks = {}
Disks.__index = Disks

---@param options table
---@param dice table
---@param find_limit fun(p: veena.Stored): integer
---@return veena.Disks
function Disks.new(options, dice, find_limit)
  return setmetatable({ options = options, dice = dice, now = 0, growth = 1, members = {}, by_id = {}, partitions = {},
    by_name = {}, by_topic = {}, active = {}, find_limit = find_limit }, Disks)
end

---@param id string
---@return veena.Disk
function Disks:add_member(id)
  local disk = { id = id, other_bytes = 0, stored = 0, incoming = 0, kept = {}, kept_bytes = 0, peak = 0, arrival = 0,
    report_at = self.now + self.options.report_s * self.dice:fraction() }
  self.members[#self.members + 1], self.by_id[id] = disk, disk
  return disk
end

---@param disk veena.Disk
---@return number bytes
function Disks:used(disk)
  return math.max(0, disk.other_bytes + disk.stored * self.growth + disk.incoming + disk.kept_bytes)
end

local function drop_kept(disk, p)
  disk.kept_bytes, disk.kept[p] = disk.kept_bytes - (disk.kept[p] and disk.kept[p].bytes or 0), nil
end

local function keep(self, disk, p, bytes)
  if self.options.keep_s > 0 then
    drop_kept(disk, p)
    bytes = math.floor(bytes) -- Sums of integers do not depend on their order.
    disk.kept[p], disk.kept_bytes = { bytes = bytes, expiry = self.now + self.options.keep_s }, disk.kept_bytes + bytes
  end
end

---@return table<veena.Disk, true> holders, veena.Disk? target, boolean is_repair, boolean is_changing
local function read_replicas(self, a)
  local holders, target, is_repair, is_changing = {}, self.by_id[a.target_id], false, a.target_id ~= nil
  for _, r in ipairs(a.replicas or { { id = a.owner_id } }) do
    local disk = self.by_id[r.id]
    is_changing = is_changing or r.coming or r.replaces ~= nil
    if disk and r.coming then
      target, is_repair = disk, not self.by_id[r.replaces] or self.by_id[r.replaces].down == true
    elseif disk then
      holders[disk] = true
    end
  end
  return holders, target, is_repair, is_changing
end

---Brings the disks in line with an assignment.
---@param a table
---@return veena.Stored
function Disks:follow(a)
  local name = a.topic .. "/" .. a.partition
  local p = self.by_name[name]
  if not p then
    p = { topic = a.topic, partition = a.partition, name = name, size = 0, holders = {}, owned_at = -math.huge,
      owner = self.by_id[a.owner_id] }
    self.partitions[#self.partitions + 1], self.by_name[name] = p, p
    self.by_topic[a.topic] = self.by_topic[a.topic] or {}
    table.insert(self.by_topic[a.topic], p)
  end
  local holders, target, is_repair, is_changing = read_replicas(self, a)
  local copy = p.copy
  if copy and copy.to ~= target then
    copy.to.incoming, p.copy = copy.to.incoming - copy.done, nil
    keep(self, copy.to, p, holders[copy.to] and 0 or copy.done)
  end
  if target and not p.copy then
    drop_kept(target, p)
    p.copy = { to = target, done = 0, is_repair = is_repair,
      stall_s = self.dice:fraction() < self.options.stall and self.options.stall_s or 0 }
  end
  for disk in pairs(p.holders) do
    disk.stored = disk.stored - p.size
    if not holders[disk] then
      keep(self, disk, p, p.size * self.growth)
    end
  end
  for disk in pairs(holders) do
    disk.stored = disk.stored + p.size
    drop_kept(disk, p)
  end
  if p.owner ~= self.by_id[a.owner_id] then
    p.owned_at = self.now
  end
  p.holders, p.owner = holders, self.by_id[a.owner_id]
  if is_changing and not p.is_active then
    self.active[#self.active + 1], p.is_active = p, true
  end
  return p
end

---Follows the partitions that were changing.
---@param c table cluster
function Disks:follow_active(c)
  local active = self.active
  self.active = {}
  for _, p in ipairs(active) do
    p.is_active = false
    self:follow(c:assignment(p.topic, p.partition))
  end
end

---Its data leaves the disks as that of a moved replica does.
---@param topic string
function Disks:drop_topic(topic)
  for _, p in ipairs(self.by_topic[topic] or {}) do
    self:follow{ topic = topic, partition = p.partition, replicas = {} }
    self.by_name[p.name] = nil
  end
  self.by_topic[topic] = nil
  local rest = {}
  for _, p in ipairs(self.active) do
    if p.topic ~= topic then
      table.insert(rest, p)
    end
  end
  self.active = rest
end

---@param p veena.Stored
---@param bytes number
function Disks:resize(p, bytes)
  local size = bytes / self.growth
  for disk in pairs(p.holders) do
    disk.stored = disk.stored + size - p.size
  end
  p.size = size
end

---@param a table an assignment
---@param target string
---@return number? fraction
local function find_progress(a, target)
  for _, replica in ipairs(a.replicas or {}) do
    if replica.id == target then
      return replica.copied
    end
  end
  local progress = a.target_id == target and a.progress
  if not progress then
    return nil
  elseif progress.copied_bytes < progress.total_bytes then
    return progress.copied_bytes / progress.total_bytes
  elseif progress.phase == "frozen" then
    return 1
  end
  return progress.copied_bytes / math.max(progress.copied_bytes, a.stats and a.stats.bytes or 0, 1)
end

---Lets a copy that was described in flight go on from its progress. If that is unknown, the target's growth tells it.
---@param p veena.Stored
---@param a table its assignment
---@param c table cluster
function Disks:resume_copy(p, a, c)
  local copy = p.copy
  if not copy or copy.done > 0 then
    return
  end
  local bytes = p.size * self.growth
  local fraction = find_progress(a, copy.to.id)
  if fraction then
    copy.done = bytes * fraction
  else
    local ledger = c:member(copy.to.id).ledger
    copy.done = math.max(0, math.min(bytes, (ledger and ledger.grown or 0) - copy.to.incoming))
  end
  copy.to.incoming = copy.to.incoming + copy.done
end

local function is_flowing(p)
  return p.copy and p.owner and not (p.owner.down or p.copy.to.down or p.copy.to.stalled) and p.copy.stall_s <= 0
end

---The copies into one broker share its bandwidth equally, and the limited ones share its limit too.
---@return table<veena.Stored, number> rates the bytes per second of each copy that advances
---@return table<veena.Disk, integer> copies how many of them each broker receives
local function list_rates(self)
  local copies, limited, limits = {}, {}, {}
  for _, p in ipairs(self.active) do
    if is_flowing(p) then
      local to = p.copy.to
      copies[to] = (copies[to] or 0) + 1
      limits[p] = self.find_limit(p)
      if limits[p] > 0 then
        limited[to] = (limited[to] or 0) + 1
      end
    end
  end
  local rates = {}
  local growth_per_s = self.growth * math.log(1 + self.options.growth) / 3600
  for p, limit in pairs(limits) do
    rates[p] = self.options.copy_rate / copies[p.copy.to]
    if limit > 0 then -- The limit is on top of the partition's own writes.
      rates[p] = math.min(rates[p], limit / limited[p.copy.to] + p.size * growth_per_s)
    end
  end
  return rates, copies
end

---@return string[] ids of the brokers that have copies, none of which advances
function Disks:list_stalled()
  local _, copies = list_rates(self)
  local ids = {}
  for _, p in ipairs(self.active) do
    if p.copy and not copies[p.copy.to] then
      table.insert(ids, p.copy.to.id)
    end
  end
  return ids
end

---@return number? seconds until the next copy ends at today's rates; nil if there is no copy
function Disks:next_copy_s()
  local rates, least = list_rates(self), nil
  for _, p in ipairs(self.active) do
    if p.copy then
      least = math.min(least or math.huge,
        is_flowing(p) and (p.size * self.growth - p.copy.done) / rates[p] or math.huge)
    end
  end
  return least
end

local function check_overfill(self, p, overfills)
  local copy = p.copy
  local fill = (copy.to.capacity or 0) > 0 and self:used(copy.to) / copy.to.capacity or 0
  if fill > self.options.max_disk + 1e-9 then
    if not copy.overfill then
      copy.overfill = { member = copy.to.id, topic = p.topic, partition = p.partition, is_repair = copy.is_repair }
      overfills[#overfills + 1] = copy.overfill
    end
    copy.overfill.disk = fill
  end
end

---Lets partitions grow, departed data expire, and copies proceed.
---@param seconds number
---@param overfills table[] gets each copy that writes to a disk above the limit
---@return table<string, true> unfinished the partitions whose copy goes on
function Disks:advance(seconds, overfills)
  local rates, unfinished = list_rates(self), {}
  self.now, self.growth = self.now + seconds, self.growth * (1 + self.options.growth) ^ (seconds / 3600)
  for _, disk in ipairs(self.members) do
    for p, kept in pairs(disk.kept) do
      if kept.expiry <= self.now then
        drop_kept(disk, p)
      end
    end
  end
  for _, p in ipairs(self.active) do
    local copy = p.copy
    if copy and is_flowing(p) then
      local left, most = p.size * self.growth - copy.done, rates[p] * seconds
      local bytes = math.min(left, most)
      copy.done, copy.to.incoming = copy.done + bytes, copy.to.incoming + bytes
      unfinished[p.name] = left > most or nil
      if bytes > 0 then
        check_overfill(self, p, overfills)
      end
    elseif copy then
      copy.stall_s, unfinished[p.name] = copy.stall_s - seconds, true
    end
  end
  for _, disk in ipairs(self.members) do
    disk.peak = math.max(disk.peak, self:used(disk))
  end
  return unfinished
end

return Disks
