-- A Redis agent among peers that have no route or no name, among more clients than it has descriptors, or without TLS.
-- Each test runs itself again in a network namespace that has only loopback.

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

local function needs_tls(c)
	assert(os.execute("ip address add 192.0.2.1/32 dev lo"))
	local function has_warning() return c.nodes[1]:get("/v1/health").body:find("passwords cross the network in clear") end
	redis.begin(c, 1, function(agent) agent.host, agent.under = "192.0.2.1", { "env", "VEENA_ALLOW_PLAIN_LOGINS=1" } end)
	c.agents.r2 = { host = "192.0.2.1", port = harness.proc.free_ports(1)[1], rack = 2 }
	redis.start(c, "r2")
	assert.is_true(harness.proc.wait(c.agents.r2.pid, 30000) > 0)
	redis.wait_logged(c, "r2", "passwords would cross the network in clear")

	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
	harness.eventually(20000, "the shard is stored", function() return redis.port_of(c, "r1") end)
	assert.is_nil(has_warning())
	redis.stop(c, "r1", harness.proc.SIGTERM)
	c.agents.r1.under = nil
	redis.start(c, "r1")
	harness.eventually(30000, "the warning", has_warning)
end

local function isolated_case(name, fn)
	local selected = os.getenv("IN_OWN_NETWORK")
	if selected == name then
		redis.case(name, fn)
	elseif selected then
		return
	elseif not os.execute(INSIDE .. "true 2>/dev/null") then
		pending(name .. ": this user cannot make a network namespace, or iproute2 is missing")
	else
		it(name, function()
			local pipe = assert(io.popen(("IN_OWN_NETWORK='%s' "):format(name) .. INSIDE ..
				"lua5.4 /usr/bin/busted tests/cluster/specs/redis/redis_network_spec.lua 2>&1"))
			local text = pipe:read("a")
			assert(pipe:close() and text:find("1 success"), text)
		end)
	end
end

describe("a Redis agent", function()
	isolated_case("survives missing routes, failing DNS and a flood of clients", survives)
	isolated_case("needs TLS on a network address, unless it has shards or a permission", needs_tls)
end)
