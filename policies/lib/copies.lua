--!veena 2
-- Rebalances replicated topics.
--
-- Repairs come first: add missing replicas and replace those on draining members. Then even out replica counts, and
-- leader counts, to within one. A new replica prefers a rack that has none. The leader's replica is never removed, and
-- leadership goes only to an in-sync replica with a recent heartbeat.

local copies = {}

local DEAD_TARGET_S = 120 -- how long a new replica waits for its dead member
local TRIES = 1000        -- maximum partitions to examine without finding a change

local function plan_one(plan, a, intent, reason)
  intent.topic, intent.partition, intent.reason = a.topic, a.partition, reason
  plan.intents[#plan.intents + 1] = intent
  plan.planned[a.topic .. "/" .. a.partition] = true
end

-- Returns true if a replica change is in flight or already planned for the partition.
local function is_changing(plan, a)
  if plan.planned[a.topic .. "/" .. a.partition] then
    return true
  end
  for _, r in ipairs(a.replicas) do
    if r.coming or r.replaces then
      return true
    end
  end
  return false
end

-- Returns the racks of all replicas except `gone`.
local function racks_of(plan, a, gone)
  local racks = {}
  for _, r in ipairs(a.replicas) do
    if r.id ~= gone and plan.rack[r.id] then
      racks[plan.rack[r.id]] = true
    end
  end
  return racks
end

local function holds(a, id)
  for _, r in ipairs(a.replicas) do
    if r.id == id then
      return true
    end
  end
  return false
end

-- Chooses the member for a new replica: an unused rack first, then the fewest replicas. The optional `fits` filters
-- candidates, and `or_silent` admits members without a recent heartbeat.
local function choose(cluster, plan, a, gone, fits, or_silent)
  local racks = racks_of(plan, a, gone)
  local best, best_near
  for _, id in ipairs(plan.keepers) do
    local near = racks[plan.rack[id] or false] or false
    local better = not best or (best_near and not near) or (near == best_near and plan.copies[id] < plan.copies[best])
    if better and (plan.heard[id] or or_silent) and not holds(a, id) and (not fits or fits(id, near))
      and cluster:allowed(a.topic, a.partition, id) then
      best, best_near = id, near
    end
  end
  return best
end

local function add(cluster, plan, a, gone, reason, fits)
  local to = choose(cluster, plan, a, gone, fits)
  if not to then
    plan.tries = plan.tries - 1
    return false
  end
  plan_one(plan, a, { from = gone, to = to }, reason)
  plan.copies[to] = plan.copies[to] + 1
  if gone and plan.copies[gone] then
    plan.copies[gone] = plan.copies[gone] - 1
  end
  plan.budget = plan.budget - 1
  return true
end

local function is_spent(plan)
  return plan.budget <= 0 or plan.tries <= 0
end

-- ---- stuck and surplus replicas ----

local function hopeless(cluster, id)
  local m = cluster:member(id)
  if not m then
    return id .. " is no longer a member"
  elseif m.draining then
    return id .. " is draining"
  elseif m.status == "dead" and m.silent_s >= DEAD_TARGET_S then
    return string.format("%s has been dead for %d s", id, m.silent_s // 1)
  end
end

-- Returns true if an in-sync replica is on a member that is alive or may return.
local function has_source(cluster, a)
  for _, r in ipairs(a.replicas) do
    local m = r.in_sync and cluster:member(r.id)
    if m and (m.status ~= "dead" or m.silent_s < DEAD_TARGET_S) then
      return true
    end
  end
  return false
end

local function take_back(cluster, plan)
  for _, a in ipairs(plan.copying) do
    local is_cut_off = not has_source(cluster, a)
    for _, r in ipairs(a.replicas) do
      local why = r.coming and (hopeless(cluster, r.id) or is_cut_off and "no replica is left to copy from")
      if why then
        plan_one(plan, a, { from = r.id }, why) -- the slot becomes free in the next pass
        break
      end
    end
  end
end

-- Chooses the replica to remove: out of sync first, then on a departing member, then on the most loaded one.
local function dispensable(cluster, plan, a)
  local chosen, chosen_rank
  for _, r in ipairs(a.replicas) do
    if r.id ~= a.owner_id then
      local m = cluster:member(r.id)
      local rank = (r.in_sync and 0 or 1000000) + ((not m or m.draining) and 500000 or 0) + (plan.copies[r.id] or 0)
      if not chosen or rank > chosen_rank then
        chosen, chosen_rank = r, rank
      end
    end
  end
  return chosen
end

-- Removes a surplus replica once enough others are in sync.
local function trim(cluster, plan)
  for a in cluster:surplus() do
    if plan.tries <= 0 then
      return
    end
    plan.tries = plan.tries - 1
    local topic, extra = cluster:topic(a.topic), not is_changing(plan, a) and dispensable(cluster, plan, a)
    local left = 0
    for _, r in ipairs(a.replicas) do
      left = left + (r.in_sync and r ~= extra and 1 or 0)
    end
    if extra and left >= topic.replicas then
      plan_one(plan, a, { from = extra.id }, string.format("%s needs only %d replicas", a.topic, topic.replicas))
    end
  end
end

-- ---- missing replicas ----

local function others_are_whole(a, id)
  for _, r in ipairs(a.replicas) do
    if r.id ~= id and not r.in_sync then
      return false
    end
  end
  return #a.replicas > 1
end

-- Replaces a draining member's replicas. If no member can take one, the drain waits. With the operator's override
-- the replica is dropped, provided that the others are in sync.
local function empty(cluster, plan, id)
  local may_drop = (cluster:member(id).labels or {})["veena.allow-fewer-replicas"] == "true"
  for a in cluster:copies(id) do
    if is_spent(plan) then
      return
    end
    if a.owner_id ~= "" and not is_changing(plan, a) and has_source(cluster, a) then
      local planned = add(cluster, plan, a, id, id .. " is draining")
      if may_drop and not planned and a.owner_id ~= id and others_are_whole(a, id)
        and not choose(cluster, plan, a, id, nil, true) then
        plan_one(plan, a, { from = id }, id .. " is draining, and no other member can take its replica")
      end
    end
  end
end

local function complete(cluster, plan)
  for a in cluster:lacking(#plan.members) do
    if is_spent(plan) then
      return
    end
    if a.owner_id ~= "" and not is_changing(plan, a) and has_source(cluster, a) then
      add(cluster, plan, a, nil, string.format("has %d of %d replicas", #a.replicas, cluster:topic(a.topic).replicas))
    else
      plan.tries = plan.tries - 1
    end
  end
end

-- ---- spreading ----

-- Returns each member's target replica count. The most loaded members keep the remainder.
local function shares(keepers, held)
  local total = 0
  for _, n in pairs(held) do
    total = total + n
  end
  local order = { table.unpack(keepers) }
  table.sort(order, function(a, b)
    if held[a] ~= held[b] then
      return held[a] > held[b]
    end
    return a < b
  end)
  local share = {}
  for i, id in ipairs(order) do
    share[id] = total // #order + (i <= total % #order and 1 or 0)
  end
  return share
end

-- Moves replicas from a member above its share to members below theirs, without reducing rack diversity.
local function spread_copies(cluster, plan, id, share)
  for a in cluster:copies(id) do
    if plan.copies[id] <= share[id] or is_spent(plan) then
      return
    end
    if a.owner_id ~= id and a.owner_id ~= "" and not a.pinned and not is_changing(plan, a)
      and has_source(cluster, a) then
      local was_near = racks_of(plan, a, id)[plan.rack[id] or false]
      add(cluster, plan, a, id, string.format("%s holds %d replicas; its share is %d", id, plan.copies[id], share[id]),
        function(to, near) return plan.copies[to] < share[to] and (was_near or not near) end)
    else
      plan.tries = plan.tries - 1
    end
  end
end

-- Returns the in-sync replica whose member leads the fewest partitions, if that is at least two fewer than `id`.
local function heir(plan, a, id)
  local best
  for _, r in ipairs(a.replicas) do
    local leads = r.in_sync and plan.heard[r.id] and plan.leads[r.id]
    if leads and leads + 2 <= plan.leads[id] and (not best or leads < plan.leads[best]) then
      best = r.id
    end
  end
  return best
end

-- Each transfer narrows the gap between two members, so the process terminates. The least loaded member may share no
-- partition with `id`; it then gets its share through other members.
local function spread_leaders(cluster, plan, id, least)
  for a in cluster:owned(id) do
    if plan.leads[id] < least + 2 or is_spent(plan) then
      return
    end
    plan.tries = plan.tries - 1
    local to = a.replicas and not a.pinned and not is_changing(plan, a) and heir(plan, a, id)
    if to then
      plan_one(plan, a, { leader = to }, string.format("%s leads %d, %s only %d",
        id, plan.leads[id], to, plan.leads[to]))
      plan.leads[id], plan.leads[to] = plan.leads[id] - 1, plan.leads[to] + 1
      plan.budget = plan.budget - 1
    end
  end
end

-- ---- the plan ----

-- Records the eligible members with their racks and replica counts, excluding replicas about to be removed. A briefly
-- silent member receives nothing but keeps its share, to avoid moving replicas twice. Returns false if the cluster has
-- no replicas.
function copies.begin(cluster, plan, members)
  local held, wait = 0, cluster:setting("failover_after_s")
  plan.members, plan.planned, plan.copying, plan.tries = members, {}, cluster:copying(), TRIES
  plan.keepers, plan.copies, plan.leads, plan.rack, plan.heard = {}, {}, {}, {}, {}
  for _, m in ipairs(members) do
    local n = cluster:counts(m.id)
    held = held + n.replicas
    plan.rack[m.id] = m.tags.rack
    if m.status == "alive" and m.placeable and not m.draining then
      plan.heard[m.id] = m.silent_s < wait
      plan.keepers[#plan.keepers + 1] = m.id
      plan.copies[m.id], plan.leads[m.id] = n.replicas, n.leads
    end
  end
  for _, a in ipairs(plan.copying) do
    for _, r in ipairs(a.replicas) do
      if r.replaces and plan.copies[r.replaces] then
        plan.copies[r.replaces] = plan.copies[r.replaces] - 1
      end
    end
  end
  plan.budget = plan.budget - #plan.copying
  return held > 0
end

-- Plans additions for missing replicas and removals for surplus ones.
function copies.mend(cluster, plan)
  take_back(cluster, plan)
  trim(cluster, plan)
  for _, m in ipairs(plan.members) do
    if m.draining then
      empty(cluster, plan, m.id)
    end
  end
  complete(cluster, plan)
end

-- Plans changes that even out replicas and leaders.
function copies.spread(cluster, plan)
  local share = shares(plan.keepers, plan.copies)
  for _, id in ipairs(plan.keepers) do
    spread_copies(cluster, plan, id, share)
  end
  local least = math.huge
  for _, leads in pairs(plan.leads) do
    least = math.min(least, leads)
  end
  for _, id in ipairs(plan.keepers) do
    spread_leaders(cluster, plan, id, least)
  end
end

return copies
