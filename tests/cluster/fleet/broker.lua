-- A scripted broker. It stores nothing and completes no move: apart from heartbeats, it sends only what a test posts.

local Broker = {}
Broker.__index = Broker

function Broker.register(fleet, id, fields)
	local body = { id = id, addr = "127.0.0.1:1" }
	for name, value in pairs(fields) do body[name] = value end
	body.heartbeats = nil
	fleet.heartbeats:stop(id)
	local terms = fleet.node:post("/v1/cluster/members", body, 201).json
	local session = id .. ":" .. terms.session
	if fields.heartbeats ~= false and not fleet.never_times_out then
		fleet.heartbeats:start(id, session, terms.heartbeat_ms)
	end
	return setmetatable({ fleet = fleet, id = id, session = session, headers = { ["X-Veena-Session"] = session } }, Broker)
end

-- Sends a request in the broker's session. `action` is a whole path, or a member's route such as "stats".
-- The status must be `want`, by default 200.
function Broker:post(action, body, want)
	local path = action
	if not action:find("^/") then path = ("/v1/cluster/members/%s/%s"):format(self.id, action) end
	return self.fleet.node:post(path, body or "{}", want or 200, self.headers)
end

-- Ends its heartbeats, as a crash would.
function Broker:silence()
	self.fleet.heartbeats:stop(self.id)
end

-- Announces a restart, and stays down.
function Broker:stop()
	self:silence()
	self:post("leave", { mode = "restart" })
end

return Broker
