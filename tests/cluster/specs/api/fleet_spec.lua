-- Large topics and many readers.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local streams = require "cluster.stream"

local function veena(node, words)
	local program = os.getenv("VEENA") or "build/veena"
	local pipe = assert(io.popen(("%s --url http://127.0.0.1:%d %s 2>&1"):format(program, node.http_port, words)))
	local text = pipe:read("a")
	assert(pipe:close(), text)
	return text
end

local function await_placement(node)
	harness.eventually(20000, "all partitions are placed", function()
		return node:get("/metrics", 200).body:find('veena_partitions{state="unplaced"} 0\n', 1, true)
	end)
end

describe("a large fleet", function()
	harness.case("takes its partition limits from the settings", { nodes = 1, alone = true }, function(c)
		local node = Fleet.build(c, { brokers = 30 }).node
		assert.matches("108.*max_partitions", node:post("/v1/topics", { name = "a", partitions = 109 }, 400).json.error)
		node:patch("/v1/settings", { default_partitions = 200 }, 200)
		assert.equal(108, node:post("/v1/topics", { name = "a" }, 201).json.partitions)
		node:patch("/v1/settings", { max_partitions = 4097 }, 400)
		node:patch("/v1/settings", { max_partitions = 4096 }, 200)
		assert.equal(200, node:post("/v1/topics", { name = "b" }, 201).json.partitions)
		node:patch("/v1/topics/b", { partitions = 300 }, 200)
		node:post("/v1/topics", { name = ("c"):rep(200), partitions = 4096, replicas = 3 }, 201)
		await_placement(node)
		node:post("/v1/policies/placement/try", { topic = "b" }, 200)
		local listed = veena(node, "assignments")
		assert.equal(1 + 108 + 300 + 4096, select(2, listed:gsub("\n", "")))
		assert.equal(1, select(2, listed:gsub("TOPIC", "")))

		-- A dump loads even if its own limit is below its largest topic.
		node:patch("/v1/settings", { max_partitions = 50 }, 200)
		node:patch("/v1/topics/b", { partitions = 301 }, 400)
		veena(node, "dump >" .. c.dir .. "/dump")
		node:delete("/v1/topics/b")
		veena(node, "load " .. c.dir .. "/dump")
		assert.equal(300, node:get("/v1/topics/b", 200).json.partitions)
		assert.equal(50, node:get("/v1/settings", 200).json.max_partitions)
	end)

	harness.case("serves an initial watch while stalled readers hold every slot", { nodes = 1, alone = true }, function(c)
		local node, stalled = c:leader(), {}
		local schema = { type = "object", description = ("x"):rep(200000) }
		for i = 1, 40 do node:post("/v1/topics", { name = "t" .. i, schema = schema }, 201) end
		for i = 1, 66 do stalled[i] = assert(streams.open(node, "initial=true")) end
		local reader = assert(streams.open(node, "initial=true&domains=topics"))
		reader:wait(8000, "the initial state", function(event) return event.op == "synced" end)
		reader.sock:close()
		for _, stream in ipairs(stalled) do stream.sock:close() end
	end)
end)
