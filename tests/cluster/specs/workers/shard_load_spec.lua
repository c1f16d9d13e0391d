-- The balance of shards by the CPU that their workers report.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password" }

local function report(fleet, cpu_of)
	for i, w in ipairs(fleet.workers) do
		local partitions, sum = {}, 0
		for j, shard in ipairs(w.shards) do
			partitions[j] = { topic = shard.topic, topic_id = shard.topic_id, partition = shard.partition,
				stats = { cpu = cpu_of(i, j) } }
			sum = sum + partitions[j].stats.cpu
		end
		w:request("post", "/stats", { partitions = partitions, stats = { cpu = sum } }, 200)
	end
end

-- Returns a function that sends more reports, and returns whether the rebalance would then move a shard.
-- Also returns the fleet.
local function start(c)
	local fleet = Fleet.build(c, Fleet.jobs(24))
	local node, sh = fleet.node, fleet.sh
	-- The workers send no heartbeats while they report, so their leases must outlast the test on a busy machine.
	node:patch("/v1/settings", { failover_after_s = 3600, dead_after_s = 3600 }, 200)
	for _ = 1, 3 do fleet:add_worker { "jobs" } end
	fleet:wait("even", 24)
	node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
	sh:ok("veena policy set rebalance extra_metrics=cpu")
	math.randomseed(tonumber(os.getenv("SEED")) or 1)
	return function(rounds, cpu_of)
		for _ = 1, rounds do report(fleet, cpu_of) end
		local plan = sh:ok("veena policy try rebalance --no-check")
		return plan:find("jobs/%d") ~= nil, plan
	end, fleet
end

describe("the balance by CPU", function()
	for name, cpu_of in pairs {
		idle = function() return math.random(4) == 1 and 0.01 or 0 end,
		bursty = function() return math.random(3) == 1 and 1 or 0.01 end,
	} do
		harness.case(("leaves equal %s shards alone, and spreads hot ones"):format(name), CLUSTER, function(c)
			local would_move, fleet = start(c)
			for _ = 1, 10 do assert.is_false(would_move(3, cpu_of)) end
			fleet.sh:ok("veena policy set rebalance balance_after_s=0") -- From here on, only the tolerance decides.
			for _ = 1, 10 do assert.is_false(would_move(3, cpu_of)) end
			local hot = name == "idle" and 0.1 or 1
			assert.is_true(would_move(200, function(worker, shard)
				return cpu_of() + (worker == 1 and shard <= 3 and hot or 0)
			end))
		end)
	end

	local function hot_on(number)
		return function(worker) return worker == number and 1 or 0.1 end
	end

	harness.case("shows the moves that wait for a round, and until when", CLUSTER, function(c)
		local would_move, fleet = start(c)
		local sh = fleet.sh
		would_move(5, hot_on(1)) -- The averages are too young for the round that resuming starts.
		sh:ok("veena control resume rebalance")
		local WAITS = "a round of balancing starts by %d%d:%d%d UTC"
		for _, command in ipairs { "why jobs", "decisions --kind rebalance", "simulate" } do
			fleet:wait(command .. " shows the wait", function()
				local text = sh:ok("veena " .. command)
				return text:find(WAITS), text
			end)
		end
		assert.equal(8, #fleet.workers[1].shards)
		sh:ok("veena settings set max_moves=7") -- The brokers are planned again, and have nothing to do.
		sh:ok("veena simulate")
		assert.matches(WAITS, sh:ok("veena decisions --kind rebalance --limit 1"))
		sh:ok("veena policy set rebalance balance_after_s=1")
		fleet:wait("the round has moved shards", function() return #fleet.workers[1].shards < 8 end)
	end)

	harness.case("previews the end of max_moves=0, and shows what a cooldown holds", CLUSTER, function(c)
		local _, fleet = start(c)
		local sh = fleet.sh
		sh:ok("veena settings set max_moves=0")
		sh:ok("veena control resume rebalance")
		fleet:add_worker { "jobs" }
		assert.matches("workers of jobs:.*\nmoves +0\n", sh:ok("veena simulate"))
		assert.matches("workers of jobs:.*\nmoves +6\n", sh:ok("veena simulate --set max_moves=8"))
		sh:ok("veena policy set rebalance cooldown_s=2000000000") -- A shard that has never moved counts from 1970.
		sh:ok("veena settings set max_moves=8")
		fleet:wait("why shows the cooldown", function()
			local text = sh:ok("veena why jobs")
			return text:find("cooldown_s until 2033-05-18 03:34 UTC", 1, true), text
		end)
		fleet:wait("the decisions show it", function()
			local text = sh:ok("veena decisions --kind rebalance --limit 1")
			return text:find("cooldown_s"), text
		end)
	end)

	local NO_BROKERS = { nodes = 1, alone = true, auth = CLUSTER.auth, flags = { "--own-partitions", "off" } }
	harness.case("records a cooldown once and last, while the loads vary", NO_BROKERS, function(c)
		local would_move, fleet = start(c)
		local function list_decisions() return fleet.sh:ok("veena decisions --kind rebalance") end
		local function vary(worker) return hot_on(1)(worker) * (1 + math.random()) end
		fleet.sh:ok("veena policy set rebalance cooldown_s=2000000000 balance_after_s=0")
		would_move(40, vary)
		fleet.sh:ok("veena control resume rebalance")
		fleet:wait("the decisions show it", function() return list_decisions():find("a cooldown ends at") end)
		for i = 1, 3 do
			would_move(5, vary)
			fleet.sh:ok("veena settings set max_moves=" .. i) -- Both the brokers and the workers are planned again.
			fleet.sh:ok("veena simulate")
		end
		local text = list_decisions()
		assert.equal(1, select(2, text:gsub("a cooldown ends at", "")), text)
		assert.matches("a cooldown ends at [^\n]*\n$", text)
	end)

	harness.case("previews the moves that a rule holds", CLUSTER, function(c)
		local _, fleet = start(c)
		fleet.sh:write("frozen.lua", [[--!veena 2
			return require("shipped.rebalance").with{ name = "frozen", may_start = function() return false end }]])
		fleet.sh:ok("veena --yes policy push rebalance frozen.lua --no-check")
		fleet:add_worker { "jobs" }
		fleet.sh:ok("veena control resume rebalance")
		local text = fleet.sh:ok("veena simulate"):match("workers of jobs:.*")
		assert.matches("\nresult +held", text)
		assert.not_matches("held: held", text)
	end)

	harness.case("records no plan whose moves all wait for a shard to start", CLUSTER, function(c)
		local fleet = Fleet.build(c, Fleet.jobs(8))
		fleet:add_worker { "jobs" }
		fleet:wait("even", 8)
		fleet.sh:write("held.lua", [[--!veena 2
			return require("shipped.rebalance").with{ name = "first",
				may_start = function(_, move) return move.partition > 0 end }]])
		fleet.sh:ok("veena --yes policy push rebalance held.lua --no-check") -- Only a plan with waits is of interest.
		local slow = fleet:add_worker({ "jobs" }, nil, { reports_states = true })
		fleet:wait("a shard is starting", function() return slow.shards[1] end)
		harness.proc.sleep_ms(3000) -- The rebalance plans the other moves again meanwhile.
		assert.equal(1, #slow.shards)
		assert.not_matches("nothing to do +%d+ moves", fleet.sh:ok("veena decisions --kind rebalance"))
	end)

	local THREE = { nodes = 3, steady = true, auth = CLUSTER.auth, flags = { "--own-partitions", "off" } }
	harness.case("starts a round on resuming, also if the leader was elected again during the pause", THREE, function(c)
		local would_move, fleet = start(c)
		local leader = fleet.node
		local follower = c:follower()
		assert.is_false(would_move(5, hot_on(nil)))
		leader:post("/v1/cluster/leader", { to = follower.id }, 200)
		fleet:wait("the follower leads", function() return c:leader() == follower end)
		follower:post("/v1/cluster/leader", { to = leader.id }, 200)
		fleet:wait("the first leader is back", function() return c:leader() == leader end)
		assert.is_true(would_move(40, hot_on(1)))
		fleet.sh:ok("veena control resume rebalance")
		fleet:wait("the round has moved shards", function() return #fleet.workers[1].shards < 8 end)
	end)

	harness.case("ignores the warm-up of shards that have restarted on their worker", CLUSTER, function(c)
		local would_move, fleet = start(c)
		assert.is_false(would_move(60, hot_on(nil)))
		fleet.workers[1]:report("starting")
		fleet.workers[1]:report("running")
		assert.is_false(would_move(10, hot_on(1)))
		assert.is_true(would_move(10, hot_on(2)))
	end)

	harness.case("ignores the warm-up of shards that have moved", CLUSTER, function(c)
		local would_move, fleet = start(c)
		assert.is_false(would_move(60, hot_on(nil)))
		local first = fleet.workers[1]
		local second = fleet.workers[2]
		local moved = first.shards[1].partition
		fleet.sh:ok(("veena moves set jobs/%d %s"):format(second.shards[1].partition, first.id))
		fleet.sh:ok(("veena moves set jobs/%d %s"):format(moved, second.id))
		fleet:wait("the shards have moved", function() return second.running["jobs/" .. moved] end)
		fleet:wait("even", 24)
		assert.is_false(would_move(10, function(worker, shard)
			return fleet.workers[worker].shards[shard].partition == moved and 0.5 or 0.1
		end))
	end)
end)
