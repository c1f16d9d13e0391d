-- A broker that does nothing but be there: it registers, and says that it lives.
--
--   lua5.4 member.lua ID PORT...

local http = require "cluster.http"
local proc = require "proc"

local id = arg[1]
local ports = { table.unpack(arg, 2) }
local at = 1

-- The answer of the first server that gives one; another status than `want` is one too.
local function post(path, body, headers)
	while true do
		local r = http.request(ports[at], "POST", path, body, headers, 5)
		if r and r.status ~= 503 then return r end
		at = at % #ports + 1
		proc.sleep_ms(20)
	end
end

while true do
	local said = post("/v1/cluster/members", { id = id, addr = "127.0.0.1:1", store_id = id })
	assert(said.status == 201, said.body)
	local headers = { ["X-Veena-Session"] = id .. ":" .. said.json.session }
	repeat
		proc.sleep_ms(said.json.heartbeat_ms)
		local beat = post(("/v1/cluster/members/%s/heartbeat"):format(id), {}, headers)
	until beat.status ~= 200
end
