-- The fleet fixture itself.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local FAILING_SPEC = [[
local Fleet = require "cluster.fleet"
Fleet.case("fails", { brokers = 1, topics = { { name = "t", partitions = 1, replicas = 1 } } }, function(fleet)
	local eventually = require("cluster.harness").eventually
	require("cluster.harness").eventually = function(_, ...) return eventually(0, ...) end
	fleet:wait("in sync", "t", 2)
end)
]]

local function state_of(fleet, id)
	return fleet.node:get("/v1/cluster/members/" .. id, 200).json.condition.state
end

describe("a fleet", function()
	Fleet.case("keeps its scripted brokers alive until they are silenced",
		{ brokers = 2, settings = { failover_after_s = 2, dead_after_s = 3, member_heartbeat_ms = 500 } }, function(fleet)
		fleet.brokers.b2:silence()
		fleet:wait("b2 is dead, and b1 is not", function()
			local is_dead = fleet.node:get("/v1/cluster/members/b2", 200).json.status == "dead"
			return is_dead and state_of(fleet, "b1") == "up", state_of(fleet, "b1")
		end)
	end)

	Fleet.case("is at rest only when a new data node has its share",
		{ datanodes = 2, topics = { { name = "t", partitions = 3, replicas = 2 } } }, function(fleet)
		assert.equal(3, #fleet:wait("in sync", "t", 2))
		fleet:add_datanodes { "b3" }
		fleet:wait("at rest")
		assert.equal(2, fleet.node:get("/v1/cluster/members/b3", 200).json.replicas)
	end)

	Fleet.case("is placed only when every partition has an owner",
		{ paused = { "placement" }, workers = 2, topics = { { name = "jobs", stateless = true, partitions = 4 } } },
		function(fleet)
		assert.same({ nil, "jobs/0 is unplaced" }, { require("cluster.fleet.conditions").placed(fleet) })
		fleet.node:post("/v1/control/placement/resume", "{}", 200)
		fleet:wait("placed")
		assert.equal(4, #fleet.node:get("/v1/assignments?state=placed", 200).json.assignments)
		fleet:wait("even", 4)
	end)

	Fleet.case("rejects a mistyped field or condition", {}, function(fleet, c)
		assert.error_matches(function() Fleet.build(c, { borkers = 1 }) end, "has no field borkers")
		assert.error_matches(function() fleet:wait("in-sync") end, 'no condition is named "in%-sync"')
	end)

	harness.case("shows health and the last decisions when a wait fails", { nodes = 1, start = false }, function(c)
		local path = c.dir .. "/failing_spec.lua"
		assert(assert(io.open(path, "w")):write(FAILING_SPEC)):close()
		local pipe <close> = assert(io.popen(("lua5.4 /usr/bin/busted %s 2>&1"):format(path)))
		assert.matches("in sync %(t/0 is placed with 1 of 1 in sync%)\nhealth: {.*\ndecision %S+: placement, 1 intents",
			pipe:read("a"))
	end)
end)
