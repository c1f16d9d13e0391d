-- A client that asks for more than a cluster can do, and does not wait for answers.
--
--   lua5.4 flood.lua PREFIX OUT RATE CONNECTIONS PORT...
--
-- Creates topics PREFIX-1, -2, ... over so many connections to each port, RATE of them a second whatever is answered
-- (0: one at a time on each connection, as fast as they are answered). Each answer is one line in OUT: "STATUS NAME";
-- behind the status "?" where nobody knows what became of it, "!" where nothing did and it does not say when to come
-- again. Runs until it is killed.

local socket = require "socket"
local http = require "cluster.http"
local proc = require "proc"

local prefix, out, rate, connections = arg[1], assert(io.open(arg[2], "a")), tonumber(arg[3]), tonumber(arg[4])
local PIPELINED_MAX = 64 -- on one connection; who has so many without an answer is asked nothing more

local conns, n = {}, 0 -- n: asked for so far

local function open(port)
	local sock = assert(socket.connect("127.0.0.1", port))
	sock:setoption("tcp-nodelay", true)
	sock:settimeout(0)
	return { sock = sock, port = port, rest = "", unsent = "", first = 1, last = 0, names = {} }
end

local function ask(c)
	n = n + 1
	local name = prefix .. "-" .. n
	c.last = c.last + 1
	c.names[c.last] = name
	c.unsent = c.unsent .. http.format("POST", "/v1/topics", '{"name":"' .. name .. '","partitions":3}')
end

local function send(c)
	if c.unsent == "" then return end
	local sent, _, part = c.sock:send(c.unsent)
	c.unsent = c.unsent:sub((sent or part) + 1)
end

local function note(c, head, body)
	local status = head:match("^HTTP/1%.1 (%d+)")
	local mark = ""
	if body:find('"outcome":"unknown"', 1, true) then
		mark = "?"
	elseif status ~= "201" and not head:find("\r\nRetry%-After: %d") then
		mark = "!"
	end
	out:write(status, mark, " ", c.names[c.first], "\n")
	c.names[c.first] = nil
	c.first = c.first + 1
end

local function receive(c)
	local bytes, err, part = c.sock:receive(1 << 16)
	bytes = bytes or part
	if bytes ~= "" then
		local text, at = c.rest .. bytes, 1
		while true do
			local _, stop = text:find("\r\n\r\n", at, true)
			if not stop then break end
			local head = text:sub(at, stop)
			local length = tonumber(head:match("\r\n[Cc]ontent%-[Ll]ength: (%d+)"))
			if #text < stop + length then break end
			note(c, head, text:sub(stop + 1, stop + length))
			at = stop + length + 1
		end
		c.rest = text:sub(at)
	end
	return err ~= "closed"
end

for i = 4 + 1, #arg do
	for _ = 1, connections do conns[#conns + 1] = open(arg[i]) end
end

local begun, at = proc.now_ms(), 0
while true do
	local due = rate > 0 and (proc.now_ms() - begun) * rate / 1000 or math.huge
	for _ = 1, #conns do
		if n >= due then break end
		at = at % #conns + 1
		local c = conns[at]
		if c.last - c.first + 1 < (rate > 0 and PIPELINED_MAX or 1) then ask(c) end
	end
	for i, c in ipairs(conns) do
		send(c)
		if not receive(c) then conns[i] = open(c.port) end
	end
	out:flush()
	proc.sleep_ms(1)
end
