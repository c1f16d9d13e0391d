-- Snapshots in real processes: logs are cut behind them, who was away gets one while writes go on, starts use them.

local harness = require "cluster.harness"
local history = require "cluster.history"
local http, proc = harness.http, harness.proc

local OFTEN = { "--snapshot-entries", "50", "--snapshot-interval-s", "1" }
local NEVER = { "--snapshot-entries", "1000000000" }

local function create(node, prefix, first, last)
	for i = first, last do node:post("/v1/topics", { name = prefix .. "-" .. i, partitions = 3 }, 201) end
end

local function take(node)
	return node:post("/v1/cluster/snapshot", nil, 200, { ["X-Veena-Client"] = "test" }).json
end

-- Paths of a node's snapshots, the newest first.
local function snapshots(node)
	local found = {}
	local pipe = assert(io.popen("ls '" .. node.data .. "/snapshots'"))
	for name in pipe:lines() do
		local index = assert(tonumber(name:match("^(%d+)%-%d+%.mdb$")), name)
		found[#found + 1] = { index = index, path = node.data .. "/snapshots/" .. name }
	end
	pipe:close()
	table.sort(found, function(a, b) return a.index > b.index end)
	return found
end

-- The next start must not believe fsm.mdb: so it is after a power cut.
local function distrust(node)
	assert(os.remove(node.data .. "/fsm.mark"))
end

local function metric(node, name)
	local value = node:get("/metrics", 200).body:match("\n" .. name .. " (%S+)")
	return assert(tonumber(value), name)
end

local function logged(node, text)
	return node:log():find(text, 1, true) ~= nil
end

local function size_of(path)
	local file = assert(io.open(path, "rb"))
	local size = file:seek("end")
	file:close()
	return size
end

local function cut_to(bytes_of)
	return function(path) assert(os.execute(("truncate -s %d '%s'"):format(bytes_of(size_of(path)), path))) end
end

local function flip_at(place_of)
	return function(path)
		local file = assert(io.open(path, "r+b"))
		local at = place_of(size_of(path), file)
		file:seek("set", at)
		local byte = file:read(1)
		file:seek("set", at)
		assert(file:write(string.char(byte:byte() ~ 1)))
		file:close()
	end
end

-- Nothing left, a byte, half, all but one; a bit in the header, in the middle, at the end.
local DAMAGES = {
	cut_to(function() return 0 end), cut_to(function() return 1 end), cut_to(function(size) return size // 2 end),
	cut_to(function(size) return size - 1 end), flip_at(function() return 16 end),
	flip_at(function(size) return size // 2 end), flip_at(function(size) return size - 1 end),
}

describe("a follower that was away", function()
	-- Killed while the others cut their logs past it; it comes back, gets an image, and nothing acknowledged is missing.
	harness.case("gets an image while writes go on", { flags = OFTEN }, function(c)
		local loads = { history.start_load(c, "a"), history.start_load(c, "b") }
		local away = c:follower()
		for _ = 1, harness.scaled(2, 10) do
			local had = away:status().applied_index
			away:kill()
			harness.eventually(30000, "the leader's log begins behind what the other has", function()
				return c:leader():status().log_first > had + 100
			end)
			local before = proc.now_ms()
			away:start():wait_ready()
			assert.is_true(metric(away, "veena_metastore_images_installed_total") >= 1)
			harness.eventually(10000, "writes went on", function() return history.first_created(loads, before) end)
			assert.is_true(away:status().log_first > 1)
		end
		for _, load in ipairs(loads) do load.stop() end
		c:settle()
		history.check(c, loads)
		-- It is a whole member: alone with one other it is the majority.
		for _, node in ipairs(c.nodes) do
			if node ~= away and node:status().role ~= "leader" then
				node:kill()
				break
			end
		end
		c:leader():post("/v1/topics", { name = "last", partitions = 3 }, 201)
		harness.eventually(5000, "it is there", function() return away:get("/v1/topics/last").status == 200 end)
	end)

	-- F17: the image is not in before the others have made the next two: its disk waits for that. What comes behind the
	-- image is kept until it is in, so one is enough; only who leads anew may not have kept it.
	harness.case("F17: catches up when logs are cut before the image is in #extended",
		{ flags = OFTEN, faults = true }, function(c)
		local term = c:leader():status().term
		local bulk, schema = {}, { type = "object", description = ("v"):rep(200000) }
		for i = 1, harness.scaled(10, 100) do -- each is more than a chunk
			bulk["bulk-" .. i] = true
			c:leader():post("/v1/topics", { name = "bulk-" .. i, partitions = 3, schema = schema }, 201)
		end
		local load = history.start_load(c, "a")
		local away = c:follower()
		local had = away:status().applied_index
		away:kill()
		harness.eventually(30000, "the leader's log begins behind what the other has", function()
			return c:leader():status().log_first > had + 100
		end)
		away:faults { strike = { at = "pwrite fsm.restore", how = "h" } }
		away:start()
		harness.eventually(10000, "an image is on its way", function() return logged(away, "raft.snapshot") end)
		local before = metric(c:leader(), "veena_metastore_snapshots_total")
		harness.eventually(60000, "the others have made two more", function()
			return metric(c:leader(), "veena_metastore_snapshots_total") >= before + harness.scaled(2, 10)
		end)
		assert.is_false(logged(away, "snapshot.installed"))
		away:faults {}
		harness.eventually(60000, "the image is in", function() return logged(away, "snapshot.installed") end)
		away:wait_ready(20000)
		load.stop()
		c:settle()
		history.check(c, { load }, bulk)
		local _, installed = away:log():gsub("snapshot%.installed", "")
		assert.is_true(installed == 1 or c:leader():status().term > term, installed .. " images")
	end)
end)

describe("a snapshot", function()
	-- Its copy hangs behind the first pages: nobody waits for it, and it is of what was applied when it began.
	harness.case("is taken while others write", { alone = true, nodes = 1, flags = NEVER, faults = true }, function(c)
		local node = c.nodes[1]
		create(node, "a", 1, 20)
		node:faults { strike = { at = "pwrite fsm.snapshot-#", how = "h", passed = 1 } }
		local conn = assert(http.connect(node.http_port, 60))
		assert(conn:send(http.format("POST", "/v1/cluster/snapshot", nil, { ["X-Veena-Client"] = "test" })))
		harness.eventually(5000, "the copy has begun", function()
			return os.execute("test -s '" .. node.data .. "'/fsm.snapshot-*")
		end)
		local before = node:status().applied_index
		create(node, "b", 1, 50)
		assert.is_true(node:status().applied_index >= before + 50)
		for i = 1, 50 do node:get("/v1/topics/b-" .. i, 200) end
		assert.equal(0, #snapshots(node))
		node:faults {}
		local taken = assert(conn:receive("POST"))
		conn:close()
		assert.equal(200, taken.status, taken.body)
		assert.is_true(taken.json.index <= before)
	end)

	-- Snapshot, log, state and all that goes with them, however careless the shell that started it was.
	harness.case("is its owner's alone, as everything beside it", {
		alone = true, nodes = 1, flags = NEVER, start = false,
	}, function(c)
		local node = c.nodes[1]
		node.under = { "/bin/sh", "-c", 'umask 0; exec "$0" "$@"' }
		node:start():wait_ready()
		create(node, "a", 1, 5)
		node:post("/v1/cluster/snapshot", {}, 200)
		local pipe = assert(io.popen(("find '%s' -printf '%%y %%m %%P\\n'"):format(node.data)))
		local seen = {}
		for kind, mode, path in pipe:read("a"):gmatch("(%a) (%d+) ([^\n]*)\n") do
			assert.equal(kind == "d" and "700" or "600", mode, path)
			seen[path:match("^snapshots/.*mdb") and "a snapshot" or path] = true
		end
		pipe:close()
		for _, path in ipairs { "a snapshot", "wal", "fsm.mdb", "fsm.mark", "node", "LOCK" } do assert(seen[path], path) end
	end)
end)

describe("a start", function()
	-- fsm.mdb is not to be believed: the newest snapshot and the log behind it give everything back.
	harness.case("rebuilds the state from a snapshot and the log", { alone = true, nodes = 1, flags = NEVER }, function(c)
		local node = c.nodes[1]
		create(node, "a", 1, 40)
		assert.is_true(take(node).index > 40)
		create(node, "b", 1, 40)
		local digest = c:settle()
		node:kill()
		distrust(node)
		node:start():wait_ready()
		node:wait_said("restored fsm.mdb from a snapshot")
		harness.eventually(5000, "all of it", function() return node:status().digest.index >= digest.index end)
		assert.equal(80, #node:topic_names())
	end)

	-- F16: the newest snapshot is damaged: the older one and a longer piece of the log, never less than there was.
	harness.case("F16: passes over a damaged snapshot", { alone = true, nodes = 1, flags = NEVER }, function(c)
		local node = c.nodes[1]
		for round = 1, 3 do
			create(node, "r" .. round, 1, 20)
			take(node)
		end
		create(node, "last", 1, 5)
		harness.eventually(5000, "the oldest is gone", function() return #snapshots(node) == 2 end)
		for _, damage in ipairs(DAMAGES) do
			node:stop()
			distrust(node)
			local newest = snapshots(node)[1]
			damage(newest.path)
			node:start():wait_ready()
			node:wait_said("snapshot.damaged")
			node:wait_said(newest.path)
			assert.equal(65, #node:topic_names())
			harness.eventually(10000, "a good one takes its place", function()
				return node:status().snapshot_index > newest.index or nil
			end)
			take(node)
		end
	end)

	-- F16: the state of a stopped node is damaged: it is made anew, or the node refuses, or finds it when it compares the
	-- whole with its digests, and says which file; in the end everything is there. The rest of the cluster sees no delete.
	harness.case("F16: does not live on a damaged state", { flags = NEVER }, function(c)
		local node = c:follower()
		create(c:leader(), "a", 1, 40)
		take(node)
		create(c:leader(), "b", 1, 25)
		-- The first is found for certain; where the others hit nothing that is in use there is nothing to find.
		local function in_a_record(_, file) return assert(file:read("a"):find('"name":"b-25"', 1, true)) + 9 end
		for number, damage in ipairs { flip_at(in_a_record), table.unpack(DAMAGES) } do
			c:settle()
			node:stop()
			os.remove(node.log_path)
			damage(node.data .. "/fsm.mdb")
			node:start()
			local ended = harness.eventually(60000, "it is compared, or the node ends", function()
				local code = node:ended()
				if code then return code end
				if node:status().stopped then -- and says why for a while, unless it is told to go
					node:signal(proc.SIGTERM)
					return (node:wait_exit())
				end
				return number > 1 and node:is_ready() and
					metric(node, "veena_metastore_scrub_rounds_total") >= harness.scaled(0, 1)
			end)
			if ended ~= true then
				assert.is_true(ended == 3 or ended == 4, "damage " .. number .. ": it ended with " .. ended)
				assert.is_true(logged(node, "fsm.mdb"))
				node:start():wait_ready()
			end
			assert.equal(65, #node:topic_names(), "damage " .. number)
		end
		c:settle()
		for _, entry in ipairs(c:leader():get("/v1/log?limit=1000", 200).json.entries) do
			for _, command in ipairs(entry.commands or {}) do assert.is_nil(command.name:find("delete", 1, true)) end
		end
	end)

	-- Left-over files of work that was cut short go.
	harness.case("removes what was left over", { alone = true, nodes = 1, flags = NEVER }, function(c)
		local node = c.nodes[1]
		create(node, "a", 1, 5)
		node:kill()
		for _, name in ipairs { "fsm.snapshot-0123456789abcdef", "fsm.restore" } do
			assert(assert(io.open(node.data .. "/" .. name, "wb")):write("half")):close()
		end
		node:start():wait_ready()
		assert.equal(5, #node:topic_names())
		for _, name in ipairs { "fsm.snapshot-0123456789abcdef", "fsm.restore" } do
			assert.is_nil(io.open(node.data .. "/" .. name))
		end
	end)
end)
