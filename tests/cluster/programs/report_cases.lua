-- Tests of when veena.member reports, with a scripted server and clock. agent_spec.lua runs them with `veena run`.

local api = require "veena.member.api"
local load = require "veena.member.load"
local loop = require "veena.member.loop"
local queue = require "veena.member.queue"
local replicas = require "veena.member.replicas"
local session = require "veena.member.session"
local view = require "veena.member.view"

local now, cases = 0, {}
local function nothing() end
local function yes() return true end
loop.now, loop.sleep, loop.pause, api.log, session.is_serving =
	function() return now end, coroutine.yield, nothing, nothing, yes

function cases.load_follows_min_interval_s()
	local next_sleep = coroutine.wrap(load.run)
	next_sleep { id = "b1", partitions = {}, driver = { load = nothing } }
	for _, step in ipairs { { 50, { min_interval_s = 50 } }, { 10 }, { 10, { min_interval_s = 1 } }, { 10, {} } } do
		api.request = function() return step[2] end
		assert(next_sleep() == step[1])
	end
end

function cases.a_lost_report_of_a_follower_that_caught_up_is_repeated()
	local node = { id = "b1", driver = {}, contacts = {}, unreported = queue.new(), view = view.new(),
		session = { terms = { heartbeat_ms = 3000, lease_ms = 9000 } },
		report_due = { wait = coroutine.yield, notify = nothing } }
	local p = { node = node, epoch = 1, term = "1", lead = replicas.new_lead(), is_current = yes, may_write = yes,
		recheck = nothing, wake = nothing, assignment = { version = 1, owner_id = "b1",
			replicas = { { id = "b1", in_sync = true }, { id = "b2", in_sync = true } } } }
	local sent, turn = {}, coroutine.wrap(replicas.run)
	api.request = function(_, _, _, request)
		local results = {}
		for i, report in ipairs(request.body.reports) do
			results[i] = { leader_epoch = 1, version = 1, min_in_sync = 1 }
			sent[#sent + 1] = report.replica == "b2" and ("%d at %d"):format(report.leo, now) or nil
		end
		return now ~= 1 and { reports = results } or nil
	end
	replicas.read_assignment(p)
	replicas.advance(p, 5)
	for second = 0, 10 do
		now = second
		turn(node)
		replicas.fetched(p, "b2", 5)
	end
	assert(table.concat(sent, ", ") == "0 at 0, 5 at 1, 5 at 4", table.concat(sent, ", "))
end

function cases.writes_wait_for_a_needed_follower_that_was_set_aside_since_it_registered()
	for registration, expected in pairs { [7] = 4, [9] = 6 } do
		local node = { id = "b1", driver = {}, contacts = {}, unreported = queue.new(), view = view.new(), session = {},
			report_due = { notify = nothing } }
		local p = { node = node, lead = replicas.new_lead(), is_current = yes, may_write = yes, assignment = {
			version = 1, owner_id = "b1", replicas = { { id = "b1", in_sync = true }, { id = "b2" } } } }
		node.view.set_aside_index.b2, p.lead.confirmed, now = 8, true, 0
		replicas.read_assignment(p)
		for leo = 2, 6 do -- Each of b2's writes takes three seconds.
			now = 3 * leo
			replicas.advance(p, leo)
			replicas.fetched(p, "b2", leo - 1, registration)
		end
		assert(p.lead.acked == expected, p.lead.acked)
	end
end

function cases.a_follower_that_is_kept_out_is_reported_but_cannot_be_added()
	local node = { id = "b1", driver = {}, contacts = {}, unreported = queue.new(), view = view.new(),
		session = { protocol_6 = true, terms = { heartbeat_ms = 3000, lease_ms = 9000 } },
		report_due = { wait = coroutine.yield, notify = nothing } }
	local p = { node = node, epoch = 1, term = "1", lead = replicas.new_lead(), is_current = yes, may_write = yes,
		assignment = { version = 1, owner_id = "b1", replicas = { { id = "b1", in_sync = true }, { id = "b2" } } } }
	local sent, turn = {}, coroutine.wrap(replicas.run)
	api.request = function(_, _, _, request)
		for _, report in ipairs(request.body.reports) do
			table.insert(sent, ("%d %d %s"):format(report.leo, report.lag_ms, report.in_sync))
		end
	end
	node.view.members.b2 = { withheld = { in_sync = true, measures = { { floor = 1 } } } }
	p.lead.confirmed, now = true, 0
	replicas.read_assignment(p)
	replicas.advance(p, 0)
	replicas.fetched(p, "b2", 0)
	for leo, fetch_s in ipairs { 3.5, 0.25 } do
		now = 10 * leo
		replicas.advance(p, leo)
		now = now + fetch_s
		replicas.fetched(p, "b2", leo)
		turn(node)
	end
	assert(table.concat(sent, ", ") == "0 3500 nil, 1 250 true", table.concat(sent, ", "))
end

function cases.a_slow_takeover_is_not_the_lag_of_a_follower()
	local node = { id = "b1", driver = {}, contacts = {}, unreported = queue.new(), view = view.new(),
		session = { terms = { heartbeat_ms = 3000, lease_ms = 9000 } },
		report_due = { wait = coroutine.yield, notify = nothing } }
	local p = { node = node, epoch = 1, term = "1", lead = replicas.new_lead(), is_current = yes, may_write = yes,
		assignment = { version = 1, owner_id = "b1",
			replicas = { { id = "b1", in_sync = true }, { id = "b2", in_sync = true } } } }
	local lags, turn = {}, coroutine.wrap(replicas.run)
	api.request = function(_, _, _, request)
		for _, report in ipairs(request.body.reports) do
			lags[#lags + 1] = report.replica == "b2" and report.lag_ms or nil
		end
	end
	now = 0
	replicas.read_assignment(p)
	for _, second in ipairs { 20, 23 } do -- The driver needs 20 seconds to open its log.
		now = second
		replicas.advance(p, 5)
		turn(node)
	end
	assert(table.concat(lags, ", ") == "0, 3000", table.concat(lags, ", "))
end

local function leader_with_reports(replica_list)
	local node = { id = "b1", driver = {}, contacts = {}, unreported = queue.new(), view = view.new(),
		session = { protocol_6 = true, terms = { heartbeat_ms = 3000, lease_ms = 9000 } },
		report_due = { wait = coroutine.yield, notify = nothing } }
	local p = { node = node, role = "lead", epoch = replica_list and 1 or 0, term = "1", is_current = yes,
		may_write = yes, lead = replica_list and replicas.new_lead(),
		assignment = { version = 1, owner_id = "b1", replicas = replica_list } }
	local sent, turn = {}, coroutine.wrap(replicas.run)
	api.request = function(_, _, _, request)
		for _, report in ipairs(request.body.reports) do
			if (report.lag_ms or 0) > 0 then
				table.insert(sent, ("%s %d in %d"):format(report.replica, report.lag_ms, report.leader_epoch))
			end
		end
	end
	now = 0
	return p, function() turn(node) end, sent
end

function cases.the_owner_of_an_unreplicated_partition_reports_its_slow_writes()
	local p, turn, sent = leader_with_reports(nil)
	for _, seconds in ipairs { 0.5, 2.5, 0.5 } do
		now = now + seconds
		replicas.note_write(p, seconds)
		turn()
	end
	p.node.session.protocol_6 = false
	replicas.note_write(p, 3)
	turn()
	assert(table.concat(sent, ", ") == "b1 2500 in 0", table.concat(sent, ", "))
end

function cases.a_wait_is_reported_again_as_it_grows()
	local p, turn, sent = leader_with_reports { { id = "b1", in_sync = true }, { id = "b2", in_sync = true } }
	replicas.read_assignment(p)
	replicas.advance(p, 0)
	replicas.fetched(p, "b2", 0)
	replicas.advance(p, 1)
	for half_seconds = 1, 5 do
		now = half_seconds / 2
		turn()
	end
	assert(table.concat(sent, ", "):find("b2 1000 in 1, b2 2000 in 1$"), table.concat(sent, ", "))
end

for name, case in pairs(cases) do
	local ok, problem = pcall(case)
	print(ok and "ok" or "failed", name, problem or "")
end
