-- Builds a large, degraded cluster.

local brokers = require "bench.brokers"
local list_samples = require "bench.cost.samples"
local new_worker = require "bench.cost.worker"
local tasks = require "bench.tasks"

local PER_TOPIC, REPLICAS = 100, 3
local BROKERS, WIDTH = 99, 4096
local HEARTBEAT_S = 3

-- One worker's shards run, another's have failed, and the third one's are still starting. Returns the third one.
local function add_shards(server, count)
	local workers = {}
	for _, state in ipairs { "running", "failed", "starting" } do workers[state] = new_worker(server, "jobs") end
	server:call("POST", "/v1/topics", { name = "jobs", partitions = count, stateless = true })
	for state, worker in pairs(workers) do
		tasks.spawn(function()
			while true do
				tasks.sleep(HEARTBEAT_S)
				worker:heartbeat(state)
			end
		end)
	end
	tasks.await("the failed shards", function()
		local shard = workers.failed.shards[1]
		return shard and shard.state == "failed"
	end)
	return workers.starting
end

-- The simulated brokers serve only replicated topics, so this one gets a broker of its own, which then stops.
local function add_offline_topic(server)
	local session = server:call("POST", "/v1/cluster/members", { id = "b0100", addr = "127.0.0.1:1" }).session
	server:call("POST", "/v1/topics", { name = "single", partitions = WIDTH, schema = { type = "object" } })
	server:call("POST", "/v1/cluster/members/b0100/leave", { mode = "restart" },
		"X-Veena-Session: b0100:" .. session .. "\r\n")
end

-- A rack is down, and so is one broker of each other rack. Another broker drains, and its moves make no progress.
local function degrade(server, fleet, ids)
	server:call("POST", "/v1/cluster/members/b0006/decommission")
	for _, id in ipairs { 1, 3, table.unpack(ids.racks[2]) } do fleet:call("leave", id) end
	brokers.settle(fleet, 120)
end

---@param server CostServer
---@param partitions integer
---@return table<string, (string|integer)[]> samples
---@return CostWorker worker the one that the samples name
return function(server, partitions)
	add_offline_topic(server)
	local ids = brokers.list(BROKERS)
	local fleet = brokers.start(server.cluster, ids.all, "-load", "-copy-time", "1h")
	fleet:call("create", 1, WIDTH, REPLICAS)
	fleet:call("create", partitions // PER_TOPIC, PER_TOPIC, REPLICAS)
	server:call("POST", "/v1/remotes", -- veena only stores a remote, and never connects to it.
		{ name = "far", url = "https://far.example", username = "reader", password = "password-of-the-far-cluster" })
	degrade(server, fleet, ids)
	local worker = add_shards(server, WIDTH)
	local samples = list_samples { width = WIDTH, page = 1000, worker = worker.id,
		decision = server:call("GET", "/v1/decisions?kind=placement&topic=jobs").decisions[1].id,
		cluster = server.node:get("/v1/status", 200).headers["x-veena-cluster"] }
	return samples, worker
end
