-- What an operator would naturally type must work, or say why not: printed names as fields, variables that are named
-- like functions, Tab, and help for a setting.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local with_screen = require "cluster.screen"

local ONE = { nodes = 1 }

describe("the REPL", function()
	harness.case("has a field for each column of a member, a topic and a partition", ONE, function(c)
		local sh = shell(c)
		sh:ok("veena topics create orders && veena topics create jobs --stateless && veena settings set max_moves=0")
		Fleet.build(c):add_broker("b1", { tags = { rack = "a" } })
		sh:ok("veena members cordon b1")
		local function evaluate(text) return sh:ok(("veena -e 'return %s'"):format(text)) end
		assert.equal("cordoned\n0\nup\nleader\n3\n", evaluate('member("b1").state, members.get("b1").leaders, ' ..
			'member("n1").state, members()[2].raft, members()[2].leaders'))
		assert.equal("1\n1\n3\ntrue\n", evaluate('topic("orders").min_in_sync, topics()[2].replicas, ' ..
			'topic("jobs").shards, topic("jobs").min_in_sync == nil'))
		assert.equal("n1\ntrue\n1\nplaced\n", evaluate('assignments("orders")[1].leader, ' ..
			'leader("orders/0").worker == nil, ' ..
			'topic("jobs"):assignments()[2].shard, assignments("orders")[1].state'))
		for expression, command in pairs { ['member("n1")'] = "members get n1", ['topic("orders")'] = "topics get orders" } do
			for label in ("\n" .. sh:ok("veena --style terminal " .. command):gsub("\n\n.*", "")):gmatch("\n(%l[%l ]-)  ") do
				assert.equal("true\n", evaluate(("%s.%s ~= nil"):format(expression, (label:gsub(" ", "_")))), label)
			end
		end
		assert.not_matches("min_in_sync", evaluate('topics.get("orders")') .. sh:ok([[veena --json -e 'topic("orders")']]))
		assert.equal("nil\n", evaluate('(function() for k in pairs(member("n1")) do if k == "raft" then return k end end ' ..
			'return "nil" end)()'))
	end)

	harness.case("reads other columns at the prompt, and notes a slip", ONE, function(c)
		shell(c):ok("veena topics create orders")
		with_screen(c, 120, 40, function(s)
			assert.matches("^127%.0%.0%.1:%d+$", s:run('route("orders", "k").address'))
			assert.matches("^round robin", s:run('why("orders")[2].why'))
			assert.matches("^round robin", s:run('why("orders/0").why'))
			assert.equal("true", s:run('why("orders")[1].blocked_by == nil'))
			assert.equal("n1\nn1", s:run("status().node, stats()[1].member"))
			assert.matches("note: a partition's field `state` is \"placed\" here.*which is \"online\"",
				s:run('assignments()[1].state == "offline"'))
			assert.equal("true", s:run('assignments()[1].condition.state == "online"'))
		end)
	end)

	harness.case("notes a comparison that never holds, and a change of a copy", ONE, function(c)
		shell(c):ok("veena topics create orders")
		Fleet.build(c):add_broker("b1", { tags = { rack = "a", gen = "2" } })
		with_screen(c, 400, 40, function(s)
			local function select_members(condition)
				return s:run(("for _, m in ipairs(members()) do if %s then io.write() end end"):format(condition))
			end
			s:run('wanted, is_bad = "down", { down = true }')
			for condition, note in pairs {
				["not m.alive"] = "no member record has the field `alive`; the fields are .*, site, state, status",
				['m.rack ~= "a"'] = "did you mean `tags.rack`%?$",
				["(m.leeders or 0) > 1"] = "did you mean `leaders`%?$",
				['m.state == "dead"'] = '`m.state` was never "dead"; it was "up"$',
				['m.placeable == "yes"'] = 'was never "yes"; it is a boolean',
				["m.tags and m.tags.gen == 2"] = '`m.tags.gen` was never 2; it is a string, such as "2"$',
				['m == "b1"'] = '`m` was never "b1"; it is a table, ',
				["#m.site > 1"] = "`m.site` was nil when the statement failed$",
				["#m.site > #m.id"] = "`m.site` was nil when the statement failed$",
				["m.status == wanted"] = '`m.status` was never "down"; it was "alive"$',
				["is_bad[m.status]"] = "`is_bad%[m.status%]` was always nil$",
				['m.status:match("down")'] = "` was always nil$",
				['m.id:find("^b1-")'] = "a hyphen repeats",
				['not m.state == "up"'] = "evaluated before the comparison",
				["not health()"] = "`health%(%)` returns a table, which is always true",
				["#topics > 0"] = "`topics` is a function; write `topics%(%)`$",
			} do
				assert.matches(note, select_members(condition))
			end
			for _, condition in ipairs { 'm.state ~= "up"', 'm.site == "a"', "m.leaders == 77", "m.fault == nil",
				'"x" .. m.id == "xb1"', 'm.id == "b" .. 1', "m.id:find'b'", 'm.id:find("b1%-?")', "m.id == m.id",
				'(m.id .. "-"):find("b1-", 1, true)', '#members{ site = "z" } > 0' } do
				assert.equal("", select_members(condition), condition)
			end
			assert.equal("", s:run("sum = {} sum.all = (sum.all or 0) + 1 sum.a, sum.b = 1, 2"))
			assert.matches("it is a table, so compare one of its fields", s:run('settings.get"max_moves" == 4'))
			assert.matches("settings is a function", s:run("settings.max_moves"))
			assert.matches('`members{ site = "z" }` has no rows', s:run('for _ in ipairs(members{ site = "z" }) do end'))
			assert.matches("is not replicated", s:run("for _ in ipairs(assignments()[1].replicas or {}) do end"))
			s:run('t = topic"orders"')
			for _, target in ipairs { "settings.max_moves", "t.retention_ms", 'topic"orders".replicas', "members()[1].id" } do
				assert.matches("changes only the REPL's copy", s:run(target .. " = 2"))
			end
			assert.equal("2\n0", s:run('#members{ state = "alive" }, #members{ state = "dead" }'))
		end)
	end)

	harness.case("gives quantities as numbers that compare correctly", ONE, function(c)
		local sh = shell(c)
		sh:ok("veena topics create kept --retention-ms forever")
		with_screen(c, 120, 40, function(s)
			assert.equal("false\n0", s:run('topic("kept").retention < 3600000, topic("kept").retention_ms'))
			assert.matches("was never \"7d\"; it is a number of milliseconds", s:run('topic("kept").retention == "7d"'))
			assert.equal("number\nnumber", s:run("type(servers()[1].contact), type(status().up)"))
			assert.matches("^%d+%-%d+ %d+:%d+:%d+$", s:run("log()[1].time"))
			assert.matches("0%.1$", s:run('policy.set("rebalance").tolerance'))
		end)
	end)

	harness.case("gives a script the columns as fields, whatever its text", ONE, function(c)
		local sh = shell(c)
		sh:ok("veena topics create orders")
		sh:write("count.lua", [[local m = member("n1")
			m.leaders = (m.leaders or 0) + 1
			m.address = "mine"
			print(m.leaders, m.address, m.state)]])
		assert.equal("4\tmine\tup\n", sh:ok("veena run count.lua 2>&1"))
		assert.equal("4\n", sh:ok([[veena -e 'm = member("n1") m.leaders = (m.leaders or 0) + 1 return m.leaders']]))
		assert.equal("3\n", sh:ok([[veena -e 'return member("n1").leaders or 0']]))
		assert.equal("3\tup\n", sh:ok([[veena -e 'local row = {} local m = member("n1")
			row.leaders = (row.leaders or 0) + m.leaders row.state = m.state or "?" print(row.leaders, row.state)']]))
	end)

	harness.case("says which function a variable hides, and gives it back", ONE, function(c)
		local sh = shell(c)
		with_screen(c, 120, 40, function(s)
			for name, assignment in pairs { members = "members = members()", topics = "local topics = topics()" } do
				assert.matches(("hides the function %s(); `%s = nil` brings it back"):format(name, name), s:run(assignment),
					1, true)
				assert.matches("^%d$", s:run("#" .. name))
				s:run(name .. " = nil")
				assert.matches("^%d$", s:run(("#%s.list()"):format(name)))
			end
		end)
		assert.equal("1\n", sh:ok("veena -e 'members = members() return #members'"))
	end)

	harness.case("completes parameters, settings and the values of options", ONE, function(c)
		local sh = shell(c)
		sh:write("mine.lua", '--!veena 2\nreturn { params = { my_limit = 1 }, plan = function() return {} end }')
		local function complete(line) return (sh:ok(("veena __complete 'veena %s'"):format(line)):gsub("\n", " ")) end
		for line, expected in pairs {
			["policy set rebalance repl"] = "replace_dead_after_s= ", ["settings set max_m"] = "max_moves= ",
			["simulate --set tol"] = "tolerance= ", ["health --ignore unplaced,few_v"] = "unplaced,few_voters ",
			["assignments --state=of"] = "offline ", ["members --state do"] = "down ", ["help failo"] = "failover_after_s ",
			["simulate --brokers copy"] = "copy_rate= ", ["policy check --property ans"] = "answers ",
			["moves set t/0 n1 --from "] = "n1 ",
		} do
			assert.equal(expected, complete(line), line)
		end
		for _, line in ipairs { "assignments --state ", "assignments --health ", "members --state ", "topics --role ",
			"health --scope " } do
			for word in assert(complete(line):match(".+")):gmatch("%S+") do
				sh:ok("veena " .. line .. word)
			end
		end
		with_screen(c, 120, 40, function(s)
			for typed, rest in pairs { ['assignments{ state = "of'] = "fline", ["settings.set{ max_m"] = "oves",
				['policy.set("rebalance", { tol'] = "erance", ['policy.set("rebalance", "tol'] = "erance=",
				['help"failo'] = "ver_after_s", ["members()[1].hea"] = "rtbeat" } do
				s:clear()
				s:type(typed)
				s:keys("Tab")
				s:type("|")
				s:wait(typed .. rest .. "|")
				s:interrupt()
			end
		end)
		sh:ok("veena --yes policy push rebalance mine.lua")
		assert.equal("my_limit= ", complete "policy set rebalance ")
	end)
end)

describe("the command", function()
	harness.case("does not repeat a completed NAME= in bash", ONE, function(c)
		local sh = shell(c)
		sh:write("tab.sh", [[. <(veena completion bash)
			COMP_LINE=$1 COMP_POINT=${#1} COMP_WORDS=($1) COMP_CWORD=3
			_veena
			echo "<${COMPREPLY[*]}>"]])
		assert.equal("<max_disk=>\n", sh:ok("bash tab.sh 'veena settings set max_d'"))
		assert.equal("<>\n", sh:ok("bash tab.sh 'veena settings set max_disk='"))
	end)

	harness.case("explains every setting and built-in parameter", ONE, function(c)
		local sh = shell(c)
		for name in pairs(c.nodes[1]:get("/v1/settings", 200).json) do
			sh:ok("veena help " .. name, name .. ": a setting")
		end
		for _, kind in ipairs { "layout", "rebalance", "liveness", "schema" } do
			for name in assert(sh:ok(("veena __complete 'veena policy set %s '"):format(kind)):match(".+")):gmatch("(%S+)=") do
				assert.matches(("%s: a parameter of the %s policy"):format(name, kind), sh:ok("veena help " .. name), 1, true)
			end
		end
		assert.matches("^dead_after_s: a setting\n.*Default: 30%. Range: 1 to 86400%.", sh:ok("veena help dead_after_s"))
		assert.matches("did you mean max_moves", sh:exits(2, "veena help max_move 2>&1"))
	end)

	harness.case("shows a limit that is off as off, and takes back what it has shown", ONE, function(c)
		local sh = shell(c)
		assert.matches("replica_lag +off\n.*max_copy_rate +off\n", sh:ok("veena --style terminal settings"))
		assert.matches("replica_lag +0\n.*max_copy_rate +0\n", sh:ok("veena settings"))
		sh:ok([[veena settings set 'site_tag=""' && veena dump >before && veena settings set replica_lag=off]])
		for _, name in ipairs { "replica_lag", "site_tag" } do
			sh:ok(("veena settings set %s=$(veena settings get %s) && veena dump | cmp - before"):format(name, name))
		end
		assert.matches("replica_lag +4096\n", sh:ok("veena --style terminal settings set replica_lag=4096"))
		assert.matches("replica_lag +off\n", sh:ok("veena --style terminal settings set replica_lag="))
	end)

	harness.case("names the fault of a layout that keeps a topic unplaced", ONE, function(c)
		local sh = shell(c)
		sh:write("layout.lua", [[--!veena 2
			return require("shipped.layout").with{ name = "mine", forbids = function(_, p)
				while p.topic == "endless" do end
				return false
			end }]])
		sh:ok("veena --yes policy push layout layout.lua && veena topics create endless")
		assert.matches("the layout policy %(pushed%) failed: layout.lua:3: budget", sh:ok("veena why endless"))
	end)
end)
