-- How long a rule of the layout takes to move one small topic, among few partitions and among many.

local brokers = require "bench.brokers"
local harness = require "cluster.harness"
local new_results = require "bench.results"
local tasks = require "bench.tasks"

local FEW, MANY = 2000, tonumber(os.getenv("PARTITIONS") or "") or 100000
local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 3
local COPY_S = tonumber(os.getenv("COPY_S") or "") or 2
local BROKERS, WITH_SSD = 12, 6
local PER_TOPIC, SMALL_TOPIC, REPLICAS = 100, 24, 3
local POLL_S = 0.05

-- The goal has no `applies`, so the engine cannot tell which topics it concerns without running it.
local LAYOUT = [[--!veena 2
return require("shipped.layout").with{
  name = "ssd",
  forbids = function(plan, partition, member) return partition.labels.disk == "ssd" and member.tags.disk ~= "ssd" end,
}]]

local function await(what, test)
	tasks.await(what, function() return test() or tasks.sleep(POLL_S) end)
end

local function count_forbidden(node, topic)
	local count = 0
	for _, a in ipairs(node:get(topic .. "/assignments", 200).json.assignments) do
		for _, replica in ipairs(a.replicas) do
			if tonumber(replica.id:sub(2)) > WITH_SSD then count = count + 1 end
		end
	end
	return count
end

local function is_balanced(node, since_index)
	local last = node:get("/v1/decisions?kind=rebalance&limit=1", 200).json.decisions[1]
	return last and last.index >= since_index and last.reason:find("^balanced")
end

local function run(c, partitions, record)
	c:start()
	local node = c:leader()
	local fleet = brokers.start(c, brokers.list(BROKERS).all, "-copy-time", COPY_S .. "s")
	for number = 1, WITH_SSD do
		node:patch(("/v1/cluster/members/b%04d"):format(number), { labels = { disk = "ssd" } }, 200)
	end
	fleet:call("create", partitions // PER_TOPIC, PER_TOPIC, REPLICAS)
	fleet:call("create", 1, SMALL_TOPIC, REPLICAS)
	local topic = ("/v1/topics/topic-%06d"):format(partitions // PER_TOPIC + 1)

	local began = tasks.now()
	local pushed = node:put("/v1/policies/layout", { source = LAYOUT }, 200)
	await("a balanced fleet", function() return is_balanced(node, tonumber(pushed.headers["x-veena-index"])) end)
	record("push until balanced, s", tasks.now() - began)

	local forbidden = count_forbidden(node, topic)
	record("replicas to move", forbidden)
	began = tasks.now()
	node:patch(topic, { labels = { disk = "ssd" } }, 200)
	await("the first move", function() return count_forbidden(node, topic) < forbidden end)
	record("label until the first has moved, s", tasks.now() - began)
	await("the last move", function() return count_forbidden(node, topic) == 0 end)
	record("label until all have moved, s", tasks.now() - began)
end

local results = new_results("Other partitions", tostring(FEW), tostring(MANY))
for _ = 1, ROUNDS do
	for _, partitions in ipairs { FEW, MANY } do
		local c = harness.new { nodes = 1, alone = true, auth = "benchmark-password", flags = { "--own-partitions", "off" } }
		local function record(...) results:record(tostring(partitions), ...) end
		local ok, err = pcall(tasks.run, function() run(c, partitions, record) end)
		c:close()
		assert(ok, err)
	end
end
results:print()
