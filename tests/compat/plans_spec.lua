-- Runs the test kit of 0.6.0 and today's on the same clusters, pass by pass, and compares every decision: its intents
-- in their order, its reason, its log and its warnings. SCALE=full draws more clusters.

local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local SEEDS = os.getenv("SCALE") == "full" and 12 or 2
-- Loading the engine's source is a fixed part of each run. It is far below either budget.
local GROWTH, LOADING = 1.05, 20000

-- Returns the decisions of one part of plans/trace.lua, each with its `instructions` and its `text`.
local function trace(program, part)
	local decisions = {}
	local output = release.run("%s run tests/compat/plans/trace.lua %s %s %d", program, release.tree, part, SEEDS)
	for instructions, text in output:gmatch("(%d+) ([^\n]*)") do
		table.insert(decisions, { instructions = tonumber(instructions), text = text })
	end
	return decisions
end

describe("the decisions of 0.6.0", function()
	if not release.tree then return pending(release.missing) end

	for _, part in ipairs(release.version == "0.6.0" and { "small", "checker", "workers", "reports", "large" } or {}) do
		it("are made again, within their budget: " .. part, function()
			local old, new = trace(release.veena, part), trace(VEENA, part)
			assert(#old >= SEEDS)
			for i, decision in ipairs(old) do
				assert.equal(decision.text, new[i] and new[i].text)
				assert(new[i].instructions <= decision.instructions * GROWTH + LOADING,
					("%d instructions instead of %d: %s"):format(new[i].instructions, decision.instructions, decision.text))
			end
			assert.equal(#old, #new)
		end)
	end
end)
