-- The last release (tests/releases.txt), and helpers for the data that releases wrote (tests/fixtures).
--
-- `release.tree` is the built release that OLD_TREE names, with its `version` and its data `format`.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"

local release = {
	tree = os.getenv("OLD_TREE") ~= "" and os.getenv("OLD_TREE") or nil,
	veenad = os.getenv("VEENAD_OLD"),
	veena = os.getenv("OLD_VEENA"),
	-- The tag keeps this skip out of `make check`, which builds no older release.
	missing = "the previous release is not in this clone; fetch its commit or set OLD_TREE #extended",
	FIXTURE_CLUSTER = {
		nodes = 1, alone = true, auth = "fixture password", flags = { "--own-partitions", "off" }, start = false,
	},
}

-- The options of the cluster that a kind of member in members.tar.gz belongs to.
function release.member_cluster(kind)
	return { nodes = 1, alone = true, auth = kind == "redis" and "secret-password" or nil,
		flags = { "--own-partitions", "off" }, start = false, state = { logs = "*.log" } }
end

-- Runs a shell command that must succeed, and returns its output.
function release.run(format, ...)
	local command = format:format(...)
	local pipe = assert(io.popen("{ " .. command .. "; } 2>&1"))
	local text = pipe:read("a")
	assert(pipe:close(), command .. ": " .. text)
	return text
end

-- Every release as { version, commit }, oldest first. Each has a format of its own.
release.all = {}
for version, commit in harness.read("tests/releases.txt"):gmatch("\n(%d%S+) (%x+)") do
	table.insert(release.all, { version = version, commit = commit })
end
if release.tree then
	release.version = harness.read(release.tree .. "/contrib/CHANGELOG.md"):match("\n## (%d[%d.]+)")
	for format, each in ipairs(release.all) do
		if each.version == release.version then release.format = format end
	end
end

-- The data node of 0.1.0 is one script that today's command runs, so tests need only its source.
release.has_first = os.execute(("git cat-file -e %s 2>/dev/null"):format(release.all[1].commit))
function release.use_first_datanode(c)
	release.run("git archive %s contrib/datanode | tar -xC %s", release.all[1].commit, c.dir)
	c.datanode_tree = c.dir
end

-- The start of a shell command that runs `program` as admin.
function release.cli(c, program)
	return table.concat(datanodes.command(c, program, "admin"), " ")
end

return release
