-- When the commands of `veena worker` count as running, and how routes and the worker's probe show that.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, set_up, start, route = harness.proc, workers.OPTIONS, workers.set_up, workers.start, workers.route
local write, wait_for, wait_for_probe = workers.write, workers.wait_for, workers.wait_for_probe
local wait_for_route = workers.wait_for_route

describe("veena worker", function()
	harness.case("becomes ready once its check passes", OPTIONS, function(c)
		local n, port = set_up(c, 20, { partitions = 1 }), proc.free_ports(1)[1]
		start(c, "a", "exec sleep 100", "--http", "127.0.0.1:" .. port, "--ready-check",
			('setsid sleep 100 & echo "check $!" >>%s; test -e %s.$SHARD_NUMBER'):format(c.log, c.log))
		assert.is_falsy(workers.is_running(wait_for(c.log, "check (%d+)\ncheck")))
		assert.same({ false, "starting" }, { route(n).alive, route(n).fault })
		assert.matches("^HTTP/1.1 503", workers.ask(port, "GET /readyz HTTP/1.1\r\n\r\n"))
		write(c.log .. ".0", "")
		wait_for_probe(port, "200 OK")
		assert.is_true(route(n).alive)
	end)

	harness.case("stays unready while every start fails, and not after one has stayed up", OPTIONS, function(c)
		local n, port = set_up(c, 20, { partitions = 1 }), proc.free_ports(1)[1]
		start(c, "a", '[ -e "$0.go" ] && exec sleep 100; exit 3', "--http", "127.0.0.1:" .. port)
		assert.matches("status 3", wait_for_route(n, "fault", "failed").fault_reason)
		assert.matches("^HTTP/1.1 503", workers.ask(port, "GET /readyz HTTP/1.1\r\n\r\n"))
		write(c.log .. ".go", "")
		wait_for_probe(port, "200 OK")
		assert.is_true(route(n).alive)
	end)

	harness.case("gives up a shard whose check hangs", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local a = start(c, "a", "exec sleep 100", "--ready-check", "sleep 100", "--ready-timeout", "300ms")
		wait_for(a.out, "not ready after 0.3 s: the check did not finish; releasing the shard")
		wait_for(start(c, "b", "exec sleep 100", "--ready-after", "0").out, "jobs/0: running")
	end)

	harness.case("logs the output of the last ready check", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local w = start(c, "a", "exec sleep 100", "--ready-check", "echo no database; exit 1", "--ready-timeout", "1s")
		wait_for(w.out, "jobs/0: the failed check's output: no database\n.*not ready after 1 s")
	end)

	harness.case("serves the example cache on the port that the key's route shows", OPTIONS, function(c)
		local n, sh, port = set_up(c, 20, { partitions = 2 }), shell(c), proc.free_ports(1)[1]
		local host = ("127.77.%d.%d"):format(port // 256, port % 256)
		local stranger = c:spawn { "lua5.4", "-e", ("local socket = require 'socket'; local _ = socket.bind(%q, 18100); "
			.. "print('bound'); socket.sleep(100)"):format(host), out = c.log }
		wait_for(c.log, "bound")
		start(c, "a", "exec /usr/bin/python3 contrib/workers/cache/server.py " .. host, "--addr", host .. ":18100",
			"--shard-ports", "--ready-port")
		assert.matches("another process listens on port 18100", wait_for_route(n, "fault", "failed").fault_reason)
		proc.kill(stranger, proc.SIGKILL)
		assert.equal(host .. ":18100", wait_for_route(n, "alive", true).addr)
		local login = ("VEENA_TOKEN=%s "):format(c.token)
		local client = login .. "PYTHONPATH=$OLDPWD/contrib/python " .. harness.python() .. " -B "
			.. "$OLDPWD/contrib/workers/cache/client.py jobs "
		sh:ok(client .. "größe large")
		assert.equal("large\n", sh:ok(client .. "größe"))
		sh:exits(1, client .. "123456789", "Not Found")
		local _, status = require "socket.http".request(("http://%s:18100/a"):format(host)) -- That key is shard 1's.
		assert.equal(421, status)
		assert.matches("jobs/1 +a%-%x+ +" .. host .. ":18101 +running", sh:ok(login .. "veena route jobs größe"))
	end)

	harness.case("gives the shards of several topics their own ports, and ignores SIGHUP under nohup", OPTIONS, function(c)
		local n, sh = set_up(c, 20, { partitions = 2 }), shell(c)
		local _, out = sh:start("echo pid $$; VEENA_USER=admin VEENA_PASSWORD=secret-of-admin exec nohup veena"
			.. " worker --topic more --topic jobs --addr 127.0.0.1:8100 --shard-ports -- "
			.. "sh -c 'echo port $SHARD_PORT; exec sleep 100'")
		wait_for(out, "jobs/1: port 8103")
		wait_for_route(n, "addr", "127.0.0.1:8101")
		assert(os.execute("kill -HUP " .. wait_for(out, "pid (%d+)")))
		n:post("/v1/topics", { name = "more", partitions = 2, stateless = true }, 201)
		wait_for(out, "more/0: port 8100")
		wait_for(out, "more/1: port 8102")
		assert.not_matches("leaving", harness.read(out))
	end)

	harness.case("explains a missing --, a wildcard address and a script with CRLF", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local sh = shell(c)
		sh:exits(2, "veena worker --topic jobs ls -l", "before a command")
		sh:exits(2, "veena worker --topic jobs ls --all", "before a command")
		sh:write("job", "#!/bin/sh\r\nsleep 100\r\n")
		local _, out = sh:start(("chmod +x job; VEENA_TOKEN=%s exec veena worker --topic jobs --addr 0.0.0.0:80 ./job")
			:format(c.token))
		wait_for(out, "other hosts cannot reach.*must not end in CRLF")
	end)

	harness.case("survives any bytes on its probe's port", OPTIONS, function(c)
		set_up(c, 20, { partitions = 1 })
		local port, request = proc.free_ports(1)[1], "GET /healthz?a=b HTTP/1.1\r\nHost: a\r\n\r\n"
		start(c, "a", "exec sleep 100", "--http", "127.0.0.1:" .. port, "--ready-after", "0")
		wait_for_probe(port, "200 OK")
		for _ = 1, harness.scaled(300, 10000) do
			local mutated = request:gsub(".", function()
				return math.random(20) == 1 and string.char(math.random(0, 255)):rep(math.random(0, 3) ^ 9 // 1)
			end)
			local response = workers.ask(port, mutated)
			assert(response == "" or response:find("^HTTP/1.1 [24]0[04] "), ("%q"):format(mutated))
		end
		assert.matches("200 OK.*\r\nok\n$", workers.ask(port, request))
	end)
end)

describe("veena route", function()
	harness.case("uses the documented hash", OPTIONS, function(c)
		set_up(c, 20, { partitions = 64 })
		local sh, command = shell(c), ("VEENA_TOKEN=%s veena route jobs "):format(c.token)
		for key, shard in pairs { ["''"] = 0, a = 3, ["123456789"] = 38, ["größe"] = 9 } do
			assert.matches("\njobs/" .. shard .. " .* unassigned", sh:ok(command .. key))
		end
		sh:ok(command .. "a --json", '"partition":3')
	end)
end)
