-- Builds a cluster that has been in use. Its random choices come from math.random.

local brokers = require "bench.brokers"
local harness = require "cluster.harness"
local inputs = require "bench.preview_inputs"
local list_samples = require "bench.cost.samples"
local new_worker = require "bench.cost.worker"
local tasks = require "bench.tasks"

local REPLICAS = 3
local TOPICS = 500 -- This and the next three grow with the scale.
local SHARDS = 32
local DEPLOYED_WORKERS = 10
local USER_CHANGES = 1000
local HEARTBEATS = 1000 -- after the last change
local WIDTHS = { 3, 6, 9, 12, 20 }
local WIDE = 100
local WORKERS = 4
local BROKER_RESTARTS = 2
local TEAMS = { "pay", "web", "ads", "search" }

---@class BreadthWorld
---@field server CostServer
---@field scale integer 1 for the usual size
---@field dir string holds the inputs
---@field worker CostWorker one of those that run the topic `jobs`
---@field samples table<string, (string|integer)[]> for requests.lua
---@field names table<string, string|integer> what the cases' lines refer to

local function topic_name(number) return ("topic-%06d"):format(number) end

-- The first topic is wide, and the last tenth is for `delete_topics`. Returns the number of the last one that stays.
local function create_topics(server, fleet, scale)
	local count = 1
	fleet:call("create", 1, WIDE * scale, REPLICAS)
	for _, width in ipairs(WIDTHS) do
		local share = TOPICS * scale // #WIDTHS * math.random(95, 105) // 100
		fleet:call("create", share, width, REPLICAS)
		count = count + share
	end
	tasks.each(count // 10, 8, function()
		server:call("PATCH", "/v1/topics/" .. topic_name(math.random(count)),
			{ labels = { team = TEAMS[math.random(#TEAMS)] } })
	end)
	fleet:call("create", count // 10, WIDTHS[1], REPLICAS)
	return count
end

local function restart_brokers(fleet, count)
	for _ = 1, BROKER_RESTARTS do
		local id = math.random(count)
		fleet:call("leave", id)
		fleet:call("await-writable")
		fleet:call("join", id)
		brokers.settle(fleet, 60)
	end
end

local function delete_topics(server, kept)
	tasks.each(kept // 10, 8, function(i) server:call("DELETE", "/v1/topics/" .. topic_name(kept + i)) end)
end

-- Replaces the workers one at a time. Returns one of those that remain.
local function deploy(server, scale)
	local workers = {}
	local function settle()
		tasks.await("the shards", function()
			local running, has_news = 0, false
			for _, worker in ipairs(workers) do
				has_news = worker:heartbeat("running") or has_news
				running = running + #worker.shards
			end
			return not has_news and running == SHARDS * scale and workers[#workers].shards[1]
		end)
	end
	server:call("POST", "/v1/topics", { name = "jobs", partitions = SHARDS * scale, stateless = true })
	for _ = 1, WORKERS + DEPLOYED_WORKERS * scale do
		table.insert(workers, new_worker(server, "jobs"))
		if #workers > WORKERS then
			local old = table.remove(workers, math.random(WORKERS))
			server:call("DELETE", old.path, nil, old.session)
		end
		settle()
	end
	for _, worker in ipairs(workers) do
		tasks.spawn(function() worker:run() end)
	end
	return workers[1]
end

-- As after a quiet night, the log is long, and ends in heartbeats.
local function lengthen_log(server, scale)
	server:call("POST", "/v1/users", { username = "ann", password = "password-of-ann" })
	tasks.each(USER_CHANGES * scale, 32, function(i)
		server:call("PUT", "/v1/users/ann/grants", { grants = { { action = "produce", patterns = { "t" .. i } } } })
	end)
	local pulse = new_worker(server, "none")
	for _ = 1, HEARTBEATS do
		server:call("POST", pulse.path .. "/heartbeat", { version = 0 }, pulse.session)
	end
	server:call("DELETE", pulse.path, nil, pulse.session)
end

local function describe_schema(fields)
	local properties = {}
	for i = 1, fields do properties[i] = ('"field%d":{"type":"string"}'):format(i) end
	return ('{"type":"object","additionalProperties":false,"properties":{%s}}'):format(table.concat(properties, ","))
end

local function write_inputs(dir, scale, broker_count)
	inputs.write(dir .. "/layout.lua", inputs.layout('p.topic == "topic-000002" and m.id == "b0001"'))
	inputs.write(dir .. "/schema.json", describe_schema(100 * scale))
	inputs.write(dir .. "/schema2.json", describe_schema(100 * scale + 1))
	inputs.write(dir .. "/specs.lua", harness.read("tests/bench/breadth/specs.lua"))
	inputs.write(dir .. "/password", "a-password-of-some-length\n")
	return inputs.write_kafka(dir, broker_count, inputs.even_fleet(broker_count, 1500 * scale))
end

---@param server CostServer
---@param scale integer
---@return BreadthWorld
return function(server, scale)
	local broker_count = scale == 1 and 9 or 3 * scale
	local fleet = brokers.start(server.cluster, brokers.list(broker_count).all, "-load")
	local kept = create_topics(server, fleet, scale)
	tasks.sleep(1)
	local created_s = os.time() -- Replays start here.
	restart_brokers(fleet, broker_count)
	delete_topics(server, kept)
	server:call("POST", "/v1/topics",
		{ name = "single", partitions = 3, replicas = REPLICAS, schema = { type = "object" } })
	server:call("POST", "/v1/remotes", -- veena only stores a remote, and never connects to it.
		{ name = "far", url = "https://far.example", username = "reader", password = "password-of-the-far-cluster" })
	local worker = deploy(server, scale)
	brokers.settle(fleet, 60)
	lengthen_log(server, scale)
	local dir = server.cluster.dir
	local decision = server:call("GET", "/v1/decisions?kind=placement&topic=single").decisions[1].id
	local topic = topic_name(math.random(3, kept))
	local replicas = server:call("GET", ("/v1/topics/%s/partitions/0"):format(topic)).replicas
	local samples = list_samples { width = 3, page = 1000, worker = worker.id, decision = decision,
		cluster = server.node:get("/v1/status", 200).headers["x-veena-cluster"] }
	samples.since_ms = { 1000 * created_s }
	return {
		server = server, scale = scale, dir = dir, worker = worker, samples = samples,
		names = { SCALE = scale, TOPIC = topic, WIDE = topic_name(1), DELETED = topic_name(kept + 1), DECISION = decision,
			REPLICA = replicas[#replicas].id, BROKER = ("b%04d"):format(math.random(broker_count)),
			SEED = math.random(1 << 30), CREATED_S = created_s, KAFKA = write_inputs(dir, scale, broker_count) },
	}
end
