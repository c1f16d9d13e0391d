-- tests/bench/measure.lua - two sides asked in turns, what their medians say of each other, and goals for that.
--
--   measure.part("writes", { nodes = 3 }, function(c)
--     local sides = { { name = "veena", port = 7942, pids = { 17 } }, { name = "bound", port = 7950 } }
--     local ratio = measure.compare("durable alters", sides,
--       { connections = 64, method = "PATCH", target = "/v1/topics/t-%", body = "{}" })
--     measure.goal("alters against the bound", ratio.rate, 0.3)
--   end)
--   measure.finish()
--
-- Both run on this machine at the same time, so that whatever else it does meets both; a figure is the median of its
-- turns, and the ratio is what counts. A side may ask in its own words: its `method`, `target`, `body` and `names` go
-- before those of the question, or `ask(connections)` makes the whole turn and returns its figures. With `pids` the
-- processor time of an answer is counted too, over all processes of the side; with `tries` a turn may fail.
--
-- PART='writes reads' runs these parts, or groups of parts, alone.
-- BRIEF=1 makes everything as small as it can be: it shows that a part runs to its end, and its figures say nothing.

local harness = require "cluster.harness"

local BENCH = assert(os.getenv("BENCH"), "run me by one of the `bench-` targets")
local PART, BRIEF = os.getenv("PART") or "", (os.getenv("BRIEF") or "") ~= ""

-- The smaller of two counts in a brief run.
local function sized(full, brief) return BRIEF and brief or full end

local measure = { names = sized(10000, 500), turns = sized(5, 1), seconds = sized(1.5, 0.2), sized = sized }

io.stdout:setvbuf("line") -- whoever waits sees how far it is

function measure.say(...)
	print(string.format(...))
end

function measure.wait_listening(port)
	harness.eventually(20000, "port " .. port .. " listens", function()
		local conn, err = harness.http.connect(port, 1)
		if conn then conn:close() end
		return conn ~= nil, err
	end)
end

-- ---- figures ----

-- One run of the load client; its figures. A failure of it is a failure of the bench.
function measure.load(port, connections, how, n, method, target, body, names)
	local command = string.format("%s/load %d %s %s %s %d %s '%s' %s", BENCH, port, connections, how, n,
		names or measure.names, method, target, body and "'" .. body .. "'" or "")
	local pipe = assert(io.popen(command, "r"))
	local line = pipe:read("a")
	assert(pipe:close(), "failed: " .. command)
	local answers, seconds, rate, p50, p99, still = line:match("^(%S+) (%S+) (%S+) (%S+) (%S+) (%S+)")
	return { answers = tonumber(answers), seconds = tonumber(seconds), rate = tonumber(rate), p50 = tonumber(p50),
		p99 = tonumber(p99), still = tonumber(still) }
end

function measure.median(values)
	table.sort(values)
	return values[1] and (values[(#values + 1) // 2] + values[#values // 2 + 1]) / 2
end

function measure.pids_of(nodes)
	local pids = {}
	for i, node in ipairs(nodes) do pids[i] = node.pid end
	return pids
end

-- Microseconds of processor time that these processes have used so far; the kernel counts in hundredths of a second.
function measure.processor_us(pids)
	local ticks = 0
	for _, pid in ipairs(pids) do
		local user, system = harness.read("/proc/" .. pid .. "/stat"):match("^.*%) %S" .. (" %S+"):rep(10) .. " (%d+) (%d+)")
		ticks = ticks + tonumber(user) + tonumber(system)
	end
	return ticks * 10000
end

-- A line of /proc/PID/status in MiB: RssAnon is what a process has for itself, without the pages of its files.
function measure.memory_mib(pid, field)
	return tonumber(harness.read("/proc/" .. pid .. "/status"):match(field .. ":%s*(%d+)")) / 1024
end

function measure.metric(node, name)
	return tonumber(node:get("/metrics", 200).body:match("\n" .. name .. " (%S+)"))
end

-- Calls fn until it succeeds, `tries` times at most (nil: once).
function measure.try(tries, fn, ...)
	for _ = 2, tries or 1 do
		local ok, result = pcall(fn, ...)
		if ok then return result end
		print("again: " .. tostring(result))
	end
	return fn(...)
end

-- Microseconds of CPU time of the children that have ended, which includes each run of the load generator.
function measure.children_us()
	local user, system = harness.read("/proc/self/stat"):match("^.*%) %S" .. (" %S+"):rep(12) .. " (%d+) (%d+)")
	return (user + system) * 10000
end

local function run_turn(side, q)
	if side.ask then return side.ask(q.connections) end
	local before, generator_before = side.pids and measure.processor_us(side.pids), measure.children_us()
	local run = measure.load(side.port, q.connections, "seconds", measure.seconds, side.method or q.method,
		side.target or q.target, side.body or q.body, side.names)
	if before then
		local servers_us = measure.processor_us(side.pids) - before
		local generator_us = measure.children_us() - generator_before
		run.cpu, run.generator = servers_us / run.answers, 100 * generator_us / math.max(generator_us + servers_us, 1)
	end
	return run
end

local FIELDS = {
	{ "rate", "%9.0f /s", "rate" }, { "p50", "   p50 %6.0f us", "p50" }, { "p99", "   p99 %6.0f us", "p99" },
	{ "cpu", "   processor %5.0f us each", "processor time" },
	{ "generator", "   generator %2.0f %% of the CPU" },
	{ "still", "   machine still %4.1f %%" }, -- by its host (load.c): more than 1 % of the time is a p99 of that
}

-- Asks both sides in turns, prints a line for each and one with their ratios; returns the ratios of rate, p50, p99
-- and processor time, as far as both sides have them.
function measure.compare(title, sides, q)
	for _, side in ipairs(sides) do side.runs = {} end
	for turn = 1, measure.turns do
		for i = 1, 2 do
			-- The one that goes first changes, so that neither always finds the caches the other left.
			local side = sides[(turn + i) % 2 + 1]
			side.runs[turn] = measure.try(side.tries, run_turn, side, q)
		end
	end
	measure.say("%s, %d connection%s", title, q.connections, q.connections > 1 and "s" or "")
	for _, side in ipairs(sides) do
		local line = ("  %-8s "):format(side.name)
		for _, field in ipairs(FIELDS) do
			local values = {}
			for _, run in ipairs(side.runs) do values[#values + 1] = run[field[1]] end
			side[field[1]] = measure.median(values)
			if #values > 0 then line = line .. field[2]:format(side[field[1]]) end
			if #values > 1 and field[3] then line = line .. (" (%.0f to %.0f)"):format(values[1], values[#values]) end
		end
		print(line)
	end
	local ratio, words = {}, {}
	for _, field in ipairs(FIELDS) do
		local a, b = sides[1][field[1]], sides[2][field[1]]
		if field[3] and a and b and b > 0 then
			ratio[field[1]] = a / b
			words[#words + 1] = ("%.2f of its %s"):format(a / b, field[3])
		end
	end
	measure.say("  against %s: %s", sides[2].name, table.concat(words, ", "))
	return ratio
end

-- ---- goals and parts ----

local summary, goals, missed, parts, failed = {}, 0, 0, 0, {}

-- Prints a figure now, and again in the summary.
function measure.report(what, value, verdict)
	summary[#summary + 1] = ("%-66s %8.2f  %s"):format(what, value, verdict or "no goal")
	print("  " .. summary[#summary])
end

local function note(what, value, sign, bound, is_met)
	goals = goals + 1
	if not is_met then missed = missed + 1 end
	measure.report(what, value, ("goal %s %-6g %s"):format(sign, bound, is_met and "met" or "MISSED"))
end

-- None is an assertion, since machines differ: a missed one is printed as missed.
function measure.goal(what, value, least) note(what, value, ">=", least, value >= least) end
function measure.goal_most(what, value, most) note(what, value, "<=", most, value <= most) end

-- Returns true if PART selects this name, or is empty.
function measure.is_wanted(name)
	return PART == "" or name ~= nil and (" " .. PART .. " "):find(" " .. name .. " ", 1, true) ~= nil
end

-- Runs fn with a cluster of its own that is not started, if this part or its `options.group` is wanted. All processes
-- have ended afterwards. A part that fails is reported, and the next one runs.
function measure.part(name, options, fn)
	if not (measure.is_wanted(name) or measure.is_wanted(options.group)) then return end
	parts = parts + 1
	local begun = harness.proc.now_ms()
	measure.say("---- %s", name)
	options.dir = BENCH .. "/data" -- a /tmp in memory would sync for nothing
	os.execute("mkdir -p '" .. options.dir .. "'")
	local c = harness.new(options)
	local ok, err = xpcall(fn, debug.traceback, c)
	if not ok then
		harness.show_logs(c)
		io.stderr:write(tostring(err), "\n")
		failed[#failed + 1] = name
	end
	c:close()
	measure.say("---- %s: %.0f s", name, (harness.proc.now_ms() - begun) / 1000)
end

-- All goals once more, and the end of the program.
function measure.finish()
	assert(parts > 0, "no such part: " .. PART)
	print()
	for _, line in ipairs(summary) do print(line) end
	measure.say("%d goals, %d missed, %d figures without a goal%s", goals, missed, #summary - goals,
		#failed > 0 and "; FAILED: " .. table.concat(failed, " ") or "")
	os.exit(#failed == 0)
end

return measure
