-- Adding shards: the pause, what reports it, and the option without it.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local stream = require "cluster.stream"
local workers = require "cluster.worker_commands"

local JOBS = { "jobs" }

local function routes(node) return node:get("/v1/topics/jobs/routes", 200).json.routes end
local function health(node) return node:get("/v1/health", 200).json end

local function why(node, partition)
	return node:get("/v1/why/topics/jobs/partitions/" .. partition, 200).json.partitions[1]
end

local function find_reason(node, code)
	for _, reason in ipairs(health(node).reasons) do
		if reason.code == code then return reason end
	end
end

-- Two workers run two shards each. The second one does not stop its shards when it is asked to.
local function start_quick_and_slow(fleet)
	local options = { reports_states = true, addr = "127.0.0.1:8000" }
	local quick = fleet:add_worker(JOBS, nil, options)
	local slow = fleet:add_worker(JOBS, nil, options)
	fleet:wait("four shards run", function()
		quick:report("running")
		slow:report("running")
		return #quick.shards == 2 and #slow.shards == 2
	end)
	slow:report("running")
	slow.stubborn = true
	return quick, slow
end

local function grow(fleet, count)
	fleet.node:patch("/v1/topics/jobs", { partitions = count }, 200)
	fleet:wait("placed")
end

local function highest_token(node)
	local highest = 0
	for _, route in ipairs(routes(node)) do highest = math.max(highest, route.token) end
	return highest
end

local function assert_paused(fleet, quick, slow)
	quick:beat()
	slow:beat()
	assert.same({}, quick.shards)
	assert.equal(2, #slow.shards)
	for _, shard in ipairs(slow.shards) do assert.same({ true, 4 }, { shard.release, shard.count }) end
	for _, route in ipairs(routes(fleet.node)) do assert.same({ false, "" }, { route.alive, route.addr }) end
	assert.same({}, fleet.node:get("/v1/topics/jobs/targets", 200).json)
end

local function assert_resumed(fleet, count, old_token)
	fleet:wait("all shards are listed", function()
		local listed = 0
		for _, worker in ipairs(fleet.workers) do listed = listed + #worker.shards end
		return listed == count
	end)
	for _, worker in ipairs(fleet.workers) do
		for _, shard in ipairs(worker.shards) do
			assert.equal(count, shard.count)
			assert.is_true(shard.token > old_token)
		end
	end
end

describe("adding shards", function()
	Fleet.case("pauses the topic until its old shards have stopped, and moves none", Fleet.jobs(4), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local quick, slow = start_quick_and_slow(fleet)
		local before, old_token = routes(node), highest_token(node)
		sh:ok("veena topics alter jobs --partitions 6 --dry-run 2>&1", "all shards of the topic pause")
		assert.same(before, routes(node))

		sh:ok("veena topics alter jobs --partitions 6 2>&1", "all shards of the topic pause")
		fleet:wait("placed")
		assert_paused(fleet, quick, slow)
		local awaited = ("jobs/%d to stop on %s"):format(slow.shards[1].partition, slow.id)
		assert.equal("topic_growing", why(node, 5).code)
		assert.is_truthy(why(node, 5).reason:find(awaited, 1, true))
		sh:ok("veena why jobs", slow.id)
		assert.equal("healthy", health(node).status)
		assert.matches("jobs has grown", find_reason(node, "shards_starting").message)
		local metrics = node:get("/metrics", 200).body
		assert.matches('veena_shards{state="running"} 0', metrics, 1, true)
		assert.matches('veena_shards{state="paused"} 6', metrics, 1, true)
		sh:exits(1, "veena health --wait --timeout 1s 2>&1", "jobs has grown")

		local watch = assert(stream.open(node, "", "/v1/topics/jobs/routes/watch", fleet.worker_headers))
		watch:wait(20000, "the paused routes arrive", function(line) return line.record end)
		slow.stubborn = false
		assert_resumed(fleet, 6, old_token)
		assert.equal("healthy", health(node).status)
		for i, route in ipairs(before) do assert.equal(route.leader, routes(node)[i].leader) end
		watch:wait(20000, "every route has an address again", function(line)
			for _, route in ipairs(line.record and line.record.routes or {}) do
				if route.addr == "" then return false end
			end
			return line.record
		end)
		quick:report("running")
		slow:report("running")
		for _, route in ipairs(routes(node)) do assert.is_true(route.alive) end
	end)

	Fleet.case("is a failure only after move_stall_s, and then of the awaited worker", Fleet.jobs(4), function(fleet)
		local node = fleet.node
		local quick, slow = start_quick_and_slow(fleet)
		local old_token = highest_token(node)
		node:patch("/v1/settings", { move_stall_s = 1 }, 200)
		grow(fleet, 6)
		fleet:wait("health reports it", function() return find_reason(node, "handover_stuck") end)
		fleet.sh:exits(1, "veena health", "has not been released by " .. slow.id)
		assert.equal("handover_stuck", why(node, 5).code)
		assert.equal("offline", why(node, 5).condition.state)
		fleet:wait("it pages", function()
			return node:get("/metrics", 200).body:find('veena_partitions_unhealthy{health="offline"} 6')
		end)
		assert.equal("critical", health(node).status)
		assert.is_truthy(why(node, 5).next:find("stop " .. slow.id, 1, true))
		assert.is_nil(find_reason(node, "shard_failed"))
		assert_paused(fleet, quick, slow)

		slow:kill()
		slow:request("delete", "", nil, 204)
		assert_resumed(fleet, 6, old_token)
		assert.is_nil(find_reason(node, "handover_stuck"))
		assert.matches('veena_partitions_unhealthy{health="offline"} 0', node:get("/metrics", 200).body)
	end)

	Fleet.case("keeps the pause through a second growth and an election, until a lease ends", {
		servers = 3, settings = { failover_after_s = 8 }, topics = { { name = "jobs", stateless = true, partitions = 4 } },
	}, function(fleet, c)
		local quick, slow = start_quick_and_slow(fleet)
		local old_token = highest_token(fleet.node)
		grow(fleet, 6)
		grow(fleet, 8)
		fleet.node:kill()
		fleet.node = c:leader()
		assert_paused(fleet, quick, slow)

		slow:kill()
		assert_resumed(fleet, 8, old_token)
	end)

	Fleet.case("keeps the shards running with --without-pause", Fleet.jobs(4), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local _, slow = start_quick_and_slow(fleet)
		local first = slow.shards[1]
		local refusal = node:patch("/v1/topics/jobs", { without_pause = true, labels = { a = "b" } }, 400)
		assert.equal("without_pause", refusal.json.field)
		sh:ok("veena topics alter jobs --partitions 6 --without-pause 2>&1", "a key can have two owners")
		fleet:wait("even", 6)
		local now = slow.shards[1]
		assert.same({ first.token, 6, false }, { now.token, now.count, now.release })
		assert.is_true(routes(node)[first.partition + 1].alive)
		sh:ok("veena topics alter jobs --partitions 6 --without-pause 2>&1", "already has 6 partitions")
	end)

	harness.case("starts no command with the new count before the slowest has ended", workers.OPTIONS, function(c)
		local node = workers.set_up(c, 20, { partitions = 2 })
		local script = [[trap 'sleep $SHARD_NUMBER; echo "end $SHARD_COUNT" >>"$0"; exit' TERM
			echo "start $SHARD_COUNT" >>"$0"; sleep 600 & wait]]
		workers.start(c, "a", script)
		workers.wait_for(c.log, "^start 2\nstart 2\n$")
		node:patch("/v1/topics/jobs", { partitions = 3 }, 200)
		workers.wait_for(c.log, "start 3.*start 3.*start 3\n")
		assert.equal("start 2\nstart 2\nend 2\nend 2\nstart 3\nstart 3\nstart 3\n", harness.read(c.log))
		shell(c):ok("VEENA_USER=admin VEENA_PASSWORD=secret-of-admin veena health --wait")
	end)
end)
