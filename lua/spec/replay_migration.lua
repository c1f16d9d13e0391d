-- Take the one-time migration to a candidate's layout out of a replay, by starting from its result.
--
-- The cluster first comes to rest under the old layout, so that the drains and repairs that were pending do not count
-- as part of the change. Their partitions stay where they were, and the replay itself moves them.

local controller = require "veena.spec.controller"
local leader = require "veena.spec.leader"
local maps = require "veena.spec.maps"
local veena = require "veena.spec"

---@class veena.Migration
---@field copies integer
---@field bytes? number nil if no size is known
---@field leader_changes integer
---@field shard_moves integer

---@class veena.LayoutChange
---@field before table<string, userdata> policies by kind
---@field after table<string, userdata>
---@field settings table<string, any> those that change

local migration = {}

local MOST_MOVES = 1000 -- in a pass. Only the result matters, and not the pace.

---@param policies table<string, userdata>
---@param cluster table it stays unchanged
---@return table? cluster nil if it does not come to rest
local function come_to_rest(policies, cluster)
  local run = leader.start(policies, cluster)
  run.paused.liveness = true
  run.ignores_rules = true
  if run.cluster:setting("max_moves") > 0 then
    run.cluster:with({ settings = { max_moves = MOST_MOVES } }, true)
  end
  if run:settle{} then
    return run.cluster
  end
  return nil
end

---@param cluster table
---@return table<string, string[]> by topic; for each partition its owner, and then its other members
local function read_holders(cluster)
  local holders = {}
  for topic in cluster:topics() do
    holders[topic.name] = controller.list_holders(cluster, topic.name)
  end
  return holders
end

---@param text string
---@return string[]
local function split_ids(text)
  local ids = {}
  for id in text:gmatch("%S+") do
    table.insert(ids, id)
  end
  return ids
end

---@param cluster table
---@return table<string, true> the members whose replicas need a repair or a drain
local function find_departing(cluster)
  local is_departing = {}
  for _, id in ipairs(leader.list_silent(cluster)) do
    is_departing[id] = true
  end
  for _, member in ipairs(cluster:members()) do
    if member.draining then
      is_departing[member.id] = true
    end
  end
  return is_departing
end

---@param old string[]
---@param new string[]
---@param is_departing table<string, true>
---@return boolean
local function is_repair(old, new, is_departing)
  for _, id in ipairs(old) do
    if is_departing[id] then
      return true
    end
  end
  return #old ~= #new
end

---@class veena.Relocation
---@field old string[] the owner, and then the other members
---@field new string[]

---The old layout runs a second time, so that whatever any policy would do with more time is not taken for the change.
---@param start table cluster
---@param change veena.LayoutChange
---@return table<string, veena.Relocation> by TOPIC/PARTITION
local function find_relocations(start, change)
  local rested = come_to_rest(change.before, start)
  if not rested then
    return {}
  end
  local changed = come_to_rest(change.after, rested:with{ settings = change.settings })
  local unchanged = come_to_rest(change.before, rested)
  if not (changed and unchanged) then
    return {}
  end
  local is_departing = find_departing(start)
  local at_rest = read_holders(rested)
  local with_change = read_holders(changed)
  local without_change = read_holders(unchanged)
  local relocations = {}
  for topic, partitions in pairs(read_holders(start)) do
    for i, holders in ipairs(partitions) do
      local was_settled = holders == at_rest[topic][i] and holders == without_change[topic][i]
      if was_settled and holders ~= with_change[topic][i] then
        local relocation = { old = split_ids(holders), new = split_ids(with_change[topic][i]) }
        if not is_repair(relocation.old, relocation.new, is_departing) then
          relocations[("%s/%d"):format(topic, i - 1)] = relocation
        end
      end
    end
  end
  return relocations
end

---@param total veena.Migration
---@param relocation veena.Relocation
---@param bytes? number
local function count_copies(total, relocation, bytes)
  local had_replica = {}
  for _, id in ipairs(relocation.old) do
    had_replica[id] = true
  end
  for _, id in ipairs(relocation.new) do
    if not had_replica[id] then
      total.copies = total.copies + 1
      if bytes then
        total.bytes = (total.bytes or 0) + bytes
      end
    end
  end
  if relocation.new[2] and relocation.new[1] ~= relocation.old[1] then
    total.leader_changes = total.leader_changes + 1
  end
end

---@param members table[] as a description has them
---@param added_bytes table<string, number> by member
---@return table[]
local function resize_disks(members, added_bytes)
  local resized = {}
  for i, member in ipairs(members) do
    resized[i] = member
    if type(member) == "table" and added_bytes[member.id] and member.stats and member.stats.bytes then
      local bytes = math.max(0, member.stats.bytes + added_bytes[member.id])
      resized[i] = maps.merge(member, { stats = maps.merge(member.stats, { bytes = bytes }) })
    end
  end
  return resized
end

---@param description table
---@param relocations table<string, veena.Relocation>
---@param total veena.Migration
---@param has_workers boolean
---@return table description
local function relocate(description, relocations, total, has_workers)
  local added_bytes = {}
  local assignments = {}
  for i, a in ipairs(description.assignments) do
    local relocation = relocations[("%s/%d"):format(a.topic, a.partition)]
    assignments[i] = a
    if relocation then
      local bytes = a.stats and a.stats.bytes
      assignments[i] = { topic = a.topic, partition = a.partition, stats = a.stats, owner_id = relocation.new[1],
        replicas = a.replicas and relocation.new }
      for position, id in ipairs(relocation.new) do
        local old_id = relocation.old[position]
        added_bytes[id] = (added_bytes[id] or 0) + (bytes or 0)
        added_bytes[old_id] = (added_bytes[old_id] or 0) - (bytes or 0)
      end
      if has_workers then
        total.shard_moves = total.shard_moves + 1
      else
        count_copies(total, relocation, bytes)
      end
    end
  end
  local members = resize_disks(description.members, added_bytes)
  return maps.merge(description, { assignments = assignments, members = members })
end

---A layout that fails may be the very incident. The replay then starts from the real cluster, and reports the fault.
---@param description table of the cluster at the start; it stays unchanged
---@param change veena.LayoutChange
---@param total veena.Migration the moves are added to it
---@param has_workers boolean
---@return table description of that cluster after the migration
function migration.apply(description, change, total, has_workers)
  if not (description.assignments or {})[1] then
    return description
  end
  local ok, result = pcall(find_relocations, veena.cluster(description), change)
  local failure = result --[[@as any]]
  if ok then
    return relocate(description, result, total, has_workers)
  elseif type(failure) ~= "table" or failure.interrupted then
    error(failure, 0)
  end
  return description
end

return migration
