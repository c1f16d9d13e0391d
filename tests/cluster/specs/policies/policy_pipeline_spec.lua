-- The script that `policy init` writes ships every ordinary change, and overwrites no change that was made elsewhere.

local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"

local versions = folder.versions

local function liveness(rules)
	return ('--!veena 2\nreturn require("shipped.liveness").with(%s)\n'):format(rules)
end

local SPOT = '{ name = "spot", overrides = { slow_after_s = 20 } }'
local INCIDENT = '{ name = "incident", overrides = { dead_after_s = 200 } }'

-- The script `merge` commits the folder and deploys it. The random clusters have their own test, and would take most
-- of the time here.
local function add_pipeline(sh)
	sh:ok("veena policy init p --no-examples && sed -i 's/--strict/& --no-check/' p/ci.sh && git init -q")
	sh:write("merge", "git add p && git -c user.name=a -c user.email=a@example.com commit -q --allow-empty -m change " ..
		"&& sh p/ci.sh push")
end

local function setup(c)
	local node, sh = folder.setup(c)
	add_pipeline(sh)
	sh:write("p/liveness.lua", liveness(SPOT))
	sh:ok("sh merge", "liveness is at version 1")
	return node, sh
end

-- Each push of a liveness policy simulates its faults, which takes most of the push's time.
local function setup_layout_only(c)
	local node, sh = folder.setup(c)
	add_pipeline(sh)
	sh:ok("rm p/liveness.lua && sh merge", "layout is at version 1")
	return node, sh
end

-- Both runs must stop, and change nothing. Returns the lines that would accept their warnings.
local function stops(node, sh, text)
	local before = versions(node)
	sh:exits(1, "sh p/ci.sh", text)
	local out = sh:exits(1, "sh merge", text)
	assert.same(before, versions(node))
	return assert(out:match("to p/accepted%-warnings.txt:\n(.*)$"), out)
end

-- Does what the error says.
local function ship(node, sh, text)
	sh:write("lines", stops(node, sh, text))
	return sh:ok("cat lines >>p/accepted-warnings.txt && sh merge")
end

describe("the generated pipeline", function()
	harness.case("runs as it is written, and leaves a clean checkout", folder.options(), function(c)
		local node, sh = c:leader(), folder.write(c)
		sh:ok("veena policy init q && cd q && git init -q && git add -A && " ..
			"git -c user.name=a -c user.email=a@example.com commit -qm first")
		sh:ok("sh q/ci.sh push", "undo the push with `veena policy undo 1`")
		assert.equal("commit " .. sh:ok("git -C q rev-parse --short HEAD"):gsub("\n", ""),
			node:get("/v1/policies/layout/history", 200).json.versions[1].note)
		assert.equal("", sh:ok("git -C q status --short"))
		sh:exits(2, "veena policy push q/layout.lua --commit 1", "--commit needs a folder")
	end)

	harness.case("stops before it overwrites a hotfix, until the folder has it", folder.options(), function(c)
		local node, sh = setup(c)
		node:put("/v1/policies/liveness", { source = liveness(INCIDENT .. ", " .. SPOT),
			lib = { fleet = folder.module("old") } }, 200)
		sh:ok("echo '-- unrelated' >>p/layout.lua")
		assert.matches("drops the rule incident", stops(node, sh, "the push overwrites version 2 of the liveness policy"))
		sh:ok("veena --yes policy pull p liveness && sh merge",
			"liveness is unchanged, and its version 3 records the commit\nlayout is at version 3; undo with")
		sh:ok("sh merge", "nothing was changed")
		-- Parameters survive a push, so they are no such change.
		sh:ok("veena policy set liveness slow_after_s=30 && echo '-- later' >>p/liveness.lua && sh merge",
			"liveness is at version 5")
	end)

	harness.case("does so for every other way to change a policy #extended", folder.options(), function(c)
		local node, sh = setup(c)
		sh:write("p/lib/fleet.lua", folder.module("bad"))
		sh:ok("sh merge && veena policy undo 2")
		stops(node, sh, "overwrites version 3 of the layout policy")
		sh:write("p/lib/fleet.lua", folder.module("old"))
		assert.not_matches("undo", sh:ok("sh merge", "layout is unchanged, and its version 5 records the commit"))

		sh:ok("cp -r p q && echo '-- by hand' >>q/lib/fleet.lua && veena policy push q --no-check")
		stops(node, sh, "overwrites version 6 of the layout policy")
		sh:ok("veena policy undo 6 && veena policy rollback liveness --file")
		assert.matches("liveness is at version 10", ship(node, sh, "overwrites version 9 of the liveness policy"))
		-- The accepted line names a version, so it does not cover the next hotfix.
		sh:ok("veena policy rollback liveness --file")
		stops(node, sh, "overwrites version 11")
	end)

	harness.case("ships a renamed goal, rule and parameter once they are accepted #extended", folder.options(), function(c)
		local node, sh = setup(c)
		sh:ok("sed -i s/off_spot/no_spot/ p/layout.lua")
		sh:exits(2, "veena policy push p --no-check", "add this warning to p/accepted-warnings.txt")
		sh:exits(1, "veena --yes policy push p --no-check --strict", "this layout drops the goals: off_spot")
		sh:write("p/accepted-warnings.txt", "\xef\xbb\xbf# Renamed\r\n\r\nthis layout drops the goals: off\r\n")
		ship(node, sh, "the review has 1 warning")
		sh:write("p/liveness.lua", liveness '{ name = "a", params = { x = 1 }, decide = function() end }')
		ship(node, sh, "this liveness policy drops the rule spot")
		sh:ok("veena policy set liveness x=2 && sed -i 's/x = 1/y = 1/' p/liveness.lua")
		ship(node, sh, "parameter 'x' is no longer declared")
		sh:ok("veena policy diff p --exit-code")
	end)

	harness.case("withdraws a policy whose file is deleted", folder.options(), function(c)
		local node, sh = setup_layout_only(c)
		sh:write("p/admission.lua", '--!veena 2\nreturn { admit = function(_, r) return r.topic ~= "no" end }')
		sh:write("p/placement.lua", '--!veena 2\nlocal shipped = require "shipped.placement"\nreturn shipped')
		sh:ok("sh merge && rm p/admission.lua p/placement.lua")
		sh:exits(1, "veena topics create no --partitions 1", "refused_by_policy")
		assert.matches("admission is at version 3 %(withdrawn%)", ship(node, sh, "withdraws version 2 of the admission"))
		sh:ok("veena topics create no --partitions 1 && veena policy diff p --exit-code && sh merge",
			"nothing was changed")
		sh:ok("veena policy undo 3")
		sh:exits(1, "veena --yes topics delete no", "refused_by_policy")
	end)

	harness.case("is not held up by what the push does not make worse", folder.options(), function(c)
		local node, sh = setup_layout_only(c)
		local function write_layout(condition)
			sh:write("p/layout.lua", ('--!veena 2\nreturn require("shipped.layout").with{ name = "off_spot",\n' ..
				"forbids = function(_, p) return %s end }"):format(condition))
		end
		write_layout("p.labels.nowhere ~= nil and p.partition < 2")
		sh:ok("sh merge && veena topics alter t --labels nowhere=yes")
		sh:ok("sh p/ci.sh && sh merge", "the rule off_spot cannot be met for 2")
		sh:ok("echo '-- a change' >>p/layout.lua && sh merge", "does not make them worse")
		write_layout("p.labels.nowhere ~= nil and p.partition < 3")
		assert.equal("  the rule off_spot cannot be met for some of the partitions\n", stops(node, sh, "for 3"))
		write_layout("p.labels.nowhere ~= nil and p.partition < 1")
		sh:ok("sh merge", "layout is at version 4")

		-- A warning that lasts is accepted once.
		sh:write("p/rebalance.lua", "--!veena 2\nreturn { plan = function() return {} end }")
		ship(node, sh, "does not call the engine")
		sh:ok("rm p/accepted-warnings.txt && echo '-- a change' >>p/rebalance.lua && sh merge",
			"rebalance is at version 6")
	end)

	harness.case("is not held up by a label on which an unchanged policy fails #extended", folder.options(), function(c)
		local node, sh = setup(c)
		sh:write("p/layout.lua", '--!veena 2\nreturn require("shipped.layout").with{ name = "off_spot",\n' ..
			"forbids = function(_, p) return tonumber(p.labels.days or 0) > 30 end }")
		sh:ok("sh merge && veena topics alter t --labels days=week")
		sh:ok("sh p/ci.sh && sh merge", "attempt to compare")
		sh:ok("echo '-- a change' >>p/liveness.lua && sh merge", "liveness is at version 3")
		sh:exits(1, "echo '-- a change' >>p/layout.lua && sh merge", "attempt to compare")
		assert.equal(2, versions(node).layout)
	end)

	harness.case("sees a lasting violation get worse at the same count #extended", folder.options(), function(c)
		local node, sh = setup(c)
		local function write_layout(condition)
			sh:write("p/layout.lua", ('--!veena 2\nreturn require("shipped.layout").with{ name = "off_spot",\n' ..
				"forbids = function(_, p, m) return %s end }"):format(condition))
		end
		write_layout('p.labels.eu ~= nil and m.id == "b4"')
		sh:ok("sh merge && veena topics create eu --partitions 4 --replicas 4 && veena topics alter eu --labels eu=yes")
		sh:ok("echo '-- a change' >>p/layout.lua && sh merge", "does not make them worse")
		write_layout("p.labels.eu ~= nil")
		stops(node, sh, "this case is new: eu/")
		write_layout('p.topic == "t"')
		stops(node, sh, "this case is new: t/")
	end)

	harness.case("compares every replica that breaks a rule #extended", folder.options(), function(c)
		local node, sh = setup(c)
		local function write_layout(brokers, leader)
			sh:write("p/layout.lua", ('--!veena 2\nreturn require("shipped.layout").with({ name = "off_spot",\n' ..
				'forbids = function(_, p, m) return p.labels.eu ~= nil and m.id:find("^b[%s]$") ~= nil end },\n' ..
				'{ name = "lead", leader_cost = function(_, _, m) return m.id == "%s" and 0 or 1 end })'):format(brokers,
				leader))
		end
		write_layout("12", "b1")
		sh:ok("sh merge && veena topics create eu --partitions 4 --replicas 4 && veena topics alter eu --labels eu=yes")
		write_layout("12", "b2")
		sh:ok("sh merge", "does not make them worse")
		write_layout("123", "b2")
		stops(node, sh, "b3 is forbidden")
	end)

	harness.case("stops a rule that costs partitions their spread over the sites #extended", folder.options(), function(c)
		local node, sh = setup(c)
		sh:ok("for id in b1 b2 b3; do veena members label $id rack=a; done && veena members label b4 rack=b && " ..
			"veena topics create two --partitions 4 --replicas 2")
		sh:write("p/layout.lua", '--!veena 2\nreturn require("shipped.layout").with{ name = "off_spot",\n' ..
			'forbids = function(_, _, m) return m.id == "b4" end }')
		ship(node, sh, "would be in fewer sites than they could be")
	end)

	harness.case("takes over pushed policies that have no specs #extended", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:ok("veena policy push p --no-check && rm -r p && veena policy pull p")
		add_pipeline(sh)
		sh:ok("sh p/ci.sh", "p has no spec")
		sh:ok("echo '-- a change' >>p/layout.lua")
		ship(node, sh, "version 1 of the layout policy, which was not pushed from a commit")
		sh:write("p/lib/fleet_spec.lua", 'it("fails", function() error("a failing spec") end)')
		sh:exits(1, "sh merge", "a failing spec")
	end)

	harness.case("gives advice that keeps a hotfix #extended", folder.options(), function(c)
		local node, sh = setup(c)
		local function follow(pattern, prefix)
			local out = sh:exits(1, "sh merge")
			sh:ok(prefix .. assert(out:match(pattern), out) .. " && sh merge && veena policy diff p --exit-code")
		end
		node:put("/v1/policies/liveness", { source = liveness(INCIDENT .. ", " .. SPOT) }, 200)
		follow("run `veena (policy pull .-)`", "veena --yes ")
		sh:ok("grep incident p/liveness.lua")

		sh:ok("echo '-- hotfix' >>p/layout.lua && veena policy push p --no-check && echo '-- merged' >>p/layout.lua")
		ship(node, sh, "combine both and accept this warning")
		assert.matches("hotfix\n%-%- merged", node:get("/v1/policies/layout", 200).body)

		sh:write("p/admission.lua", folder.ADMISSION)
		sh:ok(sh:ok("sh merge"):match("`(veena policy undo %d+)`"))
		follow("to keep it so, delete (%S+)", "rm ")
	end)

	harness.case("deploys only what is committed", folder.options(), function(c)
		local node, sh = setup(c)
		local before = versions(node)
		sh:exits(1, "echo '-- hotfix' >>p/layout.lua && sh p/ci.sh push", "not committed, so nothing was changed:\n M p/")
		sh:write("p/admission.lua", folder.ADMISSION)
		sh:exits(1, "git checkout p && sh p/ci.sh push", "?? p/admission.lua")
		sh:exits(1, "GIT_DIR=none sh p/ci.sh push", "push needs a git checkout")
		assert.same(before, versions(node))
		sh:ok("git config core.autocrlf true && rm -r p && git checkout p && touch p/job.log && sh p/ci.sh push",
			"version 1 already")
	end)

	harness.case("keeps an accepted warning valid after a change of parameters #extended", folder.options(), function(c)
		local node, sh = setup(c)
		local function set(value)
			node:patch("/v1/policies/liveness", { params = { slow_after_s = value } }, 200)
		end
		node:put("/v1/policies/liveness", { source = liveness(SPOT) .. "-- hotfix" }, 200)
		local line = stops(node, sh, "overwrites version 2")
		sh:write("p/accepted-warnings.txt", line:gsub("\n", " # INC-12\n"))
		set(30)
		sh:ok("sh merge", "liveness is at version 4")

		for value = 31, 62 do
			set(value)
		end
		sh:ok("echo '-- a change' >>p/liveness.lua")
		ship(node, sh, "whose history no longer reaches back to a commit")

		sh:ok("rm p/liveness.lua")
		line = stops(node, sh, "withdraws version 37")
		sh:write("p/accepted-warnings.txt",
			"\xff\xfe#\0\n\0\xff\xfe" .. line:gsub("\n", "\r\n"):gsub(".", "%0\0")) -- two files, joined
		set(70)
		sh:ok("sh merge", "liveness is at version 39 (withdrawn)")
	end)

	harness.case("does not pass a misnamed policy for deployed #extended", folder.options(), function(c)
		local node, sh = setup(c)
		sh:write("p/Admission.lua", folder.ADMISSION)
		stops(node, sh, "Admission.lua is ignored")
		sh:ok("veena policy push p --strict --no-check", "nothing was changed")
	end)
end)

describe("a push at a terminal", function()
	harness.case("asks whenever --strict would fail, and only once", folder.options(), function(c)
		local node, sh = setup(c)
		local function answer(text, code)
			local out = sh:exits(code, ("echo %s | script -qec 'veena policy push p --no-check' /dev/null"):format(text))
			return select(2, out:gsub("push it anyway%?", ""))
		end
		sh:ok("sed -i 's/m.tags.spot/m.tagz/' p/layout.lua")
		assert.equal(1, answer("n", 1))
		assert.equal(1, versions(node).layout)
		assert.equal(1, answer("y", 0))
		sh:ok("echo '-- the same mistake' >>p/layout.lua")
		assert.equal(0, answer("n", 0))
		sh:ok("sed -i s/off_spot/no_spot/ p/layout.lua")
		assert.equal(1, answer("y", 0))
		sh:ok("cp p/liveness.lua p/Drain.lua && echo '-- a change' >>p/layout.lua")
		assert.equal(1, answer("n", 1))
	end)
end)
