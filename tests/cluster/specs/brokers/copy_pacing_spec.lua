-- Brokers obey max_copy_rate. The conformance tester checks each demand, and `make bench-copy-rate` the exact rate.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local RECORDS = 50000 -- At the lowest rate, a copy of these takes eight minutes.

local function assignment(fleet, topic)
	return fleet.node:get(("/v1/topics/%s/partitions/0"):format(topic), 200).json
end

local function log_path(c, id, folder, a)
	return ("%s/disks/%s/%s/%s-%s-0.log"):format(c.dir, id, folder, a.topic, a.topic_id)
end

local function size_of(path)
	local file <close> = io.open(path)
	return file and file:seek("end") or 0
end

-- A data node writes five records a second, so the test writes each log's backlog while its owner is down.
local function write_log(path)
	local file <close> = assert(io.open(path, "w"))
	for i = 1, RECORDS do file:write(i, " b1 1\n") end
end

describe("a broker with the feature copy_rate", function()
	it("paces the copies of a Lua driver", function()
		local text = release.run("%s run tests/cluster/programs/pacer_cases.lua", VEENA)
		assert.equal(6, select(2, text:gsub("%f[%w]ok\t", "")), text)
	end)

	local TOPICS = { { name = "first", partitions = 1, replicas = 1 }, { name = "second", partitions = 1, replicas = 1 } }
	local FLEET = { settings = { member_heartbeat_ms = 200, max_copy_rate = 1000 }, datanodes = 1, topics = TOPICS,
		paused = { "rebalance" } }

	Fleet.case("ends a limited drain, and obeys a rate that is lifted during a copy", FLEET, function(fleet, c)
		fleet:wait("the partitions are placed", function()
			return assignment(fleet, "first").owner_id == "b1" and assignment(fleet, "second").owner_id == "b1"
		end)
		datanodes.kill(c, "b1")
		for _, topic in ipairs(TOPICS) do write_log(log_path(c, "b1", "live", assignment(fleet, topic.name))) end
		fleet:add_datanodes { "b1", "b2" }
		local function wait_written(id)
			for _, topic in ipairs(TOPICS) do
				fleet:wait(id .. " has every record, and writes", function()
					return #datanodes.lines(c, id, "live", assignment(fleet, topic.name)) > RECORDS
				end)
			end
		end
		wait_written("b1")

		local first = assignment(fleet, "first")
		local staged = log_path(c, "b2", "staging", first)
		fleet.sh:ok("veena --yes moves set first/0 b2")
		for _ = 1, 3 do
			local before = size_of(staged)
			fleet:wait("the copy advances", function() return size_of(staged) > before end)
		end
		assert.equal("b1", assignment(fleet, "first").owner_id)
		assert.is_true(size_of(staged) < size_of(log_path(c, "b1", "live", first)) / 2)
		fleet.sh:ok("veena settings set max_copy_rate=0")
		fleet:wait("the move ends", function() return assignment(fleet, "first").owner_id == "b2" end)

		fleet.sh:ok("veena settings set max_copy_rate=300kB")
		fleet.sh:ok("veena control resume rebalance")
		fleet.sh:ok("veena --yes decommission b1")
		fleet:wait("the drain ends", function() return assignment(fleet, "second").owner_id == "b2" end)
		wait_written("b2")
	end)
end)
