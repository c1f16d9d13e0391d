-- veena as the controller of a fleet, beside the previous release and etcd.
-- docs/contributing/benchmarks.md lists the options.

local brokers = require "bench.brokers"
local grpc = require "bench.grpc"
local harness = require "cluster.harness"
local new_results = require "bench.results"
local rivals = require "bench.rivals"
local steps = require "bench.steps"
local tasks = require "bench.tasks"

local function option(name, default)
	local list = {}
	for word in (os.getenv(name) or default):gmatch("%S+") do list[#list + 1], list[word] = word, true end
	return list
end

local ORDER = "create restart moves shutdown rack readers controller idle delete"
local PARTS, BUILDS = option("PART", ORDER), option("BUILDS", "old new etcd")
local SERVERS = tonumber(option("SERVERS", "3")[1])
local ROUNDS = tonumber(option("ROUNDS", "3")[1])
local ETCD_BATCH = 128 -- etcd's default limit per transaction
local CREATE_COST = "create, leader CPU us per partition"
local SAMPLE_S = 30    -- CPU time after which a slow rebalance is judged by what it has done
local now = tasks.now

local function anonymous_mib(node)
	return harness.read(("/proc/%d/status"):format(node.pid)):match("RssAnon:%s*(%d+)") / 1024
end

local function member_path(number) return ("/v1/cluster/members/b%04d"):format(number) end

-- One run of one build: its `servers`, their `leader`, the simulated `fleet`, and the brokers' `ids`.
local Run = {}
Run.__index = Run

-- Retries while the server is overloaded.
function Run:call(method, path, body)
	local status, text
	tasks.await(path, function()
		status, text = tasks.request(self.leader.http_port, method, path, body, self.login)
		return status ~= 503
	end)
	assert(status // 100 == 2, ("%s: %d %s"):format(path, status, text))
	return text
end

function Run:count(...) return tonumber(self.fleet:call(...)) end
function Run:time(name, work, ...) steps.time(self, self.record, name, work, ...) end
function Run:settle(seconds) brokers.settle(self.fleet, seconds) end
function Run:leader_cpu_s() return steps.cpu_s { self.leader } end

function Run:flush()
	assert(os.execute(("sync -d '%s/fsm.mdb'"):format(self.leader.data)))
end

-- Also records what the leader writes for each of the `changed` partitions. Flush before the change begins.
function Run:time_change(name, changed, work, ...)
	local bytes, reports = steps.written_bytes { self.leader }, self:count("reports")
	self:time(name, work, ...)
	self.record(name .. ", bytes written per partition", (steps.written_bytes { self.leader } - bytes) / changed)
	self.record(name .. ", replica reports", self:count("reports") - reports)
end

-- Runs `work`. Records the slowest heartbeat of a broker without partitions, and the healthy brokers that were blamed.
local function watch_heartbeats(f, c, name, work)
	local out, logged = ("%s/%s"):format(c.dir, (name:gsub("%W", ""))), #f.leader:log()
	local path = "/v1/cluster/members/pulse"
	f:call("POST", "/v1/control/rebalance/pause", { reason = "benchmark" }) -- or it could give the broker replicas
	local session = f:call("POST", "/v1/cluster/members", { id = "pulse", addr = "127.0.0.1:1", fresh = true })
	f:call("PATCH", path, { placeable = false })
	f:call("POST", "/v1/control/rebalance/resume")
	local pid = c:spawn { "lua5.4", "tests/bench/pulse.lua", tostring(f.leader.http_port), tostring(f.leader.pid),
		path .. "/heartbeat", f.login .. "X-Veena-Session: pulse:" .. session:match('"session":"(%x+)"'), out = out }
	tasks.sleep(0.3)
	work()
	assert(not harness.proc.wait(pid, 0), harness.read(out))
	harness.proc.kill(pid, harness.proc.SIGKILL)
	local slowest, most_cpu, blamed = 0, 0, 0
	for seconds, cpu in harness.read(out):gmatch("(%S+)\t(%S+)\n") do
		slowest, most_cpu = math.max(slowest, tonumber(seconds)), math.max(most_cpu, tonumber(cpu))
	end
	for event, number in f.leader:log():sub(logged):gmatch("broker%.(%l+)[^\n]-member=b(%d+)") do
		if (event == "silent" or event == "fault") and not f.is_down[tonumber(number)] then blamed = blamed + 1 end
	end
	f.record(name .. ", slowest heartbeat s", slowest)
	f.record(name .. ", most CPU s per heartbeat", most_cpu)
	f.record(name .. ", healthy brokers blamed", blamed)
end

local function silence(f, ids)
	for _, id in ipairs(ids) do f.is_down[id] = true end
	f.fleet:call("silence", table.unpack(ids))
end

local parts = {}

function parts.create(f)
	f:flush()
	local cpu = f:leader_cpu_s()
	f:time_change("create", f.partitions, f.fleet.call, f.fleet, "create", f.partitions // f.per_topic, f.per_topic, 3)
	f.record(CREATE_COST, 1e6 * (f:leader_cpu_s() - cpu) / f.partitions)
	f.record("anonymous memory after create, MiB", anonymous_mib(f.leader))
	tasks.sleep(10) -- for the load reports of the new partitions
	f:settle(60)
end

-- Timed from when the broker is in sync again, so that only the rebalance is measured.
function parts.restart(f)
	local share, returned = f:count("leaderships", 4), 0
	f:call("POST", "/v1/control/rebalance/pause", { reason = "benchmark" })
	f.fleet:call("leave", 4)
	f.fleet:call("await-writable")
	f.fleet:call("join", 4)
	tasks.sleep(3) -- The leaders look for returned followers at each heartbeat.
	f:settle(60)
	local cpu, began = f:leader_cpu_s(), now()
	f:call("POST", "/v1/control/rebalance/resume")
	tasks.await("the leaderships", function()
		returned = f:count("leaderships", 4)
		return returned >= 0.9 * share or tasks.sleep(0.05) or f:leader_cpu_s() - cpu > SAMPLE_S
	end)
	f.record("leaderships returned per second", returned / (now() - began))
	f.record("one returned leadership, leader CPU ms", 1000 * (f:leader_cpu_s() - cpu) / returned)
	f:settle(10)
end

function parts.moves(f)
	local path = member_path(1) .. "/decommission"
	local count, first = math.min(500, f.partitions // #f.ids.all), f:count("copies")
	local function await_copies(least)
		tasks.await("moves", function()
			return f:count("copies") >= least and f:count("leaderships", 1) == 0 or tasks.sleep(0.05)
		end)
		return f:count("copies")
	end
	f:call("POST", path)
	-- A drain starts by handing over every leadership, and the broker then rejoins those in-sync sets.
	first = await_copies(first + count // 4)
	local cpu, began = f:leader_cpu_s(), now()
	count = await_copies(first + count) - first
	f.record("instant moves per second", count / (now() - began))
	f.record("one move, leader CPU ms", 1000 * (f:leader_cpu_s() - cpu) / count)
	f:call("DELETE", path)
	f:settle(20)
end

function parts.shutdown(f, c)
	f.record("shutdown, leaderships", f:count("leaderships", 2))
	f.is_down[2] = true
	watch_heartbeats(f, c, "shutdown", function()
		f:flush()
		f:time_change("shutdown", 3 * f.partitions / #f.ids.all, function()
			f.fleet:call("leave", 2)
			f.fleet:call("await-writable")
		end)
		f:settle(10)
	end)
end

-- Detection is the first log line about the loss.
function parts.rack(f, c)
	watch_heartbeats(f, c, "rack loss", function()
		local memory = anonymous_mib(f.leader)
		f.lost = f:count("leaderships", table.unpack(f.ids.racks[2]))
		f.record("rack loss, leaderships", f.lost)
		silence(f, f.ids.racks[2])
		f:flush()
		steps.await_log_line({ f.leader }, "broker.silent")
		f:time_change("rack loss", f.partitions, f.fleet.call, f.fleet, "await-writable")
		f.record("rack loss, anonymous MiB added", anonymous_mib(f.leader) - memory)
		f:settle(20)
	end)
end

-- Another rack is lost while 16 clients read the whole state from the leader.
function parts.readers(f, c)
	local finished = 0
	silence(f, f.ids.racks[1])
	tasks.sleep(9)
	watch_heartbeats(f, c, "16 readers", function()
		tasks.each(16, 16, function()
			tasks.stream(f.leader.http_port, "GET", "/v1/watch?domains=assignments&initial=true", nil, f.login, function(text)
				local synced = text:find('{"op":"synced"', 1, true)
				finished = finished + (synced and 1 or 0)
				return synced
			end)
		end)
		f.fleet:call("await-leaders")
		tasks.sleep(2)
	end)
	f.record("16 readers, finished", finished)
end

function parts.controller(f, c)
	if SERVERS < 3 then return print("controller: skipped, because it needs SERVERS=3") end
	local began = now()
	f.leader:kill()
	f.leader = c:leader()
	f:call("POST", "/v1/barrier")
	f.record("controller failover, s", now() - began)
end

function parts.idle(f)
	silence(f, f.ids.all)
	tasks.sleep(35 + f.partitions / 2e4)
	local cpu = f:leader_cpu_s()
	tasks.sleep(10)
	f.record("all leaderless, % of a core", (f:leader_cpu_s() - cpu) * 10)
end

function parts.delete(f)
	f:time("delete everything", function()
		tasks.each(f.partitions // f.per_topic, 8, function(i) f:call("DELETE", ("/v1/topics/topic-%06d"):format(i)) end)
	end)
end

-- etcd only stores one assignment for each new leader. It decides nothing and has no watchers.
local function run_etcd(c, count, value, record)
	local leader = rivals.etcd_leader(rivals.etcd(c, SERVERS))
	local values = {}
	for i = 1, ETCD_BATCH do values[i] = value end
	local run = grpc.run(c, leader.port, grpc.transaction(values),
		("-m 64 -n %d"):format(math.ceil(count / ETCD_BATCH)))
	record("rack loss, s", run.answers / run.rate)
end

local function run_veena(c, build, size, record)
	local count, partitions, per_topic = size:match("^(%d+)x(%d+)/?(%d*)$")
	assert(count, "SIZES: expected BROKERSxPARTITIONS[/PER_TOPIC], such as 100x100000 or 30x100000/1")
	for _, node in ipairs(c.nodes) do
		node.program = build == "old" and assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE") or nil
	end
	c:start()
	local f = setmetatable({ servers = c.nodes, leader = c:leader(), ids = brokers.list(tonumber(count)), is_down = {},
		partitions = tonumber(partitions), per_topic = tonumber(per_topic) or 100, record = record,
		login = "Authorization: " .. harness.as(c.credentials).Authorization .. "\r\n" }, Run)
	f.fleet = brokers.start(c, f.ids.all, "-load")
	for name in ORDER:gmatch("%S+") do
		if PARTS[name] or name == "create" then parts[name](f, c) end
		f.sample = f.sample or f:call("GET", "/v1/topics/topic-000001/partitions/0")
	end
	return f
end

for _, name in ipairs(PARTS) do assert(parts[name], "PART: expected some of: " .. ORDER) end
for _, name in ipairs(BUILDS) do
	assert(name == "old" or name == "new" or name == "etcd", "BUILDS: expected some of: old new etcd")
end
local sizes, first_cost = option("SIZES", "10x10000 100x100000 30x100000/1"), nil
for _, size in ipairs(sizes) do
	local results, last = new_results(("%s, servers: %d"):format(size, SERVERS), "new", "old", "etcd"), {}
	for turn = 0, ROUNDS * #BUILDS - 1 do
		local build = BUILDS[turn % #BUILDS + 1]
		local function record(...) results:record(build, ...) end
		local c = harness.new { nodes = SERVERS, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
		local ok, err = pcall(tasks.run, function()
			if build ~= "etcd" then
				last = run_veena(c, build, size, record)
			elseif last.lost then
				run_etcd(c, last.lost, last.sample, record)
			end
		end)
		if not ok then io.stderr:write(harness.read(c.dir .. "/fleet.log")) end
		c:close()
		if not ok then
			results:print()
			error(err, 0)
		end
	end
	results:print()
	local cost = results:median(CREATE_COST)
	if first_cost then
		print(("CPU per created partition, %s against %s: %.2f times\n"):format(size, sizes[1], cost / first_cost))
	end
	first_cost = first_cost or cost
end
