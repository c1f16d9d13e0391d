-- Partitions that are offline or short of replicas: gauges, alarms, list filters and the drain guard.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local MEMBERS = "/v1/cluster/members"

local function veena(node, ...)
	local out = node.cluster.dir .. "/veena.out"
	os.remove(out)
	local pid = assert(proc.spawn { VEENA, "--url", "http://127.0.0.1:" .. node.http_port, "--yes", out = out, ... })
	assert.equal(0, (proc.wait(pid, 60000)), harness.read(out))
	return harness.read(out)
end

-- Uses small pages, so that the page tokens are tested too.
local function count_listed(node, health)
	local count, token = 0, ""
	repeat
		local query = token ~= "" and "&page_token=" .. token or ""
		local page = node:get("/v1/assignments?limit=2&health=" .. health .. query, 200).json
		count, token = count + #page.assignments, page.next_page_token
	until token == ""
	return count
end

local function expect(node, offline, under, below)
	harness.eventually(10000, "gauges, alarms and lists agree", function()
		local metrics = node:get("/metrics", 200).body
		for health, count in pairs { offline = offline, under_replicated = under, below_min_in_sync = below } do
			assert.equal(count, tonumber(metrics:match('unhealthy{health="' .. health .. '"} (%d+)')), health)
			assert.equal(math.min(count, 1), tonumber(metrics:match('veena_alarm{code="' .. health .. '"} (%d+)')), health)
			assert.equal(count, count_listed(node, health), health)
		end
		return true
	end)
end

local function options(...)
	return { nodes = 1, alone = true, flags = { "--own-partitions", "off", "--member-heartbeat-ms", "200", ... } }
end

describe("redundancy", function()
	harness.case("explains a silent broker that is not yet dead", options(), function(c)
		local node = c.nodes[1]
		node:patch("/v1/settings", { failover_after_s = 2 }, 200)
		local broker = Fleet.build(c):add_broker("b1", { heartbeats = false })
		node:post("/v1/topics", { name = "single" }, 201)
		broker:post("heartbeat")
		expect(node, 3, 0, 0)
		assert.matches("b1, which is not heartbeating", veena(node, "why", "single/0"))
		assert.matches("broker register: b1", veena(node, "log"))
		assert.not_matches("heartbeat of", veena(node, "log"))
		assert.matches("heartbeat of b1", veena(node, "log", "--all"))
	end)

	harness.case("that a dead broker takes away is counted and listed", options(), function(c)
		local fleet = Fleet.build(c, { brokers = 3 })
		local node = fleet.node
		node:post("/v1/topics", { name = "single", partitions = 9 }, 201)
		node:post("/v1/topics", { name = "loose", partitions = 2, replicas = 3 }, 201)
		node:post("/v1/topics", { name = "strict", partitions = 3, replicas = 3, min_in_sync = 3 }, 201)
		expect(node, 0, 0, 0)
		node:patch("/v1/settings", { failover_after_s = 2, dead_after_s = 3 }, 200)
		fleet.brokers.b1:silence()
		expect(node, 3, 5, 3)
		assert.matches("than configured %(loose/0: b1 is down%)", node:get("/v1/health").body)
		assert.matches("single", veena(node, "assignments", "--health", "offline"))
		node:patch("/v1/topics/strict", { min_in_sync = 2 }, 200)
		node:delete("/v1/topics/loose", 204)
		expect(node, 3, 3, 0)
		node:get("/v1/assignments?health=bad", 400)
		assert.same({}, node:get("/v1/assignments?health=offline&page_token=single:4000000", 200).json.assignments)
	end)

	harness.case("blames no replica of a partition without a leader", options(), function(c)
		local fields = { features = { "min_in_sync", "log_ends" } }
		local fleet = Fleet.build(c, { brokers = 2, broker = fields })
		local node = fleet.node
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201)
		fleet:add_broker("b2", fields)
		fleet:add_broker("b1", fields)
		assert.equal("", node:get("/v1/topics/t/partitions/0", 200).json.owner_id)
		assert.matches("than configured; see", node:get("/v1/health").body)
	end)

	harness.case("is not lowered by a drain, unless the operator allows it", options(), function(c)
		local node = c.nodes[1]
		Fleet.build(c, { brokers = 3 })
		node:post("/v1/topics", { name = "orders", partitions = 3, replicas = 3 }, 201)
		assert.matches("would wait.*below_replicas", veena(node, "decommission", "b3", "--dry-run"))
		assert.not_matches("below_replicas", veena(node, "decommission", "b3", "--dry-run", "--allow-fewer-replicas"))
		assert.matches("orders/0.*below_replicas", veena(node, "decommission", "b3"))
		harness.eventually(10000, "b3 hands over its leaderships", function()
			return node:get(MEMBERS .. "/b3", 200).json.owned_partitions == 0
		end)
		assert.equal(3, #node:get("/v1/assignments?replica=b3", 200).json.assignments)
		veena(node, "decommission", "b3", "--allow-fewer-replicas", "--wait")
		node:get(MEMBERS .. "/b3", 404)
		expect(node, 0, 3, 0)
	end)
end)

describe("a drain that only `allowed` blocks", function()
	Fleet.case("reports the partition", { brokers = 3 }, function(fleet, c)
		local node = fleet.node
		node:put("/v1/policies/placement", { source = [[return { place = require("shipped.placement").place,
			allowed = function(_, _, _, member) return member.id ~= "b3" end }]] }, 200)
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201)
		local follower = node:get("/v1/topics/t/partitions/0", 200).json.replicas[2].id
		local reason, out = "the placement policy allows no other member for t/0", c.dir .. "/veena.out"
		c:spawn { VEENA, "--url", "127.0.0.1:" .. node.http_port, "--yes",
			"members", "decommission", follower, "--wait", out = out }
		harness.eventually(15000, "the command prints the reason", function() return harness.read(out):find(reason) end)
		node:wait_said(reason)
	end)
end)
