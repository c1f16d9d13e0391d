--!veena 2
-- Lets several drains share the move slots.
--
-- Drains take their targets in a fixed order, because none might finish if they shared too few places. But the first
-- drain's copies usually stay in its own site, which leaves the other sites' targets idle. So a later drain may start a
-- move *ahead* of its turn, if that takes no place that an earlier one may need.

local budget = require "engine.budget"
local model = require "engine.read.model"

local side_by_side = {}

---@class engine.SideBySide
---@field first integer the position of the drains' first draft in the queue
---@field slots integer the free slots that the repairs have left
---@field turn table<engine.Member, integer> the order of the drains that have been read
---@field backlog table<any, number> by site, the replicas that each of its targets has yet to receive
---@field is_read table<any, boolean> the sites from which a drain has been read
---@field claimed table<engine.Member, integer> by target, the turn of the first drain that could use it
---@field is_taken table<engine.Member, boolean> the idle targets that have a draft
---@field taken integer their number
---@field idle integer the number of all idle targets
---@field spare_bytes number the free space on the claimed targets, less what the drains so far need
---@field has_bytes_for_all boolean
---@field has_limits boolean a rule may limit the places on a target, in a way that no sum of bytes shows
---@field rank table<engine.Draft, number> its place in the queue; see side_by_side.sort

---@type fun(m: engine.Member): any
local function site_of(m)
  return m.site or false
end

---The last partition that goes to a disk may not fill it exactly.
---@type fun(plan: engine.Plan, m: engine.Member): number
local function find_free_bytes(plan, m)
  if not m.peak then
    return math.huge
  end
  return math.max(0, m.capacity * plan.options.max_disk - m.peak - model.mean_size(plan))
end

---@type fun(plan: engine.Plan, m: engine.Member): number
local function find_held_bytes(plan, m)
  if model.mean_size(plan) > 0 then
    return model.totals(plan).members[m.index].bytes
  end
  return m.bytes or 0
end

---@type fun(plan: engine.Plan, draining: engine.Member[]): table<any, number>
local function count_backlogs(plan, draining)
  local targets = {}
  for _, m in ipairs(plan.eligible) do
    targets[site_of(m)] = (targets[site_of(m)] or 0) + 1
  end
  local backlog = {}
  for _, m in ipairs(draining) do
    local site = site_of(m)
    backlog[site] = (backlog[site] or 0) + (m.singles + m.replicas) / (targets[site] or #plan.eligible)
  end
  return backlog
end

---Returns nil if the drains keep their plain order. Shards copy nothing, and a dry run reads one drain whole.
---@type fun(plan: engine.Plan, queue: engine.Queue, draining: engine.Member[]): engine.SideBySide?
function side_by_side.begin(plan, queue, draining)
  local slots = math.min(queue.slots, plan.slots.moves) - #queue.drafts
  if not (draining[2] and plan.eligible[1]) or slots <= 0 or plan.slots.group then
    return nil
  end
  local missing_bytes = 0.0
  for _, m in ipairs(draining) do
    if m.is_trial then
      return nil
    end
    missing_bytes = missing_bytes + find_held_bytes(plan, m)
  end
  local idle = 0
  for _, m in ipairs(plan.eligible) do
    missing_bytes = missing_bytes - find_free_bytes(plan, m)
    if (plan.slots.incoming[m] or 0) == 0 then
      idle = idle + 1
    end
  end
  local has_limits = false
  for _, goal in ipairs(plan.rules) do
    has_limits = has_limits or not goal.soft
  end
  budget.charge(plan.budget, 100 * #plan.members)
  return { first = #queue.drafts + 1, slots = slots, turn = {}, backlog = count_backlogs(plan, draining), is_read = {},
    claimed = {}, is_taken = {}, taken = 0, idle = idle, spare_bytes = 0, has_bytes_for_all = missing_bytes <= 0,
    has_limits = has_limits, rank = {} }
end

---Returns true if the drain should be read although the queue is full. That is worth the work for the first drain of
---each site, and while a slot could go to an idle target.
---@type fun(state: engine.SideBySide, m: engine.Member): boolean
function side_by_side.may_go_ahead(state, m)
  if not (state.has_bytes_for_all or state.spare_bytes >= 0) then
    return false
  end
  return not state.is_read[site_of(m)] or state.taken < math.min(state.slots, state.idle)
end

---Returns true if an earlier drain may need the place that the draft takes. Even a large target has only one place for
---each partition.
---@type fun(state: engine.SideBySide, draft: engine.Draft, turn: integer): boolean
local function competes(state, draft, turn)
  if draft.first.draining then
    return true
  elseif (state.claimed[draft.first] or turn) >= turn then
    return not (state.has_bytes_for_all or state.spare_bytes >= 0)
  elseif state.has_limits or not state.has_bytes_for_all then
    return true
  end
  for _, m in ipairs(draft.need.p.members) do
    if (state.turn[m] or turn) < turn then
      return true
    end
  end
  return false
end

---Reviews the drafts that the drain of `m` has added from position `first` on. One that competes with an earlier drain
---gets only a slot that all others leave, or none if it has been read ahead of its turn.
---@param plan engine.Plan
---@param state engine.SideBySide
---@param queue engine.Queue
---@param m engine.Member
---@param first integer
---@param is_ahead boolean
function side_by_side.review(plan, state, queue, m, first, is_ahead)
  local turn = queue.drains.position[m]
  local list = queue.drafts
  for i = first, #list do
    local draft = list[i]
    local to = draft.first
    if competes(state, draft, turn) then
      state.rank[draft] = math.huge
      draft.must_wait = is_ahead
    elseif (plan.slots.incoming[to] or 0) == 0 and not state.is_taken[to] then
      state.is_taken[to] = true
      state.taken = state.taken + 1
    end
  end
  for i = first, #list do
    for _, target in ipairs(list[i].all_choices) do
      if not state.claimed[target] then
        state.claimed[target] = turn
        state.spare_bytes = state.spare_bytes + find_free_bytes(plan, target)
      end
    end
  end
  if list[first] then
    state.spare_bytes = state.spare_bytes - find_held_bytes(plan, m)
    state.is_read[site_of(m)] = true
  end
  state.turn[m] = turn
  budget.charge(plan.budget, 100 * (#list - first + 1))
end

---Orders the drains' drafts by the copies that their target would have before them, so that an idle target comes first.
---Among equals, the site with the most work left goes first, because it decides when the last drain ends. A rule's
---`urgency` keeps the order within each drain.
---@type fun(plan: engine.Plan, state: engine.SideBySide, list: engine.Draft[])
function side_by_side.sort(plan, state, list)
  local has_urgency = plan.rule_calls and plan.rule_calls.set.urgency.drain
  local rank = state.rank
  local sorted = table.move(list, state.first, #list, 1, {})
  local position = {}
  local queued = {}
  local last_rank = {}
  for i, draft in ipairs(sorted) do
    local to = draft.member
    local from = draft.need.from --[[@as engine.Member]]
    position[draft] = i
    if draft.need.cause.kind == "repair" then
      rank[draft] = -1
    elseif not rank[draft] then
      rank[draft] = (plan.slots.incoming[to] or 0) + (queued[to] or 0)
      queued[to] = (queued[to] or 0) + 1
    end
    if has_urgency then
      rank[draft] = math.max(rank[draft], last_rank[from] or -1)
      last_rank[from] = rank[draft]
    end
  end
  table.sort(sorted, function(a, b)
    if rank[a] ~= rank[b] then
      return rank[a] < rank[b]
    end
    local x = state.backlog[site_of(a.need.from)]
    local y = state.backlog[site_of(b.need.from)]
    if x ~= y and rank[a] >= 0 and rank[a] < math.huge then
      return x > y
    end
    return position[a] < position[b]
  end)
  table.move(sorted, 1, #sorted, state.first, list)
  budget.charge(plan.budget, 400 * #sorted)
end

return side_by_side
