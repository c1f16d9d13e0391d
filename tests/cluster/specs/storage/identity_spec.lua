-- Data directories that were wiped, deleted while running, rolled back or copied.

local harness = require "cluster.harness"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local PASSWORD = "correct horse"

local function copy(from, to)
	assert(os.execute(("rm -rf '%s' && cp -a '%s' '%s'"):format(to, from, to)))
end

local function create(node, name)
	node:post("/v1/topics", { name = name }, 201)
end

local function wait_alarm(node, code)
	return harness.eventually(5000, node.id .. " raises " .. code, function()
		for _, alarm in ipairs(node:status().alarms) do
			if alarm.code == code then return alarm.message end
		end
	end)
end

-- Waits until the node has stopped serving for this reason, ends it, and returns its exit code.
local function wait_stopped(node, reason)
	harness.eventually(8000, node.id .. " stops: " .. reason, function()
		local r = node:get("/readyz", 503)
		return r.body:find(node.cluster.credentials and "this server has stopped" or reason, 1, true), r.body
	end)
	node:wait_said(reason) -- With logins on, the probe leaves the reason to the log.
	node:signal(proc.SIGTERM)
	return (node:wait_exit())
end

-- Starts a node as a cluster of its own, although the others list it as a peer.
local function bootstrap(node)
	local peers = node.cluster.peers
	node.cluster.peers = nil
	node:start { "--bootstrap" }
	node.cluster.peers = peers
	return node
end

local function veena(node, ...)
	local out = node.cluster.dir .. "/veena.out"
	os.remove(out)
	local pid = assert(proc.spawn { VEENA, "--url", "http://127.0.0.1:" .. node.http_port, out = out, ... })
	return proc.wait(pid, 60000), harness.read(out)
end

describe("a wiped server that is started with --bootstrap", function()
	harness.case("stops when its former peers dial it, and stays stopped", { auth = PASSWORD }, function(c)
		local wiped = c:follower()
		wiped:kill()
		wiped:wipe()
		bootstrap(wiped)
		wait_alarm(c.nodes[wiped == c.nodes[1] and 2 or 1], "server_refused")
		assert.equal(3, wait_stopped(wiped, "--peers or --join"))
		assert.equal(3, (bootstrap(wiped):wait_exit()))
		wiped:wait_said("holds a second cluster")
	end)

	harness.case("ignores nodes that lack its secret", { nodes = 2, auth = PASSWORD }, function(c)
		local wiped, secret = c.nodes[1], c.auth_flags[#c.auth_flags]
		wiped:kill()
		wiped:wipe()
		assert(assert(io.open(secret, "wb")):write("the secret of an unrelated cluster\n")):close()
		bootstrap(wiped):wait_said("peer.refused", 5000)
		create(wiped:wait_ready(), "orders")
		assert.is_nil(wiped:log():find("node.wrong_identity", 1, true))
	end)

	harness.case("only raises an alarm if it started with topics", { nodes = 2 }, function(c)
		local wiped, old, file = c.nodes[1], c.nodes[2], c.dir .. "/nightly"
		create(old, "orders")
		harness.eventually(5000, "both servers register", function() return old:status().members.alive == 2 end)
		assert.equal(0, (veena(old, "backup", file)))
		local good = harness.read(file)
		old:kill()
		wiped:kill()
		wiped:wipe()
		create(bootstrap(wiped):wait_ready(), "rebuilt")
		wiped:stop()
		bootstrap(wiped):wait_ready()
		old:start()
		assert.matches("n2", wait_alarm(wiped, "other_cluster"))
		create(wiped, "served")

		local code, text = veena(old, "status", "--all")
		assert.equal(1, code)
		assert.matches("n1 belongs to cluster", text)

		code, text = veena(wiped, "backup", file)
		assert.equal(0, code)
		assert(good == harness.read(assert(text:match("kept as (%S+)"), text)), "the old backup is kept whole")
		assert.not_matches("kept as", select(2, veena(wiped, "backup", file)))
	end)
end)

describe("a server that is alone", function()
	local function start_with(node, flags)
		local peers = node.cluster.peers
		node.cluster.peers = nil
		node:start(flags)
		node.cluster.peers = peers
		return node
	end

	harness.case("stops when former peers dial it, if --peers names only itself", { auth = PASSWORD }, function(c)
		local wiped = c:follower()
		wiped:kill()
		wiped:wipe()
		start_with(wiped, { "--peers", wiped.id .. "@" .. wiped:cluster_addr() })
		assert.equal(3, wait_stopped(wiped, "founded a second cluster"))
	end)

	harness.case("raises an alarm if --join or --peers names another cluster", { nodes = 2 }, function(c)
		local other, lone = table.unpack(c.nodes)
		for _, node in ipairs(c.nodes) do
			node:kill()
			node:wipe()
		end
		for _, node in ipairs(c.nodes) do bootstrap(node):wait_ready() end
		for _, flags in ipairs { { "--join", other:cluster_addr() }, { "--peers", c.peers } } do
			lone:stop()
			start_with(lone, flags):wait_ready()
			assert.matches(other:cluster_addr(), wait_alarm(lone, "other_cluster"), 1, true)
		end
		create(other, "unharmed")
		assert.not_matches("other_cluster", other:get("/v1/status", 200).body)
	end)
end)

describe("a data directory", function()
	for how, command in pairs {
		deleted = "rm -rf 'DIR'",
		replaced = "mv 'DIR/wal' 'DIR.wal' && cp -a 'DIR.wal' 'DIR/wal'",
	} do
		harness.case("that is " .. how .. " while running acknowledges no write", { nodes = 1, alone = true }, function(c)
			local node = c.nodes[1]
			create(node, "before")
			harness.eventually(2000, command, function() return os.execute((command:gsub("DIR", node.data))) end)
			node:post("/v1/topics", { name = "after" }, 503)
			wait_alarm(node, "stopped")
			assert.equal(4, wait_stopped(node, "deleted or replaced"))
		end)
	end

	harness.case("that is rolled back on a follower catches up", {}, function(c)
		local leader, follower = c:leader(), c:follower()
		follower:stop()
		local third = c:follower()
		copy(follower.data, c.dir .. "/old")
		follower:start():wait_ready()
		create(follower, "a")
		create(follower, "b")
		follower:stop()
		copy(c.dir .. "/old", follower.data)
		follower:start():wait_ready():get("/v1/topics/b", 200)
		assert.matches(follower.id, wait_alarm(leader, "server_rolled_back"))
		third:kill()
		create(leader, "c")
		c:settle()
	end)

	harness.case("that is newer than a rolled-back quorum stops and keeps its data", {}, function(c)
		local leader = c:leader()
		local others = {}
		for _, node in ipairs(c.nodes) do
			if node ~= leader then
				others[#others + 1] = node
				node:stop()
				copy(node.data, node.data .. ".old")
				node:start():wait_ready()
			end
		end
		for i = 1, 20 do create(leader, "t" .. i) end
		for _, node in ipairs(c.nodes) do node:kill() end
		for _, node in ipairs(others) do
			copy(node.data .. ".old", node.data)
			node:start()
		end
		c:leader():wait_ready()
		assert.equal(3, wait_stopped(leader:start(), "a quorum was rolled back"))
		assert.equal(0, (veena(leader, "--yes", "recover", "--data", leader.data, "--id", leader.id)))
		for _, node in ipairs(others) do node:stop() end
		bootstrap(leader):wait_ready():get("/v1/topics/t20", 200)
	end)

	harness.case("that is copied does not replace the running server", { joiners = 1 }, function(c)
		local leader, original, twin = c:leader(), c:follower(), c.nodes[4]
		original:stop()
		copy(original.data, twin.data)
		original:start():wait_ready()
		twin.id = original.id
		assert.equal(3, wait_stopped(twin:start(), "is a copy of the server running at " .. original:cluster_addr()))
		-- The first server to notice stops the copy, so the other may never raise the alarm. Health has those of both.
		assert.matches("directory of " .. original.id, harness.eventually(5000, "health reports the copy", function()
			for _, reason in ipairs(leader:get("/v1/health", 200).json.reasons) do
				if reason.code == "server_duplicate" then return reason.message end
			end
		end))
		assert.equal(original:cluster_addr(), c:server(original.id).cluster_addr)
		create(original, "orders")
		c:settle()
	end)
end)

describe("the leader's log", function()
	harness.case("names each server that is added, removed or too old", { nodes = 1, joiners = 3 }, function(c)
		local leader = c.nodes[1]
		c.nodes[2]:start { "--learner" }
		for i = 3, 4 do c.nodes[i]:start { "--max-entry-type", "22" } end
		leader:wait_said("raft peer added node=n1 node_id=n2", 5000)
		for i = 3, 4 do leader:wait_said("error member.not_admitted node=n1 id=n" .. i, 5000) end
		assert.equal(0, (veena(leader, "--yes", "servers", "remove", "n2")))
		leader:wait_said("raft peer removed node=n1 node_id=n2")
	end)
end)
