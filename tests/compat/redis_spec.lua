-- Redis shards whose agents are partly those of the last release.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local proc = harness.proc

local function set_old(agent, is_old)
	agent.tree, agent.program = is_old and release.tree or nil, is_old and release.veena or nil
end

local function begin(c)
	redis.begin(c, 3, function(agent) set_old(agent, true) end)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
	redis.primary(c, "kv-0")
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

describe("Redis agents beside those of the last release", function()
	if not release.tree then return pending(release.missing) end

	redis.case("lose nothing in an upgrade, a rollback, and an upgrade after a crash of all", function(c)
		begin(c)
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
end)
