-- The bytes that a route watcher receives when one worker joins, with whole tables and with changed routes only.

local new_worker = require "bench.cost.worker"
local tasks = require "bench.tasks"
local with_server = require "bench.cost.server"

local WORKERS, SHARDS = 40, 4096
local QUIET_S = 2

local function watch(server, query)
	local watcher = { bytes = 0, changed_at = math.huge }
	tasks.spawn(function()
		tasks.stream(server.node.http_port, "GET", "/v1/topics/jobs/routes/watch" .. query, nil, server.login, function(text)
			watcher.bytes = watcher.bytes + #text
			if text:find('"record"', 1, true) then watcher.changed_at = tasks.now() end
		end)
		error("the stream has ended")
	end)
	return watcher
end

local function join(server)
	local worker = new_worker(server, "jobs")
	tasks.spawn(function() worker:run() end)
	return worker
end

with_server(function(server)
	for _ = 1, WORKERS do join(server) end
	server:call("POST", "/v1/topics", { name = "jobs", partitions = SHARDS, stateless = true })
	local whole, changes = watch(server, ""), watch(server, "?changes=true")
	local function is_quiet() return tasks.now() > math.max(whole.changed_at, changes.changed_at) + QUIET_S end
	tasks.await("the first tables", is_quiet)

	whole.bytes, changes.bytes = 0, 0
	local cpu_s = server:cpu_clock("http")
	local before, newcomer = cpu_s(), join(server)
	tasks.await("the moves", function() return #newcomer.shards >= SHARDS // (WORKERS + 1) and is_quiet() end)
	print(("%d shards moved, for %.0f ms of CPU on the HTTP thread"):format(#newcomer.shards, 1000 * (cpu_s() - before)))
	print(("\n| Bytes to a route watcher when one worker joins %d, with %d shards | %d, against %d in tables: %.4f |")
		:format(WORKERS, SHARDS, changes.bytes, whole.bytes, changes.bytes / whole.bytes))
end)
