-- Concurrent HTTP clients on loopback: coroutines over non-blocking sockets.

local json = require "dkjson"
local socket = require "socket"

local URGENT_S = 0.05

local tasks = { now = socket.gettime }
local waiting, urgent, sockets = {}, {}, {}

local function resume(task)
	local ok, wait = coroutine.resume(task)
	if not ok then error(debug.traceback(task, wait), 0) end
	waiting[task], urgent[task] = wait, wait and urgent[task]
end

-- An urgent task does not wait for a whole round of the others, which takes seconds in a large fleet.
function tasks.spawn(fn, is_urgent)
	local task = coroutine.create(fn)
	waiting[task], urgent[task] = { at = 0 }, is_urgent
	return task
end

-- Returns the tasks of the set that can run, after waiting up to `seconds` for one.
local function poll(set, seconds)
	local reads, due, next_at = {}, {}, tasks.now() + seconds
	for task in pairs(set) do
		reads[#reads + 1] = waiting[task].sock
		next_at = math.min(next_at, waiting[task].at or next_at)
	end
	local readable = socket.select(reads, nil, math.max(next_at - tasks.now(), 0))
	local now = tasks.now()
	for task in pairs(set) do
		if readable[waiting[task].sock] or (waiting[task].at or math.huge) <= now then due[#due + 1] = task end
	end
	return due
end

-- Run until `main` returns, then drop the other tasks and close their sockets.
function tasks.run(main)
	local main_task = tasks.spawn(main)
	while waiting[main_task] do
		local due, polled = poll(waiting, 1), tasks.now()
		local others = {}
		for _, task in ipairs(due) do
			if urgent[task] then resume(task) else others[#others + 1] = task end
		end
		for _, task in ipairs(others) do
			resume(task)
			if tasks.now() > polled + URGENT_S then
				for _, first in ipairs(poll(urgent, 0)) do resume(first) end
				polled = tasks.now()
			end
		end
	end
	for sock in pairs(sockets) do sock:close() end
	waiting, urgent, sockets = {}, {}, {}
end

function tasks.sleep(seconds)
	coroutine.yield({ at = tasks.now() + seconds })
end

function tasks.await(what, test)
	local deadline = tasks.now() + 600
	while not test() do
		assert(tasks.now() < deadline, "timed out waiting for " .. what)
		tasks.sleep(0.005)
	end
end

-- Call fn(1) to fn(count), `width` at a time.
function tasks.each(count, width, fn)
	local started, finished = 0, 0
	for _ = 1, width do
		tasks.spawn(function()
			while started < count do
				started = started + 1
				fn(started)
				finished = finished + 1
			end
		end)
	end
	tasks.await("requests", function() return finished == count end)
end

-- Pass the response to `take`, whole lines at a time, until it ends or `take` returns true.
function tasks.stream(port, method, path, body, header, take)
	local sock = socket.connect("127.0.0.1", port)
	if not sock then return end
	sockets[sock] = true
	body = type(body) == "table" and json.encode(body) or body or ""
	sock:send(("%s %s HTTP/1.0\r\nHost: 127.0.0.1:%d\r\nX-Veena-Client: bench\r\n%sContent-Length: %d\r\n\r\n%s")
		:format(method, path, port, header or "", #body, body))
	sock:settimeout(0)
	local rest = ""
	repeat
		coroutine.yield({ sock = sock })
		local data, err, partial = sock:receive(1 << 23) -- A watch must keep up with many requests.
		data = rest .. (data or partial)
		local closed, cut = err and err ~= "timeout", #data
		if not closed and not data:find("\n", 1, true) then cut = 0 end
		while not closed and cut > 0 and data:byte(cut) ~= 10 do cut = cut - 1 end
		rest = data:sub(cut + 1)
	until take(data:sub(1, cut)) or closed
	sockets[sock] = nil
	sock:close()
end

-- Returns the status (0 without a response) and the body.
function tasks.request(port, method, path, body, header)
	local parts = {}
	tasks.stream(port, method, path, body, header, function(text) parts[#parts + 1] = text end)
	local status, text = table.concat(parts):match("^HTTP/1.%d (%d+).-\r\n\r\n(.*)")
	return tonumber(status) or 0, text
end

return tasks
