-- What clients and brokers may do with less than the admin grant.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local stream = require "cluster.stream"

local OPTIONS = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }

local function user(node, name, action, pattern)
	node:post("/v1/users",
		{ username = name, password = "secret-password", grants = { { action = action, patterns = { pattern } } } }, 201)
	return harness.as(name .. ":secret-password")
end

local function register(c, id, addr)
	return Fleet.build(c):add_broker(id, { addr = addr }).session
end

describe("a topic's routes", function()
	harness.case("can be read and watched with a grant on the topic, and only with it", OPTIONS, function(c)
		local node = c.nodes[1]
		local ann = user(node, "ann", "consume", "t")
		register(c, "b1")
		node:post("/v1/topics", { name = "t" }, 201)
		node:post("/v1/topics", { name = "t2" }, 201)
		local routes = node:get("/v1/topics/t/routes", 200, ann).json
		assert.same({ partition = 2, leader = "b1", addr = "127.0.0.1:1", alive = true, epoch = 0,
			version = node:get("/v1/topics/t/partitions/2", 200).json.version }, routes.routes[3])
		for _, path in ipairs { "/routes", "/routes/watch" } do
			node:get("/v1/topics/t2" .. path, 403, ann)
			node:get("/v1/topics/none" .. path, 404)
		end

		local watch = assert(stream.open(node, "", "/v1/topics/t/routes/watch", ann))
		local function next_event()
			return watch:wait(5000, "an event", function(event) return event.op ~= "progress" and event end)
		end
		assert.same(routes, next_event().record)
		node:delete("/v1/topics/t2", 204)
		register(c, "b1", "127.0.0.1:2")
		assert.equal("127.0.0.1:2", next_event().record.routes[1].addr)
		node:delete("/v1/topics/t", 204)
		assert.equal("delete", next_event().op)
		register(c, "b2")
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201)
		assert.equal(1, next_event().record.routes[1].epoch)
		node:put("/v1/users/ann/grants", { grants = { { action = "consume", patterns = { "other" } } } }, 200)
		assert.equal("forbidden", next_event().code)
	end)

	harness.case("arrive as patches that add up to the table, if the client asks for that", OPTIONS, function(c)
		local node = c.nodes[1]
		local ann = user(node, "ann", "consume", "t")
		register(c, "b1")
		register(c, "b2")
		node:post("/v1/topics", { name = "t", partitions = 4 }, 201)
		local watch = assert(stream.open(node, "changes=true", "/v1/topics/t/routes/watch", ann))
		local known, ops, patched = nil, {}, {}
		local function catch_up()
			local response = node:get("/v1/topics/t/routes")
			harness.eventually(10000, "the stream has the table", function()
				for _, event in ipairs((watch:lines())) do
					ops[event.op] = (ops[event.op] or 0) + 1
					if event.op == "put" or event.op == "delete" then known = event.record end
					for _, route in ipairs(event.op == "patch" and event.record.routes or {}) do
						known.routes[route.partition + 1], patched[route.leader] = route, true
					end
				end
				return (pcall(assert.same, response.status == 200 and response.json or nil, known))
			end)
		end
		catch_up()
		register(c, "b1", "127.0.0.1:2")
		catch_up()
		assert.same({ 1, { b1 = true } }, { ops.put, patched })
		node:patch("/v1/topics/t", { partitions = 6 }, 200)
		catch_up()
		node:delete("/v1/topics/t", 204)
		catch_up()
		node:post("/v1/topics", { name = "t", partitions = 6 }, 201)
		catch_up()
		assert.same({ 3, 1 }, { ops.put, ops.delete })
		watch:wait(9000, "progress", function(event) return event.op == "progress" end)
		node:put("/v1/users/ann/grants", { grants = { { action = "consume", patterns = { "other" } } } }, 200)
		watch:wait(5000, "the end", function(event) return event.code == "forbidden" end)
	end)
end)

describe("a move", function()
	harness.case("can be aborted by its source, and by no other broker", OPTIONS, function(c)
		local node, path = c.nodes[1], "/v1/cluster/moves/t/0/abort"
		local source, target = user(node, "one", "member", "b1"), user(node, "two", "member", "b2")
		node:post(path, "{}", 403, source)
		source["X-Veena-Session"] = register(c, "b1")
		local topic = node:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json
		target["X-Veena-Session"] = register(c, "b2")
		node:post("/v1/topics/t/partitions/0/move", { topic_id = topic.id, target = "b2" }, 202)
		node:post(path, "{}", 403, target)
		-- An admission policy binds the operator, but cannot keep a source frozen.
		node:put("/v1/policies/admission", { source = "return { admit = function() return false end }" }, 200)
		assert.equal("refused_by_policy", node:post(path, "{}", 403).json.code)
		node:post(path, "{}", 202, source)
		-- A source whose abort arrives after the completion is no longer the owner either.
		assert.equal("no_move", node:post(path, "{}", 404, target).json.code)
	end)
end)
