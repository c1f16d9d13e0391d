-- An agent that runs probe_driver.lua.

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
	harness.eventually(10000, "the agent registers", function() return c.nodes[1]:get("/v1/cluster/members/b1", 200) end)
	return function() return harness.http.decode(harness.read(c.dir .. "/b1/figures")) end
end

-- Registers a broker that only sends heartbeats. Returns a function that posts one of its requests.
function probe.fake(c, id)
	local node = c.nodes[1]
	local session = node:post("/v1/cluster/members", { id = id, addr = "127.0.0.1:1", tags = { rack = id } }, 201)
	return function(action, body)
		return node:post(("/v1/cluster/members/%s/%s"):format(id, action), body, nil,
			{ ["X-Veena-Session"] = id .. ":" .. session.json.session })
	end
end

return probe
