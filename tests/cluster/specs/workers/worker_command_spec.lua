-- `veena worker`: its commands, and that they end in time whichever of its processes fails.

local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, set_up, start, route = harness.proc, workers.OPTIONS, workers.set_up, workers.start, workers.route
local write, wait_for, is_running, wait_ended = workers.write, workers.wait_for, workers.is_running, workers.wait_ended

-- A command's parent is its reaper, whose parent is the supervisor.
local FIND_SUPERVISOR = "read -r _ _ _ supervisor _ </proc/$PPID/stat\n"

-- It ignores SIGTERM, and so does its child, which has its own session and logs work.
local STUBBORN = FIND_SUPERVISOR .. [[trap 'echo "term $SHARD_TOKEN" >>"$0"' TERM
setsid sh -c 'trap "" TERM; echo "pids $PPID $$ $1" >>"$0"
	while :; do echo "work $SHARD_TOKEN" >>"$0"; sleep 0.2; done' "$0" $supervisor &
while :; do wait; done]]

-- Runs the text as the executable ./job. The worker's output goes to job.out.
local function start_file(c, text, preload)
	write(c.dir .. "/job", text)
	write(c.dir .. "/job.out", "")
	require "cluster.shell"(c):start("chmod +x job; VEENA_TOKEN=" .. c.token
		.. (preload and ' LD_PRELOAD=$(cd "$OLDPWD"; realpath ' .. package.searchpath(preload, package.cpath) .. ")" or "")
		.. " exec veena worker --topic jobs -- ./job >>job.out 2>&1")
end

-- Returns the pids of the first two commands and of their supervisor.
local function start_two_jobs(c, preload)
	start_file(c, "#!/bin/sh\n" .. FIND_SUPERVISOR .. 'echo "pids $$ $supervisor" >>work.log; exec sleep 100', preload)
	return wait_for(c.log, "pids (%d+) %d+\npids (%d+) (%d+)")
end

describe("veena worker", function()
	harness.case("runs a command per shard, without credentials, and again when the topic grows", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 2 })
		local w = start(c, "a", FIND_SUPERVISOR .. [[worker=$(cut -d' ' -f4 /proc/$supervisor/stat)
			cat /proc/$$/environ /proc/$PPID/environ /proc/$supervisor/environ /proc/$worker/environ | grep -ao VEENA_
			echo "$SHARD_TOPIC $SHARD_NUMBER $SHARD_COUNT $SHARD_TOKEN"
			trap 'printf "no line end" >&2; exit' TERM; sleep 600 & wait]])
		local token = wait_for(w.out, "\njobs/0: jobs 0 2 (%d+)\n")
		assert.equal(route(n).token, tonumber(token))
		wait_for(w.out, "\njobs/1: jobs 1 2 %d+\n")
		n:patch("/v1/topics/jobs", { partitions = 3 }, 200)
		for shard = 0, 2 do wait_for(w.out, ("\njobs/%d: jobs %d 3 %%d+\n"):format(shard, shard)) end
		proc.kill(w.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(w.pid, 60000)))
		assert.matches("\njobs/0: no line end\n", harness.read(w.out))
		assert.not_matches("VEENA_", harness.read(w.out))
		assert.not_matches('"a%-', n:get("/v1/cluster/members", 200).body)
	end)

	harness.case("kills a group that outlasts its grace, and only then hands over", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local a = start(c, "a", STUBBORN, "--grace", "300ms")
		local parent, child = wait_for(c.log, "pids (%d+) (%d+)")
		local old = route(n).token
		wait_for(start(c, "b", 'echo "next $SHARD_TOKEN" >>"$0"; exec sleep 600').out, "registered")
		proc.kill(a.pid, proc.SIGTERM)
		assert.is_true(tonumber((wait_for(c.log, "term " .. old .. ".*next (%d+)\n$"))) > old)
		assert.is_falsy(is_running(parent) or is_running(child))
		assert.equal(0, (proc.wait(a.pid, 60000)))
	end)

	harness.case("sends SIGTERM to descendants that left its group, before a restart or an exit", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		write(c.log .. ".job", [[trap 'trap "" TERM; sleep 0.7; echo term >>"$1"; exit' TERM
			echo "job $$" >>"$1"; while :; do sleep 1; done]])
		local w = start(c, "a", [[echo "main $$" >>"$0"
			setsid sh "$0.job" "$0" & (setsid sh "$0.job" "$0" &); timeout 100 sh "$0.job" "$0"; true]], "--grace", "1h")
		local started, stopped = "main (%d+)\n" .. ("job (%d+)\n"):rep(3), ("term\n"):rep(3)
		proc.kill(tonumber((wait_for(c.log, started))), proc.SIGKILL)
		local pids = { wait_for(c.log, started .. stopped .. started) }
		assert(os.execute("kill -HUP " .. w.pid))
		assert.equal(0, (proc.wait(w.pid, 60000)))
		assert.matches(stopped .. "$", harness.read(c.log))
		for _, pid in ipairs(pids) do assert.is_falsy(is_running(pid)) end
	end)

	-- The runner waits for its job, as RQ does. The job ends on SIGTERM, or once the test lets it finish.
	local RUNNER = [[trap 'echo "runner term" >>"$0"' TERM
		setsid sh -c 'trap "echo job term >>$0; exit" TERM; echo job started >>"$0"
			until [ -e "$0.finish" ]; do sleep 0.05; done; echo job done >>"$0"' "$0" &
		until wait; do :; done]]
	local WRAPPER = 'sh -c "$(cat "$0.sh")" "$0"; true'

	for name, script in pairs { ["a command"] = RUNNER, ["a program under a wrapper script"] = WRAPPER } do
		local tag = script == WRAPPER and "" or " #extended"
		harness.case(("lets %s finish a job in another process group"):format(name) .. tag, OPTIONS, function(c)
			set_up(c, 20, { partitions = 1 })
			write(c.log .. ".sh", RUNNER)
			local w = start(c, "a", script, "--grace", "1h")
			wait_for(c.log, "job started")
			proc.kill(w.pid, proc.SIGTERM)
			wait_for(c.log, "runner term")
			proc.sleep_ms(300) -- A wrong SIGTERM needs time to arrive.
			write(c.log .. ".finish", "")
			assert.equal(0, (proc.wait(w.pid, 60000)))
			assert.equal("job started\nrunner term\njob done\n", harness.read(c.log))
		end)
	end

	for name, options in pairs { ["shortly before SIGKILL"] = { "--grace", "3s" },
		["at once with --term-all"] = { "--grace", "1h", "--term-all" } } do
		harness.case("sends SIGTERM to a job that its command waits for, " .. name, OPTIONS, function(c)
			set_up(c, 20, { partitions = 1 })
			local w = start(c, "a", RUNNER, table.unpack(options))
			wait_for(c.log, "job started")
			proc.kill(w.pid, proc.SIGTERM)
			assert.equal(0, (proc.wait(w.pid, 60000)))
			assert.matches("job term", harness.read(c.log))
			assert.equal(1, select(2, harness.read(c.log):gsub("runner term", "")))
		end)
	end

	-- The job is in the runner's own group, as Celery's pool is.
	local POOL = RUNNER:gsub("setsid ", "")

	harness.case("lets a command finish a job in its own group with --term-main", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", POOL, "--grace", "1h", "--term-main")
		wait_for(c.log, "job started")
		proc.kill(w.pid, proc.SIGTERM)
		wait_for(c.log, "runner term")
		proc.sleep_ms(300) -- A wrong SIGTERM needs time to arrive.
		write(c.log .. ".finish", "")
		assert.equal(0, (proc.wait(w.pid, 60000)))
		assert.equal("job started\nrunner term\njob done\n", harness.read(c.log))
	end)

	for name, case in pairs { ["once the command has exited"] = { (POOL:gsub("' TERM", "; exit' TERM")), "1h" },
		["shortly before SIGKILL"] = { POOL, "3s" } } do
		local tag = name == "once the command has exited" and "" or " #extended"
		harness.case("sends SIGTERM to the rest of the group with --term-main " .. name .. tag, OPTIONS, function(c)
			set_up(c, 20, { partitions = 1 })
			local w = start(c, "a", case[1], "--grace", case[2], "--term-main")
			wait_for(c.log, "job started")
			proc.kill(w.pid, proc.SIGTERM)
			assert.equal(0, (proc.wait(w.pid, 60000)))
			assert.matches("^job started\nrunner term\n.*job term\n", harness.read(c.log))
		end)
	end

	harness.case("sends SIGTERM to the jobs that a wrapped program leaves behind #extended", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		write(c.log .. ".sh", (RUNNER:gsub("' TERM", "; sleep 0.3; exit' TERM")))
		local w = start(c, "a", WRAPPER, "--grace", "1h")
		wait_for(c.log, "job started")
		proc.kill(w.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(w.pid, 60000)))
		assert.equal("job started\nrunner term\njob term\n", harness.read(c.log))
	end)

	harness.case("restarts only its own command when a reaper is killed, and wakes a frozen one", OPTIONS, function(c)
		set_up(c, 20, { partitions = 2 })
		local w = start(c, "a", STUBBORN, "--grace", "100ms")
		local parent, child, other = wait_for(c.log, "pids (%d+) (%d+).*pids (%d+)")
		local function reaper_of(pid) return tonumber((wait_for("/proc/" .. pid .. "/status", "PPid:%s(%d+)"))) end
		proc.kill(reaper_of(parent), proc.SIGKILL)
		wait_for(w.out, "restarting it")
		assert.is_falsy(is_running(parent) or is_running(child))
		assert.is_true(is_running(other))
		harness.freeze(reaper_of(other))
		proc.kill(w.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(w.pid, 60000)))
		for pid in harness.read(c.log):gmatch("pids %d+ (%d+)") do assert.is_falsy(is_running(pid)) end
	end)

	local UNSHARE = "unshare --user --map-user=1000 --pid --fork --mount-proc --kill-child "
	if os.execute(UNSHARE .. "true 2>/dev/null") then
		harness.case("as PID 1 reaps orphans, and shares its output but not its credentials", OPTIONS, function(c)
			set_up(c, 20, { partitions = 1 })
			write(c.dir .. "/job", FIND_SUPERVISOR .. [[
				if mkdir once; then setsid sleep 100 & kill -9 $supervisor; wait; fi
				cat /proc/[0-9]*/environ | grep -ao VEENA_
				echo "left: $(ps -eo stat,comm | grep -c '^Z\|sleep')" >>/proc/1/fd/1
				if mkdir signalled; then kill -USR2 1; sleep 100; fi
				if mkdir reloaded; then veena reload 1; sleep 100; fi
				kill 1; sleep 100]])
			require "cluster.shell"(c):start(("VEENA_TOKEN=%s %s veena worker --topic jobs -- sh job >>work.log 2>&1; "
				.. "echo status $? >>work.log"):format(c.token, UNSHARE))
			assert.same({ "0", "0" }, { wait_for(c.log, "\nleft: (%d+).*\nstatus (%d+)") })
			assert.matches("reloading.*reloading", harness.read(c.log))
			assert.not_matches("VEENA_", harness.read(c.log))
		end)
	else
		pending("as PID 1: user namespaces are not available")
	end

	harness.case("passes Python's output on unchanged with --no-prefix", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local _, out = require "cluster.shell"(c):start("unset PYTHONUNBUFFERED; VEENA_TOKEN=" .. c.token ..
			[[ exec veena worker --topic jobs --no-prefix -- /usr/bin/python3 -c 'import time; print({}); time.sleep(100)']])
		wait_for(out, "\n{}\n")
	end)

	harness.case("leaves on SIGTERM although nothing reads its own log", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		require "cluster.shell"(c):start(("mkfifo full; exec 3<>full; dd if=/dev/zero of=full oflag=nonblock; "
			.. "VEENA_TOKEN=%s veena worker --topic jobs -- sh -c 'echo started >>work.log; sleep 100' >full 2>&1 & "
			.. "echo worker $! >>work.log; wait $!; echo status $? >>work.log"):format(c.token))
		proc.kill(tonumber((wait_for(c.log, "worker (%d+).*started"))), proc.SIGTERM)
		assert.equal("0", wait_for(c.log, "status (%d+)"))
	end)

	harness.case("restarts a failing command, and then tries it elsewhere", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local a = start(c, "a", 'sleep 600 & echo "pid $!" >>"$0"; while [ ! -e "$0.go" ]; do sleep 0.1; done; exit 3')
		local orphan = wait_for(c.log, "pid (%d+)")
		local b = start(c, "b", "echo works; exec sleep 600")
		wait_for(b.out, "registered")
		write(c.log .. ".go", "")
		wait_for(b.out, "jobs/0: works")
		assert.matches("status 3; restarting it in 0.5 s.*in 1 s.*releasing the shard after 3", harness.read(a.out))
		assert.is_falsy(is_running(orphan))
	end)

	harness.case("gives a shard up at once if it comes back and fails again", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local a = start(c, "a", "exit 3")
		local between = wait_for(a.out, "releasing the shard(.-)releasing the shard")
		assert.matches("starting with token", between)
		assert.not_matches("restarting it", between)
	end)

	harness.case("leaves nothing behind when one of its processes is frozen and the other killed", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", STUBBORN, "--grace", "100ms")
		local parent, child, supervisor = wait_for(c.log, "pids (%d+) (%d+) (%d+)")
		harness.freeze(w.pid)
		proc.kill(tonumber(supervisor), proc.SIGKILL)
		wait_ended(parent, child)

		proc.kill(w.pid, proc.SIGCONT)
		parent, child, supervisor = wait_for(c.log, "pids .*pids (%d+) (%d+) (%d+)")
		harness.freeze(tonumber(supervisor))
		proc.kill(w.pid, proc.SIGKILL)
		wait_ended(parent, child, supervisor)
	end)

	harness.case("leaves no command behind when the supervisor dies while it starts one #extended", OPTIONS, function(c)
		set_up(c, 20, { partitions = 8 })
		local script = FIND_SUPERVISOR .. [[echo "pid $$" >>"$0"
			read -r args </proc/$supervisor/cmdline; case $args in *__supervisor*) kill -9 $supervisor; esac
			exec sleep 100]]
		for i = 1, 8 do start(c, "w" .. i, script) end
		wait_ended(wait_for(c.log, ("pid (%d+)\n"):rep(16)))
	end)

	harness.case("ends its other commands while the exec of one hangs #extended", OPTIONS, function(c)
		set_up(c, 20, { partitions = 2 })
		local first, second, supervisor = start_two_jobs(c)
		-- A write lease (F_SETLEASE, F_WRLCK) blocks every open of the file, for up to 45 seconds.
		c:spawn { "perl", "-e", [[$| = 1; $SIG{IO} = sub { print "blocked\n" }; open(F, $ARGV[0]) or die;
			sleep 1 until fcntl(F, 1024, 1); print "leased\n"; sleep while 1]], c.dir .. "/job", out = c.log }
		wait_for(c.log, "leased")
		proc.kill(tonumber(first), proc.SIGKILL)
		wait_for(c.log, "blocked")
		proc.kill(tonumber(supervisor), proc.SIGKILL)
		harness.eventually(5000, "the other command has ended", function() return not is_running(second) end)
	end)

	for _, call in ipairs { "fork", "setsid" } do
		for _, victim in ipairs { "supervisor", "worker" } do
			local tag = call == "fork" and victim == "supervisor" and "" or " #extended"
			harness.case(("ends all if the %s dies with a child frozen after %s"):format(victim, call) .. tag,
				OPTIONS, function(c)
				set_up(c, 20, { partitions = 2 })
				local first, second, supervisor = start_two_jobs(c, "frozen_fork")
				local worker = wait_for("/proc/" .. supervisor .. "/status", "PPid:%s(%d+)")
				write(c.dir .. "/freeze-" .. call, "")
				proc.kill(tonumber(first), proc.SIGKILL)
				local frozen = harness.eventually(20000, "a child is frozen", function()
					local pgrep <close> = assert(io.popen("pgrep -r T -P " .. supervisor))
					return pgrep:read("l")
				end)
				proc.kill(tonumber(victim == "worker" and worker or supervisor), proc.SIGKILL)
				wait_ended(second, frozen, supervisor)
			end)
		end
	end

	harness.case("needs no new thread for output, which could fail at the process limit", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", FIND_SUPERVISOR .. 'echo $supervisor $(grep Threads /proc/$supervisor/status); sleep 100')
		local supervisor, before = wait_for(w.out, "(%d+) Threads: (%d+)")
		assert.equal(before, wait_for("/proc/" .. supervisor .. "/status", "Threads:%s(%d+)"))
	end)

	harness.case("reports a command that cannot be executed", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		start_file(c, "#!/missing\n")
		wait_for(c.dir .. "/job.out", "cannot run ./job: No such file")
	end)

	-- The short form has no successor, because a loaded machine may use up the margin between the two.
	for _, fault in ipairs(harness.scaled({ "frozen" }, { "frozen", "killed", "cut off with a frozen supervisor" })) do
		harness.case("ends the group within the lease when it is " .. fault, OPTIONS, function(c)
			local n = set_up(c, harness.scaled(3, 10), { partitions = 1 })
			local w = start(c, "a", STUBBORN, "--grace", "1h")
			local parent, child, supervisor = wait_for(c.log, "pids (%d+) (%d+) (%d+)")
			if fault:find("^cut") then
				harness.freeze(tonumber(supervisor))
				n:pause()
				wait_ended(parent, child, supervisor)
				n:resume()
				return wait_for(c.log, "pids .*pids ")
			end
			local successor = harness.scaled(false, true) and start(c, "b", 'echo next >>"$0"; exec sleep 600')
			proc.kill(w.pid, fault == "killed" and proc.SIGKILL or proc.SIGSTOP)
			wait_ended(parent, child)
			assert.matches("term %d+", harness.read(c.log))
			return successor and wait_for(c.log, "next\n$")
		end)
	end

	harness.case("rejects a wrong command line or grant", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local sh = require "cluster.shell"(c)
		sh:exits(2, "veena worker -- true", "--topic is required")
		sh:exits(2, "veena worker --topic jobs", "COMMAND... is missing")
		sh:exits(1, "veena worker --topic jobs -- ./missing", "./missing is not an executable file")
		sh:exits(1, "veena --token-file missing worker --topic jobs -- true", "--token-file: missing")
		sh:exits(1, "veena agent missing.lua", "missing.lua")
		sh:exits(2, "veena worker --topic jobs --shard-ports -- true", "--shard-ports needs --addr")
		sh:exits(2, "veena worker --topic jobs --ready-port -- true", "--ready-port needs --shard-ports")
		sh:exits(2, "veena worker --topic jobs --ready-timeout 5s -- true", "needs --ready-port or --ready-check")
		sh:exits(2, "veena worker --topic jobs --live-port -- true", "--live-port needs --shard-ports")
		sh:exits(2, "veena worker --topic jobs --live-check ' ' -- true", "must not be empty")
		sh:exits(2, "veena worker --topic jobs --live-interval 5s -- true", "needs --live-port, --live-http or --live-check")
		sh:exits(2, "veena worker --topic jobs --live-http / -- true", "--live-http needs --shard-ports")
		sh:exits(2, "veena worker --topic jobs --addr a:1 --shard-ports --live-http health -- true", "needs a path")
		sh:exits(2, "veena worker --topic jobs --term-main --term-all -- true", "exclude each other")
		sh:exits(2, "veena worker --topic jobs --live-check true --live-failures 0 -- true", "must be positive")
		sh:exits(2, "veena worker --topic jobs --http 8080 -- true", "expected HOST:PORT")
		sh:exits(1, ("veena worker --topic jobs --http 127.0.0.1:%d -- true"):format(c.nodes[1].http_port), "cannot listen")
		sh:exits(1, "VEENA_TOKEN=" .. c.token .. " veena worker --topic other -- true - -", "(forbidden)")
	end)

	for _ in ipairs(harness.scaled({}, { true })) do
		harness.case("carries on through an outage with write_without_lease, but not while frozen", OPTIONS, function(c)
			local n = set_up(c, 3, { partitions = 1, write_without_lease = true })
			local w = start(c, "a", STUBBORN)
			local parent, child = wait_for(c.log, "pids (%d+) (%d+)")
			n:kill()
			wait_for(c.log, ("work %d+\n"):rep(30)) -- two leases
			assert.not_matches("term", harness.read(c.log))
			harness.freeze(w.pid)
			wait_ended(parent, child)
		end)

		harness.case("replaces a frozen supervisor, which would restart no command", OPTIONS, function(c)
			set_up(c, 6, { partitions = 1 })
			start(c, "a", STUBBORN)
			local parent, child, supervisor = wait_for(c.log, "pids (%d+) (%d+) (%d+)")
			harness.freeze(tonumber(supervisor))
			wait_ended(parent, child, supervisor)
			wait_for(c.log, "pids .*pids ")
		end)

		harness.case("stops its commands although nothing reads their output", OPTIONS, function(c)
			set_up(c, 3, { partitions = 1 })
			require "cluster.shell"(c):start(("VEENA_TOKEN=%s veena worker --topic jobs -- sh -c %s > >(exec sleep 30)"
				.. " & echo worker $! >>work.log; wait"):format(c.token, [['trap "" TERM; echo pid $$ >>work.log; exec yes']]))
			local worker, command = wait_for(c.log, "worker (%d+).*pid (%d+)")
			harness.eventually(5000, "the command is blocked", function()
				return harness.read("/proc/" .. command .. "/stat"):find("%) S")
			end)
			proc.kill(tonumber(worker), proc.SIGKILL)
			wait_ended(command)
		end)
	end
end)
