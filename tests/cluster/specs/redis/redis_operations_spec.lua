-- Running Redis shards: configuration, credentials, TLS, discovery, and moving data in and out.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local socket = require "socket"
local proc, eventually, call, tool = harness.proc, harness.eventually, redis.call, redis.tool

local VEENA = os.getenv("VEENA") or "build/veena"

-- The balancer would interrupt an import, by moving the leadership back after a failover.
local function create(c)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 2 }, 201)
end

-- Returns the primary's port once both servers have run the command, and veena would fail over.
local function confirm(c, command)
	local port = eventually(30000, "a confirmed write", function()
		local port = redis.primary(c, "kv-0")
		local reply, replicas = call(port, command, { "WAIT", 1, 500 })
		return reply == "OK" and replicas == 1 and port
	end)
	return port, redis.wait_in_sync(c, 2)
end

-- Sends the text, closes this side, and returns all that arrives.
local function exchange(port, text)
	local tcp = assert(socket.connect("127.0.0.1", port))
	tcp:settimeout(10)
	tcp:send(text)
	tcp:shutdown("send")
	return assert(tcp:receive("*a")), tcp:close()
end

describe("Redis agents", function()
	harness.case("refuse a configuration that cannot work, and name its line", { nodes = 1, start = false }, function(c)
		c.agents = { r1 = { port = proc.free_ports(1)[1], rack = 1 } }
		redis.write_file(c, "admin-password", redis.PASSWORD)
		local acl = redis.write_file(c, "users.acl", "user app on >password ~* +@all\n")
		for text, args in pairs {
			["extra:2: Redis does not start"] = { "--redis-config", "maxmemory 1gb\nmaxmemroy 1gb\n" },
			["extra: failover needs CONFIG"] = { "--redis-config", 'rename-command CONFIG ""\n' },
			["extra: Redis accepts clients without a password"] = { "--redis-config", "aclfile " .. acl },
			["acl|setuser"] = { "--redis-config", ("user default on >%s ~* &* +@all -acl|setuser"):format(redis.PASSWORD) },
			["extra:2: Error in ACL SETUSER"] = { "--redis-users", "a password\nb password +nonsense\n" },
		} do
			redis.start(c, "r1", args[1], redis.write_file(c, "extra", args[2]))
			assert.equal(1, proc.wait(c.agents.r1.pid, 30000))
			redis.wait_logged(c, "r1", text)
		end
		local settings = redis.write_file(c, "extra", ("include %s/*.included\n"):format(c.dir))
		for line, text in pairs {
			['rename-command Psync ""'] = "failover needs PSYNC", ["rename-command INFO other"] = "failover needs INFO",
			['rename-command ACL ""'] = "failover needs ACL", ["CLUSTER-ENABLED yes"] = "cluster-enabled is set",
			["tls-replication yes"] = "TLS", ["maxclients 8"] = "maxclients is 8", ["user veena-x on"] = "reserved",
			["user default on nopass +@all"] = "without a password", ['dir "open'] = "the included setting dir",
		} do
			redis.write_file(c, "a.included", line .. "\n")
			local logged = #harness.read(c.dir .. "/r1.agent.log")
			redis.start(c, "r1", "--redis-config", settings)
			assert.equal(1, proc.wait(c.agents.r1.pid, 30000), line)
			assert.matches(text, harness.read(c.dir .. "/r1.agent.log"):sub(logged + 1), 1, true)
		end
		assert.not_matches("%.lua:%d", harness.read(c.dir .. "/r1.agent.log"))
	end)

	redis.case("warn of each setting that loses its effect, and name veena's way", function(c)
		redis.write_file(c, "a.included", "slave-priority 0\r\nMIN-SLAVES-TO-WRITE 1\r\nreplica-read-only yes\r\n")
		local settings = redis.write_file(c, "settings", ("replica-read-only no\ninclude %s/*.included\n"):format(c.dir)
			.. 'appendonly no\n# port 1\nrequirepass "old secret"\nreplica-announce-ip 192.0.2.1\nreplica-announced no\n')
		redis.begin(c, 1, function(agent) agent.flags = { "--redis-config", settings } end)
		local log, warned = harness.read(c.dir .. "/r1.agent.log"), {}
		for name in log:gmatch("warning: (%S+)") do table.insert(warned, name) end
		table.sort(warned)
		assert.same({ "appendonly", "min-replicas-to-write", "replica-announce-ip", "replica-announced", "replica-priority",
			"requirepass" }, warned)
		assert.matches("replica%-priority is 0[^\n]*leader_site", log)
		assert.matches("a.included:2%); use the topic's %-%-min%-in%-sync", log)
		assert.not_matches("old secret", log)
	end)

	redis.case("need no rights of the user default, and grant it none", function(c)
		local acl = redis.write_file(c, "acl",
			("user default on >%s ~k ~probe -@all +info +acl +set +wait\n"):format(redis.PASSWORD))
		local settings = redis.write_file(c, "settings", "aclfile " .. acl)
		local users = redis.write_file(c, "users", "\u{FEFF}app password\n")
		redis.begin(c, 2, function(agent) agent.flags = { "--redis-config", settings, "--redis-users", users } end)
		create(c)
		assert.equal("OK", call(confirm(c, { "SET", "k", "kept" }), { "ACL", "LOAD" }))
		local id = redis.row(c).owner_id
		redis.stop(c, id, proc.SIGKILL)
		redis.start(c, id)
		confirm(c, { "SET", "k", "kept" })
		id = redis.row(c).owner_id
		assert.equal(0, redis.stop(c, id, proc.SIGTERM))
		local port = redis.primary(c, "kv-0")
		local _, values = redis.raw(port, { "AUTH", "app", "password" }, { "MGET", "k", "__veena__:mark" })
		assert.same({ "kept", "kv-" }, { values[1], values[2]:sub(1, 3) })
		assert.matches("NOPERM", call(port, { "GET", "k" }).err)
		assert.matches("WRONGPASS", redis.raw(port, { "AUTH", "veena:agent", redis.PASSWORD }).err)
		assert.equal("OK", call(port, { "ACL", "SAVE" }))
		assert.matches("user veena:agent ", harness.read(acl), 1, true)
		assert.not_matches("user veena-", harness.read(acl), 1, true)
		redis.start(c, id)
		redis.wait_in_sync(c, 2)
		assert.not_matches("cannot apply", release.run("cat %s/*.agent.log", c.dir))
	end)

	describe("#extended", function()
		redis.case("restore the password after ACL LOAD has removed it", function(c)
			local acl = redis.write_file(c, "acl", ("user default on >%s ~* &* +@all\n"):format(redis.PASSWORD))
			local settings = redis.write_file(c, "settings", "aclfile " .. acl)
			redis.begin(c, 2, function(agent) agent.flags = { "--redis-config", settings } end)
			create(c)
			local port = confirm(c, { "SET", "k", "kept" })
			redis.write_file(c, "acl", "user other on >password +get\n")
			assert.equal("OK", call(port, { "ACL", "LOAD" }))
			eventually(10000, "the password", function() return redis.raw(port, { "AUTH", redis.PASSWORD }) == "OK" end)
			assert.matches("NOAUTH", redis.raw(port, { "GET", "k" }).err)
		end)

		redis.case("wait for a replica that skips a transaction, which the primary's disk has lost", function(c)
			local settings = redis.write_file(c, "settings", ("user default on >%s ~* &* +@all -sadd"):format(redis.PASSWORD))
			local users = redis.write_file(c, "users", "app password\n")
			redis.begin(c, 3, function(agent) agent.flags = { "--redis-config", settings, "--redis-users", users } end)
			datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3 }, 201)
			local replicas, port = redis.wait_copied(c).replicas, redis.primary(c, "kv-0")
			local a, b, d = replicas[1].id, replicas[2].id, replicas[3].id
			redis.stop(c, d, proc.SIGKILL)
			eventually(10000, "one replica", function() return call(port, { "INFO" }):find("connected_slaves:1") end)
			harness.freeze(c.agents[a].pid)
			release.run("cp -a %s %s/snapshot", redis.dir(c, a), c.dir)
			assert.equal(1, select(7, redis.raw(port, { "AUTH", "app", "password" }, { "MULTI" }, { "SADD", "k", 1 },
				{ "SADD", "k", 2 }, { "EXEC" }, { "INCR", "__veena__" }, { "WAIT", 1, 5000 })))
			for _, id in ipairs { b, a } do redis.stop(c, id, proc.SIGKILL) end
			release.run("rm -r %s && mv %s/snapshot %s", redis.dir(c, a), c.dir, redis.dir(c, a))
			for id in pairs(c.agents) do redis.start(c, id) end
			eventually(30000, "a refusal or a primary", function()
				return release.run("cat %s/*.agent.log", c.dir):find("only on " .. b .. "; repair", 1, true) or
					call(redis.port_of(c, redis.row(c).owner_id), { "SET", "probe", 1 }) == "OK"
			end)
			redis.write_file(c, "settings", "")
			redis.stop(c, b, proc.SIGKILL)
			redis.start(c, b)
			assert.equal(2, call(redis.primary(c, "kv-0"), { "SCARD", "k" }))
		end)
	end)

	harness.case("leave no server behind if they die while starting it", { nodes = 1, start = false }, function(c)
		local late = redis.write_file(c, "setpriv", ([[
#!/bin/sh
echo $$ >%s/pid
while [ -d /proc/$PPID ]; do sleep 0.02; done
exec /usr/bin/setpriv "$@"
]]):format(c.dir))
		release.run("chmod +x %s", late)
		redis.write_file(c, "admin-password", redis.PASSWORD)
		c.agents = { r1 = { port = proc.free_ports(1)[1], rack = 1,
			under = { "env", ("PATH=%s:%s"):format(c.dir, os.getenv("PATH")) } } }
		redis.start(c, "r1")
		local pid = eventually(20000, "setpriv", function() return tonumber(harness.read(c.dir .. "/pid")) end)
		redis.stop(c, "r1", proc.SIGKILL)
		local has_ended = pcall(eventually, 10000, "its end", function()
			local ok, stat = pcall(harness.read, ("/proc/%d/stat"):format(pid))
			return not (ok and stat and stat:find("%) [^Z] "))
		end)
		if not has_ended then proc.kill(pid, proc.SIGKILL) end
		assert.is_true(has_ended)
	end)

	-- The program's first two servers are given a port that is in use.
	redis.case("start although their trial server loses its port", function(c)
		local program = redis.write_file(c, "redis-server", ([[
#!/bin/sh
cd %s
if [ -f "$1" ] && { mkdir first || mkdir second; } 2>/dev/null; then echo "port %d" >>"$1"; fi
exec redis-server "$@"
]]):format(c.dir, c.nodes[1].http_port))
		release.run("chmod +x %s", program)
		redis.begin(c, 1, function(agent) agent.flags = { "--redis-server", program } end)
		release.run("rmdir %s/second", c.dir)
	end)

	redis.case("serve RESP3 and applications' users, and rotate the password without a restart", function(c)
		local users = redis.write_file(c, "users", "app app-password\n")
		redis.write_file(c, "shared", redis.PASSWORD)
		redis.begin(c, 2, function(agent) agent.flags, agent.password_file = { "--redis-users", users }, "shared" end)
		create(c)
		local port, agent, as_app = confirm(c, { "SET", "k", 0 }), c.sentinels[1], { "AUTH", "app", "app-password" }
		local _, stored, role, refused = redis.raw(port, as_app, { "SET", "k", 1 }, { "ROLE" }, { "CONFIG", "GET", "*" })
		assert.same({ "OK", "master", "NOPERM" }, { stored, role[1], refused.err:sub(1, 6) })
		assert.matches("NOPERM", select(2, redis.raw(agent, as_app, { "VEENA", "ports" })).err)
		eventually(20000, "discovery", function() return call(agent, { "SENTINEL", "ckquorum", "kv-0" }):find("^OK") end)
		local text = exchange(agent, "HELLO 3 AUTH app app-password\r\nSENTINEL masters\r\nROLE\r\nINFO\r\n" ..
			"SENTINEL get-master-addr-by-name other-0\r\nPSUBSCRIBE *\r\nPING\r\n")
		assert.matches("^%%6\r\n.*%*1\r\n%%%d+\r\n%$4\r\nname.*sentinel.*name=kv%-0,status=ok", text)
		assert.matches("\n_\r\n>3\r\n.*%+PONG\r\n$", text)

		local function wait_for_login(login, expected)
			for _, at in ipairs { redis.port_of(c, "r1"), redis.port_of(c, "r2"), table.unpack(c.sentinels) } do
				eventually(10000, "the new credentials", function() return (redis.raw(at, login) == "OK") == expected end)
			end
		end
		redis.write_file(c, "users", "app app-password\ndefault new-password\n")
		wait_for_login({ "AUTH", "new-password" }, true)
		redis.write_file(c, "shared", "new-password")
		redis.write_file(c, "users", "# none\n")
		wait_for_login({ "AUTH", redis.PASSWORD }, false)
		wait_for_login(as_app, false)
		eventually(10000, "a replica that reconnects", function()
			local as_admin = { "AUTH", "new-password" }
			redis.raw(port, as_admin, { "CLIENT", "KILL", "TYPE", "replica" })
			return select(3, redis.raw(port, as_admin, { "SET", "k", 2 }, { "WAIT", 1, 3000 })) == 1
		end)
		assert.equal(1, redis.row(c).leader_epoch)
	end)

	redis.case("stay healthy under writes without WAIT, and let a user with key rules confirm with INCRBY", function(c)
		local users = redis.write_file(c, "users", "app app-password ~key* +@all\n")
		redis.begin(c, 2, function(agent) agent.flags = { "--redis-users", users } end)
		create(c)
		local port, as_app = confirm(c, { "SET", "key", 0 }), { "AUTH", "app", "app-password" }
		assert.is_number((select(2, redis.raw(port, as_app, { "INCRBY", "__veena__", 1 }))))
		for i = 1, 100 do
			assert.same({ "OK", "OK" }, { redis.raw(port, as_app, { "SET", "key", i }) })
			assert.not_matches("replica_stalled", c.nodes[1]:get("/v1/health").body)
			harness.proc.sleep_ms(100)
		end
	end, nil, 10)

	redis.case("keep users and data when a file changes for the worse", function(c)
		local lines = "jobs a ~jobs:* +@all +client|list\nreports b ~* +@all -@write\nreader d ~* +client|list -@all +get\n"
		local users, settings = redis.write_file(c, "users", lines), redis.write_file(c, "settings", "")
		redis.begin(c, 1, function(agent) agent.flags = { "--redis-users", users, "--redis-config", settings } end)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
		local port = redis.primary(c, "kv-0")
		local function allowed(login)
			local found = {}
			for i, reply in ipairs { redis.raw(port, login, { "INCR", "__veena__" }, { "DEL", "__veena__" },
				{ "CLIENT", "LIST" }, { "CLIENT", "UNPAUSE" }) } do
				found[i] = type(reply) ~= "table"
			end
			return found
		end
		for text, problem in pairs { [""] = "users is empty", [lines .. "reports c\n"] = "users:4: give all lines",
			["reports c\n"] = "users:1: the user reports would lose its rules",
			["jobs a ~* +@all -@dangerus\n"] = "users:1: Unknown category" } do
			redis.write_file(c, "users", text)
			redis.wait_logged(c, "r1", problem)
		end
		assert.not_matches("%.lua:%d", harness.read(c.dir .. "/r1.agent.log"))
		assert.same({ true, true, false, true, false }, allowed { "AUTH", "jobs", "a" })
		assert.same({ true, false, false, false, false }, allowed { "AUTH", "reports", "b" })
		assert.same({ true, false, false, false, false }, allowed { "AUTH", "reader", "d" })

		call(port, { "SELECT", 9 }, { "MULTI" }, { "SET", "k", "kept" }, { "SET", "other", 1 }, { "EXEC" })
		redis.stop(c, "r1", proc.SIGKILL)
		redis.write_file(c, "users", lines)
		redis.write_file(c, "settings", ("logfile /dev/null\nuser default on >%s ~* &* +@all -set\n" ..
			"auto-aof-rewrite-min-size 1"):format(redis.PASSWORD))
		-- The agent is frozen for a moment, in which Redis could rewrite its AOF without the skipped transaction.
		local program = redis.write_file(c, "redis-server", [[
#!/bin/sh
case $1 in */shards/*) mkdir "$0.once" && kill -STOP $PPID && { (sleep 1; kill -CONT $PPID) & } esac
exec redis-server "$@"
]])
		release.run("chmod +x %s", program)
		redis.start(c, "r1", "--redis-server", program)
		-- Redis 7.0 and Valkey skip the transaction, and Redis 8.8 loads it. No version may serve the shard without it.
		local value = eventually(20000, "a refusal or a primary", function()
			if harness.read(c.dir .. "/r1.agent.log"):find("cannot apply all of its AOF") then return "refused" end
			local role, _, stored = call(redis.port_of(c, "r1"), { "ROLE" }, { "SELECT", 9 }, { "GET", "k" })
			return role[1] == "master" and (stored or "missing")
		end)
		assert.is_true(value == "refused" or value == "kept", value)
		redis.stop(c, "r1", proc.SIGKILL)
		redis.write_file(c, "settings", "appendfilename other.aof\ndatabases 2\nauto-aof-rewrite-percentage 70\n")
		redis.write_file(c, "users", "reports c\n")
		redis.start(c, "r1")
		assert.equal(1, proc.wait(c.agents.r1.pid, 30000))
		redis.write_file(c, "users", lines)
		redis.start(c, "r1")
		assert.same({ "OK", "kept", { "auto-aof-rewrite-percentage", "70" } }, { call(redis.primary(c, "kv-0"),
			{ "SELECT", 9 }, { "GET", "k" }, { "CONFIG", "GET", "auto-aof-rewrite-percentage" }) })
	end)

	redis.case("import a running Redis, back it up and restore it", function(c)
		local source = proc.free_ports(1)[1]
		c:spawn { "redis-server", "--port", tostring(source), "--bind", "127.0.0.1", "--dir", c.dir, "--save", "",
			"--repl-diskless-sync-delay", "0", out = c.dir .. "/source.log" }
		redis.begin(c, 2)
		create(c)
		-- The tool waits for the shard's first primary.
		eventually(20000, "r1 knows the shard", function() return call(c.sentinels[1], { "SENTINEL", "masters" })[1] end)
		tool(c, "backup kv %s/backup", c.dir)
		local port = confirm(c, { "SET", "filler", ("x"):rep(100000) })
		assert.matches("belongs to a veena shard", select(2, pcall(tool, c,
			"import kv-0 127.0.0.1:%d --replace --source-password-file %s/admin-password", port, c.dir)))
		eventually(20000, "the source", function() return redis.raw(source, { "PING" }) == "PONG" end)
		c:spawn { "redis-cli", "-p", tostring(source), "-r", "-1", "-i", "0.005", "INCR", "count", out = c.dir .. "/counts" }
		eventually(10000, "writes to the source", function() return redis.raw(source, { "GET", "count" }) end)
		local _, refusal = pcall(tool, c, "import kv-0 127.0.0.1:%d </dev/null", source)
		assert.matches("not empty", refusal)
		assert.not_matches("Sentinels", refusal)
		local sentinel = ("bind 127.0.0.1\nport %d\nsentinel monitor old 127.0.0.1 %d 2\n")
			:format(proc.free_ports(1)[1], source)
		c:spawn { "redis-server", redis.write_file(c, "sentinel.conf", sentinel), "--sentinel",
			out = c.dir .. "/sentinel.log" }
		eventually(20000, "the Sentinel", function() return redis.raw(source, { "PUBSUB", "CHANNELS" })[1] end)
		assert.matches("warning: Sentinels monitor", tool(c, "import kv-0 127.0.0.1:%d --replace </dev/null", source))
		assert.matches("NOREPLICAS", redis.raw(source, { "INCR", "count" }).err)
		-- The source's Sentinels must not learn the server's address, or they would take it over.
		assert.matches("Replica veena%-import%.invalid:%d+ asks", harness.read(c.dir .. "/source.log"))
		eventually(20000, "its own address", function()
			return call(port, { "CONFIG", "GET", "replica-announce-ip" })[2] == "127.0.0.1"
		end)
		local count, first, leftover = redis.raw(source, { "GET", "count" }), redis.row(c).owner_id, "/temp-1.23.rdb"
		assert(io.open(redis.dir(c, first) .. leftover, "w")):close()
		proc.kill(redis.pid(confirm(c, { "SET", "k", 1 })), proc.SIGKILL)
		eventually(20000, "a failover", function() return redis.row(c).owner_id ~= first end)
		assert.same({ count, false }, call(redis.primary(c, "kv-0"), { "MGET", "count", "filler" }))

		tool(c, "backup kv %s/backup", c.dir)
		confirm(c, { "FLUSHALL" })
		assert.is_nil(io.open(redis.dir(c, first) .. leftover))
		local junk = redis.write_file(c, "junk.rdb", "REDIS0010 junk")
		assert.matches("cannot load", select(2, pcall(tool, c, "load kv-0 %s", junk)))
		release.run("mv %s/backup/kv-0.rdb %s/backup/old-0.rdb", c.dir, c.dir)
		assert.matches("--from", select(2, pcall(tool, c, "restore kv %s/backup --replace", c.dir)), 1, true)
		tool(c, "restore kv %s/backup --replace --from old", c.dir)
		assert.equal(count, call(redis.primary(c, "kv-0"), { "GET", "count" }))
		eventually(20000, "both targets", function() return #harness.http.decode(tool(c, "targets")) == 2 end)

		-- A file that someone puts into a shard's directory is not ignored.
		redis.stop(c, "r2", proc.SIGTERM)
		release.run("cd %s && rm -r appendonlydir && cp %s/backup/old-0.rdb dump.rdb", redis.dir(c, "r2"), c.dir)
		redis.start(c, "r2")
		redis.wait_logged(c, "r2", "dump.rdb is not this shard's data")
	end)

	redis.case("serve a deleted topic again, beside a broker of another pool", function(c)
		local function veena(words)
			return release.run("%s %s", table.concat(datanodes.command(c, VEENA, "admin", "--yes"), " "), words)
		end
		veena("settings set pool_tag=driver")
		Fleet.build(c, { datanodes = 1 })
		redis.begin(c, 2, function(agent) agent.flags = { "--keep-s", "600" } end)
		veena("topics create kv --partitions 1 --replicas 2 --labels driver=redis")
		confirm(c, { "SET", "k", "kept" })
		local id = redis.row(c).topic_id

		veena("topics delete kv")
		veena("recovery hold")
		eventually(30000, "the adoption", function() return pcall(veena, "recovery adopt kv --id " .. id) end)
		veena("recovery finish")
		assert.same({ driver = "redis" }, datanodes.get(c, "/v1/topics/kv").labels)
		assert.equal("kept", call(confirm(c, { "SET", "later", 1 }), { "GET", "k" }))
	end)

	redis.case("use TLS for clients, replication and discovery", function(c)
		c:make_ca("ca")
		c:make_ca("other")
		c:make_cert("ca", "redis", "IP:127.0.0.1")
		local flags = { "--redis-tls-cert", c.dir .. "/redis.pem", "--redis-tls-key", c.dir .. "/redis.key",
			"--redis-tls-ca", c.dir .. "/ca.pem" }
		-- The agents must also do without scripts.
		local settings = redis.write_file(c, "settings", 'rename-command EVAL ""')
		redis.begin(c, 2, function(agent) agent.flags = { "--redis-config", settings, table.unpack(flags) } end)
		create(c)
		local function cli(port, lines)
			return release.run("printf '%s' | REDISCLI_AUTH=%s redis-cli --tls --cacert %s/ca.pem -p %d", lines,
				redis.PASSWORD, c.dir, port)
		end
		local function write()
			return eventually(20000, "a confirmed write", function()
				local port = tonumber(cli(c.sentinels[1], "SENTINEL get-master-addr-by-name kv-0"):match("\n(%d+)"))
				return cli(port, "SET k kept\\nWAIT 1 500") == "OK\n1\n" and port
			end)
		end
		local port = write()
		assert.matches("^kv%-", cli(port, "GET __veena__:mark"))
		assert.is_false((pcall(redis.raw, c.sentinels[1], { "PING" })))
		assert.matches("pass --redis-tls-ca", select(2, pcall(tool, c, "targets")), 1, true)
		assert.matches("certificate", select(2, pcall(tool, c, "--redis-tls-ca %s/other.pem targets", c.dir)))
		tool(c, "%s backup kv %s/backup", table.concat(flags, " "), c.dir)
		assert.equal("OK\n", cli(port, "FLUSHALL"))
		tool(c, "%s restore kv %s/backup", table.concat(flags, " "), c.dir)
		redis.wait_in_sync(c, 2)
		proc.kill(tonumber(cli(port, "INFO server"):match("process_id:(%d+)")), proc.SIGKILL)
		eventually(20000, "a failover", function()
			return redis.port_of(c, redis.row(c).owner_id) ~= port and
				cli(redis.port_of(c, redis.row(c).owner_id), "GET k") == "kept\n"
		end)
	end)
end)
