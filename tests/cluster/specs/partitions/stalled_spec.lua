-- replace_dead_after_s rebuilds a replica that does not catch up, although its broker sends heartbeats.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local OPTIONS = { nodes = 1, auth = "stalled-password", flags = { "--own-partitions", "off" } }

describe("a replica that has left the in-sync set", function()
	harness.case("is rebuilt only if it stalls under a working leader, outside maintenance", OPTIONS, function(c)
		local fleet = Fleet.build(c, { timeouts = false, brokers = 3, broker = { features = { "protocol_3" } } })
		local node, leo = fleet.node, 0
		node:patch("/v1/policies/rebalance", { params = { replace_dead_after_s = 2 } }, 200)
		node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2, min_in_sync = 1 }, 201)
		local function current() return node:get("/v1/topics/t/partitions/0", 200).json end
		local a = current()
		local follower = a.replicas[2].id
		local function report()
			local r = { topic = "t", topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch,
				replica = follower, leo = leo, leader_leo = 1000000, high_watermark = 1000000, in_sync = false }
			fleet.brokers[a.owner_id]:post("/v1/replicas/fetch", { reports = { r } })
		end
		-- A change of a member starts a rebalance pass.
		local function plan()
			node:patch("/v1/cluster/members/b1", { labels = { n = tostring(math.random(1 << 30)) } }, 200)
		end
		local function stays(step)
			local until_s = os.time() + 4
			harness.eventually(20000, "the limit has passed", function()
				leo = leo + step
				report()
				plan()
				return os.time() >= until_s
			end)
			assert.same({ 2, false }, { #current().replicas, current().replicas[2].in_sync })
		end

		local function leader_faults(sequence, replicas)
			fleet.brokers[a.owner_id]:post("faults", { sequence = sequence, replicas = replicas })
		end

		stays(1)
		leader_faults(1, { { topic = "t", topic_id = a.topic_id, partition = 0, leader_epoch = a.leader_epoch,
			state = "failed", reason = "input/output error" } })
		stays(0)
		leader_faults(2)
		node:post("/v1/cluster/maintenance",
			{ members = { follower }, reason = "disk", ignore = { "only_replica", "min_in_sync_at_risk" } }, 200)
		stays(0)
		node:post("/v1/cluster/maintenance/stop", { members = { follower } }, 200)
		local added = harness.eventually(30000, "a replacement is added", function()
			plan()
			return current().replicas[3]
		end)
		assert.equal(follower, added.replaces)
	end)
end)
