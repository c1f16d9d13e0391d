-- What the API and the commands announce: partitions that go out of service, partial previews and interrupted waits.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local eventually = harness.eventually

local ALONE = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local ASKS = 'echo n | script -qec "%s" /dev/null'

local function sign_in(c)
	local sh = shell(c)
	sh.variables = sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	return sh
end

local function begin(c, brokers)
	local fleet = Fleet.build(c, { timeouts = false, settings = { max_partitions = 4000 }, paused = { "rebalance" },
		brokers = brokers })
	return fleet.node, sign_in(c)
end

describe("load", function()
	harness.case("warns of partitions that reject writes, and asks at a terminal", ALONE, function(c)
		local node, sh = begin(c, 2)
		sh:write("dump", '{"kind":"topic","name":"wide","partitions":4,"replicas":3,"min_in_sync":3}\n')
		sh:ok("veena load dump --dry-run", "warning: wide: 4 partitions reject writes")
		sh:exits(1, ASKS:format("veena load dump"), "4 of the partitions would reject writes")
		node:get("/v1/topics/wide", 404)
		sh:ok("veena load dump", "warning: wide: 4 partitions reject writes")
		sh:write("dump", '{"kind":"topic","name":"wide","partitions":6}\n')
		sh:ok("veena load dump --dry-run", "warning: wide: 2 partitions reject writes")
		assert.equal(4, node:get("/v1/topics/wide", 200).json.partitions)
	end)
end)

describe("topics alter", function()
	harness.case("warns of more replicas than brokers", ALONE, function(c)
		local _, sh = begin(c, 3)
		local warning = "warning: 4 replicas need as many members, but only 3 can take a replica now"
		sh:ok("veena topics create t --replicas 2")
		assert.equal("veena: warning: this change copies data to new replicas, 3 in all\naltering topic t would succeed\n",
			sh:ok("veena topics alter t --replicas 3 --dry-run"))
		sh:ok("veena topics alter t --replicas 4 --dry-run", warning)
		sh:ok("veena topics alter t --replicas 4", warning)
		sh:ok("veena topics alter t --min-in-sync 4", "min_in_sync stays 2")
		sh:ok("veena topics alter t --replicas 5", "5 replicas need as many members")
	end)
end)

describe("a check", function()
	harness.case("refuses two targets, instead of approving the last one", ALONE, function(c)
		local _, sh = begin(c, 2)
		sh:ok("veena health --without b1 --without b1", "can be stopped now")
		sh:exits(2, "veena health --without b1 --without b2", '--without takes one value, but got "b1" and "b2"')
		sh:exits(2, "veena members maintenance start --rack a --rack b --dry-run", "--rack takes one value")
		sh:exits(2, "veena policy try rebalance --dead b1 --dead b2", "--dead takes one value")
		sh:exits(2, "veena policy try rebalance --draining b1 --draining b2", "--draining takes one value")
		sh:exits(2, "veena load dump --exit-code --topic a --topic b", "--topic takes one value")
	end)

	harness.case("for drift stops a Lua script that has asked for the exit code", ALONE, function(c)
		local _, sh = begin(c, 2)
		sh:write("dump", '{"kind":"topic","name":"t","partitions":4}\n')
		local script = [[veena -e 'load("dump", { exit_code = true }); print("continued")']]
		assert.not_matches("continued", sh:exits(5, script, "would create"))
		sh:ok([[veena -e 'print("passed: " .. tostring(pcall(load, "dump", { exit_code = true })))']], "passed: false")
		sh:ok("veena load dump && " .. script, "continued")
	end)

	harness.case("that fails stops a Lua script, unless the script has only asked for a report", ALONE, function(c)
		local _, sh = begin(c, 2)
		sh:write("good_spec.lua", 'it("passes", function() assert.equal(1, 1) end)')
		sh:write("bad_spec.lua", 'it("fails", function() assert.equal(1, 2) end)')
		local script = "veena --timeout 2 -e '%s; print(\"continued\")'"
		for call, report in pairs{ ['health{ without = "n1", wait = true }'] = "must not be stopped now",
			['policy.test("bad_spec.lua")'] = "1 failure" } do
			assert.not_matches("continued", sh:exits(1, script:format(call), report))
		end
		sh:ok("veena -e 'health{ without = \"b1\", wait = true }; policy.test(\"good_spec.lua\")'", "1 success")
		assert.equal("false\n", sh:ok("veena -e 'print(health{ without = \"n1\" }.without.safe)'"))
	end)
end)

describe("users grant", function()
	harness.case("drops no grant with --add, and otherwise names what it replaced", ALONE, function(c)
		local sh = sign_in(c)
		sh:ok("echo secret | veena users create ann --user-password-stdin --grant observe --grant work:jobs,web")
		for _ = 1, 2 do
			assert.equal("ann now has: observe work:jobs,web work:mail\n",
				sh:ok("veena users grant ann --add --grant work:web,mail --grant observe"))
		end
		sh:exits(1, "veena users grant ann --add --grant work", "bad_field")
		sh:exits(2, "veena users grant ann --add --none", "cannot be combined with --none")
		sh:exits(2, "veena users grant ann --add", "--add needs --grant")

		-- A script that revokes a grant must not stop at a question, even on a terminal.
		sh:ok(ASKS:format("veena users grant ann --grant observe --grant 'work:*'"), "ann now has: observe work:*")
		sh:ok(ASKS:format("veena users grant ann --grant observe"), "this replaced: observe work:*")
		sh:ok(ASKS:format("veena users grant ann --none"), "no grants")
		sh:ok("veena users grant ann --add --grant observe", "ann now has: observe")
	end)
end)

describe("the removal of a server", function()
	harness.case("counts the partitions that go offline, and respects maintenance", { auth = ALONE.auth }, function(c)
		local node, sh = c.nodes[1], sign_in(c)
		local path = "/v1/cluster/servers/n3"
		node:patch("/v1/settings", { min_voters = 1, failover_after_s = 3600, dead_after_s = 3600 }, 200)
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		for _, id in ipairs { "n1", "n2" } do
			eventually(20000, id .. " is cordoned", function()
				return node:patch("/v1/cluster/members/" .. id, { placeable = false }, 200)
			end)
		end
		node:post("/v1/topics", { name = "t", partitions = 3 }, 201)
		eventually(20000, "n3 owns the topic", function()
			return node:get("/v1/cluster/members/n3", 200).json.owned_partitions == 3
		end)

		sh:ok("veena members maintenance start n2 --wait")
		assert.equal("cannot_spare", node:delete(path, 409).json.code)
		sh:ok("veena members maintenance stop n2")

		assert.same({ only_replica = 3 }, node:delete(path .. "?dry_run=true", 200).json.affected_partitions)
		sh:exits(1, ASKS:format("veena servers remove n3"), "3 partitions without replication would go offline")
		local removal = eventually(20000, "the removal", function()
			return node:delete(path, 200)
		end)
		assert.same({ only_replica = 3 }, removal.json.affected_partitions)
	end)
end)

describe("a drain", function()
	harness.case("says how many replicas its preview did not check", ALONE, function(c)
		local node, sh = begin(c, 1)
		node:post("/v1/topics", { name = "big", partitions = 4000 }, 201)
		eventually(30000, "b1 owns the topic", function()
			return node:get("/v1/cluster/members/b1", 200).json.owned_partitions == 4000
		end)
		c.fleet:add_broker("b2")
		assert.matches("did not check %d+ of 4000 replicas", sh:ok("veena decommission b1 --dry-run"))
		-- A sample of each topic still finds an obstacle that only a small one has.
		for _, name in ipairs { "a", "c" } do node:post("/v1/topics", { name = name, partitions = 1000 }, 201) end
		node:post("/v1/topics", { name = "wide", partitions = 1, replicas = 2 }, 201)
		sh:ok("veena decommission b1 --dry-run", "below_replicas")
		for _, name in ipairs { "a", "big", "c", "wide" } do node:delete("/v1/topics/" .. name, 204) end
		node:post("/v1/topics", { name = "small", partitions = 6 }, 201)
		eventually(30000, "a complete preview", function()
			local preview = node:post("/v1/cluster/members/b1/decommission?dry_run=true", "{}", 200).json
			return preview.replicas < 7 and not preview.warnings
		end)
	end)

	harness.case("is followed by --wait through a restart of the server", ALONE, function(c)
		local node, sh = begin(c, 2)
		node:post("/v1/topics", { name = "t", partitions = 4 }, 201)
		local finish, out = sh:start("veena --yes decommission b1 --wait")
		eventually(20000, "the obstacle", function() return harness.read(out):find("(paused)", 1, true) end)
		node:stop()
		eventually(20000, "the command waits", function() return harness.read(out):find("waiting: ") end)
		node:start():wait_ready()
		sh:ok("veena decommission b1 --cancel")
		local code, text = finish()
		assert.equal(1, code)
		assert.matches("the decommission of b1 was cancelled", text)
	end)
end)
