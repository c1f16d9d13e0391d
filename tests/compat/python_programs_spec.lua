-- Runs Python programs that were written against a release, on that release's package and on today's.

local Fleet = require "cluster.fleet"
local release = require "cluster.release"

local FLEET = { settings = { failover_after_s = 60 }, topics = { { name = "jobs", stateless = true, partitions = 1 } } }

-- 0.6.0 did not run under eventlet or gevent, and the programs for 0.7.0 need one of them.
local THREADS = { ["0.5.0"] = { "plain", "eventlet", "gevent" }, ["0.6.0"] = { "plain" },
	["0.7.0"] = { "eventlet", "gevent" } }

local function run_programs(fleet, package, version, threads)
	local command = "VEENA_URL=http://127.0.0.1:%d PYTHONPATH=%s timeout 300 /usr/bin/python3 -B "
		.. "tests/compat/python/programs.py %s %s"
	return release.run(command, fleet.node.http_port, package, version, threads):gsub("[^\n]*\n", function(line)
		return line:match("^ok .*") or ""
	end)
end

describe("a Python worker", function()
	for _, threads in ipairs { "eventlet", "gevent" } do
		Fleet.case(("handles SIGTERM in the main thread of %s"):format(threads), FLEET, function(fleet)
			assert.matches("^ok hands_over_on_sigterm\nok ", (run_programs(fleet, "contrib/python", "0.7.0", threads)))
		end)
	end
end)

describe("a Python program", function()
	if not release.has_first then return pending(release.missing) end

	for _, each in ipairs(release.all) do
		for _, threads in ipairs(THREADS[each.version] or {}) do
			Fleet.case(("of %s works with %s threads"):format(each.version, threads), FLEET, function(fleet, c)
				release.run("git archive %s contrib/python | tar -xC %s", each.commit, c.dir)
				local passed = run_programs(fleet, c.dir .. "/contrib/python", each.version, threads)
				assert.matches("^ok ", passed)
				assert.equal(passed, (run_programs(fleet, "contrib/python", each.version, threads)))
			end)
		end
	end
end)
