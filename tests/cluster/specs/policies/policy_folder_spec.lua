-- A folder of policies is read, compared, pushed and undone as one piece of code.

local Fleet = require "cluster.fleet"
local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"
local release = require "cluster.release"

local PUSH = "veena policy push --no-check "
local versions, active_value = folder.versions, folder.active_value

local function json_of(sh, line)
	return harness.http.decode(sh:ok(line .. " 2>/dev/null"))
end

describe("a folder of policies", function()
	harness.case("is read alike by every command", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:write("p/lib/fleet_spec.lua", 'it("is a table", function() assert.is_table(require "lib.fleet") end)')
		sh:ok("veena policy test p", "1 success")
		for _, files in ipairs { "p", "p/", "p/layout.lua", "layout=p/layout.lua liveness=p/liveness.lua",
			"p/layout.lua p/liveness.lua" } do
			sh:ok("veena policy check --clusters 2 " .. files, "all properties hold")
			sh:ok("veena simulate " .. files, "converged")
			sh:ok(PUSH .. "--dry-run " .. files, "the push would succeed")
		end
		for _, files in ipairs { "p", "layout p", "layout p/layout.lua", "p/layout.lua" } do
			sh:ok("veena policy try --topic new " .. files, "new/0")
			sh:ok("veena policy diff " .. files, '+return { spot = "old" }')
		end
		local difference = json_of(sh, "veena --json policy diff p")
		assert.same({ "layout", "liveness" }, difference.kinds)
		assert.matches("+++ p/lib/fleet.lua", difference.diff, 1, true)
		sh:ok("cd p && EDITOR=true veena policy edit --no-check layout layout.lua --dry-run", "nothing was pushed")
		sh:ok("cd p && EDITOR=true veena --yes policy edit --no-check layout layout.lua", "layout is at version 1")
		sh:ok("cd p && " .. PUSH .. "liveness liveness.lua", "liveness is at version 2")
		assert.same({ "fleet" }, node:get("/v1/policies/layout/history", 200).json.versions[1].lib)
		sh:ok("veena policy diff p --exit-code", "no difference")
	end)

	harness.case("is rolled back deploy by deploy, if it is pushed as pairs", folder.options(), function(c)
		local node, sh = c:leader(), folder.write(c)
		local function deploy(files, layout, admission)
			sh:write("p/layout.lua", folder.LAYOUT .. "-- " .. layout)
			sh:write("p/admission.lua", folder.ADMISSION .. "-- " .. admission)
			return sh:ok(PUSH .. files)
		end
		local function mark_of(kind) return node:get("/v1/policies/" .. kind).body:match("%-%- (%u%d)$") end
		local function roll_back(first, second)
			local out = sh:ok(("veena policy rollback %s && veena policy rollback %s"):format(first, second))
			return { mark_of("layout"), mark_of("admission") }, out
		end
		local PAIRS = "layout=p/layout.lua admission=p/admission.lua"
		deploy(PAIRS, "L1", "A1")
		assert.matches("layout is at version 1 already", deploy(PAIRS, "L1", "A2"))
		deploy(PAIRS, "L2", "A2")
		deploy(PAIRS, "L2", "A3")
		assert.matches("nothing was changed", deploy(PAIRS, "L2", "A3"))
		sh:ok(deploy(PAIRS, "L2", "A4"):match("`(veena policy undo %d+)`"))
		sh:ok("veena policy rollback layout --dry-run", "keeps that policy")
		local marks, out = roll_back("layout", "admission")
		assert.same({ "L2", "A2" }, marks)
		assert.matches("deploy of version 4 left the layout policy unchanged.*`veena policy rollback layout 1`", out)
		assert.same({ "L1", "A2" }, (roll_back("admission", "layout")))
		assert.same({ "L1", "A1" }, (roll_back("admission", "layout")))
		local redone = tonumber(deploy(PAIRS, "L1", "A5"):match("`veena policy undo (%d+)`"))
		sh:ok(("veena policy undo %d && veena policy undo %d"):format(redone, redone + 1))
		assert.equal("A5", mark_of("admission"))
		assert.same({ "L1", "A1" }, (roll_back("layout", "admission")))
		deploy("p", "L1", "A4")
		sh:ok("veena policy rollback layout", "rolled layout back to the file or built-in policy")
	end)

	harness.case("names its mistakes, and changes nothing", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:exits(1, "mkdir empty && veena policy push empty", "empty has no policy")
		for command, code in pairs { push = 2, diff = 2, try = 1 } do
			sh:exits(code, ("veena policy %s missing"):format(command), "missing: no such folder or file")
		end
		sh:exits(2, "veena policy diff p/layout.lua p/liveness.lua", "specify a folder")
		for _, module in ipairs { "my-fleet", "util.x" } do
			sh:ok(("mkdir -p q/lib/util && touch q/lib/my-fleet.lua q/lib/util/x.lua && " ..
				[[echo 'require "lib.%s"' >q/drain.lua]]):format(module))
			local out = sh:exits(1, PUSH .. "q", "a module lies directly in lib/, and its name has")
			assert.matches("q/lib/my%-fleet.lua is ignored.*q/lib/util/ is ignored", out)
		end
		sh:exits(2, "veena policy check p p/layout.lua", "must be the only argument")
		sh:write("p/livenes.lua", folder.LIVENESS)
		sh:write("p/lib/My-Rules.lua", "return 1")
		local out = sh:exits(1, PUSH .. "p --strict", "the review has 2 warnings")
		assert.matches("p/livenes.lua is ignored", out, 1, true)
		assert.matches("p/lib/My-Rules.lua is ignored", out, 1, true)
		sh:write("p/lib/wide.lua", "r\0e\0")
		sh:exits(1, PUSH .. "p", "p/lib/wide.lua is not valid UTF-8")
		sh:write("p/lib/wide.lua", ("-"):rep(600000))
		sh:exits(1, PUSH .. "p", "p/lib/wide.lua is not a readable text file of at most 512 KiB")
		-- A single file may lie beside a lib/ that it does not need.
		sh:ok(PUSH .. "layout p/layout.lua --dry-run", "so a module is left out")
		sh:exits(1, "rm p/lib/wide.lua && for i in $(seq 32); do echo 'return 1' >p/lib/m$i.lua; done; " .. PUSH .. "p",
			"p/lib has more than 32 modules")
		sh:write("p/liveness.lua", "return {")
		assert.not_matches("upgrade", sh:exits(1, "rm p/lib/m*.lua && " .. PUSH .. "p", "liveness.lua:1:"))
		assert.same({}, versions(node))
	end)

	harness.case("runs its policies together in a trial", folder.options(), function(c)
		local _, sh = folder.setup(c)
		sh:write("p/layout.lua", '--!veena 2\nreturn require("shipped.layout").with{ name = "only", ' ..
			'forbids = function(_, _, m) return m.id ~= require("lib.fleet").spot end }')
		sh:write("p/placement.lua", '--!veena 2\nreturn (require "shipped.placement")')
		sh:write("p/lib/fleet.lua", folder.module("b3"))
		assert.matches("new/0  to b3.*new/1  to b3", sh:ok("veena policy try p --topic new --partitions 2"))
		sh:exits(2, "veena policy try p --new '{}'", "--new needs a schema policy")
	end)

	harness.case("leaves other kinds and the parameters as they are", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:write("admission.lua", folder.ADMISSION)
		sh:ok(PUSH .. "admission admission.lua")
		sh:ok("veena policy set layout max_per_broker=9 && veena policy set rebalance cooldown_s=7")
		local out = sh:ok(PUSH .. "p", "the folder lacks the pushed admission policy, so its version 1 stays active")
		assert.not_matches("rebalance", out)
		assert.same({ admission = 1, rebalance = 3, layout = 4, liveness = 4 }, versions(node))
		assert.matches("max_per_broker%s+9", sh:ok("veena policy set layout"))
		sh:exits(5, "veena policy diff p --exit-code", "-return { admit")
		sh:ok("veena policy pull p admission && veena policy diff p --exit-code", "no difference")
	end)

	harness.case("gives a single file the active modules that it lacks", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok(PUSH .. "p && mkdir q && cp p/layout.lua q && echo '-- a change' >>q/layout.lua")
		sh:ok("veena simulate q/layout.lua && veena policy try q/layout.lua --no-check")
		sh:ok(PUSH .. "layout q/layout.lua", "layout is at version 2")
		sh:ok("mkdir q/lib && echo 'return 1' >q/lib/other.lua")
		sh:ok(PUSH .. "layout q/layout.lua", "layout keeps the active lib.fleet")
		assert.same({ "fleet", "other" }, node:get("/v1/policies/layout/history", 200).json.versions[1].lib)
		sh:ok(PUSH .. "p", "layout is at version 4")
		assert.same({ "fleet" }, node:get("/v1/policies/layout/history", 200).json.versions[1].lib)
	end)
end)

describe("a repeated command", function()
	harness.case("makes no version", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok(PUSH .. "p")
		for _, files in ipairs { "p", "p --over 0", "layout p/layout.lua",
			"layout=p/layout.lua lib/fleet=p/lib/fleet.lua" } do
			assert.not_matches("undo", sh:ok(PUSH .. files, "layout is at version 1 already\n"))
		end
		sh:write("p/layout.lua", "\xef\xbb\xbf" .. folder.LAYOUT:gsub("\n", "\r\n"))
		local result = json_of(sh, PUSH .. "p --json")
		assert.same({ 1, true, 2, 1 }, { result.version, result.unchanged, #result.policies, result.policies[1].version })
		sh:ok("veena policy diff p --exit-code")

		for _ = 1, 2 do sh:ok("veena policy set layout max_per_broker=9", "layout is at version 2") end
		assert.equal(9, json_of(sh, "veena --json policy set layout max_per_broker=9").params.max_per_broker)
		sh:ok(PUSH .. "p", "nothing was changed")
		for _ = 1, 2 do sh:ok("veena policy set layout max_per_broker=", "layout is at version 3") end
		for _ = 1, 2 do sh:ok("veena policy rollback layout 2") end
		for _ = 1, 2 do sh:ok("veena policy rollback liveness --file") end
		assert.same({ layout = 4, liveness = 5 }, versions(node))
	end)

	harness.case("makes one for each policy that differs #extended", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok(PUSH .. "p && echo '-- a change' >>p/layout.lua")
		sh:exits(1, PUSH .. "p --over 7", "the policy is now at version 1")
		sh:ok(PUSH .. "p --over 1", "liveness is at version 1 already\nlayout is at version 2; undo with")
		sh:write("p/lib/unused.lua", "return 1")
		sh:ok("veena policy diff p", "+++ p/lib/unused.lua")
		sh:ok(PUSH .. "p && rm p/lib/unused.lua")
		sh:ok("veena policy diff p", "--- lib.unused of layout, active")
		sh:ok(PUSH .. "p && " .. PUSH .. "layout p/layout.lua --force")
		assert.same({ layout = 5, liveness = 4 }, versions(node))
		-- The built-in source is active but not pushed, so its push pins it.
		sh:ok("veena policy show drain >drain.lua && " .. PUSH .. "drain.lua", "drain is at version 6;")
	end)

	harness.case("names a fault that only a new version clears", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:write("admission.lua", 'return { admit = function(_, r) return r.topic ~= "bad" or error("oops") end }')
		sh:ok(PUSH .. "admission.lua")
		node:post("/v1/users", { username = "ann", password = "password1", grants = { { action = "admin" } } }, 201)
		node:post("/v1/topics", { name = "bad" }, 503, harness.as("ann:password1"))
		sh:ok(PUSH .. "admission.lua", "a push with --force clears the alarm")
		sh:ok(PUSH .. "admission.lua --force", "admission is at version 2;")
		harness.eventually(10000, "the alarm ends", function() return #node:status().policy_faults == 0 end)
	end)

	harness.case("makes one version when several jobs push at once #extended", folder.options(), function(c)
		local node, sh = folder.setup(c)
		local jobs = {}
		for i = 1, 3 do jobs[i] = sh:start(PUSH .. "p") end
		for _, wait in ipairs(jobs) do assert.equal(0, (wait())) end
		assert.same({ layout = 1, liveness = 1 }, versions(node))
	end)

	harness.case("is skipped by a rollback", folder.options(), function(c)
		local node, sh = folder.setup(c)
		local function put(value)
			node:put("/v1/policies/layout", { source = folder.LAYOUT, lib = { fleet = folder.module(value) } }, 200)
		end
		for _, value in ipairs { "good", "good", "bad", "bad", "bad" } do put(value) end
		sh:exits(1, "veena policy undo 5", "version 5 equals the one before it")
		sh:ok("veena policy undo 3 --dry-run", "the undo would succeed")
		sh:ok("veena policy rollback layout", "a rollback to version 2")
		sh:ok("veena policy rollback layout", "back to the file or built-in policy")
		for _ = 1, 32 do put("bad") end
		sh:exits(1, "veena policy rollback layout", "no longer kept")
	end)
end)

describe("the review of a scripted push", function()
	local function liveness(rule)
		return ('--!veena 2\nreturn require("shipped.liveness").with{ %s }\n'):format(rule)
	end

	harness.case("tries a liveness policy on each fault, even in an empty cluster", folder.options(), function(c)
		local node, sh = c:leader(), folder.write(c)
		assert.matches("dead, after 30 s +set_aside for 60 s, after 10 s", sh:ok(PUSH .. "p --strict"))
		for state, condition in pairs { ["is silent"] = "e.silent_s > 20 and not e.stopped", ["is slow"] = "e.slow",
			["has crashed"] = "e.crash_age_s", ["has stopped cleanly"] = "e.stopped" } do
			sh:write("p/liveness.lua",
				liveness(('name = "spot", decide = function(_, _, e) if %s then error("oops") end end'):format(condition)))
			local before, warning = versions(node), ("fails if veena-sample-1 %s: liveness.lua:2: oops"):format(state)
			sh:exits(1, PUSH .. "p --strict", warning)
			sh:exits(1, PUSH .. "p --strict --dry-run --json", warning)
			sh:exits(1, "EDITOR=true veena --yes policy edit liveness p --no-check", warning)
			assert.same(before, versions(node))
			assert.matches("^layout is at version 1 already\nliveness is at version %d; undo[^\n]*\n$",
				sh:ok(PUSH .. "p 2>review && grep -q oops review"))
		end
	end)

	harness.case("warns of each rule of the user's that the policy drops #extended", folder.options(), function(c)
		local _, sh = folder.setup(c)
		sh:write("p/liveness.lua", liveness 'name = "slow", decide = function() end')
		assert.not_matches("drops", sh:ok(PUSH .. "p"))
		sh:write("p/liveness.lua", liveness 'name = "mine", overrides = { dead_after_s = 900 }')
		sh:ok(PUSH .. "p", "this liveness policy drops the rule slow, which the active one has")
		sh:write("p/liveness.lua", folder.LIVENESS)
		sh:ok(PUSH .. "p", "this liveness policy drops the rule mine")
	end)

	harness.case("finds the few brokers that a rule is about, and counts the others #extended",
		folder.options(), function(c)
		local node, sh = c:leader(), folder.write(c)
		local fleet = Fleet.build(c, { settings = { dead_after_s = 120, failover_after_s = 120 } })
		for i = 1, 24 do
			fleet:add_broker(("b%02d"):format(i),
				{ tags = { host = "h" .. i, rack = "r" .. i % 12, spot = i > 21 and "yes" or nil } })
		end
		local source = liveness 'name = "spot", applies = function(_, m) return m.tags.spot end, overrides = error'
		local trial = node:post("/v1/policies/liveness/try", { source = source, simulate = { add = 0 } }, 200).json
		-- The server stops at a time limit, which --strict lacks. It tries b22 as soon as it has finished one broker.
		if trial.fault_trial.members[1] then assert.matches("fails if b22 is silent", trial.warnings[1]) end
		assert.equal(24, #trial.fault_trial.members + trial.fault_trial.untried)
		-- This comes last, because the brokers may be dead by the time it ends.
		sh:write("p/liveness.lua", source)
		assert.matches("fails if b22 is silent",
			sh:exits(1, PUSH .. "p --strict", "14 more combinations of tags and labels were not tried"))
	end)

	harness.case("warns when the policies would run different versions of a module", folder.options(), function(c)
		local node, sh = folder.setup(c)
		local warning = "the liveness policy keeps another version of lib.fleet"
		sh:ok(PUSH .. "p")
		sh:write("p/lib/fleet.lua", folder.module("new"))
		sh:exits(1, PUSH .. "p/layout.lua --strict", warning)
		sh:exits(2, "EDITOR=true veena policy edit layout p --no-check", warning)
		assert.same({ warning .. "; push the whole folder to change both" }, node:post("/v1/policies/layout/try",
			{ source = folder.LAYOUT, lib = { fleet = folder.module("new") }, simulate = { add = 0 } }, 200).json.warnings)
		assert.not_matches("another version", sh:ok(PUSH .. "p"))
		sh:ok("veena policy rollback layout --dry-run", warning)
		assert.not_matches("another version", sh:ok("veena policy undo 2"))
		sh:ok("veena policy undo 3", warning)
	end)

	harness.case("warns of each built-in rule that the policy drops", folder.options(), function(c)
		local _, sh = folder.setup(c)
		local function dropped(source)
			sh:write("p/liveness.lua", source)
			local names = {}
			for name in sh:ok(PUSH .. "p"):gmatch("drops the built%-in rule ([%l_]+)") do table.insert(names, name) end
			return table.concat(names, " ")
		end
		assert.equal("flapping slow crash_loop stalled_move", dropped('return { rules = { require "rules.silence" } }'))
		assert.equal("slow", dropped(liveness 'name = "slow"'))
		assert.equal("", dropped(liveness 'name = "slow", decide = function() end'))
		assert.equal("", dropped(folder.LIVENESS))
		sh:write("p/liveness.lua", liveness 'name = "mine", decide = function(_, _, e) return e.silence_s and nil end')
		sh:exits(1, PUSH .. "p --strict", "liveness.lua:2: the evidence has no field 'silence_s'; did you mean 'silent_s'?")
	end)

	harness.case("tries the faults although the cluster is too large to download #extended", folder.options(), function(c)
		local node, sh = folder.setup(c)
		node:patch("/v1/settings", { max_partitions = 4096 }, 200)
		for i = 1, 8 do node:post("/v1/topics", { name = "large" .. i, partitions = 4096, replicas = 3 }, 201) end
		local port = harness.proc.free_ports(1)[1]
		c:spawn { "env", "BYTES_PER_S=700000", "CHUNK_BYTES=65536", "lua5.4", "tests/cluster/programs/relay.lua",
			tostring(port),
			tostring(node.http_port), out = c.dir .. "/relay.log" }
		harness.eventually(10000, "the relay", function() return harness.http.request(port, "GET", "/healthz") end)
		sh:write("p/liveness.lua", liveness 'name = "flapping"')
		local out = sh:ok(("%s p --url 127.0.0.1:%d"):format(PUSH, port), "liveness is at version 1")
		assert.matches("took over 5 s to download.*IF SILENT.*drops the built%-in rule flapping", out)
	end)

	harness.case("includes the random clusters", folder.options(), function(c)
		local _, sh = folder.setup(c)
		sh:write("rebalance.lua", "return { plan = function() return {} end }")
		sh:exits(1, "veena policy push rebalance.lua --strict", "on a random cluster, it is not true that a draining")
		sh:ok("veena policy push rebalance.lua", "rebalance is at version 1")
	end)
end)

local function undo_restores_a_push(c)
	local node, sh = folder.setup(c)
	sh:ok(PUSH .. "p && veena policy set layout max_per_broker=9")
	sh:write("p/lib/fleet.lua", folder.module("new"))
	sh:write("p/admission.lua", folder.ADMISSION)
	local out = sh:ok(PUSH .. "p --strict") -- A review that runs out of time would suggest another command.
	assert.equal(1, select(2, out:gsub("`veena ", "")), out)
	local undo = out:match("`(veena policy undo 3)`")
	sh:ok(PUSH .. "p", "nothing was changed")
	sh:ok(undo .. " --dry-run", "the undo would succeed")
	assert.same({ admission = 3, layout = 3, liveness = 3 }, versions(node))
	out = sh:ok(undo, "rolled admission back to the file or built-in policy")
	assert.same({ "old", "old" }, { active_value(node, "layout"), active_value(node, "liveness") })
	assert.matches("max_per_broker%s+9", sh:ok("veena policy set layout"))
	local before = versions(node)
	sh:ok(undo, "version 3 is already undone; nothing was changed")
	assert.same(before, versions(node))
	return node, sh, out
end

describe("an undo", function()
	harness.case("restores all that a push changed, in one entry", folder.options(), function(c)
		local node, sh = undo_restores_a_push(c)
		local entries = node:get("/v1/log?limit=1000", 200).json.entries
		local rollbacks = {}
		for _, entry in ipairs(entries) do
			rollbacks[#rollbacks + 1] = harness.http.encode(entry):find("policy return") and entry or nil
		end
		assert.equal(1, #rollbacks)
		-- The earlier changes can follow in reverse order.
		sh:exits(1, "veena policy undo 1", "layout has been changed since version 1")
		sh:ok("veena policy undo 2 && veena policy undo 1")
		assert.not_matches("pushed", sh:ok("veena policy"))
	end)

	harness.case("refuses if one of the policies has changed since", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok(PUSH .. "p")
		sh:write("p/lib/fleet.lua", folder.module("new"))
		sh:ok(PUSH .. "p && veena policy set layout max_per_broker=9")
		sh:exits(1, "veena policy undo 2", "layout has been changed since version 2, and is at version 3")
		sh:ok("veena policy undo 3 && veena policy rollback liveness")
		sh:exits(1, "veena policy undo 2", "liveness has been rolled back alone")
		assert.same({ layout = 4, liveness = 5 }, versions(node))
		sh:exits(1, "veena policy undo 99", "no policy has a version 99")
		sh:exits(2, "veena policy undo layout", "not a version number")
		-- A change of another kind is no reason to refuse.
		sh:ok("veena policy rollback liveness 2 && veena policy set schema widening=true && veena policy undo 2")
		assert.same({ "old", "old" }, { active_value(node, "layout"), active_value(node, "liveness") })
	end)

	harness.case("restores the settings that a placement policy changed", folder.options(), function(c)
		local node, sh = folder.setup(c)
		local function site_tag() return node:get("/v1/settings", 200).json.site_tag end
		for _, tag in ipairs { "zone", "hall" } do
			local source = ('local p = require "shipped.placement" p.params.site_tag = %q return p'):format(tag)
			node:put("/v1/policies/placement", { source = source }, 200)
		end
		sh:ok("veena policy undo 2")
		assert.equal("zone", site_tag())
		sh:ok("veena policy undo 1")
		assert.equal("rack", site_tag())
	end)

	harness.case("is all or nothing on the server", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok(PUSH .. "p")
		local function roll_back(status, policies, expected)
			return node:post("/v1/policies/rollback", { policies = policies, expected_version = expected }, status).json
		end
		local layout, liveness = { kind = "layout", version = 0 }, { kind = "liveness", version = 0 }
		assert.equal("changed", roll_back(412, { layout, liveness }, 7).code)
		assert.equal("policy_not_found", roll_back(404, { layout, { kind = "liveness", version = 7 } }).code)
		roll_back(400, { layout, layout })
		roll_back(400, { { kind = "weather", version = 1 } })
		roll_back(400, { { kind = "layout" } })
		node:post("/v1/policies/rollback", '{"policies": []}', 400)
		assert.same({ layout = 1, liveness = 1 }, versions(node))
		assert.equal(3, roll_back(200, { layout, liveness }, 1).version)
	end)

	if not release.tree then return pending(release.missing) end
	for _, old_one in ipairs { "leader", "follower" } do
		local options = folder.options { nodes = 3, alone = false, start = false }
		harness.case(("works on every server while the %s runs the last release #extended"):format(old_one),
			options, function(c)
			c.nodes[1].program = release.veenad
			c:start()
			local _, sh = folder.setup(c)
			local leader = c.nodes[old_one == "leader" and 1 or 2]
			harness.eventually(20000, "the transfer", function()
				c:leader():post("/v1/cluster/leader", { to = leader.id })
				return c:leader() == leader
			end)
			sh:ok(PUSH .. "p --commit first")
			for i = 1, 3 do
				local url = (" --url $N%d"):format(i)
				sh:write("p/lib/fleet.lua", folder.module("new" .. i))
				local undo = sh:ok(PUSH .. "p --commit second" .. url):match("`(veena policy undo %d+)`")
				sh:ok(PUSH .. "p --commit second" .. url, "nothing was changed")
				sh:ok(undo .. url, "a rollback to version")
				assert.same({ "old", "old" }, { active_value(leader, "layout"), active_value(leader, "liveness") })
				sh:exits(1, PUSH .. "p --commit second" .. url, "the push overwrites version")
				sh:ok("veena --yes policy pull p" .. url .. " && " .. PUSH .. "p --commit third" .. url, "records the commit")
			end
		end)
	end
end)

describe("a pull", function()
	harness.case("writes a folder in which diff finds nothing", folder.options(), function(c)
		local node, sh = folder.setup(c)
		local function pull(dir, text)
			sh:ok("veena --yes policy pull " .. dir, text)
			sh:ok("veena policy diff --exit-code " .. dir, "no difference")
		end
		pull("a/b", "only built-in policies are active")
		sh:ok(PUSH .. "p && veena policy set rebalance cooldown_s=7")
		pull("q", "wrote q/lib/fleet.lua")
		sh:ok("diff -r p q")
		-- Policies that were pushed apart have different modules.
		node:put("/v1/policies/admission", { source = folder.ADMISSION,
			lib = { fleet = folder.module("unused"), extra = "return 1" } }, 200)
		pull("q", "wrote q/lib/extra.lua")
		sh:ok(PUSH .. "q", "nothing was changed")

		sh:ok("echo '-- mine' >>q/layout.lua && cp q/layout.lua q/drain.lua && touch q/lib/mine.lua q/layout_spec.lua")
		sh:exits(2, "veena policy pull q", "would remove q/drain.lua, overwrite q/layout.lua, remove q/lib/mine.lua")
		sh:ok("grep mine q/layout.lua")
		pull("q", "removed q/drain.lua")
		sh:ok("test -e q/layout_spec.lua")

		sh:write("p/lib/fleet.lua", folder.module("new"))
		sh:ok(PUSH .. "layout p/layout.lua")
		sh:exits(1, "veena policy pull r", "layout and liveness use different versions of lib.fleet")
		sh:ok("test ! -e r && veena policy pull r layout && grep new r/lib/fleet.lua")
	end)

	harness.case("does so after random pushes, unless two policies use different modules #extended",
		folder.options(), function(c)
		local node, sh, used = c:leader(), folder.write(c), {}
		local FUNCTIONS = { admission = "admit", drain = "finished", schema = "compatible" }
		for round = 1, harness.scaled(12, 200) do
			local kind, lib = ({ "admission", "drain", "schema" })[math.random(3)], {}
			for _, name in ipairs { "a", "b", "c" } do
				lib[name] = math.random(3) > 1 and "return " .. math.random(2) or nil
			end
			local needs = ({ "a", "b" })[math.random(2)]
			lib[needs] = lib[needs] or "return 1"
			node:put("/v1/policies/" .. kind, { lib = lib,
				source = ('require "lib.%s" return { %s = function() return true end }'):format(needs, FUNCTIONS[kind]) }, 200)
			used[kind] = { needs, lib[needs] }
			local has_conflict = false
			for _, one in pairs(used) do
				for _, other in pairs(used) do has_conflict = has_conflict or one[1] == other[1] and one[2] ~= other[2] end
			end
			if has_conflict then
				sh:exits(1, "veena --yes policy pull q", "different versions of lib.")
			else
				sh:ok("veena --yes policy pull q && veena policy diff q --exit-code && " .. PUSH .. "q", "nothing was changed")
			end
			assert.equal(round, versions(node)[kind])
		end
	end)

	harness.case("includes the files of --policy-dir", folder.options { start = false }, function(c)
		local sh = folder.write(c)
		sh:write("p/lib/fleet_spec.lua", "-- It is no module.")
		c.nodes[1]:start { "--policy-dir", c.dir .. "/p" }
		harness.eventually(20000, "the files", function()
			return select(2, c:leader():get("/v1/policies").body:gsub('"source":"file"', "")) == 2
		end)
		sh:ok("veena policy pull q && diff -r -x '*_spec.lua' p q && veena policy diff q --exit-code")
		sh:ok("veena policy diff p --exit-code")
		sh:write("q/lib/fleet.lua", folder.module("new"))
		sh:exits(5, "veena policy diff q --exit-code", '+return { spot = "new" }')
		sh:ok("veena policy set layout max_per_broker=9 && veena policy diff p --exit-code")
		sh:ok("mv q/lib/fleet.lua q/lib/other.lua && sed -i s/lib.fleet/lib.other/ q/*.lua && " .. PUSH .. "q")
		-- The files are reviewed with their own modules.
		assert.not_matches("warning", sh:ok("veena policy undo 2 && veena policy undo 1", "IF SILENT"))
	end)
end)
