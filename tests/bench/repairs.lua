-- Two of 30 brokers die a few minutes apart. How long until every partition accepts writes again, in simulated time,
-- compared with the least time that the move slots allow? docs/contributing/benchmarks.md has the method.

local veena = require "veena.spec" -- It makes its other modules available.
local dice = require "veena.spec.dice"
local leader = require "veena.spec.leader"

local BROKERS = 30
local RACKS = 3
local PARTITIONS = tonumber(os.getenv("PARTITIONS")) or 3000
local ROUNDS = tonumber(os.getenv("ROUNDS")) or 3
local TOPIC_PARTITIONS = 100
local MIN_IN_SYNC = 2
local MEAN_BYTES = 50e9
local COPY_RATE = 100e6
local SLOTS = 8 -- the default of max_moves
local APART_S = 180
local STEP_S = 10 -- The test kit plans this often.
local LIMIT_S = 86400
local GOAL = 1.2

local FORBID_DEAD = [[--!veena 2
return require("shipped.layout").with{ name = "dead", forbids = function(_, _, m) return not m.alive end }]]

local REBUILDS = {
	{ name = "`replace_dead_after_s`", policies = function()
		return { rebalance = veena.shipped("rebalance", { replace_dead_after_s = 60 }) }
	end },
	{ name = "A goal", policies = function()
		return { layout = veena.policy{ source = FORBID_DEAD } }
	end },
}

-- The standard deviation of the logarithm of a partition's size.
local SIZES = { { name = "Equal", sigma = 0 }, { name = "Skewed", sigma = 1 } }

---Returns a balanced fleet whose disks are a quarter full on average.
---@param random table dice
---@param sigma number
---@return veena.Brokers
local function build_fleet(random, sigma, seed)
	local members = {}
	for i = 1, BROKERS do
		members[i] = { id = ("b%02d"):format(i), tags = { rack = "r" .. i % RACKS },
			features = { "lease", "min_in_sync", "progress", "load" } }
	end
	local topics = {}
	for i = 1, PARTITIONS // TOPIC_PARTITIONS do
		topics[i] = { name = ("t%04d"):format(i), partitions = TOPIC_PARTITIONS, replicas = 3, min_in_sync = MIN_IN_SYNC }
	end
	local placed = veena.settle({}, veena.cluster{ members = members, topics = topics })
	local description = veena.json(veena.describe(placed))
	local used = {}
	for _, a in ipairs(description.assignments) do
		a.stats = { bytes = math.floor(MEAN_BYTES * math.exp(sigma * random:normal() - sigma ^ 2 / 2)) }
		for _, replica in ipairs(a.replicas) do
			used[replica.id] = (used[replica.id] or 0) + a.stats.bytes
		end
	end
	for _, m in ipairs(members) do
		m.stats = { bytes = used[m.id], capacity = 4 * 3 * PARTITIONS * MEAN_BYTES // BROKERS }
	end
	description.members = members
	local _, balanced = veena.simulate({}, veena.cluster(description):with{ settings = { max_moves = 1000 } })
	return veena.brokers(balanced:with{ settings = { max_moves = SLOTS } }, { seed = seed, copy_rate = COPY_RATE })
end

---Returns the partitions that reject writes, of those that have or had a replica on the member.
---@param suspects table[] their assignments, as they were earlier
---@param is_down fun(id: string): boolean
---@return table[] assignments
local function list_rejecting(c, suspects, is_down)
	local found = {}
	for _, suspect in ipairs(suspects) do
		local a = c:assignment(suspect.topic, suspect.partition)
		local working = 0
		for _, replica in ipairs(a.replicas) do
			if replica.in_sync and not is_down(replica.id) then
				working = working + 1
			end
		end
		if working < MIN_IN_SYNC then
			table.insert(found, a)
		end
	end
	return found
end

---No schedule is shorter than the work spread evenly over the slots. And of the k * slots + 1 longest copies, some slot
---must make k + 1, one after the other.
---@param durations number[]
---@param slots integer
---@return number seconds
local function find_least_s(durations, slots)
	table.sort(durations, function(a, b) return a > b end)
	local total = 0
	for _, seconds in ipairs(durations) do
		total = total + seconds
	end
	local least = total / slots
	for k = 0, (#durations - 1) // slots do
		local last = k * slots + 1
		local in_one_slot = 0
		for i = last - k, last do
			in_one_slot = in_one_slot + durations[i]
		end
		least = math.max(least, in_one_slot)
	end
	return least
end

---@return number the time that is left of one copy of the partition, at a broker's full rate
local function find_copy_s(brokers, a)
	local stored = brokers.disks.by_name[a.topic .. "/" .. a.partition]
	local copied = 0
	if stored.copy then
		copied = stored.copy.done
	end
	return (stored.size - copied) / COPY_RATE
end

---@return { partitions: integer, seconds: number, least_s: number }
local function measure(rebuild, sizes, seed)
	local random = dice.new(seed)
	local brokers = build_fleet(random, sizes.sigma, seed)
	local c = brokers.cluster
	local run = leader.new(rebuild.policies(), c):use(brokers)
	local is_killed = {}
	local function kill(number)
		local id = ("b%02d"):format(number)
		brokers:set(id, { down = true })
		is_killed[id] = true
		table.insert(run.silent, id)
		run.fault_s = run.now_s
		return id
	end

	-- Neighbouring numbers are in different racks, so the two brokers share partitions.
	local first = random:roll(BROKERS - 1)
	run:settle{ run_s = 60 }
	kill(first)
	run:settle{ run_s = APART_S }
	local suspects = {}
	for a in c:copies(kill(first + 1)) do
		table.insert(suspects, a)
	end
	local function is_down(id)
		return is_killed[id] == true
	end

	-- The clock starts when the controller has noticed the second death, and so sees a partition that rejects writes.
	while not list_rejecting(c, suspects, function() return false end)[1] do
		assert(run.now_s < LIMIT_S, "no partition rejects writes")
		run:advance(1)
	end
	local began_s = run.now_s
	local durations = {}
	for i, a in ipairs(list_rejecting(c, suspects, is_down)) do
		durations[i] = find_copy_s(brokers, a)
	end
	repeat
		assert(run.now_s < LIMIT_S, "some partitions still reject writes after a day")
		run:settle{ run_s = STEP_S }
	until not list_rejecting(c, suspects, is_down)[1]
	return { partitions = #durations, seconds = run.now_s - began_s, least_s = find_least_s(durations, SLOTS) }
end

local has_missed = false
print("| Rebuilt by | Sizes | Partitions that reject writes | Time, s | Least time, s | Ratio |")
print("|---|---|---|---|---|---|")
for _, rebuild in ipairs(REBUILDS) do
	for _, sizes in ipairs(SIZES) do
		local results = {}
		for seed = 1, ROUNDS do
			local result = measure(rebuild, sizes, seed)
			result.ratio = result.seconds / result.least_s
			io.stderr:write(("%s, %s, seed %d: %d partitions, %.0f s of at least %.0f s\n"):format(rebuild.name, sizes.name,
				seed, result.partitions, result.seconds, result.least_s))
			table.insert(results, result)
		end
		table.sort(results, function(a, b) return a.ratio < b.ratio end)
		local median = results[(#results + 1) // 2]
		print(("| %s | %s | %d | %.0f | %.0f | %.2f (%.2f to %.2f) |"):format(rebuild.name, sizes.name, median.partitions,
			median.seconds, median.least_s, median.ratio, results[1].ratio, results[#results].ratio))
		has_missed = has_missed or results[#results].ratio > GOAL
	end
end
if has_missed then
	print(("\nThe goal of at most %.1f is missed."):format(GOAL))
else
	print(("\nThe goal of at most %.1f is met in every round."):format(GOAL))
end
