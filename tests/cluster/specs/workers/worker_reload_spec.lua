-- A deploy in place: SIGUSR2 to `veena worker`, and `veena reload`.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, set_up, start = harness.proc, workers.OPTIONS, workers.set_up, workers.start
local write, wait_for = workers.write, workers.wait_for

-- It logs its release. A descendant outlives it for a moment, and it runs once it has made its file.
local JOB = [[release=$(cat "$0.release")
echo "start $SHARD_NUMBER $release" >>"$0"
[ "$release" != "bad$SHARD_NUMBER" ] || exit 3
setsid sh -c 'trap "rm $0.up$SHARD_NUMBER; sleep 0.1; echo end $SHARD_NUMBER >>$0; exit" TERM
	while [ -e "$0.hold" ]; do sleep 0.05; done
	echo "up $SHARD_NUMBER" >>"$0"; touch "$0.up$SHARD_NUMBER"; sleep 100 & wait' "$0" &
exec sleep 100]]

local function owners(n)
	local list = {}
	for i, route in ipairs(n:get("/v1/topics/jobs/routes", 200).json.routes) do
		list[i] = ("%s %d %s"):format(route.leader, route.token, route.alive)
	end
	return list
end

local function set_up_worker(c, shards)
	local n = set_up(c, 20, { partitions = shards })
	write(c.log .. ".release", "v1")
	local w = start(c, "a", JOB, "--ready-check", ("until [ -e %s.up$SHARD_NUMBER ]; do sleep 0.02; done"):format(c.log))
	wait_for(w.out, ": ready\n")
	write(c.log, "")
	return n, w, shell(c)
end

describe("a reload of veena worker", function()
	harness.case("restarts one shard at a time, each after its whole run has ended", OPTIONS, function(c)
		local n, w, sh = set_up_worker(c, 3)
		local before = owners(n)
		write(c.log .. ".release", "v2")
		assert.equal("restarted jobs/0\nrestarted jobs/1\nrestarted jobs/2\n", sh:ok("veena reload " .. w.pid))
		assert.equal("end 0\nstart 0 v2\nup 0\nend 1\nstart 1 v2\nup 1\nend 2\nstart 2 v2\nup 2\n", harness.read(c.log))
		assert.same(before, owners(n))
	end)

	harness.case("warns of each stop that was not clean, and goes on", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 6 })
		local w = start(c, "a", [[case $SHARD_NUMBER in
			0) trap 'exit 0' TERM ;; 1) trap 'exit 143' TERM ;; 3) trap 'exit 37' TERM ;; 4) trap 'kill -ABRT $$' TERM ;;
			5) trap '' TERM ;; esac
			ulimit -c 0; touch "$0.up$SHARD_NUMBER"; sleep 100 & wait]], "--grace", "1s",
			"--ready-check", ("rm %s.up$SHARD_NUMBER"):format(c.log))
		for number = 0, 5 do
			wait_for(w.out, ("jobs/%d: running"):format(number))
		end
		local out = shell(c):ok(("veena reload %d 2>%s.err"):format(w.pid, c.log))
		assert.equal(6, select(2, out:gsub("restarted", "")))
		local warnings = {
			"jobs/3 did not stop cleanly: the command exited with status 37; if it supervises a child process, use --term-main",
			"jobs/4 did not stop cleanly: the command was killed by signal 6; if it supervises a child process, use --term-main",
			"jobs/5 did not stop cleanly: it got SIGKILL before it had ended; if it needs more time, raise --grace",
		}
		assert.equal("warning: " .. table.concat(warnings, "\nwarning: ") .. "\n", harness.read(c.log .. ".err"))
		local log = harness.read(w.out)
		assert.equal(#warnings, select(2, log:gsub("did not stop cleanly", "")))
		assert.matches("jobs/2: stopped because of a reload", log, 1, true)
		assert.not_matches("fail", n:get("/v1/topics/jobs/routes", 200).body)

		proc.kill(w.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(w.pid, 20000)))
		log = harness.read(w.out)
		assert.matches("jobs/5: stopped with SIGKILL because the worker is leaving", log, 1, true)
		assert.equal(2 * #warnings, select(2, log:gsub("did not stop cleanly", "")))
	end)

	harness.case("keeps the cluster healthy while a command finishes its job and starts again", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", [[trap 'echo stopping >>"$0"; until [ -e "$0.done" ]; do sleep 0.05; done; exit' TERM
			touch "$0.up"; sleep 100 & wait]], "--grace", "1h", "--ready-check", ("test -e %s.up -a ! -e %s.hold")
			:format(c.log, c.log))
		wait_for(w.out, ": ready\n")
		local function assert_healthy()
			local health = n:get("/v1/health", 200)
			assert.equal("healthy", health.json.status, health.body)
			return health.body
		end
		n:patch("/v1/settings", { move_stall_s = 1 }, 200)
		write(c.log .. ".hold", "")
		local wait = shell(c):start("veena reload " .. w.pid)
		wait_for(c.log, "stopping")
		for _ = 1, 10 do
			assert.not_matches("shard", assert_healthy())
			proc.sleep_ms(250)
		end
		n:patch("/v1/settings", { move_stall_s = 60 }, 200)
		write(c.log .. ".done", "")
		workers.wait_for_route(n, "fault", "starting")
		assert.matches("shards_starting", assert_healthy())

		n:patch("/v1/settings", { move_stall_s = 1 }, 200) -- A start that really stalls is still reported.
		workers.wait_for_route(n, "fault", "not_started")
		os.remove(c.log .. ".hold")
		assert.equal(0, (wait()))
		assert_healthy()
	end)

	harness.case("waits for the pause of a growing topic, and then detects a bad release", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", [[test ! -e "$0.bad" || exit 3
			trap 'echo stopping >>"$0"; until [ -e "$0.done" ]; do sleep 0.05; done; exit' TERM
			sleep 100 & wait]], "--grace", "1h", "--ready-after", "500ms")
		wait_for(w.out, ": ready\n")
		n:patch("/v1/topics/jobs", { partitions = 2 }, 200)
		wait_for(c.log, "stopping")
		write(c.log .. ".bad", "")
		local wait = shell(c):start("veena reload " .. w.pid)
		wait_for(w.out, "the reload waits until jobs")
		write(c.log .. ".done", "")
		assert.equal(1, (wait()))
	end)

	harness.case("names the worker if it is given one of its descendants", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", 'echo "reaper $PPID" >>"$0"; exec sleep 100')
		local reaper = wait_for(c.log, "reaper (%d+)\n")
		for _, pid in ipairs { reaper, (wait_for("/proc/" .. reaper .. "/status", "PPid:%s(%d+)")) } do
			shell(c):exits(1, "veena reload " .. pid, "run `veena reload " .. w.pid .. "`")
		end
	end)

	harness.case("stops at the first failure, and moves only that shard", OPTIONS, function(c)
		local n, w, sh = set_up_worker(c, 3)
		n:post("/v1/control/rebalance/pause", { reason = "test" })
		wait_for(start(c, "b", "exec sleep 100", "--ready-after", "0").out, "registered")
		local before = owners(n)
		write(c.log .. ".release", "bad1")
		sh:exits(1, "veena reload " .. w.pid,
			"jobs/1 failed: the command exited with status 3; 1 of 3 shards were not restarted")
		harness.eventually(20000, "the shard runs elsewhere", function() return owners(n)[2]:find("^b.* true") end)
		n:post("/v1/control/rebalance/resume")
		assert.not_matches("end 2", harness.read(c.log))

		write(c.log .. ".release", "v1")
		assert.equal("restarted jobs/0\nrestarted jobs/2\n", sh:ok("veena reload " .. w.pid))
		assert.same({ before[1], before[3] }, { owners(n)[1], owners(n)[3] })
	end)

	harness.case("follows a link to the next release, and stops at one that fails its live check", OPTIONS, function(c)
		set_up(c, 20, { partitions = 2 })
		local sh = shell(c)
		local function deploy(release)
			sh:ok(("ln -sfn %s %s/current"):format(release, c.dir))
		end
		for _, release in ipairs { "v1", "v2", "bad" } do
			sh:ok(("mkdir %s/%s"):format(c.dir, release))
			write(("%s/%s/release"):format(c.dir, release), release)
		end
		write(c.dir .. "/v1/token", c.token)
		deploy("v1")
		local out = c.dir .. "/a.out"
		local pid = c:spawn { "sh", "-c", [[veena=$(realpath "$1"); cd "$2/current" &&
			exec "$veena" worker --topic jobs --live-interval 50ms --live-timeout 1h --live-check '! grep bad release' \
			--ready-check 'kill -0 $(cat ../pid$SHARD_NUMBER)' \
			-- sh -c 'echo "$SHARD_NUMBER $(cat release)" >>../work.log; echo $$ >../pid$SHARD_NUMBER; exec sleep 100']],
			"-", os.getenv("VEENA") or "build/veena", c.dir, out = out,
			env = { "VEENA_TOKEN_FILE=token", "VEENA_URL=http://127.0.0.1:" .. c.nodes[1].http_port } }
		wait_for(out, ": ready\n")

		write(c.log, "")
		deploy("v2")
		proc.kill(tonumber(harness.read(c.dir .. "/pid0")), proc.SIGKILL)
		wait_for(out, "restarting it.*jobs/0: running")
		sh:ok("veena reload " .. pid)
		assert.equal("0 v1\n0 v2\n1 v2\n", harness.read(c.log))

		write(c.log, "")
		deploy("missing")
		sh:exits(1, "veena reload " .. pid, "current: no such file or directory; no shard was restarted")
		deploy("bad")
		sh:exits(1, "veena reload " .. pid, "jobs/0 failed: the live check failed 3 times in a row")
		wait_for(c.log, "^0 bad\n.*0 v2\n")
		assert.not_matches("1 ", harness.read(c.log))
	end)

	harness.case("still checks and restarts a command after its release was deleted", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local sh = shell(c)
		sh:ok(("cd %s && mkdir v1 v2 && ln -s v1 current"):format(c.dir))
		local out = c.dir .. "/a.out"
		local pid = c:spawn { "sh", "-c", [[veena=$(realpath "$1"); cd "$2/current" &&
			exec "$veena" worker --topic jobs --live-interval 50ms --live-timeout 1h --live-check "echo check >>$3" \
			--ready-after 0 -- sh -c 'echo "pid $$" >>"$0.pids"; exec sleep 100' "$3"]],
			"-", os.getenv("VEENA") or "build/veena", c.dir, c.log, out = out,
			env = { "VEENA_TOKEN=" .. c.token, "VEENA_URL=http://127.0.0.1:" .. c.nodes[1].http_port } }
		wait_for(out, ": ready\n")
		wait_for(c.log .. ".pids", "pid")
		sh:ok(("ln -sfn v2 %s/current && veena reload %d"):format(c.dir, pid))
		local command = wait_for(c.log .. ".pids", "^pid %d+\npid (%d+)\n")

		sh:ok(("rmdir %s/v1 %s/v2"):format(c.dir, c.dir))
		write(c.log, "")
		wait_for(c.log, ("check\n"):rep(4))
		assert.not_matches("failed", harness.read(out))
		proc.kill(tonumber(command), proc.SIGKILL)
		wait_for(c.log .. ".pids", "^pid %d+\npid %d+\npid ")
		wait_for(out, "v2 no longer exists; starting in the worker's own directory")
	end)

	harness.case("runs again after a signal that arrives meanwhile", OPTIONS, function(c)
		local _, w, sh = set_up_worker(c, 1)
		write(c.log .. ".hold", "")
		assert(os.execute("kill -USR2 " .. w.pid))
		wait_for(c.log, "start 0 v1")
		write(c.log .. ".release", "v2")
		local wait = sh:start("veena reload " .. w.pid)
		os.remove(c.log .. ".hold")
		assert.equal(0, (wait()))
		assert.equal("end 0\nstart 0 v1\nup 0\nend 0\nstart 0 v2\nup 0\n", harness.read(c.log))
	end)

	for _, signal in ipairs { "SIGTERM", "SIGKILL" } do
		harness.case("fails if the worker gets " .. signal, OPTIONS, function(c)
			local _, w, sh = set_up_worker(c, 2)
			write(c.log .. ".hold", "")
			local wait, out = sh:start("veena reload " .. w.pid)
			wait_for(c.log, "start 0")
			proc.kill(w.pid, proc[signal])
			assert.equal(1, (wait()))
			assert.matches("the worker [ic]", harness.read(out))
			assert.not_matches("start 1", harness.read(c.log))
		end)
	end

	harness.case("signals no other process, and warns if there is no shard", OPTIONS, function(c)
		local sh, other = shell(c), c:spawn { "sleep", "100" }
		sh:exits(1, "veena reload " .. other, "is not a `veena worker`")
		assert.is_true(workers.is_running(other))
		for _, word in ipairs { "0", "jobs", "''", "1.0", ("9"):rep(30) } do
			sh:exits(2, "veena reload " .. word, "not a valid process id")
		end
		sh:exits(1, "veena reload 4194304", "no process has the id")
		set_up(c, 20, { partitions = 1 }):delete("/v1/topics/jobs")
		local w = start(c, "a", "exec sleep 100")
		wait_for(w.out, "registered")
		sh:ok("veena reload " .. w.pid, "has no shard")
	end)
end)
