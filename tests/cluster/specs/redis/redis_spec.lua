-- Real Redis under three servers with authentication on. No write that WAIT 1 has confirmed may be lost.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local proc, eventually, call = harness.proc, harness.eventually, redis.call

local SHARDS = harness.scaled(1, 4)

local row, port_of = redis.row, redis.port_of

local function case(name, fn)
	redis.case(name, fn, 3, 2)
end

local function verify(c)
	redis.wait_in_sync(c)
	for shard = 0, SHARDS - 1 do
		redis.write_after(c, "kv-" .. shard, proc.now_ms())
		assert.equal(0, (redis.count_lost(c, "kv-" .. shard)))
	end
end

local function begin(c, agents, prepare)
	redis.begin(c, agents, prepare)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = SHARDS, replicas = 3, min_in_sync = 2 }, 201)
	redis.start_traffic(c, SHARDS, 0.01)
	datanodes.rotate_token(c, "agent") -- The agents continue with the new one.
	verify(c)
end

-- On a busy machine, a replica that has recovered can be elected again before another one has confirmed a write.
local function wait_replaced(c, id)
	eventually(30000, id .. " is replaced", function() return row(c).owner_id ~= id end)
	eventually(30000, "its successor acknowledges", function()
		local is_elected_again = row(c).owner_id == id
		return redis.write_after(c, "kv-0", proc.now_ms()).port ~= port_of(c, id) or is_elected_again
	end)
end

-- After an early handover, the old primary accepts writes until its lease ends, but can confirm none.
local function assert_fenced(port)
	local confirmations = 0
	eventually(20000, "the fence", function()
		local stored, replicas = call(port, { "SET", "stale", 1 }, { "WAIT", 1, 20 })
		confirmations = confirmations + (stored == "OK" and math.tointeger(replicas) or 0)
		return stored.err
	end)
	assert.equal(0, confirmations)
end

local faults = {}

function faults.kill_redis(c, id, port)
	proc.kill(redis.pid(port), proc.SIGKILL)
	wait_replaced(c, id)
end

function faults.kill_host(c, id)
	redis.stop(c, id, proc.SIGKILL)
	wait_replaced(c, id)
	redis.start(c, id)
end

function faults.empty_restart(c, id)
	redis.stop(c, id, proc.SIGKILL)
	assert(os.rename(c.dir .. "/" .. id, c.dir .. "/" .. id .. ".old"))
	redis.start(c, id, "--accept-data-loss")
	wait_replaced(c, id)
end

-- The old primary may wake up before its fence does, but it has no replica left.
function faults.freeze_host(c, id, port)
	local pid = redis.pid(port)
	harness.freeze(pid)
	harness.freeze(c.agents[id].pid)
	wait_replaced(c, id)
	proc.kill(pid, proc.SIGCONT)
	assert.equal(0, eventually(10000, "a reply", function()
		local stored, replicas = call(port, { "SET", "stale", 1 }, { "WAIT", 1, 20 })
		return stored == "OK" and replicas or 0
	end))
	proc.kill(c.agents[id].pid, proc.SIGCONT)
end

function faults.freeze_redis(c, id, port)
	local pid = redis.pid(port)
	harness.freeze(pid)
	wait_replaced(c, id)
	proc.kill(pid, proc.SIGCONT)
end

function faults.freeze_agent(c, id, port)
	local subscriber = c:spawn { "redis-cli", "-p", tostring(port), "subscribe", "news", out = "/dev/null",
		env = { "REDISCLI_AUTH=" .. redis.PASSWORD } }
	eventually(10000, "the subscriber", function() return call(port, { "PUBLISH", "news", 1 }) == 1 end)
	harness.freeze(c.agents[id].pid)
	wait_replaced(c, id)
	assert_fenced(port)
	assert.is_number(proc.wait(subscriber, 10000))
	proc.kill(c.agents[id].pid, proc.SIGCONT)
end

function faults.cut_off(c, id, port)
	harness.freeze(c.agents[id].relay)
	wait_replaced(c, id)
	assert_fenced(port)
	assert.is_false(call(c.agents[id].port, { "SENTINEL", "get-master-addr-by-name", "kv-0" }))
	proc.kill(c.agents[id].relay, proc.SIGCONT)
end

-- veena elects an in-sync replica that lacks acknowledged writes, and only the third replica can supply them.
function faults.elect_laggard(c, id, port)
	local a = redis.wait_copied(c)
	local laggard = a.replicas[2].id
	call(port_of(c, laggard), { "CONFIG", "SET", "masterauth", "wrong" }, { "CLIENT", "KILL", "TYPE", "master" })
	local stored, replicas = call(port, { "SET", "late", "kept" }, { "WAIT", 1, 5000 })
	assert.same({ "OK", true }, { stored, replicas >= 1 }) -- The laggard's agent restores its password within seconds.
	local pid = redis.pid(port)
	harness.freeze(pid)
	datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
		{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = laggard }, 200)
	wait_replaced(c, id)
	eventually(30000, "the late write", function() return call(port_of(c, laggard), { "GET", "late" }) == "kept" end)
	proc.kill(pid, proc.SIGCONT)
end

function faults.kill_all(c)
	for _, agent in pairs(c.agents) do proc.kill(agent.pid, proc.SIGKILL) end
	for id, agent in pairs(c.agents) do
		proc.wait(agent.pid, 10000)
		redis.start(c, id)
	end
end

-- Every server crashes, while each agent keeps its release.
function faults.kill_all_servers(c)
	local pids = {}
	for id in pairs(c.agents) do pids[id] = redis.pid(port_of(c, id)) end
	for _, pid in pairs(pids) do proc.kill(pid, proc.SIGKILL) end
end

function faults.rolling_restart(c)
	for id in pairs(c.agents) do
		assert.equal(0, redis.stop(c, id, proc.SIGTERM))
		assert.not_equal(id, row(c).owner_id)
		redis.start(c, id)
		redis.wait_in_sync(c)
	end
end

function faults.lose_controller(c, id)
	local leader = c:leader()
	leader:kill()
	faults.kill_host(c, id)
	leader:start():wait_ready()
end

function faults.drain(c, id)
	datanodes.post(c, "/v1/control/rebalance/resume", "{}", 200)
	datanodes.post(c, "/v1/cluster/members/" .. id .. "/decommission", "{}", 204)
	eventually(60000, "the drain", function()
		return #datanodes.get(c, "/v1/assignments?member=" .. id).assignments == 0
	end)
	redis.write_after(c, "kv-0", proc.now_ms())
end

local function veena(c, ...)
	local argv = datanodes.command(c, os.getenv("VEENA") or "build/veena", "admin", "--yes", ...)
	argv.out = c.dir .. "/veena.out"
	return assert(proc.wait(assert(proc.spawn(argv)), 60000) == 0, harness.read(argv.out))
end

-- The backup names a former primary.
function faults.restore(c, id, port)
	local first = c.nodes[1]
	veena(c, "backup", c.dir .. "/backup")
	faults.kill_redis(c, id, port)
	port = redis.primary(c, "kv-0")
	for _, node in ipairs(c.nodes) do
		node:kill()
		node:wipe()
		node.joiner = node ~= first
	end
	eventually(10000, "the outage stops writes", function() return call(port, { "SET", "probe", 1 }).err end)
	c.join, c.peers = first:cluster_addr(), nil
	veena(c, "restore", c.dir .. "/backup", "--data", first.data)
	for _, node in ipairs(c.nodes) do node:start(node == first and { "--bootstrap" } or nil):wait_ready() end
	eventually(30000, "the recovery", function()
		veena(c, "recovery", "adopt")
		-- The former primary may still have writes that it never confirmed. No other log can be at risk.
		local report = datanodes.get(c, "/v1/recovery")
		for _, log in ipairs(report.deletable) do assert.is_true(not log.at_risk or log.member == id) end
		return veena(c, "recovery", "finish", report.at_risk > 0 and "--accept-data-loss" or nil)
	end)
end

local function inject(c, names)
	for name in names:gmatch("%S+") do
		local id = redis.wait_in_sync(c)[1].owner_id
		faults[name](c, id, port_of(c, id))
		verify(c)
	end
end

describe("Redis agents", function()
	case("lose no confirmed write to kills, freezes and a cut-off", function(c)
		begin(c, 3, function(agent)
			local port = proc.free_ports(1)[1]
			agent.via = setmetatable({ nodes = { { http_port = port } } }, { __index = c })
			agent.relay = c:spawn { "lua5.4", "tests/cluster/programs/relay.lua", tostring(port),
				tostring(c.nodes[1].http_port), "", "" }
		end)
		inject(c, "elect_laggard empty_restart freeze_agent cut_off kill_all")
		inject(c, harness.scaled("", "freeze_redis freeze_host"))
	end)

	case("lose no confirmed write to restarts, a restore and a drain #extended", function(c)
		begin(c, 4)
		inject(c, "rolling_restart lose_controller restore drain")
	end)

	redis.case("show clients only a pause, a closed connection or READONLY in a planned handover", function(c)
		-- The first successor has not finished its first copy yet.
		local settings = redis.write_file(c, "settings", "rdb-key-save-delay 100000\n")
		redis.begin(c, 3, function(agent) agent.flags = { "--redis-config", settings } end)
		local out = c.dir .. "/client"
		c:spawn { "/usr/bin/python3", "tests/cluster/programs/redis_client.py", out = out,
			env = { "REDISCLI_AUTH=" .. redis.PASSWORD }, table.concat(c.sentinels, ",") }
		datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		redis.wait_in_sync(c)
		redis.primary(c, "kv-0")
		local function wait_for_client()
			local size = #harness.read(out)
			eventually(30000, "the client's writes", function() return #harness.read(out) > size + 200 end)
		end
		for round = 1, harness.scaled(3, 12) do
			wait_for_client()
			local a = redis.wait_in_sync(c)[1]
			if round % 3 == 0 then
				redis.stop(c, a.owner_id, proc.SIGTERM)
				redis.start(c, a.owner_id)
			else
				datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
					{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = a.replicas[2].id }, 200)
			end
			redis.primary(c, "kv-0")
		end
		wait_for_client()
		local last = 0
		for line in harness.read(out):gmatch("([^\n]*)\n") do
			assert((tonumber(line) or 0) > last, ("%s after %d"):format(line, last)) -- Even writes without WAIT are kept.
			last = tonumber(line)
		end
	end)

	if release.tree and harness.scaled(false, true) then
		redis.case("lose no confirmed write in an upgrade from the previous release", function(c)
			c.redis_tree, c.redis_program = release.tree, release.veena
			begin(c, 3)
			c.redis_tree, c.redis_program = nil, nil
			for id in pairs(c.agents) do
				assert.equal(0, redis.stop(c, id, proc.SIGTERM))
				redis.start(c, id)
				inject(c, "kill_redis kill_all_servers")
			end
		end, nil, 2)

		redis.case("open the shards of the previous release after a crash of all hosts", function(c)
			c.redis_tree, c.redis_program = release.tree, release.veena
			begin(c, 3)
			c.redis_tree, c.redis_program = nil, nil
			inject(c, "kill_all kill_all")
		end, nil, 2)
	elseif harness.scaled(false, true) then
		pending("upgrade from the previous release: " .. release.missing)
	end

	redis.case("refuse an agent that knows no marks", function(c)
		redis.begin(c, 1)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
		local port = redis.primary(c, "kv-0")
		local request = ('{"key":"kv-%s-0","id":"r9","to":"r1","epoch":1000}'):format(row(c).topic_id)
		for _, action in ipairs { "seal", "lend", "follow" } do
			assert.matches("r9 is older than 0.4.0; upgrade it", call(c.sentinels[1], { "VEENA", action, request }).err)
		end
		assert.equal("OK", call(port, { "SET", "unsealed", 1 }))
	end)

	redis.case("require the password, and move and delete a shard without replicas", function(c)
		redis.begin(c, 2)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 1 }, 201)
		local port, agent, a = redis.primary(c, "kv-0"), c.sentinels[1], row(c)
		assert.matches("NOAUTH", redis.raw(port, { "GET", "k" }).err)
		assert.matches("NOAUTH", redis.raw(agent, { "SENTINEL", "masters" }).err)
		assert.matches("WRONGPASS", redis.raw(agent, { "AUTH", "wrong" }).err)
		redis.wait_logged(c, "r1", "wrong user or password from 127.0.0.1; failed logins so far: 1")
		assert.matches("Protocol error", redis.raw(agent, "*x\r\n").err)
		assert.matches("invalid", call(agent, { "VEENA", "seal", '{"key":"../x-1","id":"a","epoch":1}' }).err)
		assert.matches("No such master", call(agent, { "SENTINEL", "master", "other-0" }).err)

		local events = c.dir .. "/events"
		c:spawn { "redis-cli", "-p", tostring(agent), "subscribe", "+switch-master", out = events,
			env = { "REDISCLI_AUTH=" .. redis.PASSWORD } }
		eventually(10000, "the subscription", function()
			return harness.read(events):find("subscribe") and call(agent, { "SENTINEL", "get-master-addr-by-name", "kv-0" })
		end)
		datanodes.post(c, "/v1/topics/kv/partitions/0/move",
			{ topic_id = a.topic_id, target = a.owner_id == "r1" and "r2" or "r1" }, 202)
		local count = 0
		eventually(30000, "the move", function()
			count = math.tointeger(call(port, { "INCR", "count" })) or count
			return row(c).owner_id ~= a.owner_id
		end)
		local moved = redis.primary(c, "kv-0")
		assert.equal(tostring(count), call(moved, { "GET", "count" }))
		eventually(10000, "the event", function()
			return harness.read(events):find(("kv-0 127.0.0.1 %d 127.0.0.1 %d"):format(port, moved), 1, true)
		end)
		eventually(15000, "the deletion", function() return not pcall(port_of, c, a.owner_id) end)
	end, 3)
end)
