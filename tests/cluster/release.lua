-- An earlier release (tests/releases.txt), and helpers for the data that releases wrote (tests/fixtures).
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

-- A built release without a layout policy: `release.tree` if that is old enough, and otherwise 0.3.0.
release.pre_layout_tree = release.format and release.format <= 3 and release.tree or os.getenv("PRE_LAYOUT_TREE")

-- Release 0.5.0, built. It has no liveness rules, and rolls back one policy per request.
release.pre_rules_tree = os.getenv("PRE_RULES_TREE")

-- The data node of 0.1.0 is one script that today's command runs, so tests need only its source.
release.has_first = os.execute(("git cat-file -e %s 2>/dev/null"):format(release.all[1].commit))
function release.use_first_datanode(c)
	release.run("git archive %s contrib/datanode | tar -xC %s", release.all[1].commit, c.dir)
	c.datanode_tree = c.dir
end

function release.use_patched_first_datanode(c, credentials)
	release.use_first_datanode(c)
	-- The data node of 0.1.0 sends no credentials with its watch, so the test adds that one header to its copy.
	release.run([[sed -i 's|"X-Veena-Client: datanode"|&, "Authorization: %s"|' %s/contrib/datanode/datanode.lua]],
		harness.as(credentials).Authorization, c.dir)
	-- It also never recovers from a 410, which it gets if every server restarts between two of its watches.
	release.run(
		[[sed -i 's|^ *node.client:next_node()|& if answer and answer.status == 410 then node.index = nil end|' %s]],
		c.dir .. "/contrib/datanode/datanode.lua")
end

-- The start of a shell command that runs `program` as admin.
function release.cli(c, program)
	return table.concat(datanodes.command(c, program, "admin"), " ")
end

return release
