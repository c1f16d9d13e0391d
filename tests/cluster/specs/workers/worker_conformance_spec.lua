-- `veena conformance --worker` passes our workers, and catches broken ones. The short form runs a sample.

local harness = require "cluster.harness"
local json = require "dkjson"

local VEENA = os.getenv("VEENA") or "build/veena"
local PYTHON = "contrib/python/example.py"
local NO_CLUSTER = { nodes = 1, start = false }
local WORKERS = {
	{ "the Python example", harness.python() .. " -B " .. PYTHON },
	{ "the Node example", "node contrib/node/example.mjs" },
	{ "veena worker", VEENA .. " worker --topic jobs --warm 'sleep ${WORKER_WARM_S:-0}' -- tests/workers/probe" },
	{ "the Go example", VEENA:match("^(.*/)") .. "example-worker" },
}

-- Edits of the Python worker: the fault, its scenario, the expected message, the file, the text and its replacement.
local SESSION, SHARDS, SERVERS = "python/veena/worker.py", "python/veena/shards.py", "python/veena/servers.py"
local EXAMPLE = "python/example.py"
local FAULTS = {
	{ "releases before the work has stopped", "handover", "after it had released it",
		SHARDS, "if slot.run:  # rule 3", 'if slot.run and not (grant and grant["release"]):' },
	{ "never releases", "handover", "did not hand jobs/0 over", SHARDS, "released[:ITEMS_MAX]", "[]" },
	{ "ignores its lease", "lease", "had two owners|after its lease", SESSION, "(0.75, 0.9)", "(100, 100)" },
	{ "only asks its work to stop", "blocked", "had two owners|after its lease", SESSION, "(0.75, 0.9)", "(0.75, 100)" },
	{ "counts the lease from the response", "late-response", "had two owners|after its lease",
		SESSION, "sent + share", "now() + (share + 0.1)" },
	{ "stays with a dead server", "failover", "did not hand|not every shard",
		SERVERS, "self._learned_url or self._in_use[self._at % len(self._in_use)]", "self._in_use[0]" },
	{ "sends heartbeats without a response", "deaf", "gets no response",
		SESSION, "if session.is_unanswered:", "if False:" },
	{ "trusts any small response", "half-deaf", "heartbeats get no response",
		SESSION, "session.unheard_renewals >= 2", "False" },
	{ "releases only once", "lost-release", "did not hand jobs/0 over", SESSION, "sent = now()",
		'body["released"] = [r for r in released if r not in getattr(self, "sent", [])]; ' ..
		"self.sent = released; sent = now()" },
	{ "releases only what it has started", "unstarted", "did not hand jobs/0 over", SHARDS, "slot.grant = grant",
		'slot.grant = None if grant and grant["release"] and _differ(slot.grant, grant, "token") else grant' },
	{ "keeps a shard that is no longer listed", "delete", "after its lease",
		SHARDS, "listed.get(name)", "listed.get(name, slot.grant)" },
	{ "never registers again", "forgotten", "not every shard", SESSION, "error.status == 404:  # rule 7", "False:" },
	{ "exits without leaving", "leave", "without leaving",
		SESSION, "call_on_signals(self.stop)", 'call_on_signals(lambda: __import__("os")._exit(0))' },
	{ "invents its token", "kill", "logged no work with token", EXAMPLE, "*shard)", "*shard[:2], 1)" },
	{ "ignores a topic's growth", "growth", "was not released after", SHARDS, "released[:ITEMS_MAX]", "[]" },
	{ "reports a warm-up before its end", "warm", "before WORKER_WARM_S", SHARDS, "elif warmup.is_ready:", "else:" },
	{ "works during its warm-up", "warm", "had two owners", EXAMPLE, "return time.monotonic()",
		'print(os.environ["WORKER_NAME"], *shard, file=open(os.environ["WORKER_LOG"], "a"))' },
	{ "reports a warm-up only once", "lost-warmed", "did not hand jobs/0 over", SESSION, "sent = now()",
		'warmed = body.get("warmed", []); body["warmed"] = [w for w in warmed if w not in getattr(self, "sent", [])]; ' ..
		"self.sent = warmed; sent = now()" },
}

local function edit(path, text, replacement)
	local source = harness.read(path)
	local from, to = assert(source:find(text, 1, true))
	assert(assert(io.open(path, "w")):write(source:sub(1, from - 1), replacement, source:sub(to + 1))):close()
end

local runs = 0

-- Returns a function that waits, and returns the exit status, the report and the whole output.
local function start(c, command, ...)
	runs = runs + 1
	local out = ("%s/run-%d"):format(c.dir, runs)
	local pid = c:spawn { "sh", "-c", 'exec "$@" 2>"$0.progress"', out, VEENA, "conformance", "--json", "--worker",
		command, out = out, env = { "TMPDIR=" .. c.dir }, ... }
	return function()
		local status = harness.proc.wait(pid, 1800000)
		return status, json.decode(harness.read(out)), harness.read(out .. ".progress") .. harness.read(out)
	end
end

local function expect_pass(wait)
	local status, report, output = wait()
	assert(status == 0 and report.passed > 0 and report.skipped == 0 and report.acknowledged > 0, output)
end

describe("the conformance tester for workers", function()
	for _, worker in ipairs(harness.scaled({ WORKERS[1], WORKERS[2] }, WORKERS)) do
		harness.case("passes " .. worker[1], NO_CLUSTER, function(c)
			expect_pass(start(c, worker[2], table.unpack(harness.scaled({ "--scenario", "rollout" }, { "--jobs", "2" }))))
			for _ in ipairs(harness.scaled({}, { true })) do
				expect_pass(start(c, worker[2], "--random", "60s", "--seed", tostring(harness.SEED)))
			end
		end)
	end

	for _, worker in ipairs(WORKERS) do
		harness.case(worker[1] .. " expires if only the responses to its heartbeats are lost #extended", NO_CLUSTER,
			function(c) expect_pass(start(c, worker[2], "--scenario", "half-deaf")) end)
		for _, scenario in ipairs { "blocked", "warm" } do
			harness.case(("%s passes the scenario %s #extended"):format(worker[1], scenario), NO_CLUSTER,
				function(c) expect_pass(start(c, worker[2], "--scenario", scenario)) end)
		end
	end

	harness.case("skips the warm-ups of a worker that declares none #extended", NO_CLUSTER, function(c)
		local status, report, output = start(c, "WORKER_WARM_S= " .. WORKERS[1][2], "--scenario", "warm")()
		assert(status == 0 and report.skipped == 1 and report.results[1].message:find("^not applicable"), output)
	end)

	it("has only faults that fit the source, including those that the short form omits", function()
		for _, fault in ipairs(FAULTS) do
			assert(harness.read("contrib/" .. fault[4]):find(fault[5], 1, true), fault[1])
		end
	end)

	for i = 1, harness.scaled(1, #FAULTS) do
		local name, scenario, messages, file, text, replacement = table.unpack(FAULTS[i])
		harness.case("catches a worker that " .. name, NO_CLUSTER, function(c)
			local path = c.dir .. "/" .. EXAMPLE
			assert(os.execute("cp -r contrib/python " .. c.dir))
			edit(c.dir .. "/" .. file, text, replacement)
			-- A longer step keeps a loaded machine from hiding an early release.
			if i == 1 then edit(path, "time.sleep(0.1)", "time.sleep(0.1); run.is_active() or time.sleep(1)") end
			local status, report, output = start(c, harness.python() .. " " .. path, "--scenario", scenario, "--patience",
				harness.scaled("60s", "20s"))()
			local is_expected = false
			for message in messages:gmatch("[^|]+") do
				is_expected = is_expected or (report.results[1].message or ""):find(message, 1, true)
			end
			assert(status == 1 and is_expected, output)
		end)
	end
end)
