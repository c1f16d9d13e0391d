--!veena 2
-- Runs one pass of the rebalance, in five stages:
--
--   1. Read    the members, the disks and the moves in flight   fleet, survey, disks, flight
--   2. List    the replicas that have to move, as needs         constraints, risks, repairs, drains, enforce, disks
--   3. Search  for their targets, or for a better balance       drafts; even, pick, load, counts, leaders, returns
--   4. Admit   each change, within the limits and the rules     changes, slots, held, rounds
--   5. Report  the intents, or why there are none               outcome, report
--
-- Stages 2 to 4 run once for each *step*: first for repairs and drains, and then for each goal of the layout. A step
-- gets the slots that the earlier ones have left.

local budget = require "engine.budget"
local causes = require "engine.admit.causes"
local clock = require "engine.clock"
local constraints = require "engine.list.constraints"
local disks = require "engine.read.disks"
local fleet = require "engine.read.fleet"
local flight = require "engine.read.flight"
local goals = require "engine.read.goals"
local obstacles = require "engine.report.obstacles"
local options = require "engine.read.options"
local outcome = require "engine.report.outcome"
local report = require "engine.report.report"
local rounds = require "engine.admit.rounds"
local search = require "engine.search.search"
local slots = require "engine.admit.slots"
local survey = require "engine.read.survey"
local tables = require "engine.tables"

local planner = {}

---The state of a pass of the rebalance.
---@class engine.PlanPass: engine.PlanSurvey, engine.PlanStep, engine.PlanLessons
---@field intents engine.Intent[] owned by changes.lua
---@field slots engine.Slots
---@field outcome engine.Outcome
---@field round engine.Round
---@field flight engine.Flight
---@field risks? engine.Risks
---@field rebuilds_first table<engine.Goal, boolean> the goals whose rebuilds have joined the first step
---@field rule_calls? engine.RuleCalls set if the policy has rules
---@field held? engine.Held set if the policy has rules
---@field repairs_only? boolean the core has fallen back from a policy whose rules have failed
---@field batch? engine.Batch owned by worklist.lua
---@field positions table<engine.Goal, integer>
---@field has_load? boolean a partition has been reported
---@field is_early? boolean the sizes are not known yet
---@field is_blind? boolean most members have not reported to this Raft leader yet
---@field is_restoring? boolean
---@field has_held_partitions? boolean
---@field protects_logs? boolean
---@field has_default_wait boolean no operator or policy has set replace_dead_after_s
---@field keeps_counts? boolean only a `raised` partition lacks replicas, as in a plan for Kafka
---@field is_audit? boolean the run only lists the broken rules
---@field is_brief? boolean that audit names the partitions, but not what is wrong with them
---@field ranges? string that audit examines only these partitions; a line is `TOPIC FIRST COUNT`
---@field is_pressing? boolean repairs and drains run although no slot is free
---@field depends_on_time? boolean a timer is running, or the seed was used; owned by clock.lua
---@field shortcuts_settled? boolean the worklist may start the shortcuts for the items that were settled
---@field closed_by? table<engine.Member, engine.Goal|false> set if a pushed layout has `forbids`; see closed.lua
---@field untested? table<string, integer> the workers that need a first shard; see first_shards.lua
---@field unfit? engine.Partition[] the shards that the goals leave alone because they do not run; see first_shards.lua
---@field is_over? boolean the remaining steps do nothing

---The step that is running.
---@class engine.PlanStep
---@field goal engine.Goal nil outside the steps
---@field position integer the goals before this one may object to its changes
---@field cause engine.Cause that of its changes, unless a need has its own
---@field plans_transfers? boolean
---@field seeks_exchange? boolean each candidate is half of an exchange, which keeps the counts; see counts.lua
---@field asks_rules? boolean a rule that would hold a candidate objects to it; see held.lua
---@field fills? table<string, boolean> balancing moves replicas only to these members; see minimal.lua
---@field keeps_unmoved? boolean only partitions that have moved may change their leader; see minimal.lua

---What the earlier steps have found out, so that the later ones can skip what those would refuse.
---@class engine.PlanLessons
---@field keeps_sites? boolean the goal that spreads over the sites has run
---@field load_limit? fun(from: engine.Member, to: engine.Member): number the most load that a change may shift
---@field first_limit? engine.Limit that of the first goal for a load that has reports

local SEARCH_S <const> = 180         -- how long passes may find no permitted move before the reason stops saying so
local TRANSFERS_PER_SLOT <const> = 4 -- transfers that need as many topics to choose from as one move
local TRIAL_PERIODS <const> = 3      -- times failover_after_s; a broker that is still slow is set aside again within it
local FILLS_MEMBERS = { load = true, replicas = true, topics = true }

planner.FEW_REPLICAS = 2000 -- Up to this size, the searches take no shortcuts. Their spec changes it.

---Runs all steps. policies/rebalance.lua does the same in a form that users can edit.
---@type fun(cluster: table, params: table?, extra: engine.Extra?): engine.Intent[], string
function planner.run(cluster, params, extra)
  local plan = planner.begin(cluster, params, extra)
  planner.repair_and_drain(plan, plan.goals)
  for _, goal in ipairs(plan.goals) do
    planner.move_forbidden(plan, goal)
  end
  for _, goal in ipairs(plan.goals) do
    planner.improve(plan, goal)
  end
  return planner.finish(plan)
end

---@type engine.RuleSet?
local active_rules

---Calls a policy's function `plan`, so that every pass which it begins obeys the rules.
---@type fun(rules: engine.RuleSet, plan: function, cluster: table): engine.Intent[], string
function planner.run_with_rules(rules, plan, cluster)
  active_rules = rules
  local intents, reason = plan(cluster)
  active_rules = nil
  return intents, reason
end

-- ---- stage 1: read ----

---Adds the records of a pass to a new plan, before any hook runs.
---@type fun(plan: engine.Plan)
function planner.start_pass(plan)
  local overview = plan.cluster:overview()
  plan.has_load = overview.has_load
  plan.is_restoring = overview.is_restoring
  plan.has_held_partitions = overview.has_held_partitions
  plan.protects_logs = overview.protects_logs
  plan.keeps_counts = overview.keeps_counts
  plan.repairs_only = overview.repairs_only
  plan.has_default_wait = options.has_default_wait(plan.options, overview.overrides)
  plan.rebuilds_first = {}
  plan.intents = {}
  plan.slots = slots.new(plan)
  plan.outcome = outcome.new()
  plan.position = 1
  plan.cause = causes.BY_NAME.goal
  plan.positions = {}
  for position, goal in ipairs(plan.goals) do
    plan.positions[goal] = position
  end
  if overview.ignores_rules then
    plan.options.cooldown_s = 0
  end
  if active_rules and not overview.ignores_rules then
    require("engine.admit.held").start(plan, active_rules)
  end
end

---A broker that has been set aside may still be slow, and a slow leader holds up writes for longer than a slow
---follower. So it gets no leadership for balance just after its measure has run out. An early end has no such wait.
---@type fun(plan: engine.Plan)
local function demote_members_on_trial(plan)
  for id, evidence in pairs(plan.cluster:evidence()) do
    local m = plan.by_id[id]
    local last = evidence.set_aside
    if m and last.age_s and not last.lifted then
      local since_end_s = last.age_s - last.for_s
      local trial_s = TRIAL_PERIODS * plan.cluster:setting("failover_after_s")
      if clock.is_younger(plan, since_end_s, trial_s) and since_end_s >= 0 then
        m.demoted = true
        outcome.wait(plan, "on_trial", id)
      end
    end
  end
end

---A new Raft leader has no load reports. Balancing meanwhile would undo a balance by size, and a drain would copy
---unknown sizes to unknown disks.
---@type fun(plan: engine.Plan)
local function find_missing_reports(plan)
  local is_new_leader = clock.is_new_leader(plan, fleet.REPORT_S)
  local unreported = 0
  for _, m in ipairs(plan.members) do
    if m.unreported and (m.eligible or is_new_leader and m.draining and m.alive) then
      outcome.wait(plan, is_new_leader and "unreported_since_election" or "unreported", m.id)
      if m.eligible then
        unreported = unreported + 1
      end
      if is_new_leader and m.singles + m.replicas > 0 then
        plan.is_early = true
      end
    end
  end
  plan.is_blind = is_new_leader and 2 * unreported > #plan.eligible
end

---@type fun(plan: engine.Plan)
local function find_untested_workers(plan)
  local untested, is_starting, unfit = plan.cluster:engine_first_shards()
  if untested and next(untested) then
    plan.untested = untested
  end
  if is_starting and next(is_starting) then
    require("engine.list.first_shards").protect(plan, is_starting)
  end
  if unfit and unfit[1] then
    plan.unfit = require("engine.list.first_shards").hold_back(plan, unfit)
  end
end

---@type fun(plan: engine.Plan)
local function prepare_steps(plan)
  if plan.is_restoring then
    outcome.wait(plan, "recovery")
  end
  demote_members_on_trial(plan)
  find_untested_workers(plan)
  find_missing_reports(plan)
  survey.set_slices(plan, plan.slots.moves)
  search.renew(plan)
  if plan.has_load or plan.has_hooks or plan.has_pools then
    survey.read(plan) -- Otherwise repairs need no survey, and they may use up the slots.
  end
  local unsized = disks.find_unsized_arrival(plan)
  if unsized then
    plan.is_early = true
    outcome.wait(plan, "unsized_arrival", unsized.id)
  end
end

---On a small cluster, the shortcuts for a pushed `forbids` would cost more than they save. Only where nothing was
---found last time do they pay much earlier, because the pass then has no other reason to read a partition.
---@type fun(plan: engine.Plan)
local function choose_shortcuts(plan)
  if not tables.find(plan.rules, "own_forbids") then
    return
  end
  plan.closed_by = {}
  local replicas = fleet.count_replicas(plan)
  if replicas > planner.FEW_REPLICAS then
    require("engine.search.shortcuts").start(plan)
  elseif replicas > planner.FEW_REPLICAS / 10 then
    plan.shortcuts_settled = true
  end
end

---The core audits the layout through the rebalance policy, which knows the parameters. Such a run plans nothing.
---@type fun(cluster: table, params: table?, extra: engine.Extra?): engine.Plan
function planner.begin(cluster, params, extra)
  local plan = goals.new_plan(cluster, "plan", params, extra)
  local audit_part, is_brief, ranges = cluster:audit_part()
  assert(options.check(plan.options))
  cluster:check_params(params or {})
  plan.is_audit = audit_part ~= nil
  plan.is_brief = is_brief
  local is_enabled = plan.slots.moves > 0
  plan.ranges = ranges
  if plan.is_pushed and is_brief then
    require("engine.list.brief").start(plan)
  elseif plan.is_pushed then
    choose_shortcuts(plan)
  end
  if ranges then
    plan.is_over = true
    require("engine.list.audit").run_ranges(plan, audit_part)
    return plan
  end
  if fleet.may_follow_disks(plan) then
    require("engine.read.disk_weights").read(plan)
  end
  disks.read(plan)
  flight.review_moves(plan)
  if plan.rule_calls and plan.rule_calls.set.copy_rate[1] and not plan.is_audit then
    require("engine.hooks.copy_rates").set(plan)
  end
  plan.is_pressing = is_enabled and plan.slots.moves <= 0 and constraints.is_pressing(plan)
  flight.review_surplus(plan)
  if plan.is_audit then
    plan.is_over = true
    require("engine.list.audit").run(plan, audit_part)
    return plan
  end
  rounds.begin(plan)
  if plan.slots.moves > 0 or plan.slots.transfers > 0 or plan.is_pressing then
    prepare_steps(plan)
  else
    plan.is_over = true
  end
  return plan
end

-- ---- stages 2 to 4: the steps ----

---A policy keeps no state, so the time since the last move, election or change of a member stands for the length of
---the search.
---@type fun(plan: engine.Plan): boolean
local function has_searched_long(plan)
  local since = plan.survey and plan.survey.moved_at or 0
  for _, m in ipairs(plan.cluster:members()) do
    since = math.max(since, m.status_since or 0)
  end
  return not (clock.is_recent(plan, since, SEARCH_S) or clock.is_new_leader(plan, SEARCH_S))
end

---A goal that has used up its work is still searching, unless it knows what is in its way. `allowed` and hooks can
---differ for each partition, so it takes many passes to conclude. After `load`, counts and topics are evened out as far
---as a bounded search gets.
---@type fun(plan: engine.Plan, goal: engine.Goal): boolean
local function has_concluded(plan, goal)
  local obstacle = plan.outcome.obstacles[goal.name]
  if obstacle then
    return obstacle ~= obstacles.CONSTRAINTS or has_searched_long(plan)
  elseif goal.has_hooks and has_searched_long(plan) then
    return true
  end
  return (plan.load_limit ~= nil or plan.has_mixed_disks == true) and not plan.plans_transfers
end

---A goal that may have more to do would change the counts that later goals plan on. And a hook that exhausts the budget
---in a later step would take the repairs with it, as rules can on a large cluster, and a slow `cost` on any.
---@type fun(plan: engine.Plan, goal: engine.Goal): boolean?
local function must_end_pass(plan, goal)
  if budget.is_half_spent(plan.budget) then
    return true
  elseif goal ~= plan.goals[1] then
    return false
  end
  local has_repair_beside_own_cost = tables.find(plan.costs, "is_own") and tables.find(plan.intents, "cause", "repair")
  return plan.is_large and (plan.has_hooks or plan.is_detailed) or has_repair_beside_own_cost ~= nil
end

---@type fun(plan: engine.Plan, goal: engine.Goal, cause: engine.Cause, is_transfers: boolean?): boolean?
local function may_run(plan, goal, cause, is_transfers)
  if plan.is_over then
    return false
  elseif is_transfers then
    return plan.slots.transfers > 0 and not causes.are_transfers_held(plan, cause)
  end
  local has_slot = plan.slots.moves > 0 or goal == plan.goals[1] and plan.is_pressing
  return has_slot and not causes.is_held(plan, cause)
end

---Runs one search of a goal. The goals before `position` may object to its changes.
---@param plan engine.Plan
---@param goal engine.Goal
---@param position integer
---@param run engine.Search
---@param is_transfers boolean?
---@param cause engine.Cause? by default the goal's own
local function run_step(plan, goal, position, run, is_transfers, cause)
  cause = cause or causes.BY_NAME[goal.cause or "goal"]
  if not may_run(plan, goal, cause, is_transfers) then
    return
  elseif budget.is_pass_spent(plan.budget) then
    outcome.interrupt(plan, goal)
    plan.is_over = true
    return
  end
  local planned = #plan.intents
  local moving = plan.slots.moving
  plan.goal = goal
  plan.position = position
  plan.cause = cause
  plan.plans_transfers = is_transfers
  if not cause.is_urgent then
    survey.read(plan)
  end
  if plan.held then
    require("engine.admit.held").begin_step(plan)
  end
  rounds.begin_step(plan)
  if is_transfers then
    survey.set_slices(plan, plan.slots.transfers // TRANSFERS_PER_SLOT)
    run(plan)
    survey.set_slices(plan, plan.slots.moves)
  else
    run(plan)
  end
  rounds.end_step(plan)
  if plan.held then
    require("engine.admit.held").end_step(plan)
  end
  if #plan.intents > planned then
    outcome.count_changes(plan, #plan.intents - planned)
  end
  if plan.slots.moving > moving and must_end_pass(plan, goal) then
    plan.is_over = true
  else
    search.renew(plan)
    if plan.outcome.unfinished_goal == goal and has_concluded(plan, goal) then
      outcome.conclude(plan)
    end
  end
  plan.plans_transfers = nil
  budget.end_step(plan.budget)
end

---Replaces lost, dead and stalled replicas, returns replicas to their pool, and empties the draining members. The dead
---replicas that a goal of the list forbids are among the repairs. A policy may leave a goal out on purpose.
---@type fun(plan: engine.Plan, rebuilding: engine.Goal[]?)
function planner.repair_and_drain(plan, rebuilding)
  local hard_goals = {}
  for _, goal in ipairs(rebuilding or {}) do
    if goal.is_hard then
      table.insert(hard_goals, goal)
      plan.rebuilds_first[goal] = true
    end
  end
  run_step(plan, plan.goals[1], 1, function() constraints.run(plan, hard_goals) end)
end

---@type fun(plan: engine.Plan): boolean
local function has_dead_holder(plan)
  for _, m in ipairs(plan.members) do
    if not m.alive and m.singles + m.replicas > 0 then
      return true
    end
  end
  return false
end

---Moves the replicas that the goal forbids, those of dead members first. It plans from the first position, so that
---only other rules can object.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function planner.move_forbidden(plan, goal)
  if not goal.is_hard or plan.is_over then
    return
  end
  local enforce = require "engine.list.enforce"
  if has_dead_holder(plan) then
    run_step(plan, goal, 1, enforce.rebuild, false, causes.BY_NAME.rebuild)
  end
  run_step(plan, goal, 1, enforce.rule)
end

---Lowers the goal's cost, or evens out what it balances.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function planner.improve(plan, goal)
  local position = plan.positions[goal] or error("expected plan:improve(goal) with one of plan.goals", 2)
  -- The goal that returns shards ranks low, so that all others can object. But it must choose before they fill the
  -- empty worker with any shards.
  local returns = plan.pending_returns
  if returns and (goal == returns or FILLS_MEMBERS[goal.balances]) then
    plan.pending_returns = nil
    if plan.positions[returns] then
      run_step(plan, returns, plan.positions[returns], returns.return_shards)
    end
  end
  if goal.plan then
    run_step(plan, goal, position, goal.plan)
  end
  if goal.transfers then
    run_step(plan, goal, position, goal.transfers, true)
  end
  plan.keeps_sites = plan.keeps_sites or goal.is_site
end

-- ---- stage 5: report ----

---Returns the intents and the reason. New workers get their first shards here, so that no policy can omit that step.
---@type fun(plan: engine.Plan): engine.Intent[], string
function planner.finish(plan)
  if plan.is_audit then
    return {}, "audit"
  end
  local unexamined = 0
  if plan.batch then
    unexamined = require("engine.list.worklist").finish(plan)
  end
  if plan.untested then
    require("engine.list.first_shards").send(plan, plan.untested)
  end
  rounds.finish(plan)
  return plan.intents, report.finish(plan, unexamined)
end

return planner
