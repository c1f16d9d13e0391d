-- An agent that runs probe_driver.lua.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"

local probe = {}

-- Starts the broker b1. `argv` is put before the command. Returns a function that reads the latest figures.
function probe.start(c, tick, program, argv)
	argv = argv or {}
	for _, word in ipairs(datanodes.command(c, program or os.getenv("VEENA") or "build/veena", "admin", "agent",
		"tests/cluster/programs/probe_driver.lua", "--id", "b1", "--dir", c.dir .. "/b1", "--addr", "127.0.0.1:1",
		"--tag", "rack=b1",
		"--tick", tick)) do
		argv[#argv + 1] = word
	end
	argv.out = c.dir .. "/b1.log"
	c:spawn(argv)
	Fleet.build(c):wait("registered", { "b1" })
	return function() return harness.http.decode(harness.read(c.dir .. "/b1/figures")) end
end

return probe
