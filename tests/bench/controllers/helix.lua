-- Two Helix controllers on three ZooKeeper servers. They keep their defaults but for what is set here.

local harness = require "cluster.harness"
local jvm = require "bench.controllers.jvm"
local tasks = require "bench.tasks"

local STABLE_S = 2 -- without a change, after which the transitions count as finished
local ZOOKEEPER = [[
tickTime=%d
initLimit=%d
syncLimit=%d
maxSessionTimeout=40000
maxClientCnxns=0
admin.enableServer=false
clientPortAddress=127.0.0.1
clientPort=%d
dataDir=%s
]]

local helix = { detection = "Expiring session", warm_up_partitions = 300, warm_ups = 2 }
helix.__index = helix

local function start_zookeeper(c, ports, tick_ms)
	local servers, members, addresses = {}, {}, {}
	for i = 1, 3 do
		members[i] = ("server.%d=127.0.0.1:%d:%d\n"):format(i, ports[3 + i], ports[6 + i])
		addresses[i] = "127.0.0.1:" .. ports[i]
	end
	for i = 1, 3 do
		local dir = c.dir .. "/zookeeper-" .. i
		assert(os.execute("mkdir '" .. dir .. "'"))
		jvm.write(dir .. "/myid", i)
		jvm.write(dir .. "/zoo.cfg",
			ZOOKEEPER:format(tick_ms, 20000 // tick_ms, 10000 // tick_ms, ports[i], dir) .. table.concat(members))
		servers[i] = jvm.new(c, "helix", ports[i], "-Xmx1000m -Dlog4j2.configurationFile=tests/bench/controllers/helix/"
			.. "log4j2.properties org.apache.zookeeper.server.quorum.QuorumPeerMain " .. dir .. "/zoo.cfg"):start()
	end
	for _, server in ipairs(servers) do server:await_port() end
	return servers, table.concat(addresses, ",")
end

-- The other arguments are the command that configures the cluster.
local function start_cluster(c, timeouts, ...)
	local ports = harness.proc.free_ports(13)
	-- A session lasts at least two ticks, and ends on a tick.
	local servers, zookeeper = start_zookeeper(c, ports, timeouts and timeouts.tick_ms or 2000)
	local function new(class, port, timeout)
		return jvm.new(c, "helix", port, ("%s %s %d %s"):format(
			timeouts and "-Dzk.session.timeout=" .. timeouts[timeout] or "", class, port, zookeeper))
	end
	local fleet = new("HelixFleet", ports[10], "broker_ms"):start():await_port()
	fleet:call(...)
	for i = 4, 5 do servers[i] = new("HelixController", ports[7 + i], "controller_ms"):start() end
	for i = 4, 5 do servers[i]:await_port() end
	return setmetatable({ servers = servers, fleet = fleet, rack = new("HelixFleet", ports[13], "broker_ms") }, helix)
end

-- The rack that will be lost has a process of its own.
function helix.start(c, brokers, timeouts)
	local self = start_cluster(c, timeouts, "set-up-racks")
	self.brokers = brokers
	self.fleet:call("join", table.unpack(brokers.others))
	self.rack:start():await_port():call("join", table.unpack(brokers.rack))
	return self
end

function helix:warm_up(topics, per_topic)
	self:create(topics, per_topic, 3)
	self:settle()
	self:stop_broker(self.brokers.rack[1])
	self.fleet:call("delete")
	self.rack:call("join", self.brokers.rack[1])
end

function helix:create(topics, per_topic, replicas) self.fleet:call("create", topics, per_topic, replicas) end
function helix:leaderships(ids) return tonumber(self.fleet:call("leaderships", table.unpack(ids))) end
function helix:await_leaders(ids) self.fleet:call("await-leaders", table.unpack(ids)) end
function helix:probe() self:create(1, 1, 2) end

function helix:settle()
	self.fleet:call("await-replicas")
	tasks.sleep(2)
end

function helix:stop_broker(id)
	self.rack:call("leave", id)
	self:await_leaders { id }
end

function helix:silence_rack()
	self.rack:call("renew")
	self.rack:kill()
end

function helix:active()
	return self.servers[self.servers[4]:call("is-leader") == "true" and 4 or 5]
end

-- ---- WAGED ----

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
	local controller, text = self:active(), await_stable(self, accepts)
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
	local moved_before, planned_before = copied(self, sizes), tonumber(self:active():call("planning-seconds"))
	self.fleet:call(command, id)
	local placement, planned = await_placement(self, function(text)
		return (text:find("b" .. id .. "=", 1, true) ~= nil) == (command == "join")
	end)
	return { placement = placement, moved = copied(self, sizes) - moved_before, planning_s = planned - planned_before }
end

-- Places the topics of `case`, adds a broker, and drains the first. Returns the first placement and both results.
function helix.balance(c, case)
	local self = start_cluster(c, nil, "set-up-disks", case.capacity, case.evenness)
	self.fleet:call("join", table.unpack(case.brokers))
	for _, sizes in ipairs(case.topics) do self.fleet:call("create-sized", table.unpack(sizes)) end
	local first = await_placement(self, function() return true end)
	return first, { add = rebalance(self, case.sizes, "join", #case.brokers + 1),
		drain = rebalance(self, case.sizes, "drain", 1) }
end

return helix
