-- The cause of a member's last failure.

local Fleet = require "cluster.fleet"

local FEATURES = { "protocol_3", "protocol_4", "lease", "min_in_sync", "fencing", "log_ends" }

local function registration(_, id)
	return { addr = id .. ".example:9092", store_id = id, features = FEATURES }
end

local function member(node, id) return node:get("/v1/cluster/members/" .. id, 200).json end

local function message(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason.message end
	end
end

describe("a member's last failure", function()
	Fleet.case("is an unclean restart", { brokers = 1, broker = registration }, function(fleet)
		local node = fleet.node
		assert.is_nil(member(node, "b1").last_failure)
		for _ = 1, 3 do fleet:add_broker("b1", registration(1, "b1")) end
		assert.equal("it restarted uncleanly", member(node, "b1").last_failure)
		assert.matches("b1 has failed 3 times, most recently because it restarted uncleanly", message(node, "flapping"))
		assert.is_nil(message(node, "recently_unreachable"))
		fleet.sh:ok("veena members get b1", "restarted uncleanly")
	end)

	Fleet.case("is an unreachable address, also after the failover has hidden it", {
		settings = { failover_after_s = 3 }, paused = { "rebalance" }, brokers = 3, broker = registration,
		topics = { { name = "t", partitions = 1, replicas = 3 } },
	}, function(fleet)
		local node = fleet.node
		local a = node:get("/v1/topics/t/partitions/0", 200).json
		local accusation = { topic = "t", topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch,
			state = "leader_unreachable", reason = "connection refused" }
		for id, broker in pairs(fleet.brokers) do
			if id ~= a.owner_id then broker:post("faults", { sequence = 1, replicas = { accusation } }) end
		end
		fleet:wait("the leader is replaced", function()
			return node:get("/v1/topics/t/partitions/0", 200).json.owner_id ~= a.owner_id
		end)
		local cause = ("its followers could not reach it at %s.example:9092: connection refused"):format(a.owner_id)
		assert.equal(cause, member(node, a.owner_id).last_failure)
		assert.is_nil(message(node, "leader_unreachable"))
		assert.matches(cause, message(node, "recently_unreachable"), 1, true)
		fleet.sh:ok("veena members", "could not reach it")
	end)
end)
