-- A proxy of one connection that passes the first bytes of what the server says and no more.
-- It keeps the connection until it is killed or the client leaves, however fast the server is. Says when it listens.
--
--   lua5.4 torn.lua PORT SERVER_PORT BYTES

local socket = require "socket"

local listener = assert(socket.bind("127.0.0.1", tonumber(arg[1])))
io.write("listens\n"):flush()
local client = assert(listener:accept())
local server = assert(socket.connect("127.0.0.1", tonumber(arg[2])))
local left = tonumber(arg[3])
client:settimeout(0)
server:settimeout(0)

local function take(from)
	local bytes, _, rest = from:receive(65536)
	return bytes or rest
end

while left > 0 do
	socket.select({ client, server })
	server:send(take(client))
	local bytes = take(server):sub(1, left)
	client:settimeout(nil)
	client:send(bytes)
	client:settimeout(0)
	left = left - #bytes
end
client:settimeout(nil)
client:receive("*a")
