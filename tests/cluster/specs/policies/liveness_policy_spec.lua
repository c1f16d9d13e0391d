-- The example liveness policies on real data nodes. Each case first asks `veena simulate` what will happen.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local page = require "docs.page"
local shell = require "cluster.shell"
local get = datanodes.get

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }

local function eventually(what, fn) return harness.eventually(20000, what, fn) end
local function member(c, id) return get(c, "/v1/cluster/members/" .. id) end
local function partitions(c) return get(c, "/v1/topics/t/assignments").assignments end

local function count_in_sync(c, id)
	local count = 0
	for _, a in ipairs(partitions(c)) do
		for _, r in ipairs(a.replicas) do count = count + (r.id == id and r.in_sync and 1 or 0) end
	end
	return count
end

-- Starts a broker for each label, and a topic. Returns a function that runs a command, which must print `text`.
local function begin(c, example, labels, replicas)
	local sh, veena = shell(c), table.concat(datanodes.command(c, "veena", "admin"), " ")
	local function run(line, text) return sh:ok(line:gsub("veena", veena, 1), text) end
	c.datanode_script = "tests/cluster/programs/failing_datanode.lua"
	Fleet.build(c, { settings = { failover_after_s = 4, dead_after_s = 600, member_heartbeat_ms = 500 },
		datanodes = #labels })
	for i, label in ipairs(labels) do run(("veena members label b%d %s"):format(i, label)) end
	run(("veena topics create t -p %d -r %d --min-in-sync 1"):format(#labels, replicas))
	assert(os.execute(("cp contrib/policies/%s/*.lua %s"):format(example, c.dir)))
	return run
end

for _, ending in ipairs{ { "kill -9", datanodes.kill, "--fail" }, { "SIGTERM", datanodes.stop, "--stop" } } do
	local signal, take_down, flag = table.unpack(ending)
	local is_clean = signal == "SIGTERM"

	-- A broker that has stopped cleanly shows as dead, but is treated like a silent one that is still alive.
	local function assert_spared(c, id, replicas)
		local m = member(c, id)
		assert.same({ is_clean and "dead" or "alive", is_clean or nil, replicas }, { m.status, m.awaits_verdict, m.replicas })
	end

	describe(("after %s, the example liveness policy"):format(signal), function()
		local tag = is_clean and "" or " #extended"
		harness.case("spot rebuilds a spot instance, and waits for another broker" .. tag, CLUSTER, function(c)
			local run = begin(c, "spot", { "spot=no", "spot=yes", "spot=no", "spot=no" }, 3)
			run("echo 'return { rule = {} }' | veena --yes policy push liveness - 2>&1 || true", "has no list 'rules'")
			local preview = run("EDITOR=true veena --yes policy edit liveness liveness.lua --no-check")
			assert.matches("b1 +dead, after %d%d%d s.*b2 +dead, after %d s", preview)
			run("veena --yes policy push --no-check layout layout.lua")
			assert.matches("b2 +dead .*\nmoves +3\n", run(("veena simulate %s b2"):format(flag)))
			assert.matches("b1 has been dead for %d%d%d%d s", run(("veena simulate %s b1"):format(flag)))
			take_down(c, "b2")
			eventually("its replicas are rebuilt", function() return (member(c, "b2").replicas or 0) == 0 end)
			run("veena members get b2", "the limit is 4; dead_after_s is set by the rule spot")
			run("veena log", "by the rule silence")
			local decision = get(c, "/v1/decisions?kind=liveness&member=b2").decisions[1]
			run("veena decisions " .. decision.id, "rule silence: ")
			take_down(c, "b1")
			eventually("b1 is down for longer than b2 was", function() return member(c, "b1").heartbeat_age_seconds > 6 end)
			assert.equal(0, count_in_sync(c, "b1"))
			assert_spared(c, "b1", 4)
		end)

		harness.case("site_grace rebuilds a site only after its grace period #extended", CLUSTER, function(c)
			local run = begin(c, "site_grace", { "rack=r1", "rack=r1", "rack=r2", "rack=r3" }, 2)
			run("veena --yes policy push --no-check liveness liveness.lua")
			run("veena --yes policy set rebalance replace_dead_after_s=5")
			run("veena settings set dead_after_s=5")
			assert.matches("[89]%d%d s +b1 +dead .*\nmoves +4\n", run(("veena simulate %s b1 %s b2"):format(flag, flag)))
			take_down(c, "b1")
			take_down(c, "b2")
			eventually("the policy spares the site", function()
				return member(c, "b1").liveness_reason and member(c, "b1").heartbeat_age_seconds > 11
			end)
			run("veena why t", "liveness rule site_grace: it went down with all of site r1")
			assert.matches("[89]%d%d s +b1 +dead .*\nmoves +4\n", run("veena simulate"))
			assert_spared(c, "b1", 2)
			assert_spared(c, "b2", 2)
			run("veena --yes policy set liveness grace_s=8")
			eventually("the site is rebuilt", function() return count_in_sync(c, "b3") + count_in_sync(c, "b4") == 8 end)
		end)

		harness.case("slow_pools sets a slow broker aside, except for batch work #extended", CLUSTER, function(c)
			local run = begin(c, "slow_pools", { "pool=batch", "pool=batch", "pool=batch" }, 3)
			run("veena --yes policy push --no-check liveness liveness.lua")
			assert.not_matches("set_aside", run("veena simulate --slow b2"))
			assert(io.open(c.dir .. "/disks/b2/slow", "w")):close()
			eventually("b2 has been slow for longer than the built-in limit", function()
				local view = c.nodes[1]:post("/v1/policies/liveness/try", { page_token = "" }, 200).json.view
				local evidence = view.members[2].evidence
				return evidence and evidence.slow and evidence.slow.for_s > 5 and evidence.slow.shared == false
			end)
			assert.is_nil(member(c, "b2").withheld)
			run("veena members label b2 pool=latency")
			eventually("b2 is set aside", function() return count_in_sync(c, "b2") == 0 end)
			assert.matches("b2 is set aside until .* %(liveness rule slow%)", run("veena members get b2"))
			eventually("writes no longer wait for b2", function()
				local a = partitions(c)[1]
				local last = table.remove(datanodes.lines(c, a.owner_id, "acknowledged", a)) or "0"
				return tonumber(last:match("^%d+")) > #datanodes.lines(c, "b2", "live", a)
			end)
			take_down(c, "b3")
			eventually("b2 rejoins", function() return count_in_sync(c, "b2") == 3 end)
			run("veena --yes policy set liveness set_aside_slow=false", "b2 stays set aside by the disabled rule slow")
		end)

		harness.case("autoscaling rebuilds a lost broker, and removes it #extended", CLUSTER, function(c)
			local run = begin(c, "autoscaling", { "rack=r1", "rack=r2", "rack=r3" }, 2)
			run("veena settings set failover_after_s=2 dead_after_s=3")
			run("veena --yes policy push --no-check liveness liveness.lua")
			run("veena --yes policy push --no-check rebalance rebalance.lua")
			run("veena --yes policy set liveness remove_after_s=4")
			run("veena --yes policy set rebalance replace_dead_after_s=3")
			assert.matches("b2 +dead .*b2 +remove ", run(("veena simulate %s b2"):format(flag)))
			take_down(c, "b2")
			harness.eventually(40000, "b2 is removed", function() return #get(c, "/v1/cluster/members").members == 3 end)
			assert.equal(6, count_in_sync(c, "b1") + count_in_sync(c, "b3"))
			run("veena log", "remove dead member b2 by the rule autoscaling")
		end)
	end)
end

describe("the example liveness policy", function()
	harness.case("crashed lets a broker lead only as a last resort after kill -9, but not SIGTERM", CLUSTER, function(c)
		local run = begin(c, "crashed", { "rack=r1", "rack=r2" }, 2)
		run("veena --yes policy push --no-check liveness liveness.lua")
		run("veena simulate --crash b2", "demote for 300 s")
		assert.not_matches("demote", run("veena simulate --restart b2"))
		datanodes.stop(c, "b2")
		datanodes.start(c, "b2")
		eventually("b2 leads again", function() return member(c, "b2").owned_partitions == 1 end)
		assert.is_nil(member(c, "b2").withheld)
		datanodes.kill(c, "b2")
		datanodes.start(c, "b2")
		eventually("b2 is demoted, and follows", function()
			local m = member(c, "b2")
			return m.withheld and m.owned_partitions == 0 and count_in_sync(c, "b2") == 2
		end)
		datanodes.hold(c, "b1", function()
			eventually("b2 leads", function() return member(c, "b2").owned_partitions == 2 end)
		end)
		eventually("b2 hands back", function() return member(c, "b2").owned_partitions == 0 end)
		assert.not_matches("stays demoted", run("veena --yes policy push --no-check --force liveness liveness.lua"))
		run("veena --yes policy set liveness crash_loop_failures=7", "b2 stays demoted by the rule probation")
		run("veena members cordon b2")
		local out = run("veena --yes policy rollback liveness --file", "b2 stays demoted by the removed rule probation")
		local remedy = out:match("free it with `(.-)`")
		assert.matches("^veena %-%-url .* && veena %-%-url ", remedy)
		shell(c):ok("unset VEENA_URL; " .. remedy)
		assert.same({ true }, { member(c, "b2").cordoned, member(c, "b2").withheld })
		run("veena members uncordon b2")
		eventually("the leaders are even", function() return member(c, "b2").owned_partitions == 1 end)
	end)
end)

describe("veena simulate", function()
	harness.case("warns of what the live cluster would not do", CLUSTER, function(c)
		local run = begin(c, "spot", { "spot=no" }, 1)
		c.nodes[1]:post("/v1/control/liveness/pause", { reason = "test" }, 200)
		run("veena simulate --fail b1 2>&1", "the liveness policy is paused")
	end)
end)

describe("the liveness guide", function()
	harness.case("works as written", { nodes = 1, alone = true, flags = CLUSTER.flags }, function(c)
		local sh = shell(c)
		Fleet.build(c, { datanodes = 4 })
		for _, step in ipairs(page.steps("docs/policies/liveness.md")) do
			if step.command:find("^until") then datanodes.kill(c, "b2") end
			sh:write("step", step.command .. "\n")
			local output = sh:ok(("VEENA_URL=127.0.0.1:%d sh step"):format(c.nodes[1].http_port))
			assert.equal(page.normalize(table.concat(step.prints or {}, "\n")), page.normalize(output), step.command)
		end
	end)
end)
