-- What differs on current servers. NEW_REDIS and NEW_VALKEY name their programs; .ci/run installs both.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local proc, eventually, call, port_of = harness.proc, harness.eventually, redis.call, redis.port_of

local function begin(c, flags)
	redis.begin(c, 3, function(agent) agent.flags = flags end)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
	c.balances = 0
	redis.wait_copied(c)
	return redis.wait_in_sync(c)[1]
end

local function confirms(port, command, ms)
	local reply, counter, replicas = call(port, command, { "INCR", "__veena__" }, { "WAIT", 1, ms })
	return type(reply) ~= "table" and math.type(counter) ~= nil and replicas >= 1
end

-- Redis 8 replicates this command as one that Redis 7.0 lacks.
local function add_balance(c)
	c.balances = c.balances + 1
	eventually(15000, "a confirmed write", function()
		return confirms(redis.primary(c, "kv-0"), { "HINCRBYFLOAT", "balances", c.balances, 1.5 }, 1000)
	end)
end

local function upgrade(c, id, program)
	assert.equal(0, redis.stop(c, id, proc.SIGTERM))
	add_balance(c)
	c.agents[id].flags = { "--redis-server", program }
	redis.start(c, id)
	redis.wait_in_sync(c)
	add_balance(c)
end

local function assert_complete(c)
	for id in pairs(c.agents) do
		eventually(10000, id .. " has all writes", function()
			return call(port_of(c, id), { "HLEN", "balances" }) == c.balances
		end)
	end
end

local function transfer(c, id)
	local a = redis.row(c)
	datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
		{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = id }, 200)
end

-- Commands that servers replicate as others, or that a replica might log differently.
local COMMANDS = { "SET s 1 EX 100", "INCRBYFLOAT s 1.5", "GETEX s PERSIST", "GETDEL s", "SET e 1 PX 1", "GET e",
	"SADD set a b c d e", "SPOP set 3", "SPOP set 9", "RPUSH l a b c", "BLMOVE l m LEFT LEFT 1", "SORT l ALPHA STORE n",
	"ZADD z 1 a 2 b", "BZPOPMIN z 1", "HINCRBYFLOAT h f 1.5", "HEXPIRE h 100 FIELDS 1 f", "HPEXPIRE h 0 FIELDS 1 f",
	"XADD x * a 1", "XADD x MAXLEN ~ 9 * a 2", "XGROUP CREATE x g 0", "XREADGROUP GROUP g one COUNT 1 STREAMS x >",
	"XREADGROUP GROUP g two NOACK STREAMS x >", "XAUTOCLAIM x g three 0 0", "PFADD p a", "PFCOUNT p", "PUBLISH news 1",
	"EXPIRE n -1", "MOVE m 2", "SWAPDB 2 3", "SELECT 4", "FLUSHDB", "MULTI", "SET a 1", "PUBLISH news 2", "EXEC" }

local function test(name, program)
	redis.case(("%s: an upgrade host by host stays writable and loses nothing"):format(name), function(c)
		local a = begin(c)
		upgrade(c, a.owner_id, program)
		local second = redis.row(c).owner_id
		upgrade(c, second, program)
		local last = redis.row(c).owner_id
		assert.is_nil(c.agents[last].flags)
		upgrade(c, last, program)
		assert_complete(c)
	end)

	redis.case(("%s: confirms no retry that changed nothing, and all AOFs count alike"):format(name), function(c)
		local a = begin(c, { "--redis-server", program })
		local port, aof = redis.primary(c, "kv-0"), dofile "contrib/redis/aof.lua"
		release.run("REDISCLI_AUTH=%s redis-cli -p %d <%s", redis.PASSWORD, port,
			redis.write_file(c, "commands", "MSET start 1\n" .. table.concat(COMMANDS, "\n")))
		-- Clients of a replica must not add to its count.
		call(port, { "PFADD", "p", "b" }, { "WAIT", 2, 5000 })
		assert.equal(2, call(port_of(c, a.replicas[2].id), { "PFCOUNT", "p" }))
		eventually(10000, "equal counts", function()
			local counts = {}
			for i, replica in ipairs(a.replicas) do
				counts[i] = select(2, aof.find_last(aof.tail(redis.dir(c, replica.id), 1 << 20), "*3\r\n$4\r\nMSET", os.time))
			end
			return counts[1] > 20 and counts[1] == counts[2] and counts[1] == counts[3], table.concat(counts, " ")
		end)
		for i = 2, 3 do harness.freeze(redis.pid(port_of(c, a.replicas[i].id))) end
		for _ = 1, 2 do assert.is_false(confirms(port, { "SADD", "paid", 1 }, 100)) end
	end)
end

describe("Redis agents", function()
	for name, variable in pairs { Redis = "NEW_REDIS", Valkey = "NEW_VALKEY" } do
		local program = os.getenv(variable)
		if not program then
			pending(("the newest %s: %s is not set"):format(name, variable))
		elseif name == "Redis" or harness.scaled(false, true) then
			test(name, program)
		end
	end

	if os.getenv("NEW_REDIS") then
		redis.case("are not restored through a Redis whose format they cannot read", function(c)
			begin(c)
			redis.tool(c, "backup kv %s/backup", c.dir)
			assert.matches("newer format.*No shard was changed", select(2, pcall(redis.tool, c,
				"restore kv %s/backup --replace --redis-server %s", c.dir, os.getenv("NEW_REDIS"))))
		end)
	end

	if os.getenv("NEW_REDIS") and harness.scaled(false, true) then
		redis.case("report a replica that cannot apply a command, until its host is upgraded", function(c)
			local a = begin(c)
			local first, second, old = a.owner_id, a.replicas[2].id, a.replicas[3].id
			upgrade(c, first, os.getenv("NEW_REDIS"))
			upgrade(c, second, os.getenv("NEW_REDIS"))
			transfer(c, first)
			eventually(30000, "the report", function()
				add_balance(c)
				return harness.read(("%s/%s.agent.log"):format(c.dir, old)):find("cannot apply a command of the primary")
			end)
			eventually(30000, old .. " is out of sync", function()
				for _, replica in ipairs(redis.row(c).replicas) do assert(replica.id ~= old or not replica.in_sync) end
				return true
			end)
			redis.stop(c, old, proc.SIGTERM)
			c.agents[old].flags = c.agents[first].flags
			redis.start(c, old)
			assert_complete(c)
		end)
	end
end)
