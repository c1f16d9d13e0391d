-- Coming from Narad and going back: a file as Narad keeps it becomes a cluster that answers its records byte for byte,
-- and the cluster's state becomes such a file again. What is killed on the way leaves nothing half done.

local Fleet = require "cluster.fleet"
local bolt = require "bolt"
local harness = require "cluster.harness"
local mime = require "mime"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local HASH = mime.b64("$2a$04$KBCwKxOzLha2MUDgW0PjXeHeA6RFjwuQook1qJZxSCCFGf7mJ9Nk.") -- of "pw"

-- The exit code, and what was printed as one text.
local function veena(...)
	local pipe = assert(io.popen(("%s %s 2>&1 </dev/null"):format(VEENA, table.concat({ ... }, " "))))
	local text = pipe:read("a")
	local _, _, code = pipe:close()
	return code, text
end

local function exists(path)
	return os.execute(("test -e %s"):format(path)) == true
end

local function topic(name, more)
	return ('{"name":"%s","id":"%016x","partitions":3,"retention_ms":604800000,"visibility_timeout_ms":30000,'
		.. '"max_in_flight_per_partition":1024,"max_acked_ahead_per_partition":1024,"created_at":1700000000%s}')
		:format(name, #name, more or "")
end

local function be64(n) return (">I8"):pack(n) end

-- A small cluster's state: each bucket that Narad has, with records as its release writes them.
local function narads_state()
	local state = {
		topics = {
			orders = topic("orders", ',"owner":"ann","role":"parent","children":["audit"]'),
			audit = topic("audit", ',"role":"child","parent":"orders","attach_epoch":"00000000000000ee",'
				.. '"fanout_delay_ms":60000'),
			old = '{"name":"old","partitions":3,"retention_ms":0,"visibility_timeout_ms":1,'
				.. '"max_in_flight_per_partition":1,"max_acked_ahead_per_partition":1,"created_at":1}',
		},
		schemas = {},
		assignments = {
			["gone:0"] = '{"topic":"gone","partition":0,"owner_id":"narad-0"}', -- of no topic: left over
		},
		members = {
			["narad-0"] = '{"id":"narad-0","addr":"10.0.0.1:7942","cluster_addr":"10.0.0.1:7943","status":"alive",'
				.. '"last_heartbeat":1700000000,"build":"v3.2.0","entry_types":37}',
		},
		users = {
			admin = ('{"username":"admin","password_hash":"%s","root":true,"created_at_ms":5}'):format(HASH),
			ann = ('{"username":"ann","password_hash":"%s","grants":[{"action":"create","patterns":["or*"]}]}'):format(HASH),
		},
		removed_members = { ["narad-9"] = '{"removed_at":1700000000}' },
		remotes = {},
		fsm_meta = { applied = be64(4711), txid = be64(2), max_entry_type = be64(37) },
	}
	for version = 1, 11 do
		for _, name in ipairs { "orders", "audit" } do
			state.schemas[name .. ":" .. version] = ('{"maximum":%d.50e1,"type":"number"}'):format(version)
		end
	end
	for version = 1, 1000 do state.schemas["old:" .. version] = ('{"maximum":%d}'):format(version) end -- all there may be
	for _, name in ipairs { "orders", "audit" } do
		for p = 0, 2 do
			state.assignments[name .. ":" .. p] = ('{"topic":"%s","partition":%d,"owner_id":"narad-0"}'):format(name, p)
		end
	end
	return state
end

local function read_json(text)
	return require("cluster.http").decode(text)
end

describe("Narad's file", function()
	harness.case("becomes a cluster, and the cluster a file", {
		nodes = 1, joiners = 1, start = false, auth = "pw", flags = { "--own-partitions", "off", "--max-moves", "5" },
	}, function(c)
		local node, second = c.nodes[1], c.nodes[2]
		local file, out = c.dir .. "/fsm.db", c.dir .. "/back.db"
		local state = narads_state()
		bolt.write(file, state)
		local code, text = veena("import", file, "--data", node.data, "--json")
		assert.equal(0, code, text)
		node:start({ "--bootstrap" }):wait_ready()
		assert.is_true(tonumber(node:status().applied_index) > 4711) -- on from where Narad was

		-- Each record as it was, before what veena adds; who could log in still can.
		for name, record in pairs(state.topics) do
			local body = node:get("/v1/topics/" .. name, 200).body
			assert.equal(record:sub(1, -2), body:sub(1, #record - 1))
		end
		local versions = node:get("/v1/topics/orders/schema", 200).body
		assert.truthy(versions:find('{"version":10,"schema":' .. state.schemas["orders:10"] .. "},{\"version\":11", 1, true))
		local full = node:put("/v1/topics/old/schema/1001", "{}", 409).json
		assert.equal("schema_full", full.code)
		node:get("/v1/topics/orders", 200, harness.as("ann:pw"))
		node:get("/v1/topics/old", 403, harness.as("ann:pw"))
		local row = node:get("/v1/topics/audit/partitions/2", 200).json
		assert.same({ "narad-0", "owner_dead" }, { row.owner_id, row.state })
		local member = node:get("/v1/cluster/members/narad-0", 200).json
		assert.same({ "broker", "dead" }, { member.kind, member.status })
		harness.eventually(10000, "the row of no topic is gone", function()
			return node:log():find("prune.orphans", 1, true)
		end)
		-- Its broker comes back as who it was.
		node:post("/v1/cluster/members", { id = "narad-0", addr = "10.0.0.1:7942" }, 201)
		member = node:get("/v1/cluster/members/narad-0", 200).json
		assert.same({ "broker", "alive", 6 }, { member.kind, member.status, member.owned_partitions })

		-- It is a cluster like any other: a second server comes in and has the same state.
		second:start():wait_ready()
		c:settle()
		assert.equal(node:get("/v1/topics/orders", 200).body, second:get("/v1/topics/orders", 200).body)
		second:stop()
		node:post("/v1/cluster/snapshot", { x = nil }, nil, { ["X-Veena-Client"] = "t" })
		node:kill() -- with two voters it hands nothing over; the state is trusted all the same

		-- And back, record by record.
		code, text = veena("export", "--data", node.data, out, "--json")
		assert.equal(0, code, text)
		local back = bolt.read(out)
		for _, bucket in ipairs { "topics", "schemas", "users", "removed_members", "remotes" } do
			assert.same(state[bucket], back[bucket])
		end
		assert.is_nil(back.assignments["gone:0"])
		assert.equal(state.assignments["audit:2"], back.assignments["audit:2"])
		assert.is_true((">I8"):unpack(back.fsm_meta.max_entry_type) <= 37)

		-- The same image as Narad's Raft keeps its snapshots, meta and state, reads back as the file does.
		local snapshot = assert(io.popen("ls -d " .. out .. ".snapshots/*")):read("l")
		local reports = {}
		for i, source in ipairs { out, snapshot } do
			code, text = veena("import", source, "--data", c.dir .. "/none", "--dry-run", "--json")
			assert.equal(0, code, text)
			reports[i] = read_json(text)
		end
		assert.same(reports[1].buckets, reports[2].buckets)
		assert.equal(reports[1].index, reports[2].index)
		assert.is_true(reports[1].index_trusted)
		assert.is_true(exists(snapshot .. "/meta.json") and exists(snapshot .. "/state.bin"))
		assert.is_false(exists(c.dir .. "/none"))
		os.execute(("printf x | dd of=%s/state.bin bs=1 seek=5000 conv=notrunc 2>/dev/null"):format(snapshot))
		code, text = veena("import", snapshot, "--data", c.dir .. "/none")
		assert.equal(1, code, text)
		assert.is_false(exists(c.dir .. "/none"))

		-- Narad takes its voters from the snapshot, and would place partitions on any live member.
		local named = c.dir .. "/named.db"
		for _, wrong in ipairs { "narad-0", "narad-0=host", "a=h:70000", "a=::1:7943", "a=h:1:2",
			"a=h:1 --voter a=h:2", "a=h:1 --voter b=h:1" } do
			assert.equal(2, (veena("export", "--data", node.data, named, "--voter", wrong)))
		end
		code, text = veena("export", "--data", node.data, named, "--voter narad-1=h1:7943 --voter narad-2=[::1]:7943")
		assert.equal(0, code, text)
		assert.same({ { Suffrage = 0, ID = "narad-1", Address = "h1:7943" },
			{ Suffrage = 0, ID = "narad-2", Address = "[::1]:7943" } },
			read_json(assert(io.popen(("cat %s.snapshots/*/meta.json"):format(named))):read("a")).Configuration.Servers)
		local members = bolt.read(named).members
		assert.is_nil(members[second.id])
		assert.equal("dead", read_json(members["narad-0"]).status)
	end)

	harness.case("takes only what Narad has a place for, unless told to drop the rest", {
		nodes = 1, alone = true, auth = "pw", flags = { "--tag", "rack=a" },
	}, function(c)
		local node, out = c.nodes[1], c.dir .. "/back.db"
		Fleet.build(c):add_broker("b1", { addr = "h:1", tags = { rack = "b" } })
		node:post("/v1/topics", { name = "t", replicas = 2, labels = { team = "x" } }, 201)
		node:post("/v1/users", { username = "eyes", password = "pw", grants = { { action = "observe" } } }, 201)
		node:patch("/v1/settings", { max_moves = 3 }, 200)
		node:patch("/v1/cluster/members/b1", { labels = { floor = "2" } }, 200)
		node:post("/v1/topics", { name = "u" }, 201)
		local owner = node:get("/v1/topics/u/partitions/0", 200).json.owner_id
		node:post("/v1/topics/u/partitions/0/move", { target = owner, pin = true }, 202)
		harness.eventually(5000, "the server's tags", function()
			return #node:get("/v1/cluster/members?tag=rack=a", 200).json.members == 1
		end)
		node:stop()
		local code, text = veena("export", "--data", node.data, out, "--json")
		assert.equal(1, code, text)
		assert.truthy(text:find("--drop", 1, true))
		local losses = read_json(text:match("%b{}")).losses
		assert.is_true(losses.replicas >= 1)
		assert.same({ 2, 2, 1, 1, 1 },
			{ losses.labels, losses.tags, losses.pins, losses.settings, losses.grants })
		assert.is_false(exists(out) or exists(out .. ".snapshots"))
		code, text = veena("export", "--data", node.data, out, "--drop")
		assert.equal(0, code, text)
		local back = bolt.read(out)
		assert.is_nil(back.topics.t:find("labels", 1, true))
		assert.is_nil(back.users.eyes:find("observe", 1, true))
	end)

	harness.case("keeps no policies, and says so", { nodes = 1, alone = true }, function(c)
		local node, out = c.nodes[1], c.dir .. "/back.db"
		node:put("/v1/policies/placement", "return { place = function() return {} end }", 200,
			{ ["Content-Type"] = "text/x-lua" })
		node:stop()
		local code, text = veena("export", "--data", node.data, out, "--json")
		assert.equal(1, code, text)
		local losses = read_json(text:match("%b{}")).losses
		assert.is_true(losses.policies > 0)
		losses.policies = 0
		for what, n in pairs(losses) do assert.equal(0, n, what) end -- nothing else refuses it
		assert.is_false(exists(out))
	end)

	-- What does not come over as it was is told, one by one; a record that nobody can hold stops everything.
	it("is told apart by record", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-import-"))
		local file, data, out = dir .. "/fsm.db", dir .. "/data", dir .. "/back.db"
		local function import(state, code, ...)
			if state then bolt.write(file, state) end
			local got, text = veena("import", file, "--data", data, "--json", ...)
			assert.equal(code, got, text)
			return text, read_json(text:match("%b{}"))
		end
		local state = narads_state()
		state.plugins = { a = "1", b = "2" }
		state.members["narad-1"] = '{"id":"narad-1","addr":"10.0.0.2:7942","status":"dead","last_heartbeat":1}'
		state.topics.bad = topic("another")
		local text, report = import(state, 1)
		assert.truthy(text:find("--skip-refused", 1, true))
		assert.same({ "topics", "bad" }, { report.refusals[1].bucket, report.refusals[1].key })
		assert.is_false(exists(data))

		-- Who is named and not there was mistyped; two members do not become one.
		for _, words in ipairs {
			{ "narad-2", "--map", "narad-2=b0" },
			{ "narad-2", "--drop-member", "narad-2" },
			{ "already exists", "--map", "narad-0=narad-1" },
			{ "a member is renamed to it", "--map", "narad-0=narad-9" },
		} do
			assert.truthy(import(nil, 1, words[2], words[3]):find(words[1], 1, true))
			assert.truthy(import(nil, 1, words[2], words[3], "--dry-run"):find(words[1], 1, true))
		end
		report = select(2, import(nil, 0, "--skip-refused", "--map", "narad-0=b0", "--drop-member", "narad-1"))
		local buckets = {}
		for _, bucket in ipairs(report.buckets) do buckets[bucket.bucket] = bucket end
		assert.same({ 3, 1 }, { buckets.topics.records, buckets.topics.refused })
		assert.same({ 1, 1, 1 }, { buckets.members.records, buckets.members.dropped, buckets.members.renamed })
		assert.equal(7, buckets.assignments.renamed)
		assert.same({ { bucket = "plugins", records = 2 } }, report.aside)
		assert.same({ { id = "narad-0", entry_types = 37 } }, report.old_reports)
		assert.same({ plugins = state.plugins }, bolt.read(data .. "/narad-other.db"))
		local code, said = veena("export", "--data", data, out)
		assert.equal(0, code, said)
		local back = bolt.read(out)
		assert.truthy(back.members.b0 and back.assignments["orders:1"]:find('"owner_id":"b0"', 1, true))
		assert.is_nil(back.members["narad-0"] or back.members["narad-1"] or back.topics.bad)

		-- Never a guess: the effects of a newer release, a page that is not what it says, a directory that holds something.
		assert.truthy(import(nil, 1):find("already exists", 1, true))
		os.execute("rm -rf " .. data)
		assert.truthy(import({ logs = { a = "1" } }, 1):find("none of Narad's buckets", 1, true)) -- its Raft log, say
		state.topics.bad, state.fsm_meta.max_entry_type = nil, be64(38)
		assert.truthy(import(state, 1):find("entry type 38", 1, true))
		state.fsm_meta.max_entry_type = be64(37)
		bolt.write(file, state)
		os.execute(("printf '\\377' | dd of=%s bs=1 seek=%d conv=notrunc 2>/dev/null"):format(file, 3 * 4096))
		assert.truthy(import(nil, 1):find("page 3", 1, true))
		assert.is_false(exists(data) or exists(data .. ".veena-import"))
		os.execute("rm -rf " .. dir)
	end)

	it("goes into a mounted volume without replacing it", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-import-"))
		finally(function() os.execute("rm -rf " .. dir) end)
		local file, data, state = dir .. "/fsm.db", dir .. "/data", narads_state()
		state.unknown = { key = "value" }
		bolt.write(file, state)
		assert(os.execute(("cd %s && mkdir -p volume/lost+found volume/.veena-import && ln -s volume data"):format(dir)))
		local code, text = veena("import", file, "--data", data .. "/")
		assert.equal(0, code, text)
		assert.is_true(exists(dir .. "/volume/snapshots") and exists(dir .. "/volume/narad-other.db"))
		assert.is_false(exists(data .. "/.veena-import"))
		assert.equal(1, (veena("import", file, "--data", data)))
	end)

	-- A run that died is cleaned up after; one that is under way is left alone.
	it("is made by one at a time", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-import-"))
		local file, data = dir .. "/fsm.db", dir .. "/data"
		bolt.write(file, narads_state())
		os.execute("mkdir " .. data .. ".veena-import")
		local said = assert(io.popen(("flock %s.veena-import %s import %s --data %s 2>&1"):format(data, VEENA, file, data)))
		assert.truthy(said:read("a"):find("another command is writing", 1, true))
		said:close()
		assert.is_true(exists(data .. ".veena-import"))
		local code, text = veena("import", file, "--data", data)
		assert.equal(0, code, text)
		assert.is_false(exists(data .. ".veena-import"))
		os.execute("rm -rf " .. dir)
	end)

	-- Killed at any moment, there is the whole thing or nothing, and the next run makes it good.
	it("is made whole or not at all", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-import-"))
		local file, data, out = dir .. "/fsm.db", dir .. "/data", dir .. "/back.db"
		local state = narads_state()
		for i = 1, harness.scaled(3000, 30000) do
			local name = "t" .. i
			state.topics[name] = topic(name)
			for p = 0, 2 do
				state.assignments[name .. ":" .. p] =
					('{"topic":"%s","partition":%d,"owner_id":"narad-0"}'):format(name, p)
			end
		end
		bolt.write(file, state)
		local killed = { 0, 0 }
		local function strike(which, argv, target, check)
			local began = proc.now_ms()
			argv.out = dir .. "/log"
			local whole = assert(proc.spawn(argv))
			assert.equal(0, (proc.wait(whole, 60000)))
			local took = proc.now_ms() - began
			check()
			os.execute("rm -rf " .. target .. " " .. target .. ".snapshots")
			local rounds = harness.scaled(8, 60)
			for i = 1, rounds do
				local pid, later = assert(proc.spawn(argv)), took * i // (rounds + 1)
				proc.sleep_ms(later)
				proc.kill(pid, proc.SIGKILL)
				local code = proc.wait(pid, 10000)
				if code == 0 then took = later end -- the first run was a slow one
				killed[which] = killed[which] + (code == 0 and 0 or 1)
				assert.is_true(not exists(target) or code == 0 or pcall(check))
				os.execute("rm -rf " .. target .. " " .. target .. ".snapshots")
			end
			assert.equal(0, (proc.wait(assert(proc.spawn(argv)), 60000)))
			check()
		end
		strike(1, { VEENA, "import", file, "--data", data }, data, function()
			local code, text = veena("export", "--data", data, dir .. "/check.db")
			os.execute("rm -rf " .. dir .. "/check.db*")
			assert(code == 0, text)
		end)
		strike(2, { VEENA, "export", "--data", data, out }, out, function()
			assert.same(state.topics, bolt.read(out).topics)
		end)
		local left = assert(io.popen("ls -d " .. dir .. "/*veena-* 2>/dev/null")):read("a")
		os.execute("rm -rf " .. dir)
		assert.equal("", left)
		assert.is_true(killed[1] > 0 and killed[2] > 0, "nothing was killed under way")
	end)
end)
