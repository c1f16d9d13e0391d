-- Room in the state's file: readers that stop, topics that come and go, a map that is full. What was deleted is used
-- again, and nobody has to do anything for it.

local harness = require "cluster.harness"
local http, proc = harness.http, harness.proc

local MIB = 1 << 20

local function metric(node, name)
	local value = node:get("/metrics", 200).body:match("\n" .. name .. " (%S+)")
	return (assert(tonumber(value), name))
end

local function labels_of(bytes)
	local labels = {}
	for i = 1, bytes // 250 do labels["k" .. i] = ("v"):rep(250) end
	return labels
end

-- An answer that the kernel took whole is given; its client is one without a request.
local SHORT_PATIENCE = { "--http-answer-ms", "5000", "--http-idle-ms", "5000", "--http-connections", "2000" }

describe("clients that hardly read", function()
	-- F24: a thousand that asked for a long list and read one byte of it, and one that takes a backup at 1 KiB/s, beside
	-- writes. No old page is kept for them, and they are cut off when they have had their time.
	harness.case("F24: keep no old pages and are cut off",
		{ alone = true, nodes = 1, flags = SHORT_PATIENCE }, function(c)
			local node = c.nodes[1]
			local clients, each = harness.scaled(1, 4), harness.scaled(100, 250)
			local labels = http.encode(labels_of(6000))
			for i = 1, 1000 do
				node:post("/v1/topics", ('{"name":"t-%d","partitions":3,"labels":%s}'):format(i, labels), 201)
			end
			local before = metric(node, "veena_metastore_fsm_bytes")
			for i = 1, clients do
				c:spawn { "lua5.4", "tests/cluster/programs/slow.lua", tostring(each), tostring(node.http_port),
					"/v1/topics?limit=1000",
					c.dir .. "/slow-" .. i }
			end
			c:spawn { "lua5.4", "tests/cluster/programs/slow.lua", "1", tostring(node.http_port), "/v1/cluster/backup",
				c.dir .. "/slow-" .. clients + 1, "1024" }
			c:spawn { "lua5.4", "tests/cluster/programs/churn.lua", "x", c.dir .. "/churn", "500", tostring(node.http_port) }
			local until_ms = proc.now_ms() + harness.scaled(2000, 60000)
			harness.eventually(60000, "all have begun to read", function()
				for i = 1, clients + 1 do
					if not io.open(c.dir .. "/slow-" .. i) then return false end
				end
				return true
			end)
			local oldest = 0
			harness.eventually(70000, "writes went on for a while", function()
				oldest = math.max(oldest, metric(node, "veena_metastore_oldest_read_seconds"))
				return proc.now_ms() > until_ms
			end)
			assert.is_true(oldest < 4, "a reader kept its pages for " .. oldest .. " s") -- who kept them would for 5
			-- A thread that still holds the slow clients' responses refuses other requests.
			local after = harness.eventually(30000, "the metrics", function()
				return metric(node, "veena_metastore_fsm_bytes")
			end)
			assert.is_true(after < 2 * before, ("%d bytes grew to %d"):format(before, after))
			harness.eventually(30000, "they are cut off", function()
				local open, timed_out = metric(node, "veena_http_connections"), metric(node, "veena_http_timeouts_total")
				return open < 10 and timed_out > 0, ("%d open, %d timed out"):format(open, timed_out)
			end)
			node:post("/v1/topics", { name = "last", partitions = 3 }, 201)
		end)

	-- F24: who is killed reads no more: its places in the table of readers are free again.
	harness.case("F24: keep no place when their process is killed", { alone = true, nodes = 1 }, function(c)
		local node = c.nodes[1]
		for _ = 1, harness.scaled(3, 200) do
			node:get("/v1/topics", 200)
			node:kill()
			node:start():wait_ready()
		end
		local pipe, readers = assert(io.popen("mdb_stat -n -r '" .. node.data .. "/fsm.mdb' 2>&1")), 0
		for line in pipe:lines() do
			local pid = line:match("^%s*(%d+)%s+%x+%s+[%d-]+$")
			if pid then
				assert.equal(node.pid, tonumber(pid))
				readers = readers + 1
			end
		end
		pipe:close()
		assert.is_true(readers > 0)
	end)
end)

local AT_ONCE = 20 -- requests under way: they share a sync

-- One request on each connection, then the answers.
local function ask_all(conns, method, name_of)
	for i, conn in ipairs(conns) do
		local name = name_of(i)
		assert(conn:send(method == "POST" and http.format("POST", "/v1/topics", { name = name, partitions = 3 })
			or http.format("DELETE", "/v1/topics/" .. name)))
	end
	for _, conn in ipairs(conns) do
		local r = assert(conn:receive(method))
		assert(r.status < 300, r.body)
	end
end

-- Creates and deletes `count` topics; milliseconds of the fastest twentieth, so that a busy machine counts little.
local function churn(node, round, count)
	local conns, piece, best = {}, count // 20, math.huge
	for i = 1, math.min(AT_ONCE, piece) do conns[i] = assert(http.connect(node.http_port, 20)) end
	assert(piece % #conns == 0)
	for _, method in ipairs { "POST", "DELETE" } do
		for from = 1, count, piece do
			local begun = proc.now_ms()
			for first = from, from + piece - 1, #conns do
				ask_all(conns, method, function(i) return ("c-%d-%d"):format(round, first + i) end)
			end
			best = math.min(best, proc.now_ms() - begun)
		end
	end
	for _, conn in ipairs(conns) do conn:close() end
	return best
end

describe("topics that come and go", function()
	-- F25: the pages they leave are used again: neither the file nor the time of a commit grows.
	harness.case("F25: leave a file as large and commits as fast as before",
		{ alone = true, nodes = 1, disk = true }, function(c)
		local node = c.nodes[1]
		local rounds, count = harness.scaled(5, 20), harness.scaled(100, 20000)
		local second_ms, second_bytes, last_ms
		for round = 1, rounds do
			last_ms = churn(node, round, count)
			if round == 2 then second_ms, second_bytes = last_ms, metric(node, "veena_metastore_fsm_bytes") end
		end
		local bytes = metric(node, "veena_metastore_fsm_bytes")
		assert.is_true(bytes <= 2 * second_bytes,
			("%d bytes after 2 rounds, %d after %d"):format(second_bytes, bytes, rounds))
		-- A hundred topics say nothing of time.
		if harness.scaled(false, true) then
			assert.is_true(last_ms <= 1.5 * second_ms,
				("%.0f ms in round 2, %.0f ms in round %d"):format(second_ms, last_ms, rounds))
		end
	end)
end)

-- The map is as large as the address space allows: so a small one is had.
local SMALL_MAP = { "sh", "-c", 'ulimit -v 510000; ulimit -s 512; exec "$0" "$@"' }

if harness.scaled(false, true) then
	describe("a map that is full", function()
		harness.case("F23: refuses creates and not deletes, and recovers by itself",
			{ alone = true, nodes = 1, start = false, disk = true }, function(c)
				local node = c.nodes[1]
				node.under, node.env = SMALL_MAP, { "MALLOC_ARENA_MAX=1" }
				node:start():wait_ready()
				local conn = assert(http.connect(node.http_port, 20))
				local labels, n = labels_of(7750), 0
				local refused
				repeat
					n = n + 1
					refused = assert(conn:request("POST", "/v1/topics", { name = "t-" .. n, partitions = 3, labels = labels }))
				until refused.status ~= 201
				conn:close()
				assert.equal(503, refused.status, refused.body)
				assert.equal("storage_full", refused.json.code)
				assert.truthy(refused.json.error:find("the database of the leader n1", 1, true), refused.body)
				assert.is_nil(refused.body:find("MDB", 1, true))
				assert.is_true(metric(node, "veena_metastore_fsm_used_bytes") > 16 * MIB)
				node:get("/v1/topics/t-1", 200)
				for i = 1, 100 do node:delete("/v1/topics/t-" .. i, 204) end
				node:post("/v1/topics", { name = "again", partitions = 3, labels = labels }, 201)
				node:stop()
			end)
	end)
end
