-- Refused registrations in health and in the recovery status.

local harness = require "cluster.harness"
local shell = require "cluster.shell"

local ALONE = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local OTHER = "0123456789abcdef"
local MEMBERS = "/v1/cluster/members"

local function reasons(node, code)
	local messages = {}
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then table.insert(messages, reason.message) end
	end
	return table.concat(messages, "\n")
end

local function broker(id) return { id = id, addr = id .. ":1", store_id = id } end

local function admin_shell(c)
	local sh = shell(c)
	sh.variables = sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	return sh
end

describe("a refused registration", function()
	harness.case("of another cluster's brokers names the command that admits them", ALONE, function(c)
		local node, sh = c.nodes[1], admin_shell(c)
		for i = 1, 11 do node:post(MEMBERS .. "?cluster=" .. OTHER, broker("b" .. i), 409) end
		node:post(MEMBERS .. "/b12/heartbeat?cluster=" .. OTHER, "{}", 409)
		local command = "veena recovery hold --predecessor " .. OTHER
		assert.equal("degraded", node:get("/v1/health", 200).json.status)
		assert.not_equal("", reasons(node, "all_brokers_refused"))
		assert.matches("^b1, b10, b11, b12, b2 and 7 more cannot register", reasons(node, "registration_refused"))
		assert.matches(command, reasons(node, "registration_refused"), 1, true)
		assert.equal(12, #node:get("/v1/recovery", 200).json.refused)
		sh:ok("veena recovery status", command)
		sh:ok("veena recovery hold && veena recovery status | grep ^next", command)

		sh:ok(command)
		for i = 1, 12 do node:post(MEMBERS .. "?cluster=" .. OTHER, broker("b" .. i), 201) end
		assert.equal("", reasons(node, "registration_refused") .. reasons(node, "all_brokers_refused"))
		assert.is_nil(node:get("/v1/recovery", 200).json.refused)
	end)

	harness.case("of a wiped server's members, whose tokens it has lost, points to the backup", ALONE, function(c)
		local node, sh = c.nodes[1], admin_shell(c)
		local stale = { Authorization = "Bearer not-a-token" }
		local running = { Authorization = stale.Authorization, ["X-Veena-Session"] = "b1:" .. OTHER }
		node:post(MEMBERS, broker("new"), 401, stale)
		assert.equal("healthy", node:get("/v1/health", 200).json.status)

		node:post(MEMBERS .. "/b1/heartbeat", "{}", 401, running)
		node:post(MEMBERS .. "?cluster=" .. OTHER, broker("b2"), 401, stale)
		node:post("/v1/workers/w1-0123456789ab/heartbeat", "{}", nil, running)
		assert.equal("degraded", node:get("/v1/health", 200).json.status)
		assert.matches("lost their data", reasons(node, "all_brokers_refused"))
		assert.matches("b1, b2, the worker w1 cannot register: [^\n]*`veena restore`", reasons(node, "registration_refused"))
		sh:ok("veena recovery status", "`veena restore`")

		-- In a cluster that is in use, a caller without a login cannot change the status.
		local token = node:post("/v1/tokens", { username = "admin" }, 201).json
		assert.equal("healthy", node:get("/v1/health", 200).json.status)
		node:post("/v1/workers", { name = "w2", topics = { "jobs" } }, 201)
		node:delete("/v1/tokens/" .. token.id, 204)
		assert.equal("", reasons(node, "all_brokers_refused"))
	end)

	harness.case("of a worker whose token was revoked is not taken for a wiped server", ALONE, function(c)
		local node = c.nodes[1]
		local running = { Authorization = "Bearer not-a-token", ["X-Veena-Session"] = "w1:" .. OTHER }
		node:post("/v1/topics", { name = "jobs", partitions = 1, stateless = true }, 201)
		node:post("/v1/workers/w1-0123456789ab/heartbeat", "{}", nil, running)
		assert.equal("", reasons(node, "all_brokers_refused"))
		assert.matches("the worker w1 cannot register", reasons(node, "registration_refused"))
		assert.not_matches("veena restore", reasons(node, "registration_refused"))
	end)

	harness.case("that is replayed under an Idempotency-Key leaves the server running", ALONE, function(c)
		local node = c.nodes[1]
		node:post(MEMBERS, broker("b1"), 201)
		node:post("/v1/topics", { name = "t" }, 201)
		local other = broker("b1")
		other.store_id = ("9"):rep(16)
		for _ = 1, 2 do
			node:post(MEMBERS, other, 409, { ["Idempotency-Key"] = "again" })
			node:post("/v1/topics", { name = "t" }, 409, { ["Idempotency-Key"] = "topic" })
		end
	end)

	harness.case("names a missing grant or a bad field, also of a worker", ALONE, function(c)
		local node, nobody = c.nodes[1], harness.as("nobody:password")
		node:post("/v1/users", { username = "nobody", password = "password" }, 201)
		node:post(MEMBERS, broker("b1"), 403, nobody)
		node:post(MEMBERS, { id = "b2", addr = "no port" }, 400)
		node:post("/v1/workers", { name = "w1", topics = { "jobs" } }, 403, nobody)
		local text = reasons(node, "registration_refused")
		assert.matches("b1 cannot register: [^\n]*add member:b1", text)
		assert.matches("b2 cannot register: [^\n]*addr", text)
		assert.matches("the worker w1 cannot register: [^\n]*veena users grant", text)
		assert.equal("healthy", node:get("/v1/health", 200).json.status)
		admin_shell(c):ok("veena recovery status", "the worker w1 cannot register")

		node:post(MEMBERS, broker("b1"), 201)
		node:post(MEMBERS, broker("b2"), 201)
		node:post("/v1/workers", { name = "w1", topics = { "jobs" } }, 201)
		assert.equal("", reasons(node, "registration_refused"))
	end)

	harness.case("for its login shows from a follower, and displaces no other", { nodes = 3, auth = "secret-password" },
		function(c)
		local leader, follower = c:leader(), c:follower()
		local stale = { Authorization = "Bearer not-a-token" }
		follower:post(MEMBERS, broker("b1"), 401, stale)
		follower:post("/v1/workers", { name = "w1", topics = { "jobs" } }, 401, stale)
		harness.eventually(10000, "health names both", function()
			return reasons(leader, "registration_refused"):find("b1, the worker w1 cannot register: .*veena tokens create")
		end)
		local sh = admin_shell(c)
		for _, url in ipairs { leader.http_port, follower.http_port } do
			sh:ok(("veena --url 127.0.0.1:%d recovery status"):format(url), follower.id .. ": b1, the worker w1 cannot register")
		end
		sh:ok("veena --json recovery status", "refused_by_followers")
		leader:post(MEMBERS, broker("b1"), 201)
		leader:post("/v1/workers", { name = "w1", topics = { "jobs" } }, 201)
		harness.eventually(10000, "the notice ends", function() return reasons(leader, "registration_refused") == "" end)

		leader:post(MEMBERS .. "?cluster=" .. OTHER, broker("b2"), 409)
		for i = 1, 80 do leader:post(MEMBERS, broker("b" .. i), nil, stale) end
		leader:post(MEMBERS, '{"id":"<b>', nil, stale)
		local codes = {}
		for _, refusal in ipairs(leader:get("/v1/recovery", 200).json.refused) do codes[refusal.member] = refusal.code end
		assert.equal("other_cluster", codes.b2)
		assert.is_nil(codes["<b>"])
	end)
end)
