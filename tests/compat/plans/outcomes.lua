-- Balances large clusters until they rest, and prints a line of figures for each. `instructions` are those for each
-- change of the first pass. The searches use up their work in such clusters, so two releases choose other moves.
-- It runs with `veena run` of any release from 0.6.0 on.
--
-- Usage: veena run outcomes.lua ROUNDS

local fleets = dofile("tests/compat/plans/fleets.lua")
local veena = require "veena.spec"

local PASSES_MAX = 2000
local CAPACITY = 2e13 -- With equal disks, equal numbers are the aim.
local SHAPES = {
	{ name = "growth with sizes", members = 30, holders = 27, topics = 300, width = 20, has_load = true },
	{ name = "many small topics", members = 9, holders = 8, topics = 1200, width = 4, has_load = true, max_moves = 64 },
	{ name = "many members", members = 120, holders = 114, topics = 60, width = 100, has_load = false },
	{ name = "a drain", members = 12, topics = 300, width = 12, has_load = true, drains = "b001" },
	{ name = "a rule", members = 12, topics = 300, width = 12, has_load = true, forbids = 'm.id == "b001"' },
}
local PLAIN = { max_moves = 1000, max_transfers = 256, replicated = 90, racks = 3, trouble = 0, unreported = 0,
	without_rack = 0, leader_for_s = 5000, has_weights = false, has_pools = false, has_versions = false }

-- Returns the difference between the highest and the lowest value, as a fraction of the mean.
local function find_spread(members, field)
	local least, most, sum, count = math.huge, 0, 0, 0
	for _, m in ipairs(members) do
		if m.replicas > 0 then
			least = math.min(least, m[field] or 0)
			most = math.max(most, m[field] or 0)
			sum = sum + (m[field] or 0)
			count = count + 1
		end
	end
	if sum == 0 then return 0 end
	return (most - least) * count / sum
end

local function settle(shape, seed)
	for name, value in pairs(PLAIN) do
		if shape[name] == nil then shape[name] = value end
	end
	local description = fleets.draw_brokers(seed, shape)
	for _, m in ipairs(description.members) do
		if m.stats then m.stats.capacity = CAPACITY end
	end
	local c = veena.cluster(description)
	local policies = {}
	if shape.forbids then
		policies.layout = veena.policy{ source = ([[--!veena 2
			return require("shipped.layout").with{ name = "rule", forbids = function(_, _, m) return %s end }]])
			:format(shape.forbids) }
	end
	local first = veena.try(veena.shipped("rebalance"), c, { layout = policies.layout })
	local r = veena.simulate(policies, c, { drain = { shape.drains }, passes = PASSES_MAX })
	assert(r.converged, shape.name)
	local figures = { ("%s, seed %d"):format(shape.name, seed), "moves=" .. #r.moves, "bytes=" .. r.bytes,
		"instructions=" .. first.instructions // #first.intents }
	for _, field in ipairs{ "bytes", "replicas", "leaders" } do
		table.insert(figures, ("spread of %s=%f"):format(field, find_spread(r.after.members, field)))
	end
	print(table.concat(figures, "\t"))
end

for round = 1, tonumber((...)) do
	for _, shape in ipairs(SHAPES) do
		settle(shape, round)
	end
end
