-- Measures one step of a fleet benchmark.

local harness = require "cluster.harness"
local tasks = require "bench.tasks"

local steps = {}

local function cpu_s(process)
	local stat = harness.read(("/proc/%d/stat"):format(process.pid))
	local user, system = stat:match("^.*%) " .. ("%S+ "):rep(11) .. "(%d+) (%d+)")
	return (user + system) / 100
end

-- Bytes count when a clean page is changed.
local function written_bytes(process)
	return tonumber(harness.read(("/proc/%d/io"):format(process.pid)):match("\nwrite_bytes: (%d+)"))
end

local function total(measure)
	return function(processes)
		local sum = 0
		for _, process in ipairs(processes) do sum = sum + (process.pid and measure(process) or 0) end
		return sum
	end
end

-- Both add up the processes of the list that are running.
steps.cpu_s, steps.written_bytes = total(cpu_s), total(written_bytes)

-- Records the time of `work`, the CPU time of `system.servers`, and the share of `system.fleet` in that of both.
function steps.time(system, record, name, work, ...)
	local generator = { system.fleet }
	local servers_before, generator_before, began = steps.cpu_s(system.servers), steps.cpu_s(generator), tasks.now()
	work(...)
	record(name .. ", s", tasks.now() - began)
	local servers_s, generator_s = steps.cpu_s(system.servers) - servers_before, steps.cpu_s(generator) - generator_before
	record(name .. ", servers' CPU s", servers_s)
	if system.fleet then
		record(name .. ", generator's % of the CPU", 100 * generator_s / math.max(generator_s + servers_s, 0.01))
	end
end

-- Returns once one of the servers has added this text to its log.
function steps.await_log_line(servers, text)
	local files, tails = {}, {}
	for i, server in ipairs(servers) do
		files[i], tails[i] = assert(io.open(server.log_path)), ""
		files[i]:seek("end")
	end
	tasks.await("detection", function()
		for i, file in ipairs(files) do
			tails[i] = tails[i]:sub(-#text) .. file:read("a")
			if tails[i]:find(text, 1, true) then return true end
		end
	end)
	for _, file in ipairs(files) do file:close() end
end

return steps
