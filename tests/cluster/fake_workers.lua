-- Workers that a test drives step by step. Their work stops at once, and they check the promise as they go.

local harness = require "cluster.harness"

local Fleet, Worker = {}, {}
Fleet.__index, Worker.__index = Fleet, Worker

function Worker:request(method, path, body, want)
	local headers = { ["X-Veena-Session"] = self.id .. ":" .. self.session }
	for name, value in pairs(self.fleet.headers) do headers[name] = value end
	local node, target = self.fleet.node, "/v1/workers/" .. self.id .. path
	if method == "post" then return node:post(target, body, want, headers) end
	return node[method](node, target, want, headers)
end

-- Records that the worker runs a shard, which no other may be running.
function Worker:start(key, shard)
	local last = self.fleet.last[key]
	assert(not last or not last.worker.running[key], key .. " has two owners")
	assert(not last or shard.token > last.token, key .. " got no higher token")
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

-- The options are `name`, `addr` and `reports_states`.
function Fleet:add(topics, tags, options)
	options = options or {}
	local body = { topics = topics, tags = tags, name = options.name, addr = options.addr }
	local w = self.node:post("/v1/workers", body, 201, self.headers).json
	w.addr, w.reports_states = options.addr, options.reports_states
	w.fleet, w.version, w.running, w.released = self, 0, {}, {}
	table.insert(self.workers, setmetatable(w, Worker))
	w:beat()
	return w
end

-- Keeps all workers going until `done` returns true.
function Fleet:run(what, done)
	harness.eventually(60000, what, function()
		for _, w in ipairs(self.workers) do w:beat() end
		return done()
	end)
end

-- Waits until `total` shards are evenly spread over `workers`, by default all, and no move is in flight.
function Fleet:settle(total, workers)
	self:run("the shards are even", function()
		local least, most, sum = math.huge, 0, 0
		for _, w in ipairs(workers or self.workers) do
			least, most, sum = math.min(least, #w.shards), math.max(most, #w.shards), sum + #w.shards
		end
		return sum == total and most - least <= 1 and self.node:get("/v1/summary", 200).json.moving == 0,
			("%d shards, %d to %d each"):format(sum, least, most)
	end)
end

function Fleet:retire(...)
	local leavers = { ... }
	for _, w in ipairs(leavers) do w.leaving = true end
	self:run("the shards are handed over", function()
		for _, w in ipairs(leavers) do
			if w.shards[1] then return false end
		end
		return true
	end)
	for _, w in ipairs(leavers) do
		w:request("delete", "", nil, 204)
		w:kill()
	end
end

-- `credentials` are "user:password".
return function(node, credentials)
	return setmetatable({ node = node, headers = credentials and harness.as(credentials) or {}, workers = {}, last = {},
		starts = 0 }, Fleet)
end
