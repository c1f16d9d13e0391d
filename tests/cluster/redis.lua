-- Redis agents (contrib/redis) of a test's cluster, a stock client that writes to them, and the count of lost writes.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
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

-- c.redis_tree selects the driver of another source tree, and c.redis_program the command that runs it.
-- An agent's own `tree` and `program` override them.
function redis.start(c, id, ...)
	local agent = c.agents[id]
	local argv = datanodes.command(agent.via or c, agent.program or c.redis_program or VEENA, "agent", "agent",
		(agent.tree or c.redis_tree or ".") .. "/contrib/redis/redis.lua", "--id", id,
		"--dir", c.dir .. "/" .. id, "--addr", (agent.host or "127.0.0.1") .. ":" .. agent.port,
		"--tag", "rack=" .. agent.rack, "--ports", agent.ports or "2000-7899", "--keep-s", "2",
		"--redis-password-file", c.dir .. "/" .. (agent.password_file or "admin-password"), ...)
	table.move(agent.flags or {}, 1, #(agent.flags or {}), #argv + 1, argv)
	for i, word in ipairs(agent.under or {}) do table.insert(argv, i, word) end
	argv.out = c.dir .. "/" .. id .. ".agent.log"
	agent.pid = c:spawn(argv)
end

local STATE = { "/v1/topics/kv/partitions/0", "/v1/why/topics/kv/partitions/0", "/v1/decisions?topic=kv&limit=8",
	logs = "*.agent.log" }

-- A test with one server unless `nodes` is given. A failure's message includes the state of the shard and its agents.
-- No lease runs out during a pause of the machine, unless the test needs a short `failover_s`.
function redis.case(name, fn, nodes, failover_s)
	local options = { nodes = nodes or 1, alone = not nodes, auth = redis.PASSWORD, flags = { "--own-partitions", "off" },
		state = STATE }
	harness.case(name, options, function(c)
		c:leader():patch("/v1/settings", { failover_after_s = failover_s or 20 }, 200)
		fn(c)
	end)
end

-- Replaces a file in the cluster's folder, and returns its path.
function redis.write_file(c, name, text)
	local path = c.dir .. "/" .. name
	assert(assert(io.open(path .. ".new", "wb")):write(text)):close()
	assert(os.rename(path .. ".new", path))
	return path
end

-- Runs shards.lua, which must succeed, and returns its output.
function redis.tool(c, format, ...)
	return release.run("%s run contrib/redis/shards.lua --agent 127.0.0.1:%d --redis-password-file %s/admin-password %s",
		VEENA, c.sentinels[1], c.dir, format:format(...))
end

function redis.row(c)
	return datanodes.get(c, "/v1/topics/kv/partitions/0?consistency=strong")
end

-- The directory of kv-0 on an agent.
function redis.dir(c, id)
	return ("%s/%s/shards/kv-%s-0"):format(c.dir, id, redis.row(c).topic_id)
end

function redis.port_of(c, id)
	return tonumber(harness.read(redis.dir(c, id) .. "/state.json"):match('"port":(%d+)'))
end

function redis.wait_logged(c, id, text)
	harness.eventually(20000, id .. " logs: " .. text, function()
		return harness.read(c.dir .. "/" .. id .. ".agent.log"):find(text, 1, true)
	end)
end

function redis.stop(c, id, signal)
	proc.kill(c.agents[id].pid, signal)
	return (proc.wait(c.agents[id].pid, 30000))
end

-- Starts r1, r2... in three racks. `prepare` may change each agent first.
function redis.start_agents(c, count, prepare)
	datanodes.rotate_token(c, "agent")
	c.agents, c.sentinels = {}, proc.free_ports(count)
	local ids = {}
	for i, port in ipairs(c.sentinels) do
		ids[i] = "r" .. i
		c.agents["r" .. i] = { port = port, rack = i % 3 }
		if prepare then prepare(c.agents["r" .. i]) end
		redis.start(c, "r" .. i)
	end
	Fleet.build(c):wait("registered", ids)
end

-- The same in a new cluster, which lacks the agents' user.
function redis.begin(c, count, prepare)
	datanodes.post(c, "/v1/users", { username = "agent", password = redis.PASSWORD,
		grants = { { action = "member", patterns = { "r*" } } } }, 201)
	redis.start_agents(c, count, prepare)
end

function redis.wait_in_sync(c, replicas)
	return c.fleet:wait("in sync", "kv", replicas or 3)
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

-- A new shard's followers are in sync before their servers have started. Waits until their AOFs have the first copy.
function redis.wait_copied(c)
	return harness.eventually(30000, "the first copies", function()
		local a = redis.row(c)
		for _, replica in ipairs(a.replicas) do
			assert(harness.http.decode(harness.read(redis.dir(c, replica.id) .. "/state.json")).epoch > 0, replica.id)
		end
		return a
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
