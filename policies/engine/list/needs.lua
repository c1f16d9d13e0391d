--!veena 2
-- A need is one replica that has to move or is missing. A step puts its needs into a queue, the most urgent first, and
-- drafts.lua finds their targets.
--
-- A large cluster can have more needs than one pass could read. So a queue takes needs only until it has drafts for
-- the free slots and a few more. A need that finds no target does not count, and so holds up no other.

local budget = require "engine.budget"
local model = require "engine.read.model"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"

local needs = {}

---@class engine.Need
---@field p engine.Partition
---@field from? engine.Member nil for a missing replica
---@field cause engine.Cause
---@field reason string
---@field present_cost? number the target must cost the current goal less than this
---@field awaited? table<engine.Member, engine.Wait> the absent members that it may choose, and then wait for
---@field met table<engine.Waiver, boolean> the checks that have ruled out a target, and could be waived
---@field waived table<engine.Waiver, boolean>
---@field list? any the key of its list
---@field goal? engine.Goal the goal that asks for a rebuild

---@class engine.Queue
---@field drafts engine.Draft[] the needs that have a target, in the order in which they get slots
---@field need_of table<engine.Partition, engine.Need> the same by partition
---@field slots integer how many of them can start
---@field lookahead? number how many more to draft, instead of LOOKAHEAD
---@field spare integer how many more again, to replace those that rules hold back
---@field list? any the key of the list that is being read
---@field targets engine.Member[]
---@field rankings table<string, engine.TargetRanking> the targets, in the order of each measure
---@field drains? engine.Drains

---Partitions whose needs have the same risk, such as those of one drain.
---@class engine.NeedList
---@field key any the same value each time that a pass reads this list
---@field kind string that of the needs' causes
---@field each fun(visit: engine.Visitor) visits the partitions, until the visitor returns true
---@field find_need fun(p: engine.Partition): engine.Need? what the rules are asked about

needs.LOOKAHEAD = 24 -- drafts beyond the free slots

local SAMPLE <const> = 300 -- replicas to check in the dry run of a drain that has over three times as many

---@type fun(p: engine.Partition, from: engine.Member?, cause: engine.Cause, reason: string): engine.Need
function needs.new(p, from, cause, reason)
  return { p = p, from = from, cause = cause, reason = reason, met = {}, waived = {} }
end

---@type fun(plan: engine.Plan): engine.Queue
function needs.new_queue(plan)
  return { drafts = {}, need_of = {}, slots = slots.free(plan), spare = 0, targets = plan.eligible, rankings = {} }
end

---@type fun(plan: engine.Plan, queue: engine.Queue): boolean
function needs.wants_more(plan, queue)
  return plan.budget.work > 0 and #queue.drafts < queue.slots + (queue.lookahead or needs.LOOKAHEAD) + queue.spare
end

local wants_more = needs.wants_more

---A hook that fails for one partition usually fails for its whole topic, which must not use up the work of the others.
---Each pass starts elsewhere in the topic, so the partitions that are skipped get their turn.
---@type fun(plan: engine.Plan, p: engine.Partition): boolean
local function should_skip_topic(plan, p)
  return p.errors ~= nil and not p.busy and budget.is_quarter_spent(plan.budget)
end

---@alias engine.Visitor fun(p: engine.Partition): any

---Visits up to `quota` partitions of one topic. Returns true if the visitor has, or if the queue is full.
---@type fun(plan: engine.Plan, queue: engine.Queue, entry: engine.Holding, quota: number, visit: engine.Visitor): any
local function visit_topic(plan, queue, entry, quota, visit)
  for number in search.rotate(plan, entry) do
    if not wants_more(plan, queue) then
      return true
    end
    local p = model.partition(plan, entry.topic, number)
    if visit(p) then
      return true
    end
    quota = quota - 1
    if quota <= 0 or should_skip_topic(plan, p) then
      break
    end
  end
  return false
end

---Calls `visit` for the member's partitions until it returns true or the queue is full. A dead member keeps its
---unreplicated partitions, because it has their only data.
---@type fun(plan: engine.Plan, queue: engine.Queue, m: engine.Member, visit: engine.Visitor)
function needs.each_held(plan, queue, m, visit)
  search.each_slice(plan, function()
    if not wants_more(plan, queue) then
      return true
    end
    local entries = model.holdings(plan, m).entries
    for entry in search.rotate(plan, entries) do
      local quota = math.huge
      if m.is_trial and m.singles + m.replicas > 3 * SAMPLE then
        quota = SAMPLE // #entries -- Most obstacles concern a whole topic, so a sample is spread over the topics.
      end
      if (m.alive or entry.replicated) and visit_topic(plan, queue, entry, quota, visit) then
        return true
      end
    end
    return not wants_more(plan, queue)
  end)
end

---Calls `visit` for the partitions in `listed` until it returns true or the queue is full.
---@type fun(plan: engine.Plan, queue: engine.Queue, listed: engine.Sample, visit: engine.Visitor)
function needs.each_listed(plan, queue, listed, visit)
  local is_skipped = {}
  for at in search.rotate(plan, listed) do
    if not wants_more(plan, queue) then
      return
    end
    local p = not is_skipped[at.topic] and model.find(plan, at.topic, at.partition)
    if p then
      if visit(p) then
        return
      end
      is_skipped[at.topic] = should_skip_topic(plan, p)
    end
  end
end

---Only the beginning of a long list can be sorted. This visits those partitions, and then the others that `each` has.
---@param plan engine.Plan
---@param queue engine.Queue
---@param sorted engine.Partition[]
---@param each fun(visit: engine.Visitor)
---@param visit engine.Visitor
function needs.each_sorted_first(plan, queue, sorted, each, visit)
  local is_visited = {}
  for _, p in ipairs(sorted) do
    if not wants_more(plan, queue) or visit(p) then
      return
    end
    is_visited[p] = true
  end
  each(function(p) return not is_visited[p] and visit(p) end)
end

---Calls `visit` for the partitions of the list, in the order that the rules give them. A list of which the rules have
---held much is left for the next pass, so that the later lists get their turn.
---@type fun(plan: engine.Plan, queue: engine.Queue, list: engine.NeedList, visit: engine.Visitor)
function needs.each_in_list(plan, queue, list, visit)
  queue.list = list.key
  if not plan.held then
    list.each(visit)
    return
  elseif (plan.held.in_list[list.key] or 0) >= require("engine.admit.held").LIST_MAX or not wants_more(plan, queue) then
    return
  end
  local sorted = {}
  if plan.rule_calls.set.urgency[list.kind] then
    sorted = require("engine.list.urgency").sort(plan, list)
  end
  needs.each_sorted_first(plan, queue, sorted, list.each, visit)
end

return needs
