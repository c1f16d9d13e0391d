-- What the benchmarks of idle workers and brokers share: the measurement, and the turns of the builds and of etcd.

local harness = require "cluster.harness"
local new_results = require "bench.results"
local rivals = require "bench.rivals"
local steps = require "bench.steps"

local BUILDS = os.getenv("BUILDS") or "old new etcd"
local ROUNDS = tonumber(os.getenv("ROUNDS")) or 1
local QUIET_S = tonumber(os.getenv("QUIET_S")) or 120 -- The database is written back every 30 s.
local CHANGE_S = 120
local SERVERS = 3
local LEASE_S = 9

local idle = {}

-- Returns what the device of `dir` has received from all processes, with the file system's journal. It is nil for a
-- file system without a device of its own.
local function read_device_bytes(dir)
	local stat <close> = assert(io.popen(("cat /sys/dev/block/$(stat -c %%Hd:%%Ld '%s')/stat 2>/dev/null"):format(dir)))
	local sectors = stat:read("a"):match(("%s*%d+"):rep(6) .. "%s+(%d+)")
	return sectors and 512 * sectors
end

local function measure_servers(c, servers, wait, record)
	local function per_day(bytes) return bytes / #servers / QUIET_S * 86400 / 1e9 end
	assert(os.execute(("sync -f '%s'"):format(c.dir)))
	local cpu_s, bytes, device_bytes = steps.cpu_s(servers), steps.written_bytes(servers), read_device_bytes(c.dir)
	wait(QUIET_S)
	record("idle, % of a core for all three servers", (steps.cpu_s(servers) - cpu_s) / QUIET_S * 100)
	record("idle, GB a day that each server dirties", per_day(steps.written_bytes(servers) - bytes))
	if device_bytes then
		record("idle, GB a day that the disk gets for each server", per_day(read_device_bytes(c.dir) - device_bytes))
	end
end

local function sleep(seconds)
	harness.proc.sleep_ms(seconds * 1000)
end

-- Measures a cluster in which only the labels of `topic` change, every two minutes. The first two minutes do not count,
-- because the servers are still writing what the earlier steps have left.
function idle.measure(c, topic, record)
	local function read_index() return c.nodes[1]:get("/v1/status").json.applied_index end
	local function wait(seconds)
		for begun_s = 0, seconds - 1, CHANGE_S do
			c:leader():patch("/v1/topics/" .. topic, { labels = { index = tostring(read_index()) } }, 200)
			sleep(math.min(CHANGE_S, seconds - begun_s))
		end
	end
	wait(CHANGE_S)
	local first = read_index()
	measure_servers(c, c.nodes, wait, record)
	record("idle, log entries a second", (read_index() - first) / QUIET_S)
end

local function call_etcd(node, path, body)
	local r = assert(harness.http.request(node.port, "POST", "/v3/lease/" .. path, body))
	return assert(r.status == 200 and r.json, r.body)
end

-- h2load repeats one message, so all clients of a server renew the same lease, which favours etcd. Each has its own
-- connection, and they start one after another within an interval.
local function renew_lease(c, node, id, clients, interval_s)
	local body = ("%s/lease-%d"):format(c.dir, id)
	assert(assert(io.open(body, "wb")):write(string.pack(">Bs4", 0, string.char(1 << 3, id)))):close()
	c:spawn { "h2load", "-c", tostring(clients), "-n", tostring(clients * 10 * QUIET_S), "--rps", tostring(1 / interval_s),
		"-r", "1", "--rate-period", ("%dms"):format(interval_s * 1000 // clients), "-d", body,
		"-H", "content-type: application/grpc", "-H", "te: trailers",
		("http://127.0.0.1:%d/etcdserverpb.Lease/LeaseKeepAlive"):format(node.port), out = body .. ".log" }
end

local function measure_etcd(c, count, interval_s, record)
	local nodes = rivals.etcd(c, SERVERS)
	local leader = rivals.etcd_leader(nodes)
	for id = count, 1, -1 do
		call_etcd(leader, "grant", { ID = id, TTL = id <= SERVERS and LEASE_S or 86400 })
	end
	for id, node in ipairs(nodes) do
		renew_lease(c, node, id, (count + SERVERS - id) // SERVERS, interval_s)
	end
	sleep(LEASE_S)
	measure_servers(c, nodes, sleep, record)
	assert(#call_etcd(leader, "leases", "{}").leases == count, "etcd has not renewed a lease")
end

-- Prints a table for `count` members that each renew a lease every `interval_s`. `run(c, record)` gets a started
-- cluster of one build.
function idle.compare(count, noun, interval_s, run)
	local results = new_results(("%d %s"):format(count, noun), "old", "new", "etcd")
	for _ = 1, ROUNDS do
		for build in BUILDS:gmatch("%a+") do
			local function record(...) results:record(build, ...) end
			local c = harness.new { nodes = SERVERS, disk = true, auth = "benchmark-password",
				flags = { "--own-partitions", "off" } }
			for _, node in ipairs(c.nodes) do
				node.program = build == "old" and assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE") or nil
			end
			local ok, err = pcall(function()
				if build == "etcd" then return measure_etcd(c, count, interval_s, record) end
				c:start()
				run(c, record)
			end)
			c:close()
			assert(ok, err)
		end
	end
	results:print()
end

return idle
