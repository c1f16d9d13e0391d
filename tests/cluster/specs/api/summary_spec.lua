-- The summaries, filters and pages that let a client show a large cluster without reading all of it.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local function column(rows, field)
	local values = {}
	for i, row in ipairs(rows) do values[i] = row[field] end
	return values
end

-- Every partition starts on b1; a second replica goes to b2.
local PLACEMENT = [[return { place = function(_, topic, partitions)
	local owners = {}
	for _, p in ipairs(partitions) do owners[p] = topic.replicas > 1 and { "b1", "b2" } or "b1" end
	return topic.name == "waiting" and {} or owners
end }]]

local function case(name, test)
	local flags = { "--own-partitions", "off", "--dead-after-s", "3600" }
	harness.case(name, { nodes = 1, flags = flags }, function(c)
		local node = c:leader()
		harness.eventually(10000, "the server's member record", function() return node:status().members.alive == 1 end)
		local racks = { "r1", "r2", "r2" }
		local fleet = Fleet.build(c, { timeouts = false, paused = { "rebalance" }, brokers = 3,
			broker = function(i) return { tags = { rack = racks[i] } } end })
		node:put("/v1/policies/placement", { source = PLACEMENT }, 200)
		node:post("/v1/topics", { name = "eu.Orders", partitions = 6 }, 201)
		node:post("/v1/topics", { name = "pay", partitions = 3, replicas = 2 }, 201)
		test(node, function(path) return node:get("/v1/" .. path, 200).json end, fleet.brokers)
	end)
end

describe("summaries", function()
	case("count every partition, whatever its state", function(node, get, brokers)
		node:post("/v1/topics", { name = "waiting", partitions = 4 }, 201)
		node:post("/v1/topics/eu.Orders/partitions/0/move", { target = "b3" }, 202)
		node:post("/v1/topics/pay/partitions/1/replicas", { add = "b3", topic_id = get("topics/pay").id }, 200)
		assert.same({ members = 4, down = {}, topics = 3, partitions = 13, unplaced = 4, moving = 1, copying = 1, groups = {
			{ name = "", members = 1, down = 0, draining = 0, leaders = 0, replicas = 0 },
			{ name = "r1", members = 1, down = 0, draining = 0, leaders = 9, replicas = 9 },
			{ name = "r2", members = 2, down = 0, draining = 0, leaders = 0, replicas = 4 },
		} }, get("summary?group_by=rack"))
		assert.same({ 9, 3, 1, 0 }, column(get("cluster/members").members, "replicas"))
		assert.same({ 1 }, column(get("assignments?copying=true").assignments, "partition"))

		local etag = harness.eventually(10000, "the list is unchanged", function()
			local tag = node:get("/v1/topics?detail=true", 200).headers.etag
			return node:get("/v1/topics?detail=true", 304, { ["If-None-Match"] = tag }) and tag
		end)
		for _, id in ipairs { "b2", "b1" } do
			brokers[id]:stop()
		end
		harness.eventually(10000, "leaderless partitions", function()
			return #get("assignments?state=leaderless").assignments == 3
		end)
		assert.equal(13, get("summary").partitions)
		assert.same({ "b1", "b2" }, get("summary").down)
		local topics = node:get("/v1/topics?detail=true", 200, { ["If-None-Match"] = assert(etag) }).json.topics
		local counts = column(topics, "partition_counts")
		assert.same({ 6, 3, 0 }, column(counts, "offline"))
		assert.same({ 0, 3, 0 }, column(counts, "under_replicated"))
		assert.same({ 0, 0, 4 }, column(counts, "unplaced"))
		assert.same({ 1, 1, 0 }, column(counts, "moving"))
	end)

	case("come with search and pages", function(node, get)
		assert.same({ "eu.Orders" }, column(get("topics?search=oRDers").topics, "name"))
		assert.same({}, get("topics?search=pays").topics)
		for _, path in ipairs { "topics/eu.Orders/assignments", "topics/eu.Orders/stats", "why/topics/eu.Orders" } do
			for query, want in pairs { ["first=2&limit=2"] = { 2, 3 }, ["first=5&limit=9"] = { 5 }, ["first=7"] = {} } do
				local page = get(path .. "?" .. query)
				assert.same(want, column(page.assignments or page.partitions, "partition"))
			end
		end
		for p = 0, 2 do node:post("/v1/topics/eu.Orders/partitions/" .. p .. "/move", { target = "b3" }, 202) end
		local page = get("cluster/moves?limit=2")
		assert.same({ 0, 1 }, column(page.moves, "partition"))
		page = get("cluster/moves?limit=2&page_token=" .. page.next_page_token)
		assert.same({ { 2 } }, { column(page.moves, "partition"), page.next_page_token })
		node:get("/v1/cluster/moves?page_token=x", 400)
		local decision = get("decisions?topic=eu.Orders&max_intents=2").decisions[1]
		assert.same({ 2, 4 }, { #decision.intents, decision.left_out })
	end)

	case("preview failures without a trace, within the budget, and as if there were no hold", function(node, get)
		local function simulate(scenario, source, status)
			return node:post("/v1/policies/rebalance/try", { simulate = scenario, source = source }, status or 200).json
		end
		local function traces()
			local log = node:log()
			return { get("decisions?limit=1").decisions[1].id, get("topics/pay/assignments"), log:find("member%.dead"),
				log:find("elect"), node:get("/metrics", 200).body:match('veena_intents_total{[^\n]*"failover"[^\n]* [1-9]') }
		end
		local before = traces()
		local report = simulate { fail = { "b1" } }.simulation
		assert.same({ "b1", "dead" }, { report.verdicts[1].member, report.verdicts[1].action })
		report = simulate({ restart = { "b1" } }, "return { plan = function() return {} end }").simulation
		assert.equal(3, report.leader_changes)
		assert.same(before, traces())

		assert.matches("budget", simulate({ add = 1 }, "return { plan = function() while true do end end }", 422).error)
		node:post("/v1/recovery/hold", "{}", 204)
		assert.is_true(simulate { drain = { "b2" } }.simulation.move_count >= 3)
	end)

	case("preview a policy and change nothing", function(node, get)
		local function try(body, status) return node:post("/v1/policies/rebalance/try", body, status or 200).json end
		node:patch("/v1/policies/rebalance", { params = { tolerance = 0.5 } }, 200)
		local shown = try { show_params = true }
		assert.same({ 0.5, 0.1 }, { shown.params.tolerance, shown.defaults.tolerance })
		local report = try { simulate = { drain = { "b2" } }, params = { goals = { "constraints" } } }.simulation
		assert.same({ 9, 3, 0, 0 }, column(report.before.members, "replicas"))
		assert.same({ 9, 0, 3, 0 }, column(report.after.members, "replicas"))
		assert.equal(3, report.move_count)
		assert.same({ 9, 3, 0, 0 }, column(get("cluster/members").members, "replicas"))
		for _, bad in ipairs { { add = 101 }, { add = "1" }, { fail = { 1 } }, { drain = { "b9" } }, { passes = 1 } } do
			try({ simulate = bad }, 400)
		end
		assert.equal(1, try({ simulate = { add = 0 }, source = "return { plan = function() error('x') end }" }, 422).line)

		node:post("/v1/control/placement/pause", { reason = "test" }, 200)
		node:patch("/v1/settings", { max_partitions = 4096 }, 200)
		for i = 1, 5 do node:post("/v1/topics", { name = "big" .. i, partitions = 4096 }, 201) end
		assert.matches("run `veena simulate`", try({ simulate = { add = 0 } }, 400).error)
		assert.equal("big1", get("topics?detail=true").next_page_token)
		assert.equal("big2", get("topics?detail=true&page_token=big1").next_page_token)
	end)
end)
