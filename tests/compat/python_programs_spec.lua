-- Runs one table of Python programs against the package of every release, and against today's.

local Fleet = require "cluster.fleet"
local release = require "cluster.release"

local FLEET = { settings = { failover_after_s = 60 }, topics = { { name = "jobs", stateless = true, partitions = 1 } } }

local LACKS_PACKAGE = { ["0.1.0"] = true, ["0.2.0"] = true, ["0.3.0"] = true, ["0.4.0"] = true }
local LACKS_GREEN_THREADS = { ["0.6.0"] = true }

local function run_programs(fleet, c, package, version, threads)
	local command = "VEENA_URL=http://127.0.0.1:%d PICKLES=%s PYTHONPATH=%s timeout 300 /usr/bin/python3 -B "
		.. "tests/compat/python/programs.py %s %s"
	local out = release.run(command, fleet.node.http_port, c.dir, package, version, threads)
	assert.matches("\npassed [1-9]%d*\n", out)
	return out
end

describe("the Python programs of every release", function()
	for _, threads in ipairs { "plain", "eventlet", "gevent" } do
		Fleet.case(("work with %s threads"):format(threads), FLEET, function(fleet, c)
			run_programs(fleet, c, "contrib/python", "current", threads)
		end)
	end
end)

describe("the table of Python programs", function()
	if not release.has_first then return pending(release.missing) end

	for _, threads in ipairs { "plain", "eventlet", "gevent" } do
		Fleet.case(("holds for each release with %s threads"):format(threads), FLEET, function(fleet, c)
			local versions = {}
			for _, each in ipairs(release.all) do
				if not LACKS_PACKAGE[each.version] and (threads == "plain" or not LACKS_GREEN_THREADS[each.version]) then
					local tree = c.dir .. "/" .. each.version
					release.run("mkdir %s && git archive %s contrib/python | tar -xC %s", tree, each.commit, tree)
					run_programs(fleet, c, tree .. "/contrib/python", each.version, threads)
					table.insert(versions, each.version)
				end
			end
			if threads == "plain" then
				local out = run_programs(fleet, c, "contrib/python", "current", threads)
				assert.matches(("loaded %s current\n"):format(table.concat(versions, " ")), out, 1, true)
			end
		end)
	end
end)
