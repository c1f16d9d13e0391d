-- Data nodes that run but cannot serve, and ones that crash.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local eventually, get, post = harness.eventually, datanodes.get, datanodes.post

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local IDS = { "b1", "b2", "b3" }

local function partition(c)
	return get(c, "/v1/topics/t/assignments").assignments[1]
end

local function wait_for_write(c, former)
	local before = {}
	for _, id in ipairs(IDS) do before[id] = #datanodes.lines(c, id, "acknowledged", partition(c)) end
	return eventually(30000, "a write is acknowledged", function()
		local a = partition(c)
		return a.owner_id ~= former and #datanodes.lines(c, a.owner_id, "acknowledged", a) > before[a.owner_id] and a
	end)
end

local function begin(c, replicas, failover_after_s)
	Fleet.build(c, { settings = { failover_after_s = failover_after_s, dead_after_s = 600 }, datanodes = IDS,
		topics = { { name = "t", partitions = 1, replicas = replicas, min_in_sync = math.min(replicas, 2) } } })
end

local function assert_nothing_lost(c, former, a)
	local log = datanodes.lines(c, a.owner_id, "live", a)
	for _, line in ipairs(datanodes.lines(c, former, "acknowledged", a)) do
		local offset, record = line:match("^(%d+): (.*)")
		assert.equal(record, log[tonumber(offset)])
	end
end

-- Starts b1 with a driver that stores nothing. `lead` is the body of that callback.
local function start_agent(c, lead)
	assert(assert(io.open(c.dir .. "/driver.lua", "w")):write([[
		local function nothing() return {} end
		return { follow = nothing, list = nothing, position = nothing, drop = nothing, lead = function(p)
		]], lead, " end }")):close()
	local argv = datanodes.command(c, os.getenv("VEENA") or "build/veena", "admin", "agent", c.dir .. "/driver.lua",
		"--id", "b1", "--dir", c.dir .. "/b1", "--addr", "127.0.0.1:1")
	argv.out = c.dir .. "/b1.log"
	c:spawn(argv)
end

describe("a leader", function()
	harness.case("whose disk fails is replaced, and health gives its reason", CLUSTER, function(c)
		c.datanode_script = "tests/cluster/programs/failing_datanode.lua"
		begin(c, 3, 4)
		local former = wait_for_write(c).owner_id
		datanodes.fail(c, former)
		assert_nothing_lost(c, former, wait_for_write(c, former))
		eventually(30000, "health names the fault", function()
			return c.nodes[1]:get("/v1/health", 200).body:find(former .. " cannot serve t/0: [^\"]*the disk is read%-only")
		end)
		assert.is_true(get(c, "/v1/topics/t/routes").routes[1].alive)
	end)

	harness.case("without replicas is offline while its callback fails", CLUSTER, function(c)
		c.nodes[1]:patch("/v1/settings", { failover_after_s = 4 }, 200)
		start_agent(c, [[assert(require("luv").fs_stat(p.node.options.dir .. "/repaired"), "bad sector \255")]])
		post(c, "/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201)
		local route = eventually(30000, "the route shows the fault", function()
			local r = get(c, "/v1/topics/t/routes").routes[1]
			return r.fault == "failed" and r
		end)
		assert.is_false(route.alive)
		assert.matches("bad sector", route.fault_reason)
		assert.equal("critical", get(c, "/v1/health").status)
		assert.equal("owner_not_serving", get(c, "/v1/why/topics/t").partitions[1].code)
		assert.equal("failed", get(c, "/v1/assignments?health=offline").assignments[1].fault)
		assert(io.open(c.dir .. "/b1/repaired", "w")):close()
		eventually(30000, "the fault is withdrawn", function() return get(c, "/v1/health").status == "healthy" end)
	end)

	harness.case("reports more faults than fit into one request", CLUSTER, function(c)
		start_agent(c, [[p:fail(p.partition < 1100 and "bad sector" or nil)]])
		c.nodes[1]:patch("/v1/settings", { max_partitions = 2000 }, 200)
		post(c, "/v1/topics", { name = "t", partitions = 1101, replicas = 1 }, 201)
		eventually(30000, "exactly the failed partitions are offline", function()
			local failed = 0
			for _, route in ipairs(get(c, "/v1/topics/t/routes").routes) do
				failed = failed + (route.fault == "failed" and not route.alive and 1 or 0)
			end
			return failed == 1100 and get(c, "/v1/health").partitions.offline == 1100
		end)
	end)

	-- The lease lasts 54 s, which is longer than this test waits. The frozen leader wakes up within it.
	harness.case("that freezes is replaced before its lease ends, and loses no write", CLUSTER, function(c)
		begin(c, 3, 60)
		local former, a = wait_for_write(c).owner_id, nil
		datanodes.hold(c, former, function() a = wait_for_write(c, former) end)
		eventually(30000, "the former leader catches up", function()
			return get(c, "/v1/health").partitions.under_replicated == 0
		end)
		assert_nothing_lost(c, former, a)
		assert.equal(1, get(c, "/v1/cluster/members/" .. former).failures)
	end)
end)
