-- A client whose commands mean something else when they are applied twice, or not at all.
--
--   lua5.4 steps.lua PREFIX PORT...
--
-- Sessions that count up, moves that are set, flipped and taken back, partitions that are added, names that are deleted
-- and used again. Goes on with another node when one does not answer. Runs until it is killed.

local http = require "cluster.http"
local proc = require "proc"

local prefix, ports = arg[1], { table.unpack(arg, 2) }
local conn, at = nil, 1

local function ask(method, target, body)
	conn = conn or http.connect(ports[at], 5)
	local r = conn and conn:request(method, target, body)
	if r and r.status ~= 503 then return r end
	if conn then conn:close() end
	conn, at = nil, at % #ports + 1
	if not r then proc.sleep_ms(5) end
	return { status = 0 }
end

local function move(topic, partition, to)
	local path = ("/v1/topics/%s/partitions/%d"):format(topic, partition)
	local set = ask("POST", path .. "/move", { target = to })
	if set.status ~= 202 then return end
	local row = set.json
	if partition == 1 then
		ask("POST", path .. "/move/complete", { topic_id = row.topic_id, move_id = row.move_id, expected_owner = row.owner_id,
			target = to })
	else
		ask("POST", "/v1/cluster/moves/" .. topic .. "/" .. partition .. "/abort", {})
	end
end

for n = 1, math.huge do
	local topic = prefix .. "-" .. n % 5
	ask("POST", "/v1/cluster/members", { id = prefix .. "-broker", addr = "127.0.0.1:1" })
	ask("POST", "/v1/topics", { name = topic, partitions = 3 })
	ask("PATCH", "/v1/topics/" .. topic, { partitions = 3 + n % 20 })
	for partition = 0, 2 do move(topic, partition, "n" .. 1 + n % 3) end
	if n % 3 == 0 then ask("DELETE", "/v1/topics/" .. topic) end
end
