-- `veena simulate` reads Kafka's files as its tools print them, and as people save them.

local harness = require "cluster.harness"
local json = require "dkjson"

local VEENA = os.getenv("VEENA") or "build/veena"
local BROKERS = "1 a\n2 a\n3 b\n"
local DESCRIBE = table.concat({
	"Topic: my-t\tTopicId: x\tPartitionCount: 2\tReplicationFactor: 2\tConfigs: min.insync.replicas=2",
	"\tTopic: my-t\tPartition: 0\tLeader: 3\tReplicas: 1,3\tIsr: 3,1\tElr: \tLastKnownElr: ",
	"\tTopic: my-t\tPartition: 1\tLeader: none\tReplicas: 3,2\tIsr: \tElr: N/A\tLastKnownElr: N/A",
}, "\n")
local LOG_DIRS = [[
Querying brokers for log directories information
Received log directory information from brokers 1,3
{"brokers":[{"broker":1,"logDirs":[{"partitions":[{"partition":"my-t-0","size":700,"isFuture":false}],"error":null}]},
{"broker":3,"logDirs":[{"partitions":[{"partition":"my-t-0","size":690}]},
{"partitions":[{"partition":"my-t-1","size":50},{"partition":"other-0","size":1000}]}]}],"version":1}
]]

-- Returns the report, or nil after a failure, and the standard error.
local function simulate(c, inputs, options)
	inputs.from, inputs.members = inputs.from or DESCRIBE, inputs.members or BROKERS
	local command = ("%s simulate --json --out %s/plan %s"):format(VEENA, c.dir, options or "")
	for name, content in pairs(inputs) do
		assert(assert(io.open(c.dir .. "/" .. name, "w")):write(content)):close()
		command = ("%s --%s %s/%s"):format(command, name, c.dir, name)
	end
	local ok = os.execute(("%s >%s/out 2>%s/err"):format(command, c.dir, c.dir))
	return ok and json.decode(harness.read(c.dir .. "/out")), harness.read(c.dir .. "/err")
end

local function column(report, field)
	local values = {}
	for i, member in ipairs(report.before.members) do values[i] = member[field] or "" end
	return values
end

local function assert_refused(c, inputs, pattern)
	local report, message = simulate(c, inputs)
	assert.is_nil(report, pattern)
	assert.matches(pattern, message)
end

local function case(name, fn) harness.case(name, { nodes = 1, start = false }, fn) end

describe("Kafka's files:", function()
	case("a table of brokers is read by its header, with any separator", function(c)
		for _, form in ipairs {
			{ "id,rack,host", "$,Rack $,kafka-$" },
			{ "Broker list\r\n\r\nHost;Broker ID;Rack;Notes (free text)", "kafka-$;$;Rack $;\"a; b\"\r" },
			{ "broker.id\tbroker.rack\tzone", "$\tRack $\tz" },
			{ '\u{FEFF}"id","host","rack"', '"$", "k,$", "Rack $"' },
			{ "| broker | rack |\n|---|---|", "| $ | Rack $ |" },
			{ "broker,id,az", "kafka-$,$,Rack $" },
			{ "id,location", "$,Rack $ disk=ssd # new" },
			{ "Broker ID Rack Host", "$ 'Rack $' k$" },
			{ "ID    HOST PORT  RACK   STATE    ENDPOINT_TYPE", "$     kaf$ 9092  Rack $ unfenced broker" },
			{ "Broker ID   Rack ID", "$           Rack $" },
			{ "BrokerId,AvailabilityZone,Host Name", "$,Rack $,k$" },
			{ "# id and rack", '$ "Rack $" disk=ssd' },
			{ "", "$;Rack $" },
			{ "", "k$:9092 (id: $ rack: Rack $) -> (\n\tFetch(1): 0 to 9\n)" },
			{ "[1] WARN node k:1 (id: 1 rack: null) is slow", "k$:9092 (id: $ rack: Rack $ isFenced: false) -> (\n)" },
		} do
			local members = form[1]
			for id = 1, 3 do members = members .. "\n" .. form[2]:gsub("%$", id) end
			assert.same({ "Rack 1", "Rack 2", "Rack 3" }, column(assert(simulate(c, { members = members })), "site"), members)
		end
	end)

	case("an ambiguous table is refused, and a doubtful one gets a warning", function(c)
		assert_refused(c, { members = "1 a\n2 a kafka-2" }, "members:2: cannot tell whether 'a' or 'kafka%-2' is the rack")
		assert_refused(c, { members = "id,zone,dc\n1,a,b" }, "members:1: each of the columns zone and dc could be the rack")
		assert_refused(c, { members = "id,room,disk\n1,a,b" }, "rename room or disk")
		assert_refused(c, { members = "id rack host\n10 Rack 1 k1" }, "has 4 columns, but the header has 3")
		assert_refused(c, { members = "id rack host\n1 k1" }, "has 2 columns, but the header has 3")
		assert_refused(c, { members = '1,"a' }, "a quote is not closed")
		assert.matches("3 of 3 brokers have no rack", select(2, simulate(c, { members = "id,host\n1,a\n2,b\n3,c" })))
		for _, members in ipairs { "1 k1:9092\n2 k2:9092\n3 k3:9092", "1 k1\n2 k2\n3 k3\n4 k4" } do
			assert.matches("every broker has a rack of its own", select(2, simulate(c, { members = members })))
		end
		for _, members in ipairs { "1 a\n2 b\n3 c", "id | rack\n1 | a\n2 | b\n3 | c\n4 | d\n(4 rows)" } do
			assert.equal("", select(2, simulate(c, { members = members })))
		end
		local report, warnings = simulate(c, { members = "id,rack,state\n1,a,\n2,null,fenced\n3,b," })
		assert.matches("broker 2 is fenced.*1 of 3 brokers have no rack", warnings)
		assert.equal("down", column(report, "state")[2])
	end)

	case("the output of kafka-topics --describe gives a reassignment", function(c)
		for _, from in ipairs {
			DESCRIBE,
			(DESCRIBE:gsub(",", ";")),
			"$ kafka-topics.sh --describe\r\n" .. DESCRIBE:gsub("\t", "    "):gsub("\n", "\r\n\r\n"),
			"\255\254" .. DESCRIBE:gsub(".", "%0\0"),
			(DESCRIBE:gsub("1,3\tIsr: 3,1", "1,3,2\tIsr: 3,2\tAdding Replicas: 1\tRemoving Replicas: 2")),
		} do
			assert(simulate(c, { from = from }))
			assert.same({
				{ topic = "my-t", partition = 0, replicas = { 1, 3 } },
				{ topic = "my-t", partition = 1, replicas = { 3, 2 } },
			}, json.decode(harness.read(c.dir .. "/plan")).partitions)
		end
		assert(simulate(c, { from = DESCRIBE:gsub("my%-t", "__consumer_offsets") }))
		assert.matches("only 1 of the 2 partitions of my%-t", select(2, simulate(c, { from = DESCRIBE:match(".*\n") })))
		assert_refused(c, { from = DESCRIBE:match("(.*)Replicas") }, "from:3: expected")
	end)

	case("kafka-log-dirs gives the sizes", function(c)
		local report = assert(simulate(c, { sizes = LOG_DIRS }, "--drain 1"))
		assert.same({ 700, 0 }, { report.bytes, report.unsized_moves })
		assert.same({ 700, 50, 750 }, column(report, "bytes"))
		assert.matches("1 of 2 partitions have no size, such as my%-t/1",
			select(2, simulate(c, { sizes = LOG_DIRS:gsub("my%-t%-1", "gone-1") })))
		assert_refused(c, { sizes = LOG_DIRS:sub(1, -20) }, "expected the whole output")
		assert_refused(c, { from = LOG_DIRS }, "%-%-sizes")
	end)
end)
