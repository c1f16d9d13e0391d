-- A change that can lose or hide data needs consent, by every route.

local Fleet = require "cluster.fleet"

local TOPIC = { name = "t", partitions = 3, replicas = 3, min_in_sync = 2, retention_ms = 0 }
local ANSWERS = 'echo %s | script -qec "veena topics alter t %s" /dev/null'

local function fleet_of(tags)
	return { servers = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } },
		timeouts = false, paused = { "rebalance" }, brokers = 3, broker = { tags = tags }, topics = { TOPIC } }
end

describe("a change of a topic", function()
	Fleet.case("that lowers its protection or hides keys needs consent", fleet_of { driver = "redis" }, function(fleet)
		local sh = fleet.sh
		local before = sh:ok("veena dump")
		for _, change in ipairs {
			{ "replicas", 2, "deletes replicas of t, 3 in all" },
			{ "min_in_sync", 1, "lowers the min_in_sync of t from 2 to 1" },
			{ "retention_ms", 3600000, "delete the records of t that are older than 1h" },
			{ "partitions", 4, "no longer find most Redis keys of t" },
		} do
			local field, value, effect = table.unpack(change)
			local option = ("--%s %dms"):format(field:gsub("_", "-"), value):gsub("( %d)ms", "%1")
			sh:write("dump", ('{"kind":"topic","name":"new"}\n{"kind":"topic","name":"t","%s":%d}\n'):format(field, value))
			for _, line in ipairs {
				"veena topics alter t " .. option, "veena load dump", ("echo topics alter t %s | veena repl"):format(option),
				([[veena -e 'topics.alter("t", { %s = %d })']]):format(field, value),
				([[veena -e 'topic("t"):alter{ %s = %d.0 }']]):format(field, value),
				([=[veena -e 'topic("t"):alter([[{"%s":%d}]])']=]):format(field, value),
			} do
				assert.matches("needs --yes", sh:exits(2, line, effect), 1, true)
			end
			sh:exits(1, ANSWERS:format("n", option), effect)
			sh:ok("veena load dump --dry-run", effect)
			sh:ok(("veena topics alter t %s --dry-run"):format(option), effect)
		end
		assert.equal(before, sh:ok("veena dump"))

		sh:ok(ANSWERS:format("y", "--retention-ms 2d"), "altered t")
		assert.equal("altered t\n", sh:ok("veena --yes topics alter t --min-in-sync 1"))
		sh:ok("veena --yes load dump", "alter topic t")
	end)

	Fleet.case("that keeps its data needs none", fleet_of { rack = "a" }, function(fleet)
		local sh = fleet.sh
		sh:ok("veena topics alter t --partitions 4 --replicas 3 --min-in-sync 3 --labels a=b")
		sh:ok("veena topics create u --retention-ms 1d && veena topics alter u --retention-ms 2d --replicas 3")
		sh:ok([[veena topics alter u --retention-ms 0 && veena dump >dump && veena load dump]], "nothing to do")
		sh:exits(1, "veena topics alter missing --replicas 1", "topic_not_found")

		-- The owner of a topic may not see which members store it.
		sh:ok("echo password | veena users create ann --user-password-stdin --grant 'create:*'")
		local as_ann = "export VEENA_USER=ann VEENA_PASSWORD=password; "
		sh:exits(2, as_ann .. "veena topics create own && veena topics alter own --partitions 9", "may not check")
		sh:ok(as_ann .. "veena --yes topics alter own --partitions 9")
	end)
end)

describe("a dry run", function()
	Fleet.case("exits with 1 if the change would be refused", fleet_of { rack = "a" }, function(fleet)
		for _, words in ipairs { "decommission n1", "topics delete missing", "topics create t", "members lost b1",
			"members label nobody a=b", "users delete nobody" } do
			fleet.sh:exits(1, ("veena %s --dry-run"):format(words), "would be refused")
			fleet.sh:exits(1, ("veena -o json %s --dry-run"):format(words), '"would":false')
		end
		fleet.sh:ok("veena topics delete t --dry-run", "would succeed")
		fleet.sh:ok([[veena -e 'print(decommission("n1", { dry_run = true }).would)']], "\nfalse\n")

		fleet.sh:write("new.jsonl", '{"kind":"topic","name":"new"}')
		fleet.sh:ok("veena load new.jsonl --dry-run", "would create topic new")
		fleet.node:put("/v1/policies/admission", { source = 'return { admit = function() return false, "frozen" end }' }, 200)
		fleet.sh:exits(1, "veena load new.jsonl --dry-run", "new.jsonl:1: cannot create topic new: frozen")
		fleet.node:get("/v1/topics/new", 404)
	end)
end)
