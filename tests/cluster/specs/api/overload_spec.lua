-- Ten times what a cluster can write, from clients that do not wait for answers: it keeps its leader, its members can
-- say that they live, and whoever is refused is told so.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local proc = harness.proc

local MIB = 1 << 20
local CONNECTIONS = harness.scaled(100, 300) -- to each node
-- src/node/node_internal.h: entries that are appended and not applied, and how long a write waits to be one of them.
local IN_HAND_MAX, TURN_WAIT_MS = 1024, 2000
local MEMORY_MAX = 512 * MIB -- of one node, beside its file

-- A flood over all nodes; answers() is how many there were by status, and the names that were created.
local function flood(c, prefix, rate, connections)
	local out = c.dir .. "/" .. prefix
	local argv = { "lua5.4", "tests/cluster/programs/flood.lua", prefix, out, tostring(rate),
		tostring(connections or CONNECTIONS),
		out = out .. ".err" }
	for _, node in ipairs(c.nodes) do argv[#argv + 1] = tostring(node.http_port) end
	local f = { pid = c:spawn(argv) }
	function f.answers()
		local counts, created = {}, {}
		local file = io.open(out)
		for status, name in (file and file:read("a") or ""):gmatch("(%S+) (%S+)\n") do
			counts[status] = (counts[status] or 0) + 1
			if status == "201" then created[#created + 1] = name end
		end
		if file then file:close() end
		return counts, created
	end
	function f.stop()
		assert.is_nil(proc.wait(f.pid, 0), harness.read(out .. ".err"))
		proc.kill(f.pid, proc.SIGKILL)
		proc.wait(f.pid, 5000)
		return f.answers()
	end
	return f
end

local function memory(node)
	return 1024 * tonumber(harness.read(("/proc/%d/status"):format(node.pid)):match("RssAnon:%s*(%d+)"))
end

-- Threads that a write goes through push nobody aside while many writes are under way (src/daemon/threads.c).
local function is_batch(node, want)
	local SCHED_BATCH, seen = 3, {}
	for stat in io.popen(("cat /proc/%d/task/*/stat"):format(node.pid)):lines() do
		local name, rest = stat:match("%((.-)%) (.*)")
		local fields = {}
		for field in rest:gmatch("%S+") do fields[#fields + 1] = tonumber(field) or field end
		seen[name] = fields[39] == SCHED_BATCH -- proc(5): `policy`; the first here is the state
	end
	for _, name in ipairs { "raft", "log", "apply", "http" } do
		if seen["veena-" .. name] ~= want then return false, name end
	end
	return true
end

describe("ten times what can be written", function()
	-- In the short form an office lasts through whatever a busy machine does to it; in the full one it is as by default.
	harness.case("costs neither the leader nor a member nor anything acknowledged", {
		flags = harness.scaled({ "--election-ms", "10000" }, {}),
	}, function(c)
		local leader = c:leader()
		local term = leader:status().term
		local load = flood(c, "all", 0)
		local function wait_for(count)
			return harness.eventually(30000, count .. " are created", function()
				local created = load.answers()["201"] or 0
				return created >= count and created
			end)
		end
		local before, begun = wait_for(1), proc.now_ms()
		local capacity = (wait_for(before + harness.scaled(500, 10000)) - before) * 1000 / (proc.now_ms() - begun)
		harness.eventually(10000, "threads that wait for each other", function() return is_batch(leader, true) end)
		load.stop()

		local headers = Fleet.build(c):add_broker("b1", { store_id = "b1", heartbeats = false }).headers
		load = flood(c, "ten", 10 * capacity)
		local beats, slowest = 0, 0
		begun = proc.now_ms()
		repeat
			local sent = proc.now_ms()
			harness.eventually(10000, "the broker is heard", function()
				return c.nodes[beats % #c.nodes + 1]:post("/v1/cluster/members/b1/heartbeat", {}, nil, headers).status == 200
			end)
			slowest = math.max(slowest, proc.now_ms() - sent)
			beats = beats + 1
			for _, node in ipairs(c.nodes) do
				assert.is_true(memory(node) < MEMORY_MAX, node.id .. " holds " .. memory(node) // MIB .. " MiB")
			end
			proc.sleep_ms(50)
		until beats >= 20 and proc.now_ms() - begun > harness.scaled(2000, 60000)
		local counts, created = load.stop()
		print(("\n# %.0f creates/s, then ten times as many asked for: the slowest of %d heartbeats took %.0f ms"):format(
			capacity, beats, slowest))
		for status in pairs(counts) do
			assert.is_true(status == "201" or status == "503" or status == "503?", "answered " .. status)
		end
		c:settle(60000)
		assert.equal(leader, c:leader())
		assert.equal(term, leader:status().term)
		assert.equal("alive", leader:get("/v1/cluster/members/b1", 200).json.status)
		-- A flood of creates outruns placement, whose writes keep the threads busy.
		harness.eventually(60000, "every topic is placed", function()
			return not leader:get("/v1/health").body:find('"code":"unplaced"', 1, true)
		end)
		harness.eventually(10000, "threads that are as before", function()
			leader:patch("/v1/settings", { max_moves = 5 }, 200) -- each looks when it has something to do
			return is_batch(leader, false)
		end)
		for _, node in ipairs(c.nodes) do
			local here = {}
			for _, name in ipairs(node:topic_names()) do here[name] = true end
			for _, name in ipairs(created) do assert.is_true(here[name], node.id .. " lost " .. name) end
		end
	end)

	-- A state that cannot be written for a while is an overload that every machine can have.
	harness.case("is refused with the word when to come again, once it has waited too long", { faults = true }, function(c)
		local leader = c:leader()
		leader:patch("/v1/settings", { failover_after_s = 600, dead_after_s = 3600 }, 200) -- It must not hand over.
		leader:faults { sync = "a" }
		local loads = {}
		for i = 1, 2 do loads[i] = flood(c, "wait" .. i, 0, 250) end
		harness.eventually(30000, "the log takes no more", function()
			local status = leader:status()
			return status.log_last - status.applied_index >= IN_HAND_MAX
		end)
		local function count(status)
			return (loads[1].answers()[status] or 0) + (loads[2].answers()[status] or 0)
		end
		repeat -- who came late has not waited for so long yet
			local created = count("201")
			proc.sleep_ms(TURN_WAIT_MS + 500)
			leader:faults {}
			harness.eventually(20000, "it goes on", function() return count("201") > created end)
			leader:faults { sync = "a" }
		until count("503") > 0
		assert.equal(0, count("503!"))
		leader:faults {}
		for _, load in ipairs(loads) do load.stop() end
		c:settle(60000)
	end)
end)
