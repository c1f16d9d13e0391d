-- The cause of a member's last failure.

local harness = require "cluster.harness"
local shell = require "cluster.shell"

local ALONE = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }
local FEATURES = { "protocol_3", "protocol_4", "lease", "min_in_sync", "fencing", "log_ends" }

local function register(node, id)
	local body = { id = id, addr = id .. ".example:9092", store_id = id, features = FEATURES }
	return node:post("/v1/cluster/members", body, 201).json.session
end

local function post(node, id, session, action, body)
	node:post(("/v1/cluster/members/%s/%s"):format(id, action), body, 200,
		{ ["X-Veena-Session"] = id .. ":" .. session, ["Content-Type"] = "application/json" })
end

local function member(node, id) return node:get("/v1/cluster/members/" .. id, 200).json end

local function message(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason.message end
	end
end

describe("a member's last failure", function()
	harness.case("is an unclean restart", ALONE, function(c)
		local node = c.nodes[1]
		register(node, "b1")
		assert.is_nil(member(node, "b1").last_failure)
		for _ = 1, 3 do register(node, "b1") end
		assert.equal("it restarted uncleanly", member(node, "b1").last_failure)
		assert.matches("b1 has failed 3 times, most recently because it restarted uncleanly", message(node, "flapping"))
		assert.is_nil(message(node, "recently_unreachable"))
		shell(c):ok("veena members get b1", "restarted uncleanly")
	end)

	harness.case("is an unreachable address, also after the failover has hidden it", ALONE, function(c)
		local node, sessions = c.nodes[1], {}
		node:patch("/v1/settings", { failover_after_s = 3 }, 200)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		for _, id in ipairs{ "b1", "b2", "b3" } do sessions[id] = register(node, id) end
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 3 }, 201)
		local a = node:get("/v1/topics/t/partitions/0", 200).json
		local accusation = { topic = "t", topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch,
			state = "leader_unreachable", reason = "connection refused" }
		for id, session in pairs(sessions) do
			if id ~= a.owner_id then post(node, id, session, "faults", { sequence = 1, replicas = { accusation } }) end
		end
		harness.eventually(30000, "the leader is replaced", function()
			for id, session in pairs(sessions) do post(node, id, session, "heartbeat", "{}") end
			return node:get("/v1/topics/t/partitions/0", 200).json.owner_id ~= a.owner_id
		end)
		local cause = ("its followers could not reach it at %s.example:9092: connection refused"):format(a.owner_id)
		assert.equal(cause, member(node, a.owner_id).last_failure)
		assert.is_nil(message(node, "leader_unreachable"))
		assert.matches(cause, message(node, "recently_unreachable"), 1, true)
		shell(c):ok("veena members", "could not reach it")
	end)
end)
