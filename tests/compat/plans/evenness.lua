-- Brings the random fleets of rest_spec.lua to rest, and prints a line for each: its seed, and the gap in each metric.
--
--   veena run tests/compat/plans/evenness.lua FIRST LAST [disturbed]
--
-- The reports always have noise. `disturbed` adds bursts, pauses and an election, which the kit of 0.8.0 lacks.

local fleets = dofile("spec/rest/fleets.lua")
local plain_search = dofile("spec/rest/plain_search.lua")

local NOISE = 0.1
local first, last, is_disturbed = ...

for seed = tonumber(first), tonumber(last) do
	local fleet = fleets.draw(seed)
	local cluster = fleets.run(fleet, NOISE, is_disturbed ~= nil)
	print(seed .. " " .. table.concat(plain_search.measure_gaps(fleet, cluster, NOISE), " "))
end
