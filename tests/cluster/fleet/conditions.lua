-- The conditions that Fleet:wait knows by name. Each returns its result, or else nil and what is still missing.

local datanodes = require "cluster.datanodes"

local conditions = {}

local function get(fleet, target)
	return datanodes.get(fleet.c, target) or error("no server returns " .. target, 0)
end

-- The brokers with these ids have registered. A server has a member record even before the broker beside it starts.
conditions["registered"] = function(fleet, ids)
	for _, id in ipairs(ids) do
		local member = get(fleet, "/v1/cluster/members/" .. id)
		if fleet.c:node(id) and not member.store_id then return nil, id .. " has no broker" end
	end
	return true
end

-- Every partition has been given to a member.
conditions["placed"] = function(fleet)
	local a = get(fleet, "/v1/assignments?state=unplaced&limit=1&consistency=strong").assignments[1]
	if a then return nil, ("%s/%d is unplaced"):format(a.topic, a.partition) end
	return true
end

-- Every partition of a topic has a live leader and exactly `replicas` replicas, all in sync. Returns the assignments.
conditions["in sync"] = function(fleet, topic, replicas)
	local list = get(fleet, ("/v1/topics/%s/assignments?consistency=strong"):format(topic)).assignments
	for _, a in ipairs(list) do
		local all = a.replicas or { { in_sync = a.state == "placed" } } -- An unreplicated partition has only its owner.
		local in_sync = 0
		for _, replica in ipairs(all) do
			if replica.in_sync then in_sync = in_sync + 1 end
		end
		if a.state ~= "placed" or #all ~= replicas or in_sync ~= replicas then
			return nil, ("%s/%d is %s with %d of %d in sync"):format(topic, a.partition, a.state, in_sync, #all)
		end
	end
	return list[1] and list
end

-- Everything is placed, no move is in flight, and the rebalance policy would start none.
conditions["at rest"] = function(fleet)
	local is_placed, why = conditions["placed"](fleet)
	if not is_placed then return nil, why end
	-- The plan comes first: a move that the controller starts in between then shows in the count.
	local plan = fleet.c:leader():post("/v1/policies/rebalance/try", "{}", 200).json
	if plan.intents[1] then return nil, "the rebalance plans: " .. plan.reason end
	local moving = get(fleet, "/v1/summary?consistency=strong").moving
	return moving == 0, moving .. " moves are in flight"
end

-- `total` shards are spread evenly over scripted workers, by default all of them, and no move is in flight.
conditions["even"] = function(fleet, total, workers)
	local least = math.huge
	local most = 0
	local sum = 0
	for _, worker in ipairs(workers or fleet.workers) do
		least = math.min(least, #worker.shards)
		most = math.max(most, #worker.shards)
		sum = sum + #worker.shards
	end
	local is_even = sum == total and most - least <= 1
	return is_even and fleet.node:get("/v1/summary", 200).json.moving == 0,
		("%d shards, %s to %d each"):format(sum, least, most)
end

return conditions
