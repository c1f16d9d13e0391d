-- What the benchmark of breadth runs in the test kit: veena run specs.lua CASE SCALE SEED

local veena = require "veena.spec" -- It makes its other modules available.
local dice = require "veena.spec.dice"

local name, scale, seed = ...

local BROKERS = 30
local RACKS = 3
local PARTITIONS = 1000 * scale
local RESTARTS = 100 * scale
local NIGHT_S = 12 * 3600
local TOPIC_PARTITIONS = 100
local MEAN_BYTES = 1e9
local CAPACITY = 4e12
local FEATURES = { "lease", "min_in_sync", "fencing", "log_ends", "load", "protocol_6" }

local random = dice.new(math.tointeger(seed))

-- Each partition has one replica in each rack, and the leaders take turns.
local function describe_fleet()
	local fleet = { members = {}, topics = {}, assignments = {} }
	for i = 1, BROKERS do
		fleet.members[i] = { id = "b" .. i, kind = "broker", features = FEATURES, tags = { rack = "r" .. (i - 1) % RACKS },
			stats = { bytes = 0, capacity = CAPACITY } }
	end
	local per_rack = BROKERS // RACKS
	for n = 0, PARTITIONS - 1 do
		local topic = ("t%03d"):format(n // TOPIC_PARTITIONS)
		if n % TOPIC_PARTITIONS == 0 then
			table.insert(fleet.topics, { name = topic, partitions = math.min(TOPIC_PARTITIONS, PARTITIONS - n),
				replicas = RACKS, min_in_sync = 2 })
		end
		local bytes = math.floor(MEAN_BYTES * (0.5 + random:fraction()))
		local replicas = {}
		for i = 0, RACKS - 1 do
			local slot = (n // RACKS + i * (n // BROKERS)) % per_rack
			local member = fleet.members[slot * RACKS + (n + i) % RACKS + 1]
			member.stats.bytes = member.stats.bytes + bytes
			table.insert(replicas, member.id)
		end
		table.insert(fleet.assignments, { topic = topic, partition = n % TOPIC_PARTITIONS, owner_id = replicas[1],
			replicas = replicas, stats = { bytes = bytes } })
	end
	return fleet
end

local function list_events(duration_s)
	local events = {}
	local function add(at_s, event, broker)
		table.insert(events, { at_s = at_s, event = event, member = "b" .. broker })
	end
	for _, step in ipairs { { 0, "silence" }, { 180, "crash" } } do
		for broker = 1, BROKERS, RACKS do add(duration_s / 6 + step[1], step[2], broker) end
	end
	for flap = 0, 4 do
		add(duration_s / 2 + 60 * flap, "silence", 2)
		add(duration_s / 2 + 60 * flap + 20, "recover", 2)
	end
	add(duration_s * 3 / 4, "silence", 3)
	return events
end

local function pick_broker()
	return "b" .. 1 + math.floor(random:fraction() * BROKERS)
end

local RULE = '--!veena 2\nreturn require("shipped.layout").with{ name = "mine",\n' ..
	'  forbids = function(_, p, m) return p.topic == "t000" and m.id == "%s" end }\n'

local cases = {}

function cases.drain()
	local report = veena.simulate({}, veena.cluster(describe_fleet()), { drain = { pick_broker() } })
	assert(report.converged and report.moves[1])
end

function cases.rule()
	local layout = veena.policy { name = "layout.lua", source = RULE:format(pick_broker()) }
	assert(veena.timeline({ layout = layout }, veena.cluster(describe_fleet())):advance(3600).report.moves[1])
end

-- A rack reboots, a broker flaps and another dies. Like `veena simulate --since`, this replays the night under the
-- policies of that time, and then under a candidate that rebuilds the dead broker sooner.
function cases.night()
	local incident = { duration_s = NIGHT_S, cluster = describe_fleet(), events = list_events(NIGHT_S) }
	for _, policies in ipairs { {}, { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 600 }) } } do
		assert(veena.replay(policies, incident).dead_marks[1])
	end
end

-- Four workers are replaced in turn, about every 20 s.
function cases.restarts()
	local function id(number) return ("pod%d-%012x"):format(number, number) end
	local members, events, at_s = {}, {}, 0
	for number = 1, 4 do members[number] = { id = id(number), kind = "worker" } end
	for number = 1, RESTARTS do
		at_s = at_s + 10 + 20 * random:fraction()
		table.insert(events, { at_s = at_s, event = "join", member = id(number + 4), kind = "worker", group = 1 })
		table.insert(events, { at_s = at_s + 5, event = "leave", member = id(number), group = 1 })
	end
	local workers = { members = members, topics = { { name = "jobs", partitions = 32, replicas = 1, stateless = true } } }
	local outcome = veena.replay({}, { duration_s = at_s + 20, events = events, cluster = { members = { "b1" } },
		worker_groups = { { cluster = workers, shard_times = { start_s = 0, stop_s = 0 } } } })
	assert(outcome.shard_moves > RESTARTS and not outcome.skipped[1])
end

cases[name]()
