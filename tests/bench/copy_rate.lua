-- `make bench-copy-rate`: drains an example broker under max_copy_rate, with default timings. It measures how fast the
-- backlog of the copies shrinks, from the sizes of the log files, and the latency of the producers.

local kit = require "veena.conformance.kit"
local runner = require "veena.conformance.runner"
local uv = require "luv"

local RATE = math.tointeger(tonumber(os.getenv("RATE") or "")) or 1000000 -- bytes per second
local PARTITIONS = 4
local WRITES_PER_S = 20 -- of each producer
local VALUE = ("x"):rep(2 * RATE // (PARTITIONS * WRITES_PER_S)) .. "\n" -- Together they write twice the rate.
local PRELOAD_S = 8 -- of such writes
local WINDOW_S = 15
local SETTLE_S = 3 -- The copies start with a second of credit.
local TOLERANCE = 0.1
local FAILOVER_S = 10
local BIN = uv.exepath():match("^.*/")

---@class bench.Producer
---@field input table
---@field sent number[] when each value was due
---@field latencies number[]

local adapter = dofile "contrib/go/cmd/example-broker/conformance.lua"
local start = adapter.start

-- The brokers connect to each other directly, because the tester's proxy would be the bottleneck.
---@param b conformance.Broker
---@return table
function adapter.start(b)
	local argv = start(b)
	return table.move({ "--addr", b.listen }, 1, 2, #argv + 1, argv)
end

---@return bench.Producer
local function start_producer(w, partition)
	local p = { input = uv.new_pipe(), sent = {}, latencies = {} }
	local output = uv.new_pipe()
	local args = { "produce", "--url", w.brokers[1].urls, "--token-file", w.dir .. "/admin-token",
		"t", tostring(partition) }
	assert(uv.spawn(BIN .. "example-broker", { args = args, stdio = { p.input, output, 2 } }, function() end))
	output:read_start(function(_, offsets)
		for _ in (offsets or ""):gmatch("\n") do
			table.insert(p.latencies, kit.now() - p.sent[#p.latencies + 1])
		end
	end)
	return p
end

local function send(producers)
	for _, p in ipairs(producers) do
		table.insert(p.sent, kit.now())
		p.input:write(VALUE)
	end
end

local function wait_acknowledged(w, producers)
	for _, p in ipairs(producers) do
		w:wait("a producer stopped", function() return #p.latencies == #p.sent end)
	end
end

-- Writes on a fixed schedule while `work` runs, so that a stall counts for every write that it delays.
---@return string summary of the latencies
local function while_writing(w, producers, work)
	local first = #producers[1].sent + 1
	local timer = uv.new_timer()
	local from = kit.now()
	timer:start(0, 5, function()
		while #producers[1].sent - first + 1 < (kit.now() - from) * WRITES_PER_S do send(producers) end
	end)
	work()
	timer:close()
	local seconds = kit.now() - from
	wait_acknowledged(w, producers)
	local all = {}
	for _, p in ipairs(producers) do table.move(p.latencies, first, #p.latencies, #all + 1, all) end
	table.sort(all)
	return ("p99 %.1f ms, longest %.1f ms (%d writes in %.1f s)"):format(1000 * all[math.ceil(#all * 0.99)],
		1000 * all[#all], #all, seconds)
end

local function log_size(b, key)
	local stat = uv.fs_stat(adapter.log_file(b, { key = key }))
	return stat and stat.size or 0
end

local function total_size(b, keys)
	local total = 0
	for _, key in ipairs(keys) do total = total + log_size(b, key) end
	return total
end

-- The slope of a least-squares line through the backlog, which rises and falls with each turn of a copy.
---@return number bytes per second
local function measure_shrinking(w, keys, target)
	local from = kit.now()
	local n, sum_t, sum_y, sum_tt, sum_ty = 0, 0, 0, 0, 0
	while kit.now() - from < WINDOW_S do
		local t = kit.now() - from
		local backlog = total_size(w.brokers[1], keys) - total_size(target, keys)
		n = n + 1
		sum_t = sum_t + t
		sum_y = sum_y + backlog
		sum_tt = sum_tt + t * t
		sum_ty = sum_ty + t * backlog
		w:sleep(0.05)
	end
	return -(n * sum_ty - sum_t * sum_y) / (n * sum_tt - sum_t * sum_t)
end

-- Adds a broker, to which the drain must move every replica of `leaver`.
---@return conformance.Broker target
local function prepare_drain(w, leaver)
	w:pause_rebalance()
	w:add_brokers(1)
	w.servers:call("POST", ("/v1/cluster/members/%s/decommission"):format(leaver.id), {})
	return w.brokers[#w.brokers]
end

local function start_drain(w, keys, target)
	w:resume_rebalance()
	for _, key in ipairs(keys) do
		w:wait("a copy did not start", function() return log_size(target, key) > 0 end)
	end
end

local function wait_drained(w)
	w:wait("the drain did not end", function()
		w:sleep(0.1)
		return not w.servers:call("GET", "/v1/cluster/moves?consistency=strong").moves[1]
	end)
end

local function measure(w)
	w.servers:call("PATCH", "/v1/settings", { failover_after_s = FAILOVER_S, dead_after_s = 30, replica_stall_s = 15,
		member_heartbeat_ms = 5000, max_copy_rate = RATE })
	local topic = w.servers:call("POST", "/v1/topics", { name = "t", partitions = PARTITIONS, replicas = 2 })
	kit.write_file(w.dir .. "/admin-token", w.servers.token)
	local producers = {}
	local keys = {}
	for i = 1, PARTITIONS do
		producers[i] = start_producer(w, i - 1)
		keys[i] = ("t-%s-%d"):format(topic.id, i - 1)
	end
	for _ = 1, PRELOAD_S * WRITES_PER_S do send(producers) end
	wait_acknowledged(w, producers)

	local misses = 0
	local function print_rate(what, rate)
		local is_met = math.abs(rate / RATE - 1) <= TOLERANCE
		if not is_met then misses = misses + 1 end
		print(("%s: the backlog shrinks by %.0f bytes/s, %.3f of the rate: %s"):format(what, rate, rate / RATE,
			is_met and "met" or "MISSED"))
	end
	print("no drain: " .. while_writing(w, producers, function() w:sleep(WINDOW_S + 2 * SETTLE_S) end))

	local target = prepare_drain(w, w.brokers[2])
	start_drain(w, keys, target)
	w:sleep(SETTLE_S)
	print_rate("idle partitions", measure_shrinking(w, keys, target))
	print("limited drain: " .. while_writing(w, producers, function()
		w:sleep(SETTLE_S)
		print_rate("written at twice the rate", measure_shrinking(w, keys, target))
		wait_drained(w)
	end))

	w.servers:call("PATCH", "/v1/settings", { max_copy_rate = 0 })
	target = prepare_drain(w, target)
	w:sleep(2 * SETTLE_S) -- The target reports its load.
	print("unlimited drain: " .. while_writing(w, producers, function()
		start_drain(w, keys, target)
		wait_drained(w)
	end))

	for _, p in ipairs(producers) do p.input:shutdown() end
	assert(misses == 0, "the backlog did not shrink within 10% of the rate")
end

local veenad = assert(uv.fs_realpath(os.getenv("VEENAD") or BIN .. "veenad"))
local options = { veenad = veenad, failover_s = FAILOVER_S, patience_s = 120,
	suite = require "veena.conformance.brokers" }
local result
runner.in_parallel(options, 1, function()
	result = runner.run(adapter, options, { name = "benchmark", brokers = 2, short = true, run = measure })
end)
assert(result.status == "passed", ("%s; see %s"):format(result.message, result.logs))
