-- Tests of how veena.member paces copies, with a scripted source and clock. copy_pacing_spec.lua runs them.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local pacer = require "veena.member.pacer"
local registration = require "veena.member.registration"
local view = require "veena.member.view"

local KB, MB = 1000, 1000000
local TICK_S = 0.2

local now = 0
local cases = {}
loop.now = function() return now end
view.topic = function() return { min_in_sync = 2 } end

local function new_node(rate)
	return { id = "b", driver = { copy_rate = true }, session = { terms = { heartbeat_ms = 3000, max_copy_rate = rate } } }
end

local function new_follower(node, ...)
	return { node = node, role = "follow", assignment = { replicas = { { id = "a", in_sync = true }, ... } } }
end

local function new_copies(node, count, backlog, write_rate)
	local copies = {}
	for i = 1, count do
		copies[i] = new_follower(node, { id = "c", in_sync = true }, { id = "b", coming = true })
		copies[i].source = { backlog = backlog, write_rate = write_rate, advanced_at = now, longest_pause = 0 }
	end
	return copies
end

-- Each request is answered one tick later, with whole records. Returns how fast the backlog has shrunk.
local function run(copies, seconds)
	local gained = 0
	for _ = 1, seconds / TICK_S do
		now = now + TICK_S
		for _, p in ipairs(copies) do
			local s = p.source
			local before = s.backlog
			s.backlog = s.backlog + math.floor(s.write_rate * TICK_S)
			if s.quota and s.quota > 0 then
				local bytes = math.min(s.backlog, math.max(KB, s.quota // KB * KB))
				s.backlog = s.backlog - bytes
				s.longest_pause = math.max(s.longest_pause, now - s.advanced_at)
				s.advanced_at = now
				pacer.received(p, bytes, s.backlog)
			end
			s.quota = pacer.quota(p) or 1000 * MB
			gained = gained + before - s.backlog
		end
	end
	return gained / seconds
end

local function expect_rate(copies, rate)
	run(copies, 10)
	local measured = run(copies, 200)
	assert(math.abs(measured / rate - 1) < 0.05, measured)
end

function cases.the_backlog_shrinks_at_the_rate_however_fast_it_is_written()
	for _, count in ipairs { 1, 6 } do
		for _, write_rate in ipairs { 0, 2 * MB // count, 10 * MB // count } do
			expect_rate(new_copies(new_node(MB), count, 1000 * MB, write_rate), MB)
		end
	end
end

function cases.every_copy_advances_and_ends_at_any_rate()
	local copies = new_copies(new_node(1), 6, 100 * KB, 0)
	run(copies, 30)
	assert(copies[1].source.backlog > 50 * KB)
	run(copies, 400)
	for _, p in ipairs(copies) do assert(p.source.backlog == 0 and p.source.longest_pause < 3 + 3 * TICK_S) end
end

function cases.a_changed_rate_applies_at_once()
	local node = new_node(100 * MB)
	local copies = new_copies(node, 3, 100000 * MB, 0)
	for _, rate in ipairs { 50 * MB, 200 * MB } do
		run(copies, 1)
		node.session.terms.max_copy_rate = rate
		expect_rate(copies, rate)
	end
	node.session.terms.max_copy_rate = nil
	assert(pacer.quota(copies[1]) == nil)
end

function cases.the_limit_ends_before_writes_wait_for_the_copy()
	local p = new_copies(new_node(MB), 1, 100 * MB, 2 * MB)[1]
	repeat
		assert(p.source.backlog > 2 * (MB + 2 * MB))
		run({ p }, TICK_S)
	until not pacer.quota(p)
	assert(p.source.backlog < 20 * MB)
end

function cases.only_the_copy_of_a_move_is_limited()
	local node = new_node(MB)
	local in_sync = { id = "c", in_sync = true }
	local coming = { id = "b", coming = true }
	for _, p in ipairs { new_follower(node, in_sync, coming), { node = node, role = "copy", move = {} } } do
		assert(pacer.rate(p) == MB and pacer.quota(p))
	end
	for _, p in ipairs {
		new_follower(node, in_sync, { id = "b" }),
		new_follower(node, { id = "c" }, coming),
		new_follower(node, in_sync, { id = "d", eligible = true }, coming),
		{ node = node, role = "copy", move = { final = true } },
		{ node = { driver = {}, session = node.session }, role = "copy", move = {} },
	} do
		assert(not pacer.rate(p) and not pacer.quota(p))
	end
end

function cases.only_a_driver_that_accepts_the_rate_declares_it()
	api.request = function() end
	for _, accepts in ipairs { true, false } do
		local node = { options = { dir = "/nonexistent" }, driver = { copy_rate = accepts } }
		registration.send(node, "/")
		assert(accepts == (table.concat(node.registering.features, " "):find("copy_rate") ~= nil))
	end
end

for name, case in pairs(cases) do
	case()
	print("ok", name)
end
