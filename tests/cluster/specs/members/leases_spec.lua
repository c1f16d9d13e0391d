-- While a quorum of servers runs and a member can reach one of them, that member keeps its lease.
--
-- Each journey runs brokers and workers of every library, with TLS, logins and the default timings.
--
-- The spec needs a responsive machine. A worker stops its work 6.75 s after its last renewal, and its heartbeat to a
-- frozen server times out after 4 s. That leaves 2.75 s to reach another server, where a broker has 3 s.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local BUILD = VEENA:gsub("[^/]*$", "")
local PASSWORD = "secret-of-admin"
local OBSERVED_MS = 13000 -- A lease that was last renewed before a fault has ended by then.

-- Each program prints a line for every start and end of its work, or of its lease.
local PYTHON_WORKER = [[
import sys, veena
def work(shard, run):
    print("has a lease", flush=True)
    run.sleep()
    print("lost its lease", flush=True)
veena.Worker(sys.argv[1], work, name=sys.argv[1]).run()
]]
local SHELL_WORK = 'echo has a lease; trap "echo lost its lease; exit" TERM; while sleep 0.1; do :; done'

local function is_ready(port)
	local response = harness.http.request(port, "GET", "/readyz", nil, nil, 10)
	return response and response.status == 200
end

-- Each kind returns a command line, and optionally a function that reports whether it holds its lease now.
local KINDS = {
	["go-broker"] = function(c, id)
		local ports = proc.free_ports(2)
		return { BUILD .. "example-broker", "serve", "-id", id, "-dir", c.dir .. "/" .. id, "-listen",
			"127.0.0.1:" .. ports[1], "-http", "127.0.0.1:" .. ports[2] }, function() return is_ready(ports[2]) end
	end,
	["lua-broker"] = function(c, id)
		return { VEENA, "run", "tests/connections/lease_driver.lua", "--id", id, "--root", c.dir .. "/disks" }
	end,
	["go-worker"] = function(_, id)
		return { BUILD .. "connections-driver", id }
	end,
	["lua-worker"] = function(_, id)
		return { VEENA, "worker", "--topic", id, "--name", id, "--", "sh", "-c", SHELL_WORK }
	end,
	["python-worker"] = function(_, id)
		return { harness.python(), "-B", "-c", PYTHON_WORKER, id }
	end,
	["node-worker"] = function(_, id)
		return { "node", "tests/connections/driver.mjs", id }
	end,
}

local function start_members(c, url, learning_modes)
	local leader, members = c:leader(), {}
	local token = leader:post("/v1/tokens", { username = "admin" }, 201).json.token
	for _, learning in ipairs(learning_modes) do
		for kind, describe in pairs(KINDS) do
			local id = kind .. "-" .. learning
			if kind:find("worker") then leader:post("/v1/topics", { name = id, partitions = 1, stateless = true }, 201) end
			local argv, has_lease = describe(c, id)
			argv.out = ("%s/%s.out"):format(c.dir, id)
			argv.env = { "VEENA_URL=" .. url, "VEENA_TOKEN=" .. token, "VEENA_LEARN_SERVERS=" .. learning,
				"PYTHONPATH=contrib/python", c.cacert and "VEENA_CACERT=" .. c.cacert }
			c:spawn(argv)
			members[id] = has_lease or function()
				local log = harness.read(argv.out)
				return select(2, log:gsub("has a lease", "")) == 1 and not log:find("lost its lease")
			end
		end
	end
	for id, has_lease in pairs(members) do harness.eventually(20000, id .. " has a lease", has_lease) end
	harness.eventually(10000, "every member has sent a heartbeat", function()
		return #leader:get("/v1/cluster/learning", 200).json.unknown == 0
	end)
	return members
end

local function check_leases(members)
	for id, has_lease in pairs(members) do assert(has_lease(), id .. " has lost its lease") end
end

local function observe(members, extra_ms)
	local deadline = proc.now_ms() + OBSERVED_MS + (extra_ms or 0)
	repeat
		check_leases(members)
		proc.sleep_ms(50)
	until proc.now_ms() > deadline
end

-- Every member's connections lead to `victim` at first.
local function start_behind_balancer(c, victim)
	local port, log = proc.free_ports(1)[1], c.dir .. "/balancer.out"
	local argv = { harness.python(), "-B", "tests/connections/balancer.py", c.cacert, tostring(port),
		tostring(victim.http_port), out = log }
	for _, node in ipairs(c.nodes) do argv[#argv + 1] = node ~= victim and tostring(node.http_port) or nil end
	local pid = c:spawn(argv)
	harness.eventually(10000, "the balancer", function() return harness.read(log):find("listening") end)
	local members = start_members(c, "https://127.0.0.1:" .. port, { "on", "off" })
	assert(os.execute("kill -USR1 " .. pid))
	return members
end

-- HAProxy, as the guide configures it, chooses a server for each request. Over plain HTTP, no member can bypass it.
local function start_behind_haproxy(c)
	local port, path = proc.free_ports(1)[1], c.dir .. "/haproxy.cfg"
	local config = assert(harness.read("docs/operations/deployment.md"):match("```haproxy\n(.-)```"))
	config = config:gsub(":8080", "127.0.0.1:" .. port):gsub("10%.0%.0%.(%d):7942", function(i)
		return "127.0.0.1:" .. c.nodes[tonumber(i)].http_port
	end)
	assert(io.open(path, "w")):write("global\n    maxconn 400\n", config):close()
	c:spawn { "/bin/sh", "-c", 'PATH="$PATH:/usr/sbin" exec haproxy -db -f ' .. path, out = c.dir .. "/haproxy.log" }
	harness.eventually(10000, "HAProxy", function() return is_ready(port) end)
	return start_members(c, "http://127.0.0.1:" .. port, { "on", "off" })
end

-- Returns the URLs of all servers, with that of `node` at this position.
local function list_urls(c, node, position)
	local urls = {}
	for _, other in ipairs(c.nodes) do
		if other ~= node then table.insert(urls, "https://127.0.0.1:" .. other.http_port) end
	end
	table.insert(urls, position, "https://127.0.0.1:" .. node.http_port)
	return table.concat(urls, ",")
end

local function options(joiners)
	return { tls = true, auth = PASSWORD, faults = true, joiners = joiners, flags = { "--own-partitions", "off" },
		state = { logs = "*.out" } }
end

describe("while every server's disk is slow", function()
	harness.case("the members' heartbeats do not crowd out other writes", options(), function(c)
		start_members(c, list_urls(c, c:leader(), 1), { "on", "off" })
		local leader = c:leader()
		for _, node in ipairs(c.nodes) do node:faults { sync = "s", sync_ms = 600 } end
		proc.sleep_ms(3000)
		for i = 1, 3 do leader:patch("/v1/settings", { max_moves = i }, 200) end
		for _, node in ipairs(c.nodes) do node:faults {} end
	end)
end)

describe("no member loses its lease", function()
	for _, role in ipairs { "follower", "leader" } do
		harness.case(("behind one address, when its %s is cut off"):format(role), options(), function(c)
			local victim = c[role](c)
			local members = start_behind_balancer(c, victim)
			c:isolate(victim, true)
			observe(members)
		end)

		harness.case(("behind one address, when its %s is frozen"):format(role), options(), function(c)
			local victim = c[role](c)
			local members = start_behind_balancer(c, victim)
			victim:pause()
			observe(members)
		end)

		-- A member's first address is the one that it uses, and the second is where a retry goes.
		for _, position in ipairs { 1, 2 } do
			local name = ("when the disk of its address %d, a %s, is slow"):format(position, role)
			harness.case(name, options(), function(c)
				local victim = c[role](c)
				local members = start_members(c, list_urls(c, victim, position), { "on" })
				victim:faults { sync = "s", sync_ms = tonumber(os.getenv("FLUSH_MS")) or 4000 }
				observe(members, 5000)
				victim:faults {}
			end)
		end

		local plain = options()
		plain.tls = nil
		harness.case(("behind the guide's HAProxy, when a %s is frozen"):format(role), plain, function(c)
			local victim = c[role](c)
			local members = start_behind_haproxy(c)
			victim:pause()
			observe(members, 5000) -- HAProxy uses the frozen server for about ten seconds.
		end)
	end

	harness.case("when all servers pause for half a lease", options(), function(c)
		local members = start_members(c, list_urls(c, c:leader(), 2), { "on" })
		for _ = 1, 2 do
			for _, node in ipairs(c.nodes) do node:pause() end
			proc.sleep_ms(4500)
			for _, node in ipairs(c.nodes) do node:resume() end
			observe(members, -6500) -- The second pause then begins at another point of the heartbeat interval.
		end
	end)

	harness.case("when all three servers are replaced one by one", options(3), function(c)
		local sh, urls = shell(c), {}
		for i = 1, 3 do urls[i] = "https://127.0.0.1:" .. c.nodes[i].http_port end
		local members = start_members(c, table.concat(urls, ","), { "on" })
		for i = 1, 3 do
			local old, new = c.nodes[i], c.nodes[i + 3]
			c.join = c:leader():cluster_addr()
			new:start():wait_ready()
			local veena = ("VEENA_PASSWORD=%s veena --user admin --cacert ca.pem --url $N%d "):format(PASSWORD, i + 3)
			harness.eventually(20000, new.id .. " votes", function() return c:server(new.id).voter end)
			sh:ok(veena .. "health --wait --without " .. old.id, "can be stopped now")
			assert.is_nil(sh:ok(veena .. "--yes servers remove " .. old.id):find("do not learn"))
			old:pause() -- Unlike a stopped process, a machine that is switched off refuses no connection.
			observe(members)
		end
	end)
end)
