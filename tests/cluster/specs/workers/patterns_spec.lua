-- Workers that name their topics with a pattern, and the labels and ports of their shards.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local socket = require "socket"
local workers = require "cluster.worker_commands"

local function tenant(name, labels) return { name = name, partitions = 1, stateless = true, labels = labels } end

local function running(worker)
	local names = {}
	for name in pairs(worker.running) do table.insert(names, name) end
	table.sort(names)
	return table.concat(names, " ")
end

local function wait_running(fleet, worker, expected)
	fleet:wait("the worker runs " .. expected, function() return running(worker) == expected, running(worker) end)
end

local function grant(fleet, ...)
	fleet.node:put("/v1/users/w/grants", { grants = { { action = "work", patterns = { ... } } } }, 200)
end

describe("a worker with a pattern", function()
	Fleet.case("gets new topics without a restart, and no broker's topic",
		{ brokers = 1, topics = { tenant("t.a"), tenant("u.a"), { name = "t.data", partitions = 3 } } }, function(fleet)
		local worker = fleet:add_worker { "t.*" }
		wait_running(fleet, worker, "t.a/0")
		fleet.node:post("/v1/topics", tenant("t.b"), 201)
		wait_running(fleet, worker, "t.a/0 t.b/0")
		assert.equal(2, fleet.starts)
		assert.equal("unplaced", fleet.node:get("/v1/topics/u.a/partitions/0", 200).json.state)
		assert.matches("does not support patterns", fleet.node:post("/v1/workers", { topics = { "t.*" } }, 400).body)
		for _, bad in ipairs { "t.**", "*.a", "t*a", "" } do
			assert.equal("topics", fleet.node:post("/v1/workers", { topics = { bad }, knows_patterns = true }, 400).json.field)
		end
	end)

	Fleet.case("shares a topic with the workers of narrower patterns and names",
		{ topics = { tenant("t.a"), tenant("t.eu.a"), tenant("t.x") } }, function(fleet)
		local europe, named = fleet:add_worker { "t.eu.*" }, fleet:add_worker { "t.x" }
		wait_running(fleet, europe, "t.eu.a/0")
		wait_running(fleet, named, "t.x/0")
		local all = fleet:add_worker { "*" }
		fleet:wait("t.a runs", function() return all.running["t.a/0"] end)
		fleet:retire(europe, named)
		wait_running(fleet, all, "t.a/0 t.eu.a/0 t.x/0")
	end)

	Fleet.case("spreads the tenants of a worker that expires",
		{ settings = { failover_after_s = 2 } }, function(fleet)
		local a, b, c = fleet:add_worker { "t.*" }, fleet:add_worker { "t.*" }, fleet:add_worker { "t.*" }
		for i = 1, 30 do
			fleet.node:post("/v1/topics", tenant("t." .. i), 201)
			for _, worker in ipairs(fleet.workers) do worker:beat_if_due() end
		end
		fleet:wait("each has ten", function() return #a.shards == 10 and #b.shards == 10 and #c.shards == 10 end)
		c:kill()
		fleet:wait("each has fifteen", function() return #a.shards == 15 and #b.shards == 15 end)
	end)

	Fleet.case("follows its user's grants", { servers = workers.OPTIONS, work = "t.a*",
		topics = { tenant("t.a"), tenant("t.b"), tenant("t.c") } }, function(fleet)
		local worker = fleet:add_worker { "t.*" }
		wait_running(fleet, worker, "t.a/0")
		assert.same({ "t.a*" }, fleet.node:get("/v1/cluster/members/" .. worker.id, 200).json.topics)
		fleet.node:post("/v1/workers", { topics = { "u.*" }, knows_patterns = true }, 403, fleet.worker_headers)
		grant(fleet, "t.a*", "t.b", "t.unused")
		wait_running(fleet, worker, "t.a/0 t.b/0")
		grant(fleet, "t.a*", "t.b")
		worker:beat()
		assert.equal(2, fleet.starts)
		assert.not_matches("log in", fleet.sh:ok("veena users grant w --remove --grant work:t.b 2>&1"))
		wait_running(fleet, worker, "t.a/0")
		assert.equal(2, fleet.starts)
		fleet.sh:exits(2, "veena users grant w --grant work:u.a", "can no longer log in")
		grant(fleet, "u.a")
		assert.matches("a worker of t.* requires", worker:request("post", "/heartbeat", { version = 0 }, 403).body, 1, true)
	end)

	Fleet.case("keeps a revoked tenant from others until it releases it, and may not keep it for ever",
		{ servers = workers.OPTIONS, work = "t.*", topics = { tenant("t.a"), tenant("t.b"), tenant("t.c") } }, function(fleet)
		local n = fleet.node
		local worker = fleet:add_worker { "t.*" }
		wait_running(fleet, worker, "t.a/0 t.b/0 t.c/0")
		worker.stubborn = true
		grant(fleet, "t.a", "t.c")
		worker:beat()
		local other = n:post("/v1/workers", { topics = { "t.b" } }, 201).json -- as the admin
		local function beat_other()
			return n:post("/v1/workers/" .. other.id .. "/heartbeat", { version = 0 }, 200,
				{ ["X-Veena-Session"] = other.id .. ":" .. other.session }).json.shards
		end
		local until_ms = harness.proc.now_ms() + 1500
		fleet:wait("the policies have run", function()
			assert.same({}, beat_other())
			return harness.proc.now_ms() >= until_ms
		end)
		assert.matches("has lost its grant", n:get("/v1/topics/t.b/partitions/0", 200).json.condition.cause)
		assert.not_matches("policy", n:get("/v1/health").body)
		worker.stubborn = false
		fleet:wait("the other has it", function() return #beat_other() == 1 end)
		assert.same({ "t.a/0 t.c/0", 3 }, { running(worker), fleet.starts })

		worker.stubborn = true
		n:patch("/v1/settings", { move_stall_s = 1 }, 200)
		grant(fleet, "t.a")
		worker:beat()
		local refusal = harness.eventually(20000, "its heartbeat is refused", function()
			return worker:request("post", "/heartbeat", { version = 0 }, 403)
		end)
		assert.matches("a worker of t.c requires", refusal.body, 1, true)
	end)

	Fleet.case("restarts no tenant when others are stopped, deleted or started", {}, function(fleet)
		local a, b = fleet:add_worker { "t.*" }, fleet:add_worker { "t.*" }
		for i = 1, 6 do fleet.node:post("/v1/topics", tenant("t." .. i), 201) end
		fleet:wait("each has three", function() return #a.shards == 3 and #b.shards == 3 end)
		local starts, stopped, deleted = fleet.starts, a.shards[1].topic, a.shards[2].topic
		fleet.node:patch("/v1/topics/" .. stopped, { stopped = true }, 200)
		assert.not_matches("brokers", fleet.sh:ok("veena --yes topics delete " .. deleted .. " 2>&1"))
		local until_ms = harness.proc.now_ms() + 2000
		fleet:wait("the policies have run", function() return harness.proc.now_ms() >= until_ms and #a.shards <= 2 end)
		assert.same({ 1, 3, starts }, { #a.shards, #b.shards, fleet.starts })
		fleet.node:patch("/v1/topics/" .. stopped, { stopped = false }, 200)
		fleet:wait("it runs again", function() return #a.shards == 2 end)
		assert.equal(starts + 1, fleet.starts)
	end)

	harness.case("gives each command its labels and the lowest free port", workers.OPTIONS, function(c)
		local n = workers.set_up(c, 20, { partitions = 1 })
		n:put("/v1/users/jobs/grants", { grants = { { action = "work", patterns = { "t.*" } } } }, 200)
		local taken <close> = setmetatable({ socket = assert(socket.bind("127.0.0.1", 0)) },
			{ __close = function(self) self.socket:close() end })
		local first = tonumber((select(2, taken.socket:getsockname())))
		c.topic = "t.*"
		local w = workers.start(c, "a", 'echo "$SHARD_TOPIC $SHARD_PORT" $(env | grep ^SHARD_LABEL_ | sort); exec sleep 600',
			"--addr", "127.0.0.1:" .. first, "--shard-ports")
		workers.wait_for(w.out, "waiting for a stateless topic that matches t%.%*")
		n:post("/v1/topics", tenant("t.a", { ["db/url"] = "$(id);007", size = "1e3", ["a.b"] = "1", ["A-b"] = "2" }), 201)
		local port_a, labels = workers.wait_for(w.out, "\nt.a/0: t.a (%d+) (.-)\n")
		assert.equal("SHARD_LABEL_DB_URL=$(id);007 SHARD_LABEL_SIZE=1e3", labels)
		workers.wait_for(w.out, "SHARD_LABEL_A_B is not set, because the labels A%-b and a%.b collide")
		n:patch("/v1/topics/t.a", { labels = { size = "2" } }, 200)
		n:post("/v1/topics", tenant("t.b"), 201)
		local port_b = workers.wait_for(w.out, "\nt.b/0: t.b (%d+)\n")
		assert.is_true(first < tonumber(port_a) and tonumber(port_a) < tonumber(port_b))
		assert.equal(1, select(2, harness.read(w.out):gsub("t.a/0: starting", "")))
		n:delete("/v1/topics/t.a", 204)
		workers.wait_for(w.out, "t.a/0: stopped")
		n:post("/v1/topics", tenant("t.c"), 201)
		assert.equal(port_a, (workers.wait_for(w.out, "\nt.c/0: t.c (%d+)\n")))
	end)
end)

describe("a library", function()
	local EXAMPLES = {
		{ "Go", (os.getenv("VEENA") or "build/veena"):match("^(.*/)") .. "example-worker" },
		{ "Python", harness.python() .. " -B contrib/python/example.py" },
		{ "Node", "node contrib/node/example.mjs" },
	}
	for _, example in ipairs(EXAMPLES) do
		Fleet.case("for " .. example[1] .. " runs each new tenant with its labels, and follows a restart and a stop",
			{ topics = { tenant("t.a", { plan = "007" }) } }, function(fleet, c)
			local n, out = fleet.node, c.dir .. "/worker.out"
			c:spawn { "sh", "-c", "exec " .. example[2], out = out, env = { "VEENA_URL=http://127.0.0.1:" .. n.http_port,
				"WORKER_TOPIC=t.*", "WORKER_NAME=w", "WORKER_LOG=/dev/null" } }
			workers.wait_for(out, "t.a/0 starts with the labels [^\n]*plan[^\n]*007")
			n:patch("/v1/topics/t.a", { labels = { plan = "gold" } }, 200)
			n:post("/v1/topics", tenant("t.b"), 201)
			workers.wait_for(out, "t.b/0 starts with the labels %a*[%[{][}%]]\n")
			n:patch("/v1/topics/t.b", { stopped = true }, 200)
			fleet:wait("t.b has stopped", function()
				return n:get("/v1/topics/t.b/partitions/0", 200).json.condition.state == "stopped"
			end)
			assert.not_matches("gold", harness.read(out))
			fleet.sh:ok("veena restart t.a", "restarted t.a/0")
			workers.wait_for(out, "t.a/0 starts with the labels [^\n]*plan[^\n]*gold")
		end)
	end
end)
