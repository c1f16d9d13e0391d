-- Helpers for the specs that run `veena worker` on the topic `jobs`.

local harness = require "cluster.harness"
local socket = require "socket"

local VEENA = os.getenv("VEENA") or "build/veena"
local OPTIONS = { nodes = 1, alone = true, auth = "secret-of-admin", flags = { "--own-partitions", "off" } }

-- Root may read any process, unless it lacks capabilities, as it does in a container.
local UNPRIVILEGED = harness.read("/proc/self/status"):find("\nUid:%s0%s")
	and { "/usr/bin/setpriv", "--bounding-set=-all" } or {}

local function write(path, text) assert(assert(io.open(path, "wb")):write(text)):close() end

local function set_up(c, failover_s, topic)
	local n = c.nodes[1]
	n:patch("/v1/settings", { failover_after_s = failover_s }, 200)
	n:post("/v1/users", { username = "jobs", password = "secret-of-jobs",
		grants = { { action = "work", patterns = { "jobs" } } } }, 201)
	c.token = n:post("/v1/tokens", { username = "jobs" }, 201).json.token
	c.log = c.dir .. "/work.log"
	write(c.log, "")
	topic.name, topic.stateless = "jobs", true
	n:post("/v1/topics", topic, 201)
	return n
end

-- The script gets the shared log as $0. `c.topic` replaces the topic `jobs`.
local function start(c, name, script, ...)
	local w = { out = ("%s/%s.out"):format(c.dir, name) }
	local argv = { VEENA, "worker", "--topic", c.topic or "jobs", "--name", name, out = w.out,
		env = { "VEENA_TOKEN=" .. c.token, "VEENA_URL=http://127.0.0.1:" .. c.nodes[1].http_port }, ... }
	table.move(argv, 1, #argv, #UNPRIVILEGED + 1)
	table.move(UNPRIVILEGED, 1, #UNPRIVILEGED, 1, argv)
	w.pid = c:spawn(table.move({ "--", "sh", "-c", script, c.log }, 1, 5, #argv + 1, argv))
	return w
end

local function wait_for(path, pattern)
	return table.unpack(harness.eventually(20000, path .. " has " .. pattern, function()
		local found = { harness.read(path):match(pattern) }
		return found[1] and found, harness.read(path)
	end))
end

local function is_running(pid)
	local file <close> = io.open("/proc/" .. pid .. "/stat")
	return file and not (file:read("a") or ") Z"):find("%) Z")
end

local function wait_ended(...)
	for _, pid in ipairs{ ... } do
		harness.eventually(20000, pid .. " has ended", function() return not is_running(pid) end)
	end
end

local function route(n) return n:get("/v1/topics/jobs/routes", 200).json.routes[1] end

local function wait_for_route(n, field, value)
	return harness.eventually(20000, ("the route's %s is %s"):format(field, value), function()
		local current = route(n)
		return current[field] == value and current
	end)
end

-- Sends the bytes to a worker's probe, and returns whatever comes back.
local function ask(port, bytes)
	local connection = socket.connect("127.0.0.1", port)
	if not connection then return "no connection" end
	connection:settimeout(20)
	connection:send(bytes)
	connection:shutdown("send")
	local whole, _, part = connection:receive("*a")
	connection:close()
	return whole or part
end

local function wait_for_probe(port, pattern)
	harness.eventually(20000, "the probe has " .. pattern, function()
		local response = ask(port, "GET /readyz HTTP/1.1\r\n\r\n")
		return response:find(pattern), response
	end)
end

return { OPTIONS = OPTIONS, write = write, set_up = set_up, start = start, wait_for = wait_for, is_running = is_running,
	wait_ended = wait_ended, route = route, wait_for_route = wait_for_route, ask = ask, wait_for_probe = wait_for_probe }
