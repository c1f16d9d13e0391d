--!veena 2
-- Runs a rebalance: reviews the moves in flight, then gives the free slots to each goal in turn.

local disks = require "engine.disks"
local fleet = require "engine.fleet"
local flight = require "engine.flight"
local goals = require "engine.goals"
local model = require "engine.model"
local survey = require "engine.survey"

local planner = {}

local SEARCH_S = 180         -- how long passes may find no permitted move before the reason stops saying so
local PLAN_WORK = 32000000   -- after this, the remaining goals wait for the next pass
local TRANSFERS_PER_SLOT = 4 -- transfers that need as many topics to choose from as one move
local TRIAL_PERIODS = 3      -- times failover_after_s; a broker that is still slow is set aside again within it
local FILLS_MEMBERS = { load = true, replicas = true, topics = true }

---@type fun(params: table): boolean, string?
function planner.check_params(params)
  for _, name in ipairs{ "tolerance", "max_bytes", "cooldown_s", "replace_dead_after_s" } do
    if (params[name] or 0) < 0 then
      return false, name .. " must not be negative"
    end
  end
  if not ({ balanced = true, preferred = true, off = true })[params.leaders or "off"] then
    return false, "leaders must be balanced, preferred or off"
  elseif not (params.extra_metrics or ""):find("^[%l%d_, ]*$") then
    return false, "extra_metrics must be names of reported numbers, separated by commas"
  end
  return goals.check_order(params.goals or { "constraints" })
end

-- A new Raft leader has no load reports. Balancing meanwhile would undo a balance by size, and a drain would copy
-- unknown sizes to unknown disks, so both wait while `plan.is_early`. Repairs cannot wait, and if they avoided every
-- unreported member they would crowd the first ones to report.
local function await_reports(plan)
  local is_new, count = plan.cluster.leader_for_s < fleet.REPORT_S, 0
  for _, m in ipairs(plan.members) do
    if m.unreported and (m.eligible or is_new and m.draining and m.alive) then
      plan.waiting = plan.waiting or m.id .. " has not reported its load" .. (is_new and " since the election" or "")
      count, plan.is_early = count + (m.eligible and 1 or 0), plan.is_early or is_new and m.singles + m.replicas > 0
    end
  end
  plan.is_blind = is_new and 2 * count > #plan.eligible
end

-- A policy keeps no state, so the time since the last move, election or change of a member stands for the length of
-- the search.
local function has_searched_long(plan)
  local since = math.max(plan.survey and plan.survey.moved_at or 0, plan.now - plan.cluster.leader_for_s)
  for _, m in ipairs(plan.cluster:members()) do
    since = math.max(since, m.status_since or 0)
  end
  return plan.now - since >= SEARCH_S
end

-- A goal that has used up its work is still searching, unless it knows what is in its way. `allowed` and hooks can
-- differ for each partition, so it takes many passes to conclude. After `load`, counts and topics are evened out as far
-- as a bounded search gets.
local function has_concluded(plan, goal, is_transfers)
  local obstacle = plan.obstacles[goal.name]
  if obstacle then
    return obstacle ~= "constraints" or has_searched_long(plan)
  end
  return goal.has_hooks and has_searched_long(plan) or plan.load_limit and not is_transfers
end

-- Transfers have their own limit, which the goal sees as `plan.slots`.
local function run_transfers(plan, run)
  local slots = plan.slots
  plan.slots, plan.transfers = plan.transfers, nil
  survey.set_slices(plan, plan.slots // TRANSFERS_PER_SLOT)
  run(plan)
  plan.slots, plan.transfers = slots, plan.slots
  survey.set_slices(plan, slots)
end

-- After a restore, labels, settings and the layout may be older than the data, so no goal moves a replica. Leaderships
-- are balanced once every partition can have a leader.
local function awaits_recovery(plan, goal, is_transfers)
  if is_transfers then
    return plan.has_held_partitions
  end
  return plan.is_restoring and goal ~= plan.goals[1]
end

-- Returns true if the plan must end here. The log names the goal behind each change.
local function run_step(plan, goal, position, run, is_transfers)
  local planned, moving = #plan.intents, plan.moving
  if not ((is_transfers and plan.transfers or plan.slots) > 0 or goal == plan.goals[1] and plan.is_pressing)
    or (plan.is_early or plan.extra.calm) and not goal.urgent or awaits_recovery(plan, goal, is_transfers) then
    return false
  elseif plan.spent > PLAN_WORK then
    plan.gave_up = plan.gave_up or goal.name
    return true
  end
  plan.goal, plan.position = goal, position
  if not goal.urgent then
    survey.read(plan)
  end
  if is_transfers then
    run_transfers(plan, run)
  else
    run(plan)
  end
  if #plan.intents > planned then
    plan.cluster:log(("goal %s planned %d changes"):format(goal.name, #plan.intents - planned))
  end
  -- A goal that may have more to do would change the counts that later goals plan on. And rules read every partition,
  -- which must not cost a repair its budget.
  if plan.moving > moving and (plan.work <= model.WORK / 2 or goal == plan.goals[1] and plan.is_large
    and (plan.has_hooks or plan.is_detailed)) then
    return true
  end
  model.renew(plan)
  plan.gave_up = not (plan.gave_up == goal.name and has_concluded(plan, goal, is_transfers)) and plan.gave_up
  return false
end

local function prepare_steps(plan)
  if plan.is_restoring then
    plan.waiting = "until `veena recovery finish`, replicas move only for repairs and drains"
  end
  await_reports(plan)
  survey.set_slices(plan, plan.slots)
  model.renew(plan)
  if plan.has_load or plan.has_hooks or plan.options.pool_tag ~= "" then
    survey.read(plan) -- Otherwise repairs need none, and they may use up the slots.
  end
  local unsized = disks.find_unsized_arrival(plan)
  if unsized then
    plan.is_early = true
    plan.waiting = plan.waiting or unsized.id .. " has just received a partition of unknown size"
  end
end

-- ---- the steps that a policy calls; they do nothing once the plan `is_over` ----

local function repair_and_drain(plan)
  plan.is_over = plan.is_over or run_step(plan, plan.goals[1], 1, require "engine.constraints")
end

-- The goal plans from the first position, so that only other rules can object.
local function move_forbidden(plan, goal)
  if goal.is_hard and not plan.is_over then
    plan.is_over = run_step(plan, goal, 1, require("engine.enforce").rule)
  end
end

local function improve(plan, goal)
  local position = plan.positions[goal] or error("expected plan:improve(goal) with one of plan.goals", 2)
  -- The goal that returns shards ranks low, so that all others can object. But it must choose before they fill the
  -- empty worker with any shards.
  local returns = plan.pending_returns
  if returns and (goal == returns or FILLS_MEMBERS[goal.balances]) and not plan.is_over then
    plan.pending_returns = nil
    plan.is_over = plan.positions[returns] and run_step(plan, returns, plan.positions[returns], returns.return_shards)
  end
  if goal.plan and not plan.is_over then
    plan.is_over = run_step(plan, goal, position, goal.plan)
  end
  if goal.transfers and not plan.is_over then
    plan.is_over = run_step(plan, goal, position, goal.transfers, true)
  end
  plan.keeps_sites = plan.keeps_sites or goal.is_site
end

local function explain(plan, unexamined)
  local so_far = plan.note and "; so far " .. plan.note or ""
  if #plan.intents > 0 then
    return ("%d moves to balance %d members"):format(#plan.intents, #plan.eligible)
  elseif plan.awaited and plan.moving == 0 then
    return "waiting: " .. plan.awaited
  elseif plan.moving > 0 or plan.slots <= 0 then
    return ("%d moves are in flight"):format(plan.moving - plan.deferred_moves)
  elseif #plan.eligible == 0 then
    return "no member can take partitions"
  elseif plan.settling then
    return ("waiting: %s has yet to free or report disk space after recent moves%s"):format(plan.settling, so_far)
  elseif plan.gave_up then
    return ("searching: goal %s continues in the next pass%s"):format(plan.gave_up, so_far)
  elseif unexamined > 0 then
    return ("searching: %d partitions have yet to be examined%s"):format(unexamined, so_far)
  elseif plan.first_error and not plan.note then
    return "blocked: " .. plan.first_error
  end
  return plan.note or plan.waiting and "waiting: " .. plan.waiting or plan.extra.calm and "no member is draining"
    or "balanced" .. require("engine.audit").summarize(plan)
end

local function finish(plan)
  if plan.is_audit then
    return {}, "audit"
  end
  local unexamined = plan.batch and require("engine.worklist").finish(plan) or 0
  return plan.intents, explain(plan, unexamined)
end

-- A broker that has been set aside may still be slow, and a slow leader holds up writes for longer than a slow
-- follower. So it gets no leadership for balance just after its measure has run out. An early end has no such wait.
local function demote_members_on_trial(plan)
  for id, evidence in pairs(plan.cluster:evidence()) do
    local m, last = plan.by_id[id], evidence.set_aside
    local since_end_s = last.age_s and not last.lifted and last.age_s - last.for_s or -1
    if m and since_end_s >= 0 and since_end_s < TRIAL_PERIODS * plan.cluster:setting("failover_after_s") then
      m.demoted = true
      plan.waiting = plan.waiting or id .. " was set aside until a moment ago, so it gets no leaderships yet"
    end
  end
end

---The core audits the layout through the rebalance policy, which knows the parameters. Such a run plans nothing.
---@type fun(cluster: table, params: table?, extra: table?): engine.Plan
function planner.begin(cluster, params, extra)
  local plan, part = goals.new_plan(cluster, "plan", params, extra), cluster:audit_part()
  assert(planner.check_params(plan.options))
  plan.repair_and_drain, plan.move_forbidden = repair_and_drain, move_forbidden
  plan.improve, plan.finish = improve, finish
  plan.is_audit, plan.positions = part ~= nil, {}
  for position, goal in ipairs(plan.goals) do
    plan.positions[goal] = position
  end
  disks.read(plan)
  flight.review(plan)
  plan.is_over = plan.is_audit or not (plan.slots > 0 or plan.transfers > 0 or plan.is_pressing)
  if part then
    require("engine.audit").run(plan, part)
  elseif not plan.is_over then
    demote_members_on_trial(plan)
    prepare_steps(plan)
  end
  return plan
end

---@type fun(cluster: table, params: table?, extra: table?): table[], string
function planner.run(cluster, params, extra)
  local plan = planner.begin(cluster, params, extra)
  repair_and_drain(plan)
  for _, goal in ipairs(plan.goals) do
    move_forbidden(plan, goal)
  end
  for _, goal in ipairs(plan.goals) do
    improve(plan, goal)
  end
  return finish(plan)
end

return planner
