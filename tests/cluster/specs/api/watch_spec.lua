-- Streams of changes and requests under a key, while leaders die: no gap, no repeat, nothing done twice.

local socket = require "socket"
local harness = require "cluster.harness"
local streams = require "cluster.stream"
local http, proc = harness.http, harness.proc

local FOLLOWERS = harness.scaled(6, 50)
local SOAK_MS, KILL_EVERY_MS = harness.scaled(5000, 60000), harness.scaled(2500, 6000)

-- ---- followers: go on at another node behind the last whole index ----

local Follower = {}
Follower.__index = Follower

-- Of keys that begin with `prefix`.
local function follower_new(c, number, since, prefix)
	return setmetatable({ c = c, at = number, whole = since, prefix = prefix, group = {}, seen = {}, lost = 0 }, Follower)
end

function Follower:take(event)
	if event.op == "error" or event.op == "progress" then
		if event.op == "progress" then self.whole = event.index end
		return
	end
	self.group[#self.group + 1] = ("%d %s %s %s %s"):format(event.index, event.op, event.domain, event.key,
		http.encode(event.record, { keyorder = { "name", "id" } }))
	assert(event.index > self.whole, "an index again")
	if not event.more then
		table.move(self.group, 1, #self.group, #self.seen + 1, self.seen)
		self.group, self.whole = {}, event.index
	end
end

function Follower:turn()
	if not self.stream then
		self.at = self.at % #self.c.nodes + 1
		self.group = {}
		if self.c.nodes[self.at]:is_up() then
			self.stream = streams.open(self.c.nodes[self.at], "domains=topics,assignments&since=" .. self.whole
				.. "&prefix=" .. self.prefix)
		end
		return
	end
	local events, open = self.stream:lines()
	for _, event in ipairs(events) do self:take(event) end
	if not open then
		self.stream.sock:close()
		self.stream, self.lost = nil, self.lost + 1
	end
end

-- ---- the soak ----

local function any_up(c)
	for _, node in ipairs(c.nodes) do
		if node:is_up() then return node end
	end
end

-- Few names, so that they are used again and again.
local function write_one(c)
	local node, name = any_up(c), ("abc"):sub(math.random(3)):sub(1, 1) .. math.random(10)
	if math.random(2) == 1 then
		http.request(node.http_port, "POST", "/v1/topics", { name = name, partitions = 3 }, nil, 3)
	else
		http.request(node.http_port, "DELETE", "/v1/topics/" .. name, nil, nil, 3)
	end
end

local function soak(c, followers)
	local stop_at, kill_at = proc.now_ms() + SOAK_MS, proc.now_ms() + KILL_EVERY_MS // 2
	local dead, kills = nil, 0
	while proc.now_ms() < stop_at or #followers[1].seen < 200 or kills == 0 do
		for _, f in ipairs(followers) do f:turn() end
		write_one(c)
		if not dead and proc.now_ms() >= kill_at then
			dead = c:leader()
			dead:kill()
			kills, kill_at = kills + 1, proc.now_ms() + KILL_EVERY_MS
		elseif dead and proc.now_ms() >= kill_at - KILL_EVERY_MS // 2 then
			dead:start()
			dead = nil
		end
	end
	if dead then dead:start() end
end

local function check_state(c, seen)
	local state = {}
	for _, line in ipairs(seen) do
		local op, key = line:match("^%d+ (%l+) topics (%S+)")
		if op then state[key] = op == "put" or nil end
	end
	for _, name in ipairs(c:leader():topic_names()) do
		assert.is_true(state[name], name .. " is there, and the stream does not say so")
		state[name] = nil
	end
	assert.is_nil(next(state))
end

local function rss_kib(node)
	return tonumber(harness.read(("/proc/%d/status"):format(node.pid)):match("VmRSS:%s+(%d+)"))
end

describe("watch", function()
	-- F32: leaders die, logs are cut, and names are used again; each sees what its filter lets through, once and in order.
	harness.case("F32: gives every change once, over reconnects and changes of leader",
		{ flags = { "--snapshot-entries", harness.scaled("10", "200"), "--snapshot-interval-s", "1" } }, function(c)
			local since = c:settle().index
			local all = follower_new(c, 1, since, "")
			local followers = { all }
			for i = 2, FOLLOWERS do followers[i] = follower_new(c, i, since, ({ "a", "b", "c1", "" })[math.random(4)]) end
			soak(c, followers)
			-- Of what its filter leaves out a follower hears every 10 s.
			local last = tonumber(c:leader():post("/v1/topics", { name = "a-last" }, 201).headers["x-veena-index"])
			c:settle()
			harness.eventually(15000, "the first one is at the end", function()
				all:turn()
				return all.whole >= last, ("at %d of %d"):format(all.whole, last)
			end)
			local lost = 0
			for i, f in ipairs(followers) do
				local wanted = {}
				for _, line in ipairs(all.seen) do
					if line:match("^%d+ %l+ %l+ (%S+)"):find(f.prefix, 1, true) == 1 then wanted[#wanted + 1] = line end
				end
				harness.eventually(15000, "the others have seen all of theirs", function()
					f:turn()
					return #f.seen >= #wanted, ("follower %d saw %d of %d"):format(i, #f.seen, #wanted)
				end)
				assert.are.equal(#wanted, #f.seen)
				for k, line in ipairs(wanted) do assert.are.equal(line, f.seen[k], "follower " .. i) end
				lost = lost + f.lost
			end
			assert.is_true(lost > 0, "no follower had to go elsewhere")
			check_state(c, all.seen)
			harness.eventually(5000, "the log was cut", function() return c:leader():status().log_first > since end)
		end)

	-- Also when the last thing of it was a delete. Who lists at the index that it names misses nothing.
	harness.case("F32: says where history ends, and goes on from a list", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		for i = 1, 5 do node:post("/v1/topics", { name = "t" .. i, partitions = 3 }, 201) end
		local deleted = tonumber(node:delete("/v1/topics/t5", 204).headers["x-veena-index"])
		node:kill()
		node:start():wait_ready()
		local refused = node:get("/v1/watch?since=0", 410).json
		local ends = refused.index
		assert.are.equal("compacted", refused.code)
		assert.is_true(ends >= deleted)
		assert.are.equal(ends, node:get("/v1/watch?since=" .. ends - 1, 410).json.index)

		local list = node:get("/v1/topics?min_index=" .. ends, 200)
		local listed, has = tonumber(list.headers["x-veena-index"]), {}
		for _, topic in ipairs(list.json.topics) do has[topic.name] = true end
		assert.are.same({ t1 = true, t2 = true, t3 = true, t4 = true }, has)
		node:post("/v1/topics", { name = "t5", partitions = 3 }, 201)
		node:delete("/v1/topics/t1", 204)
		node:post("/v1/topics", { name = "t6", partitions = 3 }, 201)
		local function events_since(index)
			local stream, events = assert(streams.open(node, "domains=topics&since=" .. index)), {}
			stream:wait(5000, "the end", function(event)
				if event.op == "progress" then return true end
				assert.is_true(event.index > index)
				events[#events + 1] = { event.op, event.key, event.index }
			end)
			return events
		end
		local all = events_since(ends)
		assert.are.equal(3, #all)
		assert.are.same(all, events_since(listed))
		assert.are.same({ all[2], all[3] }, events_since(all[1][3]))
		assert.are.same({}, events_since(all[3][3]))
		for _, event in ipairs(all) do has[event[2]] = event[1] == "put" or nil end
		for _, name in ipairs(node:topic_names()) do
			assert.is_true(has[name])
			has[name] = nil
		end
		assert.is_nil(next(has))
	end)

	harness.case("begins with the state, filters, and refuses", { faults = true }, function(c)
		local leader, other = c:leader(), c:follower()
		leader:post("/v1/topics", { name = "orders", partitions = 3, labels = { team = "a" } }, 201)
		leader:post("/v1/topics", { name = "mail", partitions = 3 }, 201)
		c:settle()
		local stream = assert(streams.open(other, "initial=true&domains=topics,assignments&prefix=orders"))
		local keys, index = {}, nil
		stream:wait(5000, "synced", function(event)
			if event.op == "synced" then return true end
			assert.is_true(event.more)
			assert.are.equal("put", event.op)
			index = index or event.index
			assert.are.equal(index, event.index)
			keys[#keys + 1] = event.key
			if event.domain == "topics" then assert.are.equal("a", event.record.labels.team) end
		end)
		assert.are.same({ "orders", "orders/0", "orders/1", "orders/2" }, keys)
		leader:delete("/v1/topics/mail", 204)
		leader:delete("/v1/topics/orders", 204)
		local gone = stream:wait(5000, "the delete", function(event)
			if event.op ~= "progress" then assert.is_truthy(event.key:find("^orders")) end
			return event.op == "delete" and event.domain == "topics" and event
		end)
		assert.are.equal("a", gone.record.labels.team)
		assert.is_nil(gone.more)
		assert.are.equal("other_cluster", other:get("/v1/watch?cluster=0123456789abcdef", 409).json.code)
		assert.are.equal("domains", other:get("/v1/watch?domains=none", 400).json.field)
		assert.are.equal("since", other:get("/v1/watch?initial=true&since=1", 400).json.field)
		-- Who lost its leader is no place to watch from; meanwhile another one waits for what is not there yet.
		local ahead = assert(http.connect(leader.http_port, 60))
		assert(ahead:send(http.format("GET", "/v1/watch?since=99999999")))
		c:isolate(other, true)
		local line = stream:wait(15000, "the error", function(event) return event.op == "error" and event end)
		assert.are.equal("stale", line.code)
		c:isolate(other, false)
		local answer = assert(ahead:receive("GET"))
		ahead:close()
		assert.are.same({ 503, "behind" }, { answer.status, answer.json.code })
	end)

	harness.case("F49: closes who does not read, in bounded memory", {}, function(c)
		local node = c:leader()
		local function closed()
			return tonumber(node:get("/metrics", 200).body:match('veena_watch_closed_total{reason="slow"} (%d+)'))
		end
		local before, slow = rss_kib(node), {}
		for i = 1, 20 do slow[i] = assert(streams.open(node, "")) end
		local schema = { type = "object", description = ("x"):rep(60000) }
		for i = 1, 400 do
			node:post("/v1/topics", { name = "t" .. i, partitions = 3, schema = schema }, 201)
			node:delete("/v1/topics/t" .. i, 204)
			if i % 20 == 0 and closed() == #slow then break end
		end
		assert.are.equal(#slow, closed())
		-- 20 times 4 MiB would show; what is kept of changes is at most 16 MiB here, the rest is the database's pages
		assert.is_true(rss_kib(node) - before < 60 * 1024, ("grew by %d KiB"):format(rss_kib(node) - before))
		local line = slow[1]:wait(5000, "its last line", function(event) return event.op == "error" and event end)
		assert.are.equal("slow", line.code)
		assert.is_nil(line.more)
	end)
end)

-- ---- many writes, many watchers ----

local RATE, WATCHERS, WRITERS = 1000, 100, 50
local BUSY_S = harness.scaled(2, 60)
local BASE_MS = 3600000 -- of a topic's retention, which says which change it is

-- Keeps up to WRITERS changes under way, RATE in a second, each with a number of its own. What is answered 200 is in
-- `indexes` by number.
local Writer = {}
Writer.__index = Writer

local function writer_new(node)
	local self = setmetatable({ port = node.http_port, idle = {}, busy = {}, sent = 0, answered = 0, indexes = {},
		at = {}, last = 0 }, Writer)
	for i = 1, WRITERS do
		node:post("/v1/topics", { name = "t" .. i, partitions = 3 }, 201)
		self.idle[i] = { name = "t" .. i, sock = http.connect(node.http_port).sock }
	end
	return self
end

function Writer:send()
	local due = math.floor((socket.gettime() - self.began) * RATE)
	while self.sent < due and #self.idle > 0 do
		local w = table.remove(self.idle)
		self.sent = self.sent + 1
		w.number, w.rest = self.sent, ""
		w.sock:settimeout(15)
		assert(w.sock:send(http.format("PATCH", "/v1/topics/" .. w.name, ('{"retention_ms":%d}'):format(BASE_MS + w.number))))
		w.sock:settimeout(0)
		self.busy[w.sock] = w
	end
end

function Writer:take(sock)
	local w = self.busy[sock]
	local bytes, err, part = sock:receive(1 << 16)
	w.rest = w.rest .. (bytes or part or "")
	local length, at = w.rest:match("[Cc]ontent%-[Ll]ength: (%d+).-\r\n\r\n()")
	if not (length and #w.rest >= at + length - 1) then
		assert(err ~= "closed", "the node closed a writer's connection")
		return
	end
	local status = w.rest:match("^HTTP/1.1 (%d+)")
	assert(status == "200" or status == "503", w.rest) -- 503: a node that slept too long asks itself who leads
	if status == "200" then
		self.indexes[w.number], self.at[w.number] = tonumber(w.rest:match("X%-Veena%-Index: (%d+)")), socket.gettime()
		self.answered, self.last = self.answered + 1, math.max(self.last, self.indexes[w.number])
	end
	self.busy[sock] = nil
	self.idle[#self.idle + 1] = w
	if w.rest:find("\nConnection: close", 1, true) then
		sock:close()
		w.sock = http.connect(self.port).sock
	end
end

-- The first stream is read line by line; the others must say the same, byte for byte. What all have said is forgotten.
local Crowd = {}
Crowd.__index = Crowd

local function crowd_new(node)
	local self = setmetatable({ all = {}, text = "", from = 0, numbers = {}, ends = {}, passed = 0, late = {} }, Crowd)
	for i = 1, WATCHERS do
		self.all[i] = { sock = assert(streams.open(node, "domains=topics")).sock, rest = "", news = "", at = 0 }
		self.all[self.all[i].sock] = self.all[i]
	end
	return self
end

-- Whole lines that have come, without those that are a stream's own.
local function news_of(w)
	local bytes, err, part = w.sock:receive(1 << 20)
	w.rest = w.rest .. (bytes or part or "")
	assert(err ~= "closed", "a watcher was cut off: " .. w.rest:sub(-300))
	local stop = w.rest:match("^.*()\n") or 0
	local text = w.rest:sub(1, stop)
	w.rest = w.rest:sub(stop + 1)
	return text:find('{"op":"progress"', 1, true) and text:gsub('{"op":"progress"[^\n]*\n', "") or text
end

function Crowd:take(sock)
	local w = self.all[sock]
	w.news = w.news .. news_of(w)
	if w == self.all[1] then
		for line in w.news:gmatch("[^\n]+") do
			local index, number = line:match('^{"op":"put","index":(%d+),"domain":"topics".-"retention_ms":(%d+)')
			number = tonumber(number) - BASE_MS
			self.numbers[#self.numbers + 1] = { number = number, index = tonumber(index) }
			self.ends[#self.ends + 1] = (self.ends[#self.ends] or 0) + #line + 1
		end
		self.text = self.text .. w.news
	end
end

-- Holds what each was told against the first, and notes how much later than its writer the last one heard of a change.
function Crowd:compare(writer)
	local least = math.huge
	for _, w in ipairs(self.all) do
		local here = w.at - self.from
		local n = math.min(#w.news, #self.text - here)
		assert(w.news:sub(1, n) == self.text:sub(here + 1, here + n), "two watchers were told different things")
		w.at, w.news = w.at + n, w.news:sub(n + 1)
		least = math.min(least, w.at)
	end
	while self.ends[self.passed + 1] and self.ends[self.passed + 1] <= least do
		self.passed = self.passed + 1
		local answered = writer.at[self.numbers[self.passed].number]
		self.late[self.passed] = answered and (socket.gettime() - answered) * 1000 or 0
	end
	if least - self.from > 1 << 20 then self.text, self.from = self.text:sub(least - self.from + 1), least end
end

describe("a node with many watchers", function()
	-- Whom a change does not concern costs nothing but its connection.
	harness.case("F49: keeps ten thousand that wait", { nodes = 1, alone = true }, function(c)
		local node, all = c.nodes[1], {}
		local count = math.min(harness.scaled(1000, 10000), proc.open_files() - 200)
		local before = rss_kib(node)
		for i = 1, count do all[i] = assert(streams.open(node, "domains=topics&prefix=rare")) end
		for i = 1, 100 do node:post("/v1/topics", { name = "often-" .. i, partitions = 3 }, 201) end
		local each = (rss_kib(node) - before) / count
		node:post("/v1/topics", { name = "rare", partitions = 3 }, 201)
		for _, stream in ipairs(all) do
			stream.sock:settimeout(60)
			local line
			repeat line = assert(stream.sock:receive("*l")) until not line:find('"op":"progress"', 1, true)
			assert(line:find('"key":"rare"', 1, true), line)
			stream.sock:close()
		end
		assert(each < 16, ("%d watchers that wait take %.1f KiB each"):format(count, each))
	end)

	harness.case("gives a thousand changes a second to a hundred", { nodes = 1, alone = true,
		flags = { "--http-request-ms", "600000", "--http-idle-ms", "600000" } }, function(c) -- writers wait for their turn
		local node = c.nodes[1]
		local writer = writer_new(node)
		local crowd = crowd_new(node)
		local seconds
		writer.began = socket.gettime()
		while not seconds or (crowd.numbers[crowd.passed] or { index = 0 }).index < writer.last do
			local passed_s = socket.gettime() - writer.began
			assert(passed_s < BUSY_S + 180, ("%d of %d changes were heard of"):format(crowd.passed, writer.answered))
			if passed_s < BUSY_S then
				writer:send()
			elseif not next(writer.busy) then
				seconds = seconds or passed_s
			end
			local socks = {}
			for i, w in ipairs(crowd.all) do socks[i] = w.sock end
			for sock in pairs(writer.busy) do socks[#socks + 1] = sock end
			for _, sock in ipairs((socket.select(socks, nil, 0.001))) do
				if writer.busy[sock] then writer:take(sock) else crowd:take(sock) end
			end
			crowd:compare(writer)
		end
		local last, seen = 0, 0
		for _, event in ipairs(crowd.numbers) do
			assert(event.index > last, "out of order")
			last = event.index
			if writer.indexes[event.number] then
				assert.are.equal(writer.indexes[event.number], event.index)
				seen = seen + 1
			end
		end
		assert.are.equal(writer.answered, seen)
		local late = crowd.late
		table.sort(late)
		io.stdout:write(("# %.0f changes a second to %d watchers; the last heard %.1f ms after the writer, p99 %.1f\n")
			:format(writer.answered / seconds, WATCHERS, late[(#late + 1) // 2], late[(#late * 99 + 99) // 100]))
	end)
end)

describe("an Idempotency-Key", function()
	harness.case("has one answer, from every leader and after restarts", {}, function(c)
		local follower, key = c:follower(), { ["Idempotency-Key"] = "k-1" }
		local first = follower:post("/v1/topics", { name = "orders", partitions = 3 }, 201, key)
		assert.is_nil(first.headers["idempotency-replayed"])
		local function again()
			return any_up(c):post("/v1/topics", { name = "orders", partitions = 3 }, 201, key)
		end
		local function check()
			local r = again()
			assert.are.equal(first.body, r.body)
			assert.are.equal(first.headers["x-veena-index"], r.headers["x-veena-index"])
			assert.are.equal("true", r.headers["idempotency-replayed"])
		end
		check()
		local dead = c:leader()
		dead:kill()
		c:leader()
		check()
		dead:start()
		c:settle()
		for _, node in ipairs(c.nodes) do node:stop() end
		for _, node in ipairs(c.nodes) do node:start() end
		c:leader()
		check()
		local other = follower:post("/v1/topics", { name = "mail", partitions = 3 }, 422, key)
		assert.are.equal("idempotency_mismatch", other.json.code)
		-- A retry never does what the first attempt refused.
		follower:post("/v1/topics", { name = "orders", partitions = 3 }, 409, { ["Idempotency-Key"] = "k-2" })
		follower:delete("/v1/topics/orders", 204, { ["Idempotency-Key"] = "k-3" })
		follower:delete("/v1/topics/orders", 204, { ["Idempotency-Key"] = "k-3" })
		follower:post("/v1/topics", { name = "orders", partitions = 3 }, 409, { ["Idempotency-Key"] = "k-2" })
		follower:post("/v1/topics", { name = "orders", partitions = 3 }, 201, { ["Idempotency-Key"] = "k-4" })
		c:settle()
	end)
end)
