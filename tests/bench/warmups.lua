-- How long a shard's work pauses in a rebalance, a drain and a rollout, if it needs 15 s to load its state. Each
-- library and the command run one topic, on a cluster of the last release and on one of this build, side by side. The
-- last release knows no warm handover, so there the same programs load their state after they have got the shard.
--
-- All workers of a topic append to one file, which stands for a store that checks the tokens.

local harness = require "cluster.harness"
local new_results = require "bench.results"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local WARM_S = tonumber(os.getenv("WARM_S")) or 15
local SHARDS = 16
local HANDOVER_WAIT_S = 4 * WARM_S
local QUIET_MS = 3000
local LIMIT_MS = 900000
local JOB = 'while echo "$WORKER_NAME $SHARD_TOPIC $SHARD_NUMBER $SHARD_TOKEN" >>"$WORKER_LOG"; do sleep 0.1; done'

---@type table<string, fun(topic: string, name: string): string[]>
local PROGRAMS = {
	go = function() return { VEENA:match("^(.*/)") .. "example-worker" } end,
	python = function() return { "/usr/bin/env", harness.python(), "-B", "contrib/python/example.py" } end,
	node = function() return { "/usr/bin/env", "node", "contrib/node/example.mjs" } end,
	command = function(topic, name)
		return { VEENA, "worker", "--topic", topic, "--name", name, "--warm", "sleep " .. WARM_S, "--handover-wait",
			HANDOVER_WAIT_S .. "s", "--", "sh", "-c", JOB }
	end,
}

---One topic with its workers.
---@class bench.Service
---@field c table
---@field topic string also the kind of its workers
---@field pids table<string, integer> by name
---@field log file*
---@field rest string the start of a line
---@field last table<string, { token: integer, worker: string, at_ms: number }> by shard
---@field pauses_s number[]
---@field changed_ms number
local Service = {}
Service.__index = Service

function Service:read_log()
	local now_ms = proc.now_ms()
	local text = self.rest .. self.log:read("a")
	self.rest = text:match("[^\n]*$")
	for worker, shard, digits in text:gmatch("(%S+) %S+ (%d+) (%d+)\n") do
		local token, last = tonumber(digits), self.last[shard]
		if last and (token < last.token or token == last.token and worker ~= last.worker) then
			error(("%s/%s had two writers: %s after %s"):format(self.topic, shard, worker, last.worker))
		elseif last and token > last.token then
			table.insert(self.pauses_s, (now_ms - last.at_ms) / 1000)
			self.changed_ms = now_ms
		end
		self.last[shard] = { token = token, worker = worker, at_ms = now_ms }
	end
end

---Each service is a coroutine, which waits only here.
---@type fun(self: bench.Service, what: string, is_done: fun(): any): any
function Service:await(what, is_done)
	local began_ms = proc.now_ms()
	while true do
		local result = is_done()
		if result then return result end
		assert(proc.now_ms() < began_ms + LIMIT_MS, self.topic .. " timed out until " .. what)
		local checked_ms = proc.now_ms()
		repeat coroutine.yield() until proc.now_ms() > checked_ms + 250
	end
end

---@type fun(self: bench.Service, path: string): table
function Service:get(path)
	for _, node in ipairs(self.c.nodes) do
		local ok, response = pcall(node.get, node, path, 200)
		if ok then return response.json end
	end
	return {}
end

---@type fun(self: bench.Service, name: string): table?
function Service:find_member(name)
	for _, member in ipairs(self:get("/v1/cluster/members").members or {}) do
		if member.id:find(("^%s%%-%s%%-"):format(self.topic, name)) then return member end
	end
end

---@type fun(self: bench.Service, name: string)
function Service:start(name)
	local urls = {}
	for i, node in ipairs(self.c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	local argv = PROGRAMS[self.topic](self.topic, self.topic .. "-" .. name)
	argv.out = ("%s/%s-%s.out"):format(self.c.dir, self.topic, name)
	argv.env = { "VEENA_URL=" .. table.concat(urls, ","), "WORKER_TOPIC=" .. self.topic, "WORKER_WARM_S=" .. WARM_S,
		("WORKER_NAME=%s-%s"):format(self.topic, name), ("WORKER_LOG=%s/%s.log"):format(self.c.dir, self.topic) }
	self.pids[name] = self.c:spawn(argv)
end

---@type fun(self: bench.Service, name: string)
function Service:await_ready(name)
	self:await(name .. " is ready", function() return (self:find_member(name) or {}).ready end)
end

---@type fun(self: bench.Service, name: string, signal: integer)
function Service:stop(name, signal)
	proc.kill(self.pids[name], signal)
	self:await(name .. " has gone", function() return not self:find_member(name) end)
end

function Service:find_move()
	for _, move in ipairs(self:get("/v1/cluster/moves").moves or {}) do
		if move.topic == self.topic then return move end
	end
end

function Service:settle()
	self.changed_ms = proc.now_ms()
	self:await("every shard works and none moves", function()
		for shard = 0, SHARDS - 1 do
			local last = self.last[tostring(shard)]
			if not last or last.at_ms < proc.now_ms() - 1000 then self.changed_ms = proc.now_ms() end
		end
		if self:find_move() then self.changed_ms = proc.now_ms() end
		return proc.now_ms() > self.changed_ms + QUIET_MS
	end)
end

---@type fun(self: bench.Service, phase: string, record: function)
function Service:record_pauses(phase, record)
	self:settle()
	assert(self.pauses_s[1], "no shard has moved in the " .. phase)
	record(("longest pause in s: %s, %s"):format(self.topic, phase), math.max(table.unpack(self.pauses_s)))
	self.pauses_s = {}
end

---@type fun(self: bench.Service, record: function)
function Service:measure(record)
	self:start("a")
	self:start("b")
	self:await("both have joined", function() return self:find_member("a") and self:find_member("b") end)
	self.c:leader():post("/v1/topics", { name = self.topic, partitions = SHARDS, stateless = true }, 201)
	self:settle()
	self.pauses_s = {}
	self:start("c")
	self:await_ready("c")
	self:record_pauses("rebalance", record)
	self.c:leader():post("/v1/cluster/members/" .. self:find_member("a").id .. "/decommission", "{}")
	self:record_pauses("drain", record)
	self:stop("a", proc.SIGTERM)
	for old, new in pairs { b = "d", c = "e" } do
		self:start(new)
		self:await_ready(new)
		self:stop(old, proc.SIGTERM)
	end
	self:record_pauses("rollout", record)
end

---Kills a move's target, the Raft leader and a move's owner. Only the check of the tokens matters here.
function Service:disturb()
	local function await_warmup() return self:await("a warm-up runs", function() return self:find_move() end) end
	self:start("f")
	await_warmup()
	self:stop("f", proc.SIGKILL)
	self:start("g")
	local owner = await_warmup().from:match("%-(%a)%-")
	if self.topic == "command" then
		local leader = self.c:leader()
		leader:kill()
		leader:start()
	end
	self:stop(owner, proc.SIGKILL)
	self:settle()
end

---@type fun(services: bench.Service[], work: fun(service: bench.Service))
local function run_all(services, work)
	local tasks = {}
	for _, service in ipairs(services) do tasks[service] = coroutine.create(work) end
	while next(tasks) do
		for _, service in ipairs(services) do
			service:read_log()
			if tasks[service] then
				assert(coroutine.resume(tasks[service], service))
				tasks[service] = coroutine.status(tasks[service]) ~= "dead" and tasks[service] or nil
			end
		end
		proc.sleep_ms(10)
	end
end

local results = new_results(("A warm-up of %g s"):format(WARM_S), "old", "new")
local clusters, services, new_services = {}, {}, {}
local ok, err = pcall(function()
	for _, side in ipairs { "old", "new" } do
		local c = harness.new { nodes = 3, flags = { "--own-partitions", "off" } }
		table.insert(clusters, c)
		for _, node in ipairs(side == "old" and c.nodes or {}) do
			node.program = assert(os.getenv("VEENAD_OLD"), "no previous release; set OLD_TREE")
		end
		c:start()
		for _, topic in ipairs { "command", "go", "python", "node" } do
			local log = assert(io.open(("%s/%s.log"):format(c.dir, topic), "w+"))
			local service = setmetatable({ c = c, side = side, topic = topic, pids = {}, log = log, rest = "", last = {},
				pauses_s = {} }, Service)
			table.insert(services, service)
			new_services[#new_services + 1] = side == "new" and service or nil
		end
	end
	run_all(services, function(service)
		service:measure(function(...) results:record(service.side, ...) end)
	end)
	run_all(new_services, Service.disturb)
end)
for _, c in ipairs(clusters) do c:close() end
assert(ok, err)
table.sort(results.rows, function(a, b) return a.name < b.name end)
results:print()
print("No shard had two writers, also with workers and a server killed in the middle of a move.")
