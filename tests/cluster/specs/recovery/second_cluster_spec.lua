-- No second cluster starts to serve while it can reach the first, and no correct restore is blocked.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local json = require "dkjson"
local release = require "cluster.release"
local workers = require "cluster.worker_commands"
local proc, eventually = harness.proc, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local FLAGS = { "--own-partitions", "off" }
local WAYS_OUT = "empty data directory.*%-%-allow%-second%-cluster"

-- The fourth server is not started, and no other server knows its address.
local function options(more)
	local all = { auth = "secret-of-admin", joiners = 1, flags = FLAGS }
	for name, value in pairs(more or {}) do all[name] = value end
	return all
end

---Takes a backup that has the topic `early`, and returns a shell.
local function back_up(c)
	local sh = Fleet.build(c, { topics = { { name = "early" } } }).sh
	sh:ok("veena backup backup")
	return sh
end

local function restore(c, node)
	if node.pid then node:kill() end
	node:wipe()
	c.fleet.sh:ok("veena restore backup --data " .. node.data)
end

---Starts the server with these flags in place of its --peers or --join.
local function start_with(node, flags)
	local peers, joiner = node.cluster.peers, node.joiner
	node.cluster.peers, node.joiner = nil, nil
	node:start(flags)
	node.cluster.peers, node.joiner = peers, joiner
	return node
end

---Returns the reason. The server must not be ready at any time before.
local function wait_blocked(node)
	local response = eventually(10000, node.id .. " is blocked or ready", function()
		local readiness = node:get("/readyz")
		return (readiness.status == 200 or readiness.json.blocked) and readiness
	end)
	assert.equal(503, response.status, node.id .. " serves a second cluster")
	assert.not_matches("%f[%w]n%d%f[%W]", response.body, nil, nil, "a response without a login names a server")
	return response.json.error
end

local function wait_leader(...)
	local nodes = { ... }
	return eventually(15000, "the live cluster has a leader", function()
		for _, node in ipairs(nodes) do
			if node:is_up() and node:status().role == "leader" then return node end
		end
	end)
end

local function wait_obsolete(node)
	assert.matches("this server is obsolete.*" .. WAYS_OUT, wait_blocked(node))
end

local function recover(c, node)
	if node.pid then node:kill() end
	c.fleet.sh:ok(("veena --yes recover --id %s --data %s"):format(node.id, node.data))
end

local function kill_all(...)
	for _, node in ipairs { ... } do
		if node.pid then node:kill() end
	end
end

local function rejoin(node)
	kill_all(node)
	node:wipe()
	return node:start():wait_ready()
end

---Returns the message of the alarm other_cluster, or nil.
local function find_conflict(node)
	for _, alarm in ipairs(node:status().alarms or {}) do
		if alarm.code == "other_cluster" then return alarm.message end
	end
end

local function wait_conflict(node)
	return eventually(10000, node.id .. " raises other_cluster", function() return find_conflict(node) end)
end

---Waits until each server is ready or blocked, and returns the only one that is ready.
local function wait_one_serves(nodes)
	local ready = {}
	for _, node in ipairs(nodes) do
		local response = eventually(15000, node.id .. " is blocked or ready", function()
			local readiness = node:get("/readyz")
			return (readiness.status == 200 or readiness.json.blocked) and readiness
		end)
		if response.status == 200 then table.insert(ready, node) end
	end
	assert.equal(1, #ready, "the number of servers that serve")
	return ready[1]
end

describe("a server that is restored beside its live cluster", function()
	harness.case("serves nothing, names the ways out, and rejoins with an empty directory", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local sh = back_up(c)
		n2:post("/v1/users", { username = "late", password = "not in the backup", grants = { { action = "admin" } } }, 201)
		local late = harness.as("late:not in the backup")
		local cluster_id = n2:status().cluster_id
		restore(c, n1)
		wait_leader(n2, n3)
		assert.matches(cluster_id .. ".*" .. WAYS_OUT, wait_blocked(n1:start()))

		for _, response in ipairs {
			n1:post("/v1/topics", { name = "lost" }, 503),
			n1:post("/v1/workers", { topics = { "jobs" } }, 503),
			n1:post("/v1/cluster/members?cluster=" .. cluster_id, { id = "b1", addr = "127.0.0.1:1" }, 503),
			n1:get("/v1/topics", 503),
			n1:get("/v1/watch", 503),
			n1:get("/v1/topics", 503, late),
		} do
			assert.same({ "not_ready", "none" }, { response.json.code, response.json.outcome })
		end
		n1:get("/healthz", 200)
		assert.matches('veena_alarm{code="other_cluster"[^}]*} 1', n1:get("/metrics", 200).body)
		n1:wait_said("node.blocked")
		assert.matches(WAYS_OUT, n1:log())
		for _, urls in ipairs { "$N1", "$N1,$N2,$N3", "$N3,$N2,$N1" } do
			assert.matches(WAYS_OUT, sh:exits(1, "veena health --url " .. urls))
			assert.matches(WAYS_OUT, sh:exits(urls == "$N1" and 1 or 0, "veena recovery status --url " .. urls))
		end
		assert.matches("next +other_cluster", sh:exits(1, "veena health"))
		local report = json.decode(sh:ok("veena --json recovery status --url $N1,$N2"))
		assert.same({ false, 1 }, { report.active, #report.blocked_servers })

		sh:ok("veena topics create new --url $N1,$N2,$N3")
		n3:get("/v1/topics/new?consistency=strong", 200)
		n1:stop()
		n1:wipe()
		n1:start():wait_ready():get("/v1/topics/new?consistency=strong", 200)
	end)

	harness.case("stays blocked without that cluster, until an operator allows a second one", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		restore(c, n1)
		wait_leader(n2, n3)
		local reason = wait_blocked(n1:start())
		for _, node in ipairs { n1, n2, n3 } do node:kill() end
		assert.equal(reason, wait_blocked(n1:start()))
		n1:stop()
		c.fleet.sh:write("n1/blocked", "damaged")
		assert.matches(WAYS_OUT, wait_blocked(n1:start()))
		n1:stop()
		n1:start { "--allow-second-cluster" }:wait_ready():post("/v1/topics", { name = "copy" }, 201)

		-- It has served now, so the old cluster can only raise the alarm.
		n1:kill()
		wait_leader(n2:start(), n3:start())
		n1:start():wait_ready():get("/v1/topics/copy?consistency=strong", 200)
		eventually(5000, "n1 raises the alarm", function() return n1:get("/v1/status").body:find("other_cluster") end)
	end)

	harness.case("is blocked by the leader's call, and can serve as a copy beside it", options { tls = true }, function(c)
		local n1, n2 = c.nodes[1], c.nodes[2]
		local sh = Fleet.build(c).sh
		sh:ok("veena --cacert ca.pem backup backup")
		restore(c, n1)
		wait_leader(n2, c.nodes[3])
		wait_blocked(start_with(n1, { "--bootstrap" }))
		n1:stop()
		start_with(n1, { "--bootstrap", "--allow-second-cluster" }):wait_ready()
		assert.not_equal(n2:status().cluster_id, n1:status().cluster_id)
	end)

	harness.case("is named by the recovery status when no other server is ready", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local sh = back_up(c)
		restore(c, n1)
		wait_leader(n2, n3)
		wait_blocked(n1:start())
		for _, node in ipairs { n2, n3 } do node:kill() end
		for _, node in ipairs { n2, n3 } do
			node:wipe()
			node:start()
		end
		local _, out = sh:start("veena --timeout 3s recovery status --url $N1,$N2,$N3 2>&1 >/dev/null || echo failed")()
		assert.matches(n1.http_port .. ": this server is blocked.*" .. WAYS_OUT .. ".*failed", out)
	end)

	harness.case("checks again after a crash during the check", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		restore(c, n1)
		n2:pause()
		n3:pause()
		n1:start():wait_said("node.checking_for_cluster")
		n1:kill()
		n2:resume()
		n3:resume()
		wait_leader(n2, n3)
		wait_blocked(n1:start())
	end)

	harness.case("is blocked after a recovery from its own directory", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		n3:stop()
		Fleet.build(c).sh:ok("veena --yes recover --id n3 --data " .. n3.data)
		wait_leader(n1, n2)
		wait_blocked(n3:start())
	end)
end)

describe("a restored server at an address that the live cluster does not know", function()
	local function assert_blocked_by_a_follower(c)
		local spare = c.nodes[4]
		local sh = back_up(c)
		local follower = c:follower()
		restore(c, spare)
		wait_blocked(start_with(spare, { "--bootstrap", "--peers", follower.id .. "@" .. follower:cluster_addr() }))
		assert.equal(3, #c.nodes[1]:get("/v1/cluster/servers?consistency=strong", 200).json)
		return sh, follower
	end

	harness.case("is blocked by a follower in --peers or --join", options { steady = true }, function(c)
		local spare = c.nodes[4]
		local sh, follower = assert_blocked_by_a_follower(c)
		spare:stop()
		spare:wipe()
		local donor = c.nodes[1] == follower and c.nodes[2] or c.nodes[1]
		donor:stop()
		sh:ok(("cp -a %s %s && veena --yes recover --id %s --data %s"):format(donor.data, spare.data, donor.id, spare.data))
		donor:start():wait_ready()
		wait_blocked(start_with(spare, { "--join", follower:cluster_addr() }))
	end)

	harness.case("is advised to keep --peers after its removal, and is blocked by them", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local sh = back_up(c)
		n2:kill()
		wait_leader(n1, n3)
		sh:ok("export VEENA_URL=$N1,$N3; veena settings set min_voters=2 && veena --yes servers remove n2")
		restore(c, n2)
		assert.equal(2, n2:start():wait_exit(10000))
		assert.matches("add %-%-bootstrap.*Keep %-%-peers, or replace %-%-join with %-%-peers", n2:log())
		wait_leader(n1, n3)
		wait_blocked(n2:start { "--bootstrap" })

		-- The same flags restore the cluster once its servers have stopped.
		n1:kill()
		n3:kill()
		restore(c, n2)
		n2:start { "--bootstrap" }:wait_ready()
		n1:wipe()
		n1:start():wait_ready():get("/v1/topics/early?consistency=strong", 200)
	end)

	if release.veenad then
		harness.case("is blocked by a cluster of an older release #extended", options { start = false }, function(c)
			for i = 1, 3 do c.nodes[i].program = release.veenad end
			assert_blocked_by_a_follower(c:start())
			c.nodes[4]:stop()
			restore(c, c.nodes[1])
			c.nodes[1].program = nil
			wait_leader(c.nodes[2], c.nodes[3])
			wait_blocked(start_with(c.nodes[1], { "--bootstrap" }))
		end)
	end

	harness.case("serves as a rehearsal, and contacts no server of the backup", options(), function(c)
		local spare = c.nodes[4]
		back_up(c)
		restore(c, spare)
		start_with(spare, { "--bootstrap" }):wait_ready():get("/v1/topics/early", 200)
		assert.not_matches(" peer%.", spare:log())
	end)
end)

describe("a restore after the loss of the quorum", function()
	harness.case("is blocked by an old server without a leader, until that is stopped", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		n3:pause()
		restore(c, n1)
		eventually(10000, "n2 has no leader", function() return n2:status().leader == "" end)
		assert.matches("delete the file `blocked`", wait_blocked(n1:start()))
		n1:wait_said("peer=n2 reason=\"this server is blocked")
		assert.is_nil(find_conflict(n2))
		kill_all(n1, n2)
		assert(os.remove(n1.data .. "/blocked"))
		n1:start():wait_ready():post("/v1/topics", { name = "new" }, 201)
		for _, node in ipairs { n2, n3 } do rejoin(node):get("/v1/topics/new?consistency=strong", 200) end
	end)

	harness.case("makes the old majority obsolete, which an operator can undo", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local sh = back_up(c)
		kill_all(n1, n2)
		recover(c, n3)
		n3:start():wait_ready()
		n1:start()
		n2:start()
		wait_obsolete(n1)
		wait_obsolete(n2)
		n1:wait_said("node.obsolete")
		assert.equal("not_ready", n1:post("/v1/topics", { name = "lost" }, 503).json.code)
		assert.equal("not_ready", n2:get("/v1/topics", 503).json.code)
		assert.matches("n1: this server is obsolete", sh:exits(1, "veena health --url $N3,$N1,$N2"))
		n3:post("/v1/topics", { name = "mistake" }, 201)
		assert.is_nil(find_conflict(n3))

		-- A server that is told to go on, but has no quorum, does not displace the running cluster.
		kill_all(n1, n3)
		n1:start { "--allow-second-cluster" }:wait_said("start.running")
		n3:start():wait_ready()

		kill_all(n1, n2, n3)
		wait_obsolete(n2:start())
		n1:start()
		kill_all(n1, n2)
		n1:start { "--allow-second-cluster" }
		n2:start { "--allow-second-cluster" }:wait_ready()

		-- The choice lasts, although the discarded server boots again.
		kill_all(n1, n2)
		n1:start()
		n2:start():wait_ready()
		wait_obsolete(n3:start())
		rejoin(n3):get("/v1/topics/early?consistency=strong", 200)
		n3:get("/v1/topics/mistake", 404)
		kill_all(n1, n2, n3)
		for _, node in ipairs { n1, n2, n3 } do node:start() end
		n1:wait_ready()
	end)

	harness.case("lets only the newest state serve if every server is recovered", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		n1:kill()
		wait_leader(n2, n3):post("/v1/topics", { name = "late" }, 201)
		kill_all(n2, n3)
		for _, node in ipairs { n1, n2, n3 } do recover(c, node) end
		for _, node in ipairs { n1, n2, n3 } do node:start() end
		wait_one_serves { n1, n2, n3 }:get("/v1/topics/late?consistency=strong", 200)
	end)

	harness.case("only raises alarms once both clusters run #extended", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		local old_id = n1:status().cluster_id
		kill_all(n1, n2)
		recover(c, n3)
		local new_id = n3:start():wait_ready():status().cluster_id
		n3:pause()
		wait_leader(n1:start(), n2:start())
		n3:resume()
		for _, node in ipairs { n1, n2, n3 } do
			local message = wait_conflict(node)
			assert.matches(old_id, message)
			assert.matches(new_id, message)
			assert.matches("that of n3 was restored or recovered from that of n[12]", message)
			assert.not_matches("empty", message)
			node:wait_ready():post("/v1/topics", { name = "on-" .. node.id }, 201)
		end
	end)

	harness.case("is known to the servers that join it, through generations #extended", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		kill_all(n2, n3)
		for _ = 1, 2 do
			recover(c, n1)
			n1:start():wait_ready()
		end
		rejoin(n2)
		n1:kill()
		wait_obsolete(n3:start())
	end)

	harness.case("replaces an earlier restore of the same cluster #extended", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		kill_all(n1, n2, n3)
		for _, node in ipairs { n1, n2 } do
			recover(c, node)
			node:start():wait_ready()
			node:kill()
		end
		n2:start():wait_ready()
		wait_obsolete(n1:start())
		recover(c, n3)
		wait_blocked(n3:start())
	end)

	harness.case("is not stopped by a copy or a rehearsal, nor is the old cluster #extended", options(), function(c)
		local n1, n2, n3, spare = table.unpack(c.nodes)
		local sh = back_up(c)
		local peers = c.peers .. ",n4@" .. spare:cluster_addr()
		local flags = { "--peers", peers, "--initial-members", "n1,n2,n3" }
		for _, how in ipairs { { "--bootstrap" }, { "--bootstrap", "--allow-second-cluster", "--peers", peers } } do
			restore(c, spare)
			start_with(spare, how):wait_ready()
			spare:kill()
			start_with(spare, { "--bootstrap" }):wait_ready()
			kill_all(n1, n2, n3)
			for _, node in ipairs { n1, n2, n3 } do start_with(node, flags) end
			for _, node in ipairs { n1, n2, n3 } do node:wait_ready() end
			sh:ok("veena health --wait --scope servers")
		end
		kill_all(n2, n3)
		restore(c, n1)
		start_with(n1, flags):wait_ready()
	end)

	if release.veenad then
		harness.case("knows the clusters of an older release #extended", options { start = false }, function(c)
			local n1, n2, n3 = table.unpack(c.nodes)
			for i = 1, 3 do c.nodes[i].program = release.veenad end
			back_up(c:start())
			kill_all(n1, n2, n3)
			release.run("%s --yes recover --id n1 --data %s", release.veena, n1.data)
			n1:start():wait_ready()
			n1:stop()
			n1.program = nil
			n1:start():wait_ready()
			n2.program = nil
			wait_obsolete(n2:start())
			n3:start()
			-- n1 may first dial n3, which refuses it before either has authenticated.
			eventually(10000, "n1 describes both clusters", function()
				return n1:get("/v1/status", 200).body:find("that of n1 was restored or recovered from that of n3", 1, true)
			end)
			restore(c, n1)
			wait_blocked(n1:start())
			n1:wait_said("peer=n3 reason=\"this server is blocked")
		end)
	end

	harness.case("names the stateless topics that it may have lost", options { nodes = 1, alone = true, joiners = 0 },
	function(c)
		local n1 = c.nodes[1]
		local sh = Fleet.build(c, { topics = { { name = "jobs", stateless = true, partitions = 4 },
			{ name = "stored" } } }).sh
		sh:ok("veena backup backup")
		restore(c, n1)
		n1:start():wait_ready()
		for _ = 1, 2 do n1:post("/v1/workers", { topics = { "jobs", "mailer" } }, 201) end
		local report = n1:get("/v1/recovery", 200).json
		assert.same({ { topic = "jobs", partitions = 4 } }, report.stateless_topics)
		assert.same({ 1, "mailer" }, { #report.missing_topics, report.missing_topics[1].topic })
		assert.is_nil(n1:get("/v1/recovery?topic=job", 200).json.stateless_topics)
		for _, command in ipairs { "veena recovery status", "veena --yes recovery finish" } do
			local text = sh:ok(command)
			assert.matches("jobs +4 .*veena topics alter jobs %-%-partitions N", text)
			assert.matches("mailer .*asks for it +veena topics create mailer %-%-stateless %-%-partitions N", text)
		end
	end)
end)

describe("a server whose cluster has served", function()
	harness.case("waits for a silent peer only if it finds no leader #extended", options { nodes = 5, joiners = 0 },
	function(c)
		local n1, n2, n3, n4, n5 = table.unpack(c.nodes)
		n5:pause()
		n1:kill()
		wait_leader(n2, n3, n4)
		assert.not_matches("node.waited_for_peers", n1:start():wait_ready():log())
		kill_all(n1, n2, n3, n4)
		for _, node in ipairs { n1, n2, n3 } do node:start() end
		assert.matches("node.waited_for_peers", n1:wait_ready():log())
	end)

	harness.case("is no longer obsolete once its cluster has a leader #extended", options { nodes = 5, joiners = 0 },
	function(c)
		local n1, n2, n3, n4, n5 = table.unpack(c.nodes)
		back_up(c)
		kill_all(n1, n2, n3, n4)
		recover(c, n5)
		n5:start():wait_ready()
		wait_obsolete(n1:start())
		n5:kill()
		for _, node in ipairs { n2, n3, n4 } do node:start() end
		n1:wait_ready():post("/v1/topics", { name = "old" }, 201)
		n1:stop()
		assert.is_nil(io.open(n1.data .. "/obsolete"))
	end)

	harness.case("is not obsolete beside a server that has joined a copy #extended", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		back_up(c)
		kill_all(n2, n3)
		restore(c, n1)
		n1:start { "--allow-second-cluster" }:wait_ready()
		rejoin(n2)
		n1:stop()
		n2:stop()
		n2:start():wait_said("node.opened")
		n3:start()
		proc.sleep_ms(2500) -- Longer than a server takes to become obsolete.
		assert.is_nil(n3:get("/readyz", 503).json.blocked)
	end)
end)

-- Each round ends with one cluster of three servers, from which the next round makes its successor.
describe("mistakes of a recovery, among crashes and in any order of starts", function()
	local function shuffle(list)
		local result = table.move(list, 1, #list, 1, {})
		for i = #result, 2, -1 do
			local j = math.random(i)
			result[i], result[j] = result[j], result[i]
		end
		return result
	end

	---Starts the servers in any order, with pauses that stay within a restored server's check, and may crash one.
	local function start_among_crashes(nodes)
		for _, node in ipairs(shuffle(nodes)) do
			node:start()
			proc.sleep_ms(math.random(0, 300))
		end
		if math.random(2) == 1 then
			local victim = nodes[math.random(#nodes)]
			victim:kill()
			victim:start()
		end
	end

	-- Each begins with stopped servers, and returns a server of the cluster that remains and the servers that must rejoin.
	local MISTAKES = {
		function(c, a, b, survivor) -- The old majority returns.
			recover(c, survivor)
			start_among_crashes { survivor }
			survivor:wait_ready()
			start_among_crashes { a, b }
			wait_obsolete(a)
			wait_obsolete(b)
			survivor:kill()
			start_among_crashes { survivor }
			return survivor:wait_ready(), { a, b }
		end,
		function(c, restored, running, rebooting) -- An old server responds, and the other one boots later.
			recover(c, restored)
			start_among_crashes { restored, running }
			wait_blocked(restored)
			start_among_crashes { rebooting }
			return wait_leader(running, rebooting), { restored }
		end,
		function(c, ...) -- Every server is recovered.
			for _, node in ipairs { ... } do recover(c, node) end
			start_among_crashes { ... }
			local winner = wait_one_serves { ... }
			local others = {}
			for _, node in ipairs { ... } do
				if node ~= winner then table.insert(others, node) end
			end
			return winner, others
		end,
		function(c) -- No mistake: the restore of the guide and of the chart.
			local n1, n2, n3 = table.unpack(c.nodes)
			restore(c, n1)
			n2:wipe()
			n3:wipe()
			start_among_crashes { n1, n2, n3 }
			return n1:wait_ready(), {}
		end,
	}

	harness.case("leave one cluster, which has every acknowledged write #extended", options(), function(c)
		local servers = { table.unpack(c.nodes, 1, 3) }
		local sh = Fleet.build(c).sh
		local order
		for round = 1, harness.scaled(#MISTAKES, 6 * #MISTAKES) do
			if round % #MISTAKES == 1 then order = shuffle(MISTAKES) end
			sh:ok(("veena topics create --stateless --partitions 1 t%d && rm -f backup && veena backup backup"):format(round))
			for _, node in ipairs(servers) do node:get(("/v1/topics/t%d?consistency=strong"):format(round), 200) end
			kill_all(table.unpack(servers))
			local keeper, others = order[(round - 1) % #MISTAKES + 1](c, table.unpack(shuffle(servers)))
			for _, node in ipairs(shuffle(others)) do
				wait_blocked(node)
				rejoin(node)
			end
			for _, node in ipairs(servers) do
				assert.equal(keeper:status().cluster_id, node:wait_ready():status().cluster_id)
				for earlier = 1, round do node:get(("/v1/topics/t%d?consistency=strong"):format(earlier), 200) end
			end
			eventually(30000, "all three servers vote", function() return #keeper:status().voters == 3 end)
			sh:ok("veena health --wait --scope servers --timeout 1m")
		end
	end)
end)

describe("mistaken restores among crashes", function()
	local SHARDS, WORKERS = 6, 3
	-- Appends are atomic, so the order of the lines is the order in which the commands ran.
	local COMMAND = 'while :; do echo "$SHARD_NUMBER $SHARD_TOKEN/$$" >>"$0"; sleep 0.2; done'

	local function start_worker(c, number)
		local argv = datanodes.command(c, VEENA, "admin", "worker", "--topic", "jobs", "--name", "w" .. number,
			"--", "sh", "-c", COMMAND, c.log)
		argv.out = ("%s/w%d.out"):format(c.dir, number)
		return c:spawn(argv)
	end

	local function wait_all_shards_run(c)
		local from = #harness.read(c.log)
		eventually(30000, "every shard runs", function()
			local text = "\n" .. harness.read(c.log):sub(from + 1)
			for shard = 0, SHARDS - 1 do
				if not text:find("\n" .. shard .. " ", 1, true) then return false, "shard " .. shard end
			end
			return true
		end)
	end

	---Fails if a command wrote after its successor had begun. Returns how often a shard changed its command.
	local function assert_single_owners(c)
		local current, has_ended, changes = {}, {}, 0
		for shard, run in harness.read(c.log):gmatch("(%d+) (%S+)\n") do
			assert(not has_ended[run], ("shard %s had two owners: %s and %s"):format(shard, run, current[shard]))
			if current[shard] and current[shard] ~= run then
				has_ended[current[shard]] = true
				changes = changes + 1
			end
			current[shard] = run
		end
		return changes
	end

	harness.case("never give a shard two owners, and lose no acknowledged write #extended", options(), function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local sh = Fleet.build(c, { settings = { failover_after_s = 5 },
			topics = { { name = "jobs", stateless = true, partitions = SHARDS } } }).sh
		sh.variables = sh.variables .. " VEENA_URL=$N1,$N2,$N3"
		-- Random kills can follow one shard from worker to worker, and bad_shard would then pause it for minutes.
		sh:write("liveness.lua", 'return require("shipped.liveness").with{ name = "bad_shard" }')
		sh:ok("veena --yes policy push liveness.lua")
		c.log = c.dir .. "/work.log"
		workers.write(c.log, "")
		local pids, created = {}, {}
		for number = 1, WORKERS do pids[number] = start_worker(c, number) end
		wait_all_shards_run(c)

		local function crash_worker()
			local number = math.random(WORKERS)
			proc.kill(pids[number], proc.SIGKILL)
			proc.wait(pids[number], 10000)
			pids[number] = start_worker(c, number)
		end
		local function crash_server(node)
			node:kill()
			proc.sleep_ms(math.random(0, 1500))
			node:start()
		end
		local crashes = {
			crash_worker,
			function() crash_server(n1) end,
			function() crash_server(wait_leader(n2, n3)) end,
		}

		for round = 1, harness.scaled(1, 20) do
			sh:ok("veena backup backup")
			if math.random(2) == 1 then
				restore(c, n1)
			else
				n1:kill()
				sh:ok("veena --yes recover --id n1 --data " .. n1.data)
			end
			wait_leader(n2, n3)
			n1:start()
			crashes[math.random(#crashes)]()
			proc.sleep_ms(math.random(0, 300))
			crash_server(n1)
			wait_blocked(n1)
			for _ = 1, harness.scaled(2, 4) do crashes[math.random(#crashes)]() end
			wait_leader(n2, n3)
			table.insert(created, "t" .. round)
			sh:ok("veena topics create --stateless --partitions 1 t" .. round)
			wait_all_shards_run(c)
			wait_blocked(n1)

			n1:kill()
			n1:wipe()
			n1:start():wait_ready()
			sh:ok("veena health --wait --scope servers --timeout 2m")
			assert_single_owners(c)
		end
		wait_all_shards_run(c)
		assert.is_true(assert_single_owners(c) > 0, "no shard changed its owner")
		for _, name in ipairs(created) do n1:get("/v1/topics/" .. name .. "?consistency=strong", 200) end
	end)
end)
