-- The CPU time of a write that concerns no worker, beside idle workers and without them.

local harness = require "cluster.harness"
local new_worker = require "bench.cost.worker"
local socket = require "socket"
local tasks = require "bench.tasks"
local with_server = require "bench.cost.server"

local WORKERS = 1000
local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 15
local WRITES, WRITING_S = 200, 1 -- A round ends at either limit, and so before the long polls do.
local PAUSE_S = 0.002

local function median(values)
	table.sort(values)
	return values[(#values + 1) // 2]
end

local function connect(server) return assert(harness.http.connect(server.node.http_port)) end

local function send(worker, method, path, body)
	local headers = worker.server.cluster:with_credentials { ["X-Veena-Session"] = worker.session:match(" (%S+)") }
	assert(worker.conn:send(harness.http.format(method, worker.path .. path, body, headers)))
end

local function receive_all(workers)
	for _, worker in ipairs(workers) do
		local response = assert(worker.conn:receive())
		assert(response.status == 200, response.body)
		worker.version = response.json.version
	end
end

local retention_ms = 3600000

-- Returns the CPU seconds per write. The workers send their own requests before the writes, and only wait during them.
local function measure_round(server, workers)
	for _, worker in ipairs(workers) do send(worker, "POST", "/heartbeat", { version = worker.version }) end
	receive_all(workers)
	local conn, cpu_s, headers = connect(server), server:cpu_clock(""), server.cluster:with_credentials()
	for _, worker in ipairs(workers) do send(worker, "GET", "/changes?version=" .. worker.version) end
	socket.sleep(0.2)
	local count, before, deadline = 0, cpu_s(), socket.gettime() + WRITING_S
	repeat
		retention_ms, count = retention_ms + 1, count + 1
		assert(assert(conn:request("PATCH", "/v1/topics/other", { retention_ms = retention_ms }, headers)).status == 200)
		socket.sleep(PAUSE_S)
	until count == WRITES or socket.gettime() > deadline
	local each = (cpu_s() - before) / count
	conn:close()
	receive_all(workers)
	return each
end

local function measure(server, workers)
	local rounds = {}
	for i = 1, ROUNDS do rounds[i] = measure_round(server, workers) end
	return median(rounds)
end

with_server(function(server)
	server:call("POST", "/v1/cluster/members", { id = "b1", addr = "127.0.0.1:1" })
	server:call("POST", "/v1/topics", { name = "other" })
	local alone, workers = measure(server, {}), {}
	tasks.each(WORKERS, 100, function(i) workers[i] = new_worker(server, "jobs") end)
	for _, worker in ipairs(workers) do worker.conn = connect(server) end
	local beside = measure(server, workers)
	print(("%.0f us of CPU time per write without workers, and %.0f us beside them"):format(1e6 * alone, 1e6 * beside))
	print(("\n| CPU of an unrelated write beside %d workers, against none | %.2f times |"):format(WORKERS, beside / alone))
end)
