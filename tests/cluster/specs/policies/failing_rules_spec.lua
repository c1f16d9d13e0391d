-- A rebalance policy with rules, on a live cluster: its failures stop no repair, and its review shows held moves.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local get = datanodes.get

local FLAGS = { "--own-partitions", "off" }
local SERVER = { nodes = 1, alone = true, auth = "secret-password", flags = FLAGS }
local TIMERS = { failover_after_s = 4, dead_after_s = 4, member_heartbeat_ms = 500 }
local TOPIC = { name = "t", partitions = 4, replicas = 2, min_in_sync = 1 }

-- `prelude` runs when the policy loads, and `body` when the rule is asked about a move.
local function source(prelude, body)
	return ([[--!veena 2
local policy = require("shipped.rebalance").with{ name = "mine", causes = { "repair", "drain", "balance" },
  may_start = function(plan, move) %s end }
%s
return policy
]]):format(body, prelude)
end

local function replicas_of(c, id) return get(c, "/v1/cluster/members/" .. id).replicas or 0 end

local function find_alarm(c)
	for _, alarm in ipairs(c:leader():status().alarms or {}) do
		if alarm.code == "policy_fault" then return alarm.message end
	end
end

-- b2 dies while b1 drains, and an empty broker invites balancing. Only the repairs may start.
local function assert_only_repairs(fleet, c)
	fleet:add_datanodes({ "b5" })
	fleet.sh:ok("veena --yes members drain b1")
	assert.is_true(replicas_of(c, "b2") > 0)
	local on_b1 = replicas_of(c, "b1")
	datanodes.kill(c, "b2")
	fleet:wait("b2 is rebuilt", function() return replicas_of(c, "b2") == 0 end)
	fleet:wait("in sync", "t", 2)
	assert.equal(on_b1, replicas_of(c, "b1"))
end

describe("a rebalance policy with rules", function()
	local FLEET = { servers = SERVER, settings = TIMERS, datanodes = 4, topics = { TOPIC } }

	Fleet.case("keeps repairing while a rule exhausts the budget", FLEET, function(fleet, c)
		fleet:wait("in sync", "t", 2)
		fleet:wait("at rest")
		fleet.node:put("/v1/policies/rebalance", { source = source("", "while true do end"),
			params = { replace_dead_after_s = 1 } }, 200)
		assert_only_repairs(fleet, c)
		assert.matches("^the rebalance policy %(pushed%) failed.*, but repairs go on: ", find_alarm(c))
		assert.equal(0, get(c, "/v1/decisions?kind=rebalance").decisions[1].policy_version)
		fleet:wait("the drain is explained", function()
			return fleet.sh:ok("veena members get b1"):find("the rebalance policy fails, so only repairs may start")
		end)
		assert.matches("only repairs may start", fleet.node:get("/v1/why/topics/t", 200).body)
	end)

	Fleet.case("keeps the parameters of its source after it has stopped loading, and a restart", FLEET, function(fleet, c)
		fleet:wait("in sync", "t", 2)
		fleet:wait("at rest")
		fleet:wait("the push comes before the policy expires", function()
			local prelude = ("policy.params.replace_dead_after_s = 1\nassert(os.time() < %d, 'expired')"):format(os.time() + 3)
			return fleet.node:put("/v1/policies/rebalance", { source = source(prelude, "return true") }).status == 200
		end)
		fleet:wait("it fails to load", function() return find_alarm(c) end)
		fleet.node:stop()
		fleet.node:start()
		fleet.node:wait_ready()
		assert_only_repairs(fleet, c)
		assert.matches("rebalance.lua:5: expired", find_alarm(c))
	end)

	Fleet.case("is blamed for an error in a rule, which holds no repair", FLEET, function(fleet, c)
		fleet:wait("in sync", "t", 2)
		fleet:wait("at rest")
		fleet.node:put("/v1/policies/rebalance", { source = source("", "return move.missing.field"),
			params = { replace_dead_after_s = 1 } }, 200)
		assert_only_repairs(fleet, c)
		local faults = fleet.node:status().policy_faults
		assert.same({ 1, "rebalance", 3 }, { #faults, faults[1].kind, faults[1].line })
		assert.matches("the rule mine: may_start failed", find_alarm(c))
		local refusal = fleet.node:put("/v1/policies/rebalance", { source = source("", "error('again')") }, 422)
		assert.matches("the rebalance policy failed: the rule mine: .*rebalance.lua:3: again", refusal.body)
	end)

	local FROM_FILE = { nodes = 1, alone = true, auth = SERVER.auth, flags = FLAGS, start = false }
	harness.case("in a file keeps the parameters with which it last loaded", FROM_FILE, function(c)
		local function write(prelude)
			assert(assert(io.open(c.dir .. "/rebalance.new", "w")):write(source(prelude, "return true"))):close()
			assert(os.rename(c.dir .. "/rebalance.new", c.dir .. "/rebalance.lua"))
		end
		write("policy.params.replace_dead_after_s = 1")
		c.nodes[1]:start({ "--policy-dir", c.dir })
		c.nodes[1]:wait_ready()
		local fleet = Fleet.build(c, { settings = TIMERS, datanodes = 4, topics = { TOPIC } })
		fleet:wait("in sync", "t", 2)
		fleet:wait("at rest")
		write("this is not Lua")
		fleet:wait("it fails to load", function() return find_alarm(c) end)
		assert_only_repairs(fleet, c)
	end)

	local IDLE = { servers = SERVER, timeouts = false, brokers = 4, topics = { { name = "t", partitions = 8 } } }
	Fleet.case("does not hide from a review what will follow", IDLE, function(fleet)
		local sh = fleet.sh
		sh:write("rebalance.lua", '--!veena 2\nreturn require("shipped.rebalance").with{ name = "never", '
			.. "may_start = function() return false end }")
		sh:write("layout.lua", '--!veena 2\nreturn require("shipped.layout").with{ name = "away", '
			.. 'forbids = function(_, _, m) return m.id == "b1" end }')
		sh:ok("veena policy push rebalance rebalance.lua --no-check --strict")
		local review = sh:ok("veena policy push layout layout.lua --no-check --strict")
		assert.matches("HELD MOVE.*\nt/%d +b1 .*\nmoves +0\n.*\nwhen the rules allow +moves: 2, ", review)
		assert.matches("\nwhen the rules allow +moves: 2, .*\nresult +held in pass 1 .*: held: ",
			sh:ok("veena simulate"))
		local simulation = fleet.node:post("/v1/policies/layout/try", { simulate = { add = 0 } }, 200).json.simulation
		assert.same({ 0, 2 }, { simulation.move_count, simulation.held.move_count })
	end)
end)
