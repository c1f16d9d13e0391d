--!veena 2
-- Chooses the members for new partitions.
--
-- To add a rule, edit the layout instead of this file. The rebalance follows only the layout, so it may undo a choice
-- that is made here alone.

local engine = require "engine"

local placement = {
  params = {
    start = "least_loaded", -- or "first": partition p of an unreplicated topic goes to member p mod n, as in Narad
  },
  check = { balanced = true }, -- `veena policy check` verifies that creating a topic causes no moves.
}

-- Returns the members of each partition, and the reason. A partition that is left out waits for a later pass.
function placement.place(cluster, topic, partitions)
  -- 1. Read the members and the goals of the layout.
  local plan = engine.begin_placement(cluster, topic, placement.params)

  -- 2. List the members that can take replicas: those in the topic's pool that are alive, placeable and not draining.
  local candidates = plan:list_candidates()

  -- 3. Give each replica to the cheapest candidate that no goal forbids, and choose each partition's leader. Equal
  --    candidates take turns, starting with the least loaded. One with a full disk is the last choice.
  local owners, reason = plan:assign(partitions, candidates)

  -- `owners` maps a partition's number to a member's id. For a replicated topic it has a list of ids, the leader first.
  return owners, reason
end

function placement.check_params(params)
  if params.start ~= "least_loaded" and params.start ~= "first" then
    return false, "start must be least_loaded or first"
  end
  return true
end

-- `params` also gets the fleet's settings and the layout's parameters, for policies that wrap this one.
return engine.with_shared_params(placement)
