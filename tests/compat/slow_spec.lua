-- A released driver whose work takes longer than move_stall_s and than a lease. None of it may be aborted.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local eventually, get, post = harness.eventually, datanodes.get, datanodes.post

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local IDS = { "b1", "b2", "b3" }

local function partition(c, topic) return get(c, ("/v1/topics/%s/assignments"):format(topic)).assignments[1] end

local function is_writable(c, topic, id)
	local a = partition(c, topic)
	return a.owner_id == id and #datanodes.lines(c, id, a.replicas and "acknowledged" or "live", a) > 0
end

local function find_spare(a)
	local holds = { [a.owner_id] = true }
	for _, r in ipairs(a.replicas or {}) do holds[r.id] = true end
	for _, id in ipairs(IDS) do
		if not holds[id] then return id end
	end
end

describe("a slow driver of the last release", function()
	if not release.tree then return pending("needs the last release; set OLD_TREE") end

	harness.case("finishes its copies and its takeover at the first attempt", CLUSTER, function(c)
		c.datanode_script = "tests/compat/slow_datanode.lua"
		c.nodes[1]:patch("/v1/settings", { failover_after_s = 4, move_stall_s = 2, dead_after_s = 600 }, 200)
		for _, id in ipairs(IDS) do datanodes.start(c, id) end
		eventually(30000, "the brokers register", function() return #get(c, "/v1/cluster/members").members == 4 end)
		-- Only the test moves partitions. A pause would also keep veena from aborting a move.
		c.nodes[1]:put("/v1/policies/rebalance", { source = "return { plan = function() return {} end }" }, 200)
		for name, replicas in pairs { owned = 1, copied = 2, led = 3 } do
			post(c, "/v1/topics", { name = name, partitions = 1, replicas = replicas }, 201)
			eventually(30000, name .. " takes writes", function() return is_writable(c, name, partition(c, name).owner_id) end)
		end
		assert(io.open(c.dir .. "/disks/slow", "w")):close()

		local owned, copied, led = partition(c, "owned"), partition(c, "copied"), partition(c, "led")
		local successor, spare = led.replicas[2].id, find_spare(copied)
		post(c, "/v1/topics/owned/partitions/0/move", { target = find_spare(owned) }, 202)
		post(c, "/v1/topics/copied/partitions/0/move", { target = spare, from = copied.replicas[2].id }, 202)
		post(c, "/v1/topics/led/partitions/0/leader",
			{ leader = successor, topic_id = led.topic_id, expected_epoch = led.leader_epoch }, 200)
		eventually(30000, "all three are done", function()
			local follower = partition(c, "copied").replicas[2]
			return partition(c, "owned").owner_id == find_spare(owned) and follower.id == spare and follower.in_sync
				and is_writable(c, "led", successor)
		end)
		assert.equal(led.leader_epoch + 1, partition(c, "led").leader_epoch)
		assert.is_nil(c.nodes[1]:log():match("move%.stalled"))
	end)
end)
