-- veena.settle: pass after pass as the leader runs them, each on what the one before did, until nothing changes.
--
--   local view, passes, moves = veena.settle({ placement = p1, rebalance = p2 }, cluster, { passes = 50 })
--
-- In each pass partitions without an owner are placed, moves are planned, and those under way come to their end.
-- `moves` lists every move in the order in which it was set. Without a fixpoint within `passes` that is an error.

local veena = require "veena.spec"

local function place_all(policies, c, settled)
  for topic in c:topics() do
    local waiting = false
    for _, a in ipairs(c:assignments(topic.name)) do
      waiting = waiting or a.state == "unplaced"
    end
    local r = waiting and veena.try(policies.placement, c, { topic = topic.name, layout = policies.layout })
    if r and #r.intents > 0 then
      c, settled = c:apply(r.intents), false
    end
  end
  return c, settled
end

local function rebalance(policies, c, moves, settled)
  local r = veena.try(policies.rebalance, c, { placement = policies.placement, layout = policies.layout })
  if #r.intents == 0 then
    return c, settled
  end
  for _, intent in ipairs(r.intents) do
    if intent.to then
      local a = c:assignment(intent.topic, intent.partition)
      moves[#moves + 1] = { topic = intent.topic, partition = intent.partition, from = intent.from or a.owner_id,
        to = intent.to, reason = intent.reason }
    end
  end
  return c:apply(r.intents), false
end

return function(policies, c, options)
  local limit = options and options.passes or 50
  local moves = {}
  -- Neither a layout nor a liveness policy places anything by itself.
  if (policies.layout or policies.liveness) and not (policies.placement or policies.rebalance) then
    policies = { layout = policies.layout, placement = veena.shipped("placement"),
      rebalance = veena.shipped("rebalance") }
  end
  for pass = 1, limit do
    local settled = true
    if policies.placement then
      c, settled = place_all(policies, c, settled)
    end
    if policies.rebalance then
      c, settled = rebalance(policies, c, moves, settled)
    end
    if settled then
      return c, pass - 1, moves
    end
    c = c:after{ complete = true }
  end
  error(("not settled after %d passes and %d moves"):format(limit, #moves), 0)
end
