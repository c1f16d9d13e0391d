-- Stock Redis clients across failovers, each with its recipe from docs/reference/redis.md. `make redis-clients`
-- installs them into the folder CLIENTS.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local proc, eventually, call = harness.proc, harness.eventually, redis.call

local DIR = assert(os.getenv("CLIENTS"), "run `make redis-clients`")
local APP_PASSWORD = "app-password" -- The clients log in as the user app, which has key rules.
local JAVA = { "java", "-XX:TieredStopAtLevel=1", "-cp", DIR .. "/jars/*", DIR .. "/Writer.java" }

local CLIENTS = {
	ioredis = { { "node", DIR .. "/ioredis.mjs" } }, ["node-redis"] = { { "node", DIR .. "/node-redis.mjs" } },
	["go-redis"] = { { DIR .. "/go-redis" } }, jedis = { JAVA, "jedis" }, lettuce = { JAVA, "lettuce" },
}

local function confirmed(c, name)
	local values = {}
	for line in harness.read(c.dir .. "/" .. name):gmatch("([^\n]*)\n") do
		values[#values + 1] = line:find(name .. "-", 1, true) == 1 and line or nil
	end
	return values
end

local function wait_for_writes(c)
	for name in pairs(CLIENTS) do
		local before = #confirmed(c, name)
		eventually(30000, name .. " writes", function()
			return #confirmed(c, name) > before + 5, harness.read(c.dir .. "/" .. name):sub(-1000)
		end)
	end
end

local faults = {}

-- Every client is inside WAIT, for a write that only the primary has.
function faults.crash_during_wait(c, a)
	local pid = redis.pid(redis.port_of(c, a.owner_id))
	for i = 2, 3 do
		call(redis.port_of(c, a.replicas[i].id), { "CONFIG", "SET", "masterauth", "x" },
			{ "CLIENT", "KILL", "TYPE", "master" })
	end
	proc.sleep_ms(300)
	proc.kill(pid, proc.SIGKILL)
end

function faults.lose_host(c, a)
	redis.stop(c, a.owner_id, proc.SIGKILL)
	wait_for_writes(c)
	redis.start(c, a.owner_id)
end

function faults.planned_stop(c, a)
	redis.stop(c, a.owner_id, proc.SIGTERM)
	redis.start(c, a.owner_id)
end

function faults.transfer(c, a)
	datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
		{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = a.replicas[2].id }, 200)
end

describe("stock Redis clients", function()
	redis.case("follow failovers, and lose no write that they confirm", function(c)
		c.nodes[1]:patch("/v1/settings", { failover_after_s = 10 }, 200)
		local users = redis.write_file(c, "users", ("app %s ~values +@all\n"):format(APP_PASSWORD))
		redis.begin(c, 3, function(agent) agent.flags = { "--redis-users", users } end)
		datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		redis.primary(c, "kv-0")
		for name, client in pairs(CLIENTS) do
			local argv = { out = c.dir .. "/" .. name, env = { "REDISCLI_AUTH=" .. APP_PASSWORD }, table.unpack(client[1]) }
			argv[#argv + 1] = client[2]
			for _, port in ipairs(c.sentinels) do argv[#argv + 1] = tostring(port) end
			c:spawn(argv)
			eventually(5000, name .. " starts", function() return confirmed(c, name) end)
		end
		wait_for_writes(c)
		for _, fault in ipairs { "transfer", "crash_during_wait", "lose_host", "planned_stop" } do
			local a = redis.wait_in_sync(c)[1]
			faults[fault](c, a)
			eventually(30000, "a new primary", function() return redis.row(c).owner_id ~= a.owner_id end)
			wait_for_writes(c)
		end
		local port = redis.primary(c, "kv-0")
		for name in pairs(CLIENTS) do
			for _, value in ipairs(confirmed(c, name)) do
				assert.equal(1, call(port, { "SISMEMBER", "values", value }), value)
			end
		end
	end)
end)
