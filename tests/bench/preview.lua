-- How long a user waits for a plan: the last release's command and this one in turn, on the same inputs.
-- docs/contributing/benchmarks.md describes the parts. PARTITIONS scales all inputs; the goals are set for its default.

local brokers = require "bench.brokers"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local inputs = require "bench.preview_inputs"
local json = require "dkjson"
local measure = require "bench.measure"
local new_results = require "bench.results"
local release = require "cluster.release"
local tasks = require "bench.tasks"

local FULL_SIZE = 100000
local PARTITIONS = tonumber(os.getenv("PARTITIONS") or "") or measure.sized(FULL_SIZE, 5000)
local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or measure.sized(3, 1)
local BROKERS = 99
local MOVE_SLOTS = 1000
local NO_WORSE = 1.15 -- Two runs of one build differ by about this factor.
local COMMANDS = { old = assert(release.veena, release.missing), new = os.getenv("VEENA") }
local SIDES = { "old", "new" }
local CPU, MEMORY = "CPU s", "MiB"
local OFFLINE = { nodes = 1, start = false }

-- ---- running and comparing ----

-- Returns the command's figures by name, and its output.
local function run(c, command)
	local ok = os.execute(("/usr/bin/time -q -f '%%U %%S %%M' -o %s/time %s >%s/out 2>%s/err")
		:format(c.dir, command, c.dir, c.dir))
	local user, system, kib = harness.read(c.dir .. "/time"):match("(%S+) (%S+) (%d+)")
	return { [CPU] = user + system, [MEMORY] = kib / 1024 }, harness.read(c.dir .. "/out"), ok
end

local function run_to_success(c, command)
	local figures, output, ok = run(c, command)
	assert(ok, ("%s failed:\n%s%s"):format(command, output:sub(-1000), harness.read(c.dir .. "/err")))
	return figures, output
end

local function simulate(c, side, options)
	local figures, output = run_to_success(c, ("%s simulate --json %s"):format(COMMANDS[side], options))
	local report = assert(json.decode(output))
	figures.moves = #report.moves
	figures["GiB copied"] = report.bytes / (1 << 30)
	figures.passes = report.passes
	figures["leader changes"] = report.leader_changes
	figures.batches = report.batches and report.batches[1] and #report.batches
	for _, name in ipairs { "bytes", "replicas", "leaders" } do
		figures[("spread of %s, %% of the mean"):format(name)] = 100 * report.after[name].spread / report.after[name].mean
	end
	return figures
end

-- Calls measure_side(side) for the sides in turn, and prints their table. Returns the medians by side and name.
local function compare(title, measure_side, sides)
	local results = new_results(title, "new", "old")
	local medians = { title = title, old = {}, new = {} }
	for _ = 1, ROUNDS do
		for _, side in ipairs(sides or SIDES) do
			local figures, names = measure_side(side), {}
			for name in pairs(figures) do table.insert(names, name) end
			table.sort(names)
			for _, name in ipairs(names) do
				results:record(side, name, figures[name])
				medians[side][name] = results:median(name, side)
			end
		end
	end
	results:print()
	return medians
end

local function ratio(a, b)
	if a == b then return 1 end
	return a / b
end

local function expect_cost(row, name, most)
	measure.goal_most(("%s: %s, new / old"):format(row.title, name), row.new[name] / row.old[name], most)
end

local function compare_plans(c, title, options)
	local row = compare(title, function(side) return simulate(c, side, options) end)
	for _, name in ipairs { "moves", "GiB copied" } do
		measure.goal_most(("%s: %s, new / old"):format(title, name), ratio(row.new[name], row.old[name]), 1.01)
	end
	for _, name in ipairs { "bytes", "replicas", "leaders" } do
		local figure = ("spread of %s, %% of the mean"):format(name)
		measure.goal_most(("%s: spread of %s, points above old"):format(title, name), row.new[figure] - row.old[figure], 1)
	end
	return row
end

-- `options` name an input of a tenth of the row's size.
local function expect_linear(c, row, options)
	local tenth = compare(row.title .. ", a tenth", function(side) return simulate(c, side, options) end, { "new" })
	measure.goal_most(row.title .. ": CPU, against a tenth of the size", row.new[CPU] / tenth.new[CPU], 12)
end

local function write_dump(c, partitions)
	return inputs.write_dump(c.dir, BROKERS, inputs.even_fleet(BROKERS, partitions))
end

-- ---- the parts ----

measure.part("nothing", OFFLINE, function(c)
	local row = compare_plans(c, "nothing to do", write_dump(c, PARTITIONS))
	expect_cost(row, CPU, NO_WORSE)
	expect_linear(c, row, write_dump(c, PARTITIONS // 10))
end)

measure.part("drain", OFFLINE, function(c)
	local row = compare_plans(c, "drain", write_dump(c, PARTITIONS) .. " --drain b1")
	expect_cost(row, CPU, NO_WORSE)
	expect_linear(c, row, write_dump(c, PARTITIONS // 10) .. " --drain b1")
end)

measure.part("rule", OFFLINE, function(c)
	local from = write_dump(c, PARTITIONS)
	local layout = inputs.write(c.dir .. "/layout.lua", inputs.layout('m.tags.disk == "hdd"'))
	local row = compare_plans(c, "rule", from .. " " .. layout)
	local drain = compare("the same as a drain", function(side) return simulate(c, side, from .. " --drain b1") end,
		{ "new" })
	for _, name in ipairs { CPU, "leader changes" } do
		measure.goal_most(("rule: %s, against the drain"):format(name), ratio(row.new[name], drain.new[name]), 1.25)
	end
end)

measure.part("kafka", OFFLINE, function(c)
	local function write(partitions)
		return inputs.write_kafka(c.dir, BROKERS, inputs.even_fleet(BROKERS, partitions)) .. " --drain 1"
	end
	local row = compare_plans(c, "Kafka drain", write(PARTITIONS))
	expect_cost(row, CPU, NO_WORSE)
	expect_cost(row, MEMORY, NO_WORSE)
	expect_linear(c, row, write(PARTITIONS // 10))
end)

measure.part("growth", OFFLINE, function(c)
	local topics = 3000 * PARTITIONS // FULL_SIZE
	local function write(count)
		return inputs.write_kafka(c.dir, 14, inputs.uneven_fleet(12, count)) .. " --fill 13 --fill 14"
	end
	local row = compare_plans(c, "growth", write(topics))
	expect_cost(row, CPU, NO_WORSE)
	measure.goal_most("growth: passes, against those that the slots require",
		row.new.passes / math.ceil(row.new.moves / MOVE_SLOTS), 2)
	expect_linear(c, row, write(topics // 10))
end)

-- No limit is ever reached, so the rules change nothing but the work.
measure.part("batches", OFFLINE, function(c)
	local rows = inputs.even_fleet(BROKERS, PARTITIONS)
	local function write_layout(name, expression, hook)
		return inputs.write(("%s/%s.lua"):format(c.dir, name), (inputs.layout(expression):gsub("forbids", hook or "%0")))
	end
	local rules = {
		{ "max_per_broker", "--set max_per_broker=6" },
		{ "a rule on tags", write_layout("tags", 'm.tags.disk == "hdd"') },
		{ "a limit on m.replicas", write_layout("per_broker", "m.replicas >= " .. #rows) },
		{ "a limit on plan:count", write_layout("per_topic", "plan:count(m, p.topic) >= 6"), most = 0.4 },
		{ "a cost", write_layout("cost", 'm.id == "2" and p.partition == 3 and 1 or 0', "cost"), most = 0.4 },
	}
	for _, request in ipairs {
		{ name = "drain", brokers = BROKERS, options = "--drain 1" },
		{ name = "fill", brokers = BROKERS + 1, options = "--fill " .. BROKERS + 1 },
	} do
		local files = inputs.write_kafka(c.dir, request.brokers, rows)
		for _, rule in ipairs(rules) do
			local options = ("%s %s --batches %s/batches %s"):format(files, request.options, c.dir, rule[2])
			local title = ("%s in batches, %s"):format(request.name, rule[1])
			local row = compare(title, function(side)
				assert(os.execute(("rm -rf %s/batches"):format(c.dir)))
				return simulate(c, side, options)
			end)
			expect_cost(row, CPU, rule.most or NO_WORSE)
		end
	end
end)

local IDLE_SPEC = [[
local veena = require "veena.spec"
local members, topics, source = {}, {}, %q
for i = 1, 6 do members[i] = { id = "b" .. i, tags = { rack = "r" .. i %% 3 } } end
for i = 1, 10 do topics[i] = { name = "t" .. i, partitions = 12, replicas = 3 } end
it("rests, and then notices a failure", function()
  local policies = {}
  if source ~= "" then policies.layout = veena.policy{ name = "layout.lua", source = source } end
  local timeline = veena.timeline(policies, veena.cluster{ members = members, topics = topics }):advance(%d)
  assert.same({}, timeline.report.verdicts)
  assert.equal("dead", timeline:silence("b2"):advance(60).cluster:member("b2").status)
end)
]]

measure.part("idle", OFFLINE, function(c)
	local seconds = 86400 * PARTITIONS // FULL_SIZE
	assert(os.execute(("mkdir %s/idle"):format(c.dir)))
	for _, case in ipairs {
		{ title = "idle day", source = "" },
		{ title = "idle day, a rule reads the clock", source = inputs.layout('m.id == "b1" and plan.now < 0') },
	} do
		inputs.write(c.dir .. "/idle/idle_spec.lua", IDLE_SPEC:format(case.source, seconds))
		expect_cost(compare(case.title, function(side)
			return (run_to_success(c, ("%s policy test %s/idle"):format(COMMANDS[side], c.dir)))
		end), CPU, NO_WORSE)
	end
end)

local LIVE = { nodes = 1, alone = true, auth = "benchmark-password", flags = { "--own-partitions", "off" } }

measure.part("live", LIVE, function(c)
	tasks.run(function()
		c:start()
		local fleet = brokers.start(c, brokers.list(BROKERS).all)
		fleet:call("create", PARTITIONS // 100, 100, 3)
		brokers.settle(fleet, 60)
		for _, scenario in ipairs { "", "--add 1", "--drain b0001", "--fail b0001", "--fail rack=r1 --passes 20" } do
			local row = compare(("live, `simulate %s`"):format(scenario), function(side)
				local command = table.concat(datanodes.command(c, COMMANDS[side], "admin"), " ")
				local figures, output = run(c, command .. " simulate " .. scenario) -- The last one does not converge.
				assert(output:find("\nmoves +%d"), output .. harness.read(c.dir .. "/err"))
				return figures
			end)
			for _, name in ipairs { CPU, MEMORY } do
				expect_cost(row, name, 2)
			end
		end
	end)
end)

-- Pushes the layout, and returns the durations of the leader's first passes under it.
local function measure_passes(node, source)
	local index = tonumber(node:put("/v1/policies/layout", { source = source }, 200).headers["x-veena-index"])
	tasks.sleep(measure.sized(30, 3))
	local durations = {}
	for _, decision in ipairs(node:get("/v1/decisions?kind=rebalance&limit=100", 200).json.decisions) do
		if decision.index >= index then table.insert(durations, decision.duration_ms) end
	end
	table.sort(durations)
	return { ["median pass, ms"] = assert(durations[#durations // 2 + 1]), ["longest pass, ms"] = durations[#durations] }
end

-- Half of the brokers have the disks that one topic asks for, so the review must find and move half of its replicas.
measure.part("review", LIVE, function(c)
	tasks.run(function()
		c:start()
		local node, fleet = c:leader(), brokers.start(c, brokers.list(BROKERS).all)
		fleet:call("create", PARTITIONS // 100, 100, 3)
		for number = 1, BROKERS // 2 do
			node:patch(("/v1/cluster/members/b%04d"):format(number), { labels = { disk = "ssd" } }, 200)
		end
		node:patch("/v1/topics/topic-000001", { labels = { disk = "ssd" } }, 200)
		brokers.settle(fleet, 60)
		local source = inputs.layout('p.labels.disk == "ssd" and m.tags.disk ~= "ssd"')
		inputs.write(c.dir .. "/layout.lua", source)
		local row = compare("the review of a push", function(side)
			local command = table.concat(datanodes.command(c, COMMANDS[side], "admin"), " ")
			local figures = run_to_success(c, ("%s policy push layout %s/layout.lua --dry-run"):format(command, c.dir))
			local review = harness.read(c.dir .. "/err")
			local is_cut_short = review:find("the review ended") or review:find("the review failed")
			figures["reviews cut short"] = is_cut_short and 1 or 0
			assert(is_cut_short or review:find("moves +%d"), review)
			return figures
		end)
		measure.goal_most(row.title .. ": reviews cut short", row.new["reviews cut short"], 0)
		local passes = measure_passes(node, source)
		compare("the leader under that rule", function() return passes end, { "new" })
	end)
end)

measure.finish()
