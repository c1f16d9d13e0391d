-- Applications that stall or leak their watches and connections keep neither members nor operators out.

local Fleet = require "cluster.fleet"
local bad_clients = require "cluster.bad_clients"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local stream = require "cluster.stream"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local PASSWORD = "secret-password"
local NOISY = "/v1/watch?domains=topics&prefix=noisy"
local ROUTES = "/v1/topics/noisy/routes/watch"
local MIB = 1 << 20

local function servers(count, connections, auth)
	return { nodes = count, alone = count == 1, steady = count > 1, auth = auth,
		flags = { "--own-partitions", "off", "--http-threads", "1", "--http-connections", tostring(connections) } }
end

local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
	return nil
end

local function metric(node, series)
	local body = node:get("/metrics", 200).body
	local _, stop = body:find("\n" .. series .. " ", 1, true)
	return stop and tonumber(body:match("%d+", stop))
end

describe("an application that leaks watches", function()
	local LEAKS = {
		{ "with logins", PASSWORD, ROUTES, "user app" },
		{ "without logins", nil, ROUTES, "address 127.0.0.1" },
		{ "in a broker's name, without that broker's grant", PASSWORD, "/v1/watch?member=b1", "user app" },
	}
	for _, leak in ipairs(LEAKS) do
		local name, password, target, holder = table.unpack(leak, 1, 4)
		Fleet.case("is named, and keeps no member or operator out, " .. name, { servers = servers(1, 128, password),
			datanodes = 2, topics = { { name = "t", partitions = 2, replicas = 2 } } }, function(fleet, c)
			local node = fleet.node
			bad_clients.set_up(c)
			local function wait_for_watchers(count)
				fleet:wait(count .. " watchers", function() return metric(node, "veena_watchers") == count end)
			end
			local function count_displaced() return metric(node, 'veena_watch_closed_total{reason="overloaded"}') end
			wait_for_watchers(2)
			assert.is_nil(find_reason(node, "connections_low"))
			local stop = bad_clients.start(c, "leak", 200, target)
			assert.matches(holder .. " holds 1%d%d$", find_reason(node, "connections_low").message)
			assert.is_true(metric(node, ('veena_http_top_client_connections{client="%s"}'):format(holder)) > 100)

			-- A new partition starts in sync, so only the displaced watch shows that b3 has opened its own.
			fleet:add_datanodes { "b3" }
			fleet:wait("b3 takes a watch slot", function() return count_displaced() >= 1 end)
			node:post("/v1/topics", { name = "late", partitions = 1, replicas = 3 }, 201)
			fleet:wait("in sync", "late", 3)
			wait_for_watchers(112) -- every slot
			fleet.sh:ok("veena dump", '"name":"late"')
			assert.is_true(count_displaced() >= 2)
			stop()
			fleet:wait("the alarm ends", function() return not find_reason(node, "connections_low") end)
		end)
	end

	Fleet.case("loses its oldest watch to another client, and is told why", { servers = servers(1, 32, PASSWORD) },
		function(fleet, c)
		bad_clients.set_up(c)
		local oldest = assert(stream.open(fleet.node, "domains=topics", nil, { Authorization = "Bearer " .. c.app_token }))
		bad_clients.start(c, "leak", 100, ROUTES)
		assert(stream.open(fleet.node, "domains=topics", nil, harness.as(c.credentials)))
		oldest:wait(10000, "the watch ends", function(event) return event.code == "overloaded" end)
	end)
end)

describe("leaked `veena watch` commands", function()
	for _, case in ipairs { { "with logins", PASSWORD }, { "without logins" } } do
		Fleet.case("do not keep the same user's dump out, " .. case[1], { servers = servers(1, 32, case[2]),
			topics = { { name = "t" } } }, function(fleet, c)
			local headers = c.credentials and harness.as(c.credentials) or {}
			headers["X-Veena-Client"] = "veena"
			local leaked = {}
			for i = 1, 28 do leaked[i] = assert(stream.open(fleet.node, "domains=topics", nil, headers)) end
			-- A watch that resumes is still refused. Otherwise the commands would displace each other for ever.
			fleet.node:get("/v1/watch?since=1", 503, headers)
			fleet.sh:ok("veena dump", '"name":"t"')
			leaked[1]:wait(10000, "the oldest watch ends", function(event) return event.code == "overloaded" end)
		end)
	end
end)

describe("an application that leaks silent connections", function()
	Fleet.case("is named, and keeps no member or operator out", { servers = servers(1, 64, PASSWORD) }, function(fleet, c)
		bad_clients.set_up(c)
		bad_clients.start(c, "idle", 2000, "/")
		local reason = fleet:wait("the alarm", function() return find_reason(fleet.node, "connections_low") end)
		assert.matches("address 127.0.0.1 holds", reason.message)
		-- Connections that were silent in the backlog give way at once. They do not wait again in a slot.
		fleet:wait("the backlog is worked off", function()
			return metric(fleet.node, "veena_http_evicted_total") > 1000
		end)
		fleet:add_datanodes { "b1", "b2" }
		fleet.sh:ok("veena topics create t --partitions 1 --replicas 2")
		fleet:wait("in sync", "t", 2)
	end)
end)

describe("an application that waits for an index from the future", function()
	Fleet.case("gives up its connections to other clients", { servers = servers(1, 32, PASSWORD) }, function(fleet, c)
		bad_clients.set_up(c)
		-- These fill the connections eight times, which takes 24 seconds if each read waits for its full time.
		bad_clients.start(c, "stall", 256, "/v1/topics?min_index=99999999")
		fleet.sh:ok("veena --timeout 15s topics", "noisy")

		bad_clients.start(c, "list", 64, "/v1/topics?min_index=99999999")
		fleet:add_datanodes { "b1", "b2" }
		fleet.sh:ok("veena topics create t --partitions 1 --replicas 2")
		fleet:wait("in sync", "t", 2)
	end)
end)

describe("watchers that stop reading their initial state", function()
	Fleet.case("do not keep a broker or a dump waiting", { servers = servers(1, 2048, PASSWORD) }, function(fleet, c)
		bad_clients.set_up(c)
		for i = 1, 40 do -- more than the kernel buffers for one connection
			fleet.node:post("/v1/topics", { name = "s" .. i, partitions = 1, replicas = 1,
				schema = { title = i .. ("x"):rep(200000) } }, 201)
		end
		bad_clients.start(c, "stall", 1000, "/v1/watch?initial=true&domains=schemas")
		fleet:add_datanodes { "b1", "b2" }
		fleet.node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201)
		fleet:wait("in sync", "t", 2)
		fleet.sh:ok("veena dump | grep -c '\"kind\":\"schema\"'", "40")
		assert.is_true(metric(fleet.node, "veena_watchers") > 300, "the others have overtaken most of the queue")
	end)
end)

-- ---- all of them, with crashes ----

local SHARDS = 6
local BROKERS = { "b1", "b2", "b3" }

-- Every owner appends its fencing token to the shard's file, ten times a second.
local SHARD = 'while :; do echo "$SHARD_TOKEN" >>"$0/shard-$SHARD_NUMBER"; sleep 0.1; done'

local function start_worker(c, name)
	local argv = datanodes.command(c, VEENA, "admin", "worker", "--topic", "jobs", "--name", name,
		"--", "sh", "-c", SHARD, c.dir)
	argv.out = ("%s/%s.worker.log"):format(c.dir, name)
	return c:spawn(argv)
end

local function shard_log(c, shard)
	local found, text = pcall(harness.read, ("%s/shard-%d"):format(c.dir, shard))
	return found and text or ""
end

local function wait_for_work(c)
	for shard = 0, SHARDS - 1 do
		local before = #shard_log(c, shard)
		harness.eventually(60000, ("shard %d runs"):format(shard), function() return #shard_log(c, shard) > before end)
	end
end

-- If two owners had run at once, the older token would follow the newer one. Returns the number of handovers.
local function check_one_owner(c)
	local handovers = 0
	for shard = 0, SHARDS - 1 do
		local newest
		for line in shard_log(c, shard):gmatch("(%d+)\n") do
			local token = math.tointeger(line)
			assert(token >= (newest or 0), ("shard %d ran with token %d after %s"):format(shard, token, newest))
			if newest and token > newest then handovers = handovers + 1 end
			newest = token
		end
	end
	return handovers
end

describe("stalled and leaked watchers #extended", function()
	local CONNECTIONS = harness.scaled(256, 4096)
	local STALLED = harness.scaled(150, 3000)

	Fleet.case("beside crashes give no shard two owners, and every member returns", {
		servers = servers(3, CONNECTIONS, PASSWORD),
		settings = { failover_after_s = harness.scaled(5, 10) },
		datanodes = BROKERS,
		topics = { { name = "t", partitions = 3, replicas = 3, min_in_sync = 2 },
			{ name = "jobs", stateless = true, partitions = SHARDS } },
	}, function(fleet, c)
		bad_clients.set_up(c)
		local workers = {}
		for i = 1, 3 do workers[i] = start_worker(c, "w" .. i) end
		wait_for_work(c)

		local function crash_server()
			local node = c.nodes[math.random(#c.nodes)]
			node:kill()
			c:leader()
			node:start():wait_ready()
		end
		local function crash_broker()
			local id = BROKERS[math.random(#BROKERS)]
			datanodes.kill(c, id)
			fleet:wait(id .. " leads nothing", function()
				for _, a in ipairs(datanodes.get(c, "/v1/topics/t/assignments").assignments) do
					if a.owner_id == id or a.owner_id == "" then return false end
				end
				return true
			end)
			datanodes.start(c, id)
		end
		local function crash_worker()
			local i = math.random(#workers)
			proc.kill(workers[i], proc.SIGKILL)
			proc.wait(workers[i], 5000)
			workers[i] = start_worker(c, "w" .. i)
		end

		for round = 1, harness.scaled(1, 8) do
			local stop_stalled = bad_clients.start(c, "stall", STALLED, NOISY)
			local stop_leak = bad_clients.start(c, "leak", CONNECTIONS, ROUTES)
			-- In odd rounds the servers end the stalled watches as slow, and in even ones those stay open.
			bad_clients.make_noise(c, round % 2 * 4 * MIB + MIB // 2)
			for _, node in ipairs(c.nodes) do node:get("/v1/health", 200) end
			-- The server is last, because its crash frees it of the stalled watchers.
			for _, crash in ipairs { crash_worker, crash_broker, crash_server } do
				crash()
				datanodes.post(c, "/v1/barrier", {}, 200)
				fleet:wait("in sync", "t", 3)
				wait_for_work(c)
				check_one_owner(c)
			end
			stop_stalled()
			stop_leak()
		end
		assert.is_true(check_one_owner(c) > 0, "no shard changed its owner")
	end)
end)
