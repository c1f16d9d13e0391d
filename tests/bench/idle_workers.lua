-- What workers cost the servers while they join, are replaced and then idle, and how long a pause of the servers they
-- survive, beside the previous release and etcd.

local harness = require "cluster.harness"
local idle = require "bench.idle"
local steps = require "bench.steps"
local proc = harness.proc

local SIZES = os.getenv("SIZES") or "10 40 300 1000"
local PAUSES = os.getenv("PAUSES")
local HEARTBEAT_S = 1
local LEASE_MS = 9000
local SETTLED_MS = 3000

local function count_lines(path, line)
	return select(2, ("\n" .. harness.read(path)):gsub("\n" .. line .. "%f[\n]", ""))
end

local function wait_until_settled(out, count)
	local starts
	repeat
		harness.eventually(300000, "every shard runs", function()
			starts = count_lines(out, "start")
			return starts - count_lines(out, "stop") == count
		end)
		proc.sleep_ms(SETTLED_MS)
	until count_lines(out, "start") == starts and starts - count_lines(out, "stop") == count
end

-- Records the servers' CPU time until the workers have printed `line`, and their shards have stopped moving.
local function time_until(c, out, count, line, record)
	local cpu_s = steps.cpu_s(c.nodes)
	harness.eventually(900000, "every worker has " .. line, function()
		return count_lines(out, line) == 1 or proc.sleep_ms(200)
	end)
	wait_until_settled(out, count)
	record(("CPU s until all have %s"):format(line), steps.cpu_s(c.nodes) - cpu_s)
end

-- The topic exists first. If it came last, all workers would get a shard, and send their heartbeats, at one moment.
local function start_workers(c, count, out)
	local leader = c:leader()
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	local token = leader:post("/v1/tokens", { username = "admin" }, 201).json.token
	leader:patch("/v1/settings", { max_partitions = 4096 }, 200)
	leader:post("/v1/topics", { name = "jobs", stateless = true, partitions = count }, 201)
	return c:spawn { os.getenv("IDLE_WORKERS"), table.concat(urls, ","), token, tostring(count), "jobs", "w",
		out = out }
end

local function measure(c, count, record)
	local out = c.dir .. "/workers.out"
	local pid = start_workers(c, count, out)
	time_until(c, out, count, "joined", record)
	proc.kill(pid, proc.SIGHUP)
	time_until(c, out, count, "been replaced", record)
	idle.measure(c, "jobs", record)
	-- After a longer pause all workers reconnect, and a thousand in one process then use up the machine's CPU.
	local pauses = PAUSES or count > 100 and "2.5" or "4 4.5"
	for pause_s in pauses:gmatch("%S+") do
		proc.sleep_ms(LEASE_MS)
		local stops = count_lines(out, "stop")
		for _, node in ipairs(c.nodes) do node:pause() end
		proc.sleep_ms(math.floor(pause_s * 1000))
		for _, node in ipairs(c.nodes) do node:resume() end
		proc.sleep_ms(LEASE_MS // 2)
		record(("shards stopped by a pause of %s s"):format(pause_s), count_lines(out, "stop") - stops)
		wait_until_settled(out, count)
	end
end

for size in SIZES:gmatch("%d+") do
	local count = tonumber(size)
	idle.compare(count, "workers", HEARTBEAT_S, function(c, record) measure(c, count, record) end)
end
