-- A watch with `topics_of`: a broker receives its own topics, with their configuration, and no others.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local streams = require "cluster.stream"

local ALONE = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local QUERY = "domains=assignments,topics,schemas&topics_of=b1&"

local function names_b1(event)
	local named = event.op == "put" and (event.record.owner_id == "b1" or event.record.target_id == "b1")
	for _, replica in ipairs(event.op == "put" and event.record.replicas or {}) do named = named or replica.id == "b1" end
	return named
end

-- A client as the reference describes it: it keeps a topic while an assignment of it names b1.
local function follow(c, client, query)
	client.stream = assert(streams.open(c.nodes[1], QUERY .. query, nil, c:with_credentials()))
	return client
end

local function catch_up(client, last_topic)
	client.stream:wait(5000, last_topic, function(event)
		assert.is_not.equal("schemas", event.domain)
		if event.domain == "topics" then
			client.topics[event.key], client.received[#client.received + 1] = event.record, event.key
		elseif event.domain == "assignments" then
			client.held[event.key] = names_b1(event) and event.record.topic or nil
		end
		if event.more then return false end
		local kept = {}
		for _, name in pairs(client.held) do kept[name] = client.topics[name] or false end
		client.topics, client.index = kept, event.index
		return kept[last_topic] ~= nil
	end)
	local titles = {}
	for name, topic in pairs(client.topics) do titles[name] = topic and (topic.schema or {}).title or topic and "" end
	return titles
end

describe("a watch with topics_of", function()
	harness.case("carries the member's topics as they come, change and go", ALONE, function(c)
		local node = c.nodes[1]
		local function create(name, replicas, title)
			node:post("/v1/topics", { name = name, partitions = 3, replicas = replicas,
				schema = title and { title = title, maxLength = 1 } }, 201)
		end
		local function new_client(query) return follow(c, { topics = {}, held = {}, received = {} }, query) end
		local fleet = Fleet.build(c, { timeouts = false, paused = { "rebalance" }, brokers = { "b2" } })
		for _, name in ipairs { "a", "m-x", "z" } do create(name, 1, "foreign") end
		fleet:add_broker("b1")
		create("m", 2, "one")
		create("m2", 2)
		local clients = { new_client("member=b1&initial=true"), new_client("initial=true"), new_client("initial=true") }
		for _, client in ipairs(clients) do
			assert.same({ m = "one", m2 = "" }, catch_up(client, "m2"))
			assert.same({ "m", "m2" }, client.received)
		end
		clients[3].stream.sock:close()

		node:patch("/v1/topics/m", { schema = { title = "two", maxLength = 2 }, retention_ms = 7200000 }, 200)
		node:patch("/v1/topics/a", { schema = { title = "still foreign", maxLength = 2 } }, 200)
		node:post("/v1/topics/z/partitions/0/move", { target = "b1" }, 202)
		node:post("/v1/cluster/moves/z/0/abort", "{}", 202)
		node:patch("/v1/topics/z", { schema = { title = "changed meanwhile", maxLength = 2 } }, 200)
		node:post("/v1/topics/z/partitions/1/move", { target = "b1" }, 202)
		node:delete("/v1/topics/m2", 204)
		create("last", 2)
		follow(c, clients[3], "member=b1&since=" .. clients[3].index)
		for _, client in ipairs(clients) do
			assert.same({ m = "two", z = "changed meanwhile", last = "" }, catch_up(client, "last"))
			assert.equal(7200000, client.topics.m.retention_ms)
			assert.equal(2, client.topics.m.schema_version)
			local counts = {}
			for _, name in ipairs(client.received) do counts[name] = (counts[name] or 0) + 1 end
			assert.is_nil(counts.a or counts["m-x"])
			assert.is_true(counts.last <= 2)
		end
	end)

	harness.case("is refused with a filter that hides the member's assignments", ALONE, function(c)
		for _, query in ipairs { "b1&member=b2", "b1&prefix=a", "b1&domains=topics", "no%20id" } do
			assert.equal("bad_parameter", c.nodes[1]:get("/v1/watch?topics_of=" .. query, 400).json.code)
		end
	end)
end)
