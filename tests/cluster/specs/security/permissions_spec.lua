-- Replays, watches, dry runs and cached lists obey the same permissions as a GET.
local harness = require "cluster.harness"
local stream = require "cluster.stream"

local SECURE = { nodes = 1, alone = true, auth = "secret-password" }
local ANN = harness.as("ann:pw")

local function create_ann(node, grants)
	node:post("/v1/users", { username = "ann", password = "pw", grants = grants }, 201)
end

describe("permissions", function()
	harness.case("apply to an idempotent replay", SECURE, function(c)
		local node = c.nodes[1]
		local requests = {
			{ node.post, "/v1/cluster/members", { id = "b1", addr = "127.0.0.1:1" }, 201 },
			{ node.post, "/v1/topics", { name = "t" }, 201 },
			{ node.patch, "/v1/topics/t", { retention_ms = 0 }, 200 },
			{ node.put, "/v1/topics/t/schema/1", "true", 200 },
		}
		local function send(first, status, replayed)
			for i = first, #requests do
				local method, path, body, success = table.unpack(requests[i])
				local r = method(node, path, body, status or success,
					{ Authorization = ANN.Authorization, ["Idempotency-Key"] = "key" .. i })
				assert.equal(replayed, r.headers["idempotency-replayed"])
			end
		end
		local other_member = { { action = "member", patterns = { "b2" } } }
		create_ann(node, { { action = "create", patterns = { "t" } }, { action = "member", patterns = { "b1" } } })
		send(1)
		send(1, nil, "true")
		node:put("/v1/users/ann/grants", '{"grants":[]}', 200)
		send(2, nil, "true") -- She still owns the topic.
		node:delete("/v1/users/ann", 204)
		create_ann(node)
		send(1, 403)
		node:put("/v1/users/ann/grants", { grants = other_member }, 200)
		requests = { requests[1] }
		send(1, 403)
	end)

	harness.case("agree between reads, watches and dry runs", SECURE, function(c)
		local node = c.nodes[1]
		create_ann(node)
		c:make_ca("ca")
		node:post("/v1/remotes", { name = "eu", url = "https://eu.example.com", username = "u",
			password = ("p"):rep(24), ca_pem = harness.read(c.dir .. "/ca.pem") }, 201)
		node:post("/v1/topics", { name = "t", schema = { type = "object" } }, 201)
		node:post("/v1/topics/t/children", { child = "stub", remote = "eu" }, 201)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		node:patch("/v1/settings", { max_moves = 3 }, 200)
		node:put("/v1/policies/admission", { source = "return { admit = function() return true end }" }, 200)

		for _, path in ipairs { "/v1/topics/t", "/v1/remotes/eu", "/v1/cluster/servers/n1", "/v1/users/admin" } do
			node:delete(path .. "?dry_run=true", 403, ANN)
		end
		assert.same({ dry_run = true, would = true, intents = {}, reasons = {} },
			node:post("/v1/cluster/moves/abort?dry_run=true", "{}", 200).json)
		node:post("/v1/replicas/fetch", { reports = { { topic = "gone", topic_id = ("0"):rep(16), partition = 0,
			leader_epoch = 1, replica = "b", leo = 0, leader_leo = 0, high_watermark = 0 } } }, 403, ANN)

		local empty_list = node:get("/v1/topics", 200, ANN).headers.etag
		node:put("/v1/users/ann/grants", { grants = { { action = "observe" } } }, 200)
		node:get("/v1/topics", 200, { Authorization = ANN.Authorization, ["If-None-Match"] = empty_list })

		-- Every string in an event must also occur in the response to a GET.
		local paths = { topics = "topics/%s", schemas = "topics/t/schema/1", assignments = "assignments",
			members = "cluster/members/%s", servers = "cluster/servers", remotes = "remotes/%s",
			policies = "policies/%s/history", control = "control", settings = "settings" }
		local function strings(value, set)
			if type(value) == "string" then set[value] = true end
			for key, item in pairs(type(value) == "table" and value or {}) do
				set[key] = set[key] or false
				strings(item, set)
			end
			return set
		end
		local events, seen = {}, {}
		assert(stream.open(node, "initial=true", nil, ANN)):wait(5000, "the initial state", function(event)
			events[#events + 1] = event.record and event
			return event.op == "synced"
		end)
		for _, event in ipairs(events) do
			seen[event.domain] = assert(paths[event.domain], event.domain)
			local shown = strings(node:get("/v1/" .. seen[event.domain]:format(event.key), 200, ANN).json, {})
			shown[event.key] = true
			for text, is_value in pairs(strings(event.record, {})) do
				assert(not is_value or text == "" or shown[text] ~= nil, event.domain .. " shows " .. text)
			end
		end
		assert.same(paths, seen)
	end)
end)
