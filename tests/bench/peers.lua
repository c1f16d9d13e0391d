-- tests/bench/peers.lua - veena beside what others use for the same job, in interleaved runs, with goals.
--
--   make bench-peers                      all parts, about 20 minutes
--   make bench-peers PART='reads idle'    these alone; docs/contributing/benchmarks.md lists the parts
--   make bench-peers BRIEF=1              does it run to its end? its figures say nothing
--   make bench-peers ETCD=PATH            compare with this etcd instead of Debian's
--
-- Some ratios against etcd have no goal. Their goals were set against etcd's slower HTTP gateway, or compared veena's
-- private memory with etcd's resident memory, and so do not apply to what is measured here.

local json = require "dkjson"
local mime = require "mime"
local socket = require "socket"
local grpc = require "bench.grpc"
local harness = require "cluster.harness"
local measure = require "bench.measure"
local rivals = require "bench.rivals"

local http, proc = harness.http, harness.proc
local say, goal, goal_most, sized = measure.say, measure.goal, measure.goal_most, measure.sized

local KILLS = tonumber(os.getenv("KILLS")) or sized(20, 2)
local SETTLE_MS = sized(1500, 100)
local ONE_THREAD = { "--http-threads", "1" }
local LIKE_ETCD = { "--http-threads", "1", "--log-level", rivals.LOG_LEVEL }
local NO_SNAPSHOTS = { "--snapshot-entries", "1000000000", table.unpack(LIKE_ETCD) }

-- Both write a record that is there: an alter of one topic, a put of one key. @ is the name in eight digits, which are
-- also eight characters of base64.
local CREATE = '{"name":"bench-%","partitions":3}'
local ALTER = { method = "PATCH", target = "/v1/topics/bench-%", body = '{"retention_ms":3600000#}' }
local PUT = { method = "POST", target = "/v3/kv/put", body = '{"key":"@","value":"' .. ("cmV0ZW50aW9u"):rep(20) .. '"}',
	tries = 5 } -- on a full machine etcd changes its leader now and then, and refuses what is under way

-- A side of a comparison: what it asks of whom, and more that belongs to it.
local function side(name, port, question, more)
	local s = { name = name, port = port }
	for key, value in pairs(question) do s[key] = value end
	for key, value in pairs(more or {}) do s[key] = value end
	return s
end

local function fill(port, question, count)
	local run = measure.try(question.tries, measure.load, port, 64, "count", count or measure.names, question.method,
		question.target, question.body)
	say("%s %s: %d in %.0f s", question.method, question.target, run.answers, run.seconds)
end

local function fill_topics(node, count)
	fill(node.http_port, { method = "POST", target = "/v1/topics", body = CREATE }, count)
end

-- A topic's name has the time in it, because each turn counts its requests from 0.
local function creating_side(name, port)
	return { name = name, ask = function(connections)
		return measure.load(port, connections, "seconds", measure.seconds, "POST", "/v1/topics",
			('{"name":"made-%.0f-#","partitions":3}'):format(proc.now_ms()))
	end }
end

-- The four records that a create stores, as JSON: the topic and its three assignments.
local function records_of_topic(node)
	local records = { json.encode(node:get("/v1/topics?limit=1", 200).json.topics[1]) }
	for _, assignment in ipairs(node:get("/v1/assignments?limit=3", 200).json.assignments) do
		assignment.condition = nil -- It is computed for the response.
		table.insert(records, json.encode(assignment))
	end
	assert(#records == 4)
	return records
end

-- ---- writes ----

-- Starts three servers of each kind, with 10,000 topics or keys. Returns both leaders, and the pids of etcd.
local function start_filled(c)
	c:start()
	local etcd = rivals.etcd(c, 3)
	local leader, etcd_leader = c:leader(), rivals.etcd_leader(etcd)
	fill_topics(leader)
	fill(etcd_leader.port, PUT)
	c:settle()
	return leader, etcd_leader, measure.pids_of(etcd)
end

measure.part("alters", { group = "writes", flags = LIKE_ETCD }, function(c)
	local leader, etcd, etcd_pids = start_filled(c)
	local ours = side("veena", leader.http_port, ALTER, { pids = measure.pids_of(c.nodes) })
	local theirs = grpc.side(c, etcd.port, grpc.PUT, etcd_pids)
	local r = measure.compare("durable writes, three nodes", { ours, theirs }, { connections = 64 })
	goal("writes, 64 connections: rate against etcd", r.rate, 3)
	measure.report("writes, 64 connections: p99 against etcd", r.p99)
	measure.report("writes, 64 connections: processor time of all nodes against etcd", r.cpu)
end)

measure.part("latency", { group = "writes", flags = LIKE_ETCD }, function(c)
	local leader, etcd, etcd_pids = start_filled(c)
	local sides = { side("veena", leader.http_port, ALTER), grpc.side(c, etcd.port, grpc.PUT, etcd_pids) }
	local r = measure.compare("durable writes, three nodes", sides, { connections = 1 })
	measure.report("writes, 1 connection: p50 against etcd", r.p50)
	r = measure.compare("durable writes at a follower and at the leader",
		{ side("follower", c:follower().http_port, ALTER), side("leader", leader.http_port, ALTER) }, { connections = 64 })
	goal("writes, 64 connections: rate at a follower against the leader", r.rate, 0.75)
end)

measure.part("creates", { group = "writes", flags = LIKE_ETCD }, function(c)
	local leader, etcd, etcd_pids = start_filled(c)
	local function against(what, call)
		local sides = { creating_side("veena", leader.http_port), grpc.side(c, etcd.port, call, etcd_pids) }
		return measure.compare("creates of three placed partitions against " .. what, sides, { connections = 64 }).rate
	end
	goal("creates: rate against etcd's single puts", against("single puts", grpc.PUT), 1)
	measure.report("creates: rate against etcd's transactions of the same 4 records",
		against("transactions of the same four records", grpc.transaction(records_of_topic(leader))))
end)

measure.part("one", { nodes = 1, alone = true, flags = LIKE_ETCD }, function(c)
	c:start()
	local etcd, redis = rivals.etcd(c, 1)[1], rivals.redis(c)
	fill_topics(c.nodes[1])
	fill(etcd.port, PUT)
	local ours = side("veena", c.nodes[1].http_port, ALTER)
	local theirs = grpc.side(c, etcd.port, grpc.PUT, { etcd.pid })
	local r = measure.compare("durable writes, one node", { ours, theirs }, { connections = 64 })
	measure.report("writes, one node: rate against etcd", r.rate)
	-- redis-benchmark speaks its protocol; each side has its own client.
	local sets = { name = "Redis", ask = function(connections)
		return rivals.redis_sets(redis, connections, sized(30000, 1000), measure.names)
	end }
	r = measure.compare("durable writes, one node", { ours, sets }, { connections = 64 })
	goal("writes, one node: rate against Redis, appendfsync always", r.rate, 0.75)
end)

-- ---- reads ----

-- GETs at a follower while alters run at the leader at half the rate that they reach alone; then those of nginx beside
-- the same writes, which show what of it is the processor's lack.
local function reads_beside_writes(leader, follower, nginx)
	local function run(connections, seconds)
		return string.format("%s/load %d %s seconds %s %d %s %s '%s'", os.getenv("BENCH"), leader.http_port, connections,
			seconds, measure.names, ALTER.method, ALTER.target, ALTER.body)
	end
	local function rate_of(pipe) -- waits for its end
		local rate = tonumber(pipe:read("a"):match("^%S+ %S+ (%S+)"))
		assert(pipe:close() and rate, "the writes failed")
		return rate
	end
	local half = rate_of(assert(io.popen(run("64", measure.seconds)))) // 2
	local wrote = {}
	local function gets_of(port, beside)
		return function(connections)
			local writes = beside and assert(io.popen(run(("64@%d"):format(half), measure.seconds + 0.2)))
			local figures = measure.load(port, connections, "seconds", measure.seconds, "GET", "/v1/topics/bench-%")
			if writes then wrote[#wrote + 1] = rate_of(writes) end
			return figures
		end
	end
	local busy = { name = "beside", ask = gets_of(follower.http_port, true) }
	local r = measure.compare("local reads beside writes at half capacity and alone",
		{ busy, { name = "alone", ask = gets_of(follower.http_port) } }, { connections = 64 })
	say("  %.0f writes/s were asked for, %.0f/s answered", half, measure.median(wrote))
	goal_most("local GET beside writes at half capacity: p99 against idle", r.p99, 3)
	busy.name = "veena"
	measure.compare("the same beside writes, against static files",
		{ busy, { name = "nginx", ask = gets_of(nginx, true) } }, { connections = 64 })
end

measure.part("reads", { flags = LIKE_ETCD }, function(c)
	c:start()
	local etcd = rivals.etcd(c, 3)
	local leader, follower, first = c:leader(), c:follower(), rivals.etcd_leader(etcd)
	fill_topics(leader)
	fill(first.port, PUT)
	c:settle()
	grpc.run(c, first.port, grpc.PUT, "-n 1")
	local function ranges(port, call) return grpc.side(c, port, call, measure.pids_of(etcd)) end
	local get = { method = "GET", target = "/v1/topics/bench-%" }
	local ours = side("veena", follower.http_port, get)
	local r = measure.compare("local reads", { ours, ranges(etcd[1].port, grpc.LOCAL_GET) }, { connections = 64 })
	measure.report("local GET: rate against etcd's serializable range", r.rate)
	r = measure.compare("strong reads at the leader", { side("veena", leader.http_port, get,
		{ target = get.target .. "?consistency=strong" }), ranges(first.port, grpc.LINEARIZABLE_GET) }, { connections = 64 })
	measure.report("strong GET at the leader: rate against etcd's linearizable range", r.rate)
	for _, node in ipairs(etcd) do node:stop(proc.SIGKILL) end
	local nginx = rivals.nginx(c, measure.names, follower:get("/v1/topics/bench-1", 200).body)
	r = measure.compare("local reads against static files", { ours, side("nginx", nginx, get) }, { connections = 64 })
	goal("local GET: rate against nginx with static files", r.rate, 1)
	reads_beside_writes(leader, follower, nginx)
end)

-- Two clusters of one node each.
measure.part("million", { nodes = 2, alone = true, flags = ONE_THREAD }, function(c)
	c:start()
	local many, few, count = c.nodes[1], c.nodes[2], sized(1000000, 5000)
	fill_topics(many, count)
	fill_topics(few)
	local get = { method = "GET", target = "/v1/topics/bench-%" }
	local r = measure.compare("local reads of one topic of a million and of 10,000",
		{ side("million", many.http_port, get, { names = count }), side("10,000", few.http_port, get) }, { connections = 64 })
	goal("local GET: rate from a million topics against 10,000", r.rate, 0.75)
end)

-- ---- the last release ----

measure.part("release", { flags = ONE_THREAD }, function(c)
	local old = harness.new { flags = ONE_THREAD, dir = c.dir }
	local _ <close> = setmetatable({}, { __close = function() old:close() end })
	for _, node in ipairs(old.nodes) do
		node.program = assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE")
	end
	for _, cluster in ipairs { c, old } do
		cluster:start()
		fill_topics(cluster:leader())
	end
	local function compare(title, new_side)
		local sides = { new_side("new", c:leader().http_port), new_side("old", old:leader().http_port) }
		goal(title .. ": rate against the last release", measure.compare(title, sides, { connections = 64 }).rate, 0.9)
	end
	local function asking(question)
		return function(name, port) return side(name, port, question) end
	end
	compare("local reads", asking { method = "GET", target = "/v1/topics/bench-%" })
	compare("strong reads", asking { method = "GET", target = "/v1/topics/bench-%?consistency=strong" })
	goal_most("resident memory against the last release",
		measure.memory_mib(c:leader().pid, "VmRSS") / measure.memory_mib(old:leader().pid, "VmRSS"), 1.1)
	compare("durable writes", asking(ALTER))
	compare("creates", creating_side)
end)

-- ---- failover ----

-- The longest time, in milliseconds from now, without an answered write. One more is sent every 5 ms or at the last
-- one's answer, to the next of `ports`, whatever became of those before; the end is an answered one that was sent after
-- is_over() was true.
local function longest_gap(ports, request, is_over, begun)
	begun = begun or proc.now_ms()
	local last, longest, n, socks, late = begun, 0, 0, {}, {}
	while proc.now_ms() - begun < 60000 do
		local over = is_over()
		local conn = #socks < 400 and http.connect(ports[n % #ports + 1], 1)
		n = n + 1
		if conn and conn:send(request) then
			conn:settimeout(0)
			socks[#socks + 1], late[conn.sock] = conn.sock, over
		end
		for _, sock in ipairs((socket.select(socks, nil, 0.005))) do
			local line = sock:receive("*l")
			sock:close()
			for i, other in ipairs(socks) do
				if other == sock then table.remove(socks, i) break end
			end
			if line and line:find("^HTTP/1%.1 2") then
				local now = proc.now_ms()
				last, longest = now, math.max(longest, now - last)
				if late[sock] then
					for _, open in ipairs(socks) do open:close() end
					return longest
				end
			end
		end
	end
	error("no write was answered for a minute")
end

local function always() return true end

-- The ports of those that are left without `gone`.
local function survivors(nodes, gone, field)
	local ports = {}
	for _, node in ipairs(nodes) do
		if node ~= gone then ports[#ports + 1] = node[field] end
	end
	return ports
end

-- Prints the times, and returns their median, the shortest and the longest.
local function summary(what, times)
	local median = measure.median(times) -- This sorts them.
	say("%-36s %3d rounds: median %5.0f ms (%.0f to %.0f)", what, #times, median, times[1], times[#times])
	return median, times[1], times[#times]
end

-- A side of a failover has its `nodes`, the name of their `port` field, a `write`, and a function to find the `leader`.
local function failover_of_veena(c)
	c:start()
	c:leader():post("/v1/topics", { name = "a", partitions = 3 }, 201)
	return { nodes = c.nodes, port = "http_port", leader = function() return c:leader() end,
		write = http.format("PATCH", "/v1/topics/a", { retention_ms = 3600000 }) }
end

local function failover_of_etcd(c)
	local nodes = rivals.etcd(c, 3, 500)
	return { nodes = nodes, port = "port", leader = function() return rivals.etcd_leader(nodes) end,
		write = http.format("POST", "/v3/kv/put", { key = "YWFh", value = "YWFh" }) }
end

-- Times one failover. `fault.strike` may return a function that tells when the fault is complete. Afterwards the former
-- leader serves a write and the cluster rests, so that the next round does not measure the end of this one.
local function time_failover(of, fault)
	local leader = of.leader()
	longest_gap({ leader[of.port] }, of.write, always)
	local struck = proc.now_ms()
	local gap = longest_gap(survivors(of.nodes, leader, of.port), of.write, fault.strike(leader) or always, struck)
	fault.heal(leader)
	measure.wait_listening(leader[of.port])
	longest_gap({ leader[of.port] }, of.write, always)
	proc.sleep_ms(SETTLE_MS)
	return gap
end

-- Returns the times of veena and of etcd, which take turns.
local function compare_failovers(c, fault)
	local ours, theirs, our_gaps, their_gaps = failover_of_veena(c), failover_of_etcd(c), {}, {}
	proc.sleep_ms(SETTLE_MS)
	for round = 1, KILLS do
		our_gaps[round] = time_failover(ours, fault)
		their_gaps[round] = time_failover(theirs, fault)
	end
	return our_gaps, their_gaps
end

local function restart(node) node:start() end

measure.part("kill", { group = "failover", flags = LIKE_ETCD }, function(c)
	local ours, theirs = compare_failovers(c, { heal = restart, strike = function(node) node:kill() end })
	local our_median, _, our_slowest = summary("kill -9 of veena's leader", ours)
	local their_median, their_fastest = summary("kill -9 of etcd's", theirs)
	goal_most("failover, kill -9: median against etcd", our_median / their_median, 0.35)
	goal("failover, kill -9: etcd's fastest against veena's slowest", their_fastest / our_slowest, 1)
end)

measure.part("freeze", { group = "failover", flags = LIKE_ETCD }, function(c)
	local ours, theirs = compare_failovers(c, {
		strike = function(node) harness.freeze(node.pid) end,
		heal = function(node) proc.kill(node.pid, proc.SIGCONT) end,
	})
	local our_median = summary("SIGSTOP of veena's leader", ours)
	goal("failover, SIGSTOP: etcd's median against veena's", summary("SIGSTOP of etcd's", theirs) / our_median, 1.25)
end)

measure.part("stop", { group = "failover", flags = LIKE_ETCD }, function(c)
	local ours, gaps = failover_of_veena(c), {}
	local function stop(node)
		node:signal(proc.SIGTERM)
		return function() return not node.pid or node:ended() end
	end
	for round = 1, KILLS do gaps[round] = time_failover(ours, { strike = stop, heal = restart }) end
	goal_most("failover, SIGTERM: median, in ms", (summary("SIGTERM of veena's leader", gaps)), 50)
end)

-- ---- starts and memory ----

-- Milliseconds until the request is answered by a 2xx.
local function until_answered(port, method, target, body)
	local begun = proc.now_ms()
	repeat
		local r = http.request(port, method, target, body, nil, 5)
		if r and r.status < 300 then return proc.now_ms() - begun end
		proc.sleep_ms(1)
	until proc.now_ms() - begun > 120000
	error(target .. " is not answered")
end

-- Stores a topic's records in etcd, in one transaction. The keys begin with the topic's number.
local function putting_records(records)
	local puts = {}
	for i, record in ipairs(records) do
		puts[i] = { request_put = { key = "@" .. mime.b64("/p" .. i), value = mime.b64(record) } }
	end
	return { method = "POST", target = "/v3/kv/txn", body = json.encode { success = puts }, tries = PUT.tries }
end

-- Restarts both in turns, and returns the median times until each has served a read.
local function time_restarts(what, node, etcd, path)
	local ours, theirs = {}, {}
	for turn = 1, measure.turns do
		node:stop()
		node:start()
		ours[turn] = until_answered(node.http_port, "GET", path)
		etcd:stop(proc.SIGTERM)
		etcd:start()
		theirs[turn] = until_answered(etcd.port, "POST", "/v3/kv/range", { key = "00000001", serializable = true })
	end
	return summary("restart of veena, " .. what, ours), (summary("restart of etcd, " .. what, theirs))
end

measure.part("state", { nodes = 1, alone = true, flags = NO_SNAPSHOTS }, function(c)
	local node, count, took = c.nodes[1], sized(100000, 1000), {}
	for turn = 1, measure.turns do
		if node.pid then
			node:stop()
			node:wipe()
		end
		node:start()
		took[turn] = until_answered(node.http_port, "GET", "/v1/topics")
	end
	goal_most("an empty node's first answer, in s", measure.median(took) / 1000, 0.1)

	node:wait_ready()
	local etcd = rivals.etcd(c, 1)[1]
	local function memory(what, other)
		local ours, theirs = measure.memory_mib(node.pid, "VmRSS"), measure.memory_mib(other.pid, "VmRSS")
		say("resident memory, %s: veena %.1f MiB, etcd %.1f MiB", what, ours, theirs)
		measure.report("resident memory against etcd, " .. what, ours / theirs)
	end
	memory("empty", etcd)
	local ours, theirs = time_restarts("empty", node, etcd, "/v1/topics")
	measure.report("restart without data: against etcd", ours / theirs)
	node:wait_ready()

	fill_topics(node, count)
	fill(etcd.port, PUT, count)
	memory("one key per topic", etcd)
	local with_records = rivals.etcd(c, 1)[1]
	fill(with_records.port, putting_records(records_of_topic(node)), count)
	memory("the same 4 records per topic", with_records)
	with_records:kill()

	ours, theirs = time_restarts("100,000 topics", node, etcd, "/v1/topics/bench-1")
	goal_most("restart with 100,000 topics: against etcd with as many keys", ours / theirs, 0.35)

	-- The log holds all: 100,000 creates and as many alters. Without its mark the state is not believed.
	fill(node.http_port, ALTER, count)
	local entries = node:status().applied_index
	node:kill()
	assert(os.remove(node.data .. "/fsm.mark"))
	local begun = proc.now_ms()
	node:start()
	harness.eventually(120000, "the state is rebuilt", function() return node:status().applied_index >= entries end)
	local rate = entries / (proc.now_ms() - begun) * 1000
	say("%d entries applied anew in %.1f s, the start counted", entries, entries / rate)
	goal("rebuild from the log: entries/s", rate, 100000)
end)

measure.part("idle", { flags = {} }, function(c)
	c:start()
	c:settle()
	proc.sleep_ms(sized(5000, 100)) -- what a start leaves to do
	local seconds, before, worst = sized(30, 1), {}, 0
	for i, node in ipairs(c.nodes) do before[i] = measure.processor_us { node.pid } end
	proc.sleep_ms(seconds * 1000)
	for i, node in ipairs(c.nodes) do
		local share = (measure.processor_us { node.pid } - before[i]) / seconds / 1e6 * 100
		say("%s idle: %.2f %% of a core", node.id, share)
		worst = math.max(worst, share)
	end
	goal_most("three idle nodes: the busiest, in % of a core", worst, 0.5)
end)

measure.finish()
