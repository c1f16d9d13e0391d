--!veena 2
-- The goal that balances `leaders`, in the way that the rebalance parameter of that name selects.
--
-- A degraded partition is left alone, because a transfer can cost it another in-sync replica.

local fleet = require "engine.fleet"
local model = require "engine.model"
local successor = require "engine.successor"

local leaders = {}

local RESTART_S = 600 -- a member that has been silent for less is expected back
local WIDE_WORK = 3 * model.WORK -- enough to look for a chain through a thousand small members

local function why_fixed(plan, p, to)
  return successor.why_fixed(p) or successor.objection(plan, p, to)
end

-- Lists the members that lead partitions of which `m` has a replica, as { leader =, topic, number, topic, ... }.
local function list_links(plan, m)
  local holdings = model.holdings(plan, m)
  if not holdings.links then
    local by_id, links = { [m.id] = {} }, {}
    for _, entry in ipairs(holdings) do
      for i = 1, entry.replicated and #entry or 0 do
        local id = entry.owners[i]
        local link = by_id[id]
        if not link then
          local leader = plan.by_id[id]
          link = { leader = leader, tried = 0 }
          by_id[id], links[#links + 1] = link, leader and leader.eligible and leader.pool == m.pool and link or nil
        end
        link[#link + 1], link[#link + 2] = entry.topic, entry[i]
      end
      model.charge(plan, 25 * #entry)
    end
    holdings.links = links
  end
  model.charge(plan, 40 * #holdings.links)
  return holdings.links
end

-- Returns a partition of the link whose leadership can move. A prime stride spreads the choices over the topics.
local function find_partition(plan, link, to)
  local count = #link // 2
  while link.tried < count and plan.work > 0 do
    local at = ((count > 8 and plan.seed or 0) + link.tried * 1000003) % count
    local p = model.partition(plan, link[2 * at + 1], link[2 * at + 2])
    local obstacle = why_fixed(plan, p, to)
    if not obstacle then
      return p
    end
    link.tried, to.obstacle = link.tried + 1, to.obstacle == model.IN_FLIGHT and to.obstacle or obstacle
  end
end

-- Returns the link of `m` with the most loaded leader that can spare a leadership for `to`.
local function best_link(plan, m, to)
  local best
  for _, link in ipairs(list_links(plan, m)) do
    local from = link.leader
    if (not best or from.leads / from.weight > best.leader.leads / best.leader.weight)
      and fleet.narrows(from, to, "leads") and find_partition(plan, link, m) then
      best = link
    end
  end
  return best
end

-- Finds the shortest chain of transfers that gives `to` a leadership. Members that share no partition, such as those
-- of one rack, need intermediaries. `seen` has the members through which no chain leads.
local function find_chain(plan, to, seen)
  local queue = { { member = to, length = 0 } }
  seen[to] = true
  for _, step in ipairs(queue) do
    local m = step.member
    local best = plan.work > 0 and best_link(plan, m, to)
    if not best and (plan.work <= 0 or plan.moving > 0 or plan.has_direct and plan.slices > 1) then
      return -- the moves, or another slice, may yet open a direct way
    end
    for _, link in ipairs(best and { best } or list_links(plan, m)) do
      local p = (best or not seen[link.leader]) and find_partition(plan, link, m)
      if p then
        seen[link.leader] = true
        queue[#queue + 1] = { member = link.leader, p = p, next = step, length = step.length + 1 }
        if best then
          return queue[#queue]
        end
      end
    end
  end
end

-- A chain that is longer than the free slots brings the excess closer. With weights the next plan could reverse that.
local function transfer_along(plan, step, to)
  local reason = ("%s leads %d, %s only %d"):format(step.member.id, step.member.leads, to.id, to.leads)
  if step.length > plan.slots and (plan.weighted or #plan.intents > 0) then
    model.note(plan, "max_transfers", "%s", reason)
    return false
  end
  plan.has_direct = plan.has_direct or step.length == 1
  while step.p and plan.slots > 0 do
    model.transfer(plan, step.p, step.next.member, reason)
    step = step.next
  end
  return true
end

-- Returns the share of leaderships, counting the members that are restarting, and whether there are any.
local function find_share(plan, pool)
  local members, is_restarting = {}, false
  for _, m in ipairs(plan.members) do
    local is_away = (m.maintenance or not m.responsive and m.silent_s < RESTART_S) and m.replicas > 0 and not m.draining
    if m.pool == pool[1].pool and not (m.standby or m.demoted) and (m.eligible or is_away) then
      members[#members + 1], is_restarting = m, is_restarting or is_away
    end
  end
  model.charge(plan, 20 * #plan.members)
  return fleet.mean(members, "leads"), is_restarting
end

-- While a member restarts or catches up, the others are filled only to their share. Evening out its leaderships among
-- them would be undone a moment later.
local function even_out(plan, pool)
  local share, is_restarting = find_share(plan, pool)
  local stuck, is_even = {}, true
  while model.is_open(plan) do
    local from, to, least = pool[1], nil, math.huge
    local start = plan.is_large and plan.seed or 0
    for i = 0, #pool - 1 do
      local m = pool[(start + i) % #pool + 1]
      from = m.leads / m.weight > from.leads / from.weight and m or from
      if (m.leads + 1) / m.weight < least and m.responsive and not (stuck[m] or m.standby or m.demoted) then
        to, least = m, (m.leads + 1) / m.weight
      end
    end
    model.charge(plan, 25 * #pool)
    if not to or not fleet.narrows(from, to, "leads") then
      break
    elseif is_restarting and least > share then
      plan.waiting = plan.waiting or "leaderships are kept for a member that is restarting"
      break
    end
    local seen = {}
    local chain = find_chain(plan, to, seen)
    -- Otherwise a distant excess would never be found, since no pass can continue the search of another.
    if not chain and plan.work <= 0 and #plan.intents == 0 and plan.slices == 1 and not to.obstacle
      and plan.spent < WIDE_WORK then
      plan.work, plan.spent, seen = plan.work + WIDE_WORK, plan.spent + WIDE_WORK, {}
      chain = find_chain(plan, to, seen)
    end
    is_even = false
    if not (chain and transfer_along(plan, chain, to)) then
      for _, m in ipairs(pool) do
        stuck[m] = stuck[m] or seen[m]
      end
      if to.obstacle == "leader_load" then
        plan.obstacles[plan.goal.name] = to.obstacle -- Uneven counts are the price of an even load, and no fault.
      elseif to.obstacle then
        is_restarting = is_restarting or to.obstacle == model.IN_FLIGHT or to.obstacle == "degraded partitions"
        model.note(plan, to.obstacle, "%s leads %d, %s only %d", from.id, from.leads, to.id, to.leads)
      end
    end
  end
  return is_even
end

-- A cordoned member is the last choice as a leader.
local function relieve(plan, m)
  for entry in model.rotate(plan, model.holdings(plan, m)) do
    for i = 1, entry.replicated and #entry or 0 do
      local p = entry.owners[i] == m.id and model.is_open(plan) and model.partition(plan, entry.topic, entry[i])
      local to = p and not successor.why_fixed(p) and successor.choose(plan, p)
      if p and to and not fleet.is_newer(to, m) then
        model.transfer(plan, p, to, m.id .. " is cordoned")
      end
    end
  end
end

local function restore_preferred(plan, at)
  local p = model.partition(plan, at.topic, at.partition)
  local to = plan.by_id[p.record.preferred]
  if to and to.eligible and p.leader and to ~= p.leader and model.holds(p, to) then
    local obstacle = why_fixed(plan, p, to)
    if obstacle then
      model.note(plan, obstacle, "%s/%d prefers %s", p.topic, p.partition, to.id)
    else
      model.transfer(plan, p, to, to.id .. " is the preferred leader")
    end
  end
end

---@type fun(plan: engine.Plan, goal: engine.Goal)
function leaders.leaders(plan, goal)
  local mode = plan.options.leaders
  goal.transfers = mode ~= "off" and function()
    for _, m in ipairs(plan.members) do
      if m.cordoned and m.responsive and m.leads > 0 then
        model.each_slice(plan, function() relieve(plan, m) end)
      end
    end
    for item in model.rotate(plan, mode == "preferred" and plan.survey.displaced or plan.pools) do
      if mode ~= "preferred" then
        model.each_slice(plan, function() return even_out(plan, item) end)
      elseif plan.slots > 0 then
        restore_preferred(plan, item)
      end
    end
  end or nil
end

return leaders
