-- The causes of moves and the queue of the rebalance, as an operator sees them.

local Fleet = require "cluster.fleet"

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
		run("health", "the rule hold holds back")

		run("settings set max_moves=0")
		is_unknown("max_moves")
		fleet:wait("the notice ends", function() return not find_reason(follower, "moves_held") end)
		leader:put("/v1/policies/rebalance", { source = "return { plan = function() return {} end }" }, 200)
		run("settings set max_moves=8")
		is_unknown("not_reported")

		-- The other servers have the causes too, and so does one that starts from its snapshot.
		run("snapshot")
		follower:stop()
		follower:start()
		follower:wait_ready()
		leader:kill()
		assert.equal("full_disk operator", list_causes(c:leader()))
		assert.equal("full_disk operator", list_causes(follower))
	end)
end)
