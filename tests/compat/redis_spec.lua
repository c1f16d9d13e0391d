-- Redis shards whose agents, or whose directories, are partly those of an earlier release.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local proc, eventually, call, port_of = harness.proc, harness.eventually, redis.call, redis.port_of

local function set_old(agent, is_old)
	agent.tree, agent.program = is_old and release.tree or nil, is_old and release.veena or nil
end

local function begin(c, count, flags)
	redis.begin(c, count, function(agent)
		set_old(agent, true)
		agent.flags = flags
	end)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics",
		{ name = "kv", partitions = 1, replicas = count, min_in_sync = count > 1 and 2 or nil }, 201)
	return redis.primary(c, "kv-0")
end

local function restart(c, id, is_old)
	assert.equal(0, redis.stop(c, id, proc.SIGTERM))
	set_old(c.agents[id], is_old)
	redis.start(c, id)
	redis.write_after(c, "kv-0", proc.now_ms())
	redis.wait_in_sync(c)
end

local function assert_complete(c)
	redis.write_after(c, "kv-0", proc.now_ms())
	assert.equal(0, (redis.count_lost(c, "kv-0")))
end

-- The primary crashes and loses its last writes, which only a running follower has. The third replica has restarted.
-- Returns the ids of the first two, once the shard waits with this message.
local function cut_primary(c, is_primary_old, message)
	begin(c, 3)
	redis.start_traffic(c, 1, 0.05)
	local replicas = redis.wait_in_sync(c)[1].replicas
	local a, b, d = replicas[1].id, replicas[2].id, replicas[3].id
	restart(c, is_primary_old and b or a, false)
	eventually(30000, a .. " leads", function()
		local row = redis.row(c)
		c.nodes[1]:post("/v1/topics/kv/partitions/0/leader",
			{ topic_id = row.topic_id, expected_epoch = row.leader_epoch, leader = a })
		return row.owner_id == a and redis.write_after(c, "kv-0", proc.now_ms())
	end)
	redis.wait_in_sync(c)
	redis.stop(c, d, proc.SIGKILL)
	harness.freeze(c.agents[a].pid)
	redis.write_after(c, "kv-0", proc.now_ms() + 200)
	local path, size = release.run("cd %s/appendonlydir && stat -c '%%n %%s' $(ls -t $PWD/*.incr.aof | head -n 1)",
		redis.dir(c, a)):match("(.*) (%d+)")
	redis.write_after(c, "kv-0", proc.now_ms() + 200)
	proc.kill(redis.pid(port_of(c, a)), proc.SIGKILL)
	redis.stop(c, a, proc.SIGKILL)
	release.run("truncate -s %s %s", size, path)
	eventually(30000, b .. " is elected", function() return redis.row(c).owner_id == b end)
	redis.start(c, a)
	redis.start(c, d)
	redis.wait_logged(c, b, message)
	return a, b, d
end

describe("Redis agents beside those of the earlier release", function()
	if not release.tree then return pending(release.missing) end
	if release.format == 1 then return end -- 0.1.0 has no driver.

	redis.case("lose nothing in an upgrade, a rollback, and an upgrade after a crash of all", function(c)
		begin(c, 3)
		redis.start_traffic(c, 1, 0.02)
		for _, is_old in ipairs { false, true } do
			for id in pairs(c.agents) do restart(c, id, is_old) end
		end
		for _, agent in pairs(c.agents) do harness.freeze(agent.pid) end
		for id in pairs(c.agents) do redis.stop(c, id, proc.SIGKILL) end
		for id, agent in pairs(c.agents) do
			set_old(agent, false)
			redis.start(c, id)
		end
		assert_complete(c)
	end, nil, 5)

	if release.format > 3 then return end -- The other cases are about drivers that wrote no marks.

	redis.case("merge no databases if the upgrade lowers their number", function(c)
		local port = begin(c, 1, { "--redis-config", redis.write_file(c, "settings", "") })
		call(port, { "SET", "k", 0 }, { "SELECT", 9 }, { "SET", "k", 9 })
		set_old(c.agents.r1, false)
		for _, count in ipairs { 2, 16 } do
			redis.stop(c, "r1", proc.SIGTERM)
			redis.write_file(c, "settings", "databases " .. count)
			redis.start(c, "r1")
			redis.wait_logged(c, "r1", "raise `databases`")
		end
		assert.same({ "0", "OK", "9" }, { call(redis.primary(c, "kv-0"), { "GET", "k" }, { "SELECT", 9 }, { "GET", "k" }) })
	end)

	redis.case("keep an old follower's writes until its upgrade shows their position", function(c)
		local _, b, d = cut_primary(c, false, "upgrade the agent")
		for _, id in ipairs { b, d } do
			redis.stop(c, id, proc.SIGTERM)
			set_old(c.agents[id], false)
			redis.start(c, id)
		end
		assert_complete(c)
	end, nil, 5)

	redis.case("keep a follower's writes until the operator gives up the old primary", function(c)
		local a, _, d = cut_primary(c, true, "move the shard's directory away")
		for _, id in ipairs { a, d } do
			redis.stop(c, id, proc.SIGKILL)
			release.run("mv %s %s/%s.given-up", redis.dir(c, id), c.dir, id)
			redis.start(c, id)
		end
		assert_complete(c)
	end, nil, 5)
end)
