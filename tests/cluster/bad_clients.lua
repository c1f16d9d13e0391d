-- Run programs/bad_clients.lua against a cluster, as the user `app`.

local harness = require "cluster.harness"
local proc = harness.proc

local bad_clients = {}

local LIFETIME_S = 300
local LABELS = 30

-- Creates the user, and the stateless topic `noisy` for its watches. Without logins, the token is ignored.
function bad_clients.set_up(c)
	local leader = c:leader()
	c.app_token = "none"
	if c.credentials then
		leader:post("/v1/users", { username = "app", password = "pw", grants = { { action = "observe" } } }, 201)
		c.app_token = leader:post("/v1/tokens", { username = "app" }, 201).json.token
	end
	leader:post("/v1/topics", { name = "noisy", stateless = true, partitions = 1 }, 201)
	c:settle()
end

-- Waits until the misuse is in place, and returns a function that ends it. By default every server is a target.
function bad_clients.start(c, mode, count, target, nodes)
	c.bad_client_count = (c.bad_client_count or 0) + 1
	local out = ("%s/bad-clients-%d.log"):format(c.dir, c.bad_client_count)
	local argv = { "lua5.4", "tests/cluster/programs/bad_clients.lua", mode, tostring(count), tostring(LIFETIME_S),
		c.app_token, target, out = out }
	for _, node in ipairs(nodes or c.nodes) do table.insert(argv, tostring(node.http_port)) end
	local pid = c:spawn(argv)
	harness.eventually(60000, ("the clients that %s are ready"):format(mode), function()
		return harness.read(out):find("^ready"), harness.read(out)
	end)
	return function()
		proc.kill(pid, proc.SIGKILL)
		proc.wait(pid, 5000)
	end
end

-- Sends about this many bytes of changes to each watcher of `noisy`.
function bad_clients.make_noise(c, bytes)
	local leader = c:leader()
	for _ = 1, bytes // (LABELS * 240) + 1 do
		c.noise_count = (c.noise_count or 0) + 1
		local labels = {}
		for i = 1, LABELS do labels["k" .. i] = c.noise_count .. ("x"):rep(240) end
		leader:patch("/v1/topics/noisy", { labels = labels }, 200)
	end
end

return bad_clients
