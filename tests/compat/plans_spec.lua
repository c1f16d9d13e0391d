-- Runs the test kit of 0.6.0 and today's on the same clusters, pass by pass, and compares every decision: its intents
-- in their order, its reason, its log and its warnings. A run ends where the cluster needs a repair, because repairs
-- have another order now. SCALE=full draws more clusters.

local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local SEEDS = os.getenv("SCALE") == "full" and 12 or 2
local PARTS = { "small", "troubled", "checker", "workers", "reports", "large" }
local GROWTH = 1.03 -- of the instructions that the sandbox counts in any one decision
-- 0.6.0 takes any two opposite moves for an exchange, even if they are unrelated, and lets the second exceed
-- its members' share of the slots. These runs part there.
local FALSE_EXCHANGES = {
	["contrib/policies/quiet, seed 20004"] = "contrib/policies/quiet, seed 20004, pass 7 rebalance",
	["failing hooks, seed 28001"] = "failing hooks, seed 28001, pass 10 rebalance",
	["released goal, urgent true, seed 29009"] = "released goal, urgent true, seed 29009, pass 6 rebalance",
}

-- Returns the decisions of one part of plans/trace.lua, each with its `instructions` and its `text`.
local function trace(program, part)
	local decisions = {}
	local output = release.run("%s run tests/compat/plans/trace.lua %s %s %d", program, release.tree, part, SEEDS)
	local parted_run
	for instructions, text in output:gmatch("(%d+) ([^\n]*)") do
		local run = text:match("^.-seed %d+")
		if FALSE_EXCHANGES[run] == text:match("^[^:]*") then
			parted_run = run
		end
		if run ~= parted_run then
			table.insert(decisions, { instructions = tonumber(instructions), text = text })
		end
	end
	return decisions
end

describe("the decisions of 0.6.0", function()
	if not release.tree then return pending(release.missing) end

	for _, part in ipairs(release.version == "0.6.0" and PARTS or {}) do
		it("are made again, within their budget: " .. part, function()
			local old, new = trace(release.veena, part), trace(VEENA, part)
			assert(#old >= SEEDS)
			for i, decision in ipairs(old) do
				assert.equal(decision.text, new[i] and new[i].text)
				assert(new[i].instructions <= decision.instructions * GROWTH,
					("%d instructions instead of %d: %s"):format(new[i].instructions, decision.instructions, decision.text))
			end
			assert.equal(#old, #new)
		end)
	end

	if release.version ~= "0.6.0" then return end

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
