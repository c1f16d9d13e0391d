-- A loopback TCP relay that damages one message, or limits the bandwidth. It runs until it is killed.
--
--   [BYTES_PER_S=N] lua5.4 relay.lua LISTEN_PORT TARGET_PORT [FROM TO]

local socket = require "socket"

local server = assert(socket.bind("127.0.0.1", arg[1]))
local rate = tonumber(os.getenv("BYTES_PER_S") or "")
local other_end, changed = {}, 0

local function accept()
	local client = assert(server:accept())
	local target = socket.connect("127.0.0.1", arg[2])
	if not target then return client:close() end
	other_end[client], other_end[target] = target, client
	client:setoption("tcp-nodelay", true)
	target:setoption("tcp-nodelay", true)
end

local function pass_on(from, to)
	from:settimeout(0)
	local bytes, err, partial = from:receive(rate and 1400 or 65536)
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
