-- Disk space comes back: compact snapshots and backups, online compaction, and recovery from a full disk.

local harness = require "cluster.harness"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local MIB = 1 << 20

local function shell(format, ...)
	local pipe = assert(io.popen(format:format(...) .. " 2>&1"))
	local text = pipe:read("a")
	assert(pipe:close(), text)
	return text
end

local function create(node, name, bytes)
	return node:post("/v1/topics", { name = name, labels = { note = name },
		schema = { description = name:rep(bytes // #name) } })
end

describe("compaction", function()
	harness.case("shrinks every server during writes and leaves no deleted text", { auth = "s3cret-pass" }, function(c)
		local leader = c:leader()
		for i = 1, 60 do
			assert.equal(201, create(leader, i .. "-erased", i % 2 == 0 and 100000 or 50).status)
			assert.equal(201, create(leader, i .. "-kept", 50).status)
		end
		leader:post("/v1/cluster/snapshot", {}, 200)
		for i = 1, 60 do leader:delete("/v1/topics/" .. i .. "-erased", 204) end
		c:settle()
		local function check(what, bytes)
			assert(#bytes < 2 * MIB, ("%s has %d bytes"):format(what, #bytes))
			assert(bytes:find("60-kept", 1, true), what .. " lacks live data")
			assert(not bytes:find("erased", 1, true), what .. " holds deleted data")
		end
		check("the backup", leader:get("/v1/cluster/backup", 200).body)

		local term, written = leader:status().term, 0
		local pipe = assert(io.popen(("%s --url 127.0.0.1:%d --user admin --password-file %s/admin-password "
			.. "compact --all 2>&1; touch %s/done"):format(VEENA, leader.http_port, c.dir, c.dir)))
		repeat
			written = written + 1
			leader:patch("/v1/topics/1-kept", { labels = { count = tostring(written) } }, 200)
			for _, node in ipairs(c.nodes) do node:get("/v1/topics/2-kept", 200) end
		until os.remove(c.dir .. "/done")
		local printed = pipe:read("a")
		pipe:close()
		c:settle()
		for _, node in ipairs(c.nodes) do
			assert.matches(node.id .. ": compacted the database from", printed)
			assert.equal(tostring(written), node:get("/v1/topics/1-kept", 200).json.labels.count)
			assert.equal(term, node:status().term)
			check(node.id .. "'s database", harness.read(node.data .. "/fsm.mdb"))
			check(node.id .. "'s snapshots", shell("cat %s/snapshots/*", node.data))
		end
	end)
end)

describe("a full disk", function()
	local function case(name, fn)
		it(name, function()
			local dir = assert(proc.mkdtemp("/tmp/veena-disk-"))
			if not os.execute("mount -t tmpfs -o size=80m none " .. dir .. " 2>/dev/null") then
				os.remove(dir)
				return pending("a file system cannot be mounted here")
			end
			local c = harness.new { alone = true, nodes = 1 }
			c.nodes[1].data = dir
			local ok, why = xpcall(function() fn(c.nodes[1]:start():wait_ready()) end, debug.traceback)
			if not ok then harness.show_logs(c) end
			c:close()
			shell("umount %s && rmdir %s", dir, dir)
			assert(ok, why)
		end)
	end

	local function wait_for_alarm(node)
		harness.eventually(10000, "the alarm", function() return node:get("/v1/status").body:find('"disk_low"') end)
	end

	case("that veena filled is freed by deleting topics", function(node)
		local count = 0
		repeat
			count = count + 1
			local r = create(node, "t" .. count, 100000)
			assert(r.status == 201 or r.json.code == "storage_full", r.body)
		until r.status ~= 201
		assert.is_true(count > 50)
		node:kill()
		node:start():wait_ready()
		for i = 1, count - 1 do node:delete("/v1/topics/t" .. i, 204) end
		harness.eventually(20000, "creates succeed", function() return create(node, "again", 100).status == 201 end)
		node:post("/v1/cluster/compact", {}, 200)
		-- Two log segments and the ballast remain.
		assert.is_true(tonumber(shell("du -sb %s", node.data):match("%d+")) < 34 * MIB)
	end)

	for _, source in ipairs { "the log", "a snapshot" } do
		local tag = source == "a snapshot" and "" or " #extended"
		case("that another program filled allows deletes, registration and a rebuild from " .. source .. tag, function(node)
			local function fill() os.execute(("head -c 80M /dev/zero >>%s/filler 2>/dev/null"):format(node.data)) end
			for i = 1, 60 do assert.equal(201, create(node, "t" .. i, 100000).status) end
			if source == "a snapshot" then node:post("/v1/cluster/snapshot", {}, 200) end
			fill()
			wait_for_alarm(node)
			assert.equal("storage_full", create(node, "refused", 100).json.code)
			node:delete("/v1/topics/t1", 204)
			node:kill()
			assert(os.remove(node.data .. "/fsm.mark")) -- untrusted, as after a power cut
			fill()
			node:start():wait_ready()
			wait_for_alarm(node)
			node:post("/v1/cluster/members", { id = "b1", addr = "127.0.0.1:9092" }, 201)
			node:delete("/v1/topics/t2", 204)
			assert.equal(58, #node:topic_names())
			assert(os.remove(node.data .. "/filler"))
			harness.eventually(10000, "creates succeed", function() return create(node, "again", 100).status == 201 end)
		end)
	end
end)
