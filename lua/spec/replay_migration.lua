-- Take the one-time migration to a candidate's layout out of a replay, by starting from its result.
--
-- The cluster first comes to rest under the old layout, so that the drains and repairs that were pending do not count
-- as part of the change. Their replicas stay where they were, and the replay itself moves them.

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

---@param ids string[]
---@return table<string, integer> positions
local function index_ids(ids)
  local positions = {}
  for i, id in ipairs(ids) do
    positions[id] = i
  end
  return positions
end

---@param ids string[]
---@param others string[]
---@return string[] the ids that are not among the others
local function subtract(ids, others)
  local is_other = index_ids(others)
  local rest = {}
  for _, id in ipairs(ids) do
    if not is_other[id] then
      table.insert(rest, id)
    end
  end
  return rest
end

---Removes the arrival that replaces the member: one in its site, or else the first.
---@param cluster table
---@param arrivals string[]
---@param id string
---@return string?
local function take_successor(cluster, arrivals, id)
  for i, arrival in ipairs(arrivals) do
    if cluster:member(arrival).site == cluster:member(id).site then
      return table.remove(arrivals, i)
    end
  end
  return table.remove(arrivals, 1)
end

---@class veena.Relocation
---@field old string[] the owner, and then the other members
---@field new string[] the member that takes the place of each of those
---@field owner string

---Returns the part of the change that the partition can make at the start: the moves of replicas that nothing else
---would have moved.
---@param start table cluster
---@param is_departing table<string, true>
---@param old string[] the holders at the start
---@param at_rest string[] under the old layout
---@param changed string[] under the new one
---@return veena.Relocation
local function find_relocation(start, is_departing, old, at_rest, changed)
  local position = index_ids(old)
  local arrivals = subtract(changed, at_rest)
  local new = table.move(old, 1, #old, 1, {})
  for _, id in ipairs(subtract(at_rest, changed)) do
    local successor = take_successor(start, arrivals, id)
    if successor and position[id] and not position[successor] and not is_departing[id] then
      new[position[id]] = successor
    end
  end
  local owner = new[1]
  if old[1] == at_rest[1] and not is_departing[old[1]] and index_ids(new)[changed[1]] then
    owner = changed[1]
  end
  return { old = old, new = new, owner = owner }
end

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
      local rest = at_rest[topic][i]
      if holders ~= "" and rest == without_change[topic][i] and rest ~= with_change[topic][i] then
        relocations[("%s/%d"):format(topic, i - 1)] =
          find_relocation(start, is_departing, split_ids(holders), split_ids(rest), split_ids(with_change[topic][i]))
      end
    end
  end
  return relocations
end

---@param total veena.Migration
---@param relocation veena.Relocation
---@param bytes? number
local function count_copies(total, relocation, bytes)
  local copies = #subtract(relocation.new, relocation.old)
  total.copies = total.copies + copies
  if bytes and copies > 0 then
    total.bytes = (total.bytes or 0) + copies * bytes
  end
  if relocation.new[2] and relocation.owner ~= relocation.old[1] then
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

---Returns nil if the partition is being copied, or if its new leader is not in sync.
---@param a table an assignment as a description has it
---@param relocation veena.Relocation
---@return table? assignment
local function relocate_partition(a, relocation)
  local position = index_ids(relocation.old)
  local replicas = {}
  for _, given in ipairs(a.replicas or {}) do
    local replica = given
    if type(given) == "string" then
      replica = { id = given }
    end
    local id = relocation.new[position[replica.id]]
    if replica.coming or replica.id == relocation.owner and replica.in_sync == false then
      return nil
    elseif id ~= replica.id then
      replica = { id = id }
    end
    if id == relocation.owner then
      table.insert(replicas, 1, replica)
    else
      table.insert(replicas, replica)
    end
  end
  if a.target_id or not a.owner_id or a.owner_id == "" then
    return nil
  end
  return { topic = a.topic, partition = a.partition, stats = a.stats, owner_id = relocation.owner,
    replicas = a.replicas and replicas }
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
    local has_change = relocation and (relocation.owner ~= a.owner_id or subtract(relocation.new, relocation.old)[1])
    assignments[i] = has_change and relocate_partition(a, relocation) or a
    if assignments[i] ~= a then
      local bytes = a.stats and a.stats.bytes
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
