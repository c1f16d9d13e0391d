-- A simulated worker, which starts and stops its shards at once.

---@class CostWorker
---@field server CostServer
---@field id string
---@field path string
---@field session string the header line
---@field version integer
---@field conn? table a connection, for callers that keep one open
---@field shards table[] those of the last response
local Worker = {}
Worker.__index = Worker

-- Releases the shards that the last response asked for, and reports the others in this state.
---@param state string
---@return boolean has_reported whether there was anything to release or report
function Worker:heartbeat(state)
	local body = { version = self.version, reports_states = true, released = {}, states = {} }
	for _, shard in ipairs(self.shards) do
		local item = { topic = shard.topic, partition = shard.partition, token = shard.token }
		if shard.release then
			table.insert(body.released, item)
		elseif shard.state ~= state then
			item.state = state
			table.insert(body.states, item)
		end
	end
	local response = self.server:call("POST", self.path .. "/heartbeat", body, self.session)
	self.version, self.shards = response.version, response.shards
	return #body.released + #body.states > 0
end

-- Follows the protocol for as long as the calling task lives.
function Worker:run()
	while true do
		local version = self.version
		if not self:heartbeat("running") and self.version == version then
			self.server:call("GET", self.path .. "/changes?version=" .. version, nil, self.session)
		end
	end
end

---@param server CostServer
---@param topic string
---@return CostWorker
return function(server, topic)
	local terms = server:call("POST", "/v1/workers", { topics = { topic }, addr = "127.0.0.1:1" })
	local worker = setmetatable({ server = server, id = terms.id, path = "/v1/workers/" .. terms.id, version = 0,
		session = ("X-Veena-Session: %s:%s\r\n"):format(terms.id, terms.session), shards = {} }, Worker)
	worker:heartbeat("running")
	return worker
end
