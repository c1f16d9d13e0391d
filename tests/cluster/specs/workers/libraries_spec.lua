-- Every library in each of the situations of tests/connections/shards.py: warm-ups, and the end of a lease.

local harness = require "cluster.harness"

local SCRIPT = "tests/connections/shards.py"

describe("every library", function()
	local c
	lazy_setup(function() c = harness.new { nodes = 0 } end)
	lazy_teardown(function() c:close() end)

	local list <close> = assert(io.popen(("%s -B %s"):format(harness.python(), SCRIPT)))
	for name, tags in assert(list:read("a"):match(".+")):gmatch("(%S+)([^\n]*)") do
		local title = name:gsub("_", " ") .. (tags:find("slow") and " #extended" or "")
		if tags:find("namespace") and not os.execute("unshare --map-root-user --pid --fork true 2>/dev/null") then
			pending(title .. ": this user cannot make a PID namespace")
		else
			it(title, function()
				local clients = tags:match("node") or tags:match("python") or "go,python,asyncio,node"
				local argv = { harness.python(), "-B", SCRIPT, c.dir, clients, name, out = ("%s/%s.log"):format(c.dir, name) }
				assert(harness.proc.wait(c:spawn(argv), 70000) == 0, harness.read(argv.out))
			end)
		end
	end
end)
