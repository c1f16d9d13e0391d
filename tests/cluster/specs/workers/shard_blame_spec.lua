-- The verdicts on failures of shards on real servers: what health and `why` show, and how an operator ends a pause.

local Fleet = require "cluster.fleet"
local commands = require "cluster.worker_commands"
local harness = require "cluster.harness"
local proc = harness.proc

local JOBS = { "jobs" }

---@type fun(node: table, code: string): table?
local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

---@type fun(fleet: table, shards: integer): table[]
local function add_three_workers(fleet, shards)
	local workers = { fleet:add_worker(JOBS), fleet:add_worker(JOBS), fleet:add_worker(JOBS) }
	fleet:wait("even", shards)
	fleet:wait("all are ready", function() return workers[1].ready and workers[2].ready and workers[3].ready end)
	return workers
end

---Fails the shard on its worker, and waits until it has the next.
---@type fun(fleet: table, key: string)
local function fail_over(fleet, key)
	local last = fleet.last[key]
	last.worker:release(key, "bad data")
	fleet:wait("the shard is tried again", function() return fleet.last[key] ~= last end)
end

---@type fun(node: table, body: string)
local function push_rule(node, body)
	local source = '--!veena 2\nreturn require("shipped.liveness").with{ name = "mine", decide_shard = function() %s end }'
	node:put("/v1/policies/liveness", { source = source:format(body) }, 200)
end

describe("a shard that fails", function()
	harness.case("stays given up through an election, until an operator retries it",
		{ nodes = 3, auth = commands.OPTIONS.auth }, function(c)
		local leader, description = c:leader(), Fleet.jobs(6)
		description.node = c:follower()
		local fleet = Fleet.build(c, description)
		local node, sh = fleet.node, fleet.sh
		local veena = "veena --url http://127.0.0.1:" .. node.http_port
		local workers = add_three_workers(fleet, 6)
		push_rule(node, 'return { blame = "shard", pause_s = math.huge, reason = "no more" }')
		local starts = fleet.starts
		fleet.last["jobs/2"].worker:release("jobs/2", "bad data")
		local reason = fleet:wait("it is blamed", function() return find_reason(node, "bad_shard") end)
		assert.equal("jobs/2 is at fault: no more (liveness rule mine)", reason.message)
		assert.equal(1, node:get("/v1/health", 200).json.partitions.offline)
		local counted = 0
		for _, item in ipairs(node:get("/v1/topics?detail=true", 200).json.topics[1].condition_counts) do
			counted = counted + item.partitions
		end
		assert.equal(6, counted)
		assert.equal(1, #node:get("/v1/assignments?health=offline", 200).json.assignments)
		assert.matches('veena_shards{state="running"} 5', node:get("/metrics", 200).body, 1, true)
		sh:ok("veena log", "liveness rule mine pauses jobs/2: no more")
		sh:ok("veena decisions --kind liveness", "jobs/2: blame the shard, because no more")

		leader:kill()
		c:leader()
		fleet:wait("even", 5)
		sh:ok(veena .. " why jobs/2", "veena does not retry it")
		assert.equal(starts, fleet.starts)
		sh:exits(1, veena .. " moves set jobs/2 nobody")
		sh:ok(veena .. " moves set jobs/2 " .. workers[1].id, "jobs/2 is on " .. workers[1].id)
		fleet:wait("it runs", function() return workers[1].running["jobs/2"] end)
	end)

	Fleet.case("is blamed by the built-in rules if the user's rule fails", Fleet.jobs(6), function(fleet)
		add_three_workers(fleet, 6)
		push_rule(fleet.node, 'error("oops")')
		fail_over(fleet, "jobs/2")
		fail_over(fleet, "jobs/2")
		assert.matches("oops.*rule mine on jobs/2", find_reason(fleet.node, "policy_fault").message)
		fleet.sh:ok("veena why jobs/2", "it fails wherever it runs")
	end)

	Fleet.case("shows a bad machine, whose pause an uncordon ends #extended", Fleet.jobs(9), function(fleet)
		local workers = add_three_workers(fleet, 9)
		local bad = workers[1]
		for key in pairs(bad.running) do bad:release(key, "the disk is read-only") end
		local reason = fleet:wait("it is blamed", function() return find_reason(fleet.node, "bad_machine") end)
		assert.matches("the machine of " .. bad.id, reason.message, 1, true)
		assert.equal(0, #bad.shards)
		fleet.sh:ok("veena members uncordon " .. bad.id)
		assert.is_nil(find_reason(fleet.node, "bad_machine"))
		fleet:wait("even", 9)
	end)

	for kind, reports_states in pairs { ["reports its starts"] = true, ["reports only its delays"] = false } do
		Fleet.case("stays offline until it runs again on a worker that " .. kind, Fleet.jobs(1), function(fleet)
			local worker = fleet:add_worker(JOBS, nil, { reports_states = reports_states })
			local function count_offline() return fleet.node:get("/v1/health", 200).json.partitions.offline end
			fleet:wait("even", 1)
			assert.equal(0, count_offline())
			fail_over(fleet, "jobs/0")
			worker:report("starting")
			assert.same({ "starting", 1 }, { worker.shards[1].state, count_offline() })
			fleet.sh:ok("veena why jobs/0", "not running on " .. worker.id .. ": bad data")
			assert.not_matches("rule  ", fleet.sh:ok("veena log"))
			worker:report("running")
			assert.equal(0, count_offline())
		end)
	end

	local format_8 = { nodes = 1, alone = true, auth = commands.OPTIONS.auth, flags = { "--max-entry-type", "169" } }
	harness.case("moves on in format 8, where a bad release stays unready", format_8, function(c)
		local fleet = Fleet.build(c, Fleet.jobs(8))
		assert.equal(8, fleet.node:get("/v1/status", 200).json.database.format)
		local workers = add_three_workers(fleet, 8)
		local bad = fleet:add_worker(JOBS, nil, { reports_states = true })
		fail_over(fleet, fleet:wait("it gets a shard", function() return (next(bad.running)) end))
		fleet:wait("even", 8, workers)
		local good = fleet:add_worker(JOBS)
		fleet:wait("a good one becomes ready", function() return good.ready end)
		assert.same({ false, 0 }, { bad.ready, #bad.shards })
		assert.is_nil(find_reason(fleet.node, "bad_release"))
	end)
end)

describe("a rollout that waits for each probe", function()
	harness.case("ends beside a bad shard, and stops at a bad release #extended", commands.OPTIONS, function(c)
		local node = commands.set_up(c, 10, { partitions = 8 })
		local GOOD = '[ "$SHARD_NUMBER" = 5 ] && exit 1; exec sleep 300'
		local function start(name, script)
			local port = proc.free_ports(1)[1]
			local w = commands.start(c, name, script, "--ready-after", "500ms", "--http", "127.0.0.1:" .. port)
			function w.is_ready() return commands.ask(port, "GET /readyz HTTP/1.1\r\n\r\n"):find("200 OK") end
			return w
		end
		local function count_running()
			local count = 0
			for _, route in ipairs(node:get("/v1/topics/jobs/routes", 200).json.routes) do
				count = count + (route.alive and 1 or 0)
			end
			return count
		end
		local old = { start("a1", GOOD), start("a2", GOOD) }
		for i, w in ipairs(old) do
			harness.eventually(90000, "the old worker is ready", w.is_ready)
			harness.eventually(90000, "the new worker is ready", start("b" .. i, GOOD).is_ready)
			proc.kill(w.pid, proc.SIGTERM)
			commands.wait_ended(w.pid)
		end
		local shard = harness.eventually(60000, "the shard is named", function() return find_reason(node, "bad_shard") end)
		assert.matches("^jobs/5 is at fault", shard.message)

		local broken = start("c1", "exit 1")
		local release = harness.eventually(90000, "the release is named", function()
			assert.is_nil(broken.is_ready())
			return find_reason(node, "bad_release")
		end)
		assert.matches("^the release of c1%-%x+ is at fault", release.message)
		harness.eventually(30000, "the healthy shards run", function() return count_running() == 7 end)
		assert.is_nil(find_reason(node, "bad_machine"))
	end)
end)
