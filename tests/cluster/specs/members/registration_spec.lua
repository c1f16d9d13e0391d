-- Registrations that are repeated, late, name lost logs or come with another disk.

local harness = require "cluster.harness"

local ALONE = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }
local FEATURES = { "protocol_3", "protocol_4", "lease", "min_in_sync", "fencing", "log_ends" }

local function register(node, id, start, fields, status)
	local body = { id = id, addr = id .. ":1", store_id = id, features = FEATURES, session = ("%016x"):format(start) }
	for name, value in pairs(fields or {}) do body[name] = value end
	return node:post("/v1/cluster/members", body, status or 201).json
end

local function assignments(node) return node:get("/v1/topics/t/assignments", 200).json.assignments end

local function is_complete(a, id)
	for _, r in ipairs(a.replicas) do
		if r.id == id then return r.in_sync or r.eligible == true end
	end
end

local function start(c)
	local node = c.nodes[1]
	node:patch("/v1/settings", { failover_after_s = 3600, dead_after_s = 3600 }, 200)
	node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
	local first = register(node, "b1", 1)
	register(node, "b2", 2)
	node:post("/v1/topics", { name = "t", partitions = 2, replicas = 2, min_in_sync = 2 }, 201)
	return node, first
end

describe("a registration with a session", function()
	harness.case("changes nothing when it is repeated", ALONE, function(c)
		local node, first = start(c)
		local before = assignments(node)
		local again = register(node, "b1", 1)
		assert.same({ first.session, first.registration }, { again.session, again.registration })
		assert.is_true(again.lease_ms > 0)
		assert.same(before, assignments(node))
	end)

	harness.case("is not a repeat if it comes from another disk", ALONE, function(c)
		local node, first = start(c)
		assert.equal("store_changed", register(node, "b1", 1, { store_id = "new", replaces = first.registration }, 409).code)
	end)

	harness.case("does not replace a later start", ALONE, function(c)
		local node, first = start(c)
		assert.equal(first.registration, register(node, "b1", 3, {}, 409).registration)
		local later = register(node, "b1", 4, { replaces = first.registration })
		local refusal = register(node, "b1", 3, { replaces = first.registration }, 409)
		assert.same({ "stale_registration", later.registration }, { refusal.code, refusal.registration })
		node:post("/v1/cluster/members/b1/heartbeat", "{}", 200, { ["X-Veena-Session"] = "b1:" .. later.session })
	end)

	harness.case("keeps the status of every log but the lost ones", ALONE, function(c)
		local node, first = start(c)
		node:post("/v1/cluster/members/b1/leave", { mode = "restart" }, 200, { ["X-Veena-Session"] = "b1:" .. first.session })
		assert.equal(0, register(node, "b1", 1).lease_ms) -- A late copy does not undo the stop.
		local id = assignments(node)[1].topic_id
		register(node, "b1", 3, { replaces = first.registration, previous_session = first.session, lost_logs = {
			{ topic = "t", topic_id = id, partition = 1 }, { topic = "t", topic_id = ("0"):rep(16), partition = 0 },
			{ topic = "t", topic_id = id, partition = 70000 }, { topic = "", partition = 0 },
			{ topic = ("x"):rep(600), partition = 0 },
		} })
		local after = assignments(node)
		assert.same({ true, false }, { is_complete(after[1], "b1"), is_complete(after[2], "b1") })
	end)

	harness.case("is refused if its fields do not fit together", ALONE, function(c)
		local node, many = c.nodes[1], {}
		for i = 1, 1001 do many[i] = { topic = "t", partition = i } end
		assert.equal("session", register(node, "b1", 1, { session = "short" }, 400).field)
		assert.equal("session", register(node, "b1", 1, { previous_session = ("%016x"):format(1) }, 400).field)
		assert.equal("lost_logs", register(node, "b1", 1, { lost_logs = many }, 400).field)
		node:post("/v1/cluster/members", { id = "b1", addr = "b1:1", replaces = 0 }, 400)
	end)
end)

describe("a registration with another disk", function()
	local function post(node, id, session, action, body)
		return node:post(("/v1/cluster/members/%s/%s"):format(id, action), body or "{}", 200,
			{ ["X-Veena-Session"] = id .. ":" .. session, ["Content-Type"] = "application/json" }).json
	end

	-- A clean stop returns the lease. The result registers b1 with a disk, and returns the refusal's text if one is due.
	local function stop_b1(node, last)
		post(node, "b1", last.session, "leave", { mode = "restart" })
		return function(store_id, fields, is_refused)
			fields.store_id, fields.replaces = store_id, last.registration
			local response = register(node, "b1", last.registration + 100, fields, is_refused and 409)
			assert.equal(is_refused and "store_changed" or nil, response.code)
			return response.error or response
		end
	end

	local function refusal_in_health(node)
		for _, r in ipairs(node:get("/v1/health", 200).json.reasons) do
			if r.code == "registration_refused" then return r.message end
		end
	end

	harness.case("is admitted if it is empty and nothing is at stake, and the old disk no longer is", ALONE, function(c)
		local node, first = start(c)
		local early = register(node, "b1", 3, { store_id = "early", empty = true, replaces = first.registration }, 409)
		assert.matches("lease", early.error)
		local try = stop_b1(node, first)
		assert.matches("does not report an empty disk", try("new", {}, true))
		assert.matches("does not report", try("new", { empty = true, features = { "protocol_3", "lease" } }, true))
		node:post("/v1/recovery/hold", "{}", 204)
		assert.matches("recovery hold", try("new", { empty = true }, true))
		assert.matches("^b1 cannot register: .*recovery hold", refusal_in_health(node))
		node:post("/v1/recovery/finish", { accept_data_loss = true }, 200)

		local second = try("new", { empty = true })
		assert.is_nil(refusal_in_health(node))
		for _, a in ipairs(assignments(node)) do
			assert.same({ false, true }, { is_complete(a, "b1") or false, is_complete(a, "b2") })
		end
		node:delete("/v1/topics/t", 204)
		assert.matches("this disk was replaced", stop_b1(node, second)("b1", {}, true))
	end)

	harness.case("needs the operator if the old disk has been heard from since it first asked", ALONE, function(c)
		local node, first = start(c)
		register(node, "b1", 3, { store_id = "twin", empty = true, replaces = first.registration }, 409)
		harness.eventually(10000, "the claim is in the log", function()
			return node:get("/v1/log", 200).body:find("has asked to register as b1")
		end)
		post(node, "b1", first.session, "heartbeat")
		node:stop()
		node:start()
		node:wait_ready()

		local try = stop_b1(node, first)
		assert.matches("two brokers may have this id", try("twin", { empty = true }, true))
		assert.matches("%(store_changed%); give the one at %S+:%d+ its own id, .*`veena members admit b1`$",
			refusal_in_health(node))
		try = stop_b1(node, try("b1", {}))
		assert.matches("two brokers may have this id", try("twin", { empty = true }, true))
		node:delete("/v1/topics/t", 204) -- The rule also holds for a member without replicas.
		assert.matches("two brokers may have this id", try("twin", { empty = true }, true))
		node:post("/v1/cluster/members/b1/admit", "{}", 204)
		assert.is_table(try("twin", { empty = true }))
	end)

	harness.case("needs the operator if a partition has no live in-sync replica elsewhere", ALONE, function(c)
		local node, first = start(c)
		local b2 = ("%016x"):format(2)
		node:post("/v1/topics", { name = "single", partitions = 2, replicas = 1 }, 201)
		local function admit(body, status) return node:post("/v1/cluster/members/b1/admit", body, status).json end
		admit({ accept_data_loss = true }, 204)
		post(node, "b1", first.session, "heartbeat") -- The old disk is still in use.
		local try = stop_b1(node, first)
		assert.matches("single/%d has no live in%-sync replica elsewhere", try("new", { empty = true }, true))
		assert.matches("b1 cannot register", node:get("/v1/why/topics/single", 200).body)
		assert.equal("data_loss", admit("{}", 409).code)
		node:post("/v1/cluster/members/typo/admit", "{}", 404)

		-- The consent is checked again when it is used.
		node:delete("/v1/topics/single", 204)
		admit("{}", 204)
		post(node, "b2", b2, "faults", { sequence = 1, broker = "disk error" })
		assert.matches("only complete replica", try("new", { empty = true }, true))
		admit({ accept_data_loss = true }, 204)
		local second = try("new", { features = { "protocol_3", "lease" } })
		assert.matches("does not report", stop_b1(node, second)("newer", {}, true), "the consent was used twice")
	end)

	harness.case("can take a removed id with the operator's consent, but only without data", ALONE, function(c)
		local node, first = start(c)
		stop_b1(node, first)
		node:post("/v1/cluster/members/b1/lost", { if_nothing_lost = true }, 200)
		assert.equal("member_removed", register(node, "b1", 3, { store_id = "new", empty = true }, 409).code)
		assert.matches("member_removed", refusal_in_health(node))
		node:post("/v1/cluster/members/b1/admit", "{}", 204)
		node:post("/v1/cluster/members?seen_index=5&cluster=" .. first.cluster_id,
			{ id = "b1", addr = "b1:1", store_id = "b1", features = FEATURES }, 409)
		register(node, "b1", 3, { store_id = "new", empty = true })
	end)
end)
