-- The harness itself.
local harness = require "cluster.harness"
local proc = harness.proc

describe("the harness", function()
	harness.case("ends its children, and no process that has reused a pid", { nodes = 1, start = false }, function(c)
		local other <close> = assert(io.popen("sleep 60 & echo $!; wait $! 2>/dev/null"))
		local stranger, child = other:read("n"), c:spawn { "sleep", "60" }
		table.insert(c.extra_pids, stranger)
		c:close()
		proc.kill(stranger, proc.SIGTERM)
		assert.equal(128 + proc.SIGTERM, (select(3, other:close())))
		assert.is_nil(proc.kill(child, 0))
	end)
end)
