-- Guards around credentials, limits on address space, and behaviour that programs written for 0.1.0 rely on.

local harness = require "cluster.harness"
local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local SECURE = { nodes = 1, alone = true, auth = "a long password" }

local function bearer(node, username)
	local r = node:post("/v1/tokens", { username = username }, 201)
	return { Authorization = "Bearer " .. r.json.token }, r
end

describe("a token", function()
	harness.case("cannot be used to guess its user's password", { nodes = 3, auth = SECURE.auth }, function(c)
		local leader, follower = c:leader(), c:follower()
		leader:post("/v1/users", { username = "ann", password = "right" }, 201)
		local token = bearer(follower, "ann")
		local function change(guess)
			return follower:put("/v1/users/ann/password", { current_password = guess, new_password = "new" }, nil, token)
		end
		local wrong = 0
		harness.eventually(5000, "the guesses are throttled", function()
			local status = change("wrong" .. wrong).status
			wrong = wrong + (status == 403 and 1 or 0)
			return status == 429
		end)
		assert.is_true(wrong == 5 or wrong == 6) -- One more is allowed every 12 s.
		assert.is_truthy(change("right").headers["retry-after"])
		assert.matches("\nveena_auth_failures_total " .. wrong .. "\n", leader:get("/metrics", 200).body)
		leader:wait_said("wrong current_password")
	end)

	harness.case("gets the challenges of RFC 6750, and is neither cached nor logged",
		{ nodes = 1, alone = true, auth = SECURE.auth, flags = { "--log-level", "debug" } }, function(c)
		local node = c.nodes[1]
		node:post("/v1/users", { username = "ann", password = "right" }, 201)
		local headers, created = bearer(node, "ann")
		assert.equal("no-store", created.headers["cache-control"])
		local function challenges(status, as) return node:get("/v1/users", status, as).headers["www-authenticate"] end
		assert.equal('Basic realm="veena", Bearer realm="veena"', challenges(401, { Authorization = false }))
		assert.equal('Bearer realm="veena", error="invalid_token", Basic realm="veena"',
			challenges(401, { Authorization = "Bearer revoked" }))
		assert.equal('Bearer realm="veena", error="insufficient_scope"', challenges(403, headers))

		local token = created.json.token
		node:get("/v1/topics?access_token=" .. token, 400)
		node:get("/v1/topics?access_token=" .. token:gsub("_", "%%5F"), 400)
		node:get("/v1/topics?next=" .. token:gsub("_", "%%255f"), 400)
		node:delete("/v1/tokens/" .. token)
		node:post("/v1/control/rebalance/pause", { reason = token }, 200)
		node:get("/v1/topics/last", 404)
		node:wait_said("/v1/topics/last")
		assert.matches(created.json.id .. "_***", node:log(), 1, true)
		assert.is_nil(node:log():find(token:sub(-64, -50), 1, true))
	end)
end)

describe("as in 0.1.0,", function()
	harness.case("the log shows a registration's fields in args", SECURE, function(c)
		local node, args = c.nodes[1], nil
		node:post("/v1/cluster/members", { id = "b1", addr = "127.0.0.1:1", tags = { rack = "r1" } }, 201)
		for _, entry in ipairs(node:get("/v1/log", 200).json.entries) do
			for _, command in ipairs(entry.commands or {}) do
				args = command.name:find("^broker register") and command.args or args
			end
		end
		assert.same({ "b1", "127.0.0.1:1", { rack = "r1" }, "b1" }, { args.id, args.addr, args.tags, args.member.id })
		assert.is_number(args.at)
		assert.is_nil(args.session)
	end)

	harness.case("the name of an existing record may start with a dash", SECURE, function(c)
		local veena = release.cli(c, VEENA)
		for _, name in ipairs { "-a", "-orders" } do
			c.nodes[1]:post("/v1/topics", { name = name }, 201)
			assert.matches(name, release.run("%s topics get %s", veena, name), 1, true)
			assert.matches(name, release.run("%s assignments %s", veena, name), 1, true)
			release.run("%s topics alter %s --partitions 4", veena, name)
			assert.matches("unknown option", release.run("! %s --yes topics delete -f %s", veena, name))
			release.run("%s --yes topics delete %s", veena, name)
			c.nodes[1]:get("/v1/topics/" .. name, 404)
		end
		for _, words in ipairs { "backup -f", "init -f", "policy init -f", "servers add -f", "contexts set -f",
			"control pause drain -f" } do
			assert.matches("unknown option -f", release.run("! %s %s", veena, words), 1, true)
		end
	end)
end)

describe("a change of a schema's annotations", function()
	harness.case("is stored by PUT, and otherwise reported as not stored", SECURE, function(c)
		local node, veena = c.nodes[1], release.cli(c, VEENA)
		local new = '{"type":"object","description":"new"}'
		node:post("/v1/topics", { name = "t", schema = { type = "object", description = "old" } }, 201)
		assert.matches("^the schema of t was not stored", release.run("echo '%s' | %s schemas put t -", new, veena))
		assert.matches("was not stored", release.run("%s topics alter t --schema '%s'", veena, new))
		node:put("/v1/topics/t/schema/2", new, 200)
		assert.equal("new", node:get("/v1/topics/t/schema/2", 200).json.schema.description)
		assert.matches("^updated", release.run("echo '{\"type\":[\"object\",\"null\"]}' | %s schemas put t -", veena))
	end)
end)

local function add_large_schemas(node, count)
	for i = 1, count do
		node:post("/v1/topics", { name = "s" .. i, schema = { title = i .. ("x"):rep(200000) } }, 201)
	end
end

describe("a compaction", function()
	-- Just above a power of two, a map of the largest size that fits would leave nothing for the rest.
	for _, mib in ipairs(harness.scaled({ 520, 4200 }, { 520, 600, 1040, 1100, 2100, 2300, 4200, 4400, 8300, 16500 })) do
		harness.case(("works in %d MiB of address space"):format(mib), { nodes = 1, alone = true, start = false },
			function(c)
			local node = c.nodes[1]
			node.under = { "prlimit", "--as=" .. (mib << 20) }
			node:start():wait_ready()
			add_large_schemas(node, harness.scaled(10, 100))
			node:post("/v1/policies/placement/try", { topic = "new", passes = 5 }, 200)
			node:post("/v1/cluster/snapshot", "{}", 200)
			node:post("/v1/cluster/compact", "{}", 200)
		end)
	end

	harness.case("ends the initial state of a slow watch instead of failing", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		add_large_schemas(node, 60)
		local watch = assert(harness.http.connect(node.http_port))
		assert(watch:send(harness.http.format("GET", "/v1/watch?initial=true")))
		assert(watch.sock:receive(100000))
		assert.equal(200, harness.http.request(node.http_port, "POST", "/v1/cluster/compact", "{}", nil, 60).status)
		assert.matches('"code":"compacted"', assert(watch.sock:receive("*a")):sub(-400), 1, true)
	end)
end)
