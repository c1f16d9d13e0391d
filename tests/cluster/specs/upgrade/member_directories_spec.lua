-- Today's members open the directories that those of every release left; see tests/fixtures/write_members.lua.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"

local IDS = { "b1", "b2", "b3" }
local TOPICS = { kv = 3, single = 1 }
local FIRST_FORMAT = { datanode = 1, redis = 2, broker = 3 } -- that of the release which brought the kind

local function start_server(c, version, folder)
	release.run("tar -C %s --no-same-owner --strip-components=1 -xzf tests/fixtures/%s/members.tar.gz %s", c.dir, version,
		folder)
	c:start()
end

local function assert_has_keys(c, shard)
	local port = redis.primary(c, shard)
	local count = 0
	for database, key, value in harness.read(("%s/%s.keys"):format(c.dir, shard)):gmatch("(%d+) (%S+) (%S+)") do
		assert.same({ "OK", value }, { redis.call(port, { "SELECT", database }, { "GET", key }) }, shard .. " " .. key)
		count = count + 1
	end
	assert.equal(100, count)
end

local open = {}

function open.redis(c)
	redis.start_agents(c, 3)
	for topic, replicas in pairs(TOPICS) do
		assert_has_keys(c, topic .. "-0")
		c.fleet:wait("in sync", topic, replicas)
	end
	-- The followers have the keys too.
	assert.equal(0, redis.stop(c, redis.row(c).owner_id, harness.proc.SIGTERM))
	assert_has_keys(c, "kv-0")
end

-- An unreplicated partition acknowledges every record that it has written.
local function read_acknowledged(c, a)
	local records = {}
	for _, id in ipairs(IDS) do
		for _, line in ipairs(datanodes.lines(c, id, a.replicas and "acknowledged" or "live", a)) do
			local record = line:gsub("^%d+: ", "")
			records[tonumber(record:match("^%d+"))] = record
		end
	end
	return records
end

function open.datanode(c)
	local stored = {}
	for _, a in ipairs(datanodes.get(c, "/v1/assignments").assignments) do stored[a.topic] = read_acknowledged(c, a) end
	local fleet = Fleet.build(c, { datanodes = IDS })
	for topic, replicas in pairs(TOPICS) do
		local last = 0
		for number in pairs(stored[topic]) do last = math.max(last, number) end
		assert.is_true(last >= 10)
		local a = fleet:wait(topic .. " acknowledges a new record", function()
			local now = fleet:wait("in sync", topic, replicas)[1]
			for number in pairs(read_acknowledged(c, now)) do
				if number > last then return now end
			end
		end)
		for _, replica in ipairs(a.replicas or { { id = a.owner_id } }) do
			local log = datanodes.lines(c, replica.id, "live", a)
			for number, record in pairs(stored[topic]) do assert.equal(record, log[number], replica.id) end
		end
	end
end

function open.broker(c)
	local fleet = Fleet.build(c)
	for i, port in ipairs(harness.proc.free_ports(#IDS)) do
		fleet.sh:start(("exec example-broker serve --id %s --dir %s --listen 127.0.0.1:%d"):format(IDS[i], IDS[i], port))
	end
	for topic, replicas in pairs(TOPICS) do
		local stored = harness.read(("%s/%s.records"):format(c.dir, topic))
		assert.equal(stored, fleet.sh:ok(("example-broker consume %s 0"):format(topic)))
		assert.equal("100\n", fleet.sh:ok(("echo new | example-broker produce %s 0"):format(topic)))
		fleet:wait("in sync", topic, replicas)
	end
end

for format, each in ipairs(release.all) do
	describe("the directories of " .. each.version .. " open:", function()
		for _, kind in ipairs { "redis", "datanode", "broker" } do
			local since = FIRST_FORMAT[kind]
			for _, ending in ipairs(format >= since and { "stopped", "crashed" } or {}) do
				local is_quick = format == since and ending == "crashed" or format == #release.all and ending == "stopped"
				local name = ("%s, %s%s"):format(kind, ending, is_quick and "" or " #extended")
				harness.case(name, release.member_cluster(kind), function(c)
					start_server(c, each.version, kind .. "-" .. ending)
					open[kind](c)
				end)
			end
		end
	end)
end

describe("a Redis directory that does not record its number of databases", function()
	harness.case("keeps them apart if the agent starts with fewer #extended", release.member_cluster("redis"), function(c)
		start_server(c, "0.3.0", "redis-stopped")
		local settings = redis.write_file(c, "settings", "databases 2")
		redis.start_agents(c, 3, function(agent) agent.flags = { "--redis-config", settings } end)
		for id in pairs(c.agents) do redis.wait_logged(c, id, "databases") end
		redis.wait_logged(c, "r2", "raise `databases`") -- Redis itself notices only a database in the AOF's base file.
		redis.write_file(c, "settings", "databases 16")
		for id in pairs(c.agents) do redis.stop(c, id, harness.proc.SIGTERM) end
		for id in pairs(c.agents) do redis.start(c, id) end
		for topic in pairs(TOPICS) do assert_has_keys(c, topic .. "-0") end
	end)
end)
