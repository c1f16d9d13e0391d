-- The runbook's commands for brokers, as docs/operations/routine.md prints them, on example brokers in three racks
-- under load. One further broker sends heartbeats from behind a firewall: it reaches no broker, and none reaches it.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local page = require "docs.page"
local shell = require "cluster.shell"
local eventually, get, proc = harness.eventually, datanodes.get, harness.proc

local BROKER = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "example-broker")
local ISOLATE = "unshare --map-root-user --net"
local RACKS = { "a", "b", "c" }
local BROKERS = 30
local PARTITIONS = { orders = 60, clicks = 30 }
local STEP_MS = 400000

local Fleet = {}
Fleet.__index = Fleet

function Fleet:start(id)
	local b = self.brokers[id]
	local argv = { table.unpack(b.under or {}) }
	for _, word in ipairs { BROKER, "serve", "--id", id, "--dir", self.c.dir .. "/" .. id, "--tag", "rack=" .. b.rack,
		"--listen", "127.0.0.1:" .. b.port, "--url", b.urls or self.urls, "--token-file", self.c.dir .. "/token" } do
		argv[#argv + 1] = word
	end
	argv.out = self.c.dir .. "/" .. id .. ".log"
	b.pid = self.c:spawn(argv)
end

function Fleet:add(id, b)
	self.brokers[id], b.port = b, table.remove(self.ports)
	self:start(id)
	eventually(20000, id .. " registers", function() return get(self.c, "/v1/cluster/members/" .. id) end)
end

-- The broker runs in a network namespace, whose only way out is a relay to the first server.
function Fleet:add_firewalled(id, rack)
	local path, port = self.c.dir .. "/relay.socket", tostring(self.c.nodes[1].http_port)
	self.c:spawn { "lua5.4", "tests/cluster/programs/relay.lua", path, port }
	local holder = self.c:spawn { "sh", "-c",
		("exec %s sh -c 'ip link set lo up && exec lua5.4 tests/cluster/programs/relay.lua %s %s'")
			:format(ISOLATE, port, path) }
	eventually(10000, "the namespace", function() return harness.read(("/proc/%d/comm"):format(holder)):find("lua") end)
	self:add(id, { rack = rack, urls = "http://127.0.0.1:" .. port,
		under = { "nsenter", "--target", tostring(holder), "--user", "--net", "--preserve-credentials" } })
end

function Fleet:stop(ids)
	for _, id in ipairs(ids) do proc.kill(self.brokers[id].pid, proc.SIGTERM) end
	for _, id in ipairs(ids) do
		local code, signal = proc.wait(self.brokers[id].pid, 90000)
		assert(code or type(signal) == "number", id .. " did not stop")
	end
end

-- Waits until each partition has acknowledged a record since the call.
function Fleet:wait_for_writes()
	local path = self.c.dir .. "/acknowledged"
	local _, before = pcall(harness.read, path)
	eventually(30000, "every partition takes a write", function()
		local fresh = "\n" .. harness.read(path):sub(#before + 1)
		for topic, count in pairs(PARTITIONS) do
			for p = 0, count - 1 do
				if not fresh:find(("\n%s/%d "):format(topic, p), 1, true) then return nil, topic .. "/" .. p end
			end
		end
		return true
	end)
end

-- Every partition must take writes while the rack is down.
function Fleet:restart_rack(rack)
	local ids = {}
	for id, b in pairs(self.brokers) do
		if b.rack == rack then
			ids[#ids + 1] = id
			assert.equal(0, get(self.c, "/v1/cluster/members/" .. id .. "?consistency=strong").owned_partitions, id)
		end
	end
	self:stop(ids)
	self:wait_for_writes()
	for _, id in ipairs(ids) do self:start(id) end
	self.restarted = self.restarted + #ids
end

-- Runs the first block of commands under a heading of the runbook. Its `restart-site` leaves a request for this test.
function Fleet:run(heading)
	local request, status, began = self.c.dir .. "/restart", self.c.dir .. "/status", proc.now_ms()
	local _, out = self.sh:start([[
		restart-site() { echo $1 >restart.new && mv restart.new restart && while [ -e restart ]; do sleep 0.1; done; }
		veena() { command veena "$@" || { echo "failed: veena $*"; touch failed; return 1; }; }
		]] .. page.commands("docs/operations/routine.md", heading)[1] .. "\necho $? >status.new && mv status.new status")
	local failure
	local code = eventually(STEP_MS, heading, function()
		local is_requested, rack = pcall(harness.read, request)
		if is_requested then
			failure = select(2, pcall(self.restart_rack, self, rack:sub(1, -2)))
			os.remove(request)
		end
		proc.sleep_ms(100)
		return failure or harness.read(status)
	end)
	assert(not failure, failure)
	assert(code == "0\n" and os.remove(status) and not os.remove(self.c.dir .. "/failed"), harness.read(out))
	self:wait_for_writes()
	print(("# %s: %d s"):format(heading, (proc.now_ms() - began) // 1000))
end

-- A read that fails, as during an election or on a starved machine, shows nothing about the data, and is repeated.
function Fleet:read_log(partition)
	local command = ("example-broker consume --timeout 10s --url %s --token-file token %s %s")
		:format(self.urls, partition:match("(.*)/(.*)"))
	local values = {}
	for line in eventually(60000, "reading " .. partition, function() return self.sh:ok(command) end):gmatch("[^\n]+") do
		values[#values + 1] = line
	end
	return values
end

function Fleet:assert_nothing_lost()
	local logs, count = {}, 0
	for partition, offset, value in harness.read(self.c.dir .. "/acknowledged"):gmatch("(%S+) (%d+) (%S+)\n") do
		logs[partition] = logs[partition] or self:read_log(partition)
		assert(logs[partition][offset + 1] == value, ("%s lost %s at offset %s"):format(partition, value, offset))
		count = count + 1
	end
	print(("# %d acknowledged records, none lost"):format(count))
end

local function begin(c)
	local fleet = setmetatable({ c = c, sh = shell(c), brokers = {}, ports = proc.free_ports(BROKERS + 2), restarted = 0 },
		Fleet)
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	fleet.urls = table.concat(urls, ",")
	fleet.sh.variables = fleet.sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	datanodes.post(c, "/v1/users",
		{ username = "broker", password = "secret-password", grants = { { action = "member", patterns = { "*" } } } }, 201)
	fleet.sh:ok("veena tokens create broker >token")
	c:settle()
	for i = 1, BROKERS do fleet:add("b" .. i, { rack = RACKS[(i - 1) % 3 + 1] }) end
	fleet.sh:ok(("veena topics create orders -p %d -r 3 --min-in-sync 2 && veena topics create clicks -p %d")
		:format(PARTITIONS.orders, PARTITIONS.clicks))
	fleet.load = c:spawn { "lua5.4", "tests/cluster/programs/runbook_load.lua", tostring(c.nodes[1].http_port),
		harness.as(c.credentials).Authorization, c.dir, "orders", "clicks", out = c.dir .. "/load.log" }
	fleet:wait_for_writes()
	return fleet
end

local function assert_three_racks(fleet)
	for _, a in ipairs(get(fleet.c, "/v1/assignments?limit=1000&consistency=strong").assignments) do
		local racks = {}
		for _, r in ipairs(a.replicas) do racks[fleet.brokers[r.id].rack] = racks[fleet.brokers[r.id].rack] or r.in_sync end
		assert.same({ a = true, b = true, c = true }, racks, a.topic .. "/" .. a.partition)
	end
	return true
end

local function trial(c)
	local fleet = begin(c)
	fleet:add_firewalled("walled", "a")
	eventually(30000, "a move to the firewalled broker", function()
		return c:leader():get("/v1/cluster/moves", 200).body:find('"to":"walled"')
	end)

	fleet:add("b31", { rack = fleet.brokers.b7.rack })
	fleet:run("Replace a broker")
	c:leader():get("/v1/cluster/members/b7", 404)
	fleet:stop { "b7" }
	fleet.brokers.b7 = nil

	fleet:run("Add replicas to a topic")
	eventually(30000, "min_in_sync applies", function() return get(c, "/v1/topics/clicks").min_in_sync == 2 end)

	fleet:run("Restart the brokers")
	assert.equal(BROKERS + 1, fleet.restarted)
	eventually(60000, "each partition is in sync in three racks", function() return assert_three_racks(fleet) end)

	fleet.sh:write("stop", "")
	assert.equal(0, (proc.wait(fleet.load, 90000)))
	fleet:assert_nothing_lost()
end

describe("the runbook", function()
	local name = "replaces a broker, adds replicas and restarts 30 brokers under load, while one more is firewalled"
	if not harness.scaled(false, true) then
		pending(name .. ": needs SCALE=full")
	elseif not os.execute(ISOLATE .. " ip link set lo up 2>/dev/null") then
		pending(name .. ": this user cannot make a network namespace, or iproute2 is missing")
	else
		harness.case(name, { auth = "secret-password", flags = { "--own-partitions", "off" } }, trial)
	end
end)
