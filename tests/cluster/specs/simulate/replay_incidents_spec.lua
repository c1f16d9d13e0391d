-- Five incidents with real brokers and workers must replay as they happened. Two are then repeated under a candidate,
-- and must go as predicted. They depend on timing, so only `make faults` runs them.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local json = require "dkjson"
local proc = harness.proc

local SETTINGS = { failover_after_s = 4, dead_after_s = 10, member_heartbeat_ms = 500 }
local REST_MS = 3000

local function pass_time(fleet, ms)
	local end_ms = proc.now_ms() + ms
	fleet:wait("time has passed", function() return proc.now_ms() >= end_ms end)
end

local function status_of(fleet, id)
	return fleet.node:get("/v1/cluster/members/" .. id, 200).json.status
end

local function come_to_rest(fleet)
	fleet:wait("in sync", "t", 3)
	fleet:wait("at rest")
	pass_time(fleet, REST_MS)
	fleet:wait("at rest")
end

-- A replayed broker catches up on all its partitions at once. A real one may do so in several reports, and a plan
-- between two of them passes leaderships through other brokers, which can take half as many changes again.
local function pause_rebalance(fleet)
	fleet.sh:ok("veena --yes control pause rebalance catching-up")
end

local function resume_once_in_sync(fleet)
	fleet:wait("in sync", "t", 3)
	fleet.sh:ok("veena --yes control resume rebalance")
end

-- Returns the time at which a period can start, between two seconds in which nothing happens.
local function mark_time(fleet)
	pass_time(fleet, 1100)
	local time = os.date("!%Y-%m-%dT%H:%M:%SZ")
	pass_time(fleet, 1100)
	return time
end

local function replay(fleet, since, options)
	local line = ("veena simulate --json --since %s %s"):format(since, options or "")
	local report = assert(json.decode((fleet.sh:ok(line))))
	for _, column in ipairs { "real", "replayed", "candidate" } do
		local f = report[column]
		print(("# %-9s dead marks %d, leader changes %d, copies %d, shard moves %d, offline %.0f s, below %.0f s")
			:format(column, #f.dead_marks, f.leader_changes, f.copies, f.shard_moves, f.offline_s, f.below_min_in_sync_s))
	end
	return report
end

local function list_dead(figures)
	local ids = {}
	for i, mark in ipairs(figures.dead_marks) do ids[i] = mark.member end
	table.sort(ids)
	return ids
end

local function assert_close(real, predicted)
	assert.same(list_dead(real), list_dead(predicted))
	for _, name in ipairs { "copies", "leader_changes", "shard_moves" } do
		assert(math.abs(real[name] - predicted[name]) <= math.max(3, real[name] / 4),
			("%s: %d real, %d predicted"):format(name, real[name], predicted[name]))
	end
end

local function assert_replayed(report, dead)
	assert.same(dead, list_dead(report.real))
	assert_close(report.real, report.replayed)
	assert.is_true(report.agrees)
end

-- Six data nodes in three racks. b1 and b4 are in the rack r1.
local function case(name, partitions, test, settings)
	Fleet.case(name, { settings = settings or SETTINGS, datanodes = 6 }, function(fleet, c)
		-- A busy machine makes brokers slow, which is another incident, and one that a replay cannot show.
		fleet.node:patch("/v1/policies/liveness", { params = { set_aside_slow = false } }, 200)
		for i = 1, 6 do fleet.sh:ok(("veena members label b%d rack=r%d"):format(i, (i - 1) % 3 + 1)) end
		fleet.node:post("/v1/topics", { name = "t", partitions = partitions, replicas = 3, min_in_sync = 2 }, 201)
		come_to_rest(fleet)
		test(fleet, c)
	end)
end

describe("a replay of", function()
	case("a rack's reboot, which is then repeated with more patience", 48, function(fleet, c)
		local function reboot()
			local since = mark_time(fleet)
			datanodes.kill(c, "b1")
			datanodes.kill(c, "b4")
			pass_time(fleet, 15000)
			pause_rebalance(fleet)
			datanodes.start(c, "b1")
			datanodes.start(c, "b4")
			resume_once_in_sync(fleet)
			come_to_rest(fleet)
			return since
		end
		local report = replay(fleet, reboot(), "--set dead_after_s=60")
		assert_replayed(report, { "b1", "b4" })
		assert.same({}, list_dead(report.candidate))
		fleet.node:patch("/v1/settings", { dead_after_s = 60 }, 200)
		assert_close(replay(fleet, reboot()).real, report.candidate)
	end)

	case("a flapping broker", 24, function(fleet, c)
		local since = mark_time(fleet)
		for _ = 1, 3 do
			datanodes.hold(c, "b2", function() pass_time(fleet, 6000) end)
			pass_time(fleet, 5000)
		end
		come_to_rest(fleet)
		pass_time(fleet, REST_MS) -- The end of the broker's delay may have been the last change.
		local report = replay(fleet, since)
		assert_replayed(report, {})
		assert.is_true(report.real.leader_changes >= 4)
	end)

	case("a pause that is shorter than the default failover_after_s", 36, function(fleet, c)
		local since = mark_time(fleet)
		local during
		datanodes.hold(c, "b2", function()
			fleet:wait("b2 leads nothing", function()
				return not fleet.node:get("/v1/assignments?owner=b2", 200).json.assignments[1]
			end)
			during = mark_time(fleet)
			pause_rebalance(fleet)
		end)
		resume_once_in_sync(fleet)
		pass_time(fleet, 15000) -- b2 is delayed.
		come_to_rest(fleet)
		for _, start in ipairs { since, during } do
			local report = replay(fleet, start)
			assert_replayed(report, {})
			assert.is_true(report.real.leader_changes >= 6)
		end
	end, { failover_after_s = 10 })

	case("a reclaimed spot instance, which is then repeated with a rebuild", 48, function(fleet, c)
		local function reclaim(is_rebuilt)
			local since = mark_time(fleet)
			datanodes.kill(c, "b3")
			fleet:wait("b3 is dead", function() return status_of(fleet, "b3") == "dead" end)
			pass_time(fleet, 40000)
			if is_rebuilt then come_to_rest(fleet) end
			return since
		end
		local report = replay(fleet, reclaim(false), "--set replace_dead_after_s=2")
		assert_replayed(report, { "b3" })
		assert.equal(0, report.real.copies)
		assert.equal(24, report.candidate.copies)
		datanodes.start(c, "b3")
		come_to_rest(fleet)
		fleet.sh:ok("veena --yes policy set rebalance replace_dead_after_s=2")
		local repeated = replay(fleet, reclaim(true))
		assert_replayed(repeated, { "b3" })
		assert_close(repeated.real, report.candidate)
	end)

	case("a failure during a drain", 24, function(fleet, c)
		fleet.node:patch("/v1/settings", { max_moves = 2 }, 200)
		local since = mark_time(fleet)
		fleet.node:post("/v1/cluster/members/b1/decommission", "{}")
		pass_time(fleet, 1000)
		datanodes.kill(c, "b5")
		fleet:wait("b5 is dead", function() return status_of(fleet, "b5") == "dead" end)
		datanodes.start(c, "b5")
		fleet:wait("b1 is empty", function()
			return not fleet.node:get("/v1/assignments?member=b1", 200).json.assignments[1]
		end)
		come_to_rest(fleet)
		pass_time(fleet, 15000) -- A replayed copy takes a whole second.
		local report = replay(fleet, since)
		assert_replayed(report, { "b5" })
		assert.is_true(report.real.copies >= 12)
	end)

	local jobs = Fleet.jobs(24)
	jobs.settings = SETTINGS
	jobs.workers = 3
	Fleet.case("a crashed worker", jobs, function(fleet)
		fleet:wait("even", 24)
		local since = mark_time(fleet)
		local victim = fleet.workers[1]
		victim:kill()
		fleet:wait("even", 24)
		fleet:add_worker { "jobs" }
		fleet:wait("even", 24)
		pass_time(fleet, 15000)
		local report = replay(fleet, since)
		assert_replayed(report, { victim.id })
		assert.is_true(report.real.shard_moves >= 16)
	end)
end)
