-- Controls programs/heartbeats.lua, the process that renews the leases of a fleet's scripted brokers. A separate
-- process keeps sending while the test is blocked in a request or a command.

local harness = require "cluster.harness"

local Heartbeats = {}
Heartbeats.__index = Heartbeats

function Heartbeats.new(c)
	return setmetatable({ c = c, path = c.dir .. "/heartbeats.json", brokers = {}, version = 0 }, Heartbeats)
end

local function publish(self)
	self.version = self.version + 1
	local ports = {}
	for i, node in ipairs(self.c.nodes) do ports[i] = node.http_port end
	local orders = { version = self.version, brokers = self.brokers, ports = ports, cacert = self.c.cacert,
		headers = self.c:with_credentials {} }
	assert(assert(io.open(self.path .. ".new", "wb")):write(harness.http.encode(orders))):close()
	assert(os.rename(self.path .. ".new", self.path))
	self.pid = self.pid or self.c:spawn { "lua5.4", "tests/cluster/programs/heartbeats.lua", self.path }
end

function Heartbeats:start(id, session, interval_ms)
	self.brokers[id] = { session = session, interval_ms = interval_ms }
	publish(self)
end

-- Returns when no heartbeat of this broker is in flight any more. A late one would undo the test's next step.
function Heartbeats:stop(id)
	if not self.brokers[id] then return end
	self.brokers[id] = nil
	publish(self)
	harness.eventually(20000, "the heartbeats of " .. id .. " end", function()
		return tonumber(harness.read(self.path .. ".seen")) == self.version
	end)
end

return Heartbeats
