-- A data node that leads very many partitions dies: all have new leaders by one entry of the log.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local streams = require "cluster.stream"

local proc = harness.proc
local BROKERS, EACH = harness.scaled(5, 10), harness.scaled(100, 1000)
local PER_TOPIC = 100

-- All partitions of a list, page after page, by "topic/partition".
local function rows(node, query)
	local found, token = {}, nil
	repeat
		local page = node:get("/v1/assignments?limit=1000&" .. query .. (token and "&page_token=" .. token or ""), 200).json
		for _, a in ipairs(page.assignments) do found[a.topic .. "/" .. a.partition] = a end
		token = page.next_page_token
	until not token or token == ""
	return found
end

local function count(t)
	local n = 0
	for _ in pairs(t) do n = n + 1 end
	return n
end

-- When a follower's watchers had heard of all of them, and the index that said so. Lines are counted first and read
-- then: reading takes a client longer than sending takes the node.
local function await_events(stream, led, ms)
	local left, index = count(led), nil
	harness.eventually(ms, "every partition has another leader", function()
		if stream:receive() < left then return nil, left .. " to go" end
		for _, event in ipairs((stream:lines())) do
			local was = led[event.key]
			if event.op == "put" and was and not was.heard and event.record.leader_epoch == was.leader_epoch + 1 then
				was.heard, left, index = event.record, left - 1, event.index
			end
		end
		return left == 0, left .. " to go"
	end)
	return stream.received_at, index
end

-- What a server says of one moment: the index that it has applied, the syncs of its log, which then were at least those
-- of that index, and how much a member owns.
local function sample(node, member)
	local answer = node:get("/metrics", 200)
	local function number(series) return tonumber(answer.body:match("\n" .. series .. " (%d+)\n")) end
	return { index = tonumber(answer.headers["x-veena-index"]),
		syncs = number('veena_write_stage_seconds_count{stage="fsync"}'),
		owned = number('veena_member_partitions{member="' .. member .. '"}') }
end

-- Kills a member. Around the moment in which it ceases to lead, on each server: how often it synced its log since the
-- sample before, and for how many entries at most. None, where the sync came before that sample and the rest after it.
local function count_syncs(c, member)
	local before, counted = {}, {}
	for _, node in ipairs(c.nodes) do before[node] = sample(node, member) end
	c.fleet.brokers[member]:silence()
	harness.eventually(30000, member .. " leads nothing on any server", function()
		for _, node in ipairs(c.nodes) do
			local now, was = sample(node, member), before[node]
			if now.owned > 0 then
				before[node] = now
			elseif not counted[node] then
				counted[node] = { syncs = now.syncs - was.syncs, entries = node:status().log_last - was.index }
			end
		end
		return count(counted) == #c.nodes
	end)
	return counted
end

describe("a data node that leads many partitions", function()
	harness.case("is killed, and all have new leaders by one entry", {
		flags = { "--own-partitions", "off", "--member-heartbeat-ms", "500", "--dead-after-s", "30" },
		steady = true,
	}, function(c)
		-- Whoever hands over leads no more and is out of sync until it fetches, which these never do.
		local fleet = Fleet.build(c, { brokers = BROKERS, settings = { failover_after_s = 3 }, paused = { "rebalance" } })
		for i = 1, BROKERS * EACH // PER_TOPIC do
			c:leader():post("/v1/topics", { name = "t" .. i, partitions = PER_TOPIC, replicas = 3 }, 201)
		end
		c:settle()
		local led = rows(c:follower(), "owner=b1")
		assert.are.equal(EACH, count(led))
		local stream = assert(streams.open(c:follower(), "domains=assignments&member=b1"))
		local killed = proc.now_ms()
		fleet.brokers.b1:silence()
		local heard, index = await_events(stream, led, 60000)
		local after_kill = proc.now_ms() - killed

		local heirs = {}
		for _, was in pairs(led) do
			local now = was.heard
			heirs[now.owner_id] = (heirs[now.owner_id] or 0) + 1
			local was_in_sync = false
			for _, r in ipairs(was.replicas) do was_in_sync = was_in_sync or r.id == now.owner_id and r.in_sync end
			assert(was_in_sync, now.topic .. "/" .. now.partition .. ": " .. now.owner_id .. " was not in sync")
		end
		-- One entry, and it says when it was decided.
		local decided = c:leader():get("/v1/log?since=" .. index - 1 .. "&limit=1", 200).json.entries[1]
		assert.are.equal("policy:failover", decided.actor)
		assert.are.equal(EACH, #decided.commands)
		assert.are.equal(0, count(rows(c:leader(), "owner=b1")))
		-- Those that have the copies share them: not all go to whoever led least before.
		local least, most = math.huge, 0
		for _, n in pairs(heirs) do least, most = math.min(least, n), math.max(most, n) end
		assert(most < EACH and most - least <= EACH // 4, ("the heirs got %d to %d"):format(least, most))
		io.stdout:write(("# %d of %d partitions: watchers knew %.0f ms after the decision, %.1f s after kill -9\n"):format(
			EACH, BROKERS * EACH, heard * 1000 - decided.time_ms, after_kill / 1000))

		-- One sync on each server: another one dies, and no entry around that moment (some are heartbeats) costs more.
		for node, n in pairs(count_syncs(c, "b2")) do
			io.stdout:write(("# %s synced its log %d times for %d entries\n"):format(node.id, n.syncs, n.entries))
			assert(n.syncs <= n.entries)
		end
		c:settle()
	end)
end)
