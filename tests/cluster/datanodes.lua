-- Data nodes (contrib/datanode) of a test's cluster, and asking whoever of it answers.

local assert = require "luassert"
local harness = require "cluster.harness"
local proc = harness.proc

local datanodes = {}

local VEENA = os.getenv("VEENA") or "build/veena"

-- A `veena` command line for the cluster. With authentication on, `user` has the same password as admin.
function datanodes.command(c, program, user, ...)
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = (c.cacert and "https://" or "") .. "127.0.0.1:" .. node.http_port end
	local argv = { program, "--url", table.concat(urls, ",") }
	local function add(words) table.move(words, 1, #words, #argv + 1, argv) end
	if c.cacert then add { "--cacert", c.cacert } end
	if c.token_user and c.token_user == user then
		add { "--token-file", c.dir .. "/token" }
	elseif c.credentials then
		add { "--user", user, "--password-file", c.dir .. "/admin-password" }
	end
	add { ... }
	return argv
end

-- Writes a new token for `user` to the file that its commands read, and revokes the previous one.
function datanodes.rotate_token(c, user)
	local admin = table.concat(datanodes.command(c, VEENA, "admin"), " ")
	local old = c.token_user and harness.read(c.dir .. "/token")
	assert(os.execute(("%s tokens create %s --ttl 1d >%s/token 2>/dev/null"):format(admin, user, c.dir)))
	assert(not old or os.execute(("%s >/dev/null --yes tokens revoke %s"):format(admin, old)))
	c.token_user = user
end

-- c.datanode_tree selects the data node of another source tree, c.datanode_program the command that runs it,
-- c.datanode_user its user, and c.datanode_keep_s how long it keeps leftovers. c.datanode_script replaces it.
function datanodes.start(c, id, beside)
	local argv = datanodes.command(c, c.datanode_program or VEENA, c.datanode_user or "admin", "run",
		c.datanode_script or (c.datanode_tree or ".") .. "/contrib/datanode/datanode.lua",
		"--id", id, "--root", c.dir .. "/disks",
		"--keep-s", tostring(c.datanode_keep_s or 1))
	argv[#argv + 1], argv.out = beside and "--beside" or nil, c.dir .. "/" .. id .. ".datanode.log"
	c.datanodes = c.datanodes or {}
	c.datanodes[id] = c:spawn(argv)
end

-- The complete lines of a partition's file in "live" or "acknowledged".
function datanodes.lines(c, id, folder, a)
	local found, text = pcall(harness.read,
		("%s/disks/%s/%s/%s-%s-%d.log"):format(c.dir, id, folder, a.topic, a.topic_id, a.partition))
	local lines = {}
	for line in (found and text or ""):gmatch("([^\n]*)\n") do lines[#lines + 1] = line end
	return lines
end

-- Needs c.datanode_script = "tests/cluster/programs/failing_datanode.lua".
function datanodes.fail(c, id)
	assert(io.open(("%s/disks/%s/failing"):format(c.dir, id), "w")):close()
end

-- Needs the same script. It may be called before the data node starts.
function datanodes.set_stuck(c, id, is_stuck)
	local dir = ("%s/disks/%s"):format(c.dir, id)
	assert(os.execute(("mkdir -p %s && %s %s/stuck"):format(dir, is_stuck and "touch" or "rm -f", dir)))
end

function datanodes.kill(c, id)
	proc.kill(c.datanodes[id], proc.SIGKILL)
	proc.wait(c.datanodes[id], 5000)
	c.datanodes[id] = nil
end

-- A clean stop, as at a reboot.
function datanodes.stop(c, id)
	proc.kill(c.datanodes[id], proc.SIGTERM)
	proc.wait(c.datanodes[id], 15000)
	c.datanodes[id] = nil
end

-- While it is held, nothing that needs it gets done: no move from it or to it completes.
function datanodes.hold(c, id, fn)
	harness.freeze(c.datanodes[id])
	fn()
	proc.kill(c.datanodes[id], proc.SIGCONT)
end

-- Asks it to restart: it leaves, and ends by itself.
function datanodes.restart(c, id, beside)
	local path = ("%s/disks/%s/requests/restart"):format(c.dir, id)
	assert(assert(io.open(path .. ".new", "wb")):write("{}")):close()
	assert(os.rename(path .. ".new", path))
	assert.are.equal(0, (proc.wait(c.datanodes[id], 15000)))
	datanodes.start(c, id, beside)
end

-- The first node that answers.
function datanodes.get(c, target)
	for _, node in ipairs(c.nodes) do
		if node:is_up() then
			local ok, r = pcall(node.get, node, target, 200)
			if ok then return r.json end
		end
	end
end

function datanodes.post(c, target, body, want)
	return harness.eventually(15000, target, function()
		for _, node in ipairs(c.nodes) do
			if node:is_up() then
				local ok, r = pcall(node.post, node, target, body)
				if ok and r.status ~= 503 then
					assert(r.status == want, r.body)
					return r
				end
			end
		end
	end)
end

return datanodes
