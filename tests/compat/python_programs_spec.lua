-- Installs the Python package, and runs a table of programs against it with each kind of threads.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local release = require "cluster.release"

local FLEET = { settings = { failover_after_s = 60 }, topics = { { name = "jobs", stateless = true, partitions = 1 } } }
local VENV_PYTHON = os.getenv("VENV_PYTHON") -- It has the packages of tests/requirements.txt.

describe("programs that follow the README of the Python package", function()
	local title = "can install it with the build tools that it asks for"
	if VENV_PYTHON then
		harness.case(title, { nodes = 1, start = false }, function(c)
			release.run("cp -r contrib/python %s/source && %s -m pip install -q --no-index --no-build-isolation "
				.. "--check-build-dependencies --target %s/site %s/source", c.dir, VENV_PYTHON, c.dir, c.dir)
			local path = release.run("PYTHONPATH=%s/site %s -c 'import veena; print(veena.__file__)'", c.dir, VENV_PYTHON)
			assert.equal(c.dir .. "/site/veena/__init__.py\n", path)
		end)
	else
		pending(title .. " (set VENV_PYTHON)")
	end

	for _, threads in ipairs { "plain", "eventlet", "gevent" } do
		local name = ("work with %s threads"):format(threads)
		if VENV_PYTHON or threads == "plain" then
			Fleet.case(name, FLEET, function(fleet)
				local out = release.run("VEENA_URL=http://127.0.0.1:%d PYTHONPATH=contrib/python timeout 300 %s -B "
					.. "tests/compat/python/programs.py %s", fleet.node.http_port, VENV_PYTHON or harness.python(), threads)
				assert.matches("\npassed [1-9]%d*\n", out)
			end)
		else
			pending(name .. " (set VENV_PYTHON)")
		end
	end
end)
