-- From one server to a replicated topic that survives its leader: a walk through what a broker's cluster package
-- does, in the order in which one would build it. Read it from top to bottom.

local harness = require "cluster.harness"
local streams = require "cluster.stream"

local function ids(list)
	local out = {}
	for i, one in ipairs(list) do out[i] = one.id or one end
	table.sort(out)
	return table.concat(out, " ")
end

describe("a cluster, step by step:", function()
	harness.case("bootstrap, join, create, copy, lose a member, fail over", {
		alone = true, nodes = 1, joiners = 2, flags = { "--member-heartbeat-ms", "200", "--min-voters", "2" },
	}, function(c)
		local n1, n2, n3 = c.nodes[1], c.nodes[2], c.nodes[3]

		-- 1. One node is started with --bootstrap. It is a cluster of one, and leads it.
		assert.are.equal("leader", n1:status().role)
		assert.are.equal("n1", ids(n1:status().voters))
		local peers = assert(streams.open(n1, "domains=servers"))

		-- 2. Others join through any address they know. Membership is Raft's own configuration: who watches `servers` hears
		-- of each voter, however it came.
		c.flags = { "--member-heartbeat-ms", "200", "--min-voters", "2" }
		for _, node in ipairs { n2, n3 } do
			node:start()
			peers:wait(15000, node.id .. " is a voter", function(event)
				return event.key == node.id and event.record.voter
			end)
		end

		-- 3. Every node answers from its own state, and all say the same: who votes, who of them lives, and where.
		for _, node in ipairs(c.nodes) do
			node:wait_ready()
			harness.eventually(5000, node.id .. " knows three living members", function()
				return ids(node:status().voters) == "n1 n2 n3" and node:status().members.alive == 3
			end)
			for i, member in ipairs(node:get("/v1/cluster/members", 200).json.members) do
				assert.are.equal("127.0.0.1:" .. c.nodes[i].http_port, member.addr)
			end
		end

		-- 4. A topic with three copies, created through a node that does not lead. The leader decides who leads each
		-- partition (whoever leads fewest) and who follows; one entry of the log says it to all.
		local topic = c:follower():post("/v1/topics", { name = "orders", partitions = 3, replicas = 3,
			min_in_sync = 1 }, 201).json
		c:settle()
		local rows = {}
		for _, node in ipairs(c.nodes) do
			rows[node.id] = node:get("/v1/topics/orders/assignments", 200).json.assignments
			for _, a in ipairs(rows[node.id]) do
				assert.are.equal(1, a.leader_epoch)
				assert.are.equal("n1 n2 n3", ids(a.replicas))
				for _, r in ipairs(a.replicas) do r.leo = nil end
			end
		end
		assert.are.same(rows.n1, rows.n2)
		assert.are.same(rows.n1, rows.n3)
		assert.are.equal("n1 n2 n3", ids { rows.n1[1].owner_id, rows.n1[2].owner_id, rows.n1[3].owner_id })

		-- 5. Followers copy from their leader, broker to broker. The leader reports how far they are, and hears who is in
		-- sync. One that fell behind is not; it is again only when it has all that was acknowledged.
		local partition = rows.n1[1]
		local leader, slow, quick = partition.owner_id, partition.replicas[2].id, partition.replicas[3].id
		local function report(replica, leo)
			local answer = c:follower():post("/v1/replicas/fetch", { reports = { {
				topic = "orders", topic_id = topic.id, partition = partition.partition, leader_epoch = 1, replica = replica,
				leo = leo, leader_leo = 20000, high_watermark = 19000,
			} } }, 200)
			return ids(answer.json.reports[1].in_sync)
		end
		assert.are.equal(ids { leader, quick }, report(slow, 1000))
		assert.are.equal(ids { leader, quick }, report(slow, 18999))
		assert.are.equal(ids { leader, quick, slow }, report(slow, 19000))
		assert.are.equal(ids { leader, quick }, report(slow, 1000))

		-- 6. The member that leads the partition is taken out of the cluster. Who watches hears it, and each
		-- partition that it led gets the next leader from those in sync, in the next epoch.
		local gone
		for _, node in ipairs(c.nodes) do gone = node.id == leader and node or gone end
		local asked = gone == n1 and n2 or n1
		peers = assert(streams.open(asked, "domains=servers"))
		asked:delete("/v1/cluster/servers/" .. leader, 204)
		peers:wait(10000, "the voter is gone", function(event) return event.op == "delete" and event.key == leader end)
		local now = harness.eventually(15000, "another leads", function()
			local row = asked:get("/v1/topics/orders/partitions/" .. partition.partition, 200).json
			return row.owner_id ~= leader and row.owner_id ~= "" and row
		end)
		assert.are.equal(quick, now.owner_id)
		assert.are.equal(2, now.leader_epoch)

		-- 7. The old leader is still named as a copy: it has most of the log, and may follow and lead again. What it still
		-- says of the epoch that is over counts for nothing.
		assert.are.equal("n1 n2 n3", ids(now.replicas))
		assert.are.equal("stale_epoch", asked:post("/v1/replicas/fetch", { reports = { {
			topic = "orders", topic_id = topic.id, partition = partition.partition, leader_epoch = 1, replica = quick,
			leo = 0, leader_leo = 20000, high_watermark = 0,
		} } }, 200).json.reports[1].code)
	end)
end)
