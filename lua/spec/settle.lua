-- veena.settle: run the controllers pass after pass, until nothing changes.
--
--   local view, passes, moves = veena.settle({ placement = p1, rebalance = p2 }, cluster, { passes = 50 })
--
-- In each pass, leaders are elected, partitions without an owner are placed, moves are planned, and those in flight
-- complete. The cluster's clock stands still, so there are no verdicts on members.

local controller = require "veena.spec.controller"
local leader = require "veena.spec.leader"
local plural = require "veena.spec.plural"
local veena = require "veena.spec"

local PASS_S = 10 -- for the controllers' own timers, such as that of a handover

-- Unlike a simulation's report, this names the owner as the source of an added replica.
local function list_moves(run, from_index, moves)
  for i = from_index, #run.report.moves do
    local move = run.report.moves[i]
    table.insert(moves, { topic = move.topic, partition = move.partition, to = move.to, reason = move.reason,
      from = move.from or run.cluster:assignment(move.topic, move.partition).owner_id })
  end
end

-- A replica that catches up can give the policies more to do.
local function has_copies(c)
  local score = veena.score(c)
  return score.moving + score.under_replicated > 0
end

---@param policies table<string, userdata> by kind. The built-in policy replaces a missing one, except that a placement
---policy without a rebalance policy only places.
---@param c table cluster; it stays unchanged
---@param options? { passes?: integer } without rest after so many passes, this raises an error
---@return table cluster, integer passes, table[] moves in the order in which they were planned
return function(policies, c, options)
  local limit = options and options.passes or 50
  policies = leader.sort_by_kind(policies)
  local run, moves, last_change, result = leader.new(policies, controller.copy(c)), {}, 0, c
  local plans, silent = policies.rebalance ~= nil or policies.placement == nil, leader.list_silent(c)
  run.paused.liveness = true
  local pass = 0
  while pass < limit or run.owed_moves > 0 do
    if run.owed_moves == 0 then
      pass = pass + 1
    end
    local turn = run:turn{ plans = plans, skip_s = PASS_S }
    if pass == 1 and last_change == 0 and not turn.has_changed and has_copies(c) then
      controller.tick(run.cluster, { complete = true, silent = silent })
      turn, result = run:turn{ plans = plans, skip_s = PASS_S }, run.cluster
    end
    list_moves(run, #moves + 1, moves)
    if turn.has_changed or controller.dismiss_workers(run.cluster) then
      last_change, result = pass, run.cluster
    elseif not (turn.awaits_handover and pass == last_change + 1) then
      return result, last_change, moves
    end
    controller.tick(run.cluster, { complete = true, silent = silent })
  end
  error(("not settled after %d passes and %s"):format(limit, plural(#moves, "move")), 0)
end
