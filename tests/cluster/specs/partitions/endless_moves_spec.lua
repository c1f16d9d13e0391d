-- Health reports the partitions that the rebalance keeps changing.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"

local RESTLESS = [[--!veena 2
return require("shipped.layout").with{ name = "elsewhere",
  cost = function(_, p, m, from) return p.partition == 1 and m == from and 1 or 0 end }]]

local function find_notice(node)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == "endless_moves" then return reason end
	end
end

local function count(node)
	return tonumber(node:get("/metrics", 200).body:match("\nveena_partitions_moving_endlessly (%d+)"))
end

describe("endless movement", function()
	local description = { datanodes = 3, topics = { { name = "t", partitions = 3, replicas = 2 } } }

	Fleet.case("is a notice that names the partition and its goal", description, function(fleet)
		fleet:wait("in sync", "t", 2)
		-- A round's moves are bounded, so the movement is endless only over several rounds.
		fleet.sh:ok("veena policy set rebalance balance_after_s=1")
		fleet.node:put("/v1/policies/layout", { source = RESTLESS }, 200)
		local notice = fleet:wait("the notice", function()
			local found = find_notice(fleet.node)
			return found and found.message:find("t/1 (goal elsewhere)", 1, true) and found, found and found.message
		end)
		assert.equal("notice", notice.severity)
		assert(count(fleet.node) >= 1)
	end)

	Fleet.case("is reported for shards, and under a policy of the user's own", Fleet.jobs(1), function(fleet)
		fleet:add_worker { "jobs" }
		fleet:add_worker { "jobs" }
		fleet.node:put("/v1/policies/rebalance", { source = [[return { plan = function(cluster)
			local a = cluster:assignment("jobs", 0)
			for _, m in ipairs(a and not a.target_id and cluster:members() or {}) do
				if m.id ~= a.owner_id then return { { topic = "jobs", partition = 0, to = m.id } } end
			end
			return {}
		end }]] }, 200)
		local notice = fleet:wait("the notice", function() return find_notice(fleet.node) end)
		assert.matches("keeps changing 1 partition: jobs/0;", notice.message)
	end)

	Fleet.case("is not seen in many rollouts of workers", Fleet.jobs(4), function(fleet)
		local workers = { fleet:add_worker { "jobs" }, fleet:add_worker { "jobs" } }
		fleet:wait("even", 4)
		for i = 1, 20 do
			table.insert(workers, fleet:add_worker { "jobs" })
			fleet:wait("even", 4)
			fleet:retire(workers[i])
			fleet:wait("even", 4)
		end
		assert(fleet.starts > 8 * 4)
		assert.equal(0, count(fleet.node))
	end)

	Fleet.case("is not seen in many restarts of a broker #extended", { datanodes = 2,
		topics = { { name = "t", partitions = 2, replicas = 2 } } }, function(fleet, c)
		for _ = 1, 20 do
			fleet:wait("in sync", "t", 2)
			fleet:wait("each broker leads one partition", function()
				local routes = fleet.node:get("/v1/topics/t/routes", 200).json.routes
				return routes[1].leader ~= routes[2].leader
			end)
			datanodes.stop(c, "b1")
			fleet:add_datanodes { "b1" }
		end
		assert.equal(0, count(fleet.node))
	end)
end)
