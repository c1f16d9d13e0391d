-- `make bench-broker`: six example brokers with default settings, and one `example-broker produce` per partition.
-- It measures the pause in writes after a leader is killed or frozen, and counts failed and lost writes.

local kit = require "veena.conformance.kit"
local runner = require "veena.conformance.runner"
local uv = require "luv"

local BROKERS, PARTITIONS, FAILOVER_S = tonumber(os.getenv("BROKERS") or "") or 6, 6, 10
local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 10
local PAUSE_MS = 10 -- between a producer's writes
local BIN = uv.exepath():match("^.*/")
local BROKER = BIN .. "example-broker"

local adapter = dofile "contrib/go/cmd/example-broker/conformance.lua"
local start = adapter.start

function adapter.start(b)
	local argv = start(b)
	b.http_port = b.http_port or b.world:new_port()
	return table.move({ "--http", b.host .. ":" .. b.http_port }, 1, 2, #argv + 1, argv)
end

local function wait_ready(w, b)
	w:wait(b.id .. " did not become ready", function()
		return select(2, pcall(function()
			local c <close> = kit.connect(b.host, b.http_port)
			c:send("GET /readyz HTTP/1.0\r\n\r\n")
			return c:line()
		end)) == "HTTP/1.0 200 OK"
	end)
end

local function command(w, verb, partition)
	return { BROKER, verb, "--url", w.brokers[1].urls, "--token-file", w.dir .. "/admin-token", "t", tostring(partition) }
end

-- It sends the numbers from 1, each after the previous one is acknowledged, and ends with its input.
local function start_producer(w, partition)
	local p, input, output, timer = { times = {} }, uv.new_pipe(), uv.new_pipe(), uv.new_timer()
	assert(uv.spawn(BROKER, { args = { table.unpack(command(w, "produce", partition), 2) }, stdio = { input, output, 2 } },
		function(code) p.status = code end))
	local function send() return p.stopping and input:shutdown() or input:write(#p.times + 1 .. "\n") end
	output:read_start(function(_, bytes)
		if bytes then
			p.times[#p.times + 1] = kit.now()
			timer:start(PAUSE_MS, 0, send)
		end
	end)
	send()
	return p
end

-- Waits until every producer has made progress, and returns the longest pause of any that ended after `from`.
local function longest_pause(w, producers, from)
	local longest, now = 0, kit.now()
	for _, p in ipairs(producers) do
		w:wait("a producer stopped", function() return (p.times[#p.times - 2] or 0) > now end)
		for i = #p.times, 2, -1 do
			if p.times[i] < from then break end
			longest = math.max(longest, p.times[i] - p.times[i - 1])
		end
	end
	return longest
end

local function measure(w)
	w.servers:call("PATCH", "/v1/settings", { failover_after_s = FAILOVER_S, dead_after_s = 30, replica_stall_s = 15,
		member_heartbeat_ms = 5000 })
	w.servers:call("POST", "/v1/topics", { name = "t", partitions = PARTITIONS, replicas = 3, min_in_sync = 2 })
	kit.write_file(w.dir .. "/admin-token", w.servers.token)
	local producers, pauses = {}, {}
	for i = 1, PARTITIONS do producers[i] = start_producer(w, i - 1) end
	w:sleep(FAILOVER_S) -- A new Raft leader hands nothing over early.

	local from = kit.now()
	for _, b in ipairs(w.brokers) do
		assert(b:stop() == 0)
		b:start()
		wait_ready(w, b)
	end
	print(("rolling restart of %d brokers: %.1f s, longest pause %.2f s"):format(BROKERS, kit.now() - from,
		longest_pause(w, producers, from)))

	for round = 1, ROUNDS do
		local b = w:assignment({ path = "/v1/topics/t/partitions/" .. round % PARTITIONS }).leader
		from = kit.now()
		b:kill()
		pauses[round] = longest_pause(w, producers, from)
		b:start()
		wait_ready(w, b)
		w:sleep(2)
	end
	table.sort(pauses)
	print(("pauses:" .. (" %.3f"):rep(ROUNDS)):format(table.unpack(pauses)))
	local median, worst = pauses[(ROUNDS + 1) // 2], pauses[ROUNDS]
	print(("kill -9 of a leader, %d times: median pause %.2f s, longest %.2f s (%.3f and %.3f of failover_after_s)")
		:format(ROUNDS, median, worst, median / FAILOVER_S, worst / FAILOVER_S))

	local frozen = w:assignment({ path = "/v1/topics/t/partitions/0" }).leader
	from = kit.now()
	frozen:freeze()
	print(("frozen leader: pause %.2f s"):format(longest_pause(w, producers, from)))
	frozen:thaw()

	local acknowledged, failed, lost, repeated = 0, 0, 0, 0
	for i, p in ipairs(producers) do
		p.stopping = true
		failed = failed + (w:wait("a producer did not end", function() return p.status end) == 0 and 0 or 1)
		local stored = {}
		for value in kit.run(command(w, "consume", i - 1), 60):gmatch("%d+") do
			repeated, stored[tonumber(value)] = repeated + (stored[tonumber(value)] and 1 or 0), true
		end
		for value = 1, #p.times do lost = lost + (stored[value] and 0 or 1) end
		acknowledged = acknowledged + #p.times
	end
	print(("%d writes acknowledged: %d failed, %d lost, %d repeated by a retry"):format(acknowledged, failed, lost,
		repeated))
	assert(failed + lost == 0, "writes failed or were lost")
end

local veenad = assert(uv.fs_realpath(os.getenv("VEENAD") or BIN .. "veenad"))
local options, result = { veenad = veenad, failover_s = FAILOVER_S, patience_s = 60,
	suite = require "veena.conformance.brokers" }, nil
runner.in_parallel(options, 1, function()
	result = runner.run(adapter, options, { name = "benchmark", brokers = BROKERS, short = true, run = measure })
end)
assert(result.status == "passed", ("%s; see %s"):format(result.message, result.logs))
