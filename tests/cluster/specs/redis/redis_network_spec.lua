-- A Redis agent among peers that have no route or no name, and among more clients than it has descriptors.
-- The test runs itself again in a network namespace that has only loopback.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local socket = require "socket"

local INSIDE = "unshare --map-root-user --net sh -c 'ip link set lo up && exec \"$@\"' sh "

local function survives(c)
	local node = c.nodes[1]
	local addresses = { unrouted = "10.9.0.3:26379", unnamed = "peer.invalid:26379" }
	Fleet.build(c, { timeouts = false, brokers = { "unrouted", "unnamed" },
		broker = function(_, id) return { addr = addresses[id], tags = { driver = "redis" } } end })
	redis.begin(c, 2, function(agent) agent.under = { "prlimit", "--nofile=64:128" } end)
	node:post("/v1/topics", { name = "far", partitions = 4, replicas = 4 }, 201)
	redis.wait_logged(c, "r1", "ENETUNREACH")
	redis.wait_logged(c, "r1", "cannot resolve peer.invalid")
	assert.matches("Max open files +128", harness.read(("/proc/%d/limits"):format(c.agents.r1.pid)))
	node:delete("/v1/topics/far", 204)
	for _, id in ipairs { "unrouted", "unnamed" } do
		node:patch("/v1/cluster/members/" .. id, { placeable = false }, 200)
	end

	local clients = {}
	for _, port in ipairs(c.sentinels) do
		for _ = 1, 200 do
			clients[#clients + 1] = assert(socket.connect("127.0.0.1", port))
			clients[#clients]:send("AUTH " .. redis.PASSWORD .. "\r\nSUBSCRIBE +switch-master\r\n")
		end
		harness.eventually(5000, "a refusal", function() return redis.call(port, { "PING" }).err:find("max number") end)
	end
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 2 }, 201)
	harness.eventually(20000, "a new shard replicates", function()
		local stored, count = redis.call(redis.port_of(c, redis.row(c).owner_id), { "SET", "k", 1 }, { "WAIT", 1, 100 })
		return stored == "OK" and count == 1
	end)
	for _, client in ipairs(clients) do client:close() end
	assert.is_number(redis.primary(c, "kv-0"))
end

describe("a Redis agent", function()
	local name = "survives missing routes, failing DNS and a flood of clients"
	if os.getenv("IN_OWN_NETWORK") then
		redis.case(name, survives)
	elseif not os.execute(INSIDE .. "true 2>/dev/null") then
		pending(name .. ": this user cannot make a network namespace, or iproute2 is missing")
	else
		it(name, function()
			local pipe = assert(io.popen("IN_OWN_NETWORK=1 " .. INSIDE ..
				"lua5.4 /usr/bin/busted tests/cluster/specs/redis/redis_network_spec.lua 2>&1"))
			local text = pipe:read("a")
			assert(pipe:close() and text:find("1 success"), text)
		end)
	end
end)
