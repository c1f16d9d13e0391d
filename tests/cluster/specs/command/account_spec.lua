-- Every view gives the same account of the cluster, and the defaults and messages serve a newcomer.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local eventually = harness.eventually

local WITH_BROKERS = { nodes = 1, flags = { "--own-partitions", "off", "--dead-after-s", "3600" } }
local PASSWORD = "correct horse"

local function add_broker(c, id)
	return Fleet.build(c):add_broker(id, { addr = "127.0.0.1:" .. 9000 + tonumber(id:sub(2)), tags = { rack = id } })
end

local function find(list, field, value)
	for _, item in ipairs(list) do
		if item[field] == value then return item end
	end
end

local function health_reason(node, code) return find(node:get("/v1/health", 200).json.reasons, "code", code) end

describe("all views", function()
	harness.case("call a silent broker down and its partition offline before it is dead", WITH_BROKERS, function(c)
		local node, sh = c:leader(), shell(c)
		node:patch("/v1/settings", { failover_after_s = 3600 }, 200)
		add_broker(c, "b1"):silence()
		sh:ok("veena topics create t --partitions 1", "created t with 1 partition\neach partition has 1 replica")
		sh:ok("veena topics get t", "online")
		node:patch("/v1/settings", { failover_after_s = 2 }, 200)
		eventually(20000, "b1 is down", function() return health_reason(node, "members_down") end)

		local offline = { state = "offline", level = "error", cause = "b1 is down" }
		local map, member = node:get("/v1/map", 200).json, node:get("/v1/cluster/members/b1", 200).json
		assert.same({ "alive", "down" }, { member.status, member.condition.state })
		assert.equal("down", find(map.members, "id", "b1").condition.state)
		assert.same(offline, map.partitions[1].condition)
		assert.same(offline, node:get("/v1/assignments", 200).json.assignments[1].condition)
		assert.same(offline, node:get("/v1/why/topics/t", 200).json.partitions[1].condition)
		sh:ok("veena members", "b1 is down: it sends no heartbeats")
		sh:ok("veena topics get t", "offline: b1 is down")
		sh:ok("veena assignments", "offline")
		assert.matches("DOWN +b1;", sh:ok("veena status"))
		sh:ok("veena why t/0", "b1 (down)")
		local _, watched = sh:start("exec veena watch members --initial")
		eventually(10000, "the watch", function() return harness.read(watched):find("down: it sends no heartbeats") end)
		node:get("/v1/map?topic=missing", 404)
	end)

	harness.case("call a killed server down before it is dead", { flags = WITH_BROKERS.flags }, function(c)
		local leader, killed, sh = c:leader(), c:follower(), shell(c)
		local veena = ("veena --url 127.0.0.1:%d "):format(leader.http_port)
		sh:ok(veena .. "health --wait")
		eventually(10000, "it has registered", function() return leader:get("/v1/cluster/members/" .. killed.id, 200) end)
		killed:kill()
		eventually(20000, "all agree", function()
			assert.same({ killed.id }, leader:get("/v1/summary", 200).json.down)
			assert.matches("DOWN +" .. killed.id, sh:ok(veena .. "status"))
			return sh:ok(veena .. "members", killed.id .. " is down")
		end)
	end)

	harness.case("show a failing worker, which does not fail a check of the servers", WITH_BROKERS, function(c)
		local node, sh = c:leader(), shell(c)
		node:patch("/v1/settings", { failover_after_s = 3600 }, 200)
		node:post("/v1/topics", { name = "jobs", partitions = 1, stateless = true }, 201)
		local fleet = Fleet.build(c)
		local worker = fleet:add_worker({ "jobs" }, { rack = "a" }, { reports_states = true })
		fleet:wait("even", 1)
		local shard = node:get("/v1/map", 200).json.partitions[1]
		assert.same({ "starting", "arriving" }, { shard.condition.state, shard.replicas[worker.id] })
		worker:report("failed", nil, "no database")
		sh:ok("veena members", worker.id .. " is failing: jobs/0 has failed on it: no database")
		assert.equal(1, find(node:get("/v1/summary?group_by=rack", 200).json.groups, "name", "a").members)

		local reason = health_reason(node, "shard_failed")
		assert.same({ "workers", "Read the named worker's log." }, { reason.scope, reason.remedy })
		sh:exits(1, "veena health", "shard_failed: " .. reason.remedy)
		sh:exits(1, "veena health --scope servers,workers")
		sh:ok("veena health --wait --scope servers", "ignored")
		sh:exits(2, "veena health --scope sever", "servers, brokers")
	end)
end)

describe("a create", function()
	harness.case("reports the replicas that it made, not those that were requested", WITH_BROKERS, function(c)
		local node, sh = c:leader(), shell(c)
		node:patch("/v1/settings", { failover_after_s = 3600 }, 200)
		sh:ok("veena topics create early --replicas 2", "each partition will have 2 replicas")
		add_broker(c, "b1")
		add_broker(c, "b2")
		sh:ok("veena topics create two --replicas 2", "each partition has 2 replicas")
		sh:ok("veena topics create three --replicas 3", "only 2 of 3 replicas could be placed")
	end)
end)

describe("the log", function()
	harness.case("shows who set which values, without secrets or bookkeeping", { nodes = 1, auth = PASSWORD }, function(c)
		local node, sh = c:leader(), shell(c)
		local veena = ("VEENA_USER=admin VEENA_PASSWORD='%s' veena "):format(PASSWORD)
		local b1 = add_broker(c, "b1")
		node:post("/v1/topics", { name = "clicks", partitions = 4, replicas = 2 }, 201)
		node:patch("/v1/topics/clicks", { retention_ms = 7200000, labels = { team = 'a "b" {c}' } }, 200)
		node:patch("/v1/settings", { max_moves = 0, site_tag = "zone" }, 200)
		node:post("/v1/users", { username = "ann", password = "never-shown", grants = { { action = "observe" } } }, 201)
		local token = node:post("/v1/tokens", { username = "ann" }, 201).json.token
		node:post("/v1/control/rebalance/pause", { reason = "night", for_s = 5400 }, 200)
		b1:post("faults", { sequence = 1, broker = "disk full" })
		b1:post("faults", { sequence = 2 })

		local out = sh:ok(veena .. "log")
		for _, text in ipairs {
			"create topic: clicks with partitions=4", "replicas=2", "retention=2h", "set max_moves=0", "set site_tag=zone",
			"create user ann with the grants action=observe", "pause rebalance for 90m (night)",
		} do
			assert.matches("admin [^\n]*" .. text:gsub("%p", "%%%0"), out)
			eventually(5000, text .. " in the audit log", function() return node:log():find(text, 1, true) end)
		end
		-- A rejected request proposes nothing, and must not inherit the change of an earlier request.
		node:post("/v1/topics", { name = "twice", partitions = 4 }, 201)
		node:post("/v1/topics", { name = "twice", partitions = 4 }, 409)
		local rejected = eventually(5000, "the audit line", function()
			return node:log():match('target="twice"[^\n]*outcome=rejected[^\n]*\n')
		end)
		assert.matches('change=""', rejected, 1, true)
		assert.matches('team=a "b" {c}', out, 1, true)
		assert.matches("b1 cannot serve: disk full", out)
		assert.matches("%d:%d%d[^\n]*leader elected", out)
		local entries = node:get("/v1/log", 200).json.entries
		assert.equal(find(entries, "kind", "command").time_ms, find(entries, "kind", "noop").change.time_ms)
		for _, text in ipairs { "session", "heartbeat of", "migrate", "reports" } do assert.not_matches(text, out) end
		local all = sh:ok(veena .. "log --all --limit 1000", "b1 reports the state") .. node:log()
		for _, secret in ipairs { "never-shown", token, "$2" } do assert.not_matches(secret, all, 1, true) end
	end)
end)

describe("a server", function()
	harness.case("is removed by one command, and the log names who did it", { nodes = 4 }, function(c)
		local leader, sh = c:leader(), shell(c)
		local gone = c:follower()
		local veena = ("veena --url 127.0.0.1:%d --yes "):format(leader.http_port)
		assert.equal("removed " .. gone.id .. "\n", sh:ok(veena .. "servers remove " .. gone.id))
		leader:get("/v1/cluster/members/" .. gone.id, 404)
		assert.matches("anonymous +remove server " .. gone.id, sh:ok(veena .. "log"))
		sh:ok(veena .. "members lost " .. gone.id, "already been removed")
		sh:exits(1, veena .. "members lost n9", "member_not_found")
	end)

	for _, role in ipairs { "leader", "follower" } do
		harness.case("is removed by a command that it receives itself, as the " .. role, { nodes = 4 }, function(c)
			local gone = c[role](c)
			local other = c.nodes[gone == c.nodes[1] and 2 or 1]
			eventually(10000, "all have registered", function()
				return #gone:get("/v1/cluster/members", 200).json.members == 4
			end)
			local out = shell(c):ok(("veena --url 127.0.0.1:%d --yes servers remove %s"):format(gone.http_port, gone.id))
			assert.equal("removed " .. gone.id .. "\n", out)
			eventually(10000, "the record is gone", function() return other:get("/v1/cluster/members/" .. gone.id, 404) end)
		end)
	end

	-- A removed follower takes itself for ready until its election timeout.
	local function remove_two(c, waits)
		local leader, sh = c:leader(), shell(c)
		local followers = {}
		for _, node in ipairs(c.nodes) do
			if node ~= leader then table.insert(followers, node) end
		end
		local first, second = table.unpack(followers)
		eventually(10000, "all have registered", function()
			return #leader:get("/v1/cluster/members", 200).json.members == 5
		end)
		local urls = ("127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d"):format(first.http_port, second.http_port, leader.http_port)
		local remove = ("veena --url %s --yes servers remove "):format(urls)
		leader:delete("/v1/cluster/servers/" .. first.id, 204)
		if waits then eventually(10000, "it has lost the leader", function() return first:get("/readyz", 503) end) end
		assert.equal("removed " .. second.id .. "\n", sh:ok(remove .. second.id))
		leader:get("/v1/cluster/members/" .. second.id, 404)
	end

	harness.case("is removed although the first URL names a server that was removed before", { nodes = 5 }, function(c)
		remove_two(c, true)
	end)

	harness.case("is removed although the first URL names a server that was removed just now", { nodes = 5 }, function(c)
		remove_two(c, false)
	end)

	harness.case("shows the peer that it waits for, by no name", { start = false, joiners = 1, auth = PASSWORD },
		function(c)
			local n1, n2, n3, n4 = table.unpack(c.nodes)
			local sh = shell(c)
			local function waits(node, text)
				eventually(10000, text, function()
					local body = node:get("/readyz", 503).body
					return body:find(text, 1, true) and not body:find("127.0.0.1", 1, true), body
				end)
			end
			waits(n4:start(), "the server in --join refuses or closes the connection")
			n4:kill()
			n1:start()
			n2:start()
			waits(n1, "known: server 3 in --peers refuses or closes the connection")
			waits(n1, "its TLS flags")
			sh:exits(1, "VEENA_USER=admin VEENA_PASSWORD=x veena --url $N1,$N2,$N3 health", "server 3 in --peers refuses")
			sh:write("other-secret", ("s"):rep(40))
			sh:ok("chmod 600 other-secret")
			c.auth_flags = { "--auth", "off", "--cluster-secret-file", c.dir .. "/other-secret" }
			n3:start()
			waits(n1, "server 3 in --peers has another cluster secret")
			waits(n3, "n1 has another cluster secret")
			assert.matches("another cluster secret", health_reason(n3, "no_quorum").message)
		end)
end)

describe("veena --help", function()
	harness.case("fits on a screen, and veena help has the whole list", { nodes = 1, start = false }, function(c)
		local sh = shell(c)
		local out = sh:ok("veena --help", "decommission")
		assert(select(2, out:gsub("\n", "")) < 24 and not out:find(("[^\n]"):rep(81)), out)
		sh:ok("veena help", "servers remove ID")
	end)
end)
