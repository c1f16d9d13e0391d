-- Both example brokers on disks that fill up, damage a log or lose one, and after a power cut.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local CLUSTER = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }
local ISOLATE = "unshare --map-root-user --mount"

local function eventually(what, condition) return harness.eventually(20000, what, condition) end

local function read(path)
	local file <close> = io.open(path, "rb")
	return file and file:read("a")
end

-- Brokers of either kind, with access to their logs.
local Site = {}
Site.__index = Site

function Site:start(id, flag)
	local url = "http://127.0.0.1:" .. self.node.http_port
	local argv = { VEENA, "--url", url, "run", "contrib/datanode/datanode.lua", "--id", id, "--root", self.root }
	if self.is_go then -- The server's port is free on every other loopback address.
		argv = { VEENA:gsub("[^/]*$", "") .. "example-broker", "serve", "--id", id, "--dir", self.root .. "/" .. id,
			"--url", url, "--listen", ("127.0.1.%s:%d"):format(id:sub(2), self.node.http_port) }
	end
	if id == self.node.id then table.insert(argv, "--beside") end
	argv[#argv + 1] = flag
	argv.out = ("%s/%s.out"):format(self.c.dir, id)
	os.remove(argv.out)
	self.pids[id] = self.c:spawn(argv)
	eventually(id .. " registers", function() return (read(argv.out) or ""):find("registered"), read(argv.out) end)
end

function Site:stop(id, signal)
	proc.kill(self.pids[id], signal or proc.SIGTERM)
	local status = proc.wait(self.pids[id], 40000)
	assert(signal or status == 0, read(("%s/%s.out"):format(self.c.dir, id)))
end

function Site:partition(topic) return self.node:get("/v1/topics/" .. topic .. "/partitions/0", 200).json end

function Site:path(id, topic)
	return ("%s/%s/%s%s-%s-0.log"):format(self.root, id, self.is_go and "" or "live/", topic, self.ids[topic])
end

function Site:count(id, topic) return select(2, (read(self:path(id, topic)) or ""):gsub("\n", "")) end

-- Adds at least five records on these brokers. The data node writes by itself.
function Site:write(topic, ...)
	local before = self:count(..., topic)
	if self.is_go then self.sh:ok(("seq 5 | example-broker produce %s 0"):format(topic)) end
	for _, id in ipairs { ... } do
		eventually(id .. " stores the records", function() return self:count(id, topic) >= before + 5 end)
	end
end

function Site:create(topic, ...)
	local body = { name = topic, partitions = 1, replicas = select("#", ...) }
	self.ids[topic] = self.node:post("/v1/topics", body, 201).json.id
	self:write(topic, ...)
end

-- Overwrites the first byte of the third record.
function Site:damage(id, topic)
	local file <close> = assert(io.open(self:path(id, topic), "r+b"))
	assert(file:seek("set", #file:read("L") + #file:read("L")) and file:write("#"))
end

function Site:is_damaged(id, topic) return read(self:path(id, topic)):find("\n#") ~= nil end

function Site:health() return self.node:get("/v1/health").body end

function Site:wait_health(pattern)
	eventually("health shows " .. pattern, function() return self:health():find(pattern), self:health() end)
end

function Site:wait_repaired(id, topic)
	eventually(id .. " is repaired", function()
		local health = self:health()
		return not (self:is_damaged(id, topic) or health:find("broker_fault") or health:find('"code":"under_replicated"')),
			health
	end)
end

local function begin(c, is_go, brokers, root)
	local f = setmetatable({ c = c, node = c.nodes[1], sh = shell(c), is_go = is_go, root = root or c.dir .. "/disks",
		pids = {}, ids = {} }, Site)
	Fleet.build(c, { settings = { failover_after_s = 4, dead_after_s = 600 }, paused = { "rebalance" } })
	for i = 1, brokers do f:start("b" .. i) end
	return f
end

-- Returns the path of a small file system, which ends with the process that has mounted it.
local function small_disk(c)
	local dir = c.dir .. "/small"
	local script = "mkdir $0 && mount -t tmpfs -o size=2m none $0 && touch $0/mounted && exec sleep 600"
	local pid = c:spawn { "sh", "-c", ("exec %s sh -c '%s' %s"):format(ISOLATE, script, dir), out = dir .. ".out" }
	local root = ("/proc/%d/root%s"):format(pid, dir)
	eventually("the disk is mounted", function() return read(root .. "/mounted"), read(dir .. ".out") end)
	return root
end

for _, name in ipairs { "the example broker", "the data node" } do
	local is_go = name == "the example broker"
	local if_data_node = is_go and "" or " #extended"

	describe(name, function()
		if os.execute(ISOLATE .. " mount -t tmpfs none /tmp 2>/dev/null") then
			harness.case("restarts on a full disk, and deletes a topic at once", CLUSTER, function(c)
				local f = begin(c, is_go, 1, small_disk(c))
				f:create("kept", "b1")
				f:create("big", "b1")
				for _, signal in ipairs { proc.SIGKILL, false } do
					f.sh:exits(1, ("cat /dev/zero >>%s/filler"):format(f.root), "No space")
					f:stop("b1", signal)
					f.sh:exits(1, ("cat /dev/zero >>%s/filler"):format(f.root), "No space")
					f:start("b1")
				end
				f.sh:exits(1, ("cat /dev/zero >>%s/filler"):format(f.root), "No space")
				f.ids.new = f.node:post("/v1/topics", { name = "new", partitions = 1, replicas = 1 }, 201).json.id
				if is_go then
					f.sh:ok("example-broker consume kept 0", "4\n5\n")
					f.sh:start("echo waiting | example-broker produce new 0")
				end
				f:wait_health("b1 cannot serve[^}]*/small/b1/[^}]*o space left")
				f.sh:ok("veena --yes topics delete big")
				eventually("the log is deleted", function() return not read(f:path("b1", "big")) end)
				f:write("new", "b1")
			end)

			harness.case("is the only one to fail when its disk is full, and can be emptied" .. if_data_node,
				CLUSTER, function(c)
				local f = begin(c, is_go, 0)
				f.sh:ok(("mkdir -p %s && ln -s %s %s/b1"):format(f.root, small_disk(c), f.root))
				f:start("b1")
				f:create("single", "b1")
				f:start("b2")
				f.sh:exits(1, ("cat /dev/zero >>%s/b1/filler"):format(f.root), "No space")
				f.ids.t = f.node:post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201).json.id
				f:write("t", "b2")
				f:wait_health("b1 cannot serve[^}]*/b1/[^}]*o space left")
				assert.not_matches("b2 cannot serve", f:health())
				f.sh:ok("veena moves set single/0 b2")
				eventually("the move completes", function() return f:partition("single").owner_id == "b2" end)
				-- The data node installs its staged copy only after the move has completed.
				eventually("the copy is installed", function() return read(f:path("b2", "single")) end)
				local source = assert(read(f:path("b1", "single")))
				assert.equal(source, read(f:path("b2", "single")):sub(1, #source))
			end)
		else
			pending("restarts on a full disk: this needs a user namespace")
		end

		harness.case("keeps a damaged log until it has a complete replacement", CLUSTER, function(c)
			local f = begin(c, is_go, 2)
			f:create("t", "b1", "b2")
			f:stop("b1")
			f:stop("b2")
			local intact = read(f:path("b2", "t")):match(("[^\n]*\n"):rep(5))
			f:damage("b1", "t")
			f:start("b1")
			f:wait_health("b1 cannot serve t/0: damaged log")
			f:create("other", "b1")
			assert.is_true(f:is_damaged("b1", "t"))
			f:start("b2")
			f:wait_repaired("b1", "t")
			assert.equal(intact, read(f:path("b1", "t")):sub(1, #intact))
			assert.not_matches("records_lost", f:health())
		end)

		harness.case("saves a damaged log that has records which its replacement lacks" .. if_data_node, CLUSTER, function(c)
			local f = begin(c, is_go, 2)
			f:create("t", "b1", "b2")
			f:stop("b1")
			f:stop("b2")
			f:damage("b1", "t")
			local damaged = read(f:path("b1", "t"))
			assert(os.remove(f:path("b2", "t")))
			f:start("b1")
			f:start("b2")
			f.sh:ok("veena --yes elect --all --accept-data-loss")
			f:wait_repaired("b1", "t")
			assert.equal(damaged, (f.sh:ok(("cat %s.damaged-*"):format(f:path("b1", "t")))))
		end)

		for _, stop in ipairs { { "a crash", proc.SIGKILL }, { "a clean stop" } } do
			local tag = stop[2] and "" or " #extended"
			harness.case("goes on once a damaged log is moved away, after " .. stop[1] .. tag, CLUSTER, function(c)
				local f = begin(c, is_go, 2)
				f:create("t", "b1", "b2")
				f:stop("b2", stop[2])
				f:stop("b1", stop[2])
				local intact = read(f:path("b2", "t")):match(("[^\n]*\n"):rep(5))
				f:damage("b1", "t")
				f:start("b1")
				f:wait_health("b1 cannot serve t/0: damaged log")
				assert(os.rename(f:path("b1", "t"), c.dir .. "/saved"))
				eventually("the damage is no longer reported", function()
					return not f:health():find("damaged log"), read(c.dir .. "/b1.out")
				end)
				f:start("b2")
				eventually("b1 has the records again", function()
					return (read(f:path("b1", "t")) or ""):sub(1, #intact) == intact, f:health()
				end)
				f:write("t", "b1", "b2")
				assert.equal(intact, read(f:path("b2", "t")):sub(1, #intact))
			end)
		end

		harness.case("does not move a damaged only copy" .. if_data_node, CLUSTER, function(c)
			local f = begin(c, is_go, 1)
			f:create("t", "b1")
			f:start("b2")
			f:damage("b1", "t")
			f.sh:ok("veena moves set t/0 b2")
			f:wait_health("b1 cannot serve t/0: damaged log")
			assert.equal("b1", f:partition("t").owner_id)
		end)

		harness.case("shows a lost only copy until the loss is accepted" .. if_data_node, CLUSTER, function(c)
			local f = begin(c, is_go, 1)
			f:create("t", "b1")
			f:create("u", "b1")
			f:stop("b1")
			assert(os.remove(f:path("b1", "t")) and os.remove(f:path("b1", "u")))
			f:start("b1")
			f:write("t", "b1")
			f:stop("b1")
			f:start("b1")
			f:wait_health("t/0, on b1, has lost records %(and 1 other partition%)")
			eventually("why explains it", function() return f.sh:ok("veena why t/0"):find("accept%-loss t/0") end)
			f.sh:ok("veena topics accept-loss t --dry-run", "would accept the loss in t/0")
			f.sh:ok("veena topics accept-loss t", "accepted the loss in t/0")
			f.sh:ok("veena topics accept-loss t/0", "no loss")
			f:wait_health("u/0, on b1, has lost records;")
			f.sh:ok("veena --yes topics delete u")
			assert.not_matches("records_lost", f:health())
		end)

		harness.case("keeps other brokers' old logs until the loss is accepted" .. if_data_node, CLUSTER, function(c)
			local f = begin(c, is_go, 1)
			local function confirm()
				return f.node:get("/v1/confirm/topics/t/partitions/0?member=b2&id=" .. f.ids.t, 200).json
			end
			f:create("t", "b1")
			f:stop("b1")
			assert(os.remove(f:path("b1", "t")))
			f:start("b1")
			f:write("t", "b1")
			f:wait_health("t/0, on b1, has lost records")
			f:start("b2")
			assert.equal("fallback", confirm().as)
			f.sh:ok("veena topics accept-loss t/0")
			eventually("the deletion is confirmed", function() return confirm().holds == false end)
		end)

		harness.case("shows an only copy that is missing or empty after a crash", CLUSTER, function(c)
			local f = begin(c, is_go, 1)
			f.ids.unused = f.node:post("/v1/topics", { name = "unused", partitions = 1, replicas = 1 }, 201).json.id
			local list = f.root .. (is_go and "/b1/veena.only-copies" or "/b1/only_copies")
			for _, topic in ipairs { "intact", "t", "u" } do
				f:create(topic, "b1")
				eventually("the log is listed", function() return (read(list) or ""):find(f.ids[topic]) end)
			end
			f:stop("b1", proc.SIGKILL)
			f.sh:ok(("rm %s && truncate -s 0 %s"):format(f:path("b1", "t"), f:path("b1", "u")))
			f:start("b1")
			for topic in pairs(f.ids) do f:write(topic, "b1") end
			f:wait_health("t/0, on b1, [^}]*lost records %(and 1 other partition%)")
		end)

		harness.case("reports its other logs after a restore, and keeps the damaged one" .. if_data_node, CLUSTER, function(c)
			local f = begin(c, is_go, 2)
			f:create("t", "b1", "b2")
			f:create("other", "b1", "b2")
			f.sh:ok("veena backup saved")
			f:stop("b1")
			f:damage("b1", "t")
			f.node:kill()
			f.node:wipe()
			f.sh:ok("veena --yes restore saved --data " .. f.node.data)
			f.node:start():wait_ready()
			f:start("b1")
			f:write("other", "b1", "b2")
			f.sh:exits(1, "veena --yes recovery finish", "data_loss")
			assert.is_true(f:is_damaged("b1", "t"))
		end)
	end)
end

describe("a leader that finds damage in a read", function()
	harness.case("hands over, and is repaired", CLUSTER, function(c)
		local f = begin(c, true, 2)
		f:create("t", "b1", "b2")
		f:damage("b1", "t")
		eventually("a read reaches the damage", function()
			f.sh:start("veena leader t/0 b1")()
			f.sh:ok("example-broker consume t 0", "3\n4\n")
			return read(c.dir .. "/b1.out"):find("repaired")
		end)
		assert.not_matches("damaged", (f.sh:ok("ls " .. f.root .. "/b1")))
		f:wait_repaired("b1", "t")
	end)

	harness.case("keeps its intact follower while it cannot hand over", CLUSTER, function(c)
		local f = begin(c, true, 2)
		f:create("t", "b1", "b2")
		f.node:post("/v1/control/failover/pause", { reason = "test" }, 200)
		local leader = f:partition("t").owner_id
		local follower = leader == "b1" and "b2" or "b1"
		f:damage(leader, "t")
		f.sh:exits(1, "example-broker consume --timeout 3s t 0")
		f:wait_health(leader .. " cannot serve t/0: damaged log")
		f.node:patch("/v1/topics/t", { replicas = 1, min_in_sync = 1 }, 409)
		f.node:post("/v1/topics/t/partitions/0/replicas", { topic_id = f.ids.t, remove = follower }, 409)
		f.node:post("/v1/control/failover/resume", {}, 200)
		f:wait_repaired(leader, "t")
	end)

	harness.case("resigns when the log is moved away, so that its follower keeps the records", CLUSTER, function(c)
		local f = begin(c, true, 2)
		f:create("t", "b1", "b2")
		f.node:post("/v1/control/failover/pause", { reason = "test" }, 200)
		local leader = f:partition("t").owner_id
		local intact = read(f:path(leader, "t"))
		f:damage(leader, "t")
		f.sh:exits(1, "example-broker consume --timeout 3s t 0")
		f:wait_health(leader .. " cannot serve t/0: damaged log")
		assert(os.rename(f:path(leader, "t"), c.dir .. "/saved"))
		eventually("the leader resigns", function() return f:partition("t").owner_id ~= leader end)
		f.node:post("/v1/control/failover/resume", {}, 200)
		eventually("it has the records again", function() return read(f:path(leader, "t")) == intact, f:health() end)
		f:wait_repaired(leader, "t")
		assert.not_matches("records_lost", f:health())
	end)

	harness.case("does not claim that a stopped follower has the records that the leader lost", CLUSTER, function(c)
		local f = begin(c, true, 2)
		f:create("t", "b1", "b2")
		local leader = f:partition("t").owner_id
		local follower = leader == "b1" and "b2" or "b1"
		f:stop(follower)
		f:write("t", leader)
		f:stop(leader)
		assert(os.remove(f:path(leader, "t")))
		f:start(leader)
		eventually("why warns of it", function()
			local out = f.sh:ok("veena why t/0")
			return out:find("restart " .. follower .. ", which was stopped cleanly and may lack the last records"), out
		end)
	end)

	harness.case("serves what it can if it has the only copy", CLUSTER, function(c)
		local f = begin(c, true, 1)
		f:create("t", "b1")
		f:damage("b1", "t")
		local damaged = read(f:path("b1", "t"))
		local function expect(command, pattern)
			eventually(command, function()
				local out = f.sh:exits(1, command)
				return out:find(pattern), out
			end)
		end
		expect("example-broker consume --timeout 1s t 0", "1\n%d\n.*damaged log")
		f.sh:ok("example-broker consume --from 3 t 0", "5\n")
		f:wait_health("b1 cannot serve t/0: damaged log: record 2")
		f:stop("b1", proc.SIGKILL)
		f:start("b1")
		expect("example-broker consume --timeout 1s t 0", "^1\n%d\n.*damaged log")
		expect("echo more | example-broker produce --timeout 1s t 0", "takes no writes")
		assert.equal(damaged, read(f:path("b1", "t")))
	end)
end)

describe("a replicated partition", function()
	harness.case("shows a loss if the other replica had fallen out of sync", CLUSTER, function(c)
		local f = begin(c, true, 2)
		f:create("t", "b1", "b2")
		f.node:patch("/v1/topics/t", { min_in_sync = 1 }, 200)
		f:stop("b2")
		f:write("t", "b1")
		f:stop("b1")
		assert(os.remove(f:path("b1", "t")))
		f:start("b1")
		f:wait_health("t/0, on b1, has lost records")
	end)
end)

describe("partitions with lost records", function()
	for _, event in ipairs {
		{ name = "balance", command = "true" },
		{ name = "a drain", command = "veena --yes decommission b2", is_urgent = true },
		{ name = "their pool", command = "veena --yes settings set pool_tag=pool", is_urgent = true },
	} do
		local tag = event.name == "their pool" and "" or " #extended"
		harness.case("do not move to their old logs for " .. event.name .. tag, CLUSTER, function(c)
			local f, topics = begin(c, true, 1), { "t", "u", "v", "w" }
			local function owned_by(id) return f.node:get("/v1/cluster/members/" .. id, 200).json.owned_partitions end
			for _, topic in ipairs(topics) do f:create(topic, "b1") end
			f:start("b2")
			for _, topic in ipairs(topics) do f.sh:ok(("veena moves set %s/0 b2"):format(topic)) end
			eventually("the moves complete", function() return owned_by("b2") == 4 end)
			for _, topic in ipairs(topics) do f:write(topic, "b2") end
			f:stop("b2")
			for _, topic in ipairs(topics) do assert(os.remove(f:path("b2", topic))) end
			f:start("b2", "--tag=pool=other")
			f:wait_health("%(and 3 other partitions%).*accept%-loss t/0")
			f.sh:ok(event.command .. " && veena control resume rebalance")
			eventually("the plan waits", function()
				local decisions = f.node:get("/v1/decisions?kind=rebalance", 200).body
				return decisions:find("blocked by records_lost"), decisions
			end)
			assert.same({ 0, 0 }, { owned_by("b1"), f.node:get("/v1/summary", 200).json.moving })
			f.sh:exits(1, "veena moves set t/0 b1", "old log that b1 may have")
			if event.is_urgent then
				f:start("b3")
				eventually("another broker takes them", function() return owned_by("b3") == 4 end)
			end
			for _, topic in ipairs(topics) do assert.equal(5, f:count("b1", topic)) end
			f.sh:ok("for t in t u v w; do veena topics accept-loss $t; done")
			eventually("the rebalance goes on", function() return owned_by("b1") == 2 end)
		end)
	end
end)

describe("an owner that discards its log", function()
	Fleet.case("has the loss recorded, which no other broker can do", { brokers = 1 }, function(fleet, c)
		local node, owner = fleet.node, fleet.brokers.b1.headers
		local id = node:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json.id
		local path, body = "/v1/topics/t/partitions/0/resign", { topic_id = id, leader_epoch = 0, data_lost = true }
		node:post(path, body, 409, fleet:add_broker("b2").headers)
		node:post(path, { topic_id = id, leader_epoch = 0 }, 409, owner)
		assert.not_matches("records_lost", node:get("/v1/health").body)
		node:post(path, body, 200, owner)
		assert.equal("b1", node:get("/v1/why/topics/t", 200).json.partitions[1].records_lost_on)
		node:post("/v1/cluster/members/b1/leave", { mode = "restart" }, 200, owner)
		shell(c):ok("veena why t", "on b1, has lost records")
	end)
end)

describe("veena elect --all", function()
	local function prepare(c)
		local f = begin(c, true, 3)
		for _, topic in ipairs { "t", "u", "v" } do f:create(topic, "b1", "b2", "b3") end
		return f, function()
			f.node:kill()
			for id in pairs(f.pids) do f:stop(id, proc.SIGKILL) end
			f.node:start():wait_ready()
			f:start("b1")
			f:start("b2")
		end
	end

	harness.case("needs --accept-data-loss while a replica is missing", CLUSTER, function(c)
		local f, cut = prepare(c)
		cut()
		f.sh:exits(1, "veena elect --all --dry-run", "would get no leader")
		local out = f.sh:ok("veena elect --all --accept-data-loss --dry-run")
		assert.equal(3, select(2, out:gsub("b3 +may lose records", "")), out)
		f.sh:exits(1, "veena --yes elect --all", "--accept-data-loss")
		assert.equal("leaderless", f:partition("t").state)
		f.sh:ok("veena --yes elect --all --accept-data-loss", "elected 3 of 3")
		f.sh:ok("example-broker consume v 0", "4\n5\n")
		f.sh:ok("veena elect --all --json", '{"partitions":[]}')
		f.sh:exits(2, "veena elect t/0 --all")
	end)

	harness.case("waits for the lease of a broker beside a server", { nodes = 1, alone = true }, function(c)
		local f = begin(c, false, 1)
		f:start(f.node.id)
		f:create("t", f.node.id, "b1")
		f:stop(f.node.id, proc.SIGKILL)
		f:stop("b1", proc.SIGKILL)
		f:start("b1")
		f.sh:ok("veena --yes elect --all --accept-data-loss", "elected 1 of 1")
	end)

	harness.case("gets past a damaged replica, which is then repaired #extended", CLUSTER, function(c)
		local f, cut = prepare(c)
		cut()
		f:damage("b3", "t")
		f:start("b3")
		assert.matches("t/0 [^\n]*b3 +may lose records", f.sh:ok("veena --yes elect --all --accept-data-loss"))
		f:wait_repaired("b3", "t")
		assert.is_true(f:count("b3", "t") >= 5)
	end)

	harness.case("needs no flag once every replica has reported", CLUSTER, function(c)
		local f, cut = prepare(c)
		f.node:post("/v1/control/failover/pause", { reason = "test" }, 200)
		cut()
		f:start("b3")
		assert.matches("loses nothing", f.sh:ok("veena elect --all", "elected 3 of 3"))
	end)
end)
