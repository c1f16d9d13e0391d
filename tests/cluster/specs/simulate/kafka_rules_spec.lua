-- The Kafka planner's shortcuts change no answer. It keeps one cluster for all the layouts that it examines.
-- The reference builds and audits a whole new cluster each time.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"
local planner = require "cluster.kafka_planner"

local case = planner.case

-- Runs the command as it is, as the reference, or without any check of the batches. Prints the number of clusters that
-- it has built after the simulation, and that of the audits of only some topics.
local DRIVER = [[
local controller = require "veena.spec.controller"
local layout = require "veena.kafka.layout"
local rule_guard = require "veena.kafka.rule_guard"
local mode, options = os.getenv("MODE"), require("veena.json").decode(os.getenv("OPTIONS"))
local describe, builds = layout.describe, -1
function layout.describe(...)
  builds = builds + 1
  return describe(...)
end
if mode == "unchecked" then rule_guard.new = function() return rule_guard.NO_RULES end end
local spec = require "veena.spec"
local audit, partial_audits = spec.audit, 0
function spec.audit(policies, cluster, with_list, is_brief, ranges)
  partial_audits = partial_audits + (ranges and 1 or 0)
  return audit(policies, cluster, with_list, is_brief and mode ~= "reference", ranges)
end
if mode == "reference" then controller.reassign = error end
local command = require "veena.commands.simulate"
command.run(nil, { options = options, args = { "layout.lua" }, global = { json = true } })
io.stderr:write(("\n%d builds, %d partial audits\n"):format(builds, partial_audits))
]]

-- The first goal displaces a fifth of the replicas, so that brokers both lose and gain some.
local LAYOUT = [[--!veena 2
return require("shipped.layout").with({ name = "shuffle", forbids = function(_, p, m)
  return (p.partition * 3 + #p.topic + m.id:byte(-1)) %% 5 == 0
end }, { name = "limit", forbids = function(plan, p, m) return %s end, %s })]]

local RULES = {
	{ forbids = "false", set = { "max_per_broker=3" } },
	{ forbids = "plan:count(m, p.topic) >= 3", is_within_topic = true },
	{ forbids = "plan:count(m, p.topic) >= (p.bytes > 1000 and 3 or 4)", is_within_topic = true,
		hooks = "applies = function(_, topic) return #topic.name < 3 end" },
	{ forbids = "p.bytes == 0", is_within_topic = true,
		hooks = 'problem = "is full", cost = function(plan, p, m) return plan:count(m, p.topic) // 3 end' },
	{ forbids = "is_full[m.id] and p.topic == 'tt'", hooks = [[prepare = function(plan)
		is_full = {}
		for _, m in ipairs(plan.members) do is_full[m.id] = m.replicas > 10 end
	end]] },
	{ forbids = "m.replicas >= 10" },
	{ forbids = 'plan:count(m, p.topic) + plan:count(m, "t") >= 6' },
	{ forbids = "(m.stats.bytes or 0) > 10200" },
	{ forbids = "m[('sacilper'):reverse()] >= 10" },
}
local REQUESTS = { {}, { drain = { "1" } }, { replicas = { "tt=2", "single=2" } }, { add = 1, restart = { "3" } },
	{ replicas = { "ttt=1" }, drain = { "2" } }, { fail = { "4" }, drain = { "4" } } }

local function save_random_cluster(sh, seed)
	local rows = kafka_files.partitions(kafka_files.brokers(9, 3), 3, 3, 9, 3, seed)
	local brokers = kafka_files.brokers(10, 3)
	local down = math.random(-20, 9)
	for _, row in ipairs(rows) do row.topic = ("t"):rep(tonumber(row.topic:match("%d+"))) end
	for number = 0, 2 do table.insert(rows, { topic = "single", partition = number, replicas = { math.random(9) } }) end
	for _, row in ipairs(rows) do
		row.bytes = math.random(900, 1100)
		row.in_sync = kafka_files.subtract(row.replicas, { down, math.random(100) })
	end
	for _, broker in ipairs(brokers) do broker.is_down = broker.id == down end
	planner.save(sh, rows, brokers, "min.insync.replicas=1")
	return down > 0
end

-- Returns the report and the batches, and the numbers of builds and of partial audits.
local function run(sh, mode, options)
	local output = sh:ok(("rm -rf b; MODE=%s OPTIONS='%s' veena run driver.lua 2>&1 >report")
		:format(mode, json.encode(options)))
	local result = { report = assert(json.decode(harness.read(sh.c.dir .. "/report"))), batches = {} }
	for i, batch in ipairs(result.report.batches) do result.batches[i] = harness.read(sh.c.dir .. "/" .. batch.file) end
	return result, tonumber(output:match("\n(%d+) builds")), tonumber(output:match("(%d+) partial audits"))
end

describe("the rules of a plan for Kafka", function()
	for number, rule in ipairs(RULES) do
		local which = (rule.set or { rule.forbids })[1] .. (number > 2 and " #extended" or "")
		case("give the scores and batches of a full audit, with " .. which, function(sh)
			sh:write("driver.lua", DRIVER)
			sh:write("layout.lua", LAYOUT:format(rule.forbids, rule.hooks or ""))
			local reordered, all_partial_audits = 0, 0
			for round = 1, os.getenv("SCALE") == "full" and 120 or #REQUESTS do
				local seed = 1000 * number + round
				local has_dead_broker = save_random_cluster(sh, seed)
				local options = { from = "topics", members = "brokers", sizes = "sizes", batches = "b", set = rule.set,
					["batch-moves"] = 1 + round % 2, passes = 40, accept = planner.UNMET }
				for name, value in pairs(REQUESTS[round % #REQUESTS + 1]) do options[name] = value end
				local result, builds, partial_audits = run(sh, "usual", options)
				all_partial_audits = all_partial_audits + partial_audits
				assert.same(run(sh, "reference", options), result, "seed " .. seed)
				assert(builds == 0 or has_dead_broker or options.fail or options.restart, "seed " .. seed)
				if reordered == 0 and table.concat(run(sh, "unchecked", options).batches) ~= table.concat(result.batches) then
					reordered = seed
				end
			end
			assert(reordered > 0, "the rule has held back no change, so the comparison shows nothing")
			assert.equal(rule.is_within_topic == true, all_partial_audits > 0)
		end)
	end

	case("see the labels of the request in the report", function(sh)
		planner.save(sh, planner.rows_of("1,2", "2,1"), "1 a\n2 b\n3 b")
		sh:write("layout.lua", LAYOUT:gsub("return %(p.partition.-\n", "return false\n")
			:format("m.labels.old and p.labels.tier == 'gold'", ""))
		local report = planner.plan(sh, "layout.lua --minimal --strict --label 2:old=yes --topic-label t:tier=gold")
		assert.same({ 2, 2, {} }, { #report.moves, report.before.violations[1].partitions, report.after.violations })
	end)
end)
