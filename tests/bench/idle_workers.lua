-- What idle workers cost the servers, and how long a pause of the servers they survive, beside the previous release.

local harness = require "cluster.harness"
local new_results = require "bench.results"
local steps = require "bench.steps"
local proc = harness.proc

local SIZES = os.getenv("SIZES") or "10 1000"
local PAUSES = os.getenv("PAUSES")
local ROUNDS = tonumber(os.getenv("ROUNDS")) or 1
local QUIET_S = tonumber(os.getenv("QUIET_S")) or 60 -- The database is written back every 30 s.
local LEASE_MS = 9000

local function count_lines(path, line)
	return select(2, ("\n" .. harness.read(path)):gsub("\n" .. line .. "%f[\n]", ""))
end

local function wait_until_all_run(out, count)
	harness.eventually(300000, "every shard runs", function()
		return count_lines(out, "start") - count_lines(out, "stop") == count
	end)
	proc.sleep_ms(LEASE_MS)
end

-- The topic is created last, so that each worker gets one shard at once.
local function start_workers(c, count)
	local leader = c:leader()
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	local token = leader:post("/v1/tokens", { username = "admin" }, 201).json.token
	local out = c.dir .. "/workers.out"
	c:spawn { os.getenv("IDLE_WORKERS"), table.concat(urls, ","), token, tostring(count), out = out }
	harness.eventually(120000, "every worker has registered", function()
		return leader:get("/v1/health").json.members.alive == count + #c.nodes
	end)
	leader:patch("/v1/settings", { max_partitions = 4096 }, 200)
	leader:post("/v1/topics", { name = "jobs", stateless = true, partitions = count }, 201)
	wait_until_all_run(out, count)
	return out
end

local function measure(c, count, record)
	local out = start_workers(c, count)
	local cpu_s = steps.cpu_s(c.nodes)
	local bytes = steps.written_bytes(c.nodes)
	proc.sleep_ms(QUIET_S * 1000)
	record("% of a core, for all three servers", (steps.cpu_s(c.nodes) - cpu_s) / QUIET_S * 100)
	record("GB written a day by each server", (steps.written_bytes(c.nodes) - bytes) / #c.nodes / QUIET_S * 86400 / 1e9)
	-- After a longer pause all workers reconnect, and a thousand in one process then use up the machine's CPU.
	local pauses = PAUSES or count > 100 and "2.5" or "4 4.5"
	for pause_s in pauses:gmatch("%S+") do
		local stops = count_lines(out, "stop")
		for _, node in ipairs(c.nodes) do node:pause() end
		proc.sleep_ms(math.floor(pause_s * 1000))
		for _, node in ipairs(c.nodes) do node:resume() end
		proc.sleep_ms(LEASE_MS // 2)
		record(("shards stopped by a pause of %s s"):format(pause_s), count_lines(out, "stop") - stops)
		wait_until_all_run(out, count)
	end
end

for size in SIZES:gmatch("%d+") do
	local results = new_results(size .. " workers", "old", "new")
	for turn = 1, 2 * ROUNDS do
		local build = turn % 2 == 1 and "old" or "new"
		local c = harness.new { nodes = 3, disk = true, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
		for _, node in ipairs(c.nodes) do
			node.program = build == "old" and assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE") or nil
		end
		local ok, err = pcall(function()
			c:start()
			measure(c, tonumber(size), function(...) results:record(build, ...) end)
		end)
		c:close()
		assert(ok, err)
	end
	results:print()
end
