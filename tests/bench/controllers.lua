-- veena beside Kafka's KRaft controller and Apache Helix, one at a time. controllers/README.md
-- has the method and options.

local brokers = require "bench.brokers"
local harness = require "cluster.harness"
local helix = require "bench.controllers.helix"
local json = require "dkjson"
local jvm = require "bench.controllers.jvm"
local kafka = require "bench.controllers.kafka"
local measure = require "bench.measure"
local new_results = require "bench.results"
local steps = require "bench.steps"
local tasks = require "bench.tasks"

local function option(name, default) return os.getenv(name) or default end

local SYSTEMS = { veena = require "bench.controllers.veena", kafka = kafka }
local ROUNDS, IDLE_S = tonumber(option("ROUNDS", 3)), tonumber(option("IDLE_S", 10))
local TIMEOUTS = { same = { broker_ms = 10000, controller_ms = 2000, tick_ms = 500 }, defaults = false }
local DATA, VEENA = os.getenv("PEERS") .. "/data", os.getenv("VEENA") -- /tmp may be in memory, where a sync is free
local STEPS = " " .. option("STEPS", "idle rack controller") .. " "
local PER_TOPIC, DEAD_AFTER_S = 100, 30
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

-- Calls `run` with each side's name, ROUNDS times. Each round changes the order.
local function alternate(peer, run)
	for turn = 1, 2 * ROUNDS do run(turn % 4 < 2 and "veena" or peer) end
end

-- ---- a fleet ----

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

-- Takes the files of the servers out of the page cache.
local function drop_cache(c)
	assert(os.execute(("sync && find '%s' -type f -exec dd if={} iflag=nocache count=0 status=none ';'"):format(c.dir)))
end

-- The time until a new topic is writable. The brokers drop the lost server at once, so only the servers are measured.
local function lose_controllers(c, kind, system, timed)
	local fleet, servers = system.fleet, system.servers
	local function probe() fleet:call("create", 1, 1, 2) end
	local function lose_active(name, signal)
		local number = tonumber(fleet:call("active"))
		harness.proc.kill(servers[number].pid, signal)
		timed(name, function()
			fleet:call("avoid", number)
			probe()
		end)
		return servers[number]
	end
	harness.proc.kill(lose_active("controller frozen", harness.proc.SIGSTOP).pid, harness.proc.SIGCONT)
	tasks.sleep(5) -- for it to follow the new leader
	fleet:call("avoid")
	probe()
	lose_active("controller killed", harness.proc.SIGKILL)
	for _, server in ipairs(servers) do
		server:kill()
		kind.reboot(server)
	end
	drop_cache(c)
	timed("cold start after a reboot", function()
		for _, server in ipairs(servers) do server:start() end
		fleet:call("avoid")
		probe()
	end)
end

local function run_fleet(c, kind, case, record)
	local ids = brokers.list(case.brokers)
	local system, rack = kind.start(c, ids.all, case.timeouts), ids.racks[2]
	local fleet = system.fleet
	local function timed(name, work, ...) steps.time(system, record, name, work, ...) end
	for _ = 1, math.min(kind.warm_ups, tonumber(option("WARM_UPS", kind.warm_ups))) do
		kind.warm_up(fleet, rack, math.min(case.partitions, kind.warm_up_partitions) // PER_TOPIC, PER_TOPIC)
	end
	timed("create all", fleet.call, fleet, "create", case.partitions // PER_TOPIC, PER_TOPIC, 3)
	tasks.sleep(7) -- for the JIT compilers
	if STEPS:find(" idle ") then
		local cpu = steps.cpu_s(system.servers)
		tasks.sleep(IDLE_S)
		record("idle CPU of all servers, % of a core", (steps.cpu_s(system.servers) - cpu) / IDLE_S * 100)
	end

	record("controlled shutdown, leaderships", tonumber(fleet:call("leaderships", rack[1])))
	timed("controlled shutdown", function()
		fleet:call("leave", rack[1])
		fleet:call("await-writable")
	end)
	if not (STEPS:find(" rack ") or STEPS:find(" controller ")) then return end
	tasks.sleep(2)
	record("rack loss, leaderships", tonumber(fleet:call("leaderships", table.unpack(rack))))
	fleet:call("silence", table.unpack(rack))
	local silent_at = now()
	timed("rack loss, from the last heartbeat", fleet.call, fleet, "await-writable")
	tasks.sleep(2)
	record("resident memory of all servers, MiB", resident_mib(system.servers))
	if not STEPS:find(" controller ") then return end
	tasks.sleep(silent_at + DEAD_AFTER_S + 2 - now()) -- Until then, veena can place a new topic on the lost rack.
	lose_controllers(c, kind, system, timed)
end

local parts = {}

function parts.kafka()
	for name in STEPS:gmatch("%S+") do
		assert(name == "idle" or name == "rack" or name == "controller", "STEPS: expected some of: idle rack controller")
	end
	for size in option("KAFKA_SIZES", "30x10000 99x100000"):gmatch("%S+") do
		local count, partitions = size:match("^([1-9]%d*)x([1-9]%d*00)$")
		assert(count and tonumber(count) >= 6, "expected a size such as 9x1000: from 6 brokers, hundreds of partitions")
		for name in option("TIMEOUTS", "same defaults"):gmatch("%S+") do
			assert(TIMEOUTS[name] ~= nil, "TIMEOUTS: expected some of: same defaults")
			local t = new_results(("%s, timeouts: %s"):format(size, name), "veena", "kafka")
			local case = { brokers = tonumber(count), partitions = tonumber(partitions), timeouts = TIMEOUTS[name] }
			alternate("kafka", function(side)
				isolated(run_fleet, SYSTEMS[side], case, function(...) t:record(side, ...) end)
			end)
			t:print()
		end
	end
end

-- ---- a crash of a real broker ----

local function crash_example_broker(count)
	local text = output_of(("mkdir -p '%s' && TMPDIR=$(realpath '%s') ROUNDS=1 BROKERS=%d %s run tests/bench/broker.lua")
		:format(DATA, DATA, count, VEENA))
	return tonumber(text:match("pauses: ([%d.]+)")), tonumber(text:match("frozen leader: pause ([%d.]+)"))
end

function parts.crash()
	local t, count = new_results("failure of a leader", "veena", "kafka"), tonumber(option("BROKERS", 3))
	alternate("kafka", function(side)
		local killed_s, frozen_s
		if side == "veena" then
			killed_s, frozen_s = crash_example_broker(count)
		else
			killed_s = isolated(kafka.crash, count, 6, harness.proc.SIGKILL)
			frozen_s = isolated(kafka.crash, count, 6, harness.proc.SIGSTOP)
		end
		t:record(side, "pause in writes after kill -9, s", killed_s)
		t:record(side, "pause in writes after SIGSTOP, s", frozen_s)
	end)
	t:print()
end

-- ---- balance ----

-- Sizes are in MB and log-normal, with a median of 1,000. The disks are half full.
local function new_balance_case(seed)
	local count, partitions = option("BALANCE_SIZE", "12x300"):match("^(%d+)x([1-9]%d*00)$")
	assert(count, "BALANCE_SIZE: expected a size such as 12x300")
	local case, total = { brokers = brokers.list(tonumber(count)).all, topics = {}, sizes = {} }, 0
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
	local t = new_results("balance of unequal sizes", "veena", "helix")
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
				t:record(side, step .. ", imbalance in %", imbalance(case, result[step].placement))
				t:record(side, step .. ", GB moved", result[step].moved / 1000)
				t:record(side, step .. ", planning s", result[step].planning_s)
			end
		end
	end
	t:print()
end

for name in option("PART", "crash kafka balance"):gmatch("%S+") do
	assert(parts[name], "PART: expected some of: crash kafka balance")()
end
