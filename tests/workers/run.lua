-- Runs `fn(fleet)` against three servers with authentication. The heartbeat interval is the default, and so are all
-- other settings that concern workers if `failover_s` is 10.

local fleet = require "veena.conformance.workers.fleet"
local runner = require "veena.conformance.runner"
local uv = require "luv"

return function(failover_s, command, fn)
	local suite = setmetatable({ play = function(w)
		local f = fleet.new(w, failover_s)
		w.is_ready = true
		fn(f)
	end }, { __index = require "veena.conformance.workers" })
	local options, result = { suite = suite, failover_s = failover_s, heartbeat_ms = 5000, patience_s = 180,
		veenad = assert(uv.fs_realpath(os.getenv("VEENAD") or uv.exepath() .. "d")) }, nil
	runner.in_parallel(options, 1, function() result = runner.run(fleet.load(command), options, { name = "workers" }) end)
	assert(result.status == "passed", ("%s; see %s"):format(result.message, result.logs))
end
