-- Simulated brokers in three racks. They send the reports that the protocol requires, and load reports. They use the
-- features of 0.2.0, so that both releases get the same requests, copy data instantly, and share one watch.

local harness = require "cluster.harness"
local json = require "dkjson"
local tasks = require "bench.tasks"

local PAGE, LOAD_S = 1000, 10
local CONNECTIONS = 400 -- for heartbeats, and again for bulk requests; select() takes only 1,024 descriptors
local REPORT = '{%s,"leader_epoch":%s,"replica":"%s","leo":%d,"leader_leo":%d,"high_watermark":%d}'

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

-- Returns the status and the response, once one of the connections of this kind is free.
function Fleet:post(kind, broker, path, body)
	while self.in_flight[kind] >= CONNECTIONS do tasks.sleep(0.05) end
	self.in_flight[kind] = self.in_flight[kind] + 1
	local status, text = self:request("POST", path, body, broker)
	self.in_flight[kind] = self.in_flight[kind] - 1
	return status, text
end

function Fleet:heartbeat(broker)
	self:post("heartbeats", broker, broker.path .. "/heartbeat")
end

-- Returns whether the server accepted the request.
function Fleet:send_bulk(broker, path, body)
	return self:post("bulk", broker, path, body) == 200
end

-- ---- replica reports ----

-- A leader reports a new epoch, each follower that has caught up, and each in-sync follower that holds up writes.
function Fleet:add_reports(p, reports)
	local count = #reports
	for id, in_sync in p.replicas:gmatch('"id":"([^"]+)","in_sync":(%a)') do
		local up = self.by_id[id].up
		if up ~= (in_sync == "t") then
			reports[#reports + 1] = REPORT:format(p.name, p.epoch, id, 100, up and 100 or 105, 100)
		end
	end
	if #reports == count and (p.reported ~= p.epoch or p.replicas:find('"eligible":true', 1, true)) then
		reports[count + 1] = REPORT:format(p.name, p.epoch, p.leader.id, 100, 100, 100)
	end
end

function Fleet:report_page(broker)
	local reports, sent = {}, {}
	for p in pairs(broker.due) do
		if #reports > PAGE - 4 then break end
		broker.due[p] = nil
		if p.leader == broker then
			self:add_reports(p, reports)
			sent[p] = p.epoch
		end
	end
	local ok = not reports[1]
		or self:send_bulk(broker, "/v1/replicas/fetch", '{"reports":[' .. table.concat(reports, ",") .. "]}")
	self.reports = self.reports + #reports
	for p, epoch in pairs(sent) do
		if ok then p.reported = epoch else broker.due[p] = true end
	end
	if not ok then tasks.sleep(0.1) end
end

function Fleet:report_soon(broker, p)
	if broker.is_agent or not broker.up then return end
	broker.due[p] = true
	if broker.reporting then return end
	broker.reporting, self.reporters = true, self.reporters + 1
	tasks.spawn(function()
		while broker.up and next(broker.due) do self:report_page(broker) end
		broker.reporting, self.reporters = false, self.reporters - 1
	end)
end

function Fleet:report_load(broker)
	local items, bytes = {}, 1000000000 + math.floor(tasks.now() - self.began)
	for p in pairs(broker.led) do items[#items + 1] = ('{%s,"stats":{"bytes":%d}}'):format(p.name, bytes) end
	for first = 1, math.max(#items, 1), PAGE do
		local last = math.min(first + PAGE - 1, #items)
		local own = last == #items and (',"stats":{"bytes":%d,"capacity":1e15}'):format(3 * bytes * #items) or ""
		self:send_bulk(broker, broker.path .. "/stats",
			'{"partitions":[' .. table.concat(items, ",", first, last) .. "]" .. own .. "}")
	end
end

-- ---- life cycle ----

-- Calls `work` at an interval until the broker goes down. The brokers are spread evenly over the interval.
function Fleet:every(broker, interval, work, is_urgent)
	local header = broker.header
	tasks.spawn(function()
		tasks.sleep(interval * broker.number / self.count)
		while broker.up and broker.header == header do
			local due = tasks.now() + interval
			work()
			tasks.sleep(due - tasks.now())
		end
	end, is_urgent)
end

function Fleet:register(broker)
	local terms = json.decode(self:call("POST", "/v1/cluster/members", { id = broker.id, addr = "127.0.0.1:1",
		tags = { rack = "r" .. broker.rack }, features = { "lease", "min_in_sync" }, previous_session = broker.session }))
	broker.up, broker.session = true, terms.session
	broker.header = ("X-Veena-Session: %s:%s\r\n"):format(broker.id, terms.session)
	self:every(broker, terms.heartbeat_ms / 1000, function() self:heartbeat(broker) end, true)
	self:every(broker, terms.heartbeat_ms / 1000, function()
		for p in pairs(self.has_silent and broker.led or {}) do self:report_soon(broker, p) end
	end)
	self:every(broker, LOAD_S, function() self:report_load(broker) end)
	for _, p in pairs(self.parts) do
		if p.leader and p.replicas:find(broker.id, 1, true) then self:report_soon(p.leader, p) end
	end
end

function Fleet:start_agent(broker, c)
	local password = c.dir .. "/admin-password"
	broker.is_agent, broker.up = true, true
	broker.pid = c:spawn { os.getenv("VEENA") or "build/veena", "--url", "http://" .. self.urls, "--user", "admin",
		"--password-file", password, "agent", "tests/bench/driver.lua", "--id", broker.id, "--addr", "127.0.0.1:1",
		"--dir", c.dir .. "/" .. broker.id, "--tag", "rack=r" .. broker.rack, out = c.dir .. "/" .. broker.id .. ".log" }
	tasks.await("an agent", function()
		assert(not harness.proc.wait(broker.pid, 0), harness.read(c.dir .. "/" .. broker.id .. ".log"))
		return self:request("GET", broker.path) == 200
	end)
end

-- Stop the heartbeats of one rack, or of all, at the same moment.
function Fleet:silence(rack)
	tasks.each(#self.brokers, 64, function(i)
		local broker = self.brokers[i]
		if broker.up and broker.rack == (rack or broker.rack) then
			broker.up = false
			if broker.is_agent then harness.freeze(broker.pid) else self:heartbeat(broker) end
		end
	end)
	self.has_silent = true
end

-- ---- the watch ----

function Fleet:take_assignment(key, line)
	local p = self.parts[key]
	if not p then
		local topic, number = key:match("^(.*)/(%d+)$")
		p = { name = ('"topic":"%s","topic_id":"%s","partition":%s'):format(topic, line:match('"topic_id":"(%x+)"'), number) }
		self.parts[key], self.known = p, self.known + 1
	end
	local old, new = p.leader, self.by_id[line:match('"owner_id":"([^"]*)')]
	local was_copying = p.is_copying
	p.leader, p.epoch, p.replicas = new, line:match('"leader_epoch":(%d+)'), line:match('"replicas":(%b[])') or ""
	p.is_copying = p.replicas:find('"coming":true', 1, true)
	self.copied = self.copied + (was_copying and not p.is_copying and 1 or 0)
	self.sample, self.changed_at = line, tasks.now()
	if old then old.leads, old.led[p] = old.leads - 1, nil end
	if new then
		new.leads, new.led[p] = new.leads + 1, true
		self:report_soon(new, p)
	end
end

function Fleet:take_event(line)
	local key = line:match('^{"op":"put","index":%d+,"domain":"assignments","key":"([^"]+)"')
	if key then self:take_assignment(key, line) end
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
	tasks.await("the initial state", function() return self.index and self.known >= self.partitions end)
end

-- The number of partitions whose leader is down.
function Fleet:offline()
	local count = 0
	for _, broker in ipairs(self.brokers) do count = count + (broker.up and 0 or broker.leads) end
	return count
end

function Fleet:under_replicated()
	return tonumber(self:call("GET", "/metrics"):match('{health="under_replicated"} (%d+)'))
end

function Fleet:await_failover()
	tasks.await("new leaders", function() return self:offline() == 0 end)
end

-- Waits until nothing has changed for two seconds, or for at most `seconds`.
function Fleet:settle(seconds)
	local deadline = tasks.now() + seconds
	tasks.await("quiet", function()
		return self.reporters == 0 and tasks.now() > self.changed_at + 2 or tasks.now() > deadline
	end)
end

-- The first `agents` brokers of rack 0 are real agents. That rack is the last to go silent.
return function(c, count, agents)
	local fleet = setmetatable({ leader = c:leader(), count = count, brokers = {}, by_id = {}, parts = {}, known = 0,
		copied = 0, reports = 0, reporters = 0, in_flight = { heartbeats = 0, bulk = 0 }, began = tasks.now(),
		changed_at = 0,
		login = "Authorization: " .. harness.as(c.credentials).Authorization .. "\r\n" }, Fleet)
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "127.0.0.1:" .. node.http_port end
	fleet.urls = table.concat(urls, ",http://")
	fleet:call("GET", "/v1/status")
	tasks.each(count, 8, function(i)
		local id = ("b%04d"):format(i)
		local broker = { id = id, number = i, rack = i % 3, leads = 0, led = {}, due = {},
			path = "/v1/cluster/members/" .. id }
		fleet.brokers[i], fleet.by_id[id] = broker, broker
		if broker.rack == 0 and i <= 3 * agents then fleet:start_agent(broker, c) else fleet:register(broker) end
	end)
	return fleet
end
