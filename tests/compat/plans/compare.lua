-- Runs outcomes.lua with the last release and with this build, and lists where this build misses a margin or a goal.

local release = require "cluster.release"

local compare = {}

compare.VEENA = os.getenv("VEENA") or "build/veena"

-- A figure may be `ratio` times the release's, plus `excess`. Any other choice of partitions changes one fleet's result
-- by several percent either way, so a row is the mean of several fleets.
local MARGINS = {
	{ name = "bytes", ratio = 1.05, excess = 0 },
	{ name = "leader_changes", ratio = 1.1, excess = 5 },
	{ name = "broken_rules", ratio = 1, excess = 0 },
	{ name = "bytes_spread", ratio = 1, excess = 0.025 }, -- a quarter of the default tolerance
	{ name = "replicas_spread", ratio = 1.1, excess = 0.1 },
	{ name = "leaders_spread", ratio = 1, excess = 0.05 },
	{ name = "seconds", ratio = 1.05, excess = 0 },
}

-- Returns the mean figures of each event, by its name.
local function measure(program, fleet, events)
	local rows = {}
	for seed = 1, fleet.seeds do
		local output = release.run("%s run tests/compat/plans/outcomes.lua %d %d %s %d %d %s", program, fleet.brokers,
			fleet.partitions, fleet.disks, seed, fleet.max_moves or 8, table.concat(events, " "))
		for event, figures in output:gmatch("(%S+) ([^\n]+)") do
			rows[event] = rows[event] or {}
			for name, value in figures:gmatch("(%S+)=(%S+)") do
				rows[event][name] = (rows[event][name] or 0) + tonumber(value) / fleet.seeds
			end
		end
	end
	return rows
end

local function list_misses(fleet, event, old, new)
	local misses = {}
	local function check(what, value, most)
		if value > most then
			table.insert(misses, ("%s: %.4g, but at most %.4g"):format(what, value, most))
		end
	end
	local row = assert(new[event], event)
	for _, margin in ipairs(MARGINS) do
		if old[event][margin.name] then
			check(margin.name, row[margin.name], old[event][margin.name] * margin.ratio + margin.excess)
		end
	end
	if event == "growth" and fleet.disks == "equal" then
		check("moves against the least", row.moves, 1.03 * row.least_moves)
	elseif event == "rule" and new.drain then
		check("leader changes against a drain", row.leader_changes, 1.25 * new.drain.leader_changes)
	elseif event == "slow_rule" and new.rule then
		check("moves against the quick rule", row.moves, 1.1 * new.rule.moves)
		check("leader changes against the quick rule", row.leader_changes, 1.1 * new.rule.leader_changes)
	elseif row.seconds then
		check("seconds against the least", row.seconds, 1.3 * row.least_s)
	end
	return misses
end

-- `fleet` has `brokers`, `partitions`, `disks`, `seeds` and optionally `max_moves`. Returns a row for each event, with
-- the `old` and `new` figures, and its `misses`.
function compare.run(fleet, events)
	local old, new = measure(release.veena, fleet, events), measure(compare.VEENA, fleet, events)
	local rows = {}
	for i, event in ipairs(events) do
		rows[i] = { event = event, old = old[event], new = new[event], misses = list_misses(fleet, event, old, new) }
	end
	return rows
end

return compare
