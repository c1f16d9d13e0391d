-- The cases of test_trial_agreement.c. Each policy runs in the test kit and in a controller, on the same state.
local world, test_name = ...
local veena = require "veena.spec"

local ID = "1111111111111111"
local BROKERS = { "b1", "b2", "b3", "dead", "draining", "cordoned" }
local SETTINGS = { max_moves = 2, dead_after_s = 3, failover_after_s = 2, min_voters = 3 }

-- ---- the cluster ----

local function add_topic(name, partitions, replicas, unclean)
	world.apply("TOPIC_CREATE", { name = name, id = ID, partitions = partitions })
	if not replicas then return end
	world.apply("TOPIC_REPLICAS", { topic = name, expect_id = ID, replicas = replicas, unclean = unclean })
end

local function place(topic, partition, replicas, lagging)
	world.apply("REPLICAS_PLACE", { topic = topic, expect_id = ID, partition = partition, replicas = replicas })
	for _, id in ipairs(lagging or {}) do
		world.apply("IN_SYNC_CHANGE",
			{ topic = topic, expect_id = ID, partition = partition, epoch = 1, replica = id, in_sync = false })
	end
end

local function kill(id) world.apply("MEMBER_DEAD", { id = id }) end
local function drain(id) world.apply("MEMBER_DRAINING", { id = id, draining = true }) end

-- Four seconds pass, in which all live members but one send heartbeats.
local function silence(id)
	local alive = world.inspect(function(c) return c:members { status = "alive" } end)
	for second = 1, 8 do
		for _, m in ipairs(alive) do
			if m.id ~= id then world.apply("MEMBER_HEARTBEAT", { id = m.id, at = 1700000000 + second }) end
		end
		world.advance(500)
	end
end

local function reset(settings)
	world.reset(setmetatable(settings or {}, { __index = SETTINGS }))
	for _, id in ipairs(BROKERS) do
		world.apply("MEMBER_REGISTER", { id = id, addr = "h:1", session = ID, at = 1700000000, tags = { pool = id } })
	end
	world.apply("MEMBER_EXTRA", { id = "cordoned", kind = "broker", placeable = false })
end

-- Bits of enum broker_feature.
local LEASE, LOG_ENDS, PROTOCOL_3, EARLY_HANDOVER = 1, 8, 64, 128
local LEASE_SETTINGS, LEASE_MS = { failover_after_s = 10, dead_after_s = 30 }, 9000

local function hear(ids, seconds)
	for _ = 1, seconds do
		for _, id in ipairs(ids) do world.apply("BROKER_HEARTBEAT", { id = id, at = os.time(), lease_ms = LEASE_MS }) end
		for _, id in ipairs { "n1", "n2", "n3" } do world.apply("MEMBER_HEARTBEAT", { id = id, at = os.time() }) end
		world.advance(1000)
	end
end

-- Partition r/0 on b1, b2 and b3, which hold leases. `case.event` then happens to them.
local function add_leased_partition(case)
	world.apply("MIGRATE_3", { rows = 1024 })
	for _, id in ipairs { "b1", "b2", "b3" } do
		world.apply("BROKER_REGISTER_3", { member = { id = id, addr = "h:1", session = ID, at = os.time() },
			features = case.features, lease_ms = LEASE_MS })
	end
	add_topic("r", 1, 3, case.unclean)
	place("r", 0, { "b1", "b2", "b3" }, case.lagging)
	hear({ "b1", "b2", "b3" }, 5)
	case.event()
end

local function leader_fails()
	world.apply("BROKER_FAULTS", { id = "b1", sequence = 1, broker = "no disk" })
end

local function leader_hangs()
	world.apply("BROKER_FAULTS", { id = "b2", sequence = 1,
		replicas = { { topic = "r", topic_id = ID, partition = 0, leader_epoch = 1, state = "leader_unreachable" } } })
	hear({ "b2", "b3" }, 2)
end

local function leader_is_silent(seconds)
	return function() hear({ "b2", "b3" }, seconds) end
end

-- A restored cluster, whose brokers have registered again.
local function restore()
	world.apply("RECOVERY_BEGIN", { restored = true })
	for _, id in ipairs { "b1", "b2", "b3" } do
		world.apply("BROKER_REGISTER_3", { member = { id = id, addr = "h:1", session = ID, at = os.time() },
			features = LEASE, lease_ms = LEASE_MS })
	end
end

-- A scene builds a state with one subject for its kind, and returns the arguments of veena.try.
local scenes = {}

function scenes.placement(case)
	add_topic("t", 2, case.replicas)
	kill("dead")
	drain("draining")
	return { topic = "t" }
end

function scenes.rebalance(case)
	if case.event then
		add_leased_partition(case)
		return {}
	end
	add_topic("s", 4)
	for p = 0, 3 do world.apply("PARTITION_PLACE", { t = "s", p = p, o = "b1", x = ID }) end
	add_topic("r", 4, 2)
	place("r", 0, { "b1", "b2" })
	place("r", 1, { "b1", "b2" }, { "b2" })
	place("r", 2, { "b1" })
	place("r", 3, { "b1" })
	world.apply("LEADER_CHANGE", { topic = "r", expect_id = ID, partition = 3, expect_epoch = 1 })
	kill("dead")
	drain("draining")
	if case.silent then silence(case.silent) end
	return {}
end

function scenes.liveness(case)
	if case.dead then kill(case.dead) end
	silence(case.silent or case.member or "b1")
	return { member = case.member or "b1" }
end

function scenes.drain(case)
	if case.event then
		add_leased_partition(case)
	else
		add_topic("r", 1, 2)
		place("r", 0, { "b2", "b3" })
	end
	if case.dead then kill(case.dead) end
	drain(case.member or "b1")
	return { member = case.member or "b1" }
end

function scenes.failover(case)
	if case.event then
		add_leased_partition(case)
		return { assignment = "r/0" }
	end
	add_topic("r", 1, 4, case.unclean)
	place("r", 0, { "b1", "b2", "b3", "dead" }, case.lagging or { "b3" })
	kill("dead")
	silence("b1")
	if not case.leased then kill("b1") end
	return { assignment = "r/0" }
end

function scenes.schema(case)
	return { new = veena.json(case.document or '{"type":"object"}'), topic = { name = "t" } }
end

function scenes.admission()
	return { request = { op = "topic.create", topic = "t", body = { name = "t" } } }
end

-- ---- outcomes, in one form ----

local function describe_state(c)
	local lines = {}
	for _, m in ipairs(c:members()) do lines[#lines + 1] = m.id .. " " .. m.status end
	for topic in c:topics() do
		for _, a in ipairs(c:assignments(topic.name)) do
			lines[#lines + 1] = ("%s/%d %s>%s %s"):format(a.topic, a.partition, a.owner_id, a.target_id, a.leader_epoch)
			for _, r in ipairs(a.replicas or {}) do
				lines[#lines + 1] = ("%s %s %s %s %s"):format(r.id, r.in_sync, r.eligible, r.coming, r.replaces)
			end
		end
	end
	return table.concat(lines, "\n")
end

local function describe_intents(intents)
	local lines = {}
	for i, x in ipairs(intents) do
		lines[i] = ("%s/%s %s %s %s %s: %s"):format(x.topic, x.partition, x.member, x.from, x.to, x.leader,
			x.code or x.reason)
	end
	table.sort(lines)
	return table.concat(lines, "\n")
end

local function is_request(kind) return kind == "schema" or kind == "admission" end

-- Returns the verdict ("runtime", "budget", a refusal, "acts" or "idle") and the details that must agree.
local function in_kit(c, case, args)
	local policy = veena.policy { source = case.source, name = case.kind .. ".lua" }
	args.placement = case.placement and veena.policy { source = case.placement }
	local ok, r = pcall(veena.try, policy, c, args)
	if not ok then
		assert(type(r) == "table", r)
		return { r.kind, r.kind == "budget" and "" or r.message } -- Under load, either limit can come first.
	end
	local verdict = r.refused[1] and r.refused[1].code or (r.intents[1] or r.offline) and "acts" or "idle"
	if is_request(case.kind) then return { verdict, "" } end
	local all = table.move(r.intents, 1, #r.intents, 1, {})
	all[#all + 1] = r.offline
	local state = describe_state(c:apply(all))
	for _, refused in ipairs(r.refused) do
		refused.intent.code = refused.code
		all[#all + 1] = refused.intent
	end
	return { verdict, case.uncalled and state or describe_intents(all) .. "\n" .. state }
end

local function resume(kind)
	world.apply("CONTROL_PAUSE", { kind = kind, paused = false })
	for _ = 1, 300 do
		if world.fault() or world.decisions()[1] then return end
		world.advance(50)
	end
	error("the controller did not call the policy")
end

-- The kit reports as a refusal why the controller would not call the policy at all.
local function without_call(case)
	world.apply("CONTROL_PAUSE", { kind = case.kind, paused = false })
	world.advance(1500)
	return { world.decisions()[1] and "called" or case.expected, world.inspect(describe_state) }
end

local function in_controller(case)
	local code
	if case.uncalled then return without_call(case) end
	if case.kind == "admission" then world.apply("CONTROL_PAUSE", { kind = "admission", paused = false }) end
	if is_request(case.kind) then
		local schema = case.kind == "schema" and ',"schema":' .. (case.document or '{"type":"object"}') or ""
		code = world.create('{"name":"t"' .. schema .. "}")
	else
		resume(case.caller or case.kind)
	end
	local fault = world.fault()
	if fault then return { fault.kind, fault.kind == "budget" and "" or fault.message } end
	-- The API reports the refusal of a topic's first schema as a bad field.
	if code then return { code == "" and "idle" or code == "bad_field" and "schema_conflict" or code, "" } end
	local intents, refusal = world.decisions()[1].intents, nil
	for _, intent in ipairs(intents) do refusal = refusal or intent.code end
	return { refusal or intents[1] and "acts" or "idle",
		describe_intents(intents) .. "\n" .. world.inspect(describe_state) }
end

-- ---- the table ----

local cases = {}

local function add(kind, body, expected, case)
	case = case or {}
	case.kind, case.expected = kind, expected
	local entry = ("%s = function(c) %s end"):format(veena.kinds[kind].fn, body)
	if kind == "liveness" then -- A review that says nothing is recorded only if it logs.
		entry = ("rules = { { name = 'mine', decide = function(c) print('asked') %s end } }"):format(body)
	end
	case.source = ("--!veena 2\nreturn { %s, %s }"):format(entry,
		case.allowed and "allowed = function(c, t, p, m) " .. case.allowed .. " end" or "")
	cases[#cases + 1] = case
end

local VALUES = { "nil", "false", "true", "7", "0.5", "'text'", "{}", "type", "c", "veena.null" }

-- For each kind: a valid result, its verdict, and the values that are not a fault as the result.
local KINDS = {
	placement = { "{ [0] = 'b1', [1] = 'b2' }", "acts", ["{}"] = "idle" },
	rebalance = { "{ { topic = 's', partition = 0, to = 'b2' } }", "acts", ["{}"] = "idle" },
	liveness = { "{ dead = true }", "acts", ["nil"] = "idle", ["false"] = "idle", ["{}"] = "idle" },
	drain = { "true", "acts", ["nil"] = "idle", ["false"] = "idle", ["true"] = "acts" },
	failover = { "'b2'", "acts", ["nil"] = "idle", ["false"] = "idle", ["'text'"] = "member_not_found" },
	schema = { "true", "idle", ["true"] = "idle", ["false"] = "schema_conflict" },
	admission = { "true", "idle", ["true"] = "idle", ["false"] = "refused_by_policy" },
}
local SCHEMA_REASONS = { ["nil"] = true, ["false"] = true, ["'text'"] = true, c = true } -- `c` is nil there.

local function add_results(kind, row)
	for _, value in ipairs(os.getenv("SCALE") == "short" and { "nil", "false", "true", "{}" } or VALUES) do
		add(kind.name, "return " .. value, row[value] or "runtime")
		add(kind.name, ("return %s, %s"):format(row[1], value),
			kind.name == "schema" and not SCHEMA_REASONS[value] and "runtime" or row[2])
	end
	add(kind.name, ("return %s, ('x'):rep(999)"):format(row[1]), row[2])
	add(kind.name, "error('no')", "runtime")
	add(kind.name, "local s = 'x' while true do s = s .. s end", "budget")
	-- This is between the budget of a request and that of a pass.
	add(kind.name, "for _ = 1, 6000000 do end return " .. row[1],
		(kind.name == "placement" or is_request(kind.name)) and "budget" or row[2])
end

-- A layout acts through the built-in policy that reads it, `caller`.
local function add_layouts()
	local goal = "return { { name = 'mine', %s } }"
	for _, caller in ipairs { "placement", "rebalance" } do
		for body, expected in pairs {
			["return 7"] = "runtime", ["return { 7 }"] = "runtime", ["error('no')"] = "runtime",
			[goal:format("forbid = type")] = "runtime",
			[goal:format("cost = function() return true end")] = "runtime",
			[goal:format("forbids = function() local s = 'x' while true do s = s .. s end end")] = "budget",
			[goal:format("forbids = function(_, _, m) return m.id == 'b2' end")] = "acts",
		} do
			add("layout", body, expected, { caller = caller })
		end
	end
end

for _, kind in ipairs(veena.kinds) do
	(kind.name == "layout" and add_layouts or add_results)(kind, KINDS[kind.name])
end

for member, code in pairs { nobody = "member_not_found", dead = "target_not_alive", draining = "target_draining",
	cordoned = "target_not_placeable" } do
	add("placement", ("return { [0] = %q }"):format(member), code)
	add("rebalance", ("return { { topic = 's', partition = 0, to = %q } }"):format(member), code)
	add("rebalance", ("return { { topic = 'r', partition = 2, to = %q } }"):format(member), code)
end

local BOTH_ON_B2 = "return { [0] = 'b2', [1] = 'b2' }"
add("placement", "return { [0] = false }", "idle")
add("placement", "return { [2] = 'b1' }", "runtime")
add("placement", "return { [0] = { 'b1', 'b2' } }", "not_replicated")
add("placement", "return { [0] = { 'b1', 'b1' } }", "already_owner", { replicas = 2 })
add("placement", "return { [0] = { 'b1', 'b2' }, [1] = 'b3' }, { [1] = 'alone' }", "acts", { replicas = 2 })
add("placement", "local l = {} for i = 1, 99 do l[i] = 'b1' end return { [0] = l }", "runtime")
add("placement", BOTH_ON_B2, "not_allowed", { allowed = "return false" })
add("placement", BOTH_ON_B2, "runtime", { allowed = "error('no')" })
add("placement", BOTH_ON_B2, "not_allowed", { allowed = "return not c:holders(t.name)[m.id]" })

for _, row in ipairs {
	{ "'none', partition = 0, to = 'b2'", "topic_not_found" },
	{ "'s', partition = 9, to = 'b2'", "partition_not_found" },
	{ "'s', partition = 0, to = 'b1'", "already_owner" },
	{ "'s', partition = 0, abort = true", "no_move" },
	{ "'s', partition = 0, leader = 'b2'", "not_replicated" },
	{ "'s', partition = 0, to = 'b2', from = false, leader = false, reason = false", "acts" },
	{ "'s', partition = 0, to = 'b2' }, { topic = 's', partition = 0, to = 'b3'", "move_in_flight" },
	{ "'s', partition = 0, to = 'b2' }, { topic = 's', partition = 1, to = 'b2' }, " ..
		"{ topic = 's', partition = 2, to = 'b2'", "move_budget_full" },
	{ "'r', partition = 0, abort = true", "replicated" },
	{ "'r', partition = 0, leader = 'b2', reason = 'why'", "acts" },
	{ "'r', partition = 0, leader = 'b1'", "already_owner" },
	{ "'r', partition = 0, leader = 'b2'", "target_silent", { silent = "b2" } },
	{ "'r', partition = 1, leader = 'b2'", "not_in_sync" },
	{ "'r', partition = 0, to = 'b3'", "enough_replicas" },
	{ "'r', partition = 0, from = 'b2', to = 'b3'", "acts" },
	{ "'r', partition = 0, from = 'b2'", "below_replicas" },
	{ "'r', partition = 0, from = 'b1'", "last_in_sync" },
	{ "'r', partition = 3, to = 'b3'", "leaderless" },
	{ "'s', partition = 0, to = 'b3' }, { topic = 'r', partition = 2, to = 'b3'", "not_allowed", {
		placement = "return { allowed = function(c, _, _, m) return not c:holders('s')[m.id] end }" } },
} do
	add("rebalance", "return { { topic = " .. row[1] .. " } }", row[2], row[3])
end
add("rebalance", "local l = {} for i = 1, 10001 do l[i] = true end return l", "runtime")

add("liveness", "return { dead = true }", "acts", { member = "n2" })
add("liveness", "return { dead = true }", "no_healthy_majority", { member = "n2", dead = "n3" })
add("drain", "return true", "member_holds", { member = "b3" })
add("drain", "return true", "below_min_voters", { member = "n3" })
add("drain", "return true", "no_healthy_majority", { member = "n3", dead = "n2", settings = { min_voters = 1 } })
add("failover", "return 'dead'", "target_not_alive")
add("failover", "return 'b3'", "not_in_sync")
add("failover", "return 'b3'", "acts", { unclean = true })
add("failover", "return 'b3'", "lease_active", { unclean = true, leased = true })
add("failover", "return 'b2'", "acts", { leased = true })
add("failover", "return nil", "acts", { lagging = { "b2", "b3" } }) -- It goes offline.
add("liveness", "return { dead = true }", "not_watched", { silent = "none", uncalled = true })

local TRANSFER = "return { { topic = 'r', partition = 0, leader = 'b2' } }"
for _, row in ipairs {
	{ "rebalance", TRANSFER, "acts", { event = leader_is_silent(1) } },
	{ "rebalance", TRANSFER, "lease_active", { event = leader_is_silent(6) } },
	{ "rebalance", TRANSFER, "lease_active", { event = leader_hangs, features = EARLY_HANDOVER } },
	{ "failover", "return 'b2'", "acts", { event = leader_fails } },
	{ "failover", "return 'b2'", "acts", { event = leader_is_silent(11) } },
	{ "failover", "return 'b2'", "acts", { event = leader_hangs, features = EARLY_HANDOVER } },
	{ "failover", "return 'b2'", "lease_active", { event = leader_hangs, features = EARLY_HANDOVER, unclean = true } },
	{ "failover", "return 'b3'", "not_in_sync",
		{ event = leader_is_silent(11), features = LOG_ENDS, unclean = true, lagging = { "b3" } } },
	{ "failover", "return 'b2'", "recovery_hold", { event = restore, uncalled = true, live_only = true } },
	{ "rebalance", TRANSFER, "recovery_hold", { event = restore, live_only = true } },
	{ "drain", "return true", "recovery_hold",
		{ event = restore, member = "draining", uncalled = true, live_only = true } },
} do
	row[4].settings, row[4].features = LEASE_SETTINGS, LEASE | PROTOCOL_3 | (row[4].features or 0)
	add(table.unpack(row))
end
add("schema", "return true", "schema_conflict", { document = ('{"not":'):rep(70) .. "true" .. ("}"):rep(70) })

-- ---- the tests ----

local tests = {}

local function push(kinds, params)
	local command = kinds.layout and "POLICY_PUSH_4" or params and "POLICY_PUSH_2" or "POLICY_PUSH"
	world.apply(command, { version = 1, kinds = kinds, params = params })
end

function tests.agreement()
	local failures = {}
	for _, case in ipairs(cases) do
		reset(case.settings)
		local args = scenes[case.caller or case.kind](case)
		push { placement = case.placement, [case.kind] = case.source }
		local outcomes = world.inspect(function(c)
			return { live = in_kit(c, case, args),
				described = not case.live_only and in_kit(veena.cluster(veena.json(veena.describe(c))), case, args) or nil }
		end)
		local real = in_controller(case)
		for name, kit in pairs(outcomes) do
			if kit[1] ~= case.expected or real[1] ~= case.expected or kit[2] ~= real[2] then
				failures[#failures + 1] = ("%s\nexpected %s\n%s kit: %s\n%s\ncontroller: %s\n%s\n"):format(case.source,
					case.expected, name, kit[1], kit[2], real[1], real[2])
			end
		end
	end
	io.stderr:write(table.concat(failures, "\n"))
	assert(#failures == 0, #failures .. " outcomes differ")
end

-- The built-in policy takes what it declares and accepts, and skips the rest.
function tests.parameters()
	reset()
	add_topic("t", 6)
	world.apply("TOPIC_LABELS", { topic = "t", expect_id = ID, labels = { pool = "b2" } })
	push({ placement = "return { params = { pool_tag = '', own = 0, start = '', max_disk = '' }, place = error }" },
		{ placement = '{"own":1,"start":"elsewhere","pool_tag":"pool","max_disk":"all"}' })
	resume("placement")
	assert(world.fault().kind == "runtime", world.fault().message)
	assert(world.inspect(function(c) return c:counts("b2").owned end) == 6)
end

function tests.one_budget()
	reset()
	add_topic("r", 600, 2) -- three batches
	for p = 0, 599 do place("r", p, { "b1", "b2" }) end
	silence("b1")
	push { failover = "--!veena 2\nreturn { elect = function() local s = 'x' while true do s = s .. s end end }" }
	resume("failover")
	assert(world.inspect(function(c) return c:counts("b2").leads end) == 600)
	assert(world.fault().kind == "budget" and world.fault().count == 1, world.fault().count)
end

-- A silent follower leaves the in-sync set, but not while its leader is silent too.
function tests.evictions()
	for _, case in ipairs {
		{ silent = { "b3" }, heard = { "b1", "b2" }, in_sync = false },
		{ silent = { "b1", "b3" }, heard = { "b2" }, in_sync = true },
	} do
		reset(LEASE_SETTINGS)
		add_leased_partition { features = LEASE, event = function() end }
		push { failover = "return { elect = function() end }" }
		world.apply("CONTROL_PAUSE", { kind = "failover", paused = false })
		local kit = world.inspect(function(c)
			return veena.cluster(veena.json(veena.describe(c))):after { seconds = 12, silent = case.silent }
		end)
		hear(case.heard, 12)
		assert(describe_state(kit) == world.inspect(describe_state), describe_state(kit))
		assert(kit:after { complete = true, silent = case.silent }:assignment("r", 0).replicas[3].in_sync == case.in_sync)
	end
end

tests[test_name]()
