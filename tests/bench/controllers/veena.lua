-- Three veena servers with the simulated brokers of `make bench-fleet`.

local new_fleet = require "bench.brokers"
local tasks = require "bench.tasks"

local veena = { detection = "broker.silent", warm_ups = 0 }
veena.__index = veena

function veena.start(c, brokers, timeouts)
	if timeouts then
		table.move({ "--election-ms", tostring(timeouts.controller_ms), "--heartbeat-ms", tostring(timeouts.tick_ms) }, 1, 4,
			#c.flags + 1, c.flags)
	end
	c:start()
	local fleet = new_fleet(c, #brokers.all, 0)
	if timeouts then fleet:call("PATCH", "/v1/settings", { failover_after_s = timeouts.broker_ms // 1000 }) end
	function fleet.report_load() end -- The peers' brokers report no load.
	fleet.partitions = 0
	fleet:watch(c:follower())
	return setmetatable({ servers = c.nodes, fleet = fleet, topics = 0 }, veena)
end

local function new_topic(self, partitions, replicas)
	self.topics, self.fleet.partitions = self.topics + 1, self.fleet.partitions + partitions
	return { name = "topic-" .. self.topics, partitions = partitions, replicas = replicas, min_in_sync = 2 }
end

local function await_created(fleet)
	tasks.await("the new partitions", function()
		local led = 0
		for _, broker in ipairs(fleet.brokers) do led = led + broker.leads end
		return led == fleet.partitions
	end)
end

function veena:create(topics, per_topic, replicas)
	tasks.each(topics, 64, function() self.fleet:call("POST", "/v1/topics", new_topic(self, per_topic, replicas)) end)
	await_created(self.fleet)
end

function veena:leaderships(ids)
	local count = 0
	for _, id in ipairs(ids) do count = count + self.fleet.brokers[id].leads end
	return count
end

function veena:await_leaders()
	self.fleet:await_failover()
	await_created(self.fleet)
end

function veena:stop_broker(id)
	local broker = self.fleet.brokers[id]
	broker.up = false
	self.fleet:call("POST", broker.path .. "/leave", { mode = "restart" }, broker)
	self:await_leaders()
end

function veena:settle() self.fleet:settle(60) end
function veena:silence_rack() self.fleet:silence(2) end
function veena:active() return self.fleet.leader end

local function create_on_leader(self, topic)
	local fleet = self.fleet
	tasks.await("a leader", function()
		for _, node in ipairs(self.servers) do
			local _, text = tasks.request(node.http_port, "GET", "/v1/status", nil, fleet.login)
			if text and text:find('"role":"leader"', 1, true) then
				fleet.leader = node
				local status = fleet:request("POST", "/v1/topics", topic)
				return status // 100 == 2 or status == 409
			end
		end
	end)
end

-- The brokers learn of the new leader from this search, so their own reports must not delay it.
function veena:probe()
	local topic = new_topic(self, 1, 2)
	self.fleet.has_silent = false
	tasks.spawn(function() create_on_leader(self, topic) end, true)
	await_created(self.fleet)
end

return veena
