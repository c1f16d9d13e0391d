-- veena.settle: pass after pass as the leader runs them, each on what the one before did, until nothing changes.
--
--   local view, passes, moves = veena.settle({ placement = p1, rebalance = p2 }, cluster, { passes = 50 })
--
-- In each pass partitions without an owner are placed, moves are planned, and those under way come to their end.
-- `moves` lists every move in the order in which it was set. Without a fixpoint within `passes` that is an error.
-- It drives the loop of veena.simulate with the clock stopped, and without failover or liveness.

local leader = require "veena.spec.leader"
local veena = require "veena.spec"

local function select_policies(policies)
  -- Neither a layout nor a liveness policy places anything by itself.
  if (policies.layout or policies.liveness) and not (policies.placement or policies.rebalance) then
    return { layout = policies.layout, placement = veena.shipped("placement"), rebalance = veena.shipped("rebalance") }
  end
  return { layout = policies.layout, placement = policies.placement, rebalance = policies.rebalance }
end

local function add_moves(moves, c, intents)
  for _, intent in ipairs(intents) do
    if intent.to then
      local a = c:assignment(intent.topic, intent.partition)
      moves[#moves + 1] = { topic = intent.topic, partition = intent.partition, from = intent.from or a.owner_id,
        to = intent.to, reason = intent.reason }
    end
  end
end

return function(policies, c, options)
  local limit = options and options.passes or 50
  local run, moves, is_settled = leader.new(), {}, false
  run.policies, run.cluster = select_policies(policies), c
  function run.observe(kind, result)
    if #result.intents > 0 and run.cluster == c then
      run.cluster = c:apply{} -- The loop changes its cluster in place, so it needs a copy from here on.
    end
    if kind == "rebalance" then
      add_moves(moves, run.cluster, result.intents)
    end
  end
  function run.pace(_, _, idle)
    is_settled = idle > 0
    run.needs_service = true -- A move may have made space for a partition that could not be placed.
    return not is_settled and 0 or nil
  end
  run:settle{ passes = limit }
  if not is_settled then
    error(("not settled after %d passes and %d moves"):format(limit, #moves), 0)
  end
  return run.cluster, run.report.passes - 1, moves
end
