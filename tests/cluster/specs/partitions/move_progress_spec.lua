-- The measure of a move's progress, and copies that lose ground to the writes of their partition.

local Fleet = require "cluster.fleet"

local MIB = 1 << 20
local PARTITION = "/v1/topics/t/partitions/0"
local UNREPLICATED = { { name = "t", partitions = 1, replicas = 1 } }

local function first_move(fleet)
	return fleet.node:get("/v1/cluster/moves?detail&consistency=leader", 200).json.moves[1]
end

local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

-- Returns the functions with which the source reports the size of t/0, and the target b9 its progress.
local function move_unreplicated(fleet)
	fleet:add_broker("b9")
	local a = fleet.node:post(PARTITION .. "/move", { target = "b9" }, 202).json
	local function report_size(bytes)
		fleet.brokers.b1:post("stats",
			{ partitions = { { topic = "t", topic_id = a.topic_id, partition = 0, stats = { bytes = bytes } } } })
	end
	local function report_copied(bytes, total, phase)
		fleet.brokers.b9:post(PARTITION .. "/move/progress", { topic_id = a.topic_id, move_id = a.move_id,
			phase = phase or "copying", copied_bytes = bytes, total_bytes = total or bytes })
	end
	return report_size, report_copied
end

describe("the progress of a move", function()
	Fleet.case("uses the partition's size if the target knows no total, and is otherwise unknown",
		{ timeouts = false, paused = { "rebalance" }, brokers = 1, topics = UNREPLICATED },
		function(fleet)
			local report_size, report_copied = move_unreplicated(fleet)
			local function check(remaining_bytes, pattern)
				assert.equal(remaining_bytes, first_move(fleet).progress.remaining_bytes)
				assert.matches(pattern, fleet.sh:ok("veena moves"))
			end
			report_copied(10 * MIB)
			check(nil, "copying %?%% +%- +owner +%- ")
			report_size(40 * MIB)
			check(30 * MIB, "copying 25%% .* 40.0 MiB")
			report_copied(10 * MIB, 20 * MIB)
			check(10 * MIB, "copying 50%% .* 20.0 MiB")
			report_copied(50 * MIB)
			check(nil, "copying %?%%")
			report_copied(50 * MIB, nil, "frozen")
			check(0, "frozen 100%% .* 50.0 MiB")
		end)
end)

describe("a copy that is slower than the writes", function()
	Fleet.case("of an unreplicated partition is reported by every server",
		{ servers = 3, timeouts = false, settings = { move_stall_s = 5 }, paused = { "rebalance" }, brokers = 1,
			topics = UNREPLICATED },
		function(fleet, c)
			local report_size, report_copied = move_unreplicated(fleet)
			local copied = 0
			for _, node in ipairs(c.nodes) do
				local reason = fleet:wait("the alarm", function()
					copied = copied + MIB
					report_size(100 * MIB + 2 * copied)
					report_copied(copied)
					return find_reason(node, "move_losing")
				end)
				assert.equal("degraded", reason.severity)
				assert.matches("^1 copy is slower than the writes.* t/0 to b9", reason.message)
			end
		end)

	Fleet.case("blocks its drain, is not aborted, and is healthy again once it gains",
		{ timeouts = false, settings = { move_stall_s = 5 }, brokers = 2,
			topics = { { name = "t", partitions = 1, replicas = 2 } } },
		function(fleet)
			local node = fleet.node
			fleet:add_broker("b9")
			local drained = node:get(PARTITION, 200).json.replicas[2].id
			fleet.sh:ok("veena --yes decommission " .. drained)
			fleet:wait("the move", function() return first_move(fleet) end)
			local a = node:get(PARTITION, 200).json
			local copied = 0
			local written = 1000000
			-- Each call copies 10 records, and returns what the operator sees.
			local function advance(writes)
				copied = copied + 10
				written = written + writes
				fleet.brokers[a.owner_id]:post("/v1/replicas/fetch", { reports = { { topic = "t", topic_id = a.topic_id,
					partition = 0, replica = "b9", leader_epoch = a.leader_epoch, leo = copied, leader_leo = written,
					high_watermark = written } } })
				local blocked = node:get("/v1/cluster/members/" .. drained, 200).json.decommission_blocked
				return { drain = blocked and blocked[1].code, alarm = find_reason(node, "move_losing"),
					move = first_move(fleet), why = node:get("/v1/why/topics/t/partitions/0", 200).json.partitions[1],
					metrics = node:get("/metrics", 200).body }
			end
			local seen = fleet:wait("the drain is blocked", function()
				local now = advance(20)
				return now.drain == "move_losing" and now.alarm and now
			end)
			assert.same({ "losing", "move_losing" }, { seen.move.blocked, seen.why.code })
			assert.matches("written faster than it is copied", seen.move.way_out)
			assert.matches('\nveena_moves_blocked{reason="losing"} 1\n', seen.metrics)

			seen = fleet:wait("the copy gains", function()
				local now = advance(0)
				return not (now.drain or now.alarm) and now
			end)
			assert.same({ "b9" }, { seen.move.to, seen.move.blocked })
			assert.matches("\nveena_moves_stalled_total 0\n", seen.metrics)
		end)
end)

describe("a limited copy", function()
	local FEATURES = { features = { "copy_rate" } }
	local description = { timeouts = false, settings = { move_stall_s = 5, max_copy_rate = 1000 }, brokers = 2,
		paused = { "rebalance" }, topics = { { name = "t", partitions = 2, replicas = 2 } } }

	-- Drains a broker to b9. Returns a function with which a partition's leader reports that copy and a size.
	local function drain(fleet)
		fleet:wait("placed")
		fleet:add_broker("b9", FEATURES)
		fleet.sh:ok("veena --yes decommission b2 && veena control resume rebalance")
		fleet:wait("both moves", function()
			return fleet.node:get("/v1/cluster/moves", 200).json.moves[2]
		end)
		return function(partition, copied, written)
			local a = fleet.node:get("/v1/topics/t/partitions/" .. partition, 200).json
			local leader = fleet.brokers[a.owner_id]
			leader:post("stats", { partitions = { { topic = "t", topic_id = a.topic_id, partition = partition,
				stats = { bytes = 1000 * written } } } })
			fleet.node:post("/v1/replicas/fetch", { reports = { { topic = "t", topic_id = a.topic_id,
				partition = partition, replica = "b9", leader_epoch = a.leader_epoch, leo = copied, leader_leo = written,
				high_watermark = written } } }, 200, leader.headers)
		end
	end

	Fleet.case("is not losing while it copies old records, which may be larger", description, function(fleet)
		local report = drain(fleet)
		local copied = 1
		local function advance()
			copied = copied + 10
			report(0, copied, 1000000 + 2 * copied)
			report(1, 1000000 + copied, 1000100 + 2 * copied)
			return find_reason(fleet.node, "move_losing")
		end
		assert.matches("^1 copy is slower than the writes.* t/1 to b9", fleet:wait("the alarm", advance).message)
	end)

	Fleet.case("has at least the time left that its limit needs", description, function(fleet)
		local report = drain(fleet)
		local copied = 0
		-- The reported pace is far above the limit, so it alone never gives this estimate.
		fleet:wait("an estimate for both copies at the limit", function()
			copied = copied + 100
			for partition = 0, 1 do report(partition, copied, 10000000) end
			local time_left_s = fleet.node:get("/v1/cluster/moves?detail&consistency=leader", 200).json.queue.time_left_s
			return time_left_s and math.abs(time_left_s / (2 * (10000000 - copied)) - 1) < 0.05, time_left_s
		end)
	end)
end)
