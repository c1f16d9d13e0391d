-- What the command prints for oversized or malformed files, and for odd paths and names.

local Fleet = require "cluster.fleet"

local SERVER = { servers = { nodes = 1, alone = true }, timeouts = false }

describe("a printed command", function()
	Fleet.case("runs as printed, whatever its path or name contains", SERVER, function(fleet, c)
		local sh = fleet.sh
		sh:write("broken.lua", '--!veena 2\nreturn { place = function() error("marker") end }\n')
		local paths = { "my policies", "it's $HOME; `x` *!", "-dash", "tab\tline\nbreak\27", "caf\xe9 100%s", "a\\n" }
		for _, path in ipairs(paths) do
			sh:write("path", path)
			sh:ok('mkdir -- "$(cat path)" && cp -- broken.lua "$(cat path)/placement.lua"')
			local out = sh:exits(1, 'veena policy check --clusters 1 -- "$(cat path)"')
			sh:write("again.sh", (assert(out:match("\nreproduce: ([^\n]+)"), out)))
			sh:exits(1, "sh again.sh", "marker")
		end

		local out = sh:ok("veena topics create --stateless --partitions 1 -- -a")
		sh:ok(assert(out:match("run `(veena why [^`]+)`"), out), "-a")
		out = sh:ok("veena topics create -- -b && veena topics delete --yes -- -b 2>&1")
		assert.matches("`veena topics undelete -- -b`", out, 1, true)

		local repetition = sh:ok("veena init 'new $dir!' 127.0.0.1"):match("connect:\n  (%. .-) && veena")
		sh:ok(("(%s && echo $VEENA_CACERT)"):format(repetition), c.dir .. "/new $dir!/ca.pem")
	end)
end)

describe("a file", function()
	Fleet.case("that is too large is not read in full", SERVER, function(fleet)
		local sh = fleet.sh
		sh:ok("veena topics create t && truncate -s 2G huge && truncate -s 900M large")
		local commands = {
			["schemas put t huge"] = "huge is too large: a schema can have at most 256 KiB",
			["schemas put t - </dev/zero"] = "standard input is too large: a schema can have at most 256 KiB",
			["topics create u --schema @huge"] = "at most 256 KiB",
			["policy push placement huge"] = "huge is too large: a policy can have at most 512 KiB",
			["policy try admission --request @huge"] = "a request can have at most 1 MiB",
			["remotes create r --url https://127.0.0.1:1 --username u --ca-file huge"] = "at most 64 KiB",
			["load huge"] = "huge is too large: an input file can have at most 1 GiB",
			["load - <huge"] = "standard input is too large: an input file can have at most 1 GiB",
			["simulate --from huge"] = "huge is too large: an input file can have at most 1 GiB",
			["load large"] = "veena: out of memory;",
			["simulate --from large"] = "memory",
			["load ."] = ". cannot be read",
		}
		for words, message in pairs(commands) do
			assert.not_matches("internal", sh:exits(1, ("(ulimit -v 400000; veena %s)"):format(words), message))
		end
		sh:exits(2, "(ulimit -v 400000; veena run huge)", "huge is too large: a script can have at most 64 MiB")
		sh:exits(2, "(ulimit -v 400000; veena run - </dev/zero)", "stdin is too large: a script can have at most 64 MiB")
		sh:write("long.lua", ("-- padding\n"):rep(300000) .. 'print("the end")')
		sh:ok("veena run long.lua && cat long.lua | veena run -", "the end\nthe end")
		-- Only the schema itself counts towards its limit.
		sh:write("padded.json", '\u{FEFF}{"type": "object"}' .. (" "):rep(900 * 1024))
		sh:ok("veena schemas put t padded.json", "updated the schema of t")
	end)

	Fleet.case("with a syntax error is reported with its line and column", SERVER, function(fleet)
		local sh = fleet.sh
		local partition = '{"topic": "t", "partition": 0, "replicas": [1]}'
		sh:write("plan.json", '{"version": 1, "partitions": [' .. partition .. "]}")
		sh:write("brokers.json", "[1, 2]")
		sh:write("comma.json", '{"version": 1,\r\n "partitions": [\r\n' .. partition .. ",\r\n  ]}")
		sh:write("generated.txt", 'Current partition replica assignment\n{"partitions":[,]}\n')
		sh:write("sizes.txt", 'Querying brokers\nReceived\n{"brokers":[1,]}\n')
		sh:write("dump.jsonl", '{"kind":"topic","name":"t"}\n{"kind":"topic","name":"größe",}\n')
		sh:ok("mkdir -p dir config/veena && cp comma.json dir/cluster.json && cp comma.json config/veena/contexts.json")
		local in_comma = "not JSON at line 4, column 3: "
		sh:exits(1, "veena simulate --from comma.json --members brokers.json", "comma.json: " .. in_comma)
		sh:exits(1, "veena simulate --from plan.json --members comma.json", "comma.json: " .. in_comma)
		sh:exits(1, "veena simulate --from generated.txt --members brokers.json", "not JSON at line 2, column 16: ")
		sh:exits(1, "veena simulate --from plan.json --members brokers.json --sizes sizes.txt", "line 3, column 15: ")
		sh:exits(2, "veena load dump.jsonl", "dump.jsonl:2: not JSON at column 32: ")
		sh:exits(2, "veena schemas put t comma.json", in_comma)
		sh:exits(1, "veena init dir 127.0.0.1", in_comma)
		sh:exits(2, "XDG_CONFIG_HOME=$PWD/config veena contexts", "contexts.json: " .. in_comma)
	end)
end)

describe("a message", function()
	Fleet.case("names a position in the user's script, but none in veena's source", SERVER, function(fleet)
		local sh = fleet.sh
		assert.matches("^attempt to ", sh:exits(1, [[veena -e 'require("veena.spec.format_bytes")({})']]))
		local refusal = fleet.node:post("/v1/policies/rebalance/try", { source = "", lib = { a = 1 } }, 400).json
		assert.matches("^lib must map ", refusal.error)
		sh:ok("mkdir lua")
		sh:write("lua/mine.lua", 'error("mine")')
		sh:exits(1, "veena run lua/mine.lua", "lua/mine.lua:1: mine")
	end)

	Fleet.case("about a trial's timeout names no file #extended", { servers = { nodes = 1, alone = true,
		flags = { "--own-partitions", "off" } }, timeouts = false, paused = { "rebalance" }, brokers = 2,
		topics = { { name = "t", partitions = 3 } } }, function(fleet)
		-- It moves a partition back and forth. On any machine, one pass must stay within a policy's budget of 2 s, and
		-- all passes must exceed the trial's 3 s.
		local source = [[--!veena 2
			return { plan = function(cluster)
				for _ = 1, 6e5 do local _ = ("x"):rep(50) end
				return { { topic = "t", partition = 0, to = "b1" }, { topic = "t", partition = 0, to = "b2" } }
			end }]]
		local refusal = fleet.node:post("/v1/policies/rebalance/try", { source = source, passes = 100 }, 400).json
		assert.matches("^the trial run took longer than", refusal.error)
	end)
end)
