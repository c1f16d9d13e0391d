-- veena as the controller of a fleet, beside the previous release and etcd. docs/benchmarks.md lists the options.

local mime = require "mime"
local harness = require "cluster.harness"
local new_fleet = require "bench.brokers"
local rivals = require "bench.rivals"
local tasks = require "bench.tasks"

local function option(name, default)
	local list = {}
	for word in (os.getenv(name) or default):gmatch("%S+") do list[#list + 1], list[word] = word, true end
	return list
end

local ORDER = "create list quiet restart moves shutdown rack readers controller idle delete"
local PARTS, BUILDS = option("PART", ORDER), option("BUILDS", "old new etcd")
local SERVERS = tonumber(option("SERVERS", "3")[1])
local AGENTS, QUIET_S = tonumber(option("AGENTS", "2")[1]), tonumber(option("QUIET_S", "120")[1])
local ETCD_BATCH = 128 -- etcd's default limit per transaction
local WRITEBACK_S = 30
local SAMPLE_S = 30    -- CPU time after which a slow rebalance is judged by what it has done
local now = tasks.now

local function cpu_s(node)
	local pipe <close> = assert(io.popen(("cat /proc/%d/task/*/schedstat"):format(node.pid)))
	local ns = 0
	for line in pipe:lines() do ns = ns + tonumber(line:match("%d+")) end
	return ns / 1e9
end

local function anonymous_mib(node)
	return harness.read(("/proc/%d/status"):format(node.pid)):match("RssAnon:%s*(%d+)") / 1024
end

local function timed(f, name, work)
	local cpu, began = cpu_s(f.leader), now()
	began = work() or began
	f.record(name .. ", s", now() - began)
	f.record(name .. ", leader CPU s", cpu_s(f.leader) - cpu)
end

local function written_bytes(node)
	return tonumber(harness.read(("/proc/%d/io"):format(node.pid)):match("\nwrite_bytes: (%d+)"))
end

-- Runs `work`. Records the slowest heartbeat of a broker without partitions, and the healthy brokers that timed out.
local function watch_heartbeats(f, c, name, work)
	local out, logged = ("%s/%s"):format(c.dir, (name:gsub("%W", ""))), #f.leader:log()
	local path = "/v1/cluster/members/pulse"
	f:call("POST", "/v1/control/rebalance/pause", { reason = "benchmark" }) -- or it could give the broker replicas
	local session = f:call("POST", "/v1/cluster/members", { id = "pulse", addr = "127.0.0.1:1", fresh = true })
	f:call("PATCH", path, { placeable = false })
	f:call("POST", "/v1/control/rebalance/resume")
	local pid = c:spawn { "lua5.4", "tests/bench/pulse.lua", tostring(f.leader.http_port), tostring(f.leader.pid),
		path .. "/heartbeat", f.login .. "X-Veena-Session: pulse:" .. session:match('"session":"(%x+)"'), out = out }
	work()
	assert(not harness.proc.wait(pid, 0), harness.read(out))
	harness.proc.kill(pid, harness.proc.SIGKILL)
	local slowest, most_cpu, silent = 0, 0, 0
	for seconds, cpu in harness.read(out):gmatch("(%S+)\t(%S+)\n") do
		slowest, most_cpu = math.max(slowest, tonumber(seconds)), math.max(most_cpu, tonumber(cpu))
	end
	for id in f.leader:log():sub(logged):gmatch("broker%.silent[^\n]-member=(b%d+)") do
		silent = silent + (f.by_id[id].up and 1 or 0)
	end
	f.record(name .. ", slowest heartbeat s", slowest)
	f.record(name .. ", most CPU s per heartbeat", most_cpu)
	f.record(name .. ", false failovers", silent)
end

local parts = {}

function parts.create(f, c)
	timed(f, "create", function()
		tasks.each(f.partitions // f.per_topic, 64, function(i)
			f:call("POST", "/v1/topics", { name = ("topic-%06d"):format(i), partitions = f.per_topic, replicas = 3 })
		end)
		tasks.await("placement", function()
			return f:call("GET", "/metrics"):find('veena_partitions{state="unplaced"} 0\n', 1, true)
		end)
	end)
	f.record("anonymous memory after create, MiB", anonymous_mib(f.leader))
	f:watch(SERVERS > 1 and c:follower() or f.leader)
	tasks.sleep(10) -- for the first load reports
	f:settle(60)
end

function parts.list(f)
	timed(f, "full list", function()
		local token
		repeat
			local page = f:call("GET", "/v1/assignments?limit=1000" .. (token and "&page_token=" .. token or ""))
			token = page:match('"next_page_token":"([^"]+)"', -600)
		until not token
	end)
end

-- An idle server compacts by itself, but only after minutes. Bytes count when a clean page is changed. Linux by default
-- writes a page back after WRITEBACK_S, so this flushes the database as often, whatever the host's setting.
function parts.quiet(f)
	local function flush() assert(os.execute(("sync -d '%s/fsm.mdb'"):format(f.leader.data))) end
	f:call("POST", "/v1/cluster/compact")
	flush()
	local bytes, cpu, began = written_bytes(f.leader), cpu_s(f.leader), now()
	for period = 1, math.ceil(QUIET_S / WRITEBACK_S) do
		if period > 1 then flush() end
		tasks.sleep(began + period * WRITEBACK_S - now())
	end
	f.record("idle fleet, GB written a day", (written_bytes(f.leader) - bytes) / (now() - began) * 86400 / 1e9)
	f.record("idle fleet, % of a core", (cpu_s(f.leader) - cpu) / (now() - began) * 100)
end

-- Timed from when the broker is in sync again, so that only the rebalance is measured.
function parts.restart(f)
	local broker = f.brokers[4]
	local share = broker.leads
	f:call("POST", "/v1/control/rebalance/pause", { reason = "benchmark" })
	broker.up = false
	f:call("POST", broker.path .. "/leave", { mode = "restart" }, broker)
	f:await_failover()
	f:register(broker)
	f:settle(60)
	local cpu, began = cpu_s(f.leader), now()
	f:call("POST", "/v1/control/rebalance/resume")
	tasks.await("the leaderships", function()
		return broker.leads >= 0.9 * share or tasks.sleep(0.05) or cpu_s(f.leader) - cpu > SAMPLE_S
	end)
	f.record("leaderships returned per second", broker.leads / (now() - began))
	f.record("one returned leadership, leader CPU ms", 1000 * (cpu_s(f.leader) - cpu) / broker.leads)
	f:settle(10)
end

function parts.moves(f)
	local path = f.brokers[1].path .. "/decommission"
	local count = math.min(500, f.partitions // #f.brokers)
	f.copied = 0
	f:call("POST", path)
	-- A drain starts by handing over every leadership, and the broker then rejoins those in-sync sets.
	tasks.await("the first moves", function() return f.copied >= count // 4 and f.brokers[1].leads == 0 end)
	f.copied = 0
	local cpu, began = cpu_s(f.leader), now()
	tasks.await("moves", function() return f.copied >= count end)
	f.record("instant moves per second", f.copied / (now() - began))
	f.record("one move, leader CPU ms", 1000 * (cpu_s(f.leader) - cpu) / f.copied)
	f:call("DELETE", path)
	f:settle(20)
end

function parts.shutdown(f, c)
	local broker = f.brokers[2]
	f.record("shutdown, leaderships", broker.leads)
	watch_heartbeats(f, c, "shutdown", function()
		tasks.sleep(0.3)
		broker.up = false
		timed(f, "shutdown", function()
			f:call("POST", broker.path .. "/leave", { mode = "restart" }, broker)
			f:await_failover()
		end)
		f:settle(10)
	end)
end

-- Detection is the first log line about the loss. Until then, the leaders report their silent followers.
local function lose_rack(f)
	local logged, reports = #f.leader:log(), f.reports
	f:silence(2)
	tasks.sleep(9)
	local memory, detected = anonymous_mib(f.leader), nil
	f.lost = f:offline()
	f.record("rack loss, leaderships", f.lost)
	timed(f, "rack loss", function()
		tasks.await("detection", function() return f.leader:log():find("broker.silent", logged, true) end)
		detected = now()
		f:await_failover()
		return detected
	end)
	tasks.await("evictions", function() return f:under_replicated() == f.partitions or tasks.sleep(0.05) end)
	f.record("rack loss with in-sync changes, s", now() - detected)
	f.record("rack loss, anonymous MiB added", anonymous_mib(f.leader) - memory)
	f.has_silent = false
	f:settle(20)
	f.record("rack loss, replica reports", f.reports - reports)
end

function parts.rack(f, c)
	watch_heartbeats(f, c, "rack loss", function() lose_rack(f) end)
end

-- Another rack is lost while 16 clients read the whole state from the leader.
function parts.readers(f, c)
	local finished = 0
	f:silence(1)
	tasks.sleep(9)
	watch_heartbeats(f, c, "16 readers", function()
		tasks.each(16, 16, function()
			tasks.stream(f.leader.http_port, "GET", "/v1/watch?domains=assignments&initial=true", nil, f.login, function(text)
				local synced = text:find('{"op":"synced"', 1, true)
				finished = finished + (synced and 1 or 0)
				return synced
			end)
		end)
		f:await_failover()
		tasks.sleep(2)
	end)
	f.has_silent = false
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
	f:silence()
	local dead_at = now() + 35
	f:await_failover()
	tasks.sleep(math.max(dead_at - now(), 0) + f.partitions / 2e4)
	local cpu = cpu_s(f.leader)
	tasks.sleep(10)
	f.record("all leaderless, % of a core", (cpu_s(f.leader) - cpu) * 10)
end

function parts.delete(f)
	timed(f, "delete everything", function()
		tasks.each(f.partitions // f.per_topic, 8, function(i) f:call("DELETE", ("/v1/topics/topic-%06d"):format(i)) end)
	end)
end

-- etcd only stores one assignment per new leader, and sends them to a watcher on another server.
local function run_etcd(c, count, value, record)
	local nodes = rivals.etcd(c, SERVERS)
	local leader, bodies, seen = rivals.etcd_leader(nodes), {}, nil
	for first = 1, count, ETCD_BATCH do
		local puts = {}
		for i = first, math.min(first + ETCD_BATCH - 1, count) do
			puts[#puts + 1] = ('{"requestPut":{"key":"%s","value":"%s"}}'):format(mime.b64("p/" .. i), (mime.b64(value)))
		end
		bodies[#bodies + 1] = '{"success":[' .. table.concat(puts, ",") .. "]}"
	end
	tasks.spawn(function()
		local request = { create_request = { key = mime.b64("p/"), range_end = (mime.b64("p0")) } }
		tasks.stream(nodes[nodes[1] == leader and #nodes or 1].port, "POST", "/v3/watch", request, nil, function(text)
			local at = 0
			seen = seen or text:find('"created"', 1, true) and 0
			while true do
				at = text:find('{"kv"', at + 1, true)
				if not at then return end
				seen = seen + 1
			end
		end)
	end)
	tasks.await("etcd's watch", function() return seen end)
	timed({ leader = leader, record = record }, "rack loss", function()
		tasks.each(#bodies, 8, function(i) assert(tasks.request(leader.port, "POST", "/v3/kv/txn", bodies[i]) == 200) end)
		tasks.await("etcd's events", function() return seen >= count end)
	end)
end

local function run_veena(c, build, size, record)
	local brokers, partitions, per_topic = size:match("^(%d+)x(%d+)/?(%d*)$")
	assert(brokers, "SIZES: expected BROKERSxPARTITIONS[/PER_TOPIC], such as 100x100000 or 30x100000/1")
	for _, node in ipairs(c.nodes) do
		node.program = build == "old" and assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE") or nil
	end
	c:start()
	local f = new_fleet(c, tonumber(brokers), AGENTS)
	f.partitions, f.per_topic, f.record = tonumber(partitions), tonumber(per_topic) or 100, record
	for name in ORDER:gmatch("%S+") do
		if PARTS[name] or name == "create" then parts[name](f, c) end
	end
	return f
end

local function print_table(size, rows)
	local format = "%-42s %10s %10s %10s %8s %8s"
	local function cell(value) return value and ("%.3f"):format(value):gsub("%.000$", "") or "-" end
	local function ratio(a, b) return a and b and b > 0 and ("%.1f"):format(a / b) or "-" end
	print(format:format(("%s, servers: %d"):format(size, SERVERS), "old", "new", "etcd", "old/new", "etcd/new"))
	for _, r in ipairs(rows) do
		print(format:format(r.name, cell(r.old), cell(r.new), cell(r.etcd), ratio(r.old, r.new), ratio(r.etcd, r.new)))
	end
	print("load average: " .. harness.read("/proc/loadavg"):match("%S+") .. "\n")
end

for _, name in ipairs(PARTS) do assert(parts[name], "PART: expected some of: " .. ORDER) end
for _, name in ipairs(BUILDS) do
	assert(name == "old" or name == "new" or name == "etcd", "BUILDS: expected some of: old new etcd")
end
for _, size in ipairs(option("SIZES", "10x10000 100x100000 30x100000/1")) do
	local rows, fleet = {}, {}
	for _, build in ipairs(BUILDS) do
		local function record(name, value)
			if not rows[name] then
				rows[name] = { name = name }
				rows[#rows + 1] = rows[name]
			end
			rows[name][build] = value
			io.stderr:write(("%s %s: %s: %.3f\n"):format(size, build, name, value))
		end
		local c = harness.new { nodes = SERVERS, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
		local ok, err = pcall(tasks.run, function()
			if build ~= "etcd" then
				fleet = run_veena(c, build, size, record)
			elseif fleet.lost then
				run_etcd(c, fleet.lost, fleet.sample:match('"record":(%b{})'), record)
			end
		end)
		c:close()
		if not ok then
			print_table(size, rows)
			error(err, 0)
		end
	end
	print_table(size, rows)
end
