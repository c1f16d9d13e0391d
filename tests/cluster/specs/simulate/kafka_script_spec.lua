-- The folder that the Kafka planner writes: how it replaces an earlier one, and what its script does.

local harness = require "cluster.harness"
local kafka_files = require "cluster.kafka_files"
local planner = require "cluster.kafka_planner"

local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local SIMULATE = "veena simulate --from topics --members brokers --minimal --batches b "

-- Plans to move t/0 and t/1 from the brokers 1,2 to 1,3. Kafka's tools are scripts that log their calls. `kafka-topics`
-- prints the files shown-1, shown-2 and so on in turn, and then repeats the last.
local function prepare(sh, options)
	save(sh, rows_of("1,2", "1,2"), "1 a\n2 b\n3 b")
	plan(sh, "--drain 2 --minimal --set leaders=off --batches b " .. (options or "--batch-moves 1"))
	sh:ok("mkdir bin && ln -s /bin/true bin/sleep")
	sh:write("bin/kafka-topics.sh", [[#!/bin/sh
		set -- "$HOME"/shown-*
		cat "$1" && if [ $# -gt 1 ]; then rm "$1"; fi]])
	sh:write("bin/kafka-reassign-partitions.sh", '#!/bin/sh\necho "$4 $5" >>"$HOME/calls"; echo completed\n')
	sh:write("bin/kafka-leader-election.sh", '#!/bin/sh\necho "$6 --elect" >>"$HOME/calls"\n')
	sh:ok("chmod +x bin/kafka*")
end

-- Takes Kafka's successive descriptions. Returns the calls, such as "1 execute, 1 verify", and the output.
local function run_script(sh, status, ...)
	sh:ok("rm -f shown-*; : >calls")
	for i, described in ipairs { ... } do sh:write("shown-" .. i, described) end
	local output = sh:exits(status, "PATH=$PWD/bin:$PATH BOOTSTRAP=k THROTTLE=5 sh b/run.sh")
	local calls = {}
	for number, action in harness.read(sh.c.dir .. "/calls"):gmatch("batch%-00(%d).json %-%-(%a+)") do
		table.insert(calls, number .. " " .. action)
	end
	return table.concat(calls, ", "), output
end

local function shown(...) return kafka_files.describe(rows_of(...)) end

local MOVING = "1,3,2/1,2/Adding Replicas: 3\tRemoving Replicas: 2"
local FIRST, SECOND = "1 execute, 1 verify, 1 elect", "2 execute, 2 verify, 2 elect"

describe("the script of a plan for Kafka", function()
	case("runs the batches in order, with credentials, and only while Kafka confirms each", function(sh)
		save(sh, rows_of("1,2", "1,2"), "1 a\n2 b\n3 b")
		plan(sh, "--drain 2 --minimal --batches b --batch-moves 1")
		sh:ok("mkdir bin && ln -s /bin/true bin/sleep")
		sh:write("bin/kafka-topics", '#!/bin/sh\necho "$*" >>"$HOME/calls"; cat "$HOME/topics"\n')
		sh:write("bin/kafka-leader-election", '#!/bin/sh\necho "$*" >>"$HOME/calls"; false\n')
		sh:write("bin/kafka-reassign-partitions", [[#!/bin/sh
			echo "$*" >>"$HOME/calls"
			case $* in *--verify*) ;; *) exit ;; esac
			reply=$(head -n 1 "$HOME/replies") && sed -i '1{$!d}' "$HOME/replies"
			echo "$reply" && [ "$reply" != timeout ] ]])
		local function run(status, ...)
			sh:write("replies", table.concat({ ... }, "\n") .. "\n")
			sh:exits(status, ": >calls; chmod +x bin/kafka*; PATH=$PWD/bin:$PATH BOOTSTRAP=k THROTTLE=5 " ..
				"COMMAND_CONFIG=client.properties sh b/run.sh")
			return harness.read(sh.c.dir .. "/calls")
		end
		local calls = run(0, "t-0 is still in progress.", "timeout", "t-0 is completed.")
		assert.matches("001.json %-%-execute %-%-throttle 5 %-%-command%-config /[^\n]*/client.properties\n", calls)
		assert.matches("^[^\n]* %-%-describe %-%-command%-config /[^\n]*/client.properties\n", calls)
		assert.equal(3, select(2, calls:gsub("001.json %-%-verify", "")))
		assert.matches("001.json %-%-admin.config .*002.json %-%-execute", calls)
		assert.not_matches("002", run(1, "timeout"))
		assert.not_matches("002", run(1, "t-1 is completed. The replica set of t-0 is 1,2 rather than 1,3."))
		plan(sh, "--drain 1 --drain 2 --strict --batches b", 1)
		sh:ok("test ! -e b/run.sh && test -e b/batch-001.json")
	end)

	case("stops before a batch whose partitions have changed since the plan", function(sh)
		prepare(sh)
		for _, changed in ipairs { "1,2,3", "2,1", "3,1", "1", "1,4", "1,23", "1,2,3/1,2/Adding Replicas: 3",
			"1,4,2/1,2/Adding Replicas: 4\tRemoving Replicas: 2", "1,3,4/1,4/Adding Replicas: 3\tRemoving Replicas: 4",
			"1,2,3/1,3/Adding Replicas: 2\tRemoving Replicas: 3" } do
			local calls, output = run_script(sh, 1, shown("1,2", "1,2"), shown("1,3", changed))
			assert.equal(FIRST, calls, changed)
			assert.matches("t%-1 has the replicas " .. changed:match("[^/]*") .. ".* changes 1,2 to 1,3", output)
			assert.matches("batch%-002.json is not started", output)
		end
		local calls, output = run_script(sh, 1, (shown("1,2", "1,2"):gsub("Topic: t", "Topic: tt")))
		assert.equal("", calls)
		assert.matches("t%-0 is not listed", output)
		calls, output = run_script(sh, 1)
		assert.equal("", calls)
		assert.matches("could not be described", output)
	end)

	case("goes on after a passing difference, and ignores partitions outside the batch", function(sh)
		prepare(sh)
		assert.equal(FIRST .. ", " .. SECOND, run_script(sh, 0, shown("1,3,2", "1,2"), shown("1,2", "1,2", "4,5")))
	end)

	case("continues where an earlier run has stopped", function(sh)
		prepare(sh)
		local calls, output = run_script(sh, 0, shown("1,3", "1,3"))
		assert.same({ "", "batch-001.json is already complete\nbatch-002.json is already complete\n" }, { calls, output })
		assert.equal(SECOND, run_script(sh, 0, shown("1,3", "1,2")))
		assert.equal("2 verify, 2 elect", run_script(sh, 0, shown("1,3", MOVING)))
		assert.equal("2 verify, 2 elect", run_script(sh, 0, shown("1,3", "1,3/3,1")))
		local throttled = kafka_files.describe(rows_of("1,3", "1,2"), "leader.replication.throttled.replicas=0:1,0:2")
		assert.equal("1 verify, 1 elect, " .. SECOND, run_script(sh, 0, throttled))
	end)

	case("starts the rest of a batch only when Kafka has finished the part that it accepted", function(sh)
		prepare(sh, "")
		local calls, output = run_script(sh, 0, shown(MOVING, "1,2"), shown(MOVING, "1,2"), shown("1,3", "1,2"))
		assert.equal(FIRST, calls)
		assert.equal(2, select(2, output:gsub("partly in progress", "")))
	end)

	case("takes a copy that only adds a replica for unfinished", function(sh)
		prepare(sh)
		save(sh, rows_of("1,2"), "1 a\n2 b\n3 c")
		plan(sh, "--replicas t=3 --minimal --batches b")
		assert.equal("1 verify, 1 elect", run_script(sh, 0, shown("1,2,3/1,2/Adding Replicas: 3\tRemoving Replicas: ")))
	end)

	case("runs in a copy of the folder that lacks the files to undo it", function(sh)
		prepare(sh)
		sh:ok("rm -r b/undo")
		assert.equal(SECOND, run_script(sh, 0, shown("1,3", "1,2")))
		assert.equal("", run_script(sh, 1, shown("2,1", "1,2")))
	end)

	case("stops at a batch of another plan", function(sh)
		prepare(sh)
		sh:ok("cp b/batch-001.json b/batch-002.json && cp b/undo/before-001.json b/undo/before-002.json")
		local calls, output = run_script(sh, 1, shown("1,3", "1,2"))
		assert.equal("", calls)
		assert.matches("t%-0 is in the batch, but not in the plan", output)
	end)

	case("describes the topics again after a passing failure", function(sh)
		prepare(sh)
		sh:ok([[sed -i '1a test -e "$HOME/failed" || { : >"$HOME/failed"; echo Error; exit 1; }' bin/kafka-topics.sh]])
		assert.equal(FIRST .. ", " .. SECOND, run_script(sh, 0, shown("1,2", "1,2")))
	end)

	case("starts no further batch after Ctrl-C, although Kafka's tool exits normally", function(sh)
		prepare(sh)
		sh:write("shown-1", shown("1,2", "1,2"))
		sh:write("bin/kafka-leader-election.sh", '#!/bin/sh\nkill -INT "$PPID"; exit 130\n')
		for _, shell in ipairs { "sh", "bash" } do
			sh:exits(130, ": >calls; set -m; PATH=$PWD/bin:$PATH BOOTSTRAP=k THROTTLE=5 " .. shell .. " b/run.sh & wait $!",
				"Run this script again")
			assert.not_matches("002", harness.read(sh.c.dir .. "/calls"))
		end
	end)

	case("reads a batch that has been reformatted", function(sh)
		prepare(sh)
		sh:write("b/batch-001.json",
			'{ "partitions": [ {\n "topic": "t",\n "replicas": [\n 1,\n 3\n ],\n "partition": 0\n} ] }')
		assert.equal(SECOND, run_script(sh, 0, shown("1,3", "1,2")))
	end)
end)

describe("the folder of a plan for Kafka", function()
	case("has each batch's former replicas, with their directories and observers", function(sh)
		sh:write("topics", '{"partitions":[{"topic":"t","partition":0,"replicas":[2,1,4],"observers":[4],' ..
			'"log_dirs":["/b","/a","any"]}]}')
		sh:write("brokers", "1 a\n2 b\n3 b\n4 c")
		sh:ok(SIMULATE .. "--drain 2 --json", '"b/undo/before-001.json"')
		assert.equal('{"version":1,"partitions":[\n{"log_dirs":["/b","/a","any"],"observers":[4],"partition":0,' ..
			'"replicas":[2,1,4],"topic":"t"}\n]}\n', harness.read(sh.c.dir .. "/b/undo/before-001.json"))
	end)

	case("keeps the earlier plan whole after a failed write", function(sh)
		prepare(sh)
		sh:ok("cp -r b earlier && cp plan earlier-plan")
		-- No file can be created in /proc, so the write fails after the single file and the first batch.
		sh:ok("mv b/undo kept && ln -s /proc b/undo")
		sh:exits(1, SIMULATE .. "--drain 1 --out plan", "b/undo/before-001.json: ")
		sh:ok("rm b/undo && mv kept b/undo")
		sh:exits(1, SIMULATE .. "--drain 1 --out missing/plan", "missing/plan: No such file")
		sh:exits(1, SIMULATE:gsub(" b $", " new ") .. "--drain 1 --out /dev/full", "/dev/full: No space left")
		sh:ok("diff -r earlier b && cmp earlier-plan plan && test ! -e new && ! ls -A | grep part")
	end)

	case("keeps the earlier plan after Ctrl-C, and loses its script after a request that cannot be planned", function(sh)
		prepare(sh)
		sh:ok("cp -r b earlier && mkfifo slow")
		-- Opening the pipe for writing waits until the command reads it.
		sh:exits(130, "set -m; " .. SIMULATE .. "--drain 1 --sizes slow & exec 3>slow; kill -INT $!; wait $!")
		sh:ok("diff -r earlier b")
		sh:exits(1, SIMULATE .. "--drain 9")
		sh:ok("test ! -e b/run.sh && test -e b/batch-002.json && test -e b/undo/before-002.json")
	end)

	case("writes through a link, and keeps the permissions of a file", function(sh)
		prepare(sh)
		sh:ok("chmod 750 b/run.sh && : >plan && ln -s plan link")
		sh:ok(SIMULATE .. "--drain 2 --out link && test -L link && test -s plan && stat -c %a b/run.sh", "\n750\n")
		sh:ok(": >plan && ln plan twin && ln b/run.sh old-script")
		sh:ok(SIMULATE .. "--drain 1 --out plan && test -s twin && test -s b/run.sh")
	end)

	local keeps_group = "keeps the group of a file"
	if os.execute('f=$(mktemp); chgrp 1234 "$f" 2>/dev/null; status=$?; rm "$f"; exit $status') then
		case(keeps_group, function(sh)
			prepare(sh)
			sh:ok(": >plan && chgrp 1234 plan && " .. SIMULATE .. "--drain 1 --out plan")
			assert.equal("1234\n", sh:ok("test -s plan && stat -c %g plan"))
		end)
	else
		pending(keeps_group .. ": this user cannot change a file's group")
	end

	local name = "writes to a file that is a mount point, as in a container"
	if not os.execute("unshare --map-root-user --mount true 2>/dev/null") then
		return pending(name .. ": this user cannot make a mount namespace")
	end
	case(name, function(sh)
		prepare(sh)
		sh:ok(": >outside && unshare --map-root-user --mount sh -c 'mount --bind outside plan && " .. SIMULATE ..
			"--drain 1 --out plan'")
		sh:ok("test -s outside && ! ls -A | grep part")
	end)
end)
