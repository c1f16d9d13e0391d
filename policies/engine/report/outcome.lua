--!veena 2
-- Collects why a pass leaves work undone. It holds codes and records; report.lua turns them into sentences.

local obstacles = require "engine.report.obstacles"

local outcome = {}

---@class engine.Outcome
---@field obstacles table<string, engine.Obstacle> by goal, the first obstacle that it has met
---@field notes engine.Note[] those of them that the report lists
---@field planned_by string[] the goal of each step that has planned changes
---@field wait? engine.Wait the first thing that the pass waits for
---@field awaited? engine.Wait the member that a drain waits for
---@field settling? engine.Member a member whose reports do not show the recent moves yet
---@field round? { goal: engine.Goal, at: number } the imbalance that waits for a round, and when that starts
---@field ends_at? number when the first cooldown ends that holds a move
---@field postponed engine.Postponed[] the first moves that were due and have not started
---@field is_postponed table<string, boolean> what a rule or a cooldown has held, by cause and name
---@field holds engine.Hold[] for each rule and cause
---@field held_count integer how often a search has met a rule or a cooldown
---@field held_drains? table<engine.Member, { p: engine.Partition, refusal: engine.Refusal }> the first of each
---@field unfinished_goal? engine.Goal the first goal that has run out of work

---@class engine.Note
---@field goal engine.Goal
---@field obstacle engine.Obstacle
---@field subject string what is not as the goal wants it

---A code from the list WAITS in report.lua, followed by the values that its sentence needs.
---@class engine.Wait
---@field code string
---@field [integer] any

---@class engine.Postponed
---@field topic string
---@field partition integer
---@field cause string
---@field obstacle? engine.Obstacle
---@field at? number when its cooldown ends
---@field refusal? engine.Refusal
---@field code? string report.lua adds this field and the next two
---@field rule? string
---@field reason? string

---The moves of one cause that one rule holds back. The other fields describe the first of them.
---@class engine.Hold
---@field count integer
---@field cause string
---@field refusal engine.Refusal
---@field topic string
---@field partition integer

local POSTPONED_MAX = 1000

---@return engine.Outcome
function outcome.new()
  return { obstacles = {}, notes = {}, planned_by = {}, postponed = {}, is_postponed = {}, holds = {}, held_count = 0 }
end

---Returns true if the hold is new. Several searches may come upon one held partition, which is listed once.
---@type fun(record: engine.Outcome, p: engine.Partition, cause: string): boolean
local function count_hold(record, p, cause)
  local name = ("%s %s/%d"):format(cause, p.topic, p.partition)
  local is_new = not record.is_postponed[name]
  record.is_postponed[name] = true
  record.held_count = record.held_count + 1
  return is_new
end

---Records what keeps a partition's move from starting, for `veena why`. Half of the list is kept for the rules.
---@type fun(plan: engine.Plan, p: engine.Partition, cause: string, obstacle: engine.Obstacle)
function outcome.postpone(plan, p, cause, obstacle)
  local list = plan.outcome.postponed
  local at = obstacle == obstacles.COOLDOWN and (p.record.moved_at or 0) + 0.0 + plan.options.cooldown_s or nil
  plan.outcome.ends_at = at and math.min(at, plan.outcome.ends_at or at) or plan.outcome.ends_at
  if (not at or count_hold(plan.outcome, p, cause)) and #list < POSTPONED_MAX // 2 then
    list[#list + 1] = { topic = p.topic, partition = p.partition, cause = cause, obstacle = obstacle, at = at }
  end
end

---@type fun(holds: engine.Hold[], p: engine.Partition, cause: string, refusal: engine.Refusal): engine.Hold
local function find_hold(holds, p, cause, refusal)
  for _, hold in ipairs(holds) do
    if hold.cause == cause and hold.refusal.rule == refusal.rule then
      return hold
    end
  end
  table.insert(holds, { count = 0, cause = cause, refusal = refusal, topic = p.topic, partition = p.partition })
  return holds[#holds]
end

---Records that a rule holds back the move.
---@type fun(plan: engine.Plan, move: engine.Move|engine.Need, cause: string, refusal: engine.Refusal)
function outcome.hold(plan, move, cause, refusal)
  local record = plan.outcome
  local p = move.p
  if not count_hold(record, p, cause) then
    return
  end
  local hold = find_hold(record.holds, p, cause, refusal)
  hold.count = hold.count + 1
  if #record.postponed < POSTPONED_MAX then
    table.insert(record.postponed, { topic = p.topic, partition = p.partition, cause = cause, refusal = refusal })
  end
  if cause == "drain" or cause == "repair" and move.from and move.from.draining then
    record.held_drains = record.held_drains or {}
    record.held_drains[move.from] = record.held_drains[move.from] or { p = p, refusal = refusal }
  end
end

---Records that the current step has planned this many changes, also in the decision's log.
---@type fun(plan: engine.Plan, count: integer)
function outcome.count_changes(plan, count)
  table.insert(plan.outcome.planned_by, plan.goal.name)
  plan.cluster:log(("goal %s planned %d changes"):format(plan.goal.name, count))
end

---Records why the current goal is not met. Only its first obstacle is kept, and reported only if it has a `format`.
---@type fun(plan: engine.Plan, obstacle: engine.Obstacle, format: string?, ...: any)
function outcome.note(plan, obstacle, format, ...)
  local record = plan.outcome
  local goal = plan.goal
  if not record.obstacles[goal.name] then
    record.obstacles[goal.name] = obstacle
    record.notes[#record.notes + 1] = format and { goal = goal, obstacle = obstacle, subject = format:format(...) }
  end
end

---Records something that will pass by itself, and until then holds up a goal.
---@type fun(plan: engine.Plan, code: string, ...: any)
function outcome.wait(plan, code, ...)
  if not plan.outcome.wait then
    plan.outcome.wait = { code = code, ... }
  end
end

---@type fun(plan: engine.Plan, wait: engine.Wait)
function outcome.await_target(plan, wait)
  plan.outcome.awaited = wait
end

---@type fun(plan: engine.Plan, m: engine.Member)
function outcome.await_disk(plan, m)
  plan.outcome.settling = plan.outcome.settling or m
end

---@type fun(plan: engine.Plan, goal: engine.Goal, at: number)
function outcome.await_round(plan, goal, at)
  plan.outcome.round = { goal = goal, at = at }
end

---Records that the goal has run out of work, and continues in the next pass.
---@type fun(plan: engine.Plan, goal: engine.Goal?)
function outcome.interrupt(plan, goal)
  plan.outcome.unfinished_goal = plan.outcome.unfinished_goal or goal
end

---Records that the interrupted goal would find nothing more in further passes.
---@type fun(plan: engine.Plan)
function outcome.conclude(plan)
  plan.outcome.unfinished_goal = nil
end

return outcome
