-- Run the programs of a test plan and count the results by suite.
--
--   lua5.4 tests/tally.lua [-j N] [-s SUITE[/NAME]]... [-r FILE] -o DIR PLAN
--
-- With -r, programs that pass without a skip are added to FILE, and those that it already lists are not run again.
--
-- A plan line is KIND SECONDS SUITE/NAME COMMAND, or `jobs N` to start another group of programs, N at a time. All
-- groups run side by side, except that `wait N` starts such a group only when those above it have ended.
-- `more N` is like `jobs N`, but the group also takes over the slots that the group above it no longer needs.
-- The kind selects the summary that the program must print:
--   cmocka  "[  PASSED  ] N test(s)." and "[  FAILED  ] N test(s)"
--   busted  "N successes / N failures / N errors / N pending"
--   counts  "N passed, N failed", optionally with ", N skipped"
--   exit    none: the program is one test, which is skipped if it prints a line "skipped: REASON"
-- A `!` after the kind runs the program alone, after the groups.
--
-- A program that crashes, leaks, times out or prints no summary has failed, whatever it printed before. Output goes to
-- DIR/<name>.log and is shown on failure. Otherwise only skips and measurements (lines that start with "# ") are shown.
-- The start of each failure's message is repeated before the totals, where a truncated CI log keeps it.

local selected, resume_path
local jobs, dir, plan_path = 1, nil, nil
do
	local i = 1
	while arg[i] do
		if arg[i] == "-j" then
			jobs, i = assert(math.tointeger(tonumber(arg[i + 1])), "-j takes a number"), i + 2
		elseif arg[i] == "-s" then
			selected = selected or {}
			selected[arg[i + 1]], i = true, i + 2
		elseif arg[i] == "-r" then
			resume_path, i = arg[i + 1], i + 2
		elseif arg[i] == "-o" then
			dir, i = arg[i + 1], i + 2
		else
			plan_path, i = arg[i], i + 1
		end
	end
end
if not dir or not plan_path then
	io.stderr:write("usage: tally.lua [-j N] [-s SUITE[/NAME]]... [-r FILE] -o DIR PLAN\n")
	os.exit(2)
end

local resume_file, has_passed = resume_path and assert(io.open(resume_path, "a+")), {}
if resume_file then
	for name in resume_file:lines() do has_passed[name] = true end
end

local function read_plan(path)
	local plan, group, known = {}, { free = jobs }, {}
	for line in io.lines(path) do
		line = line:match("^%s*(.-)%s*$")
		if line:find("^jobs %d+$") then
			group = { free = tonumber(line:match("%d+")) }
		elseif line:find("^wait %d+$") then
			group = { free = tonumber(line:match("%d+")), waits = true }
		elseif line:find("^more %d+$") then
			group = { free = tonumber(line:match("%d+")), above = group }
		elseif line ~= "" then
			local kind, alone, seconds, name, command = line:match("^(%l+)(!?)%s+(%d+)%s+(%S+)%s+(.+)$")
			assert(kind, "plan: cannot read this line: " .. line)
			local suite = name:match("^[^/]+")
			known[suite], known[name] = true, true
			if has_passed[name] and suite ~= "build" then
				print(("%-7s %s"):format("earlier", name))
			elseif not selected or selected[suite] or selected[name] or suite == "build" then
				plan[#plan + 1] = { kind = kind, alone = alone == "!", seconds = tonumber(seconds), name = name,
					suite = suite, command = command, group = group }
			end
		end
	end
	for name in pairs(selected or {}) do
		if not known[name] then
			io.stderr:write("tally: the plan has no suite or program ", name, "\n")
			os.exit(2)
		end
	end
	return plan
end

local function quote(text)
	return "'" .. text:gsub("'", "'\\''") .. "'"
end

-- Each parser takes the whole output and returns passed, failed, skipped; nothing when the closing line is missing.
local parsers = {}

-- Since version 1.1.6, cmocka puts the name of the group before each count.
function parsers.cmocka(text)
	local passed, failed, skipped, groups = 0, 0, 0, 0
	for n in text:gmatch("%[==========%] [%w_]-:? ?(%d+) test%(s%) run%.") do
		groups = groups + 1
		passed = passed + tonumber(n)
	end
	if groups == 0 then return end
	for n in text:gmatch("%[  FAILED  %] [%w_]-:? ?(%d+) test%(s%), listed below") do failed = failed + tonumber(n) end
	for n in text:gmatch("%[  SKIPPED %] [%w_]-:? ?(%d+) test%(s%), listed below") do skipped = skipped + tonumber(n) end
	for _ in text:gmatch("%[  ERROR   %] GROUP") do failed = failed + 1 end
	return passed - failed - skipped, failed, skipped
end

function parsers.busted(text)
	local passed, failed, skipped, runs = 0, 0, 0, 0
	for ok, bad, err, pending in text:gmatch(
		"(%d+) success%l* / (%d+) failure%l* / (%d+) error%l* / (%d+) pending") do
		runs = runs + 1
		passed = passed + tonumber(ok)
		failed = failed + tonumber(bad) + tonumber(err)
		skipped = skipped + tonumber(pending)
	end
	if runs > 0 then return passed, failed, skipped end
end

function parsers.counts(text)
	local passed, failed
	for p, f in text:gmatch("%f[%w](%d+) passed, (%d+) failed%f[^%w]") do passed, failed = tonumber(p), tonumber(f) end
	return passed, failed, tonumber(text:match(".*%d failed, (%d+) skipped") or 0)
end

function parsers.exit(text)
	return 0, 0, ("\n" .. text):find("\nskipped: ") and 1 or 0
end

-- Seconds since the machine started.
local function now()
	local file = assert(io.open("/proc/uptime"))
	local seconds = file:read("n")
	file:close()
	return seconds
end

-- Each program says here by its name that it has ended. The process id keeps two runs in one directory apart.
local stat = assert(io.open("/proc/self/stat"))
local ended_path = dir .. "/ended-" .. stat:read("n")
stat:close()
assert(os.execute("rm -f " .. quote(ended_path) .. " && mkfifo " .. quote(ended_path)))
local ended = assert(io.open(ended_path, "r+"))

-- `timeout` gives the program its own process group, which Ctrl-C does not reach, so the trap ends it. The shell makes
-- a background command ignore SIGINT and SIGQUIT, which `env` undoes.
local SCRIPT = [[
trap 'kill $!; wait; exit' HUP INT TERM
env --default-signal=INT,QUIT timeout -k 10 %d sh -c %s >%s 2>&1 </dev/null &
wait $! 2>/dev/null; status=$?; echo %s >%s; times; echo $status]]

-- Starts a program; its output goes to a file, so that several can run and none blocks on a full pipe.
local function start(item)
	item.started = now()
	item.log = dir .. "/" .. item.name:gsub("[^%w._-]", "_") .. ".log"
	local script = SCRIPT:format(item.seconds, quote(item.command), quote(item.log), quote(item.name), quote(ended_path))
	item.pipe = assert(io.popen(script, "r"))
	return item
end

-- Adds up the output of the shell's `times`, which covers every descendant that was waited for.
local function cpu_seconds(times)
	local sum = 0
	for minutes, seconds in times:gmatch("(%d+)m([%d.]+)s") do sum = sum + 60 * minutes + seconds end
	return sum
end

-- What an exit status means in words; nil when it is 0.
local function complaint(status, seconds, elapsed)
	if status == 0 then return nil end
	if status == 124 or status == 137 and elapsed >= seconds then return ("took longer than %d s"):format(seconds) end
	if status > 128 then return string.format("died of signal %d", status - 128) end
	return string.format("exit status %d", status)
end

local total, suites = { passed = 0, failed = 0, skipped = 0, seconds = 0, cpu = 0 }, {}

local function record(suite, result)
	if not suites[suite] then
		suites[suite] = { name = suite }
		suites[#suites + 1] = suites[suite]
	end
	for key, n in pairs(result) do
		total[key] = total[key] + n
		suites[suite][key] = (suites[suite][key] or 0) + n
	end
end

local function print_skips(text)
	for _, pattern in ipairs { "\nskipped: ([^\n]*)", "\nPending [^\n]*\n([^\n]*\n?[^\n]*)" } do
		for reason in ("\n" .. text):gmatch(pattern) do
			print("        skipped: " .. reason:gsub("\n", ": "))
		end
	end
end

local EXCERPT_LINES, EXCERPT_WIDTH = 14, 200
local failures = {}

-- The lines from the first error that a test framework or sanitizer reported, or else the last lines.
local function excerpt(text)
	local lines, first = {}, nil
	for line in text:gmatch("[^\n]+") do
		-- A failed command's message ends with the cause.
		lines[#lines + 1] = "\n        " .. (#line <= EXCERPT_WIDTH and line or
			line:sub(1, EXCERPT_WIDTH // 2) .. " ... " .. line:sub(-EXCERPT_WIDTH))
		for _, pattern in ipairs { "^Failure %->", "^Error %->", "%[  ERROR   %]", "Sanitizer: " } do
			first = first or line:find(pattern) and #lines
		end
	end
	first = first or math.max(1, #lines - EXCERPT_LINES + 1)
	return table.concat(lines, "", first, math.min(#lines, first + EXCERPT_LINES - 1))
end

local function finish(item)
	local report = item.pipe:read("a")
	local status = tonumber((report:match("(%d+)%s*$"))) or 255
	local seconds, cpu = now() - item.started, cpu_seconds(report)
	item.pipe:close()
	local file = assert(io.open(item.log, "rb"))
	local text = file:read("a")
	file:close()

	local why = complaint(status, item.seconds, seconds)
	local parse = assert(parsers[item.kind], "plan: unknown kind " .. item.kind)
	local passed, failed, skipped = parse(text)
	if not passed then
		passed, failed, skipped = 0, 0, 0
		why = why or "ended without saying what it tested"
	elseif item.kind ~= "exit" and passed + failed + skipped == 0 then
		why = why or "tested nothing"
	end
	if item.kind == "exit" and not why then passed = 1 - skipped end
	if why and failed == 0 then failed = 1 end

	record(item.suite, { passed = passed, failed = failed, skipped = skipped, seconds = seconds, cpu = cpu })
	if failed == 0 then
		print(("%-7s %-44s %4d %6.1f s %6.1f s CPU"):format(skipped > 0 and "SKIPS" or "ok", item.name, passed, seconds, cpu))
		if skipped > 0 then
			print_skips(text)
		elseif resume_file then
			assert(resume_file:write(item.name, "\n")):flush()
		end
		for note in ("\n" .. text):gmatch("\n(# [^\n]*)") do print("        " .. note) end
	else
		if text ~= "" then
			io.write(text)
			if text:sub(-1) ~= "\n" then io.write("\n") end
		end
		print(string.format("FAILED  %-44s %d of %d%s, %.1f s", item.name, failed, passed + failed,
			why and ": " .. why or "", seconds))
		failures[#failures + 1] = ("\n%s failed; see %s%s"):format(item.name, item.log, excerpt(text))
	end
	io.stdout:flush()
end

local plan, running = read_plan(plan_path), {}

local function launch(item)
	assert(not running[item.name], "plan: two have the name " .. item.name)
	running[item.name], item.group.free = start(item), item.group.free - 1
end

-- Waits for the first that ends, whichever it is.
local function finish_one()
	local ok, name = pcall(ended.read, ended, "l")
	if not ok then -- Lua raises an error at Ctrl-C.
		io.stderr:write("tally: interrupted\n")
		os.exit(130, true)
	end
	local item = running[name]
	finish(item)
	running[item.name], item.group.free = nil, item.group.free + 1
end

-- The groups above have had their turn, so a slot that is still free there has no program left to start.
local function take_over_slots(group)
	local above = group.above
	while above do
		group.free, above.free = group.free + above.free, 0
		above = above.above
	end
end

while true do
	local first_busy
	for _, item in ipairs(plan) do
		if item.group.waits and first_busy and first_busy ~= item.group then break end
		take_over_slots(item.group)
		if not item.started and not item.alone and item.group.free > 0 then launch(item) end
		if running[item.name] then first_busy = first_busy or item.group end
	end
	if not next(running) then break end
	finish_one()
end
for _, item in ipairs(plan) do
	if not item.started then
		launch(item)
		finish_one()
	end
end
os.remove(ended_path)

for _, failure in ipairs(failures) do print(failure) end
print(("\n%-16s %7s %7s %7s %8s %8s"):format("suite", "passed", "failed", "skipped", "seconds", "CPU"))
for _, s in ipairs(suites) do
	print(("%-16s %7d %7d %7d %8.0f %8.0f"):format(s.name, s.passed, s.failed, s.skipped, s.seconds, s.cpu))
end
print(("%d passed, %d failed"):format(total.passed, total.failed)
	.. (total.skipped > 0 and (", %d skipped"):format(total.skipped) or ""))
os.exit(total.failed == 0)
