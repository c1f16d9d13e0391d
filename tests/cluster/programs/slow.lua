-- Clients that ask and then hardly read.
--
--   lua5.4 slow.lua COUNT PORT TARGET OUT [RATE]
--
-- COUNT connections each ask for TARGET and read one byte; OUT gets a line once all have. Then they read RATE bytes a
-- second, or nothing. Runs until it is killed.

local http = require "cluster.http"
local proc = require "proc"

local count, port, target = tonumber(arg[1]), tonumber(arg[2]), arg[3]
local conns = {}

for i = 1, count do
	conns[i] = assert(http.connect(port, 60))
	conns[i].sock:setoption("recv-buffer-size", 4096)
	assert(conns[i]:send(http.format("GET", target)))
	assert(conns[i].sock:receive(1))
end
assert(assert(io.open(arg[4], "w")):write("all\n")):close()
local rate = tonumber(arg[5])
while true do
	proc.sleep_ms(rate and 1000 or 60000)
	for i = 1, rate and count or 0 do conns[i].sock:receive(rate) end
end
