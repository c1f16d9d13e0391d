-- tests/bench/micro.lua - how many instructions the work of a request takes, against what it took before.
--
--   lua5.4 tests/bench/micro.lua            compares with micro.baseline
--   lua5.4 tests/bench/micro.lua --write    makes what is measured the baseline
--
-- Each program runs under cachegrind with two counts of rounds: their difference is the thing itself, whatever a start
-- costs. Instructions are the same on every machine with the same compiler and libraries, however busy it is, so a
-- growth is the code's own. More than 5 % is said; more than 15 % fails, unless the same commit changes the baseline
-- and says why.

local BENCH = assert(os.getenv("BENCH"), "run me by `make bench-micro`")
local BASELINE = "tests/bench/micro.baseline"
local SAID, FAILED = 1.05, 1.15

-- Each: name, command with %d for the rounds, the two counts.
local subjects = {
	{ "get", "micro get %d", 1000, 3000 },
	{ "alter", "micro alter %d", 200, 700 },
	{ "create", "micro create %d", 160, 640 },
	{ "apply", "micro apply %d", 640, 1920 },
	{ "raft", "micro raft %d", 1000, 3000 },
	{ "evict", "controller evict %d", 2, 10 },
	{ "failover", "controller failover %d", 2, 10 },
	{ "single", "plan 2160 20 %d", 2, 4 },
	{ "place", "plan 108 99 %d 3 place", 2, 6 },
	{ "small", "plan 108 3 %d 1 small", 2, 42 },
	{ "idle", "plan 3240 30 %d 3 idle", 2, 6 },
	{ "plan", "plan 3240 30 %d 3 plan", 2, 6 },
	{ "drain", "plan 3240 30 %d 3 drain", 2, 6 },
}

local function instructions(command)
	local log = os.tmpname()
	local ok = os.execute(string.format("valgrind --tool=cachegrind --cache-sim=no --cachegrind-out-file=/dev/null"
		.. " --log-file=%s %s/%s >/dev/null", log, BENCH, command))
	local file = assert(io.open(log))
	local text = file:read("a")
	file:close()
	os.remove(log)
	local count = text:match("I%s+refs:%s+([%d,]+)")
	assert(ok and count, "failed: " .. command .. "\n" .. text)
	return tonumber((count:gsub(",", "")))
end

local function read_baseline()
	local baseline = {}
	for line in io.lines(BASELINE) do
		local name, count = line:match("^(%l+) (%d+)$")
		if name then baseline[name] = tonumber(count) end
	end
	return baseline
end

local measured = {}
for i, subject in ipairs(subjects) do
	local name, command, few, many = table.unpack(subject)
	local each = (instructions(command:format(many)) - instructions(command:format(few))) // (many - few)
	measured[i] = { name = name, each = each }
end

if arg[1] == "--write" then
	local file = assert(io.open(BASELINE, "w"))
	file:write("Instructions each, by `make bench-micro WRITE=1`; see micro.lua.\n")
	for _, m in ipairs(measured) do file:write(m.name, " ", m.each, "\n") end
	assert(file:close())
end

local baseline, failed = read_baseline(), 0
for _, m in ipairs(measured) do
	local before = assert(baseline[m.name], m.name .. " has no baseline: make bench-micro WRITE=1")
	local ratio = m.each / before
	local word = ratio > FAILED and "FAILED: mend it, or change the baseline in this commit and say why"
		or ratio > SAID and "more than before" or ""
	if ratio > FAILED then failed = failed + 1 end
	print(string.format("%-8s %8d instructions  %+5.1f %%  %s", m.name, m.each, 100 * (ratio - 1), word))
end
print(string.format("%d passed, %d failed", #measured - failed, failed))
os.exit(failed == 0)
