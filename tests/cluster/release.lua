-- The previous release (tests/releases.txt), and helpers for the data that releases wrote (tests/fixtures).

local datanodes = require "cluster.datanodes"

local release = {
	tree = os.getenv("OLD_TREE"),
	veenad = os.getenv("VEENAD_OLD"),
	veena = os.getenv("OLD_VEENA"),
	missing = "the previous release is not in this clone; fetch its commit or set OLD_TREE",
	FIXTURE_CLUSTER = {
		nodes = 1, alone = true, auth = "fixture password", flags = { "--own-partitions", "off" }, start = false,
	},
}

-- Runs a shell command that must succeed, and returns its output.
function release.run(format, ...)
	local command = format:format(...)
	local pipe = assert(io.popen("{ " .. command .. "; } 2>&1"))
	local text = pipe:read("a")
	assert(pipe:close(), command .. ": " .. text)
	return text
end

-- The start of a shell command that runs `program` as admin.
function release.cli(c, program)
	return table.concat(datanodes.command(c, program, "admin"), " ")
end

return release
