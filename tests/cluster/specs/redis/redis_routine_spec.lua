-- Redis shards on a day when nothing fails: limits, settings, restarts and restores. REDIS_SERVER selects the program.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local socket = require "socket"
local resp = dofile "contrib/redis/resp.lua"
local proc, eventually, call, port_of = harness.proc, harness.eventually, redis.call, redis.port_of

local SERVER = os.getenv("REDIS_SERVER") or "redis-server"
local MOVES = "/v1/cluster/moves"
local APP, AS_APP = "app app-password ~key* +@all\n", { "AUTH", "app", "app-password" }

-- Starts the agents, by default one per replica. Their settings are included by a pattern. Returns the port of the
-- primary of kv-0.
local function begin(c, topic, settings, users, agents)
	redis.write_file(c, "a.included", settings)
	local flags = { "--redis-server", SERVER, "--redis-users", redis.write_file(c, "users", users or APP),
		"--redis-config", redis.write_file(c, "settings", ("include %s/*.included\n"):format(c.dir)) }
	redis.begin(c, agents or topic.replicas, function(agent) agent.flags = flags end)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	topic.name, topic.partitions = "kv", topic.partitions or 1
	datanodes.post(c, "/v1/topics", topic, 201)
	if topic.replicas > 1 then redis.wait_copied(c) end
	return redis.primary(c, "kv-0")
end

local function info(port) return resp.info(call(port, { "INFO" })) end

local function fill(port, keys, bytes)
	return call(port, { "EVAL", "for i = 1, ARGV[1] do redis.call('SET', 'key' .. i, ARGV[2]) end", 0, keys,
		("x"):rep(bytes) })
end

local function replica_of(c, id)
	for _, replica in ipairs(redis.row(c).replicas) do
		if replica.id == id then return replica end
	end
end

-- Restarts a follower, whose AOF rewrite then takes a tenth of a second per key. Returns its id once it replicates.
local function restart_with_slow_rewrite(c)
	local id = redis.row(c).replicas[2].id
	eventually(10000, "the keys", function() return call(port_of(c, id), { "EXISTS", "key1" }) == 1 end)
	assert.equal(0, redis.stop(c, id, proc.SIGTERM))
	redis.write_file(c, "a.included", "rdb-key-save-delay 100000\n")
	redis.start(c, id)
	eventually(30000, "the link", function() return info(port_of(c, id)).master_link_status == "up" end)
	return id
end

-- Moves the last replica of kv-0 to the agent that has none, and returns the id of that agent.
local function start_move(c)
	local row, is_used, from = redis.row(c), {}, nil
	for _, replica in ipairs(row.replicas or { { id = row.owner_id } }) do
		is_used[replica.id], from = true, replica.id
	end
	for id in pairs(c.agents) do
		if not is_used[id] then
			datanodes.post(c, "/v1/topics/kv/partitions/0/move",
				{ topic_id = row.topic_id, target = id, from = row.replicas and from }, 202)
			return id
		end
	end
end

-- The figure that must change, or veena aborts the move after move_stall_s.
local function move_position(c)
	local progress = datanodes.get(c, MOVES).moves[1].progress or {}
	return progress.copied_records or progress.copied_bytes or 0
end

describe("a Redis shard", function()
	redis.case("shows a full pool, a full memory and a weakened setting, and keeps its primary", function(c)
		local port = begin(c, { replicas = 3 }, "maxclients 20\nmaxmemory 16mb\nno-appendfsync-on-rewrite yes\n")
		local before = redis.row(c)
		redis.wait_logged(c, "r1", "warning: no-appendfsync-on-rewrite is yes")
		-- These writes would fill a backlog of the usual size, which leaves no memory for data.
		for _ = 1, 100 do
			assert.same({ "OK", 2 }, { call(port, { "SET", "key", ("x"):rep(200000) }, { "WAIT", 2, 9000 }) })
		end
		fill(port, 200, 100000)
		assert.matches("^OOM", call(port, { "SET", "key", 1 }).err)
		call(port, { "CONFIG", "SET", "appendfsync", "everysec" })
		local pool = {}
		local function crowd(count)
			for _ = 1, count do table.insert(pool, (assert(socket.connect("127.0.0.1", port)))) end
		end
		crowd(30)
		redis.wait_logged(c, before.owner_id, "kv-0 rejects new clients")
		crowd(5) -- Redis may have closed the last call's connection only after it rejected the others.
		eventually(40000, "the notice", function()
			local body = c.nodes[1]:get("/v1/health").body
			return body:find('"status":"healthy"') and body:find("kv%-0 rejects new clients[^\"]*log has 2 more"), body
		end)
		redis.wait_logged(c, before.owner_id, "kv-0 rejects writes, because it has reached maxmemory")
		redis.wait_logged(c, before.owner_id, "kv-0: appendfsync is everysec")

		-- A restarted follower gets in, although the pool has taken its connection.
		local follower = before.replicas[2].id
		assert.equal(0, redis.stop(c, follower, proc.SIGTERM))
		crowd(5)
		redis.start(c, follower)
		eventually(30000, "the link", function() return info(port_of(c, follower)).master_link_status == "up" end)
		for _, tcp in ipairs(pool) do
			tcp:shutdown("both") -- The restarted agent has inherited the socket.
			tcp:close()
		end
		eventually(10000, "a free connection", function()
			return call(port, { "CONFIG", "SET", "appendfsync", "always", "maxmemory-policy", "allkeys-lru" }) == "OK"
		end)
		eventually(10000, "the configured limit", function() return info(port).maxclients == "20" end)

		-- A cache that stays full and evicts keys works as intended.
		local written = 0
		eventually(40000, "no notice", function()
			written = written + 1
			call(port, { "SET", "new" .. written, ("x"):rep(10000) })
			return not c.nodes[1]:get("/v1/health").body:find("broker_warning")
		end)
		assert.not_equal("0", info(port).evicted_keys)
		assert.equal(before.leader_epoch, redis.wait_in_sync(c)[1].leader_epoch)
	end, nil, 10)

	redis.case("shows a replica that veena does not manage, until it is detached", function(c)
		local port, own = begin(c, { replicas = 2 }, ""), proc.free_ports(1)[1]
		c:spawn { SERVER, "--port", tostring(own), "--bind", "127.0.0.1", "--dir", c.dir, "--save", "",
			"--replicaof", "127.0.0.1", tostring(port), "--masterauth", redis.PASSWORD, out = c.dir .. "/own.log" }
		eventually(40000, "the notice", function()
			local body = c.nodes[1]:get("/v1/health").body
			return body:find("WAIT counts an unmanaged replica at 127.0.0.1; detach it", 1, true), body
		end)
		assert.equal("OK", redis.raw(own, { "REPLICAOF", "NO", "ONE" }))
		eventually(40000, "no notice", function() return not c.nodes[1]:get("/v1/health").body:find("broker_warning") end)
	end)

	redis.case("shares no topic with another kind of broker", function(c)
		begin(c, { replicas = 1 }, "", nil, 2)
		local node = c.nodes[1]
		Fleet.build(c, { datanodes = 1 })
		local function holders(topic)
			local ids = {}
			for _, a in ipairs(datanodes.get(c, ("/v1/topics/%s/assignments"):format(topic)).assignments) do
				for _, replica in ipairs(a.replicas or { { id = a.owner_id } }) do ids[replica.id] = true end
			end
			return ids
		end
		datanodes.post(c, "/v1/topics", { name = "log", partitions = 4, replicas = 2 }, 201)
		datanodes.post(c, "/v1/topics", { name = "cache", partitions = 3, labels = { driver = "redis" } }, 201)
		assert.same({ b1 = true }, holders("log"))
		assert.same({ r1 = true, r2 = true }, holders("cache"))
		assert.equal(2, datanodes.get(c, "/v1/topics/cache").replicas)

		local move = datanodes.command(c, os.getenv("VEENA") or "build/veena", "admin", "moves set kv/0 b1")
		assert.matches("b1 is not a Redis agent, but kv is on Redis agents", select(2, pcall(release.run, "%s",
			table.concat(move, " "))))
		assert.not_matches("broker_warning", node:get("/v1/health").body)
	end)

	-- A broker that changes its tag stands in for one with which release 0.8.0 has shared a topic.
	redis.case("sends no password to a replica that is not an agent", function(c)
		local listener = assert(socket.bind("127.0.0.1", 0))
		local _ <close> = setmetatable({}, { __close = function() listener:close() end })
		local fleet = Fleet.build(c, { timeouts = false })
		fleet:add_broker("lab", { addr = "127.0.0.1:" .. proc.free_ports(1)[1], tags = { driver = "redis" } })
		redis.begin(c, 1)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 4, replicas = 2 }, 201)
		fleet:add_broker("lab", { addr = "127.0.0.1:" .. select(2, listener:getsockname()), tags = { driver = "log" } })
		redis.wait_logged(c, "r1", "lab is not a Redis agent")
		listener:settimeout(1)
		assert.is_nil((listener:accept()))
	end)

	redis.case("keeps a user with rules on keys from changing all keys", function(c)
		local users = APP .. "reader a %R~* ~key* +@all\ncleaner a ~key* +flushdb +@all\nowner a ~* +@all\n"
		local port = begin(c, { replicas = 1 }, "", users)
		assert.equal("lib", call(port, { "FUNCTION", "LOAD",
			"#!lua name=lib\nredis.register_function('wipe', function() return redis.call('FLUSHALL') end)" }))
		local commands = { { "FLUSHDB" }, { "FLUSHALL", "ASYNC" }, { "SWAPDB", 0, 1 },
			{ "EVAL", "return redis.call('FLUSHALL')", 0 }, { "FCALL", "wipe", 0 }, { "SET", "key", 1 } }
		local function list_allowed(login)
			local names = {}
			for _, command in ipairs(commands) do
				local logged_in, reply = redis.raw(port, login, command)
				assert.equal("OK", logged_in)
				if reply == "OK" then table.insert(names, command[1]) end
			end
			return table.concat(names, " ")
		end
		assert.equal("SET", list_allowed(AS_APP))
		assert.equal("SET", list_allowed { "AUTH", "reader", "a" })
		assert.equal("1", call(port, { "GET", "probe" }))
		assert.equal("FLUSHDB SET", list_allowed { "AUTH", "cleaner", "a" })
		assert.equal("FLUSHDB FLUSHALL SWAPDB EVAL FCALL SET", list_allowed { "AUTH", "owner", "a" })
	end)

	redis.case("has a restarted replica in sync only once it could take over", function(c)
		local port = begin(c, { replicas = 3, min_in_sync = 2 }, "")
		fill(port, 3000, 1)
		local id = restart_with_slow_rewrite(c)
		-- Its offset must advance meanwhile, or veena would abort the move of a large shard.
		for _ = 1, 2 do
			local before = replica_of(c, id).leo
			eventually(30000, "progress", function()
				call(port, { "INCR", "count" })
				return replica_of(c, id).leo ~= before
			end)
			assert.is_falsy(replica_of(c, id).in_sync)
		end
		-- The agent turns the AOF on again, which starts a quick rewrite.
		call(port_of(c, id), { "CONFIG", "SET", "rdb-key-save-delay", 0, "appendonly", "no" })
		redis.wait_in_sync(c)
		local state = info(port_of(c, id))
		assert.same({ "1", "0" }, { state.aof_enabled, state.aof_rewrite_in_progress })
	end, nil, 10)

	redis.case("does not wait for that if its writes need the replica", function(c)
		fill(begin(c, { replicas = 2, min_in_sync = 2 }, ""), 1000, 1)
		local id = restart_with_slow_rewrite(c)
		redis.primary(c, "kv-0")
		assert.equal("1", info(port_of(c, id)).aof_rewrite_in_progress)
		-- At full scale, its last save takes 25 s, and must not be mistaken for a hang.
		call(port_of(c, id), { "CONFIG", "SET", "rdb-key-save-delay", harness.scaled(0, 25000) })
		proc.kill(c.agents[id].pid, proc.SIGTERM)
		assert.equal(0, proc.wait(c.agents[id].pid, 120000))
	end)

	for replicas = 1, 2 do
		local tag = replicas == 1 and "" or " #extended"
		redis.case(("shows progress while a move sends and loads its data, with replicas=%d"):format(replicas) .. tag,
			function(c)
			local port = begin(c, { replicas = replicas }, "rdbcompression no\nkey-load-delay 50000\n"
				.. "loading-process-events-interval-bytes 1024\n", nil, replicas + 1)
			fill(port, 2000, 2000)
			call(port, { "CONFIG", "SET", "rdb-key-save-delay", 50000 })
			local target = start_move(c)
			local function await_progress(field)
				eventually(30000, field, function() return info(port_of(c, target))[field] == "1" end)
				for _ = 1, 2 do
					local before = move_position(c)
					eventually(30000, "progress", function() return move_position(c) ~= before end)
				end
				assert.equal("1", info(port_of(c, target))[field])
			end
			await_progress("master_sync_in_progress")
			-- The transfer starts again without the delay.
			call(port, { "CONFIG", "SET", "rdb-key-save-delay", 0 }, { "CLIENT", "KILL", "TYPE", "replica" })
			await_progress("loading")
			call(port_of(c, target), { "CONFIG", "SET", "key-load-delay", 0 })
			eventually(30000, "the end of the move", function() return not datanodes.get(c, MOVES).moves[1] end)
			assert.equal(1, call(port_of(c, target), { "EXISTS", "key2000" }))
		end, nil, 10)
	end

	redis.case("has its users and their rules while it loads", function(c)
		local confined = "confined 'p \"w' ~key* +@all -select +select|2 -ping\n"
		local port = begin(c, { replicas = 1 }, "user listed on\n", APP .. confined .. "leaver password\nlisted password\n")
		redis.wait_logged(c, "r1", "users:2: -ping is overridden")
		fill(port, 60, 2000)
		call(port, { "CONFIG", "SET", "rdbcompression", "no" }, { "BGREWRITEAOF" })
		eventually(10000, "the rewrite", function() return info(port).aof_rewrite_in_progress == "0" end)
		assert.equal(0, redis.stop(c, "r1", proc.SIGTERM))
		redis.write_file(c, "b.included", "key-load-delay 60000\nloading-process-events-interval-bytes 1024\n")
		redis.start(c, "r1")
		assert.equal("OK", eventually(30000, "a response", function() return (redis.raw(port_of(c, "r1"), AS_APP)) end))
		redis.write_file(c, "users", APP .. confined .. "listed password\n")

		-- The operator's own line keeps the user `listed` out of the redis.conf, so discovery must wait for the agent.
		port = eventually(30000, "discovery", function()
			return tonumber(call(c.sentinels[1], { "SENTINEL", "get-master-addr-by-name", "kv-0" })[2])
		end)
		assert.equal("OK", redis.raw(port, { "AUTH", "listed", "password" }))
		assert.matches("NOPERM", select(2, redis.raw(port, { "AUTH", "confined", 'p "w' }, { "SELECT", 1 })).err)
		assert.same({ "OK", "OK", "OK" },
			{ redis.raw(port, { "AUTH", "confined", 'p "w' }, { "SELECT", 2 }, { "SELECT", 0 }) })
		assert.same({ "OK", "OK" }, { redis.raw(port, AS_APP, { "SELECT", 1 }) })
		eventually(10000, "the removal", function() return redis.raw(port, { "AUTH", "leaver", "password" }).err end)
	end)

	redis.case("is restored with its modules, and only if every shard can be", function(c)
		release.run("cc -shared -fPIC -o %s/stamp.so tests/cluster/native/redis_module.c", c.dir)
		local first = begin(c, { replicas = 1, partitions = 2 }, ("loadmodule %s/stamp.so 'a b'\n"):format(c.dir))
		local second = redis.primary(c, "kv-1")
		local function restore(flags) redis.tool(c, "--redis-server %s restore kv %s/backup %s", SERVER, c.dir, flags) end
		local function assert_refused(text, flags)
			assert.matches(text .. ".*No shard was changed", select(2, pcall(restore, flags)))
			assert.equal(0, call(first, { "DBSIZE" }))
		end
		redis.tool(c, "--redis-server %s backup kv %s/backup", SERVER, c.dir)
		call(first, { "FLUSHALL" })
		assert_refused("kv%-1: the shard is not empty", "")
		release.run("cd %s && cp backup/kv-1.rdb intact && truncate -s -12 backup/kv-1.rdb", c.dir)
		assert_refused("kv%-1.rdb: the file is truncated", "--replace")
		release.run("cd %s && LC_ALL=C sed s/probe/prune/ intact >backup/kv-1.rdb", c.dir)
		assert_refused("kv%-1.rdb: Wrong RDB checksum", "--replace")
		release.run("cd %s && mv intact backup/kv-1.rdb", c.dir)
		restore("--replace")
		assert.equal("1", call(first, { "GET", "probe" }))

		-- On the operator's machine, the module is at another path.
		for _, port in ipairs { first, second } do
			eventually(10000, "writes", function() return call(port, { "FLUSHALL" }) == "OK" end)
		end
		release.run("cd %s && mv stamp.so local.so", c.dir)
		assert_refused("stamptype.*%-%-redis%-config", "")
		restore("--redis-config " .. redis.write_file(c, "local",
			("loadmodule %s/local.so x\nmaxmemory 1\nmaxmemory-policy allkeys-lru\n"):format(c.dir)))
		assert.equal("1", call(second, { "GET", "probe" }))
	end)
end)
