-- veena beside Kafka's KRaft controller and Apache Helix, one at a time. docs/reference/controller-benchmark.md
-- has the method and options.

local harness = require "cluster.harness"
local helix = require "bench.controllers.helix"
local json = require "dkjson"
local jvm = require "bench.controllers.jvm"
local kafka = require "bench.controllers.kafka"
local measure = require "bench.measure"
local tasks = require "bench.tasks"

local function option(name, default) return os.getenv(name) or default end

local SYSTEMS = { veena = require "bench.controllers.veena", kafka = kafka, helix = helix }
local ROUNDS, IDLE_S = tonumber(option("ROUNDS", 3)), tonumber(option("IDLE_S", 10))
local TIMEOUTS = { same = { broker_ms = 10000, controller_ms = 2000, tick_ms = 500 }, defaults = false }
local DATA, VEENA = os.getenv("PEERS") .. "/data", os.getenv("VEENA") -- /tmp may be in memory, where a sync is free
local PER_TOPIC = 100
local now = tasks.now

-- Runs `work` with a directory and processes of its own. After a failure, the logs stay.
local function isolated(work, ...)
	assert(os.execute("mkdir -p '" .. DATA .. "'"))
	local c = harness.new { dir = DATA, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
	local args, results = table.pack(...), nil
	local ok, err = pcall(tasks.run, function() results = { work(c, table.unpack(args, 1, args.n)) } end)
	if not ok then os.execute(("cp '%s'/*.log '%s'"):format(c.dir, DATA)) end
	c:close()
	assert(ok, ok or ("%s\nThe logs are in %s."):format(err, DATA))
	return table.unpack(results)
end

local function output_of(command)
	local pipe = assert(io.popen(command))
	local text = pipe:read("a")
	assert(pipe:close(), "failed: " .. command)
	return text
end

-- ---- tables ----

local function new_table(title, peer)
	local rows, t = {}, {}
	function t.record(side, name, value)
		if not rows[name] then
			rows[name] = { name = name, veena = {}, [peer] = {} }
			rows[#rows + 1] = rows[name]
		end
		table.insert(rows[name][side], value)
		io.stderr:write(("%s, %s: %s: %.3f\n"):format(title, side, name, value))
	end
	local function summary(values)
		table.sort(values)
		local median = (values[(#values + 1) // 2] + values[#values // 2 + 1]) / 2
		return median, ("%.3f"):format(median) .. (values[2] and (" (%.3f to %.3f)"):format(values[1], values[#values]) or "")
	end
	function t.print()
		measure.say("| %s | veena | %s | %s / veena |\n|---|---|---|---|", title, peer, peer)
		for _, row in ipairs(rows) do
			local ours, our_text = summary(row.veena)
			local theirs, their_text = summary(row[peer])
			measure.say("| %s | %s | %s | %.2f |", row.name, our_text, their_text, theirs / ours)
		end
		measure.say("load average: %s\n", harness.read("/proc/loadavg"):match("%S+"))
	end
	return t
end

-- Calls `run` with each side's name, ROUNDS times. Each round changes the order.
local function alternate(peer, run)
	for turn = 1, 2 * ROUNDS do run(turn % 4 < 2 and "veena" or peer) end
end

-- ---- a fleet ----

-- Broker i is in rack i % 3, and rack 2 is the one that will be lost.
local function list_brokers(count)
	local brokers = { all = {}, rack = {}, others = {} }
	for id = 1, count do
		brokers.all[id] = id
		table.insert(id % 3 == 2 and brokers.rack or brokers.others, id)
	end
	return brokers
end

local function await_log_line(servers, text)
	local files, tails = {}, {}
	for i, server in ipairs(servers) do
		files[i], tails[i] = assert(io.open(server.log_path)), ""
		files[i]:seek("end")
	end
	tasks.await("detection", function()
		for i, file in ipairs(files) do
			tails[i] = tails[i]:sub(-#text) .. file:read("a")
			if tails[i]:find(text, 1, true) then return true end
		end
	end)
	for _, file in ipairs(files) do file:close() end
end

-- A JVM first collects its garbage, and returns what it does not need to the system.
local function resident_mib(servers)
	local total = 0
	for _, server in ipairs(servers) do
		if server.collect_garbage then server:collect_garbage() end
	end
	tasks.sleep(2)
	for _, server in ipairs(servers) do total = total + measure.memory_mib(server.pid, "VmRSS") end
	return total
end

local function run_fleet(c, kind, case, record)
	local brokers = list_brokers(case.brokers)
	local system = kind.start(c, brokers, case.timeouts)
	local function cpu_s() return measure.processor_us(measure.pids_of(system.servers)) / 1e6 end
	local function timed(name, work, ...)
		local began = now()
		work(system, ...)
		record(name .. ", s", now() - began)
	end
	for _ = 1, math.min(kind.warm_ups, tonumber(option("WARM_UPS", kind.warm_ups))) do
		system:warm_up(math.min(case.partitions, kind.warm_up_partitions) // PER_TOPIC, PER_TOPIC)
	end
	timed("create all", system.create, case.partitions // PER_TOPIC, PER_TOPIC, 3)
	system:settle()
	tasks.sleep(5) -- for the JIT compilers
	local cpu = cpu_s()
	tasks.sleep(IDLE_S)
	record("idle CPU of all servers, % of a core", (cpu_s() - cpu) / IDLE_S * 100)

	record("controlled shutdown, leaderships", system:leaderships { brokers.rack[1] })
	timed("controlled shutdown", system.stop_broker, brokers.rack[1])
	tasks.sleep(2)
	record("rack loss, leaderships", system:leaderships(brokers.rack))
	system:silence_rack()
	local silent_at = now()
	await_log_line(system.servers, kind.detection)
	timed("rack loss, from detection", system.await_leaders, brokers.rack)
	record("rack loss, from the last heartbeat, s", now() - silent_at)
	tasks.sleep(2)
	record("resident memory of all servers, MiB", resident_mib(system.servers))

	local active = system:active()
	active:kill()
	timed("controller failover", system.probe)
	for _, server in ipairs(system.servers) do
		if server ~= active then server:kill() end
	end
	timed("cold start", function()
		for _, server in ipairs(system.servers) do server:start() end
		system:probe()
	end)
end

local function compare_fleets(peer, sizes)
	for size in sizes:gmatch("%S+") do
		local brokers, partitions = size:match("^([1-9]%d*)x([1-9]%d*00)$")
		assert(brokers and tonumber(brokers) >= 6, "expected a size such as 9x1000: from 6 brokers, hundreds of partitions")
		for name in option("TIMEOUTS", "same defaults"):gmatch("%S+") do
			assert(TIMEOUTS[name] ~= nil, "TIMEOUTS: expected some of: same defaults")
			local t = new_table(("%s, timeouts: %s"):format(size, name), peer)
			local case = { brokers = tonumber(brokers), partitions = tonumber(partitions), timeouts = TIMEOUTS[name] }
			alternate(peer, function(side) isolated(run_fleet, SYSTEMS[side], case, function(...) t.record(side, ...) end) end)
			t.print()
		end
	end
end

local parts = {}

function parts.kafka() compare_fleets("kafka", option("KAFKA_SIZES", "30x10000 99x100000")) end
function parts.helix() compare_fleets("helix", option("HELIX_SIZES", "9x500 9x5000")) end

-- ---- a crash of a real broker ----

local function crash_example_broker(brokers)
	local text = output_of(("mkdir -p '%s' && TMPDIR=$(realpath '%s') ROUNDS=1 BROKERS=%d %s run tests/bench/broker.lua")
		:format(DATA, DATA, brokers, VEENA))
	return tonumber(text:match("pauses: ([%d.]+)"))
end

function parts.crash()
	local t, brokers = new_table("kill -9 of a leader", "kafka"), tonumber(option("BROKERS", 3))
	alternate("kafka", function(side)
		t.record(side, "pause in writes, s",
			side == "veena" and crash_example_broker(brokers) or isolated(kafka.crash, brokers, 6))
	end)
	t.print()
end

-- ---- balance ----

-- Sizes are in MB and log-normal, with a median of 1,000. The disks are half full.
local function new_balance_case(seed)
	local brokers, partitions = option("BALANCE_SIZE", "12x300"):match("^(%d+)x([1-9]%d*00)$")
	assert(brokers, "BALANCE_SIZE: expected a size such as 12x300")
	local case, total = { brokers = list_brokers(tonumber(brokers)).all, topics = {}, sizes = {} }, 0
	math.randomseed(seed)
	for t = 1, partitions // PER_TOPIC do
		case.topics[t] = {}
		for p = 1, PER_TOPIC do
			local normal = math.sqrt(-2 * math.log(1 - math.random())) * math.cos(2 * math.pi * math.random())
			local size = math.ceil(1000 * math.exp(normal))
			case.topics[t][p], case.sizes[("t%d_%d"):format(t - 1, p - 1)], total = size, size, total + 3 * size
		end
	end
	case.capacity = 2 * total // #case.brokers
	return case
end

-- The difference between the fullest and the emptiest broker, in percent of the mean.
local function imbalance(case, placement)
	local used, loads, total = {}, {}, 0
	for name, ids in pairs(placement) do
		for _, id in ipairs(ids) do used[id], total = (used[id] or 0) + case.sizes[name], total + case.sizes[name] end
	end
	for _, load in pairs(used) do loads[#loads + 1] = load end
	table.sort(loads)
	return (loads[#loads] - loads[1]) / total * #loads * 100
end

function parts.balance()
	local t = new_table("balance of unequal sizes", "helix")
	for seed = 1, ROUNDS do
		local case, results = new_balance_case(seed), {}
		case.evenness = option("EVENNESS", 1)
		case.placement, results.helix = isolated(helix.balance, case)
		case.params = { tolerance = tonumber(option("TOLERANCE", "")) }
		results.veena = json.decode(output_of(("CASE='%s' DKJSON='%s' %s run tests/bench/controllers/balance.lua"):format(
			jvm.write(DATA .. "/case.json", json.encode(case)), package.searchpath("dkjson", package.path), VEENA)))
		results.helix.start = { placement = case.placement, moved = 0, planning_s = 0 }
		for _, step in ipairs { "start", "add", "drain" } do
			for side, result in pairs(results) do
				t.record(side, step .. ", imbalance in %", imbalance(case, result[step].placement))
				t.record(side, step .. ", GB moved", result[step].moved / 1000)
				t.record(side, step .. ", planning s", result[step].planning_s)
			end
		end
	end
	t.print()
end

for name in option("PART", "crash kafka helix balance"):gmatch("%S+") do
	assert(parts[name], "PART: expected some of: crash kafka helix balance")()
end
