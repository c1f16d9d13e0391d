-- `veena worker --warm`: warm handovers, their failures, and what an operator sees of them.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, write, wait_for = harness.proc, workers.OPTIONS, workers.write, workers.wait_for

-- It logs the state that it has found.
local JOB = 'echo "start $(cat "$SHARD_WARM_DIR/state")" >>"$0"; trap \'echo stop >>"$0"; exit\' TERM; sleep 300 & wait'

-- The warm-up waits while the file NAME.hold exists, and fails if NAME.fail does.
local function start(c, name, ...)
	local base = c.dir .. "/" .. name
	assert(os.execute("mkdir " .. base))
	local script = ([[echo "warm %s token=$SHARD_TOKEN" >>%s; echo %s >"$SHARD_WARM_DIR/state"
		while [ -e %s.hold ]; do sleep 0.02; done; [ ! -e %s.fail ] ]]):format(name, c.log, name, base, base)
	local w = workers.start(c, name, JOB, "--ready-after", "0s", "--warm", script, "--warm-dir", base, ...)
	w.base = base
	w.id = wait_for(w.out, "(" .. name .. "%-%x+): ")
	return w
end

local function list_states(w)
	local pipe <close> = assert(io.popen("find " .. w.base .. " -name state"))
	return pipe:read("a")
end

local function wait_until_clean(w)
	harness.eventually(20000, "its files are removed", function() return list_states(w) == "", list_states(w) end)
end

local function set_up(c, ...)
	local n = workers.set_up(c, 10, { partitions = 1 })
	local a = start(c, "a", ...)
	wait_for(a.out, ": ready\n")
	local b = start(c, "b", ...)
	wait_for(b.out, ": ready\n")
	assert.equal("warm a token=\nstart a\n", wait_for(c.log, "^.*start a\n"))
	write(c.log, "")
	return n, Fleet.build(c).sh, a, b
end

describe("a move to a worker with --warm", function()
	harness.case("stops the shard only once the target is warm, however long that takes", OPTIONS, function(c)
		local n, sh, a, b = set_up(c)
		n:patch("/v1/settings", { move_stall_s = 1 }, 200)
		write(b.base .. ".hold", "")
		sh:ok("veena moves set jobs/0 " .. b.id)
		harness.eventually(20000, "it has taken longer than move_stall_s", function()
			return (n:get("/v1/cluster/moves", 200).json.moves[1].warming_s or 0) >= 3
		end)
		assert.same({ a.id, true }, { workers.route(n).leader, workers.route(n).alive })
		assert.equal("warm b token=\n", harness.read(c.log))
		assert.equal("healthy", n:get("/v1/health", 200).json.status)
		assert.matches("\nveena_shard_warmups 1\n", n:get("/metrics", 200).body)
		sh:ok("veena moves", "warming")
		sh:ok("veena why jobs/0", "has warmed it up")

		os.remove(b.base .. ".hold")
		assert.equal("warm b token=\nstop\nstart b\n", wait_for(c.log, "^.*start b\n"))
		wait_until_clean(a)
		workers.wait_for_route(n, "alive", true)
		assert.matches("takes %d+%.%d s to warm up", sh:ok("veena simulate --since 10m"))
		assert.matches("about 1%d s, with the warm%-ups", sh:ok("veena simulate --warm 15s --drain " .. b.id))
		proc.kill(b.pid, proc.SIGKILL)
		wait_until_clean(b)
	end)

	harness.case("is abandoned by an operator, a failure or the time limit", OPTIONS, function(c)
		local n, sh, a, b = set_up(c, "--warm-timeout", "5s")
		local token = workers.route(n).token
		write(b.base .. ".hold", "")
		sh:ok("veena moves set jobs/0 " .. b.id)
		wait_for(c.log, "warm b")
		sh:ok("veena moves abort jobs/0")
		wait_for(b.out, "its warm%-up is cancelled")
		wait_until_clean(b)

		for _, reason in ipairs { "it took longer than 5 s", "the command exited with status 1" } do
			sh:ok("veena moves set jobs/0 " .. b.id)
			harness.eventually(30000, "the failure is known", function()
				return sh:ok("veena why jobs/0"):find("its warm-up failed: " .. reason, 1, true)
			end)
			sh:ok("veena why jobs/0", "move aborted by the core (a failed warm-up)")
			assert.same({}, n:get("/v1/cluster/moves", 200).json.moves)
			wait_until_clean(b)
			write(b.base .. ".fail", "")
			os.remove(b.base .. ".hold")
		end
		assert.same({ a.id, token }, { workers.route(n).leader, workers.route(n).token })
		assert.not_matches("stop", harness.read(c.log))
	end)

	harness.case("is awaited by a stopping worker only for --handover-wait", OPTIONS, function(c)
		local n, sh, a, b = set_up(c, "--handover-wait", "3s")
		write(b.base .. ".hold", "")
		proc.kill(a.pid, proc.SIGTERM)
		assert.equal(0, (proc.wait(a.pid, 20000)))
		workers.wait_for_route(n, "leader", b.id)
		assert.is_false(workers.route(n).alive)
		sh:ok("veena why jobs/0", "the shard is warming up")
		os.remove(b.base .. ".hold")
		wait_for(c.log, "start b\n")
		assert.equal(1, select(2, harness.read(c.log):gsub("warm b", "")))
	end)
end)

describe("the directory of a warm-up", function()
	harness.case("outlasts systemd's cleanup of old temporary files", OPTIONS, function(c)
		workers.set_up(c, 10, { partitions = 1 })
		local a = start(c, "a")
		wait_for(c.log, "start a\n")
		write(a.base .. "/unused", "")
		assert(os.execute(("echo 'e %s - - - 0' | systemd-tmpfiles --clean -"):format(a.base)))
		assert.is_nil(io.open(a.base .. "/unused"))
		assert.matches("/state\n$", list_states(a))
	end)
end)

describe("the example ledger", function()
	harness.case("catches up with what its old owner has written during the warm-up", OPTIONS, function(c)
		local n = workers.set_up(c, 10, { partitions = 1 })
		local sh = Fleet.build(c).sh
		local ledger = ("%s -B contrib/workers/ledger/ledger.py %%s %s.db"):format(harness.python(), c.log)
		local function query(sql)
			return tonumber((sh:ok(("%s -m sqlite3 %s.db '%s'"):format(harness.python(), c.log, sql)):match("%d+")))
		end
		local function wait_for_entries()
			local function count() return query("SELECT count(*) FROM entries") end
			local before = harness.eventually(20000, "it has tables", count)
			harness.eventually(20000, "it writes", function() return count() > before + 2 end)
		end
		local function start_ledger(name)
			local script = ledger:format("warm") .. ("; echo warm >&2; while [ -e %s.hold ]; do sleep 0.02; done"):format(c.log)
			local w = workers.start(c, name, "exec " .. ledger:format("run"), "--warm", script, "--handover-wait", "60s")
			wait_for(w.out, ": ready\n")
			return w
		end
		local a = start_ledger("a")
		local b = start_ledger("b")
		write(c.log .. ".hold", "")
		proc.kill(a.pid, proc.SIGTERM)
		wait_for(b.out, "jobs/0: warm\n")
		wait_for_entries()
		os.remove(c.log .. ".hold")
		wait_for(b.out, "jobs/0: running")
		wait_for_entries()
		assert.equal(workers.route(n).token, query("SELECT token FROM tokens"))
		assert.equal(0, query("SELECT abs(max(balance) - sum(amount)) FROM entries"))
	end)
end)

describe("a reload of a worker with --warm", function()
	harness.case("warms up before it stops a command, and stops none if that fails", OPTIONS, function(c)
		local _, sh, a = set_up(c)
		write(a.base .. ".fail", "")
		sh:exits(1, "veena reload " .. a.pid, "1 of 1 shards were not restarted")
		assert.equal("warm a token=\n", harness.read(c.log))
		os.remove(a.base .. ".fail")

		write(c.log, "")
		write(a.base .. ".hold", "")
		assert(os.execute("kill -USR2 " .. a.pid))
		wait_for(c.log, "warm a")
		assert(os.execute("kill -USR2 " .. a.pid))
		wait_for(a.out, "another reload was requested")
		wait_for(c.log, "warm a.*warm a")
		os.remove(a.base .. ".hold")
		assert.equal("warm a token=\nwarm a token=\nstop\nstart a\n", wait_for(c.log, "^.*start a\n"))
		harness.eventually(20000, "only the new files are left", function()
			return select(2, list_states(a):gsub("\n", "")) == 1
		end)
	end)
end)

describe("a worker with --warm in format 8", function()
	local flags = { "--own-partitions", "off", "--max-entry-type", "169" }
	harness.case("warms up before each start", { nodes = 1, alone = true, auth = OPTIONS.auth, flags = flags }, function(c)
		local _, sh, _, b = set_up(c)
		sh:ok("veena moves set jobs/0 " .. b.id)
		assert.equal("stop\nwarm b token=\nstart b\n", wait_for(c.log, "^.*start b\n"))
	end)
end)
