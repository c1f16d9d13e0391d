-- Runs the test kit of 0.6.0 and today's on the same clusters, pass by pass, and compares every decision: its intents
-- in their order, its reason, its log and its warnings. A run ends where the cluster needs a repair, because repairs
-- have another order now. Large clusters get other moves, so only their results are compared. SCALE=full draws more
-- clusters.

local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local SEEDS = os.getenv("SCALE") == "full" and 12 or 2
local PARTS = { "small", "troubled", "checker", "workers", "reports" }
local GROWTH = 1.03 -- of the instructions that the sandbox counts in any one decision
local SPREAD_EXCESS = 0.01 -- of the mean
-- 0.6.0 takes any two opposite moves for an exchange, even if they are unrelated, and lets the second exceed
-- its members' share of the slots. These runs part there.
local FALSE_EXCHANGES = {
	["contrib/policies/quiet, seed 20004"] = "contrib/policies/quiet, seed 20004, pass 7 rebalance",
	["failing hooks, seed 28001"] = "failing hooks, seed 28001, pass 10 rebalance",
	["released goal, urgent true, seed 29009"] = "released goal, urgent true, seed 29009, pass 6 rebalance",
}
-- Here 0.6.0 aborts a move to free a slot for a repair. Today's policy chooses such moves by another rule.
local ABORTS_FOR_REPAIRS = { "contrib/policies/slow_brokers, seed 13007, pass 8 rebalance",
	"contrib/policies/together, seed 17003, pass 2 rebalance", "minimal, seed 31008, pass 3 rebalance",
	"troubled seed 79, pass 1 rebalance", "troubled seed 92, pass 4 rebalance" }
-- In these groups of workers, 0.6.0 plans a change that the core's pacing would break up.
local BROKEN_BY_PACING = { 2, 3, 4, 7, 11, 12, 15, 22, 25, 27, 28, 30, 32, 43, 45, 51, 52, 55, 58, 60, 61, 63, 66,
	68, 70, 73, 76, 78, 81, 82, 87, 89, 92, 95, 96 }
-- These runs balance a noisy rate. Its averages now leave out warm-ups, and later goals keep a margin from it.
local NOISY_RATES = { "reports' seed 8", "reports' seed 9" }
-- 0.6.0 leaves the leaders of a topic skewed. A run parts at the first pass that spreads them, if 0.6.0 plans nothing.
local SPREADS_LEADERS = "reason=%S+ leads %d+ of "
-- In these runs, a pass that plans nothing also searches in vain for a way to spread them.
local SEARCH_GROWTH = 1.7
local SEARCHES_IN_VAIN = {
	["checker's seed 35"] = true, ["checker's seed 64"] = true, ["checker's seed 65"] = true,
	["checker's seed 78"] = true, ["allowed, seed 26005"] = true, ["minimal, seed 31006"] = true,
	["contrib/policies/leader_order, seed 11003"] = true, ["contrib/policies/leader_order, seed 11004"] = true,
}

-- Returns the decisions of one part of plans/trace.lua, each with its `instructions`, `text`, `name` and `run`.
local function trace(program, part)
	local decisions = {}
	local output = release.run("%s run tests/compat/plans/trace.lua %s %s %d", program, release.tree, part, SEEDS)
	for instructions, text in output:gmatch("(%d+) ([^\n]*)") do
		table.insert(decisions, { instructions = tonumber(instructions), text = text, name = text:match("^[^:]*"),
			run = text:match("^.-seed %d+") })
	end
	return decisions
end

-- Returns the names of the decisions from which their runs differ on purpose, as a set.
local function find_partings(old, new)
	local is_parting = {}
	for _, name in pairs(FALSE_EXCHANGES) do
		is_parting[name] = true
	end
	for _, name in ipairs(ABORTS_FOR_REPAIRS) do
		is_parting[name] = true
	end
	for _, name in ipairs(NOISY_RATES) do
		is_parting[name] = true
	end
	for _, seed in ipairs(BROKEN_BY_PACING) do
		is_parting[("workers' seed %d, pass 1 rebalance"):format(seed)] = true
	end
	local is_idle = {}
	for _, decision in ipairs(old) do
		is_idle[decision.name] = not decision.text:find("topic=")
	end
	for _, decision in ipairs(new) do
		if decision.text:find(SPREADS_LEADERS) and is_idle[decision.name] then
			is_parting[decision.name] = true
		end
	end
	return is_parting
end

local function drop_parted(decisions, is_parting)
	local kept = {}
	local parted_run
	for _, decision in ipairs(decisions) do
		if is_parting[decision.name] then
			parted_run = decision.run
		end
		if decision.run ~= parted_run then
			table.insert(kept, decision)
		end
	end
	return kept
end

-- Returns the sum of each figure that plans/outcomes.lua prints, and the `count` of the clusters.
local function sum_outcomes(program)
	local sums = { count = 0 }
	local output = release.run("%s run tests/compat/plans/outcomes.lua %d", program, math.max(2, SEEDS // 2))
	for line in output:gmatch("[^\n]+") do
		for name, value in line:gmatch("\t([^=]+)=([^\t]+)") do
			sums[name] = (sums[name] or 0) + tonumber(value)
		end
		sums.count = sums.count + 1
	end
	return sums
end

describe("the decisions of 0.6.0", function()
	if not release.tree then return pending(release.missing) end

	for _, part in ipairs(release.version == "0.6.0" and PARTS or {}) do
		it("are made again, within their budget: " .. part, function()
			local old, new = trace(release.veena, part), trace(VEENA, part)
			local traced = #old
			local is_parting = find_partings(old, new)
			old = drop_parted(old, is_parting)
			new = drop_parted(new, is_parting)
			assert(traced >= SEEDS and #old >= traced / 2)
			for i, decision in ipairs(old) do
				assert.equal(decision.text, new[i] and new[i].text)
				local growth = GROWTH
				if SEARCHES_IN_VAIN[decision.run] and not decision.text:find("topic=") then
					growth = SEARCH_GROWTH
				end
				assert(new[i].instructions <= decision.instructions * growth,
					("%d instructions instead of %d: %s"):format(new[i].instructions, decision.instructions, decision.text))
			end
			assert.equal(#old, #new)
		end)
	end

	if release.version ~= "0.6.0" then return end

	-- Any other choice of partitions changes one cluster's result by a few percent either way, so the sums are compared.
	it("about large clusters are no better than today's", function()
		local old, new = sum_outcomes(release.veena), sum_outcomes(VEENA)
		assert(old.count >= 10 and new.count == old.count)
		for name, most in pairs { moves = 1.01, bytes = 1.01, instructions = GROWTH } do
			assert(new[name] <= most * old[name], ("%s: %.0f instead of %.0f"):format(name, new[name], old[name]))
		end
		for _, name in ipairs { "spread of bytes", "spread of replicas", "spread of leaders" } do
			local excess = (new[name] - old[name]) / old.count
			assert(excess <= SPREAD_EXCESS, ("the %s is %.3f higher"):format(name, excess))
		end
	end)

	it("that a cluster is balanced stands, so that an upgrade copies nothing", function()
		local folder = release.run("mktemp -d"):match("%S+")
		finally(function() release.run("rm -r %s", folder) end)
		local paths = release.run("%s run tests/compat/plans/balanced.lua settle %s %d", release.veena, folder, SEEDS)
		local _, count = paths:gsub("\n", "")
		assert(count >= 5 * SEEDS and paths:find("large1") and paths:find("large2"), paths)
		local results = release.run("%s run tests/compat/plans/balanced.lua plan %s", VEENA, (paths:gsub("\n", " ")))
		assert.equal((paths:gsub("[^\n]+", "0 copies in %0")), results)
	end)
end)
