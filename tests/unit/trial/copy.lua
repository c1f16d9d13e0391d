-- A policy reads the same in a copy as in the view that it was taken from. test_trial_agreement.c runs this file.
local world = ...
local veena = require "veena.spec"

local ID = "1111111111111111"
local LEASE, LOG_ENDS, PROTOCOL_3, EARLY_HANDOVER = 1, 8, 64, 128 -- bits of enum broker_feature
local FEATURES = LEASE | LOG_ENDS | PROTOCOL_3 | EARLY_HANDOVER | world.feature("load")
local SETTINGS = { failover_after_s = 10, dead_after_s = 30 }

-- ---- Everything that a policy can read ----

local function collect(iterator)
	local items = {}
	for item in iterator do table.insert(items, item) end
	return items
end

local function for_members(read)
	return function(c, method)
		local results = {}
		for _, m in ipairs(c:members()) do results[m.id] = read(c, c[method], m.id) end
		return results
	end
end

local function for_topics(read)
	return function(c, method)
		local results = {}
		for topic in c:topics() do results[topic.name] = read(c, c[method], topic.name) end
		return results
	end
end

local function call(c, method, ...) return method(c, ...) end
local function iterate(c, method, ...) return collect(method(c, ...)) end
local function with(...)
	local arguments = table.pack(...)
	return function(c, method) return c[method](c, table.unpack(arguments, 1, arguments.n)) end
end

local function read_domains(c)
	local domains = {}
	for _, m in ipairs(c:members()) do domains[m.id] = m.site or "" end
	return domains
end

local READS = {
	members = with(), servers = with(), moves = with(), copying = with(), evidence = with(), overview = with(),
	returning = with(), fleet = with(true, true), stalled = with(1), engine_recent = with(3600),
	engine_has_redis_agents = with(),
	engine_is_mixed = with(),
	engine_serves = for_members(function(c, method, id) return method(c, id, "side-jobs") end),
	engine_first_shards = with(),
	engine_offered_shards = with(),
	engine_note_barred = with("a"),
	engine_member_pool = for_members(function(c, method, id) return method(c, id, "rack") end),
	engine_topic_pool = for_topics(function(c, method, name) return method(c, name, "", "", true) end),
	member = for_members(call), load = for_members(call), counts = for_members(call), holdings = for_members(call),
	owned = for_members(iterate), copies = for_members(iterate),
	lightest = for_members(function(c, method, id) return method(c, id, "rate") end),
	loads = for_members(function(c, method, id) return method(c, id, "rate") end),
	weigh = for_members(function(c, method, id)
		local holdings = c:holdings(id)
		method(c, holdings, "rate", 0)
		return holdings
	end),
	other_holders = for_topics(function(c, method, name) return method(c, name, 0, 64, {}) end),
	topic = for_topics(call), assignments = for_topics(call),
	holders = for_topics(function(c, method, name) return { method(c, name), method(c, name, true) } end),
	pacing = for_topics(function(c, method, name) return { group = method(c), topic = method(c, name) } end),
	assignment = for_topics(function(c, method, name) return method(c, name, 0) end),
	protects = for_topics(function(c, method, name)
		return for_members(function(_, _, id) return { method(c, name, 0, id), method(c, name, 0, id, true) } end)(c, "load")
	end),
	topics = function(c) return collect(c:topics()) end,
	at_risk = for_members(function(c, method, id) return method(c, { id }, 9, 1) end),
	lacking = function(c) return collect(c:lacking(9)) end,
	surplus = function(c) return collect(c:surplus()) end,
	find = function(c) return c:find { rule = "crowded", domains = read_domains(c) } end,
	shortlist = function(c)
		return c:shortlist { key = function(row) return row.replicas end, site_tag = "rack", max_disk = 0.85, copies = 1,
			head = 2, tail = 1 }
	end,
	survey = function(c)
		local rows = c:fleet()
		for _, row in ipairs(rows) do row.site, row.pool, row.weight = row.tags.rack or "", "", 1 end
		return c:survey(rows, { metric = "rate", history = true })
	end,
	engine_round = function(c, method)
		local numbers = {}
		return { numbers, c[method](c, numbers, {}) }
	end,
	setting = function(c)
		local values = {}
		for _, name in ipairs(veena.settings) do values[name] = c:setting(name) end
		for name in pairs(veena.fleet_defaults) do values[name] = c:setting(name) end
		return values
	end,
}

-- These write, belong to one run or to the active policies, or are the test kit's own. `random` follows from `index`.
local NOT_READS = "log blocked unchecked expose layout call_layout try_layout hook_failed allowed random worklist " ..
	"try_rule rule_failed check_params try_read_only reachable " ..
	"engine_try_layout engine_try_rule engine_refusal engine_balances_bytes engine_layout_sources " ..
	"engine_set_copy_rate engine_unprotected engine_last_unprotected " ..
	"examined audit_part audited violation outcome apply after with report"

local function walk(c)
	local all = { index = c.index, now = c.now, leader = c.leader, term = c.term, leader_for_s = c.leader_for_s }
	local _, methods = debug.getupvalue(debug.getmetatable(c).__index, 1)
	for name in pairs(methods) do
		assert(READS[name] or NOT_READS:find("%f[%w_]" .. name .. "%f[^%w_]"), "add cluster:" .. name .. " to READS")
		all[name] = READS[name] and READS[name](c, name)
	end
	return all
end

-- A spec can read some fields that `pairs` does not list.
local function all_pairs(record)
	local fields = {}
	for _, source in ipairs { record, (getmetatable(record) or {}).__index } do
		for key, value in pairs(source) do fields[key] = value end
	end
	return pairs(fields)
end

local function compare(original, copy, path, differences)
	if type(original) ~= "table" or type(copy) ~= "table" then
		if original ~= copy then table.insert(differences, ("%s: %s, but %s in the copy"):format(path, original, copy)) end
		return
	end
	for key, value in all_pairs(original) do compare(value, copy[key], path .. "." .. key, differences) end
	for key, value in all_pairs(copy) do
		if original[key] == nil then compare(nil, value, path .. "." .. key, differences) end
	end
end

local seen, differences = {}, {}

local function note_names(record, records)
	for _, item in ipairs(records or {}) do
		for name in all_pairs(item) do seen[record .. " " .. name] = true end
	end
end

local function check(scene, c)
	local description, original = veena.json(veena.describe(c)), walk(c)
	compare(original, walk(veena.cluster(description)), scene, differences)
	note_names("CLUSTER", { description })
	for _, members in ipairs { description.members, original.members, original.fleet } do note_names("MEMBER", members) end
	note_names("TOPIC", description.topics)
	local lists = { description.assignments }
	for _, list in pairs(original.assignments) do table.insert(lists, list) end
	for _, assignments in ipairs(lists) do
		note_names("ASSIGNMENT", assignments)
		for _, a in ipairs(assignments) do note_names("REPLICA", a.replicas) end
	end
end

local function check_live(scene)
	world.inspect(function(c)
		check(scene, c)
		for _, group in ipairs(veena.worker_groups(c)) do check(scene .. ", workers", group) end
	end)
end

-- ---- A live cluster ----

-- The wall clock stands still, and a server is heard only if the time in its heartbeat changes.
local beats = 0

local function hear(ids, seconds)
	for _ = 1, seconds do
		beats = beats + 1
		for _, id in ipairs(ids) do world.apply("BROKER_HEARTBEAT", { id = id, at = world.time(), lease_ms = 9000 }) end
		for _, id in ipairs { "n1", "n2", "n3" } do world.apply("MEMBER_HEARTBEAT", { id = id, at = beats }) end
		world.advance(1000)
	end
end

local function register(id, session)
	world.apply("BROKER_REGISTER_3", { features = FEATURES, lease_ms = 9000, beside = id == "n3",
		member = { id = id, addr = "h:1", session = session, at = world.time(), tags = { rack = "r" .. id:sub(-1) % 3 } } })
end

local function begin()
	world.reset(SETTINGS)
	for _, id in ipairs { "b1", "b2", "b3", "b4", "n3" } do register(id, ID) end
	world.apply("TOPIC_CREATE", { name = "r", id = ID, partitions = 3, created_at = 5 })
	world.apply("TOPIC_REPLICAS", { topic = "r", expect_id = ID, replicas = 3 })
	world.apply("SCHEMA_PUT", { t = "r", v = 1, s = "e30=" })
	world.apply("TOPIC_CREATE", { name = "s", id = ID, partitions = 3, created_at = 5 })
	for p, replicas in ipairs { { "b1", "b2", "b3" }, { "b2", "b3", "b4" }, { "b3", "b4", "b1" } } do
		world.apply("REPLICAS_PLACE", { topic = "r", expect_id = ID, partition = p - 1, replicas = replicas })
		world.apply("PARTITION_PLACE", { t = "s", p = p - 1, o = replicas[1], x = ID })
	end
end

local function report_load(ids, topics)
	for round = 1, 5 do
		for _, id in ipairs(ids) do world.report(id, { bytes = 1000 + round, capacity = 9000, rate = 10 + round % 2 }) end
		for _, topic in ipairs(topics) do
			for p = 0, 2 do world.report(topic, { bytes = 100, rate = 7 * round + p }, p) end
		end
	end
end

local function play_brokers()
	local all = { "b1", "b2", "b3", "b4", "n3" }
	begin()
	check_live("new")
	report_load(all, { "r", "s" })
	world.apply("MEMBER_LABELS", { id = "b1", labels = { old = "yes" } })
	world.apply("MEMBER_CORDON", { id = "b1", cordoned = true })
	world.apply("MAINTENANCE_START", { members = { "b3" }, reason = "disk", author = "ann", for_s = 900, ignore = 255 })
	world.apply("MEMBER_DRAINING", { id = "b4", draining = true })
	world.apply("MOVE_TARGET", { t = "s", p = 0, g = "b2" })
	world.apply("REPLICAS_CHANGE", { topic = "r", expect_id = ID, partition = 1, expect_epoch = 1,
		add = "b1", remove = "b4" })
	world.apply("LEADER_CHANGE", { topic = "r", expect_id = ID, partition = 0, expect_epoch = 1, leader = "b2" })
	world.apply("IN_SYNC_CHANGE", { topic = "r", expect_id = ID, partition = 0, epoch = 2,
		replica = "b1", in_sync = false })
	hear(all, 2)
	world.inspect(function(c) c:stalled(1) end) -- This starts the timers.
	hear(all, 3)
	check_live("busy")
	hear({ "b1", "b3", "b4", "n3" }, 12)
	check_live("silent")
	world.apply("MEMBER_DEAD", { id = "b2" })
	world.apply("BROKER_STOP", { id = "b4" })
	hear({ "b1", "b3", "n3" }, 2)
	check_live("dead and stopped")
	hear({ "b1", "b3", "n3" }, 300)
	check_live("expired reports")
	world.apply("CONTROL_PAUSE", { kind = "failover", paused = false })
	hear({ "b1", "n3" }, 25)
	check_live("failed over")
	hear({ "n3" }, 25)
	check_live("leaderless")
	for _, id in ipairs { "b1", "b3" } do register(id, "2222222222222222") end
	check_live("restarted")
	hear({ "b1", "b3" }, 25)
	check_live("silent beside a server")
	world.apply("BROKER_STOP", { id = "n3" })
	check_live("stopped beside a server")
end

local function add_worker(id, topics)
	world.apply("WORKER_REGISTER", { id = id, session = ID, topics = topics or { "jobs" }, at = world.time(),
		lease_ms = 9000 })
	world.apply("WORKER_REPORT", { id = id, session = ID })
	world.apply("WORKER_STATUS", { id = id, session = ID, arrived_index = 1 })
end

local function play_workers()
	local a, b, c, d = "a-000000000001", "b-000000000001", "c-000000000001", "d-000000000001"
	local running = { "b1", "b2", "b3", "b4", "n3", a, b, c, d }
	begin()
	world.apply("TOPIC_CREATE", { name = "jobs", id = ID, partitions = 4, created_at = 5 })
	world.apply("TOPIC_STATELESS", { topic = "jobs", expect_id = ID })
	for p, id in ipairs { a, b, c, d } do
		add_worker(id)
		world.apply("PARTITION_PLACE", { t = "jobs", p = p - 1, o = id, x = ID })
		world.apply("WORKER_STATUS", { id = id, session = ID, arrived_index = 1 })
	end
	report_load({ a, b, c, d }, { "jobs" })
	hear(running, 2)
	check_live("running")
	world.apply("WORKER_REPORT", { id = b, session = ID,
		released = { { topic = "jobs", partition = 1, token = 2, error = "no database" } } })
	world.apply("WORKER_REPORT", { id = c, session = ID, leaving = true })
	world.apply("WORKER_STATUS", { id = c, session = ID, arrived_index = 1, leaving = true })
	table.remove(running)
	hear(running, 6)
	check_live("failing, stopping and late")
	hear(running, 6)
	add_worker("d-000000000002")
	table.insert(running, "d-000000000002")
	hear(running, 1)
	check_live("returned")
	world.apply("TOPIC_CREATE", { name = "side-jobs", id = ID, partitions = 1, created_at = 5 })
	world.apply("TOPIC_STATELESS", { topic = "side-jobs", expect_id = ID })
	add_worker("e-000000000001", { "jobs", "side-jobs" })
	table.insert(running, "e-000000000001")
	hear(running, 1)
	check_live("mixed")
end

-- ---- What only real brokers cause ----

local function check_described()
	check("described", veena.cluster {
		format = 8, round = { started = 3 }, recent = { { age_s = 70, moves = 1, bytes = 9 }, { age_s = 5, transfers = 2 } },
		members = { { id = "a", stalled_from = "b", fault = "failed", drain_rank = 7, draining = true }, "b", "c",
			{ id = "d", placeable = false, last_resort = true, evidence = { avoid = { active = true, for_s = 60 } } },
			{ id = "e", evidence = { demote = { active = true, for_s = 60 } } } },
		topics = { { name = "r", partitions = 3, replicas = 3, min_in_sync_wanted = 2 }, { name = "s", partitions = 1 },
			{ name = "stub", remote = { name = "far", topic = "t" } } },
		assignments = {
			{ topic = "r", partition = 0, leader = "b", old_logs = { "c" }, raised = true, moved_at = 9, preferred = "c",
				replicas = { "b", { id = "c", lagging = true, leo = 3, early = true } } },
			{ topic = "r", partition = 1, leader_epoch = 4,
				replicas = { "a", { id = "b", in_sync = false, best = true, leo = 5, last_epoch = 3 },
					{ id = "c", eligible = true } } },
			{ topic = "s", partition = 0, leader = "a", target_id = "b", pinned = true, progress = { total_bytes = 9 } },
		},
	})
	check("moves with causes", veena.cluster {
		members = { "a", "b" },
		topics = { { name = "r", partitions = 1, replicas = 2 }, { name = "s", partitions = 1 } },
		assignments = {
			{ topic = "r", partition = 0, leader = "a",
				replicas = { { id = "a", leo = 8 }, { id = "b", coming = true, cause = "repair", leo = 2 } } },
			{ topic = "s", partition = 0, leader = "a", target_id = "b", move_cause = "drain" },
		},
	})
end

play_brokers()
play_workers()
check_described()
table.sort(differences)
for _, line in ipairs(differences) do io.stderr:write(line, "\n") end
assert(not differences[1], #differences .. " values differ")

-- Only the leader's prediction of a drain has `is_trial`.
local header <close> = assert(io.open("src/model/view_fields.h"))
local record, unseen = nil, {}
for line in header:lines() do
	record = line:match("^#define VIEW_(%u+)_FIELDS%(") or record
	local name, places = line:match("^\tX%(([%l_]+), +%u+, +(%d, %d, %d)")
	if name and places ~= "0, 0, 0" and name ~= "is_trial" and not seen[record .. " " .. name] then
		table.insert(unseen, record .. " " .. name)
	end
end
assert(record == "REPLICA" and not unseen[1], "no scene shows the fields " .. table.concat(unseen, ", "))
