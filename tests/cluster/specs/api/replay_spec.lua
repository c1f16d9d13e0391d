-- Every operation that takes an Idempotency-Key is sent twice, and the replay must equal the first response.

local harness = require "cluster.harness"

-- The number that stands for the log index in a planned response.
local PLACEHOLDER = "9164837250918273641"
local POLICY = "return { rules = {} }"

-- The routes that take a key, as a set of "METHOD /path/{name}".
local function keyed_routes()
	local routes = {}
	for route, text in pairs(require("docs.page").operations()) do
		if text:find("parameters/idempotency_key", 1, true) then routes[route] = true end
	end
	return routes
end

local function sender(node, untested)
	local count = 0
	-- `route` names the operation, and each {...} in it is filled from `args`.
	return function(route, args, body, session)
		count = count + 1
		local method, path = route:match("(%u+) (.*)")
		local i, headers = 0, { ["Idempotency-Key"] = "key" .. count, ["X-Veena-Session"] = session }
		path = path:gsub("%b{}", function()
			i = i + 1
			return tostring(args[i])
		end)
		headers["X-Veena-Client"] = "spec"
		local function send()
			return assert(harness.http.request(node.http_port, method, path, body, node.cluster:with_credentials(headers)))
		end
		local first, again = send(), send()
		assert(first.status < 300, ("%s: %d %s"):format(route, first.status, first.body))
		local want = first.body
		if route == "POST /v1/cluster/members" then
			assert.is_true(first.json.lease_ms > 0)
			want = want:gsub('^(.*"lease_ms":)%d+', "%10")
		end
		assert.same({ route, first.status, want, "true", first.headers.etag },
			{ route, again.status, again.body, again.headers["idempotency-replayed"], again.headers.etag })
		untested[route] = nil
		return first.json
	end
end

local function topics(twice)
	twice("POST /v1/topics", {}, ('{"name":"t","labels":{"n":"%s"},"retention_ms":%s}'):format(PLACEHOLDER, PLACEHOLDER))
	twice("PATCH /v1/topics/{topic}", { "t" }, { partitions = 4 })
	twice("POST /v1/topics", {}, { name = "child", partitions = 4 })
	twice("POST /v1/topics/{topic}/children", { "t" }, { child = "child" })
	twice("DELETE /v1/topics/{topic}/children/{child}", { "t", "child" })
	twice("PUT /v1/topics/{topic}/schema/{version}", { "child", 1 }, ('{"const":%s}'):format(PLACEHOLDER))
	twice("DELETE /v1/topics/{topic}", { "child" })
end

local function restarts(twice, node)
	node:post("/v1/topics", { name = "jobs", stateless = true }, 201)
	local worker = node:post("/v1/workers", { topics = { "jobs" } }, 201).json
	local path, session = "/v1/workers/" .. worker.id, { ["X-Veena-Session"] = worker.id .. ":" .. worker.session }
	node:post(path .. "/heartbeat", { version = 0 }, 200, session)
	twice("POST /v1/topics/{topic}/restart", { "jobs" }, { partition = 1 })
	node:delete("/v1/topics/jobs", 204)
	node:delete(path, 204, session)
end

local function remotes(twice)
	twice("POST /v1/remotes", {},
		{ name = "eu", url = "https://eu.example.com", username = "u", password = ("p"):rep(24) })
	twice("PATCH /v1/remotes/{name}", { "eu" }, { limits = { max_in_flight = 2 } })
	twice("POST /v1/topics/{topic}/children", { "t" }, { child = "far", remote = "eu" })
	twice("POST /v1/topics/{topic}/children/{child}/pause", { "t", "far" }, { reason = PLACEHOLDER })
	twice("POST /v1/topics/{topic}/children/{child}/skip", { "t", "far" }, { partition = 0, offset = 1 })
	twice("POST /v1/topics/{topic}/children/{child}/resume", { "t", "far" })
	twice("POST /v1/cluster/reencrypt-remotes", {})
	twice("DELETE /v1/topics/{topic}/children/{child}", { "t", "far" })
	twice("DELETE /v1/remotes/{name}", { "eu" })
end

local function users(twice, node)
	twice("POST /v1/users", {}, { username = "ann", password = "first" })
	twice("PUT /v1/users/{username}/grants", { "ann" }, { grants = { { action = "observe" } } })
	twice("PUT /v1/users/{username}/password", { "ann" }, { new_password = "second" })
	twice("DELETE /v1/tokens/{id}", { node:post("/v1/tokens", { username = "ann" }, 201).json.id })
	twice("DELETE /v1/users/{username}", { "ann" })
end

local function policies(twice)
	twice("PUT /v1/policies/{kind}", { "liveness" }, { source = POLICY, note = PLACEHOLDER })
	twice("PUT /v1/policies", {}, { kinds = { liveness = POLICY .. "\n" } })
	twice("POST /v1/policies/{kind}/rollback", { "liveness" }, { version = 1 })
	twice("POST /v1/policies/rollback", {}, { policies = { { kind = "liveness", version = 2 } } })
	twice("DELETE /v1/policies/{kind}", { "liveness" })
	twice("PATCH /v1/policies/{kind}", { "schema" }, { params = { widening = true } })
	twice("POST /v1/control/{kind}/pause", { "drain" }, { reason = PLACEHOLDER })
	twice("POST /v1/control/{kind}/resume", { "drain" })
end

local PARTITION = "POST /v1/topics/{topic}/partitions/{partition}/"

local function moves(twice, node, sessions)
	local function start()
		local a = node:get("/v1/topics/t/partitions/0", 200).json
		local to = a.owner_id == "b1" and "b2" or "b1"
		return twice(PARTITION .. "move", { "t", 0 }, { target = to }).move_id, a.owner_id, to
	end
	start()
	twice("POST /v1/cluster/moves/{topic}/{partition}/abort", { "t", 0 })
	start()
	twice("POST /v1/cluster/moves/abort", {})
	local id, from, to = start()
	local topic_id = node:get("/v1/topics/t", 200).json.id
	twice(PARTITION .. "move/progress", { "t", 0 }, { topic_id = topic_id, move_id = id, phase = "frozen" },
		sessions[to])
	twice(PARTITION .. "move/complete", { "t", 0 },
		{ topic_id = topic_id, move_id = id, expected_owner = from, target = to }, sessions[to])
end

local function replicas(twice, node, sessions, register)
	node:post("/v1/topics", { name = "r", partitions = 1, replicas = 2 }, 201)
	local function current() return node:get("/v1/topics/r/partitions/0", 200).json end
	local a = current()
	local leader, follower = a.replicas[1].id, a.replicas[2].id
	twice("POST /v1/replicas/fetch", {}, { reports = { { topic = "r", topic_id = a.topic_id, partition = 0,
		leader_epoch = a.leader_epoch, replica = follower, leo = 0, leader_leo = 0, high_watermark = 0 } } },
		sessions[leader])
	twice("POST /v1/cluster/members/{id}/ports", { leader }, { sequence = 1,
		replicas = { { topic = "r", topic_id = a.topic_id, partition = 0, port = 6379 } } }, sessions[leader])
	local refused = { reports = { { topic = "r", topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch,
		replica = follower, leo = 0, leader_leo = 0, high_watermark = 0 } } }
	for _ = 1, 2 do
		node:post("/v1/replicas/fetch", refused, 409,
			{ ["Idempotency-Key"] = "refused", ["X-Veena-Session"] = leader .. ":0123456789abcdef" })
	end
	twice(PARTITION .. "leader", { "r", 0 }, { leader = follower, topic_id = a.topic_id, expected_epoch = a.leader_epoch })
	local spare = ("b1b2b3"):gsub(leader, ""):gsub(follower, "")
	twice(PARTITION .. "replicas", { "r", 0 }, { add = spare, topic_id = a.topic_id })
	register(follower) -- A restart revokes leases, and only apply knows which.
end

local function members(twice, node, sessions, register)
	local path = "/v1/cluster/members/{id}"
	twice("PATCH " .. path, { "b3" }, { labels = { n = PLACEHOLDER } })
	twice("POST " .. path .. "/heartbeat", { "b3" }, nil, sessions.b3)
	twice("POST " .. path .. "/faults", { "b3" }, { sequence = 1, broker = PLACEHOLDER }, sessions.b3)
	twice("POST " .. path .. "/faults", { "b3" }, { sequence = 2 }, sessions.b3)
	twice("POST " .. path .. "/accuse", { "b3" }, { followers = { "b2" } }, sessions.b3)
	twice("POST " .. path .. "/admit", { "b3" }, { accept_data_loss = true })
	twice("POST " .. path .. "/inventory", { "b3" }, '{"partitions":[],"complete":true}', sessions.b3)
	twice("POST " .. path .. "/decommission", { "b3" })
	twice("DELETE " .. path .. "/decommission", { "b3" })
	local risks = { "only_replica", "min_in_sync_at_risk" }
	node:post("/v1/cluster/members", { id = "spare", addr = "127.0.0.1:1" }, 201)
	node:patch("/v1/cluster/members/spare", { placeable = false }, 200)
	twice("POST /v1/cluster/maintenance", {}, { members = { "spare" }, reason = PLACEHOLDER, ignore = risks })
	twice("POST /v1/cluster/maintenance/stop", {}, { members = { "spare" } })

	node:post("/v1/topics", { name = "offline", partitions = 1, replicas = 3 }, 201)
	node:post("/v1/control/failover/pause", { reason = "an operator elects" }, 200)
	local a = node:get("/v1/topics/offline/partitions/0", 200).json
	for _, id in ipairs { "b1", "b2", "b3" } do
		twice("POST " .. path .. "/leave", { id }, { mode = "restart" }, sessions[id])
	end
	register("b1")
	twice(PARTITION .. "elect", { "offline", 0 }, { topic_id = a.topic_id, accept_data_loss = true })
	twice(PARTITION .. "accept-loss", { "offline", 0 }, { topic_id = a.topic_id })
	twice("POST " .. path .. "/lost", { "b2" }, { accept_data_loss = true })
end

describe("a replay under an Idempotency-Key", function()
	harness.case("equals the first response, for every operation",
		{ nodes = 3, steady = true, auth = "a long password", flags = { "--own-partitions", "off" } }, function(c)
		local node, untested, sessions = c:follower(), keyed_routes(), {}
		local twice = sender(node, untested)
		local function register(id)
			local r = twice("POST /v1/cluster/members", {}, { id = id, addr = "127.0.0.1:1", tags = { n = PLACEHOLDER } })
			sessions[id] = id .. ":" .. r.session
		end
		assert.is_true(untested["POST /v1/topics"])
		twice("PATCH /v1/settings", {}, { dead_after_s = 3600, failover_after_s = 3600 })
		node:post("/v1/control/rebalance/pause", { reason = "keep the layout" }, 200)
		for i = 1, 3 do register("b" .. i) end
		for _, part in ipairs { topics, restarts, remotes, users, policies, moves, replicas, members } do
			part(twice, node, sessions, register)
		end
		twice("POST /v1/recovery/hold", {})
		assert.same({}, untested)
		c:settle()
	end)

	harness.case("has the first ETag, also for a change without effect and from the next leader",
		{ nodes = 3, auth = "a long password" }, function(c)
		local node, first = c:follower(), {}
		local function send(i)
			local key = { ["Idempotency-Key"] = "key" .. i }
			if i == 1 then return node:post("/v1/topics", { name = "t", labels = { a = "b" } }, 201, key) end
			return node:patch("/v1/topics/t", { labels = { a = "b" } }, 200, key)
		end
		for i = 1, 2 do first[i] = assert(send(i).headers.etag) end
		node:patch("/v1/topics/t", { labels = { a = "c" } }, 200, { ["If-Match"] = send(1).headers.etag })
		c:leader():kill()
		harness.eventually(10000, "the next leader takes writes", function()
			return node:patch("/v1/settings", { max_moves = 5 }).status == 200
		end)
		for i = 1, 2 do assert.equal(first[i], send(i).headers.etag) end
		node:patch("/v1/topics/t", { labels = { a = "d" } }, 412, { ["If-Match"] = first[1] })
	end)
end)
