-- Where shards go after their workers have lost their leases.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local now_ms = harness.proc.now_ms

local JOBS = { "jobs" }
local SHORT_LEASES = {
	settings = { failover_after_s = 4 }, topics = { { name = "jobs", stateless = true, partitions = 24 } },
}
local TWO_TOPICS = { settings = SHORT_LEASES.settings,
	topics = { SHORT_LEASES.topics[1], { name = "large", stateless = true, partitions = 96 } } }
local WEIGHTS = { settings = { failover_after_s = 4, weight_tag = "size" }, topics = SHORT_LEASES.topics }
local LOGINS = Fleet.jobs(24)
LOGINS.settings = SHORT_LEASES.settings

local function add(fleet, number) return fleet:add_worker(JOBS, nil, { name = "w" .. number }) end

local function start_six(fleet)
	local workers = {}
	for i = 1, 6 do workers[i] = add(fleet, i) end
	fleet:wait("even", 24)
	return workers
end

local function count_shards(workers)
	local total = 0
	for _, worker in ipairs(workers) do total = total + #worker.shards end
	return total
end

local function add_sized(fleet, size) return fleet:add_worker(JOBS, { size = size }, { name = "w" .. size }) end

local function await_shares(fleet, small, large)
	fleet:wait("they have their shares", function() return #small.shards == 3 and #large.shards == 21 end)
end

-- Creates a second user, and returns a function like `add` for its workers.
local function add_other_user(fleet)
	local grant = { action = "work", patterns = JOBS }
	fleet.node:post("/v1/users", { username = "other", password = "pw", grants = { grant } }, 201)
	return function(number)
		return fleet:add_worker(JOBS, nil, { name = "w" .. number, login = harness.as("other:pw") })
	end
end

local function kill_all(fleet, workers)
	for _, worker in ipairs(workers) do worker:kill() end
	fleet:wait("all have expired", function()
		for _, worker in ipairs(workers) do
			if fleet.node:get("/v1/cluster/members/" .. worker.id).status ~= 404 then return false end
		end
		return true
	end)
end

describe("after an outage", function()
	Fleet.case("the first worker to return gets at most twice its share", SHORT_LEASES, function(fleet)
		kill_all(fleet, start_six(fleet))
		local back = { add(fleet, 1) }
		fleet:wait("it has shards", function() return back[1].shards[1] end)
		assert.equal(8, #back[1].shards)
		for i = 2, 6 do back[i] = add(fleet, i) end
		fleet:wait("every shard runs", function()
			for _, worker in ipairs(back) do assert.is_true(#worker.shards <= 8) end
			return count_shards(back) == 24
		end)
	end)

	Fleet.case("so does the first of several workers on one host", SHORT_LEASES, function(fleet)
		local workers = {}
		for i = 1, 6 do workers[i] = add(fleet, 1) end
		fleet:wait("even", 24)
		kill_all(fleet, workers)
		local first = add(fleet, 1)
		fleet:wait("it has shards", function() return first.shards[1] end)
		local second = add(fleet, 1)
		fleet:wait("the second has shards", function() return second.shards[1] end)
		assert.same({ 8, 8 }, { #first.shards, #second.shards })
	end)

	Fleet.case("so does the first worker after a crash loop of all", SHORT_LEASES, function(fleet)
		local workers = start_six(fleet)
		for _ = 1, 3 do
			for i = 1, 6 do
				workers[i]:kill()
				workers[i] = add(fleet, i)
			end
		end
		kill_all(fleet, workers)
		local first = add(fleet, 1)
		fleet:wait("it has shards", function() return first.shards[1] end)
		assert.equal(8, #first.shards)
	end)

	Fleet.case("so does the first worker of each service, if the hosts run two", TWO_TOPICS, function(fleet)
		local workers = {}
		for i = 1, 6 do
			workers[i] = add(fleet, i)
			workers[6 + i] = fleet:add_worker({ "large" }, nil, { name = "w" .. i })
		end
		fleet:wait("every shard runs", function() return count_shards(workers) == 120 end)
		kill_all(fleet, workers)
		local small, large = add(fleet, 1), fleet:add_worker({ "large" }, nil, { name = "w1" })
		fleet:wait("both have shards", function() return small.shards[1] and large.shards[1] end)
		assert.same({ 8, 32 }, { #small.shards, #large.shards })
	end)

	Fleet.case("no shard waits for two workers on one host that keep crashing #extended", SHORT_LEASES, function(fleet)
		local good, bad, turn, next_ms = add(fleet, 1), { add(fleet, 2), add(fleet, 2) }, 0, 0
		local function keep_crashing()
			if now_ms() >= next_ms then
				turn, next_ms = turn + 1, now_ms() + 1000
				bad[turn % 2 + 1]:kill()
				bad[turn % 2 + 1] = add(fleet, 2)
			end
		end
		fleet:wait("the loop has gone on for a while", function()
			keep_crashing()
			return turn > 12
		end)
		fleet:wait("the good worker runs every shard", function()
			keep_crashing()
			return #good.shards == 24
		end)
	end)

	Fleet.case("workers in a crash loop take no excess", SHORT_LEASES, function(fleet)
		local kept, lost, bad = add(fleet, 1), add(fleet, 2), {}
		fleet:wait("even", 24)
		fleet.sh:ok("veena control pause rebalance test")
		for _ = 1, 2 do kill_all(fleet, { add(fleet, 3), add(fleet, 4) }) end
		for i = 1, 2 do bad[i] = add(fleet, 2 + i) end
		lost:kill()
		fleet:wait("every shard runs", function() return #kept.shards + count_shards(bad) == 24 end)
		assert.equal(24, #kept.shards)
	end)

	Fleet.case("workers keep their share although another user's namesakes are in a crash loop", LOGINS, function(fleet)
		local add_other = add_other_user(fleet)
		local kept, lost = add(fleet, 1), add(fleet, 2)
		fleet:wait("even", 24)
		fleet.sh:ok("veena control pause rebalance test")
		kill_all(fleet, { add_other(3), add_other(4) })
		kill_all(fleet, { add_other(3), add_other(4), add(fleet, 3), add(fleet, 4) })
		local delayed = { add(fleet, 3), add(fleet, 4) }
		lost:kill()
		fleet:wait("every shard runs", function() return #kept.shards + count_shards(delayed) == 24 end)
		assert.is_true(#kept.shards <= 16)
	end)

	Fleet.case("a worker is still awaited when another user's namesake arrives", LOGINS, function(fleet)
		local add_other = add_other_user(fleet)
		kill_all(fleet, start_six(fleet))
		local namesake = add_other(1)
		fleet:wait("it has shards", function() return namesake.shards[1] end)
		assert.equal(6, #namesake.shards) -- All six are awaited, so its share is a seventh.
	end)

	Fleet.case("a worker has a share only of the topics that it serves", TWO_TOPICS, function(fleet)
		local both, other, workers = fleet:add_worker{ "jobs", "large" }, fleet:add_worker{ "large" }, {}
		for i = 1, 5 do workers[i] = add(fleet, i) end
		fleet:wait("the five run all jobs", function() return count_shards(workers) == 24 end)
		for _, worker in ipairs(workers) do worker:kill() end
		local first = add(fleet, 1)
		fleet:wait("every shard runs", function() return count_shards{ both, other, first } == 120 end)
		assert.is_true(#first.shards <= 8)
	end)

	Fleet.case("a small worker that returns first gets at most twice its own share", WEIGHTS, function(fleet)
		local small, large = add_sized(fleet, "1"), add_sized(fleet, "7")
		await_shares(fleet, small, large)
		kill_all(fleet, { small, large })
		small = add_sized(fleet, "1")
		fleet:wait("it has shards", function() return small.shards[1] end)
		assert.equal(6, #small.shards)
	end)

	Fleet.case("a small worker under a new name gets at most twice its own share", WEIGHTS, function(fleet)
		local small, large = add_sized(fleet, "1"), add_sized(fleet, "7")
		await_shares(fleet, small, large)
		kill_all(fleet, { small, large })
		local new = fleet:add_worker(JOBS, { size = "1" }, { name = "new" })
		fleet:wait("it has shards", function() return new.shards[1] end)
		assert.equal(5, #new.shards) -- Both old names are awaited, so its share is a ninth.
	end)

	Fleet.case("a small worker that stayed up gets at most twice its own share at first", WEIGHTS, function(fleet)
		local small, medium, large = add_sized(fleet, "1"), add_sized(fleet, "3"), add_sized(fleet, "4")
		fleet:wait("they have their shares", function() return #medium.shards == 9 and #large.shards == 12 end)
		medium:kill()
		large:kill()
		fleet:wait("it gets more", function() return #small.shards > 3 end)
		assert.equal(6, #small.shards)
		fleet:wait("even", 24, { small })
	end)

	Fleet.case("a large worker that stayed up is not at its limit yet", WEIGHTS, function(fleet)
		local large, small = add_sized(fleet, "9"), {}
		for i = 1, 3 do small[i] = fleet:add_worker(JOBS, { size = "1" }, { name = "small" .. i }) end
		fleet:wait("they have their shares", function() return #large.shards == 18 and count_shards(small) == 6 end)
		small[1]:kill()
		small[2]:kill()
		fleet:wait("every shard runs", function() return count_shards{ large, small[3] } == 24 end)
		assert.is_true(#small[3].shards <= 4)
	end)

	Fleet.case("a small survivor that was restarted lately takes over all shards at once", WEIGHTS, function(fleet)
		local small, large = add_sized(fleet, "1"), add_sized(fleet, "7")
		await_shares(fleet, small, large)
		fleet:retire(small)
		small = add_sized(fleet, "1")
		await_shares(fleet, small, large)
		large:kill()
		fleet:wait("it gets more", function() return #small.shards > 3 end)
		assert.equal(24, #small.shards)
	end)

	Fleet.case("the survivor of a lasting loss gets every shard", SHORT_LEASES, function(fleet)
		local workers = start_six(fleet)
		for i = 2, 6 do workers[i]:kill() end
		fleet:wait("even", 24, { workers[1] })
	end)

	Fleet.case("a clean restart of that survivor does not renew the wait", SHORT_LEASES, function(fleet)
		local workers = start_six(fleet)
		local survivor = workers[1]
		for i = 2, 6 do workers[i]:kill() end
		fleet:wait("even", 24, { survivor })
		for _ = 1, 2 do
			survivor:kill()
			survivor:request("delete", "", nil, 204)
			survivor = add(fleet, 1)
			fleet:wait("it has shards", function() return survivor.shards[1] end)
			assert.equal(24, #survivor.shards)
		end
	end)

	Fleet.case("a later one does not wait for the workers that were lost in it #extended", SHORT_LEASES, function(fleet)
		local workers = start_six(fleet)
		for i = 3, 6 do workers[i]:kill() end
		fleet:wait("even", 24, { workers[1], workers[2] })
		local later_ms = now_ms() + 10000
		fleet:wait("the outage is past", function() return now_ms() > later_ms end)
		kill_all(fleet, { workers[1], workers[2] })
		local new = add(fleet, 7)
		fleet:wait("it has shards", function() return new.shards[1] end)
		assert.equal(16, #new.shards) -- It shares them with the two, and not with all six.
	end)

	Fleet.case("`veena why` names the wait of the remaining shards", SHORT_LEASES, function(fleet)
		kill_all(fleet, start_six(fleet))
		local first = add(fleet, 1)
		fleet:wait("it has shards", function() return first.shards[1] end)
		local waiting = 0
		while first.running["jobs/" .. waiting] do waiting = waiting + 1 end
		local function why() return fleet.sh:ok("veena why jobs/" .. waiting) end
		fleet:wait("the wait is named", function() return why():find("return%s+from%s+an%s+outage"), why() end)
		fleet:wait("even", 24, { first })
		assert.not_matches("outage", why())
	end)

	Fleet.case("a shard names the worker that failed, until it moves again", SHORT_LEASES, function(fleet)
		local lost, kept = add(fleet, 1), add(fleet, 2)
		fleet:wait("even", 24)
		local moved, stayed = lost.shards[1].partition, kept.shards[1].partition
		local function cause(partition)
			return fleet.node:get("/v1/why/topics/jobs/partitions/" .. partition, 200).json.partitions[1].last_change.message
		end
		lost:kill()
		fleet:wait("even", 24, { kept })
		fleet.sh:ok("veena why jobs/" .. moved, "moved because its worker " .. lost.id .. " failed")
		assert.not_matches("failed", cause(stayed))

		kept:kill()
		kept:request("delete", "", nil, 204)
		fleet:wait("even", 24, { add(fleet, 3) })
		assert.not_matches("failed", cause(moved))
	end)
end)
