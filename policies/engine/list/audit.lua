--!veena 2
-- Lists the partitions that break a rule, whether or not a plan can correct them. The core repeats the call until
-- the round has covered everything in the worklist that is not settled.

local model = require "engine.read.model"
local search = require "engine.search.search"
local survey = require "engine.read.survey"

local audit = {}

---@type fun(plan: engine.Plan, goal: engine.Goal, p: engine.Partition, m: engine.Member): string|false|nil
local function forbidden_by(plan, goal, p, m)
  if goal == plan.goals[1] then
    local is_allowed, reason = plan.cluster:allowed(p.topic, p.partition, m.id)
    return not is_allowed and "is not allowed" .. (type(reason) == "string" and ": " .. reason or "")
  end
  local forbids = not goal.soft and goal.forbids
  return forbids and forbids(plan, p, m, m) and (goal.problem or "is forbidden")
end

-- Returns what is wrong with each replica of the partition. A cost is a broken rule only if the goal names a `problem`.
---@type fun(plan: engine.Plan, goal: engine.Goal, p: engine.Partition): string[]
local function list_problems(plan, goal, p)
  local problems = {}
  for _, m in ipairs(p.members) do
    local problem = forbidden_by(plan, goal, p, m)
      or goal.problem and goal.cost and goal.cost(plan, p, m, m) > 0 and goal.problem
      or goal.problem and goal.leader_cost and p.record.replicas and m == p.leader and goal.leader_cost(plan, p, m) > 0
      and goal.problem
    if problem then
      table.insert(problems, m.id .. " " .. problem)
    end
  end
  if not problems[1] and plan.first_error then
    problems[1] = plan.errors.of_goal(goal, p) or nil
  end
  return problems
end

---@type fun(plan: engine.Plan, goal: engine.Goal): any
local function is_rule(plan, goal)
  if goal == plan.goals[1] then
    return plan.has_allowed
  end
  return not goal.is_site and (goal.forbids and not goal.soft or goal.problem)
end

-- Calls report(goal's name, partition, problem, count). The last of a sample stands for those beyond it. A further
-- problem of the same partition has the count 0.
---@type fun(plan: engine.Plan, goal: engine.Goal, list: table, report: function)
local function check(plan, goal, list, report)
  local name, found = goal == plan.goals[1] and "allowed" or goal.name, 0
  for i, at in ipairs(list) do
    local p = (not goal.applies or goal.applies(plan, at.topic)) and model.find(plan, at.topic, at.partition)
    local problems = at.hook_error and { at.hook_error } or p and list_problems(plan, goal, p) or {}
    if problems[1] then
      found = found + 1
      report(name, model.name(at), problems[1], found == #list and (list.total or i) - i + 1 or 1)
    end
    for k = 2, #problems do
      report(name, model.name(at), problems[k], 0)
    end
  end
  search.renew(plan)
end

local function report_sample(plan, name, list, problem)
  for i, at in ipairs(list) do
    plan.cluster:violation(name, model.name(at), problem, i == #list and list.total - i + 1 or 1)
  end
end

-- Reports the violations in this run's part of the worklist. An error in a hook counts as one.
--
-- The worklist knows that a rule forbids one of a partition's replicas, but not which. Finding that out costs far more
-- than the search did, so a brief audit leaves the problem empty.
---@type fun(plan: engine.Plan, is_reported: function, report: function)
local function check_worklist(plan, is_reported, report)
  local lists = {}
  local seen = {}
  for _, goal in ipairs(plan.goals) do
    lists[goal] = {}
    seen[goal] = {}
  end
  for _, item in ipairs(require("engine.list.worklist").read(plan).items) do
    for _, at in ipairs(item.found) do
      local goal = at.check.goal
      local name = model.name(at)
      if not seen[goal][name] and (at.hook_error or is_reported(plan, goal)) then
        seen[goal][name] = true
        if plan.is_brief and at.check.hook ~= "allowed" and not goal.soft then
          report(goal.name, name, "", 1)
        else
          table.insert(lists[goal], at)
        end
      end
    end
  end
  for _, goal in ipairs(plan.goals) do
    check(plan, goal, lists[goal], report)
  end
end

-- Returns the error of one of the goal's hooks for a member that could take a replica of the partition, or nil.
---@type fun(plan: engine.Plan, goal: engine.Goal, p: engine.Partition): string?
local function find_target_error(plan, goal, p)
  for _, m in ipairs(plan.eligible) do
    if plan.budget.work <= 0 or plan.errors.of_goal(goal, p) then
      break
    end
    for _, hook in ipairs{ "forbids", "cost" } do
      if goal[hook] and not model.holds(p, m) then
        goal[hook](plan, p, m)
      end
    end
  end
  return plan.errors.of_goal(goal, p)
end

-- The other checks ask only about existing replicas, and so would not explain why a missing one is not added.
---@type fun(plan: engine.Plan, lacking: engine.Sample, report: function)
local function check_repairs(plan, lacking, report)
  for _, at in ipairs(lacking) do
    local p = plan.budget.work > 0 and model.find(plan, at.topic, at.partition)
    for _, goal in ipairs(plan.goals) do
      if p and not p.busy and goal.is_own and goal.has_hooks and not list_problems(plan, goal, p)[1] then
        local problem = find_target_error(plan, goal, p)
        if problem then
          report(goal.name, model.name(at), problem, 1)
        end
      end
    end
  end
  search.renew(plan)
end

-- Checks the goals that list their own suspects. Those that spread replicas may have lost their protection.
---@type fun(plan: engine.Plan, report: function)
local function check_suspects(plan, report)
  local gaps
  for _, goal in ipairs(plan.goals) do
    local suspects = goal.suspects and (goal.spreads or is_rule(plan, goal)) and goal.suspects(plan)
    if suspects and is_rule(plan, goal) then
      check(plan, goal, suspects, report)
    end
    if suspects and suspects[1] and goal.spreads and not plan.is_brief then
      gaps = gaps or require("engine.report.protection").new_gaps()
      require("engine.report.protection").examine(plan, gaps, goal, suspects)
    end
  end
  if gaps then
    require("engine.report.protection").report(plan, gaps)
  end
end

---Returns true if what this run has found for a topic holds until that topic changes.
---@type fun(plan: engine.Plan): boolean
local function is_within_topics(plan)
  if not plan.is_brief or plan.has_allowed then
    return false
  end
  for _, goal in ipairs(plan.goals) do
    if goal.suspects and is_rule(plan, goal) then
      return false
    end
  end
  return not (plan.batch and plan.batch.checks[1]) or require("engine.list.brief").is_within_topics(plan)
end

---Reports the violations in some of `plan.ranges`, beginning after the first `done`.
---@type fun(plan: engine.Plan, done: integer)
function audit.run_ranges(plan, done)
  local cluster = plan.cluster
  local is_complete = require("engine.list.worklist").read_ranges(plan, done)
  check_worklist(plan, is_rule, function(...) cluster:violation(...) end)
  cluster:audited(not is_complete and done + #plan.batch.items or nil, is_within_topics(plan))
end

---Reports the violations in one part, and tells the core which is the next.
---@type fun(plan: engine.Plan, number: integer)
function audit.run(plan, number)
  local cluster = plan.cluster
  local function report(...) cluster:violation(...) end
  local totals = survey.read(plan)
  if number == 0 then
    report_sample(plan, "sites", totals.shared, ("two replicas share a %s"):format(plan.options.site_tag))
    report_sample(plan, "pools", totals.misplaced, "a replica is outside the topic's pool")
    check_suspects(plan, report)
  end
  if plan.has_hooks or plan.has_allowed then
    check_worklist(plan, is_rule, report)
    if number == 0 and plan.errors and not plan.is_brief then
      check_repairs(plan, totals.lacking, report)
    end
    local pending, blocked = require("engine.list.worklist").finish(plan)
    if pending + blocked > 0 then
      return cluster:audited(number + 1, is_within_topics(plan))
    end
  end
  cluster:audited(nil, is_within_topics(plan))
end

---@type fun(plan: engine.Plan, goal: engine.Goal): any
local function binds_only_targets(plan, goal)
  return goal == plan.goals[1]
end

---Returns what a plan with nothing to do leaves wrong, as the end of its reason: shared sites, and a sample of what the
---rules for targets forbid.
---@type fun(plan: engine.Plan): string
function audit.summarize(plan)
  local text = ""
  local first = {}
  local shared = plan.options.subsite_tags == "" and survey.read(plan).shared.total or 0
  if shared > 0 then
    text = ("; %d partitions have two replicas in one %s"):format(shared, plan.options.site_tag)
  end
  if plan.has_allowed then
    check_worklist(plan, binds_only_targets, function(name, partition, problem)
      text = first[name] and text or ("%s; %s stays, although %s (rule %s)"):format(text, partition, problem, name)
      first[name] = true
    end)
  end
  return text
end

return audit
