-- Disks that hang or fail and networks that pass some packets and not others, in real processes (faults.c).

local harness = require "cluster.harness"
local http, proc = harness.http, harness.proc

local function create_request(name)
	return http.format("POST", "/v1/topics", { name = name, partitions = 3 })
end

-- A create whose answer is looked at later.
local function begin_create(node, name, seconds)
	local conn = assert(http.connect(node.http_port, seconds or 20))
	assert(conn:send(create_request(name)))
	return conn
end

local function is_silent(conn, ms)
	conn:settimeout(ms / 1000)
	local bytes, why = conn.sock:receive(1)
	conn:settimeout(20)
	return bytes == nil and why == "timeout"
end

local function others(c, than)
	local out = {}
	for _, node in ipairs(c.nodes) do
		if node ~= than then out[#out + 1] = node end
	end
	return out
end

-- The node that leads, asked among `nodes` only.
local function leader_among(nodes, ms)
	return harness.eventually(ms, "one of the others leads", function()
		for _, node in ipairs(nodes) do
			if node:status().role == "leader" then return node end
		end
	end)
end

-- Who leads may be held up by the machine for longer than usual.
local PATIENT = { faults = true, flags = { "--election-ms", "2000" } }

describe("the leader's disk", function()
	harness.case("F04: hangs, and another takes writes", { faults = true }, function(c)
		local old = c:leader()
		old:post("/v1/topics", { name = "before", partitions = 3 }, 201)
		old:faults { sync = "h" }
		local in_hand = {}
		for i = 1, 5 do in_hand[i] = begin_create(old, "in-hand-" .. i) end
		local new = leader_among(others(c, old), 5000)
		new:post("/v1/topics", { name = "meanwhile", partitions = 3 }, 201)
		for i, conn in ipairs(in_hand) do
			local r = assert(conn:receive("POST"))
			assert.equal(503, r.status, "in-hand-" .. i .. ": " .. r.body)
			assert.equal("unknown", r.json.outcome)
			conn:close()
		end
		assert.not_equal("leader", old:status().role)
		old:wait_said("raft.step_down")
		assert.is_nil((old:get("/v1/topics/before", 200)).headers["x-veena-applied"])
		old:faults {}
		harness.eventually(10000, "its disk is back, and it follows", function() return old:is_ready() end)
		c:settle()
	end)

	-- Slow is not dead: who leads goes on leading, first with a slow disk of its own, then with all of them slow.
	harness.case("F04: is slow, and so are writes, but the office stays", PATIENT, function(c)
		local leader = c:leader()
		local term = leader:status().term
		for round = 1, 2 do
			for _, node in ipairs(round == 1 and { leader } or c.nodes) do node:faults { sync = "s" } end
			for i = 1, harness.scaled(3, 100) do
				local sent = proc.now_ms()
				leader:post("/v1/topics", { name = ("t-%d-%d"):format(round, i), partitions = 3 }, 201)
				assert.is_true(proc.now_ms() - sent >= 190, "answered before it was synced")
			end
		end
		for _, node in ipairs(c.nodes) do node:faults {} end
		assert.equal(term, leader:status().term)
		assert.equal("leader", leader:status().role)
		c:settle()
	end)

	-- It acknowledges nothing further, says why in one line and in its status, and ends; a restart has what counted.
	harness.case("F04 F22: fails once, and the node gives up its office and ends", { faults = true }, function(c)
		for i = 1, 20 do c.nodes[1]:post("/v1/topics", { name = "kept-" .. i, partitions = 3 }, 201) end
		local old = c:leader()
		old:faults { sync = "e" }
		local r = old:post("/v1/topics", { name = "lost", partitions = 3 })
		assert.is_true(r.status == 503, r.status .. " " .. r.body)
		local stopped = harness.eventually(2000, "its status says why", function() return old:status().stopped end)
		assert.truthy(stopped:find("sync", 1, true) or stopped:find("log", 1, true), stopped)
		r = old:post("/v1/topics", { name = "after", partitions = 3 })
		assert.is_true(r.status == 503 and r.json.outcome == "none", r.status .. " " .. r.body)
		assert.is_false((old:is_ready()))
		local new = leader_among(others(c, old), 5000)
		new:post("/v1/topics", { name = "meanwhile", partitions = 3 }, 201)
		assert.equal(4, (old:wait_exit(15000)))
		old:start():wait_ready()
		c:settle()
		for i = 1, 20 do old:get("/v1/topics/kept-" .. i, 200) end
		old:get("/v1/topics/meanwhile", 200)
		old:get("/v1/topics/after", 404)
	end)
end)

-- Each call of the log thread in turn: whatever goes wrong there, nothing more is acknowledged, another leads, the node
-- says why and ends, and a restart has what counted.
local LOG_STRIKES = {
	{ at = "pwritev wal/#.seg", how = "n" }, { at = "pwritev wal/#.seg", how = "s" },
	{ at = "pwritev wal/#.seg", how = "i" }, { at = "fdatasync wal/#.seg", how = "i" },
}

describe("the leader's log", function()
	harness.case("F22: has no room, is half written or fails: the office goes, and nothing that counted",
		{ faults = true }, function(c)
			for i = 1, harness.scaled(2, #LOG_STRIKES) do
				local old, strike = c:leader(), LOG_STRIKES[i]
				old:post("/v1/topics", { name = "kept-" .. i, partitions = 3 }, 201)
				old:faults { strike = strike }
				local r = old:post("/v1/topics", { name = "lost-" .. i, partitions = 3 }, 503)
				assert.is_true(old:struck(), strike.at)
				assert.truthy(r.json.outcome == "none" or r.json.outcome == "unknown", r.body)
				local stopped = harness.eventually(2000, "its status says why", function() return old:status().stopped end)
				assert.truthy(stopped:find("raft log", 1, true), stopped)
				assert.equal("none", old:post("/v1/topics", { name = "after-" .. i, partitions = 3 }, 503).json.outcome)
				local new = leader_among(others(c, old), 5000)
				new:post("/v1/topics", { name = "meanwhile-" .. i, partitions = 3 }, 201)
				old:signal(proc.SIGTERM)
				assert.equal(4, (old:wait_exit(15000)))
				assert.truthy(old:log():find("stopped writing the raft log", 1, true))
				old:faults {}
				old:start():wait_ready()
				c:settle()
				for k = 1, i do
					old:get("/v1/topics/kept-" .. k, 200)
					old:get("/v1/topics/meanwhile-" .. k, 200)
					old:get("/v1/topics/after-" .. k, 404)
				end
			end
		end)
end)

describe("the state's file", function()
	-- The kernel may call clean what never reached the disk: a second sync that succeeds proves nothing.
	for _, sync in ipairs { "log", "fsm" } do
		harness.case("F22: is not believed after a failed sync, with --sync " .. sync,
			{ nodes = 1, alone = true, faults = true, flags = { "--sync", sync } }, function(c)
				local node = c.nodes[1]
				node:post("/v1/topics", { name = "kept", partitions = 3 }, 201)
				node:faults { strike = { at = "fdatasync fsm.mdb", how = "i" } }
				local last = node:post("/v1/topics", { name = "last", partitions = 3 })
				local stopped = harness.eventually(10000, "it stopped", function() return node:status().stopped end)
				assert.truthy(stopped:find("cannot sync", 1, true), stopped)
				node:post("/v1/topics", { name = "after", partitions = 3 }, 503)
				node:signal(proc.SIGTERM)
				assert.equal(4, (node:wait_exit(15000)))
				node:start():wait_ready()
				node:wait_said("set fsm.mdb aside as fsm.stale")
				node:get("/v1/topics/kept", 200)
				-- The pool syncs by the clock, and may have been struck before the create came.
				node:get("/v1/topics/last", last.json.outcome == "none" and 404 or 200)
				node:get("/v1/topics/after", 404)
			end)
	end
end)

describe("an acknowledged write", function()
	harness.case("F21: is on the disk of the only node first", { nodes = 1, faults = true }, function(c)
		local node = c:leader()
		for i = 1, harness.scaled(3, 50) do
			node:faults { sync = "h" }
			local conn = begin_create(node, "t-" .. i)
			assert.is_true(is_silent(conn, 250), "answered before it was synced")
			node:faults {}
			assert.equal(201, assert(conn:receive("POST")).status)
			conn:close()
			node:kill()
			node:start():wait_ready()
			assert.equal(i, #node:topic_names())
		end
	end)

	-- Both followers' disks hang: the leader's own copy and those of two learners make no majority of the voters.
	harness.case("F21: is on the disks of a majority, learners not counted", { joiners = 2, faults = true }, function(c)
		local leader, learner = c:leader(), c.nodes[4]
		for i = 4, 5 do
			c.nodes[i].flags = { "--learner" }
			c.nodes[i]:start():wait_ready()
		end
		local voters = {}
		for i = 1, 3 do
			if c.nodes[i] ~= leader then voters[#voters + 1] = c.nodes[i] end
		end
		for _, node in ipairs(voters) do node:faults { sync = "h" } end
		local conn = begin_create(leader, "t")
		assert.is_true(is_silent(conn, 500), "answered by one of three disks")
		voters[1]:faults {}
		assert.equal(201, assert(conn:receive("POST")).status)
		conn:close()
		voters[2]:faults {}
		c:settle()
		learner:get("/v1/topics/t", 200)
	end)
end)

describe("a network that passes some packets and not others", function()
	-- The leader and one follower hear nothing of each other, another follower does not hear the leader; all other links
	-- are whole.
	harness.case("F05: costs no writes and no terms", { nodes = 5, faults = true, flags = PATIENT.flags }, function(c)
		local a = c:leader()
		local deaf, half_deaf, third = table.unpack(others(c, a))
		local term = a:status().term
		a:faults { cut = { deaf, half_deaf } }
		deaf:faults { cut = { a } }
		local begun, writes, contact = proc.now_ms(), 0, { [deaf] = 0, [half_deaf] = 0 }
		repeat
			for _, node in ipairs { a, third } do
				writes = writes + 1
				node:post("/v1/topics", { name = "t-" .. writes, partitions = 3 }, 201)
			end
			for node, last in pairs(contact) do
				local now = tonumber(node:get("/v1/topics", 200).headers["x-veena-contact-ms"])
				assert.is_true(now > last or now < 1000, "contact went back to " .. now)
				contact[node] = now
			end
			proc.sleep_ms(20)
		until math.min(contact[deaf], contact[half_deaf]) > 5000 and proc.now_ms() - begun > harness.scaled(0, 60000)
		for node in pairs(contact) do
			local ready, why = node:is_ready()
			assert.is_false(ready, why)
		end
		for _, node in ipairs(c.nodes) do assert.equal(term, node:status().term, node.id) end
		a:faults {}
		deaf:faults {}
		for node in pairs(contact) do node:wait_ready() end
		c:settle()
	end)
end)
