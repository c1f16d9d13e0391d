--!veena 2
-- The second part of the goal `leaders`: no member leads far more than its share of one topic.
--
-- The totals are even by now, and must stay so. A member that hands over a partition of the skewed topic therefore gets
-- one of another topic back, through intermediaries if need be. No transfer adds to a skew without taking more from
-- another, so the search ends.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local clock = require "engine.clock"
local links = require "engine.goals.links"
local model = require "engine.read.model"
local outcome = require "engine.report.outcome"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local successor = require "engine.place.successor"

local topic_leaders = {}

---The search in one pool.
---@class engine.TopicLeaderSearch
---@field takes_part table<engine.Member, boolean> the members that share the pool's leaderships
---@field weight number the sum of their weights
---@field is_relieved table<string, boolean> by topic and member: it was skewed in this pass
---@field out_of_reach table<engine.Member, table<engine.Member, boolean>> by member, those that can give it nothing

local ROUNDING = 1e-9 -- the error of a share that is computed from weights
local CHOICES = 8     -- partitions to compare for one transfer in return

local charge = budget.charge

---@type fun(plan: engine.Plan, state: engine.TopicLeaderSearch, m: engine.Member, topic: string): number
local function find_share(plan, state, m, topic)
  return model.topic(plan, topic).partitions * m.engine_weight / state.weight
end

---Returns true if the member is skewed once it leads `added` more partitions of the topic.
---@param plan engine.Plan
---@param state engine.TopicLeaderSearch
---@param m engine.Member
---@param topic string
---@param added integer
---@return boolean
local function is_skewed(plan, state, m, topic, added)
  local share = find_share(plan, state, m, topic)
  local count = model.leads(plan, m, topic) + added
  return count > model.SKEW_RATIO * share + ROUNDING and count + ROUNDING >= share + model.SKEW
end

---Returns a number that is positive if a transfer brings the two members closer together in the topic.
---@type fun(plan: engine.Plan, topic: string, from: engine.Member, to: engine.Member): number
local function find_gain(plan, topic, from, to)
  local level = model.leads(plan, from, topic) / from.engine_weight
  return level - (model.leads(plan, to, topic) + 1) / to.engine_weight - ROUNDING
end

---Where rules leave a topic to a few members, all of them can be skewed. The worst may then still relieve itself.
---@type fun(plan: engine.Plan, state: engine.TopicLeaderSearch, p: engine.Partition, to: engine.Member): boolean
local function may_transfer(plan, state, p, to)
  charge(plan.budget, 300)
  if successor.why_fixed(p) or not state.takes_part[to] then
    return false
  end
  local is_harmless = not is_skewed(plan, state, to, p.topic, 1)
    or is_skewed(plan, state, p.leader, p.topic, 0) and find_gain(plan, p.topic, p.leader, to) > 0
  return is_harmless and not successor.objection(plan, p, to)
end

---Lists the followers that may take over a partition of the skewed topic, the one that leads the fewest of it first.
---@type fun(plan: engine.Plan, state: engine.TopicLeaderSearch, p: engine.Partition): engine.Member[]
local function list_successors(plan, state, p)
  local list = {}
  local gains = {}
  for _, m in ipairs(p.members) do
    gains[m] = find_gain(plan, p.topic, p.leader, m)
    if gains[m] > 0 and may_transfer(plan, state, p, m) then
      table.insert(list, m)
    end
  end
  table.sort(list, function(a, b)
    if gains[a] ~= gains[b] then
      return gains[a] > gains[b]
    end
    return a.index < b.index
  end)
  return list
end

---Chooses a partition of the link for `to` to lead, from a topic in which that helps, or harms little.
---@param plan engine.Plan
---@param state engine.TopicLeaderSearch
---@param link engine.Link
---@param to engine.Member
---@param except string the skewed topic
---@return engine.Partition?
local function choose_return(plan, state, link, to, except)
  local count = #link // 2
  local left = CHOICES
  local best_gain = -math.huge
  local best
  for i = 1, count do
    if left == 0 or best_gain > 0 or plan.budget.work <= 0 then
      break
    end
    local at = (clock.seed(plan) + i * links.STRIDE) % count
    local topic = link[2 * at + 1]
    charge(plan.budget, 30)
    if topic ~= except then
      local p = model.partition(plan, topic, link[2 * at + 2])
      if may_transfer(plan, state, p, to) then
        local gain = find_gain(plan, topic, link.leader, to)
        left = left - 1
        if gain > best_gain then
          best = p
          best_gain = gain
        end
      end
    end
  end
  return best
end

---Finds the shortest chain of transfers from `to` back to the leader of `p`. Returns its first step, or nil.
---@param plan engine.Plan
---@param state engine.TopicLeaderSearch
---@param p engine.Partition
---@param to engine.Member
---@return engine.ChainStep?
local function find_chain_back(plan, state, p, to)
  ---@type engine.ChainStep[]
  local queue = { { member = p.leader, length = 0 } }
  local seen = { [p.leader] = true }
  ---@type fun(step: engine.ChainStep, link: engine.Link): engine.ChainStep?
  local function extend(step, link)
    local back = choose_return(plan, state, link, step.member, p.topic)
    return back and { member = link.leader, p = back, next = step, length = step.length + 1 }
  end
  for _, step in ipairs(queue) do
    if plan.budget.work <= 0 then
      break
    end
    local list = links.list(plan, step.member)
    for _, link in ipairs(list) do
      local first = link.leader == to and extend(step, link)
      if first then
        return first
      end
    end
    for _, link in ipairs(list) do
      local is_new = link.leader ~= to and state.takes_part[link.leader] and not seen[link.leader]
      local longer = is_new and extend(step, link)
      if longer then
        seen[link.leader] = true
        table.insert(queue, longer)
      end
    end
  end
  return nil
end

---Hands the partition to `to`, and keeps the totals even. Returns true if that is planned.
---@type fun(plan: engine.Plan, state: engine.TopicLeaderSearch, p: engine.Partition, to: engine.Member): boolean
local function hand_over(plan, state, p, to)
  local from = p.leader
  local reason = ("%s leads %d of %s, %s only %d"):format(from.id, model.leads(plan, from, p.topic), p.topic, to.id,
    model.leads(plan, to, p.topic))
  if (to.leads + 1) / to.engine_weight <= from.leads / from.engine_weight then
    changes.transfer(plan, p, to, reason)
    return true
  end
  local out_of_reach = state.out_of_reach[from] or {}
  state.out_of_reach[from] = out_of_reach
  local step = not out_of_reach[to] and find_chain_back(plan, state, p, to)
  if not step then
    out_of_reach[to] = true
    return false
  end
  local obstacle = slots.refuse_count(plan, step.length + 1)
  if obstacle then
    outcome.note(plan, obstacle, "%s", reason)
    return false
  end
  local transfers = { { p = p, from = from, to = to, reason = reason } }
  while step.next do
    table.insert(transfers,
      { p = step.p, from = step.p.leader, to = step.next.member, reason = changes.describe_second_half(p) })
    step = step.next --[[@as engine.ChainStep]]
  end
  changes.transfer_together(plan, transfers)
  return true
end

---A member that was skewed goes down to its share, so that the next failover does not skew it again.
---@type fun(plan: engine.Plan, state: engine.TopicLeaderSearch, p: engine.Partition)
local function relieve(plan, state, p)
  local from = p.leader
  charge(plan.budget, 200)
  if successor.why_fixed(p) or not state.takes_part[from] then
    return
  end
  local key = p.topic .. " " .. from.id
  local is_above_share = model.leads(plan, from, p.topic) - 1 + ROUNDING >= find_share(plan, state, from, p.topic)
  if not (is_skewed(plan, state, from, p.topic, 0) or state.is_relieved[key] and is_above_share) then
    return
  end
  for _, to in ipairs(list_successors(plan, state, p)) do
    if hand_over(plan, state, p, to) then
      state.is_relieved[key] = true
      return
    end
  end
end

---@type fun(plan: engine.Plan, pool: engine.Pool)
local function spread_in_slice(plan, pool)
  ---@type engine.TopicLeaderSearch
  local state = { takes_part = {}, weight = 0, is_relieved = {}, out_of_reach = {} }
  for _, m in ipairs(pool) do
    if not (m.standby or m.demoted) then
      state.takes_part[m] = true
      state.weight = state.weight + m.engine_weight
    end
  end
  for at in search.rotate(plan, plan.survey.skewed_leaders) do
    if slots.free(plan) > 0 then
      relieve(plan, state, model.partition(plan, at.topic, at.partition))
    end
  end
end

---Every other goal may object, wherever it is in the layout. A skew that cannot be corrected is no fault, so the search
---has its own allowance, and does not leave the goal unfinished if it uses that up.
---@type fun(plan: engine.Plan, pools: engine.Pool[])
function topic_leaders.spread(plan, pools)
  local position = plan.position
  plan.position = #plan.goals + 1
  budget.run_apart(plan.budget, budget.ALLOWANCE, function()
    for _, pool in ipairs(pools) do
      search.each_slice_while_open(plan, function() spread_in_slice(plan, pool) end)
    end
  end)
  plan.position = position
end

return topic_leaders
