-- Groups of workers: how they are planned, and what an autoscaler and a spot machine can do.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local SERVERS = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }

local function stateless(name, shards) return { name = name, partitions = shards, stateless = true } end

local function count_shards(worker, topic)
	local count = 0
	for _, shard in ipairs(worker.shards) do
		if shard.topic == topic then count = count + 1 end
	end
	return count
end

describe("groups of workers", function()
	Fleet.case("keep two topics apart when one of them gets a further worker", { servers = SERVERS,
		topics = { stateless("a", 4), stateless("b", 4) } }, function(fleet)
		fleet.sh:ok([[veena policy set layout 'keep_apart=[ ["a", "b"] ]']])
		local w1, w2 = fleet:add_worker { "a", "b" }, fleet:add_worker { "a", "b" }
		local function are_apart()
			return count_shards(w1, "a") * count_shards(w1, "b") + count_shards(w2, "a") * count_shards(w2, "b") == 0
		end
		fleet:wait("each topic has a worker", function() return #w1.shards == 4 and #w2.shards == 4 and are_apart() end)
		local starts = fleet.starts
		local spare = fleet:add_worker { "a" }
		fleet:wait("the spare has its share", function() return #spare.shards == 2 end)
		fleet:wait("at rest")
		assert.is_true(are_apart())
		assert.equal(2, fleet.starts - starts)
		fleet.sh:ok("veena simulate")
	end)

	Fleet.case("move one tenant in eight at a time, until those run", { servers = SERVERS }, function(fleet)
		local first = fleet:add_worker { "tenant.*" }
		for number = 1, 80 do fleet.node:post("/v1/topics", stateless("tenant." .. number, 1), 201) end
		fleet:wait("the tenants run", function() return #first.shards == 80 end)
		local second = fleet:add_worker({ "tenant.*" }, nil, { reports_states = true })
		for step = 1, 4 do
			fleet:wait("the next ten have moved", function() return #second.shards >= 10 * step end)
			fleet:wait("no move is in flight", function() return fleet.node:get("/v1/summary", 200).json.moving == 0 end)
			second:beat()
			assert.equal(10 * step, #second.shards)
			second:report("running")
		end
	end)

	Fleet.case("report their size and load, in series that tenants do not add to", { servers = SERVERS,
		topics = { stateless("tenant.a", 1), stateless("tenant.b", 2), stateless("idle", 3) } }, function(fleet)
		local function list_series()
			local lines = {}
			for line in fleet.node:get("/metrics", 200).body:gmatch("\n(veena_group_[^\n]*)") do
				table.insert(lines, line)
			end
			return lines
		end
		local worker = fleet:add_worker { "tenant.*" }
		fleet:wait("the tenants run", function() return #worker.shards == 3 end)
		fleet:add_worker { "unused.*" }
		local partitions = {}
		for i, shard in ipairs(worker.shards) do
			partitions[i] = { topic = shard.topic, topic_id = shard.topic_id, partition = shard.partition,
				stats = { cpu = 0.5 } }
		end
		worker:request("post", "/stats", { partitions = partitions }, 200)
		assert.same({
			{ name = "idle", topics = {}, workers = 0, shards = 3, unplaced = 3, load = {} },
			{ name = "tenant.*", topics = { "tenant.*" }, workers = 1, shards = 3, unplaced = 0, load = { cpu = 1.5 } },
			{ name = "unused.*", topics = { "unused.*" }, workers = 1, shards = 0, unplaced = 0, load = {} },
		}, fleet.node:get("/v1/cluster/worker-groups", 200).json.groups)
		local before = list_series()
		assert.equal('veena_group_load{group="tenant.*",stat="cpu"} 1.5', before[#before])
		fleet.node:post("/v1/topics", stateless("tenant.0", 1), 201)
		local after = list_series()
		assert.equal(#before, #after)
		assert.equal('veena_group_shards{group="tenant.*"} 4', after[5])

		local function assert_series(line)
			assert.matches("\n" .. line .. "\n", fleet.node:get("/metrics", 200).body, 1, true)
		end
		local wider, mixed = fleet:add_worker { "*" }, fleet:add_worker { "idle", "tenant.a" }
		assert_series('veena_group_workers{group="tenant.*"} 1')
		assert_series('veena_group_shards{group="tenant.*"} 4')
		fleet:retire(wider, mixed, worker)
		assert_series('veena_group_workers{group="tenant.*"} 0')
		assert_series('veena_group_shards{group="tenant.*"} 4')
		assert_series('veena_group_shards_unplaced{group="tenant.*"} 4')
	end)
end)

describe("a broker with a shared token", function()
	Fleet.case("can start only its own drain, which passes admission", { servers = SERVERS, timeouts = false,
		brokers = 3 }, function(fleet)
		local node, b1 = fleet.node, fleet.brokers.b1
		local grants = { { action = "member", patterns = { "*" } } }
		node:post("/v1/users", { username = "brokers", password = "pw", grants = grants }, 201)
		local function post(path, session, want, body)
			local headers = harness.as("brokers:pw")
			headers["X-Veena-Session"] = session
			return node:post("/v1/cluster/members/" .. path, body or "", want, headers).json
		end
		local function is_draining(id) return node:get("/v1/cluster/members/" .. id, 200).json.draining end
		local stale = b1.session
		b1 = fleet:add_broker("b1")

		post("b1/decommission", nil, 403)
		post("b2/decommission", b1.session, 403)
		post("b2/decommission", "b2:" .. b1.session:match(":(.*)"), 409)
		post("n1/decommission", "n1:" .. b1.session:match(":(.*)"), 403)
		post("b1/decommission", stale, 409)
		post("b1/decommission?allow_fewer_replicas=true", b1.session, 403)

		node:put("/v1/policies/admission", { source = [[--!veena 2
			return { admit = function(_, request) return request.op ~= "member.decommission", "frozen" end }]] }, 200)
		assert.equal("refused_by_policy", post("b1/decommission", b1.session, 403).code)
		assert.equal("refused_by_policy", post("b1/leave", b1.session, 403, { mode = "remove" }).code)
		post("b3/leave", fleet.brokers.b3.session, 200, { mode = "restart" })
		assert.same({ false, false }, { is_draining("b1"), is_draining("b2") })

		node:post("/v1/control/admission/pause", { reason = "test" }, 200)
		node:post("/v1/control/drain/pause", { reason = "test" }, 200)
		post("b1/decommission", b1.session, 204)
		assert.same({ true, false }, { is_draining("b1"), is_draining("b2") })
	end)
end)
