--!veena 2
-- Finds a target for each need of a queue, and then admits as many of these drafts as there are slots.
--
-- The target is the member that the goals find cheapest, and among those the emptiest one. Targets are drafted for
-- more replicas than there are move slots, and then levelled. Without that, the last replicas of a drain often have
-- only loaded members left to choose from, and a second move follows.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local needs = require "engine.list.needs"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local slots = require "engine.admit.slots"

local drafts = {}

---@class engine.Draft
---@field need engine.Need
---@field first engine.Member the target that was chosen first, and at which the model counts the replica
---@field member engine.Member the target after levelling
---@field choices engine.Member[] the targets that levelling may use without crowding the topic
---@field all_choices engine.Member[] the same with those that do crowd it
---@field must_wait? boolean an earlier drain may need its place; see side_by_side.lua

---@class engine.TargetRanking
---@field members engine.Member[]
---@field less fun(a: engine.Member, b: engine.Member): boolean

local CHOICES <const> = 12 -- equally good targets to compare for each replica
local BESIDE <const> = 1e6 -- the score of a target that holds the partition's parent or child

local charge = budget.charge

---Returns the member's load if it received one more partition like `p`.
---@type fun(p: engine.Partition, m: engine.Member): number
local function fill(p, m)
  if p.load > 0 then
    return (m.load + p.load) / m.size
  end
  return (m[p.counter] + 1) / m.engine_weight
end

---Counting a topic's replicas reads its partitions, so it stops when work is short.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): number
local function topic_fill(plan, p, m)
  if plan.budget.work <= budget.RESERVE then
    return 0
  end
  return (model.count(plan, m, p.topic) + 0.5) / m.engine_weight
end

---Returns how much the member has, in all and of the partition's topic. The fullest one should give up a replica.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): number
function drafts.fullness(plan, p, m)
  return fill(p, m) + topic_fill(plan, p, m)
end

-- ---- the search for a target ----

---Returns the queue's targets in ascending order of `fill`.
---@type fun(plan: engine.Plan, queue: engine.Queue, p: engine.Partition): engine.TargetRanking
local function rank_targets(plan, queue, p)
  local measure = p.load > 0 and "load" or p.counter
  if not queue.rankings[measure] then
    ---@type fun(a: engine.Member, b: engine.Member): boolean
    local function less(a, b)
      local x = fill(p, a)
      local y = fill(p, b)
      return x < y or x == y and a.index < b.index
    end
    local members = table.move(queue.targets, 1, #queue.targets, 1, {})
    table.sort(members, less)
    charge(plan.budget, 300 * #members)
    queue.rankings[measure] = { members = members, less = less }
  end
  return queue.rankings[measure]
end

---After a stalled move, only another target can show which of the two members is at fault.
---@type fun(need: engine.Need, m: engine.Member): boolean?
local function avoids_stall(need, m)
  local leader = need.p.leader
  return need.cause.is_urgent and leader and m.stalled_from == leader.id and not objections.is_waived(need, "stalls")
end

---Returns the least loaded of the cheapest targets, and the obstacle in case there is none.
---@type fun(plan: engine.Plan, members: engine.Member[], need: engine.Need): engine.Member[], engine.Obstacle
local function list_targets(plan, members, need)
  local p = need.p
  local from = need.from
  local present_cost = need.present_cost
  local account = plan.budget
  local is_by_site = #plan.costs == 1 and plan.costs[1].is_site
  local costly = {} -- by site, the pool in which the site has been ruled out
  local targets = {}
  local obstacle
  local is_holder = {}
  local holders = p.members
  for i = 1, #holders do
    is_holder[holders[i]] = true
  end
  for i = 1, #members do
    local m = members[i]
    if not is_holder[m] and costly[m.site] ~= m.pool and (m.eligible or need.awaited)
      and not (m.stalled_from and avoids_stall(need, m)) then
      charge(account, 250)
      local order = -1.0 -- how the member compares with the targets so far
      if present_cost and plan.goal.cost(plan, p, m, from) >= present_cost then
        order = 1
      elseif targets[1] then
        order = model.compare(plan, "cost", p, m, targets[1], from)
      end
      if order < 0 or order == 0 and #targets < CHOICES then
        local objection = objections.to_move(plan, p, from, m, nil, need)
        if not objection then
          if order < 0 then
            targets = {}
          end
          targets[#targets + 1] = m
        elseif not obstacle or objection ~= obstacles.CONSTRAINTS then -- A member of another pool explains the least.
          obstacle = objection
        end
      elseif m.site and is_by_site then
        costly[m.site] = m.pool
      end
      if #targets == CHOICES and model.compare(plan, "cost", p, targets[1], nil, from) == 0 then
        break
      end
    end
  end
  charge(account, 12 * #members)
  return targets, obstacle or obstacles.NO_TARGET
end

---Consecutive needs often belong to one topic, and a member that has far fewer replicas than the others would get them
---all. The goal `topics` would then need an exchange for each. So this returns the emptiest target that has far fewer
---replicas of the topic than `best`, or else `best`. `scores` has the `topic_fill` of those that may be chosen.
---@type fun(targets: engine.Member[], scores: number[], best: engine.Member, score: number): engine.Member
local function avoid_skew(targets, scores, best, score)
  local most = math.min(score - model.SKEW / best.engine_weight, score / 2)
  for i, m in ipairs(targets) do
    if scores[i] and scores[i] <= most then
      return m
    end
  end
  return best
end

---Chooses the target that has the fewest replicas of the topic, unless that is fuller than the emptiest one. Returns
---nil if all are silent.
---@type fun(plan: engine.Plan, need: engine.Need, targets: engine.Member[]): engine.Draft?
local function choose_target(plan, need, targets)
  local p = need.p
  local is_replicated = p.record.replicas ~= nil
  local slack = p.load == 0 and is_replicated and 1 or 0
  local scores = {}
  local least = math.huge
  local best_score = math.huge
  local best
  for i = 1, #targets do
    local m = targets[i]
    if m.responsive or not is_replicated or need.awaited and need.awaited[m] then
      local score = topic_fill(plan, p, m)
      if m.has_zero_weight or model.is_beside_relative(plan, p, m) then
        score = score + BESIDE
      end
      scores[i] = score
      if score < least then
        least = score
      end
      if not best or score < BESIDE and best_score >= BESIDE
        or score < best_score and fill(p, m) <= fill(p, targets[1]) + slack then
        best = m
        best_score = score
      end
    end
  end
  if not best then
    return nil
  end
  -- With loads, a fuller target would cost about as many moves for the load as it saves.
  if p.load == 0 and best_score > least and not need.cause.is_urgent then
    best = avoid_skew(targets, scores, best, best_score)
  end
  local choices = {}
  local all_choices = {}
  for i = 1, #targets do
    local score = scores[i]
    if score and score <= least + 1 then
      choices[#choices + 1] = targets[i]
    end
    if score and score < BESIDE then
      all_choices[#all_choices + 1] = targets[i]
    end
  end
  return { need = need, first = best, member = best, choices = choices, all_choices = all_choices }
end

---A missing replica may go to a member that is flapping, or to which a move has stalled. A draining member may take
---the replica of one whose drain comes earlier, since otherwise neither drain could finish.
---@param plan engine.Plan
---@param queue engine.Queue
---@param need engine.Need
---@param obstacle engine.Obstacle what has ruled out the regular targets
---@return engine.Member? target
---@return engine.Obstacle obstacle
local function find_last_resort(plan, queue, need, obstacle)
  local p = need.p
  ---@type fun(m: engine.Member): boolean
  local function fits(m)
    return m.responsive and not model.holds(p, m) and not objections.to_move(plan, p, need.from, m, nil, need)
  end
  need.waived.old_versions = true -- The search has not seen these members, and they may be older too.
  charge(plan.budget, 5 * #plan.members)
  for _, m in ipairs(plan.members) do
    if m.last_resort and fits(m) then
      if need.from then
        return nil, obstacles.AVOIDED
      end
      return m, obstacle
    end
  end
  if obstacle == obstacles.NO_TARGET and p.record.replicas and need.from and queue.drains then
    return require("engine.list.drains").find_relief(plan, queue.drains, need.from, fits), obstacle
  end
  return nil, obstacle
end

---Copies into one broker share its bandwidth. For a repair, speed matters more than a second move later
---on, so this keeps only the good targets that receive the fewest copies, in flight or drafted.
---@type fun(plan: engine.Plan, queue: engine.Queue, p: engine.Partition, targets: engine.Member[]): engine.Member[]
local function keep_least_busy(plan, queue, p, targets)
  local drafted = {}
  for _, draft in ipairs(queue.drafts) do
    drafted[draft.first] = (drafted[draft.first] or 0) + 1
  end
  charge(plan.budget, 10 * #queue.drafts)
  local kept = targets
  local fewest = math.huge
  for _, m in ipairs(targets) do
    local copies = (plan.slots.incoming[m] or 0) + (drafted[m] or 0)
    local is_good = m.responsive and not (m.has_zero_weight or model.is_beside_relative(plan, p, m))
    if is_good and copies < fewest then
      kept = { m }
      fewest = copies
    elseif is_good and copies == fewest then
      table.insert(kept, m)
    end
  end
  return kept
end

---Returns the draft, or else nil and the obstacle.
---@type fun(plan: engine.Plan, queue: engine.Queue, need: engine.Need): engine.Draft?, engine.Obstacle?
local function find_target(plan, queue, need)
  local members = rank_targets(plan, queue, need.p).members
  local targets, obstacle = list_targets(plan, members, need)
  while not targets[1] and objections.waive_next(need) do
    targets, obstacle = list_targets(plan, members, need)
  end
  if targets[2] and need.cause.kind == "repair" and need.p.bytes > 0 then
    targets = keep_least_busy(plan, queue, need.p, targets)
  end
  if targets[1] then
    local draft = choose_target(plan, need, targets)
    if draft then
      if plan.repair and #queue.drafts < queue.slots then
        budget.refund_preferences(plan.budget, plan.repair)
      end
      return draft
    end
    obstacle = obstacles.SILENT
  end
  if not need.cause.has_last_resort then
    return nil, obstacle
  end
  local target, last_obstacle = find_last_resort(plan, queue, need, obstacle)
  if not target then
    return nil, last_obstacle
  end
  return { need = need, first = target, member = target, choices = {}, all_choices = {} }
end

---@type fun(ranking: engine.TargetRanking, m: engine.Member?)
local function rank_again(ranking, m)
  if m and not m.draining and fleet.remove(ranking.members, m) then
    fleet.insert(ranking.members, m, ranking.less)
  end
end

---Returns true if only max_bytes keeps a repair from starting, which is the last thing that `immovable` checks.
---@type fun(need: engine.Need, obstacle: engine.Obstacle?): boolean?
local function waits_for_bytes(need, obstacle)
  return obstacle == obstacles.IN_FLIGHT and not need.p.busy and need.cause.kind == "repair"
end

---Calls `run`, and tells the hooks meanwhile if it serves a repair; see budget.try_preference.
---@type fun(plan: engine.Plan, queue: engine.Queue, need: engine.Need, run: function, subject: any): any, any
local function run_for_need(plan, queue, need, run, subject)
  if need.cause.kind == "repair" then
    budget.protect_repairs(plan.budget)
    plan.repair = plan.errors and {}
  end
  local first, second = run(plan, queue, subject)
  plan.repair = nil
  return first, second
end

---Drafts a move for the need, and counts it in the model. Returns the obstacle, or else nil and the target.
---@type fun(plan: engine.Plan, queue: engine.Queue, need: engine.Need): engine.Obstacle?, engine.Member?
function drafts.add(plan, queue, need)
  local p = need.p
  local obstacle = objections.immovable(plan, p, need.from, need)
  local draft
  charge(plan.budget, 50)
  if not obstacle or waits_for_bytes(need, obstacle) then
    draft, obstacle = run_for_need(plan, queue, need, find_target, need)
  end
  if not draft then
    ---@cast obstacle engine.Obstacle
    local is_mere_preference = need.present_cost and not plan.goal.problem
    if not (is_mere_preference and obstacle == obstacles.NO_TARGET) then -- A preference is then at its best.
      outcome.note(plan, obstacle, "%s/%d: %s", p.topic, p.partition, need.reason)
      if not p.busy then
        outcome.postpone(plan, p, need.cause.kind, obstacle == obstacles.IN_FLIGHT and obstacles.MAX_BYTES or obstacle)
      end
    end
    return obstacle
  end
  local ranking = rank_targets(plan, queue, p)
  p.busy = true
  model.shift(p, need.from, draft.first)
  rank_again(ranking, draft.first)
  rank_again(ranking, need.from)
  queue.drafts[#queue.drafts + 1] = draft
  queue.need_of[p] = need
  need.list = queue.list
  return nil, draft.first
end

-- ---- admitting the drafts ----

---Evens out the counts by revising the last drafts: first without crowding a topic, and then with all choices.
---Partitions that have a load were ranked by that instead.
---@type fun(list: engine.Draft[], counter: "singles"|"replicas")
local function level(list, counter)
  local items = {}
  for i = math.max(1, #list - 4 * needs.LOOKAHEAD), #list do
    local p = list[i].need.p
    if p.load == 0 and p.counter == counter then
      items[#items + 1] = list[i]
    end
  end
  if not items[1] then
    return
  end
  fleet.level(items, counter)
  for _, draft in ipairs(items) do
    draft.choices = draft.all_choices
  end
  fleet.level(items, counter)
end

---Takes a draft out of the model. Levelling has changed only the counters.
---@type fun(draft: engine.Draft)
local function withdraw(draft)
  local p = draft.need.p
  local counter = p.counter
  draft.member[counter] = draft.member[counter] - 1
  draft.first[counter] = draft.first[counter] + 1
  model.shift(p, draft.first, draft.need.from)
  p.busy = false
end

---The draft is checked again, because levelling may have changed its target, and not all earlier drafts have started.
---Returns false if the later drafts must wait too.
---@type fun(plan: engine.Plan, queue: engine.Queue, draft: engine.Draft): boolean
local function admit(plan, queue, draft)
  local need = draft.need
  local to = draft.member
  if draft.must_wait then
    return true
  elseif need.awaited and need.awaited[to] then
    require("engine.list.drains").wait_for(plan, queue.drains, need.from, to)
    return true
  end
  local has_slot = slots.free(plan) > 0
  -- Only the first step displaces moves. After any other, the aborted move could occupy its slot again.
  local is_first_step = plan.goal == plan.goals[1]
  local is_repair = need.cause.kind == "repair"
  local is_critical = is_repair and plan.slots.needed[1] and model.rejects_writes(plan, need.p)
  local is_raised = not (is_repair or need.from)
  local outranks_optional = plan.slots.optional[1] and (is_repair or is_raised and not plan.held)
  local may_displace = is_first_step and (is_critical or outranks_optional)
  if not (has_slot or may_displace) then
    if not (need.from and need.cause.is_urgent) then -- The backlog explains those by their member.
      outcome.postpone(plan, need.p, need.cause.kind, obstacles.MAX_MOVES)
    end
    return true
  end
  local move = { p = need.p, from = need.from, to = to, reason = need.reason }
  local obstacle = objections.immovable(plan, need.p, need.from, need)
  local lacks_bytes = waits_for_bytes(need, obstacle)
  if not lacks_bytes and (obstacle or objections.to_move(plan, need.p, need.from, to, nil, need)) then
    return true
  elseif lacks_bytes and not (plan.held and require("engine.admit.held").refuse(plan, { move }, need.cause)) then
    slots.reserve(plan) -- Smaller moves would otherwise keep taking the bytes that become free.
    outcome.postpone(plan, need.p, need.cause.kind, obstacles.MAX_BYTES)
    return false
  end
  local must_wait = may_displace and not lacks_bytes
    and require("engine.admit.displacement").make_way(plan, move, need.cause, is_critical)
  local can_be_admitted = slots.free(plan) > 0
    or plan.held and require("engine.admit.held").refuse(plan, { move }, need.cause) -- A held move needs no slot.
  if can_be_admitted and not must_wait then
    changes.move(plan, move, need.cause, queue.need_of)
  else
    outcome.postpone(plan, need.p, need.cause.kind, obstacles.MAX_MOVES)
  end
  return true
end

---Levels the drafts, and admits them in their order. Returns false if one of them keeps all later needs waiting.
---@type fun(plan: engine.Plan, queue: engine.Queue): boolean
local function commit(plan, queue)
  local list = queue.drafts
  if not plan.groups then -- Levelling treats the choices as independent, which those of partners are not.
    level(list, "replicas")
    level(list, "singles")
  end
  for i = 1, #list do
    withdraw(list[i])
  end
  if queue.drains and queue.drains.side_by_side then
    require("engine.list.side_by_side").sort(plan, queue.drains.side_by_side, list)
  end
  -- A short queue has skipped needs that come before its later drafts, so it is filled again once a move is held.
  local is_short = plan.held and queue.spare == 0 and not budget.is_half_spent(plan.budget)
  local held_before = is_short and plan.held.count
  for i = 1, #list do
    if not run_for_need(plan, queue, list[i].need, admit, list[i]) then
      return false
    elseif is_short and plan.held.count > held_before and slots.free(plan) > 0 then
      break
    end
  end
  return true
end

---Has `list_needs` fill a queue, and admits its drafts. While the rules hold some back, further needs get their slots.
---@type fun(plan: engine.Plan, list_needs: engine.NeedSource)
function drafts.run(plan, list_needs)
  local spare = 0
  repeat
    local held_before = plan.held and plan.held.count
    local queue = needs.new_queue(plan)
    queue.spare = spare
    list_needs(plan, queue)
    local may_continue = commit(plan, queue) and plan.held and plan.held.count > held_before
      and slots.free(plan) > 0 and plan.budget.work > 0 and (spare == 0 or not budget.is_pass_half_spent(plan.budget))
    spare = may_continue and require("engine.admit.held").LIST_MAX or 0
  until not may_continue
end

return drafts
