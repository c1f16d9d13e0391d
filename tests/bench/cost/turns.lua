-- The small form of waits.lua. It fails if a read route runs too many instructions without yielding.

local harness = require "cluster.harness"
local list_routes = require "bench.cost.requests"
local list_samples = require "bench.cost.samples"

-- The state of turns.c is a twentieth of the large one, and so are its pages. The limit is a twentieth of 0.02 leases,
-- at three billion instructions a second.
local MAX_INSTRUCTIONS = 27000000
local SAMPLES = list_samples { width = 200, page = 50, worker = "w1", decision = "1-1", cluster = "0000000000001234" }
-- These need a Raft node or a cluster secret, which turns.c does not have.
local NEEDS_DAEMON = { ["/v1/cluster/backup"] = true, ["/v1/remotes"] = true, ["/v1/remotes/{name}"] = true,
	["/v1/replay"] = true }

-- Returns the instructions of each target's longest turn, and the set of targets that succeeded.
local function count(routes)
	local targets_path, counts_path = os.tmpname(), os.tmpname()
	local targets = assert(io.open(targets_path, "w"))
	for _, route in ipairs(routes) do targets:write(table.concat(route.targets, "\n"), "\n") end
	assert(targets:close())
	local program = assert(io.popen(("valgrind --quiet --tool=callgrind --instr-atstart=no --combine-dumps=yes "
		.. "--callgrind-out-file=%s %s/turns <%s"):format(counts_path, os.getenv("BENCH"), targets_path)))
	local statuses, ok, counts = program:read("a"), program:close(), harness.read(counts_path)
	os.remove(targets_path)
	os.remove(counts_path)
	assert(ok, "turns.c has failed:\n" .. statuses)

	local longest, succeeded = {}, {}
	for target, total in counts:gmatch("Client Request: (%S+).-\ntotals: (%d+)") do
		longest[target] = math.max(longest[target] or 0, tonumber(total))
	end
	for target in statuses:gmatch("200 (%S+)") do succeeded[target] = true end
	return longest, succeeded
end

local routes = {}
for _, route in ipairs(list_routes(SAMPLES, 1)) do
	if NEEDS_DAEMON[route.path] then
		print("measured only by `make bench-waits`: " .. route.path)
	else
		table.insert(routes, route)
	end
end

local longest, succeeded = count(routes)
local failed = 0
for _, route in ipairs(routes) do
	local worst, has_succeeded = route.targets[1], false
	for _, target in ipairs(route.targets) do
		if longest[target] > longest[worst] then worst = target end
		has_succeeded = has_succeeded or succeeded[target]
	end
	print(("%10d instructions  %s"):format(longest[worst], worst))
	if not has_succeeded or longest[worst] > MAX_INSTRUCTIONS then
		failed = failed + 1
		print(has_succeeded and "FAILED: page this read, or run it in steps" or "FAILED: no sample of this route succeeded")
	end
end
print(("%d passed, %d failed"):format(#routes - failed, failed))
os.exit(failed == 0)
