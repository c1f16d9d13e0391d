-- tests/bench/snapshot.lua - what a snapshot of a large state costs those who write meanwhile, and how a server that
-- was away comes back by one.
--
--   make bench-snapshot STATE_MIB=1024 ENTRIES=100000 PART='state absence' BRIEF=1
--
-- One node with a state of that size: alters on one connection beside eight busy ones, before, during and after a
-- snapshot. The longest answer bounds the longest pause of applying. Then three nodes, of which one is away for so many
-- entries while the others cut their logs; it comes back while 500 writes a second go on.

local harness = require "cluster.harness"
local measure = require "bench.measure"
local http, proc = harness.http, harness.proc

local BENCH = os.getenv("BENCH")
local STATE_MIB = tonumber(os.getenv("STATE_MIB")) or measure.sized(1024, 32)
local ENTRIES = tonumber(os.getenv("ENTRIES")) or measure.sized(100000, 10000)
local MIB, SECONDS = 1 << 20, measure.sized(5, 1)
local say, metric = measure.say, measure.metric

local function memory_mib(node) return measure.memory_mib(node.pid, "RssAnon") end

-- Batches that took longer than 5 ms to apply, so far.
local function slow_batches(node)
	local text = node:get("/metrics", 200).body
	return text:match('veena_write_stage_seconds_count{stage="apply"} (%d+)')
		- text:match('veena_write_stage_seconds_bucket{stage="apply",le="0.005"} (%d+)')
end

local function size_mib(path)
	local file = assert(io.open(path, "rb"))
	local size = file:seek("end")
	file:close()
	return size / MIB
end

-- Alters one topic after another until `done` answers true; prints what an answer took. Returns p99, the most memory,
-- and how many batches took longer than 5 ms to apply.
local function alter(node, what, done)
	local conn = assert(http.connect(node.http_port, 60))
	local took, memory, n, slow = {}, memory_mib(node), 0, slow_batches(node)
	repeat
		n = n + 1
		local sent = proc.now_ms()
		local r = assert(conn:request("PATCH", "/v1/topics/large-" .. n % measure.names, { retention_ms = 3600000 + n }))
		assert(r.status == 200, r.body)
		took[n] = proc.now_ms() - sent
		if n % 50 == 0 then memory = math.max(memory, memory_mib(node)) end
	until done()
	conn:close()
	table.sort(took)
	slow = slow_batches(node) - slow
	local p99 = took[math.ceil(n * 0.99)]
	say("  %-8s %6d alters   p50 %6.2f ms   p99 %6.2f ms   longest %7.2f ms   memory %6.1f MiB   over 5 ms: %d batches",
		what, n, took[(n + 1) // 2], p99, took[n], memory, slow)
	return p99, memory, slow
end

local function for_seconds()
	local ends = proc.now_ms() + SECONDS * 1000
	return function() return proc.now_ms() > ends end
end

measure.part("state", { nodes = 1, alone = true, flags = { "--snapshot-entries", "1000000000" } }, function(c)
	local node = c.nodes[1]
	node:start():wait_ready()
	local labels = {}
	for i = 1, 30 do labels[i] = ('"k%d":"%s"'):format(i, ("v"):rep(250)) end
	local body = '{"name":"large-%","partitions":3,"labels":{' .. table.concat(labels, ",") .. "}}"
	measure.load(node.http_port, 32, "count", measure.names, "POST", "/v1/topics", body)
	for round = 1, math.huge do
		if metric(node, "veena_metastore_fsm_used_bytes") >= STATE_MIB * MIB then break end
		measure.load(node.http_port, 32, "count", 2000, "POST", "/v1/topics", (body:gsub("large%-", "more-" .. round .. "-")))
	end
	local path = node.data .. "/fsm.mdb"
	say("a state of %.0f MiB in %d topics, on one node", metric(node, "veena_metastore_fsm_used_bytes") / MIB,
		metric(node, "veena_topics"))
	c:spawn { BENCH .. "/load", tostring(node.http_port), "8", "seconds", "600", tostring(measure.names), "PATCH",
		"/v1/topics/large-%", '{"retention_ms":3600000#}' }
	local before = size_mib(path)
	local p99_before, memory_before = alter(node, "before", for_seconds())
	local asked = assert(http.connect(node.http_port, 60))
	assert(asked:send(http.format("POST", "/v1/cluster/snapshot", nil, { ["X-Veena-Client"] = "bench" })))
	asked:settimeout(0)
	local begun, taken = proc.now_ms(), nil
	local p99, memory, slow = alter(node, "during", function()
		taken = taken or asked.sock:receive(1)
		return taken
	end)
	say("  the snapshot took %.1f s, %.0f MiB", (proc.now_ms() - begun) / 1000,
		metric(node, "veena_metastore_snapshot_bytes") / MIB)
	alter(node, "after", for_seconds())
	say("  fsm.mdb: %.0f MiB before, %.0f MiB after", before, size_mib(path))
	measure.goal_most("during a snapshot: p99 of an alter against before", p99 / p99_before, 3)
	measure.goal_most("during a snapshot: more anonymous memory, in MiB", memory - memory_before, 1)
	measure.goal_most("during a snapshot: batches that took over 5 ms to apply", slow, 0)
end)

measure.part("absence", { flags = { "--snapshot-interval-s", "1" } }, function(c)
	c:start()
	local away = c:follower()
	measure.load(c:leader().http_port, 64, "count", measure.names, "POST", "/v1/topics", '{"name":"t-%","partitions":3}')
	c:settle(60000)
	local had = away:status().applied_index
	away:stop()
	-- The log goes by whole segments, back to the older of two snapshots: entries of a kilobyte fill a few in any case.
	local leader = c:leader()
	local body = ('{"labels":{"a":"%s","b":"%s"},"retention_ms":3600000#}'):format(("v"):rep(250), ("v"):rep(250))
	for _ = 1, 2 do
		measure.load(leader.http_port, 64, "count", ENTRIES // 2, "PATCH", "/v1/topics/t-0", body)
		leader:post("/v1/cluster/snapshot", nil, 200, { ["X-Veena-Client"] = "bench" })
	end
	harness.eventually(60000, "the leader's log begins behind what the other has", function()
		return leader:status().log_first > had
	end)
	for i = 1, 10 do -- one waits for each answer: alone it would not come to 500
		c:spawn { "lua5.4", "tests/cluster/programs/churn.lua", "w" .. i, c.dir .. "/churn", "50",
			tostring(leader.http_port) }
	end
	local wrote = harness.eventually(10000, "it is written to", function() return size_mib(c.dir .. "/churn") end)
	local begun = proc.now_ms()
	local memory = 0
	away:start()
	harness.eventually(120000, "it is ready", function()
		memory = math.max(memory, memory_mib(away))
		return away:is_ready()
	end)
	local ms = proc.now_ms() - begun
	say("a server that was away for %d entries, while %.0f writes/s go on", leader:status().applied_index - had,
		(size_mib(c.dir .. "/churn") - wrote) * MIB / ms * 1000)
	say("  ready after %.2f s by %d image, memory %.0f MiB at most", ms / 1000,
		metric(away, "veena_metastore_images_installed_total"), memory)
end)

measure.finish()
