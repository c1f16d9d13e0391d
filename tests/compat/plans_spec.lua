-- Compares what today's balancer achieves with the results of the last release, at every size of cluster. The plans
-- themselves may differ. SCALE=full draws more clusters.

local compare = require "compat.plans.compare"
local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local IS_FULL = os.getenv("SCALE") == "full"
local SEEDS = IS_FULL and 12 or 2
local STORED_SEEDS = IS_FULL and 12 or 4

local IDEAL = { "growth", "drain", "rule" }
local FLEETS = {
	{ brokers = 6, partitions = 126, seeds = 2, events = { "removal", "replacement" } },
	{ brokers = 6, partitions = 420, seeds = 4, events = IDEAL },
	{ brokers = 12, partitions = 840, seeds = 4, events = IDEAL },
	{ brokers = 30, partitions = 4200, seeds = 3, max_moves = 64, events = IDEAL },
}
-- The most that the sums over all stored policies may be, as multiples of the release's.
local STORED_MARGINS = { bytes = 1.03, moves = 1.03, broken_rules = 1.03, unfinished = 1 }
-- A stored policy leaves a quarter of the sandbox's instructions unused.
local BUDGETS = { placement = 0.75 * 5e6, rebalance = 0.75 * 50e6 }

-- Returns the rows that plans/stored.lua prints, each with its `name`.
local function run_stored(program, mode)
	local rows = {}
	local output = release.run("%s run tests/compat/plans/stored.lua %s %s %d", program, mode, release.tree,
		STORED_SEEDS)
	for name, figures in output:gmatch("([^\t\n]+)(\t[^\n]+)") do
		table.insert(rows, { name = name })
		for figure, value in figures:gmatch("\t([^=]+)=([^\t]+)") do
			rows[#rows][figure] = tonumber(value)
		end
	end
	assert(#rows == 26, output)
	return rows
end

local function sum(rows, figure)
	local total = 0
	for _, row in ipairs(rows) do
		total = total + row[figure]
	end
	return total
end

describe("the last release's", function()
	if not release.tree then return pending(release.missing) end

	for _, fleet in ipairs(FLEETS) do
		for _, disks in ipairs{ "equal", "mixed" } do
			it(("results for %d partitions on %d brokers with %s disks are no better than today's")
				:format(fleet.partitions, fleet.brokers, disks), function()
				fleet.disks = disks
				local misses = {}
				for _, row in ipairs(compare.run(fleet, fleet.events)) do
					for _, miss in ipairs(row.misses) do
						table.insert(misses, row.event .. ", " .. miss)
					end
				end
				assert.same({}, misses)
			end)
		end
	end

	it("results under stored policies, on small fleets in trouble, are no better than today's", function()
		local old, new = run_stored(release.veena, "results"), run_stored(VEENA, "results")
		assert(sum(old, "moves") > 1000)
		for figure, ratio in pairs(STORED_MARGINS) do
			assert(sum(new, figure) <= ratio * sum(old, figure),
				("%s: %.0f instead of %.0f"):format(figure, sum(new, figure), sum(old, figure)))
		end
	end)

	it("stored policies fit their budgets", function()
		for _, row in ipairs(run_stored(VEENA, "budgets")) do
			for kind, most in pairs(BUDGETS) do
				assert(row[kind] <= most, ("%s: %d instructions for %s"):format(row.name, row[kind], kind))
			end
		end
	end)

	it("clusters at rest stay so, which means that an upgrade copies nothing", function()
		local folder = release.run("mktemp -d"):match("%S+")
		finally(function() release.run("rm -r %s", folder) end)
		local paths = release.run("%s run tests/compat/plans/balanced.lua settle %s %d", release.veena, folder, SEEDS)
		local _, count = paths:gsub("\n", "")
		assert(count >= 5 * SEEDS and paths:find("large1") and paths:find("large2") and paths:find("ordinary"), paths)
		local results = release.run("%s run tests/compat/plans/balanced.lua plan %s", VEENA, (paths:gsub("\n", " ")))
		assert.equal((paths:gsub("[^\n]+", "0 copies in %0")), results)
	end)
end)
