-- Starts the simulated brokers of fleet/ for a cluster. Broker i is in rack i % 3.

local harness = require "cluster.harness"
local new_process = require "bench.process"
local tasks = require "bench.tasks"

local brokers = {}

function brokers.list(count)
	local ids = { all = {}, racks = { [0] = {}, {}, {} } }
	for id = 1, count do
		ids.all[id] = id
		table.insert(ids.racks[id % 3], id)
	end
	return ids
end

-- The other arguments are the generator's flags.
function brokers.start(c, ids, ...)
	local port = harness.proc.free_ports(1)[1]
	local argv = { os.getenv("BENCH") .. "/fleet", "-port", tostring(port), "-authorization",
		harness.as(c.credentials).Authorization, out = c.dir .. "/fleet.log", ... }
	for _, node in ipairs(c.nodes) do argv[#argv + 1] = tostring(node.http_port) end
	local fleet = new_process(c, port, argv):start():await_port()
	fleet:call("join", table.unpack(ids))
	return fleet
end

-- Waits until no assignment has changed for two seconds, or for at most `seconds`.
function brokers.settle(fleet, seconds)
	local deadline = tasks.now() + seconds
	tasks.await("quiet", function()
		return tonumber(fleet:call("quiet-ms")) > 2000 or tasks.now() > deadline or tasks.sleep(0.1)
	end)
end

return brokers
