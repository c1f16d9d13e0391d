-- A script can run twice: a command succeeds if the state that it names already holds.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local json = require "dkjson"
local shell = require "cluster.shell"

local FLAGS = { "--own-partitions", "off", "--max-moves", "0", "--dead-after-s", "3600" }

local function check_holds(sh, line)
	assert.matches("; nothing was changed\n$", sh:ok("veena -y " .. line))
	assert.matches("; nothing would be changed\n$", sh:ok("veena " .. line .. " --dry-run"))
	assert.same({ dry_run = true, would = true, intents = {}, reasons = {} },
		(json.decode(sh:ok("veena --json " .. line .. " --dry-run"))))
end

describe("a repeated command", function()
	harness.case("succeeds if its state holds, and fails for a mistyped name", { nodes = 1, flags = FLAGS }, function(c)
		local sh, node = shell(c), c:leader()
		Fleet.build(c, { timeouts = false, brokers = { "b1", "b2", "b3", "gone" } })
		sh:ok("veena -y decommission gone --wait && veena members cordon b3 && veena topics create t --replicas 2 && "
			.. "for t in one audit other; do veena topics create $t; done")
		local leader = node:get("/v1/topics/t/partitions/0", 200).json.owner_id
		local follower, owner = leader == "b1" and "b2" or "b1", node:get("/v1/topics/one/partitions/0", 200).json.owner_id
		local changes = { "topics alter t --partitions 4 --retention-ms 2d --labels a=b,c --replicas 2",
			"leader t/0 " .. follower, "children attach one audit --delay-ms 5" }
		for _, line in ipairs(changes) do assert.not_matches("nothing", sh:ok("veena --yes " .. line)) end

		local before = sh:ok("veena log")
		for _, line in ipairs { "topics alter t --partitions 4", "decommission gone --wait", "members decommission gone",
			"leader one/0 " .. owner, "elect t/0", "moves set one/0 " .. owner, "moves set t/0 " .. leader .. " --from b3",
			"moves abort t/0", "children detach one other", "transfer n1", table.unpack(changes) } do
			check_holds(sh, line)
		end
		assert.equal(follower, json.decode(sh:ok("veena --json leader t/0 " .. follower)).owner_id)
		assert.matches("\n4\n$", sh:ok([[veena -e 'topics.alter("t", { partitions = 4 }).partitions']]))
		for _, line in ipairs { "topics alter tt --partitions 4", "topics alter t --partitions 3", "decommission gon",
			"decommission gone --cancel", "leader t/0 b9", "leader t/9 b1", "leader one/0 b3", "elect tt/0",
			"moves set t/0 " .. leader .. " --instead-of b9",
			"moves set t/0 " .. leader .. " --from b9", ("moves set t/0 %s --from %s"):format(leader, follower),
			"moves abort t/9", "children attach one audit", "children attach other audit --delay-ms 5",
			"children detach one audi", "children detach on other", "children detach other audit", "transfer n9",
			"servers remove n9", "servers remove b1", "topics create t", "topics delete tt" } do
			sh:exits(1, "veena -y " .. line)
		end
		node:patch("/v1/topics/t", { partitions = 4 }, 400)
		node:post("/v1/cluster/leader", { to = "n1" }, 409)
		assert.equal(before, sh:ok("veena log"))

		assert.equal("altered t\n", sh:ok("veena topics alter t --partitions 4 --retention-ms 0"))
		sh:ok("echo '{\"type\":\"object\"}' | veena topics alter t --partitions 4 --schema -")
		local t = node:get("/v1/topics/t", 200).json
		assert.same({ 0, 1 }, { t.retention_ms, t.schema_version })
	end)

	harness.case("removes a server once", { nodes = 3, flags = { "--min-voters", "1" } }, function(c)
		local sh, id = shell(c), c:follower().id
		local url = ("--url 127.0.0.1:%d "):format(c:leader().http_port)
		sh:ok("veena -y " .. url .. "servers remove " .. id)
		check_holds(sh, url .. "servers remove " .. id)
	end)
end)
