-- How long does `veena simulate --since 12h` compute for 30 brokers and 10,000 partitions? The night has a rack's
-- reboot, a flapping broker and a broker that dies. Like the command, this replays it under the policies of that time,
-- and then under a candidate that rebuilds the dead broker. docs/contributing/benchmarks.md has the method.

local veena = require "veena.spec" -- It makes its other modules available.
local dice = require "veena.spec.dice"

local BROKERS = 30
local RACKS = 3
local PARTITIONS = tonumber(os.getenv("PARTITIONS")) or 10000
local HOURS = tonumber(os.getenv("HOURS")) or 12
local TOPIC_PARTITIONS = 100
local MEAN_BYTES = 1e9
local CAPACITY = 4e12
local GOAL_S = 60
local FEATURES = { "lease", "min_in_sync", "fencing", "log_ends", "load", "protocol_6" }

-- Each partition has one replica in each rack, and the leaders take turns.
local function describe_fleet()
	local random = dice.new(1)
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

local incident = { duration_s = HOURS * 3600, cluster = describe_fleet(), events = list_events(HOURS * 3600) }
local RUNS = {
	{ name = "Policies of that time", policies = {} },
	{ name = "Candidate", policies = { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 600 }) } },
}

print(("%g hours of %d brokers and %d partitions\n"):format(HOURS, BROKERS, PARTITIONS))
print("| Replay | Dead marks | Leader changes | Copies | CPU s |\n|---|---|---|---|---|")
local total_s = 0
for _, run in ipairs(RUNS) do
	local began_s = os.clock()
	local outcome = veena.replay(run.policies, incident)
	local taken_s = os.clock() - began_s
	total_s = total_s + taken_s
	print(("| %s | %d | %d | %d | %.1f |"):format(run.name, #outcome.dead_marks, outcome.leader_changes, outcome.copies,
		taken_s))
end
print(("\nBoth together: %.1f s; the goal is %d s"):format(total_s, GOAL_S))
os.exit(total_s < GOAL_S)
