-- A loopback TCP relay that damages one message, or limits the bandwidth. It runs until it is killed.
--
--   [BYTES_PER_S=N [CHUNK_BYTES=N]] lua5.4 relay.lua LISTEN_PORT TARGET_PORT [FROM TO]
--
-- Either port may be the path of a Unix socket, which crosses network namespaces.

local socket = require "socket"

local function listen(address)
	if tonumber(address) then return assert(socket.bind("127.0.0.1", address)) end
	local listener = require("socket.unix").stream()
	assert(listener:bind(address))
	assert(listener:listen())
	return listener
end

local function connect(address)
	if tonumber(address) then return socket.connect("127.0.0.1", address) end
	local connection = require("socket.unix").stream()
	return connection:connect(address) and connection
end

local server = listen(arg[1])
local rate = tonumber(os.getenv("BYTES_PER_S") or "")
-- A busy machine prolongs the sleep after each chunk, so a test that needs the whole rate asks for large chunks.
local chunk_bytes = tonumber(os.getenv("CHUNK_BYTES") or "") or rate and 1400 or 65536
local other_end, changed = {}, 0

local function accept()
	local client = assert(server:accept())
	local target = connect(arg[2])
	if not target then return client:close() end
	other_end[client], other_end[target] = target, client
	if tonumber(arg[1]) then client:setoption("tcp-nodelay", true) end
	if tonumber(arg[2]) then target:setoption("tcp-nodelay", true) end
end

local function pass_on(from, to)
	from:settimeout(0)
	local bytes, err, partial = from:receive(chunk_bytes)
	bytes = bytes or partial
	if rate then socket.sleep(#bytes / rate) end
	if arg[3] and changed == 0 then bytes, changed = bytes:gsub(arg[3], arg[4], 1) end
	to:settimeout(5)
	if to:send(bytes) and (not err or err == "timeout") then return end
	other_end[from], other_end[to] = nil, nil
	from:close()
	to:close()
end

while true do
	local all = { server }
	for conn in pairs(other_end) do all[#all + 1] = conn end
	for _, conn in ipairs((socket.select(all))) do
		if conn == server then
			accept()
		elseif other_end[conn] then
			pass_on(conn, other_end[conn])
		end
	end
end
