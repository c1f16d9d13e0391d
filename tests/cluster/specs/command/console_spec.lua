-- The REPL as a console, typed in tmux: values, pasting, history, completion, and the tasks of its guide.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local with_screen = require "cluster.screen"

local BIN = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "")

local function count(text, pattern) return select(2, text:gsub(pattern, "")) end

describe("the console", function()
	harness.case("prints lists of records as tables, and other values indented", { nodes = 1 }, function(c)
		local sh = shell(c)
		sh:ok("veena topics create t --partitions 12 && veena topics create u")
		Fleet.build(c, { brokers = 1 })
		with_screen(c, 60, 50, function(s)
			s:run("r = {} for _, a in ipairs(assignments()) do\nif a.partition > 9 then r[#r + 1] = a end end")
			local filtered = "TOPIC  PARTITION  STATE   LEADER  REPLICAS\nt      10         online  n1      n1\n"
				.. "t      11         online  n1      n1"
			assert.equal(filtered, s:run("r"))
			assert.equal(filtered, s:run("show(r)"))
			assert.matches("^TOPIC +PARTITION +LEADER +SIZE .*\nt +10 +n1 +5 .*more columns: .*CONDITION%)$",
				s:run("r[1].size = 5\nr"))
			assert.matches("^NAME +PARTITIONS[^\n]*\nu +3 [^\n]*$", s:run("{ topics()[2] }"))
			assert.matches("^NAME[^\n]*\nu +3 [^\n]*$", s:run("all = topics()\nx = table.remove(all, 1)\nall"))
			assert.matches("^ID .*\nn1 .*\nb1 ",
				s:run("m = members()\ntable.sort(m, function(a, b) return a.id > b.id end)\nm"))
			assert.equal("NAME  N  TAGS\na     1  -\nb     -  k=v",
				s:run('{ { n = 1, name = "a" },\n{ name = "b", tags = { k = "v" } } }'))
			-- A header, a row and a remark: no line is wrapped.
			assert.equal(2, count(s:run('{ { a = ("x"):rep(300), b = ("y"):rep(300) } }'), "\n"))
			assert.equal('{\n  [1] = true,\n  a = { 1, "x\\n\\x1b" },\n  b = {\n    c = {},\n    up = <cycle>,\n  },\n}',
				s:run('v = { true, b = { c = {} }, a = { 1, "x\\n\\27" } }\nv.b.up = v\nv'))
			assert.matches('\n  leader = "n1",\n', s:run("r[2]"))
			assert.equal("nil\n1", s:run("show(nil, 1)"))
			assert.matches("\n  retention_ms = 0,\n", s:run('x = topics.alter("u", { retention_ms = 0 })\nx'))
			assert.equal(s:run("a = assignments'u'\na"), s:run("a"))
		end)
		assert.equal('{"a":[1,2]}\n[{"b":1}]\n', sh:ok("veena -e '{ a = { 1, 2 } }, { { b = 1 } }'"))
		assert.matches('^%[{.*"name":"u".*}%]\n$', sh:ok("veena -e '{ topics()[2] }'"))
		assert.equal("{\n  a = { 1, 2 },\n}\nB\n1\n", sh:ok("veena --style terminal -e '{ a = { 1, 2 } }, { { b = 1 } }'"))
		assert.equal("1\n", sh:ok("veena --style terminal --no-headers -e '{ { b = 1 } }'"))
		assert.matches('^%[{.*"name":"t".*}%]\n$', sh:ok("veena --json -e 'topics()'"))
		with_screen(c, 60, 20, function(s) assert.equal('{"a":1}', s:run("{ a = 1 }")) end, "--style piped")
	end)

	harness.case("takes a pasted block as one input, and recalls it with its lines", { nodes = 1 }, function(c)
		local block = "for i = 1, 2 do -- twice\n\tif i then\t-- always\n\t\tprint(i * 111)\n\tend\nend"
		with_screen(c, 80, 30, function(s)
			assert.equal("111\n222", s:run(block))
			assert.is_nil(s:text():find(">>", 1, true))
			assert.matches("^3\ncreated p with 6 partitions\n.*\n6\n{ 3 }$",
				s:run('local n = 1\n  + 2\n\nn\ntopics create p \\\n  --partitions 6\ntopic"p"\n  .partitions\n{ n }'))
			assert.equal("input:2: unexpected symbol near '='", s:run("topics create q\nx = = 1"))
			assert.matches("^%-%-dry%-run is on a line of its own", s:run("topics create q\n  --dry-run"))
			assert.matches("^%-%-labels is on a line of its own", s:run("topics create q\n  --labels a=b"))
			assert.matches("reads %-%-context as a comment", s:run('topics.create("q")\n  --context prod'))
			assert.matches("outside the call", s:run('topics.create("q")\n{ partitions = 2,\n  dry_run = true }'))
			assert.matches("no\nthe rest of the block was not run$", s:run("error('no')\ntopics create q"))
			c:leader():get("/v1/topics/q", 404)

			s:clear()
			s:paste("if true then\n\tprint(7 * 111)")
			s:keys("Enter")
			s:wait(">>")
			s:line("end")
			s:wait("777")
			s:clear()
			s:paste("\tdo -- indented\n\t\tprint(8 * 111)\n\tend\n", true)
			s:wait("888")
			assert.is_nil(s:text():find("decommission"))
			s:clear()
			s:keys("Tab")
			s:wait("decommission")
		end)
		with_screen(c, 80, 30, function(s)
			s:clear()
			s:keys("Up")
			s:wait("do -- indented\n")
			s:keys("Enter")
			s:wait("888")
		end)
	end)

	harness.case("completes the fields of values, and changes nothing", { nodes = 1 }, function(c)
		local sh = shell(c)
		sh:ok("veena topics create orders && veena settings set max_moves=0 dead_after_s=1h failover_after_s=1h")
		Fleet.build(c):add_broker("b1", { tags = { rack = "a" }, heartbeats = false })
		with_screen(c, 80, 30, function(s)
			local function completes(typed, expected)
				s:clear()
				s:type(typed)
				s:keys("Tab")
				s:type("|")
				s:wait(expected and typed .. expected .. "|" or typed .. "|")
				local screen = s:text()
				s:interrupt()
				return screen
			end
			s:run("m = members()\nlocal first_topic = topics()[1]\nfunction create() topics.create('new') end")
			for typed, rest in pairs {
				["status().applied_"] = "index", ["print(status().members.dra"] = "ining", ["m[1].tags.r"] = "ack",
				["m[#m].vo"] = "ter", ["first_t"] = "opic", ["first_topic:assignments()[1].lea"] = "der",
				['assignments"orders"[1].condition.s'] = "tate", ['member("b1").statu'] = "s",
				["cluster():lack"] = "ing", ['topics.alter("orders", { dry'] = "_run", ['moves.set("orders/0", "b'] = "1",
				["first_topic.name:upp"] = "er", ["status() -- stat"] = "", ["nothing.he"] = "",
			} do
				completes(typed, rest)
			end
			assert.is_nil(completes("status()."):find("decommission"))
			local settings = c:leader():get("/v1/settings", 200).json
			for _, typed in ipairs { "settings set ", "settings get ", 'settings.set("max_moves=1", "', "settings()." } do
				local listed = completes(typed)
				for name in pairs(settings) do assert.matches("%f[%w_]" .. name .. "%f[^%w_]", listed) end
			end
			local before = sh:ok("veena log")
			for _, typed in ipairs { 'topics.create("new").', "create().", "topic(create()).", "m[create()].",
				"first_topic:delete().", 'members.maintenance("start", "b1").', ('backup("%s/file").'):format(c.dir),
				("os.execute('touch %s/file')."):format(c.dir), "watch()." } do
				completes(typed)
			end
			assert.equal(before, sh:ok("veena log"))
			assert.is_nil(io.open(c.dir .. "/file"))
		end)
	end)
end)

local ROLLING_RESTART = [[
for _, m in ipairs(members()) do
  if m.kind == "broker" then
    members.maintenance("start", m.id, { reason = "upgrade", wait = true })
    assert(os.execute("ssh " .. m.id .. " systemctl restart broker"))
    members.maintenance("stop", m.id, { wait = true })
  end
end]]

local ROLLING_RESTART_OUTPUT = [[
in maintenance for 1h and ready to stop: b1
maintenance ended: b1
in maintenance for 1h and ready to stop: b2
maintenance ended: b2
in maintenance for 1h and ready to stop: b3
maintenance ended: b3]]

describe("the guide to the REPL", function()
	harness.case("shows what its tasks print #extended", { nodes = 1, flags = { "--own-partitions", "off" } }, function(c)
		local sh, ports, tasks = shell(c), harness.proc.free_ports(3), {}
		for input, shown in harness.read("docs/operations/cli.md"):gmatch("```lua\n(.-)\n```\n\n```text\n(.-)\n```") do
			table.insert(tasks, { input = input, shown = shown })
		end
		assert.equal(2, #tasks)
		sh:ok("veena settings set failover_after_s=3 member_heartbeat_ms=500 && veena control pause rebalance test")
		-- Each loop is a broker's systemd unit, and `ssh` restarts it.
		local function start_broker(i)
			sh:start(("trap 'kill $(<b%d.pid); exit' TERM; while [ ! -e b%d.off ] && kill -0 $PPID; do "
				.. "setpriv --pdeathsig KILL example-broker serve --id b%d --dir b%d --tag rack=%s --listen 127.0.0.1:%d & "
				.. "echo $! >b%d.pid; wait $!; done"):format(i, i, i, i, ("abc"):sub(i, i), ports[i], i))
			harness.eventually(20000, "b" .. i, function() return sh:ok("veena members get b" .. i, "alive") end)
		end
		sh:write("ssh", '#!/bin/sh\npid=$(cat ~/$1.pid); kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done\n'
			.. "echo $* >>~/restarts\n")
		for i = 1, 3 do start_broker(i) end
		sh:ok("chmod +x ssh && veena topics create orders --replicas 3 && veena topics create clicks --replicas 2 "
			.. "--labels team=web && veena topics create views --replicas 3 --labels team=web")
		sh:ok("touch b3.off && kill $(<b3.pid)")
		local program = ("PATH=%s:$PATH %sveena --url 127.0.0.1:%d"):format(c.dir, BIN, c.nodes[1].http_port)
		with_screen(c, 240, 60, function(s) -- wide enough that no "waiting" line wraps
			for i = 1, #tasks do
				harness.eventually(10000, tasks[i].shown, function()
					local printed = s:run(tasks[i].input)
					return printed == tasks[i].shown, printed
				end)
			end
			sh:ok("rm b3.off")
			start_broker(3)
			assert.equal(ROLLING_RESTART_OUTPUT, (s:run(ROLLING_RESTART, 30000):gsub("waiting: [^\n]*\n", "")))
		end, "", program)
		assert.matches("^b1 systemctl.*\nb2 .*\nb3 [^\n]*\n$", harness.read(c.dir .. "/restarts"))
		assert.equal(604800000, c:leader():get("/v1/topics/clicks", 200).json.retention_ms)
	end)
end)
