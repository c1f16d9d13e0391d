-- `veena worker` keeps watching a command that runs: its live checks, and its load.

local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, set_up, start, route = harness.proc, workers.OPTIONS, workers.set_up, workers.start, workers.route
local write, wait_for, wait_for_route = workers.write, workers.wait_for, workers.wait_for_route

local JOB = 'echo "pid $$" >>"$0"; exec sleep 100'

local function start_checked(c, script, ...)
	return start(c, "a", script, "--ready-after", "0", "--live-interval", "50ms", ...)
end

describe("veena worker", function()
	harness.case("restarts a command after three failed live checks in a row, and not after fewer", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		-- The early check passes, and so does every third of the next nine. The restarted command passes all.
		local w = start_checked(c, JOB, "--live-check", ([[cd %s; echo "check $SHARD_NUMBER" >>work.log
			case $(grep -c check work.log) in 2|3|5|6|8|9|11|12|13) exit 7; esac]]):format(c.dir),
			-- The live checks must not begin before the current command has logged its pid.
			"--ready-check", ("kill -0 $(sed -n 's/^pid //p' %s | tail -n 1)"):format(c.log))
		local first, checks = wait_for(c.log, "^pid (%d+)\n(.-)pid ")
		assert.equal(("check 0\n"):rep(13), checks)
		assert.is_falsy(workers.is_running(first))
		wait_for(w.out, "failed 3 times in a row: the check exited with status 7; restarting it")
	end)

	harness.case("routes to a shard before its first live check passes, but is ready only after it", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local port = proc.free_ports(1)[1]
		local w = start(c, "a", "exec sleep 100", "--ready-after", "0", "--http", "127.0.0.1:" .. port, "--live-interval",
			"1h", "--live-failures", "1", "--live-check", ("echo check >>%s; test -e %s.ok"):format(c.log, c.log))
		wait_for(c.log, "check\ncheck\n")
		wait_for_route(n, "alive", true)
		workers.wait_for_probe(port, "503.*have not passed their live check")
		write(c.log .. ".ok", "")
		workers.wait_for_probe(port, "200 OK")
		assert.not_matches("failed", harness.read(w.out))
	end)

	harness.case("stays unready with a release that fails its live check, and logs the output", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local port = proc.free_ports(1)[1]
		local w = start_checked(c, JOB, "--http", "127.0.0.1:" .. port, "--live-timeout", "1h", "--live-check",
			[[seq 100000; printf '\033[2J\377\000\n'; echo the disk is full >&2; exit 1]])
		local output = wait_for(w.out, "jobs/0: the failed check's output: ([^\n]*)\n")
		assert.matches("^%.%.%..* | 100000 | \\x1b%[2J\\xff\\x00 | the disk is full$", output)
		assert.is_true(#output < 2000)
		assert.not_matches("disk is full", wait_for_route(n, "fault", "failed").fault_reason)
		assert.not_matches("disk is full", n:get("/v1/health").body)
		wait_for(w.out, "releasing the shard")
		assert.matches("^HTTP/1.1 503", workers.ask(port, "GET /readyz HTTP/1.1\r\n\r\n"))
		assert.not_matches(": ready\n", harness.read(w.out))
	end)

	harness.case("reports a hung check at once, and releases the shard only when it has ended", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 1 })
		local a = start_checked(c, 'trap "" TERM; touch "$0.up"; until [ -e "$0.end" ]; do sleep 0.05; done; rm "$0.up"',
			"--live-check", ('test -e %s.up && exec sleep 100'):format(c.log), "--live-timeout", "200ms", "--grace", "1h",
			"--ready-check", ("test -e %s.up"):format(c.log))
		assert.matches("the check did not finish; it has never passed", wait_for_route(n, "fault", "failed").fault_reason)
		assert.matches("shard_failed", n:get("/v1/health").body)
		local b = start(c, "b", JOB, "--ready-after", "0")
		wait_for(b.out, "registered")
		assert.matches("^a%-", route(n).leader)
		assert.not_matches("restarting", harness.read(a.out))
		write(c.log .. ".end", "")
		wait_for(b.out, "jobs/0: running")
		wait_for(a.out, "releasing the shard after 3 failures")
	end)

	harness.case("notices with --live-port a frozen server, whose port still accepts", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local port = proc.free_ports(1)[1]
		local w = start_checked(c, 'echo "pid $$" >>"$0"; exec /usr/bin/python3 contrib/workers/cache/server.py',
			"--addr", "127.0.0.1:" .. port, "--shard-ports", "--ready-port", "--live-port", "--live-timeout", "500ms",
			"--live-check", "echo served >>" .. c.log)
		harness.freeze(tonumber((wait_for(c.log, "pid (%d+).*served\nserved\nserved\n"))))
		wait_for(w.out, "did not respond within 0.5 s; restarting it.*running")
		assert.not_matches("SIGKILL", harness.read(w.out))
	end)

	harness.case("passes the example cache with --live-http", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start_checked(c, "exec /usr/bin/python3 contrib/workers/cache/server.py", "--addr",
			"127.0.0.1:" .. proc.free_ports(1)[1], "--shard-ports", "--ready-port", "--live-http", "/-/live",
			"--live-failures", "1", "--live-check", "echo served >>" .. c.log)
		wait_for(c.log, "served\nserved\nserved\n")
		assert.not_matches("live check", harness.read(w.out))
	end)

	for fault, reason in pairs { ["lock.acquire()"] = "did not finish in time", ["status = 503"] = "returned 503",
		["status = None"] = "got no HTTP response" } do
		local tag = reason == "returned 503" and "" or " #extended"
		harness.case("notices with --live-http a request that " .. reason .. tag, OPTIONS, function(c)
			set_up(c, 20, { partitions = 1 })
			write(c.log .. ".py", ([[import http.server, os, threading
lock, served = threading.Lock(), []
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200
        served.append(self.path)
        if len(served) > 3:
            %s
        with lock:
            if status:
                self.send_response(status)
                self.send_header("Transfer-Encoding", "chunked")
                self.end_headers()
                self.wfile.write(b"3\r\nno \r\n8\r\ndatabase\r\n0\r\n\r\n")
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["SHARD_PORT"])), Handler).serve_forever()]]):format(fault))
			local w = start_checked(c, 'exec /usr/bin/python3 "$0.py"', "--addr", "127.0.0.1:" .. proc.free_ports(1)[1],
				"--shard-ports", "--ready-port", "--live-http", "/health", "--live-timeout", "500ms")
			wait_for(w.out, "3 times in a row: GET /health " .. reason .. "; restarting it")
			if reason == "returned 503" then
				wait_for(w.out, "the failed check's output: no database\n")
			end
		end)
	end

	harness.case("spares a command that has yet to touch its file, with the guide's check", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local check = harness.read("docs/workers.md"):match("%-%-live%-check '([^\n]*SHARD_UPTIME[^\n]*)'")
		local w = start_checked(c, JOB, "--live-check",
			("cd %s; echo $SHARD_UPTIME >>uptimes; %s"):format(c.dir, (check:gsub("60", "2"))))
		wait_for(w.out, "status 1; restarting it")
		assert.matches("^[01\n]+2\n", harness.read(c.dir .. "/uptimes"))
	end)

	harness.case("does not count the checks that fail while a command stops", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start_checked(c, [[trap 'touch "$0.stops"; sleep 0.5; exit' TERM; echo up >>"$0"; sleep 100 & wait]],
			"--live-check", ("test ! -e %s.stops"):format(c.log), "--live-failures", "1")
		wait_for(c.log, "up")
		proc.kill(w.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(w.pid, 60000)))
		assert.not_matches("live check", harness.read(w.out))
	end)

	harness.case("reports the CPU and memory of all descendants, also of those that have exited", OPTIONS, function(c)
		local n = set_up(c, 20, { partitions = 3 })
		write(c.log .. ".py", [[import time
held = b"x" * (64 << 20)
open("/proc/self/comm", "w").write("a) 1 2")
time.sleep(100)]])
		start(c, "a", [[case $SHARD_NUMBER in
			0) while :; do (setsid sh -c 'i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done' &); sleep 0.5; done ;;
			1) (setsid /usr/bin/python3 "$0.py" &) ;;
			esac; exec sleep 100]])
		local stats = harness.eventually(40000, "all shards have a report", function()
			local response, found = n:get("/v1/topics/jobs/stats", 200), {}
			for _, item in ipairs(response.json.partitions) do found[item.partition] = item.stats end
			return found[0] and found[1] and found[2] and found[0].cpu and found[2].cpu and found, response.body
		end)
		assert.is_true(stats[0].cpu >= 0.02 and stats[0].cpu < 2, stats[0].cpu)
		assert.is_true(stats[1].memory > 64 << 20 and stats[1].memory < 128 << 20, stats[1].memory)
		assert.is_true(stats[2].memory > 0 and stats[2].memory < 16 << 20, stats[2].memory)
		assert.equal(0, stats[2].cpu)
		assert.matches('"memory":', n:get("/v1/cluster/stats", 200).body)
	end)
end)
