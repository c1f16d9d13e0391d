-- The review that all policy commands share, and an error in a hook on a real server.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local function options(starts)
	return { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" }, start = starts }
end

local function layout(fields)
	return ('--!veena 2\nreturn require("shipped.layout").with{ name = "mine", %s }\n'):format(fields)
end

-- The brokers send no heartbeats, and so complete no move.
local function add_brokers(c)
	local disks = { "hdd", "ssd", "ssd" }
	Fleet.build(c, { timeouts = false, brokers = 3, broker = function(i) return { tags = { disk = disks[i] } } end })
end

describe("a trial", function()
	Fleet.case("says when the cluster would not call the policy", Fleet.jobs(4, options()), function(fleet, c)
		local sh = fleet.sh
		add_brokers(c)
		sh:write("liveness.lua",
			'return { rules = { { name = "always", decide = function() return { demote = { for_s = 60 } } end } } }')
		sh:exits(0, "veena policy try liveness liveness.lua --member b2",
			"would not call the liveness policy, because b2 is not a suspect")
		sh:ok("veena control pause rebalance test")
		assert.matches("would not call the rebalance policy, because it is paused", sh:ok("veena policy try rebalance"))
	end)
end)

describe("a change of the layout", function()
	Fleet.case("has the same review in every command #extended", Fleet.jobs(4, options()), function(fleet, c)
		local node, sh = fleet.node, fleet.sh
		add_brokers(c)
		fleet:add_worker { "jobs" }
		fleet:wait("even", 4)
		sh:ok("veena topics create t --partitions 6 && veena control pause rebalance test")
		sh:write("ssd.lua", layout 'forbids = function(_, _, m) return m.tags.disk ~= "ssd" end')
		local warning = "the rule mine cannot be met for 4 of the workers' shards, such as jobs/0"
		local function check(line, code)
			assert.matches("\nmoves%s+2\n.*mine: 2 %-> 0", sh:exits(code or 0, line, warning))
		end
		local function withdraw()
			assert.matches("^rolled layout back", sh:ok("veena policy rollback layout --file"))
		end

		check("veena policy try layout ssd.lua")
		sh:ok("ln -s /bin/sh 'my editor'")
		check([[VISUAL='"./my editor" -c :' TMPDIR=$PWD veena policy edit layout ssd.lua --no-check]], 2)
		check("veena policy push layout ssd.lua --dry-run")
		local trial = node:post("/v1/policies/layout/try",
			{ source = harness.read(c.dir .. "/ssd.lua"), simulate = { add = 0 } }, 200).json
		assert.equal(2, #trial.simulation.moves)
		assert.matches(warning, table.concat(trial.warnings), 1, true)
		assert.same({}, node:get("/v1/policies/layout/history", 200).json.versions)

		check("veena policy push --no-check layout ssd.lua && veena dump --all >all.jsonl")
		withdraw()
		check("veena policy rollback layout 1")
		withdraw()
		check("veena load --all all.jsonl --dry-run")
		check("veena load --all all.jsonl")
		sh:ok("veena policy show layout | cmp - ssd.lua")

		withdraw()
		assert.not_matches("moves", sh:ok("veena policy push --no-check layout ssd.lua 2>/dev/null"))
		withdraw()
		sh:ok("veena --json policy push layout ssd.lua >reply.json", warning)
		assert.matches("^%b{}%s*$", harness.read(c.dir .. "/reply.json"))
	end)

	Fleet.case("shows its effect on brokers although a hook fails for workers #extended",
		Fleet.jobs(4, options()), function(fleet, c)
		local node, sh = fleet.node, fleet.sh
		add_brokers(c)
		fleet:add_worker { "jobs" }
		fleet:wait("even", 4)
		sh:ok("veena topics create t --partitions 6")
		sh:write("ssd.lua", layout 'forbids = function(_, _, m) return m.tags.disk:lower() ~= "ssd" end')
		for _, command in ipairs { "policy try layout", "simulate", "policy push --dry-run layout" } do
			assert.matches("\nmoves%s+2\n", sh:ok(("veena %s ssd.lua"):format(command), "forbids failed for jobs/0"))
		end
		local trial = node:post("/v1/policies/layout/try",
			{ source = harness.read(c.dir .. "/ssd.lua"), simulate = { add = 0 } }, 200).json
		assert.equal(2, #trial.simulation.moves)
		assert.matches("forbids failed for jobs/0", table.concat(trial.warnings))

		sh:write("typo.lua", layout "forbids = function(_, _, m) return m.tags.dsik:lower() end")
		assert.not_matches("engine%.", sh:exits(1, "veena policy push layout typo.lua", "layout.lua:2: in function"))
	end)

	Fleet.case("is reviewed if it comes from a parameter, or from a setting in a dump",
		Fleet.jobs(1, options()), function(fleet, c)
		local sh = fleet.sh
		add_brokers(c)
		sh:ok("veena topics create t --partitions 6 && veena control pause rebalance test")
		sh:ok("veena policy set layout max_per_broker=1", "the rule max_per_broker cannot be met")
		assert.not_matches("cannot be met", sh:ok("veena policy set layout max_per_broker="))
		sh:ok("veena settings set pool_tag=disk && veena dump >pools.jsonl && veena settings set pool_tag=")
		sh:ok("veena load pools.jsonl", "the rule pools cannot be met for 6")
	end)

	local function setup_restless(c)
		local fleet = Fleet.build(c, Fleet.jobs(1))
		local sh = fleet.sh
		add_brokers(c)
		sh:ok("veena topics create t --partitions 3")
		sh:write("restless.lua", layout "forbids = function(_, _, m, from) return m == from end")
		return sh
	end

	harness.case("that never comes to rest is reported", options(), function(c)
		local sh = setup_restless(c)
		sh:ok("veena policy push --no-check layout restless.lua --dry-run",
			"the review ended before the cluster came to rest")
	end)

	harness.case("that never comes to rest fails --strict, even once active #extended", options(), function(c)
		local sh = setup_restless(c)
		sh:ok("veena policy push layout restless.lua --no-check && echo '-- a change' >>restless.lua")
		sh:exits(1, "veena policy push layout restless.lua --no-check --strict", "the review ended before")
	end)

	Fleet.case("succeeds in a script, and warns of its mistakes #extended", Fleet.jobs(1, options()), function(fleet, c)
		local sh = fleet.sh
		add_brokers(c)
		sh:ok("veena topics create t --partitions 6")
		sh:write("typo.lua", layout 'forbids = function(_, _, m) return m.disk ~= "ssd" end')
		local out = sh:ok("veena policy push layout typo.lua", "layout is at version 1")
		assert.matches("the rule mine cannot be met for 6 of the partitions", out)
		assert.matches("a new topic without labels would not be placed", out)
		assert.equal(1, select(2, out:gsub("did you mean 'tags.disk'", "")))
	end)
end)

describe("a label that makes a hook fail", function()
	Fleet.case("holds only its topic, and is named wherever an operator looks",
		Fleet.jobs(1, options()), function(fleet, c)
		local node, sh = fleet.node, fleet.sh
		add_brokers(c)
		sh:write("days.lua", layout "forbids = function(_, p) return tonumber(p.labels.days or 0) > 30 end")
		sh:ok("veena topics create good --partitions 3 && veena topics create bad --partitions 3")
		sh:ok("veena policy push --no-check layout days.lua && veena topics alter bad --labels days=week")
		node:post("/v1/cluster/members/b1/decommission", {}, 204)
		local function is_moving(topic)
			return node:get("/v1/topics/" .. topic .. "/assignments", 200).body:find('"target_id":"b') ~= nil
		end
		harness.eventually(20000, "the other topic's move", function() return is_moving("good") end)
		for _, path in ipairs { "/v1/health", "/v1/why/topics/bad/partitions/0", "/v1/cluster/members/b1", "/v1/policies" } do
			harness.eventually(30000, path, function()
				local body = node:get(path, 200).body
				return body:find("mine.-forbids failed for bad/%d on b%d: layout.lua:2:"), body
			end)
		end
		assert.is_false(is_moving("bad"))
		sh:ok("veena topics create new --partitions 3 && veena policy set rebalance cooldown_s=1")
		sh:ok("veena policy set placement start=first && veena simulate", "forbids failed for bad/")

		sh:ok("veena topics alter bad --labels days=7")
		harness.eventually(20000, "the held move", function() return is_moving("bad") end)
	end)

	for kind, cost in pairs { error = "tonumber(p.labels.n or 0) + 0", ["wrong result"] = "tonumber(p.labels.n or 0)" } do
		harness.case("is logged once for all partitions: " .. kind, options(), function(c)
			local fleet = Fleet.build(c, Fleet.jobs(1))
			local node, sh = fleet.node, fleet.sh
			add_brokers(c)
			node:put("/v1/policies/layout", { source = layout(("cost = function(_, p) return %s end"):format(cost)) }, 200)
			for i = 1, 3 do
				sh:ok(("veena topics create t%d --partitions 3 --labels n=many"):format(i))
				harness.eventually(20000, "the error", function()
					return node:get("/v1/why/topics/t" .. i, 200).body:find("the goal mine")
				end)
			end
			harness.eventually(20000, "the log line", function() return node:log():find("policy%.fault") end)
			assert.equal(1, select(2, node:log():gsub("policy%.fault", "")))
		end)
	end
end)
