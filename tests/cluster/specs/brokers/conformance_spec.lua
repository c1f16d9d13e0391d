-- `veena conformance` passes our brokers, and catches a broken one for each demand. The short form runs a sample.

local harness = require "cluster.harness"
local history = require "conformance.history"
local http_parser = require "conformance.http_parser"
local json = require "dkjson"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local BIN = VEENA:match("^(.*/)")
local EXAMPLE = "contrib/go/cmd/example-broker/conformance.lua"
local DATANODE = "contrib/datanode/conformance.lua"
local RANDOM_S = harness.scaled(6, 240)
local SEED = harness.SEED
local FAULTS = dofile "tests/conformance/faults.lua"
local NO_CLUSTER = { nodes = 1, start = false }

local runs = 0

-- Returns the pid, and a function that waits for the exit status and returns it with the output.
local function start(c, env, ...)
	runs = runs + 1
	local out = ("%s/run-%d"):format(c.dir, runs)
	local pid = c:spawn { "sh", "-c", 'exec "$@" 2>"$0.progress"', out, VEENA, "conformance", out = out,
		env = { "TMPDIR=" .. c.dir, "LD_PRELOAD=" .. (harness.CHEAP_HASHES or ""), table.unpack(env) }, ... }
	return pid, function()
		local status = proc.wait(pid, (RANDOM_S + 1800) * 1000)
		return status, harness.read(out), harness.read(out .. ".progress")
	end
end

-- Runs the named scenarios, or all in the full form, beside the random mode. `env` adds a second random run.
local function expect_pass(c, adapter, sample, may_skip, env)
	local args = { adapter, "--json", "--jobs", "3" }
	for _, name in ipairs(harness.scaled(sample, {})) do table.move({ "--scenario", name }, 1, 2, #args + 1, args) end
	local waits = { select(2, start(c, {}, table.unpack(args))),
		(select(2, start(c, {}, adapter, "--json", "--random", RANDOM_S .. "s", "--seed", tostring(SEED)))) }
	waits[3] = env and select(2, start(c, env, adapter, "--json", "--random", RANDOM_S .. "s", "--seed", tostring(SEED)))
	for _, wait in ipairs(waits) do
		local status, out, progress = wait()
		assert(status == 0, progress .. out)
		local report = json.decode(out)
		assert(report.passed > 0 and report.acknowledged > 0 and (may_skip or report.skipped == 0), progress)
	end
end

local function write_adapter(c, source)
	local path = ("%s/%d-adapter.lua"):format(c.dir, runs)
	assert(assert(io.open(path, "w")):write(source)):close()
	return path
end

local function list_scenarios(c)
	return json.decode((select(2, select(2, start(c, {}, "--list", "--json"))()))).scenarios
end

local function count_processes(c)
	local pgrep <close> = assert(io.popen(("pgrep -cf '%s/[v]eena-conformance-'"):format(c.dir)))
	return pgrep:read("n")
end

-- `make faults` runs each tagged case as a program of its own.
describe("the conformance tester", function()
	harness.case("passes the Go example #go #extended", NO_CLUSTER, function(c)
		expect_pass(c, EXAMPLE, { "register", "shutdown", "marker", "new-epoch", "truncate", "accuse", "freeze",
			"inventory", "copy-rate", "paced-move", "unpaced" })
	end)

	harness.case("injects an adapter's live fault, which may fail", NO_CLUSTER, function(c)
		local log = c.dir .. "/injected"
		local adapter = write_adapter(c, ([[local a = dofile %q
			a.live_faults = { note = function(b, p)
				require("veena.conformance.kit").write_file(%q, b.id .. " " .. p.topic)
				error("the broker is down")
			end }
			return a]]):format(EXAMPLE, log))
		local status, out, progress = select(2, start(c, {}, adapter, "--random", "1s", "--seed", "1"))()
		assert(status == 0, progress .. out)
		assert.matches("^b%d %a+$", harness.read(log))
	end)

	harness.case("passes the data node #datanode #extended", NO_CLUSTER, function(c)
		-- It has no reads, and its brokers do not connect to each other, so the full form skips some scenarios.
		expect_pass(c, DATANODE, { "register", "shutdown", "marker", "new-epoch", "log-end", "move", "copy-rate" },
			harness.scaled(false, true))
	end)

	harness.case("passes the Redis driver #redis #extended", NO_CLUSTER, function(c)
		expect_pass(c, "contrib/redis/conformance.lua", { "shutdown", "truncate" }, true,
			os.getenv("NEW_REDIS") and { "REDIS_SERVER=" .. os.getenv("NEW_REDIS") })
	end)

	harness.case("catches a broken broker #broken", NO_CLUSTER, function(c)
		local sample, running = { ["store a record once"] = true, ["acknowledge only under a lease"] = true,
			["freeze the source"] = true }, {}
		local rule_of, first, missed = {}, {}, {}
		for _, s in ipairs(list_scenarios(c)) do
			first[s.number] = first[s.number] or s.name
			rule_of[s.name] = first[s.number]
		end
		local function finish_oldest()
			local row, wait = table.unpack(table.remove(running, 1))
			local status, out = wait()
			local result = json.decode(out).results[1]
			-- Together, the directories of all these failures would fill the memory.
			if result.logs then assert(os.execute(("rm -rf '%s'"):format(result.logs))) end
			local is_expected = false
			for pattern in row[3]:gmatch("[^|]+") do is_expected = is_expected or (result.message or ""):find(pattern) end
			if row.is_optional then
				local is_untested = status == 0 and result.status == "skipped" and result.untested
				return not (is_expected and is_untested) and table.insert(missed, row[2] .. ": " .. out)
			end
			-- A check of the conversation can find a fault first, under the rule for reads or a related one.
			local rule = status == 1 and result.rule.name
			if not (is_expected and (rule == rule_of[row[1]] or rule == "reads" or rule == row.rule)) then
				return table.insert(missed, row[2] .. ": " .. out)
			end
			assert.matches("--scenario " .. row[1], result.repeat_with, 1, true)
			assert.is_true(#result.timeline > 0)
		end
		for _, row in ipairs(FAULTS) do
			if harness.scaled(sample[row[2]], true) then
				running[#running + 1] = { row, (select(2, start(c, { "EXAMPLE_BROKER=" .. BIN .. "broken-broker",
					"BROKEN_RULE=" .. row[2] }, EXAMPLE,
					"--json", "--patience", "25s", "--scenario", row[1]))) }
			end
			if #running == 3 then finish_oldest() end
		end
		while running[1] do finish_oldest() end
		assert(not missed[1], table.concat(missed))
	end)

	harness.case("reports an omitted optional call as not tested #extended", NO_CLUSTER, function(c)
		local env = { "EXAMPLE_BROKER=" .. BIN .. "broken-broker", "BROKEN_RULE=accuse a follower whose connection closes" }
		local status, out = select(2, start(c, env, EXAMPLE, "--json", "--patience", "25s", "--scenario", "accuse-closed"))()
		assert.equal(0, status, out)
		local report = json.decode(out)
		assert.same({ 0, 0, 1 }, { report.passed, report.failed, report.skipped })
		assert.matches("had closed: the broker omits this optional call", table.concat(report.untested, "\n"))
	end)

	-- Without a consumer, nothing in the background finds the loss before the scenario's own checks do.
	harness.case("blames the move for records that its target lacks #extended", NO_CLUSTER, function(c)
		local adapter = write_adapter(c, ("local a = dofile %q; a.consume, a.linearizable = nil; return a"):format(EXAMPLE))
		local env = { "EXAMPLE_BROKER=" .. BIN .. "broken-broker", "BROKEN_RULE=truncate a leftover before a copy" }
		local status, out = select(2, start(c, env, adapter, "--json", "--scenario", "diverged-copy"))()
		assert.equal(1, status, out)
		local result = json.decode(out).results[1]
		assert.matches("lost %d+ of %d+ acknowledged values", result.message)
		assert.equal("move", result.rule.name)
	end)

	harness.case("has a documented rule and a broken broker for each scenario", NO_CLUSTER, function(c)
		local scenarios, rules = list_scenarios(c), {}
		for heading in harness.read("docs/reference/protocol.md"):gmatch("\n### (%d+%. [^\n]+)") do
			rules[#rules + 1] = heading
		end
		local catches, demands = {}, {}
		for _, row in ipairs(FAULTS) do
			assert.is_nil(demands[row[2]])
			catches[row[1]], demands[row[2]] = true, true
		end
		assert.equal(#rules, scenarios[#scenarios].number)
		for _, s in ipairs(scenarios) do
			assert.equal(rules[s.number], ("%d. %s"):format(s.number, s.title))
			assert(catches[s.name], s.name .. " catches no fault")
			catches[s.name] = nil
		end
		assert.same({}, catches)
	end)

	harness.case("explains a wrong adapter, a broker that exits and a skip", NO_CLUSTER, function(c)
		local base = "return { append = print, read = print, start = function() return { %s } end, %s }"
		for _, case in ipairs {
			{ "return 1", 2, "must return a table" }, { "return {", 2, "adapter.lua:1:" },
			{ "return { start = print }", 2, 'no function "append"' },
			{ base:format("", "reed = 1"), 2, 'unknown field "reed"' },
			{ base:format("", "faults = { print }"), 2, "names to functions" },
			{ base:format("", "live_faults = { full = 1 }"), 2, '"live_faults" must map' },
			{ base:format("", "skip = { ['1'] = 'by number' }"), 2, "it has 1 = by number" },
			{ base:format("", "min_replicas = 3"), 2, "must be 1 or 2" },
			{ base:format("'/no/broker'", ""), 3, "cannot run /no/broker" },
			{ base:format("'sh', nil, false, '-c', 'echo bad flag; exit 7'", ""), 1, "status 7: bad flag.*protocol.md#1%-keep" },
			{ base:format("", "skip = { records = 'not yet' }"), 0, "1 skipped %(records%).*not yet" },
		} do
			local status, out, progress = select(2, start(c, {}, write_adapter(c, case[1]), "--scenario", "records"))()
			assert.matches(case[3], out .. progress)
			assert.equal(case[2], status)
		end
	end)

	harness.case("does not blame the broker for the adapter or a server", NO_CLUSTER, function(c)
		local base, waits = "local a, kit = dofile %q, require 'veena.conformance.kit'; %s; return a", {}
		for message, change in pairs {
			["`append` must return true or false"] = "a.append = function() return 'OK' end",
			["`read` must return a list of strings"] = "a.read = function() return { 1 } end",
			["`start` did not return"] = "a.start = function(b) b.world.options.patience_s = 0.1; kit.sleep(600) end",
			["n1 exited with status 137"] = "a.append = function(b) b.world.servers[1].process:signal_all('sigkill') end",
		} do
			waits[message] = select(2, start(c, {}, write_adapter(c, base:format(EXAMPLE, change)), "--scenario", "records"))
		end
		waits["cannot create a directory"] = select(2, start(c, { "TMPDIR=" .. c.dir .. "/none" }, EXAMPLE))
		for message, wait in pairs(waits) do
			local status, out = wait()
			assert.matches(message, out, 1, true)
			assert.equal(3, status)
		end
	end)

	harness.case("leaves no process behind, even after kill -9", NO_CLUSTER, function(c)
		-- Two brokers have a child in a process group of its own, and the third `start` waits for a command with a child.
		local adapter = write_adapter(c, [[return { append = print, read = print, start = function(b)
			if b.id == "b3" then
				require("veena.member.loop").spawn(io.open, os.getenv("TMPDIR") .. "/waiting", "w")
				require("veena.conformance.kit").run({ "sh", "-c", "sh -c 'sleep 600; :' $0 & wait", b.dir }, 600)
			end
			return { "sh", "-c", "setsid sh -c 'sleep 600; :' $0 & wait", b.dir } end }]])
		for _, signal in ipairs { proc.SIGTERM, proc.SIGKILL } do
			local pid, wait = start(c, {}, adapter)
			harness.eventually(30000, "`start` waits", function() return os.remove(c.dir .. "/waiting") end)
			harness.eventually(30000, "three servers and six shells run", function() return count_processes(c) == 9 end)
			proc.kill(pid, signal)
			assert.equal(signal == proc.SIGTERM and 3 or nil, (wait()))
			harness.eventually(10000, "they end", function() return count_processes(c) == 0 end)
		end
	end)

	harness.case("kills the children that a broker starts at the last moment", NO_CLUSTER, function(c)
		local _, wait = start(c, {}, write_adapter(c, [[return { append = print, read = print, start = function(b)
			local p = require("veena.conformance.process").start(b.world, { "sh", "-c",
				"for i in $(seq 300); do setsid sh -c 'sleep 100; :' $0 & sleep 0.02; done; wait", b.dir }, "/dev/null")
			local scan = p.family
			function p.family() return scan(p), require("luv").sleep(100) end
			repeat until #p:family() > 5
			p:kill()
			error("killed after a slow scan") end }]]), "--scenario", "records")
		assert.matches("killed after a slow scan", (select(2, wait())))
		harness.eventually(10000, "they end", function() return count_processes(c) == 0 end)
	end)

	harness.case("ends on a second Ctrl-C while the adapter blocks", NO_CLUSTER, function(c)
		local pid, wait = start(c, {}, write_adapter(c, ([[return { append = print, read = print, start = function()
			io.open(%q, "w"):close()
			while true do require("luv").sleep(100) end end }]]):format(c.dir .. "/blocked")))
		harness.eventually(30000, "the adapter blocks", function() return os.remove(c.dir .. "/blocked") end)
		harness.eventually(30000, "the servers end", function()
			proc.kill(pid, proc.SIGINT)
			return count_processes(c) == 0
		end)
		assert.is_nil((wait()))
	end)

	it("parses HTTP however it is cut, and gives up on anything else", function()
		local function parse(text, size)
			local seen, is_http = {}, true
			local feed = http_parser.new { head = function(head) seen[#seen + 1] = head.line:sub(1, 4) .. ":" end,
				body = function(bytes) seen[#seen + 1] = bytes end, finish = function() seen[#seen + 1] = ";" end }
			for at = 1, #text, size do is_http = feed(text:sub(at, at + size - 1)) end
			return table.concat(seen), is_http
		end
		local text = "GET /a HTTP/1.1\r\n\r\nPOST /b HTTP/1.1\r\ncontent-LENGTH: 2\r\n\r\n{}HTTP/1.1 100 Continue\r\n\r\n"
			.. "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\nA\r\n0123\r\n6789\r\n0\r\n\r\n"
			.. "HTTP/1.1 200 OK\r\n\r\nrest"
		for size = 1, #text do assert.same({ "GET :;POST:{};HTTP:ab0123\r\n6789;HTTP:rest", true }, { parse(text, size) }) end
		assert.same({ "", false }, { parse("SSH-2.0\r\n\r\nGET / HTTP/1.1\r\n\r\n", 3) })
		for at = 1, #text do
			for _, byte in ipairs { "\0", "\r", "\n", "f", "9", " ", "" } do
				parse(text:sub(1, at - 1) .. byte .. text:sub(at + 1), 7)
			end
		end
	end)

	it("finds values that are lost, duplicated, reordered or invented", function()
		local writes = { { value = "a", started = 1, acknowledged = 3 }, { value = "b", started = 2, acknowledged = 4 },
			{ value = "c", started = 5 } }
		for _, log in ipairs { { "a", "b" }, { "b", "a", "c" } } do assert.is_nil((history.check(writes, log))) end
		for problem, log in pairs { ["lost 1 of 2"] = { "a", "c" }, twice = { "a", "b", "c", "c" },
			["b after c"] = { "a", "c", "b" }, ["never written"] = { "a", "b", "d" } } do
			assert.matches(problem, (history.check(writes, log)))
		end
		writes[2].copies = 2
		assert.is_nil((history.check(writes, { "a", "b", "b" })))
		assert.matches("lost 1 of 2", (history.check(writes, { "a", "b" })))
	end)
end)

describe("the broker demo", function()
	harness.case("takes writes and cleans up", NO_CLUSTER, function(c)
		local port = harness.eventually(5000, "consecutive ports", function()
			local free = proc.free_ports(5)
			return free[5] == free[1] + 4 and free[1]
		end)
		local out = c.dir .. "/out"
		local pid = c:spawn { "contrib/go/demo", out = out, env = { "PORT=" .. port, "TMPDIR=" .. c.dir, "BIN=" .. BIN } }
		local consume = harness.eventually(30000, "the instructions", function()
			return harness.read(out):match("(%S+ consume [^\n]*)\n.*Ctrl%-C")
		end)
		local values <close> = assert(io.popen((consume:gsub("%-%-follow", ""))))
		assert.matches("^%d%d:%d%d:%d%d\n", values:read("a"))
		proc.kill(pid, proc.SIGTERM)
		assert.equal(0, proc.wait(pid, 30000))
		assert.is_nil((io.open(harness.read(out):match("removes (%S+)%.\n"))))
	end)
end)
