-- Three KRaft controllers, with simulated or real brokers. They keep their defaults but for what is set here.

local harness = require "cluster.harness"
local jvm = require "bench.controllers.jvm"

local CLUSTER_ID, FIRST_CONTROLLER = "dmVlbmEtYmVuY2htYXJrcw", 9000
-- The options of Kafka's start scripts, with a larger heap, no minimum for it, and a full collection on request.
-- At its default level, INFO, Kafka logs a line for each partition, which can halve its speed.
local OPTIONS = "-Xmx4G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 "
	.. "-XX:MaxInlineLevel=15 -Dlog4j2.level=WARN "
local COMMON = [[
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
min.insync.replicas=2
]]
local TIMEOUTS = "broker.session.timeout.ms=%d\ncontroller.quorum.fetch.timeout.ms=%d\n" -- A fetch waits 500 ms.

local kafka = { warm_up_partitions = 10000, warm_ups = 3 }

local function new_server(c, id, port, settings)
	local path = jvm.write(("%s/kafka-%d.properties"):format(c.dir, id),
		("%snode.id=%d\nlog.dirs=%s/kafka-%d\n%s"):format(COMMON, id, c.dir, id, settings))
	local server = jvm.new(c, "kafka", port, OPTIONS .. "kafka.Kafka " .. path)
	server.format = jvm.new(c, "kafka", port,
		("-XX:TieredStopAtLevel=1 kafka.tools.StorageTool format -t %s -c %s"):format(CLUSTER_ID, path)):start()
	return server
end

local function start_all(servers)
	for _, server in ipairs(servers) do
		assert(server.format:wait() == 0, "formatting failed; the log is " .. server.log_path)
		server:start()
	end
	for _, server in ipairs(servers) do server:await_port() end
	return servers
end

-- Returns the controllers, and the setting that names them.
local function start_controllers(c, ports, settings)
	local voters, servers = {}, {}
	for i = 1, 3 do voters[i] = ("%d@127.0.0.1:%d"):format(FIRST_CONTROLLER + i - 1, ports[i]) end
	local quorum = "controller.quorum.voters=" .. table.concat(voters, ",") .. "\n"
	for i = 1, 3 do
		servers[i] = new_server(c, FIRST_CONTROLLER + i - 1, ports[i],
			("process.roles=controller\nlisteners=CONTROLLER://127.0.0.1:%d\n%s%s"):format(ports[i], quorum, settings))
	end
	return start_all(servers), quorum
end

function kafka.start(c, ids, timeouts)
	local ports = harness.proc.free_ports(4)
	local servers = start_controllers(c, ports, not timeouts and "" or
		TIMEOUTS:format(timeouts.broker_ms, timeouts.controller_ms))
	local fleet = jvm.new(c, "kafka", ports[4],
		("KafkaFleet %d %s %s"):format(ports[4], CLUSTER_ID, table.concat(ports, " ", 1, 3))):start():await_port()
	fleet:call("join", table.unpack(ids))
	return { servers = servers, fleet = fleet }
end

function kafka.warm_up(fleet, rack, topics, per_topic)
	fleet:call("create", topics, per_topic, 3)
	fleet:call("leave", rack[1])
	fleet:call("await-writable")
	fleet:call("fence", table.unpack(rack, 2))
	fleet:call("delete")
	fleet:call("join", rack[1])
end

function kafka.reboot() end -- It keeps nothing that depends on the boot.

-- Starts the first `count` of some real brokers, whose racks are listed; false stands for none. The result has their
-- `brokers` and `addresses` by id, `add(id...)` to start others, and `produce(brokers, partitions)` to start the load.
function kafka.start_real(c, racks, count)
	local ports, cluster = harness.proc.free_ports(4 + #racks), { brokers = {}, addresses = {} }
	local _, quorum = start_controllers(c, ports, "")
	function cluster.add(...)
		local added = {}
		for i, id in ipairs { ... } do
			cluster.addresses[id] = "127.0.0.1:" .. ports[4 + id]
			added[i] = new_server(c, id, ports[4 + id], ("process.roles=broker\nlisteners=PLAINTEXT://%s\n%s%s")
				:format(cluster.addresses[id], quorum, racks[id] and "broker.rack=" .. racks[id] .. "\n" or ""))
			cluster.brokers[id] = added[i]
		end
		start_all(added)
	end
	function cluster.produce(brokers, partitions)
		local load = jvm.new(c, "kafka", ports[4],
			("KafkaProducers %d %s"):format(ports[4], table.concat(cluster.addresses, ",")))
		load:start():await_port():call("start", brokers, partitions)
		return load
	end
	local ids = {}
	for id = 1, count do ids[id] = id end
	cluster.add(table.unpack(ids))
	return cluster
end

local SMALL = "-Xmx400M -XX:+UseSerialGC -Dlog4j2.level=WARN "

-- Starts a broker in each rack, and one controller. That is ZooKeeper if `peer` is "kafka3". The result has the
-- `brokers` and `addresses` by id. With KRaft, `simulate(id...)` registers further brokers, which store nothing,
-- and for which the first one responds.
function kafka.start_small(c, racks, peer)
	local ports, cluster = harness.proc.free_ports(2 + #racks), { brokers = {}, addresses = {} }
	local dir = c.dir:find("^/") and c.dir or os.getenv("PWD") .. "/" .. c.dir -- Only an absolute path can be cordoned.
	local function start(id, port, settings)
		local path = jvm.write(("%s/kafka-%d.properties"):format(c.dir, id),
			("log.dirs=%s/kafka-%d\nlog.cleaner.dedupe.buffer.size=2097152\n%s"):format(dir, id, settings))
		if peer == "kafka" then
			local format = ("%skafka.tools.StorageTool format -t %s -c %s"):format(SMALL, CLUSTER_ID, path)
			assert(jvm.new(c, peer, port, format):start():wait() == 0, "formatting failed")
		end
		return jvm.new(c, peer, port, SMALL .. "kafka.Kafka " .. path):start()
	end
	local common
	if peer == "kafka" then
		common = ("%scontroller.quorum.voters=%d@127.0.0.1:%d\n"):format(COMMON, FIRST_CONTROLLER, ports[1])
		start(FIRST_CONTROLLER, ports[1], ("%sprocess.roles=controller\nnode.id=%d\nlisteners=CONTROLLER://127.0.0.1:%d\n")
			:format(common, FIRST_CONTROLLER, ports[1])):await_port()
		common = common .. "process.roles=broker\nnode.id=%d\n"
	else
		local path = jvm.write(c.dir .. "/zookeeper.properties", ("dataDir=%s/zookeeper\nclientPort=%d\n" ..
			"clientPortAddress=127.0.0.1\nadmin.enableServer=false\n"):format(c.dir, ports[1]))
		jvm.new(c, peer, ports[1], SMALL .. "org.apache.zookeeper.server.ZooKeeperServerMain " .. path):start():await_port()
		common = "zookeeper.connect=127.0.0.1:" .. ports[1] .. "\nmin.insync.replicas=2\nbroker.id=%d\n"
	end
	for id, rack in ipairs(racks) do
		cluster.addresses[id] = "127.0.0.1:" .. ports[1 + id]
		cluster.brokers[id] = start(id, ports[1 + id],
			("%slisteners=PLAINTEXT://%s\nbroker.rack=%s\n"):format(common:format(id), cluster.addresses[id], rack))
	end
	for _, broker in ipairs(cluster.brokers) do broker:await_port() end
	function cluster.simulate(...)
		jvm.new(c, peer, ports[#ports], ("%s-Dadvertised.port=%d KafkaFleet %d %s %d")
			:format(SMALL, ports[2], ports[#ports], CLUSTER_ID, ports[1])):start():await_port():call("join", ...)
	end
	return cluster
end

-- Kills or freezes a leader among real brokers under load. Returns the longest pause in writes.
function kafka.crash(c, count, partitions, signal)
	local racks = {}
	for id = 1, count do racks[id] = false end
	local cluster = kafka.start_real(c, racks, count)
	local load = cluster.produce(count, partitions)
	load:call("longest-pause", 500) -- warms up the JVMs, and resets the figure
	harness.proc.kill(cluster.brokers[tonumber(load:call("leader", 1))].pid, signal)
	return tonumber(load:call("longest-pause", 3))
end

return kafka
