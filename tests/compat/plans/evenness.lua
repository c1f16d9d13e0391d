-- Brings the random fleets of rest_spec.lua to rest, and prints a line for each: its seed, and the gap in each metric.
--
--   veena run tests/compat/plans/evenness.lua FIRST LAST [disturbed]
--
-- The reports always have noise. `disturbed` adds bursts, pauses and an election, which the kit of 0.8.0 lacks.

local veena = require "veena.spec"

local fleets = dofile("spec/rest/fleets.lua")
local plain_search = dofile("spec/rest/plain_search.lua")

local HOUR_S, NOISE = 3600, 0.1
local first, last, is_disturbed = ...

for seed = tonumber(first), tonumber(last) do
	local fleet = fleets.draw(seed)
	local policies = { rebalance = veena.shipped("rebalance", fleet.params) }
	fleet.options.noise = NOISE
	if is_disturbed then fleets.disturb(fleet) end
	local members = veena.brokers(veena.cluster(fleet.description), fleet.options)
	members:settle(policies, { quiet_s = 33 * 60, limit_s = 4 * HOUR_S })
	if is_disturbed then members:after { leader = "n2" } end
	members:settle(policies, { quiet_s = HOUR_S, limit_s = HOUR_S })
	print(seed .. " " .. table.concat(plain_search.measure_gaps(fleet, members.cluster, NOISE), " "))
end
