-- The test kit and a real server agree. Both get the same fleet, policies and events, and are compared at rest after
-- each event. SEED plus SKIP_SEEDS is the first seed, and SEEDS is their number.

local harness = require "cluster.harness"
local outcome = require "cluster.differential.outcome"
local scenario = require "cluster.differential.scenario"
local sides = require "cluster.differential.sides"

local CLUSTER = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }
local QUIET_MS = 1500 -- A cluster is at rest once nothing has changed for this long, and no move is in flight.
local PATIENCE_MS = 25000 -- for agreement. The server's rebalance notices the passing of time only every 10 s.
local CLOCK_SLACK_S = 0.1
local TIE_BREAKS = 60 -- that the kit tries. An idle machine gets through these within PATIENCE_MS.

local function has_moves(state)
	for _, a in ipairs(state.assignments) do
		local is_moving = a.target_id ~= nil and state.is_alive[a.target_id] and state.is_alive[a.owner_id]
		for _, r in ipairs(a.replicas or {}) do
			is_moving = is_moving or (r.coming or r.replaces) and state.is_alive[r.id] and state.is_alive[a.owner_id]
		end
		if is_moving then return true end
	end
	return false
end

-- Returns the differences that must not exist, and whether the assignments differ.
--
-- Where ten leaderships or replicas are spread over three members, timing decides which member has four: two runs on a
-- server differ in that too. Such a difference is accepted only if the kit would also come to rest in the cluster's
-- state.
local function find_differences(drawn, live, live_state, kit)
	local live_facts, live_assignments = outcome.of(live_state)
	local kit_facts, kit_assignments = outcome.of(kit:state())
	local lines, moved = outcome.compare(live_facts, kit_facts), outcome.compare(live_assignments, kit_assignments)
	if drawn.is_timeless then
		table.move(moved, 1, #moved, #lines + 1, lines)
	elseif lines[1] and outcome.differ_in_remainder(live_facts, kit_facts) and kit:accepts(live:describe()) then
		lines = {}
	end
	return lines, moved[1] ~= nil
end

-- The kit gets the whole seconds that pass while the server runs, so its clock can be behind, but never ahead. Returns
-- a function that describes the difference, if there is one.
local function watch_clock(live, kit)
	local live_began, kit_began = live:describe().now, kit.timeline.cluster.now
	return function(given_s)
		local kit_s, live_s = kit.timeline.cluster.now - kit_began, live:describe().now - live_began
		if kit_s > live_s + CLOCK_SLACK_S or kit_s < given_s - CLOCK_SLACK_S then
			return ("clock: the cluster has run for %.1f s, the kit for %.1f s"):format(live_s, kit_s)
		end
	end
end

-- Runs all sides on the same clock until the server is at rest and the first kit agrees with it. Returns its state.
local function await_agreement(drawn, live, kits, least_ms, step)
	local clocks = {}
	for i, kit in ipairs(kits) do clocks[i] = watch_clock(live, kit) end
	local began_ms = harness.proc.now_ms()
	local kit_ms, changed_ms, last, lines, tie_breaks = began_ms, began_ms, {}, {}, 0
	repeat
		live:idle(300) -- The controllers finish their work before the next copies do, as in the kit.
		live:serve()
		local now_ms, state = harness.proc.now_ms(), live:state()
		local seconds = (now_ms - kit_ms) // 1000
		for _, kit in ipairs(seconds > 0 and kits or {}) do kit:advance(seconds) end
		kit_ms = kit_ms + seconds * 1000
		for i, kit in ipairs(seconds > 0 and kits or {}) do
			kit.clock_difference = kit.clock_difference or clocks[i]((kit_ms - began_ms) // 1000)
		end
		assert(not kits[1].clock_difference, kits[1].clock_difference)
		local _, assignments = outcome.of(state)
		if has_moves(state) or outcome.compare(assignments, last)[1] then changed_ms = now_ms end
		last = assignments
		local is_at_rest = now_ms >= began_ms + least_ms and now_ms >= changed_ms + QUIET_MS
		if is_at_rest then
			lines = find_differences(drawn, live, state, kits[1])
			if not lines[1] then return state end
			kits[1]:break_ties_again(live)
			tie_breaks = tie_breaks + 1
		end
	until now_ms > began_ms + least_ms + PATIENCE_MS and not (is_at_rest and tie_breaks < TIE_BREAKS)
	error(("%s, under the policy %s:\n%s"):format(step, drawn.policy,
		lines[1] and table.concat(lines, "\n") or "the cluster does not come to rest"), 0)
end

-- Returns the differences of a second kit with a planted fault, if there is one.
local function play(c, drawn, plant)
	local live, kits = sides.live(c.nodes[1], drawn), { sides.kit(drawn), plant and sides.kit(drawn, plant) }
	local steps, planted = { "the start" }, {}
	local state = await_agreement(drawn, live, kits, 0, steps[1])
	for _, event in ipairs(drawn.events) do
		-- Where timing has chosen other partitions, the next event would hit other ones too.
		if not plant and select(2, find_differences(drawn, live, state, kits[1])) then
			kits[1]:start(live:describe())
		end
		live:apply(event)
		for _, kit in ipairs(kits) do kit:apply(event) end
		table.insert(steps, event.name .. " " .. event.id)
		local is_down = event.name == "silence" or event.name == "stop"
		state = await_agreement(drawn, live, kits, is_down and (scenario.SETTINGS.dead_after_s + 2) * 1000 or 0,
			"after " .. table.concat(steps, ", "))
	end
	for _ = 1, plant and 10 or 0 do
		planted = find_differences(drawn, live, state, kits[2])
		if not planted[1] then break end
		kits[2]:break_ties_again(live)
	end
	table.insert(planted, plant and kits[2].clock_difference or "")
	return table.concat(planted, "\n")
end

describe("the test kit and a real server agree on", function()
	local first = harness.SEED + (tonumber(os.getenv("SKIP_SEEDS")) or 0)
	for seed = first, first + (tonumber(os.getenv("SEEDS")) or harness.scaled(10, 50)) - 1 do
		harness.case("seed " .. seed .. (seed - first < 2 and "" or " #extended"), CLUSTER,
			function(c) play(c, scenario.draw(seed)) end)
	end
end)

describe("the comparison notices a kit that", function()
	local function case(name, given, plant, expected)
		harness.case(name, CLUSTER, function(c)
			assert.matches(expected, play(c, scenario.draw(1, given), plant))
		end)
	end

	-- Any step of a spec makes the leader start its timers again.
	case("never hands over from a replica that has been replaced", { policy = "evacuate", events = {} }, {
		turn = function(turn)
			return function(cluster, ...) return turn(cluster:with({}, true), ...) end
		end,
	}, "replicas of b1: the cluster has '', the kit '%d")

	case("leaves a silent follower in sync",
		{ policy = "built-in", has_features = false, events = { { name = "silence", id = "b2" } } },
		{ register_members = function() return function() end end },
		"in%-sync replicas of b2")

	case("runs its clock at double speed", { policy = "built-in", events = {} }, {
		tick = function(tick)
			return function(cluster, change)
				change.seconds = change.seconds and 2 * change.seconds
				return tick(cluster, change)
			end
		end,
	}, "clock: the cluster has run for")

	case("takes a crash for a clean restart", { policy = "crashed", events = { { name = "crash", id = "b2" } } }, {
		tick = function(tick)
			return function(cluster, change)
				change.stopped, change.crashed = change.crashed, nil
				return tick(cluster, change)
			end
		end,
	}, "verdicts: the cluster has 'b2:demote', the kit ''")
end)
