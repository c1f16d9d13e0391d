-- How long writes pause when a leader crashes or fails, and whether a healthy fleet is left alone. Default settings.

local bad_clients = require "cluster.bad_clients"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local eventually, get, post, proc = harness.eventually, datanodes.get, datanodes.post, harness.proc

local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 3
local FAILOVER_MS = 10000
local IDS = { "b1", "b2", "b3" }

local function assignments(c)
	return get(c, "/v1/topics/kv/assignments").assignments
end

local function wait_healthy(c)
	eventually(60000, "the cluster is healthy", function() return get(c, "/v1/health").status == "healthy" end)
end

-- `via` is the cluster as the data nodes reach it.
local function start_datanodes(c, partitions, via)
	for _, id in ipairs(IDS) do datanodes.start(via or c, id) end
	eventually(30000, "the brokers register", function() return #get(c, "/v1/cluster/members").members == 6 end)
	post(c, "/v1/topics", { name = "kv", partitions = partitions, replicas = 3, min_in_sync = 2 }, 201)
	proc.sleep_ms(6000 + math.random(3000)) -- The fault must not be in step with the heartbeats.
	wait_healthy(c)
end

local function count_handovers(c, disturb)
	local count = 0
	for _, a in ipairs(assignments(c)) do count = count - a.leader_epoch end
	disturb()
	proc.sleep_ms(FAILOVER_MS + 2000)
	for _, a in ipairs(assignments(c)) do count = count + a.leader_epoch end
	return count
end

-- Each part adds its measurements to `results`.
local parts = {}

local CRASH = "`kill -9` of a Redis leader, to the next confirmed write"

-- Returns the pause in the writes. `disturb` runs before the crash.
local function measure_crash(c, disturb)
	redis.begin(c, 3)
	post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
	local leader = redis.wait_in_sync(c)[1].owner_id
	redis.start_traffic(c, 1, 0.02)
	if disturb then disturb() end
	proc.sleep_ms(6000 + math.random(3000))
	local port = redis.write_after(c, "kv-0", 0) and redis.primary(c, "kv-0")
	local pids, killed = { c.agents[leader].pid, redis.pid(port) }, proc.now_ms()
	for _, pid in ipairs(pids) do proc.kill(pid, proc.SIGKILL) end
	local pause_ms = eventually(30000, "a write", function()
		for _, write in ipairs(redis.writes(c, "kv-0")) do
			if write.to > killed and write.port ~= port then return write.to - killed end
		end
	end)
	assert(redis.count_lost(c, "kv-0") == 0, "confirmed writes were lost")
	return pause_ms
end

function parts.crash(c, results)
	results.add(CRASH, measure_crash(c))
end

-- The same crash beside other clients, with the goal for the ratio of its median to that of the idle servers.
local STALLED = { name = "The same, beside 3,000 stalled watchers on each server", goal = 2 }
local LISTING = { name = "The same, beside 2,000 clients that list assignments", goal = 3 }

function parts.stalled(c, results)
	results.add(STALLED.name, measure_crash(c, function()
		bad_clients.set_up(c)
		bad_clients.start(c, "stall", 3000, "/v1/watch")
		bad_clients.make_noise(c, 3 << 20) -- The watchers stay just short of the limit at which they are closed.
	end))
end

-- All clients use the Raft leader, which also has to decide the failover.
function parts.listing(c, results)
	results.add(LISTING.name, measure_crash(c, function()
		bad_clients.set_up(c)
		post(c, "/v1/topics", { name = "wide", stateless = true, partitions = 100 }, 201)
		bad_clients.start(c, "list", 2000, "/v1/assignments?limit=1000", { c:leader() })
	end))
end

function parts.fault(c, results)
	c.datanode_script = "tests/cluster/programs/failing_datanode.lua"
	start_datanodes(c, 1)
	local leader, failed = assignments(c)[1].owner_id, proc.now_ms()
	datanodes.fail(c, leader)
	eventually(60000, "health changes", function() return get(c, "/v1/health").status ~= "healthy" end)
	results.add("A leader's callbacks fail, to a verdict other than healthy", proc.now_ms() - failed)
	eventually(60000, "a write", function()
		local a = assignments(c)[1]
		return a.owner_id ~= leader and #datanodes.lines(c, a.owner_id, "acknowledged", a) > 0
	end)
	results.add("A leader's callbacks fail, to the next acknowledged write", proc.now_ms() - failed)
end

function parts.calm(c, results)
	local ports, relays = proc.free_ports(#c.nodes), {}
	local function start_relays()
		for i, node in ipairs(c.nodes) do
			relays[i] = c:spawn { "lua5.4", "tests/cluster/programs/relay.lua", tostring(ports[i]), tostring(node.http_port),
				out = c.dir .. "/relay.log" }
		end
	end
	local via = setmetatable({ nodes = {}, spawn = function(_, argv) return c:spawn(argv) end }, { __index = c })
	for i, port in ipairs(ports) do via.nodes[i] = { http_port = port } end
	start_relays()
	start_datanodes(c, 12, via)
	results.count("CPU load", count_handovers(c, function()
		for _ = 1, 8 do
			c:spawn { "lua5.4", "-e", "local stop = os.time() + 10 repeat until os.time() > stop", out = "/dev/null" }
		end
	end))
	results.count("a proxy restart", count_handovers(c, function()
		for _, pid in ipairs(relays) do proc.kill(pid, proc.SIGKILL) end
		proc.sleep_ms(1000)
		start_relays()
	end))
	results.count("a controller failover", count_handovers(c, function() c:leader():kill() end))
end

local names, times, results = {}, {}, {}
function results.add(name, ms)
	names[#names + 1], times[name] = not times[name] and name or nil, times[name] or {}
	table.insert(times[name], ms)
end
function results.count(name, handovers)
	print(("Handovers of 12 healthy leaders during %s: %d"):format(name, handovers))
end

for part in (os.getenv("PART") or "crash stalled listing fault calm"):gmatch("%S+") do
	for _ = 1, part == "calm" and 1 or ROUNDS do
		local c = harness.new { auth = redis.PASSWORD, flags = { "--own-partitions", "off" } }
		local ok, problem = pcall(function()
			c:start()
			assert(parts[part], "PART must be crash, stalled, listing, fault or calm")(c, results)
		end)
		c:close()
		assert(ok, problem)
	end
end
print("| Measurement | Median | Range | Ratio to `failover_after_s` |\n|---|---|---|---|")
local medians = {}
for _, name in ipairs(names) do
	local ms = times[name]
	table.sort(ms)
	local median = (ms[(#ms + 1) // 2] + ms[#ms // 2 + 1]) / 2
	print(("| %s | %.0f ms | %.0f to %.0f ms | %.2f |"):format(name, median, ms[1], ms[#ms], median / FAILOVER_MS))
	medians[name] = median
end
for _, case in ipairs { STALLED, LISTING } do
	if medians[CRASH] and medians[case.name] then
		local ratio = medians[case.name] / medians[CRASH]
		print(("%s: %.2f times as long as on idle servers; the goal is at most %d"):format(case.name, ratio, case.goal))
	end
end
