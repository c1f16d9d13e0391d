-- A plan for Kafka fails if its input gives a reason to doubt the result, and only then.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"
local planner = require "cluster.kafka_planner"

local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local BROKERS = "1 a\n2 b\n3 b\n4 a"
local DRAIN = "--drain 2 --minimal"
local FAILED_DIR = { partitions = {}, error = "org.apache.kafka.common.errors.KafkaStorageException" }

-- Lets `edit` change the log directories, which it gets by broker.
local function edit_sizes(sh, edit)
	local dirs, brokers = {}, {}
	for _, broker in ipairs(json.decode(harness.read(sh.c.dir .. "/sizes")).brokers) do
		dirs[broker.broker] = broker.logDirs
	end
	edit(dirs)
	for id, list in pairs(dirs) do table.insert(brokers, { broker = id, logDirs = list }) end
	sh:write("sizes", json.encode { brokers = brokers })
end

local function add_replica(sh, id, name, is_future)
	edit_sizes(sh, function(dirs)
		table.insert(dirs[id], { partitions = { { partition = name, size = 1, isFuture = is_future } } })
	end)
end

local function assert_passes(sh, options)
	assert.same({}, plan(sh, options .. " --strict").incomplete)
end

local function assert_doubt(sh, options, code, pattern)
	local report, warnings, file = plan(sh, options .. " --strict", 1)
	assert.matches("incomplete: " .. pattern, warnings)
	assert.matches("add --accept " .. code, report.incomplete[1], 1, true)
	assert.is_nil(file)
	assert.is_nil(select(3, plan(sh, options, 1)))
	plan(sh, options .. " --strict --accept " .. (code == "unlisted" and "constraints" or "unlisted"), 1)
	assert_passes(sh, options .. " --accept " .. code)
end

describe("a plan for Kafka", function()
	case("doubts a drain if the broker stores a replica that the list does not give it", function(sh)
		for _, name in ipairs { "hidden-0", "t-1", "t-2" } do
			for _, is_future in ipairs { false, true } do
				save(sh, rows_of("1,2", "1,3"), BROKERS)
				add_replica(sh, 2, name, is_future)
				assert_doubt(sh, DRAIN, "unlisted", "broker 2 keeps 1 replica .* such as " .. name:gsub("%-", "%%-"))
			end
		end
		assert_passes(sh, "--drain 3 --minimal")
		assert_passes(sh, "--replicas t=3 --minimal")
		assert.matches("invalid %-%-accept 'all'; expected one of drain", select(2, sh:start(
			"veena simulate --from topics --members brokers --accept all")()))
	end)

	case("covers a listed replica that is moving between two directories", function(sh)
		save(sh, rows_of("1,2"), BROKERS)
		add_replica(sh, 2, "t-0", true)
		assert_passes(sh, DRAIN)
	end)

	case("blames a difference between the files on a reassignment in progress", function(sh)
		save(sh, rows_of("1,3,2/1,2/Adding Replicas: 3\tRemoving Replicas: 2"), BROKERS)
		local incomplete = plan(sh, DRAIN .. " --strict --accept unlisted", 1).incomplete
		assert.same(incomplete, plan(sh, DRAIN, 1).incomplete)
		assert.matches("still reassigning t/0", incomplete[1])
	end)

	case("drains a broker whose log directory has failed, with a warning", function(sh)
		save(sh, rows_of("1,2/1", "2,1"), BROKERS)
		edit_sizes(sh, function(dirs)
			table.remove(dirs[2][1].partitions, 1)
			table.insert(dirs[2], FAILED_DIR)
		end)
		local report, warnings = plan(sh, DRAIN .. " --strict")
		assert.equal(2, #report.moves)
		assert.matches("a log directory of broker 2 has failed", warnings)
	end)

	case("doubts a drain with missing or failed log directories only if the list lacks a partition", function(sh)
		for _, edit in ipairs {
			function(dirs) dirs[2] = nil end,
			function(dirs) dirs[2] = { FAILED_DIR } end,
		} do
			save(sh, rows_of("1,2", "1,2", "1,3"), BROKERS)
			edit_sizes(sh, edit)
			assert_passes(sh, DRAIN)
			add_replica(sh, 1, "hidden-0")
			assert_doubt(sh, DRAIN, "unlisted", "broker 2 may keep replicas .* such as hidden%-0")
		end
	end)

	case("drains although topics were deleted, or created on other brokers, before the sizes were saved", function(sh)
		local rows = rows_of("1,2", "1,2", "1,3")
		save(sh, rows, BROKERS)
		edit_sizes(sh, function(dirs) dirs[2][1].partitions[2] = nil end)
		add_replica(sh, 1, "new-0")
		assert_passes(sh, DRAIN)
		sh:write("topics", kafka_files.describe(rows) .. "Topic: u\tPartitionCount: 1\tConfigs: \n")
		assert_doubt(sh, DRAIN, "unlisted", "broker 2 may keep replicas .* such as u%-0")
	end)

	case("doubts the drain of a dead broker only if the list lacks a partition", function(sh)
		save(sh, rows_of("1,2/1"), "1 a\n3 b")
		edit_sizes(sh, function(dirs) dirs[2] = nil end)
		assert_passes(sh, DRAIN)
		add_replica(sh, 1, "hidden-0")
		assert_doubt(sh, DRAIN, "unlisted", "broker 2 may keep replicas .* such as hidden%-0")
	end)

	case("doubts a drain without sizes if the list has a gap or is cut off", function(sh)
		local whole = kafka_files.describe(rows_of("1,2", "1,2", "1,2"))
		local command = "veena simulate --from topics --members brokers --minimal --strict "
		sh:write("brokers", BROKERS)
		for name, topics in pairs {
			["t-2"] = whole:match("(.*\n).+"),
			["t-1"] = whole:gsub("[^\n]*Partition: 1[^\n]*\n", ""),
			["u-0"] = whole .. "Topic: u\tPartitionCount: 1\tConfigs: \n",
			["t-0"] = '{"partitions":[{"topic":"t","partition":1,"replicas":[1,2]}]}',
		} do
			sh:write("topics", topics)
			sh:exits(1, command .. "--drain 2", "that --from lacks, such as " .. name)
			sh:ok(command .. "--replicas t=3")
		end
		sh:write("topics", whole)
		sh:ok(command .. "--drain 2")
	end)

	case("doubts a target with a failed log directory", function(sh)
		save(sh, rows_of("1,2", "1,3"), BROKERS)
		edit_sizes(sh, function(dirs) table.insert(dirs[3], FAILED_DIR) end)
		assert_doubt(sh, DRAIN, "failed-disk", "broker 3 would receive 1 replica although")
		assert_passes(sh, "--drain 1 --minimal")
	end)

	case("doubts the move of a topic with placement constraints", function(sh)
		local rows = rows_of("1,2", "1,2")
		local others = rows_of("4,3")
		others[1].topic = "u"
		save(sh, { rows[1], rows[2], others[1] }, BROKERS)
		sh:write("topics", kafka_files.describe(rows, 'confluent.placement.constraints={"version":1,"replicas":[]}') ..
			kafka_files.describe(others, "confluent.placement.constraints=,segment.ms=1"))
		assert_doubt(sh, DRAIN, "constraints", "2 partitions would move without regard to")
		assert_passes(sh, "--drain 3 --minimal")
		assert.equal(1, plan(sh, "--goal leaders --strict").leader_changes)
	end)
end)
