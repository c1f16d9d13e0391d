-- States that Redis enters by itself, through its disk or through an administrator. No confirmed write may be lost.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local socket = require "socket"
local proc, eventually, call, port_of = harness.proc, harness.eventually, redis.call, redis.port_of

local function info(port, name)
	return call(port, { "INFO" }):match("\n" .. name .. ":([^\r]*)")
end

-- Some callers must finish within a frozen agent's lease, so this looks up the primary again only after a failure.
local function confirm(c, count, replicas)
	local last_port
	for _ = 1, count do
		local value = tostring(#c.values + 1)
		last_port = eventually(20000, "a confirmed write", function()
			local port = last_port or port_of(c, redis.row(c).owner_id)
			last_port = nil
			local added, counter, acks = call(port, { "SADD", "values", value }, { "INCR", "__veena__" },
				{ "WAIT", replicas or 1, 500 })
			return math.type(added) and math.type(counter) and acks >= (replicas or 1) and port
		end)
		c.values[#c.values + 1] = value
	end
end

-- Returns the primary's id and the others', once all have every value.
local function settle(c)
	confirm(c, 1, 2)
	local a = redis.wait_in_sync(c)[1]
	assert.equal(#c.values, call(port_of(c, a.owner_id), { "SCARD", "values" }))
	for _, replica in ipairs(a.replicas) do
		eventually(10000, "the AOF", function() return info(port_of(c, replica.id), "aof_rewrite_in_progress") == "0" end)
	end
	return a.owner_id, a.replicas[2].id, a.replicas[3].id
end

local function lead(c, id)
	eventually(30000, id .. " leads", function()
		local a = redis.row(c)
		c.nodes[1]:post("/v1/topics/kv/partitions/0/leader",
			{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = id })
		return a.owner_id == id and call(port_of(c, id), { "SET", "probe", 1 }) == "OK"
	end)
end

local function crash(c, ids, meanwhile)
	for _, id in ipairs(ids) do harness.freeze(c.agents[id].pid) end
	for _, id in ipairs(ids) do
		proc.kill(redis.pid(port_of(c, id)), proc.SIGKILL)
		redis.stop(c, id, proc.SIGKILL)
	end
	if meanwhile then meanwhile() end
	for _, id in ipairs(ids) do redis.start(c, id) end
end

local function cut_aof(c, id)
	release.run("for f in %s/appendonlydir/*.incr.aof; do truncate -s $(($(stat -c %%s $f) - 900)) $f; done",
		redis.dir(c, id))
end

local function corrupt_aof(c, id)
	release.run("for f in %s/appendonlydir/*.incr.aof; do head -c 4096 /dev/zero >>$f; done", redis.dir(c, id))
end

-- Freezes a follower's server and drops its link. Returns its pid.
local function starve(c, primary, id)
	local pid = redis.pid(port_of(c, id))
	harness.freeze(pid)
	for _, user in ipairs(call(port_of(c, primary), { "ACL", "USERS" })) do
		if user:find("veena-" .. id, 1, true) then call(port_of(c, primary), { "CLIENT", "KILL", "USER", user }) end
	end
	return pid
end

local faults = {}

-- The primary's agent writes no more marks. Only one follower receives the commands, which all repeat. Then both
-- their hosts crash, and the primary's AOF loses its end.
local function lose_repeated_commands(c, a, b, d, before, counted)
	local port = port_of(c, a)
	local function count(replicas)
		local commands = { { "SELECT", 3 } }
		for i = 1, 100 do commands[i + 1] = { "INCR", "visits" } end
		commands[#commands + 1] = counted and { "INCR", "__veena__" } or nil
		commands[#commands + 1] = { "WAIT", replicas, 5000 }
		local replies = { call(port, table.unpack(commands)) }
		assert.is_true(replies[#replies] >= replicas)
		return replies[101]
	end
	-- WAIT alone promises less until a mark has followed the rewrites of the followers' first synchronisations.
	for _, id in ipairs { b, d } do
		eventually(20000, "a mark in the AOF of " .. id, function()
			count(2)
			return release.run("cat %s/appendonlydir/*.incr.aof", redis.dir(c, id)):find("__veena__:mark", 1, true)
		end)
	end
	harness.freeze(c.agents[a].pid)
	local pid = starve(c, a, b)
	before(port)
	local visits = count(1)
	crash(c, { a, d }, function()
		cut_aof(c, a)
		proc.kill(pid, proc.SIGCONT)
	end)
	assert.equal(tostring(visits), select(2, call(port_of(c, (settle(c))), { "SELECT", 3 }, { "GET", "visits" })))
end

function faults.repeats_with_wait_alone(c, a, b, d)
	lose_repeated_commands(c, a, b, d, function() end)
end

function faults.repeats_after_flush(c, a, b, d)
	lose_repeated_commands(c, a, b, d, function(port)
		call(port, { "FLUSHALL" })
		c.values = {}
	end, true)
end

-- No AOF has a mark, so the counter alone shows which is longest.
function faults.writes_after_rewrites(c, a, b, d)
	harness.freeze(c.agents[a].pid)
	local pid = starve(c, a, b)
	for _, id in ipairs { a, d } do
		call(port_of(c, id), { "BGREWRITEAOF" })
		eventually(10000, "the rewrite", function() return info(port_of(c, id), "aof_rewrite_in_progress") == "0" end)
	end
	confirm(c, 30)
	crash(c, { a, d }, function()
		cut_aof(c, a)
		proc.kill(pid, proc.SIGCONT)
	end)
end

-- An old mark that came back would make a replica seem to be behind, once a rewrite has removed the newer ones.
function faults.swapped_databases(c, a)
	local port = port_of(c, a)
	call(port, { "SWAPDB", 0, 5 })
	eventually(10000, "a new mark", function() return call(port, { "GET", "__veena__:mark" }) end)
	assert.same({ "OK", 0 }, { call(port, { "SELECT", 5 }, { "EXISTS", "__veena__:mark", "__veena__" }) })
	call(port, { "SWAPDB", 0, 5 })
end

-- The old disk has the files of a clean stop. The only other replica with the last writes responds late.
function faults.snapshot_of_clean_stop(c, a, b, d)
	redis.stop(c, a, proc.SIGTERM)
	release.run("cp -a %s/%s %s/snapshot", c.dir, a, c.dir)
	redis.start(c, a)
	settle(c)
	lead(c, a)
	settle(c)
	local pid = starve(c, a, b)
	confirm(c, 5)
	harness.freeze(c.agents[d].pid)
	harness.freeze(c.agents[b].pid)
	crash(c, { a }, function() release.run("cd %s && rm -r %s && mv snapshot %s", c.dir, a, a) end)
	proc.kill(pid, proc.SIGCONT)
	proc.kill(c.agents[b].pid, proc.SIGCONT)
	eventually(30000, "the wait for " .. d, function()
		return release.run("cat %s/*.agent.log", c.dir):find("may exist only on " .. d)
	end)
	proc.kill(c.agents[d].pid, proc.SIGCONT)
end

-- Each round of writes overflows the primary's buffer for a follower that copies slowly.
function faults.endless_full_syncs(c, a, b)
	local port = port_of(c, a)
	call(port, { "CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0", "repl-backlog-size", 16384,
		"rdb-key-save-delay", 1000000 })
	proc.kill(redis.pid(port_of(c, b)), proc.SIGKILL)
	eventually(60000, "the fault", function()
		call(port, { "SET", "filler", ("x"):rep(300000) }, { "WAIT", 1, 1000 })
		local why = datanodes.get(c, "/v1/why/topics/kv/partitions/0")
		return harness.http.encode(why):find("client-output-buffer-limit", 1, true)
	end)
	call(port, { "CONFIG", "SET", "rdb-key-save-delay", 0 })
end

-- The replica is promoted while its AOF still predates the synchronisation.
function faults.resync_then_crash(c, a, b, d)
	local port, pid = port_of(c, b), redis.pid(port_of(c, b))
	local rewrites = info(port, "aof_rewrites")
	call(port, { "CONFIG", "SET", "rdb-key-save-delay", 500000 })
	harness.freeze(pid)
	call(port_of(c, a), { "CLIENT", "KILL", "TYPE", "replica" }, { "CONFIG", "SET", "repl-backlog-size", 16384 })
	confirm(c, 5)
	for _ = 1, 4 do call(port_of(c, a), { "SET", "filler", ("x"):rep(100000) }, { "WAIT", 1, 5000 }) end
	proc.kill(pid, proc.SIGCONT)
	eventually(20000, "a full synchronisation", function() return info(port, "aof_rewrites") ~= rewrites end)
	lead(c, b)
	assert.equal("0", info(port, "aof_rewrite_in_progress"))
	crash(c, { a, b, d })
end

function faults.short_aof_and_slow_agent(c, a, _, d)
	confirm(c, 50)
	local pid = redis.pid(port_of(c, a))
	harness.freeze(pid)
	cut_aof(c, a)
	harness.freeze(c.agents[d].pid)
	proc.kill(pid, proc.SIGKILL)
	redis.wait_logged(c, a, "exited with signal 9")
	redis.wait_logged(c, a, "restarting it")
	eventually(30000, "the wait for " .. d, function()
		return release.run("cat %s/*.agent.log", c.dir):find("may exist only on " .. d)
	end)
	proc.kill(c.agents[d].pid, proc.SIGCONT)
end

function faults.short_aof_and_crash_of_all(c, a, b, d)
	confirm(c, 50, 2)
	crash(c, { a, b, d }, function() cut_aof(c, a) end)
end

-- The rewrite leaves no trace of the cut in the files.
function faults.short_aof_then_rewrite(c, a, _, d)
	confirm(c, 50, 2)
	eventually(10000, "a checkpoint", function()
		local sequence = harness.read(redis.dir(c, a) .. "/state.json"):match('"sequence":(%d+)')
		local stored, count = call(port_of(c, a), { "GET", "__veena__:mark" }, { "GET", "__veena__" })
		return tonumber(sequence) == tonumber(stored:match("%x+$"), 16) and count == "1000000000"
	end)
	redis.stop(c, d, proc.SIGKILL)
	local function count_losses()
		return select(2, harness.read(("%s/%s.agent.log"):format(c.dir, a)):gsub("has lost data", ""))
	end
	crash(c, { a }, function() cut_aof(c, a) end)
	eventually(20000, "a rewrite", function()
		call(port_of(c, a), { "CONFIG", "SET", "auto-aof-rewrite-min-size", 1, "auto-aof-rewrite-percentage", 1 })
		return info(port_of(c, a), "aof_rewrites") ~= "0" and info(port_of(c, a), "aof_rewrite_in_progress") == "0"
	end)
	local losses = count_losses()
	crash(c, { a })
	eventually(20000, "the loss is still known", function() return count_losses() > losses end)
	redis.start(c, d)
end

-- The replica that kept running lacks the last writes, and the primary's last AOF file is empty.
function faults.crashes_during_rewrites(c, a, b, d)
	local pid = starve(c, a, b)
	confirm(c, 5)
	for _, id in ipairs { d, a } do
		call(port_of(c, id), { "CONFIG", "SET", "rdb-key-save-delay", 500000 }, { "BGREWRITEAOF" })
	end
	crash(c, { a, d }, function() proc.kill(pid, proc.SIGCONT) end)
end

function faults.corrupt_replica(c, _, b)
	crash(c, { b }, function() corrupt_aof(c, b) end)
	redis.wait_logged(c, b, "/damaged and copying")
end

-- The corrupt log looks longest, so it is elected, and no replica is in sync to take over.
function faults.corrupt_primary_and_crash_of_all(c, a, b, d)
	confirm(c, 20, 2)
	crash(c, { a, b, d }, function() corrupt_aof(c, a) end)
	redis.wait_logged(c, a, "/damaged and copying")
end

-- The only complete AOF has a command that its server no longer knows.
function faults.renamed_command(c, a, b, d)
	call(port_of(c, a), { "SELECT", 3 }, { "FLUSHDB" })
	harness.freeze(c.agents[a].pid)
	local pid = starve(c, a, b)
	confirm(c, 30)
	c.agents[d].flags = { "--redis-config", redis.write_file(c, "settings", 'rename-command FLUSHDB ""\n') }
	crash(c, { a, d }, function()
		cut_aof(c, a)
		proc.kill(pid, proc.SIGCONT)
	end)
	eventually(30000, "the wait for " .. d, function()
		return release.run("cat %s/*.agent.log", c.dir):find("only on " .. d .. "; repair")
	end)
	c.agents[d].flags = nil
	redis.stop(c, d, proc.SIGTERM) -- veena declares it dead at once.
	redis.start(c, d)
end

function faults.administrator(c, a, b)
	local port = port_of(c, a)
	for _, user in ipairs(call(port, { "ACL", "USERS" })) do call(port, { "ACL", "DELUSER", user }) end
	call(port, { "CONFIG", "SET", "appendonly", "no" })
	call(port_of(c, b), { "REPLICAOF", "NO", "ONE" })
	redis.wait_logged(c, b, "changed by hand")
	eventually(10000, "the AOF is back", function() return info(port, "aof_enabled") == "1" end)
end

-- No successor can reach the primary's agent to seal it.
function faults.isolated_with_subscriber(c, a, b, d)
	local port = port_of(c, a)
	local subscriber = c:spawn { "redis-cli", "-p", tostring(port), "subscribe", "news", out = "/dev/null",
		env = { "REDISCLI_AUTH=" .. redis.PASSWORD } }
	eventually(10000, "the subscriber", function() return call(port, { "PUBLISH", "news", 1 }) == 1 end)
	local frozen = { starve(c, a, b), starve(c, a, d), c.nodes[1].pid, c.agents[b].pid, c.agents[d].pid }
	for _, pid in ipairs(frozen) do harness.freeze(pid) end
	local status = proc.wait(subscriber, 20000)
	for _, pid in ipairs(frozen) do proc.kill(pid, proc.SIGCONT) end
	assert.is_number(status)
end

-- Marks and failover continue, whatever the administrator denies to its own user or to the agent's.
function faults.commands_denied(c, a, b, d)
	for _, id in ipairs { a, b, d } do
		assert.equal("OK", call(port_of(c, id), { "ACL", "SETUSER", "default", "-@scripting", "-mset", "-mget", "-client" }))
	end
	for _, rule in ipairs { "-mset", "-@all" } do
		call(port_of(c, a), { "ACL", "SETUSER", "veena:agent", rule }, { "DEL", "__veena__:mark" })
		eventually(20000, "a new mark", function() return call(port_of(c, a), { "GET", "__veena__:mark" }) end)
	end
	crash(c, { (settle(c)) })
end

function faults.endless_script(c, a)
	local port = port_of(c, a)
	call(port, { "CONFIG", "SET", "busy-reply-threshold", 100 })
	c:spawn { "redis-cli", "-p", tostring(port), "EVAL", "redis.call('set', 'x', 1) while true do end", "0",
		env = { "REDISCLI_AUTH=" .. redis.PASSWORD }, out = "/dev/null" }
	eventually(20000, "a new primary", function() return redis.row(c).owner_id ~= a end)
	redis.wait_logged(c, a, "killing redis-server")
end

-- The watchdog cannot connect, and the server goes on serving the clients that it has.
function faults.full_of_clients(c, a)
	local pid = redis.pid(port_of(c, a))
	call(port_of(c, a), { "CONFIG", "SET", "maxclients", 1 })
	harness.freeze(c.agents[a].pid)
	eventually(20000, "the kill", function() return harness.read(("/proc/%d/stat"):format(pid)):find("%) Z ") end)
	proc.kill(c.agents[a].pid, proc.SIGCONT)
end

-- Neither a write without WAIT nor the replication stream is lost.
function faults.planned_stop(c, a, b, d)
	for _, id in ipairs { b, d } do call(port_of(c, id), { "CLIENT", "PAUSE", 700, "WRITE" }) end
	c.values[#c.values + 1] = "unconfirmed"
	assert.equal(1, call(port_of(c, a), { "SADD", "values", "unconfirmed" }))
	assert.equal(0, redis.stop(c, a, proc.SIGTERM))
	confirm(c, 3)
	local primary = port_of(c, redis.row(c).owner_id)
	local full_syncs = info(primary, "sync_full")
	redis.start(c, a)
	settle(c)
	assert.equal(full_syncs, info(primary, "sync_full"))
	assert.is_nil(harness.read(redis.dir(c, a) .. "/state.json"):find("stopped"))
end

-- The successor lacks writes, and the agents that have them respond late.
function faults.one_replica_during_takeover(c, a, b, d)
	harness.freeze(c.agents[a].pid)
	local pid, row = starve(c, a, b), redis.row(c)
	confirm(c, 20)
	harness.freeze(c.agents[d].pid)
	datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
		{ topic_id = row.topic_id, expected_epoch = row.leader_epoch, leader = b }, 200)
	redis.stop(c, a, proc.SIGKILL)
	proc.kill(pid, proc.SIGCONT)
	assert.equal("owner_dead", c.nodes[1]:patch("/v1/topics/kv", { replicas = 1, min_in_sync = 1 }, 409).json.code)
	proc.kill(c.agents[d].pid, proc.SIGCONT)
	redis.start(c, a)
end

-- Starts the agents and a shard of three replicas that the rebalance leaves alone. Returns its assignment.
local function create_fixed(c, agents, min_in_sync)
	redis.begin(c, agents)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = min_in_sync or 1 }, 201)
	c.values = {}
	return redis.wait_copied(c)
end

local function veena(c, words)
	release.run("%s --yes %s", table.concat(datanodes.command(c, os.getenv "VEENA", "admin"), " "), words)
end

local function declare_lost(c, id)
	eventually(60000, "the removal", function() return pcall(veena, c, "members lost --accept-data-loss " .. id) end)
end

-- Backs up veena's state, and returns a function that restores it.
local function back_up(c)
	local node = c.nodes[1]
	veena(c, ("backup %s/backup"):format(c.dir))
	return function()
		node:kill()
		node:wipe()
		veena(c, ("restore %s/backup --data %s"):format(c.dir, node.data))
		node:start():wait_ready()
	end
end

-- The agents without a replica.
local function spares(c)
	local assigned, ids = {}, {}
	for _, replica in ipairs(redis.row(c).replicas) do assigned[replica.id] = true end
	for id in pairs(c.agents) do ids[#ids + 1] = not assigned[id] and id or nil end
	return ids
end

local function change_replicas(c, verb, id)
	datanodes.post(c, "/v1/topics/kv/partitions/0/replicas", { topic_id = redis.row(c).topic_id, [verb] = id }, 200)
end

-- Copies a running shard's files, and returns a function that puts the copy in their place.
local function snapshot(c, id)
	local dir = redis.dir(c, id)
	harness.freeze(c.agents[id].pid)
	release.run("cp -a %s %s/snapshot", dir, c.dir)
	proc.kill(c.agents[id].pid, proc.SIGCONT)
	return function() release.run("rm -r %s && mv %s/snapshot %s", dir, c.dir, dir) end
end

local function case(names)
	redis.case("lose no confirmed write: " .. names, function(c)
		redis.begin(c, 3)
		datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		c.values = {}
		for name in names:gmatch("%S+") do faults[name](c, settle(c)) end
		settle(c)
	end, nil, 5)
end

-- Creates a shard whose servers start only after `release_server`. Returns the primary's id and the others'.
local function create_held(c, agents, frozen)
	local program = redis.write_file(c, "late-server", [[
#!/bin/sh
case $1 in */shards/*) until [ -e "${1%/shards/*}.released" ]; do sleep 0.1; done; esac
exec redis-server "$@"
]])
	release.run("chmod +x %s", program)
	redis.begin(c, agents, function(agent) agent.flags = { "--redis-server", program } end)
	if frozen then harness.freeze(c.agents[frozen].pid) end
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
	c.values = {}
	local replicas = redis.wait_in_sync(c)[1].replicas
	return replicas[1].id, replicas[2].id, replicas[3].id
end

local function release_server(c, id)
	redis.write_file(c, id .. ".released", "")
end

-- Starts the agent again once the shard either waits for it or has a primary without it.
local function start_after_takeover(c, id)
	eventually(20000, "a refusal or a primary", function()
		local a = redis.row(c)
		return (a.fault_reason or ""):find("only on " .. id, 1, true) or
			call(port_of(c, a.owner_id), { "SET", "probe", 1 }) == "OK"
	end)
	redis.start(c, id)
end

describe("Redis agents", function()
	case("planned_stop resync_then_crash short_aof_and_slow_agent")
	case("corrupt_replica administrator short_aof_and_crash_of_all")

	describe("#extended", function()
		case("corrupt_primary_and_crash_of_all crashes_during_rewrites commands_denied")
		case("swapped_databases repeats_after_flush short_aof_then_rewrite")
		case("repeats_with_wait_alone writes_after_rewrites snapshot_of_clean_stop")
		case("endless_full_syncs")
		case("isolated_with_subscriber")
		case("renamed_command")
		case("endless_script")
		case("full_of_clients")
		case("one_replica_during_takeover")

		-- Each flush of the primary takes two seconds, while a client writes. Returns once health names its agent.
		-- Followers wait for their primary for two seconds too, so they can have it replaced as unreachable before its
		-- slow writes have counted.
		local function slow_down_primary(c)
			local port, owner = redis.primary(c, "kv-0"), redis.row(c).owner_id
			c:spawn { "strace", "-f", "-qq", "-o", "/dev/null", "-p", tostring(redis.pid(port)), "-e", "trace=fdatasync",
				"-e", "inject=fdatasync:delay_enter=2000000" }
			-- The writes must not be used up before strace has attached.
			eventually(30000, "a slow write", function()
				local started = proc.now_ms()
				return math.type(call(port, { "INCR", "counter" })) and proc.now_ms() - started >= 2000
			end)
			c:spawn { "redis-cli", "-p", tostring(port), "-r", "60", "INCR", "counter", out = "/dev/null",
				env = { "REDISCLI_AUTH=" .. redis.PASSWORD } }
			eventually(30000, "health names " .. owner, function()
				local reasons = datanodes.get(c, "/v1/health").reasons
				for i, reason in ipairs(reasons) do
					local is_verdict = (i == 1 and reason.code == "replica_stalled") or reason.code == "recently_unreachable"
					if is_verdict and reason.message:find(owner) then return true end
				end
				return false, reasons[1] and reasons[1].message
			end)
			return owner
		end

		redis.case("report a slow disk under an unreplicated shard", function(c)
			redis.begin(c, 1)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
			slow_down_primary(c)
		end, nil, 10)

		redis.case("replace a primary with a slow disk", function(c)
			create_fixed(c, 3)
			confirm(c, 3, 2)
			local slow = slow_down_primary(c)
			eventually(30000, "another agent leads", function() return redis.row(c).owner_id ~= slow end)
			confirm(c, 1)
			assert.equal(4, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 10)

		redis.case("hand over a new shard before a follower has connected", function(c)
			local a, b, d = create_held(c, 3)
			proc.kill(c.agents[a].pid, proc.SIGTERM)
			assert.is_nil(proc.wait(c.agents[a].pid, 1500))
			release_server(c, b)
			release_server(c, d)
			assert.equal(0, (proc.wait(c.agents[a].pid, 30000)))
			confirm(c, 2)
		end, nil, 10)

		redis.case("keep removed replicas and their members until the successor has copied their writes", function(c)
			local row, path = create_fixed(c, 3), "/v1/topics/kv/partitions/0/"
			local a, b, d = settle(c)
			local pid = starve(c, a, b)
			confirm(c, 20)
			datanodes.post(c, path .. "leader", { topic_id = row.topic_id, expected_epoch = row.leader_epoch, leader = b }, 200)
			for _, id in ipairs { a, d } do
				datanodes.post(c, path .. "replicas", { topic_id = row.topic_id, remove = id }, 200)
			end
			datanodes.post(c, "/v1/cluster/members/" .. d .. "/decommission", {}, 204)
			proc.sleep_ms(4000) -- longer than --keep-s
			c.nodes[1]:get("/v1/cluster/members/" .. d, 200)
			proc.kill(pid, proc.SIGCONT)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			redis.wait_logged(c, a, "deleted, confirmed")
			eventually(10000, "the removal", function() return c.nodes[1]:get("/v1/cluster/members/" .. d, 404) end)
		end)

		for _, how in ipairs { "by hand", "by a drain" } do
			redis.case("keep the follower that confirmed writes while the other stalls: removed " .. how, function(c)
				local row, path = create_fixed(c, 3, 2), "/v1/topics/kv/partitions/0/"
				local a, b, d = settle(c)
				local pid, member = starve(c, a, b), "/v1/cluster/members/" .. d
				confirm(c, 30)
				c.nodes[1]:patch("/v1/topics/kv", { replicas = 2 }, 200)
				datanodes.post(c, member .. "/decommission", {}, 204)
				if how == "by a drain" then
					datanodes.post(c, "/v1/control/rebalance/resume", {}, 200)
				else
					datanodes.post(c, path .. "replicas", { topic_id = row.topic_id, remove = d }, 200)
				end
				proc.sleep_ms(4000) -- longer than --keep-s
				assert.matches("kv/0 may still lack", c.nodes[1]:get(member, 200).body)
				crash(c, { a }, function()
					cut_aof(c, a)
					proc.kill(pid, proc.SIGCONT)
				end)
				assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
				eventually(15000, "the removal", function() return c.nodes[1]:get(member, 404) end)
			end, nil, 5)
		end

		redis.case("keep a former primary until a follower has reached its successor", function(c)
			local row, path = create_fixed(c, 3, 2), "/v1/topics/kv/partitions/0/"
			local a, b, d = settle(c)
			local pid = starve(c, a, b)
			confirm(c, 30)
			datanodes.post(c, path .. "leader", { topic_id = row.topic_id, expected_epoch = row.leader_epoch, leader = d }, 200)
			datanodes.post(c, path .. "replicas", { topic_id = row.topic_id, remove = a }, 200)
			proc.sleep_ms(4000) -- longer than --keep-s
			crash(c, { d }, function()
				release.run("truncate -s 0 %s/appendonlydir/*.incr.aof", redis.dir(c, d))
				proc.kill(pid, proc.SIGCONT)
			end)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			redis.wait_logged(c, a, "deleted, confirmed")
		end, nil, 5)

		redis.case("read a former primary that was removed while its successor was down", function(c)
			local row = create_fixed(c, 3, 2)
			local a, b, d = settle(c)
			redis.stop(c, b, proc.SIGTERM)
			confirm(c, 30)
			redis.stop(c, a, proc.SIGTERM)
			redis.wait_logged(c, d, "leads in epoch")
			harness.freeze(c.agents[d].pid)
			for _, id in ipairs { a, b } do redis.start(c, id) end
			eventually(10000, "the restart", function()
				return datanodes.get(c, "/v1/cluster/members/" .. a).status == "alive"
			end)
			datanodes.post(c, "/v1/topics/kv/partitions/0/replicas", { topic_id = row.topic_id, remove = a }, 200)
			crash(c, { d }, function() cut_aof(c, d) end)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			redis.wait_logged(c, a, "deleted, confirmed")
		end)

		for _, fate in ipairs { "lost", "rolled back" } do
			redis.case("read a former replica that only veena lists: the primary's files are " .. fate, function(c)
				create_fixed(c, 4, 2)
				local a, b, d = settle(c)
				local e = spares(c)[1]
				local function former() return datanodes.get(c, "/v1/confirm/topics/kv/partitions/0").former_replicas end
				for _, id in ipairs { b, d } do redis.stop(c, id, proc.SIGTERM) end
				local roll_back = snapshot(c, a)
				change_replicas(c, "add", e)
				confirm(c, 20)
				change_replicas(c, "remove", e)
				local listed = former()
				crash(c, { a }, function()
					if fate == "lost" then release.run("rm -r %s", redis.dir(c, a)) else roll_back() end
					for _, id in ipairs { b, d } do redis.start(c, id) end
				end)
				assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
				redis.wait_logged(c, e, "deleted, confirmed")
				assert.same({ e }, listed)
				assert.is_nil(former())
			end, nil, 5)
		end

		redis.case("prefer the followers to a snapshot from before the shard had replicas", function(c)
			redis.begin(c, 3)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
			redis.primary(c, "kv-0")
			local a = redis.row(c).owner_id
			local roll_back = snapshot(c, a)
			veena(c, "topics alter kv --replicas 3 --min-in-sync 2")
			c.values = {}
			local _, b, d = settle(c)
			confirm(c, 30, 2)
			-- The old primary must be back in time for the takeover.
			for _, id in ipairs { b, d } do harness.freeze(c.agents[id].pid) end
			crash(c, { a }, roll_back)
			eventually(20000, "an election", function() return redis.row(c).owner_id ~= a end)
			for _, id in ipairs { b, d } do proc.kill(c.agents[id].pid, proc.SIGCONT) end
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end)

		redis.case("after a restore, read a crashed replica that joined since the backup", function(c)
			create_fixed(c, 4, 2)
			local a, b, d = settle(c)
			local e, restore = spares(c)[1], back_up(c)
			local function saved(id) return harness.http.decode(harness.read(redis.dir(c, id) .. "/state.json")).offset end
			for _, id in ipairs { b, d } do redis.stop(c, id, proc.SIGTERM) end
			-- With equal checkpoints, recovery prefers the three replicas of the backup.
			eventually(10000, "the checkpoint", function() return saved(a) >= saved(b) end)
			local roll_back = snapshot(c, a)
			change_replicas(c, "add", e)
			confirm(c, 1)
			eventually(10000, "the AOF", function() return info(port_of(c, e), "aof_rewrite_in_progress") == "0" end)
			confirm(c, 30)
			crash(c, { a, e }, function()
				roll_back()
				restore()
				for _, id in ipairs { b, d } do redis.start(c, id) end
			end)
			eventually(30000, "the recovery", function() return pcall(veena, c, "recovery adopt") end)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("after a restore, release a shard to its new followers if its owner is down", function(c)
			redis.begin(c, 3)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
			redis.primary(c, "kv-0")
			local restore = back_up(c)
			veena(c, "topics alter kv --replicas 3 --min-in-sync 2")
			c.values = {}
			local a, b, d = settle(c)
			confirm(c, 30)
			redis.stop(c, a, proc.SIGKILL)
			restore()
			for _, id in ipairs { b, d } do redis.wait_logged(c, id, "reported the inventory") end
			veena(c, "recovery release")
			declare_lost(c, a)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		for _, late in ipairs { "the old primary", "its follower", "its follower, after the takeover" } do
			redis.case("after a restore and a release to stale replicas, keep the writes of " .. late, function(c)
				create_fixed(c, 4, 1)
				local a, b, d = settle(c)
				local e, restore = spares(c)[1], back_up(c)
				local frozen = { c.agents[b].pid, c.agents[d].pid }
				for _, pid in ipairs(frozen) do harness.freeze(pid) end
				frozen[3], frozen[4] = starve(c, a, b), starve(c, a, d)
				change_replicas(c, "add", e)
				confirm(c, 1)
				eventually(10000, "the AOF", function() return info(port_of(c, e), "aof_rewrite_in_progress") == "0" end)
				confirm(c, 30)
				for _, id in ipairs { e, a } do redis.stop(c, id, proc.SIGKILL) end
				restore()
				for _, pid in ipairs(frozen) do proc.kill(pid, proc.SIGCONT) end
				for _, id in ipairs { b, d } do redis.wait_logged(c, id, "reported the inventory") end
				veena(c, "recovery release")
				if late == "the old primary" then
					veena(c, "recovery finish --accept-data-loss")
					start_after_takeover(c, a)
					redis.start(c, e)
				elseif late == "its follower" then
					-- The waiting leader hears from the emptied primary, but cannot learn of the follower.
					local leader = redis.row(c).owner_id
					redis.wait_logged(c, leader, "only on " .. a)
					harness.freeze(c.agents[leader].pid)
					release.run("rm -r %s", redis.dir(c, a))
					for _, id in ipairs { a, e } do redis.start(c, id) end
					redis.wait_logged(c, e, "reported the inventory")
					c.nodes[1]:kill()
					proc.kill(c.agents[leader].pid, proc.SIGCONT)
					proc.sleep_ms(1000)
					c.nodes[1]:start():wait_ready()
				else
					declare_lost(c, a)
					redis.primary(c, "kv-0")
					redis.start(c, e)
					redis.wait_logged(c, e, "reported the inventory")
					return assert.equal("data_loss", c.nodes[1]:post("/v1/recovery/finish", "{}", 409).json.code)
				end
				assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			end, nil, 5)
		end

		redis.case("after a restore, read a late host that the leader's watch has not shown yet", function(c)
			create_fixed(c, 3, 1)
			local a, b, d = settle(c)
			local restore = back_up(c)
			for _, id in ipairs { b, d } do redis.stop(c, id, proc.SIGTERM) end
			c.agents.r4 = { port = proc.free_ports(1)[1], rack = "r4" }
			redis.start(c, "r4")
			redis.wait_logged(c, "r4", "registered")
			change_replicas(c, "add", "r4")
			confirm(c, 30)
			eventually(10000, "the AOF", function() return info(port_of(c, "r4"), "aof_rewrite_in_progress") == "0" end)
			for _, id in ipairs { "r4", a } do redis.stop(c, id, proc.SIGKILL) end
			release.run("rm -r %s", redis.dir(c, a))
			restore()
			redis.start(c, b)
			redis.wait_logged(c, b, "reported the inventory")
			veena(c, "recovery release")
			redis.wait_logged(c, b, "may exist only on")
			harness.freeze(c.agents[b].pid)
			c.nodes[1]:kill()
			c.nodes[1]:start():wait_ready()
			for _, id in ipairs { a, d, "r4" } do redis.start(c, id) end
			redis.wait_logged(c, "r4", "reported the inventory")
			proc.kill(c.agents[b].pid, proc.SIGCONT)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("fail over as usual once a restored shard has had a primary", function(c)
			create_fixed(c, 3, 2)
			local ids = { settle(c) }
			back_up(c)()
			for _, id in ipairs(ids) do redis.wait_logged(c, id, "reported the inventory") end
			veena(c, "recovery release")
			local a = settle(c)
			redis.stop(c, a, proc.SIGKILL)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("after a restore, release a shard whose newest follower joined since the backup", function(c)
			create_fixed(c, 4, 2)
			local a, b, d = settle(c)
			local e, restore = spares(c)[1], back_up(c)
			change_replicas(c, "add", e)
			redis.wait_in_sync(c, 4)
			change_replicas(c, "remove", d)
			redis.wait_logged(c, d, "deleted, confirmed")
			redis.stop(c, b, proc.SIGTERM)
			confirm(c, 30)
			redis.stop(c, a, proc.SIGKILL)
			restore()
			redis.start(c, b)
			for _, id in ipairs { b, e } do redis.wait_logged(c, id, "reported the inventory") end
			veena(c, "recovery release")
			assert.equal(e, redis.row(c).owner_id)
			start_after_takeover(c, a)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("after a restore, keep the replicas that the topic gained since the backup", function(c)
			redis.begin(c, 3)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 3, replicas = 1 }, 201)
			redis.primary(c, "kv-0")
			local restore = back_up(c)
			veena(c, "topics alter kv --replicas 3 --min-in-sync 2")
			c.values = {}
			local a = settle(c)
			confirm(c, 30, 2)
			crash(c, { a }, function()
				cut_aof(c, a)
				restore()
			end)
			eventually(30000, "the recovery", function() return pcall(veena, c, "recovery adopt") end)
			assert.equal(3, datanodes.get(c, "/v1/topics/kv").replicas)
			settle(c)
		end, nil, 5)

		for _, outcome in ipairs { "they return", "the topic is unclean" } do
			redis.case("after a restore, wait for hosts that the backup lacks until " .. outcome, function(c)
				redis.begin(c, 1)
				datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 1 }, 201)
				redis.primary(c, "kv-0")
				local restore, late = back_up(c), { "r2", "r3" }
				for i, port in ipairs(proc.free_ports(#late)) do
					c.agents[late[i]] = { port = port, rack = late[i] }
					redis.start(c, late[i])
				end
				c.values = {}
				redis.wait_copied(c)
				settle(c)
				redis.stop(c, "r1", proc.SIGTERM)
				confirm(c, 30)
				for _, id in ipairs(late) do redis.stop(c, id, proc.SIGKILL) end
				restore()
				redis.start(c, "r1")
				redis.wait_logged(c, "r1", "accept the loss with the topic's `unclean`")
				if outcome == "they return" then
					for _, id in ipairs(late) do redis.start(c, id) end
				else
					c.nodes[1]:patch("/v1/topics/kv", { unclean = true }, 200)
				end
				assert.equal(outcome == "they return" and 31 or 1, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			end, nil, 5)
		end

		redis.case("after a restore, wait for a confirming host that the backup has as removed", function(c)
			create_fixed(c, 3, 2)
			local a, b, d = settle(c)
			redis.stop(c, d, proc.SIGTERM)
			eventually(20000, "the removal", function() return pcall(veena, c, "members lost " .. d) end)
			release.run("rm -r %s/%s", c.dir, d)
			local restore = back_up(c)
			veena(c, "members admit " .. d)
			veena(c, "control resume rebalance")
			redis.start(c, d)
			settle(c)
			redis.stop(c, b, proc.SIGTERM)
			harness.freeze(c.agents[a].pid) -- No later mark reveals the cut.
			confirm(c, 30)
			crash(c, { a }, function()
				redis.stop(c, d, proc.SIGKILL)
				cut_aof(c, a)
				restore()
				redis.start(c, b)
			end)
			eventually(30000, "the recovery", function() return pcall(veena, c, "recovery adopt") end)
			start_after_takeover(c, d)
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("after a restore, wait for silent hosts of the backup until they are declared lost", function(c)
			create_fixed(c, 5, 2)
			local _, b, d = settle(c)
			local restore = back_up(c)
			for _, id in ipairs(spares(c)) do change_replicas(c, "add", id) end
			confirm(c, 1, 4)
			for _, id in ipairs { b, d } do
				change_replicas(c, "remove", id)
				redis.wait_logged(c, id, "deleted, confirmed")
				redis.stop(c, id, proc.SIGKILL)
			end
			confirm(c, 20, 2)
			restore()
			eventually(30000, "the reports", function() return #datanodes.get(c, "/v1/recovery").waiting_for == 2 end)
			veena(c, "recovery release")
			eventually(20000, "a refusal", function() return redis.row(c).fault_reason:find("veena members lost", 1, true) end)
			for _, id in ipairs { b, d } do declare_lost(c, id) end
			assert.equal(#c.values, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		redis.case("wait for hosts that start before their disks are mounted", function(c)
			create_fixed(c, 3, 2)
			local a, b, d = settle(c)
			harness.freeze(c.agents[a].pid)
			local pid = starve(c, a, b)
			confirm(c, 20)
			crash(c, { a, d }, function()
				proc.kill(pid, proc.SIGCONT)
				redis.wait_logged(c, b, "acknowledged writes may exist only on")
				-- An agent exits when veena refuses its disk, so delay that until the new primary has asked it.
				harness.freeze(c.nodes[1].pid)
				for _, id in ipairs { a, d } do
					release.run("cd %s && mv %s %s.disk", c.dir, id, id)
					redis.start(c, id)
				end
				socket.sleep(3)
				proc.kill(c.nodes[1].pid, proc.SIGCONT)
				for _, id in ipairs { a, d } do
					redis.wait_logged(c, id, "this is not the disk")
					redis.stop(c, id, proc.SIGKILL)
					release.run("cd %s && rm -r %s && mv %s.disk %s", c.dir, id, id, id)
				end
			end)
			settle(c)
		end, nil, 5)

		redis.case("stop naming a host that has returned", function(c)
			create_fixed(c, 3, 2)
			local a, b, d = settle(c)
			local function wait_named(pattern)
				eventually(40000, pattern, function() return (redis.row(c).fault_reason or ""):find(pattern) end)
			end
			harness.freeze(c.agents[a].pid)
			local pid = starve(c, a, b)
			confirm(c, 20)
			crash(c, { a }, function()
				crash(c, { d }, function()
					proc.kill(pid, proc.SIGCONT)
					wait_named("only on r%d and r%d;")
				end)
				wait_named("only on " .. a .. ";")
			end)
			settle(c)
		end, nil, 5)

		redis.case("do not take an emptied replica for a new one when an election puts it in sync", function(c)
			redis.begin(c, 2)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 2 }, 201)
			c.values = {}
			local row = redis.wait_copied(c)
			local a, b = row.replicas[1].id, row.replicas[2].id
			confirm(c, 2)
			redis.stop(c, b, proc.SIGTERM)
			crash(c, { a }, function() release.run("rm -r %s", redis.dir(c, a)) end)
			eventually(20000, "no leader", function() return redis.row(c).owner_id == "" end)
			eventually(20000, "the election", function()
				c.nodes[1]:post("/v1/topics/kv/partitions/0/elect", { topic_id = row.topic_id, accept_data_loss = true })
				return redis.row(c).owner_id == a
			end)
			start_after_takeover(c, b)
			assert.equal(2, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
		end, nil, 5)

		for _, fate in ipairs { "stopped", "deleted" } do
			redis.case("keep a new shard's writes whose follower was removed and " .. fate, function(c)
				local a, b, d = create_held(c, 3, "r3") -- It never sees the first assignment.
				assert.equal("r3", d)
				release_server(c, a)
				release_server(c, b)
				confirm(c, 2)
				datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
				datanodes.post(c, "/v1/topics/kv/partitions/0/replicas", { topic_id = redis.row(c).topic_id, remove = b }, 200)
				c.nodes[1]:patch("/v1/topics/kv", { replicas = 2 }, 200)
				redis.stop(c, b, proc.SIGTERM)
				if fate ~= "stopped" then -- Only servers before format 4 confirm this deletion.
					release.run("rm -r %s", redis.dir(c, b))
					redis.start(c, b)
				end
				redis.stop(c, a, proc.SIGKILL)
				release_server(c, d)
				proc.kill(c.agents[d].pid, proc.SIGCONT)
				eventually(20000, "a refusal or a primary", function()
					local log = harness.read(("%s/%s.agent.log"):format(c.dir, d))
					return log:find("only on " .. a, 1, true) or log:find("leads in epoch", 1, true)
				end)
				redis.start(c, a)
				if fate == "stopped" then redis.start(c, b) end
				assert.equal(2, call(redis.primary(c, "kv-0"), { "SCARD", "values" }))
			end, nil, 10)
		end

		-- The second follower shares the first one's RDB, so it starts below the offset at which it was admitted.
		redis.case("keep a write that a new replica confirms before it has caught up", function(c)
			local a, b, d = create_held(c, 3)
			release_server(c, a)
			local port = redis.primary(c, "kv-0")
			local primary = redis.pid(port)
			call(port, { "CONFIG", "SET", "repl-diskless-sync", "no", "rdb-key-save-delay", 1500000 })
			release_server(c, b)
			eventually(10000, "the RDB", function() return info(port, "rdb_bgsave_in_progress") == "1" end)
			local client = assert(socket.connect("127.0.0.1", port))
			client:settimeout(30)
			client:send(("AUTH %s\r\nSET k kept\r\nINCR __veena__\r\nWAIT 1 0\r\n"):format(redis.PASSWORD))
			for _ = 1, 3 do assert.matches("^[+:]", assert(client:receive())) end
			call(port, { "EVAL", "local x = ('x'):rep(1e6) for i = 1, 60 do redis.call('SET', 'filler', x) end", 0 })
			release_server(c, d)
			eventually(10000, "both followers", function() return info(port, "connected_slaves") == "2" end)
			local starved = starve(c, a, b)
			assert.equal(":1", client:receive())
			proc.kill(primary, proc.SIGKILL)
			redis.stop(c, a, proc.SIGKILL)
			client:close()
			proc.kill(starved, proc.SIGCONT)
			start_after_takeover(c, a)
			assert.equal("kept", call(redis.primary(c, "kv-0"), { "GET", "k" }))
		end)

		redis.case("admit a replica only once every in-sync follower knows of it", function(c)
			redis.begin(c, 3)
			datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 2 }, 201)
			c.values = {}
			confirm(c, 2)
			local a = redis.wait_in_sync(c, 2)[1]
			local port, follower = port_of(c, a.owner_id), c.agents[a.replicas[2].id].pid
			harness.freeze(follower)
			c.nodes[1]:patch("/v1/topics/kv", { replicas = 3 }, 200)
			eventually(20000, "the new replica connects", function() return info(port, "connected_slaves") == "2" end)
			for _, replica in ipairs(redis.row(c).replicas) do
				assert.is_falsy(replica.id == a.replicas[2].id and replica.in_sync)
			end
			proc.kill(follower, proc.SIGCONT)
			settle(c)
		end, nil, 5)
	end)
end)
