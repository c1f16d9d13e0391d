-- What the benchmarks of idle workers and brokers share: the measurement, and the turns of the builds and of etcd.

local harness = require "cluster.harness"
local new_results = require "bench.results"
local rivals = require "bench.rivals"
local steps = require "bench.steps"

local BUILDS = os.getenv("BUILDS") or "old new etcd"
local ROUNDS = tonumber(os.getenv("ROUNDS")) or 1
local QUIET_S = tonumber(os.getenv("QUIET_S")) or 60 -- The database is written back every 30 s.
local SERVERS = 3
local LEASE_S = 9

local idle = {}

local function measure_servers(servers, record)
	local cpu_s, bytes = steps.cpu_s(servers), steps.written_bytes(servers)
	harness.proc.sleep_ms(QUIET_S * 1000)
	record("idle, % of a core for all three servers", (steps.cpu_s(servers) - cpu_s) / QUIET_S * 100)
	record("idle, GB written a day by each server",
		(steps.written_bytes(servers) - bytes) / #servers / QUIET_S * 86400 / 1e9)
end

function idle.measure(c, record)
	local function read_index() return c.nodes[1]:get("/v1/status").json.applied_index end
	local first = read_index()
	measure_servers(c.nodes, record)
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
	harness.proc.sleep_ms(LEASE_S * 1000)
	measure_servers(nodes, record)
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
