-- How long each read route can hold up a heartbeat. docs/contributing/benchmarks.md has the method.

local build_cluster = require "bench.cost.degraded"
local list_routes = require "bench.cost.requests"
local new_worker = require "bench.cost.worker"
local tasks = require "bench.tasks"
local with_server = require "bench.cost.server"

local LEASE_S = 9 -- the default
local PARTITIONS = tonumber(os.getenv("PARTITIONS") or "") or 200000

-- Returns the most expensive request of each route, the worst first. `measure` runs a read and returns its cost.
local function rank(server, routes, worker, measure)
	local rows = {}
	for _, route in ipairs(routes) do
		local row, has_succeeded = { cost = -1 }, false
		for _, target in ipairs(route.targets) do
			local cost = measure(function()
				has_succeeded = server:read(route, target, worker) == 200 or has_succeeded
			end)
			if cost > row.cost then row = { cost = cost, target = target } end
		end
		assert(has_succeeded, "no request succeeded for " .. route.path .. "; correct samples.lua")
		table.insert(rows, row)
	end
	table.sort(rows, function(a, b) return a.cost > b.cost end)
	return rows
end

local function measure_time(server)
	local samples, worker = build_cluster(server, PARTITIONS)
	local pulse, cpu_s = new_worker(server, "none"), server:cpu_clock("http")
	local rows = rank(server, list_routes(samples, 2), worker, function(run)
		local is_done, longest, before = false, 0, cpu_s()
		tasks.spawn(function()
			run()
			is_done = true
		end)
		repeat
			-- With an old version, the heartbeat does not wait to share a log entry with others.
			server:call("POST", pulse.path .. "/heartbeat", { version = 0 }, pulse.session)
			local now = cpu_s()
			longest, before = math.max(longest, now - before), now
		until is_done
		return longest
	end)
	for _, row in ipairs(rows) do print(("%8.1f ms  %s"):format(1000 * row.cost, row.target)) end
	print(("\n| Longest wait of a heartbeat behind any read, at %d partitions | %.3f of a lease |")
		:format(PARTITIONS, rows[1].cost / LEASE_S))
end

with_server(measure_time)
