-- The server that the cost benchmarks measure. It has one HTTP thread, as it does by default on two cores.

local harness = require "cluster.harness"
local tasks = require "bench.tasks"

---@class CostServer
---@field cluster table
---@field node table
---@field login string the header line of the admin
local Server = {}
Server.__index = Server

-- Sends a request from a task, and repeats it while the server is starting or overloaded.
---@param method string
---@param path string
---@param body? table|string
---@param header? string more header lines
---@return table
function Server:call(method, path, body, header)
	local status, text
	tasks.await(path, function()
		assert(not self.node:ended(), "the server has ended")
		status, text = tasks.request(self.node.http_port, method, path, body, self.login .. (header or ""))
		return status ~= 0 and status ~= 412 and status ~= 503
	end)
	assert(status // 100 == 2, ("%s %s: %d %s"):format(method, path, status, text))
	return harness.http.decode(text) or {}
end

-- Reads a response of a route of requests.lua to its end, or a stream until it has caught up. Returns the status.
---@param route { is_stream: boolean, needs_session: boolean }
---@param target string
---@param worker CostWorker whose session it sends, if the route needs one
---@return integer
function Server:read(route, target, worker)
	local last_line = route.is_stream and (target:find("/routes/") and '{"op":"put"' or '{"op":"progress"')
	local header = self.login .. (route.needs_session and worker.session or "")
	local status
	tasks.stream(self.node.http_port, "GET", target, nil, header, function(text)
		status = status or tonumber(text:match("^HTTP/1.%d (%d+)"))
		return last_line and text:find(last_line, 1, true)
	end)
	assert(status and status < 500, ("GET %s: status %s"):format(target, status))
	return status
end

-- Returns a function that reads the CPU time, in seconds, of the threads whose names contain `name`.
---@param name string
---@return fun(): number
function Server:cpu_clock(name)
	local paths = {}
	local threads <close> = assert(io.popen(("ls -d /proc/%d/task/*"):format(self.node.pid)))
	for thread in threads:lines() do
		if harness.read(thread .. "/comm"):find(name, 1, true) then table.insert(paths, thread .. "/schedstat") end
	end
	assert(#paths > 0, "the server has no thread named " .. name)
	return function()
		local ns = 0
		for _, path in ipairs(paths) do ns = ns + tonumber(harness.read(path):match("%d+")) end
		return ns / 1e9
	end
end

-- Runs `work` as a task against a new server, whose timeouts are so long that no broker expires meanwhile.
---@param work fun(server: CostServer)
---@param ... string more options of the server
return function(work, ...)
	local c = harness.new { nodes = 1, alone = true, auth = "benchmark-password",
		flags = { "--own-partitions", "off", "--http-threads", "1", ... } }
	local login = "Authorization: " .. harness.as(c.credentials).Authorization .. "\r\n"
	local server = setmetatable({ cluster = c, node = c.nodes[1], login = login }, Server)
	local ok, err = pcall(tasks.run, function()
		server.node:start():wait_ready(120000)
		server:call("PATCH", "/v1/settings", { max_partitions = 4096, failover_after_s = 600, dead_after_s = 3000 })
		work(server)
	end)
	if not ok then harness.show_logs(c) end
	c:close()
	assert(ok, err)
end
