-- Tests of veena.member.loop, which needs the command's own modules. agent_spec.lua runs them with `veena run`.

local descriptors = require "veena.member.descriptors"
local heap = require "veena.member.heap"
local loop = require "veena.member.loop"
local uv = require "luv"

local cases = {}

function cases.a_start_that_fails_resumes_nothing_later()
	local late
	for _, start in ipairs { function(done) late = done; error("raised") end, function() return nil, "returned" end,
		function(done) done(); error("raised") end } do
		assert(not pcall(loop.await, start, 0.01))
	end
	late("late")
	local began = loop.now()
	assert(loop.await(function() end, 0.05) == nil and loop.now() - began > 0.04)
	assert(not pcall(loop.execute, { "/nonexistent" }))
end

function cases.a_semaphore_is_bounded_and_fair()
	local take, order, inside, most = loop.semaphore(3), {}, 0, 0
	for i = 1, 50 do
		loop.spawn(function()
			local _ <close> = take()
			order[#order + 1], inside = i, inside + 1
			most = math.max(most, inside)
			loop.sleep(0)
			inside = inside - 1
		end)
	end
	repeat loop.sleep(0.01) until #order == 50
	for i = 1, 50 do assert(order[i] == i) end
	assert(most == 3)
end

function cases.a_backlog_delays_no_other_priority()
	local left, left_at_timer = 300, nil
	for _ = 1, left do
		loop.spawn_at("bulk", function()
			uv.sleep(1)
			left = left - 1
		end)
	end
	loop.spawn_at("urgent", function()
		loop.sleep(0)
		left_at_timer = left
	end)
	repeat loop.sleep(0.01) until left == 0
	assert(left_at_timer > 250, left_at_timer)
end

function cases.a_long_loop_does_not_slow_a_mutex()
	local lock, left, slices = loop.mutex(), 1000, 0
	loop.spawn_at("bulk", function()
		local _ <close> = lock()
		for _ = 1, left do
			loop.spawn(function()
				local _ <close> = lock()
				left = left - 1
			end)
		end
		loop.sleep(0)
		loop.spawn(function()
			while left > 0 do
				uv.sleep(6) -- a whole slice
				slices = slices + 1
				loop.pause()
			end
		end)
	end)
	repeat loop.sleep(0.01) until left == 0
	assert(slices < 500, slices)
end

function cases.the_heap_keeps_its_order()
	math.randomseed(1)
	local items, all = {}, {}
	for i = 1, 64 do all[i] = {} end
	for _ = 1, 5000 do
		local item = all[math.random(#all)]
		if math.random(3) == 1 then heap.remove(items, item) else heap.put(items, item, math.random(100)) end
		for at, one in ipairs(items) do assert(one.heap_at == at and (at == 1 or items[at // 2].due <= one.due)) end
	end
end

function cases.children_inherit_no_descriptor()
	descriptors.setup()
	for _, run in ipairs { function(test) return loop.execute { "sh", "-c", test } end, os.execute,
		function(test) return io.popen(test):close() end } do
		local _ <close> = assert(io.open("/dev/zero"))
		assert(run("! ls -l /proc/$$/fd | grep -q /dev/zero"))
	end
end

loop.run(function()
	for name, case in pairs(cases) do
		local ok, problem = pcall(case)
		print(ok and "ok" or "failed", name, problem or "")
	end
	os.exit(true)
end)
