-- A loopback HTTP server that misbehaves in one way, and prints each request line. It runs until it is killed.
--
--   lua5.4 bad_node.lua PORT MODE

local socket = require "socket"

local function response(status, body, headers)
	return ("HTTP/1.1 %d x\r\n%sContent-Length: %d\r\n\r\n%s"):format(status, headers or "X-Veena-Node: bad\r\n", #body,
		body)
end

local function event(key, more)
	return ('{"op":"delete","domain":"topics","key":"%s","index":8,"more":%s}\n'):format(key, more)
end

-- Each returns the bytes to send, or nothing to close the connection.
local MODES = {
	drops_writes = function(line) return line:find("^GET") and response(200, "{}") end,
	gateway = function(line) return line:find("/healthz") and response(200, "{}") or response(504, "<html>", "") end,
	asks_for_a_login = function() return response(401, "<html>", "") end,
	cuts_the_initial_state = function()
		local line = '{"op":"put","domain":"topics","key":"T","record":{"name":"T","id":"1"},"index":8,"more":true}\n'
		return response(200, line:gsub("T", "deleted") .. line:gsub("T", "kept"))
	end,
	old_release = function(line)
		local headers = "X-Veena-Node: n1\r\nConnection: close\r\n" -- This program serves one connection at a time.
		if line:find("/v1/status") then
			return response(200, '{"id":"n1","build":"0.4.0","entry_types":{"max":143}}', headers)
		elseif line:find("/v1/cluster/members") then
			return response(200, '{"id":"b1","status":"alive"}', headers)
		end
		return response(404, '{"error":"no such path","code":"no_such_path"}', headers)
	end,
	splits_a_batch = function(line, count)
		if not line:find("since=7") then return response(410, '{"error":"the end","code":"compacted"}') end
		return response(200, event("a", true) .. (count > 1 and event("b", false) or ""))
	end,
}

local server, count = assert(socket.bind("127.0.0.1", arg[1])), 0
print("listening")
while true do
	local client = assert(server:accept())
	for line in function() return client:receive() end do
		local length = 0
		repeat
			local header = client:receive() or ""
			length = tonumber(header:match("^Content%-Length: (%d+)")) or length
		until header == ""
		if length > 0 then client:receive(length) end
		print(line)
		count = count + 1
		local bytes = MODES[arg[2]](line, count)
		if not (bytes and client:send(bytes)) then break end
	end
	client:close()
end
