-- Real data nodes lose no acknowledged record under broker and server faults. `make chaos` repeats the faults in a
-- random order, each together with a server fault.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local records = require "cluster.records"
local registers = require "cluster.registers"

local SECONDS = tonumber(os.getenv("CHAOS_S")) or harness.scaled(0, 120)
local SEED = harness.SEED
local PARTITIONS = 4

local function start(c, id)
	datanodes.start(c, id, id:find("^n") ~= nil)
end

-- Progress comes first: until a restarted broker registers, the assignments still show it in sync.
local function wait_healthy(c, ids, list)
	records.wait_progress(c, ids, list)
	return c.fleet:wait("in sync", "orders", 3)
end

local function begin(c, ids)
	Fleet.build(c, { settings = { failover_after_s = 3 }, datanodes = ids,
		topics = { { name = "orders", partitions = PARTITIONS, replicas = 3, min_in_sync = 2 } } })
	return wait_healthy(c, ids, c.fleet:wait("in sync", "orders", 3))
end

local function finish(c, ids, list)
	records.wait_progress(c, ids, list)
	c:leader():post("/v1/control/failover/pause", { reason = "checking the logs" }, 200)
	for _, id in ipairs(ids) do datanodes.kill(c, id) end
	local count = records.check(c, ids)
	assert.is_true(count >= 2 * PARTITIONS)
	return count
end

-- Each fault hits the broker `id`, and calls `meanwhile` before that broker returns.
local faults = {}

function faults.lost_tail(c, _, list, id, meanwhile)
	datanodes.kill(c, id)
	records.truncate(c, id, list, math.random() / 2)
	meanwhile()
	start(c, id)
end

-- Only one replica of a partition is sure to keep its tail, and veena cannot know which.
function faults.power_cut(c, ids, list, id, meanwhile)
	for _, each in ipairs(ids) do datanodes.kill(c, each) end
	records.truncate(c, id, list, 0)
	records.truncate(c, ids[math.random(#ids)], list, math.random())
	meanwhile()
	for _, each in ipairs(ids) do start(c, each) end
end

function faults.pause(c, ids, list, id, meanwhile)
	datanodes.hold(c, id, function()
		meanwhile()
		records.wait_progress(c, ids, list)
	end)
end

function faults.shutdown(c, _, _, id, meanwhile)
	datanodes.restart(c, id, id:find("^n") ~= nil)
	meanwhile()
end

local function nothing() end

describe("one server", function()
	harness.case("shortens its heartbeat interval when a timeout is lowered", { nodes = 1, alone = true }, function(c)
		local node = c:leader()
		node:patch("/v1/settings", { member_heartbeat_ms = 60000, dead_after_s = 600, failover_after_s = 1 }, 200)
		local since = node:get("/v1/topics", 200).headers["x-veena-index"]
		harness.eventually(5000, "six heartbeats", function()
			return #node:get("/v1/log?since=" .. since, 200).json.entries >= 6
		end)
	end)

	harness.case("acknowledges without a follower that fetches but makes no progress", {
		nodes = 1, alone = true, flags = { "--own-partitions", "off" },
	}, function(c)
		local a = begin(c, { "b1", "b2", "b3" })[1]
		local follower = a.replicas[2].id
		datanodes.kill(c, follower)
		local stored = datanodes.lines(c, follower, "live", a)
		local path = ("%s/disks/%s/requests/%s-%s-%d.%s.fetch"):format(c.dir, a.owner_id, a.topic, a.topic_id,
			a.partition, follower)
		local fetch = ('{"epoch":%d,"ends":%d,"last":%s}'):format(a.leader_epoch, #stored,
			stored[#stored]:match("^%d+ %S+ %d+ (%d+)"))
		harness.eventually(15000, "an acknowledgement past the follower's log", function()
			assert(assert(io.open(path .. ".new", "wb")):write(fetch)):close()
			assert(os.rename(path .. ".new", path))
			local acknowledged = datanodes.lines(c, a.owner_id, "acknowledged", a)
			return tonumber(acknowledged[#acknowledged]:match("^%d+")) > #stored
		end)
	end)

	local BROKERS = { brokers = 3, broker = { features = { "log_ends" } }, timeouts = false }

	Fleet.case("keeps every log until `veena elect` chooses the best", BROKERS, function(fleet, c)
		local node = fleet.node
		local function elect(option)
			local argv = datanodes.command(c, os.getenv("VEENA") or "build/veena", "admin", "elect", "orders/0", option)
			argv.out = c.dir .. "/elect" .. option
			local code = harness.proc.wait(assert(harness.proc.spawn(argv)), 30000)
			assert.equal(0, code, harness.read(argv.out))
			return harness.read(argv.out)
		end
		node:post("/v1/topics", { name = "orders", partitions = 1, replicas = 3 }, 201)
		Fleet.build(c, BROKERS) -- All of them restart.
		local a = records.assignments(c)[1]
		for id, leo in pairs { b1 = 5, b2 = 7 } do
			fleet.brokers[id]:post("inventory", { partitions = {
				{ topic = a.topic, topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch, epoch = 1, leo = leo },
			} })
		end
		assert.matches("b2: epoch 1, log end 7 (would lead)", elect("--dry-run"), 1, true)
		assert.equal("leaderless", records.assignments(c)[1].state)
		local replicas = "/v1/topics/orders/partitions/0/replicas"
		for id in pairs(fleet.brokers) do
			assert.equal("not_in_sync", node:post(replicas, { topic_id = a.topic_id, remove = id }, 409).json.code)
		end
		elect("--yes")
		assert.equal("b2", records.assignments(c)[1].owner_id)
		node:post(replicas, { topic_id = a.topic_id, remove = "b3" }, 200)
	end)
end)

describe("acknowledged records", function()
	harness.case("survive lost tails, with brokers beside the servers", { auth = "secret-password", faults = true },
		function(c)
			local ids = { "n1", "n2", "n3", "b1" }
			local kinds = { "lost_tail", "power_cut", "pause", "shutdown" }
			local server_kinds = { "pause", "cut", "transfer", "kill", "kill_all" }
			local function server_fault()
				registers.nemeses[server_kinds[math.random(#server_kinds)]](c, c.nodes[math.random(3)], math.random(300, 4000))
			end
			io.stderr:write(("# CHAOS_SEED=%d\n"):format(SEED))
			local list, rounds = begin(c, ids), 0
			local deadline = harness.proc.now_ms() + SECONDS * 1000
			while rounds < 2 or harness.proc.now_ms() < deadline do
				rounds = rounds + 1
				local fault = faults[kinds[rounds] or kinds[math.random(#kinds)]]
				fault(c, ids, list, list[math.random(#list)].owner_id, rounds > 2 and server_fault or nothing)
				list = wait_healthy(c, ids, list)
			end
			io.stderr:write(("# faults=%d acknowledgements=%d\n"):format(rounds, finish(c, ids, list)))
		end)

	local name = "of 0.1.0 data nodes survive a controller failover and a lost tail #extended"
	if not release.has_first then return pending(name .. ": " .. release.missing) end
	harness.case(name, { flags = { "--own-partitions", "off", "--max-moves", "0" } }, function(c)
		local ids = { "b1", "b2", "b3" }
		release.use_first_datanode(c)
		local before = begin(c, ids)
		c:leader():patch("/v1/settings", { failover_after_s = 30 }, 200)

		-- Without a quorum their reports fail, so they register again. That must not count as a restart.
		local function log_has(id, pattern)
			harness.eventually(30000, id .. " logs " .. pattern, function()
				return harness.read(("%s/%s.datanode.log"):format(c.dir, id)):find(pattern)
			end)
		end
		-- One server stays up: this data node cannot resume its watch once every server has restarted.
		local leader, follower = c:leader(), c:follower()
		follower:kill()
		leader:kill()
		for _, id in ipairs(ids) do log_has(id, "reports: ") end
		follower:start()
		for _, id in ipairs(ids) do log_has(id, "reports: .*registered") end
		local list = wait_healthy(c, ids, before)
		for i, a in ipairs(list) do
			assert.same({ before[i].owner_id, before[i].leader_epoch }, { a.owner_id, a.leader_epoch })
		end

		faults.lost_tail(c, ids, list, list[1].owner_id, nothing)
		harness.eventually(15000, "the restarted broker is replaced", function()
			return records.assignments(c)[1].leader_epoch > list[1].leader_epoch
		end)
		assert.not_equal(list[1].owner_id, wait_healthy(c, ids, list)[1].owner_id)
		finish(c, ids, list)
	end)
end)
