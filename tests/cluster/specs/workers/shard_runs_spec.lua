-- Whether shards run, the readiness of workers, and the pacing of moves.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local stream = require "cluster.stream"

local JOBS = { "jobs" }
local REPORTING = { reports_states = true }

local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

local function routes(node) return node:get("/v1/topics/jobs/routes", 200).json.routes end
local function moves(node) return node:get("/v1/cluster/moves", 200).json.moves end

local function why(node, partition)
	return node:get("/v1/why/topics/jobs/partitions/" .. partition, 200).json.partitions[1]
end

-- A spare of another topic becomes ready only through a rebalance, which also plans for `jobs`.
local function await_rebalance(node, fleet)
	node:post("/v1/topics", { name = "jobs-probe", partitions = 1, stateless = true })
	local probes = { fleet:add_worker { "jobs-probe" }, fleet:add_worker { "jobs-probe" } }
	fleet:wait("the rebalance has run", function() return probes[1].ready and probes[2].ready end)
	fleet:retire(table.unpack(probes))
end

local function await_shards(fleet, worker, count)
	fleet:wait(count .. " shards have arrived", function()
		assert(#worker.shards <= count, #worker.shards .. " shards have arrived")
		return #worker.shards == count
	end)
end

describe("shards", function()
	Fleet.case("are listed again only if they differ from those that the worker has", Fleet.jobs(2), function(fleet)
		local node = fleet.node
		local a = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("even", 2)
		local digest
		local function list_if_changed()
			local response = a:request("post", "/heartbeat", { version = a.version, shards_digest = digest }, 200).json
			digest = response.shards_digest
			if not response.shards_unchanged then return response.shards end
			assert.same({}, response.shards)
		end
		assert.equal(2, #list_if_changed())
		assert.is_nil(list_if_changed())

		a:report("running", { a.shards[1] })
		assert.equal("running", list_if_changed()[1].state)
		node:patch("/v1/topics/jobs", { write_without_lease = true }, 200)
		assert.is_true(list_if_changed()[1].write_without_lease)
		assert.is_nil(list_if_changed())
		node:delete("/v1/topics/jobs")
		assert.is_true(list_if_changed()[1].release)
		a:beat()
		assert.same({}, list_if_changed())
	end)

	Fleet.case("run only once their worker reports it", Fleet.jobs(2), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local a = fleet:add_worker(JOBS, nil, { reports_states = true, addr = "[::1]:7000" })
		assert.is_true(a.accepts_states)
		fleet:wait("even", 2)
		assert.same({ false, "starting" }, { routes(node)[1].alive, routes(node)[1].fault })
		assert.equal("shard_starting", why(node, 0).code)
		assert.equal("degraded", find_reason(node, "shards_starting").severity)
		sh:ok("veena members", a.id .. " is not ready: its first shards are still starting")

		local watch = stream.open(node, "", "/v1/topics/jobs/routes/watch", fleet.worker_headers)
		a:report("running", { a.shards[2] })
		watch:wait(30000, "the route", function(event) return event.record and event.record.routes[2].alive end)
		assert.equal("[::1]:8001", routes(node)[2].addr)
		sh:ok("veena topics get jobs | grep running", ":8001")
		assert.is_false(a.ready)

		a:report("running", { { topic = "jobs", partition = 0, token = a.shards[1].token - 1 } })
		fleet:add_worker({ "jobs-other" }):report("running", { a.shards[1] })
		assert.is_false(routes(node)[1].alive)
		for _, wrong in ipairs{ { state = "up" }, { state = "running", port = 65536 } } do
			wrong.topic, wrong.partition, wrong.token = "jobs", 0, 1
			assert.equal("bad_field", a:request("post", "/heartbeat", { states = { wrong } }, 400).json.code)
		end

		a:report("failed", { a.shards[1] }, "no database")
		assert.is_true(a.ready) -- One bad shard does not stop a rollout.
		assert.equal("no database", routes(node)[1].fault_reason)
		assert.matches("no database", why(node, 0).reason)
		assert.matches("jobs/0 failed on .*: no database", find_reason(node, "shard_failed").message)
		assert.equal(1, node:get("/v1/health", 200).json.partitions.offline)
		assert.equal(1, #node:get("/v1/assignments?health=offline", 200).json.assignments)
		sh:ok("veena assignments --health offline", "failed")
		assert.matches('veena_shards{state="failed"} 1', node:get("/metrics", 200).body, 1, true)
		a:report("running")
		sh:ok("veena health")
		a:report("failed")
		node:delete("/v1/topics/jobs", 204)
		sh:ok("veena health")
	end)

	local unstarted = { nodes = 1, alone = true, start = false }
	harness.case("can be reported from the first request that a new cluster accepts", unstarted, function(c)
		local node, deadline_ms = c.nodes[1], harness.proc.now_ms() + 60000
		node:start()
		local is_connected, response
		repeat -- There is no pause, because the migration to the newest format takes only milliseconds.
			assert(harness.proc.now_ms() < deadline_ms, "no worker could register")
			is_connected, response = pcall(node.post, node, "/v1/workers", { topics = JOBS }, 201)
		until is_connected
		assert.is_true(response.json.accepts_states)
	end)

	Fleet.case("move an eighth at a time, except from a worker that stops", Fleet.jobs(23), function(fleet)
		local node = fleet.node
		local old = fleet:add_worker(JOBS)
		fleet:wait("even", 23)
		local new = fleet:add_worker(JOBS, nil, REPORTING)
		local function expect(count)
			await_shards(fleet, new, count)
			await_rebalance(node, fleet)
			assert.same({ count, 0 }, { #new.shards, #moves(node) })
		end
		expect(2)
		assert.equal("notice", find_reason(node, "shards_starting").severity)
		assert.same({ true, false }, { old.ready, new.ready })
		new:report("running")
		assert.is_true(new.ready)
		expect(4)
		for _, shard in ipairs(new.shards) do
			if shard.state == "starting" then
				new:report("failed", { shard })
				break
			end
		end
		expect(5)
		node:post("/v1/cluster/maintenance", { members = { old.id } }, 200)
		expect(5)
		node:patch("/v1/settings", { max_transfers = 1 }, 200)
		fleet:retire(old)
		await_shards(fleet, new, 23)
	end)

	-- Each of the 22 moves needs a plan of its own, so they would time out if the plans yielded to the creates.
	Fleet.case("keep moving during a burst of creates", Fleet.jobs(44), function(fleet)
		local node = fleet.node
		node:patch("/v1/settings", { max_transfers = 1 }, 200)
		fleet:add_worker(JOBS)
		fleet:wait("even", 44)
		local new = fleet:add_worker(JOBS)
		fleet:wait("the new worker has its half", function()
			node:post("/v1/topics", { name = "t", partitions = 100 })
			node:delete("/v1/topics/t", 204)
			return #new.shards == 22
		end)
	end)

	Fleet.case("stop going to a worker whose first starts stall or fail", Fleet.jobs(9), function(fleet)
		local node = fleet.node
		node:patch("/v1/settings", { move_stall_s = 1 }, 200)
		local old = fleet:add_worker(JOBS)
		fleet:wait("even", 9)
		local bad = fleet:add_worker(JOBS, nil, REPORTING)
		await_shards(fleet, bad, 1)
		local number = bad.shards[1].partition
		fleet:wait("the start stalls", function() return routes(node)[number + 1].fault == "not_started" end)
		assert.matches("has not started", find_reason(node, "shard_failed").message)
		local good = fleet:add_worker(JOBS)
		fleet:wait("even", 8, { old, good }) -- The stalled start has freed the only slot.
		bad:release("jobs/" .. number, "timed out")
		fleet:wait("even", 9, { old, good })
		await_rebalance(node, fleet)
		assert.same({ false, 0 }, { bad.ready, #bad.shards })
	end)

	Fleet.case("stay with the one good worker, however many have a bad release #extended", Fleet.jobs(8), function(fleet)
		local node = fleet.node
		local good = fleet:add_worker(JOBS)
		fleet:wait("even", 8)
		for _ = 1, 3 do
			local bad = fleet:add_worker(JOBS, nil, REPORTING)
			await_shards(fleet, bad, 1)
			bad:release(next(bad.running), "exit status 1")
			fleet:wait("even", 8, { good })
			await_rebalance(node, fleet)
			assert.same({ 8, 0, false }, { #good.shards, #moves(node), bad.ready })
		end
	end)

	Fleet.case("that fail everywhere do not keep a new worker unready #extended", Fleet.jobs(8), function(fleet)
		local old = fleet:add_worker(JOBS)
		fleet:wait("even", 8)
		local new = fleet:add_worker(JOBS, nil, REPORTING)
		await_shards(fleet, new, 1)
		local key = next(new.running)
		new:release(key, "bad data")
		fleet:wait("the old worker tries", function() return old.running[key] end)
		old:release(key, "bad data")
		fleet:wait("the new worker tries again", function() return new.running[key] end)
		fleet:wait("another shard proves it", function()
			local broken = new.running[key]
			for _, shard in ipairs(new.shards) do
				new:report(shard.partition == broken.partition and "failed" or "running", { shard })
			end
			return new.ready
		end)
	end)

	Fleet.case("that have recovered from an outage do not excuse a bad release #extended", Fleet.jobs(8), function(fleet)
		local node = fleet.node
		local good = fleet:add_worker(JOBS)
		fleet:wait("even", 8)
		-- Only its next heartbeat proves the worker.
		fleet:wait("the good worker is ready", function() return good.ready end)
		for partition = 0, 7 do good:release("jobs/" .. partition, "the database is down") end
		fleet:wait("even", 8)
		local bad = fleet:add_worker(JOBS, nil, REPORTING)
		await_shards(fleet, bad, 1)
		bad:report("failed")
		await_rebalance(node, fleet)
		assert.same({ 7, 0 }, { #good.shards, #moves(node) })
		fleet:wait("the bad worker gets no more shards", function()
			for key in pairs(bad.running) do bad:release(key, "exit status 1") end
			await_rebalance(node, fleet)
			return #good.shards == 8 and #moves(node) == 0
		end)
	end)

	Fleet.case("that restart after a bad release are not sent back to it after an outage", Fleet.jobs(4), function(fleet)
		local node = fleet.node
		local good = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("even", 4)
		good:report("running")
		for partition = 0, 3 do good:release("jobs/" .. partition, "the database is down") end
		fleet:wait("even", 4)
		good:report("running")
		local bad = fleet:add_worker(JOBS, nil, REPORTING)
		await_shards(fleet, bad, 1)
		bad:report("failed")
		bad:release(next(bad.running), "exit status 1")
		fleet:wait("even", 4, { good })
		await_rebalance(node, fleet)
		assert.same({ 4, 0 }, { #good.shards, #moves(node) })
	end)

	Fleet.case("that once failed elsewhere do not make a worker with a broken topic ready #extended",
		Fleet.jobs(1), function(fleet)
		local node = fleet.node
		node:post("/v1/topics", { name = "jobs-2", partitions = 1, stateless = true }, 201)
		local old = fleet:add_worker { "jobs-2" }
		fleet:wait("it is ready", function() return old.ready end)
		old:release("jobs-2/0", "the database is down")
		fleet:wait("even", 1)
		local new = fleet:add_worker({ "jobs", "jobs-2" }, nil, REPORTING)
		old.leaving = true
		await_shards(fleet, new, 2)
		new:report("running", { new.running["jobs/0"] })
		new:report("failed", { new.running["jobs-2/0"] })
		assert.is_false(new.ready)
	end)

	Fleet.case("of one topic do not make up for another whose every start fails", Fleet.jobs(1), function(fleet)
		local node = fleet.node
		node:post("/v1/topics", { name = "jobs-2", partitions = 1, stateless = true }, 201)
		local new = fleet:add_worker({ "jobs", "jobs-2" }, nil, REPORTING)
		await_shards(fleet, new, 2)
		new:report("running", { new.running["jobs/0"] })
		new:report("failed", { new.running["jobs-2/0"] })
		assert.is_false(new.ready)
		local old = fleet:add_worker { "jobs-2" }
		new:release("jobs-2/0", "exit status 1")
		await_shards(fleet, old, 1)
		old:beat()
		new:beat()
		assert.is_false(new.ready)
		old:release("jobs-2/0", "exit status 1")
		fleet:wait("it is ready once the shard proves to be at fault", function()
			new:report("failed", { new.running["jobs-2/0"] })
			return new.ready
		end)
	end)

	Fleet.case("of a small topic that has failed on a new worker are named, with a way to retry",
		Fleet.jobs(1), function(fleet)
		local node, sh = fleet.node, fleet.sh
		sh:ok("veena control pause liveness test") -- Or it blames the release within seconds, which delays readiness.
		node:post("/v1/topics", { name = "jobs-2", partitions = 1, stateless = true }, 201)
		local new = fleet:add_worker({ "jobs", "jobs-2" }, nil, REPORTING)
		await_shards(fleet, new, 2)
		new:report("running", { new.running["jobs/0"] })
		new:report("failed", { new.running["jobs-2/0"] })
		assert.equal("its first shards have failed to start", new.unready_reason)
		sh:ok("veena control pause rebalance test") -- Or the other worker may first get jobs/0, to prove itself.
		local old = fleet:add_worker { "jobs", "jobs-2" }
		new:release("jobs-2/0", "exit status 1")
		await_shards(fleet, old, 1)
		sh:ok("veena control resume rebalance")
		await_rebalance(node, fleet)
		assert.is_false(new.ready)
		assert.matches("its last shard of jobs%-2 has failed; .* restart the worker or move a shard", new.unready_reason)
		sh:ok("veena members", new.id .. " is not ready: " .. new.unready_reason)

		sh:ok("veena moves set jobs-2/0 " .. new.id)
		await_shards(fleet, new, 2)
		new:report("running")
		assert.is_true(new.ready)
	end)

	Fleet.case("leave a spare ready, but not a worker of a missing topic", Fleet.jobs(1), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local first, mistyped = fleet:add_worker(JOBS), fleet:add_worker { "jobz" }
		await_shards(fleet, first, 1)
		local spare = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("the spare is ready", function() return spare.ready end)
		fleet:retire(first)
		await_shards(fleet, spare, 1)
		spare:report("failed")
		assert.is_false(spare.ready)
		sh:ok("veena control pause rebalance test")
		local idle = fleet:add_worker(JOBS)
		fleet:wait("a pause holds up no rollout", function() return idle.ready end)
		assert.equal("none of its topics exists", node:get("/v1/cluster/members/" .. mistyped.id, 200).json.unready_reason)
	end)

	Fleet.case("keep running until a target has been heard", Fleet.jobs(1), function(fleet)
		local node = fleet.node
		node:patch("/v1/settings", { failover_after_s = 10 }, 200)
		local owner = fleet:add_worker(JOBS)
		fleet:wait("even", 1)
		local dead = fleet:add_worker(JOBS)
		dead:kill()
		owner.leaving = true
		fleet:wait("the dead worker is chosen", function() return moves(node)[1] end)
		assert.equal(dead.id, why(node, 0).blocked_by.member)
		assert.is_true(dead:request("get", "/changes?version=" .. dead.version, nil, 200).json.version > dead.version)
		local live = fleet:add_worker(JOBS)
		fleet:wait("another is chosen", function()
			assert.not_equal(dead.id, routes(node)[1].leader)
			return live.shards[1]
		end)
		assert.equal(2, fleet.starts)
	end)

	Fleet.case("stay with an owner that does not release them, which is reported", Fleet.jobs(2), function(fleet)
		local node, sh = fleet.node, fleet.sh
		node:patch("/v1/settings", { move_stall_s = 1 }, 200)
		local owner = fleet:add_worker(JOBS)
		fleet:wait("even", 2)
		owner.stubborn = true
		fleet:add_worker(JOBS)
		fleet:wait("health reports it", function() return find_reason(node, "handover_stuck") end)
		sh:exits(1, "veena health", "has not been released by " .. owner.id)
		local move = moves(node)[1]
		assert.same({ "stalled", "handover_stuck", 2 }, { move.blocked, why(node, move.partition).code, #owner.shards })
		owner.stubborn = false
		fleet:wait("even", 2)
		sh:ok("veena health")
	end)
end)
