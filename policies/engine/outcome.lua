--!veena 2
-- Collects why a pass leaves work undone. It holds codes and records; report.lua turns them into sentences.

local outcome = {}

---@class engine.Outcome
---@field obstacles table<string, engine.Obstacle> by goal, the first obstacle that it has met
---@field notes engine.Note[] those of them that the report lists
---@field planned_by string[] the goal of each step that has planned changes
---@field wait? engine.Wait the first thing that the pass waits for
---@field awaited? engine.Wait the member that a drain waits for
---@field settling? engine.Member a member whose reports do not show the recent moves yet
---@field unfinished_goal? engine.Goal the first goal that has run out of work

---@class engine.Note
---@field goal engine.Goal
---@field obstacle engine.Obstacle
---@field subject string what is not as the goal wants it

---A code from the list WAITS in report.lua, followed by the values that its sentence needs.
---@class engine.Wait
---@field code string
---@field [integer] any

---@return engine.Outcome
function outcome.new()
  return { obstacles = {}, notes = {}, planned_by = {} }
end

---Records that the current step has planned this many changes, also in the decision's log.
---@type fun(plan: engine.Plan, count: integer)
function outcome.count_changes(plan, count)
  table.insert(plan.outcome.planned_by, plan.goal.name)
  plan.cluster:log(("goal %s planned %d changes"):format(plan.goal.name, count))
end

---Records why the current goal is not met. Only its first note is kept.
---@type fun(plan: engine.Plan, obstacle: engine.Obstacle, format: string, ...: any)
function outcome.note(plan, obstacle, format, ...)
  local record = plan.outcome
  local goal = plan.goal
  if not record.obstacles[goal.name] then
    record.obstacles[goal.name] = obstacle
    table.insert(record.notes, { goal = goal, obstacle = obstacle, subject = format:format(...) })
  end
end

---Records an obstacle that ends the current goal's search, but is not worth reporting.
---@type fun(plan: engine.Plan, obstacle: engine.Obstacle)
function outcome.accept(plan, obstacle)
  plan.outcome.obstacles[plan.goal.name] = obstacle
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
