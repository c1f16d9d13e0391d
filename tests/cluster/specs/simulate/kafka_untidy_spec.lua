-- Plans for Kafka clusters with leftovers: mixed numbers of replicas, missing racks, mixed disks and throttles.

local harness = require "cluster.harness"
local kafka_files = require "cluster.kafka_files"
local planner = require "cluster.kafka_planner"

local name_of, subtract = kafka_files.name, kafka_files.subtract
local case, plan, rows_of, save = planner.case, planner.plan, planner.rows_of, planner.save

local MAX_DISK = 0.85
local ONE_IN_SYNC = "min.insync.replicas=1"

local function sized(rows, ...)
	for i, bytes in ipairs { ... } do rows[i].bytes = bytes end
	return rows
end

describe("a Kafka topic with mixed numbers of replicas", function()
	case("keeps them in every kind of plan, with a warning that does not fail --strict", function(sh)
		local rows = rows_of("1,2,3", "1,2", "1", "1,3", "1,2")
		save(sh, rows, "1 a\n2 b\n3 c\n4 a", ONE_IN_SYNC)
		for _, options in ipairs { "", "--drain 1", "--drain 1 --minimal", "--fill 4" } do
			local report, warnings, file = plan(sh, options .. " --strict")
			assert.matches("^warning: t: the replica counts differ[^\n]* 2 of 5 [^\n]*%-%-replicas t=2\n$", warnings)
			assert(#report.moves >= 2, options)
			for _, row in ipairs(rows) do assert.equal(#row.replicas, #file[name_of(row)], options) end
		end
		local report, warnings = plan(sh, "--replicas t=2 --minimal --strict")
		assert.same({ 1, 1, "" }, { #report.moves, report.removed_replicas, warnings })
		plan(sh, "--replicas t=3 --drain 1 --minimal --strict")
	end)

	case("does not hide the few partitions that are to get a replica", function(sh)
		local rows = kafka_files.partitions(kafka_files.brokers(3, 3), 3, 1, 2000, 2, 1)
		rows[1].replicas = { 1, 2, 3 }
		table.insert(rows, { topic = "u", partition = 0, replicas = { 1, 2 }, bytes = 1 })
		save(sh, rows, "1 a\n2 b\n3 c")
		assert.equal(1, #plan(sh, "--replicas u=3 --minimal --strict").moves)
	end)
end)

describe("an excluded Kafka broker", function()
	case("keeps its replicas and gets no more", function(sh)
		save(sh, rows_of("1,2", "1,2", "1,3", "2,1"), "1 a\n2 b\n3 b old=yes\n4 b")
		for _, selector in ipairs { "3", "old=yes" } do
			local report, _, file = plan(sh, "--drain 2 --strict --exclude " .. selector)
			assert.same({ "cordoned", 1, 3 }, { report.after.members[3].state, report.after.members[3].replicas,
				report.after.members[4].replicas })
			assert.same({}, subtract({ 3 }, file["t/2"]))
		end
		assert.matches("broker 2 keeps 3 replicas", select(2, plan(sh, "--drain 2 --exclude rack=b --strict", 1)))
		assert.matches("broker 4 is also in %-%-exclude", select(2, plan(sh, "--fill 4 --exclude 4", 1)))
		assert.matches("9", select(2, plan(sh, "--exclude 9", 1)))
	end)
end)

describe("the capacity of a Kafka broker", function()
	local function disks_of(report)
		local disks = {}
		for i, member in ipairs(report.before.members) do disks[i] = member.disk or false end
		return disks
	end

	case("counts only with a unit, and is never the rack", function(sh)
		for _, brokers in ipairs { "id,rack,capacity\n1,a,4KB\n2,b,0.002 MB", "1 a capacity=4kB\n2 b Capacity=2KB",
			'[{"id":1,"rack":"a","capacity":"4KB"},{"id":2,"rack":"b","capacity":"2KB"}]' } do
			save(sh, rows_of("1,2"), brokers)
			local report, warnings = plan(sh)
			assert.same({ { 0.25, 0.5 }, "" }, { disks_of(report), warnings })
		end
		for _, value in ipairs { "4000", "large", "1.000 GB", "1,5 TB", "0GB" } do
			save(sh, rows_of("1,2"), ("id;rack;capacity\n1;a;%s\n2;b;2KB"):format(value))
			local report, warnings = plan(sh)
			assert.same({ false, 0.5 }, disks_of(report))
			assert.matches("the capacity '" .. value .. "' of broker 1 is only a tag", warnings, 1, true)
		end
		save(sh, rows_of("1,2"), "id capacity\n1 4KB\n2 2KB")
		local report, warnings = plan(sh)
		assert.same({ 0.25, nil }, { report.before.members[1].disk, report.before.members[1].site })
		assert.matches("2 of 2 brokers have no rack", warnings)
		assert.equal(1, #plan(sh, "--add 1 --drain capacity=2KB").drained)
		save(sh, rows_of("1,2"), "id,rack,capacity\n1,a,4TB\n2,2TB")
		assert.matches("brokers:3: '2TB' is in the column of the rack", select(2, plan(sh, "", 1)))
	end)

	case("limits a drain and a raise, and the plan says how much does not fit", function(sh)
		save(sh, rows_of("1,2", "1,2", "1,2"), "id,rack,capacity\n1,a,9KB\n2,b,9KB\n3,b,2500B")
		for _, options in ipairs { "--drain 2", "--replicas t=3" } do
			local report, warnings = plan(sh, options .. " --minimal --strict", 1)
			assert.equal(2, #report.moves)
			assert.matches("incomplete: 1000 B of replicas do not fit [^\n]* max_disk %(85%%%)", warnings)
		end
		assert.equal(1, #plan(sh, "--drain 2 --minimal --set max_disk=0.5 --accept drain=2").moves)
		save(sh, rows_of("1,2"), "id,rack,capacity\n1,a,9KB\n2,b,1100B")
		assert.matches("incomplete: broker 2 stays 65 B above max_disk", select(2, plan(sh, "--strict", 1)))
		plan(sh, "--minimal --strict")
	end)
end)

describe("the batches of a plan for Kafka", function()
	local HOMES = [[--!veena 2
		local HOMES = { [0] = %s }
		return require("shipped.layout").with{ name = "homes", forbids = function(_, p, m)
			return not HOMES[p.partition]:find(m.id)
		end }]]

	case("relieve the fullest broker before it gets a replica", function(sh)
		save(sh, sized(rows_of("1", "2", "2"), 100, 900, 900), "1 a\n2 a\n3 a", ONE_IN_SYNC)
		sh:write("layout.lua", HOMES:format('"2", "3", "2"'))
		local report, warnings = plan(sh, "layout.lua --minimal --strict --batches b")
		assert.same({ 900, 100, "" }, { report.batches[1].bytes, report.batches[2].bytes, warnings })
	end)

	case("exceed the fullest broker's level for an exchange or a repair, and say so", function(sh)
		save(sh, sized(rows_of("1", "2"), 900, 800), "1 a\n2 a", ONE_IN_SYNC)
		sh:write("layout.lua", HOMES:format('"2", "1"'))
		local report, warnings = plan(sh, "layout.lua --minimal --strict --batches b")
		assert.matches("fuller than any is [^\n]* in 1 file, such as b/batch%-001.json, where an exchange", warnings)
		assert.same({ "string", "nil" }, { type(report.batches[1].overfill), type(report.batches[2].overfill) })

		local rows = sized(rows_of("2", "1,4/1"), 900, 100)
		save(sh, rows, "1 a\n2 b\n3 b", ONE_IN_SYNC)
		sh:write("layout.lua", HOMES:format('"3", "12"'))
		report = plan(sh, "layout.lua --drain 4 --goal homes --strict --batches c")
		assert.equal("a repair takes broker 2 to 1000 B, which is 100 B more", report.batches[1].overfill)
	end)
end)

-- ---- random clusters ----

local REQUESTS = { "", "--drain 1 --minimal", "--fill 10", "--drain 2 --exclude 5", "--replicas topic-1=3 --minimal",
	"--drain 3 --minimal --exclude 10", "--drain 4 --replicas topic-2=3" }
local RACKS = 3
local THROTTLES = ",leader.replication.throttled.replicas=0:1,follower.replication.throttled.replicas=*"
local LIMIT = [[--!veena 2
return require("shipped.layout").with{ name = "limit", forbids = function(_, _, m)
  return m.replicas + m.singles >= %d
end }]]

-- Returns the bytes and the number of replicas of each broker.
local function measure(cluster, replicas_of)
	local bytes, counts = {}, {}
	for id in ipairs(cluster.brokers) do bytes[id], counts[id] = 0, 0 end
	for _, row in ipairs(cluster.rows) do
		for _, id in ipairs(replicas_of[name_of(row)] or row.replicas) do
			bytes[id] = bytes[id] + row.bytes
			counts[id] = counts[id] + 1
		end
	end
	return bytes, counts
end

local function new_untidy_cluster(seed)
	local rows = kafka_files.partitions(kafka_files.brokers(9, 3), 3, 5, 9, 3, seed)
	local cluster = { rows = rows, brokers = kafka_files.brokers(10, 3), has_capacities = seed % 3 > 0 }
	cluster.down = math.random(3) == 1 and math.random(3) or nil
	for _, row in ipairs(rows) do
		local leftover = math.random(12)
		if leftover == 1 then
			table.insert(row.replicas, subtract({ math.random(9), 1, 2, 3, 4 }, row.replicas)[1])
		elseif leftover <= 3 then
			row.replicas = { table.unpack(row.replicas, 1, leftover - 1) }
		end
		row.bytes = math.random(30) ^ 2 // 1 * 1000 | 0
		row.in_sync = subtract(row.replicas, { cluster.down })
	end
	local bytes, counts = measure(cluster, {})
	cluster.most_replicas = math.max(table.unpack(counts)) + math.random(0, 3)
	for id, broker in ipairs(cluster.brokers) do
		broker.capacity = math.ceil(math.max(bytes[id], 2e6) / (0.3 + math.random() / 2))
		if math.random(8) == 1 then broker.rack = nil end
	end
	return cluster
end

local function save_cluster(sh, cluster)
	local lines = { "id,state,rack,capacity" }
	for id, broker in ipairs(cluster.brokers) do
		table.insert(lines, ("%d,%s,%s,%s"):format(id, id == cluster.down and "fenced" or "unfenced", broker.rack or "",
			cluster.has_capacities and broker.capacity .. "B" or ""))
	end
	save(sh, cluster.rows, table.concat(lines, "\n"), ONE_IN_SYNC .. THROTTLES)
	sh:write("layout.lua", LIMIT:format(cluster.most_replicas))
end

-- A broker without a rack is a rack of its own.
local function count_racks(cluster, ids)
	local is_seen, count = {}, 0
	for _, id in ipairs(ids) do
		local rack = cluster.brokers[id].rack or id
		count = count + (is_seen[rack] and 0 or 1)
		is_seen[rack] = true
	end
	return count
end

local function level_of(cluster, id, bytes)
	return cluster.has_capacities and bytes / cluster.brokers[id].capacity or bytes
end

local function check_partition(cluster, row, ids, request, gaps)
	local is_requested = request:find("--replicas " .. row.topic, 1, true)
	assert(#ids == (is_requested and 3 or #row.replicas) or is_requested and gaps:find("would not have"), "count")
	assert(count_racks(cluster, ids) >= math.min(#ids, RACKS, count_racks(cluster, row.replicas))
		or gaps:find("lose a rack"), "racks")
	local excluded = tonumber(request:match("exclude (%d+)"))
	for _, id in ipairs(subtract(ids, row.replicas)) do assert(id ~= excluded and id ~= cluster.down, "target") end
	assert(not excluded or #subtract({ excluded }, ids) == #subtract({ excluded }, row.replicas), "excluded")
end

-- Executes the batches one by one. Returns the number of those that exceed the fullest disk's level for an exchange.
local function check_batches(sh, cluster, request, report, final)
	local gaps, done, overfills, ceiling = table.concat(report.incomplete, "\n"), {}, 0, 0
	for _, layout in ipairs { {}, final } do
		for id, bytes in ipairs((measure(cluster, layout))) do ceiling = math.max(ceiling, level_of(cluster, id, bytes)) end
	end
	assert(not cluster.has_capacities or ceiling <= MAX_DISK, "max_disk")
	for _, summary in ipairs(report.batches) do
		local batch, peak = kafka_files.read_plan(harness.read(sh.c.dir .. "/" .. summary.file)), measure(cluster, done)
		local highest = 0
		for _, row in ipairs(cluster.rows) do
			local ids = batch[name_of(row)]
			if ids then
				check_partition(cluster, row, ids, request, gaps)
				for _, id in ipairs(subtract(ids, row.replicas)) do
					peak[id] = peak[id] + row.bytes
					highest = math.max(highest, level_of(cluster, id, peak[id]))
				end
				done[name_of(row)] = ids
			end
		end
		assert(math.max(table.unpack((select(2, measure(cluster, done))))) <= cluster.most_replicas, "rule")
		assert.equal(highest > ceiling, summary.overfill ~= nil, "level")
		assert(not cluster.has_capacities or highest <= 1 or gaps:find("would lack"), "capacity")
		if (summary.overfill or ""):find("^a repair") then
			assert(cluster.down, "repair")
		elseif summary.overfill then
			overfills = overfills + 1
		end
	end
	return overfills
end

describe("a plan for a random untidy Kafka cluster", function()
	case("keeps the counts, the racks, the capacities and a rule after every batch", function(sh)
		local plans = os.getenv("SCALE") == "full" and 420 or 21
		local batches, overfills, complete = 0, 0, 0
		for seed = 1, plans do
			local cluster = new_untidy_cluster(seed)
			local request = REQUESTS[seed % #REQUESTS + 1] .. (cluster.down and " --drain " .. cluster.down or "")
			save_cluster(sh, cluster)
			sh:ok("rm -rf b")
			local report, warnings, final = plan(sh, request .. " layout.lua --batches b --batch-moves 2 --accept full-disk" ..
				planner.ACCEPT_UNMET)
			local is_kept, result = pcall(check_batches, sh, cluster, request, report, final)
			assert(is_kept, ("seed %d, %s: %s\n%s"):format(seed, request, tostring(result), warnings))
			batches = batches + #report.batches
			overfills = overfills + result
			complete = complete + (report.incomplete[1] and 0 or 1)
		end
		local totals = ("%d batches, %d too full, %d complete plans"):format(batches, overfills, complete)
		assert(batches > 2 * plans and overfills < batches / 20 and complete > plans / 3, totals)
	end)
end)
