-- What containers, service managers and their networks do to a server.

local harness = require "cluster.harness"
local release = require "cluster.release"
local unix = require "socket.unix"
local proc = harness.proc

local ALONE = { nodes = 1, alone = true, start = false }
local NAMED = { start = false, auth = "dns password" }

local function write(path, text) assert(assert(io.open(path, "wb")):write(text)):close() end

local created = 0
local function assert_writable(c)
	for _, node in ipairs(c.nodes) do
		harness.eventually(10000, node.id .. " accepts a write", function()
			created = created + 1
			return node:post("/v1/topics", { name = "t" .. created }, 201)
		end)
	end
end

describe("a server", function()
	harness.case("ignores foreign variables, and notifies systemd", ALONE, function(c)
		local node, manager = c.nodes[1], assert(unix.dgram())
		assert(manager:bind(c.dir .. "/notify"))
		manager:settimeout(20)
		local function expect(text)
			repeat until assert(manager:receive()):find(text, 1, true)
		end
		node.env = { "NOTIFY_SOCKET=" .. c.dir .. "/notify", "VEENA_PORT=tcp://127.0.0.1:1", "VEENA_SERVICE_HOST=x",
			"VEENA_CACERT=ca.pem", "VEENA_JOIN=", "VEENA_CONFIG=", "VEENA_VERSION=hidden" }
		node:start()
		expect("READY=1")
		node:get("/healthz", 200)
		expect("STATUS=ready, leader")
		node:signal(proc.SIGHUP)
		expect("RELOADING=1\nMONOTONIC_USEC=")
		expect("READY=1")
		node:stop()
		expect("STOPPING=1")
		manager:close()
		local ignored = {}
		for name in node:log():gmatch("config%.ignored.-variable=VEENA_(%S+)") do ignored[name] = true end
		assert.same({ JOIN = true, CONFIG = true, VERSION = true }, ignored)
		assert.is_nil(node:log():find("hidden"))
		assert.equal(release.run("%s --help", node:argv()[1]), release.run("%s -h", node:argv()[1]))
	end)

	harness.case("works with the lowest and the highest value of every number", ALONE, function(c)
		local node, lowest, highest = c.nodes[1], {}, {}
		for flag in release.run("%s -h", node:argv()[1]):gmatch("\n +(%-%-%S+) N%s") do
			local min, max = release.run("! %s %s x", node:argv()[1], flag):match("from (%d+) to (%d+)")
			table.insert(lowest, flag .. "=" .. min)
			table.insert(highest, flag .. "=" .. max)
		end
		assert(#lowest > 15, "flags were skipped")
		for _, flags in ipairs { lowest, highest } do
			node:start(flags):wait_ready()
			assert_writable(c)
			node:kill()
		end
	end)

	harness.case("exits although its disk hangs", { nodes = 1, alone = true, faults = true }, function(c)
		local node = c.nodes[1]
		node:stop()
		node:start { "--shutdown-timeout-s", "1" }:wait_ready()
		node:post("/v1/topics", { name = "kept" }, 201)
		node:faults { sync = "h" }
		node:signal(proc.SIGTERM)
		assert.equal(1, (node:wait_exit()))
		node:wait_said("stop.timeout")
		node:faults {}
		node:start():wait_ready():get("/v1/topics/kept", 200)
	end)

	harness.case("exits although its start hangs", { nodes = 1, alone = true, faults = true, start = false }, function(c)
		local node = c.nodes[1]
		node:faults { sync = "h" }
		node:start { "--shutdown-timeout-s", "1", "--log-level", "debug" }:wait_said("start.limits")
		node:signal(proc.SIGTERM)
		assert.equal(1, (node:wait_exit()))
		assert.is_nil(node:log():find("start.running", 1, true))
	end)

	harness.case("exits although its standard error is a full pipe", ALONE, function(c)
		local node = c.nodes[1]
		node.under = { "sh", "-c", 'mkfifo "$0"; exec 3<>"$0"; dd if=/dev/zero of="$0" oflag=nonblock; exec "$@" 2>&3',
			c.dir .. "/pipe" }
		node:start():wait_ready():stop()
	end)
end)

describe("a cluster", function()
	harness.case("survives a DNS outage", { start = false, auth = "dns password" }, function(c)
		local mode = c.dir .. "/resolver"
		write(mode, "up")
		c.peers = c.peers:gsub("(n%d)@127%.0%.0%.1", "%1@%1.test")
		for _, node in ipairs(c.nodes) do
			node.env = { "LD_PRELOAD=" .. assert(package.searchpath("resolver", package.cpath)), "TEST_RESOLVER=" .. mode }
			node.flags = { "--allow-insecure", "--advertise-cluster", ("%s.test:%d"):format(node.id, node.cluster_port),
				"--advertise-http", ("%s.test:%d"):format(node.id, node.http_port) }
		end
		c:start()
		for _, outage in ipairs { "fail", "hang" } do
			write(mode, outage)
			local leader = c:leader()
			leader:stop()
			leader:start()
			assert_writable(c)
		end
		c:follower():stop()
	end)

	-- As in a rollout, n2 and n3 restart while their names do not resolve for each other. n1 leads, and resolves them.
	local function restart_with_cached_names(c, hosts)
		local first, mode = c.nodes[1], c.dir .. "/resolver"
		local preload = "LD_PRELOAD=" .. assert(package.searchpath("resolver", package.cpath))
		local function set_resolvers(state) write(mode, state .. " " .. table.concat(hosts, ",")) end
		set_resolvers("up")
		write(mode .. "-n1", harness.read(mode))
		c.peers = c.peers:gsub("(n%d)@127%.0%.0%.1", "%1@%1.test")
		for i, node in ipairs(c.nodes) do
			node.env = { preload, "TEST_RESOLVER=" .. mode .. (node == first and "-n1" or "") }
			node.flags = { "--allow-insecure", "--cluster", ("%s:%d"):format(hosts[i], node.cluster_port),
				"--advertise-cluster", ("%s.test:%d"):format(node.id, node.cluster_port),
				"--advertise-http", ("%s.test:%d"):format(node.id, node.http_port) }
		end
		c:start()
		harness.eventually(10000, "n1 leads", function()
			return c:leader() == first or not c:leader():post("/v1/cluster/leader", { to = "n1" })
		end)
		set_resolvers("fail")
		for i = 2, 3 do
			c.nodes[i]:stop()
			c.nodes[i]:start():wait_ready()
		end
		return first, set_resolvers
	end

	harness.case("links two restarted servers through a third", NAMED, function(c)
		restart_with_cached_names(c, { "127.0.0.1", "127.0.0.1", "127.0.0.1" }):stop()
		table.remove(c.nodes, 1)
		assert_writable(c)
	end)

	harness.case("keeps a stopping voter until the others are linked", NAMED, function(c)
		-- Connections come from 127.0.0.1, where n2 and n3 do not listen.
		local first, set_resolvers = restart_with_cached_names(c, { "127.0.0.1", "127.0.0.2", "127.0.0.3" })
		first:signal(proc.SIGTERM)
		first:wait_said("stop.waiting")
		c.nodes[2]:post("/v1/topics", { name = "meanwhile" }, 201)
		set_resolvers("up")
		assert.equal(0, (first:wait_exit()))
		assert.not_matches("stop.no_quorum", first:log(), 1, true)
		table.remove(c.nodes, 1)
		assert_writable(c)
	end)

	harness.case("does not delay a stop if the others are stopping too", NAMED, function(c)
		local first = restart_with_cached_names(c, { "127.0.0.1", "127.0.0.2", "127.0.0.3" })
		first:signal(proc.SIGTERM)
		first:wait_said("stop.waiting")
		c.nodes[2]:stop()
		assert.equal(0, (first:wait_exit()))
		assert.not_matches("stop.no_quorum", first:log(), 1, true)
	end)

	harness.case("survives a change of all addresses", { nodes = 1, joiners = 3 }, function(c)
		local first = c.nodes[1]
		for i = 2, #c.nodes do c.nodes[i]:start() end
		harness.eventually(20000, "all are voters", function() return #first:status().voters == #c.nodes end)
		-- The only server whose address the others will know has the shortest log, so it cannot win the election.
		first:stop()
		harness.eventually(10000, "a write", function() return c:leader():post("/v1/barrier", "{}", 200) end)
		local ports = proc.free_ports(#c.nodes)
		for i, node in ipairs(c.nodes) do
			if node.pid then node:kill() end
			node.cluster_port = ports[i]
		end
		c.join, c.peers = first:cluster_addr(), "n1@" .. first:cluster_addr()
		for _, node in ipairs(c.nodes) do node:start() end
		assert_writable(c)
		for _, node in ipairs(c.nodes) do
			assert.is_true(select(2, node:log():gsub("peer%.up", "")) < 50, node.id .. " dials in a loop")
		end
	end)

	harness.case("keeps its leader while a large entry crosses a slow link", {
		nodes = 2, start = false, flags = { "--election-ms", "1000" },
	}, function(c)
		for i, port in ipairs(proc.free_ports(2)) do
			local node = c.nodes[i]
			c:spawn { "lua5.4", "tests/cluster/programs/relay.lua", tostring(port), tostring(node.cluster_port),
				env = { "BYTES_PER_S=80000" } }
			c.peers = c.peers:gsub(":" .. node.cluster_port, ":" .. port)
			node.flags = { "--advertise-cluster", "127.0.0.1:" .. port }
		end
		local leader = c:start():leader()
		local term = leader:status().term
		leader:post("/v1/topics", { name = "large", schema = { description = ("x"):rep(180000) } }, 201)
		assert.equal(term, c:leader():status().term)
	end)
end)
