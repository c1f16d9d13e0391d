-- Finds clusters that one release leaves at rest, and shows what another release would copy in them.
--
-- Usage: veena run balanced.lua settle FOLDER SEEDS   writes each such cluster to a file, and prints the file's name
--        veena run balanced.lua plan FILE...          prints the number of copies for each file

local fleets = dofile("tests/compat/plans/fleets.lua")
local ordinary = dofile("tests/compat/plans/ordinary.lua")
local veena = require "veena.spec"

local arguments = { ... }

-- Large clusters with uneven sizes and disks, in which the searches do not read everything.
local LARGE = {
	{ members = 12, holders = 11, topics = 400, width = 12, has_load = true, space = 4 },
	{ members = 20, holders = 18, topics = 40, width = 100, has_load = false, has_versions = false },
}

local function write_if_resting(path, description)
	local report, final = veena.simulate({}, veena.cluster(description))
	-- The first hour includes the time for which moved partitions are left alone.
	report, final = veena.simulate({}, report.converged and final:after{ seconds = 3600 } or final)
	if report.converged and not report.moves[1] and report.state ~= "searching" and report.state ~= "waiting" then
		local file = assert(io.open(path, "w"))
		assert(file:write(veena.describe(final)))
		file:close()
		print(path)
	end
end

local function settle(folder, seeds)
	for seed = 1, #LARGE + 15 * seeds do
		local traits = LARGE[seed] or {}
		traits.trouble, traits.unreported, traits.leader_for_s = 0, 0, 5000
		traits.max_moves, traits.max_transfers = 1000, 256
		write_if_resting(("%s/%s%d.json"):format(folder, LARGE[seed] and "large" or "small", seed),
			fleets.draw_brokers(seed, traits))
	end
	-- These have grown by three brokers, which leaves uneven racks, and with mixed disks uneven counts.
	for seed = 1, 4 * seeds do
		local description, describe_new = ordinary.draw(seed,
			{ brokers = 6 + seed % 4 * 2, partitions = 420, has_mixed_disks = seed % 3 > 0, max_moves = 64 })
		table.move(describe_new(3), 1, 3, #description.members + 1, description.members)
		write_if_resting(("%s/ordinary%d.json"):format(folder, seed), description)
	end
end

local function plan(path)
	local file = assert(io.open(path))
	local report = veena.simulate({}, veena.cluster(veena.json(file:read("a"))))
	file:close()
	print(("%d copies in %s"):format(#report.moves, path))
end

if arguments[1] == "settle" then
	settle(arguments[2], tonumber(arguments[3]))
else
	for i = 2, #arguments do plan(arguments[i]) end
end
