-- Redis agents (contrib/redis) of a test's cluster, a stock client that writes to them, and the count of lost writes.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local socket = require "socket"
local resp = dofile "contrib/redis/resp.lua"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"

local redis = { PASSWORD = "secret-password" }

-- Sends the commands on one new connection, and returns their replies.
function redis.raw(port, ...)
	local tcp = assert(socket.connect("127.0.0.1", port))
	local _ <close> = setmetatable({}, { __close = function() tcp:close() end })
	local replies = {}
	for i, words in ipairs { ... } do
		tcp:settimeout(10)
		assert(tcp:send(type(words) == "string" and words or resp.command(words)))
		local bytes = ""
		repeat
			tcp:settimeout(10)
			bytes = bytes .. assert(tcp:receive(1))
			tcp:settimeout(0)
			local all, _, partial = tcp:receive(1 << 20)
			bytes = bytes .. (all or partial)
			replies[i] = resp.decode(bytes, 1)
		until replies[i] ~= nil
	end
	return table.unpack(replies)
end

function redis.call(port, ...)
	return select(2, redis.raw(port, { "AUTH", redis.PASSWORD }, ...))
end

function redis.pid(port)
	return tonumber(redis.call(port, { "INFO", "server" }):match("process_id:(%d+)"))
end

function redis.start(c, id, ...)
	local agent = c.agents[id]
	local argv = datanodes.command(agent.via or c, VEENA, "agent", "agent", "contrib/redis/redis.lua", "--id", id,
		"--dir", c.dir .. "/" .. id, "--addr", "127.0.0.1:" .. agent.port, "--tag", "rack=" .. agent.rack,
		"--ports", "2000-7899", "--keep-s", "2", "--redis-password-file", c.dir .. "/admin-password", ...)
	argv.out = c.dir .. "/" .. id .. ".agent.log"
	agent.pid = c:spawn(argv)
end

function redis.stop(c, id, signal)
	proc.kill(c.agents[id].pid, signal)
	return (proc.wait(c.agents[id].pid, 30000))
end

-- Starts r1, r2... in three racks. `prepare` may change each agent first.
function redis.begin(c, count, prepare)
	datanodes.post(c, "/v1/users", { username = "agent", password = redis.PASSWORD,
		grants = { { action = "member", patterns = { "r*" } } } }, 201)
	datanodes.rotate_token(c, "agent")
	c.agents, c.sentinels = {}, proc.free_ports(count)
	for i, port in ipairs(c.sentinels) do
		c.agents["r" .. i] = { port = port, rack = i % 3 }
		if prepare then prepare(c.agents["r" .. i]) end
		redis.start(c, "r" .. i)
	end
	harness.eventually(30000, "the agents register", function()
		return #datanodes.get(c, "/v1/cluster/members").members == #c.nodes + count
	end)
end

function redis.wait_in_sync(c, ms)
	return harness.eventually(ms or 30000, "three replicas are in sync", function()
		local list = datanodes.get(c, "/v1/topics/kv/assignments?consistency=strong").assignments
		for _, a in ipairs(list) do
			assert(#a.replicas == 3 and a.owner_id ~= "")
			for _, replica in ipairs(a.replicas) do assert(replica.in_sync, replica.id) end
		end
		return list
	end)
end

-- The port of a primary that accepts writes.
function redis.primary(c, name)
	local turn = 0
	return harness.eventually(30000, name .. " has a primary", function()
		turn = turn % #c.sentinels + 1
		local port = tonumber(redis.call(c.sentinels[turn], { "SENTINEL", "get-master-addr-by-name", name })[2])
		return redis.call(port, { "SET", "probe", 1 }) == "OK" and port
	end)
end

function redis.start_traffic(c, shards, pause_s)
	local argv = { "contrib/redis/traffic.py", "kv", tostring(shards), tostring(pause_s), out = c.dir .. "/acknowledged",
		env = { "REDISCLI_AUTH=" .. redis.PASSWORD } }
	for _, port in ipairs(c.sentinels) do argv[#argv + 1] = tostring(port) end
	c.writes, c.writes_read = {}, 0
	c:spawn(argv)
end

-- The acknowledged writes of a shard so far.
function redis.writes(c, name)
	local file <close> = assert(io.open(c.dir .. "/acknowledged"))
	file:seek("set", c.writes_read)
	for line in file:read("a"):gmatch("[^\n]*\n") do
		local shard, value, port, from, to = line:match("^(%S+) (%d+) (%d+) (%d+) (%d+)\n")
		c.writes[assert(shard, line)], c.writes_read = c.writes[shard] or {}, c.writes_read + #line
		table.insert(c.writes[shard], { value = value, port = tonumber(port), from = tonumber(from), to = tonumber(to) })
	end
	return c.writes[name] or {}
end

-- Waits for the first acknowledged write that started after `ms`.
function redis.write_after(c, name, ms)
	return harness.eventually(60000, name .. " acknowledges a write", function()
		local writes = redis.writes(c, name)
		local i = #writes
		while i > 0 and writes[i].from > ms do i = i - 1 end
		return writes[i + 1]
	end)
end

-- Returns how many acknowledged writes the primary lacks, and their total.
function redis.count_lost(c, name)
	local writes, stored, lost = redis.writes(c, name), {}, 0
	for _, value in ipairs(harness.eventually(30000, "the values", function()
		local values = redis.call(redis.primary(c, name), { "SMEMBERS", "values" })
		return not values.err and values
	end)) do stored[value] = true end
	for _, write in ipairs(writes) do lost = lost + (stored[write.value] and 0 or 1) end
	return lost, #writes
end

return redis
