-- The fixture of the cluster tests. It builds a fleet from a description, keeps the members' leases alive, and waits
-- for named conditions.
--
--   local Fleet = require "cluster.fleet"
--   Fleet.case("what it shows", { datanodes = 3, topics = { { name = "t", replicas = 3 } } }, function(fleet, c)
--     fleet:wait("in sync", "t", 3)
--     fleet.sh:ok("veena health")
--   end)
--
-- Every field of a description is optional. They take effect in this order:
--
--   servers    Only for Fleet.case: a count, by default 1, or the options of harness.new. With a count, the servers
--              own no partitions and keep their Raft leader through a pause of the machine.
--   node       The server that gets the fleet's requests. The default is the Raft leader.
--   timeouts   false sets the failure timers to an hour, so that the scripted brokers need no heartbeats. The review
--              of a liveness policy simulates those timers, so avoid it there.
--   settings   Cluster settings.
--   paused     The controllers to pause, such as { "rebalance" }.
--   brokers    Scripted brokers (fleet/broker.lua): a count, for b1, b2 and so on, or a list of ids.
--   broker     Further fields of their registrations, or a function of the position and the id that returns them.
--   datanodes  Real brokers (datanodes.lua): a count or a list of ids. One with a server's id runs beside that server.
--   topics     The bodies of the requests that create them.
--   work       A topic pattern. The workers then log in as a user that may work only on those topics.
--   workers    A count of scripted workers (fleet/worker.lua), which work on the stateless topics of the description.
--
-- A fleet has the fields `node`, `brokers` (by id), `workers` (a list), and `sh`, a shell that is logged in as admin.

local Broker = require "cluster.fleet.broker"
local Heartbeats = require "cluster.fleet.heartbeats"
local Worker = require "cluster.fleet.worker"
local conditions = require "cluster.fleet.conditions"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local Fleet = {}
Fleet.__index = Fleet

local FIELDS = { servers = true, node = true, timeouts = true, settings = true, paused = true, brokers = true,
	broker = true, datanodes = true, topics = true, work = true, workers = true }
local WAIT_MS = 60000

-- Waits for a condition of fleet/conditions.lua, which gets the further arguments, and returns its result.
-- With a function as the second argument, `what` only describes that function. The scripted workers run meanwhile.
function Fleet:wait(what, ...)
	local check = ...
	if type(check) ~= "function" then
		local condition = conditions[what] or error(("no condition is named %q"):format(what), 2)
		local arguments = table.pack(...)
		assert(what ~= "in sync" or arguments.n == 2, '"in sync" needs a topic and its number of replicas')
		check = function() return condition(self, table.unpack(arguments, 1, arguments.n)) end
	end
	local result = harness.eventually(WAIT_MS, what, function()
		for _, worker in ipairs(self.workers) do worker:beat() end
		return check()
	end)
	assert(not self.violation, self.violation) -- `eventually` takes any error for a reason to try again.
	return result
end

-- Registers a scripted broker. `fields` are further fields of its registration, and `heartbeats = false` leaves the
-- heartbeats to the test. Adding an id again is an unclean restart of that broker.
function Fleet:add_broker(id, fields)
	self.brokers[id] = Broker.register(self, id, fields or {})
	return self.brokers[id]
end

-- Starts data nodes, and waits until they have registered.
function Fleet:add_datanodes(ids)
	assert(os.execute("mkdir -p " .. self.c.dir .. "/disks"))
	for _, id in ipairs(ids) do datanodes.start(self.c, id, self.c:node(id) ~= nil) end
	self:wait("registered", ids)
end

-- Registers a scripted worker. The options are `name`, `addr`, `reports_states`, and `login`, which has the headers of
-- another user than the fleet's.
function Fleet:add_worker(topics, tags, options)
	local worker = Worker.register(self, topics, tags, options or {})
	table.insert(self.workers, worker)
	worker:beat()
	return worker
end

-- Stops scripted workers in order: they hand over their shards, and then unregister.
function Fleet:retire(...)
	local leavers = { ... }
	for _, worker in ipairs(leavers) do worker.leaving = true end
	self:wait("the shards are handed over", function()
		for _, worker in ipairs(leavers) do
			if worker.shards[1] then return false end
		end
		return true
	end)
	for _, worker in ipairs(leavers) do
		worker:request("delete", "", nil, 204)
		worker:kill()
	end
end

local function new_shell(fleet)
	local sh = shell(fleet.c)
	if fleet.c.credentials then
		sh.variables = ("%s VEENA_USER=admin VEENA_PASSWORD='%s'"):format(sh.variables, fleet.c.credentials:match(":(.*)"))
	end
	-- A command can take longer than a worker's lease.
	function sh.while_waiting()
		for _, worker in ipairs(fleet.workers) do worker:beat_if_due() end
	end
	return sh
end

local function new(c)
	-- `last` has the latest start of each shard, and `starts` counts all of them.
	local fleet = setmetatable({ c = c, brokers = {}, workers = {}, worker_headers = {}, last = {}, starts = 0 }, Fleet)
	fleet.heartbeats = Heartbeats.new(c)
	fleet.sh = new_shell(fleet)
	return fleet
end

local function ids_of(count_or_ids)
	if type(count_or_ids) == "table" then return count_or_ids end
	local ids = {}
	for i = 1, count_or_ids or 0 do ids[i] = "b" .. i end
	return ids
end

local function configure(fleet, description)
	if description.timeouts == false then
		fleet.node:patch("/v1/settings", { failover_after_s = 3600, dead_after_s = 3600 }, 200)
		fleet.never_times_out = true
	end
	if description.settings then
		fleet.node:patch("/v1/settings", description.settings, 200)
		if description.settings.failover_after_s or description.settings.dead_after_s then fleet.never_times_out = false end
	end
	for _, kind in ipairs(description.paused or {}) do
		fleet.node:post(("/v1/control/%s/pause"):format(kind), { reason = "test" }, 200)
	end
end

local function add_brokers(fleet, description)
	for i, id in ipairs(ids_of(description.brokers)) do
		local fields = description.broker
		if type(fields) == "function" then fields = fields(i, id) end
		fleet:add_broker(id, fields)
	end
	if description.datanodes then fleet:add_datanodes(ids_of(description.datanodes)) end
end

local function add_workers(fleet, description)
	if description.work then
		local grant = { action = "work", patterns = { description.work } }
		fleet.node:post("/v1/users", { username = "w", password = "pw", grants = { grant } }, 201)
		fleet.worker_headers = harness.as("w:pw")
	end
	local stateless = {}
	for _, topic in ipairs(description.topics or {}) do
		if topic.stateless then table.insert(stateless, topic.name) end
	end
	for _ = 1, description.workers or 0 do fleet:add_worker(stateless) end
end

-- Adds what is described to the fleet of a running cluster, and returns that fleet, which is also `c.fleet`.
function Fleet.build(c, description)
	description = description or {}
	for name in pairs(description) do assert(FIELDS[name], "a fleet's description has no field " .. name) end
	c.fleet = c.fleet or new(c)
	local fleet = c.fleet
	fleet.node = description.node or c:leader()
	configure(fleet, description)
	add_brokers(fleet, description)
	for _, topic in ipairs(description.topics or {}) do fleet.node:post("/v1/topics", topic, 201) end
	add_workers(fleet, description)
	return fleet
end

-- One test with a fleet of its own. `test` gets the fleet and its cluster.
function Fleet.case(name, description, test)
	local options = description.servers or 1
	if type(options) == "number" then
		options = { nodes = options, alone = options == 1, steady = options > 1, flags = { "--own-partitions", "off" } }
	end
	harness.case(name, options, function(c) test(Fleet.build(c, description), c) end)
end

-- The description that most tests of workers start from: the stateless topic `jobs`, on servers with authentication.
function Fleet.jobs(shards, servers)
	return {
		servers = servers or { nodes = 1, alone = true, auth = "secret-password" },
		settings = { failover_after_s = 60, max_partitions = 4096 },
		topics = { { name = "jobs", stateless = true, partitions = shards } },
		work = "job*",
	}
end

return Fleet
