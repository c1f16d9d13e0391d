-- Maintenance mode and cordoned leaders, with data nodes and authentication.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local eventually, get = harness.eventually, datanodes.get

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local PATH = "/v1/cluster/maintenance"

local function sign_in(c)
	local sh = shell(c)
	sh.variables = sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	return sh
end

local function leads(c, id)
	return get(c, "/v1/cluster/members/" .. id).owned_partitions
end

local function holders(c)
	local ids = {}
	for i, a in ipairs(get(c, "/v1/topics/t/assignments").assignments) do
		ids[i] = {}
		for _, r in ipairs(a.replicas) do ids[i][r.id] = true end
	end
	return ids
end

-- b1 to b3 hold every partition of t, and b4 could take replicas.
local function begin(c)
	local node = Fleet.build(c, { datanodes = 3 }).node
	for i = 1, 3 do node:patch("/v1/cluster/members/b" .. i, { labels = { rack = "r" .. i } }, 200) end
	node:post("/v1/topics", { name = "t", partitions = 6, replicas = 3, min_in_sync = 2 }, 201)
	return node, sign_in(c)
end

describe("maintenance", function()
	harness.case("hands over, excludes other grants, and rebuilds nothing", CLUSTER, function(c)
		local node, sh = begin(c)
		local before = holders(c)
		node:patch("/v1/policies/rebalance", { params = { replace_dead_after_s = 1,
			goals = { "constraints", "leaders" } } }, 200)
		-- This policy knows nothing of maintenance, and failover is paused too.
		node:put("/v1/policies/failover", { source = "return { elect = function() return nil, 'never' end }" }, 200)
		node:post("/v1/control/failover/pause", { reason = "test" }, 200)
		sh:ok("veena members maintenance start --rack r1 --reason kernel --wait", "ready to stop: b1")
		assert.equal(0, leads(c, "b1"))
		node:delete("/v1/policies/failover", 200)
		node:post("/v1/control/failover/resume", "{}", 200)
		sh:ok("veena members maintenance", "kernel")
		sh:ok("veena health --wait", "b1 is in maintenance")
		sh:exits(1, "veena health --without b2", "min_in_sync_at_risk")
		sh:exits(1, "veena members maintenance start b2", "6 partitions would have fewer in-sync replicas")
		sh:exits(1, "veena members maintenance start b2 --dry-run", "b1 is in maintenance")
		sh:exits(1, "veena members maintenance start b1 --reason disk", "in_maintenance")
		sh:exits(1, "veena members maintenance start --rack r9", "no member matches")
		assert.matches('veena_member_maintenance{member="b1"} 1', node:get("/metrics", 200).body, 1, true)

		datanodes.start(c, "b4")
		harness.proc.kill(c.datanodes.b1, harness.proc.SIGTERM)
		assert.equal(0, (harness.proc.wait(c.datanodes.b1, 45000)))
		eventually(30000, "the policy leaves the dead b1 alone", function()
			local trial = node:post("/v1/policies/rebalance/try", "{}", 200).json
			return get(c, "/v1/cluster/members/b1").heartbeat_age_seconds > 2 and leads(c, "b4") == 0
				and trial.reason:find("b1 is dead"), trial.reason
		end)
		assert.same(before, holders(c))

		local next_rack = sh:start("veena members maintenance start --tag rack=r2 --wait")
		node:patch("/v1/policies/rebalance", { params = { replace_dead_after_s = 0 } }, 200)
		datanodes.start(c, "b1")
		sh:ok("veena members maintenance stop b1 --wait", "maintenance ended: b1")
		assert.equal(0, (next_rack()))
		assert.equal(0, leads(c, "b2"))
		assert.same(before, holders(c))
	end)

	harness.case("is not undone by later requests", CLUSTER, function(c)
		local _, sh = begin(c)
		sh:ok("veena members maintenance start b1 --wait")
		eventually(30000, "b1 is in sync again after its handover", function()
			for _, r in ipairs(get(c, "/v1/topics/t/assignments").assignments[1].replicas) do assert(r.in_sync, r.id) end
			return true
		end)
		sh:exits(1, "veena leader t/0 b1", "target_not_placeable")
		sh:ok("veena topics alter t --min-in-sync 3", "stays 2 until 6 partitions have 3 replicas in sync outside")
		eventually(30000, "replicas is lowered", function()
			return c.nodes[1]:patch("/v1/topics/t", { replicas = 2, min_in_sync = 2 }, 200)
		end)
		eventually(30000, "the replicas that stay up are kept", function()
			for _, ids in ipairs(holders(c)) do assert.same({ b2 = true, b3 = true }, ids) end
			return true
		end)
	end)

	harness.case("goes to one of many callers, expires, and can be refused by a policy", CLUSTER, function(c)
		local node = Fleet.build(c, { timeouts = false, brokers = 3 }).node
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		local sh = sign_in(c)
		sh:ok("for b in b1 b2 b3; do veena members maintenance start $b & done; wait")
		local grants = node:get(PATH, 200).json.members
		assert.equal(1, #grants)
		node:post(PATH, { members = { grants[1].id }, for_s = 1 }, 200)
		node:wait_said("maintenance.expired", 10000)
		eventually(10000, "the grant ends", function() return #node:get(PATH, 200).json.members == 0 end)

		for field, body in pairs { members = { members = { "a b" } }, for_s = { members = { "b1" }, for_s = 0 },
			ignore = { members = { "b1" }, ignore = { "last_in_sync" } } } do
			assert.equal(field, node:post(PATH, body, 400).json.field)
		end
		node:post(PATH, { members = { "b1", "b9" } }, 404)
		assert.equal("quorum_at_risk", node:post(PATH, { members = { "n1" } }, 409).json.reasons[1].code)

		node:post("/v1/users", { username = "ann", password = "secret-password", grants = { { action = "admin" } } }, 201)
		node:put("/v1/policies/admission", { source = [[--!veena 2
			return { admit = function(cluster, request)
				for _, m in ipairs(request.op == "member.maintenance" and cluster:members() or {}) do
					if m.maintenance then return false, m.maintenance.author .. " is not done" end
				end
				return true
			end }]] }, 200)
		sh:ok("veena --user ann members maintenance start b1")
		sh:ok("veena log", "maintenance start: b1")
		sh:exits(1, "veena --user ann members maintenance start b2 --ignore min_in_sync_at_risk --wait", "ann is not done")
		sh:ok("veena control pause admission urgent")
		sh:ok("veena members maintenance start b2 --ignore min_in_sync_at_risk", "1 partition would have fewer")
	end)
end)

describe("a cordoned member", function()
	harness.case("gives up its leaderships and keeps its replicas", CLUSTER, function(c)
		local _, sh = begin(c)
		local before = holders(c)
		sh:ok("veena members cordon b1")
		eventually(30000, "b1 leads nothing", function() return leads(c, "b1") == 0 end)
		assert.same(before, holders(c))
		sh:ok("veena members uncordon b1")
		eventually(30000, "b1 leads again", function() return leads(c, "b1") == 2 end)
	end)
end)
