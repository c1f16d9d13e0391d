-- Prints what the balancer of the last release and of this build do to ordinary fleets. PART='plans copies large'
-- selects rows, and SIZES='6 12' and DISKS=equal the fleets. PART=rest compares FLEETS random fleets at rest.
-- docs/contributing/benchmarks.md has the method.

local compare = require "compat.plans.compare"
local release = require "cluster.release"

local PARTS = os.getenv("PART") or "plans copies large"
local SIZES = os.getenv("SIZES") or "6 12 30 99"
local DISKS = os.getenv("DISKS") or "equal mixed"
local SEEDS = tonumber(os.getenv("SEEDS")) or 4
local CPU_RATIO = 1.1

local missed = 0

local function print_row(fleet, row)
	local function pair(format, read)
		return (format .. " / " .. format):format(read(row.old), read(row.new))
	end
	local cells = { fleet.brokers, fleet.disks, row.event,
		pair("%.0f", function(r) return r.moves end), pair("%.0f", function(r) return r.bytes / 1e9 end),
		pair("%.0f", function(r) return r.leader_changes end),
		pair("%.1f", function(r) return 100 * r.bytes_spread end),
		pair("%.0f", function(r) return 100 * r.leaders_spread end),
		row.new.seconds and pair("%.2f", function(r) return r.seconds / r.least_s end) or "",
		pair("%.1f", function(r) return r.cpu_s end), table.concat(row.misses, "; ") }
	print("| " .. table.concat(cells, " | ") .. " |")
	io.stdout:flush()
	missed = missed + #row.misses
end

print(("Each cell has %s, and then this build.\n"):format(assert(release.version, release.missing)))
print("| Brokers | Disks | Event | Moves | GB | Leader changes | Spread of bytes, % | Of leaders, % | Time / least " ..
	"| CPU, s | Missed |")
print(("|---"):rep(11) .. "|")

local function print_rows(fleet, events)
	for _, row in ipairs(compare.run(fleet, events)) do
		print_row(fleet, row)
	end
end

for brokers in SIZES:gmatch("%d+") do
	brokers = tonumber(brokers)
	for disks in DISKS:gmatch("%a+") do
		if PARTS:find("plans") then
			print_rows({ brokers = brokers, partitions = 70 * math.min(brokers, 60), disks = disks, seeds = SEEDS },
				{ "growth", "drain", "rule", "slow_rule" })
		end
		-- Realistic brokers need a pass for every copy, so these fleets have fewer partitions.
		if PARTS:find("copies") then
			print_rows({ brokers = brokers, partitions = 21 * math.min(brokers, 40), disks = disks, seeds = SEEDS },
				{ "removal", "replacement" })
		end
	end
end

if PARTS:find("large") then
	local fleet = { brokers = 99, partitions = 100000, disks = "equal", seeds = 1, max_moves = 1000 }
	for _, row in ipairs(compare.run(fleet, { "growth", "drain", "rule" })) do
		if row.new.cpu_s > CPU_RATIO * row.old.cpu_s then
			table.insert(row.misses, ("CPU time: %.2f times"):format(row.new.cpu_s / row.old.cpu_s))
		end
		print_row(fleet, row)
	end
end

-- Returns the gaps of each fleet, by metric.
local function measure_gaps(program, mode)
	local gaps, count = {}, os.getenv("FLEETS") or 1000
	for line in release.run("%s run tests/compat/plans/evenness.lua 1 %d %s", program, count, mode):gmatch("[^\n]+") do
		local seed, first, second = line:match("^(%d+) (%S+) ?(%S*)$")
		gaps[assert(tonumber(seed), line)] = { tonumber(first), tonumber(second) }
	end
	return gaps
end

if PARTS:find("rest") then
	local old, new = measure_gaps(release.veena, ""), measure_gaps(compare.VEENA, "disturbed")
	for metric = 1, 2 do
		local count, worse, better = 0, 0, 0
		for seed, gaps in ipairs(new) do
			if gaps[metric] then
				count = count + 1
				worse = worse + (gaps[metric] > old[seed][metric] + 1 and 1 or 0)
				better = better + (gaps[metric] < old[seed][metric] - 1 and 1 or 0)
			end
		end
		print(("\nMetric %d of %d fleets: %d are clearly less even, and %d more."):format(metric, count, worse, better))
		missed = missed + (metric == 1 and worse or 0)
	end
end

os.exit(missed == 0)
