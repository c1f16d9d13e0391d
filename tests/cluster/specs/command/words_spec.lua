-- On a terminal, the tables use the dashboard's words. In a pipe, they keep their columns.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local FLAGS = { "--own-partitions", "off", "--max-moves", "0", "--dead-after-s", "3600" }

local function on_terminal(sh, line)
	return (sh:ok(("COLUMNS=120 script -qec %q /dev/null"):format(line)):gsub("\r", ""))
end

local function squeezed(text) return (text:gsub(" +", " ")) end

describe("the tables", function()
	harness.case("have one word for one thing on a terminal", { nodes = 1, flags = FLAGS }, function(c)
		local sh = shell(c)
		local fleet = Fleet.build(c, { timeouts = false })
		sh:ok("veena topics create waiting --partitions 1 && veena control pause placement test")
		assert.equal("nil\n", sh:ok([[veena -e 'assignments"waiting"[1].leader']]))
		sh:ok("veena -y topics delete waiting && veena control resume placement")
		fleet:add_broker("b1")
		fleet:add_broker("b2")
		sh:ok("veena topics create t --partitions 1 --replicas 2 && veena topics create jobs --stateless --partitions 1")
		sh:start("exec veena worker --topic jobs --name w --ready-after 0 -- sleep 600")
		fleet.brokers.b2:stop()
		sh:ok("veena members cordon b2")
		harness.eventually(10000, "the shard runs", function() return sh:ok("veena route jobs key", "running") end)

		local partition = "under_replicated b1 b1, b2 %(out of sync%)\n"
		for line, forms in pairs {
			["topics get t"] = {
				"^name t\nid %x+\npartitions 1\nreplicas 2\nmin in sync 1\nretention 7d\ncreated [^\n]+\n\n"
					.. "PARTITION STATE LEADER REPLICAS\n0 " .. partition .. "t/0: b2 is down\n$",
				"\ncopies 2\n.*\nvisibility 30s\nin flight 1024\n.*"
					.. "\nPARTITION OWNER LIVENESS REPLICAS CONDITION\n0 b1 alive b1%* b2 ",
			},
			["topics get jobs"] = {
				"^name jobs\nid %x+\nshards 1\nstateless yes\ncreated [^\n]+\n\nSHARD STATE WORKER\n0 online w%-%x+\n$",
				"\npartitions 1\n.*\nPARTITION OWNER LIVENESS STATE ADDR CONDITION\n",
			},
			assignments = {
				"^TOPIC PARTITION STATE LEADER REPLICAS\nt 0 " .. partition .. "\nTOPIC SHARD STATE WORKER\njobs 0 online w",
				"^TOPIC PARTITION STATE OWNER TARGET COPIES VERSION PIN FAULT CONDITION\njobs 0 placed w",
			},
			["assignments jobs"] = { "^TOPIC SHARD STATE WORKER\njobs 0 online w%-%x+\n$", "^TOPIC PARTITION STATE OWNER " },
			["assignments --leader b1"] = { "^TOPIC[^\n]*\nt 0 " .. partition .. "t/0", "PIN[^\n]*\nt 0 placed b1 [^\n]*\n$" },
			["assignments --state moving"] = { "^TOPIC PARTITION STATE LEADER REPLICAS\n$", "^TOPIC PARTITION STATE OWNER " },
			members = {
				"^ID KIND STATE LEADERS REPLICAS SHARDS RAFT HEARTBEAT ADDRESS\nb1 broker up 1 1 .*\nb2 broker down, cordoned 0 1 "
					.. ".*\nw%-%x+ worker up %- %- 1 ",
				"^ID KIND STATUS PLACEABLE DRAINING OWNED RAFT HEARD ADDR REPLICAS CONDITION\nb1 broker alive ",
			},
			["members get b2"] = {
				"^id b2\nkind broker\nstate down, cordoned\nleaders 0\n", "\nstatus dead\n.*\ncondition down\n",
			},
			["leader t/0"] = {
				"\nstate under_replicated\nleader b1\n.*\nreplicas b1, b2 ", "\nstate placed\n.*\ncopies b1%* b2\n",
			},
			["route jobs key"] = { "^SHARD WORKER ", "^SHARD OWNER " },
		} do
			assert.matches(forms[1], squeezed(on_terminal(sh, "veena " .. line)))
			assert.matches(forms[1], squeezed(sh:ok("veena --style terminal " .. line)))
			assert.matches(forms[2], squeezed(sh:ok("veena " .. line)))
			assert.matches(forms[2], squeezed(on_terminal(sh, "COLUMNS=200 veena --style piped " .. line)))
		end

		sh:ok("veena topics create narad --visibility-timeout-ms 5s --max-in-flight-per-partition 7")
		assert.matches("\nvisibility timeout 5s\nmax in flight 7\ncreated",
			squeezed(on_terminal(sh, "veena topics get narad")))
		assert.equal(("b1\n"):rep(5), sh:ok([[veena -e 'assignments"t"[1].leader, assignments{ leader = "b1" }[1].leader,
			topic"t":assignments()[1].leader, leader"t/0".leader, cluster():assignment("t", 0).leader']]))

		-- A long list has one header, and its shards follow its last page.
		sh:ok([[veena -e 'for i = 1, 10 do topics.create("wide" .. i, { partitions = 101 }) end']])
		local listed = squeezed(sh:ok("veena --style terminal assignments"))
		assert.equal(1, select(2, listed:gsub("PARTITION", "")))
		assert.matches("\nwide9 100 online b1 b1\n\nTOPIC SHARD STATE WORKER\njobs 0 ", listed)
	end)
end)
