-- What a replay reports of outages that it cannot repeat, and the limits of a fixture. Each outage lasts at least as
-- long as its case waits, so only lower bounds are asserted.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local json = require "dkjson"
local proc = harness.proc

local JOBS = { "jobs" }
local REPORTING = { reports_states = true }
local LAYOUT = '--!veena 2\nreturn require("shipped.layout").with{ name = "mine", %s }\n'
local NO_RULE = "forbids = function() return false end"

local function pass_time(fleet, ms)
	local end_ms = proc.now_ms() + ms
	fleet:wait("time has passed", function() return proc.now_ms() >= end_ms end)
end

local function mark_time(fleet)
	local since_s = os.time() + 1
	fleet:wait("the period has begun", function() return os.time() > since_s end)
	return os.date("!%Y-%m-%dT%H:%M:%SZ", since_s)
end

local function replay(fleet, options)
	fleet.sh:ok(("veena simulate --json %s >report.json"):format(options))
	return (assert(json.decode(harness.read(fleet.c.dir .. "/report.json"))))
end

local function find_unreplayed(report, pattern)
	for _, item in ipairs(report.not_replayed) do
		if item.text:find(pattern) then return item end
	end
	error(("no '%s' in %s"):format(pattern, json.encode(report.not_replayed)))
end

describe("a replay", function()
	Fleet.case("lists failed shards, and compares the downtime", Fleet.jobs(4), function(fleet)
		local worker = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("even", 4)
		worker:report("running", worker.shards)
		local since = mark_time(fleet)
		for _ = 1, 2 do
			worker:report("failed", worker.shards, "no database")
			pass_time(fleet, 700)
			worker:report("running", worker.shards)
		end
		local report = replay(fleet, "--since " .. since)
		find_unreplayed(report, "^jobs/0 failed on " .. worker.id:gsub("%p", "%%%0") .. ": no database %(and 3 more")
		assert.is_true(report.real.down_s >= 4 * 1.4)
		assert.equal(0, report.real.down_at_end)
		assert.equal(0, report.replayed.down_s)
		assert.is_false(report.agrees)
	end)

	Fleet.case("repeats a shard's release with an error, for the liveness rules", Fleet.jobs(4), function(fleet)
		fleet:add_worker(JOBS)
		fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		local since = mark_time(fleet)
		local last = fleet.last["jobs/0"]
		last.worker:release("jobs/0", "bad data")
		fleet:wait("the shard has moved", function() return fleet.last["jobs/0"] ~= last end)
		fleet.sh:ok("mkdir strict")
		fleet.sh:write("strict/liveness.lua", [[--!veena 2
			return require("shipped.liveness").with{ name = "give_up",
				decide_shard = function() return { pause_s = math.huge } end }]])
		local report = replay(fleet, "--since " .. since .. " strict")
		assert.same({ 0, 0, 1 }, { report.real.down_at_end, report.replayed.down_at_end, report.candidate.down_at_end })

		last = fleet.last["jobs/0"]
		last.worker:release("jobs/0", "bad data")
		fleet:wait("the shard has moved again", function() return fleet.last["jobs/0"] ~= last end)
		fleet.sh:write("strict/liveness.lua", [[--!veena 2
			return require("shipped.liveness").with{ name = "give_up",
				decide_shard = function(_, shard) return shard.failures[2] and { pause_s = math.huge } end }]])
		assert.equal(1, replay(fleet, "--since " .. since .. " strict").candidate.down_at_end)
	end)

	Fleet.case("follows the tenants of workers with a pattern, and counts no downtime for a stop", {}, function(fleet)
		local first = fleet:add_worker { "t.*" }
		local since = mark_time(fleet)
		for _, name in ipairs { "t.a", "t.b" } do
			fleet.node:post("/v1/topics", { name = name, partitions = 1, stateless = true }, 201)
		end
		fleet:wait("both run", function() return #first.shards == 2 end)
		local second = fleet:add_worker { "t.*" }
		fleet:wait("each has one", function() return #first.shards == 1 and #second.shards == 1 end)
		fleet.node:patch("/v1/topics/t.a", { stopped = true }, 200)
		pass_time(fleet, 2000)
		local report = replay(fleet, "--since " .. since)
		assert.same({ 0, 0 }, { report.real.down_at_end, report.replayed.down_at_end })
		assert.same({ 1, 1 }, { report.real.shard_moves, report.replayed.shard_moves })
		assert.same({}, report.not_replayed)
	end)

	Fleet.case("pauses a topic that grows, until its old shards have stopped", Fleet.jobs(2), function(fleet)
		local worker = fleet:add_worker(JOBS)
		fleet:wait("even", 2)
		local since = mark_time(fleet)
		worker.stubborn = true
		fleet.node:patch("/v1/topics/jobs", { partitions = 4 }, 200)
		pass_time(fleet, 2000)
		worker.stubborn = false
		fleet:wait("even", 4)
		pass_time(fleet, 2000)
		local report = replay(fleet, "--since " .. since)
		assert.is_true(report.real.down_s >= 4 * 2)
		assert.is_true(report.replayed.down_s >= 4 * 1.5)
		assert.same({ 0, 0 }, { report.real.down_at_end, report.replayed.down_at_end })
	end)

	Fleet.case("repeats a start that hangs, until it ends", Fleet.jobs(2), function(fleet)
		fleet.node:patch("/v1/settings", { move_stall_s = 2 }, 200)
		local old = fleet:add_worker(JOBS)
		fleet:wait("the old worker is ready", function() return old.ready and #old.shards == 2 end)
		local since = mark_time(fleet)
		local new = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("its start has stalled", function()
			return fleet.node:get("/v1/health", 200).json.partitions.offline == 1
		end)
		pass_time(fleet, 1000)
		local report = replay(fleet, "--since " .. since)
		assert.same({ 1, 1 }, { report.real.down_at_end, report.replayed.down_at_end })
		new:report("running")
		pass_time(fleet, 2000)
		report = replay(fleet, "--since " .. since)
		assert.same({ 0, 0 }, { report.real.down_at_end, report.replayed.down_at_end })
	end)

	Fleet.case("lists a restart, a slow start, and a topic without workers", Fleet.jobs(1), function(fleet)
		fleet.node:post("/v1/topics", { name = "idle", stateless = true, partitions = 2 }, 201)
		local worker = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("even", 1)
		worker:report("running", worker.shards)
		local since = mark_time(fleet)
		for _ = 1, 2 do -- The usual start is quick.
			worker:report("starting", worker.shards)
			worker:report("running", worker.shards)
		end
		worker:report("starting", worker.shards)
		pass_time(fleet, 3200)
		worker:report("running", worker.shards)
		local report = replay(fleet, "--since " .. since)
		find_unreplayed(report, "^jobs/0 restarted on")
		find_unreplayed(report, "^jobs/0 started slowly on .*: it took %d+ s")
		find_unreplayed(report, "^idle has no worker")
		assert.equal(0, report.real.down_at_end)
	end)

	Fleet.case("lets a shard take as long to start as it really did", Fleet.jobs(4), function(fleet)
		local first = fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		fleet.sh:ok("veena control pause rebalance test")
		local second = fleet:add_worker(JOBS, nil, REPORTING)
		local since = mark_time(fleet)
		first:kill()
		fleet:wait("it has every shard", function() return #second.shards == 4 end)
		pass_time(fleet, 3200)
		second:report("running", second.shards)
		pass_time(fleet, 2000)
		local report = replay(fleet, "--since " .. since)
		assert.is_true(report.real.offline_s >= 4 * 3.2)
		assert.near(report.real.offline_s, report.replayed.offline_s, report.real.offline_s / 4)
		assert.same({}, report.not_replayed)
	end)

	Fleet.case("under a short timeout does not take a broker between two heartbeats for silent", {
		timeouts = false, brokers = 3, topics = { { name = "t", partitions = 3, replicas = 3 } },
	}, function(fleet)
		fleet:wait("placed")
		pass_time(fleet, 2500)
		local since = mark_time(fleet)
		local report = replay(fleet, ("--since %s --set failover_after_s=2 --set member_heartbeat_ms=500"):format(since))
		assert.same({ 0, 0 }, { report.candidate.down_s, report.candidate.under_replicated_at_end })
	end)

	Fleet.case("that starts after a failover keeps the broker silent", {
		settings = { failover_after_s = 3, member_heartbeat_ms = 500, dead_after_s = 3600 }, brokers = 3,
		topics = { { name = "t", partitions = 3, replicas = 3 } },
	}, function(fleet)
		fleet:wait("placed")
		fleet.brokers.b1:silence()
		fleet:wait("b1 leads nothing", function()
			return not fleet.node:get("/v1/assignments?owner=b1", 200).json.assignments[1]
		end)
		local report = replay(fleet, ("--since %s --set failover_after_s=60"):format(mark_time(fleet)))
		for _, column in ipairs { "real", "replayed", "candidate" } do
			assert.equal(3, report[column].under_replicated_at_end)
		end
	end)

	Fleet.case("takes no worker in maintenance for a drained one", Fleet.jobs(4), function(fleet)
		local worker = fleet:add_worker(JOBS)
		fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		fleet.sh:ok("veena --yes members maintenance start " .. worker.id)
		fleet:wait("it has no shard", function() return not worker.shards[1] end)
		local since = mark_time(fleet)
		fleet.sh:ok("veena --yes members maintenance stop " .. worker.id)
		fleet:wait("even", 4)
		pass_time(fleet, 2000)
		local report = replay(fleet, "--since " .. since)
		assert.equal(0, report.replayed.draining_s)
		assert.is_true(report.replayed.shard_moves > 0)
	end)

	local jobs = Fleet.jobs(4)
	jobs.settings = { failover_after_s = 3, member_heartbeat_ms = 500 }
	Fleet.case("dates a time without a quorum, and counts it from the end of the leases", jobs, function(fleet)
		local worker = fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		local since = mark_time(fleet)
		worker:beat()
		worker:kill()
		fleet.node:kill()
		pass_time(fleet, 5000)
		fleet.node:start():wait_ready()
		local report = replay(fleet, "--since " .. since)
		local outage = find_unreplayed(report, "no quorum")
		assert.is_true(find_unreplayed(report, "leader elected").at_s >= outage.at_s + 5)
		assert.is_true(report.real.offline_s >= 4 * 2)
		assert.is_true(report.real.down_s <= 4 * report.duration_s)
	end)
end)

describe("the fixture of a lost broker", function()
	local description = { timeouts = false, brokers = 4, topics = { { name = "t", partitions = 8, replicas = 3 } } }

	Fleet.case("passes with the fix, and fails on a revert", description, function(fleet)
		local sh = fleet.sh
		fleet:wait("placed")
		local since = mark_time(fleet)
		fleet.brokers.b1:stop()
		pass_time(fleet, 1500)
		local function write_layout(fields) sh:write("p/layout.lua", LAYOUT:format(fields)) end
		local write_fixture = ("rm -f p/*_spec.lua && veena policy fixture --since %s p"):format(since)
		sh:ok("mkdir p && " .. write_fixture, "p has no policy")
		write_layout(NO_RULE)
		sh:ok("veena --yes policy set layout max_per_broker=50")
		sh:ok(write_fixture, "would pass this spec too")
		sh:ok("grep '^local params' p/*_spec.lua", "layout = { max_per_broker = 50 }")
		assert.matches("neither better nor worse", sh:ok(("veena simulate --since %s p"):format(since)))

		write_layout("forbids = function(_, _, m) return m.id == 'b1' end")
		local report = sh:ok(("veena simulate --since %s p"):format(since), "candidate's layout (copies: 6")
		assert.matches("better in [^;]*under%-replicated at the end; it is worse in no row", report)
		assert.not_matches("would pass", sh:ok(write_fixture))
		sh:ok("veena policy test p", "2 successes")
		write_layout(NO_RULE)
		sh:exits(1, "veena policy test p", "under_replicated_at_end is 6, and its limit is 0")
	end)
end)
