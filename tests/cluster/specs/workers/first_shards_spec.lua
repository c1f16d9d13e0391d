-- A new worker proves itself on a shard, unless it could get none.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local JOBS = { "jobs" }
local REPORTING = { reports_states = true }

local function push(fleet, kind, source)
	fleet.sh:write(kind .. ".lua", "--!veena 2\n" .. source)
	fleet.sh:ok(("veena --yes policy push %s %s.lua --no-check"):format(kind, kind))
end

local function start_proven(fleet, shards)
	local old = fleet:add_worker(JOBS)
	fleet:wait("the old worker is ready", function() return old.ready and #old.shards == shards end)
	return old
end

local function await_first_shard(fleet, worker)
	fleet:wait("the first shard arrives", function()
		assert.is_falsy(worker.ready)
		return worker.shards[1]
	end)
	assert.equal(1, #worker.shards)
	return worker.shards[1]
end

local HOLDS_ALL = {
	["a rule"] = 'return require("shipped.rebalance").with{ name = "nights", may_start = function() return false end }',
	["a policy that plans nothing"] = "return { plan = function() return {} end }",
	["a calm policy"] = 'return { plan = function(c) return require("engine").plan(c, {}, { calm = true }) end }',
}

local FAULTY = {
	["fails"] = '--!veena 2\nreturn { plan = function() error("oops") end }',
	["does not load"] = "--!veena 2\nreturn {",
	["is refused as outdated"] = 'return { plan = function(c) return tostring({}) == "table" and {} end }',
}

describe("a new worker", function()
	for name, source in pairs(HOLDS_ALL) do
		Fleet.case("gets one shard under " .. name .. ", and is ready once that runs", Fleet.jobs(8), function(fleet)
			start_proven(fleet, 8)
			push(fleet, "rebalance", source)
			local new = fleet:add_worker(JOBS, nil, REPORTING)
			await_first_shard(fleet, new)
			new:report("running")
			assert.is_true(new.ready)
		end)
	end

	for name, source in pairs(FAULTY) do
		harness.case("gets one shard under a rebalance policy that " .. name, { nodes = 1, alone = true }, function(c)
			local node, dir = c.nodes[1], c.dir .. "/faulty"
			assert(os.execute("mkdir " .. dir))
			assert(assert(io.open(dir .. "/rebalance.lua", "w")):write(source)):close()
			node:stop()
			node:start({ "--policy-dir", dir })
			local fleet = Fleet.build(c, Fleet.jobs(8))
			start_proven(fleet, 8)
			await_first_shard(fleet, fleet:add_worker(JOBS, nil, REPORTING))
			assert.equal("rebalance", node:status().policy_faults[1].kind)
		end)
	end

	Fleet.case("gets the shard that no rule holds", Fleet.jobs(8), function(fleet)
		start_proven(fleet, 8)
		push(fleet, "rebalance", [[return require("shipped.rebalance").with{
			name = "five", may_start = function(_, move) return move.partition == 5 end }]])
		fleet.sh:ok([[veena --yes policy set rebalance 'goals=["constraints"]']])
		assert.equal(5, await_first_shard(fleet, fleet:add_worker(JOBS, nil, REPORTING)).partition)
	end)

	Fleet.case("says why it waits while no shard may move", Fleet.jobs(4), function(fleet)
		start_proven(fleet, 4)
		fleet.sh:ok("veena control pause rebalance test")
		local new = fleet:add_worker(JOBS, nil, REPORTING)
		local cordoned = fleet:add_worker(JOBS, nil, REPORTING)
		fleet.sh:ok("veena --yes members cordon " .. cordoned.id)
		fleet:wait("the cordoned worker is a spare", function() return cordoned.ready end)
		new:beat()
		assert.matches("the rebalance is paused", new.unready_reason)
		fleet.node:patch("/v1/settings", { max_moves = 0 }, 200)
		new:beat()
		assert.matches("max_moves is 0", new.unready_reason)
	end)

	Fleet.case("is a spare if the layout forbids every shard on it", Fleet.jobs(4), function(fleet)
		start_proven(fleet, 4)
		push(fleet, "layout", [[return require("shipped.layout").with{
			name = "no_gpu", forbids = function(_, _, m) return m.tags.gpu ~= nil end }]])
		local new = fleet:add_worker(JOBS, { gpu = "yes" }, REPORTING)
		fleet:wait("it is a spare", function() return new.ready end)
		assert.same({}, new.shards)
	end)

	Fleet.case("is a spare if the layout forbids every shard, even one that has no owner", Fleet.jobs(2), function(fleet)
		push(fleet, "layout", [[return require("shipped.layout").with{
			name = "no_gpu", forbids = function(_, p, m) return m.tags.gpu ~= nil or p.partition == 1 end }]])
		start_proven(fleet, 1)
		local new = fleet:add_worker(JOBS, { gpu = "yes" }, REPORTING)
		fleet:wait("it is a spare", function() return new.ready end)
	end)

	Fleet.case("is tested although it has no share, once a shard has failed on a spare", Fleet.jobs(2), function(fleet)
		local first = start_proven(fleet, 2)
		local second = fleet:add_worker(JOBS)
		fleet:wait("the second worker is ready", function() return second.ready end)
		local spare = fleet:add_worker(JOBS, nil, REPORTING)
		fleet:wait("the third is a spare", function() return spare.ready end)
		fleet:retire(first)
		fleet:wait("the spare starts a shard", function() return spare.shards[1] end)
		local new = fleet:add_worker(JOBS, nil, REPORTING)
		spare:report("failed")
		assert.is_false(spare.ready)
		await_first_shard(fleet, new)
	end)
end)
