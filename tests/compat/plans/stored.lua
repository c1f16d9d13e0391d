-- Runs the policies that users of a release may have stored. It also works with the last release's `veena run`.
--
-- Usage: veena run stored.lua results TREE SEEDS   prints what each set of policies does to random fleets, in total
--        veena run stored.lua budgets TREE         prints the instructions of each set's decisions on a large cluster

local fleets = dofile("tests/compat/plans/fleets.lua")
local veena = require "veena.spec"

local mode, tree, seeds = ...
local sets = dofile("tests/compat/plans/policies.lua")(tree)

local LARGE = { members = 30, holders = 27, topics = 300, width = 30, replicated = 90, racks = 3, trouble = 10,
	has_load = true, unreported = 0, space = 4, max_moves = 64, max_transfers = 256, leader_for_s = 5000 }

local function print_results(number, set)
	local bytes, moves, broken_rules, unfinished = 0, 0, 0, 0
	for seed = number * 1000 + 1, number * 1000 + tonumber(seeds) do
		local policies = set.make()
		-- 0.8.0 never rebuilds a dead broker by default. A long simulation would count today's rebuild as waste.
		policies.rebalance = policies.rebalance or veena.shipped("rebalance", { replace_dead_after_s = 0 })
		local report = veena.simulate(policies, veena.cluster(fleets.draw_brokers(seed)), { passes = 400 })
		bytes, moves = bytes + report.bytes, moves + #report.moves
		unfinished = unfinished + ((report.held or report).converged and 0 or 1)
		for _, violation in ipairs(report.after.violations) do
			broken_rules = broken_rules + violation.partitions
		end
	end
	print(("%s\tbytes=%.0f\tmoves=%d\tbroken_rules=%d\tunfinished=%d")
		:format(set.name, bytes, moves, broken_rules, unfinished))
end

local function print_budgets(set, c)
	local policies = set.make()
	local placement = policies.placement or veena.shipped("placement")
	local placed = veena.try(placement, c, { topic = "new", layout = policies.layout })
	local planned = veena.try(policies.rebalance or veena.shipped("rebalance"), c,
		{ placement = placement, layout = policies.layout })
	print(("%s\tplacement=%d\trebalance=%d"):format(set.name, placed.instructions, planned.instructions))
end

if mode == "results" then
	for number, set in ipairs(sets) do
		print_results(number, set)
	end
else
	local description = fleets.draw_brokers(1, LARGE)
	table.insert(description.topics, { name = "new", partitions = 108, replicas = 3, labels = { tier = "fast" } })
	local c = veena.cluster(description)
	for _, set in ipairs(sets) do
		print_budgets(set, c)
	end
end
