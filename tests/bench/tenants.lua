-- What thousands of tenants cost the servers, and what other fleets add to the rollout of one service. The workers use
-- the Go library. The previous release has no patterns, so it takes part only in the rollouts.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local new_results = require "bench.results"
local steps = require "bench.steps"
local proc = harness.proc

local PARTS = os.getenv("PARTS") or "tenants services brokers"
local SIZES = os.getenv("SIZES") or "500 5000"
local QUIET_S = tonumber(os.getenv("QUIET_S")) or 60
local WORKERS = 20
local CREATES = 30
local CREATE_EVERY_MS = 1000
local REPLACEMENTS = 10
local SERVICES = 60
local SETTLED_MS = 3000

---A process of idle-workers, and the lines that it has printed.
---@class bench.Workers
---@field pid integer
---@field out file*
---@field lines table<string, integer>

---@type fun(c: table, name: string, count: integer, topic: string): bench.Workers
local function start_workers(c, name, count, topic)
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	local token = c:leader():post("/v1/tokens", { username = "admin" }, 201).json.token
	local path = ("%s/%s.out"):format(c.dir, name)
	assert(io.open(path, "w")):close()
	local pid = c:spawn { os.getenv("IDLE_WORKERS"), table.concat(urls, ","), token, tostring(count), topic, name,
		out = path }
	return { pid = pid, out = assert(io.open(path)), lines = {} }
end

---@type fun(groups: bench.Workers[], line: string): integer
local function count(groups, line)
	local total = 0
	for _, workers in ipairs(groups) do
		for printed in workers.out:read("a"):gmatch("[^\n]+") do
			workers.lines[printed] = (workers.lines[printed] or 0) + 1
		end
		total = total + (workers.lines[line] or 0)
	end
	return total
end

---Returns the seconds that it has waited.
---@type fun(what: string, is_done: fun(): boolean): number
local function await(what, is_done)
	local began_ms = proc.now_ms()
	while not is_done() do
		assert(proc.now_ms() < began_ms + 600000, "timed out until " .. what)
		proc.sleep_ms(10)
	end
	return (proc.now_ms() - began_ms) / 1000
end

---@type fun(groups: bench.Workers[]): integer
local function count_running(groups)
	return count(groups, "start") - count(groups, "stop")
end

---@type fun(groups: bench.Workers[], shards: integer)
local function settle(groups, shards)
	repeat
		await("every shard runs", function() return count_running(groups) == shards end)
		local starts = count(groups, "start")
		proc.sleep_ms(SETTLED_MS)
	until count(groups, "start") == starts
end

---Returns the servers' CPU seconds in a second of rest.
---@type fun(c: table, seconds: number): number
local function measure_rest(c, seconds)
	local cpu_s = steps.cpu_s(c.nodes)
	proc.sleep_ms(math.floor(seconds * 1000))
	return (steps.cpu_s(c.nodes) - cpu_s) / seconds
end

---Returns the seconds that `work` takes, and the servers' CPU seconds beyond those of resting as long.
---@type fun(c: table, resting: number, work: fun()): number, number
local function measure_work(c, resting, work)
	local cpu_s = steps.cpu_s(c.nodes)
	local began_ms = proc.now_ms()
	work()
	local seconds = (proc.now_ms() - began_ms) / 1000
	return seconds, steps.cpu_s(c.nodes) - cpu_s - resting * seconds
end

---@type fun(c: table, name: string, shards: integer)
local function create(c, name, shards)
	c.fleet.node:post("/v1/topics", { name = name, stateless = true, partitions = shards }, 201)
end

---@type fun(c: table, groups: bench.Workers[], resting: number, record: function)
local function measure_creates(c, groups, resting, record)
	local stops = count(groups, "stop")
	local longest_s = 0
	local _, cpu_s = measure_work(c, resting, function()
		for number = 1, CREATES do
			local starts = count(groups, "start")
			local began_ms = proc.now_ms()
			create(c, "tenant.new" .. number, 1)
			await("the tenant runs", function() return count(groups, "start") > starts end)
			longest_s = math.max(longest_s, (proc.now_ms() - began_ms) / 1000)
			proc.sleep_ms(CREATE_EVERY_MS)
		end
	end)
	record("longest s from a create to its start", longest_s)
	record("CPU ms for a create", cpu_s / CREATES * 1000)
	record("shards that the creates restarted", count(groups, "stop") - stops)
end

---@type fun(c: table, tenants: integer, record: function)
local function measure_tenants(c, tenants, record)
	local survivors = start_workers(c, "w", WORKERS - 1, "tenant.*")
	local victim = start_workers(c, "victim", 1, "tenant.*")
	local groups = { survivors, victim }
	await("the workers have joined", function() return count(groups, "joined") == 2 end)
	for number = 1, tenants do create(c, "tenant." .. number, 1) end
	settle(groups, tenants)
	local resting = measure_rest(c, QUIET_S)
	record("idle, % of a core for all three servers", resting * 100)
	measure_creates(c, groups, resting, record)

	local node = c.fleet.node
	local victim_path
	for _, member in ipairs(node:get("/v1/cluster/members", 200).json.members) do
		if member.id:find("^victim") then victim_path = "/v1/cluster/members/" .. member.id end
	end
	proc.kill(victim.pid, proc.SIGKILL)
	await("the worker has expired", function() return node:get(victim_path).status == 404 end)
	local seconds, cpu_s = measure_work(c, resting, function()
		await("its tenants run", function() return count_running { survivors } == tenants + CREATES end)
	end)
	record("s from a worker's expiry until its tenants run", seconds)
	record("CPU s for that", cpu_s)
end

---@type fun(c: table, title: string, record: function)
local function measure_rollout(c, title, record)
	create(c, "jobs", 2 * REPLACEMENTS)
	local groups = { start_workers(c, "w", REPLACEMENTS, "jobs") }
	await("the workers have joined", function() return count(groups, "joined") == 1 end)
	settle(groups, 2 * REPLACEMENTS)
	local seconds, cpu_s = measure_work(c, measure_rest(c, QUIET_S / 3), function()
		proc.kill(groups[1].pid, proc.SIGHUP)
		await("the workers are replaced", function() return count(groups, "been replaced") == 1 end)
	end)
	record("s to replace a worker " .. title, seconds / REPLACEMENTS)
	record("CPU ms to replace a worker " .. title, cpu_s / REPLACEMENTS * 1000)
end

local ROLLOUTS = {}

function ROLLOUTS.services(c, record)
	for number = 0, SERVICES - 1 do create(c, "service" .. number, 4) end
	settle({ start_workers(c, "other", SERVICES, "service#") }, 4 * SERVICES)
	measure_rollout(c, ("among %d services"):format(SERVICES), record)
end

function ROLLOUTS.brokers(c, record)
	Fleet.build(c, { brokers = 25, settings = { max_partitions = 500 } })
	for number = 1, 200 do
		c.fleet.node:post("/v1/topics", { name = "t" .. number, partitions = 500, replicas = 1 }, 201)
	end
	measure_rollout(c, "beside 100,000 partitions", record)
end

---@type fun(results: table, side: string, run: fun(c: table, record: function))
local function with_cluster(results, side, run)
	local c = harness.new { nodes = 3, steady = true, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
	for _, node in ipairs(side == "old" and c.nodes or {}) do
		node.program = assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE")
	end
	local ok, err = pcall(function()
		c:start()
		Fleet.build(c)
		run(c, function(...) results:record(side, ...) end)
	end)
	c:close()
	assert(ok, err)
end

if PARTS:find("tenants") then
	local sizes = {}
	for size in SIZES:gmatch("%d+") do table.insert(sizes, size) end
	local results = new_results(("Tenants on %d workers"):format(WORKERS), table.unpack(sizes))
	for _, size in ipairs(sizes) do
		with_cluster(results, size, function(c, record) measure_tenants(c, tonumber(size) // 1, record) end)
	end
	results:print()
end

local results = new_results("Rollouts", "old", "new")
for part in PARTS:gmatch("%a+") do
	for _, build in ipairs(ROLLOUTS[part] and { "old", "new" } or {}) do
		with_cluster(results, build, ROLLOUTS[part])
	end
end
if results.rows[1] then results:print() end
