-- Writes to every partition of the example brokers in turn, and logs each acknowledged record.
--
--   lua5.4 runbook_load.lua PORT AUTHORIZATION DIR TOPIC...
--
-- It appends "TOPIC/PARTITION OFFSET VALUE" to DIR/acknowledged, until DIR/stop exists or an hour has passed.

local http = require "cluster.http"
local socket = require "socket"

local port, headers, dir = tonumber(arg[1]), { Authorization = arg[2] }, arg[3]
local acknowledged = assert(io.open(dir .. "/acknowledged", "a"))
local deadline, connections, sequence = os.time() + 3600, {}, 0
acknowledged:setvbuf("line")

local function connect(addr)
	local connection = socket.tcp4()
	connection:settimeout(5)
	return connection:connect(addr:match("^(.*):(%d+)$")) and connection or nil
end

local function produce(routes, route)
	sequence = sequence + 1
	local connection = connections[route.addr] or connect(route.addr)
	local request = ('{"op":"produce","topic":"%s","topic_id":"%s","partition":%d,"values":["v%d"]}\n')
		:format(routes.topic, routes.topic_id, route.partition, sequence)
	local line = connection and connection:send(request) and connection:receive("*l")
	connections[route.addr] = line and connection
	if connection and not line then connection:close() end
	if line and not line:find('"code"') then
		acknowledged:write(("%s/%d %d v%d\n"):format(routes.topic, route.partition, line:match('"end":(%d+)') - 1, sequence))
	end
end

while os.time() < deadline and not os.remove(dir .. "/stop") do
	for i = 4, #arg do
		local response = http.request(port, "GET", "/v1/topics/" .. arg[i] .. "/routes", nil, headers)
		for _, route in ipairs(response and response.status == 200 and response.json.routes or {}) do
			if route.alive then produce(response.json, route) end
			socket.sleep(0.002)
		end
	end
	socket.sleep(0.01)
end
