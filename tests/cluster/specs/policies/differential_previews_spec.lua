-- A preview of a running cluster ends as that cluster does: with workers, with load reports, and after an election.

local Fleet = require "cluster.fleet"
local dkjson = require "dkjson"
local veena = require "veena.spec"

local SETTINGS = { member_heartbeat_ms = 1000, failover_after_s = 5, dead_after_s = 6 }

local AT_MOST_TWO = [[--!veena 2
	return { place = function(cluster, _, partitions)
		local owners, added = {}, {}
		for _, p in ipairs(partitions) do
			for _, m in ipairs(cluster:members()) do
				if not owners[p] and m.eligible and cluster:load(m.id) + (added[m.id] or 0) < 2 then
					owners[p], added[m.id] = m.id, (added[m.id] or 0) + 1
				end
			end
		end
		return owners
	end }]]

local function simulate(fleet, options)
	return assert(dkjson.decode(fleet.sh:ok("veena --json simulate " .. options .. " 2>/dev/null")))
end

local function try(fleet, body)
	return veena.json(fleet.node:post("/v1/policies/rebalance/try", body, 200).body)
end

local function list_changes(intents)
	local lines = {}
	for i, intent in ipairs(intents) do
		lines[i] = ("%s/%d %s>%s %s"):format(intent.topic, intent.partition, intent.from, intent.to, intent.leader)
	end
	return lines
end

-- The leader returns its plan together with the view in which it was made. Returns the number of changes.
local function compare_plans(fleet, policy, layout)
	local live = try(fleet, { view = true })
	local kit = veena.try(policy, veena.cluster(live.view), { layout = layout })
	assert.same({ list_changes(live.intents), live.reason }, { list_changes(kit.intents), kit.reason })
	return #live.intents
end

describe("a preview agrees with the cluster on", function()
	local EVENTS = {
		fail = function(_, worker) worker:kill() end,
		stop = function(fleet, worker) fleet:retire(worker) end,
		drain = function(fleet, worker) fleet.sh:ok("veena members decommission --yes " .. worker.id) end,
	}
	local JOBS = { settings = SETTINGS, topics = { { name = "jobs", stateless = true, partitions = 6 } }, workers = 3 }

	for _, row in ipairs { { "fail", 4, AT_MOST_TWO }, { "fail", 6 }, { "stop", 6, AT_MOST_TWO }, { "drain", 6 } } do
		local event, running, placement = table.unpack(row)
		local policy = placement and "a limit" or "the built-in policy #extended"
		local name = ("workers after a %s, under %s"):format(event, policy)
		Fleet.case(name, JOBS, function(fleet)
			local all = { table.unpack(fleet.workers) }
			fleet:wait("even", 6)
			if placement then fleet.node:put("/v1/policies", { kinds = { placement = placement } }, 200) end
			local report = simulate(fleet, ("--%s %s"):format(event, all[1].id)).workers[1]
			local previewed = {}
			for _, m in ipairs(report.after.members) do previewed[m.id] = m.replicas end
			assert.same({ running, running - 4 }, { previewed[all[2].id] + previewed[all[3].id], #report.moves })

			EVENTS[event](fleet, all[1])
			fleet:wait("the shards are where the preview has them", function()
				local counts = { [all[1].id] = 0, [all[2].id] = 0, [all[3].id] = 0, [""] = 0 }
				for _, a in ipairs(fleet.node:get("/v1/topics/jobs/assignments", 200).json.assignments) do
					counts[a.owner_id or ""] = counts[a.owner_id or ""] + 1
				end
				local agrees = counts[""] == report.after.unplaced
				for _, worker in ipairs(all) do agrees = agrees and counts[worker.id] == previewed[worker.id] end
				return agrees, dkjson.encode(counts)
			end)
		end)
	end

	local LOADED = { timeouts = false, paused = { "rebalance" }, brokers = 2,
		topics = { { name = "t", partitions = 24 } } }

	Fleet.case("the averages of load reports", LOADED, function(fleet)
		local assignments = fleet.node:get("/v1/topics/t/assignments", 200).json.assignments
		local function report(rates)
			for id, rate in pairs(rates) do
				local partitions = {}
				for _, a in ipairs(assignments) do
					if a.owner_id == id then
						table.insert(partitions, { topic = "t", topic_id = a.topic_id, partition = a.partition,
							stats = { bytes = 1000, rate = rate } })
					end
				end
				fleet.brokers[id]:post("stats", { stats = { bytes = 12000, capacity = 1000000 }, partitions = partitions })
			end
		end
		fleet.sh:ok("veena policy set rebalance metric=rate")
		for _ = 1, 40 do report { b1 = 300, b2 = 100 } end
		report { b1 = 200, b2 = 200 }
		local planned = compare_plans(fleet, veena.shipped("rebalance", { metric = "rate" }))
		assert.is_true(planned > 0)
		assert.equal(planned, #simulate(fleet, "").moves)
	end)

	local REPORTING = { servers = 3, settings = SETTINGS, paused = { "rebalance" }, brokers = 4,
		broker = { features = { "lease", "load" } }, topics = { { name = "t", partitions = 4, replicas = 2 } } }
	local REBUILDS = [[--!veena 2
		return require("shipped.layout").with{ name = "rebuild", forbids = function(_, _, m) return not m.alive end }]]

	Fleet.case("a dead broker whose reports an election has lost", REPORTING, function(fleet, c)
		fleet.node:put("/v1/policies", { kinds = { layout = REBUILDS } }, 200)
		fleet.brokers.b2:silence()
		fleet:wait("b2 is dead", function() return fleet.node:get("/v1/cluster/members/b2", 200).json.status == "dead" end)
		local former = fleet.node
		fleet.sh:ok("veena servers transfer")
		fleet:wait("another server leads", function() return c:leader() ~= former end)
		fleet.node = c:leader()
		for _, id in ipairs { "b1", "b3", "b4" } do
			fleet.brokers[id]:post("stats", { stats = { bytes = 1000, capacity = 1000000 } })
		end
		compare_plans(fleet, veena.shipped("rebalance"), veena.policy { source = REBUILDS, name = "layout.lua" })
		for _, row in ipairs(veena.cluster(try(fleet, { view = true }).view):fleet(true)) do
			if row.id == "b2" then assert.same({ true, true }, { row.reports_load, row.unreported }) end
		end
	end)
end)

describe("veena simulate", function()
	local RETIRES = [[--!veena 2
		return require("shipped.layout").with{ name = "retire",
			forbids = function(_, p, m) return (m.labels or {}).retired == "yes" and p.labels.keep ~= "yes" end }]]
	local LABELLED = { timeouts = false, brokers = 2, workers = 2, settings = { max_moves = 8 },
		topics = { { name = "t", partitions = 4 }, { name = "jobs", stateless = true, partitions = 4 } } }

	Fleet.case("changes the labels of brokers, workers and topics in its copy", LABELLED, function(fleet)
		fleet:wait("even", 4)
		fleet.node:put("/v1/policies", { kinds = { layout = RETIRES } }, 200)
		local function count_moves(options)
			local report = simulate(fleet, options)
			return { #report.moves, #report.workers[1].moves }
		end
		local worker = ("--label %s:retired=yes"):format(fleet.workers[1].id)
		assert.same({ 2, 0 }, count_moves("--label b1:retired=yes"))
		assert.same({ 0, 2 }, count_moves(worker))
		assert.same({ 0, 0 }, count_moves("--label b1:retired=yes --label b1:retired"))
		assert.same({ 2, 0 }, count_moves("--label b1:retired=yes --topic-label jobs:keep=yes " .. worker))
		assert.same({}, fleet.node:get("/v1/cluster/members/b1", 200).json.labels or {})
		fleet.sh:exits(2, "veena simulate --label b1", "expected NAME:KEY=VALUE")
		fleet.sh:exits(1, "veena simulate --label b9:a=b", "no member matches 'b9'")
		fleet.sh:exits(1, "veena simulate --topic-label none:a=b", "no topic 'none'")
		fleet.sh:exits(1, "veena simulate --label 'b1:a b=c'", "veena: labels: a key is")
		fleet.sh:exits(1, "veena simulate --crash " .. fleet.workers[1].id, "`crash` selects only brokers")

		fleet.sh:ok("veena members label b1 zone=eu:1")
		assert.same({ 2, 0 }, count_moves("--label zone=eu:1:url=http://a:1,retired=yes"))
		fleet.sh:ok("veena simulate --topic-label jobs:tier=fast --topic-label t:tier=slow --out plan.jsonl")
		fleet.sh:ok([[grep '"name":"jobs"' plan.jsonl]], '"labels":{"tier":"fast"}')
		fleet.sh:ok([[grep '"name":"t"' plan.jsonl]], '"labels":{"tier":"slow"}')

		local scenario = { labels = { b1 = { retired = "yes" } } }
		assert.equal(2, try(fleet, { simulate = scenario }).simulation.move_count)
	end)
end)
