--!veena 2
-- Plans moves and leadership transfers: balance.plan(cluster, options).
--
-- It reviews the moves in flight, then gives the free slots to the goals of lib/balance_goals.lua, in order. The
-- options are the parameters of rebalance.lua, those that it shares with placement.lua, and:
--
--   params           a policy's parameters; unknown ones are ignored
--   weight(member)   relative capacity
--   site(member)     failure domain
--   pool(member)     members are balanced only within their pool
--   strays           list of assignments that must leave their owner, and every member that `allowed` forbids
--   calm             if true, only restore missing replicas, move strays and empty draining members

local fleet = require "lib.balance_fleet"
local flight = require "lib.balance_flight"
local goals = require "lib.balance_goals"
local model = require "lib.balance_model"

local balance = {}

local OPTIONS = { weight = false, site = false, pool = false, strays = false, calm = false, goals = goals.DEFAULT,
  metric = "bytes", tolerance = 0.1, max_bytes = 0, cooldown_s = 0, replace_dead_after_s = 0, leaders = "balanced",
  only_replicated = false }

-- Returns true, or false and what is wrong with the options.
function balance.check_options(options)
  for _, name in ipairs{ "tolerance", "max_bytes", "cooldown_s", "replace_dead_after_s" } do
    if (options[name] or 0) < 0 then
      return false, name .. " must not be negative"
    end
  end
  if not ({ balanced = true, preferred = true, off = true })[options.leaders or "off"] then
    return false, "leaders must be balanced, preferred or off"
  end
  local list, problem = goals.resolve(options.goals)
  return list ~= nil, problem
end

local function run_goals(plan)
  plan.done, plan.only_replicated = {}, plan.options.only_replicated or nil
  for _, goal in ipairs(plan.options.goals ~= goals.DEFAULT and plan.options.goals or {}) do
    plan.has_own_goals = plan.has_own_goals or type(goal) == "table"
  end
  model.prepare(plan)
  for position, goal in ipairs(plan.goals) do
    if goal.plan and plan.slots > 0 and (goal.urgent or not plan.options.calm) then
      local moving = plan.moving
      plan.goal, plan.position = goal, position
      if not goal.urgent then
        model.survey(plan)
      end
      goal.plan(plan)
      if plan.is_paused or plan.moving > moving and plan.work <= model.WORK / 2 then
        return -- the goal may have more to do, so later goals would plan on counts that are about to change
      end
      model.renew(plan)
    end
    plan.done[goal.name] = true
  end
end

local function explain(plan)
  if #plan.intents > 0 then
    return ("%d moves to balance %d members"):format(#plan.intents, #plan.eligible)
  elseif plan.moving > 0 or plan.slots <= 0 then
    return ("%d moves are in flight"):format(plan.moving)
  elseif #plan.eligible == 0 then
    return "no member can take partitions"
  elseif plan.gave_up then
    return ("searching: goal %s continues in the next pass%s"):format(plan.gave_up,
      plan.note and "; so far " .. plan.note or "")
  end
  return plan.note or plan.waiting and "waiting: " .. plan.waiting
    or plan.options.calm and "no member is draining" or "balanced"
end

-- Returns a list of rebalance intents and the reason.
function balance.plan(cluster, options)
  options = fleet.options(cluster, "balance.plan", options, OPTIONS)
  assert(balance.check_options(options))
  local plan = model.new(cluster, options, (assert(goals.resolve(options.goals))))
  flight.review(plan)
  if plan.slots > 0 then
    run_goals(plan)
  end
  return plan.intents, explain(plan)
end

return balance
