-- Measures the CPU time and the memory that one use of a feature costs, in the client and in the server together.

local harness = require "cluster.harness"
local tasks = require "bench.tasks"

local proc = harness.proc

local SHORT_S = 0.1 -- Anything shorter is repeated, because the server's other work adds to it.
local REPEATS = 3
-- bash counts milliseconds, and time(1) finds the peak of the memory.
local TIMED = 'TIMEFORMAT="%3U %3S"; { time /usr/bin/time -q -f %M -o peak bash -c "$0" >out 2>&1; } 2>times'

---@class BreadthCost
---@field cpu_s number
---@field clock_s number
---@field mib number the client's peak, and what the server has added to its own

local meter = {}

local function read_peak_mib(pid)
	return harness.read(("/proc/%d/status"):format(pid)):match("VmHWM:%s*(%d+)") / 1024
end

---@param world BreadthWorld
---@param work fun(): number?, number? returns the client's CPU time and memory
---@return BreadthCost
local function measure_once(world, work)
	local pid = world.server.node.pid
	local read_cpu_s = world.server:cpu_clock("")
	assert(assert(io.open(("/proc/%d/clear_refs"):format(pid), "w")):write("5")):close() -- This resets the peak.
	local mib, cpu_s, began_s = read_peak_mib(pid), read_cpu_s(), tasks.now()
	local client_s, client_mib = work()
	return { cpu_s = read_cpu_s() - cpu_s + (client_s or 0), clock_s = tasks.now() - began_s,
		mib = math.max(read_peak_mib(pid) - mib, 0) + (client_mib or 0) }
end

---@param world BreadthWorld
---@param is_repeatable boolean
---@param work fun(): number?, number?
---@return BreadthCost
function meter.measure(world, is_repeatable, work)
	local least = measure_once(world, work)
	for _ = 2, is_repeatable and least.cpu_s < SHORT_S and REPEATS or 0 do
		local cost = measure_once(world, work)
		if cost.cpu_s < least.cpu_s then least = cost end
	end
	return least
end

-- Starts a shell line in the world's folder, in which `veena` is the program of `bin`, and is logged in.
local function start(world, bin, script, line)
	local settings = { "PATH=" .. bin .. ":" .. os.getenv("PATH"), "HOME=" .. world.dir, "XDG_CONFIG_HOME=" .. world.dir,
		"VEENA_URL=http://127.0.0.1:" .. world.server.node.http_port, "VEENA_USER=admin",
		"VEENA_PASSWORD_FILE=" .. world.dir .. "/admin-password", "SOURCE=" .. os.getenv("PWD") }
	for name, value in pairs(world.names) do table.insert(settings, name .. "=" .. value) end
	os.remove(world.dir .. "/out")
	return world.server.cluster:spawn { "bash", "-c", ("cd %s; exec </dev/null; %s"):format(world.dir, script), line,
		env = settings, out = world.dir .. "/out" }
end

-- Runs a shell line to its end. Returns its CPU time and memory.
---@param world BreadthWorld
---@param bin string
---@param line string
---@return number, number
function meter.run(world, bin, line)
	local pid = start(world, bin, TIMED, line)
	local code, signal
	tasks.await(line, function()
		code, signal = proc.wait(pid, 0)
		return code or signal
	end)
	assert(code == 0, ("`%s` failed:\n%s"):format(line, harness.read(world.dir .. "/out"):sub(-600)))
	local user, system = harness.read(world.dir .. "/times"):match("(%S+) (%S+)")
	return user + system, harness.read(world.dir .. "/peak") / 1024
end

local function read_process_cpu_s(pid)
	local threads <close> = assert(io.popen(("cat /proc/%d/task/*/schedstat 2>/dev/null"):format(pid)))
	local ns = 0
	for line in threads:lines() do ns = ns + line:match("%d+") end
	return ns / 1e9
end

-- Runs one program that does not end by itself, until `has_enough` accepts its output. Returns as meter.run does.
---@param world BreadthWorld
---@param bin string
---@param line string
---@param has_enough fun(output: string): any
---@return number, number
function meter.run_until(world, bin, line, has_enough)
	local pid = start(world, bin, 'eval "exec $0"', line)
	tasks.await(line, function()
		local output = harness.read(world.dir .. "/out")
		assert(not proc.wait(pid, 0), ("`%s` has ended:\n%s"):format(line, output:sub(-600)))
		return has_enough(output)
	end)
	local cpu_s, mib = read_process_cpu_s(pid), read_peak_mib(pid)
	proc.kill(pid, proc.SIGKILL)
	proc.wait(pid, 10000)
	return cpu_s, mib
end

return meter
