-- A scripted worker, which a test drives step by step. Its work stops at once, and it checks that no shard has two
-- owners. It acts only when the test calls it, or while the test waits through its fleet.

local harness = require "cluster.harness"

local Worker = {}
Worker.__index = Worker

function Worker:request(method, path, body, want)
	local headers = { ["X-Veena-Session"] = self.id .. ":" .. self.session }
	for name, value in pairs(self.login or self.fleet.worker_headers) do headers[name] = value end
	local node, target = self.fleet.node, "/v1/workers/" .. self.id .. path
	if method == "post" then return node:post(target, body, want, headers) end
	return node[method](node, target, want, headers)
end

-- Records that the worker runs a shard, which no other may be running.
function Worker:start(key, shard)
	local last = self.fleet.last[key]
	if last and last.worker.running[key] then
		self.fleet.violation = key .. " has two owners"
	elseif last and shard.token <= last.token then
		self.fleet.violation = key .. " got no higher token"
	end
	assert(not self.fleet.violation, self.fleet.violation)
	self.fleet.last[key], self.running[key] = { worker = self, token = shard.token }, shard
	self.fleet.starts = self.fleet.starts + 1
end

function Worker:release(key, problem)
	local shard = self.running[key]
	self.running[key] = nil
	table.insert(self.released, { topic = shard.topic, partition = shard.partition, token = shard.token, error = problem })
end

-- Sends heartbeats until it has nothing to release. One that is `stubborn` releases nothing.
function Worker:beat()
	repeat
		local body = { version = self.version, leaving = self.leaving, released = self.released[1] and self.released,
			reports_states = self.reports_states }
		local state, listed = self:request("post", "/heartbeat", body, 200).json, {}
		self.version, self.released, self.shards = state.version, {}, state.shards
		self.due_ms = harness.proc.now_ms() + state.lease_ms // 3
		self.ready, self.unready_reason = state.ready, state.unready_reason
		for _, shard in ipairs(state.shards) do
			local key = shard.topic .. "/" .. shard.partition
			listed[key] = true
			if not self.running[key] or self.running[key].token ~= shard.token then self:start(key, shard) end
			if shard.release and not self.stubborn then self:release(key) end
		end
		for key in pairs(self.running) do self.running[key] = listed[key] and self.running[key] end
	until not self.released[1]
end

function Worker:beat_if_due()
	if harness.proc.now_ms() >= self.due_ms then self:beat() end
end

-- Reports the state of some of its shards, by default of all.
function Worker:report(state, shards, problem)
	local states = {}
	for i, shard in ipairs(shards or self.shards) do
		states[i] = { topic = shard.topic, partition = shard.partition, token = shard.token, state = state, error = problem,
			port = self.addr and 8000 + shard.partition }
	end
	self:request("post", "/heartbeat", { version = self.version, states = states[1] and states }, 200)
	self:beat()
end

-- The process ends without a word.
function Worker:kill()
	self.running = {}
	for i, other in ipairs(self.fleet.workers) do
		if other == self then table.remove(self.fleet.workers, i) end
	end
end

function Worker.register(fleet, topics, tags, options)
	local body = { topics = topics, tags = tags, name = options.name, addr = options.addr }
	body.knows_patterns = table.concat(topics):find("*", 1, true) and true
	local worker = fleet.node:post("/v1/workers", body, 201, options.login or fleet.worker_headers).json
	worker.login = options.login
	worker.fleet = fleet
	worker.addr = options.addr
	worker.reports_states = options.reports_states
	worker.version = 0
	worker.running = {}
	worker.released = {}
	return setmetatable(worker, Worker)
end

return Worker
