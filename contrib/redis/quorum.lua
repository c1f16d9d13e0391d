-- Chooses the data that a new primary starts from.
--
-- veena elects any in-sync replica, but `WAIT 1` puts a write on only two servers. The new primary therefore seals all
-- replicas but one. That set includes one of any two servers, and leaves the old primary no replica to acknowledge it.

local quorum = {}

---@class redis.Position
---@field epoch integer of the data
---@field led integer the assignment version at which the replica was the primary of that epoch, or 0
---@field offset integer the replication offset
---@field exact boolean false after a restart, when the fields above are lower bounds
---@field joined integer? the highest epoch in which it may have received writes; nil if it is empty
---@field peers table<string, string> the agents whose replicas may have acknowledged writes: addresses by id
---@field durable boolean? as a primary, it flushed each write before replicating it
---@field single boolean? the partition had no replicas

-- A primary has everything of its epoch. Redis keeps no offset without replicas or across a restart.
local function is_ahead(a, b)
  local has_offsets = a.exact and b.exact and not (a.single or b.single)
  if a.epoch ~= b.epoch then
    return a.epoch > b.epoch
  elseif a.led ~= b.led and not has_offsets then
    return a.led > b.led
  end
  return a.offset > b.offset
end

-- The replicas that may hold acknowledged writes. They can include one that has just left the assignment.
---@param positions table<string, redis.Position>
---@return table<string, string>
function quorum.holders(positions)
  local newest, holders = 0, {}
  for _, at in pairs(positions) do
    newest = math.max(newest, at.epoch)
  end
  for _, at in pairs(positions) do
    for id, addr in pairs(at.epoch == newest and at.peers or {}) do
      holders[id] = addr
    end
  end
  return holders
end

---@param self_id string wins a tie
---@param replicas table<string, any> the assignment's, by id
---@param positions table<string, redis.Position> of the sealed replicas
---@param lost table<string, boolean> replicas that will never respond
---@return string? id of the replica to start from; nil if more must respond
function quorum.choose(self_id, replicas, positions, lost)
  local holders, voters, covered = quorum.holders(positions), {}, -1
  for _, set in ipairs{ replicas, holders } do
    for id in pairs(set) do
      voters[id] = true
    end
  end
  for _, at in pairs(positions) do
    if at.led > 0 and (at.exact or at.durable and at.joined == at.epoch) then
      covered = math.max(covered, at.epoch)
    end
  end
  local function best_of(is_trusted, may_miss)
    local best
    for id in pairs(voters) do
      local at = positions[id]
      if not (at and is_trusted(at, id)) then
        may_miss = may_miss - 1
      elseif not best or is_ahead(at, positions[best]) or id == self_id and not is_ahead(positions[best], at) then
        best = id
      end
    end
    return may_miss >= 0 and best or nil
  end
  -- An empty replica counts if it is new, and not if it has lost its disk.
  local function is_intact(at, id)
    return at.exact or not at.joined and not holders[id]
  end
  -- A restarted replica has nothing that the primary of its last epoch lacks.
  local function is_covered(at, id)
    return is_intact(at, id) or at.joined and at.joined <= covered
  end
  local best = best_of(is_intact, 1)
  best = best and positions[best].joined and best or best_of(is_covered, 1)
  local complete, has_data = true, false
  for id in pairs(voters) do
    complete = complete and (positions[id] ~= nil or lost[id] == true)
    has_data = has_data or positions[id] ~= nil and positions[id].joined ~= nil
  end
  if best and (positions[best].joined or not has_data) then
    return best
  end
  return complete and best_of(function() return true end, math.huge) or nil
end

return quorum
