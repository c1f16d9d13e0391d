-- States that Redis enters by itself, through its disk or through an administrator. No confirmed write may be lost.

local aof = dofile "contrib/redis/aof.lua"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local proc, eventually, call, port_of = harness.proc, harness.eventually, redis.call, redis.port_of

local function info(port, name)
	return call(port, { "INFO" }):match("\n" .. name .. ":([^\r]*)")
end

local function confirm(c, count, replicas)
	for _ = 1, count do
		local value = tostring(#c.values + 1)
		eventually(20000, "a confirmed write", function()
			local added, acks = call(port_of(c, redis.row(c).owner_id), { "SADD", "values", value },
				{ "WAIT", replicas or 1, 500 })
			return math.type(added) and acks >= (replicas or 1)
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

local faults = {}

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

-- The rewrite leaves no trace of the cut in the files, and the offsets of an idle shard give no evidence either.
function faults.short_aof_then_rewrite(c, a, _, d)
	confirm(c, 50, 2)
	eventually(10000, "a checkpoint", function()
		local size = harness.read(redis.dir(c, a) .. "/state.json"):match('"reported":"(%d+)"')
		return size == info(port_of(c, a), "aof_current_size")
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
	local pid = redis.pid(port_of(c, b))
	harness.freeze(pid)
	for _, user in ipairs(call(port_of(c, a), { "ACL", "USERS" })) do
		if user:find("veena-" .. b, 1, true) then call(port_of(c, a), { "CLIENT", "KILL", "USER", user }) end
	end
	confirm(c, 5)
	for _, id in ipairs { d, a } do
		call(port_of(c, id), { "CONFIG", "SET", "rdb-key-save-delay", 500000 }, { "BGREWRITEAOF" })
	end
	assert.matches("values" .. #c.values .. "$", (aof.tail(redis.dir(c, a)):gsub("values%d", "values")))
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

function faults.administrator(c, a, b)
	local port = port_of(c, a)
	for _, user in ipairs(call(port, { "ACL", "USERS" })) do call(port, { "ACL", "DELUSER", user }) end
	call(port, { "CONFIG", "SET", "appendonly", "no" })
	call(port_of(c, b), { "REPLICAOF", "NO", "ONE" })
	redis.wait_logged(c, b, "changed by hand")
	eventually(10000, "the AOF is back", function() return info(port, "aof_enabled") == "1" end)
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

describe("Redis agents", function()
	case("planned_stop resync_then_crash short_aof_and_slow_agent")
	case("corrupt_replica administrator short_aof_and_crash_of_all")
	case("corrupt_primary_and_crash_of_all crashes_during_rewrites")
	case("short_aof_then_rewrite")
	if harness.scaled(false, true) then
		case("endless_script")
		case("full_of_clients")
	end
end)
