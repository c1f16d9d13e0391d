-- The Kafka planner: its predictions, its plans and their batches. `make kafka-trial` captured the fixtures.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"
local page = require "docs.page"
local planner = require "cluster.kafka_planner"

local FIXTURES = os.getenv("PWD") .. "/tests/fixtures/kafka"
local name_of, subtract = kafka_files.name, kafka_files.subtract
local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local function read_batches(sh, report)
	local batches = {}
	for i, batch in ipairs(report.batches) do
		batches[i] = kafka_files.read_plan(harness.read(sh.c.dir .. "/" .. batch.file))
	end
	return batches
end

local function sorted(list)
	local copy = table.move(list, 1, #list, 1, {})
	table.sort(copy)
	return copy
end

describe("a failure in Kafka", function()
	case("is predicted as Kafka then reported it", function(sh)
		local function reported(path)
			local names = {}
			for topic, number in harness.read(path):gmatch("Topic: (%S+)%s+Partition: (%d+)") do
				table.insert(names, topic .. "/" .. number)
			end
			return sorted(names)
		end
		local offline = 0
		for dir in sh:ok(("ls -d '%s'/failure-*"):format(FIXTURES)):gmatch("[^\n]+") do
			local report = json.decode(sh:ok(("cd '%s' && veena simulate --from topics.txt --members brokers.txt --json " ..
				"--fail $(cat fail.txt) 2>/dev/null"):format(dir)))
			assert.same(reported(dir .. "/offline.txt"), sorted(report.after.offline_partitions), dir)
			assert.same(reported(dir .. "/below.txt"), sorted(report.after.below_min_in_sync_partitions), dir)
			offline = offline + report.after.offline
		end
		assert(offline > 0)
	end)

	case("elects a replica that is in sync, then an eligible one, and another only if that is allowed", function(sh)
		local rows = rows_of("1,2/1,2", "1,2/1/Elr: 2", "1,2/1", "2,1/1", "1,2,3/1/Observers: 3", "2,3//Elr: 2")
		save(sh, rows, "1 a\n2 b\n3 c")
		local report, warnings = plan(sh, "--fail 1")
		assert.same({ 1, 5 }, { report.before.offline, report.before.below_min_in_sync })
		assert.same({ "t/2", "t/3", "t/4", "t/5" }, report.after.offline_partitions)
		assert.not_matches("unclean", warnings)
		save(sh, rows, "1 a\n2 b\n3 c", "unclean.leader.election.enable=true,min.insync.replicas=1")
		report, warnings = plan(sh, "--restart 1")
		assert.same({ 1, 1 }, { report.during.offline, report.after.offline })
		assert.matches("only an unclean election keeps 3 partitions online", warnings)
	end)

	case("uses the cluster's default minimum only for topics without one", function(sh)
		save(sh, rows_of("1,2", "2,3"), "1 a\n2 b\n3 c", "cleanup.policy=compact,delete")
		local report, warnings = plan(sh, "--fail 1")
		assert.equal(0, report.after.below_min_in_sync)
		assert.matches("state no min.insync.replicas, such as t.*%-%-min%-in%-sync", warnings)
		report, warnings = plan(sh, "--fail 1 --min-in-sync 2")
		assert.same({ 1, "" }, { report.after.below_min_in_sync, warnings })
		save(sh, rows_of("1,2", "2,3"), "1 a\n2 b\n3 c", "min.insync.replicas=1")
		assert.equal(0, plan(sh, "--fail 1 --min-in-sync 2").after.below_min_in_sync)
	end)

	case("gets a warning for whatever the file does not tell, or veena does not understand", function(sh)
		save(sh, rows_of("1,2/1,2/Witness: 3"), "1 a\n2 b", 'segment.ms=1,confluent.placement.constraints={"version":1}')
		local _, warnings = plan(sh)
		assert.matches("column `Witness` of t is not understood.*setting `confluent.placement.constraints` of t", warnings)
		assert.not_matches("segment", warnings)
		sh:ok("cp plan topics")
		assert.matches("does not tell which replicas are in sync", select(2, plan(sh, "--fail 1")))
		save(sh, rows_of("1,2", "2,1"), "1 a")
		assert.matches("broker 2 has a replica of t/0 but is not in the list.*broker 2 leads t/1 although",
			select(2, plan(sh)))
	end)
end)

describe("a plan for Kafka", function()
	case("balances the preferred leaders, whoever leads now", function(sh)
		save(sh, rows_of("1,2/1,2", "2,1/1,2", "1,2/1,2", "2,1/1,2"), "1 a\n2 b")
		assert.same({}, plan(sh).batches)
		save(sh, rows_of("1,2/2,1", "1,2/2,1", "1,2/1,2", "1,2/1,2"), "1 a\n2 b\n3 a")
		local report = plan(sh, "--goal leaders")
		assert.same({ 0, 2, 2 }, { #report.moves, report.after.members[1].leaders, report.after.members[2].leaders })
	end)

	case("leaves the partitions of a broker that is down alone, and out of the file", function(sh)
		save(sh, rows_of("4,1/1", "4,2/2", "1,2", "2,3", "3,1"), "1 a\n2 b\n3 c")
		local report, _, file = plan(sh)
		assert.equal("down", report.before.members[4].state)
		assert.same({ ["t/2"] = { 1, 2 }, ["t/3"] = { 2, 3 }, ["t/4"] = { 3, 1 } }, file)
	end)

	case("is incomplete while a partition keeps a broker that is down, which never comes to lead it", function(sh)
		save(sh, rows_of("3,4,1/3,1", "3,1,2"), "1 a\n2 b\n3 c\n5 c")
		local report, warnings, file = plan(sh, "--drain 3 --minimal --batches b --accept down-broker")
		assert.same({ 1, 4, 5 }, sorted(file["t/0"]))
		assert.not_equal(4, file["t/0"][1])
		assert.matches("incomplete: 1 partition would keep a replica on a broker that is down, such as t/0", warnings)
		assert.same({ nil, "4" }, { report.batches[1].awaits, report.batches[2].awaits })
	end)

	case("says that a drain is incomplete, and fails unless that is accepted", function(sh)
		local rows = rows_of("1,2,3", "4/")
		rows[2].topic = "u"
		save(sh, rows, "1 a\n2 b\n3 c")
		local _, warnings, file = plan(sh, "--drain 3 --drain 4 --accept drain")
		assert.matches("incomplete: broker 3 keeps 1 replica\n.*incomplete: broker 4 keeps 1 replica\n", warnings)
		assert.is_table(file)
		_, warnings, file = plan(sh, "--drain 3 --batches b", 1)
		assert.matches("was not written, because the plan is incomplete", warnings)
		assert.is_nil(file)
		sh:ok("test ! -e b")
	end)

	case("repairs the spread over racks only when that is the request", function(sh)
		save(sh, rows_of("1,2", "1,3", "1,3", "1,3", "5,3"), "1 a\n2 a\n3 b\n4 b\n5 a")
		for _, options in ipairs { "--minimal", "--goal sites" } do
			local report = plan(sh, options .. " --strict")
			assert.same({ 1, 0, 0 }, { #report.moves, report.moves[1].partition, report.after.site_violations })
		end
		local report = plan(sh, "--drain 5 --minimal --strict")
		assert.same({ 1, 4, 1 }, { #report.moves, report.moves[1].partition, report.after.site_violations })
	end)

	case("drops the replicas that are out of sync first, and none below the minimum", function(sh)
		save(sh, rows_of("1,2,3/2,3", "1,2,4/1,2", "3,2,1"), "1 a\n2 b\n3 c")
		local report, _, file = plan(sh, "--replicas t=2 --minimal --strict")
		assert.same({ { 2, 3 }, { 1, 2 }, 2 }, { sorted(file["t/0"]), sorted(file["t/1"]), #file["t/2"] })
		assert.same({ 0, 3, 0 }, { #report.moves, report.removed_replicas, report.after.under_replicated })
		assert.matches("with 1 replica, t would be below its min.insync.replicas of 2",
			select(2, plan(sh, "--replicas t=1", 1)))
		assert.matches("incomplete: 3 partitions of t would not have 5", select(2, plan(sh, "--replicas 't*=5'", 1)))
	end)

	case("keeps the racks of a partition that loses a replica, or says that it cannot", function(sh)
		save(sh, rows_of("6,2,5", "2,5,6", "1,2,6"), "1 a\n2 b\n3 c\n4 a\n5 b\n6 c")
		local report = plan(sh, "--replicas t=2 --drain 6 --minimal --strict")
		assert.same({ 2, 0 }, { #report.moves, report.after.site_violations })
		save(sh, rows_of("1,2,4/1,4", "1,4,7"), "1 a\n5 b\n4 a\n7 a")
		assert.matches("1 partition would lose a rack, such as t/0", select(2, plan(sh, "--replicas t=2 --minimal", 1)))
		assert.equal(0, plan(sh, "--replicas t=2 --goal sites --strict").after.site_violations)
	end)

	case("is incomplete if the drain of a rack makes replicas share one", function(sh)
		local brokers = "1 a\n2 b\n3 c\n4 a\n5 b\n6 c"
		save(sh, rows_of("1,2,3", "4,5,6"), brokers)
		for _, options in ipairs { "--minimal", "--goal sites", "" } do
			local _, warnings = plan(sh, "--drain rack=c --batches b " .. options, 1)
			assert.matches("2 partitions would lose a rack, such as t/%d; the remaining brokers are in only 2 racks", warnings)
			sh:ok("test ! -e b")
		end
		assert.equal(2, #plan(sh, "--drain rack=c --minimal --accept lost-rack").moves)
		plan(sh, "--drain rack=c --replicas t=2 --minimal --strict")
		save(sh, rows_of("1,3", "5,6"), brokers)
		plan(sh, "--drain rack=c --minimal --strict")
	end)

	case("loses no rack by replacing an unlisted dead broker in a cluster with few racks", function(sh)
		for _, brokers in ipairs { "1 a\n2 b\n3 a\n5 b", "1 a\n2 a\n3 a\n5 a", "1\n2\n3\n5" } do
			save(sh, rows_of("1,2,4/1,2", "3,2,4/3,2", "1,2,3"), brokers)
			assert.equal(2, #plan(sh, "--drain 4 --minimal --strict").moves)
		end
	end)

	case("is incomplete if a broker that is down prevents a fill or a goal", function(sh)
		save(sh, rows_of("2,1,3/2,3", "2,3,1/2,3", "2,1,3/2,3"), "2 a\n3 b\n4 a")
		assert.matches("incomplete: broker 4 stays empty", select(2, plan(sh, "--fill 4 --strict", 1)))
		assert.matches("incomplete: .*blocked by partitions out of sync", select(2, plan(sh, "--goal leaders --strict", 1)))
		assert.matches("broker 1 is down, so it can take no replicas", select(2, plan(sh, "--fill 1", 1)))
		assert.matches("unknown goal 'racks'; expected one of [^\n]*sites[^\n]*\n$", select(2, plan(sh, "--goal racks", 2)))
	end)

	-- The goal `load` stops at a gap of 5%, when the new brokers still lack replicas. Those moves must narrow it.
	case("fills the new brokers of a large cluster with their share of the bytes #extended", function(sh)
		local rows = kafka_files.partitions(kafka_files.brokers(30, 3), 3, 400, 50, 3, 1)
		sh:write("topics", kafka_files.describe(rows))
		sh:write("sizes", kafka_files.log_dirs(rows))
		sh:write("brokers", kafka_files.list_brokers(kafka_files.brokers(33, 3)))
		for _, request in ipairs { "--fill 31 --fill 32 --fill 33", "" } do
			local output = sh:ok("veena simulate --json --from topics --members brokers --sizes sizes " .. request)
			local bytes = json.decode(output).after.bytes
			assert(bytes.spread <= 0.03 * bytes.mean, ("%f with '%s'"):format(bytes.spread / bytes.mean, request))
		end
	end)

	case("is incomplete while Kafka is reassigning", function(sh)
		save(sh, rows_of("3,2,1/1,2/Adding Replicas: 3\tRemoving Replicas: 1"), "1 a\n2 b\n3 a")
		assert.matches("incomplete: Kafka is still reassigning t/0", select(2, plan(sh, "--drain 1 --strict", 1)))
	end)

	case("empties a dead broker if the rebalance policy replaces dead ones", function(sh)
		save(sh, rows_of("1,2", "2,1"), "1 a\n2 b\n3 a")
		local _, _, file = plan(sh, "--fail 1 --set rebalance.replace_dead_after_s=60 --wait 120")
		assert.same({ { 2, 3 }, { 2, 3 } }, { sorted(file["t/0"]), sorted(file["t/1"]) })
	end)

	case("replaces an observer with an observer", function(sh)
		save(sh, rows_of("1,2,3/1,2/Observers: 3"), "1 a\n2 b\n3 c\n4 c")
		assert.equal(0, plan(sh, "--drain 3 --strict").after.under_replicated)
		assert.matches('"observers":%[4%],"partition":0,"replicas":%[1,2,4%]', harness.read(sh.c.dir .. "/plan"))
	end)

	case("names the topic and the limit, and refuses a long line", function(sh)
		local brokers = kafka_files.brokers(3, 3)
		save(sh, kafka_files.partitions(brokers, 3, 1, 4097, 1, 1), brokers)
		assert.matches("the topic topic%-1 has 4097 partitions, and the limit is 4096", select(2, plan(sh, "", 1)))
		local rows = rows_of("1,2")
		rows[1].topic = ("n"):rep(249)
		save(sh, rows, brokers, "leader.replication.throttled.replicas=" .. ("0:1,"):rep(50000))
		assert.equal("", select(2, plan(sh)))
		sh:write("topics", "Topic: t " .. ("Partition: 1 "):rep(20000))
		assert.matches("topics:1: the line is longer than 4096 bytes", select(2, plan(sh, "", 1)))
	end)
end)

describe("the batches of a plan for Kafka", function()
	case("follow their limits, and spare other files", function(sh)
		save(sh, rows_of("1,2", "1,2", "1,2"), "1 a\n2 b\n3 b")
		sh:ok("mkdir b && touch b/notes")
		local report, warnings = plan(sh, "--drain 2 --minimal --batches b/ --batch-bytes 2000")
		sh:ok("ls -A b | xargs", "batch-001.json batch-002.json notes run.sh undo\n")
		sh:ok("ls -A b/undo | xargs", "before-001.json before-002.json\n")
		assert.same({ "b/batch-002.json", 1000, "" }, { report.batches[2].file, report.batches[2].bytes, warnings })
		assert.matches("limits are exceeded in 3 files", select(2, plan(sh, "--drain 2 --batches c --batch-bytes 999")))
	end)

	case("have at most 1,000 partitions, also if they copy nothing", function(sh)
		local rows = {}
		for i = 1, 2400 do rows[i] = { topic = "t" .. i // 100, partition = i % 100, replicas = { 1, 2 }, bytes = 1 } end
		save(sh, rows, "1 a\n2 b")
		local function list_sizes(options)
			local sizes = {}
			for i, batch in ipairs(plan(sh, "--goal leaders " .. options).batches) do sizes[i] = batch.partitions end
			return sizes
		end
		local sizes = list_sizes("--batches b")
		assert.same({ 2, 1000 }, { #sizes, sizes[1] })
		assert.same({ 500, 500, sizes[2] }, list_sizes("--batches c --batch-partitions 500"))
		assert.matches("at most 1000", select(2, plan(sh, "--batches d --batch-partitions 1001", 2)))
	end)

	case("fail if a rule needs more partitions in one than the limit", function(sh)
		save(sh, rows_of("1,2", "1,3"), "1 a\n2 b\n3 b")
		sh:write("layout.lua", [[--!veena 2
			return require("shipped.layout").with({ name = "swap", forbids = function(_, p, m)
				return m.id == (p.partition == 0 and "2" or "3")
			end }, { name = "one", problem = "is crowded", cost = function(plan, p, m)
				return m.id ~= "1" and plan:count(m, p.topic) or 0
			end })]])
		local options = "layout.lua --goal swap --set leaders=off --batches b --batch-partitions 1"
		assert.matches("batch 1 would have 2 partitions, and the limit is 1; a smaller batch would break the rule one",
			select(2, plan(sh, options, 1)))
		assert.equal(2, plan(sh, options .. " --accept large-batch").batches[1].partitions)
	end)

	case("do not fill a broker before another replica has left it", function(sh)
		-- Broker 3 is full. The first partition to leave it copies from broker 1, whose limit holds back the second.
		save(sh, rows_of("1,3", "1,3", "5,2", "6,2"), "1 a\n2 b\n3 b\n4 b\n5 a\n6 a")
		sh:write("layout.lua", [[--!veena 2
			local FIXED = { [0] = "4", "4", "3", "3" }
			return require("shipped.layout").with({ name = "fixed", forbids = function(_, p, m)
				return m.tags.rack == "b" and m.id ~= FIXED[p.partition]
			end }, { name = "two", forbids = function(plan, p, m) return plan:count(m, p.topic) >= 2 end })]])
		local report = plan(sh, "layout.lua --minimal --strict --batches b --batch-bytes 2000 --batch-moves 1")
		local on_third = 2
		for _, batch in ipairs(read_batches(sh, report)) do
			for name in pairs(batch) do on_third = on_third + (name:find("[01]$") and -1 or 1) end
			assert(on_third <= 2)
		end
		assert.equal(4, #report.moves)
	end)

	case("keep their limits and every promise on random clusters", function(sh)
		local REQUESTS = { "", "--drain 1", "--drain 1 --drain 2 --minimal",
			"--replicas topic-1=4 --replicas topic-2=2 --minimal", "--fill 10", "--drain 2 --replicas '*=2'" }
		for seed = 1, os.getenv("SCALE") == "full" and 300 or 12 do
			local brokers, request = kafka_files.brokers(10, 3), REQUESTS[seed % #REQUESTS + 1]
			local rows = kafka_files.partitions(kafka_files.brokers(9, 3), 3, 4, 9, 3, seed)
			local is_down = { [math.random(0, 4)] = true }
			for _, row in ipairs(rows) do
				row.in_sync = subtract(row.replicas, { next(is_down), math.random(40) })
			end
			for _, broker in ipairs(brokers) do broker.is_down = is_down[broker.id] end
			save(sh, rows, brokers)
			local report, _, file = plan(sh, request .. " --batch-moves 3 --batch-bytes 30GiB --batches b" .. seed ..
				planner.ACCEPT_UNMET)
			local batches, context = read_batches(sh, report), ("seed %d, %s"):format(seed, request)
			local copied, loads = 0, {}
			for _, row in ipairs(rows) do
				local ids, count = file[name_of(row)] or row.replicas, 0
				local added = subtract(ids, row.replicas)
				for i, batch in ipairs(batches) do
					if batch[name_of(row)] then
						count = count + 1
						assert.same(ids, batch[name_of(row)], context)
						for _, id in ipairs(added) do
							for _, key in ipairs { i .. " to " .. id, i .. " from " .. row.in_sync[1] } do
								local load = loads[key] or { moves = 0, bytes = 0 }
								loads[key], load.moves, load.bytes = load, load.moves + 1, load.bytes + row.bytes
								assert(load.moves <= 3 and load.bytes <= 30 << 30, context)
							end
						end
					end
				end
				assert.equal(table.concat(ids, ",") == table.concat(row.replicas, ",") and 0 or 1, count, context)
				assert(not is_down[ids[1]] or ids[1] == row.replicas[1], context)
				assert.same(added, subtract(added, { (next(is_down)) }), context)
				assert(#added + #row.in_sync - #subtract(row.in_sync, ids) >= math.min(2, #row.in_sync), context)
				if request == "--fill 10" then
					assert.same({}, subtract(added, { 10 }), context)
					assert(count == 0 or added[1], context)
				elseif request:find("drain.*minimal") then
					assert.equal(#row.replicas - #subtract(row.replicas, { 1, 2 }), #added, context)
					assert(count == 0 or added[1], context)
				end
				copied = copied + #added * row.bytes
			end
			assert.equal(copied, report.bytes, context)
		end
	end)
end)

describe("the guide to the Kafka planner", function()
	case("works on the outputs of a real Kafka", function(sh)
		local STAGES = { ["Replace a dead broker"] = "replace", ["Add brokers"] = "grow",
			["Change a topic's replicas"] = "raise", ["Add a rule"] = "encrypt" }
		sh:ok("mkdir bin")
		for tool, file in pairs { topics = "topics", cluster = "brokers", ["log-dirs"] = "sizes" } do
			sh:write(("bin/kafka-%s.sh"):format(tool), ('#!/bin/sh\ncat "%s/$STAGE/%s.txt"\n'):format(FIXTURES, file))
		end
		for _, tool in ipairs { "configs", "reassign-partitions", "leader-election" } do
			sh:write(("bin/kafka-%s.sh"):format(tool), '#!/bin/sh\necho "${0##*/} $*" >>"$HOME/calls"\n' ..
				'case $* in *--verify*) echo completed ;; esac\n')
		end
		-- The script's last look at the drained broker finds the state with which the next section begins.
		sh:ok([[sed -i '1a [ "$STAGE" = replace ] && grep -qs election "$HOME/calls" && STAGE=grow' bin/kafka-topics.sh]])
		local steps = page.steps("docs/kafka.md")
		sh:write("function", table.remove(steps, 1).command)
		sh:ok("chmod +x bin/*")
		for _, step in ipairs(steps) do
			local output = sh:ok(("export PATH=$PWD/bin:$PATH BOOTSTRAP=kafka:9092 STAGE=%s; . ./function\n%s")
				:format(STAGES[step.section] or "healthy", step.command))
			local function normalize(text) return (text:gsub("[%d.]+ seconds", ""):gsub("%s+", " "):gsub(" $", "")) end
			assert.equal(normalize(table.concat(step.prints, "\n")), normalize(output), step.command)
		end
		assert.matches("kafka%-configs.sh .*rate=50000000.*batch%-001.json %-%-execute\n.*%-%-verify %S+\n" ..
			"kafka%-configs.sh [^\n]*%-%-describe [^\n]*\n" ..
			"kafka%-leader%-election.sh .*%-%-execute %-%-throttle 50000000\n", harness.read(sh.c.dir .. "/calls"))
	end)
end)
