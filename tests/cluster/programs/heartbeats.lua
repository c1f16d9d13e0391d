-- Sends the heartbeats of scripted brokers until it is killed.
--
--   lua5.4 heartbeats.lua FILE
--
-- fleet/heartbeats.lua writes FILE. Between requests, this program writes the version that it follows to FILE.seen.

local http = require "cluster.http"
local https = require "cluster.https"
local proc = require "proc"

local TIMEOUT_S = 2

local path = arg[1]
local orders, orders_text
local due_ms = {} -- by session
local turn = 0

local function read_orders()
	local file <close> = assert(io.open(path, "rb"))
	local text = file:read("a")
	if text == orders_text then return end
	orders_text = text
	orders = assert(http.decode(text))
	assert(assert(io.open(path .. ".seen", "wb")):write(orders.version)):close()
end

local function post_heartbeat(id, session)
	local headers = { ["X-Veena-Session"] = session, Authorization = orders.headers.Authorization }
	local port = orders.ports[turn % #orders.ports + 1]
	local target = ("/v1/cluster/members/%s/heartbeat"):format(id)
	if orders.cacert then
		return https.request(port, "POST", target, "{}", headers, TIMEOUT_S, { cacert = orders.cacert })
	end
	return http.request(port, "POST", target, "{}", headers, TIMEOUT_S)
end

local function renew(id, broker)
	local now_ms = proc.now_ms()
	due_ms[broker.session] = due_ms[broker.session] or now_ms + broker.interval_ms
	if now_ms < due_ms[broker.session] then return end
	local response = post_heartbeat(id, broker.session)
	if not response or response.status >= 500 or response.status == 429 then
		turn = turn + 1
	elseif response.status == 200 then
		due_ms[broker.session] = now_ms + response.json.heartbeat_ms
	else
		due_ms[broker.session] = math.huge -- The member was removed, or a restore has ended its session.
		io.stderr:write(("the heartbeats of %s end with the status %d\n"):format(id, response.status))
	end
end

while true do
	read_orders()
	for id, broker in pairs(orders.brokers) do renew(id, broker) end
	proc.sleep_ms(25)
end
