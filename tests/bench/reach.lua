-- How far back can an idle cluster replay? This counts what heartbeats add to the log of three servers with six data
-- nodes and default settings, first without workers and then with more and more. They are counts, so the machine need
-- not be idle. docs/policies/simulate.md has the results.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local proc = harness.proc

local SNAPSHOT_BYTES = 96 << 20 -- HEARTBEAT_BYTES_MIN in src/node/snapshot/take.c
local SECONDS = tonumber(os.getenv("SECONDS_EACH")) or 60
local WORKERS = { 0, 3, 10 }
local SETTLE_MS = 15000

local function pass_time(ms)
	local end_ms = proc.now_ms() + ms
	harness.eventually(ms + 10000, "time has passed", function() return proc.now_ms() >= end_ms end)
end

-- A segment has its full size from the start, and zeros after its records.
local function measure_log(node)
	local index = node:get("/v1/log?limit=1", 200).json.last_index
	local names = assert(io.popen(("ls %s/wal/*"):format(node.data)))
	local bytes = 0
	for name in names:lines() do
		local segment = harness.read(name)
		bytes = bytes + (segment:find(("\0"):rep(4096), 1, true) or #segment)
	end
	names:close()
	return index, bytes
end

local function run(c)
	c:start()
	local fleet = Fleet.build(c, { datanodes = 6,
		topics = { { name = "t", partitions = 24, replicas = 3 }, { name = "jobs", stateless = true, partitions = 10 } } })
	print("| Workers | Entries a minute | KiB a minute | Hours between snapshots |\n|---|---|---|---|")
	local started = 0
	for _, workers in ipairs(WORKERS) do
		for i = started + 1, workers do
			local argv = datanodes.command(c, os.getenv("VEENA"), "admin", "worker", "--topic", "jobs", "--", "sleep", "3600")
			argv.out = ("%s/worker-%d.log"):format(c.dir, i)
			c:spawn(argv)
		end
		started = workers
		fleet:wait("the workers have registered", function()
			local count = 0
			for _, member in ipairs(fleet.node:get("/v1/cluster/members", 200).json.members) do
				if member.kind == "worker" then count = count + 1 end
			end
			return count == workers
		end)
		pass_time(SETTLE_MS)
		local began_ms = proc.now_ms()
		local first_index, first_bytes = measure_log(fleet.node)
		pass_time(SECONDS * 1000)
		local minutes = (proc.now_ms() - began_ms) / 60000
		local index, bytes = measure_log(fleet.node)
		local per_minute = (bytes - first_bytes) / minutes
		print(("| %d | %.0f | %.1f | %.0f |"):format(workers, (index - first_index) / minutes, per_minute / 1024,
			SNAPSHOT_BYTES / per_minute // 60))
	end
end

local c = harness.new { nodes = 3, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
local ok, err = pcall(run, c)
c:close()
assert(ok, err)
