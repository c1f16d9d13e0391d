-- The time that the `veena` command takes to start and to print long lists, against the last release's command.
-- Both use the same server, and their output is discarded. The parts are `start`, and the `lists` below.

local harness = require "cluster.harness"
local measure = require "bench.measure"
local release = require "cluster.release"

local PROGRAMS = { os.getenv("VEENA"), (assert(release.veena, release.missing)) }
local TOPICS = measure.sized(100000, 1000) -- of three partitions
local STARTS = measure.sized(100, 5)       -- in one turn, because CPU time is counted in steps of 10 ms
local LISTS = { "assignments", "topics", "dump" }
local GOAL = 1.1                           -- no slower than the last release, with a tenth for noise

-- Returns the elapsed time and the CPU time of one run, in ms.
local function time_runs(node, program, words, count)
	local began_ms, cpu_us = harness.proc.now_ms(), measure.children_us()
	assert(os.execute(("for i in $(seq %d); do '%s' --url 127.0.0.1:%d %s >/dev/null || exit; done")
		:format(count, program, node.http_port, words)), words)
	return (harness.proc.now_ms() - began_ms) / count, (measure.children_us() - cpu_us) / 1000 / count
end

local function compare(node, words, count, goal)
	local elapsed, cpu = { {}, {} }, { {}, {} }
	for turn = 1, measure.turns do
		for i = 1, 2 do
			local side = (turn + i) % 2 + 1
			elapsed[side][turn], cpu[side][turn] = time_runs(node, PROGRAMS[side], words, count)
		end
	end
	for side, name in ipairs { "new", "old" } do
		local median_ms = measure.median(elapsed[side]) -- This sorts them.
		measure.say("veena %s, %s: %.1f ms (%.1f to %.1f), CPU %.1f ms", words, name, median_ms, elapsed[side][1],
			elapsed[side][measure.turns], measure.median(cpu[side]))
	end
	local what = ("veena %s: time against the last release"):format(words)
	local ratio = measure.median(elapsed[1]) / measure.median(elapsed[2])
	if goal then measure.goal_most(what, ratio, goal) else measure.report(what, ratio) end
	measure.report(("veena %s: CPU time against the last release"):format(words),
		measure.median(cpu[1]) / measure.median(cpu[2]))
end

measure.part("start", { nodes = 1, alone = true }, function(c)
	c:start()
	compare(c.nodes[1], "--version", STARTS, GOAL)
	compare(c.nodes[1], "status", STARTS)
end)

-- The lists share one server, which takes a while to fill.
local wanted = {}
for _, words in ipairs(LISTS) do
	if measure.is_wanted(words) or measure.is_wanted("lists") then table.insert(wanted, words) end
end
measure.part("lists", { group = wanted[1], nodes = 1, alone = true, flags = { "--log-level", "error" } }, function(c)
	c:start()
	measure.load(c.nodes[1].http_port, 64, "count", TOPICS, "POST", "/v1/topics", '{"name":"bench-%","partitions":3}')
	for _, words in ipairs(wanted) do compare(c.nodes[1], words, 1, words == "assignments" and GOAL or nil) end
end)

measure.finish()
