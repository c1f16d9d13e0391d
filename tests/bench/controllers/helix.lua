-- A Helix controller with the WAGED rebalancer, on three ZooKeeper servers. They keep their defaults.

local harness = require "cluster.harness"
local jvm = require "bench.controllers.jvm"
local tasks = require "bench.tasks"

local STABLE_S = 2 -- without a change, after which the transitions count as finished
local ZOOKEEPER = [[
tickTime=2000
initLimit=10
syncLimit=5
maxSessionTimeout=40000
maxClientCnxns=0
admin.enableServer=false
clientPortAddress=127.0.0.1
clientPort=%d
dataDir=%s
]]

local helix = {}

local function start_zookeeper(c, ports)
	local servers, members, addresses = {}, {}, {}
	for i = 1, 3 do
		members[i] = ("server.%d=127.0.0.1:%d:%d\n"):format(i, ports[3 + i], ports[6 + i])
		addresses[i] = "127.0.0.1:" .. ports[i]
	end
	for i = 1, 3 do
		local dir = c.dir .. "/zookeeper-" .. i
		assert(os.execute("mkdir '" .. dir .. "'"))
		jvm.write(dir .. "/myid", i)
		jvm.write(dir .. "/zoo.cfg", ZOOKEEPER:format(ports[i], dir) .. table.concat(members))
		servers[i] = jvm.new(c, "helix", ports[i], "-Xmx1000m -Dlog4j2.configurationFile=tests/bench/controllers/helix/"
			.. "log4j2.properties org.apache.zookeeper.server.quorum.QuorumPeerMain " .. dir .. "/zoo.cfg"):start()
	end
	for _, server in ipairs(servers) do server:await_port() end
	return table.concat(addresses, ",")
end

local function start_cluster(c, capacity, evenness)
	local ports = harness.proc.free_ports(11)
	local zookeeper = start_zookeeper(c, ports)
	local function start(class, port)
		return jvm.new(c, "helix", port, ("%s %d %s"):format(class, port, zookeeper)):start():await_port()
	end
	local fleet = start("HelixFleet", ports[10])
	fleet:call("set-up-disks", capacity, evenness)
	return { fleet = fleet, controller = start("HelixController", ports[11]) }
end

-- Waits for a stable placement that `accepts` the text of, and returns that text.
local function await_stable(self, accepts)
	local text, since
	tasks.await("the rebalance", function()
		local latest = self.fleet:call("placement")
		if latest ~= text then text, since = latest, tasks.now() end
		return accepts(text) and tasks.now() > since + STABLE_S or tasks.sleep(0.25)
	end)
	return text
end

-- WAGED calculates in the background, and skips a run while another is in progress, so silence does not prove that it
-- has finished. This asks for more runs until one changes nothing. Returns each partition's members, the leader first,
-- and the planning time so far, without that last run.
local function await_placement(self, accepts)
	local controller, text = self.controller, await_stable(self, accepts)
	local planned
	repeat
		local previous, runs = text, controller:call("partial-runs")
		planned = tonumber(controller:call("planning-seconds"))
		self.fleet:call("rebalance")
		tasks.await("another run", function() return controller:call("partial-runs") ~= runs or tasks.sleep(0.1) end)
		text = await_stable(self, accepts)
	until text == previous
	local placement = {}
	for name, states in text:gmatch("(%S+)=(%b{})") do
		placement[name] = {}
		for id, state in states:gmatch("(%w+)=(%u+)") do
			table.insert(placement[name], state == "LEADER" and 1 or #placement[name] + 1, id)
		end
		assert(#placement[name] == 3, name .. " has not settled: " .. states)
	end
	return placement, planned
end

local function copied(self, sizes)
	local moved = 0
	for name in self.fleet:call("copied"):gmatch("%S+") do moved = moved + sizes[name] end
	return moved
end

local function rebalance(self, sizes, command, id)
	local moved_before, planned_before = copied(self, sizes), tonumber(self.controller:call("planning-seconds"))
	self.fleet:call(command, id)
	local placement, planned = await_placement(self, function(text)
		return (text:find("b" .. id .. "=", 1, true) ~= nil) == (command == "join")
	end)
	return { placement = placement, moved = copied(self, sizes) - moved_before, planning_s = planned - planned_before }
end

-- Places the topics of `case`, adds a broker, and drains the first. Returns the first placement and both results.
function helix.balance(c, case)
	local self = start_cluster(c, case.capacity, case.evenness)
	self.fleet:call("join", table.unpack(case.brokers))
	for _, sizes in ipairs(case.topics) do self.fleet:call("create-sized", table.unpack(sizes)) end
	local first = await_placement(self, function() return true end)
	return first, { add = rebalance(self, case.sizes, "join", #case.brokers + 1),
		drain = rebalance(self, case.sizes, "drain", 1) }
end

return helix
