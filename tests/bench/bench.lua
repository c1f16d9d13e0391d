-- tests/bench/bench.lua - what veena costs over bounds that do nothing else, in one interleaved run.
--
-- Reads: GET of one topic of 10,000 at a follower, against libev + LMDB alone (bare_read). Writes: durable alters,
-- each of one topic of 10,000, against HTTP + a synced append here and on one of two peers (bare_write), at 1 and at
-- 64 connections. Both sides run on this machine at the same time and are asked in turns, so that whatever else the
-- machine does meets both; a figure is the median of its turns. What counts is the ratio.
--
--   make bench PART='plans bounds' BRIEF=1

local harness = require "cluster.harness"
local measure = require "bench.measure"

local BENCH = os.getenv("BENCH")
local GET = { method = "GET", target = "/v1/topics/bench-%" }
local ALTER = { method = "PATCH", target = "/v1/topics/bench-%", body = '{"retention_ms":3600000#}' }

-- The bare programs, each in a folder of its own; the ports to ask for reads and for writes.
local function start_bounds(c, value_path)
	local ports = harness.proc.free_ports(4)
	local read, write, peer1, peer2 = table.unpack(ports)
	local function spawn(program, ...)
		local argv = { BENCH .. "/" .. program, ... }
		for i, word in ipairs(argv) do argv[i] = tostring(word) end
		argv.out = c.dir .. "/bounds.log"
		c:spawn(argv)
	end
	local function dir(name)
		assert(os.execute("mkdir -p '" .. c.dir .. "/" .. name .. "'"))
		return c.dir .. "/" .. name
	end
	spawn("bare_read", read, dir("read"), measure.names, value_path)
	spawn("bare_write", "peer", peer1, dir("peer1"))
	spawn("bare_write", "peer", peer2, dir("peer2"))
	spawn("bare_write", "leader", write, dir("leader"), peer1, peer2, value_path)
	measure.wait_listening(read)
	measure.wait_listening(write)
	return read, write
end

-- Decisions of the control plane over so many partitions, and no more memory for more partitions.
measure.part("plans", {}, function()
	for _, partitions in ipairs { 10000, tonumber(os.getenv("PLAN_PARTITIONS")) or measure.sized(1000000, 100000) } do
		local pipe = assert(io.popen(string.format("%s/plan %d 100", BENCH, partitions), "r"))
		measure.say("the control plane, %d partitions on 100 members", partitions)
		local took = {}
		for line in pipe:lines() do
			local name, median_us, worst_us, kib = line:match("^(%S+) (%S+) (%S+) (%S+)$")
			local what = { idle = "a pass that moves nothing", plan = "a plan of 8 moves, one member added",
				place = "owners for 108 partitions", small = "owners for 3 partitions",
				drain = "a plan of 8 moves, one member draining" }
			took[name] = median_us / 1000
			measure.say("  %-40s median %8.2f ms  worst %8.2f ms  %6d KiB", what[name], took[name], worst_us / 1000, kib)
		end
		assert(pipe:close(), "failed: plan")
		measure.goal_most("a plan of 8 moves, in ms", took.plan, 50)
		measure.goal_most("a pass that moves nothing, in ms", took.idle, 1)
	end
end)

measure.part("bounds", { flags = { "--http-threads", "1" } }, function(c)
	c:start()
	local leader, follower = c:leader(), c:follower()
	local fill = measure.load(leader.http_port, 64, "count", measure.names, "POST", "/v1/topics",
		'{"name":"bench-%","partitions":3}')
	measure.say("%d topics created on three nodes in %.1f s (%.0f /s, 64 connections)", fill.answers, fill.seconds,
		fill.rate)
	c:settle()

	-- The bounds answer with what veena answers, so that the bytes are the same.
	local value_path = c.dir .. "/value"
	local value = assert(io.open(value_path, "wb"))
	value:write(follower:get("/v1/topics/bench-1", 200).body)
	value:close()
	local read, write = start_bounds(c, value_path)
	local function ask(title, port, bound, question, connections)
		question.connections = connections
		return measure.compare(title, { { name = "veena", port = port }, { name = "bound", port = bound } }, question)
	end

	local r = ask("local GET of one topic of 10,000", follower.http_port, read, GET, 64)
	measure.goal("local GET, 64 connections: rate against the bound", r.rate, 0.75)
	ask("local GET of one topic of 10,000", follower.http_port, read, GET, 1)
	r = ask("durable alter of one topic of 10,000", leader.http_port, write, ALTER, 1)
	measure.goal_most("durable alter, 1 connection: p50 against the bound", r.p50, 2)
	r = ask("durable alter of one topic of 10,000", leader.http_port, write, ALTER, 64)
	measure.goal("durable alter, 64 connections: rate against the bound", r.rate, 0.3)
	c:settle()
end)

measure.finish()
