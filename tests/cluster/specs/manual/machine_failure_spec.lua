-- Follows the guides on replication and on a dead machine, with example brokers, and compares their output.

local harness = require "cluster.harness"
local page = require "docs.page"
local shell = require "cluster.shell"

local BROKER = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "example-broker")
local RACKS = { "a", "b", "c", "a" }

local function follow(sh, path)
	local steps = page.steps(path)
	assert(#steps > 0, path .. " has no commands")
	for _, step in ipairs(steps) do
		local shown = page.normalize(table.concat(step.prints, "\n"))
		harness.eventually(30000, step.command, function()
			local output = sh:ok("set +o pipefail; " .. step.command .. " 2>&1") -- as in a reader's shell
			return shown == "" or shown == page.normalize(output), output
		end)
	end
end

describe("the guide to a dead machine", function()
	harness.case("gets the replicas rebuilt in the same rack", { flags = { "--own-partitions", "off" } }, function(c)
		local sh, ports, pids = shell(c), harness.proc.free_ports(#RACKS), {}
		sh:ok("veena settings set failover_after_s=4 dead_after_s=10")
		for i, rack in ipairs(RACKS) do
			local id = "b" .. i
			pids[id] = c:spawn { BROKER, "serve", "--id", id, "--dir", c.dir .. "/" .. id, "--tag", "rack=" .. rack, "--listen",
				"127.0.0.1:" .. ports[i], "--url", "http://127.0.0.1:" .. c.nodes[1].http_port, out = c.dir .. "/" .. id .. ".log" }
			harness.eventually(20000, id .. " registers", function() return sh:ok("veena members get " .. id) end)
		end
		follow(sh, "docs/operations/replication.md")
		sh:ok("veena health --wait")
		local simulate = assert(harness.read("docs/operations/replication.md"):match("`(veena simulate %-%-fail [^`]+)`"))
		local preview = sh:ok(simulate)
		assert.matches("\noffline +0 %-> 0 of 4 partitions\n", preview)
		assert.matches("\nmoves +4\n", preview)
		assert.not_matches("\nbelow", preview)

		harness.proc.kill(pids.b1, harness.proc.SIGKILL)
		follow(sh, "docs/operations/machine-failure.md")
		harness.eventually(30000, "b4 has every partition", function()
			local output = sh:ok("veena topics get orders")
			return select(2, output:gsub("b4%*", "")) == 4, output
		end)
	end)
end)
