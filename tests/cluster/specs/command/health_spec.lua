-- `veena health` and GET /v1/health. docs_spec.lua runs the procedures that use them.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"

local function options(extra)
	extra.auth, extra.flags = "health password", { "--own-partitions", "off" }
	return extra
end

-- Runs `veena health` and checks its exit code and a part of its output.
local function health(c, code, text, ...)
	local argv = datanodes.command(c, VEENA, "admin", "health", ...)
	argv.out = c.dir .. "/health.out"
	os.remove(argv.out)
	local exit, output = proc.wait(c:spawn(argv), 60000), harness.read(argv.out)
	assert.equal(code, exit, output)
	assert(output:find(text, 1, true), output)
end

local function wait_reason(node, code, server)
	return harness.eventually(10000, node.id .. " reports " .. code, function()
		local r = node:get("/v1/health", 200)
		for _, reason in ipairs(r.json.reasons) do
			if reason.code == code and reason.server == server then return r.json end
		end
		return nil, r.body
	end)
end

describe("health", function()
	harness.case("follows the servers, with and without a quorum", options {}, function(c)
		health(c, 0, "3 of 3 healthy, fault tolerance 1", "--wait")
		local leader, follower = c:leader(), c:follower()
		health(c, 0, "can be stopped now", "--wait", "--without", leader.id)
		health(c, 1, "member_not_found", "--wait", "--without", "n9")
		health(c, 1, "wrong password", "--wait", "--user", "nobody")
		leader:get("/v1/health", 401, { Authorization = false })

		follower:kill()
		local survivor = c:follower()
		local verdict = wait_reason(survivor, "server_down", follower.id)
		assert.equal("degraded", verdict.status)
		assert.same({ available = true, voters = 3, healthy_voters = 2, fault_tolerance = 0 }, verdict.quorum)
		health(c, 1, "next        server_down: Start or replace")
		health(c, 1, "quorum_at_risk", "--without", leader.id)
		health(c, 0, "can be stopped now", "--wait", "--without", follower.id)
		health(c, 0, '"status":"degraded"', "--wait", "--ignore", "server_down", "--json")

		-- Only the leader raises this alarm.
		assert(os.execute(("rm -r %s/snapshots && touch %s/snapshots"):format(leader.data, leader.data)))
		assert.is_true(leader:post("/v1/cluster/snapshot", "{}").status >= 500)
		wait_reason(survivor, "snapshot_failed", leader.id)

		leader:kill()
		verdict = wait_reason(survivor, "no_quorum")
		assert.same({ "critical", true }, { verdict.status, verdict.stale })
		assert.is_false(survivor:get("/v1/health?without=" .. follower.id, 200).json.without.safe)
		health(c, 1, "no_quorum")
		wait_reason(survivor, "server_down", follower.id)
		health(c, 1, "next        no_quorum: Start the other servers")
		health(c, 1, "is not ready: wrong password", "--user", "unreplicated", "--url", "127.0.0.1:" .. survivor.http_port)
		survivor:kill()
		health(c, 3, "timed out after", "--wait", "--timeout", "100ms")
	end)

	harness.case("guards partitions, and notices a second cluster", options { nodes = 2, alone = true, start = false },
	function(c)
		local node = c.nodes[1]:start():wait_ready()
		local brokers = Fleet.build(c, { timeouts = false, brokers = 3 }).brokers
		node:post("/v1/topics", { name = "strict", partitions = 3, replicas = 3, min_in_sync = 2 }, 201)
		health(c, 0, "b1          can be stopped now", "--wait", "--without", "b1")
		node:post("/v1/control/failover/pause", { reason = "test" }, 200)
		health(c, 1, "1 partition would get no new leader", "--without", "b1")
		node:post("/v1/control/failover/resume", "{}", 200)
		node:post("/v1/topics", { name = "single", partitions = 3 }, 201)
		health(c, 1, "1 partition without replication would go offline", "--without", "b1")
		health(c, 0, "can be stopped now", "--without", "b1", "--ignore", "only_replica")

		brokers.b1:stop()
		health(c, 1, "3 partitions would have fewer in-sync replicas than min_in_sync", "--without", "b2")
		health(c, 1, "1 member is down: b1")
		assert.equal("critical", wait_reason(node, "offline").status)
		brokers.b2:stop()
		health(c, 1, "3 partitions would have no in-sync replica left", "--without", "b3")

		c.nodes[2]:start():wait_ready()
		health(c, 1, "other_cluster", "--without", "b1")
	end)

	if not release.tree then return pending(release.missing) end
	harness.case("guides an upgrade from the previous release #extended", options { start = false }, function(c)
		for _, node in ipairs(c.nodes) do node.program = release.veenad end
		c:start()
		local leader, follower = c:leader(), c:follower()
		health(c, 0, "3 of 3 healthy", "--wait")
		Fleet.build(c, { brokers = 1 })
		leader:post("/v1/topics", { name = "single" }, 201)
		health(c, 1, "only_replica", "--without", "b1")
		health(c, 0, "can be stopped now", "--wait", "--without", follower.id)
		follower:stop()
		health(c, 1, "quorum_at_risk", "--without", leader.id)
		follower.program = nil
		follower:start()
		health(c, 0, "can be stopped now", "--wait", "--without", leader.id, "--url", "127.0.0.1:" .. follower.http_port)
		health(c, 0, "0 under-replicated", "--wait", "--url", "127.0.0.1:" .. follower.http_port)
		assert.is_nil(leader:log():find("peer.bad_frame", 1, true))
	end)
end)
