-- Stateless topics and the servers' side of the worker protocol, with authentication.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password" }
local JOBS = { "jobs" }

local function why(node, partition)
	return node:get("/v1/why/topics/jobs/partitions/" .. partition, 200).json.partitions[1]
end

local function assert_healthy(node)
	local health = node:get("/v1/health", 200)
	assert(health.json.status == "healthy", health.body)
end

local function count_workers(node)
	local count = 0
	for _, m in ipairs(node:get("/v1/cluster/members", 200).json.members) do
		count = count + (m.kind == "worker" and 1 or 0)
	end
	return count
end

describe("stateless topics", function()
	Fleet.case("move only on release, and stay apart from stored ones", Fleet.jobs(6), function(fleet)
		local node, sh = fleet.node, fleet.sh
		assert.equal("no_receivers", why(node, 0).code) -- although the server accepts partitions
		local a = fleet:add_worker(JOBS)
		fleet:wait("even", 6)
		assert_healthy(node)
		local route = node:get("/v1/topics/jobs/routes", 200, fleet.worker_headers).json.routes[1]
		assert.same({ a.id, true, a.running["jobs/0"].token }, { route.leader, route.alive, route.token })
		node:post("/v1/topics", { name = "jobs-stored", partitions = 4 }, 201)
		assert.equal(6, node:get("/v1/cluster/members/" .. a.id, 200).json.owned_partitions)

		a.stubborn = true
		local b = fleet:add_worker(JOBS)
		fleet:wait("moves begin", function() return node:get("/v1/summary", 200).json.moving == 1 end)
		local move = node:get("/v1/cluster/moves", 200).json.moves[1]
		local path = "/v1/topics/jobs/partitions/" .. move.partition
		assert.equal("moving", why(node, move.partition).code)
		sh:ok("veena moves list && veena members && veena status --all && veena topics get jobs", "stateless")
		assert.equal("stateless", node:post(path .. "/move/complete", { topic_id = a.shards[1].topic_id,
			move_id = move.move_id, expected_owner = a.id, target = b.id }, 409).json.code)
		local stale = { topic = "jobs", partition = move.partition, token = 1 }
		assert.equal(6, #a:request("post", "/heartbeat", { released = { stale } }, 200).json.shards)
		a.stubborn = false
		fleet:wait("even", 6)
		assert.equal(9, fleet.starts)

		local id = a.shards[1].topic_id
		for _, refused in ipairs{
			{ 409, "target_not_placeable", path .. "/move", { target = node.id } },
			{ 409, "member_is_worker", "/v1/topics/jobs-stored/partitions/0/move", { target = a.id } },
			{ 409, "stateless", path .. "/leader", { leader = a.id, topic_id = id, expected_epoch = 1 } },
			{ 409, "stateless", path .. "/replicas", { add = a.id, topic_id = id } },
			{ 409, "stateless", "/v1/topics/jobs-stored/children", { child = "jobs" } },
			{ 409, "member_is_worker", "/v1/cluster/members", { id = a.id, addr = "127.0.0.1:1" } },
			{ 409, "member_is_worker", "/v1/cluster/members/" .. a.id .. "/lost", { accept_data_loss = true } },
			{ 400, "bad_field", "/v1/topics", { name = "x", stateless = true, replicas = 2 } },
			{ 400, "bad_field", "/v1/topics", { name = "x", stateless = true, retention_ms = 86400000 } },
			{ 400, "bad_field", "/v1/topics", { name = "x", stateless = true, visibility_timeout_ms = 1000 } },
			{ 409, "member_is_worker", "/v1/cluster/members/" .. a.id .. "/admit", { accept_data_loss = true } },
			{ 409, "not_stateless", "/v1/workers", { topics = { "jobs-stored" } }, fleet.worker_headers },
			{ 403, "forbidden", "/v1/workers", { topics = { "jobs", "other" } }, fleet.worker_headers },
			{ 403, "forbidden", "/v1/cluster/members", { id = "jobs", addr = "127.0.0.1:1" }, fleet.worker_headers },
			{ 403, "forbidden", "/v1/cluster/members/n1/leave", { mode = "remove" }, fleet.worker_headers },
		} do
			assert.equal(refused[2], node:post(refused[3], refused[4], refused[1], refused[5]).json.code)
		end
		node:patch("/v1/topics/jobs", { stateless = false }, 400)
		node:patch("/v1/topics/jobs", { replicas = 2 }, 400)
		node:patch("/v1/topics/jobs", { schema = { type = "object" } }, 400)
		sh:ok("veena topics alter jobs --partitions 8 2>&1", "all shards of the topic pause")
		fleet:wait("even", 8)
		sh:ok("veena dump > all.jsonl && veena load all.jsonl && grep jobs all.jsonl", '"stateless":true')
		sh:ok("grep stateless all.jsonl | sed s/jobs/jobs2/ | veena load - 2>&1", "shards of jobs2 start at once")
		sh:ok("veena dump --assignments --all > layout.jsonl && veena simulate")
	end)

	harness.case("warn of earlier workers if a load may not start a hold", CLUSTER, function(c)
		c.nodes[1]:post("/v1/users", { username = "ci", password = "pw",
			grants = { { action = "create", patterns = { "*" } }, { action = "observe" } } }, 201)
		shell(c):ok([[echo '{"kind":"topic","name":"jobs","stateless":true}' |
			VEENA_USER=ci VEENA_PASSWORD=pw veena load - 2>&1]], "shards of jobs start at once")
	end)

	Fleet.case("follow maintenance, drains, failures and goals", Fleet.jobs(6), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local a, b, d = fleet:add_worker(JOBS), fleet:add_worker(JOBS), fleet:add_worker(JOBS, { size = "2" })
		fleet:wait("even", 6)
		sh:ok("veena members maintenance start " .. a.id)
		fleet:wait("even", 6, { b, d })
		sh:ok(("veena members maintenance start %s --wait && veena members maintenance stop %s"):format(a.id, a.id))
		sh:ok("veena members decommission --yes " .. b.id)
		fleet:wait("even", 6, { a, d })
		sh:ok("veena members decommission --yes --wait " .. b.id, "is drained")
		node:delete("/v1/cluster/members/" .. b.id .. "/decommission", 204)
		fleet:wait("even", 6)
		node:patch("/v1/cluster/members/" .. b.id, { labels = { spot = "yes" } }, 200)
		node:put("/v1/policies/layout", { source = [[--!veena 2
			return require("shipped.layout").with{ name = "no_spot", problem = "is a spot instance",
				forbids = function(_, _, m) return m.labels and m.labels.spot end }]] }, 200)
		fleet:wait("even", 6, { a, d })
		node:patch("/v1/cluster/members/" .. b.id, '{"labels":{"spot":null}}', 200)
		fleet:wait("even", 6)

		local shard = a.shards[1]
		assert.equal(1, a:request("post", "/stats", { stats = { cpu = 1 }, partitions = { { topic = "jobs",
			topic_id = shard.topic_id, partition = shard.partition, stats = { cpu = 1 } } } }, 200).json.accepted)

		local key, worker, starts = "jobs/" .. shard.partition, a, fleet.starts
		for _ = 1, 5 do -- once on each worker, and then there and back
			worker:release(key, "exit status 3")
			local token = fleet.last[key].token
			fleet:wait("the shard is tried again", function() return fleet.last[key].token > token end)
			assert.not_equal(worker, fleet.last[key].worker)
			worker = fleet.last[key].worker
		end
		sh:exits(1, "veena health", key .. " failed on ")
		fleet:wait("even", 6)
		assert.equal(starts + 5, fleet.starts) -- No healthy shard has moved.
		assert.equal("shard_failed", why(node, shard.partition).code)
	end)

	Fleet.case("are healthy again once the worker of a failed shard has left", Fleet.jobs(1), function(fleet)
		local sh = fleet.sh
		local broken = fleet:add_worker(JOBS)
		fleet:wait("even", 1)
		local good = fleet:add_worker(JOBS)
		broken:release("jobs/0", "exit status 3")
		fleet:wait("the shard moves", function() return fleet.last["jobs/0"].worker == good end)
		sh:exits(1, "veena health", "jobs/0 failed on " .. broken.id)
		fleet:retire(broken)
		fleet:wait("health recovers", function() return sh:start("veena health")() == 0 end)
	end)

	Fleet.case("try a failing shard on each permitted worker in turn", Fleet.jobs(1), function(fleet)
		local node = fleet.node
		node:put("/v1/policies/layout", { source = [[--!veena 2
			return require("shipped.layout").with{ name = "no_spot",
				forbids = function(_, _, m) return m.tags.spot ~= nil end }]] }, 200)
		local function fail()
			local last = fleet.last["jobs/0"]
			last.worker:release("jobs/0", "exit status 3")
			fleet:wait("the shard is tried again", function() return fleet.last["jobs/0"] ~= last end)
			return fleet.last["jobs/0"].worker.id
		end
		fleet:add_worker(JOBS, { spot = "yes" })
		local only = fleet:add_worker(JOBS)
		fleet:wait("even", 1)
		assert.equal(only.id, fail())

		local untried = {}
		for _ = 1, 3 do untried[fleet:add_worker(JOBS).id] = true end
		for _ = 1, 3 do untried[fail()] = nil end
		assert.same({}, untried)
	end)

	Fleet.case("wait for a killed worker's lease, and for the releases of a deleted topic", Fleet.jobs(4), function(fleet)
		local node = fleet.node
		node:patch("/v1/settings", { failover_after_s = 3 }, 200)
		local a = fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		local sent_ms = harness.proc.now_ms()
		a:beat()
		a:kill()
		local b = fleet:add_worker(JOBS)
		fleet:wait("the shards fail over", function() return b.shards[1] end)
		assert.is_true(harness.proc.now_ms() - sent_ms >= a.lease_ms)
		a:request("post", "/heartbeat", "{}", 404)
		assert.equal(1, count_workers(node))

		fleet:wait("even", 4)
		local old = b.shards[1]
		b.stubborn = true
		node:delete("/v1/topics/jobs", 204)
		node:post("/v1/topics", { name = "jobs", partitions = 4, stateless = true }, 201)
		sent_ms = harness.proc.now_ms()
		fleet:wait("a lease has passed", function() return harness.proc.now_ms() - sent_ms > 1.5 * b.lease_ms end)
		assert.same({ 4, old.topic_id, old.token, true },
			{ #b.shards, b.shards[1].topic_id, b.shards[1].token, b.shards[1].release })
		assert.equal("awaiting_leases", why(node, 0).code)
		fleet.sh:ok("veena why jobs/0", b.id .. " is still stopping a shard of a deleted topic")
		b.stubborn = false
		fleet:wait("the new topic is placed", function() return b.shards[4] and b.shards[1].topic_id ~= old.topic_id end)

		sent_ms = harness.proc.now_ms()
		b:beat()
		b:kill()
		node:delete("/v1/topics/jobs", 204)
		node:post("/v1/topics", { name = "jobs", partitions = 4, stateless = true }, 201)
		b = fleet:add_worker(JOBS)
		fleet:wait("the third topic is placed", function() return b.shards[1] end)
		assert.is_true(harness.proc.now_ms() - sent_ms >= b.lease_ms)
		fleet:retire(b) -- The last worker has no successor to wait for.
		assert.equal(0, count_workers(node))
	end)

	harness.case("wake a worker on a follower, and keep their owners when the leader fails",
		{ nodes = 3, auth = CLUSTER.auth }, function(c)
		local leader = c:leader()
		local description = Fleet.jobs(4)
		description.node = c:follower()
		local fleet = Fleet.build(c, description)
		local a = fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		local seen = a.version
		local function poll() return a:request("get", "/changes?version=" .. seen, nil, 200).json.version end
		assert.equal(seen, poll())
		fleet:add_worker(JOBS)
		harness.eventually(30000, "the version rises", function() return poll() > seen end)
		fleet:wait("even", 4)
		local starts = fleet.starts
		leader:kill()
		c:leader()
		fleet:wait("even", 4)
		assert.equal(starts, fleet.starts)
	end)

	Fleet.case("balance topics together if they have the same workers, and otherwise apart", Fleet.jobs(1), function(fleet)
		local node = fleet.node
		for _, name in ipairs{ "jobs-2", "jobs-3" } do
			node:post("/v1/topics", { name = name, partitions = 1, stateless = true }, 201)
		end
		local all = { "jobs", "jobs-2", "jobs-3" }
		local workers = { fleet:add_worker(all), fleet:add_worker(all), fleet:add_worker(all) }
		fleet:wait("even", 3)
		node:post("/v1/topics", { name = "jobs-4", partitions = 4, stateless = true }, 201)
		fleet:wait("even", 4, { fleet:add_worker { "jobs-4" }, fleet:add_worker { "jobs-4" } })
		fleet:wait("even", 3, workers)
	end)

	harness.case("roll out to new names with few moves", CLUSTER, function(c)
		local workers, shards = harness.scaled(8, 100), harness.scaled(200, 4096)
		local fleet = Fleet.build(c, Fleet.jobs(shards))
		local node = fleet.node
		for _ = 1, workers do fleet:add_worker(JOBS) end
		fleet:wait("even", shards)
		local old, before = { table.unpack(fleet.workers) }, fleet.starts
		local extra = fleet:add_worker(JOBS)
		fleet:wait("even", shards)
		assert.equal(#extra.shards, fleet.starts - before)
		before = fleet.starts + #extra.shards
		fleet:retire(extra)
		fleet:wait("even", shards)
		assert.equal(before, fleet.starts)
		local step = workers // 4
		for first = 1, workers, step do
			for _ = 1, step do fleet:add_worker(JOBS) end
			fleet:wait("even", shards)
			fleet:retire(table.unpack(old, first, first + step - 1))
			assert_healthy(node)
		end
		fleet:wait("even", shards)
		assert(fleet.starts - before <= 3 * shards, fleet.starts - before .. " moves")
		assert.equal(workers, count_workers(node))
	end)
end)
