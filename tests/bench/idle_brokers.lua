-- What idle brokers cost the servers after one of them has restarted, beside the previous release and etcd.

local brokers = require "bench.brokers"
local idle = require "bench.idle"
local tasks = require "bench.tasks"

local SIZES = os.getenv("SIZES") or "12 90"
local PARTITIONS = tonumber(os.getenv("PARTITIONS")) or 5000
local HEARTBEAT_S = 3
local SETTLED_MS = 30000 -- The rebalance waits for load reports between its moves.
local REPLICAS = 3
local TOPIC_PARTITIONS = 10

local function measure(c, count, record)
	local fleet = brokers.start(c, brokers.list(count).all, "-load")
	fleet:call("create", PARTITIONS // TOPIC_PARTITIONS, TOPIC_PARTITIONS, REPLICAS)
	fleet:call("leave", 1)
	fleet:call("await-writable")
	fleet:call("join", 1)
	tasks.await("the end of the rebalance", function()
		return tonumber(fleet:call("quiet-ms")) > SETTLED_MS or tasks.sleep(1)
	end)
	idle.measure(c, "topic-000001", record)
end

for size in SIZES:gmatch("%d+") do
	local count = tonumber(size)
	idle.compare(count, "brokers", HEARTBEAT_S, function(c, record)
		tasks.run(function() measure(c, count, record) end)
	end)
end
