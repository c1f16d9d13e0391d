--!veena 2
-- A shortcut through the turns of engine.place, for when no hook has a say, and there is one queue for each replica or
-- one for all. Each member's number of turns then follows from a division, and the first in a queue get the remainder.

local INDEX = require("engine.place.queues").INDEX
local contains = require("engine.tables").contains

-- Returns `count` leaders in turns, fewest leaderships first, and takes their replicas out of the members' turns.
local function list_leaders(members, keys, count)
  local leaders, chosen = {}, 0
  table.sort(keys)
  while chosen < count do
    for i = 1, #keys do
      local m = members[keys[i] & INDEX]
      if m.turns > 0 and chosen < count then
        chosen = chosen + 1
        leaders[chosen], m.turns = m, m.turns - 1
      end
    end
  end
  return leaders
end

-- Returns the queue's remaining turns in random order, so that many members can take over from a failed one.
local function list_followers(members, queue, size)
  local ids, count, dice = {}, 0, queue[1] + queue[size]
  for i = 1, size do
    local m = members[queue[i] & INDEX]
    local id = m.id
    for _ = 1, m.turns do
      dice, count = dice * 0x5851f42d4c957f2d + 1, count + 1
      local at = (dice >> 33) % count + 1
      ids[count] = ids[at]
      ids[at] = id
    end
  end
  return ids
end

-- Adds a follower that the partition already has to an earlier partition, and takes one of that in return.
local function trade(sets, last, id)
  for i = last - 1, 1, -1 do
    for k = 2, not contains(sets[i], id) and #sets[i] or 0 do
      if not contains(sets[last], sets[i][k]) then
        sets[i][k], sets[last][#sets[last] + 1] = id, sets[i][k]
        return true
      end
    end
  end
end

-- All replicas come from one queue, so a partition can draw a member twice. Returns false if that cannot be helped.
local function add_distinct(sets, followers, copies)
  local taken = 0
  for i = 1, #sets do
    local ids = sets[i]
    for k = 2, copies do
      taken = taken + 1
      local at = taken
      while followers[at] and contains(ids, followers[at]) do
        at = at + 1
      end
      if followers[at] then
        ids[k], followers[at] = followers[at], followers[taken]
      elseif not trade(sets, i, followers[taken]) then
        return false
      end
    end
  end
  return true
end

---Returns the result of a placement policy, or nil if the shortcut does not apply.
---@type fun(q: engine.Queues, partitions: integer[]): table?
return function(q, partitions)
  local members, copies, count, is_single, keys, owners = q.members, q.copies, #partitions, #q.list == 1, {}, {}
  local turns = is_single and count * copies or count
  for _, queue in ipairs(q.list) do
    if queue[#queue] >> 50 > 0
      or (is_single and #queue < copies or not is_single and not (queue.site and #q.list == copies)) then
      return nil -- Some members have had turns or are a last choice, or the replicas must choose among the sites.
    end
    local share, remainder = turns // #queue, turns % #queue
    for i = 1, copies > 1 and math.min(#queue, turns) or 0 do
      local m = members[queue[i] & INDEX]
      m.turns, keys[#keys + 1] = i <= remainder and share + 1 or share, m.leads << 15 | m.index
    end
  end
  if copies == 1 then
    local queue = q.list[1]
    for i = 1, count do
      owners[partitions[i]] = members[queue[(i - 1) % #queue + 1] & INDEX].id
    end
    return owners
  end
  local leaders, sets = list_leaders(members, keys, count), {}
  for i = 1, count do
    local ids = { leaders[i].id, nil, nil } -- It reserves space for the usual two followers.
    sets[i], owners[partitions[i]] = ids, ids
  end
  for _, queue in ipairs(q.list) do
    local followers, site, taken = list_followers(members, queue, math.min(#queue, turns)), queue.site, 0
    if is_single then
      return add_distinct(sets, followers, copies) and owners or nil
    end
    for i = 1, count do
      if leaders[i].site ~= site then
        local ids = sets[i]
        taken = taken + 1
        ids[#ids + 1] = followers[taken]
      end
    end
  end
  return owners
end
