-- Kafka's rules for who leads a partition and who is in sync. veena's failover policy has no say in them.

local availability = {}

---@class veena.KafkaState
---@field leader? string nil if the partition is offline
---@field in_sync veena.IdSet only replicas on brokers that are up
---@field is_unclean? boolean its leader was not in sync, so acknowledged records may be lost

---@param set veena.IdSet
---@return integer
function availability.count(set)
  local count = 0
  for _ in pairs(set) do
    count = count + 1
  end
  return count
end

local function find_first(ids, accepts)
  for _, id in ipairs(ids) do
    if accepts(id) then
      return id
    end
  end
  return nil
end

---@param p veena.KafkaPartition
---@param is_up veena.IdSet
---@return boolean
local function is_unaffected(p, is_up)
  for id in pairs(p.in_sync) do
    if not is_up[id] or p.failed[id] then
      return false
    end
  end
  return p.in_sync[p.leader] == true
end

---Returns the state of a partition once only the given brokers are up. Kafka elects the first replica that is in sync,
---then an eligible one, and any other only if the topic allows an unclean election. A lagging one stays out of sync.
---@param p veena.KafkaPartition
---@param is_up veena.IdSet
---@return veena.KafkaState
function availability.with_brokers(p, is_up)
  if is_unaffected(p, is_up) then
    return p --[[@as veena.KafkaState]]
  end
  local in_sync = {}
  if not p.leader then
    return { in_sync = in_sync }
  end
  local function works(id) return is_up[id] and not p.failed[id] end
  for id in pairs(p.in_sync) do
    in_sync[id] = works(id) or nil
  end
  -- A replica that a reassignment is removing is in sync, but not in the list.
  local leader = works(p.leader) and p.leader or find_first(p.replicas, function(id) return in_sync[id] end)
    or next(in_sync)
  if leader then
    return { leader = leader, in_sync = in_sync }
  end
  local eligible = find_first(p.replicas, function(id) return works(id) and p.eligible[id] end)
  leader = eligible or p.settings.is_unclean and find_first(p.replicas, works) or nil
  if leader then
    in_sync[leader] = true
  end
  return { leader = leader, in_sync = in_sync, is_unclean = leader ~= nil and not eligible }
end

---Returns the state of an online partition after a reassignment and the election of its preferred leader.
---@param change veena.KafkaChange
---@param state veena.KafkaState before the change
---@return veena.KafkaState
function availability.after_change(change, state)
  local in_sync, is_new = {}, {}
  for _, id in ipairs(change.added) do
    is_new[id] = true
  end
  for _, id in ipairs(change.replicas) do
    in_sync[id] = state.in_sync[id] or (is_new[id] or change.partition.adding[id]) and not change.observers[id] or nil
  end
  local preferred = change.replicas[1]
  local leader = in_sync[preferred] and preferred or in_sync[state.leader] and state.leader
    or find_first(change.replicas, function(id) return in_sync[id] end)
  return { leader = leader, in_sync = in_sync, is_unclean = state.is_unclean }
end

return availability
