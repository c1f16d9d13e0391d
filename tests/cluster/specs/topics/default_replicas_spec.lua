-- The replicas and the minimum of a topic that names none, and the notices about topics that are weaker.

local Fleet = require "cluster.fleet"

local FEATURES = { "lease", "min_in_sync", "fencing", "log_ends" }
local THREE = { timeouts = false, paused = { "rebalance" }, brokers = 3, broker = { features = FEATURES } }

-- Returns the topic's replicas, its minimum, and the minimum that it waits for.
local function durability(topic)
	return { topic.replicas or 1, topic.min_in_sync or 1, topic.min_in_sync_wanted }
end

local function create(fleet, body)
	return durability(fleet.node:post("/v1/topics", body, 201).json)
end

local function alter(fleet, name, body)
	return durability(fleet.node:patch("/v1/topics/" .. name, body, 200).json)
end

local function read(fleet, name)
	return durability(fleet.node:get("/v1/topics/" .. name, 200).json)
end

local function notice(fleet, code)
	for _, reason in ipairs(fleet.node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then
			assert.equal("notice", reason.severity)
			return reason.message
		end
	end
end

describe("a new topic", function()
	Fleet.case("gets a replica for each broker that can replicate, up to three", { timeouts = false }, function(fleet)
		for _, id in ipairs { "p1", "p2", "p3" } do fleet:add_broker(id) end
		assert.same({ 1, 1 }, create(fleet, { name = "plain" }))
		for i, want in ipairs { { 1, 1 }, { 2, 1 }, { 3, 2 }, { 3, 2 } } do
			fleet:add_broker("b" .. i, { features = FEATURES })
			assert.same(want, create(fleet, { name = "t" .. i }))
		end
		assert.same({ 1, 1 }, create(fleet, { name = "child", parent = "t4" }))
		assert.same({ 1, 1 }, create(fleet, { name = "jobs", stateless = true }))
		assert.same({ 1, 1 }, create(fleet, { name = "one", replicas = 1 }))
		assert.same({ 4, 2 }, create(fleet, { name = "four", replicas = 4 }))
		assert.same({ 3, 1 }, create(fleet, { name = "low", min_in_sync = 1 }))
		assert.same({ 3, 3 }, create(fleet, { name = "high", min_in_sync = 3 }))
		fleet.sh:ok("veena topics create small --partitions 1", "each partition has 3 replicas, and a write needs 2 in sync")
	end)

	Fleet.case("counts the brokers of its pool, also those that are down", THREE, function(fleet)
		fleet.brokers.b3:stop()
		for _, id in ipairs { "g1", "g2" } do fleet:add_broker(id, { features = FEATURES, tags = { tier = "gold" } }) end
		fleet.sh:ok("veena --yes settings set pool_tag=tier")
		assert.same({ 3, 2 }, create(fleet, { name = "t" }))
		assert.same({ 2, 1 }, create(fleet, { name = "gold", labels = { tier = "gold" } }))
		fleet.sh:ok("veena topics create small --partitions 2 --labels tier=gold")
		assert.same({ 2, 1 }, read(fleet, "small"))
	end)

	Fleet.case("keeps the values of a dump's line, and gets the defaults for a shorter one", THREE, function(fleet)
		create(fleet, { name = "one", replicas = 1 })
		create(fleet, { name = "low", replicas = 3, min_in_sync = 1 })
		fleet.sh:ok("veena dump >all.jsonl && veena --yes topics delete one && veena --yes topics delete low")
		create(fleet, { name = "low", replicas = 2 })
		fleet.sh:ok("sed 's/\"low\"/\"new\"/' all.jsonl | grep new >new.jsonl && veena load new.jsonl")
		fleet.sh:ok("veena load all.jsonl && veena load --exit-code all.jsonl")
		fleet.sh:write("short.jsonl", '{"kind":"topic","name":"short"}\n{"kind":"topic","name":"high","min_in_sync":3}\n')
		fleet.sh:ok("veena load short.jsonl && veena load --exit-code short.jsonl")
		for name, want in pairs { one = { 1, 1 }, low = { 3, 1 }, new = { 3, 1 }, short = { 3, 2 }, high = { 3, 3 } } do
			assert.same(want, read(fleet, name), name)
		end
	end)
end)

describe("a topic that is raised to three replicas", function()
	Fleet.case("gets a minimum of two, which never stops writes or lowers another", THREE, function(fleet)
		for name, body in pairs { one = { replicas = 1 }, two = { replicas = 2 }, short = { replicas = 2 },
			named = { replicas = 2 }, high = { replicas = 3, min_in_sync = 3 }, low = { replicas = 3, min_in_sync = 1 } } do
			body.name = name
			create(fleet, body)
		end
		assert.same({ 3, 1, 2 }, alter(fleet, "one", { replicas = 3 }))
		assert.same({ 3, 2 }, alter(fleet, "two", { replicas = 3 }))
		assert.same({ 3, 1 }, alter(fleet, "named", { replicas = 3, min_in_sync = 1 }))
		assert.same({ 4, 3 }, alter(fleet, "high", { replicas = 4 }))
		assert.matches("writes stop whenever one of the 2", fleet.node:patch("/v1/topics/two", { replicas = 2 }, 200).body)
		assert.same({ 3, 1 }, alter(fleet, "low", { replicas = 3, labels = { a = "b" } }))

		fleet.brokers.b3:stop()
		fleet:wait("a partition with one replica in sync", function()
			return fleet.node:get("/v1/assignments?prefix=short&health=under_replicated", 200).json.assignments[1]
		end)
		assert.same({ 3, 1, 2 }, alter(fleet, "short", { replicas = 3 }))
	end)
end)

describe("health", function()
	Fleet.case("names the topics that one disk can cost records, with the command that fixes each", {
		timeouts = false, paused = { "rebalance" }, brokers = 1, broker = { features = FEATURES },
		topics = { { name = "old" } },
	}, function(fleet)
		create(fleet, { name = "child", parent = "old" })
		create(fleet, { name = "jobs", stateless = true })
		assert.is_nil(notice(fleet, "single_replica"))
		for _, id in ipairs { "b2", "b3" } do fleet:add_broker(id, { features = FEATURES }) end
		create(fleet, { name = "low", min_in_sync = 1 })
		for code, start in pairs { single_replica = "^old has one", min_in_sync_low = "^low has a" } do
			local message = notice(fleet, code)
			assert.matches(start, message)
			fleet.sh:ok(message:match("`(.-)`"))
			assert.is_nil(notice(fleet, code))
		end
	end)

	Fleet.case("advises no replicas for a topic on a server without a broker", {
		timeouts = false, servers = { nodes = 1, alone = true, flags = { "--own-partitions", "on" } },
		topics = { { name = "bare" } },
	}, function(fleet)
		for _, id in ipairs { "b1", "b2" } do fleet:add_broker(id, { features = FEATURES }) end
		assert.is_nil(notice(fleet, "single_replica"))
	end)
end)
