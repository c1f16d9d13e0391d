-- One watch stream: HTTP/1.0, so that its lines come bare.

local socket = require "socket"
local harness = require "cluster.harness"
local http = harness.http

local stream = {}

local Stream = {}
Stream.__index = Stream

-- nil and the status when it is refused.
function stream.open(node, query, path, headers)
	local sock = socket.tcp()
	sock:settimeout(2)
	if not sock:connect("127.0.0.1", node.http_port) then
		sock:close()
		return nil, "unreachable"
	end
	local lines = ""
	for name, value in pairs(headers or {}) do lines = lines .. name .. ": " .. value .. "\r\n" end
	sock:send(("GET %s?%s HTTP/1.0\r\n%s\r\n"):format(path or "/v1/watch", query, lines))
	local status = (sock:receive("*l") or ""):match("^HTTP/1.1 (%d+)")
	headers = http.read_headers(sock) or {}
	if status ~= "200" then
		sock:close()
		return nil, status or "closed"
	end
	sock:settimeout(0)
	return setmetatable({ request = "GET " .. (path or "/v1/watch"),
		sock = sock, headers = headers, rest = "", waiting = 0 }, Stream)
end

-- Takes what has come, without reading it: how many lines wait to be read; false behind them: it ended.
function Stream:receive()
	local bytes, err, part = self.sock:receive(1 << 20)
	bytes = bytes or part or ""
	if bytes ~= "" then
		self.rest, self.received_at = self.rest .. bytes, socket.gettime()
		self.waiting = self.waiting + select(2, bytes:gsub("\n", ""))
	end
	return self.waiting, err ~= "closed"
end

-- The lines that have come; false behind them: it ended.
function Stream:lines()
	local _, goes_on = self:receive()
	local out = {}
	local at = 1
	while true do
		local stop = self.rest:find("\n", at, true)
		if not stop then break end
		out[#out + 1] = assert(http.decode(self.rest:sub(at, stop - 1)))
		http.record(self.request, nil, { status = 200, headers = self.headers, body = self.rest:sub(at, stop) })
		at = stop + 1
	end
	self.rest, self.waiting = self.rest:sub(at), 0
	return out, goes_on
end

function Stream:wait(ms, what, fn)
	return harness.eventually(ms, what, function()
		for _, event in ipairs((self:lines())) do
			local found = fn(event)
			if found then return found end
		end
	end)
end

return stream
