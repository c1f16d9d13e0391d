-- A plan for Kafka that does harm fails without any option, and a doubtful row of the brokers' table is not trusted.

local planner = require "cluster.kafka_planner"

local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local NOT_ON_TWO = [[--!veena 2
return require("shipped.layout").with{ name = "not two", forbids = function(_, _, m) return m.id == "2" end }]]

-- The plan must fail until it has each of the options that it prints.
local function assert_needs(sh, options, ...)
	local _, warnings, file = plan(sh, options .. " --batches b", 1)
	assert.is_nil(file)
	sh:ok("test ! -e b")
	local printed = {}
	for option in warnings:gmatch("add %-%-accept ([^)]+)") do table.insert(printed, option) end
	assert.same({ ... }, printed, warnings)
	for left_out = 1, #printed do
		local others = table.move(printed, 1, #printed, 1, {})
		others[left_out] = "constraints"
		plan(sh, options .. " --accept " .. table.concat(others, " --accept "), 1)
	end
	local report = plan(sh, options .. " --batches b --accept " .. table.concat(printed, " --accept "))
	sh:ok("test -e b/run.sh && rm -r b")
	return report
end

describe("a plan for Kafka", function()
	case("that lowers a protection or stays unfinished fails until exactly that is accepted", function(sh)
		save(sh, rows_of("1,2,3", "4,5,6"), "1 a\n2 b\n3 c\n4 a\n5 b\n6 c")
		local report = assert_needs(sh, "--drain rack=c --minimal", "lost-rack")
		assert.matches("^2 partitions would lose a rack[^(]*$", report.incomplete[1])
		assert_needs(sh, "--replicas t=7 --minimal", "replicas=t")
		save(sh, rows_of("1,2,3"), "1 a\n2 b\n3 c")
		assert_needs(sh, "--drain 2 --drain 3 --minimal", "drain=2", "drain=3")
		save(sh, rows_of("3,2,1/1,2/Adding Replicas: 3\tRemoving Replicas: 1"), "1 a\n2 b\n3 a\n4 b")
		assert_needs(sh, "--drain 1", "reassigning")
	end)

	case("only warns of a fault that it neither worsens nor was asked to correct", function(sh)
		save(sh, rows_of("1,2"), "1 a\n2 b")
		sh:write("layout.lua", NOT_ON_TWO)
		for _, options in ipairs { "layout.lua", "layout.lua --minimal" } do
			local _, warnings, file = plan(sh, options)
			assert.matches("incomplete: 1 partition would break the rule not two[^(]*$", warnings)
			assert.is_table(file)
			assert_needs(sh, options .. " --strict", "'rule=not two'")
		end
		assert_needs(sh, "layout.lua --goal 'not two'", "'rule=not two'")
	end)

	case("fails if it breaks a rule in one partition, although it corrects another", function(sh)
		local rows = rows_of("1,2", "3,4")
		rows[2].topic = "u"
		save(sh, rows, "1 a\n2 b\n3 a\n4 b\n5 a\n6 b")
		sh:write("layout.lua", [[--!veena 2
			return require("shipped.layout").with{ name = "r", problem = "is bad", cost = function(_, p, m)
				return (p.topic == "t" and m.site == "a" and m.id ~= "1" or p.topic == "u" and m.id == "4") and 1 or 0
			end }]])
		local report = assert_needs(sh, "layout.lua --drain 1 --drain 4 --minimal", "rule=r")
		assert.same({ 1, 1 }, { report.before.violations[1].partitions, report.after.violations[1].partitions })
		assert.matches("such as t/0", report.incomplete[1])
	end)

	case("fails if a dead broker that is not listed may have been the last of its rack", function(sh)
		local rows = rows_of("1,2,3/1,2", "4,5,3/4,5", "1,4")
		rows[3].topic = "stray"
		save(sh, rows, "1 a\n2 b\n4 a\n5 b")
		assert.matches("the rack of broker 3 is unknown", assert_needs(sh, "--drain 3 --minimal", "lost-rack").incomplete[1])
		save(sh, rows_of("1,2,3/1,2", "1,4,6"), "1 a\n2 b\n4 a\n5 b\n6 c")
		assert_needs(sh, "--drain 3 --exclude 6 --minimal", "lost-rack")
	end)

	case("does not overwrite its own input", function(sh)
		save(sh, rows_of("1,2"), "1 a\n2 b")
		sh:exits(2, "veena simulate --from topics --members brokers --out ./topics", "would overwrite its own input")
	end)

	case("that is only a preview of a failure does not fail", function(sh)
		save(sh, rows_of("3,2,1/1,2/Adding Replicas: 3\tRemoving Replicas: 1", "1,3"), "1 a\n2 b\n3 a\n4 b")
		local command = "veena simulate --from topics --members brokers --restart 2 "
		sh:ok(command, "Kafka is still reassigning")
		sh:exits(1, command .. "--drain 1", "Kafka is still reassigning")
	end)
end)

describe("a doubtful row of Kafka's brokers", function()
	case("fails every plan if its rack differs from another only in letter case or spaces", function(sh)
		for _, rack in ipairs { "Rack A", "racka", "rack  a", "rack\u{A0}a " } do
			save(sh, rows_of("1,2", "2,1"), ('{"1": "rack a", "2": "b", "3": "%s"}'):format(rack))
			assert.same({}, assert_needs(sh, "--fill 3", "rack-names").incomplete)
			sh:exits(1, "veena simulate --from topics --members brokers --restart 1",
				"broker 1 has the rack 'rack a', and broker 3 has '")
		end
		save(sh, rows_of("1,2", "2,1"), "1 a\n2 b")
		assert_needs(sh, "--add 1 --tag rack=A", "rack-names")
	end)

	case("gets no replica, however it says that the broker is not up", function(sh)
		local function drain(brokers)
			save(sh, rows_of("1,2", "1,2", "1,2", "1,2"), brokers)
			local report, warnings = plan(sh, "--drain 2 --minimal")
			local member = report.after.members[4]
			return member.replicas, member.state == "down", warnings:match("broker 4 [^\n]*")
		end
		local function table_with(column, usual, fourth)
			return ("id,rack,@\n1,a,$\n2,b,$\n3,b,$\n4,b," .. fourth):gsub("@", column):gsub("%$", usual)
		end
		for _, row in ipairs { { "state", "unfenced", "FENCED" }, { "Status", "Running", "Not running" },
			{ "IS-ALIVE", "true", "false" }, { "up", "1", "0" }, { "Fenced?", "no", "yes" }, { "offline", "", "TRUE" },
			{ "BrokerState", "ALIVE", "DEAD" }, { "health", "ok", "down" }, { "membership", "active", "removed" },
			{ "State.Name", "Serving", "down (disk)" }, { "status", "Up 3 days", "Exited (1)" } } do
			local replicas, is_down, warning = drain((table_with(table.unpack(row))))
			assert.same({ 0, true }, { replicas, is_down }, row[1])
			assert.matches("so it counts as down", warning)
		end
		for _, row in ipairs { { "state", "up", "kaputt" }, { "membership", "active", "draining" },
			{ "in maintenance", "false", "true" }, { "ready", "1/1", "0/1" }, { "notes", "", "host down" },
			{ "down", "", "x" }, { "active", "x", "" }, { "state", "up", "-" }, { "notes", "", "DOWN since May" } } do
			local replicas, is_down, warning = drain((table_with(table.unpack(row))))
			assert.same({ 0, false }, { replicas, is_down }, row[1])
			assert.matches("so it gets no new replicas", warning)
		end
		assert.equal(0, (drain('[{"id":1,"rack":"a"},{"id":2,"rack":"b"},{"id":3,"rack":"b","is_alive":true},' ..
			'{"id":4,"rack":"b","isFenced":true}]')))
		for _, row in ipairs { { "status", "Serving", "Serving" }, { "notes", "", "replaces dead broker 5" },
			{ "backup status", "ok", "failed" }, { "available", "500GB", "2TB" },
			{ "status", "OK", "OK (not controller)" } } do
			assert.same({ 2, false }, { drain((table_with(table.unpack(row)))) }, row[1])
		end
		save(sh, rows_of("1,2"), (table_with("alive", "WAHR", "FALSCH")))
		assert.matches("broker 3 has 'WAHR' .* write `up` there", select(2, plan(sh, "--drain 2 --minimal", 1)))
	end)
end)
