-- Load reports, history and `veena simulate` against real servers, with authentication.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"

local VEENA = os.getenv("VEENA") or "build/veena"

local function options(nodes)
	return { nodes = nodes, alone = nodes == 1, auth = "a long password", flags = { "--own-partitions", "off" } }
end

local runs = 0

local function veena(c, want, ...)
	local argv = datanodes.command(c, VEENA, "admin", ...)
	runs = runs + 1
	argv.out = c.dir .. "/out" .. runs
	local code = harness.proc.wait(assert(harness.proc.spawn(argv)), 600000)
	assert.equal(want, code, harness.read(argv.out))
	return harness.read(argv.out)
end

-- Registers brokers b1, b2, ... in three racks, and returns a function that sends a report.
local function start_fleet(c, count, features)
	local brokers = Fleet.build(c, { timeouts = false, paused = { "rebalance" }, brokers = count,
		broker = function(i) return { tags = { rack = "r" .. i % 3 }, features = features } end }).brokers
	return function(id, body, want, as)
		return c.nodes[#c.nodes]:post("/v1/cluster/members/" .. id .. "/stats", body, want, brokers[as or id].headers).json
	end, brokers
end

local function create(c, topic)
	c:leader():post("/v1/topics", topic, 201)
	return c:leader():get("/v1/topics/" .. topic.name .. "/assignments", 200).json.assignments
end

local function sized(a, bytes)
	return { partitions = { { topic = a.topic, topic_id = a.topic_id, partition = a.partition,
		stats = { bytes = bytes } } } }
end

describe("load reports", function()
	harness.case("are asked for less often in a large cluster", options(1), function(c)
		local report = start_fleet(c, 3)
		c:leader():patch("/v1/settings", { max_partitions = 4000 }, 200)
		for i = 1, 5 do
			assert.is_nil(report("b1", { stats = { bytes = 1 } }, 200).min_interval_s)
			create(c, { name = "t" .. i, partitions = 4000 })
		end
		assert.equal(1, report("b1", { stats = { bytes = 1 } }, 200).min_interval_s)
	end)

	harness.case("come from owners, and history outlives the leader", options(3), function(c)
		local report, brokers = start_fleet(c, 3)
		local leader, follower = c:leader(), c:follower()
		local function first(topic)
			return follower:get("/v1/topics/" .. topic .. "/stats", 200).json.partitions[1]
		end
		local a = create(c, { name = "r", partitions = 1, replicas = 3 })[1]
		assert.same({ accepted = 1, ignored = 0 }, report(a.owner_id, sized(a, 7), 200))
		assert.same({ accepted = 0, ignored = 1 }, report(a.replicas[2].id, sized(a, 8), 200))
		assert.equal("partitions[0].stats", report(a.owner_id, sized(a, -1), 400).field)
		report("b1", { stats = { bytes = 2048, cpu = 0.5 } }, 200)
		assert.is_string(report("b1", { stats = { bytes = 1 } }, nil, "b2").code)
		assert.matches("b1 +2.0 KiB.*cpu=0.5", veena(c, 0, "stats"))
		follower:get("/v1/topics/none/stats", 404)
		leader:post("/v1/topics/r/partitions/0/leader",
			{ leader = a.replicas[2].id, topic_id = a.topic_id, expected_epoch = 1 }, 200)
		assert.equal(7, first("r").stats.bytes)

		local s = create(c, { name = "s" })[1]
		local to, path = s.owner_id == "b1" and "b2" or "b1", "/v1/topics/s/partitions/0/move"
		local id = leader:post(path, { target = to }, 202).json.move_id
		leader:post(path .. "/progress",
			{ move_id = id, topic_id = s.topic_id, phase = "copying", copied_bytes = 3, total_bytes = 9 }, 200,
			brokers[to].headers)
		assert.equal("3 7 0.5", follower:post("/v1/policies/rebalance/try", { source = [[return { plan = function(c)
			return {}, c:moves()[1].progress.copied_bytes .. " " .. c:assignment("r", 0).stats.bytes .. " " ..
				c:member("b1").stats.cpu end }]] }, 200).json.reason)
		leader:post(path .. "/complete", { move_id = id, topic_id = s.topic_id, expected_owner = s.owner_id, target = to },
			200, brokers[to].headers)
		assert.near(os.time(), first("s").moved_at, 60)
		assert.equal(1, report(to, sized(s, 9), 200).accepted)
		leader:delete("/v1/topics/s", 204)
		assert.equal(1, report(create(c, { name = "s" })[1].owner_id, sized(s, 9), 200).ignored)
		assert.same({ partition = 0 }, first("s"))

		leader:stop()
		follower = c:leader()
		assert.same({ partition = 0, preferred = a.owner_id }, first("r"))
		assert.near(os.time(), follower:get("/v1/cluster/stats", 200).json.members[1].status_since, 600)
	end)

	harness.case("are awaited by a new leader, also for a drain", options(1), function(c)
		local report, node = start_fleet(c, 2, { "load" }), c:leader()
		local function plan() return node:post("/v1/policies/rebalance/try", "{}", 200).json end
		create(c, { name = "s", partitions = 6 })
		c.fleet:add_broker("new")
		node:stop()
		node:start()
		c:leader()
		for _, id in ipairs { "b1", "b2" } do
			assert.matches("^waiting: " .. id .. " has not reported", plan().reason)
			report(id, { stats = { cpu = 1 } }, 200)
		end
		assert.equal(2, #plan().intents)
		report("b2", '{"stats": {}}', 200)
		node:post("/v1/cluster/members/b1/decommission", "{}")
		assert.same({}, plan().intents)
		report("b2", { stats = { cpu = 1 } }, 200)
		assert.equal(3, #plan().intents)
	end)
end)

describe("veena simulate", function()
	harness.case("previews changes and applies none", options(1), function(c)
		local report, node = start_fleet(c, 3), c:leader()
		for _, a in ipairs(create(c, { name = "s", partitions = 12 })) do
			report(a.owner_id, sized(a, 1024), 200)
		end
		local before = node:get("/v1/assignments", 200).json
		local text = veena(c, 0, "simulate", "--add", "1")
		assert.matches("new%-1 +r%d +up +%.+ 0 +#+%.+ 3\n", text)
		assert.matches("bytes to copy:? +3.0 KiB", text)
		assert.matches("offline:? +0 %-> 4 of 12", veena(c, 0, "simulate", "--fail", "rack=r2"))
		assert.matches('"moves":%[%]', veena(c, 0, "--json", "simulate"))
		assert.equal("4096\n", veena(c, 0, "-e", "print(simulate{ drain = 'b1' }.bytes)"))

		local window = "contrib/policies/window/rebalance.lua"
		assert.matches("outside the maintenance", veena(c, 0, "simulate", window, "--set", "days=-", "--add", "1"))
		assert.matches("hours must be", veena(c, 1, "simulate", window, "--set", "hours=25"))
		assert.matches("no member matches", veena(c, 1, "simulate", "--drain", "b9"))
		assert.matches("lose their quorum", veena(c, 1, "simulate", "--fail", node.id))
		assert.matches("must be 0 to 1000", veena(c, 2, "simulate", "--add", "-1"))
		veena(c, 0, "policy", "push", "--no-check", "rebalance", window)
		veena(c, 0, "policy", "set", "rebalance", "days=-")
		assert.matches("outside the maintenance", veena(c, 0, "simulate", "--add", "1"))
		assert.same(before, node:get("/v1/assignments", 200).json)
	end)

	harness.case("reads a cluster of several pages", options(1), function(c)
		local topics = harness.scaled(40, 1000)
		start_fleet(c, 30)
		for i = 1, topics do
			c:leader():post("/v1/topics", { name = ("t"):rep(150) .. i, partitions = 100, replicas = 3 }, 201)
		end
		c:leader():post("/v1/topics", { name = "child", parent = ("t"):rep(150) .. 1 }, 201)
		assert.not_equal("", c:leader():post("/v1/policies/rebalance/try", { page_token = "" }, 200).json.next_page_token)
		assert.equal(("%d\t0\n"):format(100 * topics + 100),
			veena(c, 0, "-e", "local s = require('veena.spec').score(cluster()) print(s.partitions, s.unplaced)"))
	end)
end)
