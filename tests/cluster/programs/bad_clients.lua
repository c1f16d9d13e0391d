-- Clients that misuse the servers on this machine. It prints "ready" once the misuse is in place, and ends by itself.
--
--   lua5.4 bad_clients.lua MODE COUNT SECONDS TOKEN TARGET PORT...
--
--   stall  COUNT watches on each server, which are never read.
--   leak   A new watch again and again, none of which is closed. It is ready when each server has refused one.
--   idle   The same with connections that send nothing. It is ready when COUNT are open on each server.
--   list   COUNT connections to each server, which repeat a request without a pause.
--
-- `leak` and `idle` keep the newest COUNT for each server, so that they stay within this process's limit of files.

local http = require "cluster.http"
local proc = require "proc"
local socket = require "socket"

local mode = arg[1]
local count = tonumber(arg[2])
local ends_ms = proc.now_ms() + 1000 * tonumber(arg[3])
local request = http.format("GET", arg[5], nil, { Authorization = "Bearer " .. arg[4] })
local ports = table.move(arg, 6, #arg, 1, {})

local function is_running() return proc.now_ms() < ends_ms end

local is_ready = false
local function report_ready()
	if not is_ready then io.stdout:write("ready\n"):flush() end
	is_ready = true
end

local function connect(port, receive_buffer)
	local sock = assert(socket.tcp4())
	sock:settimeout(2)
	if receive_buffer then sock:setoption("recv-buffer-size", receive_buffer) end
	if sock:connect("127.0.0.1", port) then return sock end
	sock:close()
	return nil
end

local modes = {}

function modes.stall()
	local kept = {}
	for _, port in ipairs(ports) do
		for _ = 1, count do
			local sock = assert(connect(port, 2048))
			assert(sock:send(request))
			table.insert(kept, sock)
		end
	end
	report_ready()
	while is_running() do proc.sleep_ms(100) end
	for _, sock in ipairs(kept) do sock:close() end
end

-- `open` returns a connection to keep, if any, and whether the server is now full.
local function leak(open)
	local kept = {}
	local is_full = {}
	local full_count = 0
	local opened = 0
	while is_running() do
		for _, port in ipairs(ports) do
			local sock, has_filled = open(port, opened // #ports)
			if sock then
				local slot = opened % (count * #ports)
				if kept[slot] then kept[slot]:close() end
				kept[slot] = sock
				opened = opened + 1
			end
			if has_filled and not is_full[port] then
				is_full[port] = true
				full_count = full_count + 1
			end
		end
		if full_count == #ports then
			report_ready()
			proc.sleep_ms(2)
		end
	end
end

function modes.leak()
	leak(function(port)
		local sock = connect(port)
		local status = sock and sock:send(request) and sock:receive("*l") or ""
		if status:find(" 200 ") then return sock, false end
		if sock then sock:close() end
		return nil, status:find(" 503 ") ~= nil
	end)
end

function modes.idle()
	leak(function(port, opened) return connect(port), opened >= count end)
end

-- Returns true when the connection has no response left to read.
local function receive(conn)
	local bytes, problem, part = conn.sock:receive(conn.left or 512)
	bytes = bytes or part
	if conn.left then
		conn.left = conn.left - #bytes
	else
		conn.head = conn.head .. bytes
		local _, head_end = conn.head:find("\r\n\r\n", 1, true)
		conn.left = head_end and tonumber(conn.head:match("Content%-Length: (%d+)")) - (#conn.head - head_end)
	end
	if problem and problem ~= "timeout" then
		conn.sock:close()
		conn.sock = nil
	end
	return conn.left == 0 or not conn.sock
end

local function send(conn)
	conn.sock = conn.sock or connect(conn.port)
	conn.head = ""
	conn.left = nil
	if conn.sock then
		conn.sock:settimeout(0)
		conn.sock:send(request)
	end
end

function modes.list()
	local conns = {}
	for i = 1, count * #ports do conns[i] = { port = ports[i % #ports + 1] } end
	while is_running() do
		for _, conn in ipairs(conns) do
			if not conn.sock or receive(conn) then send(conn) end
		end
		report_ready()
		proc.sleep_ms(1)
	end
end

assert(proc.open_files() > count * #ports + 16, "the limit of open files is too low")
modes[mode]()
