--!veena 2
-- Plans the moves and leadership transfers of one pass. The leader runs a pass after each change, and every 10 seconds.
--
-- To say where replicas belong, add a goal to the layout, so that placement and failover obey it too. To say when a
-- move may start, or which one goes first, add a rule to this policy:
--
--   return require("shipped.rebalance").with{
--     name = "nights",
--     may_start = function(plan) return os.date("!*t", plan.now).hour < 6 end,
--   }
--
-- docs/reference/rebalance-rules.md describes rules.

local engine = require "engine"

local rebalance = {
  params = {
    metric = "bytes",         -- the reported number that the load goal evens out
    extra_metrics = "",       -- further numbers to even out, separated by commas
    tolerance = 0.1,          -- balancing starts when two members differ by this fraction of the mean; it stops at half
    average_s = 300,          -- the period that the average of a reported number covers; sizes are never averaged
    balance_after_s = 300,    -- without an event, an imbalance must last at least this long before a round corrects it
    max_bytes = 0,            -- limit on the bytes of moves in flight; 0 for none
    cooldown_s = 0,           -- a partition that moved this recently is not moved for balance
    -- Rebuilds a replica that has been dead or stalled this long; 0 for never. Until you set it, a site that is wholly
    -- down is not rebuilt.
    replace_dead_after_s = 1800,
    leaders = "balanced",     -- or "preferred", or "off"
    -- Reorders or omits the layout's built-in goals. "constraints" stands for step 2 below, and must come first.
    goals = { "constraints", "capacity", "sites", "load", "replicas", "topics", "leaders" },
  },
  check_params = engine.check_params,
  check = { spread = 1 },     -- `veena policy check` verifies that counts differ by at most one where a move can help.
}

-- Returns a list of intents, and the reason. Only max_moves moves can be in flight, so each step gets the move slots
-- that the steps before it have left.
function rebalance.plan(cluster)
  -- 1. Read the members, the goals of the layout and the moves in flight. Abort the moves that cannot finish.
  local plan = engine.begin_rebalance(cluster, rebalance.params)

  -- 2. Replace lost, dead and stalled replicas in order of risk, also the dead ones that a goal forbids. Then return
  -- replicas to their pool, and empty the draining members.
  plan:repair_and_drain(plan.goals)

  -- 3. Move the other replicas that a goal forbids, wherever that goal is in the layout.
  for _, goal in ipairs(plan.goals) do
    plan:move_forbidden(goal)
  end

  -- 4. Lower each goal's cost, or even out what it balances, without undoing an earlier goal. The balance
  -- moves only in rounds, which engine/admit/rounds.lua describes.
  for _, goal in ipairs(plan.goals) do
    plan:improve(goal)
  end

  return plan:finish()
end

-- Returns this policy with the given rules.
function rebalance.with(...)
  return engine.extend_rebalance(rebalance, ...)
end

return rebalance
