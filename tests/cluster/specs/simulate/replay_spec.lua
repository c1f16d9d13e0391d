-- `veena simulate --since` and `veena policy fixture --since`. No member times out here, so no case depends on timing.
-- replay_incidents_spec.lua compares the replays of timed incidents with real brokers.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local json = require "dkjson"

local ONE_SERVER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local ODD_TEXT = [=[a"b' ]] .. os.exit(3) --[[ \]=]

local function read_report(fleet, options)
	local line = ("veena --url 127.0.0.1:%d simulate --json %s >report.json"):format(fleet.node.http_port, options)
	fleet.sh:ok(line)
	return (assert(json.decode(harness.read(fleet.c.dir .. "/report.json"))))
end

local function list_events(history)
	local lines = {}
	for _, e in ipairs(history.events) do
		table.insert(lines, ("%s %s"):format(e.event, e.member or e.topic or e.name or e.kind or e.text))
	end
	return "\n" .. table.concat(lines, "\n") .. "\n"
end

local function list_data_files(fleet)
	return fleet.sh:ok(("cd %s && ls -d fsm.snapshot-* snapshots/* 2>/dev/null; true"):format(fleet.node.data))
end

describe("a replay", function()
	Fleet.case("has the outside events, lists the others, and becomes a spec without secrets", {
		servers = ONE_SERVER, timeouts = false, brokers = 4, paused = { "rebalance" },
		broker = function(i) return { tags = { rack = "r" .. i } } end,
		topics = { { name = "t", partitions = 8, replicas = 3 }, { name = "old", partitions = 3 } },
	}, function(fleet, c)
		local node, sh = fleet.node, fleet.sh
		fleet:wait("placed")
		node:patch("/v1/cluster/members/b2", { labels = { note = ODD_TEXT } }, 200)
		node:post("/v1/users", { username = "carol", password = "carols-password",
			grants = { { action = "observe" } } }, 201)
		node:delete("/v1/topics/old", 204)
		node:patch("/v1/topics/t", { min_in_sync = 2 }, 200)
		node:patch("/v1/settings", { max_moves = 3, max_copy_rate = 5000 }, 200)
		node:patch("/v1/policies/rebalance", { params = { replace_dead_after_s = 7200 } }, 200)
		sh:ok("veena --yes members cordon b3 && veena --yes members uncordon b3")
		fleet.brokers.b1:stop()
		fleet:wait("b1 leads nothing", function()
			return not node:get("/v1/assignments?owner=b1&consistency=strong", 200).json.assignments[1]
				and not node:get("/v1/assignments?state=leaderless&consistency=strong", 200).json.assignments[1]
		end)

		local events = list_events(node:get("/v1/replay", 200).json)
		for _, line in ipairs { "set dead_after_s", "pause rebalance", "join b4", "put_topic t", "label b2",
			"delete_topic old", "set max_moves", "push rebalance", "cordon b3", "uncordon b3", "stop b1" } do
			assert(events:find("\n" .. line .. "\n", 1, true), line .. " is not in" .. events)
		end
		assert.matches("set max_copy_rate", events)
		local report = read_report(fleet, "--since 12h --set max_moves=1")
		assert.is_true(report.is_shortened)
		assert.is_true(report.real.leader_changes > 0)
		assert.is_nil(report.real.bytes)
		assert.same({}, report.replayed.skipped)
		assert.same({}, report.replayed.dead_marks)
		assert.equal(0, report.replayed.copies)
		local text = sh:ok("veena simulate --since 12h --all", "reaches back only to 2")
		assert.matches("FIGURE +REAL +REPLAYED +CANDIDATE", text)
		assert.matches("Not replayed:.*create user carol", text)
		assert.not_matches("Do not choose timeouts", table.concat(report.assumptions))
		assert.matches("Assumed:\n  Do not choose timeouts by the rows",
			sh:ok("veena simulate --since 12h --set failover_after_s=20 --set dead_after_s=60"))

		local name = sh:ok("veena policy fixture --since 12h fixture 2>/dev/null"):match("%S+")
		local spec = harness.read(c.dir .. "/" .. name)
		for _, part in ipairs { 'event = "stop", member = "b1"', ("%q"):format(ODD_TEXT) } do
			assert(spec:find(part, 1, true), part .. " is not in " .. spec)
		end
		for _, secret in ipairs { "carol", "secret-password", fleet.brokers.b1.session:match(":(.*)") } do
			assert.is_nil(spec:find(secret, 1, true))
		end
		sh:ok("veena policy test fixture", "2 successes")
		sh:ok([[mkdir faulty && echo 'return { plan = function() error("unfinished") end }' >faulty/rebalance.lua]])
		sh:ok("veena policy fixture --since 12h faulty && ls faulty/incident_*_spec.lua", "policies fail in the replay")
		sh:ok("mkdir typo && echo 'return {' >typo/layout.lua && veena policy fixture --since 12h typo", "typo/incident_")

		node:get("/v1/replay", 403, harness.as("carol:carols-password"))
		sh:exits(1, "veena simulate --since 12h --until 11h", "the oldest time that this node can replay")
		sh:exits(2, "veena simulate --since 12", "expected a duration")
		sh:exits(2, "veena simulate --since 27-01-05T21:00Z", "expected a duration")
		sh:exits(2, "veena simulate --since 1h --fail b1", "has no --fail")
	end)

	Fleet.case("starts from a snapshot on a new Raft leader, and a backup replaces no snapshot", {
		servers = 3, timeouts = false, brokers = 3, topics = { { name = "t", partitions = 3, replicas = 3 } },
	}, function(fleet, c)
		fleet:wait("placed")
		for _, node in ipairs(c.nodes) do
			fleet:wait("the server has the topic", function() return node:get("/v1/topics/t?consistency=strong", 200) end)
			node:post("/v1/cluster/snapshot", "{}", 200)
		end
		local old_leader = fleet.node
		local since_ms = (os.time() + 1) * 1000
		fleet:wait("the period has begun", function() return os.time() * 1000 > since_ms end)
		old_leader:patch("/v1/cluster/members/b2", { labels = { note = "kept" } }, 200)
		old_leader:kill()
		fleet.node = c:leader()
		local snapshots = list_data_files(fleet)
		for i = 1, 3 do
			fleet.node:patch("/v1/settings", { max_moves = i }, 200)
			fleet.node:get("/v1/cluster/backup", 200)
		end
		local history = fleet.node:get("/v1/replay?since_ms=" .. since_ms, 200).json
		assert.equal(since_ms, history.start_ms)
		assert.equal(3, #history.view.assignments)
		assert.matches("\nlabel b2\n.*leader elected.*\nset max_moves\n", list_events(history))
		assert.equal(snapshots, list_data_files(fleet))
		local report = read_report(fleet, "--since " .. os.date("!%Y-%m-%dT%H:%M:%SZ", since_ms // 1000))
		assert.is_false(report.is_shortened)
		assert.same({}, report.replayed.skipped)
	end)

	Fleet.case("that starts during a maintenance knows that the broker offers to take partitions", {
		servers = 1, timeouts = false, brokers = 3,
	}, function(fleet)
		fleet.sh:ok("veena --yes members maintenance start b1")
		local since_s = os.time() + 1
		fleet:wait("the period has begun", function() return os.time() > since_s end)
		fleet.sh:ok("veena --yes members maintenance stop b1")
		local report = read_report(fleet, "--since " .. os.date("!%Y-%m-%dT%H:%M:%SZ", since_s))
		assert.same({}, report.replayed.skipped)
		local history = fleet.node:get("/v1/replay?since_ms=" .. since_s * 1000, 200).json
		assert.matches("^\ndeclare b1\nend_maintenance b1\n", list_events(history))
		assert.is_true(history.events[1].placeable)
	end)

	Fleet.case("is prepared for one request at a time beside the heartbeats, and leaves no file after a crash", {
		servers = { nodes = 1, alone = true, faults = true }, timeouts = false, brokers = 1,
	}, function(fleet)
		local node = fleet.node
		local function has_scratch_file() return list_data_files(fleet):find("fsm.snapshot-", 1, true) ~= nil end
		node:faults { strike = { at = "unlink fsm.snapshot-#", how = "h" } }
		fleet.sh:start("veena simulate --since 1h")
		fleet:wait("the server has a scratch file", has_scratch_file)
		assert.equal("overloaded", node:get("/v1/replay", 503).json.code)
		fleet.brokers.b1:post("heartbeat")
		node:kill()
		node:faults {}
		assert.is_true(has_scratch_file())
		node:start():wait_ready()
		fleet:wait("the file is gone", function() return not has_scratch_file() end)
	end)
end)
