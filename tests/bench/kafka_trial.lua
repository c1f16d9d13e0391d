-- Try the Kafka planner on a real Kafka: its predictions of failures, the guide under load, and run.sh.
-- PART=guide, script, zookeeper, untidy, untidy-zookeeper or leaders runs only that part, each of which has its own
-- Kafka. The part zookeeper is the script's part on Kafka 3 with ZooKeeper.
-- With CAPTURE=DIR, Kafka's outputs are kept as the fixtures of tests/cluster/specs/simulate/kafka_plans_spec.lua.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka = require "bench.controllers.kafka"
local kafka_files = require "cluster.kafka_files"
local page = require "docs.page"
local tasks = require "bench.tasks"
local terminal = require "docs.terminal"

local PEERS, VEENA, CAPTURE = assert(os.getenv("PEERS")), assert(os.getenv("VEENA")), os.getenv("CAPTURE")
local RACKS = { "a", "b", "c", "a", "b", "c", "a", "b", "c" } -- by broker
local TOOLS = { topics = "org.apache.kafka.tools.TopicCommand", cluster = "org.apache.kafka.tools.ClusterTool",
	["log-dirs"] = "org.apache.kafka.tools.LogDirsCommand", configs = "org.apache.kafka.tools.ConfigCommand",
	["reassign-partitions"] = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
	["leader-election"] = "org.apache.kafka.tools.LeaderElectionCommand",
	["producer-perf-test"] = "org.apache.kafka.tools.ProducerPerformance" }
local OLD_TOOLS = { configs = "kafka.admin.ConfigCommand",
	["broker-api-versions"] = "kafka.admin.BrokerApiVersionsCommand" }
local TOPICS = {
	orders = "--partitions 9 --replication-factor 3", payments = "--partitions 6 --replication-factor 3",
	logs = "--partitions 9 --replication-factor 2",
	scratch = "--replica-assignment 1,2,3 --config min.insync.replicas=1",
}
-- Each failure happens on top of the ones before it in its list.
local FAILURES = { { "1" }, { "rack=b" }, { "4", "2", "3" } }

local c, cluster
local peer -- the folder with Kafka's libraries: "kafka", or "kafka3"

local function execute(command)
	local out = c.dir .. "/out"
	local ok = os.execute(("sh -c %s >%s 2>&1"):format(terminal.quote(terminal.script(c.dir, command)), out))
	return ok and harness.read(out) or error(("%s\n%s"):format(command, harness.read(out)), 0)
end

local function topics(options) return execute('kafka-topics.sh --bootstrap-server "$BOOTSTRAP" ' .. options) end

local function install_tools()
	local classes = execute(("realpath %s/%s/%s"):format(os.getenv("PWD"), PEERS, peer)):match("[^\n]+")
	execute(("mkdir bin && ln -s %s/%s bin/"):format(os.getenv("PWD"), VEENA))
	local quiet = "-Dlog4j2.level=OFF"
	if peer == "kafka3" then
		local home = execute("echo log4j.rootLogger=OFF >log4j.properties && pwd"):match("[^\n]+")
		quiet = ("-Dlog4j.configuration=file:%s/log4j.properties"):format(home)
	end
	local tools = {}
	for _, list in ipairs { TOOLS, peer == "kafka3" and OLD_TOOLS or nil } do
		for name, class in pairs(list) do tools[name] = class end
	end
	for name, class in pairs(tools) do
		local path = ("%s/bin/kafka-%s.sh"):format(c.dir, name)
		local script = "#!/bin/sh\nunset _JAVA_OPTIONS\nexec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx256M " ..
			"%s -cp '%s/*' %s \"$@\"\n"
		assert(io.open(path, "w")):write(script:format(quiet, classes, class)):close()
	end
	execute('chmod +x bin/*.sh && export PATH="$PWD/bin:$PATH"')
end

local function await(what, is_done)
	for _ = 1, 600 do
		if is_done() then return end
		tasks.sleep(1)
	end
	error("timed out waiting for " .. what)
end

local function await_brokers(fenced, unfenced)
	await("the brokers", function()
		if peer == "kafka3" then
			local ok, list = pcall(execute, 'kafka-broker-api-versions.sh --bootstrap-server "$BOOTSTRAP"')
			return ok and select(2, list:gsub("%(id: ", "")) == unfenced
		end
		local ok, list = pcall(execute,
			'kafka-cluster.sh list-endpoints --bootstrap-server "$BOOTSTRAP" --include-fenced-brokers')
		return ok and select(2, list:gsub(" fenced", "")) == fenced and select(2, list:gsub("unfenced", "")) == unfenced
	end)
end

local function await_in_sync()
	await("all replicas", function() return not topics("--describe --under-replicated-partitions"):find("Topic") end)
end

local function capture(stage, ...)
	for _, name in ipairs(CAPTURE and { ... } or {}) do
		assert(os.execute(("mkdir -p %s/%s"):format(CAPTURE, stage)))
		local text = harness.read(c.dir .. "/" .. name):gsub('"logDir":"[^"]*"', '"logDir":"/var/lib/kafka"')
		assert(io.open(("%s/%s/%s"):format(CAPTURE, stage, name), "w")):write(text):close()
	end
end

local function capture_state(stage) capture(stage, "topics.txt", "brokers.txt", "sizes.txt") end

local function list_partitions(option, file)
	local names, described = {}, topics(("--describe %s | tee %s"):format(option, file))
	for topic, number in described:gmatch("Topic: (%S+)%s+Partition: (%d+)") do
		table.insert(names, topic .. "/" .. number)
	end
	table.sort(names)
	return table.concat(names, " "), #names
end

local function compare(what, predicted, reported, count)
	table.sort(predicted)
	assert(table.concat(predicted, " ") == reported,
		("%s: veena predicted [%s], and Kafka reports [%s]"):format(what, table.concat(predicted, " "), reported))
	print(("ok  %s: the same %d partitions"):format(what, count))
end

local function try_failures(number, selectors)
	local down = {}
	for i, selector in ipairs(selectors) do
		local stage = ("failure-%d-%d"):format(number, i)
		local report = json.decode(execute(("plan --json --minimal --fail %s 2>/dev/null"):format(selector)))
		execute(("echo %s >fail.txt"):format(selector))
		for _, id in ipairs(report.failed) do
			cluster.brokers[tonumber(id)]:kill()
			table.insert(down, tonumber(id))
		end
		await_brokers(#down, 6 - #down)
		local what = "the failure of " .. table.concat(selectors, ", then ", 1, i)
		compare(what .. ", offline", report.after.offline_partitions,
			list_partitions("--unavailable-partitions", "offline.txt"))
		compare(what .. ", below the minimum", report.after.below_min_in_sync_partitions,
			list_partitions("--under-min-isr-partitions", "below.txt"))
		capture(stage, "topics.txt", "brokers.txt", "fail.txt", "offline.txt", "below.txt")
	end
	for _, id in ipairs(down) do cluster.brokers[id]:start() end
	await_brokers(0, 6)
	await_in_sync()
	execute('kafka-leader-election.sh --bootstrap-server "$BOOTSTRAP" --election-type preferred --all-topic-partitions')
end

local function follow_guide(section)
	local count = 0
	for _, step in ipairs(page.steps("docs/kafka.md")) do
		if step.section == section then
			local command = step.command
			if peer == "kafka3" then
				command = command:gsub("kafka%-cluster.sh list%-endpoints(.-) %-%-include%-fenced%-brokers",
					"kafka-broker-api-versions.sh%1")
			end
			if command:find("^%w+%(%)") then assert(io.open(c.dir .. "/functions", "w")):write(command):close() end
			local output = execute(command)
			if command:find("^plan ") then print(("$ %s\n%s"):format(command, output)) end
			count = count + 1
		end
	end
	assert(count > 0, "the guide has no commands under " .. section)
end

-- Kafka must have the planned replicas, led by the first, and no throttle may be left.
local function check_result(dir, load)
	local described, count = topics("--describe"), 0
	for file in execute(("ls %s/batch-*.json"):format(dir)):gmatch("%S+") do
		for name, ids in pairs(kafka_files.read_plan(harness.read(c.dir .. "/" .. file))) do
			local topic, number = name:match("(.*)/(.*)")
			local line = ("Topic: %s\tPartition: %s\tLeader: %d\tReplicas: %s\t"):format(topic, number, ids[1],
				table.concat(ids, ","))
			assert(described:find(line, 1, true), ("Kafka does not have %s:\n%s"):format(line, described))
			count = count + 1
		end
	end
	local configs = execute('kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --describe --entity-type brokers')
	assert(count > 0 and not (described .. configs):find("throttled"), described .. configs)
	await_in_sync()
	print(("ok  %s: Kafka has the %d planned partitions"):format(dir, count))
	if load then print(("    the longest pause in writes was %.1f s"):format(tonumber(load:call("longest-pause", 3)))) end
end

local function reassign(file)
	local tool = 'kafka-reassign-partitions.sh --bootstrap-server "$BOOTSTRAP" --reassignment-json-file ' .. file
	execute(tool .. " --execute")
	await(file, function()
		local output = execute(tool .. " --verify --preserve-throttles")
		return not output:find("in progress") and not output:find("rather than")
	end)
end

local function read_replicas()
	local lines = {}
	for name, ids in topics("--describe"):gmatch("Topic: (%S+%s+Partition: %d+)[^\n]-\tReplicas: (%S+)") do
		table.insert(lines, name .. " " .. ids)
	end
	table.sort(lines)
	return table.concat(lines, "\n")
end

local function run_script(dir) return pcall(execute, ("THROTTLE=50000000 sh %s/run.sh"):format(dir)) end

-- Someone raises the replicas of a partition of the first batch while the plan waits for its review.
local function try_stale_plan(dir)
	local undo = dir .. "/undo/before-001.json"
	local row = json.decode(harness.read(c.dir .. "/" .. undo)).partitions[1]
	table.insert(row.replicas, kafka_files.subtract({ 1, 2, 3 }, row.replicas)[1])
	assert(io.open(c.dir .. "/raised.json", "w")):write(json.encode { version = 1, partitions = { row } }):close()
	reassign("raised.json")
	local raised = read_replicas()
	local ok, output = run_script(dir)
	assert(not ok and output:find("Kafka has changed since this plan was made"), output)
	assert(read_replicas() == raised, "the stale plan has changed replicas")
	print("ok  a stale plan changes nothing: " .. output:match("[^\n]* has the replicas [^\n]*"))
end

-- The first batch is left in progress, as by Ctrl-C. A low throttle keeps it there until the script has looked.
local function try_second_run(dir)
	local tool = ('kafka-reassign-partitions.sh --bootstrap-server "$BOOTSTRAP" --reassignment-json-file ' ..
		"%s/batch-001.json --execute"):format(dir)
	execute(tool .. " --throttle 1000")
	execute(": >resumed.txt")
	execute(("(THROTTLE=50000000 sh %s/run.sh; echo status $?) >resumed.txt 2>&1 &"):format(dir))
	local function output() return harness.read(c.dir .. "/resumed.txt") end
	await("the script to wait", function() return output():find("in progress") or output():find("status") end)
	execute(tool .. " --additional --throttle 50000000")
	await("the script to end", function() return output():find("status") end)
	assert(output():find("^warning: batch%-001.json was throttled by hand[^\n]*\n[^\n]*\nin progress"), output())
	assert(output():find("status 0"), output())
	check_result(dir)
	local ok, again = run_script(dir)
	assert(ok and again:find("002.json is already complete") and not again:find("reassignment"), again)
	print("ok  a second run continues a batch in progress, and a third starts none")
end

local function start_kafka(brokers, start)
	terminal.open(c.dir, "LC_ALL=C")
	install_tools()
	cluster = start()
	execute("export BOOTSTRAP=" .. table.concat(cluster.addresses, ",", 1, brokers))
	await_brokers(0, brokers)
end

local function produce(topic, records)
	local server = peer == "kafka3" and "--producer-props bootstrap.servers=" or "--bootstrap-server "
	execute(('kafka-producer-perf-test.sh %s"$BOOTSTRAP" --topic %s --num-records %d --record-size 1000 ' ..
		"--throughput -1"):format(server, topic, records))
end

local function configure(entity_type, name, options)
	execute(('kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --alter --entity-type %s --entity-name %s %s')
		:format(entity_type, name, options))
end

-- Returns the settings of the brokers and of the topic `kept`, in a fixed order.
local function read_settings()
	local describe = 'kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --describe --entity-type '
	return execute(("{ %s brokers; %s topics --entity-name kept; } | awk '/configs for/ { name = $5 } " ..
		"/sensitive=/ { print name, $1 }' | sort"):format(describe, describe))
end

local function check_settings(standing, what)
	local found = read_settings()
	assert(found == standing, ("%s: the settings were\n%s\nand are\n%s"):format(what, standing, found))
	print("ok  the standing throttles survive " .. what)
end

-- Starts the script with a throttle that holds its batch back. Returns a function that awaits a text in its output.
local function start_slow_script(dir)
	execute(": >slow.txt")
	execute(("(THROTTLE=1000 sh %s/run.sh & echo $! >pid; wait $! && echo status 0 || echo status $?) >slow.txt 2>&1 &")
		:format(dir))
	return function(text)
		local output
		await(text, function()
			output = harness.read(c.dir .. "/slow.txt")
			return output:find(text, 1, true) or output:find("status %d")
		end)
		return assert(output:find(text, 1, true) and output, output)
	end
end

-- Topics are deleted before and during the batch, and one is created again. The script is stopped once on the way.
local function try_deleted_topics(standing)
	for _, name in ipairs { "early", "late", "reborn" } do topics("--create --replica-assignment 3:1 --topic " .. name) end
	produce("late", 40000)
	execute("plan --drain 3 --minimal --strict --batches untidy")
	topics("--delete --topic 'early|reborn'")
	await("the topic's name", function() return pcall(topics, "--create --replica-assignment 3:1 --topic reborn") end)
	local await_output = start_slow_script("untidy")
	await_output("in progress")
	execute('kill "$(cat pid)"')
	local output = await_output("status 143")
	assert(output:find("In flight: batch%-001.json.*Throttle still set on: topic"), output)
	assert(read_settings():find("rate=1000\n"), "the running batch has lost its throttle")
	print("ok  an interrupted batch keeps its throttle")

	await_output = start_slow_script("untidy")
	await_output("in progress")
	topics("--delete --topic late")
	for id = 1, 3 do
		configure("brokers", id, "--add-config leader.replication.throttled.rate=50000000," ..
			"follower.replication.throttled.rate=50000000")
	end
	output = await_output("status 1")
	print((output:gsub("in progress: %d+\n", ""):gsub("[^\n]+", "    %0")))
	assert(output:find("Broker 3 still has 1 of its replicas, such as one of the topic reborn"), output)
	assert(output:find("Skipped topics:[^\n]* early") and output:find("No throttle of this script is set"), output)
	-- With ZooKeeper, Kafka may complete the reassignment before it deletes the topic.
	assert(peer == "kafka3" or output:find("Skipped topics:[^\n]* late"), output)
	print("ok  deleted topics are skipped, and the one that was created again is not moved")
	check_settings(standing, "an interruption and a second run")
	topics("--delete --topic reborn")
end

-- Kafka refuses a replica for a cordoned broker only after its tool has set the throttle.
local function try_refused_batch(standing)
	execute("plan --drain 2 --minimal --strict --batches refused")
	configure("brokers", 3, "--add-config 'cordoned.log.dirs=*'")
	tasks.sleep(10) -- The controller learns of it from a heartbeat.
	local ok, output = run_script("refused")
	assert(not ok and output:find("could not be started.*No throttle of this script is set"), output)
	configure("brokers", 3, "--delete-config cordoned.log.dirs")
	check_settings(standing, "a refused batch")
end

local function type_commands(batch)
	execute(batch.save_command)
	for _, command in ipairs(batch.commands) do
		await(command, function() return not execute("THROTTLE=50000000; " .. command):find("in progress") end)
	end
	execute(batch.restore_command)
end

local function try_printed_commands(standing)
	local report = json.decode(execute("plan --drain 2 --minimal --strict --json --batches typed 2>/dev/null"))
	type_commands(report.batches[1])
	assert(not topics("--describe"):find("Replicas: [%d,]*2"), "broker 2 is not drained")
	check_settings(standing, "the printed commands")
	reassign("typed/undo/before-001.json")
	check_settings(standing, "a rollback")
end

-- The script sets the throttle by hand if a broker of the batch is down.
local function try_dead_broker(standing)
	cluster.brokers[2]:kill()
	await_brokers(1, 2)
	execute("plan --drain 2 --minimal --strict --batches dead")
	assert(run_script("dead"))
	check_settings(standing, "the drain of a dead broker")
end

local function try_untidy_cluster()
	topics("--create --topic kept --replica-assignment 3:1,1:3 --config 'follower.replication.throttled.replicas=*' " ..
		"--config leader.replication.throttled.replicas=0:1,1:1")
	configure("brokers", 1, "--add-config leader.replication.throttled.rate=90000000," ..
		"replica.alter.log.dirs.io.max.bytes.per.second=80000000")
	configure("brokers", 3, "--add-config follower.replication.throttled.rate=70000000")
	local standing = read_settings()
	assert(select(2, standing:gsub("throttled", "")) == 4, standing)
	try_deleted_topics(standing)
	if peer == "kafka" then try_refused_batch(standing) end
	try_printed_commands(standing)
	try_dead_broker(standing)
end

local function try_script()
	start_kafka(3, function() return kafka.start_small(c, { "a", "b", "c" }, peer) end)
	topics("--create --topic events --replica-assignment 3:1,1:3,3:1")
	produce("events", 60000) -- A throttle holds back only a partition that needs several fetches.
	follow_guide("Save the cluster's state")
	local before = read_replicas()
	execute("plan --drain 3 --minimal --strict --batches drain --batch-moves 2")
	try_second_run("drain")
	for file in execute("ls -r drain/undo/*.json"):gmatch("%S+") do reassign(file) end
	assert(read_replicas() == before, "the files in undo have not restored the replicas")
	print("ok  the files in undo restore the former replicas")
	try_stale_plan("drain")
	topics("--delete --topic events")
	try_untidy_cluster()
end

local SMALL_DISK, MAX_DISK = 4e6, 0.85
local DISKS = "id,rack,capacity\n1,a,1GB\n2,b,1GB\n3,c,%s\n4,a,%dB\n5,a,1GB\n"
local PLAN_WITH_DISKS = "veena simulate --from topics.txt --members disks.csv --sizes sizes.txt --minimal --strict " ..
	"--exclude 5 "

local function write_disks(third_capacity)
	assert(io.open(c.dir .. "/disks.csv", "w")):write(DISKS:format(third_capacity, SMALL_DISK)):close()
end

-- Saves Kafka's state, and checks it. `counts` has a digit for each partition: its number of replicas.
local function check_untidy_layout(counts)
	execute("plan --minimal")
	local found = ""
	for ids in harness.read(c.dir .. "/topics.txt"):gmatch("\tReplicas: (%S+)") do
		assert(not ids:find("[15]"), "the drained or the excluded broker has a replica: " .. ids)
		found = found .. select(2, ids:gsub("%d+", ""))
	end
	assert(found == counts, ("the partitions have %s replicas instead of %s"):format(found, counts))
	local used = 0
	for _, broker in ipairs(json.decode(harness.read(c.dir .. "/sizes.txt"):match("{.*")).brokers) do
		for _, replica in ipairs(broker.broker == 4 and broker.logDirs[1].partitions or {}) do used = used + replica.size end
	end
	assert(used <= MAX_DISK * SMALL_DISK, ("broker 4 has %d bytes"):format(used))
	print(("ok  the partitions have %s replicas, none on broker 1 or 5, and the small disk is %.0f%% full")
		:format(counts, 100 * used / SMALL_DISK))
end

-- Broker 1 is drained. Of the others in its rack, broker 4 has space for only a few replicas, and broker 5 is excluded.
local function try_untidy_plans()
	start_kafka(5, function() return kafka.start_small(c, { "a", "b", "c", "a", "a" }, peer) end)
	topics("--create --topic mixed --config min.insync.replicas=1 --replica-assignment " .. ("1:2"):rep(8, ","))
	produce("mixed", 12000)
	local rows = { { topic = "mixed", partition = 0, replicas = { 1, 2, 3 } },
		{ topic = "mixed", partition = 1, replicas = { 1 } } }
	assert(io.open(c.dir .. "/mixed.json", "w")):write(json.encode { version = 1, partitions = rows }):close()
	reassign("mixed.json")
	follow_guide("Save the cluster's state")
	local unlimited = json.decode(execute("plan --minimal --exclude 5 --drain 1 --json 2>/dev/null")).after.members[4]
	assert(unlimited.id == "4" and unlimited.bytes > SMALL_DISK, "broker 4 would have enough space without a capacity")

	write_disks("3MB")
	local ok, output = pcall(execute, PLAN_WITH_DISKS .. "--drain 1")
	assert(not ok and output:find("of replicas do not fit"), output)
	print("ok  a drain onto small disks is refused: " .. output:match("incomplete: ([^\n]*do not fit[^\n]*)"))

	write_disks("1GB")
	output = execute(PLAN_WITH_DISKS .. "--drain 1 --batches drain --batch-moves 4")
	assert(output:find("the replica counts differ[^\n]*%-%-replicas mixed=2"), output)
	assert(run_script("drain"))
	check_result("drain")
	check_untidy_layout("31222222")

	local report = json.decode(execute(PLAN_WITH_DISKS ..
		"--exclude 1 --replicas mixed=2 --json --batches even 2>/dev/null"))
	for _, batch in ipairs(report.batches) do type_commands(batch) end
	check_result("even")
	check_untidy_layout("22222222")
end

-- KRaft refuses a request with over 10,000 changes. Only broker 1 is real, and it holds no replica.
local function try_many_leaders()
	start_kafka(1, function() return kafka.start_small(c, { "a" }, peer) end)
	cluster.simulate(2, 3, 4)
	-- A client would otherwise notice that broker 1 responds in place of the others.
	execute("echo metadata.cluster.check.enable=false >client && export COMMAND_CONFIG=client")
	local assignment = ("2:3:4"):rep(2600, ",")
	for number = 1, 7 do
		topics(("--command-config client --create --topic t%d --replica-assignment %s"):format(number, assignment))
	end
	topics("--command-config client --describe >topics.txt")
	execute("printf '2 a\\n3 b\\n4 c' >brokers.txt")
	local report = json.decode(execute("veena simulate --from topics.txt --members brokers.txt --goal leaders " ..
		"--batches leaders --json 2>/dev/null"))
	assert(report.leader_changes >= 12000, report.leader_changes .. " leader changes")
	assert(run_script("leaders"))
	local led = 0
	for leader, first in topics("--command-config client --describe"):gmatch("Leader: (%d+)\tReplicas: (%d+)") do
		assert(leader == first, "a preferred leader was not elected")
		led = led + (leader ~= "2" and 1 or 0)
	end
	assert(led == report.leader_changes, ("%d leaders have changed instead of %d"):format(led, report.leader_changes))
	print(("ok  %d leaders have changed, in %d batches"):format(led, #report.batches))
end

local function try_guide()
	start_kafka(6, function() return kafka.start_real(c, RACKS, 6) end)
	local records = 1000
	for name, options in pairs(TOPICS) do
		topics(("--create --topic %s %s"):format(name, options))
		produce(name, records)
		records = 2 * records
	end
	follow_guide("Save the cluster's state")
	for number, selectors in ipairs(FAILURES) do try_failures(number, selectors) end

	local load = cluster.produce(6, 3)
	follow_guide("See what a failure would do")
	capture_state("healthy")
	cluster.brokers[4]:kill()
	cluster.add(7)
	await_brokers(1, 6)
	load:call("longest-pause", 3) -- The pause after the crash is not the plan's.
	follow_guide("Replace a dead broker")
	capture_state("replace")
	check_result("replace", load)
	cluster.add(8, 9)
	await_brokers(1, 8)
	follow_guide("Add brokers")
	capture_state("grow")
	check_result("grow", load)
	follow_guide("Change a topic's replicas")
	capture_state("raise")
	check_result("raise", load)
	follow_guide("Add a rule")
	capture_state("encrypt")
	execute("THROTTLE=50000000 sh encrypt/run.sh")
	check_result("encrypt", load)
end

io.stdout:setvbuf("line")
local PARTS = { script = try_script, zookeeper = try_script, guide = try_guide, untidy = try_untidy_plans,
	["untidy-zookeeper"] = try_untidy_plans, leaders = try_many_leaders }
local PART = os.getenv("PART") or ""
for name in (PART ~= "" and PART or "script zookeeper untidy untidy-zookeeper leaders guide"):gmatch("%S+") do
	local part = assert(PARTS[name], "no such part: " .. name)
	peer = name:find("zookeeper") and "kafka3" or "kafka"
	c = harness.new { dir = PEERS, nodes = 1 }
	local ok, problem = pcall(tasks.run, part)
	c:close()
	assert(ok, problem)
end
