--!veena 2
-- The goal that balances `leaders`, in the way that the rebalance parameter of that name selects.
--
-- A degraded partition is left alone, because a transfer can cost it another in-sync replica.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local links = require "engine.goals.links"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local successor = require "engine.place.successor"
local survey = require "engine.read.survey"

local leaders = {}

---The search for even counts in one pass.
---@class engine.LeaderSearch
---@field obstacle_of table<engine.Member, engine.Obstacle> what has kept a leadership from each member
---@field has_direct? boolean a transfer has needed no intermediary

---One transfer of a chain. The last step has only the member that is to gain a leadership.
---@class engine.ChainStep
---@field member engine.Member
---@field p? engine.Partition what it hands to the next one
---@field next? engine.ChainStep
---@field length integer

local LINKED = 4      -- replicas that a member has in a slice, for each other member
local SLICE_TOPICS = 128 -- the fewest, so that the transfers spread over the topics
local RESTART_S = 600 -- A member that has been silent for less is expected back.
local WIDE_WORK = 3 * budget.ALLOWANCE -- enough to look for a chain through a thousand small members

local charge = budget.charge

---@type fun(from: engine.Member, to: engine.Member): boolean
local function narrows(from, to)
  return fleet.narrows(from, to, "leads", "engine_weight")
end

---Returns a partition of the link whose leadership can move.
---@type fun(plan: engine.Plan, state: engine.LeaderSearch, link: engine.Link, to: engine.Member): engine.Partition?
local function find_partition(plan, state, link, to)
  local count = #link // 2
  local start = 0
  if count > 8 then
    start = clock.seed(plan)
  end
  while link.tried < count and plan.budget.work > 0 do
    local at = (start + link.tried * links.STRIDE) % count
    local p = model.partition(plan, link[2 * at + 1], link[2 * at + 2])
    local obstacle = successor.objection(plan, p, to)
    if not obstacle then
      return p
    end
    link.tried = link.tried + 1
    if state.obstacle_of[to] ~= obstacles.IN_FLIGHT then
      state.obstacle_of[to] = obstacle
    end
  end
  return nil
end

---Returns the link of `m` with the most loaded leader that can spare a leadership for `to`.
---@type fun(plan: engine.Plan, state: engine.LeaderSearch, m: engine.Member, to: engine.Member): engine.Link?
local function find_best_link(plan, state, m, to)
  local list = links.list(plan, m)
  local best_level = -math.huge
  local best
  for i = 1, #list do
    local from = list[i].leader
    local level = from.leads / from.engine_weight
    if level > best_level and narrows(from, to) and find_partition(plan, state, list[i], m) then
      best = list[i]
      best_level = level
    end
  end
  return best
end

---Finds the shortest chain of transfers that gives `to` a leadership. Members that share no partition, such as those
---of one rack, need intermediaries.
---@param plan engine.Plan
---@param state engine.LeaderSearch
---@param to engine.Member
---@return engine.ChainStep? first
---@return table<engine.Member, boolean> seen the members through which no shorter chain leads
local function find_chain(plan, state, to)
  ---@type engine.ChainStep[]
  local queue = { { member = to, length = 0 } }
  local seen = { [to] = true }
  for _, step in ipairs(queue) do
    local m = step.member
    local best = plan.budget.work > 0 and find_best_link(plan, state, m, to)
    -- The moves, or another slice, may yet open a direct way.
    if not best and (plan.budget.work <= 0 or plan.slots.moving > 0 or state.has_direct and plan.slices > 1) then
      break
    end
    for _, link in ipairs(best and { best } or links.list(plan, m)) do
      local p = (best or not seen[link.leader]) and find_partition(plan, state, link, m)
      if p then
        seen[link.leader] = true
        queue[#queue + 1] = { member = link.leader, p = p, next = step, length = step.length + 1 }
        if best then
          return queue[#queue], seen
        end
      end
    end
  end
  return nil, seen
end

---Returns true if the chain would give a leadership to a replica that a rule forbids, while moves are in flight. That
---replica is probably about to leave, and the leadership would have to move again.
---@type fun(plan: engine.Plan, step: engine.ChainStep): boolean
local function is_premature(plan, step)
  while plan.slots.moving > 0 and step.next do
    if objections.forbids_holder(plan, step.p, step.next.member) then
      return true
    end
    step = step.next --[[@as engine.ChainStep]]
  end
  return false
end

---A chain that is longer than the free slots brings the excess closer. With weights the next plan could reverse that.
---@type fun(plan: engine.Plan, state: engine.LeaderSearch, step: engine.ChainStep, to: engine.Member): boolean
local function transfer_along(plan, state, step, to)
  local reason = ("%s leads %d, %s only %d"):format(step.member.id, step.member.leads, to.id, to.leads)
  local obstacle = slots.refuse_count(plan, step.length)
  local is_weighted = plan.weighted or plan.has_mixed_disks
  if obstacle and (is_weighted or plan.intents[1]) then
    outcome.note(plan, obstacle, "%s", reason)
    return false
  end
  state.has_direct = state.has_direct or step.length == 1
  while step.next and plan.slots.transfers > 0 do
    changes.transfer(plan, step.p, step.next.member, reason)
    step = step.next --[[@as engine.ChainStep]]
  end
  return true
end

---Returns the share of leaderships, counting the members that are restarting, and whether there are any.
---@type fun(plan: engine.Plan, pool: engine.Pool): number, boolean
local function find_share(plan, pool)
  local members = {}
  local is_restarting = false
  for _, m in ipairs(plan.members) do
    local is_away = (m.maintenance or not m.responsive and m.silent_s < RESTART_S) and m.replicas > 0 and not m.draining
    if m.pool == pool[1].pool and not (m.standby or m.demoted) and (m.eligible or is_away) then
      members[#members + 1] = m
      is_restarting = is_restarting or is_away
    end
  end
  charge(plan.budget, 20 * #plan.members)
  return fleet.mean(members, "leads", "engine_weight"), is_restarting
end

---Where only moved partitions may change their leader, the leaderships follow the replicas while those still
---move. Otherwise a new member would lead all of its first topics, and the other members would search every
---partition for the few that have moved. Returns the leaderships that a member may have for each replica, or nil.
---@type fun(plan: engine.Plan, pool: engine.Pool): number?
local function find_pace(plan, pool)
  if plan.keeps_unmoved and plan.slots.moving > 0 then
    return fleet.mean(pool, "leads") / math.max(fleet.mean(pool, "replicas"), 1)
  end
  return nil
end

---Returns the member that leads the most, and the one that would lead the fewest after a transfer to it.
---@type fun(plan: engine.Plan, pool: engine.Pool, is_stuck: table, pace: number?): engine.Member, engine.Member?
local function find_extremes(plan, pool, is_stuck, pace)
  local start = 0
  if plan.is_large then
    start = clock.seed(plan)
  end
  local size = #pool
  local from = pool[1]
  local most = from.leads / from.engine_weight
  local least = math.huge
  local to
  for i = start, start + size - 1 do
    local m = pool[i % size + 1]
    local leads = m.leads
    local weight = m.engine_weight
    if leads / weight > most then
      from = m
      most = leads / weight
    end
    local next_level = (leads + 1) / weight
    if next_level < least and m.responsive and not (is_stuck[m] or m.standby or m.demoted) then
      if not pace or leads + 1 <= pace * m.replicas then
        to = m
        least = next_level
      end
    end
  end
  charge(plan.budget, 25 * size)
  return from, to
end

---No pass can continue the search of another. So if the first search of a pass runs out of work, a distant excess would
---never be found without more.
---@type fun(plan: engine.Plan, state: engine.LeaderSearch, to: engine.Member): boolean
local function deserves_more_work(plan, state, to)
  return plan.budget.work <= 0 and plan.budget.spent < WIDE_WORK and not plan.intents[1] and plan.slices == 1
    and not state.obstacle_of[to]
end

---While a member restarts or catches up, the others are filled only to their share. Evening out its leaderships among
---them would be undone a moment later. Returns true if the pool was even from the start.
---@type fun(plan: engine.Plan, state: engine.LeaderSearch, pool: engine.Pool): boolean
local function even_out(plan, state, pool)
  local share, is_restarting = find_share(plan, pool)
  local is_stuck = {}
  local is_even = true
  local pace = find_pace(plan, pool)
  while search.is_open(plan) do
    local from, to = find_extremes(plan, pool, is_stuck, pace)
    if not to or not narrows(from, to) then
      break
    elseif is_restarting and (to.leads + 1) / to.engine_weight > share then
      outcome.wait(plan, "restarting_member")
      break
    elseif pace and (to.leads + 1) / to.engine_weight > share then
      break
    end
    local chain, seen = find_chain(plan, state, to)
    if not chain and deserves_more_work(plan, state, to) then
      budget.extend(plan.budget, WIDE_WORK)
      chain, seen = find_chain(plan, state, to)
    end
    is_even = false
    if chain and plan.has_hooks and is_premature(plan, chain) then
      is_stuck[to] = true
    elseif not (chain and transfer_along(plan, state, chain, to)) then
      for _, m in ipairs(pool) do
        is_stuck[m] = is_stuck[m] or seen[m]
      end
      local obstacle = state.obstacle_of[to]
      if obstacle == obstacles.LEADER_LOAD then
        outcome.note(plan, obstacle) -- Uneven counts are the price of an even load, and no fault.
      elseif obstacle then
        is_restarting = is_restarting or obstacle == obstacles.IN_FLIGHT or obstacle == obstacles.DEGRADED
        outcome.note(plan, obstacle, "%s leads %d, %s only %d", from.id, from.leads, to.id, to.leads)
      end
    end
  end
  return is_even
end

---A cordoned member is the last choice as a leader.
---@type fun(plan: engine.Plan, m: engine.Member)
local function relieve(plan, m)
  for entry in search.rotate(plan, model.holdings(plan, m).entries) do
    for i = 1, entry.replicated and #entry or 0 do
      if entry.owners[i] == m.id and search.is_open(plan) then
        local p = model.partition(plan, entry.topic, entry[i])
        local to = not successor.why_fixed(p) and successor.choose(plan, p)
        if to and not fleet.is_newer(to, m) then
          changes.hand_over(plan, p, to, m.id .. " is cordoned")
        end
      end
    end
  end
end

---@type fun(plan: engine.Plan, p: engine.Partition)
local function restore_preferred(plan, p)
  local to = plan.by_id[p.record.preferred]
  if not (to and to.eligible and p.leader and to ~= p.leader and model.holds(p, to)) then
    return
  end
  local obstacle = successor.objection(plan, p, to)
  if obstacle then
    outcome.note(plan, obstacle, "%s/%d prefers %s", p.topic, p.partition, to.id)
  else
    changes.transfer(plan, p, to, to.id .. " is the preferred leader")
  end
end

---Moves and other transfers change who leads each topic, and so does a member that comes back. So this waits for them.
---@type fun(plan: engine.Plan)
local function spread_topics(plan)
  if not plan.survey.skewed_leaders[1] or plan.intents[1] or plan.slots.moving > 0 then
    return
  end
  local pools = {}
  for pool in search.rotate(plan, plan.pools) do
    local _, is_restarting = find_share(plan, pool)
    if not is_restarting then
      table.insert(pools, pool)
    end
  end
  require("engine.goals.topic_leaders").spread(plan, pools)
end

---Most members lack only a few leaderships, and reading all their partitions would use up the work after a few
---transfers. A slice is enough if it still links every two members several times.
---@type fun(plan: engine.Plan): integer
local function count_thin_slices(plan)
  local replicas = math.floor(fleet.mean(plan.members, "replicas"))
  local needed = math.max(LINKED * #plan.members, plan.slots.transfers)
  return math.min(replicas // needed, plan.cluster:overview().topics // SLICE_TOPICS)
end

---@type engine.Search
local function balance_leaders(plan)
  for _, m in ipairs(plan.members) do
    if m.cordoned and m.responsive and m.leads > 0 then
      search.each_slice_while_open(plan, function() relieve(plan, m) end)
    end
  end
  if plan.options.leaders == "preferred" then
    for at in search.rotate(plan, plan.survey.displaced) do
      if plan.slots.transfers > 0 then
        restore_preferred(plan, model.partition(plan, at.topic, at.partition))
      end
    end
    return
  end
  local state = { obstacle_of = {} }
  local awaits_report = plan.weighed_disks and require("engine.read.disk_weights").guess_missing(plan.weighed_disks)
  survey.with_thin_slices(plan, count_thin_slices(plan), function()
    for pool in search.rotate(plan, plan.pools) do
      search.fill_slots(plan, function() return even_out(plan, state, pool) end)
    end
  end)
  if not awaits_report then
    spread_topics(plan)
  end
end

---@type fun(plan: engine.Plan, goal: engine.Goal)
function leaders.leaders(plan, goal)
  goal.cause = "balance"
  if plan.options.leaders ~= "off" then
    goal.transfers = balance_leaders
  end
end

return leaders
