-- Damage on one server reaches neither the other servers nor a broker's data.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local ONE = { alone = true, nodes = 1, flags = { "--own-partitions", "off" } }

-- Replaces bytes in place, so that a running node's map sees them.
local function damage(node, from, to)
	local file = assert(io.open(node.data .. "/fsm.mdb", "r+b"))
	local bytes = file:read("a")
	local at = assert(bytes:find(from, 1, true))
	while at do
		assert(file:seek("set", at - 1) and file:write(to))
		at = bytes:find(from, at + 1, true)
	end
	assert(file:close())
end

local function wait_verified(node)
	harness.eventually(10000, node.id .. " is verified", function() return node:status().database.verified end)
end

local function restart_after_stop(node)
	harness.eventually(10000, node.id .. " stops", function() return node:status().stopped end)
	node:signal(harness.proc.SIGTERM)
	assert.equal(4, (node:wait_exit()))
	wait_verified(node:start():wait_ready())
end

-- Returns the path that confirms whether b1 holds its partition.
local function place_on_broker(node)
	Fleet.build(node.cluster):add_broker("b1", { addr = "127.0.0.1:9001", heartbeats = false })
	local id = node:post("/v1/topics", { name = "orders" }, 201).json.id
	wait_verified(node)
	return "/v1/confirm/topics/orders/partitions/0?member=b1&id=" .. id, id
end

describe("a damaged database", function()
	local function has_file(node, name) return os.execute(("test -e %s/%s"):format(node.data, name)) end

	harness.case("is rebuilt by the next start, whatever the damage did to the last one", ONE, function(c)
		local node = c.nodes[1]
		for i = 1, 30 do node:post("/v1/topics", { name = "t" .. i }, 201) end
		for _, fill in ipairs { "\x5a", "\0", "\xff", "\2" } do
			node:stop()
			os.remove(node.data .. "/fsm.stale")
			local file <close> = assert(io.open(node.data .. "/fsm.mdb", "r+b"))
			local size = file:seek("end")
			assert(file:seek("set", 4 * 4096) and file:write(fill:rep(size - 4 * 4096)) and file:flush())
			node:start()
			harness.eventually(10000, "the file is given up", function()
				return has_file(node, "fsm.stale") or not has_file(node, "fsm.mark"), node:log()
			end)
			node:kill()
			wait_verified(node:start():wait_ready())
			assert.equal(30, #node:get("/v1/topics?limit=100", 200).json.topics)
		end
	end)

	harness.case("is not suspected after a signal from outside", ONE, function(c)
		local node = c.nodes[1]
		for _, signal in ipairs { harness.proc.SIGKILL, 6 } do
			node:post("/v1/topics", { name = "t" .. signal }, 201)
			node:signal(signal)
			node:wait_exit()
			node:start():wait_ready()
			assert.is_nil((has_file(node, "fsm.stale")))
		end
	end)
end)

describe("a damaged record", function()
	harness.case("on the leader is not written back through the log", { auth = "test password" }, function(c)
		local leader = c:leader()
		leader:post("/v1/topics", { name = "t", retention_ms = 904800000 }, 201)
		wait_verified(leader)
		damage(leader, '"retention_ms":9', '"retention_ms":1')
		assert.equal("none", leader:patch("/v1/topics/t", { partitions = 4 }, 503).json.outcome)
		restart_after_stop(leader)
		c:settle()
		for _, node in ipairs(c.nodes) do assert.equal(904800000, node:get("/v1/topics/t", 200).json.retention_ms) end
	end)

	harness.case("is not returned by a read or a list", ONE, function(c)
		local node = c.nodes[1]
		node:post("/v1/topics", { name = "t", retention_ms = 904800000 }, 201)
		for _, path in ipairs { "/v1/topics/t", "/v1/topics" } do
			wait_verified(node)
			damage(node, '"retention_ms":9', '"retention_ms":1')
			assert.not_matches("104800000", node:get(path, 503).body)
			restart_after_stop(node)
			assert.matches("904800000", node:get(path, 200).body)
		end
	end)

	harness.case("is not returned as a schema, a setting or a pause", ONE, function(c)
		local node = c.nodes[1]
		node:post("/v1/topics", { name = "t", schema = { title = "schema-1" } }, 201)
		node:patch("/v1/settings", { site_tag = "tag-1" }, 200)
		node:post("/v1/control/rebalance/pause", { reason = "pause-1" }, 200)
		for path, text in pairs { ["/v1/topics/t"] = "schema-1", ["/v1/settings"] = "tag-1",
			["/v1/control"] = "pause-1" } do
			wait_verified(node)
			damage(node, text, text:sub(1, -2) .. "2")
			node:get(path, 503)
			restart_after_stop(node)
			assert.matches(text, node:get(path, 200).body, 1, true)
		end
	end)

	harness.case("decides no confirmation: owner, topic id or key", ONE, function(c)
		local node = c.nodes[1]
		local path, id = place_on_broker(node)
		for from, to in pairs { ["\2b1"] = "\2b3", [id] = ("0"):rep(#id), ['orders{"name"'] = 'orderr{"name"' } do
			damage(node, from, to)
			node:get(path, 503)
			restart_after_stop(node)
			assert.is_true(node:get(path, 200).json.holds)
		end
	end)

	harness.case("without a checksum is found at the start, before any confirmation", {
		alone = true, nodes = 1, flags = { "--max-entry-type", "37" },
	}, function(c)
		local node = c.nodes[1]
		local id = node:post("/v1/topics", { name = "orders" }, 201).json.id
		local path = "/v1/confirm/topics/orders/partitions/0?member=n1&id=" .. id
		harness.eventually(10000, "n1 holds the partition", function() return node:get(path, 200).json.holds end)
		node:kill()
		damage(node, "\2n1", "\2n3")
		c.flags = { "--bootstrap" } -- The migration must not give the damaged row a checksum.
		node:start()
		local released
		harness.eventually(10000, "the scrub stops the node", function()
			local ok, response = pcall(node.get, node, path)
			released = released or ok and response and response.status == 200 and not response.json.holds
			return ok and response and response.status == 503
		end)
		assert.is_falsy(released)
		restart_after_stop(node)
		assert.is_true(node:get(path, 200).json.holds)
	end)
end)

-- Relays connections from `port` to the node, and changes the first "orders" that passes.
local function start_relay(c, port, node)
	c:spawn { "lua5.4", "tests/cluster/programs/relay.lua", tostring(port), tostring(node.cluster_port), "orders",
		"orderr",
		out = c.dir .. "/relay.log" }
end

describe("a damaged peer frame", function()
	local function join_through_relay(c, node)
		local port = harness.proc.free_ports(1)[1]
		start_relay(c, port, node)
		node.flags = { "--advertise-cluster", "127.0.0.1:" .. port }
		node:start():wait_ready()
	end

	harness.case("is dropped and sent again", { nodes = 1, joiners = 1 }, function(c)
		local n1, n2 = table.unpack(c.nodes)
		join_through_relay(c, n2)
		n1:post("/v1/topics", { name = "orders" }, 201)
		n2:wait_said("failed its checksum")
		c:settle()
		assert.same({ "orders" }, n2:topic_names())
	end)
end)
