-- What deploys and crashes cost under `veena worker`, with 8 workers, 64 shards and default timings.
--
-- The figures do not rely on what veena reports. A shard counts as running while the kernel lists its port as
-- listening, and has two owners if a command starts while an earlier one still holds the shard's file lock.

local kit = require "veena.conformance.kit"
local process = require "veena.conformance.process"
local uv = require "luv"

local WORKERS, SHARDS, FAILOVER_S = 8, 64, 10
local SLOW_START_S, CRASH_AFTER_S, CRASH_LOOP_S, BAD_RELEASE_S = 8, 3, 300, 60
local SAMPLE_S, QUIET_S = 0.1, 15
local FIRST_PORT, PORTS_PER_WORKER = 3000, 100 -- A worker's probe has the last of its ports.

local w, started ---@type conformance.World, integer

local function server(delay_s) return { "--ready-port", "--", "lua5.4", "tests/workers/server.lua", delay_s } end

-- `words` are the further options and the command. A worker that replaces `old` has its name and its ports.
local function start(words, old)
	started = started + (old and 0 or 1)
	local number, urls = old and old.number or started, {}
	local port, name = FIRST_PORT + number * PORTS_PER_WORKER, "w" .. number
	local probe = ("%s:%d"):format(w.host, port + PORTS_PER_WORKER - 1)
	for i = 1, 3 do urls[i] = ("http://%s:%d"):format(w.host, w.servers[1 + (number + i) % 3].http_port) end
	local argv = { uv.exepath(), "worker", "--topic", "jobs", "--name", name, "--http", probe, "--shard-ports",
		"--addr", w.host .. ":" .. port, table.unpack(words) }
	argv.env = { VEENA_URL = table.concat(urls, ","), VEENA_TOKEN_FILE = w.dir .. "/token", WORKER_HOST = w.host }
	local log = ("%s/%s.log"):format(w.dir, name)
	return { number = number, name = name, probe = probe, log = log, process = process.start(w, argv, log) }
end

local function is_ready(worker)
	w:sleep(0.5)
	return (pcall(kit.run, { "curl", "-fs", "--noproxy", "*", "http://" .. worker.probe .. "/readyz" }))
end

local function await_ready(worker)
	w:wait(worker.name .. " did not become ready", function() return is_ready(worker) end)
	return worker
end

local function stop(worker)
	uv.kill(worker.process.pid, "sigterm")
	assert(w:wait(worker.name .. " did not exit", function() return worker.process.status end) == 0)
end

local function count_running()
	local address = ("%08X"):format(string.unpack("=I4", string.char(w.host:match("(%d+).(%d+).(%d+).(%d+)"))))
	local seen, count = {}, 0
	for hex in kit.read_file("/proc/net/tcp"):gmatch(address .. ":(%x+) 0+:0+ 0A") do
		local offset = tonumber(hex, 16) - FIRST_PORT
		local number, shard = offset // PORTS_PER_WORKER, offset % PORTS_PER_WORKER
		if number >= 1 and number <= started and shard < SHARDS and not seen[shard] then
			seen[shard], count = true, count + 1
		end
	end
	return count
end

local function settle()
	local since = kit.now()
	w:wait("the fleet did not settle", function()
		if count_running() < SHARDS then since = kit.now() end
		return kit.now() - since > QUIET_S
	end)
end

-- Returns the percentage of shards that ran at the worst moment of `fn`, and that of shard time which was lost.
local function measure(fn)
	local least, lost_s, began, is_done = SHARDS, 0, kit.now(), false
	w:spawn(function()
		local last = began
		while not is_done and not w.ended do
			local count, now = count_running(), kit.now()
			least, lost_s, last = math.min(least, count), lost_s + (SHARDS - count) * (now - last), now
			kit.sleep(SAMPLE_S)
		end
	end)
	fn()
	is_done = true
	return 100 * least / SHARDS, 100 * lost_s / SHARDS / (kit.now() - began)
end

local function start_fleet(f, words)
	local fleet = {}
	for i = 1, WORKERS do fleet[i] = start(words) end
	for _, worker in ipairs(fleet) do
		w:wait(worker.name .. " did not register", function() return kit.read_file(worker.log):find("waiting for") end)
	end
	f:create_topic(SHARDS)
	for _, worker in ipairs(fleet) do await_ready(worker) end
	return fleet
end

-- One step of a Deployment's rollout.
local function surge(old, words)
	local new = await_ready(start(words))
	stop(old)
	return new
end

-- One step of a rollout with systemd.
local function restart(old, words)
	stop(old)
	return await_ready(start(words, old))
end

local rows = {}

function rows.rollout(f)
	local fleet = start_fleet(f, server(SLOW_START_S))
	settle()
	for _, way in ipairs{ { "the new worker first", surge }, { "restarting in place", restart } } do
		local worst, lost = measure(function()
			for i, old in ipairs(fleet) do fleet[i] = way[2](old, server(SLOW_START_S)) end
			settle()
		end)
		print(("rollout with a start of %d s, %s: %.1f%% of shards ran at the worst moment, %.1f%% of shard time lost")
			:format(SLOW_START_S, way[1], worst, lost))
	end
end

function rows.bad(f)
	start_fleet(f, server(0))
	settle()
	local worst, lost = measure(function()
		local bad, deadline = start{ "--", "false" }, kit.now() + BAD_RELEASE_S
		while kit.now() < deadline do assert(not is_ready(bad), "the bad release became ready") end
	end)
	settle()
	local cause
	for _, reason in ipairs(w.servers:call("GET", "/v1/health").reasons) do
		if reason.message:find("exited with status 1") then cause = reason.message end
	end
	print(("bad release: its first worker stayed unready for %d s, and all shards run again; %.1f%% ran at the worst "
		.. "moment, %.1f%% of shard time lost\n  health: %s")
		:format(BAD_RELEASE_S, worst, lost, assert(cause, "health does not name the cause")))
end

function rows.crash(f)
	local words = { table.unpack(server(0), 2) }
	local victim = start_fleet(f, words)[1]
	settle()
	local _, lost = measure(function()
		for _ = 1, CRASH_LOOP_S // CRASH_AFTER_S do
			victim.process:kill()
			victim = start(words, victim)
			w:sleep(CRASH_AFTER_S)
		end
	end)
	print(("one worker crashes every %d s for %d s: %.2f%% of shard time lost"):format(CRASH_AFTER_S, CRASH_LOOP_S, lost))
end

-- Every descendant inherits the lock. Shard 0 runs Celery beat, and the others take turns with the wrappers.
local WRAPPERS = [[exec 9>>"$0/lock-$SHARD_NUMBER"
if flock -n 9; then echo alone; else echo overlap; fi >>"$0/starts"
job="lua5.4 tests/workers/server.lua 0"
case $SHARD_NUMBER,$((SHARD_NUMBER % 3)) in
0,*) $job & timeout 1h /usr/bin/python3 -m celery -b memory:// beat -l info -s "$0/beat-$$" >>"$0/beat.log" 2>&1 ;;
*,0) timeout 1h $job ;;
*,1) setsid -w $job ;;
*,2) (setsid $job &); sleep 3600 ;;
esac
exit 1]]

function rows.owners(f)
	local words = { "--ready-port", "--", "sh", "-c", WRAPPERS, w.dir }
	local function count(file, text) return select(2, kit.read_file(w.dir .. "/" .. file):gsub(text, "")) end
	local fleet = start_fleet(f, words)
	w:wait("Celery beat did not start", function() return count("beat.log", "beat: Starting") > 0 end)
	for i, old in ipairs(fleet) do fleet[i] = surge(old, words) end
	uv.kill(fleet[1].process.pid, "sigkill")
	uv.kill(fleet[2].process.pid, "sigstop")
	settle()
	print(("timeout, setsid, a double fork and Celery beat, in a rollout, a kill and a freeze: %d of %d starts had two "
		.. "owners; Celery beat started %d times")
		:format(count("starts", "overlap"), count("starts", "\n"), count("beat.log", "beat: Starting")))
	assert(count("starts", "overlap") == 0, "a shard had two owners")
end

for name in (os.getenv("ROWS") or "rollout bad crash owners"):gmatch("%S+") do
	local row = assert(rows[name], "ROWS has an unknown name: " .. name)
	require "run"(FAILOVER_S, "false", function(f)
		w, started = f.world, 0
		row(f)
	end)
end
