-- Properties of a settled cluster, for a rebalance policy that declares `check = { spread = N }`.
--
-- A property fails only if the checker can name a permitted change that would improve it.

local balance = {}

---@return table<string, boolean> ids
---@return boolean healthy every replica exists, is in sync and is on a live member
local function replicas_of(c, a)
  local ids, healthy = {}, #a.replicas >= c:topic(a.topic).replicas
  for _, r in ipairs(a.replicas) do
    ids[r.id], healthy = true, healthy and r.in_sync and c:member(r.id).status == "alive"
  end
  return ids, healthy
end

-- Counts the replicas in the rack of `id`, apart from the one on `without`. A member without a rack, among members that
-- have one, may be in any of them.
local function peers(state, a, id, without)
  local count = state.has_racks and state.rack[id] == id and id ~= without and 1 or 0
  for _, r in ipairs(a.replicas) do
    count = count + (r.id ~= without and state.rack[r.id] == state.rack[id] and 1 or 0)
  end
  return count
end

local function check_replica(trial, state, a, holders, id)
  local name, counts, crowding = a.topic .. "/" .. a.partition, state.counts, peers(state, a, id, id)
  local to = crowding > 0 and trial:taker(a, state.all, function(m) return peers(state, a, m.id) == 0 end)
  if to then
    trial:fail("racks", "%s has two replicas in %s, although %s could take one", name, state.rack[id], to)
  end
  to = counts[id] and trial:taker(a, state.all, function(m)
    return counts[id].replicas - counts[m.id].replicas > trial.spread and not holders[m.id]
      and peers(state, a, m.id, id) <= crowding
  end)
  if to then
    trial:fail("replicas", "%s has %d replicas and %s has %d, and %s could move", id, counts[id].replicas, to,
      counts[to].replicas, name)
  end
  -- A policy may leave leaderships uneven until a dead member returns and takes its share.
  local leader = not state.has_dead_replica and counts[a.owner_id]
  if leader and counts[id] and leader.leads - counts[id].leads > trial.spread then
    trial:fail("leadership", "%s leads %d partitions and %s only %d, although it could lead %s", a.owner_id,
      leader.leads, id, counts[id].leads, name)
  end
end

-- With even totals, an exchange can always spread an unreplicated topic, unless some partitions are restricted.
local function check_topic(trial, state, assignments)
  local held, total, least = {}, 0, math.huge
  for _, a in ipairs(assignments) do
    held[a.owner_id], total = (held[a.owner_id] or 0) + 1, total + (state.counts[a.owner_id] and 1 or 0)
  end
  for _, m in ipairs(state.all) do
    least = math.min(least, held[m.id] or 0)
  end
  for _, m in ipairs(state.all) do
    if (held[m.id] or 0) > math.ceil(1.5 * total / #state.all) + trial.spread then
      trial:fail("topics", "%s has %d of the %d partitions of %s, and another member has %d", m.id, held[m.id],
        #assignments, assignments[1].topic, least)
    end
  end
end

---@param trial table
---@param all table[] the members that may receive partitions
function balance.check_settled(trial, all)
  local c, state, unreplicated = trial.cluster, { all = all, rack = {}, counts = {} }, {}
  local is_restricted = trial.has_allowed or c:setting("max_moves") < 2
  for _, m in ipairs(c:members()) do
    state.rack[m.id] = m.tags[trial.site_tag] or m.labels[trial.site_tag] or m.id
    state.has_racks = state.has_racks or state.rack[m.id] ~= m.id
    state.has_dead_replica = state.has_dead_replica or m.status == "dead" and c:counts(m.id).replicas > 0
  end
  for _, m in ipairs(all) do
    state.counts[m.id] = c:counts(m.id)
  end
  for topic in c:topics() do
    local assignments = c:assignments(topic.name)
    unreplicated[#unreplicated + 1] = (topic.replicas or 1) == 1 and assignments or nil
    for _, a in ipairs(assignments) do
      is_restricted = is_restricted or a.pinned or topic.parent
      if a.replicas and not a.pinned then
        local holders, healthy = replicas_of(c, a)
        for _, r in ipairs(healthy and #a.replicas == topic.replicas and a.replicas or {}) do
          check_replica(trial, state, a, holders, r.id)
        end
      end
    end
  end
  for _, assignments in ipairs(is_restricted and {} or unreplicated) do
    check_topic(trial, state, assignments)
  end
end

---Checks a leadership transfer. One away from a replica that is leaving is not for balance.
---@param trial table
---@param a table the assignment
function balance.check_transfer(trial, a)
  local leader = trial.cluster:member(a.owner_id)
  local is_leaving = not leader or leader.draining
  for _, r in ipairs(a.replicas) do
    is_leaving = is_leaving or r.replaces == a.owner_id
  end
  if not is_leaving and not select(2, replicas_of(trial.cluster, a)) then
    trial:fail("degraded", "%s/%d changes its leader while a replica is missing or behind", a.topic, a.partition)
  end
end

return balance
