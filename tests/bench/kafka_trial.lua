-- Try the Kafka planner on a real Kafka: its predictions of failures, the guide under load, and run.sh.
-- PART=guide or PART=script runs only that part, each of which has its own Kafka.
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
local TOPICS = {
	orders = "--partitions 9 --replication-factor 3", payments = "--partitions 6 --replication-factor 3",
	logs = "--partitions 9 --replication-factor 2",
	scratch = "--replica-assignment 1,2,3 --config min.insync.replicas=1",
}
-- Each failure happens on top of the ones before it in its list.
local FAILURES = { { "1" }, { "rack=b" }, { "4", "2", "3" } }

local c, cluster

local function execute(command)
	local out = c.dir .. "/out"
	local ok = os.execute(("sh -c %s >%s 2>&1"):format(terminal.quote(terminal.script(c.dir, command)), out))
	return ok and harness.read(out) or error(("%s\n%s"):format(command, harness.read(out)), 0)
end

local function topics(options) return execute('kafka-topics.sh --bootstrap-server "$BOOTSTRAP" ' .. options) end

local function install_tools()
	local classes = execute(("realpath %s/%s/kafka"):format(os.getenv("PWD"), PEERS)):match("[^\n]+")
	execute(("mkdir bin && ln -s %s/%s bin/"):format(os.getenv("PWD"), VEENA))
	for name, class in pairs(TOOLS) do
		local path = ("%s/bin/kafka-%s.sh"):format(c.dir, name)
		local script = "#!/bin/sh\nunset _JAVA_OPTIONS\nexec java -XX:TieredStopAtLevel=1 " ..
			"-Dlog4j2.level=OFF -cp '%s/*' %s \"$@\"\n"
		assert(io.open(path, "w")):write(script:format(classes, class)):close()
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
		local output = execute(tool .. " --verify")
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
	execute(("(THROTTLE=50000000 sh %s/run.sh; echo status $?) >resumed.txt 2>&1 &"):format(dir))
	local function output() return harness.read(c.dir .. "/resumed.txt") end
	await("the script to wait", function() return output():find("in progress") or output():find("status") end)
	execute(tool .. " --additional --throttle 50000000")
	await("the script to end", function() return output():find("status") end)
	assert(output():find("^in progress") and output():find("status 0"), output())
	check_result(dir)
	local ok, again = run_script(dir)
	assert(ok and again:find("002.json is already complete") and not again:find("reassignment"), again)
	print("ok  a second run continues a batch in progress, and a third starts none")
end

local function start_kafka(brokers)
	terminal.open(c.dir, "LC_ALL=C")
	install_tools()
	cluster = kafka.start_real(c, RACKS, brokers)
	execute("export BOOTSTRAP=" .. table.concat(cluster.addresses, ",", 1, brokers))
	await_brokers(0, brokers)
end

local function produce(topic, records)
	execute(('kafka-producer-perf-test.sh --bootstrap-server "$BOOTSTRAP" --topic %s --num-records %d ' ..
		"--record-size 1000 --throughput -1"):format(topic, records))
end

local function try_script()
	start_kafka(4)
	topics("--create --topic events --replica-assignment 4:2:3,2:3:4,3:4:2")
	produce("events", 20000) -- A throttle holds back only a partition that needs several fetches.
	follow_guide("Save the cluster's state")
	local before = read_replicas()
	execute("plan --drain 4 --minimal --strict --batches drain --batch-moves 2")
	try_second_run("drain")
	for file in execute("ls -r drain/undo/*.json"):gmatch("%S+") do reassign(file) end
	assert(read_replicas() == before, "the files in undo have not restored the replicas")
	print("ok  the files in undo restore the former replicas")
	try_stale_plan("drain")
end

local function try_guide()
	start_kafka(6)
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
local PARTS, PART = { script = try_script, guide = try_guide }, os.getenv("PART") or ""
for name in (PART ~= "" and PART or "script guide"):gmatch("%S+") do
	local part = assert(PARTS[name], "no such part: " .. name)
	c = harness.new { dir = PEERS, nodes = 1 }
	local ok, problem = pcall(tasks.run, part)
	c:close()
	assert(ok, problem)
end
