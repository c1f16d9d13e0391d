-- Times every feature in a cluster that has been in use, at a usual size and at ten times that, and reports what grows
-- faster than its input. docs/contributing/benchmarks.md has the method.

local build_world = require "bench.breadth.world"
local measure = require "bench.measure"
local parts = require "bench.breadth.cases"
local release = require "cluster.release"
local with_server = require "bench.cost.server"

local SEED = math.tointeger(os.getenv("SEED")) or os.time()
local FILTER = os.getenv("FILTER") or ""
local LARGE = 10
local NOISE = 1.5
local FLAT_GROWTH = 2
-- Nobody would notice less than these.
local NOTICED = { cpu_s = 0.1, mib = 32 }
local UNITS = { cpu_s = "CPU time", mib = "memory" }

local function folder_of(program)
	return (release.run("realpath -s %s", program):match("(.*)/"))
end

local BIN = folder_of(os.getenv("VEENA"))
local OLD_BIN = release.veena and folder_of(release.veena)

local rows, gaps = {}, {}

local function find_row(part, case)
	local name = ("%s: %s"):format(part.name, case.name)
	if not rows[name] then
		rows[name] = { name = name, case = case }
		table.insert(rows, rows[name])
	end
	return rows[name]
end

local function measure_case(row, case, scale)
	if case.is_fixed and scale ~= LARGE then return end
	row[scale] = case.measure(BIN)
	if case.is_fixed then row[1] = row[scale] end
	io.stderr:write(("%s, at scale %d: %.3f s\n"):format(row.name, scale, row[scale].cpu_s))
	if scale == LARGE and case.old and OLD_BIN then
		local figure = case.by_clock and "clock_s" or "cpu_s"
		row.to_old = row[scale][figure] / case.measure(OLD_BIN)[figure]
	end
end

local function measure_world(server, scale)
	math.randomseed(SEED)
	local world = build_world(server, scale)
	for _, part in ipairs(parts) do
		for _, case in ipairs(measure.is_wanted(part.name) and part.list(world) or {}) do
			if case.name:find(FILTER) then
				local row = find_row(part, case)
				local ok, problem = pcall(measure_case, row, case, scale)
				if not ok then
					table.insert(gaps, ("%s, at scale %d: %s"):format(row.name, scale, problem))
					io.stderr:write(gaps[#gaps], "\n")
				end
			end
		end
	end
end

local function find_gaps(row)
	local function add(format, ...) table.insert(gaps, row.name .. ": " .. format:format(...)) end
	local usual, large, case = row[1], row[LARGE], row.case
	for figure, unit in pairs(UNITS) do
		local growth = large[figure] / math.max(usual[figure], NOTICED[figure] / LARGE)
		if growth > (case.is_flat and FLAT_GROWTH or LARGE * NOISE) then add("its %s grows %.0f times", unit, growth) end
	end
	if row.to_old and row.to_old > case.old then
		add("it takes %.2f times as long as in the last release; the goal is %g", row.to_old, case.old)
	end
	if case.most_s and large.cpu_s > case.most_s then
		add("it takes %.0f s; the goal is %d s", large.cpu_s, case.most_s)
	end
end

local function print_row(row)
	local usual, large = row[1], row[LARGE]
	measure.say("| %s | %.3f | %.3f | %.1f | %.0f | %.0f | %s |", row.name, usual.cpu_s, large.cpu_s,
		large.cpu_s / usual.cpu_s, usual.mib, large.mib, row.to_old and ("%.2f"):format(row.to_old) or "")
end

measure.say("SEED=%d\n", SEED)
for _, scale in ipairs { 1, LARGE } do
	with_server(function(server) measure_world(server, scale) end, "--snapshot-entries", "1000000")
end

local measured = {}
for _, row in ipairs(rows) do
	if row[1] and row[LARGE] then table.insert(measured, row) end
end
assert(rows[1], "PART and FILTER select no case")
table.sort(measured, function(a, b) return a[LARGE].cpu_s > b[LARGE].cpu_s end)
print("| Case | CPU s, usual | Large | Growth | MiB, usual | Large | To the last release |")
print("|---|---|---|---|---|---|---|")
for _, row in ipairs(measured) do
	print_row(row)
	find_gaps(row)
end
measure.say("\n%d cases, %d gaps%s", #rows, #gaps, OLD_BIN and "" or "; there is no last release to compare with")
for _, gap in ipairs(gaps) do print(gap) end
os.exit(#gaps == 0)
