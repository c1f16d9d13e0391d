-- A command for deploys.lua: server.lua DELAY_S. It opens SHARD_PORT after the delay, and holds it until it is ended.

local socket = require "socket"

socket.sleep(tonumber(arg[1]))
local listener = assert(socket.bind(os.getenv("WORKER_HOST"), tonumber(os.getenv("SHARD_PORT"))))
while true do
	assert(listener:accept()):close()
end
