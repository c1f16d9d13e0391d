-- Servers with data nodes beside them (contrib/datanode): scaled out, one drained, one killed, a drain taken back, and
-- the leader killed in the middle of each. In the end everything is balanced, every partition has one owner and all its
-- records, at most max_moves moves were ever under way, and nobody wrote beside the owner.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local datanodes = require "cluster.datanodes"

local get, post = datanodes.get, datanodes.post
local start_datanode, kill_datanode = datanodes.start, datanodes.kill
local PARTITIONS = harness.scaled(12, 60)
local MAX_MOVES = 8

local function records(c, id, a)
	local file = io.open(("%s/disks/%s/live/%s-%s-%d.log"):format(c.dir, id, a.topic, a.topic_id, a.partition), "rb")
	if not file then return nil end
	local list = {}
	for line in file:lines() do
		local n, who, at = line:match("^(%d+) (%S+) (%d+)$")
		if n then list[#list + 1] = { n = tonumber(n), who = who, at = tonumber(at) } end
	end
	file:close()
	return list
end

-- ---- what is asked of the cluster ----

local function count_moves(c)
	local list = get(c, "/v1/cluster/moves")
	c.most_moves = math.max(c.most_moves or 0, list and #list.moves or 0)
	return list and #list.moves
end

local function owners(c)
	local list = get(c, "/v1/assignments?limit=1000")
	if not list then return nil end
	local held = {}
	for _, a in ipairs(list.assignments) do held[a.owner_id] = (held[a.owner_id] or 0) + 1 end
	return held, list.assignments
end

-- Waits until nothing moves and each of `ids` has its share; `most`: how many more than its share one may have.
local function wait_balanced(c, ids, ms)
	return harness.eventually(ms, "balanced over " .. table.concat(ids, " "), function()
		local moves, held = count_moves(c), owners(c)
		if moves ~= 0 or not held then return nil, tostring(moves) .. " moves" end
		local total, least, most, text = 0, math.huge, 0, {}
		for _, id in ipairs(ids) do
			local n = held[id] or 0
			total, least, most = total + n, math.min(least, n), math.max(most, n)
			text[#text + 1] = id .. "=" .. n
		end
		return most - least <= 1 and total == PARTITIONS, table.concat(text, " ")
	end)
end

local function wait_moving(c)
	harness.eventually(10000, "moves are under way", function() return (count_moves(c) or 0) > 0 end)
end

-- Kills the leader, waits for another, starts it again.
local function strike_leader(c)
	local leader = c:leader()
	leader:kill()
	c:leader(10000)
	leader:start()
end

-- Files that are nobody's any more are deleted, but only after the leader confirmed that. What was in them until then,
-- by partition and member.
local function wait_deleted(c, ids)
	local left = {}
	harness.eventually(20000, "nobody but owners keeps files", function()
		local _, rows = owners(c)
		local kept
		for _, a in ipairs(rows) do
			for _, id in ipairs(ids) do
				local theirs = id ~= a.owner_id and records(c, id, a)
				if theirs then
					kept = ("%s keeps %s/%d"):format(id, a.topic, a.partition)
					left[a.partition] = left[a.partition] or {}
					left[a.partition][id] = theirs
				end
			end
		end
		return not kept, kept
	end)
	return left
end

-- Every partition's owner has every record that anybody ever wrote, and no two wrote at one time.
local function check_records(c, ids)
	local left = wait_deleted(c, ids)
	local _, rows = owners(c)
	for _, a in ipairs(rows) do
		local mine = assert(records(c, a.owner_id, a), a.topic .. "/" .. a.partition .. ": the owner has no file")
		for i, r in ipairs(mine) do
			assert(r.n == i, ("%s/%d: record %d stands at %d"):format(a.topic, a.partition, r.n, i))
			assert(i == 1 or r.at >= mine[i - 1].at or r.who == mine[i - 1].who, "two wrote at one time")
		end
		for id, theirs in pairs(left[a.partition] or {}) do
			assert(#theirs <= #mine, ("%s/%d: %s had %d records, its owner has only %d")
				:format(a.topic, a.partition, id, #theirs, #mine))
			for i, r in ipairs(theirs) do
				assert(r.who == mine[i].who and r.at == mine[i].at,
					("%s/%d: record %d of %s is another than its owner's"):format(a.topic, a.partition, i, id))
			end
		end
	end
end

-- Lets `id` begin to drain, and does `fn` before any of it is done.
local function amid_drain(c, id, fn)
	datanodes.hold(c, id, function()
		post(c, "/v1/cluster/members/" .. id .. "/decommission", {}, 204)
		wait_moving(c)
		fn()
	end)
end

-- Takes the drain back while the leader is dead.
local function take_back(c, id)
	local leader = c:leader()
	leader:kill()
	harness.eventually(15000, "the drain is taken back", function()
		local said
		for _, node in ipairs(c.nodes) do
			local answer = node:is_up() and node:delete("/v1/cluster/members/" .. id .. "/decommission")
			if answer and answer.status == 204 then return true end
			said = answer and answer.body or said
		end
		return false, said
	end)
	leader:start()
end

-- One of `all` drains; the drain is taken back half-way, then goes through although the next leader is killed in its
-- middle. `server`: its node, which leaves the others for good and hears no more of them.
local function drain(c, id, all, server)
	local rest = {}
	for _, other in ipairs(all) do rest[#rest + 1] = other ~= id and other or nil end
	amid_drain(c, id, function() take_back(c, id) end)
	wait_balanced(c, all, 60000)
	amid_drain(c, id, function() strike_leader(c) end)
	if server then
		server:wait_said("node.removed", 60000)
		server:stop()
	end
	harness.eventually(60000, id .. " is no member any more", function()
		for _, m in ipairs(get(c, "/v1/cluster/members").members) do
			if m.id == id then return nil, m.status end
		end
		return true
	end)
	wait_balanced(c, rest, 60000)
end

describe("data nodes", function()
	-- F36 names: target, source and leader killed in the middle of moves.
	harness.case("beside servers are scaled and killed, and lose nothing (F36)", {
		nodes = 3, joiners = 2, flags = { "--dead-after-s", "3", "--member-heartbeat-ms", "500",
			"--max-moves", tostring(MAX_MOVES) },
	}, function(c)
		local three, five = { "n1", "n2", "n3" }, { "n1", "n2", "n3", "n4", "n5" }
		Fleet.build(c, { datanodes = three, topics = { { name = "orders", partitions = PARTITIONS, replicas = 1 } } })
		wait_balanced(c, three, 10000)

		-- 3 -> 5, the leader killed while partitions move.
		for i = 4, 5 do
			c.nodes[i]:start()
			start_datanode(c, c.nodes[i].id, true)
		end
		wait_moving(c)
		strike_leader(c)
		wait_balanced(c, five, 60000)

		-- A server dies with its data node, and then the leader: what the dead own stays theirs, marked, until they are
		-- back.
		harness.eventually(20000, "five voters", function() return #c:leader():status().voters == 5 end)
		local victim = c:follower()
		victim:kill()
		kill_datanode(c, victim.id)
		strike_leader(c)
		harness.eventually(20000, victim.id .. " is dead", function()
			for _, m in ipairs(get(c, "/v1/cluster/members").members) do
				if m.id == victim.id and m.status == "dead" then return true end
			end
		end)
		assert(owners(c)[victim.id] > 0)
		assert.are.equal(owners(c)[victim.id],
			#get(c, "/v1/assignments?limit=1000&state=owner_dead&owner=" .. victim.id).assignments)
		victim:start()
		start_datanode(c, victim.id, true)
		wait_balanced(c, five, 60000)

		-- Who has drained is no server either.
		drain(c, victim.id, five, victim)
		assert.are.equal(4, #c:leader():status().voters)

		assert(c.most_moves <= MAX_MOVES, c.most_moves .. " moves at one time")
		c:settle()
		check_records(c, five)
	end)
end)
