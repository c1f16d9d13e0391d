-- A busted helper for an earlier release's cluster specs. Their harness waits until the daemon has migrated to that
-- release's data format, and today's daemon goes on to a newer one.

local harness = require "cluster.harness"

local function wait_migrated(c)
	if table.concat(c.flags or {}, " "):find("--max-entry-type", 1, true) then return end
	for _, node in ipairs(c.nodes) do
		harness.eventually(10000, node.id .. " has migrated", function()
			return node.joiner or node:status().database.format == harness.FORMAT
		end)
	end
end

-- Before 0.3.0 the harness did not wait, so a case could take the migration for an effect of its own requests.
if not harness.FORMAT then
	local case = harness.case
	function harness.case(name, options, run)
		case(name, options, function(c)
			if options.start ~= false then wait_migrated(c) end
			run(c)
		end)
	end
end

harness.FORMAT = tonumber(os.getenv("TEST_FORMAT"))
