-- The command and the REPL as users of kubectl, rpk and psql type them.

local harness = require "cluster.harness"
local shell = require "cluster.shell"

local function on_terminal(line) return ("script -qec %q /dev/null"):format(line) end

describe("the command", function()
	harness.case("derives the REPL, completion and help from its table", { nodes = 1, start = false }, function(c)
		local sh = shell(c)
		sh:ok("veena run - <$OLDPWD/tests/cluster/programs/command_table.lua")
		local settings = sh:ok("veenad --dev --check-config --dead-after-s 2m --http-request-mib 1GiB --log-level INFO")
		assert.matches("dead.after.s[ =]+120%f[%D]", settings)
		assert.matches("request.mib[ =]+1024%f[%D]", settings)
		sh:exits(2, "veenad --dev --check-config --dead-after-s 1500ms", "whole number")
		sh:write("args.lua", "print(...)")
		sh:ok("veena run args.lua --timeout x -o y --json", "--timeout\tx\t-o\ty\n")
	end)

	harness.case("does what was typed, or refuses", { nodes = 1 }, function(c)
		local sh = shell(c)
		local function prints(expected, line) assert.equal(expected, sh:ok(line)) end
		prints("pay\n", "veena topic add pay -p 5 -p 4 --labels team=pay --labels env=dev --retention-ms 36h -o name")
		sh:ok("veena create topic web --labels team=web,env=dev")
		assert.matches("^pay +4 +36h +%- +env=dev team=pay\n$", sh:ok("veena topics -l env=dev -l team=pay --no-headers"))
		prints("web\n", "veena topics ls --label env=dev,team=web -q")
		prints("web/0\nweb/1\nweb/2\nn1\n", "veena assignments web -oname && veena members -q")
		sh:exits(2, "veena topics create -x", "unknown option -x")
		sh:exits(2, "veena policy set schema widening=true --note --dry-run", "--note needs a value")
		sh:exits(2, "veena -y topics rm pay -o name", "-o name is only")
		sh:exits(2, "veena topics create s --schema s.json", "use @s.json")
		sh:exits(2, [[printf '{\n  x' | veena topics create s --schema -]], "line 2, column 3")
		sh:ok("veena topics create pay --if-not-exists", "already exists")
		sh:exits(1, "veena topics create PAY --if-not-exists", "topic_exists")
		sh:ok("veena -y topics rm none --if-exists", "does not exist")
		prints("-x\n{}\n", "veena topics create -q -- -x && veena -y -o json topics rm -- -x")
		prints("120\n", "veena settings set dead_after_s=2m >/dev/null && veena settings get dead_after_s")
		sh:exits(1, "veena policy set schema widning=true", "expected one of: widening")
		sh:ok("veena log --since 1h", "create topic: web")
		sh:ok("TMPDIR=$PWD veena backup - | TMPDIR=$PWD veena restore - --check && ! ls ./- && ! ls veena.*", "2 topics")
		sh:exits(1, "veena backup - >/dev/full", "cannot write the backup")
		sh:exits(2, "veena restore x --data -", "must be a path")

		local _, followed = sh:start("exec veena log -f --limit 1")
		harness.eventually(10000, "the titles", function() return harness.read(followed):find("INDEX") end)
		sh:ok([[veena -e 'for i = 1, 10 do topics.create("wide" .. i, { partitions = 101 }) end']])
		harness.eventually(10000, "a new entry", function() return harness.read(followed):find("wide10") end)
		local function field(words, path)
			return ([[veena -o json %s | veena -e 'local d = require("veena.json").decode(io.read"a") return %s']])
				:format(words, path)
		end
		prints("1017\n", field("assignments", "#d.assignments"))
		prints("2\n", "veena --json assignments | wc -l")
		prints("n1\n", field("status --all", "d[1].id"))
		prints("true\n", field("log --since 1h", "#d.entries > 12"))
		prints("string\n", field("policy show drain", "type(d.output)"))

		sh:write("lines", "\u{FEFF}topics create foo --partitions 3\r\n\ntopics rm 'foo' --dry-run\n"
			.. 'topics -q --prefix f\n#topics:list{ prefix = "f" }\nuser = 5\nuser\nstatus\ndecommission "n1" --dry-run\n')
		assert.matches("^created foo.*\ndeleting topic foo would.*\nfoo\n1\n5\nnode +n1\n.*\ndecommissioning n1 would be ref",
			sh:exits(1, "veena repl <lines"))
		prints(sh:ok("veena topics && veena topics get pay"), [[veena -e 'topics(), topic"pay"']])
		prints("pay\n", [[. <(veena completion bash); complete -p veena | grep -q 'o default' &&
			COMP_WORDS=(veena --url $N1 topic rm p) && COMP_CWORD=5 && VEENA_URL= _veena && echo ${COMPREPLY[@]} ]])
	end)

	harness.case("prints no control characters of users' text", { nodes = 1 }, function(c)
		local sh, odd = shell(c), "A\u{9b}31m\u{202e}Z"
		local source = ("-- \27[2J\r\nreturn { admit = function(_, r) return r.op ~= 'topic.delete', '%s' end }"):format(odd)
		c:leader():post("/v1/topics", { name = "odd", labels = { z = odd } }, 201)
		sh:ok(([[echo '{"title":"%s"}' | veena schemas put odd -]]):format(odd))
		c:leader():put("/v1/policies/admission", { source = source }, 200)
		sh:write("lines", [[
			topic"odd".labels
			schemas get odd
			dump
			topics --json
			topics -o json
			policy show admission
			policy diff admission /dev/null
			error(topic"odd".labels.z)]])
		local out = sh:exits(1, on_terminal("echo topics delete odd --dry-run | veena repl; veena repl <lines"))
		assert.is_nil(out:find("[\27\x80-\xff]"), out)
		assert.equal(10, select(2, out:gsub("A\\[^Z]+31m\\[^Z]+Z", "")), out)
		assert.equal(source, sh:ok("veena policy show admission"))
		sh:ok("veena schemas get odd", odd)
		sh:ok(on_terminal("veena -e 'status() print(string.char(27))'"), "\27")
	end)

	harness.case("uses contexts, and prints no password", { nodes = 1, auth = "s3cret-word", tls = true,
		start = false }, function(c)
		c.nodes[1]:start({ "--remote-ports", tostring(c.nodes[1].http_port) }):wait_ready()
		local sh = shell(c)
		sh:ok("veena context set prod --url $N1 --cacert ca.pem --user admin --password-file admin-password")
		sh:ok("veena --url $N1 --cacert ca.pem contexts set guest && veena contexts use prod", "VEENA_URL overrides")
		sh.variables = sh.variables .. "; unset VEENA_URL"
		sh:ok("cd / && veena topics create t && veena whoami --url $N1", "context  prod\nuser     admin")
		sh:ok("VEENA_URL= VEENA_USER=x VEENA_PASSWORD=y VEENA_TOKEN=z veena --context prod topics")
		sh:exits(1, "veena --url ${N1/127.0.0.1/localhost} --cacert ca.pem topics", "authentication required")
		sh:exits(1, "veena --user ann topics", "no password was given")
		sh:exits(2, "VEENA_CONTEXT=prd veena topics", 'no context "prd"')
		sh:exits(1, "echo n | " .. on_terminal("veena topics rm t"), '[admin@prod] delete topic "t"')
		sh:ok(on_terminal("veena --context prod --yes members cordon n1"), "note: add --context prod to the suggested")
		assert.not_matches("note", sh:ok(on_terminal("veena --context prod --yes members uncordon n1")))
		sh:ok("echo quit | " .. on_terminal("veena"), "admin@prod> ")
		sh:ok("veena remotes create eu --url $N1/eu --username u --remote-password-file secret -o json", '/eu"')
		sh:exits(1, [[printf 'topics -q\ncontexts use guest\ntopics\n' | veena repl]],
			"t\nthe current context is guest\nauthentication required")
		sh:ok("veena use context prod && veena tokens create admin >token && VEENA_TOKEN=$(<token) veena whoami", "(token)")
		sh:ok("veena context add guest --token-file token && veena --context guest whoami", "admin (token)")
		sh:ok("veena user add bo --grant observe --user-password-file secret && veena users grant bo --none",
			"this replaced: observe")
		for words, code in pairs {
			["--user admin:s3cret-word status"] = 0, ["--user ann:s3cret status"] = 1, ["--password=s3cret status"] = 2,
			["--cacert ca.pem --url https://admin:s3cret%2dword@${N1#*//} whoami"] = 0, ["status -ps3cret"] = 2,
			["--url https://admin:s3cret@${N1#*//} status"] = 3, ["users create ann s3cret"] = 2,
			["users new ann s3cret"] = 2, ["contexts set x --url $N1 --user a:s3cret"] = 2,
		} do
			assert.is_nil(sh:exits(code, "veena " .. words):find("s3cret"), words)
		end
		assert.equal("deleted context guest\nprod\n", sh:ok("veena contexts rm guest && veena contexts -q"))
		sh:write(".config/veena/contexts.json", '{"contexts": {"a": {"url": "x", "usr": "y"}}}')
		sh:exits(2, "veena contexts set b --url $N1", 'invalid field "usr"')
	end)
end)
