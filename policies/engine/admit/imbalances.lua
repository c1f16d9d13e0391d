--!veena 2
-- Times the imbalances that wait for a round. Each goal has its own timer, so that the bursts of one load do not put
-- off the round for another.
--
-- An imbalance has to last for balance_after_s, or longer if it is a slight one in a rate. A fleet *rests* after half
-- an hour without a move. A *doubtful* wish, which noise could explain, then has to last for an hour.

local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local sums = require "engine.goals.sums"

local imbalances = {}

---What a step would have done if it had not had to wait.
---@class engine.Wish
---@field goal engine.Goal
---@field move? engine.Move its first change; nil if the policy's rules or a cooldown have held them all
---@field gain? number by how much its changes would narrow the gap of that move; nil if a limit has ended the step

---The round's memory has each field, with the position of the goal appended to the name.
---@class engine.Timer
---@field since number when the imbalance began
---@field wait_s number how long it has to last
---@field seen_at number when a pass last found that it had lasted
---@field from number the index of its fuller member
---@field to number that of its emptier one
---@field peak number the widest gap between those two so far
---@field doubtful number

local FIELDS = { "since", "wait_s", "seen_at", "from", "to", "peak", "doubtful" }
local TIMERS_MAX <const> = 8 -- that fit into VIEW_ROUND_NUMBERS_MAX of the core
-- An average remembers a burst for minutes after its end, but the gap then keeps shrinking. So an imbalance has lasted
-- only while its gap keeps this part of its peak.
local STEADY <const> = 0.6

imbalances.HOUR_S = 3600
-- The error of an average lasts about as long as its window, so it can hold a small gap open for minutes. A gap below
-- this many tolerances therefore has to last longer, in proportion.
imbalances.CLEAR = 4

---Returns the gap between two members and its tolerance. Both are 0 for a goal without a load.
---@type fun(plan: engine.Plan, goal: engine.Goal, from: engine.Member?, to: engine.Member?): number, number
function imbalances.find_gap(plan, goal, from, to)
  if goal.find_gap and from and to and plan.pool_of[to.pool] then
    local gap, tolerance = goal.find_gap(from, to)
    return math.max(0, gap), tolerance
  end
  return 0, 0
end

---@type fun(goal: engine.Goal): boolean
function imbalances.is_rate(goal)
  return goal.find_gap ~= nil and goal.metric ~= "bytes"
end

---Returns true if the move is for a gap that a burst could have opened.
---@type fun(plan: engine.Plan, goal: engine.Goal, move: engine.Move): boolean
function imbalances.is_slight(plan, goal, move)
  local gap, tolerance = imbalances.find_gap(plan, goal, move.from, move.to)
  return sums.varies(move.p, goal.metric) and gap < imbalances.CLEAR * tolerance
end

---Noise could explain a wish that would hardly narrow the gap in a rate. A later goal moves only as far as the earlier
---rates permit, so their noise could explain any wish that leaves half of its gap, and any wish for the counts.
---@type fun(plan: engine.Plan, wish: engine.Wish, gap: number, tolerance: number): boolean
local function is_doubtful(plan, wish, gap, tolerance)
  local moved_at = wish.move and model.totals(plan).moved_at or 0 -- Unlike the memory, it outlasts an election.
  if moved_at == 0 or clock.is_recent(plan, moved_at, imbalances.HOUR_S / 2) then
    return false
  end
  local gain = math.min(gap - tolerance, wish.gain or gap)
  for i = 1, plan.positions[wish.goal] - 1 do
    if sums.varies(wish.move.p, plan.goals[i].metric) and gain <= gap / 2 then
      return true
    end
  end
  return sums.varies(wish.move.p, wish.goal.metric) and gain < tolerance / 2
end

---The wait changes in steps, so that the reason of a plan stays the same for a while.
---@type fun(plan: engine.Plan, wish: engine.Wish, timer: engine.Timer, gap: number, tolerance: number): number
local function find_wait(plan, wish, timer, gap, tolerance)
  local wait_s = plan.options.balance_after_s
  if wish.move and tolerance > 0 and sums.varies(wish.move.p, wish.goal.metric) then
    local factor = math.max(1, imbalances.CLEAR * tolerance / math.max(gap, tolerance))
    wait_s = wait_s * math.ceil(2 * factor) / 2
  end
  return math.max(wait_s, timer.doubtful * imbalances.HOUR_S)
end

---Members report a pause at different times, which can hide a gap until the last one has reported.
---@type fun(plan: engine.Plan, timer: engine.Timer): boolean
local function may_return(plan, timer)
  return timer.doubtful == 0 and clock.is_recent(plan, timer.seen_at, fleet.REPORT_S)
end

---Returns the goal's timer after this pass. A much wider gap, or the end of a doubt, begins a new imbalance.
---@type fun(plan: engine.Plan, wish: engine.Wish, timer: engine.Timer?): engine.Timer
local function follow(plan, wish, timer)
  local now = clock.now(plan)
  local from = wish.move and wish.move.from
  local to = wish.move and wish.move.to
  local gap, tolerance = imbalances.find_gap(plan, wish.goal, from, to)
  local doubtful = is_doubtful(plan, wish, gap, tolerance) and 1 or 0
  if timer and from and to and plan.round.has_event then -- The members' indexes may have changed.
    timer.from = from.index
    timer.to = to.index
  end
  if timer then
    local timed_gap = imbalances.find_gap(plan, wish.goal, plan.members[timer.from], plan.members[timer.to])
    timer.peak = math.max(timer.peak, timed_gap)
    local is_same = STEADY * gap <= timer.peak
    if is_same and timed_gap >= STEADY * timer.peak and doubtful == timer.doubtful then
      timer.seen_at = now
      timer.wait_s = find_wait(plan, wish, timer, timed_gap, tolerance)
      return timer
    elseif is_same and may_return(plan, timer) then
      return timer
    end
  end
  timer = { since = now, wait_s = 0, seen_at = now, from = from and from.index or 0, to = to and to.index or 0,
    peak = gap, doubtful = doubtful }
  timer.wait_s = find_wait(plan, wish, timer, gap, tolerance)
  return timer
end

---Ends all imbalances in the memory, and returns their timers by the position of the goal.
---@type fun(plan: engine.Plan): table<integer, engine.Timer>
function imbalances.take_timers(plan)
  local memory = plan.round.memory --[[@as table<string, number?>]]
  local timers = {}
  for position = 1, memory.goal > 0 and #plan.goals or 0 do
    if memory["since" .. position] then
      timers[position] = {}
      for _, field in ipairs(FIELDS) do
        timers[position][field] = memory[field .. position]
        memory[field .. position] = nil
      end
    end
  end
  memory.goal = 0
  memory.since = 0
  return timers
end

---Updates the timers with the wishes of this pass, and describes in the memory the one that is due first among the
---imbalances that this pass has found. A pass that is not conclusive ends no imbalance.
---@type fun(plan: engine.Plan, is_conclusive: boolean?)
function imbalances.update(plan, is_conclusive)
  local timers = imbalances.take_timers(plan)
  for _, wish in ipairs(plan.round.wishes) do
    local position = plan.positions[wish.goal]
    timers[position] = follow(plan, wish, timers[position])
  end
  local memory = plan.round.memory --[[@as table<string, number>]]
  local count = 0
  for position = 1, next(timers) and #plan.goals or 0 do
    local timer = timers[position]
    local is_found = timer and (timer.seen_at == clock.now(plan) or not is_conclusive)
    if timer and count < TIMERS_MAX and (is_found or may_return(plan, timer)) then
      count = count + 1
      for _, field in ipairs(FIELDS) do
        memory[field .. position] = math.min(timer[field], 2 ^ 53) -- A member of weight 0 has a huge gap.
      end
      if memory.since == 0 then
        memory.goal = position -- `take_timers` must find a timer that may return, too.
      end
      if is_found and (memory.since == 0 or timer.since + timer.wait_s < memory.due_at) then
        memory.goal = position
        memory.since = timer.since
        memory.due_at = timer.since + timer.wait_s
        memory.doubtful = timer.doubtful
      end
    end
  end
end

return imbalances
