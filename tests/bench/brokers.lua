-- Simulated brokers in three racks. They use the 0.1.0 protocol, so that every release gets the same requests. They
-- copy data instantly, and share one watch of the assignments.

local harness = require "cluster.harness"
local json = require "dkjson"
local tasks = require "bench.tasks"

local Fleet = {}
Fleet.__index = Fleet

function Fleet:request(method, path, body, broker)
	return tasks.request(self.leader.http_port, method, path, body, self.login .. (broker and broker.header or ""))
end

-- Retries while the server is overloaded.
function Fleet:call(method, path, body, broker)
	local status, text
	tasks.await(path, function()
		status, text = self:request(method, path, body, broker)
		return status ~= 503
	end)
	assert(status // 100 == 2, ("%s: %d %s"):format(path, status, text))
	return text
end

function Fleet:heartbeat(broker)
	local began = tasks.now()
	self:request("POST", broker.path .. "/heartbeat", nil, broker)
	self.slowest_heartbeat = math.max(self.slowest_heartbeat, tasks.now() - began)
end

function Fleet:register(number, count)
	local id = ("b%04d"):format(number)
	local broker = { rack = number % 3, up = true, leads = 0, path = "/v1/cluster/members/" .. id }
	local terms = json.decode(self:call("POST", "/v1/cluster/members",
		{ id = id, addr = "127.0.0.1:1", tags = { rack = "r" .. broker.rack } }))
	broker.header = ("X-Veena-Session: %s:%s\r\n"):format(id, terms.session)
	self.brokers[number], self.by_id[id] = broker, broker
	tasks.spawn(function()
		local interval = terms.heartbeat_ms / 1000
		tasks.sleep(interval * number / count)
		while broker.up do
			local due = tasks.now() + interval
			self:heartbeat(broker)
			tasks.sleep(due - tasks.now())
		end
	end)
end

function Fleet:report_caught_up(line)
	local a = json.decode(line).record
	for _, replica in ipairs(a.replicas) do
		if not replica.in_sync and self.by_id[replica.id].up then
			local text = self:call("POST", "/v1/replicas/fetch", { reports = { { topic = a.topic, topic_id = a.topic_id,
				partition = a.partition, replica = replica.id, leader_epoch = a.leader_epoch, leo = 1, leader_leo = 1,
				high_watermark = 1 } } }, self.by_id[a.owner_id])
			if replica.coming and text:find('"changed":true', 1, true) then self.copied = self.copied + 1 end
		end
	end
end

-- A drain causes thousands of reports at once, and select() takes only 1,024 descriptors.
function Fleet:queue_report(line)
	table.insert(self.reports, line)
	if self.reporters == 64 then return end
	self.reporters = self.reporters + 1
	tasks.spawn(function()
		while self.reports[1] do self:report_caught_up(table.remove(self.reports, 1)) end
		self.reporters = self.reporters - 1
	end)
end

function Fleet:take_event(line)
	local key = line:match('^{"op":"put","index":%d+,"domain":"assignments","key":"([^"]+)"')
	if key then
		local _, at = line:find('"owner_id":"', 1, true)
		local old, new = self.owners[key], self.by_id[line:match('^[^"]*', at + 1)]
		self.owners[key], self.sample = new, line
		if old then old.leads = old.leads - 1 end
		if new then new.leads = new.leads + 1 end
		if old and old.up and old ~= new then self.deposed = self.deposed + 1 end
		if self.copying and line:find('"in_sync":false', 1, true) then
			self:queue_report(line)
		end
	end
	if line:sub(-12) == '"more":true}' then return end
	if line:find('^{"op":"error"') then
		if line:find("compacted") then self.index = nil end
	elseif line:find('^{"op"') then
		self.index = line:match('"index":(%d+)')
	end
end

function Fleet:watch(node)
	tasks.spawn(function()
		while true do
			local path = "/v1/watch?domains=assignments&" .. (self.index and "since=" .. self.index or "initial=true")
			tasks.stream(node.http_port, "GET", path, nil, self.login, function(text)
				if text:find("^HTTP/1.1 410") then self.index = nil end
				local from = 1
				while from <= #text do
					local to = text:find("\n", from, true)
					if not to then break end
					self:take_event(text:sub(from, to - 1))
					from = to + 1
				end
			end)
			tasks.sleep(0.01)
		end
	end)
	tasks.await("the initial state", function() return self.index end)
end

-- Stop the heartbeats of one rack, or of all, at the same moment.
function Fleet:silence(rack)
	tasks.each(#self.brokers, 64, function(i)
		local broker = self.brokers[i]
		if broker.up and broker.rack == (rack or broker.rack) then
			broker.up = false
			self:heartbeat(broker)
		end
	end)
end

-- The number of partitions whose leader is down.
function Fleet:offline()
	local count = 0
	for _, broker in ipairs(self.brokers) do count = count + (broker.up and 0 or broker.leads) end
	return count
end

-- 0.1.0 has no such metric, and leaves in-sync changes to the brokers.
function Fleet:under_replicated()
	return tonumber(self:call("GET", "/metrics"):match('{health="under_replicated"} (%d+)'))
end

function Fleet:await_failover()
	tasks.await("new leaders", function() return self:offline() == 0 end)
end

return function(leader, count, credentials)
	local fleet = setmetatable({ leader = leader, brokers = {}, by_id = {}, owners = {}, slowest_heartbeat = 0,
		deposed = 0, copied = 0, reports = {}, reporters = 0,
		login = "Authorization: " .. harness.as(credentials).Authorization .. "\r\n" }, Fleet)
	fleet:call("GET", "/v1/status")
	tasks.each(count, 8, function(i) fleet:register(i, count) end)
	return fleet
end
