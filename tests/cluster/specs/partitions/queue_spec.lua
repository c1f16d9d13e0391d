-- The causes of moves and the queue of the rebalance, as an operator sees them.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"

local SERVERS = { nodes = 3, steady = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local MOVES = "/v1/cluster/moves?detail=true"

-- Starts one move, and reports a fixed queue.
local REPORTER = [[--!veena 2
return { plan = function(cluster)
  cluster:outcome{ queue = {
    repairs = 7, repair_bytes = 3 << 30, drains = 1, drain_bytes = 0,
    sources = { { id = "b1", cause = "drain" } },
    waits = { { topic = "t", partition = 1, cause = "drain", code = "rule", rule = "hold",
      reason = "the rule hold holds it back" } },
    rules = { { name = "hold", cause = "drain", count = 1, topic = "t", partition = 1, reason = "not today" },
      { name = "nights", cause = "balance", count = 2, topic = "t", partition = 3 } },
  } }
  local a = cluster:assignment("t", 0)
  if a and not a.target_id then
    return { { topic = "t", partition = 0, to = "b2", cause = "full_disk" } }
  end
  return {}
end }]]

local function get_moves(node) return node:get(MOVES .. "&consistency=leader", 200).json end

local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

local function count_waiting(node, cause)
	return tonumber(node:get("/metrics", 200).body:match('\nveena_moves_waiting{cause="' .. cause .. '"} (%d+)'))
end

local function list_causes(node)
	local causes = {}
	for _, move in ipairs(node:get(MOVES, 200).json.moves) do table.insert(causes, move.cause or "none") end
	return table.concat(causes, " ")
end

describe("the queue that a policy reports", function()
	local description = { servers = SERVERS, timeouts = false, paused = { "rebalance" }, brokers = 1,
		topics = { { name = "t", partitions = 4 } } }
	Fleet.case("is shown through a follower, and is unknown without a report", description, function(fleet, c)
		local leader, follower = c:leader(), c:follower()
		local function run(command, text)
			return fleet.sh:ok(("veena --url 127.0.0.1:%d %s"):format(follower.http_port, command), text)
		end
		local function is_unknown(code)
			fleet:wait("the queue is unknown: " .. code, function() return get_moves(follower).queue.unknown == code end)
			assert.is_nil(get_moves(follower).queue.repairs)
			assert.is_nil(count_waiting(leader, "repair"))
		end
		fleet:add_broker("b2")
		is_unknown("paused")
		run("--style terminal moves", "unknown: the rebalance is paused")

		run("moves set t/3 b2")
		leader:put("/v1/policies/rebalance", { source = REPORTER }, 200)
		run("control resume rebalance")
		fleet:wait("both moves are listed", function() return list_causes(follower) == "full_disk operator" end)
		local shown = run("--style terminal moves", "7 repairs (3.0 GiB), 1 drain move")
		assert.matches("t/0 .* full_disk\n.*t/3 .* operator\n", shown)
		assert.matches("time left +unknown", shown)
		assert.matches("the rule nights holds back 2 moves for balance (t/3)", shown, 1, true)
		local piped = run("moves")
		assert.matches("^PARTITION +FROM +TO +PROGRESS +BLOCKED +KIND +SIZE +IDLE\n[^\n]*\n[^\n]*\n$", piped)
		assert.same({ 7, 1 }, { count_waiting(leader, "repair"), count_waiting(leader, "drain") })
		assert.equal("not_leader", follower:get(MOVES, 200).json.queue.unknown)

		run("why t/1", "waiting (drain): the rule hold holds it back")
		run("why t/2", "it waits its turn; 2 of 8 move slots are in use, and the rule hold holds back other such moves")
		local explained = follower:get("/v1/why/topics/t", 200).json.partitions
		assert.is_nil(explained[1].waiting_move)
		assert.equal("hold", explained[2].waiting_move.rule)

		local notice = fleet:wait("the notice", function() return find_reason(follower, "moves_held") end)
		assert.equal("the rule hold holds back 1 move of a drain (t/1: not today); see `veena moves`", notice.message)
		run("health --wait", "the rule hold holds back")

		run("settings set max_moves=0")
		is_unknown("max_moves")
		fleet:wait("the notice ends", function() return not find_reason(follower, "moves_held") end)
		leader:put("/v1/policies/rebalance", { source = "return { plan = function() return {} end }" }, 200)
		run("settings set max_moves=8")
		is_unknown("not_reported")

		-- The other servers have the causes too, and so does one that starts from its snapshot.
		run("snapshot")
		follower:stop()
		assert(os.remove(follower.data .. "/fsm.mdb"))
		follower:start()
		follower:wait_ready()
		leader:kill()
		assert.equal("full_disk operator", list_causes(c:leader()))
		assert.equal("full_disk operator", list_causes(follower))
	end)
end)

describe("the built-in rebalance", function()
	local description = { servers = { nodes = 1, alone = true, auth = "secret-password",
		flags = { "--own-partitions", "off" } } }

	-- Three real brokers have every replica of `t`. The fourth is empty, and copies nothing yet.
	local function begin(c)
		c.datanode_script = "tests/cluster/programs/failing_datanode.lua"
		local fleet = Fleet.build(c, { settings = { max_moves = 1, move_stall_s = 600, member_heartbeat_ms = 500 },
			paused = { "rebalance" }, datanodes = 3, topics = { { name = "t", partitions = 6, replicas = 3 } } })
		fleet:wait("in sync", "t", 3)
		datanodes.set_stuck(c, "b4", true)
		fleet:add_datanodes { "b4" }
	end

	local function find_waiting(fleet)
		for _, p in ipairs(fleet.node:get("/v1/why/topics/t", 200).json.partitions) do
			if p.waiting_move then return p end
		end
	end

	Fleet.case("shows its repairs until they are done", description, function(fleet, c)
		begin(c)
		datanodes.kill(c, "b1")
		fleet.node:patch("/v1/policies/rebalance", { params = { replace_dead_after_s = 1 } }, 200)
		fleet.node:patch("/v1/settings", { failover_after_s = 5, dead_after_s = 8 }, 200)
		fleet:wait("b1 is dead", function()
			return fleet.node:get("/v1/cluster/members/b1", 200).json.status == "dead"
		end)
		fleet.node:patch("/v1/settings", { failover_after_s = 60, dead_after_s = 600 }, 200)
		fleet.sh:ok("veena control resume rebalance")
		fleet:wait("one repair runs, and five wait", function()
			return list_causes(fleet.node) == "repair" and count_waiting(fleet.node, "repair") == 5
		end)
		assert.matches("time left +unknown", fleet.sh:ok("veena --style terminal moves", "5 repairs"))
		local waiting = find_waiting(fleet)
		assert.equal("repair", waiting.waiting_move.cause)
		assert.matches("slot", fleet.sh:ok("veena why t/" .. waiting.partition, "waiting (repair)"))

		-- With b4 stuck again after one copy, the pace is known while repairs are left.
		fleet.node:patch("/v1/settings", { max_moves = 0 }, 200)
		datanodes.set_stuck(c, "b4", false)
		fleet:wait("the first repair ends", function() return list_causes(fleet.node) == "" end)
		datanodes.set_stuck(c, "b4", true)
		fleet.node:patch("/v1/settings", { max_moves = 1 }, 200)
		fleet:wait("an estimate", function() return get_moves(fleet.node).queue.time_left_s end)
		fleet.sh:ok("veena --style terminal moves", "at the recent pace")
		fleet.sh:ok("veena --yes decommission b2") -- No other broker could take its replicas.
		fleet:wait("no estimate while a drain is blocked", function()
			local queue = get_moves(fleet.node).queue
			return queue.repairs and not queue.time_left_s
		end)
		fleet.sh:ok("veena decommission b2 --cancel")
		fleet:wait("the estimate again", function() return get_moves(fleet.node).queue.time_left_s end)

		datanodes.set_stuck(c, "b4", false)
		fleet:wait("in sync", "t", 3)
		fleet:wait("nothing is left", function() return get_moves(fleet.node).queue.time_left_s == 0 end)
		assert.equal(0, count_waiting(fleet.node, "repair"))
	end)

	Fleet.case("names the rule that holds back a drain", description, function(fleet, c)
		begin(c)
		fleet.node:put("/v1/policies/rebalance", { source = [[return require("shipped.rebalance").with{ name = "hold",
			causes = { "drain" }, may_start = function(plan, move) return false, "not today" end }]] }, 200)
		fleet.sh:ok("veena --yes decommission b1")
		fleet.sh:ok("veena control resume rebalance")
		local notice = fleet:wait("the notice", function() return find_reason(fleet.node, "moves_held") end)
		assert.equal("notice", notice.severity)
		assert.matches("the rule hold holds back %d moves? of a drain %(t/%d: not today%)", notice.message)
		assert.equal(6, count_waiting(fleet.node, "drain"))
		fleet.sh:ok("veena --style terminal moves", "6 drain moves")
		local waiting = fleet:wait("a waiting move", function() return find_waiting(fleet) end)
		fleet.sh:ok("veena why t/" .. waiting.partition, "the rule hold")

		fleet.node:delete("/v1/policies/rebalance", 200)
		fleet:wait("the drain starts", function() return list_causes(fleet.node) == "drain" end)
		fleet:wait("the notice ends", function() return not find_reason(fleet.node, "moves_held") end)
	end)
end)
