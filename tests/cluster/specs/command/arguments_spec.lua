-- Whatever a user types takes effect, or is refused before anything is sent.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

-- Nothing is written to the log but what the test asks for.
local QUIET = { nodes = 1, flags = { "--max-moves", "0", "--dead-after-s", "3600", "--own-partitions", "off" } }

describe("a dry run", function()
	local function changes_nothing(c, mode)
		local sh, node = shell(c), c:leader()
		node:stop()
		sh:ok("veena export --drop --data n1 fsm.db && cp -r n1 stopped")
		node:start():wait_ready()
		Fleet.build(c, { timeouts = false, settings = { failover_after_s = 600 }, brokers = { "b7" } })
		sh:ok("veena topics create orders --partitions 4 && veena topics create audit --partitions 4 && "
			.. "veena topics create copy --parent orders && veena policy set rebalance tolerance=0.2 && "
			.. "veena policy set rebalance tolerance=0.3")
		sh:ok("(veena policy show drain; echo '-- changed') >drain.lua")
		sh:ok("umask 077; echo secret >password; veena users create ann --user-password-file password")
		sh:write("cluster.jsonl", '{"kind":"topic","name":"loaded"}\n')
		sh.variables = sh.variables .. " VISUAL=true"
		local before = sh:ok("veena log")
		local checked = 0
		for part = 1, 6 do
			local summary = sh:ok(("veena --yes run $OLDPWD/tests/cluster/programs/dry_runs.lua %d 6 %s 2>errors")
				:format(part, mode)
				.. " || { tail -n 5 errors; false; }")
			checked = checked + summary:match("(%d+) commands\n$")
		end
		assert.is_true(checked >= 44)
		assert.equal(before, sh:ok("veena log"))
	end

	harness.case("changes nothing, however it is written", QUIET, function(c) changes_nothing(c, "sample") end)
	harness.case("changes nothing in any Lua form, from a pipe, a chunk or a script #extended", QUIET,
		function(c) changes_nothing(c, "all") end)
end)

describe("the REPL's reader", function()
	harness.case("keeps locals, and survives any text", { nodes = 1 }, function(c)
		shell(c):ok("veena run $OLDPWD/tests/cluster/programs/repl_syntax.lua")
	end)
end)

describe("an argument", function()
	harness.case("is never dropped, and a comment stays a comment", { nodes = 1 }, function(c)
		local sh = shell(c)
		local function piped(code, text, expected)
			sh:write("lines", text)
			return sh:exits(code, "veena repl <lines", expected)
		end
		sh:ok("veena topics create t")
		local before = sh:ok("veena log")
		for text, message in pairs {
			['topics.create("u") --partitions 9'] = "input:1: Lua reads --partitions as a comment",
			['topics.create("u") --partitons 9'] = "as a comment", ['topics.create"u" --json'] = "as a comment",
			['topics.create("u") --retention-ms 1h for now'] = "as a comment",
			['topic"t":alter{ retention_ms = 0 } --replicas=2'] = "as a comment",
			['topics.create("u") -q'] = "Lua reads -q as a subtraction",
			['topics.create "u" { partitions = 9 }'] = "the options are outside the call",
			['topics.create "u", { partitions = 9 }'] = "the options are outside the call",
			['local r = topics.create "u", { partitions = 9 }'] = "the options are outside the call",
			['topic"t":alter{ retention_ms = 0 }, options'] = "the options are outside the call",
			['topics.create("u", { dry_run = preveiw })'] = "preveiw is an unset variable",
		} do
			piped(1, text, message)
		end
		for text, message in pairs {
			['leader(nil, "n1")'] = "TOPIC/P is nil", ['topics"t"'] = 'unexpected argument "t"',
			['topics.get("t", { all = true })'] = "unknown option --all", ['member("n1", "n2")'] = "takes one argument",
			['topic"t":assignments{ leader = "n1" }'] = "takes no arguments", ['members(nil, "n1")'] = "unexpected argument",
			['topics.create({ parent = true }, "t", "u")'] = "--parent needs a value",
			['topic"t":alter({ retention_ms = 0, dry_run = true }, { dry_run = false })'] = "given twice",
			["topics create u --version"] = "cannot be used with a command",
		} do
			piped(2, text, message)
		end
		for line, message in pairs {
			["policy rollback rebalance --version 1"] = "cannot be used with a command", ["-V topics create u"] = "cannot be",
			["-e 'topics.create\"u\"' --version"] = "cannot be", ["worker --topic t sh --version"] = "put -- before",
			["moves set t/0 n1 --pin --unpin"] = "not both", ["remotes alter eu --ca-file f --no-ca"] = "not both",
			["leader t/0 --unclean"] = "needs the ID",
		} do
			sh:exits(2, "veena " .. line, message)
		end
		sh:write("script.lua", '#!/usr/bin/env veena\ntopics.create("u")\ntopics.delete("u") --dry-run\n')
		sh:exits(2, "veena --yes run script.lua", "script.lua:3: Lua reads --dry-run")
		sh:write("script.lua", 'local function log(...) end log("Creating...") topics.create("u")')
		sh:exits(2, "veena run script.lua --dry-run", "reads no arguments")
		sh:exits(2, "veena run script.lua --dry_run", "reads no arguments")
		for _, rest in ipairs { "--partitions 6 \\\n--dry-run", "--dry-run \\\n--yes", "--dry-run  # preview",
			'--labels "note=a b" --dry-run' } do
			piped(1, "topics create u\n  " .. rest, "on a line of its own")
		end
		piped(1, 'topics.create("u")\n--dry-run  -- preview', "as a comment")
		-- The REPL checks only input that has arrived. Unlike bash's printf, cat sends both lines in one write.
		sh:write("lines", "topics create u\n  --dry-run\n")
		sh:exits(1, "cat lines | veena repl", "on a line of its own")
		assert.equal(before, sh:ok("veena log"))

		sh:write("script.lua", [=[
			print("would delete") --dry run: nothing happens
			local dry = os.getenv("DRY") --dry-run mode
			topics.create("u", { dry_run = true }) --dry run first
			topics.create("u", { dry_run = true, --partitions default
				partitions = 2 --replicas=3
			})
			for _ in ipairs(topics()) do --dry run: only prints
				--it's done
			end
			topics.create("u", { dry_run = not dry }) --dry run unless told
			local all = assignments() --owner map
			local function log(x) return x end
			local y = log(2)-log(1) --quiet
			print(topic(("t "):gsub(" ", "")).name .. topics.get(("t "):gsub(" ", "")).name .. #topic"t":assignments{})
			OFF_SWITCH = nil
			print(topic"t":alter{ partitions = 3 }.partitions, ({ dry_run = OFF_SWITCH }).dry_run)]=])
		sh:ok("veena run script.lua 2>warnings", "tt3\n3\tnil")
		piped(0, "topics list\n--output of the members\ntopics create u --dry-run\n--partitions are checked below")
		assert.equal("next\n", piped(0, "x = io.read()\nnext\nprint(x)"))

		sh:write("script.lua", "print(...)")
		assert.equal("--version\t--style\tx\n", sh:ok("veena run script.lua --version --style x"))
		assert.matches("^veena %d", sh:ok("veena --version"))
		assert.equal("0\n", piped(0, '#topics(nil, { prefix = "u" })'))
		assert.equal("1\n2\n", piped(0, "show(1, nil, 2)"))
		assert.equal("5\n6\n", piped(0, "local status = 5\nstatus\nlocal function f() status = 6 end\nf()\nstatus"))
		for _, text in ipairs {
			"x = status() -- --dry-run", "x = status() -- dry-run", "x = status() --all is well", "x = status() --TODO",
			"x = status() --note: dry-run", "x = status() --- all", "x = status() --[[dry-run]]", "x = 1 --dry-run",
			"--dry-run", 'x = ("status() --dry-run"):len()', "x = tostring(1) --all", "x = topics() --output the list",
			"x = topics{ prefix = 't', --dry_run = true,\n}", "n = 1 x = #topics() -n", "x = status()\ndry_run = true",
			"x = { status(), { dry_run = true } }", "x = 1\n--it's done", "x = status()\n--timeout handling below",
			"M = {} function M:f(n, dry_run) topics.delete(n, { dry_run = dry_run }) end",
			'io.input("lines") io.input():close()',
		} do
			assert.equal("ran\n", piped(0, text .. "\nprint('ran')"), text)
		end
	end)
end)
