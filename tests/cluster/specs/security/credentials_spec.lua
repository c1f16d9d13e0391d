-- Bearer tokens, the admin password's recovery, and password and secret files as Windows saves them.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local stream = require "cluster.stream"
local eventually, run = harness.eventually, release.run

local VEENA = os.getenv("VEENA") or "build/veena"
local PASSWORD, SECRET, BOM = "correct horse", ("0123456789"):rep(4), "\u{FEFF}"

local function write(path, text) assert(assert(io.open(path, "wb")):write(text)):close() end

local function bearer(token) return { Authorization = "Bearer " .. token.token } end

local function wait_forbidden(watch)
	watch:wait(10000, "the watch ends", function(event) return event.op == "error" and event.code == "forbidden" end)
	watch.sock:close()
end

describe("tokens", function()
	harness.case("carry a user's grants until they are revoked or expire", { auth = PASSWORD }, function(c)
		local node = c:follower()
		local ann = { username = "ann", password = "pw",
			grants = { { action = "observe" }, { action = "create", patterns = { "a*" } } } }
		local function create(name, ttl_s) return node:post("/v1/tokens", { username = name, ttl_s = ttl_s }, 201).json end
		node:post("/v1/users", ann, 201)
		local first, second, root = create("ann"), create("ann", 3600), create("admin")
		assert.equal("ann", node:post("/v1/topics", { name = "a1" }, 201, bearer(first)).json.owner)
		node:post("/v1/topics", { name = "b1" }, 403, bearer(first))
		node:post("/v1/tokens", { username = "ann" }, 403, bearer(first))
		node:get("/v1/topics", 401, bearer { token = first.token:sub(1, 23) .. second.token:sub(24) })
		node:post("/v1/tokens", { username = "nobody" }, 404)
		node:post("/v1/tokens", { username = "ann", ttl_s = 0 }, 400)
		node:post("/v1/tokens", { username = "ann" }, 400, { ["Idempotency-Key"] = "k" })

		local page = node:get("/v1/tokens?username=ann&limit=1", 200).json
		local rest = node:get("/v1/tokens?username=ann&limit=1&page_token=" .. page.next_page_token, 200).json
		assert.same({ [first.id] = 1, [second.id] = 1 }, { [page.tokens[1].id] = 1, [rest.tokens[1].id] = 1 })
		assert.equal("", rest.next_page_token)
		assert.is_nil(page.tokens[1].hash)

		-- A kept-alive connection caches its login, and watches stay open.
		local function assert_ends(token, action)
			local conn = assert(harness.http.connect(node.http_port))
			assert.equal(200, conn:request("GET", "/v1/topics", nil, bearer(token)).status)
			local all = assert(stream.open(node, "", nil, bearer(token)))
			local routes = assert(stream.open(node, "", "/v1/topics/a1/routes/watch", bearer(token)))
			action()
			wait_forbidden(all)
			wait_forbidden(routes)
			assert.equal(401, conn:request("GET", "/v1/topics", nil, bearer(token)).status)
			conn:close()
		end
		local other = assert(stream.open(node, "domains=topics", nil, bearer(second)))
		assert_ends(first, function() node:delete("/v1/tokens/" .. first.id, 204) end)
		node:delete("/v1/tokens/" .. first.id, 404)
		node:put("/v1/users/ann/password", { new_password = "new" }, 204)
		node:post("/v1/topics", { name = "a2" }, 201, bearer(second))
		other:wait(5000, "the other token's watch continues", function(event) return event.key == "a2" end)
		other.sock:close()
		local brief = create("ann", 3)
		assert_ends(brief, function() end)

		node:put("/v1/users/ann/grants", { grants = { { action = "admin" } } }, 200)
		node:post("/v1/tokens", { username = "admin" }, 403, bearer(second))
		node:delete("/v1/tokens/" .. root.id, 403, bearer(second))
		run("VEENA_TOKEN=%s %s --url 127.0.0.1:%d backup %s/backup", second.token, VEENA, node.http_port, c.dir)
		assert_ends(second, function() node:delete("/v1/users/ann", 204) end)
		node:post("/v1/users", ann, 201)
		node:get("/v1/topics", 401, bearer(second))
		c:settle()
		for _, n in ipairs(c.nodes) do n:kill() end
		run("grep -rq %s %s && ! grep -r %s %s", second.id, c.dir, second.token:sub(24), c.dir)

		node:wipe()
		run("%s restore %s/backup --data %s", VEENA, c.dir, node.data)
		c.peers = nil
		node:start({ "--bootstrap" }):wait_ready()
		node:get("/v1/topics/a1", 200, bearer(second))
		node:get("/v1/topics/a1", 401, bearer(first))
		assert.matches("expired", node:get("/v1/topics/a1", 401, bearer(brief)).json.error)
	end)

	local options = { nodes = 1, auth = PASSWORD, flags = { "--own-partitions", "off" } }
	harness.case("rotate under a running data node", options, function(c)
		local node = c:leader()
		node:post("/v1/users", { username = "b", password = "pw",
			grants = { { action = "member", patterns = { "b*" } } } }, 201)
		c.datanode_user = "b"
		datanodes.rotate_token(c, "b")
		Fleet.build(c, { datanodes = 1 })
		for _, name in ipairs { "before", "after" } do
			if name == "after" then datanodes.rotate_token(c, "b") end
			node:post("/v1/topics", { name = name }, 201)
			eventually(10000, "b1 opens " .. name, function() return run("ls %s/disks/b1/live/%s-*", c.dir, name) end)
		end
		assert.equal(1, select(2, harness.read(c.dir .. "/b1.datanode.log"):gsub("registered", "")))
	end)
end)

describe("the admin password", function()
	harness.case("is generated into a file, and can be reset through one node", { nodes = 2, start = false }, function(c)
		c.auth_flags = { "--auth", "on", "--log-level", "error" }
		for i, text in ipairs { SECRET, BOM .. SECRET .. " \r\n\r\n" } do
			write(c.dir .. "/secret" .. i, text)
			c.nodes[i].flags = { "--cluster-secret-file", c.dir .. "/secret" .. i }
		end
		c:start()
		local first = assert(io.open(c.nodes[1].data .. "/admin-password") or io.open(c.nodes[2].data .. "/admin-password"))
		c.credentials = "admin:" .. first:read("l")
		first:close()
		local other, node = c:leader(), c:follower()
		write(c.dir .. "/recovery", "temporary\n")
		write(c.dir .. "/new", BOM .. "new\r\n")
		node:stop()
		node:start({ "--admin-recovery-file", c.dir .. "/recovery" }):wait_ready()
		other:get("/v1/users", 401, harness.as("admin:temporary"))
		run("%s --url 127.0.0.1:%d --user admin --password-file %s/recovery users passwd admin --user-password-file %s/new",
			VEENA, node.http_port, c.dir, c.dir)
		node:get("/v1/users", 401, harness.as("admin:temporary"))
		node:get("/v1/users", 200, harness.as("admin:new"))
		node:get("/v1/users", 200, harness.as("admin:" .. BOM .. "new\r"))
	end)
end)
