-- What one command shows or returns works as the input of the next, in the shell and in the REPL.

local Fleet = require "cluster.fleet"

local BROKERS = {
	timeouts = false, brokers = 2,
	broker = function(position) return { tags = { rack = "north", zone = "z" .. position } } end,
	topics = { { name = "web", partitions = 3 }, { name = "pay", partitions = 2, replicas = 1 } },
}

local function run(fleet, code)
	fleet.sh:write("chunk.lua", code)
	return fleet.sh:ok("veena --yes run chunk.lua 2>errors || { cat errors; false; }")
end

describe("the REPL", function()
	Fleet.case("warns a script of an empty list as an argument", BROKERS, function(fleet)
		fleet.sh:ok([[veena -e 'assignments(topics{ prefix = "zz" })']], "argument 1 is an empty list")
	end)

	Fleet.case("iterates what it prints as rows, and keeps the response's fields", BROKERS, function(fleet)
		fleet.sh:ok("veena --yes policy set rebalance tolerance=0.2")
		fleet.sh:ok("veena members maintenance start b1 --ignore only_replica")
		run(fleet, [[
			local json = require "veena.json"
			for name, result in pairs{ decisions = decisions(), versions = policy.history"rebalance", policies = policy(),
				servers = servers(), entries = log(), control = control(), why = why"web", stats = stats(),
				maintenance = members.maintenance"list" } do
				local count = 0
				for i in ipairs(result) do count = i end
				assert(count > 0 and count == #result, name)
				assert(not rawget(result, name) or #json.decode(json.encode(result))[name] == count, name)
			end]])
	end)

	Fleet.case("takes records, whole floats and tables of pairs as arguments", BROKERS, function(fleet)
		run(fleet, [[
			topics.alter(topic"web", { partitions = 12 / 2 })
			assert(topic(topic"web").partitions == 6 and not pcall(topics.alter, "web", { partitions = 6.5 }))
			assert(#assignments(topic"pay") == 2 and why(assignments"pay"[2]).partitions[1].partition == 1)
			assert(#assignments{ leader = member"b1" } == #assignments{ leader = "b1" })
			assert(decisions(decisions()[1]).id == decisions()[1].id and member(members()[1]).id == members()[1].id)
			settings.set{ max_moves = 5 }
			assert(settings().max_moves == 5)
			policy.set("rebalance", { tolerance = 0.25, note = "why" })
			assert(policy.set"rebalance".params.tolerance == 0.25 and policy.history"rebalance"[1].note == "why")
			assert(members.uncordon(members.cordon"b2").placeable and #assignments(topics.alter("pay", { partitions = 3 })) > 0)
			assert(route("web", 10 / 2).partition == route("web", "5.0").partition)
			local renamed = topic"web"
			renamed.name = "pay"
			assert(assignments(renamed)[1].topic == "pay")
			assert(not pcall(members.label, "b2", "p=1", { q = "2" }) and not pcall(members.label, "b2", { q = "2" }, "p=1"))
			members.label(member"b2", { disks = "a,b" })
			assert(not pcall(members.label, "b2", { disks = "c", dryrun = true }) and member"b2".labels.disks == "a,b")]])
	end)

	Fleet.case("checks each comment only against the calls around it", BROKERS, function(fleet)
		local steps = ("print(status().term) --step 1\n"):rep(50)
		local nested = 'pcall(function()\nprint(1)\ntopics.delete("web",\n{}) --dry-run\nend)\n'
		fleet.sh:write("long.lua", steps .. nested .. steps)
		fleet.sh:exits(2, "veena --yes run long.lua", "long.lua:54: Lua reads --dry-run")
	end)
end)

describe("the command", function()
	Fleet.case("shows a member's site on a terminal", BROKERS, function(fleet)
		assert.matches("b2 +broker +north", fleet.sh:ok("veena --style terminal members"))
		fleet.sh:ok("veena settings set site_tag=zone")
		assert.matches("b2 +broker +z2", fleet.sh:ok("veena --style terminal members"))
		assert.equal("b2\n", fleet.sh:ok("veena members --site z2 --state up -q"))
		assert.equal("0\n", fleet.sh:ok([[veena -e '#members{ site = "z2", state = "down" }']]))
		assert.not_matches("z2", fleet.sh:ok("veena members"))
	end)

	Fleet.case("selects partitions by the column STATE", BROKERS, function(fleet)
		fleet:wait("placed", "pay")
		assert.equal("pay/0\npay/1\n", fleet.sh:ok("veena assignments --prefix pay --state online -q"))
		assert.equal("", fleet.sh:ok("veena assignments --state offline -q"))
		fleet.sh:exits(1, "veena assignments --state ofline")
	end)

	Fleet.case("takes a duration for every time", BROKERS, function(fleet)
		local sh = fleet.sh
		assert.equal(sh:ok("veena decisions -q"), sh:ok("veena decisions --since 1h -q"))
		assert.equal(sh:ok("veena simulate --restart b1 --downtime 120 --wait 60"),
			sh:ok("veena simulate --restart b1 --downtime 2m --wait 1m"))
		sh:ok("veena control pause rebalance test --for 30m && veena --yes topics alter web --retention 2d")
		assert.equal(2 * 86400000, fleet.node:get("/v1/topics/web", 200).json.retention_ms)
		sh:exits(2, "veena topics alter web --retention 3600", "needs a unit")
		sh:ok("veena init cluster n1 --days 90d")
		sh:exits(2, "veena init other n1 --days 36h", "a whole number of days")
	end)

	Fleet.case("takes a worker's name for its id, unless an id or another worker has it", Fleet.jobs(2), function(fleet)
		local sh = fleet.sh
		local function add(name) return fleet:add_worker({ "jobs" }, nil, { name = name }) end
		local hdd = add("hdd")
		add("ssd")
		fleet:wait("even", 2)
		assert.equal(hdd.id .. "\n", sh:ok("veena members get hdd -q"))
		assert.equal(("jobs/%d\n"):format(hdd.shards[1].partition), sh:ok("veena assignments --leader hdd -q"))
		sh:ok("veena members cordon hdd && veena members uncordon hdd && veena health --without hdd", hdd.id)
		sh:ok("veena simulate --fail hdd", hdd.id)
		add("ssd")
		sh:exits(1, "veena members cordon ssd", "2 workers have the name ssd")
		sh:ok("veena assignments --member ssd", "2 workers have the name ssd")
		assert.equal("", sh:ok("veena assignments --member ssd -q 2>/dev/null"))
		sh:exits(1, "veena forget hdd --yes", "no server hdd in")

		fleet:add_broker("hdd")
		assert.equal("hdd\n", sh:ok("veena members get hdd -q"))
		sh:ok("veena --yes decommission hdd --wait")
		sh:ok("veena --yes decommission hdd", "has already been removed")
	end)

	Fleet.case("names the parameters that a load resets", BROKERS, function(fleet)
		fleet.sh:ok("veena dump --all >old.jsonl && veena --yes policy set rebalance tolerance=0.2")
		fleet.sh:ok("veena load --all --dry-run old.jsonl", "of the rebalance policy, so the load resets them: tolerance=0.2")
	end)

	Fleet.case("prints hints that run as printed, and reads no oversized policy", BROKERS, function(fleet)
		local sh = fleet.sh
		sh:ok("veena policy init 'my policies'", "`veena policy test 'my policies'`")
		sh:exits(1, "veena policy check layout=/dev/zero", "at most 512 KiB")
		assert.not_matches("example:", sh:ok("script -qec 'veena help policy' /dev/null", "veena policy rollback"))
		sh:ok("veena help topics | grep -e --partitions")
	end)
end)
