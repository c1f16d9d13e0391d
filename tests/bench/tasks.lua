-- Concurrent HTTP clients on loopback: coroutines over non-blocking sockets.

local json = require "dkjson"
local socket = require "socket"

local tasks = { now = socket.gettime }
local waiting, sockets = {}, {}

function tasks.spawn(fn)
	local task = coroutine.create(fn)
	waiting[task] = { at = 0 }
	return task
end

-- Returns the tasks that can run, after waiting up to a second for one.
local function poll()
	local reads, due, next_at = {}, {}, tasks.now() + 1
	for _, wait in pairs(waiting) do
		reads[#reads + 1] = wait.sock
		next_at = math.min(next_at, wait.at or next_at)
	end
	local readable = socket.select(reads, nil, math.max(next_at - tasks.now(), 0))
	local now = tasks.now()
	for task, wait in pairs(waiting) do
		if readable[wait.sock] or (wait.at or math.huge) <= now then due[#due + 1] = task end
	end
	return due
end

-- Run until `main` returns, then drop the other tasks and close their sockets.
function tasks.run(main)
	local main_task = tasks.spawn(main)
	while waiting[main_task] do
		for _, task in ipairs(poll()) do
			local ok, wait = coroutine.resume(task)
			if not ok then error(debug.traceback(task, wait), 0) end
			waiting[task] = wait
		end
	end
	for sock in pairs(sockets) do sock:close() end
	waiting, sockets = {}, {}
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
