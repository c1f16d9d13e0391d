-- A shard returns to the worker that it had to leave.

local Fleet = require "cluster.fleet"
local commands = require "cluster.worker_commands"
local harness = require "cluster.harness"

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password" }
local NAMES = { "w1", "w2", "w3" }

local function add(fleet, name) return fleet:add_worker({ "jobs" }, nil, { name = name }) end

-- The name of each shard's worker.
local function machines(node)
	local names = {}
	for i, route in ipairs(node:get("/v1/topics/jobs/routes", 200).json.routes) do
		names[i] = route.leader:match("^(.*)%-") or "-"
	end
	return table.concat(names, " ")
end

local function start(c, shards, settings)
	local fleet = Fleet.build(c, Fleet.jobs(shards))
	local node, sh = fleet.node, fleet.sh
	if settings then node:patch("/v1/settings", settings, 200) end
	local workers = {}
	for _, name in ipairs(NAMES) do workers[name] = add(fleet, name) end
	fleet:wait("even", shards)
	return node, fleet, workers, machines(node), sh
end

local function await_layout(node, fleet, wanted)
	fleet:wait("the shards are on " .. wanted, function()
		return machines(node) == wanted and node:get("/v1/summary", 200).json.moving == 0, machines(node)
	end)
	fleet:wait("the workers know their shards", function() return true end)
end

-- Breaks the machine of w3, and checks that the rebalance would send no shard back there.
local function assert_not_refilled(fleet, workers)
	fleet:wait("the broken machine is empty", function()
		for key in pairs(workers.w3.running) do workers.w3:release(key, "the disk is read-only") end
		return #workers.w1.shards + #workers.w2.shards == 12
	end)
	local plan = fleet.sh:ok("veena policy try rebalance --no-check")
	assert.is_nil(plan:match("jobs/%d[^\n]*" .. workers.w3.id:gsub("%-", "%%-")))
end

describe("shards", function()
	harness.case("return in a rolling reboot, with two starts each", CLUSTER, function(c)
		local node, fleet, workers, before = start(c, 12)
		local starts = fleet.starts
		for _, name in ipairs(NAMES) do
			fleet:retire(workers[name])
			workers[name] = add(fleet, name)
			await_layout(node, fleet, before)
		end
		assert.equal(2 * 12, fleet.starts - starts)
	end)

	harness.case("return to a machine that has a worker for each topic under one name #extended", CLUSTER, function(c)
		local node, fleet, workers, before = start(c, 12)
		node:post("/v1/topics", { name = "jobs-other", partitions = 1, stateless = true }, 201)
		fleet:retire(workers.w2)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		add(fleet, "w2")
		fleet:add_worker({ "jobs-other" }, nil, { name = "w2" })
		node:post("/v1/control/rebalance/resume", "{}")
		await_layout(node, fleet, before)
	end)

	harness.case("do not return if that evens out nothing", CLUSTER, function(c)
		local fleet = Fleet.build(c, Fleet.jobs(1))
		local first = add(fleet, "w1")
		fleet:wait("w1 runs the shard", function() return next(first.running) end)
		add(fleet, "w2")
		fleet:retire(first)
		add(fleet, "w1")
		await_layout(fleet.node, fleet, "w2")
		assert.is_nil(fleet.sh:ok("veena policy try rebalance --no-check"):match("jobs/0"))
		assert.equal("w2", machines(fleet.node))
	end)

	harness.case("start on their machines after all workers were stopped", CLUSTER, function(c)
		local node, fleet, workers, before = start(c, 12)
		fleet:retire(workers.w1, workers.w2, workers.w3)
		node:post("/v1/control/placement/pause", { reason = "test" }, 200)
		for i = #NAMES, 1, -1 do add(fleet, NAMES[i]) end
		local starts = fleet.starts
		node:post("/v1/control/placement/resume", "{}")
		await_layout(node, fleet, before)
		assert.equal(12, fleet.starts - starts)
	end)

	harness.case("return after a crash, and no other shard moves #extended", CLUSTER, function(c)
		local node, fleet, workers, before = start(c, 12, { failover_after_s = 5 })
		local others = { workers.w1.shards, workers.w3.shards }
		workers.w2:kill()
		local restarted = add(fleet, "w2")
		fleet:wait("the shards have returned", function() return #restarted.shards == 4 end)
		await_layout(node, fleet, before)
		assert.same(others, { workers.w1.shards, workers.w3.shards })
	end)

	harness.case("are even after an outage of all their commands #extended", commands.OPTIONS, function(c)
		local node = commands.set_up(c, 20, { partitions = 6 })
		local outage = c.log .. ".outage"
		local function running()
			for _, route in ipairs(node:get("/v1/topics/jobs/routes", 200).json.routes) do
				if not route.alive then return nil end
			end
			return node:get("/v1/summary", 200).json.moving == 0 and machines(node)
		end
		node:post("/v1/control/placement/pause", { reason = "test" }, 200)
		for _, name in ipairs(NAMES) do
			local w = commands.start(c, name, 'until [ -e "$0.outage" ]; do sleep 0.1; done; exit 1')
			commands.wait_for(w.out, "registered")
		end
		node:post("/v1/control/placement/resume", "{}")
		local before = harness.eventually(30000, "all shards run", running)

		commands.write(outage, "")
		local is_away, count = {}, 0
		harness.eventually(60000, "each shard has failed on another worker", function()
			local number = 0
			local routes = node:get("/v1/topics/jobs/routes", 200).json.routes
			for home in before:gmatch("%S+") do
				number = number + 1
				local route = routes[number]
				if route.fault == "failed" and not route.leader:find(home, 1, true) and not is_away[number] then
					is_away[number], count = true, count + 1
				end
			end
			return count == 6
		end)
		os.remove(outage)
		harness.eventually(120000, "each worker runs two shards", function()
			local now = running() or ""
			return select(2, now:gsub("w1", "")) == 2 and select(2, now:gsub("w2", "")) == 2, machines(node)
		end)
	end)

	harness.case("stay off a broken machine, although another shard fails everywhere", CLUSTER, function(c)
		local node, fleet, workers = start(c, 12)
		fleet:wait("all are ready", function() return workers.w1.ready and workers.w2.ready and workers.w3.ready end)
		local bad = next(workers.w1.running)
		local function fail_once(on)
			fleet:wait("the bad shard is on " .. on.id, function() return on.running[bad] end)
			on:release(bad, "bad data")
			on:beat()
		end
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		fail_once(workers.w1)
		fail_once(fleet:wait("another worker tries", function()
			return workers.w2.running[bad] and workers.w2 or workers.w3.running[bad] and workers.w3
		end))
		assert_not_refilled(fleet, workers)
	end)

	harness.case("stay off a machine that breaks after a shared outage #extended", CLUSTER, function(c)
		local node, fleet, workers = start(c, 12)
		fleet:wait("all are ready", function() return workers.w1.ready and workers.w2.ready and workers.w3.ready end)
		for _, worker in pairs(workers) do worker:report("failed", nil, "the database is down") end
		for _, worker in pairs(workers) do
			for key in pairs(worker.running) do worker:release(key, "the database is down") end
		end
		fleet:wait("even", 12)
		local ended_ms = harness.proc.now_ms()
		fleet:wait("the outage is 30 s ago", function() return harness.proc.now_ms() > ended_ms + 32000 end)
		fleet:wait("even", 12)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		assert_not_refilled(fleet, workers)
	end)

	harness.case("go to a namesake that runs beside a worker", CLUSTER, function(c)
		local _, fleet = start(c, 12)
		add(fleet, "w1")
		fleet:wait("even", 12)
	end)

	harness.case("remember the user, and stay where an operator moves them", CLUSTER, function(c)
		local node, fleet, workers, before, sh = start(c, 12)
		local function formers()
			local lua = [[return { plan = function(cluster)
				local count = 0
				for _, a in ipairs(cluster:assignments("jobs")) do count = count + (a.former_owner_id and 1 or 0) end
				return {}, cluster:members()[1].kind .. "s remembered: " .. count
			end }]]
			sh:write("count.lua", lua)
			return tonumber(sh:ok("veena policy try --no-check rebalance count.lua"):match("workers remembered: (%d+)"))
		end
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		fleet:retire(workers.w1)
		fleet:wait("even", 12)
		local credentials = fleet.worker_headers
		fleet.worker_headers = {}
		local stranger = add(fleet, "w1")
		assert.equal(0, formers())
		fleet:retire(stranger)
		fleet.worker_headers = credentials

		local returned = add(fleet, "w1")
		assert.equal(4, formers())
		node:post("/v1/control/rebalance/resume", "{}")
		await_layout(node, fleet, before)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		node:post(("/v1/topics/jobs/partitions/%d/move"):format(returned.shards[1].partition), { target = workers.w2.id })
		fleet:wait("the shard has moved", function() return #workers.w2.shards == 5 end)
		assert.equal(3, formers())
	end)
end)
