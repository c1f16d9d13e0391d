-- Compatibility with released versions: their stored data opens, and a running cluster upgrades node by node.

local Fleet = require "cluster.fleet"
local json = require "dkjson"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local history = require "cluster.history"
local release = require "cluster.release"

local VEENA = os.getenv("VEENA") or "build/veena"
local FORMAT = harness.FORMAT
local run = release.run

local function wait_migrated(node)
	harness.eventually(10000, node.id .. " has migrated", function()
		local state = node:status().database
		return state.format == FORMAT and state.verified
	end)
end

-- Row counts by database. The file must not be in use.
local function row_counts(path)
	local counts = {}
	for name, rows in run("mdb_stat -na %s", path):gmatch("Status of (%S+)\n.-Entries: (%d+)") do
		counts[name] = tonumber(rows)
	end
	return counts
end

-- A later release may add fields, and nothing else.
local function assert_extends(old, new, where)
	if where == "/v1/settings replica_lag" and old == 4096 then old = 0 end -- It is off, which now reads as 0.
	if type(old) ~= "table" then return assert.equal(old, new, where) end
	assert.is_table(new, where)
	assert.equal(#old, #new, where)
	for key, value in pairs(old) do
		if key ~= "index" and not tostring(key):find("_age_") then assert_extends(value, new[key], where .. " " .. key) end
	end
end

local function assert_responses(c, except)
	local node, ann = c.nodes[1], harness.as("ann:ann's password")
	wait_migrated(node)
	for path, body in pairs((json.decode(harness.read(c.dir .. "/expected.json")))) do
		if not (except and except(path)) then
			assert_extends(json.decode(body), json.decode(node:get(path, 200).body), path)
		end
	end
	local has_token, token = pcall(harness.read, c.dir .. "/token")
	if has_token then
		node:post("/v1/topics", { name = "ann.token" }, 201, { Authorization = "Bearer " .. token:match("%S+") })
	end
	node:post("/v1/topics", { name = "ann.banned" }, 403, ann)
	node:post("/v1/topics", { name = "ann.new" }, 201, ann)
end

for format, each in ipairs(release.all) do
	local version = each.version
	local tag = (format == 1 or format == #release.all) and "" or " #extended"
	local function case(name, fn)
		harness.case(name .. tag, release.FIXTURE_CLUSTER, function(c)
			run("tar -C %s --no-same-owner -xzf tests/fixtures/%s/state.tar.gz", c.dir, version)
			fn(c, c.nodes[1])
		end)
	end

	describe("data of " .. version .. ":", function()
		case("the directory opens", function(c, node)
			node.data = c.dir .. "/data"
			local counts = row_counts(node.data .. "/fsm.mdb")
			assert.is_true(counts.topics > 0)
			for name, rows in pairs(format > 1 and row_counts(c.dir .. "/held/fsm.mdb") or {}) do
				counts[name] = counts[name] + rows
			end
			-- The API cannot leave an orphan row. The recorded entries cover those.
			for name, rows in pairs(counts) do assert(rows > 0 or name == "x_orphan", name .. " is empty") end
			c:start()
			assert_responses(c)
			assert.is_nil(node:log():find("restored fsm.mdb", 1, true))
		end)

		case("the snapshot and the log rebuild the database", function(c, node)
			node.data = c.dir .. "/data"
			assert(os.remove(node.data .. "/fsm.mark"))
			c:start()
			assert_responses(c)
			node:wait_said("restored fsm.mdb from a snapshot")
			assert.is_nil(node:log():find("snapshot.damaged", 1, true))
			assert.truthy(node:get("/v1/status", 200).body:find("after the last snapshot", 1, true))
		end)

		case("the backup restores", function(c, node)
			run("%s restore %s/backup --data %s", VEENA, c.dir, node.data)
			c:start()
			-- A restore ends sessions and moves, and holds partitions until their brokers report.
			assert_responses(c, function(path)
				return path == "/v1/topics/orders" or path:find("/assignments$") or path:find("/members/")
			end)
			assert.equal(2, #node:get("/v1/topics/events/assignments", 200).json.assignments[2].replicas)
		end)

		if format > 1 then
			case("a recovery hold continues", function(c, node)
				node.data = c.dir .. "/held"
				c:start()
				wait_migrated(node)
				local expected = json.decode(harness.read(c.dir .. "/recovery.json"))
				-- Up to 0.5.0, a partition that the backup shows as unplaced counted as agreeing, although a member that has
				-- not reported may have received it since. It now waits, before the topic `young` in the list.
				if format <= 5 then
					for partition = 0, 2 do
						table.insert(expected.differences, #expected.differences,
							{ kind = "unreported", topic = "unplaced", partition = partition, would_start_empty = true })
					end
					assert.equal(3, expected.counts.agrees)
					expected.counts.agrees, expected.counts.unreported = nil, expected.counts.unreported + 3
					expected.difference_count = expected.difference_count and expected.difference_count + 3
				end
				assert_extends(expected, node:get("/v1/recovery", 200).json, "hold")
				assert.equal("data_loss", node:post("/v1/recovery/finish", "{}", 409).json.code)
				run("%s --yes recovery release", release.cli(c, VEENA))
				assert.equal("9f2c4e6a8b0d1f35", node:get("/v1/topics/young", 200).json.id)
			end)
		end

		case("the dump loads", function(c, node)
			c:start()
			-- A dump holds no credentials.
			node:post("/v1/remotes",
				{ name = "eu", url = "https://eu.example.com", username = "repl", password = ("p"):rep(24) }, 201)
			run("%s load %s/dump.jsonl", release.cli(c, VEENA), c.dir)
			assert.equal("café", node:get("/v1/topics/orders", 200).json.labels.team)
			assert.equal(2, node:get("/v1/topics/events", 200).json.replicas)
		end)
	end)
end

local BROKERS = { "b1", "b2", "b3" }

local function start_old_brokers(c)
	datanodes.post(c, "/v1/users", { username = "broker", password = "upgrade password",
		grants = { { action = "member", patterns = { "b*" } } } }, 201)
	c.datanode_tree, c.datanode_program, c.datanode_user = release.tree, release.veena, "broker"
	Fleet.build(c, { datanodes = BROKERS })
end

-- Waits for a new acknowledgement on each partition, and checks that its leader has every acknowledged record.
local function assert_brokers_write(c, topic)
	for _, a in ipairs(datanodes.get(c, "/v1/topics/" .. topic .. "/assignments").assignments) do
		local function read(broker, folder)
			return run("cat %s/disks/%s/%s/%s-%s-%d.log 2>/dev/null || true", c.dir, broker, folder, topic, a.topic_id,
				a.partition)
		end
		local before = read("*", "acknowledged")
		local acknowledged = harness.eventually(15000, topic .. " acknowledges a record", function()
			local now = read("*", "acknowledged")
			return #now > #before and now
		end)
		-- The leadership may have moved during the wait, and a former leader need not have the newest records.
		local leader = harness.eventually(15000, topic .. " has a leader", function()
			local id = datanodes.get(c, ("/v1/topics/%s/partitions/%d?consistency=strong"):format(topic, a.partition)).owner_id
			return id ~= "" and id
		end)
		local live = "\n" .. read(leader, "live")
		for record in acknowledged:gmatch("%d+: ([^\n]*\n)") do
			assert(live:find("\n" .. record, 1, true), leader .. " lost " .. record)
		end
	end
end

local function restart(node, program)
	node:stop()
	node.program = program
	node:start():wait_ready()
end

local function lead(c, node)
	harness.eventually(10000, node.id .. " leads", function()
		c:leader():post("/v1/cluster/leader", { to = node.id })
		return c:leader() == node
	end)
end

-- Today's data node takes over each directory in turn, so brokers of both releases replicate together.
local function upgrade_brokers(c)
	c.datanode_tree, c.datanode_program = nil, nil
	for _, id in ipairs(BROKERS) do
		datanodes.restart(c, id)
		assert_brokers_write(c, "orders")
		run("%s health --wait --timeout 60", release.cli(c, VEENA))
	end
end

describe("F26: a cluster of the previous release #extended", function()
	if not release.tree then return pending(release.missing) end

	harness.case("upgrades and rolls back under load, with its brokers", {
		start = false, auth = "upgrade password", flags = { "--own-partitions", "off" },
	}, function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		for _, node in ipairs(c.nodes) do node.program = release.veenad end
		c:start()
		start_old_brokers(c)
		datanodes.post(c, "/v1/topics", { name = "orders", partitions = 2, replicas = 3 }, 201)
		-- The data nodes cannot serve thousands of partitions, and the load creates more of them the slower the machine is.
		local load = history.start_load(c, "load", 100, { partitions = 1, replicas = 1 })
		local function assert_works()
			local since = harness.proc.now_ms()
			harness.eventually(10000, "a topic is created", function() return history.first_created({ load }, since) end)
			assert_brokers_write(c, "orders")
			c:settle()
		end
		assert_works()

		restart(n1, nil)
		restart(n2, nil)
		lead(c, n3)
		assert_works()
		lead(c, n1)
		assert_works()
		assert.equal(release.format, n1:status().database.format)
		local copy = n1:post("/v1/policies/rebalance/try", { page_token = "" }, 200)
		assert.equal(release.format, copy.json.view.format) -- A preview must not use what the cluster cannot do yet.

		-- The old release reads the new one's dump, backup, database and snapshot.
		run("%s dump >%s/dump", release.cli(c, VEENA), c.dir)
		assert.equal("nothing to do\n", run("%s load %s/dump", release.cli(c, release.veena), c.dir))
		run("%s backup %s/mixed", release.cli(c, VEENA), c.dir)
		run("%s restore %s/mixed --data %s/restored", release.veena, c.dir, c.dir)
		restart(n2, release.veenad)
		n1:post("/v1/cluster/snapshot", "{}", 200)
		n1:stop()
		assert(os.remove(n1.data .. "/fsm.mark"))
		n1.program = release.veenad
		n1:start():wait_ready():wait_said("restored fsm.mdb from a snapshot")
		assert_works()

		-- With the option that the guide names, every server can be upgraded and still go back.
		local last_type = harness.read("docs/operations/upgrading.md")
			:match(("| %d | %s | %%d+ to (%%d+) |"):format(release.format, release.version))
		assert(harness.read("docs/operations/upgrading.md"):find("VEENA_MAX_ENTRY_TYPE=" .. last_type), "the guide is stale")
		for _, program in ipairs { false, release.veenad } do
			for _, node in ipairs(c.nodes) do
				node.env = { "VEENA_MAX_ENTRY_TYPE=" .. last_type }
				restart(node, program or nil)
				node.env = nil
			end
			assert_works()
			assert.equal(release.format, n1:status().database.format)
		end

		-- The brokers sleep through these restarts, so no server has the changes that they missed.
		for _, pid in pairs(c.datanodes) do harness.proc.kill(pid, harness.proc.SIGSTOP) end
		for _, node in ipairs(c.nodes) do restart(node, nil) end
		for _, pid in pairs(c.datanodes) do harness.proc.kill(pid, harness.proc.SIGCONT) end
		for _, node in ipairs(c.nodes) do wait_migrated(node) end
		assert.same({}, c:leader():status().held_back)
		n1:patch("/v1/settings", { replica_stall_s = 20 }, 200)
		n1:patch("/v1/topics/orders", { write_without_lease = true }, 200)
		datanodes.post(c, "/v1/topics", { name = "later", partitions = 1, replicas = 3 }, 201)
		assert_brokers_write(c, "later")
		assert_works()
		upgrade_brokers(c)
		load.stop()
		c:settle()
		history.check(c, { load }, { orders = true, later = true })
		for _, node in ipairs(c.nodes) do
			assert.is_true(node:get("/v1/topics/orders", 200).json.write_without_lease)
			for _, event in ipairs { "peer.bad_frame", "peer.digest_mismatch", "snapshot.damaged" } do
				assert(not node:log():find(event, 1, true), node.id .. " logged " .. event)
			end
		end

		-- A late rollback is refused and changes nothing.
		n3:stop()
		local counts = row_counts(n3.data .. "/fsm.mdb")
		assert.is_true(counts.x_checksums > 2 * counts.topics)
		n3.program = release.veenad
		assert.equal(3, (n3:start():wait_exit()))
		n3.program = nil
		n3:start():wait_ready()
		c:settle()
	end)

	harness.case("that is limited to an older format upgrades only as a whole, even if a server never returns", {
		start = false, flags = { "--own-partitions", "off", "--min-voters", "1" },
	}, function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local ways = "stop all servers and start them with the new release, or finish a rolling upgrade to 0.8.0 first"
		for _, node in ipairs(c.nodes) do
			node.program, node.env = release.veenad, { "VEENA_MAX_ENTRY_TYPE=154" }
		end
		c:start()
		n1:post("/v1/topics", { name = "old", labels = { team = "pay" } }, 201)

		n1:stop()
		n1.program = nil
		assert.equal(2, (n1:start():wait_exit()))
		n1:wait_said(ways)
		n1.env = nil
		n1:start()
		harness.eventually(10000, "health names both ways", function()
			return n1:get("/v1/health").body:find(ways, 1, true)
		end)
		n1:get("/readyz", 503)
		harness.eventually(10000, "the old servers go on", function()
			return n2:post("/v1/topics", { name = "late" }, 201)
		end)

		n2:stop()
		n3:stop()
		n2.program, n2.env = nil, nil
		n2:start():wait_ready()
		n1:wait_ready()
		assert.equal("pay", n1:get("/v1/topics/old", 200).json.labels.team)
		n1:get("/v1/topics/late?consistency=strong", 200)
		n1:post("/v1/topics", { name = "jobs", stateless = true }, 201)
		assert.equal(release.format, n1:status().database.format)
		n1:delete("/v1/cluster/servers/n3", 204)
		wait_migrated(n1)
	end)

	harness.case("exchanges snapshots and forwarded requests with this one, with authentication", {
		start = false, auth = "upgrade password",
	}, function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		n2.program, n3.program = release.veenad, release.veenad
		c:start()
		for round, pair in ipairs { { n1, n2 }, { n2, n1 } } do
			local leader, behind = table.unpack(pair)
			lead(c, leader)
			behind:stop()
			for i = 1, 3 do
				n3:post("/v1/topics", { name = ("t%d-%d"):format(round, i) }, 201)
				leader:post("/v1/cluster/snapshot", "{}", 200)
			end
			behind:start():wait_ready():wait_said("snapshot.installed")
			behind:post("/v1/topics", { name = "forwarded" .. round }, 201)
			c:settle()
		end
	end)

	harness.case("stores the states and former owners of shards as this one does", {
		start = false, steady = true, flags = { "--own-partitions", "off" },
	}, function(c)
		local _, n2, n3 = table.unpack(c.nodes)
		n2.program, n3.program = release.veenad, release.veenad
		c:start()
		local fleet = Fleet.build(c, { timeouts = false, topics = { { name = "jobs", stateless = true, partitions = 2 } } })
		local first = fleet:add_worker({ "jobs" }, nil, { name = "w1", addr = "127.0.0.1:8000", reports_states = true })
		fleet:wait("even", 2)
		first:report("running") -- A shard with a port keeps its row while it runs.
		c:settle()
		fleet:add_worker({ "jobs" }, nil, { name = "w2" })
		fleet:retire(first)
		fleet:wait("even", 2)
		c:settle()
		fleet.node:patch("/v1/topics/jobs", { partitions = 3 }, 200)
		fleet:wait("even", 3)
		c:settle()
	end)
end)
