-- An operator stops, starts and restarts the shards of one topic.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"

local JOBS = { name = "jobs", partitions = 3, stateless = true, labels = { team = "a" } }

local function condition(fleet) return fleet.node:get("/v1/topics/jobs/partitions/0", 200).json.condition.state end
local function restart_of(fleet) return fleet.node:get("/v1/topics/jobs/restart", 200).json end
local function stop(fleet, is_stopped) fleet.node:patch("/v1/topics/jobs", { stopped = is_stopped }, 200) end

local function wait_shards(fleet, worker, count)
	fleet:wait(count .. " shards", function() return #worker.shards == count end)
end

local function add_running_worker(fleet)
	local worker = fleet:add_worker({ "jobs" }, nil, { reports_states = true })
	wait_shards(fleet, worker, 3)
	worker:report("running")
	return worker
end

local function states(worker)
	local list = {}
	for i, shard in ipairs(worker.shards) do list[i] = shard.state end
	return table.concat(list, " ")
end

describe("a stopped topic", function()
	Fleet.case("is healthy, survives a dump, and starts with higher tokens", { topics = { JOBS } }, function(fleet)
		local worker, sh = add_running_worker(fleet), fleet.sh
		worker.stubborn = true
		sh:ok("veena topics stop jobs --no-wait", "stopping jobs")
		assert.equal("stopping", condition(fleet))
		worker.stubborn = false
		wait_shards(fleet, worker, 0)
		assert.equal("stopped", condition(fleet))
		sh:ok("veena health --wait && veena why jobs", "veena topics start jobs")
		assert.matches('veena_partitions{state="unplaced"} 0\n', fleet.node:get("/metrics", 200).body, 1, true)
		sh:exits(1, "veena restart jobs", "the topic is stopped")
		sh:ok("veena dump >dump && veena topics start jobs", "started jobs")
		wait_shards(fleet, worker, 3) -- The scripted worker checks that each token is higher.
		assert.equal(6, fleet.starts)
		sh:ok("veena --yes load dump")
		wait_shards(fleet, worker, 0)
		assert.not_matches("start at once", sh:ok("grep stateless dump | sed s/jobs/jobs2/ | veena load - 2>&1"))
		assert.same({ team = "a" }, fleet.node:get("/v1/topics/jobs", 200).json.labels)
	end)

	Fleet.case("ends its tokens even if it starts again at once", { topics = { JOBS } }, function(fleet)
		local worker = add_running_worker(fleet)
		stop(fleet, true)
		stop(fleet, false)
		worker:beat()
		assert.equal(6, fleet.starts)
	end)

	Fleet.case("no longer reports its failures, but does report a worker that ignores the stop",
		{ topics = { JOBS } }, function(fleet)
		local worker = add_running_worker(fleet)
		worker:release("jobs/0", "bad data")
		fleet:wait("the failure is reported", function()
			return fleet.node:get("/v1/health").body:find("shard_failed")
		end)
		wait_shards(fleet, worker, 3)
		worker.stubborn = true
		fleet.node:patch("/v1/settings", { move_stall_s = 1 }, 200)
		stop(fleet, true)
		fleet:wait("it is stuck", function() return fleet.node:get("/v1/health").body:find("handover_stuck") end)
		worker.stubborn = false
		wait_shards(fleet, worker, 0)
		assert.not_matches("shard_failed", fleet.sh:ok("veena health --wait"))
	end)
end)

describe("a restart", function()
	Fleet.case("takes one shard at a time, and ends at the first failure", { topics = { JOBS } }, function(fleet)
		local worker = add_running_worker(fleet)
		assert.equal("none", restart_of(fleet).state)
		fleet.node:post("/v1/topics/jobs/restart", "{}", 202)
		worker:beat()
		assert.equal("starting running running", states(worker))
		worker:report("checking", { worker.shards[1] })
		assert.equal(4, fleet.starts)
		worker:report("running", { worker.shards[1] })
		assert.equal("running starting running", states(worker))
		worker:report("failed", { worker.shards[2] }, "no such file")
		worker:report("running", { worker.shards[2] })
		local result = restart_of(fleet)
		assert.same({ "failed", 1, ("jobs/1 failed on %s: no such file"):format(worker.id), 5 },
			{ result.state, result.restarted, result.failure, fleet.starts })

		fleet.node:post("/v1/topics/jobs/restart", { partition = 2 }, 202)
		worker:beat()
		assert.equal("running running starting", states(worker))
		worker:report("running")
		assert.same({ "done", 6 }, { restart_of(fleet).state, fleet.starts })
	end)

	Fleet.case("ends the pause of a shard that was given up, and so does a stop", { topics = { JOBS } }, function(fleet)
		fleet.sh:write("liveness.lua", [[--!veena 2
			return require("shipped.liveness").with{ name = "give_up",
				decide_shard = function(_, shard) return shard.failures[1] and { pause_s = math.huge } end }]])
		fleet.sh:ok("veena policy push liveness liveness.lua --no-check")
		local worker = add_running_worker(fleet)
		local function give_up()
			worker:release("jobs/0", "bad data")
			fleet:wait("it rests", function() return fleet.node:get("/v1/why/topics/jobs").body:find("awaiting_retry") end)
		end
		give_up()
		fleet.node:post("/v1/topics/jobs/restart", { partition = 0 }, 202)
		wait_shards(fleet, worker, 3)
		worker:report("running")
		assert.equal("done", restart_of(fleet).state)
		give_up()
		stop(fleet, true)
		wait_shards(fleet, worker, 0)
		fleet.sh:ok("veena health --wait")
		stop(fleet, false)
		wait_shards(fleet, worker, 3)
	end)

	Fleet.case("needs the topic's owner, admission and a worker, as a stop does",
		{ servers = workers.OPTIONS, work = "jobs", topics = { JOBS, { name = "data", partitions = 3 } } }, function(fleet)
		local n = fleet.node
		assert.equal("no_receivers", n:post("/v1/topics/jobs/restart", "{}", 409).json.code)
		add_running_worker(fleet)
		n:post("/v1/topics/jobs/restart", "{}", 403, fleet.worker_headers)
		n:patch("/v1/topics/jobs", { stopped = true }, 403, fleet.worker_headers)
		n:post("/v1/topics/jobs/restart", { partition = 3 }, 404)
		n:post("/v1/topics/jobs/restart", { partition = -1 }, 400)
		assert.equal("not_stateless", n:post("/v1/topics/data/restart", "{}", 409).json.code)
		assert.equal("stopped", n:patch("/v1/topics/data", { stopped = true }, 400).json.field)
		fleet.sh:write("admission.lua", [[--!veena 2
			return { admit = function(_, r) return not (r.op == "topic.restart" or r.body.stopped), "not today" end }]])
		fleet.sh:ok("veena policy push admission admission.lua --no-check")
		fleet.sh:exits(1, "veena restart jobs/1", "not today")
		fleet.sh:exits(1, "veena topics stop jobs", "not today")
		assert.equal("none", restart_of(fleet).state)
	end)

	Fleet.case("fails with the obstacle if no worker may take the shard", { settings = { failover_after_s = 60 } },
		function(fleet)
		fleet:add_worker { "t.*" }
		fleet.sh:write("layout.lua", harness.read("contrib/policies/tenants/layout.lua"))
		fleet.sh:ok("veena policy push layout layout.lua --no-check")
		fleet.sh:ok("veena topics create t.us --partitions 1 --stateless --labels region=us", "1 partition has no owner")
		local out = fleet.sh:exits(1, "veena restart t.us 2>&1", "no worker takes t.us/0")
		assert.matches("tenant_region", out)
	end)

	harness.case("applies changed labels, and the command reports its result", workers.OPTIONS, function(c)
		local n = workers.set_up(c, 20, { partitions = 2, labels = { mode = "old" } })
		local sh = Fleet.build(c).sh
		local w = workers.start(c, "a", 'echo "mode $SHARD_LABEL_MODE"; test $SHARD_LABEL_MODE != bad && exec sleep 600',
			"--ready-after", "300ms")
		workers.wait_for(w.out, "jobs/1: running")
		n:patch("/v1/topics/jobs", { labels = { mode = "new" } }, 200)
		sh:ok("veena restart jobs", "restarted jobs/0\nrestarted jobs/1\n")
		workers.wait_for(w.out, "jobs/0: mode new\n.*jobs/1: mode new\n")
		n:patch("/v1/topics/jobs", { labels = { mode = "bad" } }, 200)
		sh:exits(1, "veena restart jobs", "exited with status 1; 0 of 2 shards were restarted")
		assert.not_matches("jobs/1: mode bad", harness.read(w.out))
		n:patch("/v1/topics/jobs", { labels = { mode = "fixed" } }, 200)
		sh:ok("veena restart jobs/0", "restarted jobs/0\n")
		sh:ok("veena topics stop jobs", "stopped jobs")
		assert.equal("", workers.route(n).leader)
	end)
end)
