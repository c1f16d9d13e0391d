-- Users on real processes: who may come in, what they may do, on every node alike, and what it costs the others.

local Fleet = require "cluster.fleet"
local bolt = require "bolt"
local contract = require "cluster.contract"
local harness = require "cluster.harness"
local mime = require "mime"
local RIGHTS = require "cluster.contracts.rights_rows"
local ROWS = require "cluster.contracts.users_rows"
local http, proc = harness.http, harness.proc
local as = harness.as

local ADMIN = "s3cret of the test"
local NOBODY = { Authorization = false }
local THREE = { nodes = 3, auth = ADMIN, steady = true }
local ONE = { nodes = 1, alone = true, auth = ADMIN, real_hashes = true }
local ONE_STOPPED = { nodes = 1, alone = true, start = false }

local function make_user(node, name, password, ...)
	local grants = {}
	for i, grant in ipairs { ... } do
		local action, patterns = grant:match("^(%a+):?(.*)$")
		grants[i] = { action = action, patterns = patterns ~= "" and { patterns } or nil }
	end
	return node:post("/v1/users", { username = name, password = password, grants = grants }, 201)
end

-- The lines of a node's log that are of this event.
local function lines_of(node, event)
	local found = {}
	for line in node:log():gmatch("[^\n]+") do
		if line:find(" " .. event .. " ", 1, true) then found[#found + 1] = line end
	end
	return found
end

local function percentile(times, p)
	table.sort(times)
	return times[math.max(1, math.ceil(#times * p))]
end

describe("a node asks who is there", function()
	harness.case("on every path but the probes", ONE, function(c)
		local node = c.nodes[1]
		for _, path in ipairs { "/v1/topics", "/v1/topics/a", "/v1/status", "/v1/users", "/v1/cluster/members",
			"/", "/nothing", "/metrics" } do
			local r = node:get(path, 401, NOBODY)
			assert.equal("unauthenticated", r.json.code)
			assert.matches("^Basic realm=", r.headers["www-authenticate"])
		end
		-- before the body, its type or the method are looked at
		assert.equal(401, node:post("/v1/topics", "{", nil, NOBODY).status)
		assert.equal(401, node:patch("/v1/status", "{}", nil, NOBODY).status)
		for _, path in ipairs { "/healthz", "/readyz" } do node:get(path, 200, NOBODY) end
		node:get("/nothing", 404)
		node:get("/v1/topics", 200)
	end)

	harness.case("and knows the user of its password file", ONE, function(c)
		local node = c.nodes[1]
		local users = node:get("/v1/users", 200)
		assert.equal(1, #users.json)
		assert.equal("admin", users.json[1].username)
		assert.is_true(users.json[1].root)
		assert.is_nil(users.json[1].password_hash)
		node:get("/v1/users", 401, as("admin:wrong"))
		assert.is_nil(node:log():find(ADMIN, 1, true))
	end)

	harness.case("and names no server to a caller without a login", ONE, function(c)
		local node = c.nodes[1]
		for _, path in ipairs { "/healthz", "/readyz", "/metrics", "/v1/status", "/" } do
			local r = node:get(path, nil, NOBODY)
			assert.equal("-", r.headers["x-veena-node"])
			assert.not_equal(node.id, r.headers["x-veena-leader"])
			assert.is_nil(r.body:find(node.id, 1, true))
		end
		local headers = node:get("/v1/topics", 200).headers
		assert.same({ node.id, node.id }, { headers["x-veena-node"], headers["x-veena-leader"] })
	end)

	harness.case("and shows its metrics only to an observer", ONE, function(c)
		local node = c.nodes[1]
		make_user(node, "ann", "right", "consume:*")
		make_user(node, "prometheus", "right", "observe")
		node:get("/metrics", 403, as("ann:right"))
		assert.matches("veena_raft_has_leader 1", node:get("/metrics", 200, as("prometheus:right")).body)
	end)

	harness.case("and makes a password where none was given, in a file that the log names", ONE_STOPPED, function(c)
		local node = c.nodes[1]
		c.auth_flags = { "--auth", "on" }
		node:start():wait_ready()
		local path = harness.eventually(5000, "the log names the file", function()
			return node:log():match('auth%.admin_made .-file="(.-)"')
		end)
		local made = harness.read(path):match("^(%S+)\n$")
		assert.equal(32, #made)
		node:get("/v1/users", 200, as("admin:" .. made))
		node:stop()
		node:start():wait_ready()
		node:get("/v1/users", 200, as("admin:" .. made))
		assert.is_nil(node:log():find(made, 1, true))
	end)

	harness.case("and admits no server without a cluster secret", { nodes = 1, joiners = 1, start = false }, function(c)
		local node, joiner = table.unpack(c.nodes)
		c.auth_flags = { "--auth", "on" }
		node:start():wait_ready()
		c.credentials = "admin:" .. harness.read(node.data .. "/admin-password"):match("%S+")
		c.auth_flags = { "--auth", "off" }
		joiner:start():wait_said("join.refused")
		harness.eventually(10000, "the joiner names the remedy", function()
			local text = joiner:get("/v1/topics", 503).json.error
			return text:find("--cluster-secret-file", 1, true), text
		end)
		local server = { id = joiner.id, cluster_addr = "127.0.0.1:" .. joiner.cluster_port }
		harness.eventually(10000, "an operator is refused too", function()
			local r = node:post("/v1/cluster/servers", server)
			return r.json.code == "no_cluster_secret", r.body
		end)
		assert.same({}, lines_of(node, "member.admitted"))
	end)

	harness.case("and refuses a sixth wrong password for a while", ONE, function(c)
		local node = c.nodes[1]
		make_user(node, "ann", "right")
		make_user(node, "bob", "right")
		node:get("/v1/topics", 200, as("ann:right"))
		for _ = 1, 5 do node:get("/v1/topics", 401, as("bob:wrong")) end
		local r = harness.eventually(20000, "no more than five", function() -- one more for each 12 s that these took
			local answer = node:get("/v1/topics", nil, as("bob:wrong"))
			return answer.status == 429 and answer
		end)
		assert.equal("throttled", r.json.code)
		local wait = tonumber(r.headers["retry-after"])
		assert.is_true(wait >= 1 and wait <= 12)
		node:get("/v1/topics", 429, as("bob:right"))
		for _ = 1, 5 do node:get("/v1/topics", 401, as("ann:wrong")) end
		node:get("/v1/topics", 200, as("ann:right")) -- known already
		node:get("/v1/topics", 200)
	end)
end)

describe("a cluster with users", function()
	harness.case(("answers %d requests of its root user alike on leader and follower"):format(#ROWS), THREE, function(c)
		contract.check(c, ROWS)
	end)

	-- Each request of each user gets the same answer from the leader and through a follower (F48).
	harness.case(("answers %d requests by their users' rights, alike on both"):format(#RIGHTS), THREE, function(c)
		contract.check(c, RIGHTS)
	end)

	harness.case("forgets a changed password at once, on every node", THREE, function(c)
		local follower = c:follower()
		make_user(follower, "ann", "old", "create:*")
		c:settle()
		for _, node in ipairs(c.nodes) do node:get("/v1/topics", 200, as("ann:old")) end
		follower:put("/v1/users/ann/password", { new_password = "new", current_password = "wrong" }, 403, as("ann:old"))
		follower:put("/v1/users/ann/password", { new_password = "new", current_password = "old" }, 204, as("ann:old"))
		follower:get("/v1/topics", 401, as("ann:old")) -- it has read its own write
		c:settle()
		for _, node in ipairs(c.nodes) do
			node:get("/v1/topics", 401, as("ann:old"))
			node:get("/v1/topics", 200, as("ann:new"))
			node:post("/v1/topics", { name = "of-" .. node.id }, 201, as("ann:new"))
		end
		-- grants count at once too, and cost nobody a new login
		c:leader():put("/v1/users/ann/grants", { grants = {} }, 200)
		c:settle()
		for _, node in ipairs(c.nodes) do
			node:post("/v1/topics", { name = "more" }, 403, as("ann:new"))
			node:get("/v1/topics/of-n1", 200, as("ann:new")) -- still its owner
		end
	end)

	harness.case("takes a deleted user's name off its topics", THREE, function(c)
		local follower = c:follower()
		make_user(follower, "ann", "pw", "create:*")
		follower:post("/v1/topics", { name = "hers" }, 201, as("ann:pw"))
		follower:delete("/v1/users/ann", 204)
		c:settle()
		make_user(follower, "ann", "pw")
		c:settle()
		for _, node in ipairs(c.nodes) do
			assert.is_nil(node:get("/v1/topics/hers", 200).json.owner)
			node:delete("/v1/topics/hers", 403, as("ann:pw"))
		end
	end)

	harness.case("keeps its users over a restart of all nodes", { nodes = 3, auth = ADMIN }, function(c)
		make_user(c:leader(), "ann", "pw", "observe")
		c:settle()
		for _, node in ipairs(c.nodes) do node:kill() end
		for _, node in ipairs(c.nodes) do node:start() end
		for _, node in ipairs(c.nodes) do
			node:wait_ready()
			node:get("/v1/status", 200, as("ann:pw"))
			node:get("/v1/users", 403, as("ann:pw"))
		end
		c:settle()
	end)

	-- Who, what, from where, what came of it: on the leader, wherever the client spoke to.
	harness.case("writes down who changed what", THREE, function(c)
		local leader, follower = c:leader(), c:follower()
		make_user(follower, "ann", "pw", "create:a*")
		follower:post("/v1/topics", { name = "a" }, 201, as("ann:pw"))
		follower:post("/v1/topics", { name = "b" }, 403, as("ann:pw"))
		local log = harness.eventually(5000, "the lines are written", function()
			local lines = lines_of(leader, "audit")
			return lines[#lines] and lines[#lines]:find("denied") and table.concat(lines, "\n")
		end)
		local from = "peer=127%.0%.0%.1:%d+ origin=" .. follower.id
		assert.matches('op=user%.create actor="admin" target="ann" ' .. from .. " outcome=ok status=201", log)
		assert.matches('op=topic%.create actor="ann" target="a" ' .. from .. " outcome=ok status=201", log)
		assert.matches('op=topic%.create actor="ann" target="b" ' .. from .. " outcome=denied status=403", log)
		for _, node in ipairs(c.nodes) do assert.is_nil(node:log():find("$2", 1, true)) end
	end)
end)

-- A cluster with so many users, each with the password "right", as it comes from Narad's file: making them one by one
-- would hash for minutes.
local function start_with_users(c, count)
	local hash = mime.b64("$2b$10$abcdefghijklmnopqrstuu1VS0P7v3ZJmd2gzBFIzgfN7OOl6Rl52")
	local users = { admin = ('{"username":"admin","password_hash":"%s","root":true}'):format(hash) }
	for i = 1, count do users["u" .. i] = ('{"username":"u%d","password_hash":"%s"}'):format(i, hash) end
	bolt.write(c.dir .. "/fsm.db", { topics = {}, users = users })
	local command = ("%s import %s/fsm.db --data %s >%s/import.log 2>&1"):format(os.getenv("VEENA") or "build/veena",
		c.dir, c.nodes[1].data, c.dir)
	assert(os.execute(command), command)
	c.nodes[1]:start({ "--bootstrap" }):wait_ready()
	for i = 2, #c.nodes do c.nodes[i]:start():wait_ready() end
end

describe("passwords are hashed beside the work", function()
	-- F46: a hundred wrong logins at once, in a cluster of 10,000 users, delay neither reads nor heartbeats.
	harness.case("so wrong logins do not delay others", {
		nodes = 1, joiners = 2, start = false, auth = "right", flags = { "--election-ms", "2000" },
	}, function(c)
		local USERS, LOGINS, READS = harness.scaled(200, 10000), 100, harness.scaled(300, 2000)
		start_with_users(c, USERS)
		local leader = c:leader()
		assert.equal(USERS + 1, #leader:get("/v1/users", 200).json)
		local conn = assert(http.connect(leader.http_port))
		local headers = as(c.credentials)
		headers["X-Veena-Client"] = "spec"
		local broker = Fleet.build(c):add_broker("b1", { heartbeats = false })
		local beating = { Authorization = headers.Authorization, ["X-Veena-Client"] = "spec",
			["X-Veena-Session"] = broker.session }
		local function took(...)
			local began = proc.now_ms()
			local r = assert(conn:request(...))
			assert.equal(200, r.status)
			return proc.now_ms() - began
		end
		local function measure()
			local reads, beats = {}, {}
			for i = 1, READS do
				reads[i] = took("GET", "/v1/topics", nil, headers)
				if i % 10 == 0 then
					beats[#beats + 1] = took("POST", "/v1/cluster/members/b1/heartbeat", nil, beating)
				end
			end
			return reads, beats
		end
		local reads, beats = measure()
		local began = proc.now_ms()
		leader:get("/v1/topics", 401, as("u1:wrong"))
		local one_login = proc.now_ms() - began
		local term = leader:status().term
		local logins = {}
		for i = 1, LOGINS do
			logins[i] = assert(http.connect(leader.http_port))
			assert(logins[i]:send(http.format("GET", "/v1/topics", nil, as(("u%d:wrong%d"):format(i % 20 + 1, i)))))
		end
		local reads_during, beats_during = measure()
		local wrong, throttled = 0, 0 -- or 503: on a slow machine the last ones wait too long for their turn
		for _, login in ipairs(logins) do
			local r = assert(login:receive("GET"))
			wrong = wrong + (r.status == 401 and 1 or 0)
			throttled = throttled + ((r.status == 429 or r.status == 503) and 1 or 0)
			login:close()
		end
		conn:close()
		print(("\n# %d users, %d wrong logins at once (%d of them not hashed): p99 of a read %.1f ms, %.1f before; "
			.. "of a heartbeat %.1f, %.1f before"):format(USERS, LOGINS, throttled, percentile(reads_during, 0.99),
			percentile(reads, 0.99), percentile(beats_during, 0.99), percentile(beats, 0.99)))
		assert.equal(LOGINS, wrong + throttled)
		assert.is_true(throttled > 0 and wrong > 0)
		-- Behind a bcrypt each of them would wait for at least one.
		assert.is_true(percentile(reads_during, 0.5) < one_login, "a bcrypt stood in the way of reads")
		assert.equal(term, leader:status().term)
	end)
end)
