-- Service discovery, and the recipes of docs/operations/discovery.md with the real Prometheus and HAProxy.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local json = require "dkjson"
local redis = require "cluster.redis"
local shell = require "cluster.shell"
local socket = require "socket"
local workers = require "cluster.worker_commands"
local proc, eventually = harness.proc, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local PROMETHEUS = os.getenv("PROMETHEUS")
local CLUSTER = { nodes = 1, alone = true, auth = "secret-password" }
-- Keys, by their form in a URL's query.
local KEYS = { [""] = "", a = "a", alice = "alice", bob = "bob", ["123456789"] = "123456789",
	["gr%C3%B6%C3%9Fe"] = "größe", ["a+b"] = "a b", ["a%20c"] = "a c", ["a%2Bb"] = "a+b", ["x%3By%26z"] = "x;y&z",
	["what%3F"] = "what?" }

-- Returns the configuration under a heading of the guide, with each key of `replacements` replaced as plain text.
local function recipe(heading, replacements)
	local text = harness.read("docs/operations/discovery.md"):match("## " .. heading .. "\n.-```%a+\n(.-)```")
	for old, new in pairs(replacements) do
		local count
		text, count = text:gsub(old:gsub("%p", "%%%0"), { [old] = new })
		assert(count > 0, old)
	end
	return text
end

local function fetch(port, path)
	local curl <close> = assert(io.popen(("curl -qs -m 5 --noproxy '*' http://127.0.0.1:%d%s"):format(port, path)))
	return curl:read("a")
end

local function start_haproxy(c, config)
	local path = redis.write_file(c, "haproxy.cfg", config)
	return c:spawn{ "/bin/sh", "-c", 'PATH="$PATH:/usr/sbin" exec haproxy -db -f ' .. path, out = c.dir .. "/haproxy.log" }
end

-- Returns a function that lists Prometheus's active targets.
local function start_prometheus(c, heading, topic_in_guide, topic)
	local node, port = c.nodes[1], proc.free_ports(1)[1]
	node:post("/v1/users", { username = "prometheus", password = "password",
		grants = { { action = "consume", patterns = { topic } } } }, 201)
	local token = node:post("/v1/tokens", { username = "prometheus" }, 201).json.token
	c:make_ca("ca")
	local config = recipe(heading, { ["https://10.0.0.1:7942/v1/topics/" .. topic_in_guide] =
		("http://127.0.0.1:%d/v1/topics/%s"):format(node.http_port, topic), ["10s"] = "1s",
		["/etc/prometheus/veena.token"] = redis.write_file(c, "prometheus.token", token .. "\n"),
		["/etc/prometheus/veena-ca.pem"] = c.dir .. "/ca.pem",
		["scrape_configs:"] = "global: { scrape_interval: 1s }\nscrape_configs:" })
	config = config:gsub("127%.0%.0%.1:9121", "127.0.0.1:" .. proc.free_ports(1)[1])
	c:spawn{ PROMETHEUS, "--config.file", redis.write_file(c, "prometheus.yml", config), "--storage.tsdb.path",
		c.dir .. "/tsdb", "--web.listen-address", "127.0.0.1:" .. port, out = c.dir .. "/prometheus.log" }
	return function()
		local response = json.decode(fetch(port, "/api/v1/targets"))
		return assert(response, harness.read(c.dir .. "/prometheus.log")).data.activeTargets
	end
end

local function needs_prometheus(name)
	if not PROMETHEUS then pending(name .. " (set PROMETHEUS)") end
	return PROMETHEUS
end

local SERVER = [[
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = ('shard{host="%s"} %s\n' % (sys.argv[1], os.environ["SHARD_NUMBER"])).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
http.server.HTTPServer((sys.argv[1], int(os.environ["SHARD_PORT"])), Handler).serve_forever()
]]

-- Each worker has a loopback address of its own, as a machine would. Returns their first port, and their pids by host.
local function start_workers(c)
	Fleet.build(c, Fleet.jobs(2))
	local port, pids, program = proc.free_ports(2)[1], {}, redis.write_file(c, "server.py", SERVER)
	for i = 1, 2 do
		local host = "127.0.4." .. i
		pids[host] = c:spawn{ VEENA, "worker", "--topic", "jobs", "--name", "w" .. i, "--addr", host .. ":" .. port,
			"--shard-ports", "--ready-port", "--", "python3", program, host, out = ("%s/w%d.log"):format(c.dir, i),
			env = { "VEENA_USER=w", "VEENA_PASSWORD=pw", "VEENA_URL=http://127.0.0.1:" .. c.nodes[1].http_port } }
	end
	eventually(30000, "each worker runs a shard", function()
		local routes = c.nodes[1]:get("/v1/topics/jobs/routes", 200).json.routes
		return routes[1].alive and routes[2].alive and routes[1].leader ~= routes[2].leader
	end)
	return port, pids
end

local function start_redis(c, prepare)
	redis.begin(c, 2, prepare)
	datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 2 }, 201)
	redis.wait_copied(c) -- A replica without its first copy cannot take over.
	redis.wait_in_sync(c, 2)
end

describe("the targets of a topic", function()
	harness.case("are its running shards, for a user who may read the routes", CLUSTER, function(c)
		local fleet = Fleet.build(c, Fleet.jobs(2))
		local node = fleet.node
		local function targets() return node:get("/v1/topics/jobs/targets", 200, fleet.worker_headers).json end
		assert.equal("[]\n", node:get("/v1/topics/jobs/targets", 200).body)
		local worker = fleet:add_worker({ "jobs" }, nil, { reports_states = true, addr = "[::1]:7000" })
		fleet:wait("even", 2)
		assert.same({}, targets())
		worker:report("running", { worker.shards[2] })
		assert.same({ { targets = { "[::1]:8001" }, labels = { topic = "jobs", partition = "1",
			__meta_veena_partition = "1", __meta_veena_member = worker.id, __meta_veena_role = "leader" } } }, targets())
		worker:report("failed", { worker.shards[2] }, "it has crashed")
		assert.same({}, targets())

		fleet:retire(worker)
		fleet:add_worker({ "jobs" }, nil, { addr = "host:7000" })
		fleet:wait("even", 2)
		assert.same({ "host:7000" }, targets()[2].targets)
		assert.is_nil(targets()[2].labels.partition)

		node:post("/v1/users", { username = "other", password = "password" }, 201)
		for _, path in ipairs{ "/v1/topics/jobs/", "/v1/topics/missing/" } do
			local as_other = harness.as("other:password")
			assert.equal(node:get(path .. "routes", nil, as_other).status, node:get(path .. "targets", nil, as_other).status)
		end
		node:get("/v1/topics/missing/targets", 404)
	end)

	harness.case("follow a broker's last report of its ports", { nodes = 1, alone = true,
		flags = { "--own-partitions", "off" } }, function(c)
		local node, fleet = c.nodes[1], Fleet.build(c)
		local function register() return fleet:add_broker("b1", { addr = "b1:1" }) end
		local broker = register()
		local id = node:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json.id
		local function report(sequence, port, status, topic_id)
			return broker:post("ports", { sequence = sequence,
				replicas = { { topic = "t", topic_id = topic_id or id, partition = 0, port = port } } }, status or 204).json
		end
		local function address()
			local target = node:get("/v1/topics/t/targets", 200).json[1]
			local route = node:get("/v1/topics/t/routes", 200).json.routes[1]
			assert.same({ "b1:1", route.client_addr }, { route.addr, target and target.targets[1] })
			return route.client_addr
		end
		assert.is_nil(address())
		report(2, 7002)
		report(1, 7001)
		assert.equal("b1:7002", address())
		assert.equal("replicas[0].port", report(3, 65536, 400).field)
		report(3, 7003, 204, "0123456789abcdef")
		assert.is_nil(address())
		report(4, 7004)
		local restarted = register()
		assert.is_nil(address())
		report(5, 7005, 409)
		broker = restarted
		report(1, 7001)
		assert.equal("b1:7001", address())
	end)

	redis.case("are its Redis servers, and the route names the primary", function(c)
		start_redis(c)
		local function await_primary(leader)
			return eventually(30000, "the route takes a write", function()
				local route = datanodes.get(c, "/v1/topics/kv/routes").routes[1]
				return route.leader == leader
					and redis.call(tonumber(route.client_addr:match("%d+$")), { "SET", "key", 1 }) == "OK" and route
			end)
		end
		local first = redis.row(c).owner_id
		await_primary(first)
		eventually(30000, "both servers are listed", function()
			local roles = {}
			for _, group in ipairs(datanodes.get(c, "/v1/topics/kv/targets")) do
				roles[group.labels.__meta_veena_role] = redis.call(tonumber(group.targets[1]:match("%d+$")), { "ROLE" })[1]
			end
			return roles.leader == "master" and roles.follower == "slave"
		end)
		redis.stop(c, first, proc.SIGTERM)
		local route = await_primary(first == "r1" and "r2" or "r1")
		assert.equal(1, #datanodes.get(c, "/v1/topics/kv/targets"))
		shell(c):ok("VEENA_USER=admin VEENA_PASSWORD=secret-password veena route kv key", route.client_addr)
	end)
end)

describe("haproxy-config", function()
	harness.case("gives each shard the ports of its number, and rejects bad arguments", { nodes = 1, start = false },
		function(c)
			local sh, command = shell(c), "$OLDPWD/contrib/workers/haproxy-config "
			sh:ok(command .. ":9000 2 a:8100 '[::1]:8200'", "backend shard-1\n  server w1 a:8101\n  server w2 [::1]:8201\n")
			assert.matches("max%-spread%-checks 1ms\n.*retries 7\n", sh:ok(command .. ":9000 1 a:1 b:1 c:1 d:1 e:1"))
			for _, arguments in ipairs { ":9000 2", ":9000 0 a:1", ":9000 two a:1", ":9000 2 8100", ":9000 2 a:b", "a 2 a:1" } do
				assert.matches("^usage: [^\n]*\n$", sh:exits(2, command .. arguments))
			end
		end)
end)

describe("the guide's recipe #extended", function()
	harness.case("keeps each shard reachable through HAProxy", CLUSTER, function(c)
		local port, pids = start_workers(c)
		local front = proc.free_ports(2)
		start_haproxy(c, (recipe("Put HAProxy in front of workers", { ["10.0.4."] = "127.0.4." }):gsub(":(%d%d%d%d)\n",
			function(old)
				return (":%d\n"):format(({ ["9100"] = front[1], ["9101"] = front[2], ["8100"] = port, ["8101"] = port + 1 })[old])
			end)))
		local function host_of(shard, former)
			return eventually(30000, "the shard responds", function()
				local host, number = fetch(front[shard + 1], "/"):match('"(.*)"} (%d)')
				return tonumber(number) == shard and host ~= former and host
			end)
		end
		local first, second = host_of(0), host_of(1)
		assert.not_equal(first, second)
		proc.kill(pids[first], proc.SIGTERM)
		assert.same({ second, second }, { host_of(0, first), host_of(1) })
	end)

	harness.case("routes by key to the Node service of the workers' guide, through a crash and growth", { nodes = 1,
		alone = true }, function(c)
		local sh, front = shell(c), proc.free_ports(1)[1]
		local guide = harness.read("docs/workers.md"):match("## Shard a Node service behind HAProxy\n(.-)\n## ")
		local host = ("127.78.%d.%d"):format(front // 256, front % 256)
		local commands = {}
		for line in guide:match("```js\n.-```(.*)"):gmatch("\n    ([^\n]+)") do
			table.insert(commands, (line:gsub("127%.0%.0%.1:9000", "127.0.0.1:" .. front):gsub("127%.0%.0%.1(.8[12]00%f[%D])",
				host .. "%1")))
		end
		local create, first_worker, second_worker, configure, proxy, request = table.unpack(commands)
		local function start(line)
			local _, out = sh:start("echo pid $$; exec " .. line:gsub(" &$", ""))
			return tonumber((workers.wait_for(out, "pid (%d+)\n")))
		end
		local function ask(query)
			local body, status = sh:ok(("curl -s -m 5 -w ' %%{http_code}' 'http://127.0.0.1:%d/%s'"):format(front, query))
				:match("^(.*) (%d+)$")
			return tonumber(status), tonumber(body:match("^shard (%d+)"))
		end
		local function expect_routes_of_veena()
			for query, key in pairs(KEYS) do
				local shard = json.decode(sh:ok(("veena --json route web '%s'"):format(key))).partition
				eventually(30000, ("%q reaches shard %d"):format(key, shard), function()
					local status, reached = ask("?page=1&key=" .. query)
					return status == 200 and reached == shard, status
				end)
			end
		end

		sh:write("service.mjs", guide:match("```js\n(.-)```"))
		sh:ok("ln -s $OLDPWD/contrib . && veena settings set failover_after_s=4 && " .. create .. " && " .. configure)
		assert.matches(recipe("Route by key", {}), harness.read(c.dir .. "/haproxy.cfg"), 1, true)
		local victim = start(first_worker)
		start(second_worker)
		local haproxy = start(proxy)
		eventually(30000, "both workers have shards", function()
			local body = c.nodes[1]:get("/v1/topics/web/routes", 200).body
			return body:find(':81%d%d","alive":true') and body:find(':82%d%d","alive":true')
		end)
		sh:ok(request, "shard 7, token ")
		expect_routes_of_veena()
		assert.same({ 400, 400 }, { ask(""), (ask("?key=%zz")) })

		proc.kill(victim, proc.SIGKILL)
		expect_routes_of_veena()

		-- This key moves from shard 6 of 8 to shard 2 of 12.
		c.nodes[1]:patch("/v1/topics/web", { partitions = 12 }, 200)
		eventually(30000, "the former shard refuses the key", function() return ask("?key=123456789") == 421 end)
		sh:ok((configure:gsub(" 8 ", " 12 ")))
		start(proxy:gsub(" &$", " -sf " .. haproxy))
		workers.wait_ended(haproxy)
		expect_routes_of_veena()
	end)

	redis.case("sends writes to the Redis primary through HAProxy", function(c)
		local port, front = table.unpack(proc.free_ports(2))
		local user = harness.read("docs/operations/discovery.md"):match("`(haproxy PASSWORD.-)`")
		local users, hosts = redis.write_file(c, "users", user .. "\n"), 0
		start_redis(c, function(agent)
			hosts = hosts + 1
			agent.host, agent.ports, agent.flags = ("127.0.%d.1"):format(hosts), port .. "-" .. port, { "--redis-users", users }
		end)
		local config = recipe("Put HAProxy in front of Redis",
			{ [" 10.0."] = " 127.0.", [":6379"] = ":" .. port, [":6380"] = ":" .. front })
		local first = start_haproxy(c, config)
		local function write(value)
			eventually(30000, "a write succeeds", function() return redis.call(front, { "SET", "key", value }) == "OK" end)
		end
		write("before")

		-- Neither the client of a slow script nor an idle one is cut off.
		local idle = assert(socket.connect("127.0.0.1", front))
		idle:settimeout(30)
		assert(idle:send("PING\r\n") and idle:receive())
		assert.equal(1, redis.call(front, { "EVAL", [[
			local function now() local time = redis.call("TIME") return time[1] + time[2] / 1e6 end
			local stop = now() + 1.9
			repeat until now() > stop
			return 1]], 0 }))
		assert(idle:send("PING\r\n") and idle:receive())
		idle:close()

		-- A new process begins with every server up, as after a reload. Each connection would go to the next one.
		proc.kill(first, proc.SIGKILL)
		proc.wait(first, 30000)
		start_haproxy(c, config)
		for _ = 1, 3 do
			local tcp = eventually(30000, "the proxy listens", function() return socket.connect("127.0.0.1", front) end)
			tcp:settimeout(30)
			tcp:send("SET key before\r\n")
			assert.not_matches("READONLY", tcp:receive() or "")
			tcp:close()
		end

		eventually(30000, "the write is confirmed", function()
			return select(3, redis.call(front, { "SET", "key", "before" }, { "INCR", "__veena__" }, { "WAIT", 1, 500 })) == 1
		end)
		redis.stop(c, redis.row(c).owner_id, proc.SIGKILL)
		eventually(30000, "the new primary responds", function()
			return redis.call(front, { "GET", "key" }) == "before"
		end)
		write("after")

		c.nodes[1]:stop()
		eventually(30000, "the proxy drops a primary without a lease", function()
			local tcp = assert(socket.connect("127.0.0.1", front))
			tcp:settimeout(5)
			tcp:send("PING\r\n")
			local reply = tcp:receive()
			tcp:close()
			return not reply
		end)
	end, nil, 5)

	if needs_prometheus("lets Prometheus find shards and Redis replicas") then
		harness.case("lets Prometheus scrape each shard where it runs", CLUSTER, function(c)
			local _, pids = start_workers(c)
			local list = start_prometheus(c, "Scrape shards with Prometheus", "web", "jobs")
			local function await_hosts(count)
				eventually(20000, "both shards are scraped", function()
					local partitions, hosts = {}, {}
					for _, target in ipairs(list()) do
						assert.same({ "up", "jobs" }, { target.health, target.labels.topic })
						table.insert(partitions, target.labels.partition)
						table.insert(hosts, target.labels.instance:match("^[%d.]+"))
					end
					table.sort(partitions)
					return table.concat(partitions) == "01" and (hosts[1] == hosts[2] and 1 or 2) == count
				end)
			end
			await_hosts(2)
			proc.kill(pids["127.0.4.1"], proc.SIGTERM)
			await_hosts(1)
		end)

		redis.case("lets Prometheus ask the exporter for each Redis replica", function(c)
			start_redis(c)
			local list = start_prometheus(c, "Scrape Redis with Prometheus", "cache", "kv")
			local targets = eventually(20000, "both replicas are found", function()
				local found = list()
				return #found == 2 and found
			end)
			for _, target in ipairs(targets) do
				local port = redis.port_of(c, target.labels.member)
				assert.matches("/scrape?target=rediss%3A%2F%2F127.0.0.1%3A" .. port, target.scrapeUrl, 1, true)
			end
		end)
	end
end)
