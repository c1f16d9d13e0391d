--!veena 2
-- Plans moves that even out the load: balance.plan(cluster, options).
--
-- Partitions move from the most loaded member to the least loaded until no move would help. A planned move counts at
-- its target. The plan skips pinned and moving partitions, and dead members, which may return with their data. It
-- respects the placement policy's `allowed`, and keeps a child's partition away from its parent's where possible.
--
-- Stuck moves are aborted to free their slots: those whose target is removed or draining, and those whose source or
-- target has been dead for DEAD_S.
--
-- lib/copies.lua handles replicated topics. Both share max_moves.
--
-- Options:
--
--   weight(member)   relative capacity; default 1
--   site(member)     failure domain, used to separate a child from its parent; default: the member itself
--   pool(member)     members are balanced only within their pool
--   strays           list of assignments to move before any others
--   calm             if true, only restore missing replicas and empty draining members

local copies = require "lib.copies"

local balance = {}

local OPTIONS = { weight = true, site = true, pool = true, strays = true, calm = true }

local DEAD_S = 120        -- how long a move waits for a dead source or target
local LOOKS = 20000       -- maximum partitions to examine per plan
local REFUSED = 20        -- cost, in LOOKS, of a partition that no member may take
local PUT_OFF = 20        -- maximum partitions per member to defer because they would join their parent's site

local function is_lost(member)
  return member ~= nil and member.status == "dead" and member.silent_s >= DEAD_S
end

-- Returns the reason why a move cannot finish, or nil.
local function hopeless(cluster, move)
  local owner, target = cluster:member(move.owner_id), cluster:member(move.target_id)
  if not target then
    return move.target_id .. " is no longer a member"
  elseif target.draining then
    return move.target_id .. " is draining"
  end
  local lost = is_lost(target) and target or is_lost(owner) and owner
  return lost and string.format("%s has been dead for %d s", lost.id, lost.silent_s // 1) or nil
end

-- Records in the plan the eligible members by pool, the members to empty, and each member's unreplicated load.
local function take_stock(cluster, plan, options)
  local by_pool = {}
  for _, m in ipairs(plan.members) do
    plan.load[m.id] = m.status == "alive" and cluster:load(m.id) - cluster:counts(m.id).leads or nil
    if m.status == "alive" and m.draining then
      plan.leaving[#plan.leaving + 1] = m.id
    elseif m.status == "alive" and m.placeable then
      local name = options.pool and options.pool(m) or ""
      local pool = by_pool[name] or {}
      if not by_pool[name] then
        by_pool[name], plan.pools[#plan.pools + 1] = pool, pool
      end
      pool[#pool + 1], plan.receivers[#plan.receivers + 1] = m.id, m.id
      plan.weight[m.id] = options.weight and options.weight(m) or 1
    end
  end
end

-- Returns the site of the parent's partition, which the child's should avoid.
local function beside(cluster, a, plan)
  local topic = cluster:topic(a.topic)
  local parent = topic and topic.parent and cluster:assignment(topic.parent, a.partition)
  return parent and plan.site(parent.owner_id)
end

-- Returns the receiver with the lowest resulting load below `limit`, preferring one outside the parent's site. The
-- second result is true if the choice shares that site.
local function choose(cluster, a, plan, receivers, limit)
  local avoided = beside(cluster, a, plan)
  local best, least, is_beside = nil, limit, false
  for _, id in ipairs(receivers) do
    local share = (plan.load[id] + 1) / plan.weight[id]
    if id ~= a.owner_id and (share < least or share == least and is_beside) and
      cluster:allowed(a.topic, a.partition, id) then
      best, least, is_beside = id, share, avoided ~= nil and plan.site(id) == avoided
    end
  end
  return best, is_beside
end

local function is_movable(plan, a)
  return not (a.target_id or a.pinned or a.replicas or plan.planned[a.topic .. "/" .. a.partition])
end

-- Returns the member's next movable partition. Deferred ones come last.
local function next_to_give(plan, giver)
  while giver.owned and plan.looks > 0 do
    local a = giver.owned()
    plan.looks = plan.looks - 1
    if not a then
      giver.owned = nil
    elseif is_movable(plan, a) then
      return a
    end
  end
  return table.remove(giver.put_off, 1)
end

local function plan_move(plan, a, to, reason)
  local from = a.owner_id
  plan.intents[#plan.intents + 1] = { topic = a.topic, partition = a.partition, to = to,
    reason = reason or string.format("%s has %d, %s has %d", from, plan.load[from], to, plan.load[to]) }
  plan.load[from], plan.load[to] = (plan.load[from] or 0) - 1, plan.load[to] + 1
  plan.budget = plan.budget - 1
end

-- Tries to move the member's next partition. Returns false when none is left.
local function give(cluster, plan, id, receivers, limit, reason)
  local giver = plan.givers[id] or { owned = cluster:owned(id), put_off = {} }
  plan.givers[id] = giver
  local a = next_to_give(plan, giver)
  if not a then
    return false
  end
  local to, is_beside = choose(cluster, a, plan, receivers, limit)
  if not to then
    plan.looks = plan.looks - REFUSED
  elseif is_beside and giver.owned and #giver.put_off < PUT_OFF then
    giver.put_off[#giver.put_off + 1] = a
  else
    plan_move(plan, a, to, reason)
  end
  return true
end

local function is_open(plan)
  return plan.budget > 0 and plan.looks > 0
end

-- Returns the pool's most loaded member that may still have a movable partition, and its weighted load. Returns nil if
-- no move would improve the balance.
local function fullest(plan, pool)
  local most, share, least = nil, 0, math.huge
  for _, id in ipairs(pool) do
    local load, weight = plan.load[id], plan.weight[id]
    least = math.min(least, (load + 1) / weight)
    if not plan.empty[id] and load / weight > share then
      most, share = id, load / weight
    end
  end
  return least < share and most or nil, share
end

-- Subtract all strays from their owners first, so that targets are chosen by the load that will remain.
local function send_away(cluster, plan, strays)
  local going = {}
  for _, a in ipairs(strays) do
    local owner = is_movable(plan, a) and cluster:member(a.owner_id)
    if owner and owner.status == "alive" then
      going[#going + 1] = a
      plan.load[owner.id] = plan.load[owner.id] - 1
    end
  end
  for _, a in ipairs(going) do
    plan.load[a.owner_id] = plan.load[a.owner_id] + 1 -- until its move is planned
    local to = is_open(plan) and choose(cluster, a, plan, plan.receivers, math.huge)
    if to then
      plan_move(plan, a, to, a.owner_id .. " is not an allowed member for the partition")
      plan.planned[a.topic .. "/" .. a.partition] = true
    end
  end
end

local function even_out(cluster, plan, pool)
  local id, share = fullest(plan, pool)
  while id and is_open(plan) do
    plan.empty[id] = not give(cluster, plan, id, pool, share)
    id, share = fullest(plan, pool)
  end
end

-- Returns a list of rebalance intents and the reason.
function balance.plan(cluster, options)
  options = options or {}
  for name in pairs(options) do
    if not OPTIONS[name] then
      veena.misuse(("balance.plan has no option '%s'"):format(name))
    end
  end
  local intents, moves, more = {}, cluster:moves(), {}
  for _, move in ipairs(moves) do
    local why = hopeless(cluster, move)
    if why then
      more[move.owner_id] = (more[move.owner_id] or 0) + 1
      more[move.target_id] = (more[move.target_id] or 0) - 1
      intents[#intents + 1] = { topic = move.topic, partition = move.partition, abort = true, reason = why }
    end
  end
  local plan = { intents = intents, budget = cluster:setting("max_moves") - #moves + #intents, looks = LOOKS,
    receivers = {}, pools = {}, leaving = {}, load = {}, weight = {}, givers = {}, empty = {} }
  function plan.site(id)
    local member = options.site and cluster:member(id)
    return member and options.site(member) or id
  end
  local has_copies = copies.begin(cluster, plan, cluster:members())
  if has_copies then
    copies.mend(cluster, plan)
  end
  if plan.budget <= 0 then
    return intents, string.format("%d moves are in flight", #moves + #plan.copying)
  end
  take_stock(cluster, plan, options)
  for id, count in pairs(more) do -- the view still counts aborted moves at their targets
    plan.load[id] = plan.load[id] and plan.load[id] + count
  end
  if #plan.receivers == 0 then
    return intents, "no member can take partitions"
  end
  send_away(cluster, plan, options.strays or {})
  for _, id in ipairs(plan.leaving) do
    while is_open(plan) and give(cluster, plan, id, plan.receivers, math.huge, id .. " is draining") do
    end
  end
  for _, pool in ipairs(options.calm and {} or plan.pools) do
    even_out(cluster, plan, pool)
  end
  if has_copies and not options.calm then
    copies.spread(cluster, plan)
  end
  if #intents == 0 then
    return intents, options.calm and "no member is draining" or "balanced"
  end
  return intents, string.format("%d moves to balance %d members", #intents, #plan.receivers)
end

return balance
