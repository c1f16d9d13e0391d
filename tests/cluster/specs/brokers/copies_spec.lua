-- Data nodes with replicas: waiting for a co-located broker, and schema versions. conformance_spec.lua injects faults.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local datanodes = require "cluster.datanodes"
local records = require "cluster.records"

local get, post = datanodes.get, datanodes.post
local PARTITIONS = harness.scaled(6, 30)

local lines, rows = datanodes.lines, records.assignments
local wait_progress = records.wait_progress

describe("data nodes with copies", function()
	-- The server's own data node comes last: whoever copies from it waits, and says so.
	harness.case("wait for the broker of a server that has none yet", {
		nodes = 1, alone = true, flags = { "--own-partitions", "on" },
	}, function(c)
		post(c, "/v1/topics", { name = "single", partitions = 4 }, 201)
		local fleet = Fleet.build(c, { datanodes = 2 })
		post(c, "/v1/topics", { name = "orders", partitions = PARTITIONS, replicas = 3 }, 201)
		for _, id in ipairs { "b1", "b2" } do
			harness.eventually(15000, id .. " says for whom it waits", function()
				return harness.read(("%s/%s.datanode.log"):format(c.dir, id)):find("waits for n1, which has no data node", 1, true)
			end)
		end
		fleet:add_datanodes { "n1" }
		wait_progress(c, { "b1", "b2", "n1" }, fleet:wait("in sync", "orders", 3))
		harness.eventually(15000, "no move is left", function() return #get(c, "/v1/cluster/moves").moves == 0 end)
	end)

	-- Each record says by which version of the topic's schema it was checked. A broker that catches up on several
	-- versions receives them in order.
	Fleet.case("check records by the latest version of the schema",
		{ datanodes = 1, topics = { { name = "orders", partitions = 1, replicas = 2 } } }, function(_, c)
		local function put_schema(version)
			c.nodes[1]:put("/v1/topics/orders/schema/" .. version, { maxLength = 100 + version }, 200)
		end
		local function wait_used(want)
			harness.eventually(15000, "records are checked by " .. want, function()
				local used = {}
				for _, line in ipairs(lines(c, "b1", "live", rows(c)[1])) do
					local version = line:match("%d+$")
					if version ~= used[#used] then used[#used + 1] = version end
				end
				used = table.concat(used, " ")
				return used:find("^" .. want .. "$"), used
			end)
		end
		wait_used("0")
		put_schema(1)
		wait_used("0 1")
		datanodes.hold(c, "b1", function()
			put_schema(2)
			put_schema(3)
		end)
		wait_used("0 1 2? ?3")
	end)
end)
