-- Sends heartbeats from a process of its own, so that the work of the simulated fleet does not count as their delay.
-- Arguments: the server's port and pid, the path, and the header lines. For each heartbeat it prints the seconds that
-- it took, and the CPU seconds that the server used meanwhile.

local http = require "cluster.http"
local socket = require "socket"

local port, pid, path, lines = ...
local conn, headers = assert(http.connect(tonumber(port), 60)), {}
for name, value in lines:gmatch("([%w-]+): ([^\r]+)") do headers[name] = value end

local function cpu_s()
	local file <close> = assert(io.open(("/proc/%s/stat"):format(pid)))
	local user, system = file:read("a"):match("%) " .. ("%S+ "):rep(11) .. "(%d+) (%d+)")
	return (user + system) / 100
end

io.stdout:setvbuf("line")
while true do
	local began, cpu = socket.gettime(), cpu_s()
	assert(conn:request("POST", path, "{}", headers))
	print(socket.gettime() - began, cpu_s() - cpu)
	socket.sleep(0.1)
end
