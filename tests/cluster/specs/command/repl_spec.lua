-- The REPL at a terminal: tmux is the terminal, its screen is what a person sees.

local harness = require "cluster.harness"
local with_screen = require "cluster.screen"
local http_null = harness.http.null

local VEENA = os.getenv("VEENA") or "build/veena"

local function shell(command)
	local pipe = assert(io.popen(command .. " 2>&1"))
	local text = pipe:read("a")
	pipe:close()
	return text
end

local function widest(text)
	local width = 0
	for line in text:gmatch("[^\n]*") do width = math.max(width, utf8.len(line) or #line) end
	return width
end

describe("the REPL", function()
	harness.case("is a terminal's", {}, function(c)
		for _, name in ipairs { "orders", "orders-late", "mail" } do
			c:leader():post("/v1/topics", { name = name, partitions = 3,
				labels = { team = ("warehouse-"):rep(3) } }, 201)
		end
		c:settle()
		with_screen(c, 80, 24, function(s)
			s:wait("\n>")
			s:wait("Start with these\n  health ")
			-- names of functions, fields and topics
			s:type("sett")
			s:keys("Tab")
			s:line("()")
			s:wait("max_moves")
			s:type("topic\"ma")
			s:keys("Tab")
			s:line("\".partitions * 7")
			s:wait("\n21")
			s:type("topic\"or")
			s:keys("Tab", "Tab")
			s:wait("orders  orders-late")
			s:interrupt()
			s:type("member\"")
			s:keys("Tab", "Tab")
			s:wait("n1  n2  n3")
			s:interrupt()
			s:line("t = topic\"mail\"")
			s:prompt()
			s:type("t:as")
			s:keys("Tab")
			s:wait("t:assignments")
			s:interrupt()
			s:type("topic describe mai")
			s:keys("Tab")
			s:line(" -o name")
			s:wait("\nmail\n")
			s:line('#"\u{e9}" * 1001')
			s:wait("\n2002")
			s:line("statsu")
			s:wait("did you mean stats")
			-- a statement over lines, then the history
			s:line("for i = 1, 2 do")
			s:wait(">>")
			s:line("print(i * 111)")
			s:line("end")
			s:wait("222")
			s:line("x = 41")
			s:line("x + 1")
			s:wait("42")
			s:keys("Up", "Up", "Enter")
			s:line("x + 2")
			s:wait("43")
			-- Ctrl-C stops the call, the session stays
			s:line("io.stderr:write(6 * 111) while true do end")
			s:wait("666") -- a line that is still being read would be dropped
			s:keys("C-c")
			s:wait("stopped")
			s:line("watch{ initial = true }")
			s:wait("initial state complete")
			s:interrupt()
			s:line("x + 3")
			s:wait("44")
			-- one line for an error, with a hint
			s:line("topic\"none\"")
			s:wait("topic not found (topic_not_found)")
			s:line("topicz()")
			s:wait("topicz was never set; did you mean topic?")
			s:line("topics{ label = wnated }")
			s:wait("wnated was never set")
			-- a list within a record is a table of its own
			s:line("topic\"orders\"")
			s:wait("\nPARTITION  STATE   LEADER")
			s:prompt()
			s:line("clear(")
			s:wait("> clear(\n>>") -- The REPL ignores a Ctrl-C that arrives between two prompts.
			s:interrupt()
			-- what destroys is asked for
			s:line("topic\"mail\":delete()")
			s:wait("[y/N]")
			s:line("n")
			s:wait("nothing was done")
			-- Growing a stateless topic pauses it, so it is confirmed too.
			s:run('topics.create("jobs", { stateless = true, partitions = 2 })')
			s:line('topics.alter("jobs", { partitions = 4 })')
			s:wait("growing changes the shard of most keys")
			s:line("n")
			s:prompt()
			assert.equal(2, c.nodes[1]:get("/v1/topics/jobs?consistency=strong", 200).json.partitions)
			c.nodes[1]:delete("/v1/topics/jobs")
			c:settle()
			-- a node goes away: the next one answers
			c.nodes[1]:stop()
			s:line("#topics()")
			s:wait("\n3")
			s:keys("C-d")
		end)
		c.nodes[1]:start()
		c:leader()
		for _, columns in ipairs { 80, 40 } do
			with_screen(c, columns, 30, function(s)
				s:wait("\n>") -- the line above may be cut anywhere
				s:line("topics()")
				s:wait("orders-late")
				if columns == 40 then s:wait("more column") end
				s:wait("NAME")
				assert.is_true(widest(s:text()) <= columns)
				local rows = select(2, s:text():gsub(" 7d ", ""))
				assert.are.equal(columns == 80 and 3 or 0, columns == 80 and rows or 0)
				s:keys("Up")
				s:wait("> topics()")
				s:keys("C-c", "C-d")
			end)
		end
		-- longer than the screen: paged
		with_screen(c, 80, 10, function(s)
			s:wait("\n>")
			s:keys("Up") -- what was typed in the session before
			s:wait("> topics()")
			s:interrupt()
			s:line("help()")
			s:wait("Every command is a function")
			s:keys("q")
			s:line("6 * 7")
			s:wait("42")
		end)
		for _, word in ipairs { "quit", "exit()" } do
			with_screen(c, 80, 10, function(s)
				s:wait("\n>")
				s:line(word)
				s:wait("the shell again")
			end, "; echo the shell again; sleep 30")
		end
	end)

	-- What is typed first, by who comes from the shell.
	harness.case("tells commands from Lua", { nodes = 1, start = false }, function()
		for typed, said in pairs {
			["help"] = "\n  topics.create ", ["help topics"] = "^veena topics list", ["\\?"] = "^Type a command",
			["quit"] = "^$", ["exit"] = "^$", ["\\q"] = "^$", ["veena version"] = "^veena %d",
			["topics lsit"] = 'unknown command "topics lsit"; did you mean topics list', ["topics get"] = "NAME is missing",
			["dump > file"] = '^">" needs a shell', ["x = = 3"] = "^input:1: unexpected symbol",
			["log = = 3"] = "^input:1: unexpected symbol",
		} do
			local text = shell(("printf '%%s\\n' '%s' 'print(1)' | %s repl"):format(typed, VEENA))
			local pattern = said:gsub("[().]", "%%%0")
			assert.truthy(text:find(pattern), typed .. ": " .. text)
		end
	end)

	-- Asked for once, before anything else, and never shown; a wrong one is said to be that.
	harness.case("asks for the password for --user", { nodes = 1, alone = true, auth = "open sesame" }, function(c)
		with_screen(c, 80, 24, function(s)
			s:wait("password for admin:")
			s:line("open sesame")
			s:wait("\n>")
			s:line("users()")
			s:wait("admin  root")
			-- That of a new user is asked for twice.
			for _, again in ipairs { "slip", "new words" } do
				s:line("users.create(\"ann\", { grant = \"observe\" })")
				s:wait("password for ann:")
				s:line("new words")
				s:wait("repeat the password:")
				s:line(again)
				s:wait(again == "slip" and "the two passwords differ" or "created ann")
				s:line("os.execute(\"clear\")")
				s:wait("exit")
			end
			assert.is_nil(s:text():find("sesame", 1, true))
			assert.is_nil(s:text():find("new words", 1, true))
		end, "--user admin")
		with_screen(c, 80, 24, function(s)
			s:wait("password for admin:")
			s:line("wrong")
			s:wait("unauthenticated")
		end, "--user admin topics list; sleep 30")
	end)

	harness.case("reads a pipe, a chunk and a file", { start = true }, function(c)
		local url = "http://127.0.0.1:" .. c:leader().http_port
		assert.are.equal("42\n", shell(("printf 'x = 6\\nx * 7\\n' | %s --url %s repl"):format(VEENA, url)))
		assert.are.equal("2\n", shell(("%s --url %s -e '1 + 1'"):format(VEENA, url)))
		assert.are.equal("created a with 3 partitions\n",
			shell(("%s --url %s -e 'topics.create(\"a\", { partitions = 3 })' 2>&1 | head -n 1"):format(VEENA, url)))
		-- What is shown is there to go on with, and in a script too.
		for _, chunk in ipairs { "topics()[1].name", "topics.list()[1].name", 'topics.get("a").name',
			"topic(topics.list{ prefix = \"a\" }[1].name).name" } do
			assert.are.equal("a\n", shell(("%s --url %s -e '%s'"):format(VEENA, url, chunk)))
			assert.are.equal("a\n", shell(("echo 'return %s' >%s/script.lua; %s --url %s run %s/script.lua"):format(chunk,
				c.dir, VEENA, url, c.dir)))
		end
		for chunk, want in pairs { ["status().role"] = "leader", ['#assignments"a"'] = "3", ["servers()[1].id"] = "n1",
			['why"a/0".partitions[1].state'] = "placed", ['topics.alter("a", { retention_ms = "30d" }).retention_ms'] =
			"altered a\n2592000000" } do
			assert.are.equal(want .. "\n", shell(("%s --url %s -e '%s'"):format(VEENA, url, chunk)))
		end
		-- A script says itself what it prints.
		local file = assert(io.open(c.dir .. "/script.lua", "w"))
		file:write([[
			why"a/0"
			for _, s in ipairs(status{ all = true }) do show(s.id) end
			show(settings()) print(settings().max_moves)
			return policy.try"rebalance"]])
		file:close()
		local printed = shell(("%s --url %s run %s/script.lua"):format(VEENA, url, c.dir))
		assert(printed:find("^n1\nn2\nn3\nmax_moves +8\n.*\n8\nnothing is moved: [^\n]*\n$"), printed)
		local path = c.dir .. "/chunk.lua"
		file = assert(io.open(path, "w"))
		file:write(([[
			policy.try"rebalance"
			policy.push("rebalance", %q, { note = "mine", no_check = true })
			policy.history"rebalance"
			print(cluster():load("n1") + cluster():load("n2") + cluster():load("n3"))
			policy.rollback"rebalance"
			why"a/0"]]):format(c.dir .. "/mine.lua"))
		file:close()
		file = assert(io.open(c.dir .. "/mine.lua", "w"))
		file:write("return { plan = function() return {} end }")
		file:close()
		local said = shell(("%s --url %s repl < %s"):format(VEENA, url, path))
		for _, words in ipairs { "nothing was changed\nrebalance is at version 1;", "mine\n3\nrolled rebalance back",
			"partition   a/0\nstate       placed" } do
			assert.is_truthy(said:find(words, 1, true), said)
		end
		local text = shell(("(%s --url %s -e 'topics.create()' 2>&1; echo $?)"):format(VEENA, url))
		assert.is_truthy(text:find("is missing.*\n2\n$"))
	end)

	harness.case("is at one with the command: dump, load, settings, completion", {}, function(c)
		local leader, path = c:leader(), c.dir .. "/dump"
		local function veena(rest)
			return shell(("%s --url http://127.0.0.1:%d %s"):format(VEENA, leader.http_port, rest))
		end
		leader:post("/v1/topics", { name = "orders", partitions = 3, labels = { a = "b" }, schema = { type = "object" } },
			201)
		leader:post("/v1/topics", { name = "late", partitions = 3, parent = "orders", fanout_delay_ms = 5 }, 201)
		leader:patch("/v1/settings", { max_moves = 3 }, 200)
		local before = veena("dump")
		local file = assert(io.open(path, "w"))
		file:write(before)
		file:close()
		assert.are.equal("nothing to do\n", veena("load " .. path))
		leader:patch("/v1/topics/orders", { retention_ms = 7200000, labels = { a = http_null, c = "d" } }, 200)
		assert.are.equal("4\n", veena("-e 'settings.set(\"max_moves=4\")' | grep max_moves | tr -dc '0-9\\n'"))
		local would = veena("load --dry-run " .. path)
		assert.is_truthy(would:find("would alter topic orders", 1, true))
		assert.is_truthy(would:find("would set max_moves to 3", 1, true))
		assert.are_not.equal(before, veena("dump"))
		veena("load " .. path)
		assert.are.equal(before, veena("dump"))
		-- a follower answers with the leader's flags, for what is not patched
		assert.are.equal(leader:get("/v1/settings", 200).body, c:follower():get("/v1/settings", 200).body)
		leader:patch("/v1/settings", { max_moves = http_null }, 200)
		assert.are.equal(8, c:follower():get("/v1/settings", 200).json.max_moves)
		assert.are.equal("max_moves", leader:patch("/v1/settings", { max_moves = -1 }, 400).json.field)
		local words = shell(([[%s completion bash > %s && bash -c '. %s; COMP_WORDS=(veena topics cr); COMP_CWORD=2; _veena;
			echo "${COMPREPLY[@]}"']]):format(VEENA, path, path))
		assert.are.equal("create\n", words)
	end)
end)

describe("zsh", function()
	harness.case("completes commands, options, names and files, sourced or installed", { nodes = 1 }, function(c)
		c:leader():post("/v1/topics", { name = "orders" }, 201)
		for _, setup in ipairs {
			"compinit -u -D; source <(veena completion zsh)",
			"veena completion zsh >_veena; fpath=(~ $fpath); compinit -u -D",
		} do
			local file = assert(io.open(c.dir .. "/.zshrc", "w"))
			file:write(("path=(${${:-%s}:A:h} $path); cd; autoload compinit; %s; PS1='> '\n"):format(VEENA, setup))
			file:write(("export VEENA_URL=http://127.0.0.1:%d\n"):format(c:leader().http_port)):close()
			with_screen(c, 100, 30, function(screen)
				for _, case in ipairs {
					{ "veena top\tcr\t--parti\t", "veena topics create --partitions" },
					{ "veena topics get or\t", "veena topics get orders" },
					{ "veena topics list --output=js\t", "veena topics list --output=json" },
					{ "veena load .zshr\t", "veena load .zshrc" },
				} do
					screen:prompt()
					screen:type(case[1])
					screen:wait(case[2])
					screen:keys("C-u")
				end
			end, "-d", "env -u ZDOTDIR zsh")
		end
	end)
end)

describe("the log on a terminal", function()
	harness.case("keeps the time and the whole change in 80 columns", { nodes = 1 }, function(c)
		c:leader():post("/v1/control/rebalance/pause", { reason = ("déjà vu "):rep(15) .. "finally" }, 200)
		with_screen(c, 80, 30, function(s)
			s:prompt()
			s:line("log")
			s:wait("finally)")
			assert.matches("%d%d:%d%d:%d%d +anonymous +pause rebalance", s:text())
			assert.equal(15, select(2, s:text():gsub(" %(?déjà", "")))
		end)
	end)
end)
