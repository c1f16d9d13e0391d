-- What idle brokers cost the servers, beside the previous release and etcd.

local brokers = require "bench.brokers"
local idle = require "bench.idle"
local tasks = require "bench.tasks"

local SIZES = os.getenv("SIZES") or "12 90"
local HEARTBEAT_S = 3
local SETTLED_MS = 30000 -- The rebalance waits for load reports between its moves.
local RACKS = 3
local PARTITIONS_PER_BROKER = 10

local function measure(c, count, record)
	local fleet = brokers.start(c, brokers.list(RACKS).all, "-load")
	fleet:call("create", count, PARTITIONS_PER_BROKER, RACKS)
	for id = RACKS + 1, count do
		fleet:call("join", id)
		tasks.sleep(0.1)
	end
	tasks.await("the end of the rebalance", function()
		return tonumber(fleet:call("quiet-ms")) > SETTLED_MS or tasks.sleep(1)
	end)
	idle.measure(c, record)
end

for size in SIZES:gmatch("%d+") do
	local count = tonumber(size)
	idle.compare(count, "brokers", HEARTBEAT_S, function(c, record)
		tasks.run(function() measure(c, count, record) end)
	end)
end
