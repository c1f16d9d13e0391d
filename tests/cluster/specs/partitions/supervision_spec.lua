-- Moves of replicas, drains and changes of replication, as an operator sees them on real data nodes.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local get = datanodes.get

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local MEMBERS = "/v1/cluster/members/"

local function eventually(what, fn) return harness.eventually(40000, what, fn) end

-- Returns a function that runs a command, which must print `text`.
local function begin(c, count)
	c.datanode_script = "tests/cluster/programs/failing_datanode.lua"
	Fleet.build(c, { settings = { failover_after_s = 20, dead_after_s = 600, member_heartbeat_ms = 500 },
		datanodes = count })
	local sh, veena = shell(c), table.concat(datanodes.command(c, "veena", "admin"), " ")
	return function(line, text, code) return sh:exits(code or 0, line:gsub("veena", veena, 1), text) end
end

local function partitions(c) return get(c, "/v1/topics/t/assignments").assignments end
local function moves(c) return get(c, "/v1/cluster/moves").moves end

local function holders(a)
	local ids = {}
	for i, r in ipairs(a.replicas) do ids[i] = r.id .. (r.in_sync and "" or "?") end
	table.sort(ids)
	return table.concat(ids, " ")
end

local function reasons(c)
	local codes = {}
	for _, reason in ipairs(get(c, "/v1/health").reasons) do codes[reason.code] = reason.message end
	return codes
end

describe("the move of a replica", function()
	harness.case("is started, listed, aborted, redirected and pinned by hand", CLUSTER, function(c)
		local run = begin(c, 2)
		run("veena control pause rebalance test && echo done", "done")
		run("veena topics create t -p 1 -r 2")
		for _, id in ipairs { "b3", "b4" } do datanodes.set_stuck(c, id, true) end
		c.fleet:add_datanodes { "b3", "b4" }
		c.fleet:wait("in sync", "t", 2)
		local leader = partitions(c)[1].owner_id
		local follower = leader == "b1" and "b2" or "b1"

		run("veena moves set t/0 " .. follower, "already has a replica")
		run("veena moves set t/0 b3 --from b4", "b4 has no replica", 1)
		run("veena moves set t/0 b3 --from " .. follower, ("t/0 is moving from %s to b3"):format(follower))
		local a = partitions(c)[1]
		assert.same({ "placed" }, { a.state, a.target_id, a.move_id })
		assert.matches("t/0 +" .. follower .. " +alive +b3 .*replace", run("veena moves"))
		run("veena assignments --state moving", "b3")
		run("veena why t/0", "b3 copies the partition")
		assert.equal(1, get(c, MEMBERS .. follower).outbound_moves)
		assert.matches('veena_moves{kind="replace"} 1\n', c.nodes[1]:get("/metrics", 200).body)
		run("veena moves set t/0 b4", "move_in_flight", 1)
		run("veena moves set t/0 b4 --instead-of b3", ("t/0 is moving from %s to b4"):format(follower))
		run("veena moves abort --all --dry-run", ("t/0 from %s to b4"):format(follower))
		run("veena --yes moves abort --all", "aborted 1 move\n")
		run("veena moves abort t/0", "is not moving")
		assert.equal("b1 b2", holders(partitions(c)[1]))

		-- With a third replica wanted, the replacement leaves no surplus for the policy to find.
		run("veena moves set t/0 b3 --pin", ("t/0 is moving from %s to b3, pinned"):format(leader))
		run("veena topics alter t --replicas 3")
		datanodes.set_stuck(c, "b3", false)
		eventually("the leader is replaced", function() return holders(partitions(c)[1]) == follower .. " b3" end)
		assert.is_true(partitions(c)[1].pinned)
		assert.same({}, moves(c))
	end)

	harness.case("that stalls is aborted, and the drain goes to another broker", CLUSTER, function(c)
		local run = begin(c, 3)
		run("veena topics create t -p 3 -r 3 --min-in-sync 2")
		c.fleet:wait("in sync", "t", 3)
		run("veena decommission b1 --dry-run", "below_replicas")
		run("veena --yes decommission b1", "b1 has 3 of 3 replicas left")
		datanodes.set_stuck(c, "b4", true)
		datanodes.start(c, "b4")
		eventually("the replicas move to b4", function() return #moves(c) == 3 end)
		run("veena settings set move_stall_s=5")
		eventually("the drain names the avoided broker", function()
			local blocked = get(c, MEMBERS .. "b1").decommission_blocked
			return blocked and blocked[1].code == "target_avoided" and reasons(c).move_stalled
		end)
		run("veena settings set move_stall_s=600")
		assert.matches("b4", reasons(c).move_stalled)
		datanodes.start(c, "b5")
		eventually("b1 is removed", function() return c.nodes[1]:get(MEMBERS .. "b1").status == 404 end)

		-- A new topic that needs every broker gets all of its replicas at once, but no leader on the avoided one.
		run("veena control pause rebalance test")
		for topic, limit in pairs { plain = 0, limited = 100 } do
			-- b4 is avoided for only 25 seconds, which the review of `veena policy set` can use up.
			c.nodes[1]:patch("/v1/policies/layout", { params = { max_per_broker = limit } }, 200)
			run(("veena topics create %s -p 4 -r 4"):format(topic))
			for _, a in ipairs(get(c, ("/v1/topics/%s/assignments"):format(topic)).assignments) do
				assert.same({ 4, true }, { #a.replicas, a.owner_id ~= "b4" })
			end
		end
		run("veena control resume rebalance")
		run("veena topics create wide -p 1 -r 4")
		datanodes.set_stuck(c, "b4", false)
		eventually("b4 has a replica", function()
			return holders(get(c, "/v1/topics/wide/assignments").assignments[1]) == "b2 b3 b4 b5"
		end)
		assert.is_true(get(c, MEMBERS .. "b4").avoided)
		run("veena members uncordon b4")
		eventually("the alarm ends", function() return not reasons(c).move_stalled end)
	end)
end)

describe("a change of replication", function()
	harness.case("keeps the topic writable, or announces that it does not", CLUSTER, function(c)
		local run = begin(c, 2)
		run("veena control pause rebalance test")
		run("veena topics create t -p 4 -r 1")
		run("veena topics alter t -r 3 --min-in-sync 2 --dry-run", "min_in_sync stays 1 until 4 partitions")
		assert.equal(1, get(c, "/v1/topics/t").replicas)
		local t = c.nodes[1]:patch("/v1/topics/t", { replicas = 3, min_in_sync = 2 }, 200).json
		assert.same({ nil, 2, { min_in_sync_pending = 4 } }, { t.min_in_sync, t.min_in_sync_wanted, t.affected_partitions })
		assert.matches("t keeps 1", reasons(c).min_in_sync_pending)
		assert.equal(0, get(c, "/v1/health").partitions.below_min_in_sync)
		run("veena dump", '"min_in_sync":2')
		run("veena --yes topics alter t -r 1", "min_in_sync: must be between", 1)
		run("veena control resume rebalance")
		eventually("the minimum applies", function() return get(c, "/v1/topics/t").min_in_sync == 2 end)
		assert.is_nil(get(c, "/v1/topics/t").min_in_sync_wanted)
		assert.is_nil(reasons(c).min_in_sync_pending)

		local create = "veena topics create big -p 5 -r 3 --min-in-sync 3"
		run(('echo n | script -qec "%s" /dev/null'):format(create), "5 partitions reject writes", 1)
		c.nodes[1]:get("/v1/topics/big", 404)
		run(create, "warning: 5 partitions reject writes")

		-- The crashed leader has not been replaced yet, and its last heartbeat is recent.
		datanodes.kill(c, partitions(c)[1].owner_id)
		-- A heartbeat that was on its way still counts, so wait until one that was sent later has been applied.
		c.fleet:add_broker("probe"):post("heartbeat")
		local r = c.nodes[1]:patch("/v1/topics/t", { replicas = 1, min_in_sync = 1 })
		for _, a in ipairs(partitions(c)) do
			assert(r.status == 409 and a.replicas or c.datanodes[a.owner_id], r.body)
		end
	end)
end)
