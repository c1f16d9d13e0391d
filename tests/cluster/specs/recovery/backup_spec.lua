-- Backup, restore and recovery, drilled as they are needed: under load, with processes killed in the middle, and with
-- every machine gone but one file, or one disk.

local harness = require "cluster.harness"
local history = require "cluster.history"
local proc, read = harness.proc, harness.read
local run = require("cluster.release").run

local VEENA = os.getenv("VEENA") or "build/veena"

local function url_of(node) return "http://127.0.0.1:" .. node.http_port end

-- Runs the command; returns its exit code and all it printed.
local function veena(c, ...)
	local out = c.dir .. "/veena.out"
	os.remove(out)
	local pid = assert(proc.spawn { VEENA, out = out, ... })
	local code = proc.wait(pid, 60000)
	return code, read(out)
end

local function must(c, ...)
	local code, text = veena(c, ...)
	assert(code == 0, text)
	return text
end

local function is_there(path)
	local file = io.open(path, "rb")
	if file then file:close() end
	return file ~= nil
end

-- Runs the command again and again, each time killed a little later, until it is not killed any more. `between` looks
-- at what a kill left. Returns how many were killed.
local function kill_later_and_later(c, argv, between)
	local killed, delay = 0, 0
	argv.out = c.dir .. "/killed.out"
	while delay < 30000 do
		local pid = assert(proc.spawn(argv))
		local code, signal = proc.wait(pid, delay)
		if code == nil and type(signal) ~= "number" then
			proc.kill(pid, proc.SIGKILL)
			code = proc.wait(pid, 10000)
		end
		if code == 0 then return killed end
		assert(code == nil, "it ended by itself: " .. (code and read(argv.out) or ""))
		killed = killed + 1
		delay = harness.scaled(delay * 3 + 10, delay + 3)
		if between then between() end
	end
	error("it never came to its end")
end

-- Names that were answered 201 before `time`.
local function created_before(loads, time)
	local names = {}
	for _, load in ipairs(loads) do
		for _, line in ipairs(load.lines()) do
			if line.status == "201" and line.answered < time then names[#names + 1] = line.name end
		end
	end
	return names
end

local function must_hold(node, names)
	local here = {}
	for _, name in ipairs(node:topic_names()) do here[name] = true end
	for _, name in ipairs(names) do
		assert(here[name], node.id .. " lacks " .. name .. ", which was acknowledged")
	end
end

-- n1 has a directory that belongs to no cluster; the others come in empty.
local function begin_anew(c, first)
	for _, node in ipairs(c.nodes) do
		if node ~= first then
			node:wipe()
			node.joiner = true
		end
	end
	c.join = first:cluster_addr()
	first:start { "--bootstrap" }
	first:wait_ready()
	for _, node in ipairs(c.nodes) do
		if node ~= first then node:start():wait_ready() end
	end
	harness.eventually(20000, "all of them vote", function() return #first:status().voters == #c.nodes end)
end

describe("backup", function()
	harness.case("waits for a majority that comes back", {}, function(c)
		local here, back, gone = c.nodes[1], c.nodes[2], c.nodes[3]
		back:kill()
		gone:kill()
		harness.eventually(20000, "no leader is known", function() return (here:status().leader or "") == "" end)
		local out = c.dir .. "/waiting.out"
		local pid = assert(proc.spawn { VEENA, "--url", url_of(here), "backup", c.dir .. "/late.backup", out = out })
		assert(proc.wait(pid, 1000) == nil, "it did not wait")
		back:start()
		assert.equal(0, (proc.wait(pid, 30000)))
		assert.is_nil(read(out):find("no quorum", 1, true))
	end)

	harness.case("of a follower, under load, begins a cluster where everything was lost", {}, function(c)
		local loads = { history.start_load(c, "a"), history.start_load(c, "b") }
		harness.eventually(20000, "some topics", function() return #created_before(loads, math.huge) > 200 end)
		local old = c:leader():status().cluster_id
		local file = c.dir .. "/monday.backup"

		-- A leader that dies is none of the backup's business, nor is a client that dies.
		local from, leader = c:follower(), c:leader()
		must(c, "--url", url_of(from), "backup", c.dir .. "/sunday.backup")
		kill_later_and_later(c, { VEENA, "--url", url_of(from), "backup", file }, function()
			assert(not is_there(file) or must(c, "restore", file, "--check"))
		end)
		leader:kill()
		local begun = proc.now_ms()
		local said = must(c, "--url", url_of(from), "backup", file)
		assert(said:find("from " .. from.id, 1, true), said)
		assert(not is_there(file .. ".veena-part"))
		for _, load in ipairs(loads) do load.stop() end
		local acknowledged = created_before(loads, begun)
		for _, node in ipairs(c.nodes) do
			if node.pid then node:kill() end
			node:wipe()
		end

		assert(must(c, "restore", file, "--check"):find("can restore it", 1, true))
		kill_later_and_later(c, { VEENA, "restore", file, "--data", c.nodes[1].data })
		-- A run that was killed when all was done is repeated like any other; another file is refused.
		must(c, "restore", file, "--data", c.nodes[1].data)
		local code, text = veena(c, "restore", c.dir .. "/sunday.backup", "--data", c.nodes[1].data)
		assert(code == 1 and text:find("is not empty", 1, true), text)

		begin_anew(c, c.nodes[1])
		assert.not_equal(old, c.nodes[1]:status().cluster_id)
		c.nodes[2]:post("/v1/topics", { name = "anew", partitions = 3 }, 201)
		c:settle()
		for _, node in ipairs(c.nodes) do must_hold(node, acknowledged) end
	end)

	-- It receives a snapshot whose configuration has its name with the lost disk.
	harness.case("begins a cluster whose first server can lose its disk and rejoin #extended", {}, function(c)
		local first = c.nodes[1]
		must(c, "--url", url_of(c:leader()), "backup", c.dir .. "/backup")
		for _, node in ipairs(c.nodes) do node:kill() end
		first:wipe()
		must(c, "restore", c.dir .. "/backup", "--data", first.data)
		begin_anew(c, first)
		c:settle()
		first:stop()
		first:wipe()
		c:leader()
		first:start():wait_ready()
		must(c, "--url", url_of(first), "health", "--wait", "--scope", "servers", "--timeout", "30s")
		assert.is_nil(first:log():find("this node's own id", 1, true))
	end)

	-- An image that was changed and given the right hash again can fail while its records are counted.
	it("that breaks off while it is counted is shown as far as it was", function()
		local path = os.tmpname()
		assert(assert(io.open(path, "w")):write([[
			local json, offline = require "veena.json", require "veena.offline"
			function offline.restore()
				return json.encode{ index = 7, term = 1, time_ms = 0, cluster_id = "c", servers = { "n1" }, sha256 = "s",
					records = { topics = 5 } }, "it is damaged"
			end
			local kit = { need_data = function() end, finish = function(_, report, _, show) show(json.decode(report)) end }
			require "veena.commands.backup"(function(v)
				if v.name == "restore" then v.run(nil, { args = { "f" }, options = {} }) end
			end, kit)]])):close()
		local pipe = assert(io.popen(("%s run %s 2>&1"):format(VEENA, path)))
		local text = pipe:read("a")
		pipe:close()
		os.remove(path)
		assert.matches("holds +5 topics\n", text)
	end)

	harness.case("that is damaged or cut short is refused, and one that breaks off leaves nothing",
		{ nodes = 1, auth = "correct horse" }, function(c)
		local node = c.nodes[1]
		local secret = c.dir .. "/admin-password"
		local at = { "--url", url_of(node), "--user", "admin", "--password-file", secret }
		local function as_admin(...)
			local words = { table.unpack(at) }
			for _, word in ipairs { ... } do words[#words + 1] = word end
			return table.unpack(words)
		end

		local schema = { type = "object", description = ("x"):rep(200000) }
		for i = 1, 10 do node:post("/v1/topics", { name = "t" .. i, partitions = 3, schema = schema }, 201) end
		local file = c.dir .. "/whole"
		must(c, as_admin("backup", file))
		local bytes = read(file)

		local bad, data = c.dir .. "/bad", c.dir .. "/restored"
		for what, text in pairs {
			["cut short"] = bytes:sub(1, #bytes // 2),
			["without its end"] = bytes:sub(1, -2),
			["another byte in the middle"] = bytes:sub(1, #bytes // 2) .. "\xff\x00" .. bytes:sub(#bytes // 2 + 3),
			["another hash"] = bytes:sub(1, -3) .. (bytes:sub(-2, -2) == "0" and "1" or "0") .. "\n",
			["empty"] = "",
		} do
			assert(assert(io.open(bad, "wb")):write(text)):close()
			local code, said = veena(c, "restore", bad, "--data", data)
			assert(code == 1 and said:find("corrupt", 1, true), what .. ": " .. said)
			assert.equal("predecessor\n", run("ls %s", data), what)
		end

		-- Who may look at all but users may not have their passwords' hashes.
		node:post("/v1/users", { username = "looker", password = "looks only 1", grants = {
			{ action = "observe" } } }, 201)
		assert.equal(403, node:get("/v1/cluster/backup", nil, harness.as("looker:looks only 1")).status)

		-- The node dies when the client has a part of it.
		local port, half = proc.free_ports(1)[1], c.dir .. "/half"
		local proxy = c.dir .. "/proxy"
		local torn = c:spawn { "lua5.4", "tests/cluster/programs/torn.lua", tostring(port), tostring(node.http_port),
			"1000000",
			out = proxy }
		harness.eventually(5000, "the proxy listens", function() return is_there(proxy) and read(proxy) ~= "" end)
		at[2] = "http://127.0.0.1:" .. port
		local pid = assert(proc.spawn { VEENA, out = c.dir .. "/half.out", as_admin("backup", half) })
		harness.eventually(10000, "a part has come", function()
			local part = io.open(half .. ".veena-part", "rb")
			local size = part and part:seek("end") or 0
			if part then part:close() end
			return size > 0
		end)
		node:kill()
		proc.kill(torn, proc.SIGKILL)
		local code = proc.wait(pid, 20000)
		assert(code == 1 or code == 3, tostring(code))
		assert(not is_there(half) and not is_there(half .. ".veena-part"))
	end)
end)

describe("recovery", function()
	harness.case("begins a cluster with the one disk that is left", {}, function(c)
		local loads = { history.start_load(c, "a"), history.start_load(c, "b") }
		harness.eventually(20000, "some topics", function() return #created_before(loads, math.huge) > 200 end)
		-- Two machines burn under load. The third led, so it has all that was acknowledged until a majority said so.
		local left, certain
		harness.eventually(20000, "a leader that a majority confirms", function()
			left = c:leader()
			certain = proc.now_ms()
			return left:get("/v1/topics?limit=1&consistency=strong").status == 200 and left:status().role == "leader"
		end)
		for _, node in ipairs(c.nodes) do
			if node ~= left then node:kill() end
		end
		local old = left:status().cluster_id
		left:kill()
		for _, load in ipairs(loads) do load.stop() end
		local acknowledged = created_before(loads, certain)

		local words = { "recover", "--data", left.data, "--id", left.id }
		local code, text = veena(c, table.unpack(words))
		assert(code == 2 and text:find("at index", 1, true) and text:find("--yes", 1, true), text)
		code, text = veena(c, "recover", "--dry-run", table.unpack(words, 2))
		assert(code == 0 and text:find("would start a new cluster at index", 1, true), text)
		code, text = veena(c, "--yes", "recover", "--data", left.data, "--id", "another")
		assert(code == 1 and text:find('belongs to node "' .. left.id, 1, true), text)
		local refused = 0
		kill_later_and_later(c, { VEENA, "--yes", table.unpack(words) }, function()
			-- Half way no node starts on it; before that it is this node's directory still.
			if not is_there(left.data .. "/fsm.salvaged") then return end
			left:start()
			assert.equal(3, (left:wait_exit()))
			refused = refused + 1
		end)
		assert(refused == 0 or left:log():find("run `veena recover` again", 1, true))

		begin_anew(c, left)
		assert.not_equal(old, left:status().cluster_id)
		c:settle()
		for _, node in ipairs(c.nodes) do must_hold(node, acknowledged) end
	end)
end)
