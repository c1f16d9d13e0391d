-- The limit on copies that a broker gets from the setting or from a rule, and what rules see of the recent past.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local function features(_, id)
	return { features = { "lease", id ~= "b3" and "copy_rate" or nil }, tags = { disk = id == "b2" and "hdd" or "ssd" } }
end

local function rate_of(fleet, id)
	return fleet.brokers[id]:post("heartbeat").json.max_copy_rate
end

local function await_rate(fleet, id, rate)
	fleet:wait(("%s has the rate %s"):format(id, rate), function() return rate_of(fleet, id) == rate end)
end

local function push(fleet, rule)
	fleet.sh:write("rebalance.lua", '--!veena 2\nreturn require("shipped.rebalance").with' .. rule)
	fleet.sh:ok("veena policy push --no-check rebalance.lua")
end

local RATES = [[{ name = "disks", copy_rate = function(plan, member)
	assert(member.labels.broken ~= "yes", "broken")
	while member.labels.endless == "yes" do end
	if member.tags.disk == "hdd" then return 90e6 end
end }]]

describe("max_copy_rate", function()
	local description = { timeouts = false, brokers = 3, broker = features }

	Fleet.case("accepts units, reaches the brokers, and names those that ignore it", description, function(fleet)
		assert.is_nil(rate_of(fleet, "b1"))
		fleet.sh:ok("veena settings set max_copy_rate=20MB/s 2>&1", "copies to b3 will ignore max_copy_rate")
		assert.equal(20000000, rate_of(fleet, "b1"))
		fleet.sh:ok("veena settings set max_copy_rate=1.5MiB")
		for _, slip in ipairs { "20", "100Mb/s", "100Mbit", "fast" } do
			fleet.sh:ok(("! veena settings set max_copy_rate=%s 2>&1"):format(slip), "bytes per second")
		end
		assert.equal(1572864, rate_of(fleet, "b1"))
		fleet.sh:ok("veena settings set max_copy_rate=0")
		assert.is_nil(rate_of(fleet, "b1"))
	end)

	Fleet.case("leaves a policy its own parameters with such names", description, function(fleet)
		fleet.sh:write("rebalance.lua", [[--!veena 2
			local policy = { params = { max_copy_rate = 1, copy_rate_window_s = 1 } }
			function policy.plan()
				return {}, ("rate %d in %d s"):format(policy.params.max_copy_rate, policy.params.copy_rate_window_s)
			end
			return policy]])
		fleet.sh:ok("veena policy push --no-check rebalance.lua && veena --yes policy set rebalance copy_rate_window_s=5m")
		fleet.sh:ok("veena simulate --json --set max_copy_rate=6000", "rate 6000 in 300 s")
	end)

	Fleet.case("gives way to a rule, unless that fails or is paused", description, function(fleet)
		fleet.sh:ok("veena settings set max_copy_rate=20MB")
		push(fleet, RATES)
		await_rate(fleet, "b2", 90000000)
		assert.equal(20000000, rate_of(fleet, "b1"))
		fleet.node:post("/v1/topics", { name = "t", partitions = 3 }, 201) -- Further passes log nothing.
		fleet.sh:ok("veena control pause rebalance test")
		await_rate(fleet, "b2", 20000000)
		fleet.sh:ok("veena settings set max_copy_rate=")
		assert.equal(90000000, rate_of(fleet, "b2"))
		fleet.sh:ok("veena control resume rebalance && veena settings set max_copy_rate=20MB")
		await_rate(fleet, "b2", 90000000)
		assert.equal(1, select(2, harness.read(fleet.node.log_path):gsub("copies%.rate", "")))

		for _, label in ipairs { "broken", "endless" } do
			fleet.sh:ok(("veena members label b2 %s=yes"):format(label))
			await_rate(fleet, "b2", 20000000)
			fleet.sh:ok("veena health || true", "policy_fault")
			fleet.sh:ok(("veena members label b2 %s=no"):format(label))
			await_rate(fleet, "b2", 90000000)
		end
	end)

	Fleet.case("of a rule holds under a new leader, also while the rebalance is paused", description, function(fleet)
		push(fleet, RATES)
		await_rate(fleet, "b2", 90000000)
		fleet.sh:ok("veena control pause rebalance test")
		fleet:wait("the rates are logged", function() return fleet.sh:ok("veena log --all"):find("copy rates") end)
		fleet.node:stop()
		fleet.node:start():wait_ready()
		assert.equal(90000000, rate_of(fleet, "b2"))
		assert.is_nil(rate_of(fleet, "b1"))
		fleet.sh:ok("veena settings set max_copy_rate=20MB")
		assert.equal(20000000, rate_of(fleet, "b2"))

		fleet.sh:ok("veena settings set max_copy_rate= && veena control resume rebalance")
		push(fleet, '{ name = "none", copy_rate = function() end }')
		await_rate(fleet, "b2", nil)
	end)
end)

describe("plan.recent", function()
	local description = { timeouts = false, brokers = 1, broker = features, settings = { max_copy_rate = 5000 },
		topics = { { name = "t", partitions = 8 } } }

	Fleet.case("counts the moves of earlier passes, also in a preview", description, function(fleet)
		push(fleet, [[{ name = "two", may_start = function(plan)
			local started = plan.recent(3600).moves
			return started < 2, started .. " have started"
		end }]])
		fleet:add_broker("b2", features(2, "b2"))
		local moves = fleet:wait("two moves", function()
			local found = fleet.node:get("/v1/cluster/moves?consistency=leader", 200).json.moves
			return #found == 2 and found
		end)
		assert.equal(5000, moves[1].max_copy_rate)
		fleet.sh:ok("veena --style terminal moves", "copies to b2 are limited to 4.9 KiB/s")
		for _, move in ipairs(moves) do fleet.sh:ok("veena moves abort t/" .. move.partition) end
		fleet.sh:ok("veena policy try rebalance", "2 have started")
		fleet.sh:ok("veena simulate", "2 have started")
		assert.same({}, fleet.node:get("/v1/cluster/moves", 200).json.moves)
	end)
end)
