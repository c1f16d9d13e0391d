-- Takes an ordinary fleet through one event after another, and prints a line of figures for each. Every event starts
-- from the fleet at rest. It runs with `veena run` of any release from 0.7.0 on.
--
-- Usage: veena run outcomes.lua BROKERS PARTITIONS equal|mixed SEED MAX_MOVES EVENT...

local ordinary = dofile("tests/compat/plans/ordinary.lua")
local veena = require "veena.spec"

local arguments = { ... }
local shape = { brokers = tonumber(arguments[1]), partitions = tonumber(arguments[2]),
	has_mixed_disks = arguments[3] == "mixed", max_moves = tonumber(arguments[5]) }
local description, describe_new = ordinary.draw(tonumber(arguments[4]), shape)

local PASSES_MAX = 100000
local COPY_RATE = 10e6 -- A large replica takes many passes of the test kit, as it does on a cluster.

local function list_ids(count)
	local ids = {}
	for i = 1, count do
		ids[i] = description.members[i].id
	end
	return ids
end

local function forbid_first(body)
	return { layout = veena.policy{ source = ([[--!veena 2
		local RETIRED = { "b001" }
		return require("shipped.layout").with{ name = "rule", forbids = function(_, _, m) %s end }]]):format(body) } }
end

-- Each returns the policies, the cluster and the scenario.
local EVENTS = {
	growth = function(c) return {}, c:with{ members = describe_new(math.max(3, shape.brokers // 12 * 3)) }, {} end,
	drain = function(c) return {}, c, { drain = list_ids(1) } end,
	rule = function(c) return forbid_first "return m.id == RETIRED[1]", c, {} end,
	-- The engine has no shortcut for a rule that calls `pairs`.
	slow_rule = function(c)
		return forbid_first "for _, id in pairs(RETIRED) do if m.id == id then return true end end return false", c, {}
	end,
	removal = function(c) return {}, c, { drain = list_ids(3), brokers = { copy_rate = COPY_RATE } } end,
	replacement = function(c)
		return {}, c:with{ members = describe_new(shape.brokers) },
			{ drain = list_ids(shape.brokers), brokers = { copy_rate = COPY_RATE } }
	end,
}

-- Returns the largest difference within a rack, per byte of disk and as a fraction of that rack's mean.
local function find_spread(c, members, field)
	local racks, spread = {}, 0
	for _, m in ipairs(members) do
		if m.replicas > 0 then
			local rack = racks[m.site] or { least = math.huge, most = 0, sum = 0, capacity = 0 }
			local capacity = c:member(m.id).stats.capacity
			rack.least, rack.most = math.min(rack.least, m[field] / capacity), math.max(rack.most, m[field] / capacity)
			rack.sum, rack.capacity, racks[m.site] = rack.sum + m[field], rack.capacity + capacity, rack
		end
	end
	for _, rack in pairs(racks) do
		spread = math.max(spread, (rack.most - rack.least) * rack.capacity / rack.sum)
	end
	return spread
end

-- No schedule of the same copies is faster than its busiest target, or than all move slots together.
local function find_least_s(report)
	local into, most = {}, 0
	for _, move in ipairs(report.moves) do
		into[move.to] = (into[move.to] or 0) + move.bytes
		most = math.max(most, into[move.to])
	end
	return math.max(most, report.bytes / report.max_moves) / COPY_RATE
end

local function count_broken_rules(score)
	local count = 0
	for _, violation in ipairs(score.violations) do
		count = count + violation.partitions
	end
	return count
end

local _, resting = veena.simulate({}, veena.cluster(description), { passes = PASSES_MAX, skips_scores = true })
resting = resting:after{ seconds = 3600 }
for i = 6, #arguments do
	local policies, c, scenario = EVENTS[arguments[i]](resting)
	scenario.passes = PASSES_MAX
	local began_s = os.clock()
	local report, final = veena.simulate(policies, c, scenario)
	assert(report.converged, arguments[i])
	local figures = { cpu_s = os.clock() - began_s, moves = #report.moves, bytes = report.bytes,
		leader_changes = report.leader_changes, broken_rules = count_broken_rules(report.after),
		seconds = report.busy_s, least_s = report.busy_s and find_least_s(report) }
	for _, field in ipairs{ "bytes", "replicas", "leaders" } do
		figures[field .. "_spread"] = find_spread(final, report.after.members, field)
	end
	if arguments[i] == "growth" then
		figures.least_moves = 3 * #description.assignments * (1 - shape.brokers / #final:members())
	end
	local fields = { arguments[i] }
	for name, value in pairs(figures) do
		table.insert(fields, ("%s=%.6g"):format(name, value))
	end
	print(table.concat(fields, " "))
end
