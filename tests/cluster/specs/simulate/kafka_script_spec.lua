-- The folder that the Kafka planner writes: how it spares an earlier one, and what its script does.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"
local planner = require "cluster.kafka_planner"

local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local SIMULATE = "veena simulate --from topics --members brokers --minimal --batches b "

-- Plans to move t/0 and t/1 from the brokers 1,2 to 1,3. Kafka's tools are scripts that log their calls. `kafka-topics`
-- prints the files shown-1, shown-2 and so on in turn, and then repeats the last until the last batch has ended.
local function prepare(sh, options)
	save(sh, rows_of("1,2", "1,2"), "1 a\n2 b\n3 b")
	plan(sh, "--drain 2 --minimal --set leaders=off --batches b " .. (options or "--batch-moves 1"))
	sh:ok("mkdir bin && ln -s /bin/true bin/sleep")
	sh:write("bin/kafka-configs.sh", "#!/bin/sh\n")
	sh:write("drained", kafka_files.describe(rows_of("1,3", "1,3")))
	sh:write("bin/kafka-topics.sh", [[#!/bin/sh
		grep -q "$(ls batch-*.json | tail -n 1) --elect" "$HOME/calls" && exec cat "$HOME/drained"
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
	case("prints how to run it again from a folder with quotes in its name", function(sh)
		prepare(sh)
		sh:write("bin/kafka-reassign-partitions.sh", '#!/bin/sh\nkill -TERM "$(cat "$HOME/pid")"\n')
		sh:write("shown-1", shown("1,2", "1,2"))
		sh:ok([[mv b "it's 'b'"]])
		local output = sh:exits(143,
			[[PATH=$PWD/bin:$PATH BOOTSTRAP=k THROTTLE=5 sh -c 'echo $$ >pid; exec sh "$0"' "it's 'b'/run.sh"]])
		assert.equal("it's 'b'/run.sh\n", sh:ok("echo " .. output:match("same variables: sh ([^\n]+)")))
	end)

	case("runs the batches in order, with credentials, and only while Kafka confirms each", function(sh)
		save(sh, rows_of("1,2", "1,2"), "1 a\n2 b\n3 b")
		plan(sh, "--drain 2 --minimal --batches b --batch-moves 1")
		sh:ok("mkdir bin && ln -s /bin/true bin/sleep")
		sh:write("drained", shown("1,3", "1,3"))
		sh:write("bin/kafka-configs", "#!/bin/sh\n")
		sh:write("bin/kafka-topics", [[#!/bin/sh
			echo "$*" >>"$HOME/calls"
			if grep -q "002.json --verify" "$HOME/calls"; then cat "$HOME/drained"; else cat "$HOME/topics"; fi]])
		sh:write("bin/kafka-leader-election", '#!/bin/sh\necho "$*" >>"$HOME/calls"\n')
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
		local calls, output = run_script(sh, 1, (shown("1,2", "1,2"):gsub("Partition: 0", "Partition: 10")))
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
		assert.equal("1 verify, 1 elect, " .. SECOND, run_script(sh, 0, throttled, shown("1,3", "1,2")))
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
		sh:ok("rm -r b")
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
		sh:write("bin/kafka-leader-election.sh", '#!/bin/sh\nkill -INT 0; exit 130\n')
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

local LEADERS, FOLLOWERS = "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"
local LEADER_RATE, FOLLOWER_RATE = "leader.replication.throttled.rate", "follower.replication.throttled.rate"
local ENVIRONMENT = "export PATH=$PWD/bin:$PATH BOOTSTRAP=k THROTTLE=5; "

local function read_kafka(sh) return json.decode(harness.read(sh.c.dir .. "/kafka.json")) end

-- Replaces some fields of the stand-in's cluster.
local function change_kafka(sh, fields)
	local kafka = read_kafka(sh)
	for key, value in pairs(fields) do kafka[key] = value end
	sh:write("kafka.json", json.encode(kafka))
end

local function new_topic(id, configs) return { id = id, replicas = { 1, 2 }, configs = configs or {} } end

local function tidy_kafka()
	return { topics = { a = new_topic("A"), b = new_topic("B"), c = new_topic("C") },
		brokers = { ["1"] = {}, ["2"] = {}, ["3"] = {}, ["4"] = {} }, events = {} }
end

local function throttled_kafka()
	local kafka = tidy_kafka()
	kafka.topics.a.configs = { [FOLLOWERS] = "*", ["min.insync.replicas"] = "1" }
	kafka.topics.b.configs = { [LEADERS] = "0:1,0:2", [FOLLOWERS] = "" }
	kafka.brokers["1"] = { [LEADER_RATE] = "700" }
	kafka.brokers["4"] = { [FOLLOWER_RATE] = "800", ["replica.alter.log.dirs.io.max.bytes.per.second"] = "900" }
	return kafka
end

-- Plans to move the topics a, b and c from the brokers 1,2 to 1,3, by default in one batch each.
local function plan_on(sh, kafka, options)
	sh:write("kafka.json", json.encode(kafka))
	sh:ok("rm -rf bin b calls && mkdir bin && ln -s /bin/true bin/sleep")
	for _, tool in ipairs { "topics", "configs", "reassign-partitions", "leader-election" } do
		sh:write(("bin/kafka-%s.sh"):format(tool),
			('#!/bin/sh\nexec lua5.4 %s/tests/cluster/programs/kafka_tools.lua %s "$@"\n'):format(os.getenv("PWD"), tool))
	end
	sh:write("brokers", kafka.brokers["2"] and "1 a\n2 b\n3 b\n4 a" or "1 a\n3 b\n4 a")
	return json.decode(sh:ok("chmod +x bin/kafka*; bin/kafka-topics.sh >topics && " .. SIMULATE ..
		"--drain 2 --set leaders=off --json 2>/dev/null " .. (options or "--batch-moves 1")))
end

local function run_on(sh, status, arguments, shell)
	return sh:exits(status, ("%s set -m; sh -c 'echo $$ >pid; exec %s b/run.sh %s' & set +m; wait $!")
		:format(ENVIRONMENT, shell or "sh", arguments or ""))
end

local function assert_configs(sh, expected)
	local kafka = read_kafka(sh)
	assert.same(expected.brokers, kafka.brokers)
	for name, topic in pairs(kafka.topics) do assert.same(expected.topics[name].configs, topic.configs, name) end
	sh:ok("! ls b | grep -e throttles -e remaining")
end

-- Returns the topics that have their planned replicas, as one word.
local function list_moved(sh)
	local names = {}
	for name, topic in pairs(read_kafka(sh).topics) do
		if table.concat(topic.replicas, ",") == "1,3" then table.insert(names, name) end
	end
	table.sort(names)
	return table.concat(names)
end

local function topic_of(sh, batch)
	return harness.read(("%s/b/batch-00%d.json"):format(sh.c.dir, batch)):match('"topic":"(%a)"')
end

describe("the throttles of a plan for Kafka", function()
	case("are as before once the script has ended, also if a drained broker is down #extended", function(sh)
		local dead = throttled_kafka()
		dead.brokers["2"] = nil
		for _, kafka in ipairs { tidy_kafka(), throttled_kafka(), dead } do
			plan_on(sh, kafka)
			run_on(sh, 0)
			assert.equal("abc", list_moved(sh))
			assert_configs(sh, kafka)
			assert.matches("^[^\n]*complete\n[^\n]*complete\n[^\n]*complete\n$", run_on(sh, 0))
			assert_configs(sh, kafka)
		end
		sh:ok("! command -v shellcheck || shellcheck b/run.sh")
	end)

	case("need no call for each topic and broker if none is standing", function(sh)
		plan_on(sh, tidy_kafka())
		run_on(sh, 0)
		sh:ok("! grep -e --alter calls")
	end)

	case("are not touched if kafka-configs is missing", function(sh)
		plan_on(sh, throttled_kafka())
		sh:ok("rm bin/kafka-configs.sh")
		assert.matches("kafka%-configs.sh is not on the PATH", run_on(sh, 1))
		assert.equal("", list_moved(sh))
		assert_configs(sh, throttled_kafka())
	end)

	case("are restored after a refused election, which fails the script once its batches are complete", function(sh)
		local refusal = "Error completing leader election (PREFERRED): PolicyViolationException"
		for _, status in ipairs { 0, 1 } do -- A wrapper may hide the status.
			plan_on(sh, throttled_kafka())
			change_kafka(sh, { events = { { at = "^leader%-election", prints = refusal, status = status } } })
			assert.matches("PolicyViolation.*were not elected, in: batch%-001.json%.\n.*No throttle of this", run_on(sh, 1))
			assert.equal("abc", list_moved(sh))
			assert_configs(sh, throttled_kafka())
		end
	end)

	case("end with the status of the election, whatever Kafka's client logs beside it", function(sh)
		local warning = "WARN Error connecting to node k3:9092 (org.apache.kafka.clients.NetworkClient)\n" ..
			"java.net.UnknownHostException: k3\n"
		for result, status in pairs {
			["Successfully completed leader election (PREFERRED) for partitions a-0"] = 0,
			["Valid replica already elected for partitions a-0"] = 0,
			["Valid replica already elected for partitions a-0\nError completing leader election (PREFERRED)"] = 1,
			["org.apache.kafka.server.common.AdminCommandFailedException: Timeout waiting for election results"] = 1,
		} do
			plan_on(sh, tidy_kafka())
			change_kafka(sh, { events = { { at = "^leader%-election", prints = warning .. result } } })
			run_on(sh, status)
		end
	end)

	case("include those that were set after the plan, or on another broker during a batch", function(sh)
		plan_on(sh, tidy_kafka())
		change_kafka(sh, { topics = { a = throttled_kafka().topics.a, b = new_topic("B"), c = new_topic("C") },
			events = { { at = "verify", brokers = { ["4"] = { [LEADER_RATE] = "6" } } } } })
		local expected = read_kafka(sh)
		expected.brokers["4"] = { [LEADER_RATE] = "6" }
		run_on(sh, 0)
		assert_configs(sh, expected)
	end)

	case("stay on a running batch after a signal, and a second run restores the standing ones", function(sh)
		for signal, status in pairs { INT = 130, TERM = 143, HUP = 129, KILL = 137 } do
			plan_on(sh, throttled_kafka(), "")
			change_kafka(sh, { is_slow = true, events = { { at = "verify", signal = signal } } })
			local output = run_on(sh, status, "", signal == "INT" and "bash" or "sh")
			if signal ~= "KILL" then
				assert.matches("In flight: batch%-001.json.*still set on: topic a, topic b, topic c, broker 1, broker 2, " ..
					"broker 3%..*sh b/run.sh %-%-restore%-throttles\n.*again.*: sh b/run.sh\n", output)
			end
			assert.matches("In flight: the reassignment of a%-0 b%-0 c%-0", run_on(sh, 1, "--restore-throttles"))
			assert.equal("5", read_kafka(sh).brokers["1"][LEADER_RATE])
			change_kafka(sh, { is_slow = false })
			run_on(sh, 0)
			assert_configs(sh, throttled_kafka())
		end
	end)

	case("are restored on request, as a new plan for the same folder advises", function(sh)
		plan_on(sh, throttled_kafka())
		change_kafka(sh, { events = { { at = "verify", signal = "TERM" } } })
		run_on(sh, 143)
		sh:exits(1, "bin/kafka-topics.sh >topics && " .. SIMULATE .. "--drain 2 --set leaders=off",
			"first restore its throttles with `sh b/run.sh --restore-throttles`")
		run_on(sh, 0, "--restore-throttles")
		assert.equal(1, #list_moved(sh))
		assert_configs(sh, throttled_kafka())
	end)

	case("are restored after Kafka has refused a batch", function(sh)
		for _, kafka in ipairs { tidy_kafka(), throttled_kafka() } do
			kafka.refuses = true
			plan_on(sh, kafka)
			assert.matches("001.json could not be started.*In flight: nothing.*No throttle of this script", run_on(sh, 1))
			assert_configs(sh, kafka)
		end
	end)

	case("are not changed unless they could be read and saved", function(sh)
		plan_on(sh, throttled_kafka())
		change_kafka(sh, { broken = "^configs" })
		assert.matches("could not be read.*No throttle of this script", run_on(sh, 1))
		change_kafka(sh, { broken = false })
		sh:ok("mkdir b/saved-throttles.txt.new")
		assert.matches("could not be saved", run_on(sh, 1))
		change_kafka(sh, { brokers = { ["1"] = { [LEADER_RATE] = "null" } } })
		assert.matches("Kafka hides the value", run_on(sh, 1))
		sh:ok("! grep -e --execute -e --alter calls")
	end)

	case("stay saved while they cannot be restored, and the batches go on", function(sh)
		plan_on(sh, throttled_kafka())
		change_kafka(sh, { broken = "alter .*name 1 " })
		assert.matches("Throttle still set on: broker 1%.", run_on(sh, 1))
		assert.equal("abc", list_moved(sh))
		change_kafka(sh, { broken = false })
		run_on(sh, 0)
		assert_configs(sh, throttled_kafka())
	end)

	case("need the tools of Kafka 4 on a broker with a dynamic password, which the script says", function(sh)
		local kafka = throttled_kafka()
		kafka.brokers["1"]["ssl.key.password"] = "null"
		plan_on(sh, kafka, "")
		assert.matches("broker 1, which has a dynamic password.*tools of Kafka 4.*still set on: broker 1%.", run_on(sh, 1))
	end)

	case("of a batch that was started by hand are not taken for standing ones", function(sh)
		local kafka = throttled_kafka()
		kafka.brokers["1"] = {}
		plan_on(sh, kafka, "")
		sh:ok("bin/kafka-reassign-partitions.sh --reassignment-json-file b/batch-001.json --execute --throttle 9")
		assert.matches("was throttled by hand", run_on(sh, 0))
		assert_configs(sh, kafka)
	end)

	case("survive the printed commands, even if these are typed twice", function(sh)
		local batch = plan_on(sh, throttled_kafka(), "").batches[1]
		local execute, verify, elect, surplus = table.unpack(batch.commands)
		assert.is_nil(surplus)
		sh:ok(ENVIRONMENT .. batch.save_command)
		sh:exits(1, ENVIRONMENT .. batch.restore_command, "rather than")
		for _, command in ipairs { execute, batch.save_command } do sh:ok(ENVIRONMENT .. command) end
		sh:exits(1, SIMULATE .. "--drain 2 --set leaders=off", "has been started, as b/batch-001.json.throttles shows")
		sh:ok(": >plan.throttles && " .. SIMULATE:gsub("batches b", "out plan") .. "--drain 2",
			"plan.throttles is from an earlier plan")
		sh:exits(1, ENVIRONMENT .. batch.restore_command, "Current partition reassignments")
		for _, command in ipairs { verify, verify, elect, batch.restore_command } do sh:ok(ENVIRONMENT .. command) end
		sh:exits(1, ENVIRONMENT .. batch.restore_command)
		assert.equal("abc", list_moved(sh))
		assert_configs(sh, throttled_kafka())
		local report = json.decode(sh:ok("rm -r b && " .. SIMULATE .. "--goal leaders --json"))
		assert.matches("%-%-verify %-%-preserve%-throttles$", report.batches[1].commands[2])
	end)

	case("of a running batch are not saved as standing ones if all printed commands are pasted at once", function(sh)
		local batches = plan_on(sh, throttled_kafka()).batches
		local function paste(batch)
			sh:ok(("%s %s; %s; %s; :"):format(ENVIRONMENT, batch.save_command, table.concat(batch.commands, "; "),
				batch.restore_command))
		end
		change_kafka(sh, { is_slow = true })
		for _, batch in ipairs(batches) do paste(batch) end
		change_kafka(sh, { is_slow = false })
		for _, batch in ipairs(batches) do paste(batch) end
		assert.equal("abc", list_moved(sh))
		assert_configs(sh, throttled_kafka())
	end)

	case("that the printed commands have saved are named by the script, and can be restored after it", function(sh)
		local batch = plan_on(sh, throttled_kafka()).batches[1]
		sh:ok(("%s %s; %s"):format(ENVIRONMENT, batch.save_command, batch.commands[1]))
		assert.matches("not restored[^\n]* batch%-001.json.throttles%.[^\n]*\n[^\n]*\n$", run_on(sh, 0))
		sh:ok(ENVIRONMENT .. batch.restore_command)
		assert_configs(sh, throttled_kafka())
		assert.not_matches("warning", run_on(sh, 0))
	end)

	case("cause a warning if an earlier reassignment seems to have left them", function(sh)
		save(sh, rows_of("1,2"), "1 a\n2 b\n3 b", ("%s=0:1,0:2,%s=0:3"):format(LEADERS, FOLLOWERS))
		assert.matches("t has a throttle that an earlier reassignment may have left", select(2, plan(sh, "--drain 2")))
	end)

	case("are saved in the folder that VEENA_STATE_DIR names", function(sh)
		plan_on(sh, throttled_kafka())
		change_kafka(sh, { events = { { at = "verify", signal = "TERM" } } })
		sh.variables = sh.variables .. " VEENA_STATE_DIR=state"
		run_on(sh, 143)
		sh:ok("test -s state/saved-throttles.txt && test ! -e b/saved-throttles.txt")
		run_on(sh, 0)
		assert_configs(sh, throttled_kafka())
	end)

	local name = "are saved elsewhere if the folder is read-only"
	if not os.execute("unshare --map-root-user --mount true 2>/dev/null") then
		return pending(name .. ": this user cannot make a mount namespace")
	end
	case(name, function(sh)
		plan_on(sh, throttled_kafka(), "")
		change_kafka(sh, { events = { { at = "verify", topics = { c = false } } } })
		sh:ok(ENVIRONMENT .. "TMPDIR=$PWD unshare --map-root-user --mount sh -c 'mount --bind -o ro b b && sh b/run.sh'")
		assert.equal("ab", list_moved(sh))
		assert_configs(sh, throttled_kafka())
	end)
end)

describe("a topic that is deleted under a plan for Kafka", function()
	case("is skipped before its batch, as it starts, and during it #extended", function(sh)
		for _, options in ipairs { "", "--batch-moves 1" } do
			for _, at in ipairs { "^topics", "execute", "verify" } do
				local kafka = throttled_kafka()
				plan_on(sh, kafka, options)
				local gone = topic_of(sh, 1)
				change_kafka(sh, { events = { { at = at, topics = { [gone] = false } } } })
				local output = run_on(sh, 0)
				assert.equal(("abc"):gsub(gone, ""), list_moved(sh))
				assert.equal(1, select(2, output:gsub("Skipping the topic " .. gone, "")))
				assert.matches("Skipped topics: " .. gone .. "\nwarning: [^\n]* rights [^\n]*\n$", output)
				assert_configs(sh, kafka)
			end
		end
	end)

	case("is skipped by the commands that throttle the drain of a dead broker", function(sh)
		for _, at in ipairs { "^topics", "entity%-name a " } do
			local kafka = throttled_kafka()
			kafka.brokers["2"] = nil
			plan_on(sh, kafka, "")
			change_kafka(sh, { events = { { at = at, topics = { a = false } } } })
			run_on(sh, 0)
			assert.equal("bc", list_moved(sh))
			assert_configs(sh, kafka)
		end
	end)

	case("is neither moved nor configured once it is created again, so its drain fails", function(sh)
		for _, at in ipairs { "^topics", "verify" } do
			local kafka = throttled_kafka()
			plan_on(sh, kafka, "")
			kafka.topics.a = new_topic("other", { [LEADERS] = "*" })
			change_kafka(sh, { events = { { at = at, topics = { a = kafka.topics.a } } } })
			assert.matches("topic a, which was deleted and created again.*Broker 2 still has 1 of its replicas, " ..
				"such as one of the topic a%..*Skipped topics: a\n.*plan again%.\n$", run_on(sh, 1))
			assert.equal("bc", list_moved(sh))
			assert_configs(sh, kafka)
		end
	end)

	case("is not assumed on another cluster, where a drain would look complete", function(sh)
		plan_on(sh, tidy_kafka(), "")
		change_kafka(sh, { events = { { at = "^topics", topics = { a = new_topic("other"), b = false, c = false } } } })
		assert.matches("^Kafka does not list the topics that this plan has seen", run_on(sh, 1))
	end)

	case("is not assumed by --restore-throttles on another cluster", function(sh)
		plan_on(sh, throttled_kafka())
		change_kafka(sh, { events = { { at = "verify", signal = "TERM" } } })
		run_on(sh, 143)
		change_kafka(sh, { events = { { at = "^topics", topics = { a = false, b = false, c = false } } } })
		sh:exits(1, ENVIRONMENT .. "sh b/run.sh --restore-throttles", "does not list the topics")
		sh:ok("test -s b/saved-throttles.txt")
	end)

	case("is not assumed by a plan without changes, which restores the throttles of an earlier one", function(sh)
		plan_on(sh, throttled_kafka(), "")
		change_kafka(sh, { events = { { at = "verify", signal = "TERM" } } })
		sh.variables = sh.variables .. " VEENA_STATE_DIR=state"
		run_on(sh, 143)
		sh:ok("rm -r b && bin/kafka-topics.sh >topics && " .. SIMULATE ..
			"--drain 2 --set leaders=off && test ! -e b/batch-001.json")
		local planned = read_kafka(sh)
		local other = { topics = {}, brokers = { ["1"] = { [LEADER_RATE] = "6" }, ["2"] = {}, ["3"] = {} } }
		change_kafka(sh, other)
		assert.matches("does not list the topics", run_on(sh, 1))
		assert.same(other.brokers, read_kafka(sh).brokers)
		change_kafka(sh, planned)
		run_on(sh, 0)
		assert_configs(sh, throttled_kafka())
	end)

	case("is skipped during its batch even if it was the last topic", function(sh)
		plan_on(sh, tidy_kafka(), "")
		change_kafka(sh, { events = { { at = "verify", topics = { a = false, b = false, c = false } } } })
		assert.matches("Skipped topics: a b c\n", run_on(sh, 0))
	end)

	case("is skipped on a Kafka that prints no ids", function(sh)
		local kafka = tidy_kafka()
		kafka.topics = { a = new_topic(), b = new_topic() }
		plan_on(sh, kafka, "")
		change_kafka(sh, { events = { { at = "verify", topics = { a = false } } } })
		run_on(sh, 0)
		assert.equal("b", list_moved(sh))
	end)

	case("is not assumed after a failed call, or a description that lags", function(sh)
		local hidden_failure = { at = "^topics", prints = "Error while executing topic command" }
		local lagging = { at = "^topics", prints = "" }
		for _, events in ipairs { { lagging, lagging }, { lagging, hidden_failure, lagging, hidden_failure },
			{ { at = "verify", prints = "Error", status = 1 }, lagging, { at = "^topics", prints = "", status = 1 } } } do
			plan_on(sh, tidy_kafka(), "")
			change_kafka(sh, { events = events })
			assert.not_matches("Skip", run_on(sh, 0))
			assert.equal("abc", list_moved(sh))
		end
		plan_on(sh, tidy_kafka(), "")
		change_kafka(sh, { events = { hidden_failure, hidden_failure, hidden_failure } })
		assert.matches("^[^S]*could not be described", run_on(sh, 1))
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

	case("is refused if it holds another plan, or one that has been started", function(sh)
		prepare(sh)
		local same = SIMULATE .. "--drain 2 --set leaders=off --batch-moves 1 --sizes sizes"
		sh:ok("touch b/notes && cp -r b earlier && cp plan earlier-plan && " .. same)
		for _, options in ipairs { "--drain 3", "--drain 2", "--replicas t=3 --batch-moves 1" } do
			sh:exits(1, SIMULATE .. options .. " --out plan", "b holds another plan")
		end
		sh:ok("diff -r earlier b && cmp earlier-plan plan")
		sh:exits(1, "rm b/run.sh b/batch-* && " .. SIMULATE .. "--drain 2", "in which b/undo/before-00")
		sh:ok(same .. " && diff -r earlier b")
		run_script(sh, 0, shown("1,2", "1,2"))
		sh:exits(1, same, "b holds a plan that has been started, as b/started shows; name a new folder")
	end)

	case("gets no file after a failed write", function(sh)
		prepare(sh)
		-- No file can be created in /proc, so the write fails after the single file and the first batch.
		sh:ok("cp plan earlier-plan && rm -r b && mkdir b && ln -s /proc b/undo")
		sh:exits(1, SIMULATE .. "--drain 2 --out plan", "b/undo/before-001.json: ")
		sh:ok("rm b/undo && rmdir b")
		sh:exits(1, SIMULATE .. "--drain 2 --out missing/plan", "missing/plan: No such file")
		sh:exits(1, SIMULATE .. "--drain 2 --out /dev/full", "/dev/full: No space left")
		sh:ok("cmp earlier-plan plan && test ! -e b && ! ls -A | grep part")
	end)

	case("keeps the earlier plan after Ctrl-C, and after a request that cannot be planned", function(sh)
		prepare(sh)
		sh:ok("cp -r b earlier && mkfifo slow")
		-- Opening the pipe for writing waits until the command reads it.
		sh:exits(130, "set -m; " .. SIMULATE .. "--drain 1 --sizes slow & exec 3>slow; kill -INT $!; wait $!")
		sh:exits(1, SIMULATE .. "--drain 9")
		sh:exits(1, SIMULATE .. "--drain 1 --drain 2", "b still has the script of an earlier plan")
		sh:ok("diff -r earlier b")
	end)

	case("writes through a link, and keeps the permissions of a file", function(sh)
		prepare(sh)
		local same = SIMULATE .. "--drain 2 --set leaders=off --batch-moves 1 --sizes sizes"
		sh:ok("chmod 750 b/run.sh && : >plan && ln -s plan link")
		sh:ok(same .. " --out link && test -L link && test -s plan && stat -c %a b/run.sh", "\n750\n")
		sh:ok(": >plan && ln plan twin && ln b/run.sh old-script")
		sh:ok(same .. " --out plan && test -s twin && test -s b/run.sh")
	end)

	local keeps_group = "keeps the group of a file"
	if os.execute('f=$(mktemp); chgrp 1234 "$f" 2>/dev/null; status=$?; rm "$f"; exit $status') then
		case(keeps_group, function(sh)
			prepare(sh)
			sh:ok(": >plan && chgrp 1234 plan && rm -r b && " .. SIMULATE .. "--drain 2 --out plan")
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
		sh:ok(": >outside && rm -r b && unshare --map-root-user --mount sh -c 'mount --bind outside plan && " .. SIMULATE ..
			"--drain 2 --out plan'")
		sh:ok("test -s outside && ! ls -A | grep part")
	end)
end)
